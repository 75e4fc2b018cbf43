//! The dialling side: sends requests to one peer.

use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use coracle_core::api::coraclepb::{Hello, PeerRequest};
use coracle_core::node::OTHER_CLUSTER_REMEDY;
use coracle_core::platform::{Mismatch, TransportError};
use coracle_core::sync::Mutex;
use coracle_net::dial::Resolved;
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

use super::calls::{Answer, Calls, Outgoing, reply};
use super::frame::{self, FrameReader, Kind, MAX_FRAME, MAX_HELLO};
use super::presence::{OnEnded, is_refusal};
use super::status::Ends;
use super::traffic::PeerTraffic;
use super::{
    HANDSHAKE_TIMEOUT, HELLO_TIMEOUT, Handshakes, MAX_IN_FLIGHT, Reverse, check_hello, is_foreign,
    page, prepare, release_of,
};
use crate::system::socket::{Socket, flushing};

/// After a failed attempt, requests fail at once for this long, which doubles each time.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
/// A wiped member listens for its former peers for `--former-peers-wait`, which must be longer.
const LONGEST_PAUSE: Duration = Duration::from_millis(150);

/// When a second attempt to connect begins beside the first one. A listener that is just closing
/// can drop the first packet, which TCP would repeat only after a second.
const SECOND_ATTEMPT: Duration = Duration::from_millis(50);

/// The ID of the next request. IDs are unique in the process, because the requests of several
/// [`Peer`]s can share the connection that the peer has opened.
static NEXT_ID: AtomicU64 = AtomicU64::new(0);

/// A handle to the task that owns the connection. The task ends with the last handle.
#[derive(Clone)]
pub(super) struct Peer {
    queue: mpsc::Sender<Outgoing>,
    urls: Urls,
}

/// The URLs for the next connection.
type Urls = Arc<Mutex<Vec<String>>>;

impl Peer {
    /// Starts the task, which dials at the first request.
    pub(super) fn start(runtime: &Handle, dialler: Dialler, traffic: Arc<PeerTraffic>) -> Peer {
        let (queue, requests) = mpsc::channel(MAX_IN_FLIGHT);
        let urls = dialler.urls.clone();
        runtime.spawn(run(requests, dialler, traffic).boxed());
        Peer { queue, urls }
    }

    /// Sets the peer's URLs for later connections. The current one stays.
    pub(super) fn is_at(&self, urls: Vec<String>) {
        let mut known = self.urls.lock();
        if *known != urls {
            *known = urls;
        }
    }

    pub(super) async fn call(&self, request: &PeerRequest) -> Answer {
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        let Some(frame) = frame::encode(id, Kind::Request, request) else {
            return Err(TransportError::Unreachable("the request is too large".to_owned()));
        };
        let (answer, result) = oneshot::channel();
        if self.queue.try_send(Outgoing { id, frame, answer }).is_err() {
            let text = "too many requests are in flight".to_owned();
            return Err(TransportError::Unreachable(text));
        }
        let ended = || TransportError::Broken("the connection was abandoned".to_owned());
        result.await.unwrap_or_else(|_| Err(ended()))
    }
}

