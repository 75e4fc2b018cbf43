//! One HTTP/2 connection, with all of its calls in one task.
//!
//! With a task per call, each call would be scheduled and woken by itself, and each answer from the
//! node's thread would wake this thread again. Here the calls are a [`FuturesUnordered`] within the
//! connection's future: however many become ready at the same time, the connection is woken once,
//! and writes all their frames at once.
//!
//! Reading and writing alternate, so that a large response does not delay the requests of its own
//! connection, and a [`Turn`] limits both, so that it does not delay other connections.

use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker, ready};
use std::time::Instant;

use bytes::Bytes;
use coracle_core::error::Code;
use coracle_http2::{Block, Config, Connection, Head, Reason, Request};
use coracle_net::socket::{Remote, Stream};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use http::uri::{Authority, Parts, PathAndQuery, Scheme};
use http::{HeaderName, HeaderValue, Method, Uri, Version};
use hyper::body::Body;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::sync::Semaphore;
use tokio::task::yield_now;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::call::{Call, Status, unless};
use super::gzip::Gzip;
use super::keepalive::{Pinger, Strikes};
use super::messages::Messages;
use super::stream::{RequestStream, ResponseStream, Shared};
use super::wire::Inbound;
use super::{Handler, Plain, Settings, Stop, body, deadline, headers, limits, report_disconnected};
use crate::callers::Link;

type Calls = FuturesUnordered<BoxFuture<'static, ()>>;

thread_local! {
    /// The buffer for reading. It is empty between reads, so all connections of a thread share it.
    static INPUT: RefCell<Box<[u8]>> = RefCell::new(vec![0; limits::READ_BYTES].into());
}

/// Serves a connection until it ends. Once the front is leaving, it ends with its last call.
/// `replay` was read from the stream before.
pub(super) async fn serve<H: Handler>(
    stream: Stream,
    replay: Bytes,
    handler: Arc<H>,
    settings: Settings,
    remote: Remote,
    link: Option<Arc<Link>>,
    stop: Stop,
) {
    // etcd has no minimum time between pings where gRPC shares a TLS port with HTTP.
    let limits_pings = settings.grpc && (!remote.secure || settings.http == Plain::Nothing);
    let mut driver = Driver {
        stream,
        replay,
        connection: Shared::new(Connection::new(config(&settings), Instant::now())),
        calls: Calls::new(),
        reads: 0,
        turn: Turn::default(),
        strikes: limits_pings.then(|| Strikes::new(&settings.keepalive)),
        decompressed: Arc::new(Semaphore::new(limits::DECOMPRESSED)),
        pinger: Pinger::new(settings.keepalive),
        handler,
        settings,
        remote,
        link,
    };
    let mut ended = driver.run_until(&stop.leaving).await;
    if ended.is_none() {
        driver.connection.lock().leave();
        ended = driver.run_until(&stop.ending).await;
    }
    match ended {
        Some(End::Closed) => {}
        Some(End::SentAway) => {
            _ = timeout(limits::STOP_GRACE, driver.hang_up()).await;
        }
        None => _ = timeout(limits::STOP_GRACE, poll_fn(|cx| driver.poll(cx))).await,
    }
}

/// Windows large enough for normal clients, and limits for everything that a client can make the
/// server keep.
fn config(settings: &Settings) -> Config {
    Config {
        max_concurrent_streams: settings.max_concurrent_streams,
        stream_window: limits::STREAM_WINDOW,
        connection_window: limits::CONNECTION_WINDOW,
        max_frame: limits::MAX_FRAME,
        max_header_list: limits::MAX_HEADER_LIST,
    }
}

/// How a connection ends.
enum End {
    /// It broke, its last call has ended, the client closed it, or the client no longer answers.
    Closed,
    /// The output ends with a frame that tells the client the reason.
    SentAway,
}

