//! Resolves the selected point in time to a revision, and shows the selected tab for it.

use coracle_api::console::{GetPastChanges, PastChanges, PlanUndo};
use coracle_web::dom::url;
use yew::prelude::*;

use super::Props;
use super::changes::ChangesAround;
use super::keys::KeysAtRevision;
use crate::access::use_access;
use crate::bulk::UndoPreview;
use crate::error::Error;
use crate::load::use_load;
use crate::location::{HistoryTab, Location};
use crate::strings::history as text;
use crate::{browser, widgets};

#[component]
pub(super) fn PointInTime(Props { location }: &Props) -> Html {
    let access = use_access();
    let prefix = location.key_or_prefix().clone();
    let request = GetPastChanges {
        prefix,
        revision: location.revision,
        time: location.time,
        ..GetPastChanges::default()
    };
    let loaded = use_load(request, async |api, request| api.call(request).await);
    let is_past = location.time.is_some_and(|time| time <= browser::unix_seconds());
    let past = match &loaded.result {
        None => return widgets::loading(None),
        Some(Err(error)) if is_past && !error.is_uncertain() => {
            return oldest_changes(location, error);
        }
        Some(Err(error)) => return widgets::error(error),
        Some(Ok(past)) => past,
    };
    let warning = match location.revision {
        Some(requested) if requested > past.revision && location.time.is_none() => {
            Some(text::future_revision(requested, past.revision))
        }
        _ => (past.revision < past.compact_revision).then(|| text::COMPACTED.to_owned()),
    };
    let tab = |history_tab, label| {
        widgets::tab_link(
            &location.with_tab(history_tab),
            label,
            history_tab == location.history_tab,
        )
    };
    html! {
        <>
            <div class="actions shows">
                { tab(HistoryTab::Changes, text::CHANGES) }
                { tab(HistoryTab::Keys, text::KEYS_AT_REVISION) }
                if access.can_undo(location) || location.history_tab == HistoryTab::Undo {
                    { tab(HistoryTab::Undo, text::UNDO) }
                }
            </div>
            if let Some(warning) = &warning { <p class="warning">{ warning }</p> }
            if warning.is_none() || location.history_tab == HistoryTab::Changes {
                { content(location, past) }
            }
        </>
    }
}

/// Shows the oldest retained changes, for a time that the cluster cannot resolve to a revision.
fn oldest_changes(location: &Location, error: &Error) -> Html {
    let reason = if error.is_compacted() { text::COMPACTED.into() } else { error.message() };
    html! {
        <>
            <p class="warning">{ reason }</p>
            { widgets::muted_text(text::OLDEST_CHANGES) }
            <ChangesAround prefix={location.key_or_prefix().clone()} revision=1 />
        </>
    }
}

fn content(location: &Location, past: &PastChanges) -> Html {
    let prefix = location.key_or_prefix().clone();
    let revision = past.revision;
    let point_in_time = text::point_in_time(past);
    let is_selected = location.revision.is_some() || location.time.is_some();
    match location.history_tab {
        HistoryTab::Changes => {
            let label = is_selected
                .then(|| location.time.map_or(point_in_time, browser::format_local_time));
            html! { <ChangesAround {prefix} {revision} {label} /> }
        }
        HistoryTab::Keys => html! { <KeysAtRevision {prefix} {revision} {point_in_time} /> },
        HistoryTab::Undo if !is_selected => widgets::muted_text(text::SELECT_TIME_HINT),
        HistoryTab::Undo => {
            let target =
                PlanUndo { prefix, is_key: !location.key.is_empty(), revision, from: None };
            let changes = location.with_tab(HistoryTab::Changes).fragment();
            let oncancel = move |()| url::set_fragment(&changes);
            html! {
                <>
                    <p>{ text::undo_heading(&target, location.undo_scope, &point_in_time) }</p>
                    <UndoPreview {target} scope={location.undo_scope} {oncancel} />
                </>
            }
        }
    }
}
