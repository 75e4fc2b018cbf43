//! The laboratory's bar of frequent commands: write and read, split and heal, and time.

use coracle_lab::protocol::{Action, NodeNumber};
use yew::prelude::*;

use super::icon::{Icon, icon};
use super::node_select::{Choice, node_select};
use super::time_bar::DockTimeBar;
use crate::dom;
use crate::hooks::{use_slice, use_visitor};
use crate::state::command::Line;
use crate::words::labels::{self, dock as text, faults, time};

#[component]
pub(crate) fn Dock() -> Html {
    // With all tools, time has its own bar above the picture.
    let has_time = use_slice((), |state, ()| state.is_focused());
    let part = |name: &'static str, content: Html| {
        html! { <div class="dock-part"><p class="label">{ name }</p>{ content }</div> }
    };
    html! {
        <section class="dock" aria-label={text::TITLE}>
            { part(text::CLIENT, html! { <Client /> }) }
            { part(text::NETWORK, html! { <Network /> }) }
            if has_time { { part(time::ALL, html! { <DockTimeBar /> }) } }
        </section>
    }
}

/// Runs `put` and `get` in the terminal.
#[component]
fn Client() -> Html {
    let visitor = use_visitor();
    let key = use_state(|| "x".to_owned());
    let value = use_state(|| "1".to_owned());
    let chosen = use_state(|| None::<NodeNumber>);
    let nodes = use_slice((), |state, ()| state.ring());
    let node = chosen.filter(|node| nodes.contains(node));
    let write = {
        let visitor = visitor.clone();
        let line = Line::new("put").argument(&key).argument(&value).finish();
        let value = value.clone();
        Callback::from(move |event: SubmitEvent| {
            event.prevent_default();
            visitor.exec(&line, node, &[]);
            // The next write then differs from this one in the logs.
            if let Ok(number) = value.parse::<u32>() {
                value.set((u64::from(number) + 1).to_string());
            }
        })
    };
    let line = Line::new("get").argument(&key).finish();
    let read = Callback::from(move |_| _ = visitor.exec(&line, node, &[]));
    let select = node_select(Choice {
        id: "dock-node",
        label: text::WHICH_NODE,
        none: labels::ANY_NODE,
        nodes: &nodes,
        node,
        onchange: Callback::from(move |node| chosen.set(node)),
    });
    html! {
        <form class="dock-row" onsubmit={write} autocomplete="off">
            { field("dock-key", text::KEY, &key) }
            { field("dock-value", text::VALUE, &value) }
            <button class="primary" type="submit" data-testid="write">
                { icon(Icon::Write) }{ text::WRITE }
            </button>
            <button type="button" data-testid="read" onclick={read}>
                { icon(Icon::Read) }{ text::READ }
            </button>
            { select }
        </form>
    }
}

fn field(id: &'static str, label: &'static str, text: &UseStateHandle<String>) -> Html {
    let setter = text.setter();
    let oninput = Callback::from(move |event: InputEvent| setter.set(dom::value(&event)));
    html! {
        <label class="dock-field">
            { label }
            <input data-testid={id} value={(**text).clone()} {oninput} spellcheck="false"
                autocapitalize="off" />
        </label>
    }
}

#[component]
fn Network() -> Html {
    let visitor = use_visitor();
    let nodes = use_slice((), |state, ()| state.ring());
    // With all tools, the panel of the network has the other button for this action.
    let heal_id = use_slice((), |state, ()| if state.is_focused() { "heal" } else { "dock-heal" });
    let act = |action: Action| {
        let visitor = visitor.clone();
        Callback::from(move |_| visitor.act(action.clone()))
    };
    html! {
        <div class="dock-row">
            <button data-testid="split" title={text::SPLIT_HINT} disabled={nodes.len() < 2}
                onclick={act(Action::Partition(halves(&nodes)))}>
                { icon(Icon::Cut) }{ text::SPLIT }
            </button>
            <button data-testid={heal_id} title={faults::HEAL_HINT}
                onclick={act(Action::Heal(true))}>
                { icon(Icon::Heal) }{ text::HEAL }
            </button>
        </div>
    }
}

/// The smallest majority, and the other nodes. Two nodes are separated.
fn halves(nodes: &[NodeNumber]) -> Vec<Vec<NodeNumber>> {
    let majority = (nodes.len() / 2 + 1).min(nodes.len().saturating_sub(1));
    vec![nodes[..majority].to_vec(), nodes[majority..].to_vec()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_split_leaves_a_majority_if_it_can() {
        assert_eq!(halves(&[1, 2, 3, 5, 6]), [vec![1, 2, 3], vec![5, 6]]);
        assert_eq!(halves(&[1, 2, 3, 4]), [vec![1, 2, 3], vec![4]]);
        assert_eq!(halves(&[1, 2]), [[1], [2]]);
    }
}