/// Makes a task yield after [`limits::TURN_BYTES`], until the runtime has run its other tasks and
/// has polled the sockets. Before that, tokio does not know that further requests have arrived.
#[derive(Default)]
pub(super) struct Turn {
    /// Bytes since the task last yielded, in however many polls.
    bytes: usize,
    yielded: Option<Arc<Resume>>,
}

/// The waker for [`yield_now`]. The calls of a connection wake its task too, and earlier.
struct Resume {
    is_due: AtomicBool,
    task: Waker,
}

impl Wake for Resume {
    fn wake(self: Arc<Self>) {
        self.is_due.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}

impl Turn {
    pub(super) fn count(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    /// Ready while the task may go on.
    pub(super) fn poll_proceed(&mut self, cx: &Context<'_>) -> Poll<()> {
        if self.bytes < limits::TURN_BYTES {
            return Poll::Ready(());
        }
        let resume = self.yielded.get_or_insert_with(|| {
            let resume = Arc::new(Resume { is_due: false.into(), task: cx.waker().clone() });
            // The first poll passes the waker to the runtime.
            _ = pin!(yield_now()).poll(&mut Context::from_waker(&resume.clone().into()));
            resume
        });
        if !resume.is_due.load(Ordering::Acquire) {
            return Poll::Pending;
        }
        *self = Turn::default();
        Poll::Ready(())
    }
}

struct Driver<H> {
    stream: Stream,
    /// Bytes to handle before those of the stream.
    replay: Bytes,
    connection: Shared,
    calls: Calls,
    /// How many reads have returned data; while it grows, the client is alive.
    reads: u64,
    turn: Turn,
    strikes: Option<Strikes>,
    /// The memory for decompressed messages; see [`Gzip`].
    decompressed: Arc<Semaphore>,
    pinger: Pinger,
    handler: Arc<H>,
    settings: Settings,
    remote: Remote,
    link: Option<Arc<Link>>,
}

impl<H: Handler> Driver<H> {
    /// `None` if `stop` is cancelled before the connection ends.
    async fn run_until(&mut self, stop: &CancellationToken) -> Option<End> {
        let mut stop = pin!(stop.cancelled());
        poll_fn(|cx| match self.poll(cx) {
            Poll::Pending => stop.as_mut().poll(cx).map(|()| None),
            Poll::Ready(end) => Poll::Ready(Some(end)),
        })
        .await
    }

    /// Reads, runs the calls and writes, in turn; ready when the connection has ended.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<End> {
        if self.pinger.poll(cx, &mut self.connection.lock(), self.reads).is_ready() {
            let reason = "it did not respond to a ping within --grpc-keepalive-timeout";
            report_disconnected(self.remote.address, reason);
            return Poll::Ready(End::Closed);
        }
        loop {
            ready!(self.turn.poll_proceed(cx));
            self.run_calls(cx);
            let read = self.poll_read(cx);
            if let Poll::Ready(Err(end)) = read {
                if matches!(end, End::Closed) {
                    // The client may have closed only its own direction.
                    _ = self.poll_write_all(cx);
                }
                return Poll::Ready(end);
            }
            let written = self.poll_write(cx);
            let connection = self.connection.lock();
            let can_read = read.is_ready() && connection.has_room();
            match written {
                Poll::Ready(Err(_)) => return Poll::Ready(End::Closed),
                Poll::Ready(Ok(false)) => {}
                Poll::Ready(Ok(true)) if connection.is_finished() => {
                    return Poll::Ready(End::Closed);
                }
                _ if can_read || connection.has_request() => {}
                _ => return Poll::Pending,
            }
        }
    }

    /// Polls the calls that were woken, and begins those that have arrived.
    fn run_calls(&mut self, cx: &mut Context<'_>) {
        loop {
            let mut now = None;
            for _ in 0..limits::CALLS_AT_ONCE {
                // Not locked while the call begins, because it may be answered at once.
                let request = self.connection.lock().accept();
                let Some(request) = request else { break };
                self.begin(request, *now.get_or_insert_with(Instant::now));
            }
            while let Poll::Ready(Some(())) = self.calls.poll_next_unpin(cx) {}
            if !self.connection.lock().has_request() {
                return;
            }
        }
    }

