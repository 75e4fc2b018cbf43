//! Compares the logs of the nodes: the entries of each node, and their states.

use std::ops::Range;

use crate::words::raft;

use coracle_core::trace::Role;
use coracle_lab::outlook;
use coracle_lab::protocol::{Condition, Lab, NodeNumber, NodeView, TAIL};

/// The number of visible indexes.
const COLUMNS: u64 = 40;

/// The newest entries of all logs: one row for each node, one column for each index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Table {
    /// The index of the first column.
    pub(crate) first: u64,
    /// The index after the last column.
    pub(crate) end: u64,
    pub(crate) rows: Vec<Row>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Row {
    pub(crate) node: NodeNumber,
    /// Entries before this index are no longer in the log: a snapshot replaces them.
    pub(crate) snapshot: u64,
    pub(crate) entries: Vec<Entry>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) index: u64,
    pub(crate) term: u64,
    pub(crate) fate: Fate,
}

/// The state of an entry according to its node. Whether it will be overwritten follows from the
/// other logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Applied,
    Committed,
    /// The node does not know yet whether the entry is committed.
    Waiting,
    /// Another entry is committed at its index or before it.
    Overwritten,
}

pub(crate) fn table(lab: &Lab) -> Table {
    let is_member = |node: &&NodeView| node.condition != Condition::Removed;
    let nodes: Vec<&NodeView> = lab.nodes.iter().filter(is_member).collect();
    let end = nodes.iter().map(|node| node.log.next()).max().unwrap_or(0);
    // One column for the entries that snapshots replace is sufficient.
    let kept = nodes.iter().map(|node| node.log.first).min().unwrap_or(0).saturating_sub(1);
    let first = end.saturating_sub(COLUMNS).max(kept).min(end);
    let rows = nodes.iter().map(|node| row(node, &nodes, first)).collect();
    Table { first, end, rows }
}

fn row(node: &NodeView, nodes: &[&NodeView], first: u64) -> Row {
    let mut is_overwritten = false;
    // During an election, the mark would tell a learner who can win.
    let has_leader = nodes.iter().any(|node| node.role == Role::Leader);
    let entry = |index: u64| {
        let term = node.log.term(index)?;
        is_overwritten |= has_leader
            && index > node.commit
            && committed_term(nodes, index).is_some_and(|other| other != term);
        let fate = match index {
            _ if is_overwritten => Fate::Overwritten,
            _ if index <= node.applied => Fate::Applied,
            _ if index <= node.commit => Fate::Committed,
            _ => Fate::Waiting,
        };
        Some(Entry { index, term, fate })
    };
    let entries = (first.max(node.log.first)..node.log.next()).filter_map(entry).collect();
    Row { node: node.id, snapshot: node.log.first, entries }
}

/// A place at the end of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Slot {
    pub(crate) index: u64,
    /// `None` if only other nodes have an entry here.
    pub(crate) entry: Option<Entry>,
    pub(crate) label: String,
}

/// The last places of a node's log. All nodes show the same indexes, so that a missing entry is
/// visible, unless that would leave none of the node's own entries.
pub(crate) fn tail(lab: &Lab, node: NodeNumber, rows: u64) -> Vec<Slot> {
    let nodes: Vec<&NodeView> = lab.nodes.iter().collect();
    let Some(view) = nodes.iter().find(|view| view.id == node) else { return Vec::new() };
    let longest = nodes.iter().map(|node| node.log.next()).max().unwrap_or(0);
    let end = longest.min(view.log.next() + rows.saturating_sub(1));
    let first = end.saturating_sub(rows).max(view.log.first).max(lab.set_up);
    snapshot_slot(view, &nodes).into_iter().chain(slots(lab, view, first..end)).collect()
}

