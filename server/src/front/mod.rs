//! The front: accepts connections and passes their calls to a [`Handler`].
//!
//! ```text
//! listener ──accept──► front thread 0, 1, … (round robin), each with its own runtime
//!                        └─ a task per connection: first bytes ► HTTP/2 or HTTP/1 (hyper)
//!                             └─ gRPC ► Handler::grpc      anything else ► Handler::http
//! ```
//!
//! There is one current-thread runtime per core, and a connection stays on its thread: the calls of
//! one connection share its state, and moving them between threads doubles the CPU of a call. Both
//! protocols are served on the same port; the first bytes show which one it is (W-01).
//!
//! Invariant: nothing that a client sends can end an accept loop or a thread.

pub(crate) mod audited;
pub(crate) mod body;
pub(crate) mod call;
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
mod pieces;
mod places;
mod rounds;
pub(crate) mod slow;
mod stream;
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
use coracle_net::socket::{Accepted, Listener, PlainStream, Remote, Stream};
use coracle_net::tls::Acceptor;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use self::body::{Answer, RequestBody};
use self::call::{Call, Status};
pub(crate) use self::credentials::credentials;
pub(crate) use self::http2::unknown_method;
use self::places::{Entrance, Placed};
use crate::callers::{Callers, Link};
use crate::config::settings::KeepaliveConfig;
use crate::scheduling::{Control, turns};
use crate::system::socket::{Socket, report_rejected};

/// Answers the calls.
pub(crate) trait Handler: Send + Sync + 'static {
    /// Returns the work of a gRPC call, or the call itself with the reason why it has no handler.
    #[allow(clippy::result_large_err)] // The call is handed back once, not propagated.
    fn grpc(
        self: &Arc<Self>,
        path: &str,
        call: Call,
    ) -> Result<BoxFuture<'static, ()>, (Call, Status)>;

    /// Answers a plain HTTP request from a listener with `settings`.
    fn http(
        self: &Arc<Self>,
        settings: Settings,
        request: http::Request<RequestBody>,
    ) -> impl Future<Output = Answer> + Send;

    /// The table in which clients' connections are entered, if there is one.
    fn callers(&self) -> Option<&Arc<Callers>> {
        None
    }
}

/// The settings for the connections of one listener.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// Performs TLS handshakes.
    pub(crate) tls: Option<Arc<Acceptor>>,
    /// Whether connections without TLS are accepted.
    pub(crate) plain: bool,
    /// Whether gRPC is served.
    pub(crate) grpc: bool,
    /// Which plain HTTP pages are served.
    pub(crate) http: Plain,
    /// Largest message of a client, in bytes.
    pub(crate) max_message_bytes: usize,
    pub(crate) max_concurrent_streams: u32,
    pub(crate) keepalive: KeepaliveConfig,
}

impl Settings {
    fn serves_clients(&self) -> bool {
        matches!(self.http, Plain::Client | Plain::Nothing)
    }
}

/// The plain HTTP pages of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Plain {
    /// All of it: JSON, health, version, metrics.
    Client,
    /// Health and metrics (`--listen-metrics-urls`).
    Metrics,
    /// The console (`--listen-console-urls`).
    Console,
    /// None, because `--listen-client-http-urls` has its own listener.
    Nothing,
}

/// The running threads, which end after this is dropped.
pub(crate) struct Front {
    threads: Vec<JoinHandle<()>>,
    running: DropGuard,
    leaving: CancellationToken,
}

/// The two steps in which a front stops.
#[derive(Clone)]
struct Stop {
    /// The listeners close, and clients are told to make no further calls on their connections.
    leaving: CancellationToken,
    /// Calls get a last moment, and the connections close. This also cancels `leaving`.
    ending: CancellationToken,
}

