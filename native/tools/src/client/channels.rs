//! Connections to a cluster's endpoints, with endpoint selection and failover.

use std::error::Error as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{io, iter};

use coracle_api::error::{Code, Error};
use coracle_ctl::client::{HANDSHAKE_FAILED, RpcError};
use coracle_ctl::environment::ConnectionConfig;
use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt, TryFutureExt};
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};
use tonic::{ConnectError, Status};

use super::dial::{COLD_START_TIMEOUT, Dialer, Dialers};
use super::fetch;
use super::grpc::{is_learner_rejection, probe, probe_leader, rpc_error};

/// Minimum keepalive interval. gRPC servers treat shorter ones as abuse; etcd's client uses the
/// same minimum.
const MIN_KEEPALIVE: Duration = Duration::from_secs(10);
/// HTTP/2 flow-control windows, large enough that a client with many streams does not stall.
const STREAM_WINDOW: u32 = 1024 * 1024;
const CONNECTION_WINDOW: u32 = 16 * 1024 * 1024;
/// How long to wait for a server's first bytes before assuming that it supports gRPC.
const PREFACE_TIMEOUT: Duration = Duration::from_secs(1);
/// The error of [`Channels::connect`] for a server that speaks only HTTP/1.
const NO_GRPC_ERROR: &str = "the server does not support gRPC";
/// The cause reported if a server closes the connection instead of sending an HTTP/2 frame.
const NO_PREFACE_ERROR: &str =
    "no HTTP/2 response; check whether the server requires TLS or a client certificate";
/// How long to wait for one endpoint before the next one is tried in parallel (RFC 8305, section
/// 5).
const CONNECTION_ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Lazily opened connections to all endpoints. Calls use the current connection until it fails, and
/// then fail over to the next.
#[derive(Clone)]
pub(super) struct Channels {
    channels: Arc<[Channel]>,
    current: Arc<AtomicUsize>,
}

impl Channels {
    /// Connects, starting with the first voter that responds and has a leader.
    pub(super) async fn connect(connection: &ConnectionConfig) -> Result<Channels, RpcError> {
        // As in Go, zero means no limit.
        let limit = match connection.dial_timeout {
            Duration::ZERO => Duration::MAX,
            limit => limit,
        };
        let mut dialers = Dialers::new(&connection.tls)?;
        let mut targets = Vec::with_capacity(connection.endpoints.len());
        let mut failure = None;
        for address in &connection.endpoints {
            match dialers.endpoint(address) {
                Ok((endpoint, dialer)) => {
                    let endpoint = configure_endpoint(endpoint, connection).connect_timeout(limit);
                    targets.push(DialTarget { address, endpoint, dialer });
                }
                Err(error) => failure = Some(error),
            }
        }
        // Fail only if all endpoints are invalid. Otherwise an invalid endpoint is skipped, like an
        // unreachable one.
        if let Some(failure) = failure.filter(|_| targets.is_empty()) {
            return Err(failure);
        }
        let (index, first) = dial_first_healthy(&targets, limit).await?;
        targets.rotate_left(index);
        let others = targets.into_iter().skip(1).map(DialTarget::dial_lazily);
        let channels = iter::once(first).chain(others).collect();
        Ok(Channels { channels, current: Arc::default() })
    }

    pub(super) fn count(&self) -> usize {
        self.channels.len()
    }

    /// Returns a set with only the connection that is in use, which disables failover.
    pub(super) fn only_current(&self) -> Channels {
        Channels { channels: Arc::new([self.current().1]), current: Arc::default() }
    }

    /// The connection to use, and its index.
    pub(super) fn current(&self) -> (usize, Channel) {
        let number = self.current.load(Ordering::Relaxed);
        (number, self.channels[number].clone())
    }

    /// Like [`Channels::current`], but returns a learner only if all endpoints are learners.
    /// Streams must check this before opening, because their requests cannot be retried.
    pub(super) async fn skip_learners(&self) -> Result<(usize, Channel), Status> {
        let mut number = self.current.load(Ordering::Relaxed);
        for _ in 1..self.count() {
            match probe(&self.channels[number]).await {
                Err(status) if is_learner_rejection(&status) => {
                    self.record_failure(number, &status)
                }
                // Fail now, because opening the stream would wait for the dial timeout a second
                // time.
                Err(status) if normalized_code(&status) == tonic::Code::Unavailable => {
                    self.record_failure(number, &status);
                    return Err(status);
                }
                _ => break,
            }
            number = (number + 1) % self.count();
        }
        Ok((number, self.channels[number].clone()))
    }

