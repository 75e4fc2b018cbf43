//! `etcdserverpb.Watch`: one stream with many watchers.
//!
//! The node's watch stream is a cursor, so nothing is queued here: it is polled only when the
//! connection has room for a response. A slow client delays only its own stream.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::{WatchRequest, WatchResponse};
use coracle_core::auth::Caller;
use coracle_core::limits::STEP_KEYS;
use coracle_core::meters::Distribution;
use coracle_core::node::NodeWatch;
use coracle_core::platform::yield_now;
use prost::Message;
use tokio::time::{Sleep, sleep};

use super::Context;
use crate::activity::WatchHolder;
use crate::audit::Operations;
use crate::callers::Watchers;
use crate::front::audited::AuditedStream;
use crate::front::call::{Abort, Requests, Responses};

/// Requests that are read, and different responses that are sent, before other streams of the
/// connection get their turn (WATCH-21). The turn also ends when the stream has no more room.
const BURST: usize = 512;
/// Searches for events in such a turn. One that reads the history can take milliseconds.
const SEARCHES: usize = 2;
/// How often a stream without room checks whether its client is still reading.
const DRAIN_CHECK: Duration = Duration::from_secs(2);

pub(super) async fn watch(
    context: &Context,
    by: Caller,
    requests: Requests<WatchRequest>,
    responses: &mut Responses,
) -> Result<(), Abort> {
    let mut watch = context.member.watch(by).await;
    watch.respond_in_pieces();
    let holder = responses.holder.take().map(|holder| WatchHolder::new(*holder));
    let watchers = Watchers::new(context.session.clone());
    let mut stream = Stream {
        requests,
        half_closed: false,
        has_lost_piece: false,
        draining: None,
        watch,
        sends: context.watch_sends.clone(),
        holder,
        audit: responses.audit.clone(),
        watchers,
    };
    let ended = context.unless_leader_lost(poll_fn(|cx| stream.poll(responses, cx).map(Err))).await;
    stream.complete_response(responses).await?;
    ended
}

struct Stream {
    requests: Requests<WatchRequest>,
    /// The client sends no more requests, but still wants events (WATCH-19).
    half_closed: bool,
    /// A piece of the current response could not be read, so it cannot be completed.
    has_lost_piece: bool,
    /// Set while the connection has no room for the stream.
    draining: Option<Draining>,
    watch: NodeWatch,
    sends: Arc<WatchSends>,
    holder: Option<WatchHolder>,
    audit: Option<Arc<AuditedStream>>,
    watchers: Watchers,
}

struct Draining {
    /// The bytes that waited for the client at the last check.
    buffered: usize,
    next_check: Pin<Box<Sleep>>,
}

