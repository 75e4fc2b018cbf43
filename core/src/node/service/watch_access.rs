//! What the client of a watch stream may read. A watcher needs read permission on its whole range,
//! when it is created and for as long as it lasts. WATCH-17.
//!
//! A recheck uses the user's name and not the token, which usually expires long before the watch
//! ends.

use std::sync::Arc;

use crate::api::etcdserverpb::WatchCreateRequest;
use crate::api::identity::Identity;
use crate::auth::{AuthStore, Caller, Login, Permissions};
use crate::error::Error;
use crate::key_range::KeyRange;
use crate::node::request_path::authenticator::Authenticator;

pub(super) struct WatchAccess {
    auth: Arc<AuthStore>,
    authenticator: Arc<Authenticator>,
    caller: Caller,
    /// `None` until the caller has been identified as a user.
    pub(super) login: Option<Login>,
    /// Permissions that are known to allow all watchers, so that an unrelated change costs a
    /// stream only one comparison.
    sufficient: Option<Arc<Permissions>>,
}

/// The result of a recheck.
pub(super) enum AccessChange {
    None,
    LoginRevoked,
    /// Only the watchers that these permissions allow may continue.
    Restricted(Arc<Permissions>),
}

impl WatchAccess {
    pub(super) fn new(
        auth: &Arc<AuthStore>,
        authenticator: &Arc<Authenticator>,
        caller: Caller,
    ) -> WatchAccess {
        let (auth, authenticator) = (auth.clone(), authenticator.clone());
        WatchAccess { auth, authenticator, caller, login: None, sufficient: None }
    }

    /// Checks a new watcher. Like any request, it needs a valid token.
    pub(super) fn check_create(&mut self, request: &WatchCreateRequest) -> Result<(), Error> {
        if request.start_revision < 0 {
            // The stream rejects a negative start revision regardless of permissions.
            return Ok(());
        }
        let permissions = match self.auth.is_enabled() {
            true => {
                let who = self.identify()?;
                self.auth.current_permissions(&who)?
            }
            false => None,
        };
        let key = if request.key.is_empty() { &[0] } else { &request.key[..] };
        let range = KeyRange::new(key, &request.range_end);
        if permissions.as_ref().is_some_and(|permissions| !permissions.may_read(&range)) {
            return Err(Error::PermissionDenied);
        }
        self.sufficient.take_if(|sufficient| !sufficient.may_read(&range));
        Ok(())
    }

    /// Identifies the caller by its credentials, and records its login.
    fn identify(&mut self) -> Result<Identity, Error> {
        let Caller::Client(credentials) = &self.caller else { return Ok(Identity::Internal) };
        let who = self.authenticator.identify_locally(credentials)?;
        let who = who.ok_or(Error::InvalidAuthToken)?;
        if let (None, Identity::User { name, .. }) = (&self.login, &who) {
            let login = self.auth.login(name, credentials);
            // A stale token may be older than the password that the login has just recorded.
            if credentials.token.is_some() && self.auth.is_stale(&who) {
                return Err(Error::AuthOldRevision);
            }
            self.login = Some(login);
        }
        Ok(who)
    }

    /// Compares the caller's access with what it had.
    pub(super) fn recheck(&mut self) -> AccessChange {
        if !self.auth.is_enabled() {
            return AccessChange::None;
        }
        let who = match &self.login {
            Some(login) if self.auth.is_revoked(login) => return AccessChange::LoginRevoked,
            Some(login) => {
                Ok(Identity::User { name: login.user.clone(), revision: self.auth.revision() })
            }
            // A watcher from before authentication was enabled may have a user's certificate.
            None => self.identify(),
        };
        let permissions = match who.and_then(|who| self.auth.permissions_of(&who)) {
            Ok(None) => return AccessChange::None,
            Ok(Some(permissions)) => permissions,
            Err(_) => Arc::default(),
        };
        match self.sufficient.replace(permissions.clone()) {
            Some(sufficient) if sufficient == permissions => AccessChange::None,
            _ => AccessChange::Restricted(permissions),
        }
    }
}
