//! Compares the entries that a leader sends with those that this member knows to be committed.
//!
//! This check is needed because the leader's lineage summary covers only what it has applied.
//! openraft itself would accept any entry at a committed index, and replace the state with any
//! snapshot of a later term.

use crate::api::coraclepb::LogId;
use crate::api::coraclepb::peer_request::Request;
use crate::lineage::Lineage;
use crate::raft::LogStore;

/// Returns the index of an entry that is committed here but missing from the log of the sender of
/// `request`.
pub(in crate::node) fn find_committed_conflict(
    request: &Request,
    log: &LogStore,
    lineage: &Lineage,
) -> Option<u64> {
    let (vote, first, entries) = match request {
        Request::AppendEntries(append) => (append.vote?, append.prev_log_id, &append.entries[..]),
        Request::Snapshot(chunk) => (chunk.vote?, chunk.last_log_id, &[][..]),
        _ => return None,
    };
    // A deposed leader may have entries that a later leader has overwritten.
    if vote.term < log.term() {
        return None;
    }
    let logged = log.last_committed().unwrap_or_default();
    let applied = lineage.state().last_log_id();
    let last = if logged.index > applied.index { logged } else { applied };
    let own_term = |index| {
        let applied = lineage.state().term_at(index);
        applied.or_else(|| log.term_at(index).filter(|_| index <= logged.index))
    };
    let contradicts = |entry: &LogId| match entry.index <= last.index {
        true => entry.term > last.term || own_term(entry.index).is_some_and(|it| it != entry.term),
        false => entry.term < last.term,
    };
    let mut sent = first.into_iter().chain(entries.iter().filter_map(|entry| entry.log_id));
    sent.find(contradicts).map(|entry| entry.index.min(last.index))
}
