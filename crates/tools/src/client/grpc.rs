//! [`Client`] over gRPC.
//!
//! The first endpoint that answers is used until it fails, then the next one. A unary call that was
//! never sent (no connection) is tried on all endpoints until one accepts it; the caller limits the
//! time. A repeatable call is also repeated for a while after `Unavailable`. etcd's client does the
//! same, because repeating a write could apply it twice (Jepsen on jetcd 0.8.2).
//!
//! A call whose token is outdated is repeated with a new one. A stream begins with a new token,
//! because some streams report an outdated one too late to start again.

use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_api::error::{Code, Error};
use coracle_api::etcdserverpb::*;
use coracle_ctl::client::{Client, Duplex, Effect, Replies, Reply, Requests, RpcError};
use coracle_ctl::environment::{Connection, Credentials};
use futures_util::{StreamExt, TryStreamExt, stream};
use prost::Message;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use super::channels::{Channels, causes, code_of, is_unsent};
use super::etcdserverpb::auth_client::AuthClient;
use super::etcdserverpb::cluster_client::ClusterClient;
use super::etcdserverpb::kv_client::KvClient;
use super::etcdserverpb::lease_client::LeaseClient;
use super::etcdserverpb::maintenance_client::MaintenanceClient;
use super::etcdserverpb::watch_client::WatchClient;

/// The largest request that etcd's client sends by default, in bytes.
const DEFAULT_SEND_BYTES: usize = 2 * 1024 * 1024;
const DEFAULT_RECEIVE_BYTES: usize = i32::MAX as usize;
/// How many times a call is tried while users and roles change during it.
const MAX_ATTEMPTS: u32 = 10;
/// Pause after each round in which no endpoint could be reached.
const UNSENT_PAUSE: Duration = Duration::from_millis(100);
/// How many times a call is tried that members refuse temporarily, and the pause in between (as in
/// etcd's client).
const MAX_REFUSALS: u32 = 100;
const REFUSAL_PAUSE: Duration = Duration::from_millis(25);
/// Requests of a stream that wait to be sent.
const QUEUED_REQUESTS: usize = 1024;

/// A client of one cluster. Clones share its connections and token.
#[derive(Clone)]
pub struct GrpcClient {
    channels: Channels,
    /// Name and password; without them the client cannot get a new token.
    user: Option<(String, String)>,
    token: Arc<Mutex<Option<Token>>>,
    limits: Limits,
}

type Token = MetadataValue<Ascii>;

/// The largest messages in bytes.
#[derive(Clone, Copy)]
struct Limits {
    send: usize,
    receive: usize,
}

impl Limits {
    /// Rejects a message that is too large to send, with the error of Go's client.
    fn check_sent(self, message: &impl Message) -> Result<(), RpcError> {
        let (length, limit) = (message.encoded_len(), self.send);
        if length <= limit {
            return Ok(());
        }
        let text = format!("trying to send message larger than max ({length} vs. {limit})");
        Err(rpc_error(Code::ResourceExhausted, text))
    }
}

impl GrpcClient {
    /// Connects to the first endpoint that answers, and logs in if there are credentials.
    pub async fn connect(connection: Connection) -> Result<GrpcClient, RpcError> {
        let channels = Channels::connect(&connection).await?;
        let or = |bytes, default| if bytes == 0 { default } else { bytes };
        let (user, token) = match connection.credentials {
            // As in Go's client, an incomplete pair of name and password means no login.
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
            limits: Limits {
                send: or(connection.max_request_bytes, DEFAULT_SEND_BYTES),
                receive: or(connection.max_receive_bytes, DEFAULT_RECEIVE_BYTES),
            },
        };
        match token {
            Some(token) => client.take_token(&token)?,
            None => client.log_in().await?,
        }
        Ok(client)
    }

