//! Keys over revisions: a bar for each version, the compacted range, and the positions of the
//! latest read and the watchers.

use coracle_lab::protocol::Method;
use coracle_lab::protocol::queries::activity::{KeyRange, Watcher};
use coracle_lab::protocol::queries::history::{KeyHistory, KeyVersion};
use yew::prelude::*;

use super::scene::Scene;
use super::{RenderedPicture, group, span, watchers};
use crate::strings::pictures::{self as text, revisions as strings};

/// The maximum number of keys that are shown.
const ROWS_MAX: usize = 5;
/// The minimum and maximum number of columns.
const COLUMN_COUNT_RANGE: (i64, i64) = (6, 11);
/// The maximum number of compacted revisions that have a column.
const COMPACTED_COLUMNS_MAX: i64 = 4;

/// The revisions that have columns.
#[derive(Clone, Copy)]
struct RevisionAxis {
    first: i64,
    last: i64,
    newest: i64,
}

impl RevisionAxis {
    /// A grid cell that spans the revisions `from` to `to`, in the given grid rows.
    fn cell(self, class: Classes, (from, to): (i64, i64), rows: &str, content: Html) -> Html {
        let column = |revision: i64| revision.clamp(self.first, self.last) - self.first + 1;
        let style = format!("grid-column:{}/{};grid-row:{rows}", column(from), column(to) + 1);
        html! { <div {class} {style}>{ content }</div> }
    }
}

/// The terminal's latest request, if it is a get.
struct LatestRead<'a> {
    range: &'a KeyRange,
    revision: i64,
    error: Option<&'a str>,
}

fn latest_read(scene: &Scene) -> Option<LatestRead<'_>> {
    let call = scene.latest_kv_call().filter(|call| call.method == Method::Range)?;
    let reply = call.reply.as_ref()?;
    let revision = if call.revision > 0 { call.revision } else { reply.revision };
    let error = reply.is_error.then_some(reply.label.as_str());
    (revision > 0).then_some(LatestRead { range: call.range.as_ref()?, revision, error })
}

pub(super) fn draw(scene: &Scene) -> RenderedPicture {
    let store = &*scene.store;
    let (newest, known) = (store.revision.max(1), store.first.max(1));
    let compacted = if known == store.compact_revision { COMPACTED_COLUMNS_MAX } else { 0 };
    let first = (known - compacted).max(newest + 2 - COLUMN_COUNT_RANGE.1).max(1);
    let axis =
        RevisionAxis { first, last: (newest + 1).max(first + COLUMN_COUNT_RANGE.0 - 1), newest };
    let read = latest_read(scene);
    let (keys, hidden) = recent_keys(scene);
    let rows = format!("2/{}", 2 * keys.len().max(1) + 3);

    let mut cells = Vec::new();
    if first < store.compact_revision {
        let gone = (first, store.compact_revision - 1);
        cells.push(axis.cell("compacted".into(), gone, &rows, html! {}));
        cells.push(axis.cell("flag is-compacted".into(), gone, "1", strings::COMPACTED.into()));
    } else {
        cells.push(axis.cell("flag is-axis".into(), (first, axis.last), "1", strings::AXIS.into()));
    }
    for revision in first..=axis.last {
        let is_later = (revision > newest).then_some("is-later");
        let class = classes!("tick-label", is_later, (revision == newest).then_some("is-newest"));
        cells.push(axis.cell("column".into(), (revision, revision), &rows, html! {}));
        cells.push(axis.cell(class, (revision, revision), "2", strings::tick(revision).into()));
    }
    let foot = 2 * keys.len().max(1) + 3;
    let mut flags: Vec<_> =
        watchers::visible_watchers(scene).into_iter().filter_map(watcher_marker(scene)).collect();
    flags.extend(read.as_ref().map(|read| {
        let class = if read.error.is_some() { "is-refused" } else { "is-read" };
        (class, read.revision, strings::read_marker(read.revision))
    }));
    for (number, (class, at, label)) in flags.into_iter().enumerate() {
        let row = foot + number;
        cells.push(axis.cell(classes!("marker", class), (at, at), &format!("2/{row}"), html! {}));
        // Extend the marker's label towards the side of the axis that has more space.
        let is_late = at > axis.first.midpoint(axis.last);
        let columns = if is_late { (axis.first, at) } else { (at, axis.last) };
        let class = classes!("flag", class, is_late.then_some("is-late"));
        cells.push(axis.cell(class, columns, &row.to_string(), label.into()));
    }
    for (number, key) in keys.iter().enumerate() {
        cells.extend(key_rows(axis, key, 2 * number + 3, read.as_ref()));
    }
    if keys.is_empty() {
        cells.push(axis.cell("placeholder".into(), (first, axis.last), "4", strings::NONE.into()));
    }
    let caption = strings::caption(store, read.as_ref().map(|read| (read.revision, read.error)));
    let style = format!("grid-template-columns:repeat({},minmax(0,1fr))", axis.last - first + 1);
    let content = html! {
        <>
            <div class="tracks" {style} role="img" aria-label={strings::aria_label(&keys, newest)}>
                { for cells }
            </div>
            if hidden > 0 { { span("note", text::more_keys(hidden as u64)) } }
        </>
    };
    (caption, content)
}

