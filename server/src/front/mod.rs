//! The front: accepts connections and passes their calls to a [`Handler`].
//!
//! ```text
//! listener ──accept──► front thread 0, 1, … (round robin), each with its own runtime
//! └─ a task per connection: first bytes ► HTTP/2 or HTTP/1 (hyper)
//!                             └─ gRPC ► Handler::grpc      anything else ► Handler::http
//! ```
//!
//! There is one current-thread runtime per core, and a connection stays on its thread: the calls of
//! one connection share its state, and moving them between threads doubles the CPU time per call.
//! HTTP/1 and HTTP/2 are served on the same port, and told apart by the first bytes (W-01).
//!
//! Invariant: no client input can terminate an accept loop or a thread.

pub mod body;
pub mod call;
pub(crate) mod call_audit;
mod chunked_buffer;
mod connection_slots;
pub(crate) mod counters;
mod credentials;
pub(crate) mod deadline;
mod gzip;
mod headers;
mod http1;
mod http2;
mod keepalive;
mod limits;
pub(crate) mod local;
mod messages;
pub(crate) mod metadata;
mod parked;
pub(crate) mod slow_log;
mod stream;
mod time_slices;
pub(crate) mod traces;
mod wire;

use std::future::Future;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use std::{io as std_io, thread};

use bytes::{Bytes, BytesMut};
use coracle_http2::PREFACE;
use coracle_net::socket::{AcceptedSocket, Listener, PlainStream, RemoteInfo, Stream};
use coracle_net::tls::Acceptor;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use self::body::{HttpReply, RequestBody};
use self::call::{Call, Status};
use self::connection_slots::{AdmittedConnection, GatedListener};
pub(crate) use self::credentials::{credentials, is_from_standby};
pub(crate) use self::http2::unknown_method;
use crate::callers::{Callers, ClientConnection};
use crate::config::settings::KeepaliveConfig;
use crate::scheduling::{ConnectionControl, wake_batching};
use crate::security::browsers::{BrowserPolicy, BrowserRejection};
use crate::system::socket::{Socket, log_handshake_failure};

/// Handles the gRPC calls and HTTP requests that the front receives.
pub trait Handler: Send + Sync + 'static {
    /// Returns the future that serves a gRPC call, or returns the call with an error status if
    /// there is no handler for it.
    #[allow(clippy::result_large_err)] // The large `Err` is returned once, not propagated.
    fn grpc(
        self: &Arc<Self>,
        path: &str,
        call: Call,
    ) -> Result<BoxFuture<'static, ()>, (Call, Status)>;

    /// Responds to a plain HTTP request from a listener with `settings`.
    fn http(
        self: &Arc<Self>,
        settings: ListenerSettings,
        request: http::Request<RequestBody>,
    ) -> impl Future<Output = HttpReply> + Send;

    /// Checks a gRPC call that has an `Origin` header, and so comes from a web page.
    fn check_browser(&self, head: &http::request::Parts) -> Result<(), BrowserRejection> {
        BrowserPolicy::default().check(head)
    }

    /// The registry in which client connections are tracked, if any.
    fn callers(&self) -> Option<&Arc<Callers>> {
        None
    }
}

/// The settings for the connections of one listener.
#[derive(Clone, Debug)]
pub struct ListenerSettings {
    /// Performs TLS handshakes.
    pub tls: Option<Arc<Acceptor>>,
    /// Whether connections without TLS are accepted.
    pub allows_plaintext: bool,
    /// Whether gRPC is served.
    pub grpc: bool,
    /// Which plain HTTP endpoints are served.
    pub http: HttpEndpoints,
    /// Maximum size of a client's message, in bytes.
    pub max_message_bytes: usize,
    pub max_concurrent_streams: u32,
    pub keepalive: KeepaliveConfig,
}

impl ListenerSettings {
    fn serves_clients(&self) -> bool {
        matches!(self.http, HttpEndpoints::Client | HttpEndpoints::Nothing)
    }
}

/// The set of plain HTTP endpoints that a listener serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HttpEndpoints {
    /// All client endpoints: the JSON gateway, health, version and metrics.
    Client,
    /// Health and metrics (`--listen-metrics-urls`).
    Metrics,
    /// The console (`--listen-console-urls`).
    Console,
    /// No plain HTTP endpoints, because `--listen-client-http-urls` has its own listener.
    Nothing,
}

/// A handle to the running front threads, which exit when it is dropped.
pub struct Front {
    threads: Vec<JoinHandle<()>>,
    shutdown_guard: DropGuard,
    draining: CancellationToken,
}

/// The signals for the two phases of a graceful shutdown.
#[derive(Clone)]
struct ShutdownSignals {
    /// Phase one: listeners close, and clients are told to start no new calls on their connections.
    draining: CancellationToken,
    /// Phase two: calls get a short grace period, then connections close. Also cancels `draining`.
    closing: CancellationToken,
}

