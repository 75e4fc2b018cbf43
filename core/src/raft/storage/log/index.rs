//! The position of each entry in the log: 32 bytes of memory per entry.

use std::collections::VecDeque;

use super::record::{LogChange, later_log_id};
use crate::raft::types::{CommittedLeaderId, LogId};
use crate::wal::RecordPosition;

/// A purge does not shrink `slots` while its capacity is at most this many slots.
const SHRINK_THRESHOLD_SLOTS: usize = 64 * 1024;

/// The term and position of each entry after the purge point, without gaps.
#[derive(Clone, Debug, Default)]
pub(super) struct EntryIndex {
    purged: Option<LogId>,
    /// The index of the first entry; if there is none, of the next one.
    first: u64,
    slots: VecDeque<IndexSlot>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct IndexSlot {
    term: u64,
    /// The entry's position in the WAL; `None` while it is not durable.
    pub(super) position: Option<RecordPosition>,
    /// A running sum of the lengths of the durable entries before this one.
    bytes_before: u64,
}

impl IndexSlot {
    fn cumulative_bytes(&self) -> u64 {
        self.bytes_before + self.position.map_or(0, |position| position.length.into())
    }
}

impl EntryIndex {
    /// An index for a log of which only the bounds are known: it is purged up to `purged` and ends
    /// with `last`. The entries in between are missing; see [`EntryIndex::find_missing_index`].
    pub(super) fn without_entries(purged: Option<LogId>, last: Option<LogId>) -> EntryIndex {
        let first = last.map_or(0, |id| id.index + 1);
        EntryIndex { purged, first, slots: VecDeque::new() }
    }

    /// The last purged entry.
    pub(super) fn purged(&self) -> Option<LogId> {
        self.purged
    }

    /// The last entry, or the last purged one.
    pub(super) fn last(&self) -> Option<LogId> {
        let slot = self.slots.back();
        slot.map(|slot| log_id(slot.term, self.next_index() - 1)).or(self.purged)
    }

    pub(super) fn last_durable(&self) -> Option<LogId> {
        let durable = self.slots.partition_point(|slot| slot.position.is_some());
        self.log_id(self.first + durable.checked_sub(1)? as u64)
    }

    /// The index of the first entry in the log.
    pub(super) fn first_index(&self) -> u64 {
        self.first
    }

    /// The index of the next entry.
    pub(super) fn next_index(&self) -> u64 {
        self.first + self.slots.len() as u64
    }

    pub(super) fn get(&self, index: u64) -> Option<&IndexSlot> {
        self.slots.get(usize::try_from(index.checked_sub(self.first)?).ok()?)
    }

    /// The log ID of the entry at `index`, if there is one.
    pub(super) fn log_id(&self, index: u64) -> Option<LogId> {
        self.get(index).map(|slot| log_id(slot.term, index))
    }

    /// Whether the next entry may have this `index`. A log that never had an entry may start
    /// anywhere.
    pub(super) fn accepts(&self, index: u64) -> bool {
        let is_new = self.slots.is_empty() && self.purged.is_none() && self.first == 0;
        index == self.next_index() || is_new
    }

    /// Adds the entry `id`, which [`accepts`](EntryIndex::accepts) must allow.
    pub(super) fn append(&mut self, id: LogId, position: Option<RecordPosition>) {
        assert!(self.accepts(id.index), "entry {} would leave a hole", id.index);
        assert!(self.purged.map(|it| it.index) < Some(id.index), "a purged entry is appended");
        if self.slots.is_empty() {
            self.first = id.index;
        }
        let start = self.slots.back().map_or(0, IndexSlot::cumulative_bytes);
        self.slots.push_back(IndexSlot { term: id.leader_id.term, position, bytes_before: start });
    }

    /// Records that the entry `id` is durable at `position`, if the log still has it.
    pub(super) fn set_position(&mut self, id: LogId, position: RecordPosition) {
        if self.log_id(id.index) != Some(id) {
            return;
        }
        let start = id
            .index
            .checked_sub(1)
            .and_then(|before| self.get(before))
            .map_or(0, IndexSlot::cumulative_bytes);
        let slot = &mut self.slots[(id.index - self.first) as usize];
        (slot.position, slot.bytes_before) = (Some(position), start);
    }

