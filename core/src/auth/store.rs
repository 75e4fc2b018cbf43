//! The replicated state: users and roles, whether authentication is enabled, and the auth revision.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};

use base16ct::lower::encode_string as hex;
use bytes::Bytes;
use prost::Message;

use super::{Permissions, SimpleTokens};
use crate::api::authpb::{Role, User};
use crate::api::coraclepb::{PeerKey, RevokedTokens};
use crate::api::identity::Identity;
use crate::backend::{AUTH_ENABLED_KEY, Backend, Bucket, Contents};
use crate::error::{Error, Fatal};
use crate::key_range::KeyRange;
use crate::notify::Notify;
use crate::sync::Mutex;

/// The key of the auth revision, and the values that etcd stores for enabled and disabled.
const REVISION_KEY: &[u8] = b"authRevision";
const ENABLED_VALUE: &[u8] = &[1];
const DISABLED_VALUE: &[u8] = &[0];
/// Keys in the `cluster` bucket, which snapshots for etcd and backups leave out.
pub(super) const REVOKED_TOKENS_KEY: &[u8] = b"revokedTokens";
pub(super) const PEER_KEY_KEY: &[u8] = b"peerKey";
/// The revision of a store that was never changed. AUTH-04.
const FIRST_REVISION: u64 = 1;

/// Users, roles, and the effective permissions derived from them. Only `apply` changes it.
pub struct AuthStore {
    pub(super) backend: Arc<Backend>,
    /// Kept outside `state`, so that a request costs one atomic load while authentication is
    /// disabled.
    enabled: AtomicBool,
    revision: AtomicU64,
    state: Mutex<AuthState>,
    pub tokens: SimpleTokens,
    /// Notified when the peer key changes, or authentication is enabled or disabled.
    pub(crate) peer_key_changed: Notify,
}

#[derive(Default)]
pub(super) struct AuthState {
    pub(super) users: BTreeMap<String, User>,
    pub(super) roles: BTreeMap<String, Role>,
    pub(super) revoked_tokens: RevokedTokens,
    pub(super) peer_key: Option<PeerKey>,
    /// Cache of the effective permissions of the users that have made requests since the last
    /// change.
    permissions: BTreeMap<String, Arc<Permissions>>,
}

/// The complete auth state in etcd's message types, for export and import.
#[derive(Clone, Debug, PartialEq)]
pub struct StoredAuth {
    pub enabled: bool,
    pub revision: u64,
    pub users: Vec<User>,
    pub roles: Vec<Role>,
}

/// The auth state, loaded from a backend into memory.
pub struct LoadedAuth {
    state: AuthState,
    enabled: bool,
    revision: u64,
}

impl StoredAuth {
    /// Reads the users and roles in `contents`.
    pub(crate) fn load(contents: &dyn Contents) -> Result<StoredAuth, Fatal> {
        let LoadedAuth { state, enabled, revision } = LoadedAuth::load(contents)?;
        let (users, roles) = (state.users.into_values(), state.roles.into_values());
        Ok(StoredAuth { enabled, revision, users: users.collect(), roles: roles.collect() })
    }
}

impl LoadedAuth {
    /// Reads the users and roles in `contents`.
    pub fn load(contents: &dyn Contents) -> Result<LoadedAuth, Fatal> {
        let mut state = AuthState::default();
        for (key, value) in contents.all_entries(Bucket::AuthUsers)? {
            state.users.insert(decode_name(&key)?, decode("user", value)?);
        }
        for (key, value) in contents.all_entries(Bucket::AuthRoles)? {
            state.roles.insert(decode_name(&key)?, decode("role", value)?);
        }
        if let Some(value) = contents.get(Bucket::Cluster, REVOKED_TOKENS_KEY)? {
            state.revoked_tokens = decode("list of revoked tokens", value)?;
        }
        if let Some(value) = contents.get(Bucket::Cluster, PEER_KEY_KEY)? {
            state.peer_key = Some(decode("peer key", value)?);
        }
        let enabled =
            contents.get(Bucket::Auth, AUTH_ENABLED_KEY)?.is_some_and(|on| on == ENABLED_VALUE);
        let revision = match contents.get(Bucket::Auth, REVISION_KEY)? {
            None => FIRST_REVISION,
            Some(stored) => {
                let bytes = stored[..].try_into();
                let bytes =
                    bytes.map_err(|_| Fatal::Backend(format!("revision {}", hex(&stored))))?;
                u64::from_be_bytes(bytes)
            }
        };
        Ok(LoadedAuth { state, enabled, revision })
    }
}

