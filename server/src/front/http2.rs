//! One HTTP/2 connection, with all of its calls in one task.
//!
//! With a task per call, each call would be scheduled and woken separately, and each response from
//! the node's thread would wake this thread again. Here the calls are a [`FuturesUnordered`] within
//! the connection's future: however many become ready at the same time, the connection is woken
//! once, and writes all their frames at once.
//!
//! Reading and writing alternate, so that a large response does not delay the requests on its own
//! connection. An [`IoBudget`] limits both, so that it does not delay other connections.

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
use coracle_http2::{Config, Connection, HeaderBlock, Reason, Request, RequestHead};
use coracle_net::socket::{RemoteInfo, Stream};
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

use super::call::{Call, Status, unless_cancelled};
use super::gzip::GzipDecoder;
use super::keepalive::{PingEnforcer, Pinger};
use super::messages::MessageReader;
use super::metadata::Metadata;
use super::stream::{RequestStream, ResponseStream, SharedConnection};
use super::wire::{Inbound, Responder};
use super::{
    Handler, HttpEndpoints, ListenerSettings, ShutdownSignals, body, deadline, headers, limits,
    report_disconnected,
};
use crate::callers::ClientConnection;

type CallFutures = FuturesUnordered<BoxFuture<'static, ()>>;

thread_local! {
    /// The read buffer. It is empty between reads, so all connections of a thread share it.
    static READ_BUFFER: RefCell<Box<[u8]>> = RefCell::new(vec![0; limits::READ_BYTES].into());
}

/// Serves a connection until it closes. Once the front is draining, it closes after its last call.
/// `replay` holds bytes that were already read from the stream.
pub(super) async fn serve<H: Handler>(
    stream: Stream,
    replay: Bytes,
    handler: Arc<H>,
    settings: ListenerSettings,
    remote: RemoteInfo,
    client_connection: Option<Arc<ClientConnection>>,
    stop: ShutdownSignals,
) {
    // etcd enforces no minimum ping interval when gRPC shares a TLS port with HTTP.
    let limits_pings = settings.grpc && (!remote.secure || settings.http == HttpEndpoints::Nothing);
    let mut driver = ConnectionDriver {
        stream,
        replay,
        connection: SharedConnection::new(Connection::new(config(&settings), Instant::now())),
        calls: CallFutures::new(),
        reads: 0,
        io_budget: IoBudget::default(),
        ping_enforcer: limits_pings.then(|| PingEnforcer::new(&settings.keepalive)),
        decompression_memory: Arc::new(Semaphore::new(limits::MAX_DECOMPRESSED_BYTES)),
        pinger: Pinger::new(settings.keepalive),
        handler,
        settings,
        remote,
        client_connection,
    };
    let mut ended = driver.run_until(&stop.draining).await;
    if ended.is_none() {
        driver.connection.lock().graceful_shutdown();
        ended = driver.run_until(&stop.closing).await;
    }
    match ended {
        Some(CloseReason::Closed) => {}
        Some(CloseReason::GoAway) => {
            _ = timeout(limits::STOP_GRACE, driver.close_gracefully()).await;
        }
        None => _ = timeout(limits::STOP_GRACE, poll_fn(|cx| driver.poll(cx))).await,
    }
}

/// The HTTP/2 settings: flow-control windows large enough for normal clients, and limits on
/// everything that a client can make the server buffer.
fn config(settings: &ListenerSettings) -> Config {
    Config {
        max_concurrent_streams: settings.max_concurrent_streams,
        stream_window: limits::STREAM_WINDOW,
        connection_window: limits::CONNECTION_WINDOW,
        max_frame: limits::MAX_FRAME_BYTES,
        max_header_list: limits::MAX_HEADER_LIST,
    }
}

/// How a connection ends.
enum CloseReason {
    /// The connection broke, its last call finished, or the client closed it or stopped responding.
    Closed,
    /// The server is closing it, and has queued a GOAWAY frame with the reason.
    GoAway,
}

/// Makes a task yield after [`limits::IO_BUDGET_BYTES`], until the runtime has run its other tasks
/// and polled the sockets. Until that poll, tokio cannot know that more requests have arrived.
#[derive(Default)]
pub(super) struct IoBudget {
    /// Bytes read and written since the task last yielded, across all polls.
    bytes: usize,
    yield_waker: Option<Arc<YieldWaker>>,
}

/// The waker passed to [`yield_now`]. It records when the runtime ends the yield, to distinguish
/// that from earlier wake-ups by the connection's calls.
struct YieldWaker {
    was_woken: AtomicBool,
    task_waker: Waker,
}

impl Wake for YieldWaker {
    fn wake(self: Arc<Self>) {
        self.was_woken.store(true, Ordering::Release);
        self.task_waker.wake_by_ref();
    }
}