    /// Records a failed call on connection `number`: after `Unavailable` or a learner's rejection,
    /// the next connection is used.
    pub(super) fn record_failure(&self, number: usize, status: &Status) {
        if normalized_code(status) == tonic::Code::Unavailable || is_learner_rejection(status) {
            let next = (number + 1) % self.channels.len();
            // A no-op if a concurrent call has already failed over.
            _ = self.current.compare_exchange(number, next, Ordering::Relaxed, Ordering::Relaxed);
        }
    }
}

/// An endpoint with its dialer.
struct DialTarget<'a> {
    address: &'a str,
    endpoint: Endpoint,
    dialer: Dialer,
}

/// An endpoint's health according to a probe, ordered from worst to best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum EndpointHealth {
    Learner,
    /// The member has no leader; it may be isolated from its peers.
    Leaderless,
    Serving,
}

/// A connection whose server has responded to a probe.
struct ProbedChannel {
    channel: Channel,
    health: EndpointHealth,
}

impl DialTarget<'_> {
    fn dial_lazily(self) -> Channel {
        self.endpoint.connect_with_connector_lazy(self.dialer)
    }

    async fn dial(&self) -> Result<Channel, RpcError> {
        let dialled = self.endpoint.connect_with_connector(self.dialer.clone()).await;
        let channel = dialled.map_err(|error| {
            if error_chain(error.source()).any(is_http2_rejected) {
                return no_grpc_error();
            }
            connect_error(self.address, error.source().unwrap_or(&error))
        })?;
        if !self.dialer.lacks_http2(PREFACE_TIMEOUT).await {
            return Ok(channel);
        }
        // Confirm with an HTTP/1 request: a server that is shutting down or rejects our TLS
        // settings also sends no HTTP/2 frame, but does not respond to HTTP/1 either.
        match timeout(COLD_START_TIMEOUT, fetch::read(self.dialer.clone(), "/version")).await {
            Ok(Ok(_)) => Err(no_grpc_error()),
            // In TLS 1.3, a rejected client certificate is reported only after the handshake.
            Ok(Err(error)) if error.chain().any(is_tls_error) => {
                Err(connect_error(self.address, error.root_cause()))
            }
            _ => Err(unreachable_error(self.address, NO_PREFACE_ERROR)),
        }
    }

    /// Converts a probe's status to an error if it shows that this endpoint cannot serve gRPC
    /// calls.
    fn probe_error(&self, status: &Status) -> Option<RpcError> {
        if let Some(cause) = causes(status).find(|cause| is_tls_error(*cause)) {
            return Some(connect_error(self.address, cause));
        }
        // A gateway error from a proxy does not reveal whether the server behind it supports gRPC.
        if ["502", "503", "504"].iter().any(|code| has_http_status(status, code)) {
            return Some(unreachable_error(self.address, status.message()));
        }
        has_http_status(status, "4").then(no_grpc_error)
    }

    /// Connects to the only endpoint. Ordinary HTTPS servers also speak HTTP/2, so with TLS a probe
    /// request checks that the endpoint serves gRPC.
    async fn dial_sole_endpoint(&self) -> Result<Channel, RpcError> {
        let channel = self.dial().await?;
        if self.dialer.is_secure()
            && let Ok(Err(status)) = timeout(COLD_START_TIMEOUT, probe(&channel)).await
            && let Some(failure) = self.probe_error(&status)
        {
            return Err(failure);
        }
        Ok(channel)
    }

    /// Connects and waits for the response to a probe, because a hung process still accepts
    /// connections.
    async fn dial_and_probe(&self, limit: Duration) -> Result<ProbedChannel, RpcError> {
        let channel = self.dial().await?;
        // A server that has completed a TLS handshake is not hung, but may be a CDN, so allow for a
        // cold start.
        let limit = if self.dialer.is_secure() { limit.max(COLD_START_TIMEOUT) } else { limit };
        let health = match timeout(limit, probe_leader(&channel)).await {
            Ok(Err(status)) if is_learner_rejection(&status) => EndpointHealth::Learner,
            Ok(Err(status)) if status.message() == Error::NoLeader.message() => {
                EndpointHealth::Leaderless
            }
            // Any other error also shows that the server responds.
            Ok(Err(status)) => {
                self.probe_error(&status).map_or(Ok(EndpointHealth::Serving), Err)?
            }
            Ok(Ok(())) => EndpointHealth::Serving,
            Err(_) => {
                return Err(rpc_error(Code::DeadlineExceeded, "context deadline exceeded".into()));
            }
        };
        Ok(ProbedChannel { channel, health })
    }
}

