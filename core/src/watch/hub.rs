//! The watch hub: buffers recent revisions in memory, and tracks which streams watch which keys.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering as Memory};
use std::time::Duration;

use bytes::Bytes;
use futures_util::task::AtomicWaker;

use super::interests::Interests;
use super::prev_values::SharedPrevCache;
use super::{History, RevisionEvents, WatchOptions, WatchStream, revision_bytes};
use crate::key_range::KeyRange;
use crate::limits::WATCH_BATCH_EVENTS;
use crate::notify::Notify;
use crate::sync::Mutex;

/// Passes applied revisions to all watch streams of a member.
///
/// One thread publishes, and any number of threads read streams. The lock is held only for lookups
/// and reference counting, never while history is read, events are matched or wakers are called.
pub struct Hub {
    pub(super) history: Arc<dyn History>,
    pub(super) options: WatchOptions,
    pub(super) prev_cache: SharedPrevCache,
    state: Mutex<HubState>,
    /// The number of events in responses so far.
    events: AtomicU64,
    /// The number of changes so far that may have removed someone's access.
    access_changes: AtomicU64,
    /// Notified with each of them, for the task that wakes idle streams.
    pub(crate) access_changed: Notify,
}

/// The hub's gauges and counters, for metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HubStats {
    pub streams: usize,
    pub watchers: usize,
    /// Watchers that have fallen behind: `etcd_debugging_mvcc_slow_watcher_total`.
    pub slow_watchers: usize,
    /// Events sent to watchers since the start, counted for each watcher.
    pub events: u64,
}

struct HubState {
    /// The newest published revision.
    published: i64,
    /// The newest revisions, without gaps, up to `published`.
    ring: VecDeque<Arc<RevisionEvents>>,
    ring_bytes: usize,
    interests: Interests<StreamHandle>,
    streams: BTreeMap<u64, StreamHandle>,
    /// Streams to wake when the next revision is published, whether or not its keys match.
    revision_waiters: BTreeSet<StreamHandle>,
    next_stream: u64,
    closed: bool,
    watchers: usize,
    slow_watchers: usize,
}

/// The state that the hub shares with one stream.
pub(super) struct StreamSignal {
    id: u64,
    /// The first matching revision that the stream has not processed; 0 if there is none. Only
    /// changed while the hub is locked.
    pending: AtomicI64,
    /// The oldest revision that the stream has taken from `pending` but not yet sent to all its
    /// watchers; 0 if there is none.
    unsent: AtomicI64,
    /// When the consumer last polled for a response, in milliseconds, or [`IDLE`].
    read_at: AtomicU64,
    pub(super) waker: AtomicWaker,
}

/// The value of `read_at` while the consumer has taken all responses, so that idle time does not
/// count as a stall.
const IDLE: u64 = u64::MAX;

/// A [`StreamSignal`], ordered by ID so that streams are woken in a fixed order.
#[derive(Clone)]
pub(super) struct StreamHandle(pub(super) Arc<StreamSignal>);

/// The position of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StreamPosition {
    /// The hub is closed; there are no more events.
    Closed,
    /// Nothing is pending. Holds the next revision that may match a watcher.
    CaughtUp(i64),
    /// The ring has pending revisions, starting at the given one.
    Pending(i64),
    /// The ring no longer has the first pending revision, `from`. The stream's position is now
    /// `cursor`, and its watchers must read the revisions before that from the history.
    Behind { from: i64, cursor: i64 },
}

/// Consecutive revisions from the ring.
pub(super) struct RingSlice {
    pub(super) entries: Vec<Arc<RevisionEvents>>,
    /// The number of revisions that were pending, including these.
    pub(super) backlog: usize,
}

impl Hub {
    /// A hub without streams, at `history`'s current revision.
    pub fn new(history: Arc<dyn History>, options: WatchOptions) -> Arc<Hub> {
        let state = HubState {
            published: history.current_revision(),
            ring: VecDeque::new(),
            ring_bytes: 0,
            interests: Interests::default(),
            streams: BTreeMap::new(),
            revision_waiters: BTreeSet::new(),
            next_stream: 1,
            closed: false,
            watchers: 0,
            slow_watchers: 0,
        };
        let prev_cache = SharedPrevCache::default();
        let state = Mutex::new(state);
        let (events, access_changes, access_changed) = Default::default();
        Arc::new(Hub {
            history,
            options,
            prev_cache,
            state,
            events,
            access_changes,
            access_changed,
        })
    }

