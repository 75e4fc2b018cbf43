//! The revisions of a key, and the difference between two of them.

use std::rc::Rc;

use coracle_api::console::{Data, GetHistory, KeyHistory, Version};
use yew::prelude::*;

use crate::browser::local_time;
use crate::parts;
use crate::place::Place;
use crate::poll::{once, use_poll};
use crate::values::{Difference, Side};
use crate::words::keys::{self as text, HISTORY_COLUMNS as COLUMNS};

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) name: Data,
    /// The first page. It has at least one version.
    pub(super) latest: Rc<KeyHistory>,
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
    let row = |&Version { revision, is_deletion, time }: &Version| {
        html! {
            <tr key={revision}>
                <th scope="row">
                    { revision }if is_deletion { { " " }<i>{ text::DELETED }</i> }
                    if let Some(time) = time { <small>{ local_time(time) }</small> }
                </th>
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
            if let Some(ends) = ends { { difference(name, ends) } }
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

fn difference(key: &Data, [from, to]: [End; 2]) -> Html {
    let undo = Place::undo_key(key, from.read_at);
    html! {
        <div class="region">
            <div class="stack" data-testid="difference">
                <Difference name={key.clone()} title={text::between(from.revision, to.revision)}
                    from={Side::AtRevision(from.read_at)} to={Side::AtRevision(to.read_at)} />
            </div>
            <div class="actions">{ parts::link(&undo, text::bring_back(from.revision)) }</div>
        </div>
    }
}
