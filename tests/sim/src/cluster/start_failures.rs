//! Remembers why each node's latest process failed to start, which decides what the operator does.

use std::collections::BTreeMap;

use coracle_core::trace::{Event, Note, StartFailure};
use coracle_lab::protocol::NodeNumber;

use crate::laboratory::Seen;

#[derive(Default)]
pub(super) struct StartFailures(BTreeMap<NodeNumber, StartFailure>);

impl StartFailures {
    pub(super) fn look(&mut self, node: NodeNumber, seen: &Seen<'_>) {
        match seen {
            Seen::Started { .. } => _ = self.0.remove(&node),
            Seen::Stepped(output, _) => {
                for (_, event) in &output.events {
                    if let Event::Note(Note::StartFailed { why }) = event {
                        self.0.insert(node, *why);
                    }
                }
            }
            Seen::OpenedLog(_) | Seen::Panicked(_) => {}
        }
    }

    pub(super) fn of(&self, node: NodeNumber) -> Option<StartFailure> {
        self.0.get(&node).copied()
    }
}