    /// A new stream without watchers; each RPC has one.
    pub fn stream(self: &Arc<Hub>) -> WatchStream {
        let mut state = self.state.lock();
        let signal = Arc::new(StreamSignal {
            id: state.next_stream,
            pending: AtomicI64::new(0),
            unsent: AtomicI64::new(0),
            read_at: AtomicU64::new(IDLE),
            waker: AtomicWaker::new(),
        });
        state.next_stream += 1;
        state.streams.insert(signal.id, StreamHandle(signal.clone()));
        let cursor = state.published + 1;
        drop(state);
        WatchStream::new(self.clone(), StreamHandle(signal), cursor)
    }

    /// Publishes the next revision after the store has committed it. Must be called once per
    /// revision, in order. The cost depends on the number of matching streams, and the call blocks
    /// on none of them.
    ///
    /// # Panics
    /// Panics if the revision does not directly follow the last one, because watchers would miss
    /// events.
    pub fn publish(&self, entry: RevisionEvents) {
        let (entry, mut woken) = (Arc::new(entry), Vec::new());
        let mut guard = self.state.lock();
        let state = &mut *guard;
        assert_eq!(entry.revision, state.published + 1, "revisions are published once, in order");
        // After this many subscriber matches, it is cheaper to wake every stream and let each match
        // the events itself.
        let mut visits_left = state.streams.len() + WATCH_BATCH_EVENTS;
        for kv in entry.events.iter().filter_map(|event| event.kv.as_ref()) {
            state.interests.visit(&kv.key, &mut |stream| {
                visits_left = visits_left.saturating_sub(1);
                if stream.mark_pending(entry.revision) {
                    woken.push(stream.clone());
                }
            });
            if visits_left == 0 {
                break;
            }
        }
        if entry.oversized.is_some() || visits_left == 0 {
            let streams = state.streams.values();
            woken.extend(streams.filter(|stream| stream.mark_pending(entry.revision)).cloned());
        }
        woken.extend(std::mem::take(&mut state.revision_waiters));
        state.push(entry, &self.options);
        drop(guard);
        wake_all(woken);
    }

    /// Whether some stream's next revision is among `revisions`, and its consumer has read within
    /// `stall_timeout` (see [`WatchStream::mark_reading`]).
    pub fn has_readers(
        &self,
        revisions: RangeInclusive<i64>,
        now: Duration,
        stall_timeout: Duration,
    ) -> bool {
        self.state.lock().streams.values().any(|stream| {
            let unsent = Some(stream.0.unsent.load(Memory::Acquire)).filter(|unsent| *unsent != 0);
            let mut needed = unsent.into_iter().chain(stream.pending());
            needed.any(|revision| revisions.contains(&revision))
                && stream.stalled_for(now) < stall_timeout
        })
    }

    /// Continues at `revision` after a raft snapshot was installed in the store. Watchers continue
    /// from their positions, and read the missed revisions from the history.
    ///
    /// # Panics
    /// Panics if the snapshot is older than the last published revision.
    pub fn reset(&self, revision: i64) {
        self.prev_cache.clear();
        let mut state = self.state.lock();
        assert!(revision >= state.published, "a raft snapshot never takes revisions back");
        let missed = state.published + 1;
        state.ring.clear();
        state.ring_bytes = 0;
        state.published = revision;
        state.revision_waiters.clear();
        let streams: Vec<_> = state.streams.values().cloned().collect();
        if revision >= missed {
            streams.iter().for_each(|stream| {
                stream.mark_pending(missed);
            });
        }
        drop(state);
        wake_all(streams);
    }

    /// Like [`Hub::reset`], for another history, whose `revision` may be lower. The open streams
    /// must not be polled again.
    pub(crate) fn restart(&self, revision: i64) {
        self.state.lock().published = revision;
        self.reset(revision);
    }

    /// Wakes every stream's task, so that it polls its stream again.
    pub fn wake_streams(&self) {
        let streams: Vec<_> = self.state.lock().streams.values().cloned().collect();
        wake_all(streams);
    }

    /// Makes every stream recheck its watchers' permissions before it sends another event. Must be
    /// called after the permissions have changed, and before the next revision is visible.
    pub fn require_recheck(&self) {
        self.access_changes.fetch_add(1, Memory::Release);
        self.access_changed.notify();
    }

    pub(super) fn access_changes(&self) -> u64 {
        self.access_changes.load(Memory::Acquire)
    }

    /// Wakes up to `limit` streams whose IDs are at least `from`. Returns the ID at which to
    /// continue, if any streams remain.
    pub(crate) fn wake_streams_from(&self, from: u64, limit: usize) -> Option<u64> {
        let state = self.state.lock();
        let mut streams = state.streams.range(from..);
        let woken: Vec<_> = streams.by_ref().take(limit).map(|(_, it)| it.clone()).collect();
        let next = streams.next().map(|(id, _)| *id);
        drop(state);
        wake_all(woken);
        next
    }

