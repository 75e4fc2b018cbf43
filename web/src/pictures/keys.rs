//! The keys in their order, with the range that the terminal's latest request covers.

use coracle_lab::looks::activity::{Call, KeyRange};
use coracle_lab::protocol::Method;
use yew::prelude::*;

use super::scene::Scene;
use super::{Drawn, group, span};
use crate::words::pictures::{self as text, keys as words};

/// The maximum number of keys that are shown.
const ROWS: usize = 8;

enum Content {
    Value(String),
    /// The request has deleted it.
    Deleted,
    /// A button of the step writes it.
    Expected,
}

type Row = (Vec<u8>, Content);

pub(super) fn draw(scene: &Scene) -> Drawn {
    let call = scene.access();
    let range = call.and_then(|call| call.range.as_ref());
    let mut rows = rows(scene, call);
    let exists = |row: &&Row| matches!(row.1, Content::Value(_));
    let is_covered = |row: &Row| range.is_some_and(|range| range.contains(&row.0));
    let covered = rows.iter().filter(exists).filter(|row| is_covered(row)).count();
    let is_whole = rows.iter().filter(exists).count() as u64 == scene.store.count;
    let caption = words::caption(call, is_whole.then_some(covered), &scene.store);

    // The section begins shortly before the range.
    let start = range.map_or(0, |range| rows.partition_point(|row| row.0 < range.key));
    rows.drain(..start.saturating_sub(2).min(rows.len().saturating_sub(ROWS)));
    rows.truncate(ROWS);
    let hidden = scene.store.count.saturating_sub(rows.iter().filter(exists).count() as u64);
    let start = range.map_or(rows.len(), |range| rows.partition_point(|row| row.0 < range.key));
    let end = start + rows[start..].iter().take_while(|row| is_covered(row)).count();

    let mut parts: Vec<Html> = rows[..start].iter().map(|it| row(it, None)).collect();
    parts.extend(range.map(|range| bracket(range, &rows[start..end])));
    parts.extend(rows[end..].iter().map(|it| row(it, None)));
    if parts.is_empty() {
        parts.push(span("placeholder", words::NONE));
    }
    parts.extend((hidden > 0).then(|| span("note", text::more_keys(hidden))));
    (caption, group("key-list", parts))
}

fn rows(scene: &Scene, call: Option<&Call>) -> Vec<Row> {
    let deletion = call.filter(|call| call.method == Method::DeleteRange);
    let is_deleted = |key: &[u8], last: i64| {
        deletion.is_some_and(|call| {
            call.range.as_ref().is_some_and(|range| range.contains(key))
                && call.reply.as_ref().is_some_and(|reply| reply.revision == last + 1)
        })
    };
    let mut rows = Vec::new();
    for key in &scene.store.keys {
        match (key.at(scene.store.revision), key.versions.last()) {
            (Some(now), _) => rows.push((key.key.clone(), Content::Value(text::short(&now.value)))),
            (None, Some(version)) if is_deleted(&key.key, version.last) => {
                rows.push((key.key.clone(), Content::Deleted));
            }
            _ => {}
        }
    }
    for key in scene.expected_keys() {
        rows.insert(rows.partition_point(|row| row.0 < key), (key, Content::Expected));
    }
    rows
}

/// The keys in a range, between its two ends.
fn bracket(range: &KeyRange, rows: &[Row]) -> Html {
    let prefix = range.is_prefix().then_some(range.key.as_slice());
    let (from, to) = words::ends(range);
    let mut parts = vec![span("range-end", from)];
    parts.extend(rows.iter().map(|it| row(it, prefix)));
    parts.extend(rows.is_empty().then(|| span("note", words::NOTHING_HERE)));
    parts.extend(to.map(|to| span("range-end", to)));
    group("range", parts)
}

fn row((key, content): &Row, prefix: Option<&[u8]>) -> Html {
    let (class, value) = match content {
        Content::Value(value) => ("", value.as_str()),
        Content::Deleted => ("is-deleted", text::DELETED),
        Content::Expected => ("is-expected", text::NOT_WRITTEN),
    };
    let (prefix, rest) = text::divided_key(key, prefix.unwrap_or_default());
    html! {
        <div class={classes!("key-row", class)}>
            <code class="key">
                if !prefix.is_empty() { <mark>{ prefix }</mark> }
                { rest }
            </code>
            { " " }{ span("value", value) }
        </div>
    }
}
