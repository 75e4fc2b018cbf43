//! The connections to a cluster's endpoints: which one is used, and when the next one is.

use std::error::Error as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{io, iter};

use coracle_api::error::{Code, Error};
use coracle_ctl::client::{HANDSHAKE_FAILED, RpcError};
use coracle_ctl::environment::Connection;
use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt, TryFutureExt};
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};
use tonic::{ConnectError, Status};

use super::dial::{COLD_START_LIMIT, Dialer, Dialers};
use super::fetch;
use super::grpc::{is_from_learner, probe, probe_leader, rpc_error};

/// gRPC servers treat shorter intervals as abuse; etcd's client uses the same minimum.
const MIN_KEEPALIVE: Duration = Duration::from_secs(10);
/// Windows large enough that a client with many streams does not stall.
const STREAM_WINDOW: u32 = 1024 * 1024;
const CONNECTION_WINDOW: u32 = 16 * 1024 * 1024;
/// How long a server may take to show its protocol before it counts as one with gRPC.
const GREETING_LIMIT: Duration = Duration::from_secs(1);
/// The error of [`Channels::connect`] for a server that speaks only HTTP/1.
const NO_GRPC: &str = "the server does not support gRPC";
/// The cause reported if a server closes the connection instead of sending an HTTP/2 frame.
const NO_GREETING: &str =
    "no HTTP/2 response; check whether the server requires TLS or a client certificate";
/// How long to wait for one endpoint before the next one is tried in parallel (RFC 8305, section
/// 5).
const HEAD_START: Duration = Duration::from_millis(250);

/// Connections to all endpoints, opened on demand. One is used until it fails.
#[derive(Clone)]
pub(super) struct Channels {
    all: Arc<[Channel]>,
    current: Arc<AtomicUsize>,
}

impl Channels {
    /// Connects, starting with the first voter that answers and has a leader.
    pub(super) async fn connect(connection: &Connection) -> Result<Channels, RpcError> {
        // As in Go, zero means no limit.
        let limit = match connection.dial_timeout {
            Duration::ZERO => Duration::MAX,
            limit => limit,
        };
        let mut dialers = Dialers::new(&connection.tls)?;
        let mut targets = Vec::with_capacity(connection.endpoints.len());
        let mut failure = None;
        for text in &connection.endpoints {
            match dialers.endpoint(text) {
                Ok((endpoint, dialer)) => {
                    let endpoint = configured(endpoint, connection).connect_timeout(limit);
                    targets.push(Target { text, endpoint, dialer });
                }
                Err(error) => failure = Some(error),
            }
        }
        // An invalid endpoint counts as unreachable if there are others.
        if let Some(failure) = failure.filter(|_| targets.is_empty()) {
            return Err(failure);
        }
        let (place, first) = first_to_answer(&targets, limit).await?;
        targets.rotate_left(place);
        let others = targets.into_iter().skip(1).map(Target::dial_when_needed);
        let all = iter::once(first).chain(others).collect();
        Ok(Channels { all, current: Arc::default() })
    }

    pub(super) fn count(&self) -> usize {
        self.all.len()
    }

    /// Only the connection that is in use.
    pub(super) fn only_current(&self) -> Channels {
        Channels { all: Arc::new([self.current().1]), current: Arc::default() }
    }

    /// The connection to use, and its index.
    pub(super) fn current(&self) -> (usize, Channel) {
        let number = self.current.load(Ordering::Relaxed);
        (number, self.all[number].clone())
    }

    /// Like [`Channels::current`], but returns a learner only if all endpoints are learners.
    /// Streams need this check beforehand, because their requests cannot be sent again.
    pub(super) async fn skip_learners(&self) -> Result<(usize, Channel), Status> {
        let mut number = self.current.load(Ordering::Relaxed);
        for _ in 1..self.count() {
            match probe(&self.all[number]).await {
                Err(status) if is_from_learner(&status) => self.failed(number, &status),
                // Opening the stream would wait for the dial timeout a second time.
                Err(status) if code_of(&status) == tonic::Code::Unavailable => {
                    self.failed(number, &status);
                    return Err(status);
                }
                _ => break,
            }
            number = (number + 1) % self.count();
        }
        Ok((number, self.all[number].clone()))
    }

    /// Records a failed call on connection `number`: after `Unavailable` or a learner's rejection,
    /// the next connection is used.
    pub(super) fn failed(&self, number: usize, status: &Status) {
        if code_of(status) == tonic::Code::Unavailable || is_from_learner(status) {
            let next = (number + 1) % self.all.len();
            // Does nothing if another call has already switched.
            _ = self.current.compare_exchange(number, next, Ordering::Relaxed, Ordering::Relaxed);
        }
    }
}

/// An endpoint with its dialer.
struct Target<'a> {
    text: &'a str,
    endpoint: Endpoint,
    dialer: Dialer,
}

