//! The messages about what a user without the `root` role may not see or do.

use coracle_api::console::{
    AdminRequest, CompareKeys, Disconnect, Edit, EditKeys, Export, Fault, GetChanges, GetHistory,
    GetKey, ListAccounts, ListKeys, ListLeases, PlanUndo, Route, Search, Undo,
};

pub(crate) const SLOW_REQUESTS_RESTRICTED: &str =
    "Only the root role sees the keys and callers of slow requests.";
pub(crate) const FAULTS_RESTRICTED: &str = "Only the root role can inject faults.";
pub(crate) const CANNOT_WRITE: &str =
    "Your roles do not allow you to change this. “Users” lists your permissions.";
pub(crate) const CANNOT_WRITE_NAME: &str =
    "Your roles cannot write a key with this name. “Users” lists your permissions.";
pub(crate) const FINDINGS_RESTRICTED: &str = "Without the root role, you see no findings about \
    other callers, no deletions, and only the keys that you can read.";

/// The message that replaces etcd's generic "permission denied" when a request to `route` is
/// rejected.
pub(crate) fn permission_denied_message(route: &str) -> &'static str {
    match route {
        GetKey::NAME | GetHistory::NAME => {
            "You cannot see this key: none of your roles can read it. “Users” lists your \
             permissions."
        }
        ListKeys::NAME | Search::NAME | Export::NAME | CompareKeys::NAME | PlanUndo::NAME => {
            "You cannot see these keys: your roles cannot read all of them. “Users” lists your \
             permissions."
        }
        GetChanges::NAME => {
            "You cannot see these changes: your roles cannot read their keys. “Users” lists your \
             permissions."
        }
        ListLeases::NAME => {
            "You cannot list the leases, because one of them has a key that none of your roles \
             can read. “Clients” lists your own leases."
        }
        Edit::NAME | EditKeys::NAME | Undo::NAME => {
            "You cannot make this change: it requires both read and write permission on its keys. \
             “Users” lists your permissions."
        }
        AdminRequest::NAME => {
            "You cannot make this change. Managing users and roles requires the root role, and \
             managing a lease requires write permission on all its keys."
        }
        ListAccounts::NAME => "Only the root role can see other users and their roles.",
        Fault::NAME => FAULTS_RESTRICTED,
        Disconnect::NAME => "Only the root role can disconnect a caller.",
        _ => "Your roles do not allow you to see this. “Users” lists your permissions.",
    }
}
