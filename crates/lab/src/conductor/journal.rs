//! The text that each node's process has logged, for the command `logs`. It remains when the
//! process ends.

use std::collections::{BTreeMap, VecDeque};

use crate::protocol::NodeNumber;

/// How many lines are stored for a node.
const LINES: usize = 300;

#[derive(Default)]
pub(super) struct Journal(BTreeMap<NodeNumber, VecDeque<String>>);

impl Journal {
    pub(super) fn write(&mut self, node: NodeNumber, new: Vec<String>) {
        let lines = self.0.entry(node).or_default();
        lines.extend(new);
        lines.drain(..lines.len().saturating_sub(LINES));
    }

    pub(super) fn text(&self, node: NodeNumber) -> String {
        self.0.get(&node).into_iter().flatten().map(String::as_str).collect()
    }
}
