//! The list of roles, and the forms that change them.

use coracle_api::console::{Accounts, AdminRequest, Data, Grant};
use coracle_core::auth::ROOT_ROLE;
use coracle_ctl::prefix_range;
use yew::prelude::*;

use super::entry::{AccountManager, Change, ChangeProps, Entry, FormToggle, NewProps};
use crate::browser::{input_text, selected_index};
use crate::controls::{Field, Form};
use crate::strings::{self, accounts as text};
use crate::{escapes, widgets};

pub(super) fn list(accounts: &Accounts, manager: Option<&AccountManager>) -> Html {
    let entries = accounts.roles.iter().map(|(role, grants)| entry(role, grants, manager));
    html! {
        <>
            if accounts.roles.is_empty() {
                { widgets::muted_text(strings::NONE) }
            } else {
                <ul>{ for entries }</ul>
            }
            if let Some(manager) = manager { <NewRole manager={manager.clone()} /> }
        </>
    }
}

fn entry(role: &str, grants: &[Grant], manager: Option<&AccountManager>) -> Html {
    let row = |grant: &Grant| {
        let request = AdminRequest::RevokePermission { role: role.into(), grant: grant.clone() };
        let remove_button =
            manager.map(|it| it.remove_button(&text::permission_of_role(role, grant), request));
        html! {
            <div class="actions"><span>{ text::permission(grant) }</span>{ remove_button }</div>
        }
    };
    let form = manager.filter(|_| role != ROOT_ROLE).map(|manager| FormToggle {
        label: text::GRANT_PERMISSION,
        form: html! { <GrantPermission manager={manager.clone()} name={role.to_owned()} /> },
    });
    let deletion = AdminRequest::DeleteRole { role: role.into() };
    let remove_button = manager.map(|it| it.remove_button(&text::describe_role(role), deletion));
    html! {
        <Entry key={role} name={role.to_owned()} forms={Vec::from_iter(form)} {remove_button}>
            if role == ROOT_ROLE {
                { widgets::muted_text(text::FULL_ACCESS) }
            } else if grants.is_empty() {
                { widgets::muted_text(text::NO_PERMISSION) }
            } else {
                { for grants.iter().map(row) }
            }
        </Entry>
    }
}

#[component]
fn NewRole(NewProps { manager }: &NewProps) -> Html {
    let name = use_node_ref();
    let field = html! { <Field label={text::NAME} input={name.clone()} /> };
    let job = manager.job(move || {
        let role = input_text(&name);
        Change {
            confirmation: None,
            success_message: text::added_message(&role),
            request: AdminRequest::AddRole { role },
        }
    });
    html! { <Form id="add-role" label={text::ADD_ROLE} {job}>{ field }</Form> }
}

/// The keys that a new permission covers.
#[derive(Clone, Copy, PartialEq)]
enum Scope {
    Prefix,
    Key,
    AllKeys,
}

impl Scope {
    const ALL: [Scope; 3] = [Scope::Prefix, Scope::Key, Scope::AllKeys];

    fn label(self) -> &'static str {
        match self {
            Scope::Prefix => text::SCOPE_PREFIX,
            Scope::Key => text::SCOPE_KEY,
            Scope::AllKeys => text::ALL_KEYS,
        }
    }

    fn grant(self, access: i32, name: &[u8]) -> Grant {
        let (key, range_end) = match self {
            Scope::Prefix => prefix_range(name),
            Scope::Key => (name.to_vec(), Vec::new()),
            Scope::AllKeys => prefix_range(b""),
        };
        Grant { access, key: Data(key), range_end: Data(range_end) }
    }
}

#[component]
fn GrantPermission(ChangeProps { manager, name }: &ChangeProps) -> Html {
    let access = use_node_ref();
    let scope_select = use_node_ref();
    let key = use_node_ref();
    let scope = use_state(|| Scope::Prefix);
    let onchange = {
        let scope = scope.setter();
        let scope_select = scope_select.clone();
        move |_| scope.set(Scope::ALL[selected_index(&scope_select)])
    };
    let fields = html! {
        <>
            <label class="entry-field">{ text::ACCESS }
                <select ref={&access}>{ options(&text::ACCESS_LEVELS) }</select>
            </label>
            <label class="entry-field">{ text::SCOPE_LABEL }
                <select ref={scope_select} {onchange}>
                    { options(&Scope::ALL.map(Scope::label)) }
                </select>
            </label>
            <Field label={text::PREFIX_OR_KEY} class="bytes" input={key.clone()}
                disabled={*scope == Scope::AllKeys} />
        </>
    };
    let role = name.clone();
    let job = manager.job(move || {
        let grant =
            scope.grant(selected_index(&access) as i32, &escapes::parse_lenient(&input_text(&key)));
        let request = AdminRequest::GrantPermission { role: role.clone(), grant };
        Change { request, confirmation: None, success_message: text::GRANTED_PERMISSION.into() }
    });
    html! {
        <Form id="grant-permission" label={text::GRANT} {job} autofocus=true>{ fields }</Form>
    }
}

/// Renders options with the first one selected. Yew inserts the last option first, so the browser
/// would otherwise select that one.
fn options(labels: &[&str]) -> Html {
    let option = |(index, label): (usize, &&str)| {
        html! { <option selected={index == 0}>{ *label }</option> }
    };
    labels.iter().enumerate().map(option).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permission_description_matches_the_granted_scope() {
        let range = Grant { access: 0, key: Data(b"a".into()), range_end: Data(b"c".into()) };
        for (grant, expected) in [
            (Scope::Prefix.grant(0, b"a\xff"), "read the prefix a\\xff"),
            (Scope::Prefix.grant(0, b"\xff"), "read all keys from \\xff"),
            (Scope::Key.grant(1, b"a"), "write the key a"),
            (Scope::AllKeys.grant(2, b"a"), "read and write all keys"),
            (range, "read the keys from a up to, but excluding, c"),
        ] {
            assert_eq!(
                text::permission_of_role("app", &grant),
                format!("the permission of app to {expected}")
            );
        }
    }
}
