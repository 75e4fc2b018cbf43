//! Tracks which entries produced each node's state, across snapshots, repairs and rollbacks.
//!
//! The tracking relies only on the nodes' events and packets, so it is independent of the lineages
//! that the nodes record themselves.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::rc::Rc;

use coracle_core::trace::{Event, Note};
use coracle_lab::protocol::{Body, NodeNumber, Packet};

use crate::laboratory::Observation;
use crate::violation::{Property, Violation};

/// The first bytes of an encoded snapshot chunk request, and of a `FetchState` response.
const SNAPSHOT_REQUEST_PREFIX: &[u8] = &[0x22];
const FETCH_STATE_RESPONSE_PREFIX: &[u8] = &[0x92, 0x01];

/// A hash of each applied entry, by its index.
type History = Rc<Vec<u64>>;

#[derive(Default)]
pub(crate) struct AppliedHistories {
    /// False in runs without wipes and rollbacks, where `RaftChecks` covers the same properties.
    pub(crate) is_enabled: bool,
    nodes: BTreeMap<NodeNumber, Node>,
}

#[derive(Default)]
struct Node {
    history: History,
    /// How many of the node's entries have been flushed to its backend.
    flushed: usize,
    /// The history stored in the last copy of the node's disk. `is_copy_pending` says whether the
    /// next step makes a copy.
    disk_copy: Option<History>,
    is_copy_pending: bool,
    /// The histories of the peers that have sent this node a snapshot or their state, latest last.
    received: Vec<(NodeNumber, History)>,
}

/// Whether one history is a prefix of the other.
fn are_consistent(one: &[u64], other: &[u64]) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

impl AppliedHistories {
    pub(crate) fn record_disk_copy(&mut self, node: NodeNumber) {
        self.nodes.entry(node).or_default().is_copy_pending = true;
    }

    /// Rolls the node's history back to that of its last disk copy. Returns false if there is no
    /// copy.
    pub(crate) fn roll_back(&mut self, node: NodeNumber) -> bool {
        let node = self.nodes.entry(node).or_default();
        let Some(copy) = node.disk_copy.clone() else { return false };
        node.history = copy;
        node.flushed = 0;
        node.is_copy_pending = false;
        true
    }

    /// Records that the operator has told the node to discard its data.
    pub(crate) fn discard_data(&mut self, node: NodeNumber) {
        self.nodes.entry(node).or_default().flushed = 0;
    }

    /// Whether the two nodes have applied different entries.
    pub(crate) fn have_diverged(&self, one: NodeNumber, other: NodeNumber) -> bool {
        let both = self.nodes.get(&one).zip(self.nodes.get(&other));
        both.is_some_and(|(one, other)| !are_consistent(&one.history, &other.history))
    }

    pub(crate) fn observe(
        &mut self,
        number: NodeNumber,
        observation: &Observation<'_>,
    ) -> Option<Violation> {
        if !self.is_enabled {
            return None;
        }
        let node = self.nodes.entry(number).or_default();
        let output = match observation {
            Observation::Started { is_new: true } => {
                *node = Node::default();
                return None;
            }
            Observation::Started { is_new: false } | Observation::Panicked(_) => {
                node.is_copy_pending = false;
                return None;
            }
            Observation::OpenedLog(_) => return None,
            Observation::Stepped(output, _) => output,
        };
        let lost = output.events.iter().filter_map(|(_, event)| node.observe(event)).last();
        if std::mem::take(&mut node.is_copy_pending) {
            node.disk_copy = Some(node.history.clone());
        }
        let history = node.history.clone();
        for packet in output.packets.iter().filter(|packet| is_state_transfer(packet)) {
            let received = &mut self.nodes.entry(packet.to).or_default().received;
            received.retain(|(sender, earlier)| *sender != number || !history.starts_with(earlier));
            received.push((number, history.clone()));
        }
        let detail = format!("node {number} has replaced its committed entries by {}", lost?);
        Some(Violation::new(Property::LastCopy, detail))
    }
}

impl Node {
    /// Records `event`. If it overwrote entries that the node knew to be committed, returns a
    /// description of what replaced them.
    fn observe(&mut self, event: &Event) -> Option<String> {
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
                let continues = self.adopt_received(*index as usize, self.history.len());
                return (!continues).then(|| format!("a snapshot at entry {index}"));
            }
            Event::Note(Note::StateReplaced { index, .. }) => {
                let continues = self.adopt_received(*index as usize, self.flushed);
                return (!continues).then(|| format!("a peer's state at entry {index}"));
            }
            _ => {}
        }
        None
    }

    fn start_at(&mut self, applied: usize) {
        // The node may have crashed after a state transfer completed, but before it emitted the
        // event.
        if applied >= self.history.len().max(1) {
            self.adopt_received(applied, self.history.len());
        }
        Rc::make_mut(&mut self.history).truncate(applied + 1);
        self.flushed = self.history.len();
    }

    /// Adopts a received history up to `index`. Returns whether it is consistent with the node's
    /// first `known` entries.
    fn adopt_received(&mut self, index: usize, known: usize) -> bool {
        let known = &self.history[..known.min(self.history.len())];
        let mut received =
            self.received.iter().rev().filter_map(|(_, history)| history.get(..=index));
        let continuing = received.clone().find(|history| are_consistent(history, known));
        let continues = continuing.is_some();
        let Some(taken) = continuing.or_else(|| received.next()) else { return true };
        self.history = Rc::new(taken.to_vec());
        self.flushed = index + 1;
        continues
    }
}

fn is_state_transfer(packet: &Packet) -> bool {
    match &packet.body {
        Body::PeerRequest { data, .. } => data.starts_with(SNAPSHOT_REQUEST_PREFIX),
        Body::PeerAnswer { data, .. } => data.starts_with(FETCH_STATE_RESPONSE_PREFIX),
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
    fn state_transfer_packets_are_recognized_by_their_first_bytes() {
        let summary = Some(Box::default());
        let chunk =
            PeerRequest { summary, ..PeerRequest::new(Request::Snapshot(Default::default())) };
        assert!(chunk.encode_to_vec().starts_with(SNAPSHOT_REQUEST_PREFIX));
        let part = PeerResponse::new(Response::FetchState(Default::default()));
        assert!(
            PeerResponse { summary: chunk.summary, ..part }
                .encode_to_vec()
                .starts_with(FETCH_STATE_RESPONSE_PREFIX)
        );
    }

    #[test]
    fn a_snapshot_or_a_repair_must_extend_the_applied_entries() {
        let node = |terms: &[u64]| {
            let mut node = Node::default();
            for (index, term) in (0..).zip(terms.iter().copied()) {
                node.observe(&Event::Applied { index, term, revision: 1, change: Change::Blank });
            }
            node
        };
        for (sent, is_lost) in [([0, 1, 1, 2], false), ([0, 1, 2, 2], true)] {
            let repair = Event::Note(Note::StateReplaced { index: 3, keeps_log: true });
            for event in [Event::SnapshotInstalled { index: 3 }, repair] {
                let received = vec![(2, node(&sent).history)];
                let mut receiver = Node { received, flushed: 3, ..node(&[0, 1, 1]) };
                assert_eq!(receiver.observe(&event).is_some(), is_lost);
            }
        }
    }
}