/// Dials when there is a request, and when the last connection with the peer has closed.
async fn run(mut requests: mpsc::Receiver<Outgoing>, dialler: Dialler, traffic: Arc<PeerTraffic>) {
    let mut pause = FIRST_PAUSE;
    let ends = Ends { local: dialler.hello.from, peer: dialler.hello.to, accepted: false };
    // While this process joins, it asks members that are not its peers yet.
    let is_peer = ends.local != 0 && ends.peer != 0;
    let (mut has_failed, mut has_closed) = (false, false);
    // One of the peer's two tasks checks whether its process has ended.
    let mut checks = is_peer && !dialler.is_bulk;
    let mut next_check = Instant::now();
    loop {
        let mut first = None;
        if !std::mem::take(&mut has_closed) {
            tokio::select! {
                request = requests.recv() => match request {
                    Some(request) => first = Some(request),
                    None => return,
                },
                () = traffic.presence.all_closed(), if checks => {
                    // Without a pause, a peer that closes each connection would be dialled
                    // endlessly.
                    sleep_until(next_check).await;
                    next_check = Instant::now() + FIRST_PAUSE;
                }
            }
        }
        let mut attempt = pin!(dialler.dial());
        let dialled = loop {
            // An attempt can take seconds, and will probably fail like the last one.
            if has_failed {
                first = first.and_then(|request| dialler.reverse.send(ends.peer, request));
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
        let Failure { error, is_refusal } = match dialled {
            Ok((socket, reader, theirs)) => {
                pause = FIRST_PAUSE;
                // The first release reads by a lease without asking for promises.
                checks = is_peer && !dialler.is_bulk && !theirs.release.is_empty();
                let _open = traffic.presence.open();
                if is_peer {
                    traffic.status.established(ends, release_of(&theirs));
                }
                let conversation = dialler.converse(socket, reader, first, &mut requests, &traffic);
                let ended = tokio::select! {
                    ended = conversation => ended,
                    () = traffic.hangs_up.notified() => Ok(()),
                };
                if let Err(error) = ended {
                    traffic.ended(&error);
                    if is_peer {
                        traffic.status.lost(ends, &error);
                    }
                }
                continue;
            }
            Err(failure) => failure,
        };
        traffic.status.unreachable(ends.peer, &error);
        if checks && is_refusal && !traffic.presence.is_connected() {
            dialler.on_ended.get().inspect(|tell| tell(ends.peer));
        }
        first.into_iter().for_each(|request| dialler.divert_or_fail(request, &error));
        tokio::select! {
            () = dialler.fail_for(pause, &mut requests, &error) => {}
            () = traffic.presence.all_closed(), if checks => has_closed = true,
        }
        pause = (pause * 2).min(LONGEST_PAUSE);
    }
}

/// Why there is no connection.
struct Failure {
    error: TransportError,
    /// See [`is_refusal`].
    is_refusal: bool,
}

impl From<TransportError> for Failure {
    fn from(error: TransportError) -> Failure {
        Failure { error, is_refusal: false }
    }
}

/// The settings for reaching a peer.
pub(super) struct Dialler {
    pub(super) urls: Urls,
    pub(super) hello: Hello,
    pub(super) handshakes: Handshakes,
    pub(super) tls: Arc<Connector>,
    /// The local address to dial from, if it matters.
    pub(super) local: Option<IpAddr>,
    pub(super) timeout: Duration,
    pub(super) reverse: Reverse,
    pub(super) is_bulk: bool,
    pub(super) on_ended: OnEnded,
}

impl Dialler {
    /// Tries the URLs in order; returns the last one's error.
    async fn dial(&self) -> Result<(Socket, FrameReader, Hello), Failure> {
        let mut error = TransportError::Unreachable("the peer has no URL".to_owned());
        let urls = self.urls.lock().clone();
        let mut is_refusal = !urls.is_empty();
        for url in &urls {
            match self.dial_url(url).await {
                Ok(connection) => return Ok(connection),
                Err(failure) => {
                    (error, is_refusal) = (failure.error, is_refusal && failure.is_refusal)
                }
            }
        }
        Err(Failure { error, is_refusal })
    }

    async fn dial_url(&self, url: &str) -> Result<(Socket, FrameReader, Hello), Failure> {
        let failure =
            |cause| Failure { error: unreachable(url, &cause), is_refusal: is_refusal(&cause) };
        let stream = self.connect(url).await.map_err(failure)?;
        // With TLS, the peer first looks up the names in this member's certificate.
        let limit =
            if matches!(stream, Stream::Secure(_)) { HANDSHAKE_TIMEOUT } else { HELLO_TIMEOUT };
        let socket = Socket::new(stream);
        let greeting = flushing(&socket, greet(&socket, url, &self.hello));
        // Some proxies wait for the end of a line, which a Hello does not have.
        let said = timeout(limit, greeting).await.map_err(|_| {
            TransportError::NoGreeting(format!(
                "{url}: i/o timeout after connecting: the member hangs, or a proxy waits for a \
                 request"
            ))
        })?;
        let (reader, theirs) = said.map_err(failure)??;
        Ok((socket, reader, theirs))
    }

    /// Fails requests at once instead of queueing them: the callers repeat votes and entries
    /// anyway.
    async fn fail_for(
        &self,
        pause: Duration,
        requests: &mut mpsc::Receiver<Outgoing>,
        error: &TransportError,
    ) {
        let until = Instant::now() + pause;
        while let Ok(Some(request)) = timeout_at(until, requests.recv()).await {
            self.divert_or_fail(request, error);
        }
    }

    fn divert_or_fail(&self, request: Outgoing, error: &TransportError) {
        if let Some(request) = self.reverse.send(self.hello.to, request) {
            _ = request.answer.send(Err(error.clone()));
        }
    }

    async fn connect(&self, url: &str) -> io::Result<Stream> {
        let url = Url::parse(url).map_err(|error| frame::invalid(error.to_string()))?;
        let resolved = Resolved::of(&url.address).await?;
        let connect = || resolved.connect(self.local);
        let again = async {
            sleep(SECOND_ATTEMPT).await;
            connect().await
        };
        let stream =
            timeout(self.timeout, select(pin!(connect()), pin!(again))).await?.factor_first().0?;
        prepare(&stream)?;
        if !url.secure {
            return Ok(Stream::Plain(stream));
        }
        let tls = self.tls.clone();
        let handshake = async move { tls.connect(stream, url.host()).await };
        self.handshakes.run(self.timeout.max(HELLO_TIMEOUT), handshake).await
    }

    /// Sends requests and passes answers on, until the connection breaks or all handles are
    /// dropped. Also answers the requests of a peer that cannot dial this member.
    async fn converse(
        &self,
        socket: Socket,
        mut reader: FrameReader,
        first: Option<Outgoing>,
        requests: &mut mpsc::Receiver<Outgoing>,
        traffic: &PeerTraffic,
    ) -> io::Result<()> {
        let (mut calls, mut answers) = (Calls::default(), FuturesUnordered::new());
        let mut io = socket.io(Bytes::new());
        let conversation = async {
            first.into_iter().for_each(|request| calls.send(&socket, traffic, request));
            loop {
                // Always reads, even while the peer does not: otherwise two members could wait for
                // each other. So the peer's requests beyond the limit are dropped, and time out.
                tokio::select! {
                    frame = reader.next(&mut io, MAX_FRAME) => {
                        let frame = frame?;
                        traffic.received(frame.payload.len());
                        if frame.kind != Kind::Request {
                            calls.answer(frame.id, frame::decode(frame.payload)?);
                        } else if !self.hello.answers_requests {
                            return Err(frame::invalid("an unexpected request".to_owned()));
                        } else if answers.len() < MAX_IN_FLIGHT {
                            let request = frame::decode(frame.payload)?;
                            let answer = self.reverse.answer(self.hello.to, request);
                            let answer = answer.ok_or(io::ErrorKind::ConnectionAborted)?;
                            answers.push(async move { (frame.id, answer.await) });
                        }
                    }
                    Some((id, answer)) = answers.next(), if socket.has_room() => {
                        reply(&socket, traffic, id, &answer)?;
                    }
                    request = requests.recv(), if socket.has_room() => match request {
                        Some(request) => calls.send(&socket, traffic, request),
                        None => return Ok(()),
                    },
                    room = socket.room(), if !socket.has_room() => room?,
                }
            }
        };
        let ended = flushing(&socket, conversation).await.and_then(|ended| ended);
        ended.inspect_err(|error| calls.fail(error))
    }
}

/// The error for a URL that does not answer. If nothing listens there it has Go's text, because
/// tools search logs for it.
fn unreachable(url: &str, cause: &io::Error) -> TransportError {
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
async fn greet(socket: &Socket, url: &str, hello: &Hello) -> Result<(FrameReader, Hello), Failure> {
    let mut reader = FrameReader::default();
    socket.push(&frame::encode(0, Kind::Hello, hello).unwrap_or_default());
    let answer = async {
        let answer = reader.next(&mut socket.io(Bytes::new()), MAX_HELLO).await?;
        if answer.kind != Kind::Hello {
            return Err(frame::invalid("no Hello".to_owned()));
        }
        frame::decode::<Hello>(answer.payload)
    };
    // A peer that closes without a Hello may be stopping, so this may be tried again.
    let theirs = answer.await.map_err(|error| Failure {
        is_refusal: reader.rest().is_empty() && is_refusal(&error),
        error: match reader.rest() {
            [] => TransportError::Unreachable(tls::go_error_text(&error)),
            seen if page::is_http(seen) => TransportError::NoGreeting(format!(
                "{url} responds with HTTP, so it is a proxy or etcd"
            )),
            _ => {
                TransportError::NoGreeting(format!("{url} does not respond like a Coracle member"))
            }
        },
    })?;
    if is_foreign(&theirs, hello) {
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
        return Err(TransportError::Refused(Mismatch::Other(text)).into());
    }
    Ok((reader, theirs))
}