    /// The first index of the longest run of durable entries before `end` that takes at most
    /// `bytes`; `None` if all entries fit.
    pub(super) fn first_index_within(&self, end: u64, bytes: u64) -> Option<u64> {
        let last = self.last_durable()?.index.min(end.checked_sub(1)?);
        let start = self.get(last)?.cumulative_bytes().saturating_sub(bytes);
        let skipped =
            self.slots.partition_point(|it| it.position.is_some() && it.bytes_before < start);
        (skipped > 0).then_some(self.first + skipped as u64)
    }

    /// The total size of the durable entries before `end`.
    pub(super) fn bytes_before(&self, end: u64) -> u64 {
        let last = self.last_durable().zip(end.checked_sub(1));
        let last = last.and_then(|(durable, last)| self.get(durable.index.min(last)));
        last.zip(self.slots.front())
            .map_or(0, |(last, first)| last.cumulative_bytes() - first.bytes_before)
    }

    /// The index of the last entry with a term below `term`, if that entry is in the log or is the
    /// last purged one.
    pub(super) fn last_before_term(&self, term: u64) -> Option<u64> {
        match self.slots.partition_point(|slot| slot.term < term) {
            0 => self.purged.filter(|purged| purged.leader_id.term < term).map(|it| it.index),
            count => Some(self.first + count as u64 - 1),
        }
    }

    /// Removes all entries after `after`, or all entries if it is `None`.
    pub(super) fn truncate(&mut self, after: Option<LogId>) {
        let end = after.map_or(0, |id| id.index + 1);
        let keep = usize::try_from(end.saturating_sub(self.first)).unwrap_or(usize::MAX);
        self.slots.truncate(keep);
        if self.slots.is_empty() {
            let purged = self.purged.map_or(0, |id| id.index + 1);
            self.first = self.first.min(end).max(purged);
        }
    }

    /// Removes all entries up to `upto`, which may be after the last one.
    pub(super) fn purge(&mut self, upto: LogId) {
        let next = upto.index + 1;
        let gone = usize::try_from(next.saturating_sub(self.first)).unwrap_or(usize::MAX);
        self.slots.drain(..gone.min(self.slots.len()));
        // Release the memory of a long log that was kept for a lagging member.
        if self.slots.capacity() > (self.slots.len() * 8).max(SHRINK_THRESHOLD_SLOTS) {
            self.slots.shrink_to(self.slots.len() * 2);
        }
        self.first = self.first.max(next);
        self.purged = later_log_id(self.purged, Some(upto));
    }

    /// Applies a change that was read from the log. Fails if it cannot follow the earlier ones.
    pub(super) fn replay(
        &mut self,
        change: &LogChange,
        position: RecordPosition,
    ) -> Result<(), String> {
        match *change {
            LogChange::Appended(id) if !self.accepts(id.index) => {
                return Err(format!("entry {} follows entry {}", id.index, self.next_index() - 1));
            }
            LogChange::Appended(id) => self.append(id, Some(position)),
            LogChange::Truncate(after) => self.truncate(after),
            LogChange::Purge(upto) => self.purge(upto),
            LogChange::Vote(_) | LogChange::Committed(_) => {}
        }
        Ok(())
    }

    /// The first entry whose term is below that of the entry before it, or above `highest`.
    pub(super) fn term_out_of_order(&self, highest: u64) -> Option<u64> {
        let mut lowest = 0;
        let is_wrong = |slot: &IndexSlot| {
            !(std::mem::replace(&mut lowest, slot.term)..=highest).contains(&slot.term)
        };
        self.slots.iter().position(is_wrong).map(|at| self.first + at as u64)
    }

    /// The index of a missing entry, if the replay started after the segment that held it.
    pub(super) fn find_missing_index(&self) -> Option<u64> {
        let expected = self.purged.map_or(0, |id| id.index + 1);
        (self.first > expected).then_some(expected)
    }
}

fn log_id(term: u64, index: u64) -> LogId {
    LogId { leader_id: CommittedLeaderId::new(term), index }
}
