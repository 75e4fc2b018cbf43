//! One watch stream: its watchers, and the responses for its consumer.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;

use super::batch::{Batch, Place, compacted};
use super::catch_up::{CatchUp, Past, read_past};
use super::hub::{Hub, Position, StreamHandle};
use super::interests::Interests;
use super::watcher::Watcher;
use crate::api::etcdserverpb::watch_request::RequestUnion;
use crate::api::etcdserverpb::{ResponseHeader, WatchCreateRequest, WatchRequest, WatchResponse};
use crate::error::{Answer, Error, Fatal};
use crate::key_range::KeyRange;
use crate::limits::{
    WATCH_BATCH_BYTES, WATCH_BATCH_EVENTS, WATCH_BATCH_REVISIONS, WATCH_FRAGMENTED_BATCH_BYTES,
    WATCH_STREAM_LAG, WATCH_STREAM_REPLIES,
};

/// The watcher ID in responses that are for no watcher, or for all of them.
const NO_WATCHER: i64 = -1;
/// How many passes one poll makes before it lets other tasks run.
const PASSES_PER_POLL: usize = 8;
/// In groups of up to this many unsynced watchers, each one is checked for every event.
const SMALL_GROUP: usize = 16;
/// Noting an event for a watcher is this many times less work than deleting a key.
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
    /// The watchers by their IDs, which the client knows.
    serials: BTreeMap<i64, u64>,
    /// IDs of watchers that a compaction cancelled. As in etcd, an ID stays in use until the client
    /// cancels it, which gets a reply.
    compacted_ids: BTreeSet<i64>,
    interests: Interests<u64>,
    /// How many watchers have each [`Watcher::progress_floor`].
    floors: BTreeMap<i64, usize>,
    catch_up: CatchUp,
    /// Whether unsynced watchers have had their turn, so that the ring is next.
    ring_turn: bool,
    /// Whether the unsynced watchers wanted most events of their last batch. Reading the history in
    /// order is cheaper than finding their events by the index then.
    is_past_dense: bool,
    batch: Batch,
    /// See [`WatchStream::respond_in_pieces`].
    in_pieces: bool,
    /// Replies to requests, and cancellations.
    replies: VecDeque<WatchResponse>,
    /// Cancellations of new watchers below the compact revision. As in etcd, they follow the
    /// replies to the requests that have arrived together.
    rejections: VecDeque<WatchResponse>,
    /// Unanswered progress requests, each with the revision that it must reach.
    progress_requests: VecDeque<i64>,
    /// Watchers that should get a progress notification.
    progress_due: BTreeSet<u64>,
    next_serial: u64,
    next_watch_id: i64,
}

/// The result of a pass.
enum Pass {
    Worked,
    /// This may have taken long, so other tasks run before the next pass.
    ReadHistory,
    Idle,
    Closed,
}

