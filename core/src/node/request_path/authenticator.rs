//! Authentication of callers.
//!
//! The member that receives a request turns the client's token into an [`Identity`]. A write
//! carries the identity through the log, and its permissions are checked when the write is applied.

use std::sync::Arc;

use bytes::Bytes;

use super::read_index::ReadIndexBatcher;
use crate::api::identity::Identity;
use crate::apply::Authorizer;
use crate::auth::{AuthStore, Caller, Credentials, ROOT_USER, SimpleTokens, TokenLookup};
use crate::error::Error;
use crate::lease::Lessor;
use crate::node::config::NodeConfig;
use crate::node::gate::ClientGate;
use crate::node::handles::Handles;
use crate::platform::{Clock, Platform};
use crate::raft::StateMachineContext;

/// Identifies callers, and checks their permissions.
pub struct Authenticator {
    read_index: Arc<ReadIndexBatcher>,
    auth: Arc<AuthStore>,
    lessor: Arc<Lessor>,
    config: Arc<NodeConfig>,
    platform: Arc<dyn Platform>,
    clock: Clock,
    shared: Arc<StateMachineContext>,
    gate: Arc<ClientGate>,
}

impl Authenticator {
    pub(in crate::node) fn new(handles: &Handles, read_index: &Arc<ReadIndexBatcher>) -> Arc<Self> {
        Arc::new(Authenticator {
            read_index: read_index.clone(),
            auth: handles.state.auth.clone(),
            lessor: handles.state.lessor.clone(),
            config: handles.config.clone(),
            platform: handles.platform.clone(),
            clock: handles.clock.clone(),
            shared: handles.shared.clone(),
            gate: handles.gate.clone(),
        })
    }

    pub fn auth_enabled(&self) -> bool {
        self.auth.is_enabled()
    }

    /// Identifies the caller. Fails with `InvalidAuthToken` for a token that is unknown or has
    /// expired, and for every client while this member serves no keys.
    pub(in crate::node) async fn identify(&self, by: &Caller) -> Result<Identity, Error> {
        if matches!(by, Caller::Client(_)) {
            self.gate.admit(by.passes_fence()).await?;
        }
        self.identify_for_status(by).await
    }

    /// Like [`Self::identify`], for a status request about the member itself, which is served even
    /// if the member serves no keys.
    pub(in crate::node) async fn identify_for_status(
        &self,
        by: &Caller,
    ) -> Result<Identity, Error> {
        let credentials = match by {
            Caller::Internal => return Ok(Identity::Internal),
            Caller::Client(_) if !self.auth.is_enabled() => return Ok(Identity::Anonymous),
            Caller::Client(credentials) => credentials,
        };
        match self.identify_locally(credentials) {
            Ok(Some(identity)) => Ok(identity),
            Ok(None) => {
                // This member may not have applied the entry that issued the token yet.
                self.read_index.linearize().await?;
                self.identify_locally(credentials)?.ok_or(Error::InvalidAuthToken)
            }
            Err(error) => Err(error),
        }
    }

    /// Like [`Self::identify`], but never waits. Returns `None` if the token was issued by an entry
    /// that this member has not applied yet.
    pub(in crate::node) fn identify_locally(
        &self,
        credentials: &Credentials,
    ) -> Result<Option<Identity>, Error> {
        // Read the auth revision before the token, so that a user who is deleted and re-created
        // between the two reads counts as a different user.
        let revision = self.auth.revision();
        let user = |name: String| Ok(Some(Identity::User { name, revision }));
        if let Some(login) = &credentials.login {
            return match self.auth.is_revoked(login) {
                true => Err(Error::InvalidAuthToken),
                false => user(login.user.clone()),
            };
        }
        match (&credentials.token, &credentials.common_name) {
            (Some(token), _) => match self.platform.token_signer() {
                Some(signer) => {
                    let claims = signer.verify(token).ok_or(Error::InvalidAuthToken)?;
                    let (name, revision) = (claims.user, claims.revision);
                    Ok(Some(Identity::User { name, revision }))
                }
                None => match self.look_up_token(token) {
                    TokenLookup::User(name) => user(name),
                    TokenLookup::Unknown => Err(Error::InvalidAuthToken),
                    TokenLookup::NotYetApplied => Ok(None),
                },
            },
            (None, Some(name)) if self.config.client_cert_auth && !name.is_empty() => {
                user(name.clone())
            }
            _ => Ok(Some(Identity::Anonymous)),
        }
    }

