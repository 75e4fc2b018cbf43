//! The panel for a message in flight: its actions and its fields.

use coracle_lab::protocol::queries::{Query, QueryResult};
use coracle_lab::protocol::{Action, Flight, MILLISECOND, PacketId};
use yew::prelude::*;

use crate::cluster_view::{DETAILS_ID, Selection};
use crate::control::{use_controller, use_queries, use_slice};
use crate::dom;
use crate::state::State;
use crate::state::workspace::{SidePanelContent, WorkspaceMsg};
use crate::strings::labels::message as text;
use crate::strings::{self, MemberNames, messages, panels};
use crate::widgets::dropdown::{option, row};

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) flight: Flight,
}

/// The time until the message arrives, in hundredths of a millisecond, or `None` if it has arrived
/// or was lost.
fn time_left(state: &State, id: &PacketId) -> Option<u64> {
    let flights = state.playback.flights.in_flight(state.view.lab.time, true);
    let flight = flights.into_iter().find(|flight| flight.id == *id)?;
    Some((flight.arrives - state.view.lab.time) / (MILLISECOND / 100))
}

/// The popover for a message. A lesson has no side panel, so there it also shows the message's
/// fields.
#[component]
pub(crate) fn MessagePanel(props: &Props) -> Html {
    let control = use_controller();
    let (flight, id) = (props.flight.clone(), props.flight.id);
    let left = use_slice(id, time_left);
    let (is_paused, is_laboratory) =
        use_slice((), |state, ()| (state.now(0.0).rate == 0.0, state.is_laboratory()));
    let delay = |test_id: &'static str, label: &'static str, millis| {
        html! {
            <button data-testid={test_id} aria-label={format!("{} {label}", text::DELAY)}
                onclick={control.action_callback(Action::DelayMessage(id, millis))}>
                { label }
            </button>
        }
    };
    let delays = html! {
        <>{ delay("message-delay", "100 ms", 100.0) }{ delay("message-delay-long", "1 s", 1e3) }</>
    };
    let details = Some(SidePanelContent::Selected(Selection::Message(flight.clone())));
    let inspect = control.on(move |it| {
        it.view.close_popover();
        it.change_workspace(WorkspaceMsg::Details(details.clone()));
        dom::after_rendering(|| dom::focus(DETAILS_ID));
    });
    let resume = control.on(|it| it.playback.toggle_pause());
    let drop = control.action_callback(Action::DropMessage(id));
    let deliver = control.on(move |it| it.playback.deliver(id));
    html! {
        <div class="options" data-testid="message-panel" data-id={id.to_string()}>
            <h2 class="options-heading">{ panels::message_label(&flight) }</h2>
            <p class="options-note">{ panels::arrival(left.map(|left| left as f64 / 100.0)) }</p>
            if left.is_some() {
                { option("message-deliver", messages::DELIVER, html! {}, deliver) }
                { row(text::DELAY, delays) }
                { option("message-drop", text::DROP, html! {}, drop) }
            }
            <hr />
            if is_laboratory {
                { option("message-inspect", text::INSPECT, html! {}, inspect) }
            } else {
                if is_paused {
                    <p class="options-note">{ text::PAUSED }
                        <button class="link-button" onclick={resume}>{ text::RESUME }</button>
                    </p>
                }
                <MessageFields {flight} />
            }
        </div>
    }
}

#[component]
pub(crate) fn MessageFields(props: &Props) -> Html {
    let control = use_controller();
    let Flight { id, ref message, .. } = props.flight;
    let names = MemberNames::from_lab(&control.store.read().view.lab);
    let reason = match use_queries(vec![Query::Exchange(id)], true).first() {
        Some((Query::Exchange(of), Ok(QueryResult::Exchange(exchange)))) if *of == id => {
            messages::reason(exchange, &names)
        }
        _ => None,
    };
    let field =
        |(name, value): &(String, String)| html! { <><dt>{ name }</dt><dd>{ value }</dd></> };
    html! {
        <div class="inspect" data-testid="message-fields">
            <h2>{ panels::message_label(&props.flight) }</h2>
            <p>{ strings::describe_message_kind(message.kind).1 }</p>
            if let Some(reason) = reason { <p data-testid="message-reason">{ reason }</p> }
            <dl class="facts">{ for messages::fields(&props.flight).iter().map(field) }</dl>
        </div>
    }
}
