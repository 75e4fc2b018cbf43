//! The outgoing connection to one peer: dials the peer and sends requests to it.

use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use coracle_core::api::coraclepb::{Hello, PeerRequest};
use coracle_core::node::OTHER_CLUSTER_REMEDY;
use coracle_core::platform::{PeerMismatch, TransportError};
use coracle_core::sync::Mutex;
use coracle_net::dial::ResolvedAddress;
use coracle_net::socket::Stream;
use coracle_net::tls::{self, Connector};
use coracle_net::urls::Url;
use futures_util::FutureExt;
use futures_util::StreamExt;
use futures_util::future::select;
use futures_util::stream::FuturesUnordered;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::calls::{CallResult, InFlightCalls, OutgoingRequest, send_response};
use super::exit_detection::{PeerExitCallback, is_port_closed};
use super::frame::{self, FrameKind, FrameReader, MAX_FRAME_BYTES, MAX_HELLO_BYTES};
use super::peer_auth::{Handshake, PeerAuth};
use super::status::ConnectionEnds;
use super::traffic::PeerTraffic;
use super::{
    HANDSHAKE_TIMEOUT, HELLO_TIMEOUT, HandshakeThread, MAX_IN_FLIGHT, ReverseChannels, check_hello,
    configure_socket, http_endpoints, is_other_cluster,
};
use crate::system::socket::{Socket, run_flushing};

/// The initial backoff after a failed dial, during which requests fail immediately. It doubles with
/// each failure.
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
/// The maximum backoff. A wiped member listens for its former peers for `--former-peers-wait`,
/// which must be longer than this.
const MAX_BACKOFF: Duration = Duration::from_millis(150);

/// Delay before a second connection attempt starts in parallel with the first. A listener that is
/// just closing can drop the first packet, which TCP would retransmit only after a second.
const SECOND_ATTEMPT_DELAY: Duration = Duration::from_millis(50);

/// The ID of the next request. IDs are unique in the process, because the requests of several
/// [`Peer`]s can share the connection that the peer has opened.
static NEXT_ID: AtomicU64 = AtomicU64::new(0);

/// A handle to the task that owns the connection. The task exits when the last handle is dropped.
#[derive(Clone)]
pub(super) struct Peer {
    queue: mpsc::Sender<OutgoingRequest>,
    urls: SharedUrls,
}

/// The peer's URLs, which are used for the next connection.
type SharedUrls = Arc<Mutex<Vec<String>>>;

impl Peer {
    /// Starts the task, which dials at the first request.
    pub(super) fn start(runtime: &Handle, dialler: Dialler, traffic: Arc<PeerTraffic>) -> Peer {
        let (queue, requests) = mpsc::channel(MAX_IN_FLIGHT);
        let urls = dialler.urls.clone();
        runtime.spawn(run(requests, dialler, traffic).boxed());
        Peer { queue, urls }
    }

    /// Sets the peer's URLs for later connections. The current connection stays open.
    pub(super) fn set_urls(&self, urls: Vec<String>) {
        *self.urls.lock() = urls;
    }

    pub(super) async fn call(&self, request: &PeerRequest) -> CallResult {
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        let Some(frame) = frame::encode(id, FrameKind::Request, request) else {
            return Err(TransportError::Unreachable("the request is too large".to_owned()));
        };
        let (result_tx, result) = oneshot::channel();
        if self.queue.try_send(OutgoingRequest { id, frame, result_tx }).is_err() {
            let text = "too many requests are in flight".to_owned();
            return Err(TransportError::Unreachable(text));
        }
        let ended = || TransportError::Broken("the connection was abandoned".to_owned());
        result.await.unwrap_or_else(|_| Err(ended()))
    }
}

