//! Keeps applying from outrunning compaction.
//!
//! A member that catches up replays hours of writes in seconds, while compactions remove their
//! history in the background. Its database would grow far beyond the leader's, and exceed the
//! quota. So before an entry may grow the database, a pending compaction frees space for it. A
//! member that is up to date waits for that only near its quota, because its clients wait too.
//!
//! A compaction first completes running hashes, which takes as long as reading the whole store.
//! Only a member that is catching up and has used much of its quota waits for that.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::apply::ReplicatedState;
use crate::error::Fatal;
use crate::limits::DEFAULT_QUOTA_BYTES;
use crate::mvcc::CompactionStep;

/// A database below this fraction of the quota may always grow.
const CATCH_UP_QUOTA_DIVISOR: u64 = 64;
/// The database of a member that is up to date may grow to this percentage of the quota.
const CURRENT_QUOTA_PERCENT: u64 = 90;
/// While it is hashed, the database of a member that is catching up may grow to this fraction of
/// the quota.
const HASHING_QUOTA_DIVISOR: u64 = 2;
/// Applying resumes once this many bytes fit, even if the compaction is not finished.
const HEADROOM_BYTES: u64 = 8 << 20;

type CompactStep = dyn Fn() -> Result<CompactionStep, Fatal> + Send + Sync;

/// Decides when entries wait for a compaction, and runs it for them.
pub struct Headroom {
    catch_up_end: AtomicU64,
    compact_step: Box<CompactStep>,
}

impl Headroom {
    pub fn new(compact_step: Box<CompactStep>) -> Headroom {
        Headroom { catch_up_end: AtomicU64::new(0), compact_step }
    }

    /// Records that the cluster has committed up to `index` without waiting for this member.
    pub fn record_missed_commit(&self, index: u64) {
        self.catch_up_end.fetch_max(index, Ordering::Relaxed);
    }

    /// The member is catching up until it has applied this index.
    pub fn catch_up_end(&self) -> u64 {
        self.catch_up_end.load(Ordering::Relaxed)
    }

    /// Whether the entry `index`, of size `bytes`, must wait for [`Headroom::reclaim_step`].
    pub(super) fn is_lacking(&self, state: &ReplicatedState, index: u64, bytes: u64) -> bool {
        let ReplicatedState { backend, store, quota, .. } = state;
        let quota = u64::try_from(quota.bytes());
        let free_growth = match index <= self.catch_up_end() {
            true => quota.unwrap_or(DEFAULT_QUOTA_BYTES as u64) / CATCH_UP_QUOTA_DIVISOR,
            false => quota.unwrap_or(u64::MAX) / 100 * CURRENT_QUOTA_PERCENT,
        };
        backend.size() + bytes > free_growth
            && !backend.has_room_for(bytes)
            && !self.yields_to_hash(state, index)
            && (backend.has_unflushed_deletions() || store.compaction_pending())
    }

    fn yields_to_hash(&self, state: &ReplicatedState, index: u64) -> bool {
        let quota = u64::try_from(state.quota.bytes()).unwrap_or(u64::MAX);
        let is_at_risk =
            index <= self.catch_up_end() && state.backend.size() > quota / HASHING_QUOTA_DIVISOR;
        !is_at_risk && state.store.is_hashing()
    }

    /// Frees space for `index`; `None` means more to do. Blocks, so it must run on the
    /// backend's worker. History that watchers pin stays, within a limit of its own.
    pub(super) fn reclaim_step(
        &self,
        state: &ReplicatedState,
        index: u64,
    ) -> Result<Option<()>, Fatal> {
        if state.backend.has_room_for(HEADROOM_BYTES) || self.yields_to_hash(state, index) {
            return Ok(Some(()));
        }
        match (self.compact_step)()? {
            CompactionStep::Scanning | CompactionStep::InProgress => Ok(None),
            _ if state.backend.has_unflushed_deletions() => state.backend.flush().map(Some),
            CompactionStep::Blocked | CompactionStep::Finished => Ok(Some(())),
        }
    }
}