/// Requests of the client.
impl WatchStream {
    pub(super) fn new(hub: Arc<Hub>, handle: StreamHandle, cursor: i64) -> WatchStream {
        WatchStream {
            hub,
            handle,
            cursor,
            watchers: BTreeMap::new(),
            serials: BTreeMap::new(),
            compacted_ids: BTreeSet::new(),
            interests: Interests::default(),
            floors: BTreeMap::new(),
            catch_up: CatchUp::default(),
            ring_turn: true,
            is_past_dense: false,
            batch: Batch::default(),
            in_pieces: false,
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

    /// Rejects a request for a watcher that the client has no right to. WATCH-17.
    pub fn refuse_create(&mut self, reason: &str) {
        self.refuse(self.hub.history.current_revision(), reason);
    }

    /// The number of its watchers.
    pub fn watchers(&self) -> usize {
        self.watchers.len()
    }

    /// Whether so many replies are waiting that the caller should take some before it reads another
    /// request: a client that sends requests without reading must not fill the memory.
    pub fn is_backlogged(&self) -> bool {
        self.replies.len() + self.rejections.len() + self.progress_requests.len()
            >= WATCH_STREAM_REPLIES
    }

    /// Makes progress notifications due for all watchers that asked for them, are synced, and had
    /// no event since the last tick (WATCH-13).
    pub fn progress_tick(&mut self) {
        let current = self.hub.history.current_revision();
        for (&serial, watcher) in &mut self.watchers {
            let known = watcher.synced && watcher.progress_floor <= current;
            if watcher.progress_notify && watcher.quiet && known {
                self.progress_due.insert(serial);
            }
            watcher.quiet = true;
        }
    }

    fn create(&mut self, request: WatchCreateRequest) {
        // Read first, so that it is not above `current`.
        let compacted = self.hub.history.compact_revision();
        let current = self.hub.history.current_revision();
        if request.start_revision < 0 {
            return self.refuse(current, Error::Compacted.message());
        }
        let Some(range) = watched_range(&request) else {
            return self.refuse(current, "mvcc: watcher range is empty");
        };
        let Some(id) = self.choose_id(request.watch_id) else {
            return self.refuse(current, "mvcc: duplicate watch ID provided on the WatchStream");
        };
        self.replies.push_back(WatchResponse { created: true, ..reply(current, id) });
        self.add(Watcher::new(id, range, &request, compacted, current));
    }

    fn add(&mut self, mut watcher: Watcher) {
        if watcher.next < watcher.compacted {
            self.compacted_ids.insert(watcher.id);
            return self.rejections.push_back(compacted(watcher.id, watcher.compacted));
        }
        let serial = self.next_serial;
        self.next_serial += 1;
        self.interests.add(&watcher.range, &serial);
        // From now on, matching revisions are pending for the watcher. Revisions that were
        // published earlier, from the stream's cursor on, must still be processed for all its
        // watchers.
        self.cursor = self.hub.join(&self.handle, &watcher.range);
        watcher.synced = watcher.next >= self.cursor;
        if !watcher.synced {
            self.catch_up.insert(watcher.next, serial);
            self.hub.count_slow(1, 0);
        }
        *self.floors.entry(watcher.progress_floor).or_default() += 1;
        self.serials.insert(watcher.id, serial);
        self.watchers.insert(serial, watcher);
        self.note_unsent();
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

    fn refuse(&mut self, current: i64, reason: &str) {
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
        if let Some(others) = self.floors.remove(&watcher.progress_floor).filter(|all| *all > 1) {
            self.floors.insert(watcher.progress_floor, others - 1);
        }
        self.interests.remove(&watcher.range, &serial);
        self.hub.leave(&self.handle, &watcher.range);
        self.progress_due.remove(&serial);
        if self.batch.next_serial() == Some(serial) {
            self.batch.skip();
        }
        if !watcher.synced {
            self.catch_up.remove(watcher.next, serial);
            self.hub.count_slow(0, 1);
        }
    }

    /// Answers once everything up to the current revision was sent. If not all watchers are synced
    /// it does not answer, and the client asks again (WATCH-11).
    fn request_progress(&mut self) {
        let current = self.hub.history.current_revision();
        if self.catch_up.is_empty() && self.may_report(current) {
            self.progress_requests.push_back(current);
        }
    }

    /// Whether there are watchers, and none has a floor above `revision`.
    fn may_report(&self, revision: i64) -> bool {
        self.floors.last_key_value().is_some_and(|(highest, _)| *highest <= revision)
    }
}

/// Responses to the client.
impl WatchStream {
    /// The next response; `None` when the hub is closed. Dropping the future loses no response.
    ///
    /// # Errors
    /// If the history could not be read. The member must stop then.
    pub async fn next(&mut self) -> Option<Result<WatchResponse, Fatal>> {
        poll_fn(|context| self.poll_next(context)).await
    }

    /// Lets the response to a large revision have only its first events, so that streams do not
    /// each hold a copy of it. While [`WatchStream::unsent_bytes`] is not 0, the caller must take
    /// [`WatchStream::next_piece`] instead of the next response.
    pub fn respond_in_pieces(&mut self) {
        self.in_pieces = true;
    }

    /// Whether the next response needs no further search for events.
    pub fn has_response(&self) -> bool {
        !self.replies.is_empty() || self.batch.next_serial().is_some()
    }

    /// Takes the next response if it differs from the last one with events only by its watcher, and
    /// returns that watcher's ID. The caller then need not encode the events again.
    pub fn next_alike(&mut self) -> Option<i64> {
        let serial = self.batch.next_serial().filter(|_| self.replies.is_empty())?;
        let watcher = self.watchers.get_mut(&serial)?;
        self.batch.repeat(watcher, &self.hub).then(|| {
            watcher.quiet = false;
            watcher.id
        })
    }

    /// How many bytes must follow the encoding of the last response.
    pub fn unsent_bytes(&self) -> usize {
        self.batch.unsent_bytes()
    }

    /// The next of those bytes; none if a step has found none.
    ///
    /// # Errors
    /// As [`WatchStream::next`], or if a compaction has removed them. The caller must then abort
    /// the message and end the stream, and the client resumes after its last whole response.
    pub fn next_piece(&mut self) -> Answer<Vec<u8>> {
        let piece = self.batch.next_piece(&self.hub);
        self.note_unsent();
        piece
    }

    /// Records that the consumer is about to take a response or a piece. The hub keeps compacted
    /// history only for a stream that keeps reading.
    pub fn note_reading(&self, now: Duration) {
        self.handle.set_read_at(Some(now));
    }

    /// Tells the hub the oldest revision that the watchers need, apart from the pending ones.
    fn note_unsent(&self) {
        self.handle.set_unsent(self.batch.oldest().into_iter().chain(self.catch_up.oldest()).min());
    }

    /// As [`WatchStream::next`], for callers with a poll function of their own.
    pub fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<WatchResponse, Fatal>>> {
        let polled = self.poll_passes(context);
        self.note_unsent();
        polled
    }

    fn poll_passes(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<WatchResponse, Fatal>>> {
        self.handle.0.waker.register(context.waker());
        for _ in 0..PASSES_PER_POLL {
            if !self.batch.is_fragmented()
                && let Some(reply) = self.replies.pop_front()
            {
                return Poll::Ready(Some(Ok(reply)));
            }
            match self.next_of_batch() {
                Ok(Poll::Ready(None)) => {}
                Ok(Poll::Ready(Some(response))) => return Poll::Ready(Some(Ok(response))),
                Ok(Poll::Pending) => break,
                Err(fatal) => return Poll::Ready(Some(Err(fatal))),
            }
            match self.pass() {
                Ok(Pass::Worked) => {}
                Ok(Pass::ReadHistory) if self.batch.next_serial().is_some() => {}
                Ok(Pass::ReadHistory) => break,
                Ok(Pass::Idle) => {
                    self.handle.set_read_at(None);
                    return Poll::Pending;
                }
                Ok(Pass::Closed) => return Poll::Ready(None),
                Err(fatal) => return Poll::Ready(Some(Err(fatal))),
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }

    fn next_of_batch(&mut self) -> Result<Poll<Option<WatchResponse>>, Fatal> {
        while let Some(serial) = self.batch.next_serial() {
            let Some(watcher) = self.watchers.get_mut(&serial) else {
                self.batch.skip();
                continue;
            };
            let response = match self.batch.respond(watcher, &self.hub, self.in_pieces)? {
                Poll::Ready(Some(response)) => response,
                Poll::Ready(None) => continue,
                Poll::Pending => return Ok(Poll::Pending),
            };
            watcher.quiet = false;
            if response.canceled {
                self.end(serial);
            }
            return Ok(Poll::Ready(Some(response)));
        }
        Ok(Poll::Ready(None))
    }

    /// Makes the next batch or reply. The last one must be used up.
    fn pass(&mut self) -> Result<Pass, Fatal> {
        let mut pending = false;
        match self.hub.position(&self.handle) {
            Position::Closed => return Ok(Pass::Closed),
            Position::CaughtUp(cursor) => self.cursor = cursor,
            Position::Pending(cursor) => {
                self.cursor = cursor;
                pending = true;
            }
            Position::Behind { from, cursor } => self.fall_behind(from, cursor),
        }
        if !self.rejections.is_empty() {
            self.replies.append(&mut self.rejections);
            return Ok(Pass::Worked);
        }
        if self.report_progress() {
            return Ok(Pass::Worked);
        }
        if pending && (self.ring_turn || self.catch_up.is_empty()) {
            self.ring_turn = false;
            self.follow_ring();
        } else if !self.catch_up.is_empty() {
            self.ring_turn = true;
            self.follow_history()?;
            if !self.catch_up.is_empty() {
                return Ok(Pass::ReadHistory);
            }
        } else {
            let awaited = self.progress_requests.front();
            if awaited.is_none_or(|&revision| !self.hub.await_revision(&self.handle, revision)) {
                return Ok(Pass::Idle);
            }
        }
        Ok(Pass::Worked)
    }

    /// Queues the progress notifications that are due. Every synced watcher has everything before
    /// the cursor.
    fn report_progress(&mut self) -> bool {
        let revision = self.cursor - 1;
        let before = self.replies.len();
        while let Some(serial) = self.progress_due.pop_first() {
            let Some(watcher) = self.watchers.get(&serial) else { continue };
            if watcher.synced && watcher.quiet && watcher.progress_floor <= revision {
                self.replies.push_back(reply(revision, watcher.id));
            }
        }
        let due = self.progress_requests.front().is_some_and(|&reached| reached <= revision);
        if due && self.catch_up.is_empty() {
            self.progress_requests.pop_front();
            if self.may_report(revision) {
                self.replies.push_back(reply(revision, NO_WATCHER));
            }
            return true;
        }
        self.replies.len() > before
    }

    /// Makes all synced watchers unsynced. They need the revisions between `from` and `cursor`,
    /// which the ring no longer has.
    fn fall_behind(&mut self, from: i64, cursor: i64) {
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
    fn follow_ring(&mut self) {
        let max_revisions = WATCH_BATCH_REVISIONS;
        let max_bytes = WATCH_BATCH_BYTES.min(self.hub.options.batch_bytes);
        let slice = self.hub.take_pending(&self.handle, max_revisions, max_bytes);
        let lags = slice.backlog > WATCH_STREAM_LAG;
        let mut batch = Batch::new(slice.entries.clone());
        let mut found: BTreeMap<u64, VecDeque<_>> = BTreeMap::new();
        let (mut total, most) = (0, self.hub.options.step_keys * MATCHES_PER_KEY);
        for (index, entry) in slice.entries.iter().enumerate() {
            if total > WATCH_BATCH_EVENTS {
                self.hub.return_pending(&self.handle, entry.revision);
                break;
            }
            let needs = |watcher: &Watcher| watcher.synced && watcher.next <= entry.revision;
            let mut events = entry.events.iter().enumerate();
            while let Some((place, event)) = (total <= most).then(|| events.next()).flatten() {
                let Some(kv) = &event.kv else { continue };
                self.interests.visit(&kv.key, &mut |serial| {
                    let Some(watcher) = self.watchers.get(serial) else { return };
                    if needs(watcher) && watcher.passes(event) {
                        let places = found.entry(*serial).or_default();
                        places.push_back(Place::new(index, place));
                        total += 1;
                    }
                });
            }
            if entry.unlisted.is_some() || events.len() > 0 {
                let watchers = self.watchers.iter().filter(|(_, watcher)| needs(watcher));
                batch.deliver_unmatched(std::mem::take(&mut found), index, watchers);
                total = usize::MAX;
            }
            self.cursor = entry.revision + 1;
            if !lags {
                batch.deliver(std::mem::take(&mut found), entry.revision);
            }
        }
        batch.deliver(found, self.cursor - 1);
        self.batch = batch;
    }

    /// Makes a batch for one group of unsynced watchers, and moves the group on.
    fn follow_history(&mut self) -> Result<(), Fatal> {
        let Some((from, until, group)) = self.catch_up.take_turn(self.cursor) else {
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
        match read_past(&self.hub, (from, until), (&ranges, self.is_past_dense), max_bytes)? {
            Past::Compacted(compact_revision) => self.cancel_compacted(group, compact_revision),
            Past::Slice { entries, next } => {
                let next = self.match_past(from, next, &group, entries);
                self.move_on(group, next);
                self.catch_up.end_turn(next);
            }
        }
        Ok(())
    }

    /// Makes a batch for `group`, whose position is `from`, from `entries`, which cover the
    /// revisions up to before `next`. Returns the group's new position.
    fn match_past(
        &mut self,
        from: i64,
        next: i64,
        group: &BTreeSet<u64>,
        entries: Vec<Arc<super::RevisionEvents>>,
    ) -> i64 {
        let mut found: BTreeMap<u64, VecDeque<_>> = BTreeMap::new();
        let (mut total, most) = (0, self.hub.options.step_keys * MATCHES_PER_KEY);
        let mut reached = next;
        let mut batch = Batch::new(entries.clone());
        for (index, entry) in entries.iter().enumerate() {
            if total > WATCH_BATCH_EVENTS {
                reached = entry.revision;
                break;
            }
            let mut events = entry.events.iter().enumerate();
            while let Some((place, event)) = (total <= most).then(|| events.next()).flatten() {
                let Some(kv) = &event.kv else { continue };
                let mut add = |serial: &u64, watcher: &Watcher| {
                    if watcher.passes(event) {
                        found.entry(*serial).or_default().push_back(Place::new(index, place));
                        total += 1;
                    }
                };
                if group.len() <= SMALL_GROUP {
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
            if entry.unlisted.is_some() || events.len() > 0 {
                let watchers = group.iter().filter_map(|it| self.watchers.get_key_value(it));
                batch.deliver_unmatched(std::mem::take(&mut found), index, watchers);
                total = usize::MAX;
            }
        }
        let read: usize = entries.iter().map(|entry| entry.events.len()).sum();
        self.is_past_dense = total > read / 2 && entries.len() as i64 * 2 > next - from;
        batch.deliver(found, reached - 1);
        self.batch = batch;
        reached
    }

    /// Moves `group` to `next`. If that is the stream's cursor, its watchers become synced.
    fn move_on(&mut self, group: BTreeSet<u64>, next: i64) {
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

    /// Removes a watcher that its client has not cancelled; returns its ID.
    fn end(&mut self, serial: u64) -> Option<i64> {
        let id = self.watchers.get(&serial)?.id;
        self.remove(serial);
        self.compacted_ids.insert(id);
        Some(id)
    }

    /// Cancels the watchers of `group`, whose next revision is compacted.
    fn cancel_compacted(&mut self, group: BTreeSet<u64>, compact_revision: i64) {
        for serial in group {
            let Some(id) = self.end(serial) else { continue };
            self.replies.push_back(compacted(id, compact_revision));
        }
    }
}

/// The state of a stream that has sent everything.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SavedStream {
    #[prost(message, repeated, tag = "1")]
    watchers: Vec<WatchCreateRequest>,
    /// The last revision that the watchers have.
    #[prost(int64, tag = "2")]
    revision: i64,
    #[prost(int64, repeated, tag = "3")]
    compacted_ids: Vec<i64>,
    #[prost(int64, tag = "4")]
    next_watch_id: i64,
}

impl SavedStream {
    /// Whether a watcher has asked for progress notifications.
    pub fn notifies(&self) -> bool {
        self.watchers.iter().any(|watcher| watcher.progress_notify)
    }
}

/// For a host that stops the member while its clients stay connected.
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

    /// Makes this new stream continue `saved`, without any reply.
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

/// The keys that a request wants to watch (WATCH-02); `None` if there are none.
fn watched_range(request: &WatchCreateRequest) -> Option<KeyRange<Bytes>> {
    const FIRST_KEY: Bytes = Bytes::from_static(b"\0");
    let start = if request.key.is_empty() { FIRST_KEY } else { request.key.clone() };
    match &request.range_end {
        end if end.is_empty() => Some(KeyRange::Key(start)),
        end if *end == FIRST_KEY => Some(KeyRange::From(start)),
        end => (*end > start).then(|| KeyRange::Between(start, end.clone())),
    }
}
