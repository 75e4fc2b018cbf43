//! The leases, with their remaining time and their keys.

use coracle_api::console::{Lease, ListLeases};
use coracle_web::strings::and_more;
use yew::prelude::*;

use super::REFRESH_MS;
use super::lease_actions::{LeaseActions, NewLease};
use crate::parts;
use crate::poll::use_poll;
use crate::words::keys as text;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) can_write: bool,
}

#[component]
pub(crate) fn Leases(props: &Props) -> Html {
    let row = |lease| row(lease, props.can_write);
    let starts = use_state(Vec::new);
    let polled = use_poll(ListLeases { after: starts.last().copied() }, 0, |_, _| Some(REFRESH_MS));
    let last = polled.value.as_ref().filter(|it| it.has_more).and_then(|it| it.leases.last());
    html! {
        <section class="box" aria-label={text::LEASES}>
            if let Some(list) = &polled.value {
                <h2>{ text::leases(list.count) }</h2>
                { parts::failure(polled.error.as_ref()) }
                if list.count > 0 {
                    { parts::table("leases", &text::LEASE_COLUMNS, list.leases.iter().map(row)) }
                }
                { parts::pager(&starts, last.map(|lease| lease.id)) }
            } else {
                { parts::loading(polled.error.as_ref()) }
            }
            if props.can_write { <NewLease /> }
        </section>
    }
}

fn row(lease: &Lease, can_write: bool) -> Html {
    let id = format!("{:016x}", lease.id);
    let more = (lease.key_count as usize).saturating_sub(lease.keys.len());
    let keys = lease.keys.iter().map(|key| html! { <div>{ parts::key_link(key) }</div> });
    let percent = lease.ttl.max(0).saturating_mul(100) / lease.granted_ttl.max(1);
    html! {
        <tr key={lease.id}>
            <th scope="row" class="bytes">{ &id }</th>
            <td>{ text::time_left(lease) }{ parts::meter(percent as u64, false) }</td>
            <td>
                // One child for any number of keys, so that a further key keeps the form open.
                { keys.collect::<Html>() }
                if more > 0 { <small>{ and_more(more) }</small> }
                if can_write { <LeaseActions lease={id} keys={lease.key_count} /> }
            </td>
        </tr>
    }
}
