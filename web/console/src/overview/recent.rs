//! The latest events, beside the members.

use coracle_api::console::{MemberResponses, Timeline, TimelineEvent};
use coracle_web::icon::{Icon, icon};
use yew::prelude::*;

use super::trends;
use crate::activity::{DAY, answers, events};
use crate::place::{Place, Show, View};
use crate::words::charts::{NO_DELETIONS, headline};
use crate::words::overview as text;
use crate::words::past::{BRING_BACK, SHOW_THEM};
use crate::{browser, parts};

/// The style sheet hides those for which there is no room.
const LISTED_MAX: usize = 6;

/// `day` is older than `hour`, and adds the events before it.
pub(super) fn list(
    hour: &MemberResponses<Timeline>,
    day: Option<&MemberResponses<Timeline>>,
) -> Html {
    let mut all = events::merged(hour);
    let start_ms = hour.now_ms.saturating_sub(trends::SECONDS * 1_000);
    all.extend(day.into_iter().flat_map(events::merged).filter(|it| it.at_ms < start_ms));
    html! {
        <>
            if answers(hour).next().is_none() {
                { parts::faint(text::NO_HISTORY) }
            } else if all.is_empty() {
                { parts::faint(if day.is_some() { text::NO_EVENTS } else { text::NO_NEW_EVENTS }) }
            }
            <ol>{ for all.iter().take(LISTED_MAX).map(item) }</ol>
            if hour.is_restricted { { parts::withheld(NO_DELETIONS) } }
        </>
    }
}

fn item(event: &TimelineEvent) -> Html {
    let heading = headline(event);
    let link = event.deletion.as_ref().map(|deletion| {
        let before = events::before(deletion);
        // Without a shared prefix, an undo would take back every later change in the store.
        match before.revision.is_some() && !matches!(&*deletion.prefix, b"" | b"/") {
            true => parts::link(&Place { show: Show::Undo, ..before }, BRING_BACK),
            false => parts::link(&Place { show: Show::Changes, ..before }, SHOW_THEM),
        }
    });
    html! {
        <li>
            <time>{ browser::local_minute(event.at_ms) }</time>
            <div>
                <b>{ heading.title }</b>{ " " }
                <small title={heading.detail.clone()}>{ heading.detail }</small>
                { link }
            </div>
        </li>
    }
}

pub(super) fn card(list: Html) -> Html {
    let all = Place { seconds: Some(DAY), ..Place::new(View::Charts, b"") };
    let below = |id: &'static str, label: &'static str| {
        let onclick = move |_| browser::show_section(id);
        html! { <button class="onward" {onclick}>{ label }{ icon(Icon::Down) }</button> }
    };
    html! {
        <section class="box recent" aria-label={text::EVENTS} data-testid="recent">
            <header><h2>{ text::EVENTS }</h2>{ parts::onward(&all, text::ALL_EVENTS) }</header>
            { list }
            <footer>
                { below("slow-requests", text::SLOW_REQUESTS) }
                { below("usage", text::LARGEST_PREFIXES) }
            </footer>
        </section>
    }
}
