//! Replaces a standby's users and roles with those of its primary.

use std::collections::BTreeSet;

use super::store::name_to_string;
use super::{AuthStore, StoredAuth};

impl AuthStore {
    /// Makes the state equal to `copied`, and revokes the tokens of `logged_out` and of the users
    /// who are deleted or have another password.
    ///
    /// The auth revision becomes that of `copied`, unless it must be higher to invalidate the
    /// identities from before a change of permissions.
    pub(crate) fn copy_from(&self, copied: StoredAuth, logged_out: &[String]) {
        let mut state = self.lock();
        let mut logged_out = logged_out.to_vec();
        let mut changes_permissions = false;
        let mut deleted = BTreeSet::from_iter(state.users.keys().cloned());
        for user in copied.users {
            let name = name_to_string(&user.name);
            deleted.remove(&name);
            let former = state.users.get(&name);
            changes_permissions |= former.is_none_or(|former| former.roles != user.roles);
            // An empty hash was unknown, and the primary checked that user's logins.
            if former.is_some_and(|it| !it.password.is_empty() && it.password != user.password) {
                logged_out.push(name);
            }
            if former != Some(&user) {
                self.put_user(&mut state, user);
            }
        }
        for name in deleted {
            self.delete_user(&mut state, &name);
            changes_permissions = true;
            logged_out.push(name);
        }
        let mut deleted = BTreeSet::from_iter(state.roles.keys().cloned());
        for role in copied.roles {
            let name = name_to_string(&role.name);
            deleted.remove(&name);
            if state.roles.get(&name) != Some(&role) {
                self.put_role(&mut state, role);
                changes_permissions = true;
            }
        }
        for name in deleted {
            self.delete_role(&mut state, &name);
            changes_permissions = true;
        }
        let revision = copied.revision.max(self.revision() + u64::from(changes_permissions));
        self.set_revision(&mut state, revision);
        if copied.enabled != self.is_enabled() {
            self.persist_enabled(copied.enabled);
        }
        logged_out.iter().for_each(|name| self.tokens.revoke_user_tokens(name));
    }
}
