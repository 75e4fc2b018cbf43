//! The list of users, and the forms that change them.

use coracle_api::console::{Accounts, AdminRequest};
use yew::prelude::*;

use super::ROLE_DATALIST_ID;
use super::entry::{AccountManager, Change, ChangeProps, Entry, FormToggle, NewProps};
use crate::browser::input_text;
use crate::controls::{Field, Form};
use crate::strings::{self, accounts as text};
use crate::widgets;

pub(super) fn list(accounts: &Accounts, manager: Option<&AccountManager>) -> Html {
    let entries = accounts.users.iter().map(|(user, roles)| entry(user, roles, manager));
    html! {
        <>
            if accounts.users.is_empty() {
                { widgets::muted_text(strings::NONE) }
            } else {
                <ul>{ for entries }</ul>
            }
            if let Some(manager) = manager { <NewUser manager={manager.clone()} /> }
        </>
    }
}

fn entry(user: &str, roles: &[String], manager: Option<&AccountManager>) -> Html {
    let row = |role: &String| {
        let request = AdminRequest::RevokeRole { user: user.into(), role: role.clone() };
        let remove_button =
            manager.map(|it| it.remove_button(&text::role_of_user(role, user), request));
        html! { <div class="actions">{ text::has_role_label(role) }{ remove_button }</div> }
    };
    let mut forms = Vec::new();
    if let Some(manager) = manager {
        let form = html! { <GrantRole manager={manager.clone()} name={user.to_owned()} /> };
        forms.push(FormToggle { label: text::GRANT_ROLE, form });
        let form = html! { <SetPassword manager={manager.clone()} name={user.to_owned()} /> };
        forms.push(FormToggle { label: text::CHANGE_PASSWORD, form });
    }
    let deletion = AdminRequest::DeleteUser { user: user.into() };
    let remove_button = manager.map(|it| it.remove_button(&text::describe_user(user), deletion));
    html! {
        <Entry key={user} name={user.to_owned()} {forms} {remove_button}>
            if roles.is_empty() { { widgets::muted_text(text::NO_ROLE) } }
            { for roles.iter().map(row) }
        </Entry>
    }
}

#[component]
fn NewUser(NewProps { manager }: &NewProps) -> Html {
    let name = use_node_ref();
    let password = use_node_ref();
    let fields = html! {
        <>
            <Field label={text::NAME} input={name.clone()} />
            { password_field(strings::PASSWORD, &password, false) }
        </>
    };
    let job = manager.job(move || {
        let user = input_text(&name);
        let password = input_text(&password);
        Change {
            confirmation: password.is_empty().then(|| text::CONFIRM_NO_PASSWORD.into()),
            success_message: text::added_message(&user),
            request: AdminRequest::AddUser { user, password },
        }
    });
    html! { <Form id="add-user" label={text::ADD_USER} {job}>{ fields }</Form> }
}

#[component]
fn GrantRole(ChangeProps { manager, name }: &ChangeProps) -> Html {
    let role = use_node_ref();
    let field = html! { <Field label={text::ROLE} input={role.clone()} list={ROLE_DATALIST_ID} /> };
    let user = name.clone();
    let job = manager.job(move || Change {
        request: AdminRequest::GrantRole { user: user.clone(), role: input_text(&role) },
        confirmation: None,
        success_message: text::GRANTED_ROLE.into(),
    });
    html! { <Form id="grant-role" label={text::GRANT} {job} autofocus=true>{ field }</Form> }
}

#[component]
fn SetPassword(ChangeProps { manager, name }: &ChangeProps) -> Html {
    let password = use_node_ref();
    let field = password_field(text::NEW_PASSWORD, &password, true);
    let user = name.clone();
    let job = manager.job(move || Change {
        request: AdminRequest::SetPassword { user: user.clone(), password: input_text(&password) },
        confirmation: None,
        success_message: text::PASSWORD_IS_SET.into(),
    });
    html! { <Form id="set-password" label={text::SET_BUTTON} {job} autofocus=true>{ field }</Form> }
}

fn password_field(label: &str, input: &NodeRef, required: bool) -> Html {
    html! {
        <label class="entry-field">{ label }
            <input type="password" autocomplete="new-password" {required} ref={input} />
        </label>
    }
}
