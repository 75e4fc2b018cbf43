//! `etcdserverpb.Watch`: one stream with many watchers.
//!
//! The node's watch stream is a cursor, so nothing is queued here: it is polled only when the
//! connection's send buffer has space for a response. A slow client delays only its own stream.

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
use coracle_core::metrics::ExponentialHistogram;
use coracle_core::node::NodeWatch;
use coracle_core::platform::yield_now;
use prost::Message;
use tokio::time::{Sleep, sleep};

use super::CallContext;
use crate::activity::WatchTracker;
use crate::audit::Operations;
use crate::callers::WatcherPermits;
use crate::front::call::{RequestReceiver, ResponseSender, StreamAbort};
use crate::front::call_audit::StreamAudit;

/// Maximum number of requests read, and of distinct responses sent, in one poll before yielding to
/// the connection's other streams (WATCH-21). The poll also ends when the send buffer is full.
const MAX_MESSAGES_PER_POLL: usize = 512;
/// The maximum number of event lookups per poll. A lookup that reads the MVCC history can take
/// milliseconds.
const MAX_SEARCHES_PER_POLL: usize = 2;
/// How often a stream with a full send buffer checks whether its client is still reading.
const DRAIN_CHECK_INTERVAL: Duration = Duration::from_secs(2);

pub(super) async fn watch(
    context: &CallContext,
    by: Caller,
    requests: RequestReceiver<WatchRequest>,
    responses: &mut ResponseSender,
) -> Result<(), StreamAbort> {
    let mut watch = context.member.watch(by).await;
    watch.respond_in_chunks();
    let tracker = responses.client.take().map(|tracker| WatchTracker::new(*tracker));
    let watchers = WatcherPermits::new(context.session.clone());
    let mut stream = WatchCall {
        requests,
        half_closed: false,
        chunk_read_failed: false,
        drain_progress: None,
        watch,
        send_metrics: context.watch_send_metrics.clone(),
        tracker,
        audit: responses.audit.clone(),
        watchers,
    };
    let result =
        context.abort_on_leader_loss(poll_fn(|cx| stream.poll(responses, cx).map(Err))).await;
    stream.complete_response(responses).await?;
    result
}

struct WatchCall {
    requests: RequestReceiver<WatchRequest>,
    /// The client sends no more requests, but still wants events (WATCH-19).
    half_closed: bool,
    /// Set if a chunk of the current response could not be read, so the response cannot be
    /// completed.
    chunk_read_failed: bool,
    /// Set while the stream's send buffer is full.
    drain_progress: Option<DrainProgress>,
    watch: NodeWatch,
    send_metrics: Arc<WatchSendMetrics>,
    tracker: Option<WatchTracker>,
    audit: Option<Arc<StreamAudit>>,
    watchers: WatcherPermits,
}

struct DrainProgress {
    /// Number of bytes buffered for the client at the last check.
    buffered_bytes: usize,
    next_check: Pin<Box<Sleep>>,
}

