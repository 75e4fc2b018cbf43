//! The client's forms. Each builds a command line of etcdctl, shows it, and runs it.

use coracle_lab::protocol::NodeNumber;
use yew::prelude::*;

use super::forms::{Form, Operation};
use super::node_select::{Choice, node_select};
use crate::hooks::use_slice;
use crate::words::labels::{self, client as text};

#[component]
pub(crate) fn ClientPanel() -> Html {
    let operation = use_state_eq(|| Operation::Put);
    let node = use_state_eq(|| None::<NodeNumber>);
    let choice = |of: Operation| {
        let chosen = operation.clone();
        let onclick = Callback::from(move |_| chosen.set(of));
        let is_chosen = *operation == of;
        html! {
            <button class={classes!("pill", is_chosen.then_some("is-chosen"))} {onclick}
                data-testid={format!("form-{}", of.id())} aria-pressed={is_chosen.to_string()}>
                { of.name() }
            </button>
        }
    };
    let onchange = {
        let node = node.clone();
        Callback::from(move |chosen| node.set(chosen))
    };
    let nodes = use_slice((), |state, ()| state.ring());
    let select = node_select(Choice {
        id: "client-node",
        label: labels::WHICH_NODE,
        none: labels::ANY_NODE,
        nodes: &nodes,
        node: *node,
        onchange,
    });
    // All forms remain in the page, so that their inputs and outputs are kept.
    let form = |of: Operation| {
        html! {
            <div key={of.id()} hidden={*operation != of}>
                <Form operation={of} node={*node} />
            </div>
        }
    };
    html! {
        <div class="inspect">
            <div class="pills" role="group" aria-label={text::OPERATION}>
                { for Operation::ALL.into_iter().map(choice) }
            </div>
            <label class="field">
                <span>{ text::SEND_TO }</span>
                { select }
            </label>
            { for Operation::ALL.into_iter().map(form) }
        </div>
    }
}
