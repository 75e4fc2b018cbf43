//! Lists the revisions around a moment. Each opens to the differences of its keys.

use coracle_api::console::{Data, GetPastChanges, PastChange};
use yew::prelude::*;

use crate::api::{Api, Error};
use crate::controls::Details;
use crate::load::use_load;
use crate::place::{Place, Show, View};
use crate::values::{Difference, Side};
use crate::words::keys::more_keys;
use crate::words::past as text;
use crate::{browser, parts};

/// The revisions on a page, and how many of the first page are after the moment.
const PAGE: usize = 30;
const AFTER: usize = 10;

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) prefix: Data,
    pub(super) revision: i64,
    /// Marks the moment in the list.
    #[prop_or_default]
    pub(super) label: Option<String>,
}

/// A page has `later` changes after `revision`, and is filled with the changes up to it.
#[derive(Clone, Copy, PartialEq)]
struct Position {
    revision: i64,
    later: usize,
}

struct Page {
    revision: i64,
    /// The changes after that revision, and those up to it, each with the newest first.
    after: Vec<PastChange>,
    before: Vec<PastChange>,
    later_page: Option<Position>,
    earlier_page: Option<Position>,
    compact_revision: i64,
}

async fn load(api: &Api, prefix: &Data, position: Position) -> Result<Page, Error> {
    let Position { revision, later } = position;
    let earlier = PAGE - later;
    // One more on each side tells whether there are further pages.
    let request = GetPastChanges {
        prefix: prefix.clone(),
        revision: Some(revision),
        time: None,
        earlier: earlier + 1,
        later: later + 1,
    };
    let past = api.call(&request).await?;
    let (mut after, mut before): (Vec<_>, Vec<_>) =
        past.changes.into_iter().partition(|change| change.revision > revision);
    let earlier_page = before.get(earlier).map(|it| Position { revision: it.revision, later: 0 });
    before.truncate(earlier);
    let later_page = (after.len() > later).then(|| {
        after.remove(0);
        let newest = after.first().or(before.first());
        Position { revision: newest.map_or(revision, |it| it.revision), later: PAGE }
    });
    let compact_revision = past.compact_revision;
    Ok(Page { revision, after, before, later_page, earlier_page, compact_revision })
}

#[component]
pub(super) fn ChangesAround(Props { prefix, revision, label }: &Props) -> Html {
    let turned = use_state(|| None);
    let list = use_node_ref();
    let position = turned.unwrap_or(Position { revision: *revision, later: AFTER });
    let loaded = use_load((prefix.clone(), position), async |api, (prefix, position)| {
        load(api, prefix, *position).await
    });
    let focused = turned.is_some().then(|| list.clone());
    use_effect_with(loaded.count, move |_| {
        focused.iter().for_each(|list| browser::focus_within(list, "summary"));
    });
    let turn = |id, label, position: Position| {
        let turned = turned.setter();
        let button = parts::button(id, label, move || turned.set(Some(position)));
        html! { <div class="actions">{ button }</div> }
    };
    loaded.draw(|page| {
        let label = label.as_ref().filter(|_| page.revision == *revision);
        html! {
            <>
                if let Some(later) = page.later_page { { turn("later", text::LATER, later) } }
                if page.after.is_empty() && page.before.is_empty() {
                    { parts::faint(text::NO_CHANGES) }
                }
                <ul key={loaded.count} class="past" data-testid="past-changes" ref={list}>
                    { for page.after.iter().map(entry) }
                    if let Some(label) = label { <li class="chosen">{ text::chosen(label) }</li> }
                    { for page.before.iter().map(entry) }
                </ul>
                if let Some(earlier) = page.earlier_page {
                    { turn("earlier", text::EARLIER, earlier) }
                } else if page.compact_revision > 0 {
                    { parts::faint(&text::compacted_up_to(page.compact_revision)) }
                }
            </>
        }
    })
}

fn entry(change: &PastChange) -> Html {
    let only = change.keys.first().filter(|_| change.puts + change.deletions == 1);
    let summary = html! {
        <>
            <span class="faint">{ text::when(change) }</span>
            <span class={classes!((change.deletions > 0).then_some("is-deletion"))}>
                { text::what(change, only.is_some()) }
            </span>
            { if only.is_some() || change.prefix.is_empty() { " " } else { text::WITH_PREFIX } }
            { parts::key(&change.prefix) }
        </>
    };
    let content = only.map_or_else(|| several_keys(change), |key| one_key(key, change.revision));
    html! { <li><Details {summary}>{ content }</Details></li> }
}

fn one_key(key: &Data, revision: i64) -> Html {
    let current = Place { key: key.clone(), ..Place::new(View::Keys, b"") };
    html! {
        <>
            <Difference name={key.clone()} from={Side::AtRevision(revision - 1)}
                to={Side::AtRevision(revision)} />
            <div class="actions">
                { parts::link(&current, text::OPEN_KEY) }
                { parts::link(&Place::undo_key(key, revision - 1), text::UNDO_KEY) }
            </div>
        </>
    }
}

fn several_keys(change: &PastChange) -> Html {
    let before = |show| Place::at_revision(&change.prefix, change.revision - 1, show);
    let more = (change.puts + change.deletions).saturating_sub(change.keys.len() as u64);
    let item = |key: &Data| {
        html! { <Details summary={parts::key(key)}>{ one_key(key, change.revision) }</Details> }
    };
    html! {
        <>
            <div class="actions">
                { parts::link(&before(Show::Keys), text::KEYS_BEFORE) }
                { parts::link(&before(Show::Undo), text::UNDO_KEYS) }
            </div>
            <div>{ for change.keys.iter().map(item) }</div>
            if more > 0 { { parts::faint(&more_keys(more)) } }
        </>
    }
}