/// The same without the entries that nodes write for themselves, and with at most one gap.
pub(crate) fn writes(lab: &Lab, node: NodeNumber, rows: u64) -> Vec<Slot> {
    let Some(view) = lab.nodes.iter().find(|view| view.id == node) else { return Vec::new() };
    let next = view.log.next();
    let first = next.saturating_sub(TAIL).max(view.log.first).max(lab.set_up);
    let mut slots = slots(lab, view, first..next);
    slots.retain(|slot| !raft::is_internal(&slot.label));
    // Only the last entries have labels. The revision of an empty store is 1.
    if first > lab.set_up && view.revision - 1 > slots.len() as i64 {
        let index = first - 1;
        let term = view.log.term(index).unwrap_or(view.term);
        let entry = Some(Entry { index, term, fate: Fate::Applied });
        slots.insert(0, Slot { index, entry, label: raft::EARLIER.to_owned() });
    }
    let is_ahead = |other: &NodeView| other.log.next() > next && ends_visibly(lab, other.id, false);
    let is_replaced = |slot: &Slot| slot.entry.is_some_and(|it| it.fate == Fate::Overwritten);
    let has_room = rows > 1 && !slots.is_empty() && !slots.iter().any(is_replaced);
    if has_room && lab.nodes.iter().any(is_ahead) {
        slots.push(Slot { index: next, entry: None, label: String::new() });
    }
    slots.split_off(slots.len().saturating_sub(rows as usize))
}

/// Whether the picture has the last entry of a node's log.
pub(super) fn ends_visibly(lab: &Lab, node: NodeNumber, has_internal: bool) -> bool {
    lab.nodes.iter().find(|view| view.id == node).is_some_and(|view| {
        let is_write = view.tail.last().is_some_and(|label| !raft::is_internal(label));
        view.log.next() > lab.set_up && (has_internal || is_write)
    })
}

/// The places of a node's log at these indexes.
pub(crate) fn slots(lab: &Lab, node: &NodeView, indexes: Range<u64>) -> Vec<Slot> {
    let entries = row(node, &lab.nodes.iter().collect::<Vec<_>>(), indexes.start).entries;
    let slot = |index| {
        let entry = entries.iter().find(|entry| entry.index == index).copied();
        Slot { index, entry, label: label(node, index) }
    };
    indexes.map(slot).collect()
}

/// The snapshot of a node whose log has no entries after it. It stands for its last entry.
fn snapshot_slot(node: &NodeView, nodes: &[&NodeView]) -> Option<Slot> {
    // In the console, the log of a member that does not answer is empty and begins at 1.
    let index = node.log.first.checked_sub(1).filter(|it| *it > 0 && node.log.terms.is_empty())?;
    let term = committed_term(nodes, index).unwrap_or(node.term);
    let entry = Some(Entry { index, term, fate: Fate::Applied });
    Some(Slot { index, entry, label: "snapshot".to_owned() })
}

fn label(node: &NodeView, index: u64) -> String {
    let place = (index + node.tail.len() as u64).checked_sub(node.log.next());
    place.and_then(|place| node.tail.get(place as usize)).cloned().unwrap_or_default()
}

/// The leader's newest entry, on its way to being committed everywhere.
pub(crate) struct Replication {
    pub(crate) leader: NodeNumber,
    pub(crate) label: String,
    /// The number of voters that have it, and of all voters.
    pub(crate) copies: usize,
    pub(crate) voters: usize,
    pub(crate) is_committed: bool,
}

/// Returns `None` if all followers know that it is committed, or if it cannot be committed.
pub(crate) fn replication(lab: &Lab) -> Option<Replication> {
    let outlook::Outlook::Commits { leader, .. } = outlook::outlook(lab) else { return None };
    let view = lab.nodes.iter().find(|node| node.id == leader && node.role == Role::Leader)?;
    let index = view.log.next().checked_sub(1)?;
    let voters = outlook::voters(lab);
    let has_it = |node: &&&NodeView| node.log.term(index) == Some(view.term);
    let holders: Vec<_> = voters.nodes.iter().filter(has_it).collect();
    let is_known = holders.iter().all(|it| it.commit >= index || it.condition != Condition::Up);
    (!is_known).then(|| Replication {
        leader,
        label: label(view, index),
        copies: holders.len(),
        voters: voters.count,
        is_committed: view.commit >= index,
    })
}