/// Dials the targets in order, starting the next when the previous one fails or
/// `CONNECTION_ATTEMPT_DELAY` elapses. Returns the index and connection of the first voter that has
/// a leader. Learners and leaderless members fail most calls, so the healthiest of them is chosen
/// only if all other targets have failed or not responded within that delay.
async fn dial_first_healthy(
    targets: &[DialTarget<'_>],
    limit: Duration,
) -> Result<(usize, Channel), RpcError> {
    if let [only] = targets {
        return Ok((0, only.dial_sole_endpoint().await?));
    }
    let mut failure = rpc_error(Code::Unavailable, "no endpoints available".to_owned());
    let mut waiting = targets.iter().enumerate();
    let mut dialled = FuturesUnordered::new();
    let mut fallback: Option<(usize, ProbedChannel)> = None;
    let chosen = |(index, probed): (usize, ProbedChannel)| (index, probed.channel);
    loop {
        if let Some((index, target)) = waiting.next() {
            let attempt = target.dial_and_probe(limit);
            dialled.push(attempt.map_ok(move |probed| (index, probed)));
        }
        match timeout(CONNECTION_ATTEMPT_DELAY, dialled.next()).await {
            Ok(Some(Ok(found))) if found.1.health == EndpointHealth::Serving => {
                return Ok(chosen(found));
            }
            Ok(Some(Ok((index, probed)))) => {
                if fallback.as_ref().is_none_or(|(_, best)| best.health < probed.health) {
                    fallback = Some((index, probed));
                }
            }
            // A TLS failure is more informative than an endpoint that is down, so keep it.
            Ok(Some(Err(_))) if failure.is_tls_failure() => {}
            Ok(Some(Err(error))) => failure = error,
            Ok(None) => return fallback.map(chosen).ok_or(failure),
            Err(_) if waiting.len() == 0 && fallback.is_some() => {
                return fallback.map(chosen).ok_or(failure);
            }
            // Dial the next target in parallel.
            Err(_) => {}
        }
    }
}

pub(crate) fn no_grpc_error() -> RpcError {
    rpc_error(Code::Unimplemented, NO_GRPC_ERROR.to_owned())
}

fn unreachable_error(endpoint: &str, cause: &str) -> RpcError {
    rpc_error(Code::Unavailable, format!("cannot connect to {endpoint}: {cause}"))
}

/// The error of a failed connection. It marks TLS failures for [`RpcError::is_tls_failure`].
pub(super) fn connect_error(endpoint: &str, cause: Cause<'_>) -> RpcError {
    match error_chain(Some(cause)).find(|cause| is_tls_error(*cause)) {
        Some(cause) => unreachable_error(endpoint, &format!("{HANDSHAKE_FAILED}: {cause}")),
        None => unreachable_error(endpoint, &cause.to_string()),
    }
}

/// Whether the server rejected a call with an HTTP status that begins with `digits`. gRPC servers
/// always send the status 200; tonic reports others only in the message.
pub(super) fn has_http_status(status: &Status, digits: &str) -> bool {
    let phrases = ["while receiving response with status: ", "mapped from HTTP status code "];
    phrases.iter().any(|phrase| status.message().contains(&format!("{phrase}{digits}")))
}

pub(super) fn configure_endpoint(endpoint: Endpoint, connection: &ConnectionConfig) -> Endpoint {
    endpoint
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .http2_keep_alive_interval(connection.keepalive_time.max(MIN_KEEPALIVE))
        .keep_alive_timeout(connection.keepalive_timeout)
}

/// The code of a failed call. As in etcd's client, every broken connection counts as `Unavailable`;
/// tonic reports some as `Canceled` or `Unknown`.
pub(super) fn normalized_code(status: &Status) -> tonic::Code {
    // A member that becomes unavailable in the middle of a message resets the stream with this
    // reason.
    let is_lost =
        |error: &h2::Error| error.is_io() || error.reason() == Some(h2::Reason::INTERNAL_ERROR);
    // Before the response headers, hyper reports a plain I/O error. TLS alerts have other kinds.
    let is_closed = |error: &io::Error| {
        use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
        matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof)
    };
    let is_broken = |cause: Cause<'_>| {
        cause.downcast_ref().is_some_and(is_lost) || cause.downcast_ref().is_some_and(is_closed)
    };
    // When etcd with TLS shuts down, it closes its streams without a gRPC status.
    let is_truncated = status.message().starts_with("protocol error: missing grpc-status trailer");
    match is_truncated || causes(status).any(|cause| is_unsent(cause) || is_broken(cause)) {
        true => tonic::Code::Unavailable,
        false => status.code(),
    }
}

