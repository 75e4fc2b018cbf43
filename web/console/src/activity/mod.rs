//! The views of what the members have recorded.
//!
//! | module | holds |
//! |---|---|
//! | [`charts`] | the view "Charts" |
//! | [`series`], [`plot`] | the numbers of its lines, and their drawing |
//! | [`archive`] | the past of members that have stopped responding |
//! | [`names`] | short names for the ends of lines |
//! | [`axis`], [`scale`] | its axes of time and of values |
//! | [`events`], [`markers`] | its events, as a list and above the charts |
//! | [`clients`] | the view "Clients" |
//! | [`ranking`], [`holders`] | its tables of requests, and of watches and leases |
//! | [`connected`] | its table of what callers hold now, with the button that disconnects them |
//! | this file | what both views share |

mod archive;
pub(crate) mod axis;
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

pub(crate) use self::archive::Archive;
pub(crate) use self::charts::Charts;
pub(crate) use self::clients::ClientsView;
pub(crate) use self::ranking::Column;
use crate::parts;
use crate::place::Place;
use crate::poll::Polled;
use crate::words::activity as text;

/// The shortest and the longest period, in seconds.
const MINUTE: u64 = 60;
pub(crate) const DAY: u64 = 86_400;

/// The length of the period in the address.
fn seconds(place: &Place, usual: u64) -> u64 {
    place.seconds.unwrap_or(usual).clamp(MINUTE, DAY)
}

/// Links to periods with these numbers of seconds.
fn periods(place: &Place, all: &[u64], current: u64) -> Html {
    let link = |&seconds: &u64| {
        let target = Place { seconds: Some(seconds), ..place.clone() };
        parts::choice(&target, &text::period(seconds), seconds == current)
    };
    html! { <nav class="pills" aria-label={text::PERIOD}>{ for all.iter().map(link) }</nav> }
}

/// Draws the latest answer below the error of a later attempt.
fn frame<T>(polled: &Polled<T>, content: Option<Html>) -> Html {
    html! {
        <div class="region">
            if let Some(error) = &polled.error { { parts::error(error) } }
            { content.unwrap_or_else(|| parts::loading(None)) }
        </div>
    }
}

pub(crate) fn answers<T>(all: &MemberResponses<T>) -> impl Iterator<Item = &T> {
    all.members.iter().filter_map(|member| member.answer.as_ref())
}

/// Says which members are missing from an answer.
fn missing<T>(all: &MemberResponses<T>) -> Html {
    let line = |member: &MemberResponse<T>| match member.error {
        Some(_) if member.answer.is_some() => parts::faint(&text::kept(&name(member))),
        Some(_) => parts::faint(&text::silent(&name(member))),
        None => parts::faint(&text::records_nothing(&name(member))),
    };
    let lines = all.members.iter().filter(|it| it.answer.is_none() || it.error.is_some()).map(line);
    html! { <div class="missing" data-testid="missing">{ for lines }</div> }
}
