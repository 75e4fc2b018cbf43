//! Lists bulk deletions, with links to the keys' previous state.

use coracle_api::console::{Data, GetDeletions, PastChange};
use yew::prelude::*;

use crate::access::UndoLink;
use crate::location::{HistoryTab, Location};
use crate::poll::{refresh_delay, use_poll};
use crate::strings::history as text;
use crate::widgets;

const RETRY_DELAY_MS: u32 = 3_000;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    #[prop_or_default]
    pub(crate) prefix: Data,
}

/// The list of bulk deletions. It shows no errors, since the page's banner reports an unresponsive
/// server.
#[component]
pub(crate) fn DeletedKeys(props: &Props) -> Html {
    let polled = use_poll(GetDeletions { prefix: props.prefix.clone() }, 0, |_, found| {
        Some(found.map_or(RETRY_DELAY_MS, |found| refresh_delay(found.refresh_after_ms)))
    });
    let Some(found) = polled.value.filter(|it| !it.changes.is_empty()) else { return html! {} };
    let list = html! { <ul class="deletions">{ for found.changes.iter().map(item) }</ul> };
    html! { <div class="region">{ widgets::section("deletions", text::DELETED_KEYS, list) }</div> }
}

fn item(change: &PastChange) -> Html {
    let keys = Location::before_deletion(&change.prefix, change.revision..=change.last_revision);
    let before = |history_tab| keys.with_tab(history_tab);
    // If the deleted keys have no common prefix, "previous keys" would list the whole store. In
    // that case, link to the list of changes instead, which names the deleted keys.
    let has_prefix = !matches!(&*change.prefix, b"" | b"/");
    html! {
        <li key={before(HistoryTab::Undo).fragment()}>
            <div class="actions">
                <span>
                    { text::deletion_summary(change) }
                    <small>{ text::revision_range(change) }</small>
                </span>
                <div class="actions">
                    if has_prefix {
                        { widgets::link(&before(HistoryTab::Keys), text::SHOW_DELETED) }
                        <UndoLink target={before(HistoryTab::Undo)} label={text::UNDO} />
                    } else {
                        { widgets::link(&before(HistoryTab::Changes), text::SHOW_DELETED) }
                    }
                </div>
            </div>
        </li>
    }
}
