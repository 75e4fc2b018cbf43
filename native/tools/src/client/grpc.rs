//! [`Client`] over gRPC.
//!
//! The first endpoint that responds is used until it fails, and then the client fails over to the
//! next. A unary call that was never sent (no connection) is tried on all endpoints until one
//! accepts it; the caller sets the deadline. Only idempotent calls are also retried for a while
//! after `Unavailable`, as in etcd's client, because retrying a write could apply it twice (Jepsen
//! on jetcd 0.8.2).
//!
//! A call with a stale token is retried with a new one. A stream always starts with a new token,
//! because some streams report a stale one too late for a retry.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_api::backup::{self, EndBackupRequest, EndBackupResponse};
use coracle_api::console::{CALLERS_RPC, CLUSTER_RPC, DISCONNECT_RPC, LOCKS_RPC};
use coracle_api::error::{Code, Error};
use coracle_api::etcdserverpb::*;
use coracle_api::moment::{self, Moment, MomentRequest};
use coracle_api::rpcs;
use coracle_api::standby::{
    STANDBY_CONTROL_PATH, STANDBY_STATUS_PATH, StandbyControlRequest, StandbyControlResponse,
    StandbyStatus, StandbyStatusRequest,
};
use coracle_core::node::DIVERGENCE_MESSAGE;
use coracle_core::sync::Mutex;
use coracle_ctl::client::{BidiStream, Client, Effect, Reply, ReplyStream, RpcError};
use coracle_ctl::environment::{ConnectionConfig, Credentials};
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryFutureExt, TryStreamExt, stream};
use http::uri::PathAndQuery;
use tokio::time::sleep;
use tonic::client::Grpc;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::channels::{Channels, causes, is_unsent, normalized_code};
use super::codec::{BytesCodec, decode, decode_replies, decode_reply, duplex, encode};
use super::overload;
use super::read_only_txn::{Padding, is_affected, is_read_only};

/// The largest request that etcd's client sends by default, in bytes.
const DEFAULT_SEND_BYTES: usize = 2 * 1024 * 1024;
const DEFAULT_RECEIVE_BYTES: usize = i32::MAX as usize;
/// Maximum attempts of a call that fails because users or roles change concurrently.
const MAX_AUTH_ATTEMPTS: u32 = 10;
/// The backoff after all endpoints have been tried once and none was reachable.
const UNSENT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// Maximum attempts of a call that members reject temporarily, and the delay between them (as in
/// etcd's client).
const MAX_REJECTIONS: u32 = 100;
const REJECTION_RETRY_DELAY: Duration = Duration::from_millis(25);
/// The standard health check, which needs no login.
pub(super) const HEALTH_RPC: &str = "/grpc.health.v1.Health/Check";

/// A client of one cluster. Clones share its connections and token.
#[derive(Clone)]
pub struct GrpcClient {
    channels: Channels,
    /// Name and password; without them the client cannot get a new token.
    user: Option<(String, String)>,
    token: Arc<Mutex<Option<Token>>>,
    limits: MessageLimits,
}

type Token = MetadataValue<Ascii>;

/// Maximum message sizes in bytes.
#[derive(Clone, Copy)]
pub(super) struct MessageLimits {
    pub(super) send: usize,
    pub(super) receive: usize,
}

impl MessageLimits {
    const DEFAULT: MessageLimits =
        MessageLimits { send: DEFAULT_SEND_BYTES, receive: DEFAULT_RECEIVE_BYTES };

    /// Rejects a message that is too large to send, with the error of Go's client.
    pub(super) fn check_send_size(self, message: &[u8]) -> Result<(), RpcError> {
        let (length, limit) = (message.len(), self.send);
        if length <= limit {
            return Ok(());
        }
        let text = format!("trying to send message larger than max ({length} vs. {limit})");
        Err(rpc_error(Code::ResourceExhausted, text))
    }
}

impl GrpcClient {
    /// Connects to the first endpoint that responds, and logs in if there are credentials.
    pub async fn connect(connection: ConnectionConfig) -> Result<GrpcClient, RpcError> {
        let channels = Channels::connect(&connection).await?;
        let or = |bytes, default| if bytes == 0 { default } else { bytes };
        let (user, token) = match connection.credentials {
            // As in Go's client, skip the login if the name or the password is empty.
            Some(Credentials::User(name, password)) => {
                let is_whole = !name.is_empty() && !password.is_empty();
                (is_whole.then_some((name, password)), None)
            }
            Some(Credentials::Token(token)) => (None, Some(token)),
            None => (None, None),
        };
        let client = GrpcClient {
            channels,
            user,
            token: Arc::default(),
            limits: MessageLimits {
                send: or(connection.max_request_bytes, DEFAULT_SEND_BYTES),
                receive: or(connection.max_receive_bytes, DEFAULT_RECEIVE_BYTES),
            },
        };
        match token {
            Some(token) => client.set_token(&token)?,
            None => client.log_in().await?,
        }
        Ok(client)
    }