/// The connection task. Dials when there is a request, and when the last connection with the peer
/// has closed.
async fn run(
    mut requests: mpsc::Receiver<OutgoingRequest>,
    dialler: Dialler,
    traffic: Arc<PeerTraffic>,
) {
    let mut backoff = INITIAL_BACKOFF;
    let ends =
        ConnectionEnds { local: dialler.hello.from, peer: dialler.hello.to, is_inbound: false };
    // While this process is joining, it queries members that are not its peers yet.
    let is_peer = ends.local != 0 && ends.peer != 0;
    let (mut has_failed, mut has_closed) = (false, false);
    // Each peer has a bulk and a non-bulk connection task. Only the non-bulk task checks whether
    // the peer's process has exited.
    let checks_exit = is_peer && !dialler.is_bulk;
    let mut next_check = Instant::now();
    loop {
        let mut first = None;
        if !std::mem::take(&mut has_closed) {
            tokio::select! {
                request = requests.recv() => match request {
                    Some(request) => first = Some(request),
                    None => return,
                },
                () = traffic.open_connections.all_closed(), if checks_exit => {
                    // Without a delay, a peer that closes every connection would be redialled in a
                    // loop.
                    sleep_until(next_check).await;
                    next_check = Instant::now() + INITIAL_BACKOFF;
                }
            }
        }
        let mut attempt = pin!(dialler.dial());
        let dialled = loop {
            // Try the reverse channel: dialling can take seconds, and will probably fail again.
            if has_failed {
                first = first.and_then(|request| dialler.reverse_channels.send(ends.peer, request));
            }
            tokio::select! {
                dialled = &mut attempt => break dialled,
                request = requests.recv(), if first.is_none() => match request {
                    Some(request) => first = Some(request),
                    None => return,
                },
            }
        };
        has_failed = dialled.is_err();
        let DialFailure { error, is_port_closed } = match dialled {
            Ok((socket, reader, theirs)) => {
                backoff = INITIAL_BACKOFF;
                let _open = traffic.open_connections.open();
                if is_peer {
                    traffic.status.record_established(ends, &theirs.release);
                }
                let conversation =
                    dialler.exchange_frames(socket, reader, first, &mut requests, &traffic);
                run_until_disconnected(conversation, &traffic, ends, is_peer).await;
                continue;
            }
            Err(failure) => failure,
        };
        traffic.status.record_unreachable(ends.peer, &error);
        if checks_exit && is_port_closed && !traffic.open_connections.is_connected() {
            dialler.on_peer_exit.get().inspect(|callback| callback(ends.peer));
        }
        first.into_iter().for_each(|request| dialler.send_reverse_or_fail(request, &error));
        tokio::select! {
            () = dialler.fail_during_backoff(backoff, &mut requests, &error) => {}
            () = traffic.open_connections.all_closed(), if checks_exit => has_closed = true,
        }
        backoff = (backoff * 2).min(MAX_BACKOFF);
    }
}

/// Drives the connection future `conversation` until it ends or a disconnect is requested, and
/// records its error, if any.
async fn run_until_disconnected(
    conversation: impl Future<Output = io::Result<()>>,
    traffic: &PeerTraffic,
    ends: ConnectionEnds,
    is_peer: bool,
) {
    let ended = tokio::select! {
        ended = conversation => ended,
        () = traffic.disconnect_signal.notified() => Ok(()),
    };
    if let Err(error) = ended {
        traffic.record_disconnect(&error);
        if is_peer {
            traffic.status.record_lost(ends, &error);
        }
    }
}

/// Why dialling a peer failed.
struct DialFailure {
    error: TransportError,
    /// Whether no process is listening at the peer's address; see [`is_port_closed`].
    is_port_closed: bool,
}

impl From<TransportError> for DialFailure {
    fn from(error: TransportError) -> DialFailure {
        DialFailure { error, is_port_closed: false }
    }
}

/// The settings for reaching a peer.
pub(super) struct Dialler {
    pub(super) urls: SharedUrls,
    pub(super) hello: Hello,
    pub(super) handshakes: HandshakeThread,
    pub(super) tls: Arc<Connector>,
    /// The local address to dial from, if one is configured.
    pub(super) local_address: Option<IpAddr>,
    pub(super) timeout: Duration,
    pub(super) reverse_channels: ReverseChannels,
    pub(super) auth: PeerAuth,
    pub(super) is_bulk: bool,
    pub(super) on_peer_exit: PeerExitCallback,
}

impl Dialler {
    /// Tries the URLs in order; returns the last one's error.
    async fn dial(&self) -> Result<(Socket, FrameReader, Hello), DialFailure> {
        let mut error = TransportError::Unreachable("the peer has no URL".to_owned());
        let urls = self.urls.lock().clone();
        let mut is_port_closed = !urls.is_empty();
        for url in &urls {
            match self.dial_url(url).await {
                Ok(connection) => return Ok(connection),
                Err(failure) => {
                    (error, is_port_closed) =
                        (failure.error, is_port_closed && failure.is_port_closed)
                }
            }
        }
        Err(DialFailure { error, is_port_closed })
    }

