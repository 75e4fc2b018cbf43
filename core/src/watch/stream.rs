//! One watch stream: its watchers, and the responses for its consumer.

mod recheck;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;

use self::recheck::Recheck;
use super::batch::{Batch, EventLocation, compacted_response};
use super::catch_up::{CatchUp, CatchUpRead, read_missed_revisions};
use super::hub::{Hub, StreamHandle, StreamPosition};
use super::interests::Interests;
use super::watcher::Watcher;
use crate::api::etcdserverpb::watch_request::RequestUnion;
use crate::api::etcdserverpb::{ResponseHeader, WatchCreateRequest, WatchRequest, WatchResponse};
use crate::error::{ApplyResult, Error, Fatal};
use crate::key_range::KeyRange;
use crate::limits::{
    WATCH_BATCH_BYTES, WATCH_BATCH_EVENTS, WATCH_BATCH_REVISIONS, WATCH_FRAGMENTED_BATCH_BYTES,
    WATCH_STREAM_LAG, WATCH_STREAM_REPLIES,
};

/// The watcher ID in responses that are for no watcher, or for all of them.
const NO_WATCHER: i64 = -1;
/// How many passes one poll makes before it yields to other tasks.
const PASSES_PER_POLL: usize = 8;
/// In a group of up to this many unsynced watchers, each event is matched by a linear scan of the
/// watchers instead of the index.
const LINEAR_SCAN_MAX_WATCHERS: usize = 16;
/// The number of event matches that cost as much as deleting one key, which is the unit of
/// `step_keys`.
const MATCHES_PER_KEY: usize = 64;

/// A client's watch stream: takes requests, and returns responses.
///
/// Nothing is computed before the consumer asks for a response. Response headers contain only the
/// revision.
pub struct WatchStream {
    hub: Arc<Hub>,
    handle: StreamHandle,
    /// The next revision that synced watchers need.
    cursor: i64,
    watchers: BTreeMap<u64, Watcher>,
    /// Maps the client-visible watch IDs to the watchers' serials.
    serials: BTreeMap<i64, u64>,
    /// IDs of watchers that a compaction cancelled. As in etcd, such an ID stays in use until the
    /// client sends its own cancel request, which gets a reply.
    compacted_ids: BTreeSet<i64>,
    interests: Interests<u64>,
    /// How many watchers have each [`Watcher::progress_floor`].
    progress_floors: BTreeMap<i64, usize>,
    catch_up: CatchUp,
    /// Whether the next pass serves the ring. Passes alternate between the ring and the unsynced
    /// watchers.
    is_ring_next: bool,
    /// Whether most events of the last catch-up batch matched a watcher. If so, scanning the
    /// history in order is cheaper than finding the events through the key index.
    is_history_dense: bool,
    batch: Batch,
    /// See [`WatchStream::respond_in_chunks`].
    in_chunks: bool,
    /// Replies to requests, and cancellations.
    replies: VecDeque<WatchResponse>,
    /// Cancellations of new watchers that start below the compact revision. As in etcd, they are
    /// sent after the replies to all requests that arrived together.
    rejections: VecDeque<WatchResponse>,
    /// Pending progress requests, each with the revision that the stream must reach before it
    /// responds.
    progress_requests: VecDeque<i64>,
    /// Watchers that should get a progress notification.
    progress_due: BTreeSet<u64>,
    /// The number of [access changes](Hub::require_recheck) that the watchers have been, or are
    /// being, checked against. `None` if they were restored.
    access_changes: Option<u64>,
    recheck: Option<Recheck>,
    next_serial: u64,
    next_watch_id: i64,
}

/// The result of a pass.
enum PassOutcome {
    Worked,
    /// The pass read the history, which may be slow, so the stream yields before the next pass.
    ReadHistory,
    Idle,
    Closed,
}

