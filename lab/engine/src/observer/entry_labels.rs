//! Display labels for log entries. A node's events contain no values, so a put gets its label from
//! the client's request: the call maps to a command ID, which maps to an index and a term.

use std::collections::BTreeMap;

use coracle_core::trace::{Event, Note};

use crate::describe::labels;
use crate::protocol::{ClientCall, LOG_TAIL_ENTRIES, LogView, NodeNumber};

/// The maximum number of labels in each of the maps.
const LABELS_MAX: usize = 1_000;
/// A placeholder for whichever leader most recently created an entry with a given index and term.
const LATEST_LEADER: NodeNumber = 0;

#[derive(Default)]
pub(super) struct EntryLabels {
    calls: BTreeMap<ClientCall, String>,
    commands: BTreeMap<u64, String>,
    /// The label of the latest request that each node has proposed.
    last_proposed: BTreeMap<NodeNumber, String>,
    /// The entries' labels by index, term, and the leader that created the entry, or
    /// [`LATEST_LEADER`]. Two leaders can share a term only after a lesson has made nodes forget
    /// their votes.
    entries: BTreeMap<(u64, u64, NodeNumber), String>,
}

impl EntryLabels {
    /// Stores the label of a client's write.
    pub(super) fn on_request(&mut self, caller: ClientCall, label: String) {
        insert_bounded(&mut self.calls, caller, label);
    }

    /// Updates the labels from an event of `node`. `caller` is the call to which the event belongs.
    pub(super) fn on_event(&mut self, node: NodeNumber, event: &Event, caller: Option<ClientCall>) {
        match event {
            Event::Note(Note::Proposed { command, .. }) => {
                let label = caller.and_then(|caller| self.calls.get(&caller)).cloned();
                self.last_proposed.insert(node, label.clone().unwrap_or_default());
                if let Some(label) = label {
                    if self.commands.len() == LABELS_MAX {
                        self.commands.clear();
                    }
                    self.commands.insert(*command, label);
                }
            }
            Event::Note(Note::Entry { index, term, command, change }) => {
                let label = self
                    .commands
                    .get(command)
                    .cloned()
                    .unwrap_or_else(|| labels::default_entry_label(change));
                insert_bounded(&mut self.entries, (*index, *term, node), label.clone());
                insert_bounded(&mut self.entries, (*index, *term, LATEST_LEADER), label);
            }
            _ => {}
        }
    }

    /// Removes the label of a call that has finished.
    pub(super) fn on_call_end(&mut self, caller: ClientCall) {
        self.calls.remove(&caller);
    }

    /// The label of an entry in the log of `node`, or an empty string if it is unknown.
    pub(super) fn entry_label(&self, node: NodeNumber, index: u64, term: u64) -> String {
        let of = |leader| self.entries.get(&(index, term, leader));
        of(node).or_else(|| of(LATEST_LEADER)).cloned().unwrap_or_default()
    }

    pub(super) fn last_proposed(&self, node: NodeNumber) -> String {
        self.last_proposed.get(&node).cloned().unwrap_or_default()
    }

    /// The labels of the last entries of a node's log.
    pub(super) fn tail_labels(&self, node: NodeNumber, log: &LogView) -> Vec<String> {
        let indexes =
            log.next_index().saturating_sub(LOG_TAIL_ENTRIES).max(log.first)..log.next_index();
        indexes.map(|index| self.entry_label(node, index, log.term(index).unwrap_or(0))).collect()
    }
}

fn insert_bounded<K: Ord>(map: &mut BTreeMap<K, String>, key: K, label: String) {
    if map.len() == LABELS_MAX {
        map.pop_first();
    }
    map.insert(key, label);
}

#[cfg(test)]
mod tests {
    use coracle_core::trace::Change;

    use super::*;

    #[test]
    fn two_leaders_of_one_term_keep_their_own_labels() {
        let mut labels = EntryLabels::default();
        for (leader, label) in [(2, "seat=ada"), (1, "seat=bob")] {
            let (caller, command) = ((0, u64::from(leader)), u64::from(leader));
            labels.on_request(caller, label.to_owned());
            labels.on_event(
                leader,
                &Event::Note(Note::Proposed { command, leader: 0 }),
                Some(caller),
            );
            let entry = Note::Entry { index: 9, term: 3, command, change: Change::Other };
            labels.on_event(leader, &Event::Note(entry), None);
        }
        let all = [1, 2, 3].map(|node| labels.entry_label(node, 9, 3));
        assert_eq!(all, ["seat=bob", "seat=ada", "seat=bob"]);
    }
}
