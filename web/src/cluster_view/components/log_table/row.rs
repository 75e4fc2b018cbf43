//! One node's row in the log table. An entry is dashed until the node knows that it is committed,
//! which can be after the commit line has passed it.

use std::ops::Range;

use coracle_lessons::symbol::Symbol;
use yew::prelude::*;

use super::EntryCommands;
use super::columns::{Columns, RaftVariable};
use super::selection::CELL_ID_PREFIX;
use crate::cluster_view::components::node::term_class;
use crate::cluster_view::log_sheet::{LogRow, LogSheet};
use crate::icon::{Icon, icon};
use crate::model::logs::{EntryState, FIRST_INDEX, LogEntry, LogSlot};
use crate::strings::pictures::ellipsize;
use crate::strings::{logs as text, raft};
use crate::widgets::cells::{CellPosition, cell};

/// The data shared by all rows of the log table.
pub(super) struct RowContext<'a> {
    pub(super) sheet: &'a LogSheet,
    pub(super) columns: &'a Columns,
    pub(super) commands: &'a EntryCommands,
    /// The only cell that the Tab key can focus (roving tabindex).
    pub(super) tab_stop: Option<CellPosition>,
}

impl RowContext<'_> {
    /// The number of entry columns before the commit line, if the line falls within the table.
    pub(super) fn commit_line(&self) -> Option<u64> {
        let RowContext { sheet, columns, .. } = self;
        let has_entries = !sheet.indexes.is_empty();
        let has_line = sheet.shows(Symbol::Commits) && has_entries && sheet.commit > 0;
        (sheet.commit + 1)
            .min(sheet.indexes.end)
            .checked_sub(columns.first_index)
            .filter(|_| has_line)
    }

    pub(super) fn row(&self, row: &LogRow) -> Html {
        let class = classes!(
            format!("is-{}", row.role.name()),
            format!("is-{}", row.condition.name()),
            row.is_dimmed.then_some("is-receded"),
            (self.commit_line() == Some(0)).then_some("ends-commit"),
        );
        let variable = |variable: &RaftVariable| {
            let number = match variable {
                RaftVariable::Commit => Some(row.commit),
                RaftVariable::Next => row.progress.map(|it| it.next),
                RaftVariable::Match => row.progress.map(|it| it.matched),
            };
            html! { <td class="variable">{ for number }</td> }
        };
        html! {
            <tr key={row.node} data-testid={format!("grid-{}", row.node)}
                class={classes!(row.is_highlighted.then_some("is-highlighted"))}>
                <th scope="row" {class}>
                    <span>
                        if let Some(name) = &row.name {
                            <span class="log-status">{ name }</span>
                        } else {
                            <span class="log-node">{ row.node }{ " " }</span>
                            if self.columns.has_roles {
                                <span class="log-status">{ &row.status }</span>
                            }
                        }
                    </span>
                </th>
                { self.entries(row) }
                { for self.columns.variables.iter().map(variable) }
            </tr>
        }
    }

    fn entries(&self, row: &LogRow) -> Html {
        let Columns { first_index, count, visible_count, .. } = *self.columns;
        let has_dropped = first_index > self.sheet.first_relevant;
        // A scrolling table initially shows its newest columns, so put the row's explanatory note
        // in those.
        let hidden = count.saturating_sub(visible_count);
        let remark_after = |filled: u64, text: String, columns: u64| {
            let end = count.min(hidden + columns);
            html! {
                <>
                    { for (filled..hidden).map(|column| self.empty_cell(column)) }
                    { self.note_cell(hidden..end, "log-remark", text) }
                    { for (end..count).map(|column| self.empty_cell(column)) }
                </>
            }
        };
        let remark = |text, columns| remark_after(0, text, columns);
        let ends =
            |end: u64| text::log_end_note(self.sheet.shows(Symbol::Indexes).then(|| end - 1));
        match row.end {
            None => return remark(text::NO_REPORT.to_owned(), count),
            Some(end) if end <= FIRST_INDEX || self.sheet.indexes.is_empty() && !has_dropped => {
                return remark(
                    text::EMPTY_LOG.to_owned(),
                    if self.columns.is_narrow { 2 } else { 1 },
                );
            }
            Some(end) if end <= first_index && has_dropped => return remark(ends(end), count),
            Some(_) => {}
        }
        let replaced = row.snapshot_end.saturating_sub(first_index).min(count);
        let slots = row.slots.iter().filter(|slot| slot.index >= first_index + replaced);
        let slots: Vec<&LogSlot> = slots.filter(|slot| Some(slot.index) < row.end).collect();
        let unused = count - replaced - slots.len() as u64;
        let is_lost =
            |slot: &&LogSlot| slot.entry.is_some_and(|it| it.state == EntryState::Overwritten);
        let has_remark = unused > 0
            && !self.columns.is_narrow
            && self.sheet.shows(Symbol::Commits)
            && slots.last().is_some_and(is_lost);
        html! {
            <>
                if replaced > 0 { { self.snapshot_cell(row, replaced) } }
                <>{ for slots.iter().map(|slot| self.slot_cell(row, slot)) }</>
                if let Some(end) = row.end.filter(|_| hidden > 0 && unused >= visible_count) {
                    { remark_after(count - unused, ends(end), count) }
                } else if has_remark {
                    { self.note_cell(count - unused..count, "log-remark is-bad",
                        text::LOST.into()) }
                } else {
                    { for (count - unused..count).map(|column| self.empty_cell(column)) }
                }
            </>
        }
    }

    fn empty_cell(&self, column: u64) -> Html {
        self.spanning_cell(column..column + 1, "", missing_entry())
    }

    fn note_cell(&self, columns: Range<u64>, class: &'static str, text: String) -> Html {
        self.spanning_cell(columns, class, html! { <span>{ text }</span> })
    }

    /// A cell that spans several columns, including its segment of the commit line.
    fn spanning_cell(&self, columns: Range<u64>, class: &'static str, content: Html) -> Html {
        let line = self.commit_line().filter(|line| *line > columns.start && *line <= columns.end);
        let style = line.map(|line| {
            format!("--line-at:{:.2}em", (columns.end - line) as f64 * self.columns.entry_width)
        });
        html! {
            <td class={classes!(class, line.map(|_| "ends-commit"))} {style}
                colspan={(columns.end - columns.start).to_string()}>{ content }</td>
        }
    }

    fn snapshot_cell(&self, row: &LogRow, columns: u64) -> Html {
        let content = html! {
            <span class="entry is-internal">
                <span class="entry-label">{ text::SNAPSHOT }</span>
            </span>
        };
        self.spanning_cell(
            0..columns,
            "is-snapshot",
            self.make_selectable(row, row.snapshot_end - 1, content),
        )
    }

    fn slot_cell(&self, row: &LogRow, slot: &LogSlot) -> Html {
        let has_bar = self.commit_line() == Some(slot.index + 1 - self.columns.first_index);
        let fate = slot.entry.map(|entry| match entry.state {
            EntryState::Applied => "is-applied",
            EntryState::Committed => "is-committed",
            EntryState::Uncommitted => "is-waiting",
            EntryState::Overwritten => "is-overwritten",
        });
        html! {
            <td key={slot.index} class={classes!(fate, has_bar.then_some("ends-commit"))}>
                if let Some(entry) = slot.entry {
                    { self.make_selectable(row, slot.index, self.entry(entry, &slot.label)) }
                } else {
                    { missing_entry() }
                }
            </td>
        }
    }

    fn make_selectable(&self, row: &LogRow, index: u64, content: Html) -> Html {
        let place = (u64::from(row.node), index);
        match self.sheet.is_selectable {
            true => cell(CELL_ID_PREFIX, place, self.tab_stop == Some(place), content),
            false => content,
        }
    }

    fn entry(&self, entry: LogEntry, label: &str) -> Html {
        let has_commits = self.sheet.shows(Symbol::Commits);
        let has_terms = self.sheet.shows(Symbol::Terms);
        let state = match entry.state {
            _ if !has_commits => "stored",
            EntryState::Applied | EntryState::Committed => "committed",
            EntryState::Uncommitted => "uncommitted",
            EntryState::Overwritten => "overwritten",
        };
        // `NodeView` has labels only for the newest entries, so look up the command of an older
        // entry.
        let command = self.commands.get(&(entry.index, entry.term)).filter(|_| label.is_empty());
        let label = command.map_or(label, String::as_str);
        let is_internal = raft::is_internal(label);
        let letters = self.columns.label_chars;
        let shown = match label {
            raft::NEW_LEADER => text::NO_OP.to_owned(),
            _ if is_internal => label.to_owned(),
            _ => ellipsize(&raft::shorten_entry_label(label, letters), letters),
        };
        let class = classes!(
            "entry",
            format!("is-{state}"),
            term_class(entry.term, has_terms),
            is_internal.then_some("is-internal"),
        );
        html! {
            <span {class} data-state={state} title={label.to_owned()}>
                if has_terms { <b class="entry-term">{ raft::short_term(entry.term) }{ " " }</b> }
                <span class="entry-label">{ shown }</span>
                if has_commits && entry.state == EntryState::Overwritten {
                    <span class="entry-lost">{ icon(Icon::Close) }</span>
                }
                if has_commits { <span class="hidden">{ text::aria_suffix(entry.state) }</span> }
            </span>
        }
    }
}

/// The placeholder for an entry that the node does not have.
fn missing_entry() -> Html {
    html! { <span class="entry is-missing" data-state="missing" /> }
}
