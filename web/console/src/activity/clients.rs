//! The view "Clients": who reads and writes which prefixes, and who holds watches and leases.

use coracle_api::console::{CallerId, Data, GetClients, Grouping, RequestCounts};
use yew::prelude::*;

use super::connected::Connected;
use super::holders::{caller_link, leases, watches};
use super::ranking::{Column, ranking};
use super::{DAY, MINUTE, answers, frame, missing, periods, seconds};
use crate::controls::{Typed, use_typed};
use crate::parts;
use crate::place::{GROUPINGS, Place, View};
use crate::poll::{Answer, use_follow};
use crate::words::activity as text;

const PERIODS: [u64; 4] = [MINUTE, 900, 3_600, DAY];
const PAUSE_MS: u32 = 2_000;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) place: Place,
    pub(crate) can_write: bool,
    /// Changes the address without a new entry in the browser's history.
    pub(crate) onplace: Callback<Place>,
}

#[component]
pub(crate) fn ClientsView(Props { place, can_write, onplace }: &Props) -> Html {
    let request = GetClients {
        seconds: seconds(place, MINUTE),
        until_ms: place.until_ms,
        prefix: place.prefix.clone(),
        who: place.who.clone(),
        group: place.group,
        lease: String::from_utf8_lossy(&place.lease).trim().to_ascii_lowercase(),
    };
    let polled = use_follow(request, PAUSE_MS);
    let change = |with: fn(Place, Data) -> Place| {
        let place = place.clone();
        onplace.reform(move |typed| with(place.clone(), typed))
    };
    let onprefix = change(|place, prefix| Place { prefix, ..place });
    let onlease = change(|place, lease| Place { lease, ..place });
    let prefix = use_typed(&place.prefix, &onprefix);
    let lease = use_typed(&place.lease, &onlease);
    let content = polled.value.as_deref().map(|answer| {
        let all = &answer.response;
        let connected = html! { <Connected place={place.clone()} {can_write} /> };
        if answers(all).next().is_none() {
            let counted = parts::section("counted", text::CLIENTS, missing(all));
            return html! { <div class="activity">{ counted }{ connected }</div> };
        }
        html! {
            <div class="activity">
                { head(place, answer, search(text::PREFIX, prefix)) }
                { callers(place, answer) }
                { prefixes(place, answer) }
                { connected }
                { watches(place, all) }
                { leases(place, all, search(text::LEASE_ID, lease)) }
            </div>
        }
    });
    frame(&polled, content)
}

fn search(label: &'static str, Typed { value, oninput }: Typed) -> Html {
    html! {
        <input type="search" aria-label={label} placeholder={label} {value} {oninput}
            autocapitalize="off" autocomplete="off" spellcheck="false" />
    }
}

fn head(place: &Place, Answer { request, response }: &Answer<GetClients>, search: Html) -> Html {
    let from_ms = answers(response).map(|it| it.from_ms).min().unwrap_or_default();
    let until_ms = answers(response).map(|it| it.until_ms).max().unwrap_or_default();
    let everyone = Place { who: CallerId::default(), ..place.clone() };
    html! {
        <section class="box is-wide" aria-label={text::COUNTED} data-testid="counted">
            <div class="actions">
                { periods(place, &PERIODS, request.seconds) }
                { search }
                if request.until_ms.is_some() {
                    { parts::link(&Place { until_ms: None, ..place.clone() }, text::NOW) }
                }
                if request.who != CallerId::default() {
                    <b>{ text::only(&request.who) }</b>
                    { parts::link(&everyone, text::ALL_CALLERS) }
                }
            </div>
            <p class="faint">
                { text::counted_period(from_ms, until_ms) }
                if response.is_restricted { { text::RESTRICTED } }
                if answers(response).any(|it| it.is_estimate) { <b>{ text::ESTIMATED }</b> }
            </p>
            { missing(response) }
        </section>
    }
}

fn callers(place: &Place, Answer { request, response }: &Answer<GetClients>) -> Html {
    let choice = |group| {
        let target = Place { group, ..place.clone() };
        parts::choice(&target, text::grouping(group), group == request.group)
    };
    let name = |who: &CallerId, counts: &RequestCounts| {
        html! {
            if *who == CallerId::default() {
                { text::other_callers(request.group) }
            } else {
                { caller_link(place, who) }
                if request.group == Grouping::Each && counts.port != 0 {
                    <small>{ text::last_port(counts.port) }</small>
                }
            }
        }
    };
    let rows = answers(response).flat_map(|it| &it.callers);
    let content = html! {
        <>
            <nav class="pills" aria-label={text::GROUPING}>{ for GROUPINGS.map(choice) }</nav>
            { ranking(place, text::CALLER, &Column::ALL, rows, name) }
        </>
    };
    parts::section("callers", text::CALLERS, content)
}

fn prefixes(place: &Place, Answer { request, response }: &Answer<GetClients>) -> Html {
    let parent = &request.prefix;
    let link = |prefix: &[u8], label: Html| {
        parts::link(&Place { prefix: prefix.into(), ..place.clone() }, label)
    };
    let mut path = Vec::new();
    let mut start = 0;
    for (end, byte) in (1..).zip(parent.iter()) {
        // A slash at the beginning of a folder's name belongs to that name.
        if (*byte == b'/' && end > start + 1) || end == parent.len() {
            path.push(link(&parent[..end], parts::key(&parent[start..end])));
            start = end;
        }
    }
    let name = |prefix: &Data, _: &RequestCounts| match prefix == parent {
        true if parent.is_empty() => text::NO_PREFIX.into(),
        true => text::OWN_PREFIX.into(),
        false => link(prefix, parts::key(prefix)),
    };
    let columns: Vec<_> = Column::ALL.into_iter().filter(|it| *it != Column::Others).collect();
    let rows = answers(response).flat_map(|it| &it.prefixes);
    let content = html! {
        <>
            <div class="actions">
                <div class="folders">{ link(b"", text::ALL_PREFIXES.into()) }<>{ for path }</></div>
                { parts::link(&Place::new(View::Keys, parent), text::SHOW_KEYS) }
            </div>
            { ranking(place, text::PREFIX, &columns, rows, name) }
        </>
    };
    parts::section("prefixes", text::PREFIXES, content)
}
