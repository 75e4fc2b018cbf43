//! Log retention for members that are down or lagging, so that they can catch up without a
//! snapshot.
//!
//! The log is kept while it is smaller than a snapshot, and fits into the disk and the quota. The
//! leader tells its followers what to keep, because one of them may lead when the member returns.

use std::ops::RangeInclusive;

use openraft::AsyncRuntime;

use crate::raft::consensus::Consensus;

/// Maximum number of entries kept for lagging members. Each entry takes 32 bytes of memory.
const MAX_KEPT_ENTRIES: u64 = 4_000_000;

/// The disk and database sizes that limit log retention, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct LogSpace {
    /// The free space of the log's volume.
    pub free: u64,
    /// The part of the free space that other writes may need.
    pub reserve: u64,
    /// The approximate size of a snapshot.
    pub snapshot: u64,
    /// How much the database may still grow within its quota.
    pub headroom: u64,
    /// Whether the database's files are growing towards the size at which they raise `NOSPACE`. A
    /// snapshot transfer causes that, because its view prevents the reuse of compacted space.
    pub is_database_bloating: bool,
}

impl LogSpace {
    /// The size up to which a log of `log_bytes` may grow. It leaves half of the spare space to
    /// other programs, and to the writes until a purge takes effect.
    ///
    /// A returning member applies entries faster than its compactions free space. All of them must
    /// therefore fit into the quota, where a small entry takes up to twice its size.
    fn allowance(&self, log_bytes: u64) -> u64 {
        let spare = self.free.saturating_add(log_bytes).saturating_sub(self.reserve);
        spare.min(self.headroom) / 2
    }
}

impl<R: AsyncRuntime> Consensus<R> {
    /// On the leader: the first entry in the log that another member may lack.
    pub(in crate::raft) fn first_needed(&self) -> Option<u64> {
        self.first_needed_from(self.context.log.first_index())
    }

    /// The first entry that lagging members need, within the limits.
    pub(super) fn first_for_lagging(&self, room: &LogSpace) -> Option<u64> {
        let log = &self.context.log;
        let oldest = self.first_that_fits(room.snapshot, room);
        if self.status().is_leader {
            return self.first_needed_from(oldest.max(log.first_index()));
        }
        self.context.state().keep_from.map(|first| first.max(oldest))
    }

    /// The first index of the longest log suffix that takes at most `bytes`, and fits into `room`.
    pub(super) fn first_that_fits(&self, bytes: u64, room: &LogSpace) -> u64 {
        let log = &self.context.log;
        let log_bytes = log.size().map_or(0, |(_, bytes)| bytes);
        let by_bytes = log.first_within(u64::MAX, bytes.min(room.allowance(log_bytes)));
        let last = log.last_log_id().map_or(0, |last| last.index);
        by_bytes.unwrap_or(0).max(last.saturating_sub(MAX_KEPT_ENTRIES))
    }

    #[cfg(test)]
    pub(crate) fn log_length(&self) -> u64 {
        let log = &self.context.log;
        log.last_log_id().map_or(0, |last| last.index + 1) - log.first_index()
    }

    /// The first entry that another member needs. Ignores members that need an entry before
    /// `oldest`, because they need a snapshot anyway.
    fn first_needed_from(&self, oldest: u64) -> Option<u64> {
        let useful = self.missing_entry_bounds().into_iter().filter(|first| *first.end() >= oldest);
        useful.map(|first| oldest.max(*first.start())).min()
    }

    /// For each other member, the bounds of the first entry that it lacks. A new leader knows only
    /// that a silent member, such as the former leader, has no entry of the current term.
    fn missing_entry_bounds(&self) -> Vec<RangeInclusive<u64>> {
        let (status, own) = (self.status(), self.context.host.identity.member_id);
        let term_start = self.context.log.last_before_term(status.term).map_or(0, |last| last + 1);
        let others = status.matched.iter().filter(|(id, _)| **id != own);
        let need = |(_, &matched)| match matched {
            0 => 0..=term_start,
            matched => matched + 1..=matched + 1,
        };
        others.map(need).collect()
    }
}
