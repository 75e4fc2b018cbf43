//! The leases, with their remaining time and their keys.

use coracle_api::console::{Lease, ListLeases};
use coracle_web::strings::overflow_label;
use yew::prelude::*;

use super::POLL_INTERVAL_MS;
use super::lease_actions::{LeaseActions, NewLease};
use crate::access::use_access;
use crate::poll::use_poll;
use crate::strings::keys as text;
use crate::widgets;

#[component]
pub(crate) fn Leases() -> Html {
    // The API lets every user manage leases without keys, but they are of no use to a reader.
    let can_write = use_access().can_edit_any();
    let row = |lease| row(lease, can_write);
    let cursors = use_state(Vec::new);
    let polled =
        use_poll(ListLeases { after: cursors.last().copied() }, 0, |_, _| Some(POLL_INTERVAL_MS));
    let last = polled.value.as_ref().filter(|it| it.has_more).and_then(|it| it.leases.last());
    html! {
        <section class="box" aria-label={text::LEASES}>
            if let Some(list) = &polled.value {
                <h2>{ text::lease_count(list.count) }</h2>
                { widgets::poll_error(polled.error.as_ref()) }
                if list.count > 0 {
                    { widgets::table("leases", &text::LEASE_COLUMNS, list.leases.iter().map(row)) }
                }
                { widgets::pager(&cursors, last.map(|lease| lease.id)) }
            } else {
                { widgets::loading(polled.error.as_ref()) }
            }
            if can_write { <NewLease /> }
        </section>
    }
}

fn row(lease: &Lease, can_write: bool) -> Html {
    let id = format!("{:016x}", lease.id);
    let more = (lease.key_count as usize).saturating_sub(lease.keys.len());
    let keys = lease.keys.iter().map(|key| html! { <div>{ widgets::key_link(key) }</div> });
    let percent = lease.ttl.max(0).saturating_mul(100) / lease.granted_ttl.max(1);
    html! {
        <tr key={lease.id}>
            <th scope="row" class="bytes">{ &id }</th>
            <td>{ text::time_left(lease) }{ widgets::meter(percent as u64, false) }</td>
            <td>
                // Render the keys as a single child, so that adding a key does not shift and
                // remount the open form.
                { keys.collect::<Html>() }
                if more > 0 { <small>{ overflow_label(more) }</small> }
                if can_write && lease.can_manage {
                    <LeaseActions lease={id} keys={lease.key_count} />
                }
            </td>
        </tr>
    }
}
