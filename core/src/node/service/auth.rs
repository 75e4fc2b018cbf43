//! The Auth service: users, roles and logins.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::api::coraclepb::auth_command::Request as AuthRequest;
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::coraclepb::{AuthCommand, Authenticate, RootPasswordRotate, TokenRevoke};
use crate::api::etcdserverpb as pb;
use crate::api::identity::Identity;
use crate::api::reply::Reply;
use crate::auth::{AuthStore, Caller, Credentials, SimpleTokens, no_password_user_error};
use crate::cluster::Members;
use crate::error::{Code, Error};
use crate::limits::MAX_PASSWORD_BYTES;
use crate::mvcc::Store;
use crate::node::failure::stop::StopSignal;
use crate::node::handles::Handles;
use crate::node::request_path::RequestPath;
use crate::node::request_path::authenticator::Authenticator;
use crate::node::request_path::header::HeaderBuilder;
use crate::node::request_path::propose::{Proposer, unexpected_reply};
use crate::node::request_path::read_index::ReadIndexBatcher;
use crate::node::request_path::router::{PasswordCheck, Router};
use crate::platform::{PasswordHasher, Platform};
use crate::protocol;

/// Hashes passwords, and proposes changes of the auth store.
pub(in crate::node) struct AuthService {
    headers: Arc<HeaderBuilder>,
    read_index: Arc<ReadIndexBatcher>,
    proposer: Arc<Proposer>,
    router: Arc<Router>,
    authenticator: Arc<Authenticator>,
    auth: Arc<AuthStore>,
    members: Arc<Members>,
    store: Arc<Store>,
    platform: Arc<dyn Platform>,
    stop: Arc<StopSignal>,
}

impl AuthService {
    pub(in crate::node) fn new(
        handles: &Handles,
        path: &RequestPath,
        router: &Arc<Router>,
    ) -> Arc<Self> {
        Arc::new(AuthService {
            headers: path.headers.clone(),
            read_index: path.read_index.clone(),
            proposer: path.proposer.clone(),
            router: router.clone(),
            authenticator: path.authenticator.clone(),
            auth: handles.state.auth.clone(),
            members: handles.state.members.clone(),
            store: handles.state.store.clone(),
            platform: handles.platform.clone(),
            stop: handles.stop.clone(),
        })
    }

    /// Proposes a change of the auth store.
    async fn change_auth(&self, by: &Caller, request: AuthRequest) -> Result<(), Error> {
        let who = self.authenticator.identify(by).await?;
        let command = CommandRequest::Auth(AuthCommand { request: Some(request) });
        match self.proposer.propose_for(by, &who, command).await? {
            Reply::AuthChanged => Ok(()),
            other => Err(unexpected_reply(other)),
        }
    }

    /// On a standby, makes a change at the primary, which hashes passwords itself. Returns false if
    /// this cluster must make the change.
    async fn forward(&self, by: &Caller, request: AuthRequest) -> Result<bool, Error> {
        if !self.router.is_standby() {
            return Ok(false);
        }
        let who = self.authenticator.identify(by).await?;
        let command = CommandRequest::Auth(AuthCommand { request: Some(request) });
        Ok(self.router.link()?.write(by, &who, &command).await.transpose()?.is_some())
    }

    fn auth_header(&self) -> Option<pb::ResponseHeader> {
        Some(self.headers.at_revision(self.store.current_revision()))
    }

    /// Hashes a password for storage. Hashing is slow on purpose, so the caller's permissions are
    /// checked first. AUTH-10.
    async fn hash_password(&self, by: &Caller, password: String) -> Result<String, Error> {
        self.read_index.linearize().await?;
        self.authenticator.require_admin(by).await?;
        if password.len() > MAX_PASSWORD_BYTES {
            let text = format!("bcrypt: password length exceeds {MAX_PASSWORD_BYTES} bytes");
            return Err(Error::Other(Code::Unknown, text));
        }
        self.password_hasher()?.hash(password).await
    }