impl Front {
    /// Serves `listeners` on `threads` threads.
    pub(crate) fn start<H: Handler>(
        listeners: Vec<(Listener, Settings)>,
        threads: usize,
        handler: &Arc<H>,
    ) -> std_io::Result<Front> {
        let ending = CancellationToken::new();
        let (running, leaving) = (ending.clone().drop_guard(), ending.child_token());
        let stop = Stop { leaving: leaving.clone(), ending };
        let mut queues = Vec::new();
        let mut front = Front { threads: Vec::new(), running, leaving };
        let mut workers = Vec::new();
        for _ in 0..threads.max(1) {
            let (queue, accepted) = mpsc::channel(limits::ACCEPTED_QUEUE);
            queues.push(queue);
            workers.push(accepted);
        }
        // The first thread also accepts connections, which is rare and cheap.
        let mut listeners = Some(listeners);
        for (index, accepted) in workers.into_iter().enumerate() {
            let accepting = listeners.take().unwrap_or_default();
            let runtime = turns::runtime()?;
            let (handler, stop, queues) = (handler.clone(), stop.clone(), queues.clone());
            let run = move || {
                turns::block_on(&runtime, async move {
                    for (listener, settings) in accepting {
                        let accept =
                            accept(listener, settings, queues.clone(), stop.leaving.clone());
                        tokio::spawn(accept.boxed());
                    }
                    drop(queues);
                    serve_accepted(accepted, handler, stop).await;
                });
                // Does not wait for a disk that is still reading a certificate's file.
                runtime.shutdown_background();
            };
            let thread = thread::Builder::new().name(format!("front-{index}")).spawn(run)?;
            front.threads.push(thread);
        }
        Ok(front)
    }

    /// Cancelling this closes the listeners and sends clients away. Their running calls go on.
    pub(crate) fn leaving(&self) -> CancellationToken {
        self.leaving.clone()
    }

    /// Stops accepting, gives current calls a moment to end, and closes all connections.
    pub(crate) fn stop(self) {
        drop(self.running);
        for thread in self.threads {
            // If the thread panicked, that was logged already.
            _ = thread.join();
        }
    }
}

/// An accepted connection on its way to its thread.
type Handed = (Placed, Settings);

/// Hands accepted sockets to the threads in turn. An error of `accept` (no file descriptors left, a
/// client that is gone) does not end the loop.
async fn accept(
    listener: Listener,
    settings: Settings,
    queues: Vec<mpsc::Sender<Handed>>,
    stopping: CancellationToken,
) {
    let listener = match listener.into_async() {
        Ok(listener) => listener,
        Err(error) => return tracing::error!(%error, "cannot watch a listening socket"),
    };
    let mut entrance = Entrance::new(listener, settings.http);
    let mut next = 0;
    loop {
        let accepted = tokio::select! {
            accepted = entrance.next() => accepted,
            () = stopping.cancelled() => return,
        };
        let placed = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection; trying again");
                sleep(limits::ACCEPT_PAUSE).await;
                continue;
            }
        };
        let queue = &queues[next % queues.len()];
        next = next.wrapping_add(1);
        if queue.send((placed, settings.clone())).await.is_err() {
            return;
        }
    }
}

/// The main task of a front thread: starts a task for each connection that it is handed.
async fn serve_accepted<H: Handler>(
    mut accepted: mpsc::Receiver<Handed>,
    handler: Arc<H>,
    stop: Stop,
) {
    let connections = tokio_util::task::TaskTracker::new();
    tokio::spawn(rounds::begin_rounds().boxed());
    loop {
        let next = tokio::select! {
            next = accepted.recv() => next,
            () = stop.leaving.cancelled() => None,
        };
        let Some((Placed { stream, place }, settings)) = next else { break };
        let control = Arc::new(Control::new(place.address));
        let connection =
            connection(stream, settings, handler.clone(), control.clone(), stop.clone()).boxed();
        turns::spawn(connections.track_future(async move {
            rounds::in_rounds(&control, pin!(control.closing.run_until_cancelled(connection)))
                .await;
            drop(place);
        }));
    }
    drop(accepted);
    stop.ending.cancelled().await;
    connections.close();
    _ = timeout(limits::STOP_GRACE + Duration::from_secs(1), connections.wait()).await;
}

