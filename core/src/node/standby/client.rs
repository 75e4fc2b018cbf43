//! Calls to the members of the primary, as the standby's own user.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use prost::Message;

use crate::api::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};
use crate::error::{Code, Error};
use crate::node::request_path::router::decode_response;
use crate::platform::{CallError, Primary, PrimaryCall, PrimaryResponses, Runtime};
use crate::sync::Mutex;

/// The timeout of a small call, after which another member is tried.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// How many calls a task makes concurrently, to read many leases or users.
const CONCURRENT_CALLS: usize = 256;

pub(super) mod path {
    macro_rules! paths {
        ($($name:ident $path:literal)*) => {
            $(pub(in crate::node::standby) const $name: &str = concat!("/etcdserverpb.", $path);)*
        };
    }

    paths! {
        RANGE "KV/Range" PUT "KV/Put" DELETE_RANGE "KV/DeleteRange" TXN "KV/Txn"
        COMPACT "KV/Compact" WATCH "Watch/Watch"
        GRANT "Lease/LeaseGrant" REVOKE "Lease/LeaseRevoke" KEEP_ALIVE "Lease/LeaseKeepAlive"
        TIME_TO_LIVE "Lease/LeaseTimeToLive" LEASES "Lease/LeaseLeases"
        ALARM "Maintenance/Alarm" STATUS "Maintenance/Status" HASH_KV "Maintenance/HashKV"
        SNAPSHOT "Maintenance/Snapshot"
        AUTHENTICATE "Auth/Authenticate" AUTH_STATUS "Auth/AuthStatus"
        AUTH_ENABLE "Auth/AuthEnable" AUTH_DISABLE "Auth/AuthDisable"
        USER_LIST "Auth/UserList" USER_GET "Auth/UserGet" USER_ADD "Auth/UserAdd"
        USER_DELETE "Auth/UserDelete" CHANGE_PASSWORD "Auth/UserChangePassword"
        GRANT_ROLE "Auth/UserGrantRole" REVOKE_ROLE "Auth/UserRevokeRole"
        ROLE_LIST "Auth/RoleList" ROLE_GET "Auth/RoleGet" ROLE_ADD "Auth/RoleAdd"
        ROLE_DELETE "Auth/RoleDelete" GRANT_PERMISSION "Auth/RoleGrantPermission"
        REVOKE_PERMISSION "Auth/RoleRevokePermission"
    }
}

pub(super) struct PrimaryClient {
    primary: Arc<dyn Primary>,
    runtime: Runtime,
    pub endpoints: Vec<String>,
    /// By endpoint, because a member forgets its simple tokens when it restarts.
    logins: Vec<Login>,
}

#[derive(Default)]
struct Login {
    token: Mutex<Option<String>>,
    /// Held during a login, so that concurrent calls share it.
    lock: futures_util::lock::Mutex<()>,
}

/// A failed call. It displays as one sentence with the fix.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    pub endpoint: String,
    pub cause: CallError,
}

impl Failure {
    pub(super) fn is(&self, error: &Error) -> bool {
        matches!(&self.cause, CallError::Failed(own) if own == error)
    }

    pub(super) fn has_code(&self, code: Code) -> bool {
        matches!(&self.cause, CallError::Failed(error) if error.code() == code)
    }

    /// Whether the primary has certainly not executed the call, which another member may accept.
    pub(super) fn is_unsent(&self) -> bool {
        matches!(self.cause, CallError::Unsent(_) | CallError::Handshake(_))
            || self.is(&Error::NoLeader)
            || self.is(&Error::NotSupportedForLearner)
    }

    /// Whether no member with a leader has responded.
    pub(super) fn is_unreachable(&self) -> bool {
        matches!(self.cause, CallError::Unsent(_))
            || self.has_code(Code::Unavailable)
            || self.is(&Error::NotSupportedForLearner)
    }

    /// Whether the primary has rejected the standby's own user.
    pub(super) fn is_denied(&self) -> bool {
        self.is(&Error::AuthFailed) || self.is(&Error::PermissionDenied) || self.needs_login()
    }

