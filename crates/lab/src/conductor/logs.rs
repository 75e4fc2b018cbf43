//! Reconstructs the nodes' logs from their events, so that a log can be displayed while its node
//! does not run.

use std::collections::BTreeMap;

use coracle_core::trace::{Change, Event, Note};

use crate::looks::{Log, LogEntry, LogOf};
use crate::protocol::{LogView, NodeNumber};

/// How many contents of entries are stored.
const REMEMBERED: usize = 10_000;

#[derive(Default)]
pub(super) struct Logs {
    of: BTreeMap<NodeNumber, LogView>,
    /// The contents of entries by index and term, which identify an entry in all logs.
    entries: BTreeMap<(u64, u64), Change>,
}

impl Logs {
    /// Applies an event of `node` to its log.
    pub(super) fn look(&mut self, node: NodeNumber, event: &Event) {
        let log = self.of.entry(node).or_default();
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
                while self.entries.len() > REMEMBERED {
                    self.entries.pop_first();
                }
            }
            _ => {}
        }
    }

    /// Removes entries that were not durable when the node's process ended.
    pub(super) fn crashed(&mut self, node: NodeNumber) {
        if let Some(log) = self.of.get_mut(&node) {
            truncate(log, log.durable);
        }
    }

    /// Forgets the log of a node that lost its disk.
    pub(super) fn lost(&mut self, node: NodeNumber) {
        self.of.remove(&node);
    }

    /// Forgets the contents of entries, because a new cluster uses their indexes again.
    pub(super) fn forget_entries(&mut self) {
        self.entries.clear();
    }

    pub(super) fn view(&self, node: NodeNumber) -> LogView {
        self.of.get(&node).cloned().unwrap_or_default()
    }

    /// Returns the selected entries.
    pub(super) fn entries(&self, node: NodeNumber, of: &LogOf) -> Log {
        let log = self.view(node);
        let limit = u64::from(of.limit);
        let from = match of.from {
            0 => log.next().saturating_sub(limit),
            from => from,
        };
        let entry = |index: u64| {
            let term = log.term(index)?;
            let change = self.entries.get(&(index, term));
            let command = change.map_or_else(String::new, super::describe::command);
            Some(LogEntry { index, term, command })
        };
        let range = from.max(log.first)..log.next().min(from.saturating_add(limit));
        let entries = range.filter_map(entry).collect();
        let last = log.next().saturating_sub(1);
        Log { node, first: log.first, last, entries, ..Log::default() }
    }
}

/// Whether the trace contains an event. Other notes are used only for [`Logs`], the steps of
/// requests and the simulator.
pub(super) fn is_line(event: &Event) -> bool {
    match event {
        Event::Note(note) => {
            matches!(
                note,
                Note::VoteRefused { .. }
                    | Note::LeasesPassedOn { .. }
                    | Note::AskedToLead
                    | Note::SelfHealing { .. }
            )
        }
        _ => true,
    }
}

/// Removes the entries from `next` on.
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

    fn told(logs: &mut Logs, events: impl IntoIterator<Item = Event>) -> LogView {
        events.into_iter().for_each(|event| logs.look(1, &event));
        logs.view(1)
    }

    fn logged(first: u64, last: u64, term: u64) -> Event {
        Event::Note(Note::Logged { first, last, term })
    }

    #[test]
    fn a_log_grows_and_is_truncated_at_both_ends() {
        let mut logs = Logs::default();
        let log = told(&mut logs, [logged(1, 3, 1), logged(4, 4, 1), logged(5, 9, 3)]);
        assert_eq!(log.terms, [(1, 5), (3, 10)]);
        assert_eq!([4, 5, 9, 10].map(|index| log.term(index)), [Some(1), Some(3), Some(3), None]);
        let log = told(&mut logs, [Event::Truncated { after: 6 }, logged(7, 8, 4)]);
        assert_eq!(log.terms, [(1, 5), (3, 7), (4, 9)]);
        let log = told(&mut logs, [Event::Truncated { after: 3 }]);
        assert_eq!(log.terms, [(1, 4)]);
        let log = told(&mut logs, [Event::Purged { upto: 2 }]);
        assert_eq!((log.term(2), log.term(3), log.next()), (None, Some(1), 4));
        let log = told(&mut logs, [Event::Purged { upto: 10 }]);
        assert_eq!((log.terms.len(), log.next()), (0, 11));
    }

    #[test]
    fn a_crash_removes_entries_that_are_not_durable() {
        let mut logs = Logs::default();
        let durable = Event::Note(Note::LogDurable { last: 2 });
        told(&mut logs, [logged(1, 2, 1), durable, logged(3, 5, 2)]);
        logs.crashed(1);
        assert_eq!(logs.view(1).terms, [(1, 3)]);
    }

    #[test]
    fn the_last_entries_are_the_default() {
        let mut logs = Logs::default();
        let put = Change::Put { key: b"/a".into(), lease: 0 };
        let entry = Event::Note(Note::Entry { index: 9, term: 1, command: 7, change: put });
        told(&mut logs, [logged(1, 9, 1), entry]);
        let of = |from, limit| LogOf { from, limit, ..LogOf::default() };
        let indexes = |log: Log| log.entries.iter().map(|entry| entry.index).collect::<Vec<_>>();
        assert_eq!(logs.entries(1, &of(0, 2)).entries[1].command, "put /a");
        assert_eq!(indexes(logs.entries(1, &of(0, 2))), [8, 9]);
        assert_eq!(indexes(logs.entries(1, &of(3, 2))), [3, 4]);
        assert_eq!(indexes(logs.entries(1, &of(9, 100))), [9]);
        assert_eq!(indexes(logs.entries(2, &of(0, 9))), [0; 0], "nothing is known of it");
    }
}
