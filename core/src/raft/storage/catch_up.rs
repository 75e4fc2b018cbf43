//! Log retention for members that are down or lagging, so that they can catch up without a
//! snapshot.
//!
//! The log is retained while it is smaller than a snapshot, and fits on the disk and in the quota.
//! The leader tells its followers which entries to retain, because one of them may be the leader
//! when the lagging member returns.

use std::ops::RangeInclusive;
use std::sync::Arc;

use openraft::AsyncRuntime;

use crate::raft::context::Context;
use crate::raft::handles::Handles;
use crate::raft::status::StatusReader;

/// Maximum number of entries kept for lagging members. Each entry takes 32 bytes of memory.
const MAX_RETAINED_ENTRIES: u64 = 4_000_000;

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
    /// Whether the database files are growing towards the size that raises `NOSPACE`. A snapshot
    /// transfer causes such growth, because its read view prevents the reuse of compacted space.
    pub is_database_bloating: bool,
}

impl LogSpace {
    /// The maximum size to which a log of `log_bytes` may grow. Half of the spare space is reserved
    /// for other programs, and for writes that arrive before a purge takes effect.
    ///
    /// A member that is catching up applies entries faster than its compactions free space. All
    /// retained entries must therefore fit in the quota, where a small entry takes up to twice its
    /// size.
    fn max_log_bytes(&self, log_bytes: u64) -> u64 {
        let spare = self.free.saturating_add(log_bytes).saturating_sub(self.reserve);
        spare.min(self.headroom) / 2
    }
}

/// Determines which entries to retain for lagging members.
pub(in crate::raft) struct CatchUpRetention<R: AsyncRuntime> {
    context: Arc<Context<R>>,
    status: Arc<StatusReader<R>>,
}

impl<R: AsyncRuntime> CatchUpRetention<R> {
    pub(in crate::raft) fn new(handles: &Handles<R>) -> Self {
        CatchUpRetention { context: handles.context.clone(), status: handles.status.clone() }
    }

    /// On the leader: the first entry in the log that another member may lack.
    pub(in crate::raft) fn first_needed_index(&self) -> Option<u64> {
        self.first_needed_index_from(self.context.log.first_index())
    }

    /// The index of the first entry to retain for lagging members, within the space limits.
    pub(super) fn first_index_for_catch_up(&self, room: &LogSpace) -> Option<u64> {
        let log = &self.context.log;
        let oldest = self.first_index_within_limits(room.snapshot, room);
        if self.status.status().is_leader {
            return self.first_needed_index_from(oldest.max(log.first_index()));
        }
        self.context.state().keep_from.map(|first| first.max(oldest))
    }

    /// The first index of the longest log suffix that takes at most `bytes` and respects the disk
    /// and quota limits in `room`.
    pub(super) fn first_index_within_limits(&self, bytes: u64, room: &LogSpace) -> u64 {
        let log = &self.context.log;
        let log_bytes = log.size().map_or(0, |(_, bytes)| bytes);
        let by_bytes = log.first_index_within(u64::MAX, bytes.min(room.max_log_bytes(log_bytes)));
        let last = log.last_log_id().map_or(0, |last| last.index);
        by_bytes.unwrap_or(0).max(last.saturating_sub(MAX_RETAINED_ENTRIES))
    }

    /// The first entry that another member needs. Ignores members that need an entry before
    /// `oldest`, because they need a snapshot anyway.
    fn first_needed_index_from(&self, oldest: u64) -> Option<u64> {
        let useful = self.missing_entry_bounds().into_iter().filter(|first| *first.end() >= oldest);
        useful.map(|first| oldest.max(*first.start())).min()
    }

    /// For each other member, the range that contains the index of its first missing entry. If a
    /// member, such as the former leader, has not responded yet, a new leader knows only that it
    /// has no entry of the current term.
    fn missing_entry_bounds(&self) -> Vec<RangeInclusive<u64>> {
        let (status, own) = (self.status.status(), self.context.host.identity.member_id);
        let term_start = self.context.log.last_before_term(status.term).map_or(0, |last| last + 1);
        let others = status.matched.iter().filter(|(id, _)| **id != own);
        let need = |(_, &matched)| match matched {
            0 => 0..=term_start,
            matched => matched + 1..=matched + 1,
        };
        others.map(need).collect()
    }
}