/// Handling of the client's requests.
impl WatchStream {
    pub(super) fn new(hub: Arc<Hub>, handle: StreamHandle, cursor: i64) -> WatchStream {
        WatchStream {
            access_changes: Some(hub.access_changes()),
            recheck: None,
            hub,
            handle,
            cursor,
            watchers: BTreeMap::new(),
            serials: BTreeMap::new(),
            compacted_ids: BTreeSet::new(),
            interests: Interests::default(),
            progress_floors: BTreeMap::new(),
            catch_up: CatchUp::default(),
            is_ring_next: true,
            is_history_dense: false,
            batch: Batch::default(),
            in_chunks: false,
            replies: VecDeque::new(),
            rejections: VecDeque::new(),
            progress_requests: VecDeque::new(),
            progress_due: BTreeSet::new(),
            next_serial: 0,
            next_watch_id: 0,
        }
    }

    /// Takes a request; [`WatchStream::next`] returns its reply, if it has one. A request without
    /// content is ignored (WATCH-20).
    pub fn request(&mut self, request: WatchRequest) {
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => self.create(create),
            Some(RequestUnion::CancelRequest(cancel)) => self.cancel(cancel.watch_id),
            Some(RequestUnion::ProgressRequest(_)) => self.request_progress(),
            None => {}
        }
    }

    /// Rejects a create request for which the client lacks permission. WATCH-17.
    pub fn reject_create(&mut self, reason: &str) {
        self.reject(self.hub.history.current_revision(), reason);
    }

    /// The number of watchers on this stream.
    pub fn watcher_count(&self) -> usize {
        self.watchers.len()
    }

    /// Backpressure: whether so many replies are queued that the caller should take some before it
    /// reads another request. A client that sends requests without reading must not exhaust the
    /// memory.
    pub fn is_backlogged(&self) -> bool {
        self.replies.len() + self.rejections.len() + self.progress_requests.len()
            >= WATCH_STREAM_REPLIES
    }

    /// Schedules progress notifications for all watchers that requested them, are synced, and had
    /// no event since the last tick (WATCH-13).
    pub fn progress_tick(&mut self) {
        let current = self.hub.history.current_revision();
        for (&serial, watcher) in &mut self.watchers {
            let is_eligible = watcher.synced && watcher.progress_floor <= current;
            if watcher.progress_notify && watcher.is_idle && is_eligible {
                self.progress_due.insert(serial);
            }
            watcher.is_idle = true;
        }
    }

    fn create(&mut self, request: WatchCreateRequest) {
        // Read the compact revision first, so that it is not above `current`.
        let compacted = self.hub.history.compact_revision();
        let current = self.hub.history.current_revision();
        if request.start_revision < 0 {
            return self.reject(current, Error::Compacted.message());
        }
        let Some(range) = watched_range(&request) else {
            return self.reject(current, "mvcc: watcher range is empty");
        };
        let Some(id) = self.choose_id(request.watch_id) else {
            return self.reject(current, "mvcc: duplicate watch ID provided on the WatchStream");
        };
        self.replies.push_back(WatchResponse { created: true, ..reply(current, id) });
        self.add(Watcher::new(id, range, &request, compacted, current));
    }

    fn add(&mut self, mut watcher: Watcher) {
        if watcher.next < watcher.compacted {
            self.compacted_ids.insert(watcher.id);
            return self.rejections.push_back(compacted_response(watcher.id, watcher.compacted));
        }
        let serial = self.next_serial;
        self.next_serial += 1;
        self.interests.add(&watcher.range, &serial);
        // Subscribing makes later matching revisions pending. Revisions already published, from the
        // stream's cursor on, must still be processed for all of the stream's watchers.
        self.cursor = self.hub.subscribe(&self.handle, &watcher.range);
        watcher.synced = watcher.next >= self.cursor;
        if !watcher.synced {
            self.catch_up.insert(watcher.next, serial);
            self.hub.count_slow(1, 0);
        }
        *self.progress_floors.entry(watcher.progress_floor).or_default() += 1;
        self.serials.insert(watcher.id, serial);
        self.watchers.insert(serial, watcher);
        self.update_unsent();
    }

    /// The ID for a new watcher: the requested one or, if that is 0, the next free one. `None` if
    /// the requested ID is in use.
    fn choose_id(&mut self, requested: i64) -> Option<i64> {
        if requested != 0 {
            return (!self.is_taken(requested)).then_some(requested);
        }
        while self.is_taken(self.next_watch_id) {
            self.next_watch_id += 1;
        }
        self.next_watch_id += 1;
        Some(self.next_watch_id - 1)
    }

    fn is_taken(&self, id: i64) -> bool {
        self.serials.contains_key(&id) || self.compacted_ids.contains(&id)
    }

    fn reject(&mut self, current: i64, reason: &str) {
        self.replies.push_back(WatchResponse {
            created: true,
            canceled: true,
            cancel_reason: reason.to_owned(),
            ..reply(current, NO_WATCHER)
        });
    }

    fn cancel(&mut self, id: i64) {
        // There is no reply for an unknown watcher (WATCH-10).
        let serial = self.serials.get(&id).copied();
        if let Some(serial) = serial {
            self.remove(serial);
        }
        self.rejections.retain(|rejection| rejection.watch_id != id);
        if self.compacted_ids.remove(&id) || serial.is_some() {
            let current = self.hub.history.current_revision();
            self.replies.push_back(WatchResponse { canceled: true, ..reply(current, id) });
        }
    }

    fn remove(&mut self, serial: u64) {
        let Some(watcher) = self.watchers.remove(&serial) else { return };
        self.serials.remove(&watcher.id);
        if let Some(others) =
            self.progress_floors.remove(&watcher.progress_floor).filter(|all| *all > 1)
        {
            self.progress_floors.insert(watcher.progress_floor, others - 1);
        }
        self.interests.remove(&watcher.range, &serial);
        self.hub.unsubscribe(&self.handle, &watcher.range);
        self.progress_due.remove(&serial);
        if self.batch.next_serial() == Some(serial) {
            self.batch.skip();
        }
        if !watcher.synced {
            self.catch_up.remove(watcher.next, serial);
            self.hub.count_slow(0, 1);
        }
    }

    /// Queues a progress request, which gets its response once everything up to the current
    /// revision is sent. If any watcher is unsynced, the request is dropped and the client retries
    /// (WATCH-11).
    fn request_progress(&mut self) {
        let current = self.hub.history.current_revision();
        if self.catch_up.is_empty() && self.may_report_progress(current) {
            self.progress_requests.push_back(current);
        }
    }

    /// Whether progress may be reported at `revision`: there are watchers, and none has a progress
    /// floor above it.
    fn may_report_progress(&self, revision: i64) -> bool {
        self.progress_floors.last_key_value().is_some_and(|(highest, _)| *highest <= revision)
    }
}

