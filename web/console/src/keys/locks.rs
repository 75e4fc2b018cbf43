//! The locks and elections, with their holders and waiters.

use coracle_api::console::{Contender, Data, ListLocks, Lock};
use coracle_web::strings::overflow_label;
use yew::prelude::*;

use crate::controls::{BytesInput, use_bytes_input};
use crate::location::{Location, View};
use crate::poll::{RETRY_DELAY_MS, refresh_delay, use_poll};
use crate::strings::{self, callers as text};
use crate::{escapes, key_label, widgets};

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) prefix: Data,
    pub(crate) onprefix: Callback<Data>,
}

#[component]
pub(crate) fn LockList(Props { prefix, onprefix }: &Props) -> Html {
    let polled = use_poll(ListLocks { prefix: prefix.clone() }, 0, |_, found| {
        Some(found.map_or(RETRY_DELAY_MS, |found| refresh_delay(found.refresh_after_ms)))
    });
    let BytesInput { value, oninput } = use_bytes_input(prefix, onprefix);
    let content = html! {
        <>
            <div class="actions">
                <input type="search" aria-label={text::LOCK_PREFIX} placeholder={text::LOCK_PREFIX}
                    {value} {oninput} autocapitalize="off" autocomplete="off" spellcheck="false" />
            </div>
            if let Some(found) = &polled.value {
                { widgets::poll_error(polled.error.as_ref()) }
                if found.locks.is_empty() {
                    { widgets::muted_text(strings::NONE) }
                } else {
                    { widgets::table("locks", &text::LOCK_COLUMNS, found.locks.iter().map(row)) }
                }
                if found.has_more { { widgets::muted_text(text::MORE_LOCKS) } }
            } else {
                { widgets::loading(polled.error.as_ref()) }
            }
        </>
    };
    widgets::section("lock-list", text::LOCKS, content)
}

fn row(lock: &Lock) -> Html {
    let keys = Location::new(View::Keys, &[&lock.name[..], b"/"].concat());
    let [_, holder, waiters] = text::LOCK_COLUMNS;
    let more = (lock.waiter_count as usize).saturating_sub(lock.waiters.len());
    html! {
        <tr>
            <th scope="row">{ widgets::link(&keys, key_label::markup(&lock.name)) }</th>
            <td data-label={holder}>{ render_contender(&lock.holder) }</td>
            <td data-label={waiters}>
                if lock.waiters.is_empty() { { widgets::muted_text(strings::NONE) } }
                { for lock.waiters.iter().map(render_contender) }
                if more > 0 { <small>{ overflow_label(more) }</small> }
            </td>
        </tr>
    }
}

fn render_contender(contender: &Contender) -> Html {
    let caller = match &contender.who {
        Some(who) => {
            let requests = Location { caller: who.clone(), ..Location::new(View::Clients, b"") };
            widgets::link(&requests, strings::format_caller(who))
        }
        None if contender.lease.is_none() => widgets::key_link(&contender.key),
        None => text::UNKNOWN_CALLER.into(),
    };
    html! {
        <div>
            { caller }
            if !contender.value.is_empty() {
                { ": " }<span class="bytes">{ escapes::preview(&contender.value) }</span>
            }
            <small>{ text::time_and_lease(contender) }</small>
        </div>
    }
}
