//! A drop-down list that selects one node, or none.

use coracle_lab::protocol::NodeNumber;
use yew::prelude::*;

use crate::dom;
use crate::strings::node_capitalized;

pub(crate) struct NodeSelect<'a> {
    /// The element's test ID.
    pub(crate) id: &'static str,
    pub(crate) label: &'static str,
    /// The label of the option that selects no node.
    pub(crate) none_label: &'static str,
    pub(crate) nodes: &'a [NodeNumber],
    pub(crate) node: Option<NodeNumber>,
    pub(crate) onchange: Callback<Option<NodeNumber>>,
}

pub(crate) fn node_select(choice: NodeSelect) -> Html {
    let NodeSelect { id, label, none_label, nodes, node, onchange } = choice;
    let onchange = onchange.reform(|event: Event| dom::input_value(&event).parse().ok());
    let option = |number: &NodeNumber| {
        let (value, selected) = (number.to_string(), node == Some(*number));
        let key = format!("{number} {selected}");
        html! { <option {key} {value} {selected}>{ node_capitalized(*number) }</option> }
    };
    html! {
        <select data-testid={id} aria-label={label} {onchange}>
            // Derive the key from the selection, so that the option is recreated: once the visitor
            // has chosen an option, the browser ignores changes to `selected`.
            <option key={node.is_none().to_string()} value="" selected={node.is_none()}>
                { none_label }
            </option>
            <>{ for nodes.iter().map(option) }</>
        </select>
    }
}
