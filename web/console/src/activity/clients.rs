//! The "Clients" view: who reads and writes which prefixes, and who holds watches and leases.

use coracle_api::console::{CallerId, Data, GetClients, Grouping, RequestCounts};
use yew::prelude::*;

use super::connected::ConnectedCallers;
use super::holders::{caller_link, leases_table, watches_table};
use super::ranking::ranking_table;
use super::{
    DAY_SECS, MINUTE_SECS, missing_members, period_links, responses, selected_period_secs,
    with_poll_status,
};
use crate::controls::{BytesInput, use_bytes_input};
use crate::location::{Column, GROUPINGS, Location, View};
use crate::poll::{Exchange, use_sticky_poll};
use crate::strings::activity as text;
use crate::{key_label, widgets};

const PERIOD_OPTIONS_SECS: [u64; 4] = [MINUTE_SECS, 900, 3_600, DAY_SECS];
const POLL_INTERVAL_MS: u32 = 2_000;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) location: Location,
    pub(crate) can_write: bool,
    /// Changes the URL without adding an entry to the browser's history.
    pub(crate) onnavigate: Callback<Location>,
}

#[component]
pub(crate) fn ClientsView(Props { location, can_write, onnavigate }: &Props) -> Html {
    let request = GetClients {
        seconds: selected_period_secs(location, MINUTE_SECS),
        until_ms: location.until_ms,
        prefix: location.prefix.clone(),
        who: location.caller.clone(),
        group: location.group,
        lease: String::from_utf8_lossy(&location.lease).trim().to_ascii_lowercase(),
    };
    let polled = use_sticky_poll(request, POLL_INTERVAL_MS);
    let change = |with: fn(Location, Data) -> Location| {
        let location = location.clone();
        onnavigate.reform(move |typed| with(location.clone(), typed))
    };
    let onprefix = change(|location, prefix| Location { prefix, ..location });
    let onlease = change(|location, lease| Location { lease, ..location });
    let prefix = use_bytes_input(&location.prefix, &onprefix);
    let lease = use_bytes_input(&location.lease, &onlease);
    let content = polled.value.as_deref().map(|exchange| {
        let all = &exchange.response;
        let connected = html! { <ConnectedCallers location={location.clone()} {can_write} /> };
        if responses(all).next().is_none() {
            let counted = widgets::section("counted", text::CLIENTS, missing_members(all));
            return html! { <div class="activity">{ counted }{ connected }</div> };
        }
        html! {
            <div class="activity">
                { filter_bar(location, exchange, search_field(text::PREFIX, prefix)) }
                { callers_table(location, exchange) }
                { prefixes_table(location, exchange) }
                { connected }
                { watches_table(location, all) }
                { leases_table(location, all, search_field(text::LEASE_ID, lease)) }
            </div>
        }
    });
    with_poll_status(&polled, content)
}

fn search_field(label: &'static str, BytesInput { value, oninput }: BytesInput) -> Html {
    html! {
        <input type="search" aria-label={label} placeholder={label} {value} {oninput}
            autocapitalize="off" autocomplete="off" spellcheck="false" />
    }
}

fn filter_bar(
    location: &Location,
    Exchange { request, response }: &Exchange<GetClients>,
    search: Html,
) -> Html {
    let from_ms = responses(response).map(|it| it.from_ms).min().unwrap_or_default();
    let until_ms = responses(response).map(|it| it.until_ms).max().unwrap_or_default();
    let all_callers = Location { caller: CallerId::default(), ..location.clone() };
    html! {
        <section class="box is-wide" aria-label={text::FILTERS} data-testid="counted">
            <div class="actions">
                { period_links(location, &PERIOD_OPTIONS_SECS, request.seconds) }
                { search }
                if request.until_ms.is_some() {
                    { widgets::link(&Location { until_ms: None, ..location.clone() }, text::NOW) }
                }
                if request.who != CallerId::default() {
                    <b>{ text::caller_filter(&request.who) }</b>
                    { widgets::link(&all_callers, text::ALL_CALLERS) }
                }
            </div>
            <p class="faint">
                { text::counted_period(from_ms, until_ms) }
                if response.is_restricted { { text::RESTRICTED_NOTE } }
                if responses(response).any(|it| it.is_estimate) { <b>{ text::ESTIMATED_NOTE }</b> }
            </p>
            { missing_members(response) }
        </section>
    }
}

fn callers_table(
    location: &Location,
    Exchange { request, response }: &Exchange<GetClients>,
) -> Html {
    let choice = |group| {
        let target = Location { group, ..location.clone() };
        widgets::tab_link(&target, text::grouping_label(group), group == request.group)
    };
    let name = |who: &CallerId, counts: &RequestCounts| {
        html! {
            if *who == CallerId::default() {
                { text::other_callers(request.group) }
            } else {
                { caller_link(location, who) }
                if request.group == Grouping::Each && counts.port != 0 {
                    <small>{ text::last_port(counts.port) }</small>
                }
            }
        }
    };
    let rows = responses(response).flat_map(|it| &it.callers);
    let content = html! {
        <>
            <nav class="pills" aria-label={text::GROUPING}>{ for GROUPINGS.map(choice) }</nav>
            { ranking_table(location, text::CALLER, &Column::ALL, rows, name) }
        </>
    };
    widgets::section("callers", text::CALLERS, content)
}

fn prefixes_table(
    location: &Location,
    Exchange { request, response }: &Exchange<GetClients>,
) -> Html {
    let parent = &request.prefix;
    let link = |prefix: &[u8], label: Html| {
        widgets::link(&Location { prefix: prefix.into(), ..location.clone() }, label)
    };
    let mut path = Vec::new();
    let mut start = 0;
    for (end, byte) in (1..).zip(parent.iter()) {
        // A leading slash is part of the first path segment, not a segment of its own.
        if (*byte == b'/' && end > start + 1) || end == parent.len() {
            path.push(link(&parent[..end], key_label::markup(&parent[start..end])));
            start = end;
        }
    }
    let name = |prefix: &Data, _: &RequestCounts| match prefix == parent {
        true if parent.is_empty() => text::NO_PREFIX.into(),
        true => text::CURRENT_PREFIX.into(),
        false => link(prefix, key_label::markup(prefix)),
    };
    let columns: Vec<_> = Column::ALL.into_iter().filter(|it| *it != Column::Others).collect();
    let rows = responses(response).flat_map(|it| &it.prefixes);
    let content = html! {
        <>
            <div class="actions">
                <div class="folders">{ link(b"", text::ALL_PREFIXES.into()) }<>{ for path }</></div>
                { widgets::link(&Location::new(View::Keys, parent), text::SHOW_KEYS) }
            </div>
            { ranking_table(location, text::PREFIX, &columns, rows, name) }
        </>
    };
    widgets::section("prefixes", text::PREFIXES, content)
}