/// Responses to the client.
impl WatchStream {
    /// The next response; `None` when the hub is closed. Dropping the future loses no response.
    ///
    /// # Errors
    /// Fails if the history could not be read. The member must then stop.
    pub async fn next(&mut self) -> Option<Result<WatchResponse, Fatal>> {
        poll_fn(|context| self.poll_next(context)).await
    }

    /// Enables chunked responses: the response for a large revision holds only its first events, so
    /// that streams do not each hold a copy of it. While [`WatchStream::unsent_bytes`] is not 0,
    /// the caller must take [`WatchStream::next_chunk`] instead of the next response.
    pub fn respond_in_chunks(&mut self) {
        self.in_chunks = true;
    }

    /// Whether a response is already queued, so that producing it needs no search for events.
    pub fn has_response(&self) -> bool {
        !self.replies.is_empty() || self.batch.next_serial().is_some()
    }

    /// Consumes the next response if it equals the last response with events except for the watch
    /// ID, and returns that ID. The caller can then reuse the encoded events.
    pub fn take_identical_response(&mut self) -> Option<i64> {
        let serial = self.batch.next_serial().filter(|_| self.replies.is_empty())?;
        let watcher = self.watchers.get_mut(&serial)?;
        self.batch.reuse_response(watcher, &self.hub).then(|| {
            watcher.is_idle = false;
            watcher.id
        })
    }

