//! Keeps compacted revisions in the backend while watchers are still reading them.
//!
//! Every removal of history on a running member goes through [`Retention::compact_step`]. A
//! snapshot from the leader is the exception: it replaces the whole history.

use std::sync::Arc;
use std::time::Duration;

use crate::api::etcdserverpb::AlarmType;
use crate::backend::Backend;
use crate::cluster::Alarms;
use crate::error::Fatal;
use crate::limits::DEFAULT_QUOTA_BYTES;
use crate::mvcc::{CompactionStep, Store};
use crate::platform::Clock;
use crate::quota::Quota;
use crate::sync::Mutex;
use crate::watch::Hub;

/// How long to wait after [`CompactionStep::Held`].
pub(in crate::node) const HELD_PAUSE: Duration = Duration::from_millis(20);
/// A step flushes once this many deletions are pending, which bounds the time of each flush.
const FLUSH_DELETIONS: usize = 16 * 1024;
/// A stream whose client takes nothing for this long no longer holds history.
const READER_STALL: Duration = Duration::from_secs(20);
/// How long readers may delay the recovery from NOSPACE.
const ALARM_WAIT: Duration = Duration::from_secs(2);
/// The data may grow to this share of the quota while history is held, in percent. The rest is for
/// the writes that arrive until the removal has freed space.
const HELD_SHARE: u64 = 70;
/// Writes continue for about this many flushes until the removal has freed space.
const FLUSHES_AHEAD: u64 = 4;

pub(in crate::node) struct Retention {
    pub store: Arc<Store>,
    pub hub: Arc<Hub>,
    pub backend: Arc<Backend>,
    pub quota: Arc<Quota>,
    pub alarms: Arc<Alarms>,
    pub clock: Clock,
    pub state: Mutex<State>,
}

#[derive(Default)]
pub(in crate::node) struct State {
    /// The last compaction that readers have delayed.
    hold: Option<Hold>,
    /// Readers cannot delay compactions up to this revision.
    released: i64,
}

#[derive(Clone, Copy)]
struct Hold {
    revision: i64,
    since: Duration,
    /// The hold ends when the data exceeds this size, in bytes.
    most_in_use: u64,
}

impl Retention {
    /// One step of the pending compaction, which removes about `batch` changes. It blocks, so it
    /// belongs on the backend's worker.
    pub(in crate::node) fn compact_step(&self, batch: usize) -> Result<CompactionStep, Fatal> {
        let step = self.store.compact_step_if(batch, &|revision| self.may_remove(revision))?;
        if self.backend.pending_deletions() >= FLUSH_DELETIONS {
            self.backend.flush()?;
        }
        Ok(step)
    }

    /// Ends the wait for readers, because a write does not fit into the quota.
    pub(super) fn release(&self) {
        self.state.lock().released = self.store.compact_revision();
    }

    /// An event at `revision` itself needs the history before it for its previous value. A stream
    /// below the removed revision cannot continue anyway.
    fn may_remove(&self, revision: i64) -> bool {
        let now = self.clock.now();
        if !self.hub.has_readers(self.store.removed_revision()..=revision, now, READER_STALL) {
            return true;
        }
        let in_use = self.backend.size_in_use();
        let expected = in_use + self.backend.unflushed_revision_bytes() * FLUSHES_AHEAD;
        let has_alarm = self.alarms.is_raised(AlarmType::Nospace);
        let mut state = self.state.lock();
        let hold = state.hold.filter(|hold| hold.revision == revision).unwrap_or_else(|| {
            // Without a quota, a slow reader must not fill the disk either.
            let quota =
                self.quota.bytes().try_into().unwrap_or(in_use + DEFAULT_QUOTA_BYTES as u64);
            Hold { revision, since: now, most_in_use: most_in_use(in_use, quota) }
        });
        state.hold = Some(hold);
        let needs_space = revision <= state.released
            || expected > hold.most_in_use
            || (has_alarm && now - hold.since >= ALARM_WAIT);
        if needs_space {
            // A compaction that is queued behind this one must not get a new allowance.
            state.released = self.store.compact_revision();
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

/// A member that is already above [`HELD_SHARE`] may use a quarter of its remaining quota, so that
/// it does not cancel watchers that are only a moment behind.
fn most_in_use(in_use: u64, quota: u64) -> u64 {
    (quota / 100 * HELD_SHARE).max(in_use + quota.saturating_sub(in_use) / 4)
}
