//! How much of the log is kept for members that are down or lag, so that they need no snapshot.
//!
//! The log is kept while it is smaller than a snapshot, and fits into the disk and the quota. The
//! leader tells its followers what to keep, because one of them may lead when the member returns.

use std::ops::RangeInclusive;

use openraft::AsyncRuntime;

use crate::raft::consensus::Consensus;

/// Each entry in the log takes 32 bytes of memory.
const MOST_ENTRIES: u64 = 4_000_000;

/// What the node knows about its disk and its database, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct LogRoom {
    /// The free space of the log's volume.
    pub free: u64,
    /// The part of it that other writes may need.
    pub reserve: u64,
    /// The approximate size of a snapshot.
    pub snapshot: u64,
    /// What the database may still grow within its quota.
    pub headroom: u64,
    /// Whether the database's files are growing towards the size at which they raise `NOSPACE`. A
    /// transfer causes that, because its view prevents the reuse of compacted space.
    pub is_database_bloating: bool,
}

impl LogRoom {
    /// The size up to which a log of `log_bytes` may grow. It leaves half of the spare room to
    /// other programs, and to the writes until a purge takes effect.
    ///
    /// A returning member applies entries faster than its compactions free space. All of them must
    /// therefore fit into the quota, where a small one takes up to twice its size.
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
    pub(super) fn first_for_lagging(&self, room: &LogRoom) -> Option<u64> {
        let log = &self.context.log;
        let oldest = self.first_that_fits(room.snapshot, room);
        if self.status().is_leader {
            return self.first_needed_from(oldest.max(log.first_index()));
        }
        self.context.state().keep_from.map(|first| first.max(oldest))
    }

    /// The first of the newest entries that have at most `bytes` together, and fit into `room`.
    pub(super) fn first_that_fits(&self, bytes: u64, room: &LogRoom) -> u64 {
        let log = &self.context.log;
        let log_bytes = log.size().map_or(0, |(_, bytes)| bytes);
        let by_bytes = log.first_within(u64::MAX, bytes.min(room.allowance(log_bytes)));
        let last = log.last_log_id().map_or(0, |last| last.index);
        by_bytes.unwrap_or(0).max(last.saturating_sub(MOST_ENTRIES))
    }

    #[cfg(test)]
    pub(crate) fn log_length(&self) -> u64 {
        let log = &self.context.log;
        log.last_log_id().map_or(0, |last| last.index + 1) - log.first_index()
    }

    /// Ignores the members that need an entry before `oldest`, and so a snapshot.
    fn first_needed_from(&self, oldest: u64) -> Option<u64> {
        let useful = self.needs().into_iter().filter(|first| *first.end() >= oldest);
        useful.map(|first| oldest.max(*first.start())).min()
    }

    /// For each other member, the bounds of the first entry that it lacks. A new leader knows only
    /// that a silent member, such as the former leader, has no entry of the current term.
    fn needs(&self) -> Vec<RangeInclusive<u64>> {
        let (status, own) = (self.status(), self.context.host.own.member_id);
        let term_start = self.context.log.last_before_term(status.term).map_or(0, |last| last + 1);
        let others = status.matched.iter().filter(|(id, _)| **id != own);
        let need = |(_, &matched)| match matched {
            0 => 0..=term_start,
            matched => matched + 1..=matched + 1,
        };
        others.map(need).collect()
    }
}