    /// The number of bytes of the last response that remain to be sent as chunks.
    pub fn unsent_bytes(&self) -> usize {
        self.batch.unsent_bytes()
    }

    /// The next chunk of the last response's unsent bytes; empty if this step found none.
    ///
    /// # Errors
    /// Fails like [`WatchStream::next`], or if a compaction has removed the remaining events. The
    /// caller must then abort the message and end the stream, and the client resumes after its last
    /// complete response.
    pub fn next_chunk(&mut self) -> ApplyResult<Vec<u8>> {
        let chunk = self.batch.next_chunk(&self.hub);
        self.update_unsent();
        chunk
    }

    /// Records that the consumer is about to take a response or a chunk. The hub keeps compacted
    /// history only for a stream that keeps reading.
    pub fn mark_reading(&self, now: Duration) {
        self.handle.set_read_at(Some(now));
    }

    /// Reports to the hub the oldest revision that the watchers still need, excluding pending
    /// revisions.
    fn update_unsent(&self) {
        self.handle.set_unsent(
            self.batch.oldest_revision().into_iter().chain(self.catch_up.oldest_revision()).min(),
        );
    }

    /// The poll-based form of [`WatchStream::next`].
    pub fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<WatchResponse, Fatal>>> {
        let polled = self.poll_passes(context);
        self.update_unsent();
        polled
    }

