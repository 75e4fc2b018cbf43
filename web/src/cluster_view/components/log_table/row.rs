//! One node's row in the table of logs. An entry is dashed until the node knows that it is
//! committed, which can be later than the commit line passes it.

use std::ops::Range;

use coracle_lessons::symbol::Symbol;
use yew::prelude::*;

use super::Commands;
use super::columns::{Columns, Variable};
use super::picking::NAME;
use crate::cluster_view::components::node::term_class;
use crate::cluster_view::log_sheet::{Row, Sheet};
use crate::icon::{Icon, icon};
use crate::model::logs::{Entry, Fate, Slot};
use crate::widgets::cells::{Place, cell};
use crate::words::pictures::clipped;
use crate::words::{logs as text, raft};

/// What all rows have in common.
pub(super) struct Table<'a> {
    pub(super) sheet: &'a Sheet,
    pub(super) columns: &'a Columns,
    pub(super) commands: &'a Commands,
    /// The cell that the Tab key reaches.
    pub(super) reached: Option<Place>,
}

impl Table<'_> {
    /// The number of columns for entries before the commit line, if the table contains its place.
    pub(super) fn line(&self) -> Option<u64> {
        let Table { sheet, columns, .. } = self;
        let has_entries = columns.has_set_up || !sheet.indexes.is_empty();
        let has_line = sheet.shows(Symbol::Commits) && has_entries && sheet.commit > 0;
        (sheet.commit + 1).min(sheet.indexes.end).checked_sub(columns.first).filter(|_| has_line)
    }

    pub(super) fn row(&self, row: &Row) -> Html {
        let class = classes!(
            format!("is-{}", row.role.name()),
            format!("is-{}", row.condition.name()),
            row.is_receded.then_some("is-receded"),
            (self.line() == Some(0) && !self.columns.has_set_up).then_some("ends-commit"),
        );
        let variable = |variable: &Variable| {
            let number = match variable {
                Variable::Commit => Some(row.commit),
                Variable::Next => row.progress.map(|it| it.next),
                Variable::Match => row.progress.map(|it| it.matched),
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
                if self.columns.has_set_up { { self.set_up(row) } }
                { self.entries(row) }
                { for self.columns.variables.iter().map(variable) }
            </tr>
        }
    }

    fn entries(&self, row: &Row) -> Html {
        let Columns { first, count, visible, .. } = *self.columns;
        let has_dropped = first > self.sheet.beginning;
        // A table that scrolls shows its newest columns, so the remark stands there.
        let hidden = count.saturating_sub(visible);
        let remark_after = |filled: u64, text: String, columns: u64| {
            let end = count.min(hidden + columns);
            html! {
                <>
                    { for (filled..hidden).map(|column| self.vacant(column)) }
                    { self.remark(hidden..end, "log-remark", text) }
                    { for (end..count).map(|column| self.vacant(column)) }
                </>
            }
        };
        let remark = |text, columns| remark_after(0, text, columns);
        let ends = |end: u64| text::ends(self.sheet.shows(Symbol::Indexes).then(|| end - 1));
        match row.end {
            None => return remark(text::NO_REPORT.to_owned(), count),
            Some(end) if self.columns.has_set_up && hidden == 0 && (1..=first).contains(&end) => {
                return (0..count).map(|column| self.vacant(column)).collect();
            }
            Some(end) if end == 0 || self.sheet.indexes.is_empty() && !has_dropped => {
                return remark(
                    text::EMPTY_LOG.to_owned(),
                    if self.columns.is_narrow { 2 } else { 1 },
                );
            }
            Some(end) if end <= first && has_dropped => return remark(ends(end), count),
            Some(_) => {}
        }
        let replaced = row.snapshot.saturating_sub(first).min(count);
        let slots = row.slots.iter().filter(|slot| slot.index >= first + replaced);
        let slots: Vec<&Slot> = slots.filter(|slot| Some(slot.index) < row.end).collect();
        let unused = count - replaced - slots.len() as u64;
        let is_lost = |slot: &&Slot| slot.entry.is_some_and(|it| it.fate == Fate::Overwritten);
        let has_remark = unused > 0
            && !self.columns.is_narrow
            && self.sheet.shows(Symbol::Commits)
            && slots.last().is_some_and(is_lost);
        html! {
            <>
                if replaced > 0 { { self.snapshot(row, replaced) } }
                <>{ for slots.iter().map(|slot| self.slot(row, slot)) }</>
                if let Some(end) = row.end.filter(|_| hidden > 0 && unused >= visible) {
                    { remark_after(count - unused, ends(end), count) }
                } else if has_remark {
                    { self.remark(count - unused..count, "log-remark is-bad", text::LOST.into()) }
                } else {
                    { for (count - unused..count).map(|column| self.vacant(column)) }
                }
            </>
        }
    }

    /// The entries that have bootstrapped the cluster, as one.
    fn set_up(&self, row: &Row) -> Html {
        let has_some = row.end.is_some_and(|end| end > 0);
        html! {
            <td class={classes!("is-snapshot", (self.line() == Some(0)).then_some("ends-commit"))}>
                if has_some {
                    <span class="entry is-internal" data-state="set-up" title={text::ABOUT_SET_UP}>
                        <span class="entry-label">{ raft::SET_UP }</span>
                    </span>
                } else {
                    { missing() }
                }
            </td>
        }
    }

    fn vacant(&self, column: u64) -> Html {
        self.spanning(column..column + 1, "", missing())
    }

    fn remark(&self, columns: Range<u64>, class: &'static str, text: String) -> Html {
        self.spanning(columns, class, html! { <span>{ text }</span> })
    }

    /// A cell over some columns, with its part of the commit line.
    fn spanning(&self, columns: Range<u64>, class: &'static str, content: Html) -> Html {
        let line = self.line().filter(|line| *line > columns.start && *line <= columns.end);
        let style = line.map(|line| {
            format!("--line-at:{:.2}em", (columns.end - line) as f64 * self.columns.entry_width)
        });
        html! {
            <td class={classes!(class, line.map(|_| "ends-commit"))} {style}
                colspan={(columns.end - columns.start).to_string()}>{ content }</td>
        }
    }

    fn snapshot(&self, row: &Row, columns: u64) -> Html {
        let content = html! {
            <span class="entry is-internal">
                <span class="entry-label">{ text::SNAPSHOT }</span>
            </span>
        };
        self.spanning(0..columns, "is-snapshot", self.selectable(row, row.snapshot - 1, content))
    }

    fn slot(&self, row: &Row, slot: &Slot) -> Html {
        let has_bar = self.line() == Some(slot.index + 1 - self.columns.first);
        let fate = slot.entry.map(|entry| match entry.fate {
            Fate::Applied => "is-applied",
            Fate::Committed => "is-committed",
            Fate::Waiting => "is-waiting",
            Fate::Overwritten => "is-overwritten",
        });
        html! {
            <td key={slot.index} class={classes!(fate, has_bar.then_some("ends-commit"))}>
                if let Some(entry) = slot.entry {
                    { self.selectable(row, slot.index, self.entry(entry, &slot.label)) }
                } else {
                    { missing() }
                }
            </td>
        }
    }

    fn selectable(&self, row: &Row, index: u64, content: Html) -> Html {
        let place = (u64::from(row.node), index);
        match self.sheet.is_selectable {
            true => cell(NAME, place, self.reached == Some(place), content),
            false => content,
        }
    }

    fn entry(&self, entry: Entry, label: &str) -> Html {
        let has_commits = self.sheet.shows(Symbol::Commits);
        let has_terms = self.sheet.shows(Symbol::Terms);
        let state = match entry.fate {
            _ if !has_commits => "stored",
            Fate::Applied | Fate::Committed => "committed",
            Fate::Waiting => "uncommitted",
            Fate::Overwritten => "overwritten",
        };
        // A node's view labels only its newest entries.
        let command = self.commands.get(&(entry.index, entry.term)).filter(|_| label.is_empty());
        let label = command.map_or(label, String::as_str);
        let is_internal = raft::is_internal(label);
        let letters = self.columns.letters;
        let shown = match label {
            raft::NEW_LEADER => text::EMPTY_ENTRY.to_owned(),
            _ if is_internal => label.to_owned(),
            _ => clipped(&raft::entry(label, letters), letters),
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
                if has_commits && entry.fate == Fate::Overwritten {
                    <span class="entry-lost">{ icon(Icon::Close) }</span>
                }
                if has_commits { <span class="hidden">{ text::spoken(entry.fate) }</span> }
            </span>
        }
    }
}

/// The place of an entry that the node does not have.
fn missing() -> Html {
    html! { <span class="entry is-missing" data-state="missing" /> }
}
