//! The texts that the picture has only when it shows a real cluster.

use coracle_lab::protocol::{Condition, LinkView, NodeView};

use super::panels;
use crate::state::live::Label;

/// The label of a node for screen readers, with the words of the picture in their order.
pub(crate) fn node_label(view: &NodeView, label: &Label) -> String {
    let term =
        if view.condition == Condition::Up { panels::term(view.term) } else { String::new() };
    format!("Node {} {term} {} {}", view.id, label.short_name(), label.status)
}

/// What the demo does to the messages of a link.
pub(crate) fn about_relay(way: LinkView) -> String {
    match way.own {
        _ if way.cut => "No message gets through.".into(),
        Some(own) => format!("Each message is delayed by {} ms.", own.delay_us / 1_000),
        None => "Messages pass without a delay.".into(),
    }
}
