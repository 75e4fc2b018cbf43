//! The tables of the members' slow requests and self-healing events.

use std::cmp::Reverse;

use coracle_api::console::{Member, SelfHealingEvent, SlowRequest};
use coracle_ctl::findings::display::{format_caller, format_phases};
use coracle_ctl::findings::observation::Observation;
use yew::prelude::*;

use crate::strings::{self, overview as text, permissions};
use crate::{escapes, widgets};

/// The maximum numbers of slow requests and self-healing events that are listed.
const SLOW_REQUESTS_MAX: usize = 8;
const HEALING_EVENTS_MAX: usize = 12;

pub(super) fn slow_requests(observation: &Observation) -> Html {
    let mut all = Vec::new();
    for (member, report) in observation.reports() {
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
            false => strings::format_size(request.response_bytes),
        };
        html! {
            <tr>
                <td>
                    { text::time_ago(observation.cluster.now_ms.saturating_sub(request.at_ms)) }
                </td>
                <td>
                    { &request.method }{ " " }
                    if let Some(key) = &request.key {
                        <span class="bytes">{ escapes::single_line(key) }</span>
                    }
                    if let Some(client) = client { <small>{ client }</small> }
                    <small data-testid="phases">{ format_phases(&request.phases) }</small>
                </td>
                <td>
                    { strings::format_millis(request.took_ms as f64) }<small>{ outcome }</small>
                </td>
                <td>{ strings::member_name(member) }</td>
            </tr>
        }
    };
    let rows = all.iter().take(SLOW_REQUESTS_MAX).map(row);
    let content = html! {
        if all.is_empty() {
            { widgets::muted_text(text::NO_SLOW_REQUESTS) }
        } else {
            { widgets::table("slow", &text::SLOW_COLUMNS, rows) }
            if observation.cluster.is_restricted {
                { widgets::permission_notice(permissions::SLOW_REQUESTS_RESTRICTED) }
            }
        }
    };
    widgets::section("slow-requests", text::SLOW_REQUESTS, content)
}

/// Lists self-healing events. Corruption repairs are sorted first, so that truncating the list does
/// not drop them.
pub(super) fn self_healing(observation: &Observation) -> Html {
    let mut all = Vec::new();
    for (member, report) in observation.reports() {
        all.extend(report.self_healing.iter().map(|event| (member, event)));
    }
    all.sort_by_key(|(_, event)| Reverse((event.follows_damage, event.at_ms)));
    let row = |(member, event): &(&Member, &SelfHealingEvent)| {
        html! {
            <tr>
                <td>{ text::time_ago(observation.cluster.now_ms.saturating_sub(event.at_ms)) }</td>
                <td>{ strings::member_name(member) }{ " " }{ event.text.to_string() }</td>
            </tr>
        }
    };
    let rows = all.iter().take(HEALING_EVENTS_MAX).map(row);
    html! {
        if !all.is_empty() {
            <section class="box" aria-label={text::SELF_HEALING}>
                <h2>{ text::SELF_HEALING }</h2>
                { widgets::table("healing", &text::HEALING_COLUMNS, rows) }
            </section>
        }
    }
}
