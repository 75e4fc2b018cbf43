//! The views of the members' activity history.
//!
//! | module | holds |
//! |---|---|
//! | [`charts`] | the view "Charts" |
//! | [`series`], [`plot`] | computing and rendering its data series |
//! | [`cache`] | the cached history of members that have stopped responding |
//! | [`names`] | short member names for series labels |
//! | [`axis`], [`scale`] | its time axis and value axis |
//! | [`events`], [`markers`] | its events, as a list and above the charts |
//! | [`clients`] | the view "Clients" |
//! | [`ranking`], [`holders`] | its tables of requests, and of watches and leases |
//! | [`connected`] | its table of connected callers, with the "Disconnect" buttons |
//! | this file | what both views share |

pub(crate) mod axis;
mod cache;
mod charts;
mod clients;
mod connected;
pub(crate) mod events;
mod holders;
mod markers;
pub(crate) mod names;
pub(crate) mod plot;
mod ranking;
pub(crate) mod scale;
pub(crate) mod series;

use coracle_api::console::{MemberResponse, MemberResponses};
use coracle_ctl::findings::display::responder_name as name;
use yew::prelude::*;

pub(crate) use self::cache::TimelineCache;
pub(crate) use self::charts::{Charts, DEFAULT_PERIOD_SECS};
pub(crate) use self::clients::ClientsView;
use crate::location::Location;
use crate::poll::Polled;
use crate::strings::activity as text;
use crate::widgets;

/// The shortest and the longest period, in seconds.
const MINUTE_SECS: u64 = 60;
pub(crate) const DAY_SECS: u64 = 86_400;

/// The length of the period selected in the URL, in seconds.
fn selected_period_secs(location: &Location, default: u64) -> u64 {
    location.seconds.unwrap_or(default).clamp(MINUTE_SECS, DAY_SECS)
}

/// Links that select each of the given period lengths, in seconds.
fn period_links(location: &Location, all: &[u64], current: u64) -> Html {
    let link = |&seconds: &u64| {
        let target = Location { seconds: Some(seconds), ..location.clone() };
        widgets::tab_link(&target, &text::period_label(seconds), seconds == current)
    };
    html! { <nav class="pills" aria-label={text::PERIOD}>{ for all.iter().map(link) }</nav> }
}

/// Renders `content`, or a loading notice, below the error of the latest poll if it failed.
fn with_poll_status<T>(polled: &Polled<T>, content: Option<Html>) -> Html {
    html! {
        <div class="region">
            if let Some(error) = &polled.error { { widgets::error(error) } }
            { content.unwrap_or_else(|| widgets::loading(None)) }
        </div>
    }
}

pub(crate) fn responses<T>(all: &MemberResponses<T>) -> impl Iterator<Item = &T> {
    all.members.iter().filter_map(|member| member.answer.as_ref())
}

/// Lists the members whose data is missing from a response, with the reason.
fn missing_members<T>(all: &MemberResponses<T>) -> Html {
    let line = |member: &MemberResponse<T>| match member.error {
        Some(_) if member.answer.is_some() => {
            widgets::muted_text(&text::not_responding_cached(&name(member)))
        }
        Some(_) => widgets::muted_text(&text::not_responding(&name(member))),
        None => widgets::muted_text(&text::history_disabled(&name(member))),
    };
    let lines = all.members.iter().filter(|it| it.answer.is_none() || it.error.is_some()).map(line);
    html! { <div class="missing" data-testid="missing">{ for lines }</div> }
}
