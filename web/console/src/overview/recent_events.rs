//! The overview's list of recent events, next to the members.

use coracle_api::console::{MemberResponses, Timeline, TimelineEvent};
use coracle_web::icon::{Icon, icon};
use yew::prelude::*;

use super::trends;
use crate::access::UndoLink;
use crate::activity::{DAY_SECS, events, responses};
use crate::location::{HistoryTab, Location, View};
use crate::strings::charts::{DELETIONS_HIDDEN, headline};
use crate::strings::history::{RESTORED, SHOW_DELETED, UNDO};
use crate::strings::overview as text;
use crate::{browser, widgets};

/// The maximum number of events. The style sheet hides those that do not fit.
const EVENTS_MAX: usize = 6;

/// Lists the latest events. `day` is refreshed less often than `hour`, so it supplies only the
/// events older than an hour.
pub(super) fn list(
    hour: &MemberResponses<Timeline>,
    day: Option<&MemberResponses<Timeline>>,
) -> Html {
    let mut all = events::merge_events(hour);
    let start_ms = hour.now_ms.saturating_sub(trends::CHART_PERIOD_SECS * 1_000);
    all.extend(day.into_iter().flat_map(events::merge_events).filter(|it| it.at_ms < start_ms));
    let no_events = if day.is_some() { text::NO_EVENTS_IN_DAY } else { text::NO_EVENTS_IN_HOUR };
    html! {
        <>
            if responses(hour).next().is_none() {
                { widgets::muted_text(text::NO_HISTORY) }
            } else if all.is_empty() {
                { widgets::muted_text(no_events) }
            }
            <ol>{ for all.iter().take(EVENTS_MAX).map(item) }</ol>
            if hour.is_restricted { { widgets::permission_notice(DELETIONS_HIDDEN) } }
        </>
    }
}

fn item(event: &TimelineEvent) -> Html {
    let heading = headline(event);
    let link = event.deletion.as_ref().map(|deletion| {
        if deletion.is_restored {
            return html! { <small>{ RESTORED }</small> };
        }
        let before = events::location_before_deletion(deletion);
        // Offer an undo only if the deleted keys have a common prefix; otherwise its preview would
        // compare the whole store.
        match before.revision.is_some() && !matches!(&*deletion.prefix, b"" | b"/") {
            true => html! { <UndoLink target={before.with_tab(HistoryTab::Undo)} label={UNDO} /> },
            false => widgets::link(&before.with_tab(HistoryTab::Changes), SHOW_DELETED),
        }
    });
    html! {
        <li>
            <time>{ browser::format_hour_minute(event.at_ms) }</time>
            <div>
                <b>{ heading.title }</b>{ " " }
                <small title={heading.detail.clone()}>{ heading.detail }</small>
                { link }
            </div>
        </li>
    }
}

pub(super) fn card(list: Html) -> Html {
    let all = Location { seconds: Some(DAY_SECS), ..Location::new(View::Charts, b"") };
    let below = |id: &'static str, label: &'static str| {
        let onclick = move |_| browser::scroll_to_section(id);
        html! { <button class="onward" {onclick}>{ label }{ icon(Icon::Down) }</button> }
    };
    html! {
        <section class="box recent" aria-label={text::EVENTS} data-testid="recent">
            <header>
                <h2>{ text::EVENTS }</h2>{ widgets::arrow_link(&all, text::ALL_EVENTS) }
            </header>
            { list }
            <footer>
                { below("slow-requests", text::SLOW_REQUESTS) }
                { below("usage", text::LARGEST_PREFIXES) }
            </footer>
        </section>
    }
}
