//! The model's logs, and the comparison of two members' histories.

use super::rules::{Rule, Rules};

/// The largest value of `Bounds::entries`.
const CAPACITY: usize = 4;

/// A client's write. Each leader begins its term with one.
#[derive(Clone, Copy, Debug, Default, Hash, PartialEq)]
pub(super) struct Entry {
    pub(super) term: u8,
    /// Models the command's random ID: entries with equal terms and indexes have different values
    /// if different leaders created them, or the same leader before and after a data loss.
    pub(super) random_id: u8,
    /// One bit for each member that the member table records as started, as of this entry.
    pub(super) published: u8,
}

/// An entry's term and index, which is all that Raft compares. The ordering is Raft's "at least as
/// up-to-date".
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub(super) struct LogId {
    pub(super) term: u8,
    pub(super) index: u8,
}

/// Indexes begin at 1. Unused slots hold the default value, so that equal logs compare equal.
#[derive(Clone, Copy, Debug, Default, Hash, PartialEq)]
pub(super) struct Log {
    entries: [Entry; CAPACITY],
    pub(super) len: u8,
}

/// What a member's lineage records for an index: the first entry of the same term.
#[derive(PartialEq)]
struct LineageEntry {
    first: LogId,
    random_id: Option<u8>,
}

impl Log {
    pub(super) fn entry_at(&self, index: u8) -> Option<Entry> {
        (1..=self.len).contains(&index).then(|| self.entries[usize::from(index) - 1])
    }

    pub(super) fn entries(&self) -> &[Entry] {
        &self.entries[..usize::from(self.len)]
    }

    pub(super) fn id(&self, index: u8) -> LogId {
        self.entry_at(index).map_or_else(LogId::default, |entry| LogId { term: entry.term, index })
    }

    pub(super) fn last_log_id(&self) -> LogId {
        self.id(self.len)
    }

    pub(super) fn push(&mut self, entry: Entry) {
        self.entries[usize::from(self.len)] = entry;
        self.len += 1;
    }

    pub(super) fn prefix(mut self, len: u8) -> Log {
        self.len = self.len.min(len);
        self.entries[usize::from(self.len)..].fill(Entry::default());
        self
    }

    /// Whether the logs have different entries at some index. This is ground truth that members
    /// cannot see, so only properties may use it.
    pub(super) fn contradicts(&self, other: &Log) -> bool {
        self.entries().iter().zip(other.entries()).any(|(own, other)| own != other)
    }

    pub(super) fn starts_with(&self, other: &Log) -> bool {
        self.prefix(other.len) == *other
    }

    /// The first index in both logs at which their lineages diverge. Index 1 stands for the
    /// cluster's random origin.
    pub(super) fn divergence(&self, other: &Log, rules: Rules) -> Option<u8> {
        let mut shared = 1..=self.len.min(other.len);
        shared.find(|index| self.lineage_entry(*index, rules) != other.lineage_entry(*index, rules))
    }

    /// The first index at which the logs have the same term, but from different elections.
    pub(super) fn reused_term(&self, other: &Log, rules: Rules) -> Option<u8> {
        self.divergence(other, rules).filter(|index| self.id(*index) == other.id(*index))
    }

    fn lineage_entry(&self, index: u8, rules: Rules) -> Option<LineageEntry> {
        let term = self.entry_at(index)?.term;
        let first = (1..=index).find(|earlier| self.id(*earlier).term == term)?;
        let random_id = rules.includes(Rule::RandomIds).then_some(self.entry_at(first)?.random_id);
        Some(LineageEntry { first: self.id(first), random_id })
    }
}
