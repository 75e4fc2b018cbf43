//! etcd's streaming RPCs, with any number of JSON objects in each direction.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{self, Poll, Wake, Waker};
use std::time::Duration;

use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::{WatchProgressRequest, WatchRequest, WatchResponse};
use coracle_core::error::{Code, Error};
use coracle_core::node::{KeepAliveStep, NodeWatch, SavedWatch};
use coracle_core::platform::step::StepRuntime;
use coracle_gateway::responses::{JSON, ok_response};
use coracle_gateway::{ErrorFormat, error_line, http_status};
use futures_util::future::{Either, pending, select};
use http::StatusCode;
use openraft_rt::AsyncRuntime;
use prost::Message;

use crate::body::Body;
use crate::budget::SMALL_BYTES;
use crate::call_metrics::Call;
use crate::context::{SharedStream, StreamState};
use crate::outbox::Responder;
use crate::ranges::into_encoded;
use crate::request::AdmittedRequest;
use crate::rpc::{decode, with_timeout};

/// The longest that a stream stays silent. For a plain HTTP request, the runtime detects a
/// disconnected client only when it sends data.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);

/// Writes the lines of a streaming response. The response starts with the first line, so that an
/// earlier error can still set its status.
struct LineWriter<'a> {
    call: &'a Call<'a>,
    reply: &'a mut Responder,
    is_within_line: bool,
}

impl LineWriter<'_> {
    async fn send(&mut self, message: impl Message) -> Result<(), Error> {
        self.send_chunk(into_encoded(message), true).await
    }

    async fn send_chunk(&mut self, chunk: Vec<u8>, is_last: bool) -> Result<(), Error> {
        self.is_within_line = true;
        self.reply.send_chunked(self.call.write_reply(chunk, is_last)?).await?;
        self.is_within_line = !is_last;
        Ok(())
    }

    /// Sends a space as a keep-alive; JSON permits whitespace before the next line.
    async fn send_space(&mut self) -> Result<(), Error> {
        self.reply.send_chunked(" ".to_owned()).await
    }

    async fn end(self, result: &Result<(), Error>) {
        let error = result.as_ref().err();
        let line = error
            .map(|error| error_line(error.code() as u32, error.message(), ErrorFormat::Current));
        let line = line.unwrap_or_default();
        let mut response = ok_response(JSON, line.clone());
        let status = http_status(error.map_or(0, |error| error.code() as u32));
        *response.status_mut() = StatusCode::from_u16(status).unwrap_or_default();
        if !self.reply.has_started()
            || self.is_within_line
            || self.reply.send_chunked(line).await.is_err()
        {
            return self.reply.fail(response);
        }
        self.reply.end();
    }
}

/// Handles a streaming RPC and sends the response. Returns its result.
pub(crate) async fn serve(
    request: &AdmittedRequest<'_>,
    timeout: Option<Duration>,
    call: &Call<'_>,
    mut body: Body,
    reply: &mut Responder,
) -> Result<(), Error> {
    // A stream with a timeout is not registered for hibernation, so it keeps the member awake.
    let stream = match request.head.is_socket && timeout.is_none() {
        true => request.context.register_stream(reply.call),
        false => SharedStream::default(),
    };
    let mut lines = LineWriter { call, reply, is_within_line: false };
    let result = {
        let (body, lines) = (&mut body, &mut lines);
        let work = async {
            match call.method.name() {
                "Watch" => watch(request, &stream, body, lines).await,
                "LeaseKeepAlive" => keep_alive(request, &stream, body, lines).await,
                "Observe" => observe(request, body, lines).await,
                "Snapshot" => snapshot(request, body, lines).await,
                name => Err(Error::Other(Code::Unimplemented, format!("unknown method {name}"))),
            }
        };
        let lost = async {
            match request.head.needs_leader && request.context.settings.members > 1 {
                true => request.node.leader_lost().await,
                false => pending().await,
            }
        };
        match select(pin!(with_timeout(timeout, work)), pin!(lost)).await {
            Either::Left((result, _)) => result,
            Either::Right(_) => Err(Error::NoLeader),
        }
    };
    *stream.lock() = StreamState::default();
    lines.end(&result).await;
    result
}

/// Waits for [`HEARTBEAT_INTERVAL`], or forever on a WebSocket.
async fn heartbeat_timer(request: &AdmittedRequest<'_>) {
    match request.head.is_socket {
        true => pending().await,
        false => StepRuntime::sleep(HEARTBEAT_INTERVAL).await,
    }
}

enum WatchInput {
    Request(Option<WatchRequest>),
    Response(WatchResponse),
    Heartbeat,
}

