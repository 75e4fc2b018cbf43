//! Tracks each corrupted disk until its member has found all its files intact.

use std::collections::BTreeMap;

use coracle_core::trace::{Event, Note};
use coracle_lab::protocol::NodeNumber;

/// For each corrupted node, the number of scrubs that have finished since the corruption. Two are
/// needed, because the first may have started before the corruption.
#[derive(Default)]
pub struct CorruptionTracker(BTreeMap<NodeNumber, u32>);

impl CorruptionTracker {
    pub fn record(&mut self, node: NodeNumber) {
        self.0.insert(node, 0);
    }

    pub fn may_be_corrupt(&self, node: NodeNumber) -> bool {
        self.0.get(&node).is_some_and(|scrubs| *scrubs < 2)
    }

    pub fn observe(&mut self, node: NodeNumber, event: &Event) {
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
        let mut corruption = CorruptionTracker::default();
        corruption.record(1);
        for may_remain in [true, false] {
            corruption.observe(1, &Event::Note(Note::Scrubbed));
            assert_eq!(corruption.may_be_corrupt(1), may_remain);
        }
    }
}
