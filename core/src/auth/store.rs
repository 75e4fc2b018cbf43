//! The replicated state: users and roles, whether authentication is enabled, and the auth revision.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};

use bytes::Bytes;
use prost::Message;

use super::{Identity, Rights, SimpleTokens};
use crate::api::authpb::{Role, User};
use crate::backend::{Backend, Bucket, Contents};
use crate::error::{Error, Fatal, hex};
use crate::key_range::KeyRange;
use crate::sync::Mutex;

/// The keys in the bucket `auth`, and etcd's values for on and off.
pub(crate) const ENABLED_KEY: &[u8] = b"authEnabled";
const REVISION_KEY: &[u8] = b"authRevision";
const ON: &[u8] = &[1];
const OFF: &[u8] = &[0];
/// The revision of a store that was never changed. AUTH-04.
const FIRST_REVISION: u64 = 1;

/// Users and roles, and the rights that follow from them. Only `apply` changes it.
pub struct AuthStore {
    pub(super) backend: Arc<Backend>,
    /// Separate from `state`, so that a request costs one load while authentication is disabled.
    enabled: AtomicBool,
    revision: AtomicU64,
    state: Mutex<State>,
    pub tokens: SimpleTokens,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) users: BTreeMap<String, User>,
    pub(super) roles: BTreeMap<String, Role>,
    /// Rights of the users that have made requests since the last change.
    rights: BTreeMap<String, Arc<Rights>>,
}

/// Everything that is stored, in etcd's messages, for export and import.
#[derive(Clone, Debug, PartialEq)]
pub struct StoredAuth {
    pub enabled: bool,
    pub revision: u64,
    pub users: Vec<User>,
    pub roles: Vec<Role>,
}

/// A stored state that was read into memory.
pub struct LoadedAuth {
    state: State,
    enabled: bool,
    revision: u64,
}

impl LoadedAuth {
    /// Reads the users and roles in `contents`.
    pub fn of(contents: &dyn Contents) -> Result<LoadedAuth, Fatal> {
        let mut state = State::default();
        for (key, value) in contents.all(Bucket::AuthUsers)? {
            state.users.insert(name(&key)?, decode("user", value)?);
        }
        for (key, value) in contents.all(Bucket::AuthRoles)? {
            state.roles.insert(name(&key)?, decode("role", value)?);
        }
        let enabled = contents.get(Bucket::Auth, ENABLED_KEY)?.is_some_and(|on| on == ON);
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
        let LoadedAuth { state, enabled, revision } = LoadedAuth::of(&*backend)?;
        Ok(AuthStore {
            backend,
            enabled: AtomicBool::new(enabled),
            revision: AtomicU64::new(revision),
            state: Mutex::new(state),
            tokens: SimpleTokens::default(),
        })
    }

    /// Replaces the state by `loaded`, which came with a raft snapshot.
    pub fn replace(&self, loaded: LoadedAuth) {
        let mut state = self.lock();
        // After any change, the users of these tokens may have other passwords, or may have been
        // deleted and added again.
        if loaded.revision != self.revision() || loaded.state.users != state.users {
            self.tokens.clear();
        }
        *state = loaded.state;
        drop(state);
        self.revision.store(loaded.revision, Ordering::Release);
        self.set_enabled(loaded.enabled);
    }

    /// Everything that is stored, for an export.
    pub fn stored(&self) -> StoredAuth {
        let state = self.lock();
        StoredAuth {
            enabled: self.is_enabled(),
            revision: self.revision(),
            users: state.users.values().cloned().collect(),
            roles: state.roles.values().cloned().collect(),
        }
    }

    /// Writes `stored`, from [`AuthStore::stored`] or from etcd's buckets, into the buckets of
    /// `backend`, which must be empty.
    pub fn import(backend: &Backend, stored: &StoredAuth) {
        let enabled = if stored.enabled { ON } else { OFF };
        backend.put(Bucket::Auth, ENABLED_KEY.into(), Bytes::from_static(enabled));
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

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(super) fn set_enabled(&self, enabled: bool) {
        if !enabled {
            self.tokens.clear();
        }
        self.enabled.store(enabled, Ordering::Release);
    }

    pub(super) fn store_enabled(&self, enabled: bool) {
        let value = Bytes::from_static(if enabled { ON } else { OFF });
        self.backend.put(Bucket::Auth, ENABLED_KEY.into(), value);
        self.set_enabled(enabled);
    }

    pub(super) fn put_user(&self, state: &mut State, user: User) {
        let name = text(&user.name);
        self.backend.put(Bucket::AuthUsers, user.name.clone(), user.encode_to_vec().into());
        state.users.insert(name, user);
    }

    pub(super) fn delete_user(&self, state: &mut State, name: &str) {
        self.backend.delete(Bucket::AuthUsers, Bytes::copy_from_slice(name.as_bytes()));
        state.users.remove(name);
    }

    pub(super) fn put_role(&self, state: &mut State, role: Role) {
        let name = text(&role.name);
        self.backend.put(Bucket::AuthRoles, role.name.clone(), role.encode_to_vec().into());
        state.roles.insert(name, role);
    }

    pub(super) fn delete_role(&self, state: &mut State, name: &str) {
        self.backend.delete(Bucket::AuthRoles, Bytes::copy_from_slice(name.as_bytes()));
        state.roles.remove(name);
    }

    /// Begins a new revision, and forgets the computed rights. AUTH-04.
    pub(super) fn commit_revision(&self, state: &mut State) {
        state.rights.clear();
        let revision = self.revision() + 1;
        put_revision(&self.backend, revision);
        self.revision.store(revision, Ordering::Release);
    }
}

/// The checks. They all pass while authentication is disabled, and for the cluster itself.
impl AuthStore {
    /// Rejects unauthenticated callers. AUTH-06.
    pub fn check_user(&self, who: &Identity) -> Result<(), Error> {
        self.rights_of(who).map(|_| ())
    }

