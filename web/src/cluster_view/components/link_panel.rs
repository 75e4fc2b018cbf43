//! The panel for a link: cut it, make it slow or lossy, or repair it.

use coracle_lab::protocol::{Action, NetworkChange, NodeNumber};
use yew::prelude::*;

use crate::cluster_view::{use_actions, use_view};
use crate::strings::labels::link as text;
use crate::strings::{live, panels};
use crate::widgets::dropdown::{option, row};

#[derive(Properties, PartialEq)]
pub struct Props {
    pub a: NodeNumber,
    pub b: NodeNumber,
}

#[component]
pub fn LinkPanel(props: &Props) -> Html {
    let actions = use_actions();
    let Props { a, b } = *props;
    let (there, back) = use_view((a, b), |state, (a, b)| {
        (state.directed_link(*a, *b), state.directed_link(*b, *a))
    });
    let ends = use_view((a, b), |state, (a, b)| state.format_link_endpoints(*a, *b));
    let is_live = use_view((), |state, ()| state.live.is_some());
    let button = |id: &'static str, label: String, name: String, action: Action| {
        html! {
            <button data-testid={format!("action-{id}")} aria-label={name}
                onclick={actions.on(action)}>{ label }</button>
        }
    };
    let one_way = |id, from, to| {
        let label = panels::direction(from, to);
        button(id, label.clone(), format!("{} {label}", text::CUT), Action::CutOneWay(from, to))
    };
    let slow = |id, label: &str, delay_ms| {
        let change = NetworkChange { delay_ms: Some(delay_ms), ..NetworkChange::default() };
        button(id, label.into(), format!("{} {label}", text::SLOW), Action::Link(a, b, change))
    };
    let cuts = html! {
        <>
            { button("cut", text::BOTH.into(), text::CUT_BOTH.into(), Action::Cut(a, b)) }
            if !is_live { { one_way("cut-there", a, b) }{ one_way("cut-back", b, a) } }
        </>
    };
    let delays =
        html! { <>{ slow("slow-link", "200 ms", 200.0) }{ slow("very-slow-link", "2 s", 2e3) }</> };
    let lossy = Action::Link(a, b, NetworkChange { loss: Some(0.3), ..NetworkChange::default() });
    let is_changed = there.cut || back.cut || there.own.is_some() || back.own.is_some();
    html! {
        <div class="options" data-testid="link-panel">
            <h2 class="options-heading">{ panels::link_heading(&ends) }</h2>
            if is_live {
                <p class="options-note">{ live::describe_relay(there) }</p>
            } else if is_changed {
                <p class="options-note">{ panels::describe_link(there, back) }</p>
            }
            { row(text::CUT, cuts) }
            { row(text::SLOW, delays) }
            if !is_live {
                { option("action-lossy-link", text::LOSSY, html! {}, actions.on(lossy)) }
            }
            if is_changed {
                { option("action-mend", text::REPAIR, html! {}, actions.on(Action::Mend(a, b))) }
            }
        </div>
    }
}
