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
use coracle_core::sync::Mutex;
use coracle_gateway::pages::{JSON, content};
use coracle_gateway::{ErrorForm, error_line, http_status};
use futures_util::future::{Either, pending, select};
use http::StatusCode;
use openraft_rt::AsyncRuntime;
use prost::Message;

use crate::body::Body;
use crate::budget::SMALL_BYTES;
use crate::calls::Call;
use crate::http::{Request, within};
use crate::outbox::Reply;
use crate::ranges::encoded;
use crate::rpc::decode;

/// The runtime notices that the client of a plain request has left only when it sends data, so a
/// stream is never silent for longer than this.
const HEARTBEAT: Duration = Duration::from_secs(10);

/// What the member knows about a stream on a socket, so that it can sleep meanwhile.
#[derive(Default)]
pub(crate) struct Stream {
    /// Whether it only waits for the client or for a write.
    pub(crate) is_idle: bool,
    pub(crate) watch: Option<NodeWatch>,
}

pub(crate) type SharedStream = Arc<Mutex<Stream>>;

/// The lines of a response. The response begins with the first line, so that an earlier error can
/// still set its status.
struct Lines<'a> {
    call: &'a Call<'a>,
    reply: &'a mut Reply,
    is_within_line: bool,
}

impl Lines<'_> {
    async fn send(&mut self, message: impl Message) -> Result<(), Error> {
        self.send_piece(encoded(message), true).await
    }

    async fn send_piece(&mut self, piece: Vec<u8>, is_last: bool) -> Result<(), Error> {
        self.is_within_line = true;
        self.reply.pieces(self.call.write(piece, is_last)?).await?;
        self.is_within_line = !is_last;
        Ok(())
    }

    /// Sends a space, which JSON permits before the next line.
    async fn send_space(&mut self) -> Result<(), Error> {
        self.reply.pieces(" ".to_owned()).await
    }

    async fn end(self, result: &Result<(), Error>) {
        let error = result.as_ref().err();
        let line =
            error.map(|error| error_line(error.code() as u32, error.message(), ErrorForm::Current));
        let line = line.unwrap_or_default();
        let mut response = content(JSON, line.clone());
        let status = http_status(error.map_or(0, |error| error.code() as u32));
        *response.status_mut() = StatusCode::from_u16(status).unwrap_or_default();
        if !self.reply.has_begun() || self.is_within_line || self.reply.pieces(line).await.is_err()
        {
            return self.reply.fail(response);
        }
        self.reply.end();
    }
}

/// Handles a streaming RPC and sends the response. Returns its result.
pub(crate) async fn serve(
    request: &Request<'_>,
    timeout: Option<Duration>,
    call: &Call<'_>,
    mut body: Body,
    reply: &mut Reply,
) -> Result<(), Error> {
    // A stream with a time limit keeps the member awake.
    let stream = match request.head.is_socket && timeout.is_none() {
        true => request.context.register_stream(reply.call),
        false => SharedStream::default(),
    };
    let mut lines = Lines { call, reply, is_within_line: false };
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
        match select(pin!(within(timeout, work)), pin!(lost)).await {
            Either::Left((result, _)) => result,
            Either::Right(_) => Err(Error::NoLeader),
        }
    };
    *stream.lock() = Stream::default();
    lines.end(&result).await;
    result
}

/// Waits for [`HEARTBEAT`], or for ever on a socket.
async fn silence(request: &Request<'_>) {
    match request.head.is_socket {
        true => pending().await,
        false => StepRuntime::sleep(HEARTBEAT).await,
    }
}

enum Next {
    Request(Option<WatchRequest>),
    Response(WatchResponse),
    Silence,
}