    /// Rejects callers without the role root. As in etcd, an identity of an old revision passes: an
    /// administrator's own changes make its token old.
    pub fn check_admin(&self, who: &Identity) -> Result<(), Error> {
        if let Identity::User { name, .. } = who
            && !name.is_empty()
            && self.is_enabled()
            && !self.lock().users.contains_key(name)
        {
            return Err(Error::UserNotFound);
        }
        match self.rights_of(who)? {
            Some(rights) if !rights.is_admin() => Err(Error::PermissionDenied),
            _ => Ok(()),
        }
    }

    pub fn check_read(&self, who: &Identity, range: &KeyRange<&[u8]>) -> Result<(), Error> {
        match self.current_rights(who)? {
            Some(rights) if !rights.may_read(range) => Err(Error::PermissionDenied),
            _ => Ok(()),
        }
    }

    /// The rights of `who` on keys; `None` if `who` may do everything.
    pub fn current_rights(&self, who: &Identity) -> Result<Option<Arc<Rights>>, Error> {
        match self.is_enabled() && self.is_old(who) {
            true => Err(Error::AuthOldRevision),
            false => self.rights_of(who),
        }
    }

    /// Whether users or roles have changed since `who` was identified.
    pub fn is_old(&self, who: &Identity) -> bool {
        matches!(who, Identity::User { revision, .. } if *revision < self.revision())
    }

    /// Checks after a read that the rights by which it was permitted have not changed. AUTH-07.
    pub fn check_unchanged(&self, who: &Identity) -> Result<(), Error> {
        match who {
            Identity::User { revision, .. } if *revision != self.revision() => {
                Err(Error::AuthOldRevision)
            }
            // Authentication may have been enabled meanwhile.
            Identity::Anonymous => self.check_user(who),
            _ => Ok(()),
        }
    }

    /// The rights of `who` on keys, also for an identity of an old revision; `None` if `who` may do
    /// everything.
    pub fn rights_of(&self, who: &Identity) -> Result<Option<Arc<Rights>>, Error> {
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
        if let Some(rights) = state.rights.get(name) {
            return Ok(Some(rights.clone()));
        }
        let user = state.users.get(name).ok_or(Error::PermissionDenied)?;
        let rights = Arc::new(Rights::of_roles(&user.roles, |role| state.roles.get(role)));
        state.rights.insert(name.clone(), rights.clone());
        Ok(Some(rights))
    }
}

/// Rejects a password for a user that was added without one. etcd sends this error without a code
/// of its own.
pub(super) fn check_has_password(user: &User) -> Result<(), Error> {
    match user.options.as_ref().is_some_and(|options| options.no_password) {
        true => Err(password_not_possible()),
        false => Ok(()),
    }
}

/// etcd's error for a password that a user cannot have.
pub(crate) fn password_not_possible() -> Error {
    let text = "auth: authentication failed, password was given for no password user";
    Error::Other(crate::error::Code::Unknown, text.to_owned())
}

fn put_revision(backend: &Backend, revision: u64) {
    let value = Bytes::copy_from_slice(&revision.to_be_bytes());
    backend.put(Bucket::Auth, REVISION_KEY.into(), value);
}

fn name(key: &Bytes) -> Result<String, Fatal> {
    String::from_utf8(key.to_vec())
        .map_err(|_| Fatal::Backend(format!("the name {} of a user or role", hex(key))))
}

/// A stored name as text. It is valid UTF-8: it came from a request, or was checked when it was
/// read.
fn text(name: &[u8]) -> String {
    String::from_utf8_lossy(name).into_owned()
}

fn decode<T: Message + Default>(what: &str, value: Bytes) -> Result<T, Fatal> {
    T::decode(value).map_err(|error| Fatal::Backend(format!("a stored {what}: {error}")))
}