impl AuthStore {
    pub fn open(backend: Arc<Backend>) -> Result<AuthStore, Fatal> {
        let LoadedAuth { state, enabled, revision } = LoadedAuth::load(&*backend)?;
        Ok(AuthStore {
            backend,
            enabled: AtomicBool::new(enabled),
            revision: AtomicU64::new(revision),
            state: Mutex::new(state),
            tokens: SimpleTokens::default(),
            peer_key_changed: Notify::default(),
        })
    }

    /// Replaces the state with `loaded`, which came from a raft snapshot.
    pub fn replace(&self, loaded: LoadedAuth) {
        let mut state = self.lock();
        // If the auth state changed at all, drop all tokens: their users may have new passwords,
        // may have logged out, or may have been deleted and added again.
        if loaded.revision != self.revision()
            || loaded.state.users != state.users
            || loaded.state.revoked_tokens != state.revoked_tokens
        {
            self.tokens.clear();
        }
        *state = loaded.state;
        drop(state);
        self.revision.store(loaded.revision, Ordering::Release);
        self.set_enabled(loaded.enabled);
    }

    /// Returns the complete auth state, for an export.
    pub fn export(&self) -> StoredAuth {
        let state = self.lock();
        StoredAuth {
            enabled: self.is_enabled(),
            revision: self.revision(),
            users: state.users.values().cloned().collect(),
            roles: state.roles.values().cloned().collect(),
        }
    }

    /// Writes `stored`, from [`AuthStore::export`] or from etcd's buckets, into the buckets of
    /// `backend`, which must be empty.
    pub fn import(backend: &Backend, stored: &StoredAuth) {
        let enabled = if stored.enabled { ENABLED_VALUE } else { DISABLED_VALUE };
        backend.put(Bucket::Auth, AUTH_ENABLED_KEY.into(), Bytes::from_static(enabled));
        put_revision(backend, stored.revision);
        for user in &stored.users {
            backend.put(Bucket::AuthUsers, user.name.clone(), user.encode_to_vec().into());
        }
        for role in &stored.roles {
            backend.put(Bucket::AuthRoles, role.name.clone(), role.encode_to_vec().into());
        }
    }

    pub fn is_enabled(&self) -> bool {
        self.enabled.load(Ordering::Acquire)
    }

    pub fn revision(&self) -> u64 {
        self.revision.load(Ordering::Acquire)
    }

    /// The hash of the user's password, and the revision at which it was read. Fails if the user
    /// cannot log in with a password. AUTH-02.
    pub fn password_hash(&self, name: &str) -> Result<(Bytes, u64), Error> {
        let state = self.lock();
        if !self.is_enabled() {
            return Err(Error::AuthNotEnabled);
        }
        let user = state.users.get(name).ok_or(Error::AuthFailed)?;
        check_has_password(user)?;
        Ok((user.password.clone(), self.revision()))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, AuthState> {
        self.state.lock()
    }

    pub(super) fn set_enabled(&self, enabled: bool) {
        if !enabled {
            self.tokens.clear();
        }
        self.enabled.store(enabled, Ordering::Release);
        self.peer_key_changed.notify();
    }

    pub(super) fn persist_enabled(&self, enabled: bool) {
        let value = Bytes::from_static(if enabled { ENABLED_VALUE } else { DISABLED_VALUE });
        self.backend.put(Bucket::Auth, AUTH_ENABLED_KEY.into(), value);
        self.set_enabled(enabled);
    }

    pub(super) fn put_user(&self, state: &mut AuthState, user: User) {
        let name = name_to_string(&user.name);
        self.backend.put(Bucket::AuthUsers, user.name.clone(), user.encode_to_vec().into());
        state.users.insert(name, user);
    }

    pub(super) fn delete_user(&self, state: &mut AuthState, name: &str) {
        self.backend.delete(Bucket::AuthUsers, Bytes::copy_from_slice(name.as_bytes()));
        state.users.remove(name);
    }

    pub(super) fn put_role(&self, state: &mut AuthState, role: Role) {
        let name = name_to_string(&role.name);
        self.backend.put(Bucket::AuthRoles, role.name.clone(), role.encode_to_vec().into());
        state.roles.insert(name, role);
    }

    pub(super) fn delete_role(&self, state: &mut AuthState, name: &str) {
        self.backend.delete(Bucket::AuthRoles, Bytes::copy_from_slice(name.as_bytes()));
        state.roles.remove(name);
    }

    /// Increments the auth revision, and invalidates the cached permissions. AUTH-04.
    pub(super) fn commit_revision(&self, state: &mut AuthState) {
        self.set_revision(state, self.revision() + 1);
    }

    pub(super) fn set_revision(&self, state: &mut AuthState, revision: u64) {
        state.permissions.clear();
        put_revision(&self.backend, revision);
        self.revision.store(revision, Ordering::Release);
    }
}

/// Permission checks. They all pass while authentication is disabled, and for internal callers.
impl AuthStore {
    /// Rejects unauthenticated callers. AUTH-06.
    pub fn check_user(&self, who: &Identity) -> Result<(), Error> {
        self.permissions_of(who).map(|_| ())
    }

