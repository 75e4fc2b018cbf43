//! The log table, extended with data that only the site's engine and lessons have.

use coracle_lab::protocol::queries::{LogQuery, Query, QueryResult};
use yew::prelude::*;

use crate::cluster_view::components::log_table::{EntryCommands, LogTable};
use crate::cluster_view::log_sheet::LogSheet;
use crate::control::{QueryResults, use_controller, use_queries, use_slice};
use crate::state::classroom::ClassroomMsg;

#[component]
pub(crate) fn Logs() -> Html {
    let control = use_controller();
    // Query the nodes for older entries only once the visitor interacts with the table.
    let is_explored = use_state_eq(|| false);
    let looks = use_slice(*is_explored, |state, is_explored| {
        if *is_explored && state.is_laboratory() {
            log_queries(&state.view.log_sheet())
        } else {
            Vec::new()
        }
    });
    let commands = entry_commands(&use_queries(looks.clone(), !looks.is_empty()));
    let explains = use_slice((), |state, ()| {
        state.is_focused() && state.classroom.explains_no_op() && !state.shows_preparation()
    });
    let onexplain = explains.then(|| control.on(|it| it.dispatch(ClassroomMsg::NoOpExplained)));
    html! { <LogTable {commands} {onexplain} onexplore={move |()| is_explored.set(true)} /> }
}

/// One query per node for the log entries in the table's index range.
fn log_queries(sheet: &LogSheet) -> Vec<Query> {
    let from = sheet.indexes.start.max(1);
    let limit = sheet.indexes.end.saturating_sub(from).max(1) as u32;
    sheet
        .rows
        .iter()
        .map(|row| Query::Log(LogQuery { node: Some(row.node), from, limit }))
        .collect()
}

fn entry_commands(results: &QueryResults) -> EntryCommands {
    let logs = results.iter().filter_map(|(_, result)| match result {
        Ok(QueryResult::Log(log)) => Some(log),
        _ => None,
    });
    let entries = logs.flat_map(|log| &log.entries);
    entries.map(|entry| ((entry.index, entry.term), entry.command.clone())).collect()
}
