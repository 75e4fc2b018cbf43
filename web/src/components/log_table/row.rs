//! One node's row in the table of logs. An entry is dashed until the node knows that it is
//! committed, and a bar follows the last one that it knows to be.

use coracle_lessons::symbol::Symbol;
use yew::prelude::*;

use super::columns::{Columns, Variable};
use super::picking::{Commands, NAME};
use crate::components::cells::{Place, cell};
use crate::components::icon::{Icon, icon};
use crate::components::node::term_class;
use crate::state::log_sheet::{Row, Sheet};
use crate::state::logs::{Entry, Fate, Slot};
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
    /// The number of columns before the bar of a row, if the table contains its place.
    pub(super) fn bar(&self, row: &Row) -> Option<u64> {
        let has_bars = self.sheet.shows(Symbol::Commits) && !self.sheet.indexes.is_empty();
        let committed = (row.commit + 1).min(row.end.filter(|_| has_bars)?);
        committed.checked_sub(self.columns.first).filter(|_| committed > 0)
    }

    pub(super) fn row(&self, row: &Row) -> Html {
        let class = classes!(
            format!("is-{}", row.role.name()),
            format!("is-{}", row.condition.name()),
            row.is_receded.then_some("is-receded"),
            (self.bar(row) == Some(0)).then_some("ends-commit"),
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
            <tr key={row.node} data-testid={format!("grid-{}", row.node)}>
                <th scope="row" {class}>
                    <span>
                        <span class="log-node">{ row.node }{ " " }</span>
                        if !self.columns.is_narrow { { row.status } }
                    </span>
                </th>
                { self.entries(row) }
                { for self.columns.variables.iter().map(variable) }
            </tr>
        }
    }

    fn entries(&self, row: &Row) -> Html {
        let Columns { first, count, .. } = *self.columns;
        let has_dropped = first > self.sheet.beginning;
        let remark = |text: String, columns: u64| {
            html! {
                <>
                    <td class="log-remark" colspan={columns.to_string()}>{ text }</td>
                    { for (columns..count).map(|_| html! { <td>{ missing() }</td> }) }
                </>
            }
        };
        match row.end {
            None => return remark(text::NO_REPORT.to_owned(), count),
            Some(end) if end == 0 || self.sheet.indexes.is_empty() && !has_dropped => {
                return remark(
                    text::EMPTY_LOG.to_owned(),
                    if self.columns.is_narrow { 2 } else { 1 },
                );
            }
            Some(end) if end <= first && has_dropped => {
                return remark(
                    text::ends(self.sheet.shows(Symbol::Indexes).then(|| end - 1)),
                    count,
                );
            }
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
                if has_remark {
                    <td class="log-remark is-bad" colspan={unused.to_string()}>{ text::LOST }</td>
                } else {
                    { for (0..unused).map(|_| html! { <td>{ missing() }</td> }) }
                }
            </>
        }
    }

    fn snapshot(&self, row: &Row, columns: u64) -> Html {
        let content = html! {
            <span class="entry is-internal">
                <span class="entry-label">{ text::SNAPSHOT }</span>
            </span>
        };
        let has_bar = self.bar(row) == Some(columns);
        html! {
            <td class={classes!("is-snapshot", has_bar.then_some("ends-commit"))}
                colspan={columns.to_string()}>
                { self.selectable(row, row.snapshot - 1, content) }
            </td>
        }
    }

    fn slot(&self, row: &Row, slot: &Slot) -> Html {
        let has_bar = self.bar(row) == Some(slot.index + 1 - self.columns.first);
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