    /// Ends all streams, because the member stops.
    pub fn close(&self) {
        let mut state = self.state.lock();
        state.closed = true;
        let streams: Vec<_> = state.streams.values().cloned().collect();
        drop(state);
        wake_all(streams);
    }

    /// Evicts the revisions below `revision` from the ring, unless there are streams. A later
    /// watcher reads them from the store.
    pub(crate) fn evict_unwatched_below(&self, revision: i64) {
        let mut state = self.state.lock();
        let count = if state.streams.is_empty() { revision - state.oldest_revision() } else { 0 };
        let count = state.ring.len().min(count.try_into().unwrap_or(0));
        let evicted = Vec::from_iter(state.ring.drain(..count));
        state.ring_bytes -= evicted.iter().map(|it| revision_bytes(it)).sum::<usize>();
    }

    /// Returns the hub's gauges and counters, for metrics.
    pub fn stats(&self) -> HubStats {
        let state = self.state.lock();
        HubStats {
            streams: state.streams.len(),
            watchers: state.watchers,
            slow_watchers: state.slow_watchers,
            events: self.events.load(Memory::Relaxed),
        }
    }

    /// Registers a watched range of `stream`, and returns the stream's cursor. Matching revisions
    /// that are published later become pending for the stream.
    pub(super) fn subscribe(&self, stream: &StreamHandle, range: &KeyRange<Bytes>) -> i64 {
        let mut state = self.state.lock();
        state.interests.add(range, stream);
        state.watchers += 1;
        stream.pending().unwrap_or(state.published + 1)
    }

    /// Removes a range of `stream`.
    pub(super) fn unsubscribe(&self, stream: &StreamHandle, range: &KeyRange<Bytes>) {
        let mut state = self.state.lock();
        state.interests.remove(range, stream);
        state.watchers -= 1;
    }

    /// Removes `stream`, which must have no ranges left.
    pub(super) fn remove(&self, stream: &StreamHandle) {
        let mut state = self.state.lock();
        state.streams.remove(&stream.0.id);
        state.revision_waiters.remove(stream);
    }

    pub(super) fn count_events(&self, events: usize) {
        self.events.fetch_add(events as u64, Memory::Relaxed);
    }

    /// Updates the count of slow watchers: `added` fell behind, and `removed` caught up or were
    /// cancelled.
    pub(super) fn count_slow(&self, added: usize, removed: usize) {
        let mut state = self.state.lock();
        state.slow_watchers = state.slow_watchers + added - removed;
    }

    /// The current position of `stream`.
    pub(super) fn position(&self, stream: &StreamHandle) -> StreamPosition {
        let state = self.state.lock();
        let end = state.published + 1;
        match stream.pending() {
            _ if state.closed => StreamPosition::Closed,
            None => StreamPosition::CaughtUp(end),
            Some(from) if from >= state.oldest_revision() => StreamPosition::Pending(from),
            Some(from) => {
                stream.hold_unsent(from);
                stream.set_pending(None);
                StreamPosition::Behind { from, cursor: end }
            }
        }
    }

    /// Takes pending revisions for `stream` from the ring: at most `max_revisions` and, after the
    /// first one, at most `max_bytes`. They are no longer pending.
    pub(super) fn take_pending(
        &self,
        stream: &StreamHandle,
        max_revisions: usize,
        max_bytes: usize,
    ) -> RingSlice {
        let state = self.state.lock();
        let Some(from) = stream.pending() else {
            return RingSlice { entries: Vec::new(), backlog: 0 };
        };
        let entries = state.slice(from, state.published + 1, max_revisions, max_bytes);
        let next = entries.last().map_or(from, |entry| entry.revision + 1);
        stream.hold_unsent(from);
        stream.set_pending((next <= state.published).then_some(next));
        let backlog = usize::try_from(state.published + 1 - from).unwrap_or(usize::MAX);
        RingSlice { entries, backlog }
    }

    /// Marks the revisions from `from` on as pending again, because the stream took them but did
    /// not process them.
    pub(super) fn return_pending(&self, stream: &StreamHandle, from: i64) {
        let state = self.state.lock();
        stream.set_pending((from <= state.published).then_some(from));
    }