impl IoBudget {
    pub(super) fn consume(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    /// Ready while the task has budget left, or once it has yielded.
    pub(super) fn poll_proceed(&mut self, cx: &Context<'_>) -> Poll<()> {
        if self.bytes < limits::IO_BUDGET_BYTES {
            return Poll::Ready(());
        }
        let resume = self.yield_waker.get_or_insert_with(|| {
            let resume =
                Arc::new(YieldWaker { was_woken: false.into(), task_waker: cx.waker().clone() });
            // The first poll passes the waker to the runtime.
            _ = pin!(yield_now()).poll(&mut Context::from_waker(&resume.clone().into()));
            resume
        });
        if !resume.was_woken.load(Ordering::Acquire) {
            return Poll::Pending;
        }
        *self = IoBudget::default();
        Poll::Ready(())
    }
}

struct ConnectionDriver<H> {
    stream: Stream,
    /// Bytes consumed by protocol detection, to be processed before reading the stream.
    replay: Bytes,
    connection: SharedConnection,
    calls: CallFutures,
    /// Number of reads that returned data. As long as it grows, the client is alive.
    reads: u64,
    io_budget: IoBudget,
    ping_enforcer: Option<PingEnforcer>,
    /// The memory budget for decompressed messages; see [`GzipDecoder`].
    decompression_memory: Arc<Semaphore>,
    pinger: Pinger,
    handler: Arc<H>,
    settings: ListenerSettings,
    remote: RemoteInfo,
    client_connection: Option<Arc<ClientConnection>>,
}

impl<H: Handler> ConnectionDriver<H> {
    /// Drives the connection until it closes. Returns `None` if `stop` is cancelled first.
    async fn run_until(&mut self, stop: &CancellationToken) -> Option<CloseReason> {
        let mut stop = pin!(stop.cancelled());
        poll_fn(|cx| match self.poll(cx) {
            Poll::Pending => stop.as_mut().poll(cx).map(|()| None),
            Poll::Ready(end) => Poll::Ready(Some(end)),
        })
        .await
    }

    /// Alternately reads, runs the calls and writes. Ready when the connection has ended.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<CloseReason> {
        if self.pinger.poll(cx, &mut self.connection.lock(), self.reads).is_ready() {
            let reason = "it did not respond to a ping within --grpc-keepalive-timeout";
            report_disconnected(self.remote.address, reason);
            return Poll::Ready(CloseReason::Closed);
        }
        loop {
            ready!(self.io_budget.poll_proceed(cx));
            self.run_calls(cx);
            let read = self.poll_read(cx);
            if let Poll::Ready(Err(end)) = read {
                if matches!(end, CloseReason::Closed) {
                    // Flush the output, because the client may have only half-closed the
                    // connection.
                    _ = self.poll_write_all(cx);
                }
                return Poll::Ready(end);
            }
            let written = self.poll_write(cx);
            let connection = self.connection.lock();
            let can_read = read.is_ready() && connection.wants_read();
            match written {
                Poll::Ready(Err(_)) => return Poll::Ready(CloseReason::Closed),
                Poll::Ready(Ok(false)) => {}
                Poll::Ready(Ok(true)) if connection.is_finished() => {
                    return Poll::Ready(CloseReason::Closed);
                }
                _ if can_read || connection.has_request() => {}
                _ => return Poll::Pending,
            }
        }
    }

    /// Polls the calls that were woken, and starts those that have arrived.
    fn run_calls(&mut self, cx: &mut Context<'_>) {
        loop {
            let mut now = None;
            for _ in 0..limits::CALL_BATCH_SIZE {
                // Do not hold the lock while starting the call, which may respond immediately.
                let request = self.connection.lock().accept();
                let Some(request) = request else { break };
                self.start_call(request, *now.get_or_insert_with(Instant::now));
            }
            while let Poll::Ready(Some(())) = self.calls.poll_next_unpin(cx) {}
            if !self.connection.lock().has_request() {
                return;
            }
        }
    }

