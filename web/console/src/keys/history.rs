//! The revisions of a key, and the diff between two of them.

use std::rc::Rc;

use coracle_api::console::{Data, GetHistory, KeyHistory, Version};
use yew::prelude::*;

use crate::access::UndoLink;
use crate::browser::format_local_time;
use crate::location::Location;
use crate::poll::{until_success, use_poll};
use crate::strings::keys::{self as text, HISTORY_COLUMNS as COLUMNS};
use crate::values::{Diff, DiffSide};
use crate::widgets;

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) name: Data,
    /// The first page of the key's history. It has at least one version.
    pub(super) latest: Rc<KeyHistory>,
}

#[component]
pub(super) fn KeyHistoryView(Props { name, latest }: &Props) -> Html {
    let cursors = use_state(Vec::new);
    let selected = use_state(|| None::<[DiffEndpoint; 2]>);
    let older = use_poll(
        GetHistory { key: name.clone(), before: cursors.last().copied() },
        0,
        until_success,
    );
    let page = if cursors.is_empty() { Some(latest.clone()) } else { older.value };
    let compacted = latest.compact_revision;
    let endpoint = |revision: i64| DiffEndpoint { revision, read_at: revision.max(compacted) };
    let listed =
        |index: usize| latest.versions.get(index).map(|version| endpoint(version.revision));
    // Until the user selects revisions, show the diff of the latest change.
    let endpoints = selected.or(listed(1).zip(listed(0)).map(<[DiffEndpoint; 2]>::from));
    let radio = |side: usize, revision: i64| {
        let (selected, mut next) =
            (selected.setter(), endpoints.unwrap_or([endpoint(revision); 2]));
        next[side] = endpoint(revision);
        let column = COLUMNS[side + 1];
        html! {
            <td>
                <input type="radio" name={column} aria-label={text::radio_label(column, revision)}
                    checked={endpoints.is_some_and(|it| it[side].revision == revision)}
                    onchange={Callback::from(move |_| selected.set(Some(next)))} />
            </td>
        }
    };
    let row = |&Version { revision, is_deletion, time }: &Version| {
        html! {
            <tr key={revision}>
                <th scope="row">
                    { revision }if is_deletion { { " " }<i>{ text::DELETED }</i> }
                    if let Some(time) = time { <small>{ format_local_time(time) }</small> }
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
                        { widgets::table("history", &COLUMNS, page.versions.iter().map(row)) }
                    </div>
                } else {
                    { widgets::loading(older.error.as_ref()) }
                }
                { widgets::pager(&cursors, next.map(|version| version.revision)) }
                if compacted > 0 { <p class="faint">{ text::compacted_note(compacted) }</p> }
            </div>
            if let Some(endpoints) = endpoints { { revision_diff(name, endpoints) } }
        </div>
    }
}

/// One side of a diff.
#[derive(Clone, Copy, PartialEq)]
struct DiffEndpoint {
    revision: i64,
    /// The revision to read at. The last change before a compaction can be read only at the
    /// compaction's revision.
    read_at: i64,
}

fn revision_diff(key: &Data, [from, to]: [DiffEndpoint; 2]) -> Html {
    let undo = Location::undo_key(key, from.read_at);
    html! {
        <div class="region">
            <div class="stack" data-testid="difference">
                <Diff name={key.clone()} title={text::diff_title(from.revision, to.revision)}
                    from={DiffSide::AtRevision(from.read_at)}
                    to={DiffSide::AtRevision(to.read_at)} />
            </div>
            <div class="actions">
                <UndoLink target={undo} label={text::undo_label(from.revision)} />
            </div>
        </div>
    }
}