impl Stream {
    /// Passes requests to the node and responses to the client. Ready when the stream ends.
    fn poll(&mut self, responses: &mut Responses, cx: &mut task::Context<'_>) -> Poll<Abort> {
        let mut requests = 0;
        while !self.half_closed && !self.watch.is_backlogged() && requests < BURST {
            requests += 1;
            match self.requests.poll_next(cx) {
                Poll::Ready(Some(Ok(request))) => {
                    self.holder.iter_mut().for_each(|holder| holder.received(&request));
                    self.request(request);
                }
                Poll::Ready(Some(Err(status))) => return Poll::Ready(status.into()),
                Poll::Ready(None) => self.half_closed = true,
                Poll::Pending => break,
            }
        }
        // Requests stay unread until responses have made room.
        let unread = self.watch.is_backlogged() || requests == BURST;
        let mut searches = 0;
        for _ in 0..BURST {
            match responses.poll_ready(cx) {
                Poll::Ready(true) => self.draining = None,
                Poll::Ready(false) => return Poll::Ready(Abort::Gone),
                Poll::Pending => {
                    self.follow_draining(responses, cx);
                    return self.wait(true);
                }
            }
            if self.watch.unsent_bytes() > 0 {
                match self.watch.next_piece() {
                    Ok(piece) => responses.send_piece(piece.into()),
                    Err(error) => {
                        self.has_lost_piece = true;
                        return Poll::Ready(error.into());
                    }
                }
                break;
            }
            searches += usize::from(!self.watch.has_response());
            if searches > SEARCHES {
                break;
            }
            match self.watch.poll_next(cx) {
                Poll::Ready(Some(response)) => self.send(responses, &response, cx),
                Poll::Ready(None) => return Poll::Ready(self.watch.end().into()),
                Poll::Pending if unread => break,
                Poll::Pending => return self.wait(false),
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// A slow client can take minutes for one response. The node must learn that it keeps reading,
    /// or a compaction would cancel its watchers.
    fn follow_draining(&mut self, responses: &Responses, cx: &mut task::Context<'_>) {
        loop {
            let draining = self.draining.get_or_insert_with(|| Draining {
                buffered: responses.buffered(),
                next_check: Box::pin(sleep(DRAIN_CHECK)),
            });
            if draining.next_check.as_mut().poll(cx).is_pending() {
                return;
            }
            if responses.buffered() < draining.buffered {
                self.watch.note_reading();
            }
            self.draining = None;
        }
    }

    /// Sends the rest of a long response, because the stream's status can only follow a whole one.
    async fn complete_response(&mut self, responses: &mut Responses) -> Result<(), Abort> {
        while !self.has_lost_piece
            && self.watch.unsent_bytes() > 0
            && poll_fn(|cx| responses.poll_ready(cx)).await
        {
            responses.send_piece(self.watch.next_piece()?.into());
            yield_now().await;
        }
        Ok(())
    }

    /// A watcher beyond the caller's limit is cancelled alone, because an error of the stream would
    /// end all its watchers.
    fn request(&mut self, request: WatchRequest) {
        let range = match &request.request_union {
            Some(RequestUnion::CreateRequest(it)) => Some((it.key.clone(), it.range_end.clone())),
            _ => None,
        };
        if range.is_some()
            && let Err(error) = self.watchers.add()
        {
            return self.watch.refuse_create(&error);
        }
        if let Err(error) = self.watch.checked_request(request)
            && let (Some(audit), Some((key, range_end))) = (&self.audit, range)
        {
            audit.report(&|| Operations::of_read("watch", &key, &range_end), Some(error.message()));
        }
        self.watchers.reduce_to(self.watch.watchers());
    }

    fn wait(&self, is_for_client: bool) -> Poll<Abort> {
        self.holder.iter().for_each(|holder| holder.set_waiting(is_for_client));
        Poll::Pending
    }

    fn send(
        &mut self,
        responses: &mut Responses,
        response: &WatchResponse,
        cx: &mut task::Context<'_>,
    ) {
        self.watchers.reduce_to(self.watch.watchers());
        let start = Instant::now();
        match self.watch.unsent_bytes() {
            0 => responses.send(response),
            unsent => {
                responses.begin_message(response.encoded_len() + unsent);
                responses.send_piece(response.encode_to_vec().into());
            }
        }
        let count = 1 + self.send_alike(responses, response, cx);
        self.sends.sent(response, count, start.elapsed());
        self.holder.iter_mut().for_each(|holder| holder.sent(response, responses.sent_bytes));
    }

    /// Sends `response` to the next watchers that get the same events, while there is room. Returns
    /// their number.
    fn send_alike(
        &mut self,
        responses: &mut Responses,
        response: &WatchResponse,
        cx: &mut task::Context<'_>,
    ) -> u64 {
        let mut encoded = None;
        let mut count = 0;
        while !response.events.is_empty()
            && responses.poll_ready(cx) == Poll::Ready(true)
            && let Some(watch_id) = self.watch.next_alike()
        {
            let encoded = encoded.get_or_insert_with(|| EncodedEvents::of(response));
            encoded.watch_id = watch_id;
            responses.send(encoded);
            count += 1;
        }
        count
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        if self.watch.watchers() > STEP_KEYS
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let watchers = self.watch.take_watchers();
            runtime.spawn_blocking(move || drop(watchers));
        }
    }
}

/// A [`WatchResponse`] with events, whose nested messages are encoded already.
#[derive(Message)]
struct EncodedEvents {
    #[prost(bytes = "vec", optional, tag = "1")]
    header: Option<Vec<u8>>,
    #[prost(int64, tag = "2")]
    watch_id: i64,
    #[prost(bytes = "bytes", repeated, tag = "11")]
    events: Vec<Bytes>,
}

impl EncodedEvents {
    fn of(response: &WatchResponse) -> EncodedEvents {
        EncodedEvents {
            header: response.header.as_ref().map(Message::encode_to_vec),
            watch_id: response.watch_id,
            events: response.events.iter().map(|event| event.encode_to_vec().into()).collect(),
        }
    }
}

/// How long sending took, by kind of response.
pub(crate) struct WatchSends {
    pub(crate) events: Distribution,
    pub(crate) per_event: Distribution,
    /// Responses that create or cancel a watcher.
    pub(crate) control: Distribution,
    pub(crate) progress: Distribution,
}

impl Default for WatchSends {
    fn default() -> Self {
        let new = || Distribution::new(0.001, 14);
        WatchSends { events: new(), per_event: new(), control: new(), progress: new() }
    }
}

impl WatchSends {
    /// `count` watchers have got the events of `response`.
    fn sent(&self, response: &WatchResponse, count: u64, took: Duration) {
        let events = response.events.len();
        if response.created || response.canceled {
            self.control.took(took);
        } else if events == 0 {
            self.progress.took(took);
        } else {
            let each = took.as_secs_f64() / count as f64;
            self.events.observe_times(each, count);
            self.per_event.observe_times(each / events as f64, count);
        }
    }
}
