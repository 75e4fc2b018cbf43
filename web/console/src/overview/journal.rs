//! The members' slow requests, and what they have done by themselves.

use std::cmp::Reverse;

use coracle_api::console::{Member, SelfHealingEvent, SlowRequest};
use coracle_ctl::findings::display::{format_caller, format_phases};
use coracle_ctl::findings::observation::Observation;
use yew::prelude::*;

use crate::words::{self, overview as text, rights};
use crate::{escapes, parts};

/// The number of slow requests that are listed.
const SLOW_MAX: usize = 8;
const HEALING_MAX: usize = 12;

pub(super) fn slow_requests(seen: &Observation) -> Html {
    let mut all = Vec::new();
    for (member, report) in seen.reports() {
        all.extend(report.slow_requests.iter().map(|request| (member, request)));
    }
    all.sort_by_key(|(_, request)| Reverse(request.at_ms));
    let row = |(member, request): &(&Member, &SlowRequest)| {
        let client = request.who.clone().map(|mut who| {
            who.address = request.client.clone().unwrap_or(who.address);
            format_caller(&who)
        });
        let client = client.or_else(|| request.client.clone());
        let outcome = match request.has_failed {
            true => text::FAILED.to_owned(),
            false => words::format_size(request.response_bytes),
        };
        html! {
            <tr>
                <td>{ text::ago(seen.cluster.now_ms.saturating_sub(request.at_ms)) }</td>
                <td>
                    { &request.method }{ " " }
                    if let Some(key) = &request.key {
                        <span class="bytes">{ escapes::line(key) }</span>
                    }
                    if let Some(client) = client { <small>{ client }</small> }
                    <small data-testid="phases">{ format_phases(&request.phases) }</small>
                </td>
                <td>{ words::format_millis(request.took_ms as f64) }<small>{ outcome }</small></td>
                <td>{ words::member_name(member) }</td>
            </tr>
        }
    };
    let content = html! {
        if all.is_empty() {
            { parts::faint(text::NO_SLOW_REQUESTS) }
        } else {
            { parts::table("slow", &text::SLOW_COLUMNS, all.iter().take(SLOW_MAX).map(row)) }
            if seen.cluster.is_restricted { { parts::withheld(rights::SLOW_REQUESTS) } }
        }
    };
    parts::section("slow-requests", text::SLOW_REQUESTS, content)
}

/// What the members have done by themselves. Repairs come first, so that they stay in the list.
pub(super) fn self_healing(seen: &Observation) -> Html {
    let mut all = Vec::new();
    for (member, report) in seen.reports() {
        all.extend(report.self_healing.iter().map(|done| (member, done)));
    }
    all.sort_by_key(|(_, done)| Reverse((done.follows_damage, done.at_ms)));
    let row = |(member, done): &(&Member, &SelfHealingEvent)| {
        html! {
            <tr>
                <td>{ text::ago(seen.cluster.now_ms.saturating_sub(done.at_ms)) }</td>
                <td>{ words::member_name(member) }{ " " }{ done.text.to_string() }</td>
            </tr>
        }
    };
    let rows = all.iter().take(HEALING_MAX).map(row);
    html! {
        if !all.is_empty() {
            <section class="box" aria-label={text::SELF_HEALING}>
                <h2>{ text::SELF_HEALING }</h2>
                { parts::table("healing", &text::HEALING_COLUMNS, rows) }
            </section>
        }
    }
}