impl Front {
    /// Serves `listeners` on `threads` threads.
    pub fn start<H: Handler>(
        listeners: Vec<(Listener, ListenerSettings)>,
        threads: usize,
        handler: &Arc<H>,
    ) -> std_io::Result<Front> {
        let closing = CancellationToken::new();
        let (shutdown_guard, draining) = (closing.clone().drop_guard(), closing.child_token());
        let shutdown = ShutdownSignals { draining: draining.clone(), closing };
        let mut front = Front { threads: Vec::new(), shutdown_guard, draining };
        let (queues, workers): (Vec<_>, Vec<_>) =
            (0..threads.max(1)).map(|_| mpsc::channel(limits::ACCEPT_QUEUE_CAPACITY)).unzip();
        // The first thread also accepts connections, which is rare and cheap.
        let mut listeners = Some(listeners);
        for (index, accepted) in workers.into_iter().enumerate() {
            let accepting = listeners.take().unwrap_or_default();
            let runtime = wake_batching::runtime()?;
            let (handler, shutdown, queues) = (handler.clone(), shutdown.clone(), queues.clone());
            let run = move || {
                wake_batching::block_on(&runtime, async move {
                    for (listener, settings) in accepting {
                        let accept =
                            accept(listener, settings, queues.clone(), shutdown.draining.clone());
                        tokio::spawn(accept.boxed());
                    }
                    drop(queues);
                    serve_accepted(accepted, handler, shutdown).await;
                });
                // Do not wait for a blocking read of a certificate file.
                runtime.shutdown_background();
            };
            let thread = thread::Builder::new().name(format!("front-{index}")).spawn(run)?;
            front.threads.push(thread);
        }
        Ok(front)
    }

    /// A token that starts draining when cancelled: listeners close and clients are told to
    /// reconnect elsewhere. In-flight calls continue.
    pub(crate) fn drain_token(&self) -> CancellationToken {
        self.draining.clone()
    }

    /// Stops accepting, gives in-flight calls a short grace period, and closes all connections.
    pub fn shutdown(self) {
        drop(self.shutdown_guard);
        for thread in self.threads {
            // If the thread panicked, that was logged already.
            _ = thread.join();
        }
    }
}

/// An accepted connection and its listener's settings, queued for a front thread.
type AcceptedConnection = (AdmittedConnection, ListenerSettings);

/// Distributes accepted sockets to the threads round-robin. An `accept` error (out of file
/// descriptors, or the client has disconnected) does not end the loop.
async fn accept(
    listener: Listener,
    settings: ListenerSettings,
    queues: Vec<mpsc::Sender<AcceptedConnection>>,
    stopping: CancellationToken,
) {
    let listener = match listener.into_async() {
        Ok(listener) => listener,
        Err(error) => return tracing::error!(%error, "cannot watch a listening socket"),
    };
    let mut gated_listener = GatedListener::new(listener, settings.http);
    let mut next = 0;
    loop {
        let accepted = tokio::select! {
            accepted = gated_listener.next() => accepted,
            () = stopping.cancelled() => return,
        };
        let admitted = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection; trying again");
                sleep(limits::ACCEPT_BACKOFF).await;
                continue;
            }
        };
        let queue = &queues[next % queues.len()];
        next = next.wrapping_add(1);
        if queue.send((admitted, settings.clone())).await.is_err() {
            return;
        }
    }
}

/// The main task of a front thread: spawns a task for each connection that it receives.
async fn serve_accepted<H: Handler>(
    mut accepted: mpsc::Receiver<AcceptedConnection>,
    handler: Arc<H>,
    shutdown: ShutdownSignals,
) {
    let connections = tokio_util::task::TaskTracker::new();
    tokio::spawn(time_slices::run_scheduler().boxed());
    loop {
        let next = tokio::select! {
            next = accepted.recv() => next,
            () = shutdown.draining.cancelled() => None,
        };
        let Some((AdmittedConnection { stream, slot }, settings)) = next else { break };
        let control = Arc::new(ConnectionControl::new(slot.address));
        let connection =
            serve_connection(stream, settings, handler.clone(), control.clone(), shutdown.clone())
                .boxed();
        wake_batching::spawn(connections.track_future(async move {
            time_slices::run_fairly(
                &control,
                pin!(control.close_token.run_until_cancelled(connection)),
            )
            .await;
            drop(slot);
        }));
    }
    drop(accepted);
    shutdown.closing.cancelled().await;
    connections.close();
    _ = timeout(limits::STOP_GRACE + Duration::from_secs(1), connections.wait()).await;
}

