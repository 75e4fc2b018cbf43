//! The log output of each node's process, kept after it exits, for the `logs` command.

use std::collections::{BTreeMap, VecDeque};

use crate::protocol::NodeNumber;

/// How many lines are stored for a node.
const LINES_MAX: usize = 300;

#[derive(Default)]
pub(crate) struct ProcessLogs(BTreeMap<NodeNumber, VecDeque<String>>);

impl ProcessLogs {
    pub(crate) fn write(&mut self, node: NodeNumber, new: Vec<String>) {
        let lines = self.0.entry(node).or_default();
        lines.extend(new);
        lines.drain(..lines.len().saturating_sub(LINES_MAX));
    }

    pub(crate) fn contents(&self, node: NodeNumber) -> String {
        self.0.get(&node).into_iter().flatten().map(String::as_str).collect()
    }
}
