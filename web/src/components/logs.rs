//! The panel with the logs side by side: nodes as rows, entries as cells.

use std::collections::BTreeMap;

use coracle_lab::looks::{LogOf, Look, Seen};
use yew::prelude::*;

use super::cells::{Arrow, Cells, Place, cell};
use super::node::TERM_COLORS;
use crate::hooks::{Answers, use_looks, use_slice};
use crate::state::Tab;
use crate::state::logs::{Entry, Fate, Row, Table, table};
use crate::words::{self, logs as text};

/// How many entries of each log are requested; more than there are columns.
const COMMANDS: u32 = 50;
/// The beginning of the cells' ids.
const NAME: &str = "entry";

#[component]
pub(crate) fn Logs() -> Html {
    let is_open = use_slice((), |state, ()| state.is_open(Tab::Logs));
    html! { if is_open { <SideBySide /> } }
}

/// The row of a cell is its node, and the column an index. A snapshot is at the last index that it
/// replaces.
#[component]
fn SideBySide() -> Html {
    let (table, is_past) = use_slice((), |state, ()| (table(&state.lab), state.is_looking_back()));
    // The last entries, or those of an earlier moment.
    let from = if is_past { table.first.max(1) } else { 0 };
    let look = |row: &Row| Look::Log(LogOf { node: Some(row.node), from, limit: COMMANDS });
    let answers = use_looks(table.rows.iter().map(look).collect(), true);
    let picked = use_state_eq(|| None::<Place>);
    let onpick = {
        let picked = picked.clone();
        Callback::from(move |place| picked.set(Some(place)))
    };
    let beside = {
        let table = table.clone();
        Callback::from(move |(place, arrow)| beside(&table, place, arrow))
    };
    if table.end == 0 {
        return html! { <p class="inspect faint">{ text::EMPTY }</p> };
    }
    let commands = commands(&answers);
    let shown = picked.filter(|place| find(&table, *place).is_some());
    let reached = shown.or_else(|| table.rows.first().map(|row| near(&table, row, u64::MAX)));
    let row = |row: &Row| line(row, &table, &commands, reached);
    let about = shown.and_then(|place| about(&table, place, &commands));
    html! {
        <div class="inspect" data-testid="logs">
            <Cells name={NAME} label={text::TITLE} {onpick} {beside}>
                <thead><tr>
                    <th scope="col">{ text::NODE }</th>
                    { for (table.first..table.end).map(|index| html! {
                        <th scope="col" key={index}>{ index }</th>
                    }) }
                </tr></thead>
                <tbody>{ for table.rows.iter().map(row) }</tbody>
            </Cells>
            <p class="about-cell" data-testid="log-about" aria-live="polite">
                { about.unwrap_or_else(|| text::ABOUT.into()) }
            </p>
            <ul class="marks">
                { for text::MARKS.iter().map(|(fate, meaning)| html! {
                    <li><b class={class(*fate)}>{ text::sign(*fate) }</b>{ " " }{ *meaning }</li>
                }) }
            </ul>
        </div>
    }
}

/// One node's log.
fn line(row: &Row, table: &Table, commands: &Commands, reached: Option<Place>) -> Html {
    let node = u64::from(row.node);
    let one = |entry: &Entry| {
        let place = (node, entry.index);
        let command = commands.get(&(entry.index, entry.term)).cloned().unwrap_or_default();
        let term = words::panels::term(entry.term);
        let content = html! {
            <>
                <span class="cell-text">{ command }</span>
                <small>{ term }{ " " }{ text::sign(entry.fate) }</small>
                <span class="hidden">{ text::spoken(row.node, entry) }</span>
            </>
        };
        let colour = format!("term-{}", entry.term % TERM_COLORS);
        html! {
            <td key={entry.index} class={classes!(class(entry.fate), colour)}>
                { cell(NAME, place, reached == Some(place), content) }
            </td>
        }
    };
    let replaced = row.snapshot.min(table.end).saturating_sub(table.first);
    let place = (node, row.snapshot.saturating_sub(1));
    html! {
        <tr key={row.node}>
            <th scope="row">{ row.node }</th>
            if replaced > 0 {
                <td class="is-snapshot" colspan={replaced.to_string()}>
                    { cell(NAME, place, reached == Some(place), text::SNAPSHOT.into()) }
                </td>
            }
            { for row.entries.iter().map(one) }
        </tr>
    }
}

/// What entries contain, by their indexes and terms.
type Commands = BTreeMap<(u64, u64), String>;

fn commands(answers: &Answers) -> Commands {
    let logs = answers.iter().filter_map(|(_, seen)| match seen {
        Ok(Seen::Log(log)) => Some(log),
        _ => None,
    });
    let entries = logs.flat_map(|log| &log.entries);
    entries.map(|entry| ((entry.index, entry.term), entry.command.clone())).collect()
}

fn class(fate: Fate) -> &'static str {
    match fate {
        Fate::Applied => "is-applied",
        Fate::Committed => "is-committed",
        Fate::Waiting => "is-waiting",
        Fate::Overwritten => "is-overwritten",
    }
}

/// The row of a cell, and its entry unless it is a snapshot.
fn find(table: &Table, (node, index): Place) -> Option<(&Row, Option<&Entry>)> {
    let row = table.rows.iter().find(|row| u64::from(row.node) == node)?;
    let entry = row.entries.iter().find(|entry| entry.index == index);
    let is_snapshot = index + 1 == row.snapshot && row.snapshot > table.first;
    (entry.is_some() || is_snapshot).then_some((row, entry))
}

fn about(table: &Table, place: Place, commands: &Commands) -> Option<String> {
    let (row, entry) = find(table, place)?;
    Some(match entry {
        Some(entry) => {
            let command = commands.get(&(entry.index, entry.term));
            text::about_entry(row.node, entry, command.map_or("", String::as_str))
        }
        None => text::about_snapshot(row.node, row.snapshot),
    })
}

/// The cell of a row that is closest to an index.
fn near(table: &Table, row: &Row, index: u64) -> Place {
    let has_snapshot = row.snapshot > table.first;
    let first = if has_snapshot { row.snapshot - 1 } else { table.first };
    let last = row.entries.last().map_or(first, |entry| entry.index);
    (row.node.into(), index.clamp(first, last))
}

/// The next cell in the direction of an arrow key.
fn beside(table: &Table, (node, index): Place, arrow: Arrow) -> Option<Place> {
    let at = table.rows.iter().position(|row| u64::from(row.node) == node)?;
    let (row, index) = match arrow {
        Arrow::Left => (at, index.saturating_sub(1)),
        Arrow::Right => (at, index + 1),
        Arrow::Up => (at.checked_sub(1)?, index),
        Arrow::Down => (at + 1, index),
    };
    Some(near(table, table.rows.get(row)?, index))
}