async fn serve_connection<H: Handler>(
    accepted: AcceptedSocket,
    settings: ListenerSettings,
    handler: Arc<H>,
    control: Arc<ConnectionControl>,
    shutdown: ShutdownSignals,
) {
    // Fails if the client has already disconnected.
    let Ok(stream) = accepted.into_async() else { return };
    if configure_socket(&stream).is_err() {
        return;
    }
    let address = stream.remote_address();
    let callers = handler.callers().filter(|_| settings.serves_clients());
    let enter =
        |remote: &RemoteInfo| Some(ClientConnection::open(callers?, remote, control.clone()));
    // Register now, so that a connection that sends nothing still counts for its address.
    let mut client_connection = enter(&RemoteInfo { address, ..RemoteInfo::default() });
    let opening = open(stream, settings.tls.as_deref(), settings.allows_plaintext);
    let opened =
        with_handshake_timeout(limits::HANDSHAKE_TIMEOUT, address, opening, &shutdown.draining)
            .await;
    let Some(OpenedConnection { stream, remote, http2, replay }) = opened else { return };
    if remote.common_name.is_some() {
        drop(client_connection);
        client_connection = enter(&remote);
    }
    if client_connection.as_deref().is_some_and(ClientConnection::should_reject) {
        return;
    }
    if http2 {
        http2::serve(stream, replay, handler, settings, remote, client_connection, shutdown).await;
    } else if settings.http != HttpEndpoints::Nothing {
        let socket = Socket::new(stream);
        http1::serve(socket, replay, handler, settings, remote, client_connection, shutdown).await;
    } else {
        report_disconnected(address, "it does not use HTTP/2, and this port serves only gRPC");
    }
}

/// A connection whose protocol is known.
struct OpenedConnection {
    stream: Stream,
    remote: RemoteInfo,
    http2: bool,
    /// The bytes consumed by protocol detection, to be replayed to the protocol's handler.
    replay: Bytes,
}

/// Awaits `opening`. Returns `None`, closing the connection, if it fails, exceeds `limit`, or the
/// server stops. One timeout covers all steps, because a client could otherwise stall in each of
/// them.
async fn with_handshake_timeout(
    limit: Duration,
    remote: Option<SocketAddr>,
    opening: impl Future<Output = Option<OpenedConnection>>,
    stopping: &CancellationToken,
) -> Option<OpenedConnection> {
    // Keep the `select!` branch pattern irrefutable: a result that did not match would disable the
    // branch instead of returning.
    tokio::select! {
        opened = timeout(limit, opening) => opened.unwrap_or_else(|_| {
            report_disconnected(remote, "it sent no handshake or request in time");
            None
        }),
        () = stopping.cancelled() => None,
    }
}

/// The first byte of a TLS connection: the type of a handshake record.
const TLS_HANDSHAKE: u8 = 22;

/// Performs the TLS handshake, if required, and determines whether the client speaks HTTP/2. If
/// `plain` is set, a client may also connect without TLS.
async fn open(
    stream: PlainStream,
    mut tls: Option<&Acceptor>,
    plain: bool,
) -> Option<OpenedConnection> {
    if plain && tls.is_some() && stream.first_byte().await.ok()? != TLS_HANDSHAKE {
        tls = None;
    }
    let address = stream.remote_address();
    let (mut stream, mut remote) = match tls {
        None => (Stream::Plain(stream), RemoteInfo::default()),
        Some(acceptor) => match acceptor.accept(stream).await {
            Ok(accepted) => accepted,
            Err(error) => {
                log_handshake_failure("rejected connection on client endpoint", address, &error);
                return None;
            }
        },
    };
    remote.address = address;
    let (http2, replay) = is_http2(&mut stream).await.ok()?;
    Some(OpenedConnection { stream, remote, http2, replay })
}

/// Logs why the server closed a client's connection.
fn report_disconnected(remote: Option<SocketAddr>, reason: &str) {
    let remote = remote.map(|address| address.to_string()).unwrap_or_default();
    tracing::warn!(remote_addr = remote, reason, "disconnected a client");
}

/// Disables Nagle's algorithm (which adds up to 40 ms), limits the unsent data in the kernel, and
/// enables TCP keepalive to detect dead clients.
fn configure_socket(stream: &PlainStream) -> std_io::Result<()> {
    let Some(stream) = stream.tcp() else { return Ok(()) };
    stream.set_nodelay(true)?;
    // Errors are ignored: the option is only an optimisation, and sandboxes that emulate Linux may
    // not support it.
    #[cfg(target_os = "linux")]
    let _ = SockRef::from(stream).set_tcp_notsent_lowat(limits::MAX_UNSENT_BYTES);
    let keepalive = TcpKeepalive::new()
        .with_time(limits::KEEPALIVE_IDLE)
        .with_interval(limits::KEEPALIVE_INTERVAL);
    SockRef::from(stream).set_tcp_keepalive(&keepalive)
}

/// Reads until it is certain whether the client speaks HTTP/2; also returns the bytes read.
async fn is_http2(stream: &mut Stream) -> std_io::Result<(bool, Bytes)> {
    let mut first = BytesMut::with_capacity(4096);
    loop {
        if stream.read_buf(&mut first).await? == 0 {
            return Err(std_io::ErrorKind::UnexpectedEof.into());
        }
        let common = first.len().min(PREFACE.len());
        if first[..common] != PREFACE[..common] {
            return Ok((false, first.freeze()));
        }
        if common == PREFACE.len() {
            return Ok((true, first.freeze()));
        }
    }
}

#[cfg(test)]
mod tests;
