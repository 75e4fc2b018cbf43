//! Calls the console's RPCs and prints their responses, for `diagnose`, `caller` and `locks`.

use coracle_api::console::Route;
use coracle_api::hidden::escape_hidden;
use serde::Serialize;

use super::{Context, ExitStatus, Failure};
use crate::client::{Client, Effect};
use crate::codes::UNIMPLEMENTED;
use crate::format::{Format, draw_table};

pub(super) async fn call_console<R: Route>(
    context: &Context<'_>,
    client: &dyn Client,
    path: &'static str,
    effect: Effect,
    request: &R,
) -> Result<R::Response, Failure> {
    let reply = client.console(path, effect, json(request).into_bytes());
    let response = context.with_command_timeout(reply).await.map_err(|error| {
        let text = "this endpoint does not provide reports: it is etcd, a proxy or the edge. If it \
                    is a member of Coracle, upgrade the member";
        if error.code == UNIMPLEMENTED { Failure::error(text) } else { error.into() }
    })?;
    serde_json::from_slice(&response)
        .map_err(|error| Failure::error(format!("cannot read the reports: {error}")))
}

fn json(message: &impl Serialize) -> String {
    serde_json::to_string(message).expect("the keys of all maps are texts")
}

pub(super) fn print_json(context: &Context<'_>, message: &impl Serialize) {
    context.print(&escape_hidden(&json(message)));
}

/// Whether `-w` selects JSON rather than text.
pub(super) fn wants_json(context: &Context<'_>) -> Result<bool, Failure> {
    match context.format()? {
        Format::Json => Ok(true),
        Format::Simple | Format::Table => Ok(false),
        _ => Err(Failure::new(
            ExitStatus::BadFeature,
            "this command supports only simple, table and json output",
        )),
    }
}

/// Prints aligned columns, with a frame for `-w table`.
pub(super) fn print_rows(context: &Context<'_>, heading: &[&str], mut rows: Vec<Vec<String>>) {
    if matches!(context.format(), Ok(Format::Table)) {
        return context.print(draw_table(heading, &rows).trim_end());
    }
    rows.insert(0, heading.iter().map(|title| (*title).to_owned()).collect());
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
    let widths: Vec<_> = (0..heading.len()).filter_map(width).collect();
    for row in &rows {
        let cells = row.iter().zip(&widths).map(|(cell, &width)| format!("{cell:width$}"));
        context.print(cells.collect::<Vec<_>>().join("  ").trim_end());
    }
}