    fn poll_passes(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<WatchResponse, Fatal>>> {
        self.handle.0.waker.register(context.waker());
        for _ in 0..PASSES_PER_POLL {
            if !self.batch.is_fragmented() {
                // This follows the pass that built the batch, so it sees every access change that
                // preceded the batch's events.
                let is_checked = self.replies.is_empty() && self.continue_recheck();
                if let Some(reply) = self.replies.pop_front() {
                    return Poll::Ready(Some(Ok(reply)));
                } else if !is_checked {
                    break;
                }
            }
            match self.next_batch_response() {
                Ok(Poll::Ready(None)) => {}
                Ok(Poll::Ready(Some(response))) => return Poll::Ready(Some(Ok(response))),
                Ok(Poll::Pending) => break,
                Err(fatal) => return Poll::Ready(Some(Err(fatal))),
            }
            match self.run_pass() {
                Ok(PassOutcome::Worked) => {}
                Ok(PassOutcome::ReadHistory) if self.batch.next_serial().is_some() => {}
                Ok(PassOutcome::ReadHistory) => break,
                Ok(PassOutcome::Idle) => {
                    self.handle.set_read_at(None);
                    return Poll::Pending;
                }
                Ok(PassOutcome::Closed) => return Poll::Ready(None),
                Err(fatal) => return Poll::Ready(Some(Err(fatal))),
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }

    fn next_batch_response(&mut self) -> Result<Poll<Option<WatchResponse>>, Fatal> {
        while let Some(serial) = self.batch.next_serial() {
            let Some(watcher) = self.watchers.get_mut(&serial) else {
                self.batch.skip();
                continue;
            };
            let response = match self.batch.respond(watcher, &self.hub, self.in_chunks)? {
                Poll::Ready(Some(response)) => response,
                Poll::Ready(None) => continue,
                Poll::Pending => return Ok(Poll::Pending),
            };
            watcher.is_idle = false;
            if response.canceled {
                self.cancel_by_server(serial);
            }
            return Ok(Poll::Ready(Some(response)));
        }
        Ok(Poll::Ready(None))
    }

    /// Produces the next batch or reply. The previous batch must have been consumed.
    fn run_pass(&mut self) -> Result<PassOutcome, Fatal> {
        let mut pending = false;
        match self.hub.position(&self.handle) {
            StreamPosition::Closed => return Ok(PassOutcome::Closed),
            StreamPosition::CaughtUp(cursor) => self.cursor = cursor,
            StreamPosition::Pending(cursor) => {
                self.cursor = cursor;
                pending = true;
            }
            StreamPosition::Behind { from, cursor } => self.mark_all_unsynced(from, cursor),
        }
        if !self.rejections.is_empty() {
            self.replies.append(&mut self.rejections);
            return Ok(PassOutcome::Worked);
        }
        if self.report_progress() {
            return Ok(PassOutcome::Worked);
        }
        if pending && (self.is_ring_next || self.catch_up.is_empty()) {
            self.is_ring_next = false;
            self.batch_from_ring();
        } else if !self.catch_up.is_empty() {
            self.is_ring_next = true;
            self.batch_from_history()?;
            if !self.catch_up.is_empty() {
                return Ok(PassOutcome::ReadHistory);
            }
        } else {
            let awaited = self.progress_requests.front();
            if awaited.is_none_or(|&revision| !self.hub.await_revision(&self.handle, revision)) {
                return Ok(PassOutcome::Idle);
            }
        }
        Ok(PassOutcome::Worked)
    }

    /// Queues the scheduled progress notifications. Every synced watcher has already received all
    /// events before the cursor.
    fn report_progress(&mut self) -> bool {
        let revision = self.cursor - 1;
        let before = self.replies.len();
        while let Some(serial) = self.progress_due.pop_first() {
            let Some(watcher) = self.watchers.get(&serial) else { continue };
            if watcher.synced && watcher.is_idle && watcher.progress_floor <= revision {
                self.replies.push_back(reply(revision, watcher.id));
            }
        }
        let due = self.progress_requests.front().is_some_and(|&reached| reached <= revision);
        if due && self.catch_up.is_empty() {
            self.progress_requests.pop_front();
            if self.may_report_progress(revision) {
                self.replies.push_back(reply(revision, NO_WATCHER));
            }
            return true;
        }
        self.replies.len() > before
    }

    /// Makes all synced watchers unsynced. They need the revisions between `from` and `cursor`,
    /// which the ring no longer has.
    fn mark_all_unsynced(&mut self, from: i64, cursor: i64) {
        let mut count = 0;
        for (&serial, watcher) in &mut self.watchers {
            if watcher.synced && watcher.next < cursor {
                watcher.synced = false;
                watcher.next = watcher.next.max(from);
                self.catch_up.insert(watcher.next, serial);
                count += 1;
            }
        }
        self.cursor = cursor;
        self.hub.count_slow(count, 0);
    }

    /// Makes a batch for the synced watchers from the ring. As in etcd, a stream that keeps up gets
    /// one response per revision, and one that lags gets several revisions in one response.
    fn batch_from_ring(&mut self) {
        let max_revisions = WATCH_BATCH_REVISIONS;
        let max_bytes = WATCH_BATCH_BYTES.min(self.hub.options.batch_bytes);
        let slice = self.hub.take_pending(&self.handle, max_revisions, max_bytes);
        let lags = slice.backlog > WATCH_STREAM_LAG;
        let mut batch = Batch::new(slice.entries.clone());
        let mut found: BTreeMap<u64, VecDeque<_>> = BTreeMap::new();
        let (mut total, max_matches) = (0, self.hub.options.step_keys * MATCHES_PER_KEY);
        for (index, entry) in slice.entries.iter().enumerate() {
            if total > WATCH_BATCH_EVENTS {
                self.hub.return_pending(&self.handle, entry.revision);
                break;
            }
            let needs = |watcher: &Watcher| watcher.synced && watcher.next <= entry.revision;
            let mut events = entry.events.iter().enumerate();
            while let Some((event_index, event)) =
                (total <= max_matches).then(|| events.next()).flatten()
            {
                let Some(kv) = &event.kv else { continue };
                self.interests.visit(&kv.key, &mut |serial| {
                    let Some(watcher) = self.watchers.get(serial) else { return };
                    if needs(watcher) && watcher.passes_filters(event) {
                        let locations = found.entry(*serial).or_default();
                        locations.push_back(EventLocation::new(index, event_index));
                        total += 1;
                    }
                });
            }
            if entry.oversized.is_some() || events.len() > 0 {
                let watchers = self.watchers.iter().filter(|(_, watcher)| needs(watcher));
                batch.queue_unmatched_deliveries(std::mem::take(&mut found), index, watchers);
                total = usize::MAX;
            }
            self.cursor = entry.revision + 1;
            if !lags {
                batch.queue_deliveries(std::mem::take(&mut found), entry.revision);
            }
        }
        batch.queue_deliveries(found, self.cursor - 1);
        self.batch = batch;
    }

    /// Builds a batch for one group of unsynced watchers, and advances the group.
    fn batch_from_history(&mut self) -> Result<(), Fatal> {
        let Some((from, until, group)) = self.catch_up.pop_next_group(self.cursor) else {
            return Ok(());
        };
        let fragment = |serial: &u64| self.watchers.get(serial).is_some_and(|w| w.fragment);
        let max_bytes = if group.iter().any(fragment) {
            WATCH_FRAGMENTED_BATCH_BYTES
        } else {
            WATCH_BATCH_BYTES
        };
        let watchers = group.iter().filter_map(|serial| self.watchers.get(serial));
        let ranges: Vec<_> = watchers.map(|watcher| watcher.range.borrowed()).collect();
        let max_bytes = max_bytes.min(self.hub.options.batch_bytes);
        match read_missed_revisions(
            &self.hub,
            (from, until),
            (&ranges, self.is_history_dense),
            max_bytes,
        )? {
            CatchUpRead::Compacted(compact_revision) => {
                self.cancel_compacted(group, compact_revision)
            }
            CatchUpRead::Slice { entries, next } => {
                let next = self.match_missed_events(from, next, &group, entries);
                self.advance_group(group, next);
                self.catch_up.mark_served(next);
            }
        }
        Ok(())
    }

    /// Builds a batch for `group` from `entries`, which cover the revisions `from..next`. Returns
    /// the group's new position.
    fn match_missed_events(
        &mut self,
        from: i64,
        next: i64,
        group: &BTreeSet<u64>,
        entries: Vec<Arc<super::RevisionEvents>>,
    ) -> i64 {
        let mut found: BTreeMap<u64, VecDeque<_>> = BTreeMap::new();
        let (mut total, max_matches) = (0, self.hub.options.step_keys * MATCHES_PER_KEY);
        let mut reached = next;
        let mut batch = Batch::new(entries.clone());
        for (index, entry) in entries.iter().enumerate() {
            if total > WATCH_BATCH_EVENTS {
                reached = entry.revision;
                break;
            }
            let mut events = entry.events.iter().enumerate();
            while let Some((event_index, event)) =
                (total <= max_matches).then(|| events.next()).flatten()
            {
                let Some(kv) = &event.kv else { continue };
                let mut add = |serial: &u64, watcher: &Watcher| {
                    if watcher.passes_filters(event) {
                        found
                            .entry(*serial)
                            .or_default()
                            .push_back(EventLocation::new(index, event_index));
                        total += 1;
                    }
                };
                if group.len() <= LINEAR_SCAN_MAX_WATCHERS {
                    let members = group.iter().filter_map(|s| Some((s, self.watchers.get(s)?)));
                    members
                        .filter(|(_, watcher)| watcher.range.contains(&kv.key))
                        .for_each(|(serial, watcher)| add(serial, watcher));
                } else {
                    self.interests.visit(&kv.key, &mut |serial| {
                        let Some(watcher) = self.watchers.get(serial) else { return };
                        if !watcher.synced && watcher.next == from {
                            add(serial, watcher);
                        }
                    });
                }
            }
            if entry.oversized.is_some() || events.len() > 0 {
                let watchers = group.iter().filter_map(|it| self.watchers.get_key_value(it));
                batch.queue_unmatched_deliveries(std::mem::take(&mut found), index, watchers);
                total = usize::MAX;
            }
        }
        let read: usize = entries.iter().map(|entry| entry.events.len()).sum();
        self.is_history_dense = total > read / 2 && entries.len() as i64 * 2 > next - from;
        batch.queue_deliveries(found, reached - 1);
        self.batch = batch;
        reached
    }

    /// Moves `group` to `next`. If that is the stream's cursor, its watchers become synced.
    fn advance_group(&mut self, group: BTreeSet<u64>, next: i64) {
        let synced = next >= self.cursor;
        let mut caught_up = 0;
        for serial in group {
            let Some(watcher) = self.watchers.get_mut(&serial) else { continue };
            watcher.next = next;
            watcher.synced = synced;
            if synced {
                caught_up += 1;
            } else {
                self.catch_up.insert(next, serial);
            }
        }
        self.hub.count_slow(0, caught_up);
    }

    /// Removes a watcher that the server cancels, and keeps its ID reserved. Returns the ID.
    fn cancel_by_server(&mut self, serial: u64) -> Option<i64> {
        let id = self.watchers.get(&serial)?.id;
        self.remove(serial);
        self.compacted_ids.insert(id);
        Some(id)
    }

    /// Cancels the watchers of `group`, whose next revision is compacted.
    fn cancel_compacted(&mut self, group: BTreeSet<u64>, compact_revision: i64) {
        for serial in group {
            let Some(id) = self.cancel_by_server(serial) else { continue };
            self.replies.push_back(compacted_response(id, compact_revision));
        }
    }
}

/// The serializable state of a stream that has sent all its responses.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SavedStream {
    #[prost(message, repeated, tag = "1")]
    watchers: Vec<WatchCreateRequest>,
    /// The revision up to which the watchers have received all events.
    #[prost(int64, tag = "2")]
    revision: i64,
    #[prost(int64, repeated, tag = "3")]
    compacted_ids: Vec<i64>,
    #[prost(int64, tag = "4")]
    next_watch_id: i64,
}

impl SavedStream {
    /// Whether any watcher has requested progress notifications.
    pub fn wants_progress(&self) -> bool {
        self.watchers.iter().any(|watcher| watcher.progress_notify)
    }
}

/// Saving and resuming a stream, for a host that stops the member while its clients stay connected.
impl WatchStream {
    /// The stream's state. [`WatchStream::poll_next`] must have found nothing to do since the last
    /// write.
    pub fn save(&self) -> SavedStream {
        SavedStream {
            watchers: self.watchers.values().map(Watcher::to_request).collect(),
            revision: self.hub.history.current_revision(),
            compacted_ids: self.compacted_ids.iter().copied().collect(),
            next_watch_id: self.next_watch_id,
        }
    }

    /// Restores the `saved` watchers on this new stream, without sending any reply.
    pub fn resume(&mut self, saved: SavedStream) {
        let compacted = self.hub.history.compact_revision();
        self.compacted_ids = saved.compacted_ids.into_iter().collect();
        for request in &saved.watchers {
            let Some(range) = watched_range(request) else { continue };
            let mut watcher =
                Watcher::new(request.watch_id, range, request, compacted, saved.revision);
            watcher.next = watcher.next.max(saved.revision + 1);
            self.add(watcher);
        }
        self.next_watch_id = saved.next_watch_id;
        self.access_changes = None;
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        while let Some((&serial, _)) = self.watchers.first_key_value() {
            self.remove(serial);
        }
        self.hub.remove(&self.handle);
    }
}

/// A response for watcher `id` with only this revision in its header.
fn reply(revision: i64, id: i64) -> WatchResponse {
    WatchResponse {
        header: Some(ResponseHeader { revision, ..ResponseHeader::default() }),
        watch_id: id,
        ..WatchResponse::default()
    }
}

/// The key range of a create request (WATCH-02); `None` if the range is empty.
fn watched_range(request: &WatchCreateRequest) -> Option<KeyRange<Bytes>> {
    const FIRST_KEY: Bytes = Bytes::from_static(b"\0");
    let start = if request.key.is_empty() { FIRST_KEY } else { request.key.clone() };
    match &request.range_end {
        end if end.is_empty() => Some(KeyRange::Key(start)),
        end if *end == FIRST_KEY => Some(KeyRange::From(start)),
        end => (*end > start).then(|| KeyRange::Between(start, end.clone())),
    }
}
