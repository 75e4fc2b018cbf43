//! Watches: send every change in a key range once and in order, from a revision that the client
//! chooses.
//!
//! etcd keeps a queue of events per watcher, and separate groups for watchers whose queues are full
//! or which still have to read the past. Here a watcher is not a queue but a *cursor*: the next
//! revision that it has not seen. The consumer of a stream pulls responses from it as fast as the
//! transport can send them, so a slow consumer needs no memory besides its cursor.
//!
//! ```text
//!   apply ── publish(revision 9) ──► Hub   ring of recent revisions:  4 5 6 7 8 9
//!                                     │    interests: key or interval ─► streams
//!                                     │ wakes only the streams that match
//!                                     ▼
//!   WatchStream   cursor ───────────────────────────────────────►  8 (pending)
//!     synced watchers   one pass over the ring from the cursor on, for all of them
//!     unsynced watchers, grouped by revision
//! at 2            History: slices of the past, one read per group, round-robin ...
//!       at 6            ... and from the ring where it still reaches; merged when they meet
//!     batch             what the last pass found, as positions; responses are made when pulled
//! ```
//!
//! A stream is woken only by revisions that match one of its watchers, and can skip all others. So
//! its cursor is the first matching revision that it has not processed or, if there is none, the
//! one after the newest. If the ring no longer contains a stream's cursor, the stream is behind:
//! its watchers become unsynced at that cursor and read the history. A watcher that starts in the
//! past is unsynced at its start revision. An unsynced watcher becomes synced when it reaches the
//! stream's cursor; from then on it gets its events from the ring.
//!
//! A revision with very many events is *oversized*: the ring and the batches have only the bounds
//! of its keys, and each watcher reads its events from the history, a page at a time (the
//! `oversized` module).
//!
//! A new watcher below the compact revision is cancelled. An existing watcher can read compacted
//! revisions for as long as they are stored, and their removal waits for streams that keep reading
//! ([`Hub::has_readers`]).
//!
//! Invariants:
//! - a watcher gets "created", then events ordered by revision and sub-revision, then "canceled";
//! - all events of one revision are in one response, or in marked fragments (WATCH-08);
//! - a response's header never has a revision until the watcher has been sent all events up to it
//!   (WATCH-12); the same holds for progress notifications, which report `cursor - 1` (WATCH-11,
//!   etcd #15220);
//!   #15220);
//! - the cost of [`Hub::publish`] depends on the number of matching streams, and it blocks on none
//!   of them;
//! - a stream whose consumer is not reading holds at most one batch.
//!
//! This module does not decide on permissions, and does not handle the rest of the response header,
//! timers (the caller calls [`WatchStream::progress_tick`]), or encoding.
//!
//! Sources: etcd's `server/storage/mvcc/watchable_store.go`, and its issues #15220 (progress before
//! events), #17529 (starvation of catching-up watchers), #16839 (memory).

mod batch;
mod catch_up;
mod hub;
mod interests;
mod intervals;
mod oversized;
mod prev_values;
mod stream;
mod watcher;

use std::ops::Range;

use crate::api::mvccpb::{Event, KeyValue};
use crate::error::{ApplyResult, Error, Fatal};
use crate::key_range::KeyRange;
use crate::limits::{
    MAX_REQUEST_BYTES, STEP_KEYS, WATCH_BATCH_BYTES, WATCH_RING_BYTES, WATCH_RING_REVISIONS,
};
pub use crate::mvcc::RevisionEvents;
use crate::mvcc::{ChangeSearch, NumberedEvent};

pub use hub::{Hub, HubStats};
pub use stream::{SavedStream, WatchStream};

