//! What a user without the role `root` may not see or do.

use coracle_api::console::{
    CompareKeys, Disconnect, Edit, EditKeys, Export, GetChanges, GetHistory, GetKey, ListAccounts,
    ListKeys, ListLeases, Manage, PlanUndo, Route, Search, Undo,
};

pub(crate) const SLOW_REQUESTS: &str =
    "Only the role root sees the keys and callers of slow requests.";
pub(crate) const FINDINGS: &str = "Without the role root, you see no findings about other callers, \
                                   no deletions, and only the keys that you may read.";

/// Stands in for etcd's "permission denied" in the answer to a route.
pub(crate) fn denied(route: &str) -> &'static str {
    match route {
        GetKey::NAME | GetHistory::NAME => {
            "You may not see this key: none of your roles may read it. “Users” lists your rights."
        }
        ListKeys::NAME | Search::NAME | Export::NAME | CompareKeys::NAME | PlanUndo::NAME => {
            "You may not see these keys: your roles may not read all of them. “Users” lists your \
             rights."
        }
        GetChanges::NAME => {
            "You may not see these changes: your roles may not read their keys. “Users” lists your \
             rights."
        }
        ListLeases::NAME => {
            "You may not see the list of leases, because a lease has a key that none of your roles \
             may read. “Clients” lists your own leases."
        }
        Edit::NAME | EditKeys::NAME | Undo::NAME => {
            "You may not make this change: your roles may not both read and write its keys. \
             “Users” lists your rights."
        }
        Manage::NAME => {
            "You may not make this change. Users and roles need the role root, and a lease needs \
             the right to write all its keys."
        }
        ListAccounts::NAME => "Only the role root may see other users and their roles.",
        Disconnect::NAME => "Only the role root may disconnect a caller.",
        _ => "Your roles may not see this. “Users” lists your rights.",
    }
}