    fn needs_login(&self) -> bool {
        [Error::UserEmpty, Error::InvalidAuthToken, Error::AuthOldRevision]
            .iter()
            .any(|it| self.is(it))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let endpoint = &self.endpoint;
        match &self.cause {
            CallError::Unsent(text) | CallError::Handshake(text) => f.write_str(text),
            CallError::Failed(Error::UserEmpty) => write!(
                f,
                "the primary at {endpoint} requires a login; set --standby-user and \
                 --standby-password-file, or a --standby-cert-file that names a user"
            ),
            CallError::Failed(Error::AuthFailed) => write!(
                f,
                "the primary at {endpoint} rejects the standby's login; correct --standby-user or \
                 the password in --standby-password-file"
            ),
            CallError::Failed(Error::PermissionDenied) => write!(
                f,
                "the standby's user lacks permissions at {endpoint}; grant it the role root with \
                 `etcdctl user grant-role USER root`"
            ),
            CallError::Failed(Error::UserNotFound) => write!(
                f,
                "the primary at {endpoint} does not know the standby's user; add the name in \
                 --standby-cert-file as a user with the role root"
            ),
            CallError::Failed(Error::NoLeader) => {
                write!(
                    f,
                    "the primary at {endpoint} has no leader; start a majority of its members"
                )
            }
            CallError::Failed(error) => {
                write!(f, "a call to the primary at {endpoint} failed: {error}")
            }
        }
    }
}

/// One member of the primary.
#[derive(Clone, Copy)]
pub(super) struct Endpoint<'a> {
    client: &'a PrimaryClient,
    pub index: usize,
    timeout: Duration,
    requires_leader: bool,
}

/// The responses of a streaming call.
pub(super) struct Responses<'a, R> {
    endpoint: Endpoint<'a>,
    stream: PrimaryResponses,
    response: PhantomData<fn() -> R>,
}

impl PrimaryClient {
    pub(super) fn new(primary: Arc<dyn Primary>, runtime: Runtime) -> PrimaryClient {
        let endpoints = primary.endpoints();
        let logins = endpoints.iter().map(|_| Login::default()).collect();
        PrimaryClient { primary, runtime, endpoints, logins }
    }

    /// The endpoint with this index, which wraps around.
    pub(super) fn at(&self, index: usize) -> Endpoint<'_> {
        let index = index % self.endpoints.len();
        Endpoint { client: self, index, timeout: CALL_TIMEOUT, requires_leader: true }
    }

    pub(super) fn all(&self) -> impl Iterator<Item = Endpoint<'_>> {
        (0..self.endpoints.len()).map(|index| self.at(index))
    }

    pub(super) fn login(&self) -> Option<AuthenticateRequest> {
        self.primary.login()
    }

    /// The standby's user at the primary.
    pub(super) fn user(&self) -> Option<String> {
        self.login().map(|login| login.name).or_else(|| self.primary.certificate_name())
    }
}