async fn connection<H: Handler>(
    accepted: Accepted,
    settings: Settings,
    handler: Arc<H>,
    control: Arc<Control>,
    stop: Stop,
) {
    // Fails if the client is gone already.
    let Ok(stream) = accepted.into_async() else { return };
    if prepare(&stream).is_err() {
        return;
    }
    let address = stream.remote_address();
    let callers = handler.callers().filter(|_| settings.serves_clients());
    let enter = |remote: &Remote| Some(Link::open(callers?, remote, control.clone()));
    // A connection that stays silent counts for its address.
    let mut link = enter(&Remote { address, ..Remote::default() });
    let opening = open(stream, settings.tls.as_deref(), settings.plain);
    let opened = in_time(limits::HANDSHAKE_DEADLINE, address, opening, &stop.leaving).await;
    let Some(Opened { stream, remote, http2, replay }) = opened else { return };
    if remote.common_name.is_some() {
        drop(link);
        link = enter(&remote);
    }
    if link.as_deref().is_some_and(Link::is_unwelcome) {
        return;
    }
    if http2 {
        http2::serve(stream, replay, handler, settings, remote, link, stop).await;
    } else if settings.http != Plain::Nothing {
        let socket = Socket::new(stream);
        http1::serve(socket, replay, handler, settings, remote, link, stop).await;
    } else {
        report_disconnected(address, "it does not use HTTP/2, and this port serves only gRPC");
    }
}

/// A connection whose protocol is known.
struct Opened {
    stream: Stream,
    remote: Remote,
    http2: bool,
    /// The bytes that were read to find out.
    replay: Bytes,
}

/// The result of `opening`; `None` if it fails, takes longer than `limit`, or the server stops.
/// There is one limit for all steps, because a client could otherwise be silent during each of
/// them. The connection is closed in all these cases.
async fn in_time(
    limit: Duration,
    remote: Option<SocketAddr>,
    opening: impl Future<Output = Option<Opened>>,
    stopping: &CancellationToken,
) -> Option<Opened> {
    // With a pattern in the branch, a result that does not match would only disable the branch, so
    // the pattern matches everything.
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

/// Performs the TLS handshake, if required, and determines whether the client speaks HTTP/2. With
/// `plain`, a client may also connect without TLS.
async fn open(stream: PlainStream, mut tls: Option<&Acceptor>, plain: bool) -> Option<Opened> {
    if plain && tls.is_some() && stream.first_byte().await.ok()? != TLS_HANDSHAKE {
        tls = None;
    }
    let address = stream.remote_address();
    let (mut stream, mut remote) = match tls {
        None => (Stream::Plain(stream), Remote::default()),
        Some(acceptor) => match acceptor.accept(stream).await {
            Ok(accepted) => accepted,
            Err(error) => {
                report_rejected("rejected connection on client endpoint", address, &error);
                return None;
            }
        },
    };
    remote.address = address;
    let (http2, replay) = is_http2(&mut stream).await.ok()?;
    Some(Opened { stream, remote, http2, replay })
}

/// Logs why the server ends a client's connection.
fn report_disconnected(remote: Option<SocketAddr>, reason: &str) {
    let remote = remote.map(|address| address.to_string()).unwrap_or_default();
    tracing::warn!(remote_addr = remote, reason, "disconnected a client");
}

/// Disables Nagle's delay (up to 40 ms otherwise), limits the data that waits in the kernel, and
/// lets TCP notice dead clients.
fn prepare(stream: &PlainStream) -> std_io::Result<()> {
    let Some(stream) = stream.tcp() else { return Ok(()) };
    stream.set_nodelay(true)?;
    // Fails in sandboxes that imitate Linux without this option; the connection works without it.
    #[cfg(target_os = "linux")]
    let _ = SockRef::from(stream).set_tcp_notsent_lowat(limits::UNSENT_BYTES);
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
