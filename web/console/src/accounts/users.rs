//! The list of users, and the forms that change them.

use coracle_api::console::{Accounts, AdminRequest};
use yew::prelude::*;

use super::ROLE_NAMES;
use super::entry::{Change, ChangeProps, Entry, Manager, NewProps, Offer};
use crate::browser::text_of;
use crate::controls::{Field, Form};
use crate::parts;
use crate::words::{self, accounts as text};

pub(super) fn list(accounts: &Accounts, manager: Option<&Manager>) -> Html {
    let entries = accounts.users.iter().map(|(user, roles)| entry(user, roles, manager));
    html! {
        <>
            if accounts.users.is_empty() {
                { parts::faint(words::NONE) }
            } else {
                <ul>{ for entries }</ul>
            }
            if let Some(manager) = manager { <NewUser manager={manager.clone()} /> }
        </>
    }
}

fn entry(user: &str, roles: &[String], manager: Option<&Manager>) -> Html {
    let row = |role: &String| {
        let request = AdminRequest::RevokeRole { user: user.into(), role: role.clone() };
        let removal = manager.map(|it| it.removal(&text::role_of(role, user), request));
        html! { <div class="actions">{ text::has_role(role) }{ removal }</div> }
    };
    let mut offers = Vec::new();
    if let Some(manager) = manager {
        let form = html! { <GrantRole manager={manager.clone()} name={user.to_owned()} /> };
        offers.push(Offer { label: text::GRANT_ROLE, form });
        let form = html! { <SetPassword manager={manager.clone()} name={user.to_owned()} /> };
        offers.push(Offer { label: text::CHANGE_PASSWORD, form });
    }
    let deletion = AdminRequest::DeleteUser { user: user.into() };
    let removal = manager.map(|it| it.removal(&text::user(user), deletion));
    html! {
        <Entry key={user} name={user.to_owned()} {offers} {removal}>
            if roles.is_empty() { { parts::faint(text::NO_ROLE) } }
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
            { password_field(words::PASSWORD, &password, false) }
        </>
    };
    let job = manager.job(move || {
        let user = text_of(&name);
        let password = text_of(&password);
        Change {
            question: password.is_empty().then(|| text::NO_PASSWORD.into()),
            done: text::added(&user),
            request: AdminRequest::AddUser { user, password },
        }
    });
    html! { <Form id="add-user" label={text::ADD_USER} {job}>{ fields }</Form> }
}

#[component]
fn GrantRole(ChangeProps { manager, name }: &ChangeProps) -> Html {
    let role = use_node_ref();
    let field = html! { <Field label={text::ROLE} input={role.clone()} list={ROLE_NAMES} /> };
    let user = name.clone();
    let job = manager.job(move || Change {
        request: AdminRequest::GrantRole { user: user.clone(), role: text_of(&role) },
        question: None,
        done: text::GRANTED_ROLE.into(),
    });
    html! { <Form id="grant-role" label={text::GRANT} {job} takes_focus=true>{ field }</Form> }
}

#[component]
fn SetPassword(ChangeProps { manager, name }: &ChangeProps) -> Html {
    let password = use_node_ref();
    let field = password_field(text::NEW_PASSWORD, &password, true);
    let user = name.clone();
    let job = manager.job(move || Change {
        request: AdminRequest::SetPassword { user: user.clone(), password: text_of(&password) },
        question: None,
        done: text::PASSWORD_IS_SET.into(),
    });
    html! { <Form id="set-password" label={text::SET} {job} takes_focus=true>{ field }</Form> }
}

fn password_field(label: &str, input: &NodeRef, required: bool) -> Html {
    html! {
        <label class="entry-field">{ label }
            <input type="password" autocomplete="new-password" {required} ref={input} />
        </label>
    }
}