/// The term of the committed entry at an index, if a node knows it and still has the entry.
fn committed_term(nodes: &[&NodeView], index: u64) -> Option<u64> {
    nodes.iter().filter(|node| index <= node.commit).find_map(|node| node.log.term(index))
}

#[cfg(test)]
mod tests {
    use coracle_lab::protocol::LogView;

    use super::*;

    fn node(id: NodeNumber, first: u64, terms: &[(u64, u64)], commit: u64) -> NodeView {
        let log = LogView { first, terms: terms.to_vec(), durable: 0 };
        NodeView { id, log, commit, applied: commit.min(4), ..NodeView::default() }
    }

    fn fates(table: &Table, row: usize) -> String {
        let letter = |entry: &Entry| match entry.fate {
            Fate::Applied => 'a',
            Fate::Committed => 'c',
            Fate::Waiting => 'w',
            Fate::Overwritten => 'o',
        };
        table.rows[row].entries.iter().map(letter).collect()
    }

    #[test]
    fn entries_after_a_conflicting_committed_one_are_overwritten() {
        let old_leader = node(1, 0, &[(1, 9)], 4);
        let leader = NodeView { role: Role::Leader, ..node(2, 0, &[(1, 6), (2, 8)], 6) };
        let behind = node(3, 0, &[(1, 6)], 4);
        let lab = Lab { nodes: vec![old_leader, leader, behind], ..Lab::default() };
        let table = table(&lab);
        assert_eq!((table.first, table.end), (0, 9));
        assert_eq!(fates(&table, 0), "aaaaawooo");
        assert_eq!(fates(&table, 1), "aaaaaccw");
        assert_eq!(fates(&table, 2), "aaaaaw");
    }

    #[test]
    fn a_tail_shows_missing_entries_and_at_least_one_of_its_own() {
        let labels = ["a", "b", "c"].map(String::from).to_vec();
        let leader = NodeView { tail: labels, ..node(1, 0, &[(1, 20)], 18) };
        let nodes = vec![leader, node(2, 0, &[(1, 19)], 18), node(3, 0, &[(1, 5)], 4)];
        let lab = Lab { nodes, ..Lab::default() };
        let slots = |node| -> Vec<_> {
            let fate = |slot: &Slot| slot.entry.map(|entry| entry.fate);
            tail(&lab, node, 2).iter().map(|it| (it.index, fate(it), it.label.clone())).collect()
        };
        let (committed, waiting) = (Some(Fate::Committed), Some(Fate::Waiting));
        assert_eq!(slots(1), [(18, committed, "b".into()), (19, waiting, "c".into())]);
        assert_eq!(slots(2), [(18, committed, String::new()), (19, None, String::new())]);
        assert_eq!(slots(3)[0].0, 4);
    }

    #[test]
    fn the_tail_of_an_empty_log_shows_its_snapshot() {
        let nodes = vec![node(1, 20, &[], 19), node(2, 10, &[(1, 25)], 24), node(3, 1, &[], 0)];
        let lab = Lab { nodes, ..Lab::default() };
        let slots = |node| tail(&lab, node, 2).into_iter().map(|it| (it.index, it.label));
        assert!(slots(1).eq([(19, "snapshot".to_owned()), (20, String::new())]));
        assert!(slots(3).eq([(1, String::new())]));
    }

    #[test]
    fn a_snapshot_replaces_the_entries_before_the_log() {
        let purged = node(1, 100, &[(3, 104)], 103);
        let whole = node(2, 90, &[(2, 100), (3, 103)], 102);
        let lab = Lab { nodes: vec![purged, whole], ..Lab::default() };
        let table = table(&lab);
        assert_eq!((table.first, table.end), (89, 104));
        assert_eq!((table.rows[0].snapshot, table.rows[0].entries[0].index), (100, 100));
        assert_eq!(table.rows[1].entries.len(), 13);
        assert_eq!(super::table(&Lab::default()), Table::default());
    }
}
