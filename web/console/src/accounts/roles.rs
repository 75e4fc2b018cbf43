//! The list of roles, and the forms that change them.

use coracle_api::console::{Accounts, AdminRequest, Data, Grant};
use coracle_ctl::prefix_range;
use yew::prelude::*;

use super::entry::{Change, ChangeProps, Entry, Manager, NewProps, Offer};
use crate::browser::{selected_in, text_of};
use crate::controls::{Field, Form};
use crate::words::{self, accounts as text};
use crate::{escapes, parts};

/// The role that may do everything, whatever its permissions are.
pub(super) const ROOT: &str = "root";

pub(super) fn list(accounts: &Accounts, manager: Option<&Manager>) -> Html {
    let entries = accounts.roles.iter().map(|(role, grants)| entry(role, grants, manager));
    html! {
        <>
            if accounts.roles.is_empty() {
                { parts::faint(words::NONE) }
            } else {
                <ul>{ for entries }</ul>
            }
            if let Some(manager) = manager { <NewRole manager={manager.clone()} /> }
        </>
    }
}

fn entry(role: &str, grants: &[Grant], manager: Option<&Manager>) -> Html {
    let row = |grant: &Grant| {
        let request = AdminRequest::RevokePermission { role: role.into(), grant: grant.clone() };
        let removal = manager.map(|it| it.removal(&text::right_of(role, grant), request));
        html! { <div class="actions"><span>{ text::may(grant) }</span>{ removal }</div> }
    };
    let offer = manager.filter(|_| role != ROOT).map(|manager| Offer {
        label: text::GRANT_PERMISSION,
        form: html! { <GrantPermission manager={manager.clone()} name={role.to_owned()} /> },
    });
    let deletion = AdminRequest::DeleteRole { role: role.into() };
    let removal = manager.map(|it| it.removal(&text::role(role), deletion));
    html! {
        <Entry key={role} name={role.to_owned()} offers={Vec::from_iter(offer)} {removal}>
            if role == ROOT {
                { parts::faint(text::EVERYTHING) }
            } else if grants.is_empty() {
                { parts::faint(text::NO_PERMISSION) }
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
        let role = text_of(&name);
        Change { question: None, done: text::added(&role), request: AdminRequest::AddRole { role } }
    });
    html! { <Form id="add-role" label={text::ADD_ROLE} {job}>{ field }</Form> }
}

/// The keys of a new permission.
#[derive(Clone, Copy, PartialEq)]
enum Extent {
    Prefix,
    Key,
    AllKeys,
}

impl Extent {
    const ALL: [Extent; 3] = [Extent::Prefix, Extent::Key, Extent::AllKeys];

    fn label(self) -> &'static str {
        match self {
            Extent::Prefix => text::THE_PREFIX,
            Extent::Key => text::THE_KEY,
            Extent::AllKeys => text::ALL_KEYS,
        }
    }

    fn grant(self, access: i32, name: &[u8]) -> Grant {
        let (key, range_end) = match self {
            Extent::Prefix => prefix_range(name),
            Extent::Key => (name.to_vec(), Vec::new()),
            Extent::AllKeys => prefix_range(b""),
        };
        Grant { access, key: Data(key), range_end: Data(range_end) }
    }
}

#[component]
fn GrantPermission(ChangeProps { manager, name }: &ChangeProps) -> Html {
    let access = use_node_ref();
    let extents = use_node_ref();
    let key = use_node_ref();
    let extent = use_state(|| Extent::Prefix);
    let onchange = {
        let extent = extent.setter();
        let extents = extents.clone();
        move |_| extent.set(Extent::ALL[selected_in(&extents)])
    };
    let fields = html! {
        <>
            <label class="entry-field">{ text::ACCESS }
                <select ref={&access}>{ options(&text::ACCESSES) }</select>
            </label>
            <label class="entry-field">{ text::TO }
                <select ref={extents} {onchange}>
                    { options(&Extent::ALL.map(Extent::label)) }
                </select>
            </label>
            <Field label={text::PREFIX_OR_KEY} class="bytes" input={key.clone()}
                disabled={*extent == Extent::AllKeys} />
        </>
    };
    let role = name.clone();
    let job = manager.job(move || {
        let grant = extent.grant(selected_in(&access) as i32, &escapes::typed(&text_of(&key)));
        let request = AdminRequest::GrantPermission { role: role.clone(), grant };
        Change { request, question: None, done: text::GRANTED_PERMISSION.into() }
    });
    html! {
        <Form id="grant-permission" label={text::GRANT} {job} takes_focus=true>{ fields }</Form>
    }
}

/// Yew inserts the last option first, and the browser would select that one.
fn options(labels: &[&str]) -> Html {
    let option = |(place, label): (usize, &&str)| {
        html! { <option selected={place == 0}>{ *label }</option> }
    };
    labels.iter().enumerate().map(option).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_permission_is_described_as_it_was_granted() {
        let range = Grant { access: 0, key: Data(b"a".into()), range_end: Data(b"c".into()) };
        for (grant, wanted) in [
            (Extent::Prefix.grant(0, b"a\xff"), "read the prefix a\\xff"),
            (Extent::Prefix.grant(0, b"\xff"), "read all keys from \\xff"),
            (Extent::Key.grant(1, b"a"), "write the key a"),
            (Extent::AllKeys.grant(2, b"a"), "read and write all keys"),
            (range, "read the keys from a up to, but excluding, c"),
        ] {
            assert_eq!(text::right_of("app", &grant), format!("the permission of app to {wanted}"));
        }
    }
}
