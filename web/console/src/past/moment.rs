//! Finds the revision of the chosen moment, and shows the chosen tab for it.

use coracle_api::console::{GetPastChanges, PastChanges, PlanUndo};
use yew::prelude::*;

use super::Props;
use super::changes::ChangesAround;
use super::keys::EarlierKeys;
use crate::api::Error;
use crate::bulk::Undoer;
use crate::load::use_load;
use crate::place::{Place, Show};
use crate::words::past as text;
use crate::{browser, parts};

#[component]
pub(super) fn Moment(Props { place, can_write }: &Props) -> Html {
    let prefix = place.key_or_prefix().clone();
    let request = GetPastChanges {
        prefix,
        revision: place.revision,
        time: place.time,
        ..GetPastChanges::default()
    };
    let loaded = use_load(request, async |api, request| api.call(request).await);
    let is_past = place.time.is_some_and(|time| time <= browser::unix_seconds());
    let past = match &loaded.result {
        None => return parts::loading(None),
        Some(Err(error)) if is_past && !error.is_uncertain() => return oldest(place, error),
        Some(Err(error)) => return parts::error(error),
        Some(Ok(past)) => past,
    };
    let warning = match place.revision {
        Some(asked) if asked > past.revision && place.time.is_none() => {
            Some(text::not_yet(asked, past.revision))
        }
        _ => (past.revision < past.compact_revision).then(|| text::COMPACTED.to_owned()),
    };
    let tab =
        |show, label| parts::choice(&Place { show, ..place.clone() }, label, show == place.show);
    html! {
        <>
            <div class="actions shows">
                { tab(Show::Changes, text::CHANGES) }
                { tab(Show::Keys, text::EARLIER_KEYS) }
                { tab(Show::Undo, text::BRING_BACK) }
            </div>
            if let Some(warning) = &warning { <p class="warning">{ warning }</p> }
            if warning.is_none() || place.show == Show::Changes {
                { content(place, past, *can_write) }
            }
        </>
    }
}

/// Stands in for a time that the cluster cannot convert to a revision.
fn oldest(place: &Place, error: &Error) -> Html {
    let reason = if error.is_compacted() { text::COMPACTED.into() } else { error.message() };
    html! {
        <>
            <p class="warning">{ reason }</p>
            { parts::faint(text::OLDEST) }
            <ChangesAround prefix={place.key_or_prefix().clone()} revision=1 />
        </>
    }
}

fn content(place: &Place, past: &PastChanges, can_write: bool) -> Html {
    let prefix = place.key_or_prefix().clone();
    let revision = past.revision;
    let moment = text::moment(past);
    let is_chosen = place.revision.is_some() || place.time.is_some();
    match place.show {
        Show::Changes => {
            let label = is_chosen.then(|| place.time.map_or(moment, browser::local_time));
            html! { <ChangesAround {prefix} {revision} {label} /> }
        }
        Show::Keys => html! { <EarlierKeys {prefix} {revision} {moment} /> },
        Show::Undo if !is_chosen => parts::faint(text::CHOOSE),
        Show::Undo => {
            let target = PlanUndo { prefix, is_key: !place.key.is_empty(), revision, from: None };
            html! { <><p>{ text::undo(&target, &moment) }</p><Undoer {target} {can_write} /></> }
        }
    }
}
