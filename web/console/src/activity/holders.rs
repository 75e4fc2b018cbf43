//! The tables of the callers that hold watches and leases.

use std::cmp::Reverse;

use coracle_api::console::{CallerId, Clients, MemberResponses};
use yew::prelude::*;

use super::{name, responses};
use crate::location::Location;
use crate::strings::{self, activity as text};
use crate::{escapes, key_label, widgets};

/// A link that adds the caller's user, certificate and address to the filter.
pub(super) fn caller_link(location: &Location, who: &CallerId) -> Html {
    let pick = |new: &String, old: &String| if new.is_empty() { old.clone() } else { new.clone() };
    let filter = CallerId {
        user: pick(&who.user, &location.caller.user),
        certificate: pick(&who.certificate, &location.caller.certificate),
        address: pick(&who.address, &location.caller.address),
    };
    widgets::link(&Location { caller: filter, ..location.clone() }, strings::format_caller(who))
}

pub(super) fn watches_table(location: &Location, all: &MemberResponses<Clients>) -> Html {
    let mut held = with_member_names(all, |clients| &clients.watches);
    held.sort_by_key(|(_, watch)| Reverse((watch.behind_seconds, watch.sent_bytes)));
    let rows = held.iter().map(|(member, watch)| {
        html! {
            <tr>
                <th scope="row">
                    if watch.key.is_empty() {
                        { text::ALL_KEYS }
                    } else {
                        { key_label::markup(&watch.key) }if watch.is_range { { "…" } }
                    }
                </th>
                { render_holder(location, &watch.who, watch.port, member) }
                <td data-label={text::SENT_COLUMN}>
                    { strings::format_size(watch.sent_bytes) }
                    if watch.behind_seconds > 0 {
                        <small class="is-bad">
                            { text::lag_duration_label(watch.behind_seconds) }
                        </small>
                    }
                </td>
            </tr>
        }
    });
    let has_more = responses(all).any(|it| it.has_more_watches);
    let list = table(
        "held-watches",
        [text::KEYS, text::HOLDER, text::SENT_COLUMN],
        rows.collect(),
        has_more,
    );
    widgets::section("watches", text::WATCHES, list)
}

pub(super) fn leases_table(
    location: &Location,
    all: &MemberResponses<Clients>,
    search: Html,
) -> Html {
    let mut held = with_member_names(all, |clients| &clients.leases);
    // If a client has switched members, both report its lease. Keep the latest renewal.
    held.sort_by_key(|&(_, lease)| (&lease.id, Reverse(lease.at_ms)));
    held.dedup_by_key(|&mut (_, lease)| &lease.id);
    let rows = held.iter().map(|(member, lease)| {
        html! {
            <tr key={lease.id.as_str()}>
                <th scope="row">
                    <span class="bytes">{ &lease.id }</span>
                    if let Some(key) = &lease.key { <small>{ escapes::single_line(key) }</small> }
                </th>
                { render_holder(location, &lease.who, lease.port, member) }
                <td data-label={text::RENEWED_COLUMN}>{ text::format_time(lease.at_ms) }</td>
            </tr>
        }
    });
    let has_more = responses(all).any(|it| it.has_more_leases);
    let list = table(
        "held-leases",
        [text::LEASE, text::HOLDER, text::RENEWED_COLUMN],
        rows.collect(),
        has_more,
    );
    let content = html! { <><div class="actions">{ search }</div>{ list }</> };
    widgets::section("holders", text::LEASES, content)
}

/// Collects the items of all members, each paired with its member's name.
fn with_member_names<T>(
    all: &MemberResponses<Clients>,
    items: fn(&Clients) -> &[T],
) -> Vec<(String, &T)> {
    let mut held = Vec::new();
    for member in &all.members {
        held.extend(member.answer.iter().flat_map(items).map(|item| (name(member), item)));
    }
    held
}

fn render_holder(location: &Location, who: &CallerId, port: u16, member: &str) -> Html {
    html! {
        <td data-label={text::HOLDER}>
            { caller_link(location, who) }<small>{ text::via_member(port, member) }</small>
        </td>
    }
}

fn table(id: &'static str, columns: [&'static str; 3], rows: Vec<Html>, has_more: bool) -> Html {
    html! {
        <>
            if rows.is_empty() {
                { widgets::muted_text(strings::NONE) }
            } else {
                { widgets::table(id, &columns, rows.into_iter()) }
            }
            if has_more { { widgets::muted_text(text::LIST_TRUNCATED) } }
        </>
    }
}
