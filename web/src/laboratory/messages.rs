//! The messages in flight, as a list of buttons while time is paused. The list is an alternative to
//! clicking on the dots.

use coracle_lab::protocol::{CLIENT, Flight, Speed};
use yew::prelude::*;

use crate::cluster_view::Selection;
use crate::control::{use_controller, use_slice};
use crate::shapes;
use crate::strings::labels::stage as text;
use crate::strings::{self, panels};

/// The maximum number of buttons.
const BUTTONS_MAX: usize = 24;

#[component]
pub(super) fn MessageList() -> Html {
    let control = use_controller();
    let (flights, picked) = use_slice((), |state, ()| {
        let is_still = state.playback.speed == Speed::Paused || state.view.lab.is_paused();
        let flights = is_still.then(|| {
            state.playback.flights.in_flight(state.view.lab.time, state.playback.shows_heartbeats)
        });
        let picked = match &state.view.selection {
            Some(Selection::Message(flight)) => Some(flight.id),
            _ => None,
        };
        (flights, picked)
    });
    let count = flights.as_ref().map_or(text::PAUSE_TO_LIST.to_owned(), |it| it.len().to_string());
    let flights = flights.unwrap_or_default();
    let more = flights.len().saturating_sub(BUTTONS_MAX);
    let button = |flight: &Flight| {
        let (control, id) = (control.clone(), flight.id);
        let onclick = Callback::from(move |_| control.playback.select_message(id));
        let Flight { from, to, message, .. } = flight;
        let way = format!(
            "{}→{} {}",
            endpoint_name(*from),
            endpoint_name(*to),
            strings::describe_message_kind(message.kind).0
        );
        // The label starts with the visible text, so that voice control can select the button.
        let label = format!("{way}: {}", panels::message_label(flight));
        let class = classes!("message", (picked == Some(id)).then_some("is-chosen"));
        html! {
            <button key={id} {class} data-testid="message" data-id={id.to_string()}
                data-kind={shapes::kind_id(message.kind)} data-answer={message.answer.to_string()}
                data-from={from.to_string()} data-to={to.to_string()} {onclick}
                aria-label={label}>
                { way }
            </button>
        }
    };
    html! {
        <div class="messages" role="group" aria-label={text::MESSAGES}>
            <p class="option"><span>{ text::MESSAGES }</span><small>{ count }</small></p>
            { for flights.iter().take(BUTTONS_MAX).map(button) }
            if more > 0 { <span class="faint">{ strings::overflow_label(more) }</span> }
        </div>
    }
}

fn endpoint_name(node: u8) -> String {
    if node == CLIENT { text::CLIENT.into() } else { node.to_string() }
}
