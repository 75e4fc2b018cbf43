//! Compares the logs of the nodes: the entries of each node, and their states.

use std::ops::Range;

use coracle_core::trace::Role;
use coracle_lab::availability;
use coracle_lab::protocol::{Condition, Lab, NodeNumber, NodeView};

/// The maximum number of log indexes that the log table shows.
const COLUMNS_MAX: u64 = 40;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogEntry {
    pub(crate) index: u64,
    pub(crate) term: u64,
    pub(crate) state: EntryState,
}

/// The state of an entry as its node sees it. `Overwritten` is derived from the other nodes' logs
/// instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EntryState {
    Applied,
    Committed,
    /// The node does not know yet whether the entry is committed.
    Uncommitted,
    /// A conflicting entry is committed at this index or before it, so this one will be
    /// overwritten.
    Overwritten,
}

/// The index of the first entry. Index 0 stands for the initial state.
pub(crate) const FIRST_INDEX: u64 = 1;

/// The range of log indexes to show: the newest ones across all nodes' logs.
pub(crate) fn visible_indexes(lab: &Lab) -> Range<u64> {
    let nodes = || lab.nodes.iter().filter(|node| node.condition != Condition::Removed);
    let end = nodes().map(|node| node.log.next_index()).max().unwrap_or(0);
    // Show at most one column for the entries that all nodes have replaced with snapshots.
    let kept = nodes().map(|node| node.log.first).min().unwrap_or(0).saturating_sub(1);
    end.saturating_sub(COLUMNS_MAX).max(kept).max(FIRST_INDEX).min(end)..end
}

/// The entries of a node from an index on.
fn entries(node: &NodeView, nodes: &[&NodeView], first: u64) -> Vec<LogEntry> {
    let mut is_overwritten = false;
    // Mark entries as overwritten only while there is a leader, so as not to reveal which node can
    // win an election.
    let has_leader = nodes.iter().any(|node| node.role == Role::Leader);
    let entry = |index: u64| {
        let term = node.log.term(index)?;
        is_overwritten |= has_leader
            && index > node.commit
            && committed_term(nodes, index).is_some_and(|other| other != term);
        let state = match index {
            _ if is_overwritten => EntryState::Overwritten,
            _ if index <= node.applied => EntryState::Applied,
            _ if index <= node.commit => EntryState::Committed,
            _ => EntryState::Uncommitted,
        };
        Some(LogEntry { index, term, state })
    };
    (first.max(node.log.first)..node.log.next_index()).filter_map(entry).collect()
}

/// One index of a node's log, with or without an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogSlot {
    pub(crate) index: u64,
    /// `None` if only other nodes have an entry here.
    pub(crate) entry: Option<LogEntry>,
    pub(crate) label: String,
}

/// The slots of a node's log at these indexes.
pub(crate) fn slots(lab: &Lab, node: &NodeView, indexes: Range<u64>) -> Vec<LogSlot> {
    let entries = entries(node, &lab.nodes.iter().collect::<Vec<_>>(), indexes.start);
    let slot = |index| {
        let entry = entries.iter().find(|entry| entry.index == index).copied();
        LogSlot { index, entry, label: label(node, index) }
    };
    indexes.map(slot).collect()
}

/// The label of an entry. It is empty unless the entry is one of the newest of its log.
pub(crate) fn label(node: &NodeView, index: u64) -> String {
    let place = (index + node.tail.len() as u64).checked_sub(node.log.next_index());
    place.and_then(|place| node.tail.get(place as usize)).cloned().unwrap_or_default()
}

/// A leader's oldest entry that is not committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PendingEntry {
    pub(crate) leader: NodeNumber,
    pub(crate) index: u64,
    pub(crate) term: u64,
    pub(crate) label: String,
    /// How many voters the leader knows to have synced the entry, and the total number of voters.
    pub(crate) replicas: usize,
    pub(crate) voters: usize,
    /// Whether the entry is from an earlier term. A leader then commits it only along with an entry
    /// of its own term, whatever the replica count.
    pub(crate) is_of_earlier_term: bool,
}

/// The pending entry of each node that considers itself the leader, newest term first.
pub(crate) fn pending_entries(lab: &Lab) -> Vec<PendingEntry> {
    let leads = |node: &&NodeView| node.role == Role::Leader;
    let mut leaders: Vec<&NodeView> = lab.nodes.iter().filter(leads).collect();
    leaders.sort_by_key(|leader| std::cmp::Reverse(leader.term));
    leaders.into_iter().filter_map(|leader| pending_entry(lab, leader)).collect()
}

fn pending_entry(lab: &Lab, leader: &NodeView) -> Option<PendingEntry> {
    let index = leader.commit + 1;
    let term = leader.log.term(index)?;
    let has_stored = |node: &&NodeView| match node.id == leader.id {
        true => index < leader.log.durable,
        false => leader.followers.iter().any(|it| it.node == node.id && it.matched >= index),
    };
    let voters = lab.nodes.iter().filter(|node| leader.voters.contains(&node.member));
    Some(PendingEntry {
        leader: leader.id,
        index,
        term,
        label: label(leader, index),
        replicas: voters.filter(has_stored).count(),
        voters: leader.voters.len(),
        is_of_earlier_term: term < leader.term,
    })
}

/// The replication state of the leader's newest entry, until all nodes know that it is committed.
pub(crate) struct ReplicationStatus {
    pub(crate) leader: NodeNumber,
    pub(crate) label: String,
    /// Whether a majority of the logs contain the entry, synced or not.
    pub(crate) is_on_majority: bool,
    pub(crate) is_committed: bool,
}

