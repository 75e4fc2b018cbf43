//! The strings of the "Users" view.

use coracle_api::console::Grant;
use coracle_ctl::prefix_range;
use yew::{Html, html};

use super::escape_hidden;
use crate::key_label;

/// Indexed by [`Grant::access`].
pub(crate) const ACCESS_LEVELS: [&str; 3] = ["read", "write", "read and write"];
pub(crate) const OWN_PERMISSIONS_NOTE: &str =
    "These are your own permissions. Only the root role can see and change everyone's.";
pub(crate) const READ_ONLY: &str =
    "This console is read-only. Changes need a voting member with --console-write.";
pub(crate) const LIST_TRUNCATED: &str =
    "Only the first 100 names are listed. Search to find others.";
pub(crate) const USERS: &str = "Users";
pub(crate) const ROLES: &str = "Roles";
pub(crate) const AUTH_DISABLED: &str = "Authentication is disabled, so every client has full \
    access. To enable it, add a root user with the root role and run: coracle ctl auth enable";
pub(crate) const SEARCH: &str = "Search users and roles";
pub(crate) const DELETE: &str = "Delete";
pub(crate) const REVOKE: &str = "Revoke";
pub(crate) const GRANT_ROLE: &str = "Grant a role";
pub(crate) const CHANGE_PASSWORD: &str = "Change password";
pub(crate) const NO_ROLE: &str = "has no roles";
pub(crate) const NAME: &str = "Name";
pub(crate) const CONFIRM_NO_PASSWORD: &str =
    "Without a password, this user needs a client certificate. Add it?";
pub(crate) const ADD_USER: &str = "Add user";
pub(crate) const ROLE: &str = "Role";
pub(crate) const GRANTED_ROLE: &str = "Granted the role.";
pub(crate) const GRANT: &str = "Grant";
pub(crate) const NEW_PASSWORD: &str = "New password";
pub(crate) const PASSWORD_IS_SET: &str = "Password set.";
pub(crate) const SET_BUTTON: &str = "Set";
pub(crate) const GRANT_PERMISSION: &str = "Grant a permission";
pub(crate) const FULL_ACCESS: &str = "has full access";
pub(crate) const NO_PERMISSION: &str = "has no permissions";
pub(crate) const ADD_ROLE: &str = "Add role";
pub(crate) const SCOPE_PREFIX: &str = "the prefix";
pub(crate) const SCOPE_KEY: &str = "the key";
pub(crate) const ALL_KEYS: &str = "all keys";
pub(crate) const ACCESS: &str = "Access";
pub(crate) const SCOPE_LABEL: &str = "To";
pub(crate) const PREFIX_OR_KEY: &str = "Prefix or key";
pub(crate) const GRANTED_PERMISSION: &str = "Granted the permission.";

pub(crate) fn describe_user(user: &str) -> String {
    escape_hidden(&format!("the user {user}"))
}

pub(crate) fn describe_role(role: &str) -> String {
    escape_hidden(&format!("the role {role}"))
}

pub(crate) fn role_of_user(role: &str, user: &str) -> String {
    escape_hidden(&format!("the role {role} of {user}"))
}

pub(crate) fn has_role_label(role: &str) -> String {
    escape_hidden(&format!("has the role {role}"))
}

pub(crate) fn added_message(name: &str) -> String {
    escape_hidden(&format!("Added {name}."))
}

pub(crate) fn deleted_message(what: &str) -> String {
    format!("Deleted {what}.")
}

pub(crate) fn revoked_message(what: &str) -> String {
    format!("Revoked {what}.")
}

pub(crate) fn permission_of_role(role: &str, grant: &Grant) -> String {
    escape_hidden(&format!(
        "the permission of {role} to {}",
        describe_grant(grant, key_label::text).concat()
    ))
}

pub(crate) fn permission(grant: &Grant) -> Html {
    html! { <>{ "may " }{ for describe_grant(grant, key_label::markup) }</> }
}

/// The pieces of a description such as `read the prefix /app/`. `name` formats a key.
fn describe_grant<T: From<&'static str>>(grant: &Grant, name: fn(&[u8]) -> T) -> Vec<T> {
    let key = &*grant.key;
    let access = ACCESS_LEVELS.get(grant.access as usize).copied().unwrap_or("use").into();
    match &*grant.range_end {
        [] => vec![access, " the key ".into(), name(key)],
        [0] if matches!(key, [] | [0]) => vec![access, " all keys".into()],
        [0] => vec![access, " all keys from ".into(), name(key)],
        end if end == prefix_range(key).1 => vec![access, " the prefix ".into(), name(key)],
        end => vec![
            access,
            " the keys from ".into(),
            name(key),
            " up to, but excluding, ".into(),
            name(end),
        ],
    }
}
