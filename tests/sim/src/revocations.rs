//! Detects when a follower appends the revocation of a lease, so that a fault can begin then.

use coracle_core::trace::{Change, Event, Note};
use coracle_lab::protocol::NodeNumber;

#[derive(Default)]
pub(crate) struct Revocations {
    /// The newest revocation entry that a leader has created. Only the leader traces the entry's
    /// content.
    latest_entry: Option<RevocationEntry>,
}

struct RevocationEntry {
    lease: i64,
    leader: NodeNumber,
    index: u64,
    term: u64,
}

impl Revocations {
    /// Returns the lease if `node` is the first follower that appends its revocation.
    pub(crate) fn observe(&mut self, node: NodeNumber, event: &Event) -> Option<i64> {
        match *event {
            Event::Note(Note::Entry {
                index, term, change: Change::LeaseRevoke { id }, ..
            }) => {
                self.latest_entry = Some(RevocationEntry { lease: id, leader: node, index, term });
                None
            }
            Event::Appended { first, last, term } => {
                let is_appended = |created: &mut RevocationEntry| {
                    created.leader != node
                        && created.term == term
                        && (first..=last).contains(&created.index)
                };
                self.latest_entry.take_if(is_appended).map(|created| created.lease)
            }
            _ => None,
        }
    }
}