impl WatchCall {
    /// Passes requests to the node and responses to the client. Ready when the stream ends.
    fn poll(
        &mut self,
        responses: &mut ResponseSender,
        cx: &mut task::Context<'_>,
    ) -> Poll<StreamAbort> {
        let mut requests = 0;
        while !self.half_closed && !self.watch.is_backlogged() && requests < MAX_MESSAGES_PER_POLL {
            requests += 1;
            match self.requests.poll_next(cx) {
                Poll::Ready(Some(Ok(request))) => {
                    self.tracker.iter_mut().for_each(|tracker| tracker.on_request(&request));
                    self.handle_request(request);
                }
                Poll::Ready(Some(Err(status))) => return Poll::Ready(status.into()),
                Poll::Ready(None) => self.half_closed = true,
                Poll::Pending => break,
            }
        }
        // Requests may remain unread, because of the per-poll limit or because the node's response
        // backlog must drain first.
        let unread = self.watch.is_backlogged() || requests == MAX_MESSAGES_PER_POLL;
        let mut searches = 0;
        for _ in 0..MAX_MESSAGES_PER_POLL {
            match responses.poll_ready(cx) {
                Poll::Ready(true) => self.drain_progress = None,
                Poll::Ready(false) => return Poll::Ready(StreamAbort::ClientGone),
                Poll::Pending => {
                    self.track_drain_progress(responses, cx);
                    return self.mark_waiting(true);
                }
            }
            if self.watch.unsent_bytes() > 0 {
                match self.watch.next_chunk() {
                    Ok(chunk) => responses.send_chunk(chunk.into()),
                    Err(error) => {
                        self.chunk_read_failed = true;
                        return Poll::Ready(error.into());
                    }
                }
                break;
            }
            searches += usize::from(!self.watch.has_response());
            if searches > MAX_SEARCHES_PER_POLL {
                break;
            }
            match self.watch.poll_next(cx) {
                Poll::Ready(Some(response)) => self.send(responses, &response, cx),
                Poll::Ready(None) => return Poll::Ready(self.watch.close_reason().into()),
                Poll::Pending if unread => break,
                Poll::Pending => return self.mark_waiting(false),
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Notifies the node while a slow client is still reading. Sending one response can take
    /// minutes, and a compaction would otherwise cancel the client's watchers.
    fn track_drain_progress(&mut self, responses: &ResponseSender, cx: &mut task::Context<'_>) {
        loop {
            let draining = self.drain_progress.get_or_insert_with(|| DrainProgress {
                buffered_bytes: responses.buffered(),
                next_check: Box::pin(sleep(DRAIN_CHECK_INTERVAL)),
            });
            if draining.next_check.as_mut().poll(cx).is_pending() {
                return;
            }
            if responses.buffered() < draining.buffered_bytes {
                self.watch.record_read_progress();
            }
            self.drain_progress = None;
        }
    }

    /// Sends the rest of a partly sent response, because the stream's status can only follow a
    /// complete message.
    async fn complete_response(
        &mut self,
        responses: &mut ResponseSender,
    ) -> Result<(), StreamAbort> {
        while !self.chunk_read_failed
            && self.watch.unsent_bytes() > 0
            && poll_fn(|cx| responses.poll_ready(cx)).await
        {
            responses.send_chunk(self.watch.next_chunk()?.into());
            yield_now().await;
        }
        Ok(())
    }

    /// Passes a request to the node. A watcher over the caller's limit is cancelled individually,
    /// because a stream error would end all of the stream's watchers.
    fn handle_request(&mut self, request: WatchRequest) {
        let range = match &request.request_union {
            Some(RequestUnion::CreateRequest(it)) => Some((it.key.clone(), it.range_end.clone())),
            _ => None,
        };
        if range.is_some()
            && let Err(error) = self.watchers.add()
        {
            return self.watch.reject_create(&error);
        }
        if let Err(error) = self.watch.checked_request(request)
            && let (Some(audit), Some((key, range_end))) = (&self.audit, range)
        {
            audit.report(
                &|| Operations::from_read("watch", &key, &range_end),
                Some(error.message()),
            );
        }
        self.watchers.reduce_to(self.watch.watcher_count());
    }

    fn mark_waiting(&self, is_for_client: bool) -> Poll<StreamAbort> {
        self.tracker.iter().for_each(|tracker| tracker.set_waiting(is_for_client));
        Poll::Pending
    }

    fn send(
        &mut self,
        responses: &mut ResponseSender,
        response: &WatchResponse,
        cx: &mut task::Context<'_>,
    ) {
        self.watchers.reduce_to(self.watch.watcher_count());
        let start = Instant::now();
        match self.watch.unsent_bytes() {
            0 => responses.send(response),
            unsent => {
                responses.begin_message(response.encoded_len() + unsent);
                responses.send_chunk(response.encode_to_vec().into());
            }
        }
        let count = 1 + self.fan_out(responses, response, cx);
        self.send_metrics.record(response, count, start.elapsed());
        self.tracker
            .iter_mut()
            .for_each(|tracker| tracker.on_response(response, responses.sent_bytes));
    }

    /// Sends `response` to each subsequent watcher that gets the same events, while there is buffer
    /// space. Returns the number of those watchers.
    fn fan_out(
        &mut self,
        responses: &mut ResponseSender,
        response: &WatchResponse,
        cx: &mut task::Context<'_>,
    ) -> u64 {
        let mut encoded = None;
        let mut count = 0;
        while !response.events.is_empty()
            && responses.poll_ready(cx) == Poll::Ready(true)
            && let Some(watch_id) = self.watch.next_identical()
        {
            let encoded = encoded.get_or_insert_with(|| EncodedEvents::from_response(response));
            encoded.watch_id = watch_id;
            responses.send(encoded);
            count += 1;
        }
        count
    }
}

impl Drop for WatchCall {
    fn drop(&mut self) {
        if self.watch.watcher_count() > STEP_KEYS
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
    fn from_response(response: &WatchResponse) -> EncodedEvents {
        EncodedEvents {
            header: response.header.as_ref().map(Message::encode_to_vec),
            watch_id: response.watch_id,
            events: response.events.iter().map(|event| event.encode_to_vec().into()).collect(),
        }
    }
}

/// Send latencies of watch responses, by kind of response.
pub(crate) struct WatchSendMetrics {
    pub(crate) events: ExponentialHistogram,
    pub(crate) per_event: ExponentialHistogram,
    /// Responses that create or cancel a watcher.
    pub(crate) control: ExponentialHistogram,
    pub(crate) progress: ExponentialHistogram,
}

impl Default for WatchSendMetrics {
    fn default() -> Self {
        let new = || ExponentialHistogram::new(0.001, 14);
        WatchSendMetrics { events: new(), per_event: new(), control: new(), progress: new() }
    }
}

impl WatchSendMetrics {
    /// Records `took`, the duration of sending `response` to `count` watchers.
    fn record(&self, response: &WatchResponse, count: u64, took: Duration) {
        let events = response.events.len();
        if response.created || response.canceled {
            self.control.observe_duration(took);
        } else if events == 0 {
            self.progress.observe_duration(took);
        } else {
            let each = took.as_secs_f64() / count as f64;
            self.events.observe_many(each, count);
            self.per_event.observe_many(each / events as f64, count);
        }
    }
}