    /// Reads and handles what has arrived. Ready if it stops earlier, so that the output is written
    /// first, or if the connection ends.
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), End>> {
        if !self.replay.is_empty() {
            let replay = std::mem::take(&mut self.replay);
            self.handle(&replay, cx)?;
        }
        INPUT.with_borrow_mut(|space| {
            let mut count = 0;
            // A client that does not read its responses cannot send further requests.
            while count < limits::READ_BYTES && self.connection.lock().has_room() {
                let mut input = ReadBuf::new(space);
                let result = ready!(Pin::new(&mut self.stream).poll_read(cx, &mut input));
                if result.is_err() || input.filled().is_empty() {
                    return Poll::Ready(Err(End::Closed));
                }
                count += input.filled().len();
                self.handle(input.filled(), cx)?;
            }
            Poll::Ready(Ok(()))
        })
    }

    /// Passes the bytes of one read to the connection, and runs the calls.
    fn handle(&mut self, bytes: &[u8], cx: &mut Context<'_>) -> Result<(), End> {
        self.reads += 1;
        self.turn.count(bytes.len());
        let now = Instant::now();
        for piece in bytes.chunks(limits::READ_PIECE) {
            if !self.receive(piece, now) {
                return Err(End::SentAway);
            }
            self.run_calls(cx);
        }
        Ok(())
    }

    /// Returns false if the client has broken a rule.
    fn receive(&mut self, bytes: &[u8], now: Instant) -> bool {
        let mut connection = self.connection.lock();
        if let Err(reason) = connection.receive(bytes, now) {
            let text = match reason {
                Reason::EnhanceYourCalm => "it sent too many resets, control frames or headers",
                _ => "it violated the HTTP/2 protocol",
            };
            report_disconnected(self.remote.address, &format!("{text} ({reason:?})"));
            return false;
        }
        for _ in 0..connection.take_pings() {
            let is_busy = connection.open_streams() > 0;
            if let Some(strikes) = &mut self.strikes
                && !strikes.ping(now, is_busy, connection.take_answered())
            {
                let reason = match is_busy {
                    true => "too_many_pings: more often than --grpc-keepalive-min-time allows",
                    false => "too_many_pings: it pings while it has no calls",
                };
                report_disconnected(self.remote.address, reason);
                connection.fail(Reason::EnhanceYourCalm, b"too_many_pings");
                return false;
            }
        }
        true
    }

    /// Writes once; returns whether everything is written that can be sent now.
    fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<bool>> {
        let mut connection = self.connection.lock();
        let output = connection.output();
        if !output.is_empty() {
            let count = ready!(Pin::new(&mut self.stream).poll_write(cx, output))?;
            if count == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            connection.wrote(count);
            self.turn.count(count);
            if !connection.output().is_empty() {
                return Poll::Ready(Ok(false));
            }
        }
        // TLS streams have a buffer of their own; for others this does nothing.
        Pin::new(&mut self.stream).poll_flush(cx).map_ok(|()| true)
    }

    fn poll_write_all(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !ready!(self.poll_write(cx))? {}
        Poll::Ready(Ok(()))
    }

    /// Closes the connection so that the client can read the last bytes: closing a socket with
    /// unread data discards what is still being sent.
    async fn hang_up(&mut self) -> io::Result<()> {
        poll_fn(|cx| self.poll_write_all(cx)).await?;
        self.stream.shutdown().await?;
        let mut space = [0; 4096];
        while self.stream.read(&mut space).await? > 0 {}
        Ok(())
    }

