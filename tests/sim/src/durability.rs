//! Checks that a majority of the listed voters has synced each acknowledged write.
//!
//! A member acknowledges a write when it applies it. So each write is checked when the first member
//! applies it, even if its client is no longer waiting.

use std::collections::BTreeMap;

use coracle_core::trace::{Change, Event, Note};
use coracle_lab::protocol::{Nanos, NodeNumber};

use crate::membership::{Voter, is_majority};
use crate::violation::{Property, Violation};

#[derive(Default)]
pub struct Durability {
    disks: BTreeMap<NodeNumber, Disk>,
    /// Disks that were replaced. Their acknowledgements may still arrive.
    replaced_disks: Vec<Disk>,
    /// The voters of the memberships that were appended and not yet applied, by index.
    pending_memberships: BTreeMap<u64, Vec<u64>>,
    /// The last entry that any member has applied.
    applied: u64,
}

#[derive(Default)]
struct Disk {
    member: u64,
    /// The entries that are not synced yet: first index, last index and term.
    unsynced: Vec<(u64, u64, u64)>,
    /// For each term, the last of its entries that was synced.
    synced: BTreeMap<u64, u64>,
}

impl Disk {
    fn observe(&mut self, event: &Event) {
        match *event {
            Event::Started { member, .. } => self.member = member,
            Event::Note(Note::LogOpened { .. }) => self.unsynced.clear(),
            Event::Note(Note::Logged { first, last, term }) => {
                self.unsynced.push((first, last, term))
            }
            Event::Truncated { after } => self.unsynced.retain_mut(|(first, last, _)| {
                *last = after.min(*last);
                *first <= after
            }),
            Event::Note(Note::LogDurable { last: durable }) => {
                for (_, last, term) in self.unsynced.iter().filter(|run| run.0 <= durable) {
                    let synced = self.synced.entry(*term).or_default();
                    *synced = durable.min(*last).max(*synced);
                }
                self.unsynced.retain(|(_, last, _)| *last > durable);
            }
            _ => {}
        }
    }
}

impl Durability {
    /// Records that the node starts with an empty disk.
    pub fn replace_disk(&mut self, node: NodeNumber) {
        self.replaced_disks.extend(self.disks.remove(&node));
    }

    /// Checks an event of `node`. `lists` holds the voter lists from before and after the step that
    /// emitted the event.
    pub fn observe(
        &mut self,
        node: NodeNumber,
        at: Nanos,
        event: &Event,
        lists: &[&[Voter]],
    ) -> Option<Violation> {
        self.disks.entry(node).or_default().observe(event);
        match event {
            Event::Note(Note::Entry {
                index, change: Change::Membership { voters, .. }, ..
            }) => {
                self.pending_memberships.insert(*index, voters.clone());
                None
            }
            Event::Applied { index, term, change, .. } if *index > self.applied => {
                self.applied = *index;
                self.pending_memberships.retain(|later, _| later > index);
                if is_write(change) { self.check(at, *index, *term, lists) } else { None }
            }
            _ => None,
        }
    }

    fn check(&self, at: Nanos, index: u64, term: u64, lists: &[&[Voter]]) -> Option<Violation> {
        let has_entry = |disk: &&Disk| disk.synced.get(&term).is_some_and(|last| *last >= index);
        let disks = self.disks.values().chain(&self.replaced_disks);
        let holders: Vec<u64> = disks.filter(has_entry).map(|disk| disk.member).collect();
        let holds = |id: &u64| holders.contains(id);
        // Raft uses a membership as soon as it is appended, also to commit the entries before it.
        if lists.iter().any(|list| is_majority(list, |voter| holds(&voter.id)))
            || self.pending_memberships.values().any(|voters| is_majority(voters, holds))
        {
            return None;
        }
        let list = lists.first()?;
        let listed: Vec<_> = list.iter().map(|voter| voter.node).collect();
        let synced: Vec<_> =
            list.iter().filter(|voter| holds(&voter.id)).map(|voter| voter.node).collect();
        let seconds = at as f64 / 1e9;
        let detail = format!(
            "entry {index} was applied when only {synced:?} of the voters {listed:?} had synced it \
             ({seconds:.3} s)"
        );
        Some(Violation::new(Property::Durability, detail))
    }
}

fn is_write(change: &Change) -> bool {
    use Change::*;
    matches!(change, Put { .. } | DeleteRange { .. } | Txn { .. } | Compaction { .. })
        || matches!(change, LeaseGrant { .. } | LeaseRevoke { .. } | Auth)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the write at index 5, term 2 is durable among three voters, if node 1 has synced it
    /// and node 2 has emitted `events`.
    fn is_durable(events: &[Event]) -> bool {
        let voters = [1, 2, 3].map(|node| Voter { id: node.into(), node, has_started: true });
        let mut durability = Durability::default();
        let mut observe = |node, event: &Event| durability.observe(node, 0, event, &[&voters]);
        for (node, events) in [(1, &[logged_event(2), synced_event(5)][..]), (2, events)] {
            observe(node, &Event::Started { member: node.into(), applied: 0, revision: 1 });
            assert!(events.iter().all(|event| observe(node, event).is_none()));
        }
        let change = Change::Txn { operations: 1 };
        observe(1, &Event::Applied { index: 5, term: 2, revision: 2, change }).is_none()
    }

    fn logged_event(term: u64) -> Event {
        Event::Note(Note::Logged { first: 4, last: 5, term })
    }

    fn synced_event(last: u64) -> Event {
        Event::Note(Note::LogDurable { last })
    }

    #[test]
    fn a_majority_must_have_synced_the_same_entry() {
        assert!(is_durable(&[logged_event(2), synced_event(5)]));
        assert!(!is_durable(&[logged_event(2), synced_event(4)]));
        assert!(!is_durable(&[logged_event(1), synced_event(5)]));
        assert!(!is_durable(&[
            logged_event(2),
            Event::Truncated { after: 3 },
            logged_event(3),
            synced_event(5)
        ]));
    }

    #[test]
    fn only_a_later_membership_entry_can_override_the_listed_voters() {
        let alone = |index| {
            let change = Change::Membership { voters: vec![1], learners: Vec::new() };
            Event::Note(Note::Entry { index, term: 2, command: 0, change })
        };
        assert!(is_durable(&[alone(6)]));
        assert!(!is_durable(&[alone(4)]));
    }
}
