//! A sortable table of request counts by caller or by prefix.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use coracle_api::console::RequestCounts;
use yew::prelude::*;

use crate::location::{Column, Location};
use crate::strings::{self, activity as text};
use crate::widgets;

fn column_value(column: Column, counts: &RequestCounts) -> u64 {
    match column {
        Column::Writes => counts.writes,
        Column::WrittenBytes => counts.written_bytes,
        Column::Reads => counts.reads,
        Column::ReadBytes => counts.read_bytes,
        Column::Others => counts.others,
        Column::Failed => counts.failed,
    }
}

/// Renders the table, summing the members' rows that have the same key. `name` renders the first
/// cell of a row.
pub(super) fn ranking_table<'a, K: Ord + 'a>(
    location: &Location,
    title: &str,
    columns: &[Column],
    rows: impl Iterator<Item = &'a (K, RequestCounts)>,
    name: impl Fn(&K, &RequestCounts) -> Html,
) -> Html {
    let mut sums = BTreeMap::<&K, RequestCounts>::new();
    for (key, counts) in rows {
        sums.entry(key).or_default().add(counts);
    }
    if sums.is_empty() {
        return widgets::muted_text(strings::NONE);
    }
    let sort = location.sort.filter(|column| columns.contains(column)).unwrap_or(Column::Writes);
    let mut sums = Vec::from_iter(sums);
    sums.sort_by_key(|(_, counts)| Reverse((column_value(sort, counts), counts.read_bytes)));
    let headers = columns.iter().map(|&column| {
        let target = Location { sort: Some(column), ..location.clone() };
        let link = widgets::tab_link(&target, text::column_title(column), column == sort);
        html! { <th scope="col">{ link }</th> }
    });
    let rows = sums.iter().map(|(key, counts)| {
        let cells = columns.iter().map(|column| cell(*column, counts));
        html! { <tr><th scope="row">{ name(key, counts) }</th>{ for cells }</tr> }
    });
    html! {
        <table class="rows">
            <thead><tr><th scope="col">{ title }</th>{ for headers }</tr></thead>
            <tbody>{ for rows }</tbody>
        </table>
    }
}

fn cell(column: Column, counts: &RequestCounts) -> Html {
    let amount = match column {
        Column::WrittenBytes | Column::ReadBytes => {
            strings::format_size(column_value(column, counts))
        }
        _ => strings::format_count(column_value(column, counts)),
    };
    html! {
        <td data-label={text::column_title(column)}>
            { amount }
            if column == Column::Writes && counts.deleted_keys > 0 {
                <small>{ text::deleted_keys(counts.deleted_keys) }</small>
            }
            if column == Column::Reads && counts.lists > 0 {
                <small class="is-bad">{ text::large_list_count(counts.lists) }</small>
            }
        </td>
    }
}