    /// Authenticates and stores a new token. A no-op if the client has no user name and password.
    async fn log_in(&self) -> Result<(), RpcError> {
        let Some((name, password)) = self.user.clone() else { return Ok(()) };
        let request = encode(&AuthenticateRequest { name, password });
        let attempt = || {
            self.call_with_failover(None, None, "Authenticate", request.clone())
                .map_err(status_error)
        };
        let token = match overload::retry(attempt).await {
            // Without authentication there is no token, and none is needed.
            Err(error) if error.is(Error::AuthNotEnabled) => return Ok(()),
            response => decode::<AuthenticateResponse>(response)?.token,
        };
        self.set_token(&token)
    }

    fn set_token(&self, token: &str) -> Result<(), RpcError> {
        let broken =
            |_| rpc_error(Code::InvalidArgument, "the token is not a valid string".to_owned());
        *self.token.lock() = Some(token.parse().map_err(broken)?);
        Ok(())
    }

    /// Makes a unary call, which the caller may cancel.
    async fn call(&self, effect: Effect, rpc: &str, message: Bytes) -> Result<Bytes, RpcError> {
        self.limits.check_send_size(&message)?;
        let send = async |effect, rpc, message: Bytes| {
            overload::retry(|| self.call_with_login(effect, rpc, message.clone())).await
        };
        if rpc == "Txn"
            && let Ok(mut txn) = decode::<TxnRequest>(Ok(message.clone()))
            && is_read_only(&txn)
            && let Ok(status) =
                decode::<StatusResponse>(send(Effect::Reads, "Status", Bytes::new()).await)
            && is_affected(&status.version)
        {
            let padding = Padding::add(&mut txn);
            let mut response = decode::<TxnResponse>(send(effect, rpc, encode(&txn)).await)?;
            padding.remove(&mut response);
            return Ok(encode(&response));
        }
        send(effect, rpc, message).await
    }

    /// Makes a unary call, and retries it with a new token if the current one is stale. That is
    /// safe for every call, because the server checks the token first.
    async fn call_with_login(
        &self,
        effect: Effect,
        rpc: &str,
        message: Bytes,
    ) -> Result<Bytes, RpcError> {
        let mut attempts = 1;
        loop {
            let token = self.token.lock().clone();
            match self.call_with_failover(Some(effect), token, rpc, message.clone()).await {
                Err(status) if attempts < MAX_AUTH_ATTEMPTS && self.is_retryable(&status) => {
                    attempts += 1;
                    self.log_in().await?;
                }
                response => return response.map_err(status_error),
            }
        }
    }

    /// Whether to retry with a new token: the current token has expired or is unknown to the
    /// server, or users or roles have changed since the call arrived. The latter also affects
    /// clients that authenticate with a certificate.
    fn is_retryable(&self, status: &Status) -> bool {
        match store_error(status) {
            Error::AuthOldRevision => true,
            Error::InvalidAuthToken | Error::UserEmpty => self.user.is_some(),
            _ => false,
        }
    }

    /// Makes a unary call, failing over to other endpoints if that is safe. A call that was never
    /// sent is retried indefinitely: the caller sets the deadline. `effect` is `None` for a login,
    /// which tries each endpoint only once, because its callers either have no deadline or retry it
    /// themselves.
    async fn call_with_failover(
        &self,
        effect: Option<Effect>,
        token: Option<Token>,
        rpc: &str,
        message: Bytes,
    ) -> Result<Bytes, Status> {
        // The configured message size limits apply to the command's calls, but not to the login.
        let limits = effect.map_or(MessageLimits::DEFAULT, |_| self.limits);
        let (mut tried, mut rejections, mut learners) = (0, 0, 0);
        loop {
            let (number, channel) = self.channels.current();
            let request = with_token(message.clone(), token.as_ref());
            let is_last = tried + 1 >= self.channels.count();
            let status = match unary(channel.clone(), limits, rpc, request).await {
                // A diverged member still serves its member table, which may be wrong, so fail over
                // to another endpoint.
                Ok(response) if !is_last && ["MemberList", CLUSTER_RPC].contains(&rpc) => {
                    if !is_diverged(channel, token.as_ref()).await {
                        return Ok(response);
                    }
                    Status::unavailable(DIVERGENCE_MESSAGE)
                }
                Ok(response) => return Ok(response),
                Err(status) => status,
            };
            self.channels.record_failure(number, &status);
            // A learner's rejection is not counted as an attempt, so a voter's error decides the
            // retry.
            learners = if is_learner_rejection(&status) { learners + 1 } else { 0 };
            if (1..self.channels.count()).contains(&learners) {
                continue;
            }
            tried += 1;
            let is_round_over = tried % self.channels.count() == 0;
            let is_unsent = causes(&status).any(is_unsent);
            let is_unavailable = is_unsent || normalized_code(&status) == tonic::Code::Unavailable;
            match effect {
                _ if learners > 0 => return Err(status),
                None if is_unavailable && !is_round_over => {}
                // Safe to retry: the call was never sent, or a diverged member rejected it without
                // executing it.
                Some(_)
                    if (is_unsent || status.message() == DIVERGENCE_MESSAGE) && !is_round_over => {}
                Some(_) if is_unsent => sleep(UNSENT_RETRY_DELAY).await,
                Some(Effect::Reads | Effect::Repeatable)
                    if is_unavailable && rejections + 1 < MAX_REJECTIONS =>
                {
                    rejections += 1;
                    sleep(REJECTION_RETRY_DELAY).await;
                }
                _ => return Err(status),
            }
        }
    }
}