/// The replication state of the leader's newest entry. `None` if all followers know that it is
/// committed, or if it cannot be committed.
pub(crate) fn replication_status(lab: &Lab) -> Option<ReplicationStatus> {
    let availability::WritePrediction::Commits { leader, .. } = availability::predict_write(lab)
    else {
        return None;
    };
    let view = lab.nodes.iter().find(|node| node.id == leader && node.role == Role::Leader)?;
    let index = view.log.next_index().checked_sub(1)?;
    let voters = availability::voters(lab);
    let has_it = |node: &&&NodeView| node.log.term(index) == Some(view.term);
    let holders: Vec<_> = voters.nodes.iter().filter(has_it).collect();
    let is_known = holders.iter().all(|it| it.commit >= index || it.condition != Condition::Up);
    (!is_known).then(|| ReplicationStatus {
        leader,
        label: label(view, index),
        is_on_majority: holders.len() >= voters.majority(),
        is_committed: view.commit >= index,
    })
}

/// The term of the committed entry at an index, if a node knows it and still has the entry.
fn committed_term(nodes: &[&NodeView], index: u64) -> Option<u64> {
    nodes.iter().filter(|node| index <= node.commit).find_map(|node| node.log.term(index))
}

#[cfg(test)]
mod tests {
    use coracle_lab::protocol::{FollowerView, LogView};

    use super::*;

    fn node(id: NodeNumber, first: u64, terms: &[(u64, u64)], commit: u64) -> NodeView {
        let log = LogView { first, terms: terms.to_vec(), durable: 0 };
        NodeView { id, log, commit, applied: commit.min(4), ..NodeView::default() }
    }

    fn states(lab: &Lab, row: usize) -> String {
        let letter = |entry: LogEntry| match entry.state {
            EntryState::Applied => 'a',
            EntryState::Committed => 'c',
            EntryState::Uncommitted => 'w',
            EntryState::Overwritten => 'o',
        };
        let slots = slots(lab, &lab.nodes[row], visible_indexes(lab));
        slots.iter().filter_map(|slot| slot.entry).map(letter).collect()
    }

    #[test]
    fn entries_after_a_conflicting_committed_one_are_overwritten() {
        let old_leader = node(1, 0, &[(1, 9)], 4);
        let leader = NodeView { role: Role::Leader, ..node(2, 0, &[(1, 6), (2, 8)], 6) };
        let behind = node(3, 0, &[(1, 6)], 4);
        let lab = Lab { nodes: vec![old_leader, leader, behind], ..Lab::default() };
        assert_eq!(visible_indexes(&lab), 1..9);
        assert_eq!(states(&lab, 0), "aaaawooo");
        assert_eq!(states(&lab, 1), "aaaaccw");
        assert_eq!(states(&lab, 2), "aaaaw");
    }

    #[test]
    fn row_labels_its_entries_and_has_empty_slots_for_missing_ones() {
        let labels = ["a", "b", "c"].map(String::from).to_vec();
        let leader = NodeView { tail: labels, ..node(1, 0, &[(1, 20)], 18) };
        let lab = Lab { nodes: vec![leader, node(2, 0, &[(1, 19)], 18)], ..Lab::default() };
        let row = |row: usize| -> Vec<_> {
            let state = |slot: &LogSlot| slot.entry.map(|entry| entry.state);
            let slots = slots(&lab, &lab.nodes[row], 18..20);
            slots.iter().map(|it| (it.index, state(it), it.label.clone())).collect()
        };
        let (committed, waiting) = (Some(EntryState::Committed), Some(EntryState::Uncommitted));
        assert_eq!(row(0), [(18, committed, "b".into()), (19, waiting, "c".into())]);
        assert_eq!(row(1), [(18, committed, String::new()), (19, None, String::new())]);
    }

    #[test]
    fn oldest_pending_entry_counts_only_synced_replicas_on_voters() {
        let member = |id: NodeNumber| NodeView { member: id.into(), ..node(id, 0, &[(2, 9)], 6) };
        let follower = |node, matched| FollowerView { node, next: matched + 1, matched };
        let leader = NodeView {
            role: Role::Leader,
            term: 3,
            voters: vec![1, 2, 3],
            // Node 3 has the entry but has not acknowledged it, and node 4 is a learner.
            followers: vec![follower(2, 7), follower(3, 6), follower(4, 8)],
            ..member(1)
        };
        let nodes = vec![leader, member(2), member(3), member(4)];
        let mut lab = Lab { nodes, ..Lab::default() };
        let [entry] = &pending_entries(&lab)[..] else { panic!("one leader") };
        assert_eq!((entry.index, entry.replicas, entry.voters), (7, 1, 3));
        assert!(entry.is_of_earlier_term);
        lab.nodes[0].log.durable = 8;
        assert_eq!(pending_entries(&lab)[0].replicas, 2);
        lab.nodes[0].commit = 8;
        assert_eq!(pending_entries(&lab), []);
    }

    #[test]
    fn a_snapshot_replaces_the_entries_before_the_log() {
        let purged = node(1, 100, &[(3, 104)], 103);
        let whole = node(2, 90, &[(2, 100), (3, 103)], 102);
        let lab = Lab { nodes: vec![purged, whole], ..Lab::default() };
        assert_eq!(visible_indexes(&lab), 89..104);
        assert_eq!((states(&lab, 0).len(), states(&lab, 1).len()), (4, 13));
        assert_eq!(visible_indexes(&Lab::default()), 0..0);
    }
}