    /// Decodes a password that the client has already hashed (base64).
    async fn decode_password_hash(
        &self,
        by: &Caller,
        user: &str,
        hashed: &str,
    ) -> Result<String, Error> {
        self.read_index.linearize().await?;
        self.authenticator.require_admin(by).await?;
        self.password_hasher()?;
        match STANDARD.decode(hashed).ok().and_then(|hash| String::from_utf8(hash).ok()) {
            Some(hash) => Ok(hash),
            // An unknown user is reported before a malformed hash.
            None => self.auth.user_roles(user).and_then(|_| Err(no_password_user_error())),
        }
    }

    fn password_hasher(&self) -> Result<Arc<dyn PasswordHasher>, Error> {
        self.platform.password_hasher().ok_or_else(|| {
            let text = "passwords are not available on this host";
            Error::Other(Code::Unimplemented, text.to_owned())
        })
    }
}

/// Defines methods that propose their request unchanged and respond with only a header.
macro_rules! auth_mutations {
    ($($(#[$doc:meta])* $method:ident $command:ident $request:ident $response:ident;)*) => {
        impl AuthService {$(
            $(#[$doc])*
            pub(in crate::node) async fn $method(
                &self,
                by: &Caller,
                request: pb::$request,
            ) -> Result<pb::$response, Error> {
                let request = AuthRequest::$command(request);
                if !self.forward(by, request.clone()).await? {
                    self.change_auth(by, request).await?;
                }
                Ok(pb::$response { header: self.auth_header() })
            }
        )*}
    };
}

auth_mutations! {
    /// Auth.AuthEnable. AUTH-01.
    auth_enable Enable AuthEnableRequest AuthEnableResponse;
    /// Auth.AuthDisable.
    auth_disable Disable AuthDisableRequest AuthDisableResponse;
    /// Auth.UserDelete.
    user_delete UserDelete AuthUserDeleteRequest AuthUserDeleteResponse;
    /// Auth.UserGrantRole.
    user_grant_role UserGrantRole AuthUserGrantRoleRequest AuthUserGrantRoleResponse;
    /// Auth.UserRevokeRole.
    user_revoke_role UserRevokeRole AuthUserRevokeRoleRequest AuthUserRevokeRoleResponse;
    /// Auth.RoleAdd.
    role_add RoleAdd AuthRoleAddRequest AuthRoleAddResponse;
    /// Auth.RoleDelete.
    role_delete RoleDelete AuthRoleDeleteRequest AuthRoleDeleteResponse;
    /// Auth.RoleGrantPermission. AUTH-05.
    role_grant_permission RoleGrantPermission
        AuthRoleGrantPermissionRequest AuthRoleGrantPermissionResponse;
    /// Auth.RoleRevokePermission.
    role_revoke_permission RoleRevokePermission
        AuthRoleRevokePermissionRequest AuthRoleRevokePermissionResponse;
}

/// The Auth RPCs that do more than propose their request unchanged.
impl AuthService {
    /// Auth.AuthStatus; needs no authentication. AUTH-04.
    pub(in crate::node) async fn auth_status(
        &self,
        _by: &Caller,
        _request: pb::AuthStatusRequest,
    ) -> Result<pb::AuthStatusResponse, Error> {
        self.read_index.linearize().await?;
        Ok(pb::AuthStatusResponse {
            header: self.auth_header(),
            enabled: self.auth.is_enabled(),
            auth_revision: self.auth.revision(),
        })
    }

    /// Auth.Authenticate: verifies a user name and password, and issues a token. AUTH-02, AUTH-03.
    ///
    /// Verifying the password is slow. If users or roles change meanwhile, the password may have
    /// changed too, so it is verified again.
    pub(in crate::node) async fn authenticate(
        &self,
        _by: &Caller,
        request: pb::AuthenticateRequest,
    ) -> Result<pb::AuthenticateResponse, Error> {
        self.log_in(request).await.map_err(|error| match self.stop.reason() {
            // Replace the message while stopping. etcd's Go client logs in before it reopens a
            // watch; it abandons the watch on any of etcd's own error messages, but retries on
            // other messages with this code.
            Some(_) if error.code() == Code::Unavailable => {
                Error::Other(Code::Unavailable, "the member is stopping; log in again".to_owned())
            }
            _ => error,
        })
    }

    async fn log_in(
        &self,
        request: pb::AuthenticateRequest,
    ) -> Result<pb::AuthenticateResponse, Error> {
        self.read_index.linearize().await?;
        let passwords = self.password_hasher()?;
        loop {
            let known = self.auth.password_hash(&request.name);
            // An unknown user must take as long as a wrong password, to avoid a timing leak.
            let hash = match &known {
                Ok((hash, _)) => Some(hash.clone()),
                Err(Error::AuthFailed) => None,
                Err(error) => return Err(error.clone()),
            };
            let matches = match self.router.check_password(&request).await? {
                PasswordCheck::Local => passwords.verify(request.password.clone(), hash).await?,
                PasswordCheck::AcceptedByPrimary => true,
            };
            let (_, revision) = known?;
            if !matches {
                return Err(Error::AuthFailed);
            }
            let token = match self.platform.token_signer() {
                Some(signer) => signer.sign(&request.name, revision)?,
                None => self.issue_simple_token(&request.name).await?,
            };
            if self.auth.revision() == revision {
                return Ok(pb::AuthenticateResponse { header: self.auth_header(), token });
            }
        }
    }

    async fn issue_simple_token(&self, name: &str) -> Result<String, Error> {
        let letters = SimpleTokens::random_letters(|| self.platform.random());
        let request = AuthRequest::Authenticate(Authenticate { name: name.to_owned(), letters });
        let command = CommandRequest::Auth(AuthCommand { request: Some(request) });
        match self.proposer.propose(&Identity::Anonymous, command).await? {
            Reply::Token(token) => Ok(token.0),
            other => Err(unexpected_reply(other)),
        }
    }

    /// Logs the caller out. Returns whether its token is now invalid on every member: a signed
    /// token cannot be revoked, and neither can any token while a member runs release 0.7.0.
    pub(in crate::node) async fn revoke_token(&self, by: &Caller) -> Result<bool, Error> {
        let who = self.authenticator.require_user(by).await?;
        let (Caller::Client(Credentials { token: Some(token), .. }), Identity::User { .. }) =
            (by, &who)
        else {
            return Ok(false);
        };
        let is_revocable = self.platform.token_signer().is_none()
            && self.members.protocol.is_at_least(protocol::ACCESS_CONTROL);
        let Some(index) = SimpleTokens::index_of(token).filter(|_| is_revocable) else {
            return Ok(false);
        };
        self.change_auth(by, AuthRequest::TokenRevoke(TokenRevoke { index })).await.map(|()| true)
    }

    /// Changes root's password if it still has the former hash. Otherwise the error is
    /// `AuthOldRevision`.
    pub(in crate::node) async fn rotate_root_password(
        &self,
        rotation: RootPasswordRotate,
    ) -> Result<(), Error> {
        if !self.members.protocol.is_at_least(protocol::ACCESS_CONTROL) {
            return Err(Error::NotCapable);
        }
        self.change_auth(&Caller::Internal, AuthRequest::RootPasswordRotate(rotation)).await
    }

    /// Auth.UserAdd.
    pub(in crate::node) async fn user_add(
        &self,
        by: &Caller,
        mut request: pb::AuthUserAddRequest,
    ) -> Result<pb::AuthUserAddResponse, Error> {
        if self.forward(by, AuthRequest::UserAdd(request.clone())).await? {
            return Ok(pb::AuthUserAddResponse { header: self.auth_header() });
        }
        let password = std::mem::take(&mut request.password);
        request.hashed_password = match request.options {
            Some(options) if options.no_password => String::new(),
            _ => self.hash_password(by, password).await?,
        };
        self.change_auth(by, AuthRequest::UserAdd(request)).await?;
        Ok(pb::AuthUserAddResponse { header: self.auth_header() })
    }

    /// Auth.UserChangePassword.
    pub(in crate::node) async fn user_change_password(
        &self,
        by: &Caller,
        mut request: pb::AuthUserChangePasswordRequest,
    ) -> Result<pb::AuthUserChangePasswordResponse, Error> {
        if self.forward(by, AuthRequest::UserChangePassword(request.clone())).await? {
            return Ok(pb::AuthUserChangePasswordResponse { header: self.auth_header() });
        }
        let password = std::mem::take(&mut request.password);
        let hashed = std::mem::take(&mut request.hashed_password);
        // As in etcd, a user with an empty password cannot log in.
        request.hashed_password = match (password.is_empty(), hashed.is_empty()) {
            (true, true) => String::new(),
            (true, false) => self.decode_password_hash(by, &request.name, &hashed).await?,
            (false, _) => self.hash_password(by, password).await?,
        };
        self.change_auth(by, AuthRequest::UserChangePassword(request)).await?;
        Ok(pb::AuthUserChangePasswordResponse { header: self.auth_header() })
    }

    /// Auth.UserGet: users may read their own record; other records need the role root. AUTH-06.
    pub(in crate::node) async fn user_get(
        &self,
        by: &Caller,
        request: pb::AuthUserGetRequest,
    ) -> Result<pb::AuthUserGetResponse, Error> {
        let roles = self.query_auth(by, |who| {
            let own = matches!(who, Identity::User { name, .. } if *name == request.name);
            if !own {
                self.auth.check_admin(who)?;
            }
            self.auth.user_roles(&request.name)
        });
        let roles = roles.await?;
        Ok(pb::AuthUserGetResponse { header: self.auth_header(), roles })
    }

    /// Auth.UserList.
    pub(in crate::node) async fn user_list(
        &self,
        by: &Caller,
        _request: pb::AuthUserListRequest,
    ) -> Result<pb::AuthUserListResponse, Error> {
        let users =
            self.query_auth(by, |who| self.auth.check_admin(who).map(|()| self.auth.users()));
        let users = users.await?;
        Ok(pb::AuthUserListResponse { header: self.auth_header(), users })
    }

    /// Auth.RoleGet: users may read the roles that they have; other roles need the role root.
    /// AUTH-06.
    pub(in crate::node) async fn role_get(
        &self,
        by: &Caller,
        request: pb::AuthRoleGetRequest,
    ) -> Result<pb::AuthRoleGetResponse, Error> {
        let permissions = self.query_auth(by, |who| {
            let own = matches!(
                who, Identity::User { name, .. } if self.auth.has_role(name, &request.role)
            );
            if !own {
                self.auth.check_admin(who)?;
            }
            self.auth.role_permissions(&request.role)
        });
        let perm = permissions.await?;
        Ok(pb::AuthRoleGetResponse { header: self.auth_header(), perm })
    }

    /// Auth.RoleList.
    pub(in crate::node) async fn role_list(
        &self,
        by: &Caller,
        _request: pb::AuthRoleListRequest,
    ) -> Result<pb::AuthRoleListResponse, Error> {
        let roles =
            self.query_auth(by, |who| self.auth.check_admin(who).map(|()| self.auth.roles()));
        let roles = roles.await?;
        Ok(pb::AuthRoleListResponse { header: self.auth_header(), roles })
    }

    /// Runs a linearizable query on users and roles. (etcd sends such queries through its log.)
    async fn query_auth<T>(
        &self,
        by: &Caller,
        query: impl Fn(&Identity) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.read_index.linearize().await?;
        query(&self.authenticator.identify(by).await?)
    }
}
