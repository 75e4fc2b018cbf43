//! Checks that a member grants a vote only after its log has synced it.
//!
//! After a power loss, the member could otherwise vote again in the same term. That needs a second
//! candidate within the same election, so the check for two votes would rarely notice it.

use std::collections::BTreeMap;

use coracle_core::trace::Event;
use coracle_lab::protocol::NodeNumber;

/// For each node, the term of a vote that has not been synced yet.
#[derive(Default)]
pub(crate) struct UnsyncedVotes(BTreeMap<NodeNumber, u64>);

impl UnsyncedVotes {
    pub(crate) fn observe(&mut self, node: NodeNumber, event: &Event) {
        match *event {
            Event::Voted { term, committed: false, .. } => _ = self.0.insert(node, term),
            Event::LogSynced { .. } | Event::Started { .. } => _ = self.0.remove(&node),
            _ => {}
        }
    }

    pub(crate) fn contains(&self, node: NodeNumber, term: u64) -> bool {
        self.0.get(&node) == Some(&term)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vote_is_unsynced_until_the_next_sync_of_its_node() {
        let mut votes = UnsyncedVotes::default();
        let synced = Event::LogSynced { bytes: 0, requests: 1 };
        votes.observe(1, &synced);
        votes.observe(1, &Event::Voted { term: 2, candidate: 7, committed: false });
        votes.observe(2, &synced);
        assert!(votes.contains(1, 2) && !votes.contains(1, 1));
        votes.observe(1, &synced);
        assert!(!votes.contains(1, 2));
    }
}