/// The most recently changed keys, sorted, and the number of keys omitted.
fn recent_keys(scene: &Scene) -> (Vec<KeyHistory>, usize) {
    let store = &*scene.store;
    let range = scene.latest_kv_call().and_then(|call| call.range.as_ref());
    let mut keys = store.keys.clone();
    let rank = |key: &KeyHistory| {
        let changed =
            key.versions.last().map_or(0, |version| match version.last < store.revision {
                true => version.last + 1,
                false => version.of.mod_revision,
            });
        (range.is_some_and(|range| range.contains(&key.key)), changed)
    };
    while keys.len() > ROWS_MAX {
        let least = (0..keys.len()).rev().min_by_key(|at| rank(&keys[*at]));
        keys.remove(least.unwrap_or(0));
    }
    let shown = keys.iter().filter(|key| key.at(store.revision).is_some()).count();
    for key in scene.expected_keys().into_iter().take(ROWS_MAX - keys.len()) {
        let place = keys.partition_point(|known| known.key < key);
        keys.insert(place, KeyHistory { key, versions: Vec::new() });
    }
    (keys, (store.count as usize).saturating_sub(shown))
}

/// The class, the revision and the label of a watcher's marker.
fn watcher_marker(scene: &Scene) -> impl Fn(&Watcher) -> Option<(&'static str, i64, String)> {
    |watcher| {
        let next = watcher.events.last().map_or(watcher.start, |event| event.revision + 1);
        match (watcher.compacted, watchers::is_open(scene, watcher)) {
            (1.., _) => Some(("is-refused", next, strings::cancelled_watch(next))),
            (_, is_open) => {
                (next > 0).then(|| ("is-watch", next, strings::watcher_at(next, is_open)))
            }
        }
    }
}

/// Renders a value inside a version's bar. Its font shrinks to fit the bar's width.
fn value(bytes: &[u8]) -> Html {
    let value = text::value(bytes);
    let style = format!("--letters:{}", value.chars().count());
    html! { <span class="value" {style}>{ value }</span> }
}

/// Renders one key as two grid rows: its name, and the bars of its versions.
fn key_rows(
    axis: RevisionAxis,
    key: &KeyHistory,
    row: usize,
    read: Option<&LatestRead>,
) -> Vec<Html> {
    let whole = (axis.first, axis.last);
    let facts = strings::key_fields(key.at(axis.newest), key.versions.is_empty());
    let name =
        group("track-label", [span("key", text::abbreviate(&key.key)), span("facts-of", facts)]);
    let mut cells = vec![axis.cell("track-name".into(), whole, &row.to_string(), name)];
    let row = (row + 1).to_string();
    cells.push(axis.cell("track".into(), whole, &row, html! {}));
    for (number, KeyVersion { of, last }) in key.versions.iter().enumerate() {
        let is_present = *last >= axis.newest;
        let is_read = read.is_some_and(|read| {
            let is_then = (of.mod_revision..=*last).contains(&read.revision);
            is_then && read.error.is_none() && read.range.contains(&key.key)
        });
        let mut class = classes!("version", is_present.then_some("is-present"));
        class.extend(is_read.then_some("is-read"));
        class.extend((of.lease != 0).then_some("has-lease"));
        class.extend((of.mod_revision < axis.first).then_some("is-older"));
        let columns = (of.mod_revision, if is_present { axis.last } else { *last });
        cells.push(axis.cell(class, columns, &row, value(&of.value)));
        let next = key.versions.get(number + 1).map(|next| next.of.mod_revision);
        if !is_present && next != Some(last + 1) {
            cells.push(axis.cell("deletion".into(), (last + 1, last + 1), &row, "✕".into()));
        }
    }
    cells
}