async fn watch(
    request: &Request<'_>,
    stream: &SharedStream,
    body: &mut Body,
    lines: &mut Lines<'_>,
) -> Result<(), Error> {
    let mut watch = request.node.watch(request.by.clone()).await;
    watch.respond_in_pieces();
    if let Some(saved) = &request.head.saved {
        watch.resume(decode::<SavedWatch>(saved.clone().into())?);
    }
    stream.lock().watch = Some(watch);
    let with = |work: &mut dyn FnMut(&mut NodeWatch)| {
        stream.lock().watch.iter_mut().for_each(work);
    };
    let (mut half_closed, mut is_silent) = (false, false);
    loop {
        // Reads no requests while too many responses wait.
        let mut reads = !half_closed;
        with(&mut |watch| reads &= !watch.is_backlogged());
        let may_idle = reads && body.is_between_requests();
        let next = {
            let sent = async {
                match reads {
                    true => body.next(lines.call).await?.map(decode).transpose(),
                    false => pending().await,
                }
            };
            let response = poll_fn(|cx| poll_response(request, stream, may_idle, cx));
            match select(pin!(sent), select(pin!(response), pin!(silence(request)))).await {
                Either::Left((sent, _)) => Next::Request(sent?),
                Either::Right((Either::Left((response, _)), _)) => Next::Response(response?),
                Either::Right((Either::Right(_), _)) => Next::Silence,
            }
        };
        stream.lock().is_idle = false;
        match next {
            // A watcher keeps its keys in memory.
            Next::Request(Some(sent))
                if sent.encoded_len() > SMALL_BYTES
                    && request.context.memory.is_full(request.node) =>
            {
                let text = "the store has no memory left for a watcher with such long keys";
                return Err(Error::Other(Code::ResourceExhausted, text.to_owned()));
            }
            Next::Request(Some(sent)) => with(&mut |watch| watch.request(sent.clone())),
            // The client sends no more requests, but still receives events.
            Next::Request(None) => half_closed = true,
            Next::Response(response) => {
                is_silent = false;
                send_response(stream, response, lines).await?;
            }
            // Some clients parse each piece as JSON, so a space is only the second choice.
            Next::Silence if std::mem::replace(&mut is_silent, true) => lines.send_space().await?,
            Next::Silence => with(&mut |watch| {
                let progress = RequestUnion::ProgressRequest(WatchProgressRequest {});
                watch.request(WatchRequest { request_union: Some(progress) });
            }),
        }
    }
}

async fn send_response(
    stream: &SharedStream,
    response: WatchResponse,
    lines: &mut Lines<'_>,
) -> Result<(), Error> {
    let mut piece = encoded(response);
    loop {
        let is_last = stream.lock().watch.as_ref().is_none_or(|watch| watch.unsent_bytes() == 0);
        if !piece.is_empty() {
            lines.send_piece(piece, is_last).await?;
        }
        match &mut stream.lock().watch {
            Some(watch) if !is_last => piece = watch.next_piece()?,
            _ => return Ok(()),
        }
    }
}

/// Notes whether a watch has asked to be polled again.
struct Again {
    is_due: AtomicBool,
    task: Waker,
}

impl Wake for Again {
    fn wake(self: Arc<Self>) {
        self.is_due.store(true, Ordering::Relaxed);
        self.task.wake_by_ref();
    }
}

/// Makes the next response when there is memory for it. It does not pause in between, because many
/// streams would then each hold a part of one.
fn poll_response(
    request: &Request<'_>,
    stream: &SharedStream,
    may_idle: bool,
    cx: &task::Context<'_>,
) -> Poll<Result<WatchResponse, Error>> {
    let Stream { is_idle, watch } = &mut *stream.lock();
    *is_idle = false;
    task::ready!(request.context.memory.responses.poll_room(cx));
    let watch = watch.as_mut().ok_or(Error::Stopped)?;
    let again = Arc::new(Again { is_due: AtomicBool::new(true), task: cx.waker().clone() });
    let waker = Waker::from(again.clone());
    while again.is_due.swap(false, Ordering::Relaxed) {
        if let Poll::Ready(response) = watch.poll_next(&mut task::Context::from_waker(&waker)) {
            return Poll::Ready(response.ok_or(Error::Stopped));
        }
    }
    *is_idle = may_idle;
    Poll::Pending
}

async fn keep_alive(
    request: &Request<'_>,
    stream: &SharedStream,
    body: &mut Body,
    lines: &mut Lines<'_>,
) -> Result<(), Error> {
    let mut renewals = request.node.keep_alive(&request.by);
    loop {
        stream.lock().is_idle = renewals.is_idle() && body.is_between_requests();
        let sent = async { Some(body.next(lines.call).await.transpose()?.and_then(decode)) };
        let step = renewals.next(sent).await;
        stream.lock().is_idle = false;
        match step? {
            KeepAliveStep::Read => {}
            KeepAliveStep::Answer(response) => lines.send(response).await?,
            KeepAliveStep::End => return Ok(()),
        }
    }
}

async fn observe(
    request: &Request<'_>,
    body: &mut Body,
    lines: &mut Lines<'_>,
) -> Result<(), Error> {
    let sent = body.next(lines.call).await?.unwrap_or_default();
    let mut observer = request.node.observe(request.by.clone(), decode(sent)?);
    loop {
        let mut next = pin!(observer.next());
        let leader = loop {
            match select(next.as_mut(), pin!(silence(request))).await {
                Either::Left((leader, _)) => break leader?,
                Either::Right(_) => lines.send_space().await?,
            }
        };
        lines.send(leader).await?;
    }
}

/// Sends the state as an etcd database file, at the speed of the client.
async fn snapshot(
    request: &Request<'_>,
    body: &mut Body,
    lines: &mut Lines<'_>,
) -> Result<(), Error> {
    body.next(lines.call).await?;
    let mut snapshot = request.node.snapshot(&request.by).await?;
    while let Some(blob) = snapshot.next().await {
        lines.send(blob?).await?;
    }
    Ok(())
}
