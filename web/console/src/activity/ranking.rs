//! A table of requests by caller or by prefix, which the user can sort.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use coracle_api::console::RequestCounts;
use yew::prelude::*;

use crate::parts;
use crate::place::Place;
use crate::words::{self, activity as text};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Column {
    Writes,
    WrittenBytes,
    Reads,
    ReadBytes,
    Others,
    Failed,
}

impl Column {
    pub(crate) const ALL: [Column; 6] = [
        Column::Writes,
        Column::WrittenBytes,
        Column::Reads,
        Column::ReadBytes,
        Column::Others,
        Column::Failed,
    ];

    /// Its name in addresses.
    pub(crate) fn id(self) -> &'static str {
        match self {
            Column::Writes => "writes",
            Column::WrittenBytes => "written_bytes",
            Column::Reads => "reads",
            Column::ReadBytes => "read_bytes",
            Column::Others => "others",
            Column::Failed => "failed",
        }
    }

    fn of(self, counts: &RequestCounts) -> u64 {
        match self {
            Column::Writes => counts.writes,
            Column::WrittenBytes => counts.written_bytes,
            Column::Reads => counts.reads,
            Column::ReadBytes => counts.read_bytes,
            Column::Others => counts.others,
            Column::Failed => counts.failed,
        }
    }
}

/// Adds up the members' rows with the same key. `name` draws the first cell of a row.
pub(super) fn ranking<'a, K: Ord + 'a>(
    place: &Place,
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
        return parts::faint(words::NONE);
    }
    let sort = place.sort.filter(|column| columns.contains(column)).unwrap_or(Column::Writes);
    let mut sums = Vec::from_iter(sums);
    sums.sort_by_key(|(_, counts)| Reverse((sort.of(counts), counts.read_bytes)));
    let heads = columns.iter().map(|&column| {
        let target = Place { sort: Some(column), ..place.clone() };
        let link = parts::choice(&target, text::column(column), column == sort);
        html! { <th scope="col">{ link }</th> }
    });
    let rows = sums.iter().map(|(key, counts)| {
        let cells = columns.iter().map(|column| cell(*column, counts));
        html! { <tr><th scope="row">{ name(key, counts) }</th>{ for cells }</tr> }
    });
    html! {
        <table class="rows">
            <thead><tr><th scope="col">{ title }</th>{ for heads }</tr></thead>
            <tbody>{ for rows }</tbody>
        </table>
    }
}

fn cell(column: Column, counts: &RequestCounts) -> Html {
    let amount = match column {
        Column::WrittenBytes | Column::ReadBytes => words::format_size(column.of(counts)),
        _ => words::format_count(column.of(counts)),
    };
    html! {
        <td data-label={text::column(column)}>
            { amount }
            if column == Column::Writes && counts.deleted_keys > 0 {
                <small>{ text::deleted_keys(counts.deleted_keys) }</small>
            }
            if column == Column::Reads && counts.lists > 0 {
                <small class="is-bad">{ text::large_lists(counts.lists) }</small>
            }
        </td>
    }
}
