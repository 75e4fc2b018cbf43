//! Keeps compacted revisions in the backend while watchers are still reading them.
//!
//! Every removal of history on a running member goes through [`HistoryRetention::compact_step`]. A
//! snapshot from the leader is the exception: it replaces the whole history.

use std::sync::Arc;
use std::time::Duration;

use crate::api::etcdserverpb::AlarmType;
use crate::apply::ReplicatedState;
use crate::backend::Backend;
use crate::cluster::Alarms;
use crate::error::Fatal;
use crate::limits::DEFAULT_QUOTA_BYTES;
use crate::mvcc::{CompactionStep, Store};
use crate::platform::Clock;
use crate::quota::Quota;
use crate::sync::Mutex;
use crate::watch::Hub;

/// The retry delay after [`CompactionStep::Blocked`].
pub(in crate::node) const PINNED_RETRY_DELAY: Duration = Duration::from_millis(20);
/// A step flushes once this many deletions are pending, which bounds the time of each flush.
const FLUSH_DELETIONS: usize = 16 * 1024;
/// A watch stream whose client reads nothing for this long no longer pins history.
const WATCHER_STALL_TIMEOUT: Duration = Duration::from_secs(20);
/// How long watchers may delay the recovery from NOSPACE.
const MAX_PIN_DURING_ALARM: Duration = Duration::from_secs(2);
/// The data may grow to this percentage of the quota while watchers pin history. The rest is
/// headroom for the writes that arrive until the removal has freed space.
const PINNED_QUOTA_PERCENT: u64 = 70;
/// The estimated number of flushes before a removal frees space, during which writes continue.
const FLUSHES_AHEAD: u64 = 4;

pub(in crate::node) struct HistoryRetention {
    store: Arc<Store>,
    hub: Arc<Hub>,
    backend: Arc<Backend>,
    quota: Arc<Quota>,
    alarms: Arc<Alarms>,
    clock: Clock,
    state: Mutex<RetentionState>,
}

#[derive(Default)]
struct RetentionState {
    /// The last compaction that watchers have delayed.
    pin: Option<HistoryPin>,
    /// Watchers cannot delay compactions up to this revision.
    released_revision: i64,
}

#[derive(Clone, Copy)]
struct HistoryPin {
    revision: i64,
    since: Duration,
    /// The pin is released when the data exceeds this size, in bytes.
    max_in_use: u64,
}

impl HistoryRetention {
    pub(in crate::node) fn new(state: &ReplicatedState, clock: &Clock) -> HistoryRetention {
        HistoryRetention {
            store: state.store.clone(),
            hub: state.hub.clone(),
            backend: state.backend.clone(),
            quota: state.quota.clone(),
            alarms: state.alarms.clone(),
            clock: clock.clone(),
            state: Mutex::default(),
        }
    }

    /// Runs one step of the pending compaction, which removes about `batch` changes. It blocks, so
    /// it must run on the backend's worker.
    pub(in crate::node) fn compact_step(&self, batch: usize) -> Result<CompactionStep, Fatal> {
        let step = self.store.compact_step_if(batch, &|revision| self.may_remove(revision))?;
        if self.backend.pending_deletions() >= FLUSH_DELETIONS {
            self.backend.flush()?;
        }
        Ok(step)
    }

    /// Stops waiting for watchers, because a write does not fit in the quota.
    pub(super) fn release(&self) {
        self.state.lock().released_revision = self.store.compact_revision();
    }

    /// Whether the history up to the compact revision `revision` may be removed now. A watcher at
    /// `revision` itself still needs the earlier history for previous values. A watcher below the
    /// already removed revision cannot continue anyway.
    fn may_remove(&self, revision: i64) -> bool {
        let now = self.clock.now();
        if !self.hub.has_readers(
            self.store.removed_revision()..=revision,
            now,
            WATCHER_STALL_TIMEOUT,
        ) {
            return true;
        }
        let in_use = self.backend.size_in_use();
        let expected = in_use + self.backend.unflushed_revision_bytes() * FLUSHES_AHEAD;
        let has_alarm = self.alarms.is_raised(AlarmType::Nospace);
        let mut state = self.state.lock();
        let pin = state.pin.filter(|pin| pin.revision == revision).unwrap_or_else(|| {
            // Even without a quota, a slow watcher must not fill the disk.
            let quota =
                self.quota.bytes().try_into().unwrap_or(in_use + DEFAULT_QUOTA_BYTES as u64);
            HistoryPin { revision, since: now, max_in_use: max_in_use(in_use, quota) }
        });
        state.pin = Some(pin);
        let needs_space = revision <= state.released_revision
            || expected > pin.max_in_use
            || (has_alarm && now - pin.since >= MAX_PIN_DURING_ALARM);
        if needs_space {
            // Also release the history of any compaction queued behind this one, so that watchers
            // cannot pin it with a new size limit.
            state.released_revision = self.store.compact_revision();
            crate::log!(
                warn,
                compact_revision = revision,
                current_db_size_in_use_bytes = in_use,
                "the quota needs the space of compacted revisions; watchers that have not read \
                 them will be cancelled"
            );
        }
        needs_space
    }
}

/// The size up to which watchers may pin history. A member that is already above
/// [`PINNED_QUOTA_PERCENT`] may use a quarter of its remaining quota, so that it does not cancel
/// watchers that are only slightly behind.
fn max_in_use(in_use: u64, quota: u64) -> u64 {
    (quota / 100 * PINNED_QUOTA_PERCENT).max(in_use + quota.saturating_sub(in_use) / 4)
}
