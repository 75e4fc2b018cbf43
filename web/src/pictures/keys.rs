//! Draws the keys in sorted order, and the range that the terminal's latest request covers.

use coracle_lab::protocol::Method;
use coracle_lab::protocol::queries::activity::{Call, KeyRange};
use yew::prelude::*;

use super::scene::Scene;
use super::{RenderedPicture, group, span};
use crate::strings::pictures::{self as text, keys as strings};

/// The maximum number of keys that are shown.
const ROWS_MAX: usize = 8;

enum KeyContent {
    Value(String),
    /// The latest request has deleted the key.
    Deleted,
    /// The key does not exist yet, but one of the step's buttons writes it.
    Expected,
}

type KeyRow = (Vec<u8>, KeyContent);

pub(super) fn draw(scene: &Scene) -> RenderedPicture {
    let call = scene.latest_kv_call();
    let range = call.and_then(|call| call.range.as_ref());
    let mut rows = rows(scene, call);
    let exists = |row: &&KeyRow| matches!(row.1, KeyContent::Value(_));
    let is_covered = |row: &KeyRow| range.is_some_and(|range| range.contains(&row.0));
    let covered = rows.iter().filter(exists).filter(|row| is_covered(row)).count();
    let is_whole = rows.iter().filter(exists).count() as u64 == scene.store.count;
    let caption = strings::caption(call, is_whole.then_some(covered), &scene.store);

    // Start the visible rows shortly before the range.
    let start = range.map_or(0, |range| rows.partition_point(|row| row.0 < range.key));
    rows.drain(..start.saturating_sub(2).min(rows.len().saturating_sub(ROWS_MAX)));
    rows.truncate(ROWS_MAX);
    let hidden = scene.store.count.saturating_sub(rows.iter().filter(exists).count() as u64);
    let start = range.map_or(rows.len(), |range| rows.partition_point(|row| row.0 < range.key));
    let end = start + rows[start..].iter().take_while(|row| is_covered(row)).count();

    let mut parts: Vec<Html> = rows[..start].iter().map(|it| row(it, None)).collect();
    parts.extend(range.map(|range| range_box(range, &rows[start..end])));
    parts.extend(rows[end..].iter().map(|it| row(it, None)));
    if parts.is_empty() {
        parts.push(span("placeholder", strings::NONE));
    }
    parts.extend((hidden > 0).then(|| span("note", text::more_keys(hidden))));
    (caption, group("key-list", parts))
}

fn rows(scene: &Scene, call: Option<&Call>) -> Vec<KeyRow> {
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
            (Some(now), _) => {
                rows.push((key.key.clone(), KeyContent::Value(text::abbreviate(&now.value))))
            }
            (None, Some(version)) if is_deleted(&key.key, version.last) => {
                rows.push((key.key.clone(), KeyContent::Deleted));
            }
            _ => {}
        }
    }
    for key in scene.expected_keys() {
        rows.insert(rows.partition_point(|row| row.0 < key), (key, KeyContent::Expected));
    }
    rows
}

/// Renders the keys in a range, between labels for its two bounds.
fn range_box(range: &KeyRange, rows: &[KeyRow]) -> Html {
    let prefix = range.is_prefix().then_some(range.key.as_slice());
    let (from, to) = strings::range_bounds(range);
    let mut parts = vec![span("range-end", from)];
    parts.extend(rows.iter().map(|it| row(it, prefix)));
    parts.extend(rows.is_empty().then(|| span("note", strings::EMPTY_RANGE)));
    parts.extend(to.map(|to| span("range-end", to)));
    group("range", parts)
}

fn row((key, content): &KeyRow, prefix: Option<&[u8]>) -> Html {
    let (class, value) = match content {
        KeyContent::Value(value) => ("", value.as_str()),
        KeyContent::Deleted => ("is-deleted", text::DELETED),
        KeyContent::Expected => ("is-expected", text::NOT_WRITTEN),
    };
    let (prefix, rest) = text::split_key(key, prefix.unwrap_or_default());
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