    fn begin(&mut self, request: Request, now: Instant) {
        let Request { stream, head } = request;
        let body = RequestStream::new(&self.connection, stream);
        let respond = ResponseStream::new(&self.connection, stream);
        let remote = self.remote.clone();
        if !self.settings.grpc || !headers::is_grpc(&head) {
            match http_request(&head, remote) {
                Some(mut request) => {
                    request.extensions_mut().insert(self.link.clone());
                    let (handler, settings) = (self.handler.clone(), self.settings.clone());
                    let work = plain(handler, settings, request, body, respond);
                    self.calls.push(Box::pin(work));
                }
                None => respond.send_only_head(&Block::of_status(400)),
            }
            return;
        }
        let options = match headers::check(&head) {
            Ok(options) => options,
            Err(refusal) => return respond.send_only_head(&refusal),
        };
        let deadline = options.timeout.and_then(|timeout| now.checked_add(timeout));
        let gzip = options.gzip.then(|| Gzip::new(self.decompressed.clone()));
        let messages = Messages::new(Inbound::Http2(body), self.settings.max_message_bytes, gzip);
        let call = Call::new(head.clone(), messages, respond, remote, self.link.clone(), deadline);
        let path = head.path().split(|byte| *byte == b'?').next().unwrap_or_default();
        match self.handler.grpc(&String::from_utf8_lossy(path), call) {
            Ok(mut work) => {
                if let Some(deadline) = deadline {
                    work = Box::pin(deadline::enforce(
                        deadline,
                        self.connection.clone(),
                        stream,
                        work,
                    ));
                }
                self.calls.push(work);
            }
            Err((call, status)) => call.refuse(status),
        }
    }
}

/// The status for an unknown path, with grpc-go's text.
pub(crate) fn unknown_method(path: &str, services: impl Fn(&str) -> bool) -> Status {
    let Some((service, method)) = path.strip_prefix('/').and_then(|path| path.rsplit_once('/'))
    else {
        return Status::new(Code::Unimplemented, format!("malformed method name: {path:?}"));
    };
    Status::new(
        Code::Unimplemented,
        if services(service) {
            format!("unknown method {method} for service {service}")
        } else {
            format!("unknown service {service}")
        },
    )
}

/// The request for the handler of plain HTTP, without its body; `None` if it is invalid.
fn http_request(head: &Head, remote: Remote) -> Option<http::Request<()>> {
    let mut request = http::Request::new(());
    *request.version_mut() = Version::HTTP_2;
    *request.method_mut() = Method::from_bytes(head.method()).ok()?;
    for (name, value) in head.fields() {
        let name = HeaderName::from_bytes(name).ok()?;
        request.headers_mut().append(name, HeaderValue::from_bytes(value).ok()?);
    }
    let mut target = Parts::default();
    target.path_and_query = Some(PathAndQuery::try_from(head.path()).ok()?);
    if !head.authority().is_empty() {
        target.authority = Some(Authority::try_from(head.authority()).ok()?);
        target.scheme = Some(Scheme::try_from(head.scheme()).ok()?);
    }
    *request.uri_mut() = Uri::from_parts(target).ok()?;
    request.extensions_mut().insert(remote);
    Some(request)
}

/// Answers a request over HTTP/2 that is not gRPC, with the same handler as HTTP/1.
async fn plain<H: Handler>(
    handler: Arc<H>,
    settings: Settings,
    request: http::Request<()>,
    body: RequestStream,
    respond: ResponseStream,
) {
    let head_only = request.method() == Method::HEAD;
    let (body, rest) = body::lend(body::of_http2(body));
    let expect = request.headers().get(http::header::EXPECT);
    if expect.is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"100-continue")) {
        respond.send_head(&Block::of_status(100));
    }
    let answer = async {
        let answer = handler.http(settings, request.map(|()| body)).await;
        rest.discard().await;
        answer
    };
    // If the client leaves, the work stops: otherwise it could, for example, take a lock that no
    // client holds.
    let Some(answer) = unless(|cx| respond.poll_gone(cx), answer).await else { return };
    let (head, body) = answer.response.into_parts();
    let mut block = Block::of_status(head.status.as_u16());
    for (name, value) in &head.headers {
        block.put(name.as_str(), value.as_bytes());
    }
    if head_only || body.is_end_stream() {
        return respond.send_only_head(&block);
    }
    respond.send_head(&block);
    body::send(respond, body).await;
}
