//! The revisions of a key, and the difference between two of them.

use std::rc::Rc;

use coracle_api::console::{Data, GetHistory, GetKey, History, KeyValue, Version};
use yew::prelude::*;

use crate::console::diff::{Line, counterpart, diff, split};
use crate::console::poll::{once, use_poll};
use crate::console::{escapes, parts};
use crate::words::console::keys::{self as text, HISTORY_COLUMNS as COLUMNS};

/// The number of lines of a difference that are drawn.
const LINES_MAX: usize = 1_000;

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) name: Data,
    /// The first page. It has at least one version.
    pub(super) latest: Rc<History>,
}

#[component]
pub(super) fn HistoryView(Props { name, latest }: &Props) -> Html {
    let starts = use_state(Vec::new);
    let chosen = use_state(|| None::<[End; 2]>);
    let older = use_poll(GetHistory { key: name.clone(), before: starts.last().copied() }, 0, once);
    let page = if starts.is_empty() { Some(latest.clone()) } else { older.value };
    let compacted = latest.compact_revision;
    let end = |revision: i64| End { revision, read_at: revision.max(compacted) };
    let listed = |place: usize| latest.versions.get(place).map(|version| end(version.revision));
    // Until the user chooses, the latest change is shown.
    let ends = chosen.or(listed(1).zip(listed(0)).map(<[End; 2]>::from));
    let radio = |side: usize, revision: i64| {
        let (chosen, mut next) = (chosen.setter(), ends.unwrap_or([end(revision); 2]));
        next[side] = end(revision);
        let column = COLUMNS[side + 1];
        html! {
            <td>
                <input type="radio" name={column} aria-label={text::choice(column, revision)}
                    checked={ends.is_some_and(|ends| ends[side].revision == revision)}
                    onchange={Callback::from(move |_| chosen.set(Some(next)))} />
            </td>
        }
    };
    let row = |&Version { revision, is_deletion }: &Version| {
        html! {
            <tr key={revision}>
                <th scope="row">{ revision }if is_deletion { { " " }<i>{ text::DELETED }</i> }</th>
                { radio(0, revision) }{ radio(1, revision) }
            </tr>
        }
    };
    let next = page.as_ref().filter(|it| it.has_more).and_then(|it| it.versions.last());
    html! {
        <div class="key-history">
            <div>
                <h3>{ text::HISTORY }</h3>
                if let Some(page) = &page {
                    <div class="versions">
                        { parts::table("history", &COLUMNS, page.versions.iter().map(row)) }
                    </div>
                } else {
                    { parts::loading(older.error.as_ref()) }
                }
                { parts::pager(&starts, next.map(|version| version.revision)) }
                if compacted > 0 { <p class="faint">{ text::compacted(compacted) }</p> }
            </div>
            if let Some(ends) = ends { <Difference name={name.clone()} {ends} /> }
        </div>
    }
}

/// One side of a difference.
#[derive(Clone, Copy, PartialEq)]
struct End {
    revision: i64,
    /// The last change before a compaction can be read only at the revision of that compaction.
    read_at: i64,
}

#[derive(Properties, PartialEq)]
struct DifferenceProps {
    name: Data,
    ends: [End; 2],
}

#[component]
fn Difference(props: &DifferenceProps) -> Html {
    let [from, to] = props.ends;
    let request = |end: End| GetKey { key: props.name.clone(), revision: end.read_at };
    let old = use_poll(request(from), 0, once);
    let new = use_poll(request(to), 0, once);
    html! {
        <div data-testid="difference">
            <h3>{ text::between(from.revision, to.revision) }</h3>
            if let Some((old, new)) = old.value.zip(new.value) {
                { lines([&old, &new].map(|kv| Option::as_ref(kv))) }
            } else {
                { parts::loading(old.error.as_ref().or(new.error.as_ref())) }
            }
        </div>
    }
}

fn lines(ends: [Option<&KeyValue>; 2]) -> Html {
    let values = ends.map(|kv| kv.map_or(&[][..], |kv| &kv.value));
    let [old, new] = match values.map(escapes::plain) {
        [Some(old), Some(new)] => [old, new].map(str::to_owned),
        _ => values.map(escapes::lines),
    };
    let lines = diff(&old, &new);
    let shown = &lines[..lines.len().min(LINES_MAX)];
    let line = |(place, line): (usize, &Line)| match *line {
        Line::Same(line) => html! { <div>{ line }</div> },
        Line::Omitted(count) => html! { <div class="faint">{ text::equal_lines(count) }</div> },
        Line::Removed(line) => html! { <del>{ marked(line, counterpart(shown, place)) }</del> },
        Line::Added(line) => html! { <ins>{ marked(line, counterpart(shown, place)) }</ins> },
    };
    html! {
        <>
            if old == new { <p class="faint">{ text::SAME }</p> }
            <div class="key-value difference" tabindex="0" role="group"
                aria-label={text::DIFFERENCE}>
                { for shown.iter().enumerate().map(line) }
            </div>
            if lines.len() > LINES_MAX {
                <p class="faint">{ text::more_lines(lines.len() - LINES_MAX) }</p>
            }
        </>
    }
}

/// Marks the part in which a line differs from its counterpart.
fn marked(line: &str, other: Option<&str>) -> Html {
    let Some([head, changed, tail]) = other.map(|other| split(line, other)) else {
        return html! { { line } };
    };
    html! { <>{ head }<mark>{ changed }</mark>{ tail }</> }
}
