//! Labels of log entries. The events of a node contain no values, so a put gets its label from the
//! client's request: the call leads to the number of a command, and that to an index and a term.

use std::collections::BTreeMap;

use coracle_core::trace::{Change, Event, Note};

use super::labels;
use crate::protocol::{ClientCall, LogView, NodeNumber, TAIL};

/// The maximum number of labels in each of the maps.
const REMEMBERED: usize = 1_000;
/// Stands for the leader that has created an entry last.
const LATEST: NodeNumber = 0;

#[derive(Default)]
pub(super) struct EntryLabels {
    /// See [`Lab::set_up`](crate::protocol::Lab::set_up).
    pub(super) set_up: u64,
    /// Whether one of these entries has the name of a member.
    has_names: bool,
    calls: BTreeMap<ClientCall, String>,
    commands: BTreeMap<u64, String>,
    /// The label of the latest request that each node has proposed.
    proposed: BTreeMap<NodeNumber, String>,
    /// By index, term, and the leader that has created the entry, or [`LATEST`]. Two leaders can
    /// share a term only after a lesson has made nodes forget their votes.
    entries: BTreeMap<(u64, u64, NodeNumber), String>,
}

impl EntryLabels {
    /// Stores the label of a client's write.
    pub(super) fn asked(&mut self, caller: ClientCall, label: String) {
        insert(&mut self.calls, caller, label);
    }

    /// Follows an event of `node`. `caller` is the call to which the event belongs.
    pub(super) fn look(&mut self, node: NodeNumber, event: &Event, caller: Option<ClientCall>) {
        match event {
            Event::Note(Note::Proposed { command, .. }) => {
                let label = caller.and_then(|caller| self.calls.get(&caller)).cloned();
                self.proposed.insert(node, label.clone().unwrap_or_default());
                if let Some(label) = label {
                    if self.commands.len() == REMEMBERED {
                        self.commands.clear();
                    }
                    self.commands.insert(*command, label);
                }
            }
            Event::Note(Note::Entry { index, term, command, change }) => {
                self.extend_set_up(*index, change);
                let label =
                    self.commands.get(command).cloned().unwrap_or_else(|| labels::entry(change));
                insert(&mut self.entries, (*index, *term, node), label.clone());
                insert(&mut self.entries, (*index, *term, LATEST), label);
            }
            _ => {}
        }
    }

    fn extend_set_up(&mut self, index: u64, change: &Change) {
        let is_set_up = match change {
            Change::MemberPublish { .. } | Change::ClusterVersionSet { .. } | Change::Other => true,
            Change::Blank | Change::Membership { .. } => !self.has_names,
            Change::MemberAdd { learner, .. } => !learner,
            _ => false,
        };
        if is_set_up && index <= self.set_up.max(1) {
            self.set_up = self.set_up.max(index + 1);
            self.has_names |= matches!(change, Change::MemberPublish { .. });
        }
    }

    /// Forgets a call that has ended.
    pub(super) fn ended(&mut self, caller: ClientCall) {
        self.calls.remove(&caller);
    }

    /// The label of an entry in the log of `node`, or an empty text if it is unknown.
    pub(super) fn entry(&self, node: NodeNumber, index: u64, term: u64) -> String {
        let of = |leader| self.entries.get(&(index, term, leader));
        of(node).or_else(|| of(LATEST)).cloned().unwrap_or_default()
    }

    pub(super) fn proposed(&self, node: NodeNumber) -> String {
        self.proposed.get(&node).cloned().unwrap_or_default()
    }

    /// The labels of the last entries of a node's log.
    pub(super) fn tail(&self, node: NodeNumber, log: &LogView) -> Vec<String> {
        let indexes = log.next().saturating_sub(TAIL).max(log.first)..log.next();
        indexes.map(|index| self.entry(node, index, log.term(index).unwrap_or(0))).collect()
    }
}

fn insert<K: Ord>(map: &mut BTreeMap<K, String>, key: K, label: String) {
    if map.len() == REMEMBERED {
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
            labels.asked(caller, label.to_owned());
            labels.look(leader, &Event::Note(Note::Proposed { command, leader: 0 }), Some(caller));
            let entry = Note::Entry { index: 9, term: 3, command, change: Change::Other };
            labels.look(leader, &Event::Note(entry), None);
        }
        let all = [1, 2, 3].map(|node| labels.entry(node, 9, 3));
        assert_eq!(all, ["seat=bob", "seat=ada", "seat=bob"]);
    }
}
