//! Follows which entries have led to each node's state, through snapshots, repairs and rollbacks.
//!
//! This uses only the nodes' events and packets, and not the lineages that they record themselves.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::rc::Rc;

use coracle_core::trace::{Event, Note};
use coracle_lab::protocol::{Body, NodeNumber, Packet};

use crate::laboratory::Seen;
use crate::violation::{Property, Violation};

/// How an encoded request with a chunk of a snapshot begins, and an answer with a part of a state.
const SNAPSHOT: &[u8] = &[0x22];
const FETCHED_STATE: &[u8] = &[0x92, 0x01];

/// A hash of each applied entry, by its index.
type History = Rc<Vec<u64>>;

#[derive(Default)]
pub(crate) struct Histories {
    /// False in runs without wipes and rollbacks, where the checks of Raft cover all this.
    pub(crate) is_on: bool,
    nodes: BTreeMap<NodeNumber, Node>,
}

#[derive(Default)]
struct Node {
    history: History,
    /// How many of its entries are in the database on its disk.
    flushed: usize,
    /// The history of the copy of its disk, and whether the next step makes a copy.
    copy: Option<History>,
    is_copied: bool,
    /// The histories of the nodes that have sent it a state, the latest last.
    offers: Vec<(NodeNumber, History)>,
}

/// Whether one of the two continues the other.
fn agree(one: &[u64], other: &[u64]) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

impl Histories {
    pub(crate) fn copy(&mut self, node: NodeNumber) {
        self.nodes.entry(node).or_default().is_copied = true;
    }

    /// Returns false if the node has no copy.
    pub(crate) fn roll_back(&mut self, node: NodeNumber) -> bool {
        let node = self.nodes.entry(node).or_default();
        let Some(copy) = node.copy.clone() else { return false };
        node.history = copy;
        node.flushed = 0;
        node.is_copied = false;
        true
    }

    /// The operator has asked the node to give up its data.
    pub(crate) fn give_up(&mut self, node: NodeNumber) {
        self.nodes.entry(node).or_default().flushed = 0;
    }

    /// Whether the two nodes have applied different entries.
    pub(crate) fn differ(&self, one: NodeNumber, other: NodeNumber) -> bool {
        let both = self.nodes.get(&one).zip(self.nodes.get(&other));
        both.is_some_and(|(one, other)| !agree(&one.history, &other.history))
    }

    pub(crate) fn look(&mut self, number: NodeNumber, seen: &Seen<'_>) -> Option<Violation> {
        if !self.is_on {
            return None;
        }
        let node = self.nodes.entry(number).or_default();
        let output = match seen {
            Seen::Started { is_new: true } => {
                *node = Node::default();
                return None;
            }
            Seen::Started { is_new: false } | Seen::Panicked(_) => {
                node.is_copied = false;
                return None;
            }
            Seen::OpenedLog(_) => return None,
            Seen::Stepped(output, _) => output,
        };
        let lost = output.events.iter().filter_map(|(_, event)| node.look(event)).last();
        if std::mem::take(&mut node.is_copied) {
            node.copy = Some(node.history.clone());
        }
        let history = node.history.clone();
        for packet in output.packets.iter().filter(|packet| has_state(packet)) {
            let offers = &mut self.nodes.entry(packet.to).or_default().offers;
            offers.retain(|(sender, earlier)| *sender != number || !history.starts_with(earlier));
            offers.push((number, history.clone()));
        }
        let detail = format!("node {number} has replaced its committed entries by {}", lost?);
        Some(Violation::new(Property::LastCopy, detail))
    }
}

impl Node {
    /// Returns what has replaced entries that the node knew to be committed.
    fn look(&mut self, event: &Event) -> Option<String> {
        match event {
            Event::Applied { index, term, revision, change } => {
                let mut hasher = DefaultHasher::new();
                (term, revision, format!("{change:?}")).hash(&mut hasher);
                let history = Rc::make_mut(&mut self.history);
                history.resize(*index as usize, 0);
                history.push(hasher.finish());
            }
            Event::StateFlushed { applied } => self.flushed = *applied as usize + 1,
            Event::Started { applied, .. } => self.start_at(*applied as usize),
            Event::SnapshotInstalled { index } => {
                let continues = self.take_offer(*index as usize, self.history.len());
                return (!continues).then(|| format!("a snapshot at entry {index}"));
            }
            Event::Note(Note::StateReplaced { index, .. }) => {
                let continues = self.take_offer(*index as usize, self.flushed);
                return (!continues).then(|| format!("a peer's state at entry {index}"));
            }
            _ => {}
        }
        None
    }

    fn start_at(&mut self, applied: usize) {
        // A crash may have come between the end of a transfer and its event.
        if applied >= self.history.len().max(1) {
            self.take_offer(applied, self.history.len());
        }
        Rc::make_mut(&mut self.history).truncate(applied + 1);
        self.flushed = self.history.len();
    }

    /// Takes a state at `index`. Returns whether it agrees with the first `known` own entries.
    fn take_offer(&mut self, index: usize, known: usize) -> bool {
        let known = &self.history[..known.min(self.history.len())];
        let mut offers = self.offers.iter().rev().filter_map(|(_, offer)| offer.get(..=index));
        let continuing = offers.clone().find(|offer| agree(offer, known));
        let continues = continuing.is_some();
        let Some(taken) = continuing.or_else(|| offers.next()) else { return true };
        self.history = Rc::new(taken.to_vec());
        self.flushed = index + 1;
        continues
    }
}

fn has_state(packet: &Packet) -> bool {
    match &packet.body {
        Body::PeerRequest { data, .. } => data.starts_with(SNAPSHOT),
        Body::PeerAnswer { data, .. } => data.starts_with(FETCHED_STATE),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use coracle_core::api::coraclepb::peer_request::Request;
    use coracle_core::api::coraclepb::peer_response::Response;
    use coracle_core::api::coraclepb::{PeerRequest, PeerResponse};
    use coracle_core::trace::Change;
    use prost::Message;

    use super::*;

    #[test]
    fn packets_with_a_state_are_known_by_their_first_bytes() {
        let past = Some(Box::default());
        let chunk = PeerRequest { past, ..PeerRequest::new(Request::Snapshot(Default::default())) };
        assert!(chunk.encode_to_vec().starts_with(SNAPSHOT));
        let part = PeerResponse::new(Response::FetchState(Default::default()));
        assert!(
            PeerResponse { past: chunk.past, ..part }.encode_to_vec().starts_with(FETCHED_STATE)
        );
    }

    #[test]
    fn a_snapshot_or_a_repair_must_continue_the_applied_entries() {
        let node = |terms: &[u64]| {
            let mut node = Node::default();
            for (index, term) in (0..).zip(terms.iter().copied()) {
                node.look(&Event::Applied { index, term, revision: 1, change: Change::Blank });
            }
            node
        };
        for (sent, is_lost) in [([0, 1, 1, 2], false), ([0, 1, 2, 2], true)] {
            let repair = Event::Note(Note::StateReplaced { index: 3, keeps_log: true });
            for event in [Event::SnapshotInstalled { index: 3 }, repair] {
                let offers = vec![(2, node(&sent).history)];
                let mut receiver = Node { offers, flushed: 3, ..node(&[0, 1, 1]) };
                assert_eq!(receiver.look(&event).is_some(), is_lost);
            }
        }
    }
}
