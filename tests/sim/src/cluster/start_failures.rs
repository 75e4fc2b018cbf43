//! Remembers why each node's latest process failed to start, which decides what the operator does.

use std::collections::BTreeMap;

use coracle_core::trace::{Event, Note, StartFailure};
use coracle_lab::protocol::NodeNumber;

use crate::laboratory::Observation;

#[derive(Default)]
pub(super) struct StartFailures(BTreeMap<NodeNumber, StartFailure>);

impl StartFailures {
    pub(super) fn observe(&mut self, node: NodeNumber, observation: &Observation<'_>) {
        match observation {
            Observation::Started { .. } => _ = self.0.remove(&node),
            Observation::Stepped(output, _) => {
                for (_, event) in &output.events {
                    if let Event::Note(Note::StartFailed { why }) = event {
                        self.0.insert(node, *why);
                    }
                }
            }
            Observation::OpenedLog(_) | Observation::Panicked(_) => {}
        }
    }

    pub(super) fn get(&self, node: NodeNumber) -> Option<StartFailure> {
        self.0.get(&node).copied()
    }
}