    /// Gets a token, if there is a user.
    async fn log_in(&self) -> Result<(), RpcError> {
        let Some((name, password)) = self.user.clone() else { return Ok(()) };
        let request = AuthenticateRequest { name, password };
        let answer = self.attempt(None, None, request, &|channel, request| async move {
            AuthClient::new(channel).authenticate(request).await
        });
        let token = match answer.await {
            // Without authentication there is no token, and none is needed.
            Err(status) if status.message() == Error::AuthNotEnabled.message() => return Ok(()),
            answer => answer.map_err(status_error)?.token,
        };
        self.take_token(&token)
    }

    fn take_token(&self, token: &str) -> Result<(), RpcError> {
        let broken = |_| rpc_error(Code::InvalidArgument, "the token is no text".to_owned());
        *self.token() = Some(token.parse().map_err(broken)?);
        Ok(())
    }

    fn token(&self) -> MutexGuard<'_, Option<Token>> {
        self.token.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes a unary call, and repeats it with a new token if the current one is outdated. That is
    /// safe for every call, because the server checks the token first.
    async fn call<Q: Message + Clone, A, F>(
        &self,
        effect: Effect,
        message: Q,
        call: impl Fn(Channel, Request<Q>) -> F,
    ) -> Result<A, RpcError>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        self.limits.check_sent(&message)?;
        let mut attempts = 1;
        loop {
            let token = self.token().clone();
            match self.attempt(Some(effect), token, message.clone(), &call).await {
                Err(status) if attempts < MAX_ATTEMPTS && self.is_retryable(&status) => {
                    attempts += 1;
                    self.log_in().await?;
                }
                answer => return answer.map_err(status_error),
            }
        }
    }

    /// Whether a new token may help: the current one has expired or was lost, or users or roles
    /// have changed since the call arrived. The latter also happens to clients that certificates
    /// identify.
    fn is_retryable(&self, status: &Status) -> bool {
        let text = status.message();
        let is_aged = || {
            [Error::InvalidAuthToken, Error::UserEmpty].iter().any(|error| text == error.message())
        };
        text == Error::AuthOldRevision.message() || (self.user.is_some() && is_aged())
    }

    /// Makes a unary call, on other endpoints too if that is safe. A call that was never sent is
    /// repeated without end: the caller limits the time. A log-in has no `effect`. It tries every
    /// endpoint only once, because some callers have no time limit; others call again.
    async fn attempt<Q: Clone, A, F>(
        &self,
        effect: Option<Effect>,
        token: Option<Token>,
        message: Q,
        call: &impl Fn(Channel, Request<Q>) -> F,
    ) -> Result<A, Status>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let (mut tried, mut refusals) = (0, 0);
        loop {
            let (number, channel) = self.channels.current();
            let request = with_token(message.clone(), token.as_ref());
            let status = match call(channel, request).await {
                Ok(response) => return Ok(response.into_inner()),
                Err(status) => status,
            };
            self.channels.failed(number, &status);
            tried += 1;
            let is_round_over = tried % self.channels.count() == 0;
            let is_unsent = causes(&status).any(is_unsent);
            let is_unavailable = is_unsent || code_of(&status) == tonic::Code::Unavailable;
            match effect {
                None if is_unavailable && !is_round_over => {}
                Some(_) if is_unsent && !is_round_over => {}
                Some(_) if is_unsent => sleep(UNSENT_PAUSE).await,
                Some(Effect::Reads | Effect::Repeatable)
                    if is_unavailable && refusals + 1 < MAX_REFUSALS =>
                {
                    refusals += 1;
                    sleep(REFUSAL_PAUSE).await;
                }
                _ => return Err(status),
            }
        }
    }
}

fn with_token<Q>(message: Q, token: Option<&Token>) -> Request<Q> {
    let mut request = Request::new(message);
    if let Some(token) = token {
        request.metadata_mut().insert("token", token.clone());
    }
    request
}

/// Requires a member that has a leader; a member that loses its leader ends the stream
/// (`WithRequireLeader` in Go).
fn with_leader<Q>(mut request: Request<Q>) -> Request<Q> {
    request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
    request
}

pub fn rpc_error(code: Code, message: String) -> RpcError {
    RpcError { code: code as u32, message }
}

