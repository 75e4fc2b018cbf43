//! Computes the content of the log table: its columns, and each node's entries in them.

use std::ops::Range;

use coracle_core::trace::Role;
use coracle_lab::protocol::{Condition, FollowerView, LOG_TAIL_ENTRIES, NodeNumber, NodeView};
use coracle_lessons::symbol::Symbol;

use super::cluster::drawn_role;
use super::{ClusterView, Selection};
use crate::model::logs::{self, LogSlot, PendingEntry};
use crate::strings::{self, raft};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogSheet {
    /// The log indexes that the table can show. A narrow table drops the oldest ones.
    pub(crate) indexes: Range<u64>,
    /// The index of the first entry that is relevant to the reader, even if it is too old to be in
    /// the table.
    pub(crate) first_relevant: u64,
    /// The highest commit index that a node has reached.
    pub(crate) commit: u64,
    /// The newest leader's oldest uncommitted entry.
    pub(crate) pending: Option<PendingEntry>,
    pub(crate) rows: Vec<LogRow>,
    pub(crate) symbols: Vec<Symbol>,
    /// Whether a header row shows each column's log index.
    pub(crate) has_indexes: bool,
    /// Whether the table has columns for the Raft paper's variables.
    pub(crate) has_variables: bool,
    /// Whether the table scrolls through all `indexes`, and explains the selected entry.
    pub(crate) is_selectable: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogRow {
    pub(crate) node: NodeNumber,
    pub(crate) role: Role,
    pub(crate) condition: Condition,
    /// The node's role or condition, as one word.
    pub(crate) status: String,
    /// The name of a real member, which replaces the number and the status.
    pub(crate) name: Option<String>,
    /// One slot for each index in the table.
    pub(crate) slots: Vec<LogSlot>,
    /// A snapshot replaces the entries before this index.
    pub(crate) snapshot_end: u64,
    /// The index after the node's last entry. `None` for a real member that has not reported its
    /// status.
    pub(crate) end: Option<u64>,
    pub(crate) commit: u64,
    /// The node's replication progress, according to the leader of the newest term.
    pub(crate) progress: Option<FollowerView>,
    /// Whether the row is dimmed because the step focuses on other nodes.
    pub(crate) is_dimmed: bool,
    /// Whether the node is selected, or the text focuses on it.
    pub(crate) is_highlighted: bool,
}

impl LogSheet {
    pub(crate) fn shows(&self, symbol: Symbol) -> bool {
        self.symbols.contains(&symbol)
    }
}

impl ClusterView {
    /// The uncommitted entries for which leaders show their replica counts.
    pub(crate) fn pending_entries(&self) -> Vec<PendingEntry> {
        if self.live.is_some() || !self.shows(Symbol::Commits) {
            return Vec::new();
        }
        let mut pending = logs::pending_entries(&self.lab);
        pending.retain(|it| self.shows(Symbol::Indexes) || !raft::is_internal(&it.label));
        pending
    }

    pub(crate) fn log_sheet(&self) -> LogSheet {
        let lab = &self.lab;
        let is_selectable = self.is_laboratory();
        let all = logs::visible_indexes(lab);
        let oldest =
            if is_selectable { all.start } else { all.end.saturating_sub(LOG_TAIL_ENTRIES) };
        let mut first = oldest.max(all.start).min(all.end);
        let mut first_relevant = logs::FIRST_INDEX;
        if !self.shows(Symbol::Indexes) {
            // Until log indexes are introduced, the reader knows only about client writes, so start
            // the table at the first write.
            let is_write = |index: &u64| {
                lab.nodes.iter().any(|node| !raft::is_internal(&logs::label(node, *index)))
            };
            match (first..all.end).find(is_write) {
                Some(write) => first = write,
                None if !self.has_data() => first = all.end,
                None => {}
            }
            first_relevant = if first > oldest { first } else { first_relevant };
        }
        let members = lab.nodes.iter().filter(|node| node.condition != Condition::Removed);
        // A story shows the indexes as soon as it has introduced terms or commits.
        let is_introduced = [Symbol::Terms, Symbol::Commits].into_iter().any(|it| self.shows(it));
        let has_indexes =
            self.shows(Symbol::Indexes) || self.presentation.is_narrated && is_introduced;
        let commits = lab.nodes.iter().filter(|_| self.live.is_some()).map(|node| node.commit);
        LogSheet {
            indexes: first..all.end,
            first_relevant,
            commit: commits.max().unwrap_or(lab.highest_commit),
            pending: self.pending_entries().into_iter().next(),
            rows: members.map(|node| self.log_row(node, first..all.end)).collect(),
            symbols: self.symbols().to_vec(),
            has_indexes,
            has_variables: self.presentation.has_variables && self.shows(Symbol::Names),
            is_selectable,
        }
    }

    fn log_row(&self, node: &NodeView, indexes: Range<u64>) -> LogRow {
        let leaders = self.lab.nodes.iter().filter(|it| !it.followers.is_empty());
        let leader = leaders.max_by_key(|it| it.term);
        let followers = leader.map_or(&[][..], |leader| &leader.followers);
        let is_live = self.live.is_some();
        let focus = &self.presentation.focus.nodes;
        LogRow {
            node: node.id,
            role: drawn_role(node, self.shows(Symbol::Roles)),
            condition: node.condition.clone(),
            status: match node.condition {
                Condition::Up if !self.shows(Symbol::Roles) => String::new(),
                _ => strings::role_or_condition(node).to_owned(),
            },
            name: self.label(node.id).map(|label| label.short_name.clone()),
            slots: logs::slots(&self.lab, node, indexes),
            // A real member reports only the end of its log.
            snapshot_end: if is_live { 0 } else { node.log.first },
            end: (!is_live || node.condition == Condition::Up).then(|| node.log.next_index()),
            commit: node.commit,
            progress: followers.iter().find(|it| it.node == node.id).copied(),
            is_dimmed: self.is_focused() && !focus.is_empty() && !focus.contains(&node.id),
            is_highlighted: self.is_laboratory()
                && (focus.contains(&node.id) || self.selection == Some(Selection::Node(node.id))),
        }
    }
}

#[cfg(test)]
mod tests {
    use coracle_lab::protocol::{Lab, LogView};

    use super::*;

    /// A view of two nodes. The first one has entries with `labels`.
    fn view(symbols: &[Symbol], labels: &[&str]) -> ClusterView {
        let node = |id, labels: &[&str]| NodeView {
            id,
            log: LogView { first: 1, terms: vec![(1, 1 + labels.len() as u64)], durable: 0 },
            tail: labels.iter().map(|label| (*label).to_owned()).collect(),
            ..NodeView::default()
        };
        let lab = Lab { nodes: vec![node(1, labels), node(2, &[])], ..Lab::default() };
        let mut view = ClusterView { lab, ..ClusterView::default() };
        view.presentation.symbols = Some(symbols.to_vec());
        view
    }

    #[test]
    fn the_table_starts_at_index_1_and_rows_share_columns() {
        let sheet = view(&Symbol::ALL, &["new leader", "a=1"]).log_sheet();
        assert_eq!(sheet.indexes, 1..3);
        assert_eq!(sheet.rows[0].slots[1].label, "a=1");
        assert!(sheet.rows[1].slots.iter().map(|slot| slot.entry).eq([None, None]));
    }

    #[test]
    fn table_without_indexes_starts_at_a_write_and_keeps_later_no_ops() {
        let indexes = |labels| view(&[Symbol::Logs], labels).log_sheet().indexes;
        assert!(indexes(&["new leader"]).is_empty());
        assert_eq!(indexes(&["new leader", "a=1", "new leader", "a=2"]), 2..5);
    }
}