/// What a server's response to a probe shows, from the least useful to the most.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fitness {
    Learner,
    /// It may be isolated from the other members.
    Leaderless,
    Serving,
}

/// A connection on which a server has answered.
struct Probed {
    channel: Channel,
    fitness: Fitness,
}

impl Target<'_> {
    fn dial_when_needed(self) -> Channel {
        self.endpoint.connect_with_connector_lazy(self.dialer)
    }

    async fn dial(&self) -> Result<Channel, RpcError> {
        let dialled = self.endpoint.connect_with_connector(self.dialer.clone()).await;
        let channel = dialled.map_err(|error| {
            if chain(error.source()).any(is_without_http2) {
                return no_grpc();
            }
            cannot_connect(self.text, error.source().unwrap_or(&error))
        })?;
        if !self.dialer.speaks_no_http2(GREETING_LIMIT).await {
            return Ok(channel);
        }
        // A server that is stopping or rejects our TLS settings looks the same, but sends no page.
        match timeout(COLD_START_LIMIT, fetch::read(self.dialer.clone(), "/version")).await {
            Ok(Ok(_)) => Err(no_grpc()),
            // In TLS 1.3, a rejected client certificate is reported only after the handshake.
            Ok(Err(error)) if error.chain().any(is_tls_error) => {
                Err(cannot_connect(self.text, error.root_cause()))
            }
            _ => Err(unreachable(self.text, NO_GREETING)),
        }
    }

    /// The error if the response to a probe shows that this endpoint cannot serve gRPC calls.
    fn failure_in(&self, status: &Status) -> Option<RpcError> {
        if let Some(cause) = causes(status).find(|cause| is_tls_error(*cause)) {
            return Some(cannot_connect(self.text, cause));
        }
        // A proxy's error does not tell which protocol the server behind it speaks.
        if ["502", "503", "504"].iter().any(|code| has_http_status(status, code)) {
            return Some(unreachable(self.text, status.message()));
        }
        has_http_status(status, "4").then(no_grpc)
    }

    /// Connects to the only endpoint. Web servers with TLS speak HTTP/2 as well, so a first request
    /// finds out whether this one answers gRPC.
    async fn dial_alone(&self) -> Result<Channel, RpcError> {
        let channel = self.dial().await?;
        if self.dialer.is_secure()
            && let Ok(Err(status)) = timeout(COLD_START_LIMIT, probe(&channel)).await
            && let Some(failure) = self.failure_in(&status)
        {
            return Err(failure);
        }
        Ok(channel)
    }

    /// Connects and waits for an answer, because a process that hangs still accepts connections.
    async fn dial_and_ask(&self, limit: Duration) -> Result<Probed, RpcError> {
        let channel = self.dial().await?;
        // A process that has completed a TLS handshake does not hang, but may be a CDN.
        let limit = if self.dialer.is_secure() { limit.max(COLD_START_LIMIT) } else { limit };
        let fitness = match timeout(limit, probe_leader(&channel)).await {
            Ok(Err(status)) if is_from_learner(&status) => Fitness::Learner,
            Ok(Err(status)) if status.message() == Error::NoLeader.message() => Fitness::Leaderless,
            // Any other error is an answer, too.
            Ok(Err(status)) => self.failure_in(&status).map_or(Ok(Fitness::Serving), Err)?,
            Ok(Ok(())) => Fitness::Serving,
            Err(_) => {
                return Err(rpc_error(Code::DeadlineExceeded, "context deadline exceeded".into()));
            }
        };
        Ok(Probed { channel, fitness })
    }
}