    async fn dial_url(&self, url: &str) -> Result<(Socket, FrameReader, Hello), DialFailure> {
        let failure = |cause| DialFailure {
            error: unreachable_error(url, &cause),
            is_port_closed: is_port_closed(&cause),
        };
        let stream = self.connect(url).await.map_err(failure)?;
        // With TLS, allow more time: the peer first resolves the DNS names in this member's
        // certificate.
        let limit =
            if matches!(stream, Stream::Secure(_)) { HANDSHAKE_TIMEOUT } else { HELLO_TIMEOUT };
        let socket = Socket::new(stream);
        let ours = self.auth.challenge(self.hello.clone());
        let greeting = run_flushing(&socket, exchange_hellos(&socket, url, &ours));
        // A timeout here may be caused by an HTTP proxy that waits for a newline, which a Hello
        // does not contain.
        let said = timeout(limit, greeting).await.map_err(|_| {
            TransportError::NoGreeting(format!(
                "{url}: i/o timeout after connecting: the member hangs, or a proxy waits for a \
                 request"
            ))
        })?;
        let (mut reader, theirs) = said.map_err(failure)??;
        let handshake =
            Handshake { socket: &socket, reader: &mut reader, ours: &ours, theirs: &theirs };
        let authenticated = run_flushing(&socket, self.auth.authenticate(handshake));
        let authenticated =
            timeout(HANDSHAKE_TIMEOUT, authenticated).await.map_err(io::Error::from);
        authenticated.flatten().flatten().map_err(|error| match error.kind() {
            io::ErrorKind::PermissionDenied => {
                TransportError::Refused(PeerMismatch::Other(error.to_string()))
            }
            _ => unreachable_error(url, &error),
        })?;
        Ok((socket, reader, theirs))
    }

    /// Fails requests immediately during the backoff instead of queueing them, because the callers
    /// retry votes and entries anyway.
    async fn fail_during_backoff(
        &self,
        backoff: Duration,
        requests: &mut mpsc::Receiver<OutgoingRequest>,
        error: &TransportError,
    ) {
        let until = Instant::now() + backoff;
        while let Ok(Some(request)) = timeout_at(until, requests.recv()).await {
            self.send_reverse_or_fail(request, error);
        }
    }

    fn send_reverse_or_fail(&self, request: OutgoingRequest, error: &TransportError) {
        if let Some(request) = self.reverse_channels.send(self.hello.to, request) {
            _ = request.result_tx.send(Err(error.clone()));
        }
    }

    async fn connect(&self, url: &str) -> io::Result<Stream> {
        let url = Url::parse(url).map_err(|error| frame::invalid_data_error(error.to_string()))?;
        let resolved = ResolvedAddress::resolve(&url.address).await?;
        let connect = || resolved.connect(self.local_address);
        let again = async {
            sleep(SECOND_ATTEMPT_DELAY).await;
            connect().await
        };
        let stream =
            timeout(self.timeout, select(pin!(connect()), pin!(again))).await?.factor_first().0?;
        configure_socket(&stream)?;
        if !url.secure {
            return Ok(Stream::Plain(stream));
        }
        let tls = self.tls.clone();
        let handshake = async move { tls.connect(stream, url.host()).await };
        self.handshakes.run(self.timeout.max(HELLO_TIMEOUT), handshake).await
    }

