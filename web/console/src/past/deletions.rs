//! Lists keys that were deleted together, with links to their state before.

use coracle_api::console::{Data, GetDeletions, PastChange};
use yew::prelude::*;

use crate::parts;
use crate::place::{Place, Show};
use crate::poll::{pause_of, use_poll};
use crate::words::past as text;

const RETRY_MS: u32 = 3_000;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    #[prop_or_default]
    pub(crate) prefix: Data,
}

/// It shows no errors: the page's banner says when the server does not answer.
#[component]
pub(crate) fn DeletedKeys(props: &Props) -> Html {
    let polled = use_poll(GetDeletions { prefix: props.prefix.clone() }, 0, |_, found| {
        Some(found.map_or(RETRY_MS, |found| pause_of(found.refresh_after_ms)))
    });
    let Some(found) = polled.value.filter(|it| !it.changes.is_empty()) else { return html! {} };
    let list = html! { <ul class="deletions">{ for found.changes.iter().map(item) }</ul> };
    html! { <div class="region">{ parts::section("deletions", text::DELETED_KEYS, list) }</div> }
}

fn item(change: &PastChange) -> Html {
    let before = |show| Place::at_revision(&change.prefix, change.revision - 1, show);
    // Without a shared prefix, the earlier keys are the whole store, and an undo would take back
    // every later change in it. The list of changes names the deleted keys.
    let has_prefix = !matches!(&*change.prefix, b"" | b"/");
    html! {
        <li key={before(Show::Undo).fragment()}>
            <div class="actions">
                <span>{ text::deleted(change) }<small>{ text::period(change) }</small></span>
                <div class="actions">
                    if has_prefix {
                        { parts::link(&before(Show::Keys), text::SHOW_THEM) }
                        { parts::link(&before(Show::Undo), text::BRING_BACK) }
                    } else {
                        { parts::link(&before(Show::Changes), text::SHOW_THEM) }
                    }
                </div>
            </div>
        </li>
    }
}
