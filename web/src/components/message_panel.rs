//! The panel of a message: its fields, and actions while it has not arrived.

use coracle_lab::looks::{Look, Seen};
use coracle_lab::protocol::{Action, Flight, MILLISECOND};
use yew::prelude::*;

use crate::hooks::use_looks;
use crate::hooks::{use_slice, use_visitor};
use crate::words::{self, labels::message as text, panels};
use crate::words::{Names, messages};

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) flight: Flight,
}

#[component]
pub(crate) fn MessagePanel(props: &Props) -> Html {
    let visitor = use_visitor();
    let Flight { id, ref message, .. } = props.flight;
    // The remaining time in hundredths of a millisecond, or `None` if the message has arrived or
    // was lost.
    let left = use_slice(id, |state, id| {
        let flights = state.flights.under_way(state.lab.time, true);
        let flight = flights.into_iter().find(|flight| flight.id == *id)?;
        Some((flight.arrives - state.lab.time) / (MILLISECOND / 100))
    });
    let names = Names::of(&visitor.store.read().lab);
    let reason = match use_looks(vec![Look::Exchange(id)], true).first() {
        Some((Look::Exchange(of), Ok(Seen::Exchange(exchange)))) if *of == id => {
            messages::reason(exchange, &names)
        }
        _ => None,
    };
    let deliver = {
        let visitor = visitor.clone();
        Callback::from(move |_| visitor.deliver(id))
    };
    let (_, about) = words::kind(message.kind);
    let button = |id: &'static str, label: &'static str, action: Action| {
        let visitor = visitor.clone();
        let onclick = Callback::from(move |_| visitor.act(action.clone()));
        html! { <button data-testid={id} {onclick}>{ label }</button> }
    };
    let [delay, long_delay] = [100.0, 1000.0].map(|millis| Action::DelayMessage(id, millis));
    let resume = {
        let visitor = visitor.clone();
        Callback::from(move |_| visitor.toggle_pause())
    };
    let is_paused = use_slice((), |state, ()| state.now(0.0).rate == 0.0);
    let field =
        |(name, value): &(String, String)| html! { <><dt>{ name }</dt><dd>{ value }</dd></> };
    html! {
        <div class="inspect" data-testid="message-panel" data-id={id.to_string()}>
            <h2>
                { panels::message(message) }
            </h2>
            <p>{ about }</p>
            <p>{ panels::way_of_message(&props.flight, left.map(|left| left as f64 / 100.0)) }</p>
            if let Some(reason) = reason { <p data-testid="message-reason">{ reason }</p> }
            if left.is_some() {
                <div class="actions">
                    <button data-testid="message-deliver" onclick={deliver}>
                        { messages::DELIVER }
                    </button>
                    { button("message-drop", text::DROP, Action::DropMessage(id)) }
                    { button("message-delay", text::DELAY, delay) }
                    { button("message-delay-long", text::DELAY_LONG, long_delay) }
                </div>
            }
            if is_paused {
                <p class="faint">{ text::PAUSED }
                    <button class="link-button" onclick={resume}>{ text::RESUME }</button>
                </p>
            }
            <dl class="facts">{ for messages::fields(&props.flight).iter().map(field) }</dl>
        </div>
    }
}