    /// Sends requests and delivers responses until the connection breaks or all handles are
    /// dropped. Also serves the requests of a peer that cannot dial this member.
    async fn exchange_frames(
        &self,
        socket: Socket,
        mut reader: FrameReader,
        first: Option<OutgoingRequest>,
        requests: &mut mpsc::Receiver<OutgoingRequest>,
        traffic: &PeerTraffic,
    ) -> io::Result<()> {
        let (mut calls, mut pending_responses) =
            (InFlightCalls::default(), FuturesUnordered::new());
        let mut io = socket.io(Bytes::new());
        let conversation = async {
            first.into_iter().for_each(|request| calls.send(&socket, traffic, request));
            loop {
                // Keep reading even while the peer is not reading, or two members could deadlock.
                // There is thus no backpressure: the peer's requests beyond `MAX_IN_FLIGHT` are
                // dropped, and time out.
                tokio::select! {
                    frame = reader.next(&mut io, MAX_FRAME_BYTES) => {
                        let frame = frame?;
                        traffic.record_received(frame.payload.len());
                        if frame.kind != FrameKind::Request {
                            calls.complete(frame.id, frame::decode(frame.payload)?);
                        } else if !self.hello.answers_requests {
                            let text = "an unexpected request".to_owned();
                            return Err(frame::invalid_data_error(text));
                        } else if pending_responses.len() < MAX_IN_FLIGHT {
                            let request = frame::decode(frame.payload)?;
                            let response = self.reverse_channels.handle(self.hello.to, request);
                            let response = response.ok_or(io::ErrorKind::ConnectionAborted)?;
                            pending_responses.push(async move { (frame.id, response.await) });
                        }
                    }
                    Some((id, response)) = pending_responses.next(), if socket.has_capacity() => {
                        send_response(&socket, traffic, id, &response)?;
                    }
                    request = requests.recv(), if socket.has_capacity() => match request {
                        Some(request) => calls.send(&socket, traffic, request),
                        None => return Ok(()),
                    },
                    room = socket.wait_for_capacity(), if !socket.has_capacity() => room?,
                }
            }
        };
        let ended = run_flushing(&socket, conversation).await.flatten();
        ended.inspect_err(|error| calls.fail_all(error))
    }
}

/// The error for an unreachable URL. Common connection errors use Go's wording, because tools
/// search logs for it.
fn unreachable_error(url: &str, cause: &io::Error) -> TransportError {
    let text = match cause.kind() {
        io::ErrorKind::ConnectionRefused => "connect: connection refused",
        io::ErrorKind::HostUnreachable => "connect: no route to host",
        io::ErrorKind::NetworkUnreachable => "connect: network is unreachable",
        io::ErrorKind::TimedOut => "i/o timeout",
        _ => return TransportError::Unreachable(format!("{url}: {}", tls::go_error_text(cause))),
    };
    let address = url.split_once("://").map_or(url, |(_, address)| address);
    TransportError::Unreachable(format!("dial tcp {address}: {text}"))
}

/// Exchanges Hellos, and checks whether the peer accepts ours.
async fn exchange_hellos(
    socket: &Socket,
    url: &str,
    hello: &Hello,
) -> Result<(FrameReader, Hello), DialFailure> {
    let mut reader = FrameReader::default();
    socket.push(&frame::encode(0, FrameKind::Hello, hello).unwrap_or_default());
    let response = async {
        let response = reader.next(&mut socket.io(Bytes::new()), MAX_HELLO_BYTES).await?;
        if response.kind != FrameKind::Hello {
            return Err(frame::invalid_data_error("no Hello".to_owned()));
        }
        frame::decode::<Hello>(response.payload)
    };
    // A peer that closes the connection without a Hello may be shutting down, so the error is
    // retryable.
    let theirs = response.await.map_err(|error| DialFailure {
        is_port_closed: reader.buffered().is_empty() && is_port_closed(&error),
        error: match reader.buffered() {
            [] => TransportError::Unreachable(tls::go_error_text(&error)),
            seen if http_endpoints::is_http(seen) => TransportError::NoGreeting(format!(
                "{url} responds with HTTP, so it is a proxy or etcd"
            )),
            _ => {
                TransportError::NoGreeting(format!("{url} does not respond like a Coracle member"))
            }
        },
    })?;
    if is_other_cluster(&theirs, hello) {
        tracing::warn!(
            remote_peer_id = format!("{:x}", theirs.from),
            remote_peer_cluster_id = format!("{:x}", theirs.cluster_id),
            local_member_id = format!("{:x}", hello.from),
            local_member_cluster_id = format!("{:x}", hello.cluster_id),
            error = "cluster ID mismatch",
            remedy = OTHER_CLUSTER_REMEDY,
            "request sent was ignored by remote peer due to cluster ID mismatch"
        );
    }
    check_hello(&theirs, hello).map_err(TransportError::Refused)?;
    if hello.to != 0 && theirs.from != hello.to {
        let text = format!("member {:x} responded instead of member {:x}", theirs.from, hello.to);
        return Err(TransportError::Refused(PeerMismatch::Other(text)).into());
    }
    Ok((reader, theirs))
}