impl<'a> Endpoint<'a> {
    pub(super) fn url(self) -> &'a str {
        &self.client.endpoints[self.index]
    }

    /// Sets how long a call, or a stream's next response, may take.
    pub(super) fn with_timeout(self, timeout: Duration) -> Self {
        Endpoint { timeout, ..self }
    }

    pub(super) fn even_without_leader(self) -> Self {
        Endpoint { requires_leader: false, ..self }
    }

    pub(super) fn failure(self, error: Error) -> Failure {
        Failure { endpoint: self.url().to_owned(), cause: CallError::Failed(error) }
    }

    pub(super) async fn call<R: Message + Default>(
        self,
        path: &'static str,
        request: impl Message,
    ) -> Result<R, Failure> {
        let response = self.call_encoded(path, request.encode_to_vec().into()).await?;
        decode_response(response).map_err(|error| self.failure(error))
    }

    /// Makes a call with one response. It is repeated only after the primary has rejected the
    /// token, and so has not executed it.
    pub(super) async fn call_encoded(
        self,
        path: &'static str,
        request: Bytes,
    ) -> Result<Bytes, Failure> {
        let mut logins_left = 2;
        loop {
            let token = self.token();
            match self.call_once(path, request.clone(), token.clone()).await {
                Err(failure) if failure.needs_login() && logins_left > 0 => {
                    logins_left -= 1;
                    self.log_in(token).await?;
                }
                result => return result,
            }
        }
    }

    /// Calls `path` once for each request. The responses are in the same order.
    pub(super) async fn call_each<R: Message + Default, T>(
        self,
        path: &'static str,
        requests: Vec<impl Message>,
        convert: impl Fn(R) -> T,
    ) -> Result<Vec<T>, Failure> {
        let calls = stream::iter(requests).map(|request| self.call(path, request));
        calls.buffered(CONCURRENT_CALLS).map_ok(convert).try_collect().await
    }

    /// Asks the primary whether a user's password is right.
    pub(super) async fn authenticate(
        self,
        request: &AuthenticateRequest,
    ) -> Result<String, Failure> {
        let response =
            self.call_once(path::AUTHENTICATE, request.encode_to_vec().into(), None).await?;
        let response = decode_response::<AuthenticateResponse>(response);
        response.map(|it| it.token).map_err(|error| self.failure(error))
    }

    /// Opens a stream. A unary call must have renewed the token shortly before.
    pub(super) fn open<R>(self, path: &'static str, request: impl Message) -> Responses<'a, R> {
        let stream = self.start(path, request.encode_to_vec().into(), self.token());
        Responses { endpoint: self, stream, response: PhantomData }
    }

    fn token(self) -> Option<String> {
        self.client.logins[self.index].token.lock().clone()
    }

    fn start(self, path: &'static str, request: Bytes, token: Option<String>) -> PrimaryResponses {
        let (requires_leader, stays_open) = (self.requires_leader, path == path::WATCH);
        let call = PrimaryCall { path, request, token, requires_leader, stays_open };
        self.client.primary.call(self.index, call)
    }

    async fn call_once(
        self,
        path: &'static str,
        request: Bytes,
        token: Option<String>,
    ) -> Result<Bytes, Failure> {
        let response = self.receive(&mut self.start(path, request, token)).await?;
        response.ok_or_else(|| self.failure(stream_ended()))
    }

    async fn receive(self, stream: &mut PrimaryResponses) -> Result<Option<Bytes>, Failure> {
        let response = self.client.runtime.timeout(self.timeout, stream.try_next()).await;
        let silent = |_| {
            let text = format!("no response within {} s", self.timeout.as_secs());
            self.failure(Error::Other(Code::Unavailable, text))
        };
        response
            .map_err(silent)?
            .map_err(|cause| Failure { endpoint: self.url().to_owned(), cause })
    }

    /// Replaces the token that the primary has `rejected`.
    async fn log_in(self, rejected: Option<String>) -> Result<(), Failure> {
        let login = &self.client.logins[self.index];
        let _logging_in = login.lock.lock().await;
        let Some(request) = self.client.login().filter(|_| self.token() == rejected) else {
            return Ok(());
        };
        *login.token.lock() = match self.authenticate(&request).await {
            Err(failure) if failure.is(&Error::AuthNotEnabled) => None,
            Err(failure) if failure.is_denied() => return Err(failure),
            // The call that needs the login has not been sent.
            Err(failure) => {
                return Err(Failure { cause: CallError::Unsent(failure.to_string()), ..failure });
            }
            Ok(token) => Some(token),
        };
        Ok(())
    }
}

fn stream_ended() -> Error {
    Error::Other(Code::Unavailable, "it has ended the stream".to_owned())
}

impl<R: Message + Default> Responses<'_, R> {
    /// The next response; `None` at the regular end.
    pub(super) async fn next(&mut self) -> Result<Option<R>, Failure> {
        let response = self.endpoint.receive(&mut self.stream).await?;
        response.map(decode_response).transpose().map_err(|error| self.endpoint.failure(error))
    }

    /// The next response of a stream that has no regular end.
    pub(super) async fn expect_next(&mut self) -> Result<R, Failure> {
        self.next().await?.ok_or_else(|| self.endpoint.failure(stream_ended()))
    }

    /// Like [`Responses::expect_next`], without decoding the response.
    pub(super) async fn expect_encoded(&mut self) -> Result<Bytes, Failure> {
        let response = self.endpoint.receive(&mut self.stream).await?;
        response.ok_or_else(|| self.endpoint.failure(stream_ended()))
    }

    pub(super) fn set_timeout(&mut self, timeout: Duration) {
        self.endpoint.timeout = timeout;
    }
}
