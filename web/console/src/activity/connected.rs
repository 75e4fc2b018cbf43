//! The table of what callers hold at each member now, with the button that disconnects them.

use std::cmp::Reverse;

use coracle_api::console::{
    CallerId, CallerState, Callers, Disconnect, GetCallers, MemberResponse, MemberResponses,
};
use yew::prelude::*;

use super::holders::caller_link;
use super::{answers, name};
use crate::controls::{Button, job};
use crate::place::Place;
use crate::poll::use_follow;
use crate::words::{self, activity, callers as text};
use crate::{browser, parts};

const PAUSE_MS: u32 = 2_000;
const LISTED_MAX: usize = 50;

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) place: Place,
    pub(super) can_write: bool,
}

#[component]
pub(super) fn Connected(Props { place, can_write }: &Props) -> Html {
    let polled = use_follow(GetCallers { who: place.who.clone() }, PAUSE_MS);
    let outcome = use_state(|| None::<String>);
    let onoutcome = use_callback(outcome.setter(), |text, outcome| outcome.set(Some(text)));
    let content = polled.value.as_deref().map(|answer| {
        let may_disconnect = *can_write && !answer.response.is_restricted;
        table(place, &answer.response, may_disconnect.then_some(&onoutcome))
    });
    html! {
        <section class="box is-wide" aria-label={text::CONNECTED} data-testid="connected">
            <h2>{ text::CONNECTED }</h2>
            { parts::failure(polled.error.as_ref()) }
            if let Some(outcome) = &*outcome { { parts::status(outcome) } }
            { content.unwrap_or_else(|| parts::loading(None)) }
        </section>
    }
}

/// With `onoutcome`, each row has a button.
fn table(
    place: &Place,
    all: &MemberResponses<Callers>,
    onoutcome: Option<&Callback<String>>,
) -> Html {
    let mut states = Vec::new();
    for part in &all.members {
        states.extend(part.answer.iter().flat_map(|it| &it.callers).map(|state| (part, state)));
    }
    states.sort_by_key(|&(_, it)| (Reverse(it.connections + it.watchers + it.leases), &it.who));
    let hidden = states.len().saturating_sub(LISTED_MAX) as u64;
    let omitted = answers(all).map(|it| it.omitted).sum::<u64>() + hidden;
    let mut columns = vec![activity::CALLER];
    columns.extend(text::FIGURES);
    columns.extend(onoutcome.map(|_| text::ACTION));
    let rows = states.iter().take(LISTED_MAX).map(|(part, it)| row(place, part, it, onoutcome));
    html! {
        <>
            if states.is_empty() {
                { parts::faint(words::NONE) }
            } else {
                { parts::table("held", &columns, rows) }
            }
            if omitted > 0 { { parts::faint(&text::omitted(omitted)) } }
            { parts::faint(&all.members.iter().map(text::places).collect::<Vec<_>>().join(" ")) }
        </>
    }
}

fn row(
    place: &Place,
    part: &MemberResponse<Callers>,
    state: &CallerState,
    onoutcome: Option<&Callback<String>>,
) -> Html {
    let figures = [state.connections, state.watchers, state.leases, state.waiting];
    let cell = |(label, figure): (&'static str, u64)| {
        html! { <td data-label={label}>{ words::format_count(figure) }</td> }
    };
    let class = classes!((state.refused > 0 && !state.is_report_only).then_some("is-bad"));
    html! {
        <tr key={format!("{} {:?}", part.id, state.who)}>
            <th scope="row">
                { caller_link(place, &state.who) }
                <small>{ activity::through(0, &name(part)) }</small>
                if !state.rule.is_empty() { <small {class}>{ text::describe_limit(state) }</small> }
            </th>
            { for text::FIGURES.into_iter().zip(figures).map(cell) }
            if let Some(onoutcome) = onoutcome { <td>{ button(&state.who, onoutcome) }</td> }
        </tr>
    }
}

fn button(who: &CallerId, onoutcome: &Callback<String>) -> Html {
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
    let description = text::disconnect(who);
    html! { <Button id="disconnect" label={text::DISCONNECT} {description} {job} /> }
}
