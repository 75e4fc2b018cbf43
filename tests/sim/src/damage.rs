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
            Event::Note(Note::Scrubbed) => {
                self.0.entry(node).and_modify(|scrubs| *scrubs += 1);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corruption_may_remain_until_the_second_scrub() {
        let mut damage = Damage::default();
        damage.note(1);
        for may_remain in [true, false] {
            damage.look(1, &Event::Note(Note::Scrubbed));
            assert_eq!(damage.may_remain(1), may_remain);
        }
    }
}