/// Dials the targets in order, each one when the one before has failed or was silent for a while.
/// Returns the index and connection of the first voter with a leader. Other members fail most
/// calls, so the fittest of them is chosen only if all other targets have failed or were silent a
/// while.
async fn first_to_answer(
    targets: &[Target<'_>],
    limit: Duration,
) -> Result<(usize, Channel), RpcError> {
    if let [only] = targets {
        return Ok((0, only.dial_alone().await?));
    }
    let mut failure = rpc_error(Code::Unavailable, "no endpoints available".to_owned());
    let mut waiting = targets.iter().enumerate();
    let mut dialled = FuturesUnordered::new();
    let mut fallback: Option<(usize, Probed)> = None;
    let chosen = |(place, probed): (usize, Probed)| (place, probed.channel);
    loop {
        if let Some((place, target)) = waiting.next() {
            let answered = target.dial_and_ask(limit);
            dialled.push(answered.map_ok(move |probed| (place, probed)));
        }
        match timeout(HEAD_START, dialled.next()).await {
            Ok(Some(Ok(found))) if found.1.fitness == Fitness::Serving => return Ok(chosen(found)),
            Ok(Some(Ok((place, probed)))) => {
                if fallback.as_ref().is_none_or(|(_, best)| best.fitness < probed.fitness) {
                    fallback = Some((place, probed));
                }
            }
            // A TLS failure says more than an endpoint that is down.
            Ok(Some(Err(_))) if failure.is_tls_failure() => {}
            Ok(Some(Err(error))) => failure = error,
            Ok(None) => return fallback.map(chosen).ok_or(failure),
            Err(_) if waiting.len() == 0 && fallback.is_some() => {
                return fallback.map(chosen).ok_or(failure);
            }
            // Start the next one in parallel.
            Err(_) => {}
        }
    }
}

pub(crate) fn no_grpc() -> RpcError {
    rpc_error(Code::Unimplemented, NO_GRPC.to_owned())
}

fn unreachable(endpoint: &str, cause: &str) -> RpcError {
    rpc_error(Code::Unavailable, format!("cannot connect to {endpoint}: {cause}"))
}

/// The error of a failed connection. It marks TLS failures for [`RpcError::is_tls_failure`].
pub(super) fn cannot_connect(endpoint: &str, cause: Cause<'_>) -> RpcError {
    match chain(Some(cause)).find(|cause| is_tls_error(*cause)) {
        Some(cause) => unreachable(endpoint, &format!("{HANDSHAKE_FAILED}: {cause}")),
        None => unreachable(endpoint, &cause.to_string()),
    }
}

/// Whether the server rejected a call with an HTTP status that begins with `digits`. gRPC servers
/// always send the status 200; tonic reports others only in the message.
fn has_http_status(status: &Status, digits: &str) -> bool {
    let phrases = ["while receiving response with status: ", "mapped from HTTP status code "];
    phrases.iter().any(|phrase| status.message().contains(&format!("{phrase}{digits}")))
}

pub(super) fn configured(endpoint: Endpoint, connection: &Connection) -> Endpoint {
    endpoint
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .http2_keep_alive_interval(connection.keepalive_time.max(MIN_KEEPALIVE))
        .keep_alive_timeout(connection.keepalive_timeout)
}

/// The code of a failed call. As in etcd's client, every broken connection counts as `Unavailable`;
/// tonic reports some as `Canceled` or `Unknown`.
pub(super) fn code_of(status: &Status) -> tonic::Code {
    // A member that becomes unavailable inside a message resets the stream with this reason.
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
    // An etcd with TLS that stops ends its streams without a status.
    let is_cut_off = status.message().starts_with("protocol error: missing grpc-status trailer");
    match is_cut_off || causes(status).any(|cause| is_unsent(cause) || is_broken(cause)) {
        true => tonic::Code::Unavailable,
        false => status.code(),
    }
}

pub(super) type Cause<'a> = &'a (dyn std::error::Error + 'static);

pub(super) fn causes(status: &Status) -> impl Iterator<Item = Cause<'_>> {
    chain(status.source())
}

fn chain(first: Option<Cause<'_>>) -> impl Iterator<Item = Cause<'_>> {
    iter::successors(first, |error: &Cause<'_>| (*error).source())
}

/// Whether a server with TLS rejected HTTP/2.
fn is_without_http2(cause: Cause<'_>) -> bool {
    let error = cause.downcast_ref::<io::Error>();
    error.is_some_and(|error| error.kind() == io::ErrorKind::Unsupported)
}

/// Whether rustls failed, for example because the server sent an alert.
fn is_tls_error(cause: Cause<'_>) -> bool {
    let error = cause.downcast_ref().or_else(|| cause.downcast_ref::<h2::Error>()?.get_io());
    error.is_some_and(|error: &io::Error| error.kind() == io::ErrorKind::InvalidData)
}

/// Whether the call was never sent: there was no connection, or it had ended.
pub(super) fn is_unsent(cause: Cause<'_>) -> bool {
    cause.is::<ConnectError>() || cause.downcast_ref().is_some_and(hyper::Error::is_canceled)
}

#[cfg(test)]
mod tests {
    use coracle_ctl::environment::Tls;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn connecting_fails_with_a_hint_if_the_server_closes_each_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let text = &format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                // Closing earlier could fail the client's handshake, which has its own error.
                _ = socket.readable().await;
            }
        });
        let (endpoint, dialer) = Dialers::new(&Tls::default()).unwrap().endpoint(text).unwrap();
        let error = Target { text, endpoint, dialer }.dial().await.unwrap_err();
        let message = format!("cannot connect to {text}: {NO_GREETING}");
        assert_eq!(error, rpc_error(Code::Unavailable, message));
    }

    #[tokio::test]
    async fn a_connection_that_ends_before_the_response_headers_is_unavailable() {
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
            assert_eq!(code_of(&status), tonic::Code::Unavailable, "{status:?}");
            // The server may have executed the call, so a write must not be retried.
            assert!(!causes(&status).any(is_unsent), "{status:?}");
        }
    }
}