async fn watch(
    request: &AdmittedRequest<'_>,
    stream: &SharedStream,
    body: &mut Body,
    lines: &mut LineWriter<'_>,
) -> Result<(), Error> {
    let mut watch = request.node.watch(request.caller.clone()).await;
    watch.respond_in_chunks();
    if let Some(saved) = &request.head.saved {
        watch.resume(decode::<SavedWatch>(saved.clone().into())?);
    }
    stream.lock().watch = Some(watch);
    let with = |work: &mut dyn FnMut(&mut NodeWatch)| {
        stream.lock().watch.iter_mut().for_each(work);
    };
    let (mut half_closed, mut is_silent) = (false, false);
    loop {
        // Backpressure: read no requests while too many responses are queued.
        let mut reads = !half_closed;
        with(&mut |watch| reads &= !watch.is_backlogged());
        let may_idle = reads && body.is_between_requests();
        let next = {
            let incoming = async {
                match reads {
                    true => body.next(lines.call).await?.map(decode).transpose(),
                    false => pending().await,
                }
            };
            let response = poll_fn(|cx| poll_response(request, stream, may_idle, cx));
            match select(pin!(incoming), select(pin!(response), pin!(heartbeat_timer(request))))
                .await
            {
                Either::Left((incoming, _)) => WatchInput::Request(incoming?),
                Either::Right((Either::Left((response, _)), _)) => WatchInput::Response(response?),
                Either::Right((Either::Right(_), _)) => WatchInput::Heartbeat,
            }
        };
        stream.lock().is_idle = false;
        match next {
            // A watcher keeps its key range in memory, so reject long keys when the store is full.
            WatchInput::Request(Some(incoming))
                if incoming.encoded_len() > SMALL_BYTES
                    && request.context.memory.is_full(request.node) =>
            {
                let text = "the store has no memory left for a watcher with such long keys";
                return Err(Error::Other(Code::ResourceExhausted, text.to_owned()));
            }
            WatchInput::Request(Some(incoming)) => {
                with(&mut |watch| watch.request(incoming.clone()))
            }
            // The client sends no more requests, but still receives events.
            WatchInput::Request(None) => half_closed = true,
            WatchInput::Response(response) => {
                is_silent = false;
                send_response(stream, response, lines).await?;
            }
            // Some clients parse each chunk as JSON, so send a space only if the previous
            // heartbeat's progress request produced no response.
            WatchInput::Heartbeat if std::mem::replace(&mut is_silent, true) => {
                lines.send_space().await?
            }
            WatchInput::Heartbeat => with(&mut |watch| {
                let progress = RequestUnion::ProgressRequest(WatchProgressRequest {});
                watch.request(WatchRequest { request_union: Some(progress) });
            }),
        }
    }
}

async fn send_response(
    stream: &SharedStream,
    response: WatchResponse,
    lines: &mut LineWriter<'_>,
) -> Result<(), Error> {
    let mut chunk = into_encoded(response);
    loop {
        let is_last = stream.lock().watch.as_ref().is_none_or(|watch| watch.unsent_bytes() == 0);
        if !chunk.is_empty() {
            lines.send_chunk(chunk, is_last).await?;
        }
        match &mut stream.lock().watch {
            Some(watch) if !is_last => chunk = watch.next_chunk()?,
            _ => return Ok(()),
        }
    }
}

/// A waker that records whether a watch has asked to be polled again.
struct RepollWaker {
    is_woken: AtomicBool,
    task: Waker,
}

impl Wake for RepollWaker {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Relaxed);
        self.task.wake_by_ref();
    }
}

/// Builds the next response once there is memory for it. It does not yield in between, because many
/// streams would then each hold a partial response.
fn poll_response(
    request: &AdmittedRequest<'_>,
    stream: &SharedStream,
    may_idle: bool,
    cx: &task::Context<'_>,
) -> Poll<Result<WatchResponse, Error>> {
    let StreamState { is_idle, watch } = &mut *stream.lock();
    *is_idle = false;
    task::ready!(request.context.memory.responses.poll_capacity(cx));
    let watch = watch.as_mut().ok_or(Error::Stopped)?;
    let repoll =
        Arc::new(RepollWaker { is_woken: AtomicBool::new(true), task: cx.waker().clone() });
    let waker = Waker::from(repoll.clone());
    while repoll.is_woken.swap(false, Ordering::Relaxed) {
        if let Poll::Ready(response) = watch.poll_next(&mut task::Context::from_waker(&waker)) {
            return Poll::Ready(response.ok_or_else(|| watch.close_reason()));
        }
    }
    *is_idle = may_idle;
    Poll::Pending
}

async fn keep_alive(
    request: &AdmittedRequest<'_>,
    stream: &SharedStream,
    body: &mut Body,
    lines: &mut LineWriter<'_>,
) -> Result<(), Error> {
    let mut renewals = request.node.keep_alive(&request.caller);
    loop {
        stream.lock().is_idle = renewals.is_idle() && body.is_between_requests();
        let incoming = async { Some(body.next(lines.call).await.transpose()?.and_then(decode)) };
        let step = renewals.next(incoming).await;
        stream.lock().is_idle = false;
        match step? {
            KeepAliveStep::RequestRead => {}
            KeepAliveStep::Respond(response) => lines.send(response).await?,
            KeepAliveStep::End => return Ok(()),
        }
    }
}

async fn observe(
    request: &AdmittedRequest<'_>,
    body: &mut Body,
    lines: &mut LineWriter<'_>,
) -> Result<(), Error> {
    let incoming = body.next(lines.call).await?.unwrap_or_default();
    let mut observer = request.node.observe(request.caller.clone(), decode(incoming)?);
    loop {
        let mut next = pin!(observer.next());
        let leader = loop {
            match select(next.as_mut(), pin!(heartbeat_timer(request))).await {
                Either::Left((leader, _)) => break leader?,
                Either::Right(_) => lines.send_space().await?,
            }
        };
        lines.send(leader).await?;
    }
}

/// Sends the state as an etcd database file, at the speed of the client.
async fn snapshot(
    request: &AdmittedRequest<'_>,
    body: &mut Body,
    lines: &mut LineWriter<'_>,
) -> Result<(), Error> {
    body.next(lines.call).await?;
    let mut snapshot = request.node.snapshot(&request.caller).await?;
    while let Some(blob) = snapshot.next().await {
        lines.send(blob?).await?;
    }
    Ok(())
}