    /// Reads and processes the available input. Ready if it stops early so that output can be
    /// written first, or if the connection ends.
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), CloseReason>> {
        if !self.replay.is_empty() {
            let replay = std::mem::take(&mut self.replay);
            self.process_input(&replay, cx)?;
        }
        READ_BUFFER.with_borrow_mut(|space| {
            let mut count = 0;
            // Backpressure: a client that does not read its responses cannot send more requests.
            while count < limits::READ_BYTES && self.connection.lock().wants_read() {
                let mut input = ReadBuf::new(space);
                let result = ready!(Pin::new(&mut self.stream).poll_read(cx, &mut input));
                if result.is_err() || input.filled().is_empty() {
                    return Poll::Ready(Err(CloseReason::Closed));
                }
                count += input.filled().len();
                self.process_input(input.filled(), cx)?;
            }
            Poll::Ready(Ok(()))
        })
    }

    /// Passes the bytes of one read to the connection, and runs the calls.
    fn process_input(&mut self, bytes: &[u8], cx: &mut Context<'_>) -> Result<(), CloseReason> {
        self.reads += 1;
        self.io_budget.consume(bytes.len());
        let now = Instant::now();
        for chunk in bytes.chunks(limits::READ_CHUNK_BYTES) {
            if !self.receive(chunk, now) {
                return Err(CloseReason::GoAway);
            }
            self.run_calls(cx);
        }
        Ok(())
    }

    /// Feeds `bytes` to the connection. Returns false if the client violated the protocol or a
    /// limit.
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
            if let Some(ping_enforcer) = &mut self.ping_enforcer
                && !ping_enforcer.ping(now, is_busy, connection.take_has_responded())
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

    /// Performs one write, and returns whether all output that can be sent now has been written.
    fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<bool>> {
        let mut connection = self.connection.lock();
        let output = connection.output();
        if !output.is_empty() {
            let count = ready!(Pin::new(&mut self.stream).poll_write(cx, output))?;
            if count == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            connection.mark_written(count);
            self.io_budget.consume(count);
            if !connection.output().is_empty() {
                return Poll::Ready(Ok(false));
            }
        }
        // Flushes a TLS stream's own buffer. A no-op for other streams.
        Pin::new(&mut self.stream).poll_flush(cx).map_ok(|()| true)
    }

    fn poll_write_all(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !ready!(self.poll_write(cx))? {}
        Poll::Ready(Ok(()))
    }

    /// Closes the connection gracefully, draining its input so that the client can read the last
    /// bytes: closing a socket with unread data discards its unsent output.
    async fn close_gracefully(&mut self) -> io::Result<()> {
        poll_fn(|cx| self.poll_write_all(cx)).await?;
        self.stream.shutdown().await?;
        let mut space = [0; 4096];
        while self.stream.read(&mut space).await? > 0 {}
        Ok(())
    }

    fn start_call(&mut self, request: Request, now: Instant) {
        let Request { stream, head } = request;
        let body = RequestStream::new(&self.connection, stream);
        let respond = ResponseStream::new(&self.connection, stream);
        let remote = self.remote.clone();
        if !self.settings.grpc || !headers::is_grpc(&head) {
            match http_request(&head, remote) {
                Some(mut request) => {
                    request.extensions_mut().insert(self.client_connection.clone());
                    let (handler, settings) = (self.handler.clone(), self.settings.clone());
                    let work = serve_plain_http(handler, settings, request, body, respond);
                    self.calls.push(Box::pin(work));
                }
                None => respond.send_headers_only(&HeaderBlock::with_status(400)),
            }
            return;
        }
        let options = match headers::parse_call_options(&head) {
            Ok(options) => options,
            Err(rejection) => return respond.send_headers_only(&rejection),
        };
        let deadline = options.timeout.and_then(|timeout| now.checked_add(timeout));
        let gzip = options.gzip.then(|| GzipDecoder::new(self.decompression_memory.clone()));
        let messages =
            MessageReader::new(Inbound::Http2(body), self.settings.max_message_bytes, gzip);
        let metadata = Metadata::Http2(head.clone());
        let call = Call::new(metadata, messages, Responder::Http2(respond), deadline)
            .with_client(remote, self.client_connection.clone());
        if options.has_origin
            && let Err(status) = self.check_browser(&head)
        {
            return call.reject(status);
        }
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
            Err((call, status)) => call.reject(status),
        }
    }

    fn check_browser(&self, head: &RequestHead) -> Result<(), Status> {
        let request = http_request(head, self.remote.clone())
            .ok_or_else(|| Status::new(Code::InvalidArgument, "malformed request headers"))?;
        let checked = self.handler.check_browser(&request.into_parts().0);
        checked.map_err(|rejection| Status::new(Code::PermissionDenied, rejection.message))
    }
}

/// The status for an unknown path, with grpc-go's message.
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

/// Converts `head` to a bodiless request for the plain HTTP handler. Returns `None` if it is
/// invalid.
fn http_request(head: &RequestHead, remote: RemoteInfo) -> Option<http::Request<()>> {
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

/// Serves a non-gRPC request over HTTP/2, with the same handler as for HTTP/1.
async fn serve_plain_http<H: Handler>(
    handler: Arc<H>,
    settings: ListenerSettings,
    request: http::Request<()>,
    body: RequestStream,
    respond: ResponseStream,
) {
    let head_only = request.method() == Method::HEAD;
    let (body, remainder) = body::reclaimable(body::from_http2(body));
    let expect = request.headers().get(http::header::EXPECT);
    if expect.is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"100-continue")) {
        respond.send_head(&HeaderBlock::with_status(100));
    }
    let reply = async {
        let reply = handler.http(settings, request.map(|()| body)).await;
        remainder.discard().await;
        reply
    };
    // Cancel the work if the client disconnects. Otherwise it could, for example, acquire a lock
    // that no client holds.
    let Some(reply) = unless_cancelled(|cx| respond.poll_cancelled(cx), reply).await else {
        return;
    };
    let (head, body) = reply.response.into_parts();
    let mut block = HeaderBlock::with_status(head.status.as_u16());
    for (name, value) in &head.headers {
        block.put(name.as_str(), value.as_bytes());
    }
    if head_only || body.is_end_stream() {
        return respond.send_headers_only(&block);
    }
    respond.send_head(&block);
    body::send(respond, body).await;
}
