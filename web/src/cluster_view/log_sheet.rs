//! Selects what the table of logs shows: its columns, and each node's entries in them.

use std::ops::Range;

use coracle_core::trace::Role;
use coracle_lab::protocol::{Condition, FollowerView, NodeNumber, NodeView, TAIL};
use coracle_lessons::symbol::Symbol;

use super::cluster::drawn_role;
use super::{ClusterView, Selection};
use crate::model::logs::{self, Pending, Slot};
use crate::words::{self, raft};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sheet {
    /// The indexes that the table can show. With little room, it drops the oldest ones.
    pub(crate) indexes: Range<u64>,
    /// The index of the first entry that is worth showing, also if it is too old for the table.
    pub(crate) beginning: u64,
    /// Whether the entries before `beginning` are folded into one column.
    pub(crate) has_set_up: bool,
    /// The highest commit index that a node has reached.
    pub(crate) commit: u64,
    /// The entry of the newest leader that waits for a majority.
    pub(crate) pending: Option<Pending>,
    pub(crate) rows: Vec<Row>,
    pub(crate) symbols: Vec<Symbol>,
    /// Whether a row names the index of each column.
    pub(crate) has_indexes: bool,
    /// Whether it has columns for the variables of the Raft paper.
    pub(crate) has_variables: bool,
    /// Whether it scrolls through all `indexes`, and explains the entry that is selected.
    pub(crate) is_selectable: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Row {
    pub(crate) node: NodeNumber,
    pub(crate) role: Role,
    pub(crate) condition: Condition,
    /// The word for its role or its condition.
    pub(crate) status: String,
    /// The name of a real member, which replaces the number and the status.
    pub(crate) name: Option<String>,
    /// One for each of the sheet's indexes.
    pub(crate) slots: Vec<Slot>,
    /// A snapshot replaces the entries before this index.
    pub(crate) snapshot: u64,
    /// The index after its last entry. It is unknown for a real member that does not report.
    pub(crate) end: Option<u64>,
    pub(crate) commit: u64,
    /// What the leader of the newest term knows about it.
    pub(crate) progress: Option<FollowerView>,
    /// Whether the step is about other nodes.
    pub(crate) is_receded: bool,
    /// Whether it is selected, or the text is about it.
    pub(crate) is_highlighted: bool,
}

impl Sheet {
    pub(crate) fn shows(&self, symbol: Symbol) -> bool {
        self.symbols.contains(&symbol)
    }
}

impl ClusterView {
    /// The entries for which leaders show their counts of copies.
    pub(crate) fn pending(&self) -> Vec<Pending> {
        if self.live.is_some() || !self.shows(Symbol::Commits) {
            return Vec::new();
        }
        let mut pending = logs::pending(&self.lab);
        pending.retain(|it| self.shows(Symbol::Indexes) || !raft::is_internal(&it.label));
        pending
    }

    pub(crate) fn log_sheet(&self) -> Sheet {
        let lab = &self.lab;
        let is_selectable = self.is_laboratory();
        let all = logs::columns(lab);
        let oldest = if is_selectable { all.start } else { all.end.saturating_sub(TAIL) };
        let mut first = oldest.max(all.start).max(lab.set_up).min(all.end);
        let mut beginning = lab.set_up;
        if !self.shows(Symbol::Indexes) {
            // The reader knows only the entries of clients, so the table begins with one of them.
            let is_write = |index: &u64| {
                lab.nodes.iter().any(|node| !raft::is_internal(&logs::label(node, *index)))
            };
            match (first..all.end).find(is_write) {
                Some(write) => first = write,
                None if !self.has_data() => first = all.end,
                None => {}
            }
            beginning = if first > oldest { first } else { beginning };
        }
        let members = lab.nodes.iter().filter(|node| node.condition != Condition::Removed);
        // A story introduces the indexes together with the set-up.
        let is_told = [Symbol::Terms, Symbol::Commits].into_iter().any(|it| self.shows(it));
        let has_indexes = self.shows(Symbol::Indexes) || self.presentation.is_narrated && is_told;
        let commits = lab.nodes.iter().filter(|_| self.live.is_some()).map(|node| node.commit);
        Sheet {
            indexes: first..all.end,
            beginning,
            has_set_up: has_indexes && beginning > 0 && first <= beginning,
            commit: commits.max().unwrap_or(lab.highest_commit),
            pending: self.pending().into_iter().next(),
            rows: members.map(|node| self.log_row(node, first..all.end)).collect(),
            symbols: self.symbols().to_vec(),
            has_indexes,
            has_variables: self.presentation.has_variables && self.shows(Symbol::Names),
            is_selectable,
        }
    }

    fn log_row(&self, node: &NodeView, indexes: Range<u64>) -> Row {
        let leaders = self.lab.nodes.iter().filter(|it| !it.followers.is_empty());
        let leader = leaders.max_by_key(|it| it.term);
        let followers = leader.map_or(&[][..], |leader| &leader.followers);
        let is_live = self.live.is_some();
        let focus = &self.presentation.focus.nodes;
        Row {
            node: node.id,
            role: drawn_role(node, self.shows(Symbol::Roles)),
            condition: node.condition.clone(),
            status: match node.condition {
                Condition::Up if !self.shows(Symbol::Roles) => String::new(),
                _ => words::role_or_condition(node).to_owned(),
            },
            name: self.label(node.id).map(|label| label.short_name.clone()),
            slots: logs::slots(&self.lab, node, indexes),
            // A real member reports only the end of its log.
            snapshot: if is_live { 0 } else { node.log.first },
            end: (!is_live || node.condition == Condition::Up).then(|| node.log.next()),
            commit: node.commit,
            progress: followers.iter().find(|it| it.node == node.id).copied(),
            is_receded: self.is_focused() && !focus.is_empty() && !focus.contains(&node.id),
            is_highlighted: self.is_laboratory()
                && (focus.contains(&node.id) || self.selection == Some(Selection::Node(node.id))),
        }
    }
}

#[cfg(test)]
mod tests {
    use coracle_lab::protocol::{Lab, LogView};

    use super::*;

    /// Two nodes whose logs have ten entries of the set-up, and then these.
    fn view(symbols: &[Symbol], labels: &[&str]) -> ClusterView {
        let node = |id, labels: &[&str]| NodeView {
            id,
            log: LogView { first: 0, terms: vec![(1, 10 + labels.len() as u64)], durable: 0 },
            tail: labels.iter().map(|label| (*label).to_owned()).collect(),
            ..NodeView::default()
        };
        let lab = Lab { nodes: vec![node(1, labels), node(2, &[])], set_up: 10, ..Lab::default() };
        let mut view = ClusterView { lab, ..ClusterView::default() };
        view.presentation.symbols = Some(symbols.to_vec());
        view
    }

    #[test]
    fn the_set_up_is_folded_and_all_rows_have_the_same_columns() {
        let sheet = view(&Symbol::ALL, &["new leader", "a=1"]).log_sheet();
        assert_eq!((sheet.indexes, sheet.has_set_up), (10..12, true));
        assert_eq!(sheet.rows[0].slots[1].label, "a=1");
        assert!(sheet.rows[1].slots.iter().map(|slot| slot.entry).eq([None, None]));
    }

    #[test]
    fn without_indexes_it_begins_with_a_write_and_keeps_later_empty_entries() {
        let indexes = |labels| view(&[Symbol::Logs], labels).log_sheet().indexes;
        assert!(indexes(&["new leader"]).is_empty());
        assert_eq!(indexes(&["new leader", "a=1", "new leader", "a=2"]), 11..14);
    }
}
