//! The table of logs, with what only the site's engine and lessons know.

use coracle_lab::looks::{LogOf, Look, Seen};
use yew::prelude::*;

use crate::cluster_view::components::log_table::{Commands, LogTable};
use crate::cluster_view::log_sheet::Sheet;
use crate::control::{Answers, use_controller, use_looks, use_slice};
use crate::state::classroom::Change;

#[component]
pub(crate) fn Logs() -> Html {
    let control = use_controller();
    // The nodes are asked for their older entries only after the visitor has turned to the table.
    let is_explored = use_state_eq(|| false);
    let looks = use_slice(*is_explored, |state, is_explored| {
        if *is_explored && state.is_laboratory() {
            looks(&state.view.log_sheet())
        } else {
            Vec::new()
        }
    });
    let commands = commands(&use_looks(looks.clone(), !looks.is_empty()));
    let explains = use_slice((), |state, ()| {
        state.is_focused() && state.classroom.explains_empty_entry() && !state.shows_set_up()
    });
    let onexplain = explains.then(|| control.on(|it| it.dispatch(Change::EmptyEntryExplained)));
    html! { <LogTable {commands} {onexplain} onexplore={move |()| is_explored.set(true)} /> }
}

/// The queries for the entries of all columns.
fn looks(sheet: &Sheet) -> Vec<Look> {
    let from = sheet.indexes.start.max(1);
    let limit = sheet.indexes.end.saturating_sub(from).max(1) as u32;
    sheet.rows.iter().map(|row| Look::Log(LogOf { node: Some(row.node), from, limit })).collect()
}

fn commands(answers: &Answers) -> Commands {
    let logs = answers.iter().filter_map(|(_, seen)| match seen {
        Ok(Seen::Log(log)) => Some(log),
        _ => None,
    });
    let entries = logs.flat_map(|log| &log.entries);
    entries.map(|entry| ((entry.index, entry.term), entry.command.clone())).collect()
}
