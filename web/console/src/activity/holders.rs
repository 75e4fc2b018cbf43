//! The tables of the callers that hold watches and leases.

use std::cmp::Reverse;

use coracle_api::console::{CallerId, Clients, MemberResponses};
use yew::prelude::*;

use super::{answers, name};
use crate::place::Place;
use crate::words::{self, activity as text};
use crate::{escapes, parts};

/// A link that adds the caller's names to the filter.
pub(super) fn caller_link(place: &Place, who: &CallerId) -> Html {
    let pick = |new: &String, old: &String| if new.is_empty() { old.clone() } else { new.clone() };
    let filter = CallerId {
        user: pick(&who.user, &place.who.user),
        certificate: pick(&who.certificate, &place.who.certificate),
        address: pick(&who.address, &place.who.address),
    };
    parts::link(&Place { who: filter, ..place.clone() }, words::format_caller(who))
}

pub(super) fn watches(place: &Place, all: &MemberResponses<Clients>) -> Html {
    let mut held = with_members(all, |clients| &clients.watches);
    held.sort_by_key(|(_, watch)| Reverse((watch.behind_seconds, watch.sent_bytes)));
    let rows = held.iter().map(|(member, watch)| {
        html! {
            <tr>
                <th scope="row">
                    if watch.key.is_empty() {
                        { text::ALL_KEYS }
                    } else {
                        { parts::key(&watch.key) }if watch.is_range { { "…" } }
                    }
                </th>
                { holder(place, &watch.who, watch.port, member) }
                <td data-label={text::SENT}>
                    { words::format_size(watch.sent_bytes) }
                    if watch.behind_seconds > 0 {
                        <small class="is-bad">{ text::behind(watch.behind_seconds) }</small>
                    }
                </td>
            </tr>
        }
    });
    let has_more = answers(all).any(|it| it.has_more_watches);
    let list =
        table("held-watches", [text::KEYS, text::HOLDER, text::SENT], rows.collect(), has_more);
    parts::section("watches", text::WATCHES, list)
}

pub(super) fn leases(place: &Place, all: &MemberResponses<Clients>, search: Html) -> Html {
    let mut held = with_members(all, |clients| &clients.leases);
    // A client that has moved to another member is known to both. The latest renewal counts.
    held.sort_by_key(|&(_, lease)| (&lease.id, Reverse(lease.at_ms)));
    held.dedup_by_key(|&mut (_, lease)| &lease.id);
    let rows = held.iter().map(|(member, lease)| {
        html! {
            <tr key={lease.id.as_str()}>
                <th scope="row">
                    <span class="bytes">{ &lease.id }</span>
                    if let Some(key) = &lease.key { <small>{ escapes::line(key) }</small> }
                </th>
                { holder(place, &lease.who, lease.port, member) }
                <td data-label={text::RENEWED}>{ text::clock(lease.at_ms) }</td>
            </tr>
        }
    });
    let has_more = answers(all).any(|it| it.has_more_leases);
    let list =
        table("held-leases", [text::LEASE, text::HOLDER, text::RENEWED], rows.collect(), has_more);
    let content = html! { <><div class="actions">{ search }</div>{ list }</> };
    parts::section("holders", text::LEASES, content)
}

/// The items of all members, each with its member's name.
fn with_members<T>(
    all: &MemberResponses<Clients>,
    items: fn(&Clients) -> &[T],
) -> Vec<(String, &T)> {
    let mut held = Vec::new();
    for member in &all.members {
        held.extend(member.answer.iter().flat_map(items).map(|item| (name(member), item)));
    }
    held
}

fn holder(place: &Place, who: &CallerId, port: u16, member: &str) -> Html {
    html! {
        <td data-label={text::HOLDER}>
            { caller_link(place, who) }<small>{ text::through(port, member) }</small>
        </td>
    }
}

fn table(id: &'static str, columns: [&'static str; 3], rows: Vec<Html>, has_more: bool) -> Html {
    html! {
        <>
            if rows.is_empty() {
                { parts::faint(words::NONE) }
            } else {
                { parts::table(id, &columns, rows.into_iter()) }
            }
            if has_more { { parts::faint(text::INCOMPLETE) } }
        </>
    }
}
