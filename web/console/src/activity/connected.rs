//! The table of each caller's current connections, watchers and leases, with "Disconnect" buttons.

use std::cmp::Reverse;

use coracle_api::console::{
    CallerId, CallerState, Callers, Disconnect, GetCallers, MemberResponse, MemberResponses,
};
use yew::prelude::*;

use super::holders::caller_link;
use super::{name, responses};
use crate::controls::{Button, job};
use crate::location::Location;
use crate::poll::use_sticky_poll;
use crate::strings::{self, activity, callers as text};
use crate::{browser, widgets};

const POLL_INTERVAL_MS: u32 = 2_000;
const ROWS_MAX: usize = 50;

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) location: Location,
    pub(super) can_write: bool,
}

#[component]
pub(super) fn ConnectedCallers(Props { location, can_write }: &Props) -> Html {
    let polled = use_sticky_poll(GetCallers { who: location.caller.clone() }, POLL_INTERVAL_MS);
    let outcome = use_state(|| None::<String>);
    let onoutcome = use_callback(outcome.setter(), |text, outcome| outcome.set(Some(text)));
    let content = polled.value.as_deref().map(|exchange| {
        let may_disconnect = *can_write && !exchange.response.is_restricted;
        table(location, &exchange.response, may_disconnect.then_some(&onoutcome))
    });
    html! {
        <section class="box is-wide" aria-label={text::CONNECTED_CALLERS_TITLE}
            data-testid="connected">
            <h2>{ text::CONNECTED_CALLERS_TITLE }</h2>
            { widgets::poll_error(polled.error.as_ref()) }
            if let Some(outcome) = &*outcome { { widgets::status(outcome) } }
            { content.unwrap_or_else(|| widgets::loading(None)) }
        </section>
    }
}

/// Renders the table of connected callers. If `onoutcome` is set, each row has a "Disconnect"
/// button.
fn table(
    location: &Location,
    all: &MemberResponses<Callers>,
    onoutcome: Option<&Callback<String>>,
) -> Html {
    let mut states = Vec::new();
    for member in &all.members {
        states.extend(member.answer.iter().flat_map(|it| &it.callers).map(|state| (member, state)));
    }
    states.sort_by_key(|&(_, it)| (Reverse(it.connections + it.watchers + it.leases), &it.who));
    let hidden = states.len().saturating_sub(ROWS_MAX) as u64;
    let omitted = responses(all).map(|it| it.omitted).sum::<u64>() + hidden;
    let mut columns = vec![activity::CALLER];
    columns.extend(text::COUNT_COLUMNS);
    columns.extend(onoutcome.map(|_| text::ACTION));
    let rows =
        states.iter().take(ROWS_MAX).map(|(member, it)| row(location, member, it, onoutcome));
    let usage: Vec<_> = all.members.iter().map(text::connection_usage).collect();
    html! {
        <>
            if states.is_empty() {
                { widgets::muted_text(strings::NONE) }
            } else {
                { widgets::table("held", &columns, rows) }
            }
            if omitted > 0 { { widgets::muted_text(&text::omitted_rows_note(omitted)) } }
            { widgets::muted_text(&usage.join(" ")) }
        </>
    }
}

fn row(
    location: &Location,
    member: &MemberResponse<Callers>,
    state: &CallerState,
    onoutcome: Option<&Callback<String>>,
) -> Html {
    let counts = [state.connections, state.watchers, state.leases, state.waiting];
    let cell = |(label, count): (&'static str, u64)| {
        html! { <td data-label={label}>{ strings::format_count(count) }</td> }
    };
    let class = classes!((state.refused > 0 && !state.is_report_only).then_some("is-bad"));
    html! {
        <tr key={format!("{} {:?}", member.id, state.who)}>
            <th scope="row">
                { caller_link(location, &state.who) }
                <small>{ activity::via_member(0, &name(member)) }</small>
                if !state.rule.is_empty() { <small {class}>{ text::describe_limit(state) }</small> }
            </th>
            { for text::COUNT_COLUMNS.into_iter().zip(counts).map(cell) }
            if let Some(onoutcome) = onoutcome {
                <td>{ disconnect_button(&state.who, onoutcome) }</td>
            }
        </tr>
    }
}

fn disconnect_button(who: &CallerId, onoutcome: &Callback<String>) -> Html {
    let request = Disconnect { who: who.clone() };
    let onoutcome = onoutcome.clone();
    let job = job(async move |api| {
        if browser::confirm(&text::confirm_disconnect(&request.who)) {
            let members = api.call(&request).await?.members;
            onoutcome
                .emit(members.iter().map(text::describe_disconnect).collect::<Vec<_>>().join(" "));
        }
        Ok(())
    });
    let description = text::disconnect_label(who);
    html! { <Button id="disconnect" label={text::DISCONNECT} {description} {job} /> }
}