/// Whether the member on `channel` reports that its data has diverged from the majority.
async fn is_diverged(channel: Channel, token: Option<&Token>) -> bool {
    let response =
        unary(channel, MessageLimits::DEFAULT, "Status", with_token(Bytes::new(), token)).await;
    let status = decode::<StatusResponse>(response.map_err(status_error)).ok();
    status.is_some_and(|status| status.errors.iter().any(|error| error == DIVERGENCE_MESSAGE))
}

fn with_token<Q>(message: Q, token: Option<&Token>) -> Request<Q> {
    let mut request = Request::new(message);
    if let Some(token) = token {
        request.metadata_mut().insert("token", token.clone());
    }
    request
}

pub fn rpc_error(code: Code, message: String) -> RpcError {
    RpcError { code: code as u32, message }
}

fn store_error(status: &Status) -> Error {
    Error::from_wire(status.code() as u32, status.message().to_owned())
}

/// Converts a status to an error that includes its causes, which tonic's message omits.
pub(super) fn status_error(status: Status) -> RpcError {
    let mut message = status.message().to_owned();
    for cause in causes(&status) {
        let text = cause.to_string();
        if !message.ends_with(&text) {
            message = format!("{message}: {text}");
        }
    }
    RpcError { code: normalized_code(&status) as u32, message }
}

/// The path of the RPC called `rpc`, which may differ in case: `HashKv` for `HashKV`.
fn rpc_path(rpc: &str) -> Result<PathAndQuery, Status> {
    let own = [
        ("Moment", moment::PATH),
        ("EndBackup", backup::END_BACKUP_PATH),
        ("StandbyStatus", STANDBY_STATUS_PATH),
        ("StandbyControl", STANDBY_CONTROL_PATH),
    ];
    let by_path = [CLUSTER_RPC, CALLERS_RPC, DISCONNECT_RPC, LOCKS_RPC, HEALTH_RPC];
    let mut paths = (rpcs::ALL.iter().map(|it| (it.name, it.path)))
        .chain(own)
        .chain(by_path.map(|path| (path, path)));
    match paths.find(|(name, _)| name.eq_ignore_ascii_case(rpc)) {
        Some((_, path)) => Ok(PathAndQuery::from_static(path)),
        None => Err(Status::unimplemented(format!("unknown method {rpc}"))),
    }
}

/// Waits until `channel` can take a call.
pub(super) async fn ready(
    channel: Channel,
    limits: MessageLimits,
) -> Result<Grpc<Channel>, Status> {
    let mut grpc = Grpc::new(channel)
        .max_encoding_message_size(limits.send)
        .max_decoding_message_size(limits.receive);
    let not_ready = |error| Status::unknown(format!("Service was not ready: {error}"));
    grpc.ready().await.map_err(not_ready)?;
    Ok(grpc)
}

async fn unary(
    channel: Channel,
    limits: MessageLimits,
    rpc: &str,
    request: Request<Bytes>,
) -> Result<Bytes, Status> {
    let mut grpc = ready(channel, limits).await?;
    Ok(grpc
        .client_streaming(request.map(single_request), rpc_path(rpc)?, BytesCodec)
        .await?
        .into_inner())
}

/// Checks whether a gRPC server responds on `channel`. It runs before the login, so it uses the
/// health service: `Status` would be logged as a denied request.
pub(super) async fn probe(channel: &Channel) -> Result<(), Status> {
    unary(channel.clone(), MessageLimits::DEFAULT, HEALTH_RPC, Request::new(Bytes::new()))
        .await
        .map(drop)
}