    /// Revisions from `from` to before `until`, with the limits of [`Hub::take_pending`]; `None` if
    /// the ring no longer has `from`.
    pub(super) fn read_ring(
        &self,
        from: i64,
        until: i64,
        max_revisions: usize,
        max_bytes: usize,
    ) -> Option<Vec<Arc<RevisionEvents>>> {
        let state = self.state.lock();
        (from >= state.oldest_revision())
            .then(|| state.slice(from, until, max_revisions, max_bytes))
    }

    /// Whether `revision` is published. If not, `stream` is woken at the next publication.
    pub(super) fn await_revision(&self, stream: &StreamHandle, revision: i64) -> bool {
        let mut state = self.state.lock();
        let published = revision <= state.published;
        if !published {
            state.revision_waiters.insert(stream.clone());
        }
        published
    }

    /// The number of revisions and bytes in the ring.
    #[cfg(test)]
    pub(super) fn ring_size(&self) -> (usize, usize) {
        let state = self.state.lock();
        (state.ring.len(), state.ring_bytes)
    }
}

impl HubState {
    /// The oldest revision in the ring; the next one to be published if the ring is empty.
    fn oldest_revision(&self) -> i64 {
        self.ring.front().map_or(self.published + 1, |entry| entry.revision)
    }

    fn push(&mut self, entry: Arc<RevisionEvents>, options: &WatchOptions) {
        self.published = entry.revision;
        self.ring_bytes += revision_bytes(&entry);
        self.ring.push_back(entry);
        while self.ring.len() > 1
            && (self.ring.len() > options.ring_revisions || self.ring_bytes > options.ring_bytes)
        {
            if let Some(oldest) = self.ring.pop_front() {
                self.ring_bytes -= revision_bytes(&oldest);
            }
        }
    }

    /// Revisions from `from`, which must not be below the ring, to before `until`.
    fn slice(
        &self,
        from: i64,
        until: i64,
        max_revisions: usize,
        max_bytes: usize,
    ) -> Vec<Arc<RevisionEvents>> {
        let skipped = usize::try_from(from - self.oldest_revision()).unwrap_or(0);
        let mut bytes = 0;
        let entries = self.ring.iter().skip(skipped).take(max_revisions);
        entries
            .take_while(|entry| {
                let first = bytes == 0;
                bytes += revision_bytes(entry);
                entry.revision < until && (first || bytes <= max_bytes)
            })
            .cloned()
            .collect()
    }
}

impl StreamHandle {
    fn pending(&self) -> Option<i64> {
        let revision = self.0.pending.load(Memory::Relaxed);
        (revision != 0).then_some(revision)
    }

    /// Records `revision` as unsent. Must be called before it stops being pending, so that
    /// [`Hub::has_readers`] never misses it.
    fn hold_unsent(&self, revision: i64) {
        let unsent = self.0.unsent.load(Memory::Relaxed);
        self.set_unsent(Some(if unsent == 0 { revision } else { unsent.min(revision) }));
    }

    pub(super) fn set_unsent(&self, revision: Option<i64>) {
        self.0.unsent.store(revision.unwrap_or(0), Memory::Release);
    }

    /// Records when the consumer last read. `None` means that it has taken all responses.
    pub(super) fn set_read_at(&self, now: Option<Duration>) {
        self.0.read_at.store(now.map_or(IDLE, |now| now.as_millis() as u64), Memory::Relaxed);
    }

    /// How long the consumer has gone without reading. For an idle consumer, this call starts the
    /// timer.
    fn stalled_for(&self, now: Duration) -> Duration {
        let millis = now.as_millis() as u64;
        let read_at =
            self.0.read_at.compare_exchange(IDLE, millis, Memory::Relaxed, Memory::Relaxed);
        now.saturating_sub(Duration::from_millis(read_at.err().unwrap_or(millis)))
    }

    fn set_pending(&self, revision: Option<i64>) {
        self.0.pending.store(revision.unwrap_or(0), Memory::Relaxed);
    }

    /// Makes `revision` pending unless an earlier one is; returns whether it did.
    fn mark_pending(&self, revision: i64) -> bool {
        let first = self.pending().is_none();
        if first {
            self.set_pending(Some(revision));
        }
        first
    }
}

impl PartialEq for StreamHandle {
    fn eq(&self, other: &StreamHandle) -> bool {
        self.0.id == other.0.id
    }
}

impl Eq for StreamHandle {}

impl PartialOrd for StreamHandle {
    fn partial_cmp(&self, other: &StreamHandle) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for StreamHandle {
    fn cmp(&self, other: &StreamHandle) -> Ordering {
        self.0.id.cmp(&other.0.id)
    }
}

fn wake_all(streams: impl IntoIterator<Item = StreamHandle>) {
    streams.into_iter().for_each(|stream| stream.0.waker.wake());
}