/// The error with its causes, which tonic's own text leaves out.
fn status_error(status: Status) -> RpcError {
    let mut message = status.message().to_owned();
    for cause in causes(&status) {
        let text = cause.to_string();
        if !message.ends_with(&text) {
            message = format!("{message}: {text}");
        }
    }
    RpcError { code: code_of(&status) as u32, message }
}

/// A generated client on `channel`, with this client's limits.
macro_rules! service {
    ($limits:expr, $client:ident $channel:expr) => {
        $client::new($channel)
            .max_encoding_message_size($limits.send)
            .max_decoding_message_size($limits.receive)
    };
}

macro_rules! unary {
    ($($method:ident $rpc:ident $effect:ident $client:ident $request:ident $reply:ident;)*) => {$(
        fn $method(&self, message: $request) -> Reply<'_, $reply> {
            let limits = self.limits;
            Box::pin(self.call(Effect::$effect, message, move |channel, request| async move {
                service!(limits, $client channel).$method(request).await
            }))
        }
    )*};
}

impl Client for GrpcClient {
    coracle_ctl::unary_calls!(unary);
    unary! { downgrade Downgrade Writes MaintenanceClient DowngradeRequest DowngradeResponse; }

    fn watch(&self) -> Duplex<WatchRequest, WatchResponse> {
        let ((requests, queue), limits) = (requests(), self.limits);
        let replies = self.replies(queue, async move |channel, request| {
            service!(limits, WatchClient channel).watch(with_leader(request)).await
        });
        Duplex { requests, replies }
    }

    fn watch_without_leader(&self) -> Duplex<WatchRequest, WatchResponse> {
        let ((requests, queue), limits) = (requests(), self.limits);
        let replies = self.replies(queue, async move |channel, request| {
            service!(limits, WatchClient channel).watch(request).await
        });
        Duplex { requests, replies }
    }

    fn range_stream(&self, request: RangeRequest) -> Replies<RangeStreamResponse> {
        let limits = self.limits;
        self.replies(request, async move |channel, request| {
            service!(limits, KvClient channel).range_stream(request).await
        })
    }

    fn lease_keep_alive(&self) -> Duplex<LeaseKeepAliveRequest, LeaseKeepAliveResponse> {
        let ((requests, queue), limits) = (requests(), self.limits);
        let replies = self.replies(queue, async move |channel, request| {
            service!(limits, LeaseClient channel).lease_keep_alive(with_leader(request)).await
        });
        Duplex { requests, replies }
    }

    fn snapshot(&self, request: SnapshotRequest) -> Replies<SnapshotResponse> {
        let limits = self.limits;
        self.replies(request, async move |channel, request| {
            service!(limits, MaintenanceClient channel).snapshot(request).await
        })
    }
}

impl GrpcClient {
    /// The stream that `open` opens with `message`. If opening fails, the error is the first item.
    fn replies<Q: 'static, A: 'static>(
        &self,
        message: Q,
        open: impl AsyncFnOnce(Channel, Request<Q>) -> Opened<A> + 'static,
    ) -> Replies<A> {
        let client = self.clone();
        let opened = async move {
            client.log_in().await?;
            let request = with_token(message, client.token().as_ref());
            let (number, channel) = client.channels.current();
            let failed = move |status| {
                client.channels.failed(number, &status);
                status_error(status)
            };
            let stream = open(channel, request).await.map_err(&failed)?;
            Ok(stream.into_inner().map_err(failed))
        };
        stream::once(opened).try_flatten().boxed_local()
    }
}

type Opened<A> = Result<Response<Streaming<A>>, Status>;

struct Queue<Q>(mpsc::Sender<Q>);

pub(super) fn requests<Q: 'static>() -> (Box<dyn Requests<Q>>, ReceiverStream<Q>) {
    let (sender, receiver) = mpsc::channel(QUEUED_REQUESTS);
    (Box::new(Queue(sender)), ReceiverStream::new(receiver))
}

impl<Q> Requests<Q> for Queue<Q> {
    fn send(&self, request: Q) -> Result<(), RpcError> {
        let ended = |_| rpc_error(Code::Unavailable, "the stream has ended".to_owned());
        self.0.try_send(request).map_err(ended)
    }
}