pub(super) type Cause<'a> = &'a (dyn std::error::Error + 'static);

pub(super) fn causes(status: &Status) -> impl Iterator<Item = Cause<'_>> {
    error_chain(status.source())
}

fn error_chain(first: Option<Cause<'_>>) -> impl Iterator<Item = Cause<'_>> {
    iter::successors(first, |error: &Cause<'_>| (*error).source())
}

/// Whether a server with TLS rejected HTTP/2.
fn is_http2_rejected(cause: Cause<'_>) -> bool {
    let error = cause.downcast_ref::<io::Error>();
    error.is_some_and(|error| error.kind() == io::ErrorKind::Unsupported)
}

/// Whether rustls failed, for example because the server sent an alert.
fn is_tls_error(cause: Cause<'_>) -> bool {
    let error = cause.downcast_ref().or_else(|| cause.downcast_ref::<h2::Error>()?.get_io());
    error.is_some_and(|error: &io::Error| error.kind() == io::ErrorKind::InvalidData)
}

/// Whether the call was never sent: there was no connection, or it was already closed.
pub(super) fn is_unsent(cause: Cause<'_>) -> bool {
    cause.is::<ConnectError>() || cause.downcast_ref().is_some_and(hyper::Error::is_canceled)
}

#[cfg(test)]
mod tests {
    use coracle_ctl::environment::Tls;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn connect_error_has_a_hint_if_server_closes_the_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let text = &format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                // Wait for the client's first bytes: closing earlier could fail its handshake,
                // which gives a different error.
                _ = socket.readable().await;
            }
        });
        let (endpoint, dialer) = Dialers::new(&Tls::default()).unwrap().endpoint(text).unwrap();
        let error = DialTarget { address: text, endpoint, dialer }.dial().await.unwrap_err();
        let message = format!("cannot connect to {text}: {NO_PREFACE_ERROR}");
        assert_eq!(error, rpc_error(Code::Unavailable, message));
    }

    #[tokio::test]
    async fn close_before_response_headers_maps_to_unavailable() {
        for is_reset in [true, false] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let url = format!("http://{}", listener.local_addr().unwrap());
            let channel = Endpoint::from_shared(url).unwrap().connect_lazy();
            let server = async {
                let (socket, _) = listener.accept().await.unwrap();
                if is_reset {
                    socket.set_zero_linger().unwrap();
                }
                let mut connection = h2::server::handshake(socket).await.unwrap();
                let _request = connection.accept().await.unwrap().unwrap();
                drop(connection);
            };
            let (response, ()) = tokio::join!(probe(&channel), server);
            let status = response.unwrap_err();
            assert_eq!(normalized_code(&status), tonic::Code::Unavailable, "{status:?}");
            // The server may have executed the call, so a write must not be retried.
            assert!(!causes(&status).any(is_unsent), "{status:?}");
        }
    }
}
