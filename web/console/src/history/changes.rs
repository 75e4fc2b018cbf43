//! Lists the revisions around a point in time. Each expands to the diffs of its keys.

use coracle_api::console::{Data, GetPastChanges, PastChange};
use yew::prelude::*;

use crate::access::UndoLink;
use crate::api::Api;
use crate::controls::Details;
use crate::error::Error;
use crate::load::use_load;
use crate::location::{HistoryTab, Location, UndoScope, View};
use crate::strings::history as text;
use crate::strings::keys::more_keys;
use crate::values::{Diff, DiffSide};
use crate::{browser, key_label, widgets};

/// The number of revisions per page, and how many of those on the first page are newer than the
/// selected revision.
const PAGE_SIZE: usize = 30;
const FIRST_PAGE_NEWER_COUNT: usize = 10;

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) prefix: Data,
    pub(super) revision: i64,
    /// The label that marks the selected point in time in the list.
    #[prop_or_default]
    pub(super) label: Option<String>,
}

/// Identifies a page of changes: `newer_count` of them are after `revision`, and the rest are at or
/// before it.
#[derive(Clone, Copy, PartialEq)]
struct PageCursor {
    revision: i64,
    newer_count: usize,
}

struct Page {
    revision: i64,
    /// The changes after `revision`, and those at or before it, both newest first.
    newer_changes: Vec<PastChange>,
    older_changes: Vec<PastChange>,
    later_page: Option<PageCursor>,
    earlier_page: Option<PageCursor>,
    compact_revision: i64,
}

async fn load(api: &Api, prefix: &Data, position: PageCursor) -> Result<Page, Error> {
    let PageCursor { revision, newer_count } = position;
    let earlier = PAGE_SIZE - newer_count;
    // Fetch one extra change on each side to find out whether there are more pages.
    let request = GetPastChanges {
        prefix: prefix.clone(),
        revision: Some(revision),
        time: None,
        earlier: earlier + 1,
        later: newer_count + 1,
    };
    let past = api.call(&request).await?;
    let (mut newer_changes, mut older_changes): (Vec<_>, Vec<_>) =
        past.changes.into_iter().partition(|change| change.revision > revision);
    let earlier_page =
        older_changes.get(earlier).map(|it| PageCursor { revision: it.revision, newer_count: 0 });
    older_changes.truncate(earlier);
    let later_page = (newer_changes.len() > newer_count).then(|| {
        newer_changes.remove(0);
        let newest = newer_changes.first().or(older_changes.first());
        PageCursor { revision: newest.map_or(revision, |it| it.revision), newer_count: PAGE_SIZE }
    });
    let compact_revision = past.compact_revision;
    Ok(Page { revision, newer_changes, older_changes, later_page, earlier_page, compact_revision })
}

#[component]
pub(super) fn ChangesAround(Props { prefix, revision, label }: &Props) -> Html {
    let selected_page = use_state(|| None);
    let list = use_node_ref();
    let position = selected_page
        .unwrap_or(PageCursor { revision: *revision, newer_count: FIRST_PAGE_NEWER_COUNT });
    let loaded = use_load((prefix.clone(), position), async |api, (prefix, position)| {
        load(api, prefix, *position).await
    });
    let focused = selected_page.is_some().then(|| list.clone());
    use_effect_with(loaded.count, move |_| {
        focused.iter().for_each(|list| browser::focus_within(list, "summary"));
    });
    let page_button = |id, label, position: PageCursor| {
        let selected_page = selected_page.setter();
        let button = widgets::button(id, label, move || selected_page.set(Some(position)));
        html! { <div class="actions">{ button }</div> }
    };
    loaded.render(|page| {
        let label = label.as_ref().filter(|_| page.revision == *revision);
        html! {
            <>
                if let Some(later) = page.later_page {
                    { page_button("later", text::LATER, later) }
                }
                if page.newer_changes.is_empty() && page.older_changes.is_empty() {
                    { widgets::muted_text(text::NO_CHANGES) }
                }
                <ul key={loaded.count} class="past" data-testid="past-changes" ref={list}>
                    { for page.newer_changes.iter().map(entry) }
                    if let Some(label) = label {
                        <li class="chosen">{ text::selected_label(label) }</li>
                    }
                    { for page.older_changes.iter().map(entry) }
                </ul>
                if let Some(earlier) = page.earlier_page {
                    { page_button("earlier", text::EARLIER, earlier) }
                } else if page.compact_revision > 0 {
                    { widgets::muted_text(&text::compacted_up_to(page.compact_revision)) }
                }
            </>
        }
    })
}

fn entry(change: &PastChange) -> Html {
    let only = change.keys.first().filter(|_| change.puts + change.deletions == 1);
    let summary = html! {
        <>
            <span class="faint">{ text::time_and_revision(change) }</span>
            <span class={classes!((change.deletions > 0).then_some("is-deletion"))}>
                { text::change_summary(change, only.is_some()) }
            </span>
            { if only.is_some() || change.prefix.is_empty() { " " } else { text::WITH_PREFIX } }
            { key_label::markup(&change.prefix) }
        </>
    };
    let content = only
        .map_or_else(|| multi_key_details(change), |key| single_key_details(key, change.revision));
    html! { <li><Details {summary}>{ content }</Details></li> }
}

fn single_key_details(key: &Data, revision: i64) -> Html {
    let current = Location { key: key.clone(), ..Location::new(View::Keys, b"") };
    html! {
        <>
            <Diff name={key.clone()} from={DiffSide::AtRevision(revision - 1)}
                to={DiffSide::AtRevision(revision)} />
            <div class="actions">
                { widgets::link(&current, text::OPEN_KEY) }
                <UndoLink target={Location::undo_key(key, revision - 1)} label={text::UNDO_KEY} />
            </div>
        </>
    }
}

fn multi_key_details(change: &PastChange) -> Html {
    let before = |history_tab| Location {
        undo_scope: UndoScope::NextChange,
        ..Location::at_revision(&change.prefix, change.revision - 1, history_tab)
    };
    let more = (change.puts + change.deletions).saturating_sub(change.keys.len() as u64);
    let item = |key: &Data| {
        html! {
            <Details summary={key_label::markup(key)}>
                { single_key_details(key, change.revision) }
            </Details>
        }
    };
    html! {
        <>
            <div class="actions">
                { widgets::link(&before(HistoryTab::Keys), text::KEYS_BEFORE) }
                <UndoLink target={before(HistoryTab::Undo)} label={text::UNDO_KEYS} />
            </div>
            <div>{ for change.keys.iter().map(item) }</div>
            if more > 0 { { widgets::muted_text(&more_keys(more)) } }
        </>
    }
}
