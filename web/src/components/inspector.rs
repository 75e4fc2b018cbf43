//! The details of the selected node or command. The actions of what is selected are beside it, in
//! the popover.

use coracle_lab::protocol::NodeNumber;
use yew::prelude::*;

use super::node_panel::NodePanel;
use super::steps::CommandPanel;
use crate::hooks::{Visitor, use_slice, use_visitor};
use crate::state::{Popover, Selection};
use crate::words::{self, labels::inspector as text};

#[component]
pub(crate) fn Inspector() -> Html {
    let visitor = use_visitor();
    let (selection, nodes, popover) =
        use_slice((), |state, ()| (state.selection.clone(), state.ring(), state.popover));
    match selection {
        Some(Selection::Node(node)) if popover != Popover::Details => {
            html! { <NodePanel {node} /> }
        }
        Some(Selection::Command(command)) => html! { <CommandPanel {command} /> },
        _ => overview(&visitor, &nodes),
    }
}

/// Suggestions, and the list of nodes.
fn overview(visitor: &Visitor, nodes: &[NodeNumber]) -> Html {
    let button = |node: &NodeNumber| {
        let (visitor, node) = (visitor.clone(), *node);
        let onclick = Callback::from(move |_| visitor.select(Some(Selection::Node(node))));
        html! { <button {onclick}>{ words::node_first(node) }</button> }
    };
    html! {
        <div class="inspect" data-testid="overview">
            <h2>{ text::TITLE }</h2>
            <ul class="suggestions">
                { for text::IDEAS.iter().map(|(what, about)| html! {
                    <li><b>{ *what }</b>{ *about }</li>
                }) }
            </ul>
            <div class="actions">{ for nodes.iter().map(button) }</div>
        </div>
    }
}