/// Like [`probe`], but a member without a leader rejects it.
pub(super) async fn probe_leader(channel: &Channel) -> Result<(), Status> {
    let mut request = Request::new(Bytes::new());
    require_leader(&mut request);
    unary(channel.clone(), MessageLimits::DEFAULT, HEALTH_RPC, request).await.map(drop)
}

fn require_leader<Q>(request: &mut Request<Q>) {
    request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
}

/// Whether a learner has rejected the call without executing it. The error is matched by its
/// message, because etcd changed its code in 3.6.
pub(super) fn is_learner_rejection(status: &Status) -> bool {
    status.message() == Error::NotSupportedForLearner.message()
}

/// The request stream of a call that has a single request.
pub(super) fn single_request(request: Bytes) -> BoxStream<'static, Bytes> {
    stream::iter([request]).boxed()
}

macro_rules! unary {
    ($($method:ident $rpc:ident $effect:ident $request:ident $reply:ident;)*) => {$(
        fn $method(&self, message: $request) -> Reply<'_, $reply> {
            decode_reply(Box::pin(self.call(Effect::$effect, stringify!($rpc), encode(&message))))
        }
    )*};
}

impl Client for GrpcClient {
    coracle_ctl::unary_calls!(unary);
    unary! { downgrade Downgrade Writes DowngradeRequest DowngradeResponse; }
    unary! { moment Moment Reads MomentRequest Moment; }
    unary! { end_backup EndBackup Writes EndBackupRequest EndBackupResponse; }
    unary! { standby_status StandbyStatus Reads StandbyStatusRequest StandbyStatus; }
    unary! { standby_control StandbyControl Writes StandbyControlRequest StandbyControlResponse; }

    fn watch(&self) -> BidiStream<WatchRequest, WatchResponse> {
        duplex(|requests| self.open_stream("Watch", requests.boxed(), LeaderRequirement::Required))
    }

    fn watch_without_leader(&self) -> BidiStream<WatchRequest, WatchResponse> {
        duplex(|requests| self.open_stream("Watch", requests.boxed(), LeaderRequirement::Optional))
    }

    fn ping(&self) -> Reply<'_, ()> {
        Box::pin(async {
            match probe_leader(&self.channels.current().1).await {
                // A proxy may lack the health service.
                Err(status) if status.code() != tonic::Code::Unimplemented => {
                    Err(status_error(status))
                }
                _ => Ok(()),
            }
        })
    }

    fn disable_failover(&mut self) {
        self.channels = self.channels.only_current();
    }

    fn console(&self, path: &'static str, effect: Effect, request: Vec<u8>) -> Reply<'_, Vec<u8>> {
        decode_reply(Box::pin(self.call(effect, path, encode(&request))))
    }

    fn range_stream(&self, request: RangeRequest) -> ReplyStream<RangeStreamResponse> {
        decode_replies(self.open_stream(
            "RangeStream",
            single_request(encode(&request)),
            LeaderRequirement::Optional,
        ))
    }

    fn lease_keep_alive(&self) -> BidiStream<LeaseKeepAliveRequest, LeaseKeepAliveResponse> {
        duplex(|requests| {
            self.open_stream("LeaseKeepAlive", requests.boxed(), LeaderRequirement::Required)
        })
    }

    fn snapshot(&self, request: SnapshotRequest) -> ReplyStream<SnapshotResponse> {
        decode_replies(self.open_stream(
            "Snapshot",
            single_request(encode(&request)),
            LeaderRequirement::Optional,
        ))
    }
}

/// Whether the member should cancel a stream when it has no leader (`WithRequireLeader` in Go).
#[derive(PartialEq)]
enum LeaderRequirement {
    Required,
    Optional,
}

impl GrpcClient {
    /// Opens a stream. If that fails, the error is the first item.
    fn open_stream(
        &self,
        rpc: &'static str,
        requests: BoxStream<'static, Bytes>,
        leader: LeaderRequirement,
    ) -> ReplyStream<Bytes> {
        let client = self.clone();
        let opened = async move {
            client.log_in().await?;
            let mut request = with_token(requests, client.token.lock().as_ref());
            if leader == LeaderRequirement::Required {
                require_leader(&mut request);
            }
            let (number, channel) = client.channels.skip_learners().await.map_err(status_error)?;
            let failed = move |status| {
                client.channels.record_failure(number, &status);
                status_error(status)
            };
            let mut grpc = ready(channel, client.limits).await.map_err(&failed)?;
            let path = rpc_path(rpc).map_err(status_error)?;
            let stream = grpc.streaming(request, path, BytesCodec).await.map_err(&failed)?;
            Ok(stream.into_inner().map_err(failed))
        };
        stream::once(opened).try_flatten().boxed_local()
    }
}
