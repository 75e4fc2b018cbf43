//! The panel of a link: cut it, make it slow or lossy, mend it.

use coracle_lab::protocol::{Action, NetworkChange, NodeNumber};
use yew::prelude::*;

use crate::hooks::{use_slice, use_visitor};
use crate::words::{labels::link as text, live, panels};

#[derive(Properties, PartialEq)]
pub struct Props {
    pub a: NodeNumber,
    pub b: NodeNumber,
}

#[component]
pub fn LinkPanel(props: &Props) -> Html {
    let visitor = use_visitor();
    let Props { a, b } = *props;
    let (there, back) = use_slice((a, b), |state, (a, b)| (state.way(*a, *b), state.way(*b, *a)));
    let is_live = use_slice((), |state, ()| state.live.is_some());
    let button = |id: &'static str, label: String, action: Action| {
        let visitor = visitor.clone();
        let onclick = Callback::from(move |_| visitor.act(action.clone()));
        html! { <button data-testid={format!("action-{id}")} {onclick}>{ label }</button> }
    };
    let slow = |delay_ms| {
        Action::Link(a, b, NetworkChange { delay_ms: Some(delay_ms), ..NetworkChange::default() })
    };
    let lossy = NetworkChange { loss: Some(0.3), ..NetworkChange::default() };
    let is_changed = there.cut || back.cut || there.own.is_some() || back.own.is_some();
    html! {
        <div class="inspect" data-testid="link-panel">
            <h2>{ panels::link(a, b) }
                <span class="role">{ panels::link_condition(there, back) }</span>
            </h2>
            if is_live {
                <p>{ live::about_relay(there) }</p>
            } else {
                <p>{ panels::about_way(there) }</p>
                <p>{ panels::about_way(back) }</p>
            }
            <div class="actions">
                { button("cut", text::CUT.into(), Action::Cut(a, b)) }
                if !is_live {
                    { button("cut-there", panels::cut_one_way(a, b), Action::CutOneWay(a, b)) }
                    { button("cut-back", panels::cut_one_way(b, a), Action::CutOneWay(b, a)) }
                }
                { button("slow-link", text::SLOW.into(), slow(200.0)) }
                if is_live {
                    { button("very-slow-link", text::VERY_SLOW.into(), slow(2_000.0)) }
                } else {
                    { button("lossy-link", text::LOSSY.into(), Action::Link(a, b, lossy)) }
                }
                if is_changed { { button("mend", text::MEND.into(), Action::Mend(a, b)) } }
            </div>
        </div>
    }
}
