//! A selection of one node, or of none.

use coracle_lab::protocol::NodeNumber;
use yew::prelude::*;

use crate::dom;
use crate::words::node_first;

pub(crate) struct Choice<'a> {
    /// The id for tests.
    pub(crate) id: &'static str,
    pub(crate) label: &'static str,
    /// The label of the choice without a node.
    pub(crate) none: &'static str,
    pub(crate) nodes: &'a [NodeNumber],
    pub(crate) node: Option<NodeNumber>,
    pub(crate) onchange: Callback<Option<NodeNumber>>,
}

pub(crate) fn node_select(choice: Choice) -> Html {
    let Choice { id, label, none, nodes, node, onchange } = choice;
    let onchange = onchange.reform(|event: Event| dom::value(&event).parse().ok());
    let option = |number: &NodeNumber| {
        let (value, selected) = (number.to_string(), node == Some(*number));
        let key = format!("{number} {selected}");
        html! { <option {key} {value} {selected}>{ node_first(*number) }</option> }
    };
    html! {
        <select data-testid={id} aria-label={label} {onchange}>
            // Once the visitor has chosen an option, the browser ignores its attribute `selected`.
            <option key={node.is_none().to_string()} value="" selected={node.is_none()}>
                { none }
            </option>
            <>{ for nodes.iter().map(option) }</>
        </select>
    }
}
