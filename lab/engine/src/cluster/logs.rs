//! Reconstructs each node's Raft log from its events, for display even while the node is down.

use std::collections::BTreeMap;

use coracle_core::trace::{Change, Event, Note};

use crate::protocol::queries::{Log, LogEntry, LogQuery};
use crate::protocol::{LogView, NodeNumber};

/// The maximum number of entries whose content is stored.
const ENTRIES_MAX: usize = 10_000;

#[derive(Default)]
pub(crate) struct RaftLogs {
    by_node: BTreeMap<NodeNumber, LogView>,
    /// The contents of entries by index and term, which identify an entry in all logs.
    entries: BTreeMap<(u64, u64), Change>,
}

impl RaftLogs {
    /// Applies an event of `node` to its log.
    pub(super) fn on_event(&mut self, node: NodeNumber, event: &Event) {
        let log = self.by_node.entry(node).or_default();
        match event {
            Event::Note(Note::LogOpened { first }) => {
                *log = LogView { first: *first, ..LogView::default() };
            }
            Event::Note(Note::Logged { first, last, term }) => {
                if log.terms.is_empty() {
                    log.first = *first;
                }
                match log.terms.last_mut() {
                    Some((newest, end)) if newest == term => *end = last + 1,
                    _ => log.terms.push((*term, last + 1)),
                }
            }
            Event::Note(Note::LogDurable { last }) => log.durable = last + 1,
            Event::Truncated { after } => {
                truncate(log, after + 1);
                log.durable = log.durable.min(after + 1);
            }
            Event::Purged { upto } => {
                log.first = log.first.max(upto + 1);
                log.terms.retain(|(_, end)| *end > upto + 1);
                log.durable = log.durable.max(upto + 1);
            }
            Event::Note(Note::Entry { index, term, change, .. }) => {
                self.entries.insert((*index, *term), change.clone());
                while self.entries.len() > ENTRIES_MAX {
                    self.entries.pop_first();
                }
            }
            _ => {}
        }
    }

    /// Removes the entries that were not yet durable when the node's process exited.
    pub(super) fn on_crash(&mut self, node: NodeNumber) {
        if let Some(log) = self.by_node.get_mut(&node) {
            truncate(log, log.durable);
        }
    }

    /// Forgets the log of a node that lost its disk.
    pub(super) fn on_disk_lost(&mut self, node: NodeNumber) {
        self.by_node.remove(&node);
    }

    /// Discards the stored contents of all entries, because a new cluster reuses their indexes.
    pub(super) fn clear_entries(&mut self) {
        self.entries.clear();
    }

    pub(crate) fn view(&self, node: NodeNumber) -> LogView {
        self.by_node.get(&node).cloned().unwrap_or_default()
    }

    /// Returns the selected entries.
    pub(crate) fn entries(&self, node: NodeNumber, options: &LogQuery) -> Log {
        let log = self.view(node);
        let limit = u64::from(options.limit);
        let from = match options.from {
            0 => log.next_index().saturating_sub(limit),
            from => from,
        };
        let entry = |index: u64| {
            let term = log.term(index)?;
            let change = self.entries.get(&(index, term));
            let command = change.map_or_else(String::new, crate::describe::format_command);
            Some(LogEntry { index, term, command })
        };
        let range = from.max(log.first)..log.next_index().min(from.saturating_add(limit));
        let entries = range.filter_map(entry).collect();
        let last = log.next_index().saturating_sub(1);
        Log { node, first: log.first, last, entries, ..Log::default() }
    }
}

/// Whether an event belongs in the trace. Most `Note` events do not: they are used only by
/// [`RaftLogs`], request tracing and the simulator.
pub(crate) fn is_traced(event: &Event) -> bool {
    match event {
        Event::Note(note) => {
            matches!(
                note,
                Note::VoteRefused { .. }
                    | Note::LeasesPassedOn { .. }
                    | Note::AskedToLead
                    | Note::LeaderExited
                    | Note::SelfHealing { .. }
            )
        }
        // The initial state replaces no entries.
        Event::SnapshotBuilt { index: 0 } | Event::Purged { upto: 0 } => false,
        _ => true,
    }
}

/// Removes the entries from index `next` on.
fn truncate(log: &mut LogView, next: u64) {
    let mut begin = log.first;
    log.terms.retain_mut(|(_, end)| {
        let is_kept = begin < next;
        begin = *end;
        *end = (*end).min(next);
        is_kept
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn apply_events(logs: &mut RaftLogs, events: impl IntoIterator<Item = Event>) -> LogView {
        events.into_iter().for_each(|event| logs.on_event(1, &event));
        logs.view(1)
    }

    fn logged_event(first: u64, last: u64, term: u64) -> Event {
        Event::Note(Note::Logged { first, last, term })
    }

    #[test]
    fn a_log_grows_and_is_truncated_at_both_ends() {
        let mut logs = RaftLogs::default();
        let log = apply_events(
            &mut logs,
            [logged_event(1, 3, 1), logged_event(4, 4, 1), logged_event(5, 9, 3)],
        );
        assert_eq!(log.terms, [(1, 5), (3, 10)]);
        assert_eq!([4, 5, 9, 10].map(|index| log.term(index)), [Some(1), Some(3), Some(3), None]);
        let log = apply_events(&mut logs, [Event::Truncated { after: 6 }, logged_event(7, 8, 4)]);
        assert_eq!(log.terms, [(1, 5), (3, 7), (4, 9)]);
        let log = apply_events(&mut logs, [Event::Truncated { after: 3 }]);
        assert_eq!(log.terms, [(1, 4)]);
        let log = apply_events(&mut logs, [Event::Purged { upto: 2 }]);
        assert_eq!((log.term(2), log.term(3), log.next_index()), (None, Some(1), 4));
        let log = apply_events(&mut logs, [Event::Purged { upto: 10 }]);
        assert_eq!((log.terms.len(), log.next_index()), (0, 11));
    }

    #[test]
    fn a_crash_removes_entries_that_are_not_durable() {
        let mut logs = RaftLogs::default();
        let durable = Event::Note(Note::LogDurable { last: 2 });
        apply_events(&mut logs, [logged_event(1, 2, 1), durable, logged_event(3, 5, 2)]);
        logs.on_crash(1);
        assert_eq!(logs.view(1).terms, [(1, 3)]);
    }

    #[test]
    fn a_log_query_returns_the_last_entries_by_default() {
        let mut logs = RaftLogs::default();
        let put = Change::Put { key: b"/a".into(), lease: 0 };
        let entry = Event::Note(Note::Entry { index: 9, term: 1, command: 7, change: put });
        apply_events(&mut logs, [logged_event(1, 9, 1), entry]);
        let options = |from, limit| LogQuery { from, limit, ..LogQuery::default() };
        let indexes = |log: Log| log.entries.iter().map(|entry| entry.index).collect::<Vec<_>>();
        assert_eq!(logs.entries(1, &options(0, 2)).entries[1].command, "put /a");
        assert_eq!(indexes(logs.entries(1, &options(0, 2))), [8, 9]);
        assert_eq!(indexes(logs.entries(1, &options(3, 2))), [3, 4]);
        assert_eq!(indexes(logs.entries(1, &options(9, 100))), [9]);
        assert_eq!(indexes(logs.entries(2, &options(0, 9))), [0; 0], "nothing is known of it");
    }
}