/// Reads past revisions from the key-value store.
///
/// Published revisions can be read here. From [`History::removed_revision`] up to the current
/// revision, all events are available.
pub trait History: Send + Sync + 'static {
    /// The newest revision. It may be ahead of the last published one, but never behind.
    fn current_revision(&self) -> i64;

    /// The compact revision, below which no watcher may start; negative if the store was never
    /// compacted.
    fn compact_revision(&self) -> i64;

    /// At most `max_revisions` revisions from `from` on, in order. There may be fewer. Fails with
    /// [`Error::Compacted`] if `from` is below [`History::removed_revision`].
    fn events(
        &self,
        from: i64,
        max_revisions: usize,
    ) -> Result<Result<Vec<RevisionEvents>, Error>, Fatal>;

    /// Reads the events in `ranges` for a prefix of `revisions`, within the limits. Also returns
    /// the first revision that is not covered. `None` if [`History::events`] is cheaper.
    fn events_in_ranges(
        &self,
        _ranges: &[KeyRange<&[u8]>],
        _revisions: Range<i64>,
        _max_revisions: usize,
        _max_bytes: usize,
    ) -> ApplyResult<Option<(Vec<RevisionEvents>, i64)>> {
        Ok(Ok(None))
    }

    /// Takes one step of the search for the changes that `revision` has made in `range`. Returns
    /// the number of keys that it has visited. Fails below [`History::removed_revision`].
    fn search_changes(
        &self,
        range: &KeyRange<&[u8]>,
        revision: i64,
        search: &mut ChangeSearch,
    ) -> Result<usize, Error>;

    /// Reads a page of the events of `revision` whose sub-revisions are in `subs`. Empty only if
    /// there are none. Fails below [`History::removed_revision`].
    fn revision_events_page(
        &self,
        revision: i64,
        subs: Range<u32>,
    ) -> ApplyResult<Vec<NumberedEvent>>;

    /// `key` at `revision`; `None` if it did not exist or is compacted.
    fn value_at(&self, key: &[u8], revision: i64) -> Result<Option<KeyValue>, Fatal>;

    /// The oldest revision from which the history is still stored in full, even if it is compacted.
    fn removed_revision(&self) -> i64 {
        self.compact_revision()
    }

    /// Like [`History::value_at`], but also reads compacted revisions down to
    /// [`History::removed_revision`].
    fn retained_value_at(&self, key: &[u8], revision: i64) -> Result<Option<KeyValue>, Fatal> {
        self.value_at(key, revision)
    }
}

/// The limits of a [`Hub`].
#[derive(Clone, Debug)]
pub struct WatchOptions {
    /// The largest request in bytes. A response that would exceed this plus the transport's
    /// overhead is split.
    pub max_request_bytes: usize,
    /// The maximum number of revisions in the in-memory ring buffer.
    pub ring_revisions: usize,
    /// Bytes of events that are kept in memory; the newest revision is always kept.
    pub ring_bytes: usize,
    /// An additional cap on the bytes of events that a stream reads at once.
    pub batch_bytes: usize,
    /// A watcher is cancelled at a revision whose response would exceed this many bytes, or
    /// `largest_revision_events` events.
    pub largest_response_bytes: usize,
    pub largest_revision_events: usize,
    /// See [`STEP_KEYS`].
    pub step_keys: usize,
}

impl Default for WatchOptions {
    fn default() -> WatchOptions {
        WatchOptions {
            max_request_bytes: MAX_REQUEST_BYTES,
            ring_revisions: WATCH_RING_REVISIONS,
            ring_bytes: WATCH_RING_BYTES,
            batch_bytes: usize::MAX,
            largest_response_bytes: usize::MAX,
            largest_revision_events: usize::MAX,
            step_keys: STEP_KEYS,
        }
    }
}

/// The bytes charged for an event in addition to its key and value; the same on every platform.
const EVENT_OVERHEAD_BYTES: usize = 256;

/// The approximate memory for an event, in bytes.
fn event_bytes(event: &Event) -> usize {
    let kv = event.kv.as_ref().map_or(0, |kv| kv.key.len() + kv.value.len());
    EVENT_OVERHEAD_BYTES + kv
}

/// The approximate memory for a revision's events, in bytes. An oversized revision counts as a full
/// batch.
fn revision_bytes(entry: &RevisionEvents) -> usize {
    match entry.oversized {
        Some(_) => WATCH_BATCH_BYTES,
        None => entry.events.iter().map(event_bytes).sum(),
    }
}

#[cfg(test)]
mod tests;
