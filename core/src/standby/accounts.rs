//! Combines the users and roles that the primary's API returns with the password hashes that only
//! its snapshots contain.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Passwords;
use crate::api::authpb::{Role, User};
use crate::api::coraclepb::{AccountChanges, PrimaryAuth, StandbyRecord};
use crate::auth::{ROOT_ROLE, StoredAuth};

/// The primary's accounts as its API returns them: without passwords, and sorted by name.
pub(crate) struct ListedAccounts {
    pub auth: PrimaryAuth,
    pub users: Vec<User>,
    pub roles: Vec<Role>,
}

impl AccountChanges {
    /// The command that makes the accounts `stored`, which are those of the primary at `auth`.
    pub(crate) fn new(record: &StandbyRecord, auth: PrimaryAuth, stored: StoredAuth) -> Self {
        AccountChanges {
            based_on: record.account_changes,
            auth: Some(auth),
            users: stored.users,
            roles: stored.roles,
            passwords: record.passwords,
            logged_out: Vec::new(),
        }
    }
}

/// The command that copies `listed` to a standby with the accounts `own`; `None` if nothing has
/// changed.
pub(crate) fn from_listing(
    record: &StandbyRecord,
    own: &StoredAuth,
    listed: ListedAccounts,
) -> Option<AccountChanges> {
    let ListedAccounts { auth, mut users, mut roles } = listed;
    let known = by_name(&own.users);
    let mut has_new_users = false;
    for user in &mut users {
        match known.get(&user.name) {
            Some(known) => (user.password, user.options) = (known.password.clone(), known.options),
            None => has_new_users = true,
        }
    }
    // The API reports that the role root permits everything, whatever is stored.
    if let Some(root) = roles.iter_mut().find(|role| role.name == ROOT_ROLE) {
        let stored = own.roles.iter().find(|role| role.name == ROOT_ROLE);
        root.key_permission = stored.map(|it| it.key_permission.clone()).unwrap_or_default();
    }
    let former = record.auth.unwrap_or_default();
    let is_visible = users != own.users || roles != own.roles;
    if !is_visible && auth == former {
        return None;
    }
    // Each change raises the auth revision by one, except for enabling authentication. Only a
    // single visible change rules out an invisible one: a role that is deleted and added again can
    // look like any number of revocations.
    let visible = u64::from(is_visible || (former.is_enabled && !auth.is_enabled));
    let hidden = match auth.revision {
        0 => Passwords::Incomplete,
        revision if revision != former.revision + visible => Passwords::Stale,
        _ if has_new_users => Passwords::Incomplete,
        _ => Passwords::Current,
    };
    let stored = StoredAuth { users, roles, ..own.clone() };
    let passwords = record.passwords().max(hidden).into();
    Some(AccountChanges { passwords, ..AccountChanges::new(record, auth, stored) })
}

/// The command that gives the users in `own` their hashes from the primary's `snapshot`.
pub(crate) fn from_snapshot(
    record: &StandbyRecord,
    mut own: StoredAuth,
    snapshot: &StoredAuth,
) -> AccountChanges {
    let (auth, stored) = (record.auth.unwrap_or_default(), by_name(&snapshot.users));
    let mut is_current = auth.revision == 0 || auth.revision == snapshot.revision;
    for user in &mut own.users {
        match stored.get(&user.name) {
            Some(it) => (user.password, user.options) = (it.password.clone(), it.options),
            None => is_current = false,
        }
    }
    let passwords = if is_current { Passwords::Current } else { record.passwords() }.into();
    AccountChanges { passwords, ..AccountChanges::new(record, auth, own) }
}

fn by_name(users: &[User]) -> BTreeMap<&Bytes, &User> {
    users.iter().map(|user| (&user.name, user)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(name: &'static str, password: &'static str, roles: &[&str]) -> User {
        let roles = roles.iter().map(|role| (*role).to_owned()).collect();
        User { name: name.into(), password: password.into(), roles, options: None }
    }

    fn after(revision: u64, users: Vec<User>) -> Option<AccountChanges> {
        let auth = |revision| PrimaryAuth { is_enabled: true, revision };
        let record = StandbyRecord { auth: Some(auth(5)), ..StandbyRecord::default() };
        let known = vec![user("a", "hash", &[])];
        let own = StoredAuth { enabled: true, revision: 5, users: known, roles: Vec::new() };
        from_listing(&record, &own, ListedAccounts { auth: auth(revision), users, roles: vec![] })
    }

    #[test]
    fn only_a_single_visible_change_keeps_the_passwords_current() {
        let passwords = |revision, users| after(revision, users).map(|it| it.passwords);
        let expect = |passwords: Passwords| Some(passwords.into());
        assert_eq!(passwords(5, vec![user("a", "", &[])]), None);
        assert_eq!(passwords(6, vec![user("a", "", &["r"])]), expect(Passwords::Current));
        assert_eq!(passwords(6, vec![user("a", "", &[])]), expect(Passwords::Stale));
        assert_eq!(passwords(7, vec![user("a", "", &["r", "s"])]), expect(Passwords::Stale));
        let added = vec![user("a", "", &[]), user("b", "", &[])];
        assert_eq!(passwords(6, added), expect(Passwords::Incomplete));
    }

    #[test]
    fn known_users_keep_their_hashes() {
        let changes = after(6, vec![user("a", "", &["r"])]).unwrap();
        assert_eq!(changes.users, [user("a", "hash", &["r"])]);
    }
}
