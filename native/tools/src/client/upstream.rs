//! The members behind a proxy, or the primary of a standby. Both forward encoded messages to them.
//!
//! The proxy uses one member, and fails over to another when that one does not respond or has no
//! leader. A standby chooses the member of each call itself.

use std::time::Duration;

use bytes::Bytes;
use coracle_api::error::Code;
use coracle_core::sync::Mutex;
use coracle_ctl::client::RpcError;
use coracle_ctl::environment::ConnectionConfig;
use futures_util::future::{pending, select_ok};
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use http::uri::PathAndQuery;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};

use super::channels::{
    Channels, causes, configure_endpoint, has_http_status, is_unsent, normalized_code,
};
use super::codec::BytesCodec;
use super::dial::Dialers;
use super::grpc::{HEALTH_RPC, MessageLimits, ready, rpc_error, single_request, status_error};

const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The HTTP/2 flow-control window of each call. The proxy's bounds what a slow client can make it
/// buffer.
pub const PROXY_STREAM_WINDOW: u32 = 1 << 20;

/// The names and values of a call's metadata.
pub type Metadata = Vec<(&'static str, String)>;
/// The responses of a call. An error is the last item.
pub type ResponseStream = BoxStream<'static, Result<Bytes, RpcError>>;

/// The failure of [`Upstream::call_member`] before any response.
pub enum CallFailure {
    /// The call was never sent, so that even a write can be retried.
    Unsent(RpcError),
    /// The member has responded with this status.
    Status(RpcError),
    /// The connection broke, or the server does not speak gRPC.
    Transport(RpcError),
}

#[derive(Clone)]
struct Target {
    endpoint: String,
    channel: Channel,
}

/// The proxy's connections to all upstream endpoints. Each connection runs on the async runtime on
/// which its endpoint was added.
pub struct Upstream {
    connection: ConnectionConfig,
    stream_window: u32,
    targets: Mutex<Vec<Target>>,
    current: watch::Sender<Target>,
    /// Triggers an immediate probe.
    probe_now: Notify,
}

impl Upstream {
    /// Creates lazy connections. Fails only for invalid settings; the members may be down.
    pub fn new(connection: ConnectionConfig, stream_window: u32) -> Result<Upstream, RpcError> {
        let targets = build_targets(&connection, &connection.endpoints, stream_window)?;
        let current = watch::Sender::new(targets[0].clone());
        Ok(Upstream {
            connection,
            stream_window,
            targets: Mutex::new(targets),
            current,
            probe_now: Notify::new(),
        })
    }

    /// Sets the endpoints that are available for failover.
    pub fn set_endpoints(&self, endpoints: &[String]) -> Result<(), RpcError> {
        *self.targets.lock() = build_targets(&self.connection, endpoints, self.stream_window)?;
        Ok(())
    }

    /// The valid endpoints, in the order of their indexes.
    pub fn endpoints(&self) -> Vec<String> {
        self.targets.lock().iter().map(|target| target.endpoint.clone()).collect()
    }

    /// The settings for the endpoint in use.
    pub fn connection(&self) -> ConnectionConfig {
        self.connection.with_endpoint(&self.current.borrow().endpoint)
    }

    /// Probes the endpoint in use forever, and fails over if it is unhealthy and another one works.
    pub async fn run_failover(&self) {
        let mut is_reported = false;
        loop {
            let current = self.current.borrow().clone();
            let Err(RpcError { message: error, .. }) = self.probe(current.clone(), true).await
            else {
                is_reported = false;
                sleep(RETRY_DELAY).await;
                _ = timeout(PROBE_INTERVAL, self.probe_now.notified()).await;
                continue;
            };
            let all = self.targets.lock().clone();
            let first = |needs_leader| {
                select_ok(
                    all.iter().map(|target| Box::pin(self.probe(target.clone(), needs_leader))),
                )
            };
            let mut found = first(true).await;
            // If no member has a leader and the current one is down, fall back to a leaderless
            // member, which still serves serializable reads and snapshots.
            if found.is_err() && self.probe(current.clone(), false).await.is_err() {
                found = first(false).await;
            }
            match found {
                Ok((next, _)) if next.endpoint != current.endpoint => {
                    tracing::warn!(
                        from = current.endpoint,
                        to = next.endpoint,
                        error,
                        "switched to another endpoint"
                    );
                    self.current.send_replace(next);
                }
                Err(_) if !std::mem::replace(&mut is_reported, true) => {
                    tracing::warn!(endpoint = current.endpoint, error, "no endpoint has a leader")
                }
                _ => {}
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn probe(&self, target: Target, needs_leader: bool) -> Result<Target, RpcError> {
        let metadata = vec![("hasleader", needs_leader.to_string())];
        let call = async {
            self.start(&target, HEALTH_RPC, &metadata, single_request(Bytes::new()), self.limits())
                .await?
                .message()
                .await
        };
        match timeout(PROBE_TIMEOUT, call).await {
            Err(_) => Err(rpc_error(Code::Unavailable, "i/o timeout".to_owned())),
            // If the upstream is another proxy, it may lack the health service.
            Ok(Err(status)) if status.code() != tonic::Code::Unimplemented => {
                Err(status_error(status))
            }
            Ok(_) => Ok(target),
        }
    }

    fn limits(&self) -> MessageLimits {
        MessageLimits {
            send: self.connection.max_request_bytes,
            receive: self.connection.max_receive_bytes,
        }
    }

    async fn start(
        &self,
        target: &Target,
        path: &'static str,
        metadata: &Metadata,
        requests: BoxStream<'static, Bytes>,
        limits: MessageLimits,
    ) -> Result<Streaming<Bytes>, Status> {
        let mut request = Request::new(requests);
        for (name, value) in metadata {
            request.metadata_mut().insert(
                *name,
                value.parse().map_err(|_| {
                    Status::invalid_argument(format!("the metadata {name} is not a valid string"))
                })?,
            );
        }
        let mut grpc = ready(target.channel.clone(), limits).await?;
        Ok(grpc.streaming(request, PathAndQuery::from_static(path), BytesCodec).await?.into_inner())
    }

    /// Makes one call. It fails with `Unavailable` when the proxy switches to another endpoint.
    async fn attempt(
        &self,
        path: &'static str,
        metadata: &Metadata,
        requests: BoxStream<'static, Bytes>,
    ) -> Result<ResponseStream, Status> {
        let mut current = self.current.subscribe();
        let target = current.borrow_and_update().clone();
        let call = self.start(&target, path, metadata, requests, self.limits());
        let responses = cancel_on_failover(&mut current, call).await;
        let responses = responses.inspect_err(|status| {
            if normalized_code(status) == tonic::Code::Unavailable {
                self.probe_now.notify_one()
            }
        })?;
        let messages =
            stream::try_unfold((responses, current), |(mut responses, mut current)| async move {
                let message = cancel_on_failover(&mut current, responses.message())
                    .await
                    .map_err(status_error)?;
                Ok(message.map(|message| (message, (responses, current))))
            });
        Ok(messages.boxed())
    }

    /// Makes one call to the endpoint with this index, without failover or retries.
    pub async fn call_member(
        &self,
        index: usize,
        path: &'static str,
        metadata: &Metadata,
        requests: BoxStream<'static, Bytes>,
        max_response_bytes: usize,
    ) -> Result<ResponseStream, CallFailure> {
        let target = self.targets.lock()[index].clone();
        let limits = MessageLimits { receive: max_response_bytes, ..self.limits() };
        match self.start(&target, path, metadata, requests, limits).await {
            Ok(responses) => Ok(responses.map_err(status_error).boxed()),
            Err(status) if causes(&status).any(is_unsent) => {
                Err(CallFailure::Unsent(status_error(status)))
            }
            Err(status) if causes(&status).next().is_some() || has_http_status(&status, "") => {
                Err(CallFailure::Transport(status_error(status)))
            }
            Err(status) => Err(CallFailure::Status(status_error(status))),
        }
    }

    /// Opens a new connection to the endpoint with this index, to learn why calls to it fail.
    pub async fn diagnose(&self, index: usize) -> Option<RpcError> {
        let endpoint = self.targets.lock()[index].endpoint.clone();
        Channels::connect(&self.connection.with_endpoint(&endpoint)).await.err()
    }

    /// Opens a bidirectional stream. etcd responds only after the first request.
    pub async fn open(
        &self,
        path: &'static str,
        metadata: &Metadata,
        requests: BoxStream<'static, Bytes>,
    ) -> Result<ResponseStream, RpcError> {
        self.attempt(path, metadata, requests).await.map_err(status_error)
    }

    /// Makes a call with one request. Until the dial timeout elapses, the call is retried if it was
    /// never sent or is read-only.
    pub async fn call(
        &self,
        path: &'static str,
        metadata: &Metadata,
        request: Bytes,
        only_reads: bool,
    ) -> Result<ResponseStream, RpcError> {
        self.limits().check_send_size(&request)?;
        let deadline = Instant::now() + self.connection.dial_timeout;
        loop {
            let status = match self.attempt(path, metadata, single_request(request.clone())).await {
                Ok(messages) => return Ok(messages),
                Err(status) => status,
            };
            let is_safe = causes(&status).any(is_unsent)
                || (only_reads && normalized_code(&status) == tonic::Code::Unavailable);
            if !is_safe || Instant::now() >= deadline {
                return Err(status_error(status));
            }
            sleep(RETRY_DELAY).await;
        }
    }
}

async fn cancel_on_failover<T>(
    current: &mut watch::Receiver<Target>,
    work: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let switched = async {
        if current.changed().await.is_err() {
            pending().await
        }
    };
    tokio::select! {
        biased;
        result = work => result,
        () = switched => Err(Status::unavailable(
            "the proxy's member does not respond or has no leader; a write may or may not have \
             been applied")),
    }
}

/// Creates a target for each endpoint, and fails if there is none. As in etcd's client, an invalid
/// endpoint is skipped if there are others.
fn build_targets(
    connection: &ConnectionConfig,
    endpoints: &[String],
    stream_window: u32,
) -> Result<Vec<Target>, RpcError> {
    let (mut dialers, mut targets) = (Dialers::new(&connection.tls)?, Vec::new());
    let mut failure = rpc_error(Code::InvalidArgument, "no endpoints found".to_owned());
    for text in endpoints {
        match dialers.endpoint(text) {
            Ok((endpoint, dialer)) => {
                // All clients share the connection, so slow readers must not exhaust its
                // flow-control window.
                let endpoint = configure_endpoint(endpoint, connection)
                    .initial_stream_window_size(stream_window)
                    .initial_connection_window_size(i32::MAX as u32);
                let channel = endpoint
                    .connect_timeout(connection.dial_timeout)
                    .connect_with_connector_lazy(dialer);
                targets.push(Target { endpoint: text.clone(), channel });
            }
            Err(error) => failure = error,
        }
    }
    if targets.is_empty() { Err(failure) } else { Ok(targets) }
}
