//! The locks and elections, with their holders and waiters.

use coracle_api::console::{Contender, Data, ListLocks, Lock};
use coracle_web::strings::and_more;
use yew::prelude::*;

use crate::controls::{Typed, use_typed};
use crate::place::{Place, View};
use crate::poll::{RETRY_MS, pause_of, use_poll};
use crate::words::{self, callers as text};
use crate::{escapes, parts};

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) prefix: Data,
    pub(crate) onprefix: Callback<Data>,
}

#[component]
pub(crate) fn LockList(Props { prefix, onprefix }: &Props) -> Html {
    let polled = use_poll(ListLocks { prefix: prefix.clone() }, 0, |_, found| {
        Some(found.map_or(RETRY_MS, |found| pause_of(found.refresh_after_ms)))
    });
    let Typed { value, oninput } = use_typed(prefix, onprefix);
    let content = html! {
        <>
            <div class="actions">
                <input type="search" aria-label={text::LOCK_PREFIX} placeholder={text::LOCK_PREFIX}
                    {value} {oninput} autocapitalize="off" autocomplete="off" spellcheck="false" />
            </div>
            if let Some(found) = &polled.value {
                { parts::failure(polled.error.as_ref()) }
                if found.locks.is_empty() {
                    { parts::faint(words::NONE) }
                } else {
                    { parts::table("locks", &text::LOCK_COLUMNS, found.locks.iter().map(row)) }
                }
                if found.has_more { { parts::faint(text::MORE_LOCKS) } }
            } else {
                { parts::loading(polled.error.as_ref()) }
            }
        </>
    };
    parts::section("lock-list", text::LOCKS, content)
}

fn row(lock: &Lock) -> Html {
    let keys = Place::new(View::Keys, &[&lock.name[..], b"/"].concat());
    let more = (lock.waiter_count as usize).saturating_sub(lock.waiters.len());
    html! {
        <tr>
            <th scope="row">{ parts::link(&keys, parts::key(&lock.name)) }</th>
            <td>{ contender(&lock.holder) }</td>
            <td>
                if lock.waiters.is_empty() { { parts::faint(words::NONE) } }
                { for lock.waiters.iter().map(contender) }
                if more > 0 { <small>{ and_more(more) }</small> }
            </td>
        </tr>
    }
}

fn contender(contender: &Contender) -> Html {
    let caller = match &contender.who {
        Some(who) => {
            let requests = Place { who: who.clone(), ..Place::new(View::Clients, b"") };
            parts::link(&requests, words::format_caller(who))
        }
        None if contender.lease.is_none() => parts::key_link(&contender.key),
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