    /// Returns a caller that stays logged in when its token expires, for the later reads of a call
    /// that waits. A caller without a valid token is returned unchanged.
    pub(in crate::node) fn outlasting_token(&self, by: &Caller) -> Caller {
        if let Caller::Client(credentials @ Credentials { token: Some(_), login: None, .. }) = by
            && let Ok(Some(who)) = self.identify_locally(credentials)
            && let Identity::User { name, .. } = &who
            && let login = self.auth.login(name, credentials)
            // A stale token may be older than the password that the login has just recorded.
            && !self.auth.is_stale(&who)
        {
            return Caller::Client(Credentials {
                login: Some(login.into()),
                ..credentials.clone()
            });
        }
        by.clone()
    }

    fn look_up_token(&self, token: &str) -> TokenLookup {
        let applied = self.shared.applied.get();
        let now = self.clock.now();
        self.auth.tokens.look_up(token, applied, now, self.config.auth_token_ttl)
    }

    /// Returns a permission checker for `who`.
    pub(in crate::node) fn authorizer<'a>(&'a self, who: &'a Identity) -> Authorizer<'a> {
        Authorizer { auth: &self.auth, leases: &*self.lessor, who }
    }

    /// Rejects callers without the role root. AUTH-06.
    pub(in crate::node) async fn require_admin(&self, by: &Caller) -> Result<Identity, Error> {
        let who = self.identify(by).await?;
        self.auth.check_admin(&who)?;
        Ok(who)
    }

    /// Rejects unauthenticated callers. AUTH-06.
    pub async fn require_user(&self, by: &Caller) -> Result<Identity, Error> {
        let who = self.identify(by).await?;
        self.auth.check_user(&who)?;
        Ok(who)
    }

    /// Rejects unauthenticated callers of a status request, which is served even while the member
    /// [rejects clients](crate::node::Node::client_rejection).
    pub async fn require_user_for_status(&self, by: &Caller) -> Result<Identity, Error> {
        let who = self.identify_for_status(by).await?;
        self.auth.check_user(&who)?;
        Ok(who)
    }

    /// Like [`Self::require_user_for_status`], for callers with the role root.
    pub(in crate::node) async fn require_admin_for_status(&self, by: &Caller) -> Result<(), Error> {
        self.auth.check_admin(&self.identify_for_status(by).await?)
    }

    /// The caller's user name, if this member can determine it without waiting.
    pub fn user_name(&self, by: &Caller) -> Option<String> {
        let Caller::Client(credentials) = by else { return None };
        match self.auth.is_enabled().then(|| self.identify_locally(credentials)) {
            Some(Ok(Some(Identity::User { name, .. }))) => Some(name),
            _ => None,
        }
    }

    /// Whether authentication is enabled and the user `name` exists.
    pub fn has_user(&self, name: &str) -> bool {
        !matches!(self.auth.password_hash(name), Err(Error::AuthFailed | Error::AuthNotEnabled))
    }

    /// The hash of root's password, if authentication is enabled and root has a password.
    pub fn root_password_hash(&self) -> Option<Bytes> {
        self.auth.password_hash(ROOT_USER).ok().map(|(hash, _)| hash)
    }

    /// Whether root was added without a password, even if authentication is disabled.
    pub fn is_root_passwordless(&self) -> bool {
        self.auth.is_root_passwordless()
    }

    pub fn tokens(&self) -> &SimpleTokens {
        &self.auth.tokens
    }
}
