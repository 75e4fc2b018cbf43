//! Follows each damaged disk until its member has found all its files intact.

use std::collections::BTreeMap;

use coracle_core::trace::{Event, Note};
use coracle_lab::protocol::NodeNumber;

/// For each such node, how many scrubs have ended. The first may have begun before the damage.
#[derive(Default)]
pub struct Damage(BTreeMap<NodeNumber, u32>);

impl Damage {
    pub fn note(&mut self, node: NodeNumber) {
        self.0.insert(node, 0);
    }

    pub fn may_remain(&self, node: NodeNumber) -> bool {
        self.0.get(&node).is_some_and(|scrubs| *scrubs < 2)
    }

    pub fn look(&mut self, node: NodeNumber, event: &Event) {
        match event {
            Event::Started { .. } => _ = self.0.remove(&node),
            Event::Note(Note::SelfHealing { text }) if text.ends_with("no corruption") => {
                self.0.entry(node).and_modify(|scrubs| *scrubs += 1);
            }
            _ => {}
        }
    }
}