    /// Rejects callers without the root role. As in etcd, an identity with a stale auth revision
    /// passes, because an administrator's own changes make its token stale.
    pub fn check_admin(&self, who: &Identity) -> Result<(), Error> {
        if let Identity::User { name, .. } = who
            && !name.is_empty()
            && self.is_enabled()
            && !self.lock().users.contains_key(name)
        {
            return Err(Error::UserNotFound);
        }
        match self.permissions_of(who)? {
            Some(permissions) if !permissions.is_admin() => Err(Error::PermissionDenied),
            _ => Ok(()),
        }
    }

    pub fn check_read(&self, who: &Identity, range: &KeyRange<&[u8]>) -> Result<(), Error> {
        match self.current_permissions(who)? {
            Some(permissions) if !permissions.may_read(range) => Err(Error::PermissionDenied),
            _ => Ok(()),
        }
    }

    /// The key permissions of `who`; `None` if no check is needed. Fails for a stale identity.
    pub fn current_permissions(&self, who: &Identity) -> Result<Option<Arc<Permissions>>, Error> {
        match self.is_enabled() && self.is_stale(who) {
            true => Err(Error::AuthOldRevision),
            false => self.permissions_of(who),
        }
    }

    /// Whether users or roles have changed since `who` was identified.
    pub fn is_stale(&self, who: &Identity) -> bool {
        matches!(who, Identity::User { revision, .. } if *revision < self.revision())
    }

    /// Checks after a read that the permissions which authorized it have not changed. AUTH-07.
    pub fn check_unchanged(&self, who: &Identity) -> Result<(), Error> {
        match who {
            Identity::User { revision, .. } if *revision != self.revision() => {
                Err(Error::AuthOldRevision)
            }
            // Authentication may have been enabled during the read.
            Identity::Anonymous => self.check_user(who),
            _ => Ok(()),
        }
    }

    /// The key permissions of `who`, even if its auth revision is stale; `None` if no check is
    /// needed.
    pub fn permissions_of(&self, who: &Identity) -> Result<Option<Arc<Permissions>>, Error> {
        if !self.is_enabled() {
            return Ok(None);
        }
        let name = match who {
            Identity::Internal => return Ok(None),
            Identity::Anonymous => return Err(Error::UserEmpty),
            Identity::User { name, .. } if name.is_empty() => return Err(Error::UserEmpty),
            Identity::User { name, .. } => name,
        };
        let mut state = self.lock();
        if let Some(permissions) = state.permissions.get(name) {
            return Ok(Some(permissions.clone()));
        }
        let user = state.users.get(name).ok_or(Error::PermissionDenied)?;
        let permissions =
            Arc::new(Permissions::from_roles(&user.roles, |role| state.roles.get(role)));
        state.permissions.insert(name.clone(), permissions.clone());
        Ok(Some(permissions))
    }
}

/// Rejects a password for a user that was added without one. As in etcd, the error has no specific
/// gRPC code.
pub(super) fn check_has_password(user: &User) -> Result<(), Error> {
    match user.options.as_ref().is_some_and(|options| options.no_password) {
        true => Err(no_password_user_error()),
        false => Ok(()),
    }
}

/// etcd's error for a password given for a user that was added without one.
pub(crate) fn no_password_user_error() -> Error {
    let text = "auth: authentication failed, password was given for no password user";
    Error::Other(crate::error::Code::Unknown, text.to_owned())
}

fn put_revision(backend: &Backend, revision: u64) {
    let value = Bytes::copy_from_slice(&revision.to_be_bytes());
    backend.put(Bucket::Auth, REVISION_KEY.into(), value);
}

fn decode_name(key: &Bytes) -> Result<String, Fatal> {
    String::from_utf8(key.to_vec())
        .map_err(|_| Fatal::Backend(format!("the name {} of a user or role", hex(key))))
}

/// Converts a stored name to a string. The name is valid UTF-8, because it came from a request or
/// was validated when it was loaded.
pub(super) fn name_to_string(name: &[u8]) -> String {
    String::from_utf8_lossy(name).into_owned()
}

fn decode<T: Message + Default>(what: &str, value: Bytes) -> Result<T, Fatal> {
    T::decode(value).map_err(|error| Fatal::Backend(format!("a stored {what}: {error}")))
}
