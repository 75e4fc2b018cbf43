//! Checks Raft's safety properties (Raft paper, figure 3) against the nodes' events and messages.

use std::collections::BTreeMap;

use bytes::Bytes;
use coracle_core::api::coraclepb::peer_request::Request;
use coracle_core::api::coraclepb::peer_response::Response;
use coracle_core::api::coraclepb::{PeerRequest, PeerResponse, Vote, append_entries_response};
use coracle_core::trace::{Change, Event, Note, Role};
use coracle_lab::protocol::{Body, Nanos, NodeNumber, Packet};
use prost::Message;

use crate::corruption::CorruptionTracker;
use crate::renewals::Renewals;
use crate::revocations::Revocations;
use crate::violation::{Property, Violation};
use crate::votes::UnsyncedVotes;

/// The first byte of an encoded vote request. Other requests, which may be large, are not decoded.
const VOTE_REQUEST_TAG: u8 = 0x12;
/// How many AppendEntries requests a member may reject in one second, even with faults.
const MAX_REJECTIONS_PER_SECOND: u32 = 50;

/// The Raft safety checker's state, built from the events and messages of all nodes.
#[derive(Default)]
pub struct RaftChecks {
    /// The leader of each term.
    leaders: BTreeMap<u64, NodeNumber>,
    /// Applied entries by index.
    committed: BTreeMap<u64, CommittedEntry>,
    /// The newest term of any entry in any log.
    newest_term: u64,
    nodes: BTreeMap<NodeNumber, Node>,
    /// When each lease was revoked, by a client or by the leader.
    pub revoked: BTreeMap<i64, Nanos>,
    /// The lease whose revocation a follower has last appended, and that follower.
    pub replicated_revocation: Option<(i64, NodeNumber)>,
    /// The times at which a leader was elected through a leadership transfer.
    pub leader_transfers: Vec<Nanos>,
    revocations: Revocations,
    unsynced_votes: UnsyncedVotes,
    pub renewals: Renewals,
    pub corruption: CorruptionTracker,
    pub violations: Vec<Violation>,
}

#[derive(Debug, PartialEq)]
struct Entry {
    term: u64,
    revision: i64,
    change: Change,
}

struct CommittedEntry {
    entry: Entry,
    /// An upper bound on the term in which the entry was committed: the highest term that existed
    /// when a node first applied it.
    max_commit_term: u64,
}

/// What is known about one node's log and process.
#[derive(Default)]
struct Node {
    /// The terms of the entries in the node's log, by index. If several entries are appended
    /// together, only the last one is known.
    log: BTreeMap<u64, u64>,
    /// The highest term that the node's current process has seen.
    term: u64,
    /// The last term whose leader started a leadership transfer to this node.
    transfer_term: Option<u64>,
    /// The candidate that the node voted for in each term.
    votes: BTreeMap<u64, u64>,
    /// The index of the last entry that the node's current process has applied.
    applied: Option<u64>,
    /// The index and term of the last committed entry that the node truncated, until it installs a
    /// snapshot that covers the entry. A snapshot may replace entries that conflict with it, and
    /// the committed entries before them, because a majority without this member has all of them.
    truncated_committed: Option<(u64, u64)>,
    /// The last second in which the node rejected AppendEntries requests, and how many it rejected
    /// in that second.
    rejections: (u64, u32),
}

impl RaftChecks {
    /// Records a restart of the node's process. Its log now has only the entries that were durable,
    /// or those of another copy of the disk.
    pub fn on_restart(&mut self, node: NodeNumber) {
        let node = self.nodes.entry(node).or_default();
        node.log.clear();
        node.term = 0;
        node.applied = None;
        node.truncated_committed = None;
    }

    /// Forgets the node's state: its disk was replaced or corrupted, so it may have lost its votes.
    pub fn forget_node(&mut self, node: NodeNumber) {
        self.nodes.remove(&node);
    }

    /// Checks one event of `node`.
    pub fn observe(&mut self, node: NodeNumber, at: Nanos, event: &Event) {
        self.corruption.observe(node, event);
        if let Event::Note(Note::StateReplaced { keeps_log: false, .. }) = event {
            // A repair has replaced the log, so the node may vote again in a term in which its
            // first candidate can no longer win.
            return self.forget_node(node);
        }
        let violated = self.check_dropped_entries(node, event);
        self.report(at, violated);
        if let Event::Role { term, .. } | Event::Voted { term, .. } | Event::Appended { term, .. } =
            event
        {
            let known = &mut self.nodes.entry(node).or_default().term;
            *known = (*known).max(*term);
        }
        self.renewals.observe(self.nodes.get(&node).map_or(0, |node| node.term), at, event);
        self.unsynced_votes.observe(node, event);
        let lease = self.revocations.observe(node, event);
        if let Some(lease) = lease.filter(|lease| !self.revoked.contains_key(lease)) {
            self.replicated_revocation = Some((lease, node));
        }
        self.record_leader_transfer(node, at, event);
        let violated = match event {
            Event::Role { role: Role::Leader, term, .. } => self.check_leader(node, *term),
            Event::Appended { last, term, .. } => self.check_append(node, *last, *term),
            Event::Truncated { after } => {
                self.record_truncation(node, *after);
                None
            }
            Event::SnapshotInstalled { index } => {
                self.nodes.entry(node).or_default().applied = Some(*index);
                None
            }
            Event::Applied { index, term, revision, change } => {
                if let Change::LeaseRevoke { id } = change {
                    self.revoked.entry(*id).or_insert(at);
                }
                let entry = Entry { term: *term, revision: *revision, change: change.clone() };
                self.check_apply(node, *index, entry)
            }
            _ => None,
        };
        self.report(at, violated);
    }

    fn record_leader_transfer(&mut self, node: NodeNumber, at: Nanos, event: &Event) {
        let Some(node) = self.nodes.get_mut(&node) else { return };
        match event {
            Event::Note(Note::AskedToLead) => node.transfer_term = Some(node.term),
            Event::Role { role: Role::Leader, term, .. } => {
                let is_asked = node.transfer_term.take().is_some_and(|asked| asked + 1 == *term);
                self.leader_transfers.extend(is_asked.then_some(at));
            }
            _ => {}
        }
    }

    /// Checks a message that `node` sends: it must not vote twice in one term, nor reject entries
    /// too often.
    pub fn observe_packet(&mut self, node: NodeNumber, packet: &Packet) {
        let (data, is_response) = match &packet.body {
            Body::PeerRequest { data, .. } => (data, false),
            Body::PeerAnswer { data, .. } => (data, true),
            _ => return,
        };
        if !is_response && data.first() != Some(&VOTE_REQUEST_TAG) {
            return;
        }
        let violated = match if is_response {
            decode_response(data)
        } else {
            candidate_vote(data).map(CheckedMessage::Vote)
        } {
            Some(CheckedMessage::Vote(vote)) if self.unsynced_votes.contains(node, vote.term) => {
                let detail =
                    format!("node {node} sent its vote of term {} before a sync", vote.term);
                Some((Property::ElectionSafety, detail))
            }
            Some(CheckedMessage::Vote(vote)) => self.check_vote(node, vote.term, vote.node_id),
            Some(CheckedMessage::Rejection) => self.check_rejection(node, packet.at),
            None => None,
        };
        self.report(packet.at, violated);
    }

    fn report(&mut self, at: Nanos, violated: Option<(Property, String)>) {
        if let Some((property, detail)) = violated {
            let detail = format!("{detail} ({:.3} s)", at as f64 / 1e9);
            self.violations.push(Violation::new(property, detail));
        }
    }

    fn check_leader(&mut self, node: NodeNumber, term: u64) -> Option<(Property, String)> {
        let first = *self.leaders.entry(term).or_insert(node);
        let detail = || format!("nodes {first} and {node} both led in term {term}");
        (first != node).then(|| (Property::ElectionSafety, detail()))
    }

    fn check_vote(
        &mut self,
        node: NodeNumber,
        term: u64,
        candidate: u64,
    ) -> Option<(Property, String)> {
        let votes = &mut self.nodes.entry(node).or_default().votes;
        let first = *votes.entry(term).or_insert(candidate);
        let detail =
            || format!("node {node} voted for both {first:x} and {candidate:x} in term {term}");
        (first != candidate).then(|| (Property::ElectionSafety, detail()))
    }

    fn check_rejection(&mut self, node: NodeNumber, at: Nanos) -> Option<(Property, String)> {
        let second = at / 1_000_000_000;
        let rejections = &mut self.nodes.entry(node).or_default().rejections;
        *rejections = if rejections.0 == second { (second, rejections.1 + 1) } else { (second, 1) };
        let detail = || format!("node {node} was sent entries again that it had just refused");
        (rejections.1 == MAX_REJECTIONS_PER_SECOND).then(|| (Property::BoundedRetries, detail()))
    }

    fn check_append(
        &mut self,
        node: NodeNumber,
        last: u64,
        term: u64,
    ) -> Option<(Property, String)> {
        self.newest_term = self.newest_term.max(term);
        self.nodes.entry(node).or_default().log.insert(last, term);
        // A former leader may still append entries of its own, older term.
        let committed = self.required_entry(node, last).filter(|entry| entry.term < term)?;
        let detail = format!(
            "node {node} wrote entry {last} of term {term}, where one of term {} is committed",
            committed.term
        );
        Some((Property::LeaderCompleteness, detail))
    }

    /// The committed entry at `index`, unless `node` may still replace it: this is allowed in terms
    /// before the one in which the entry was committed. For example, a leader that was paused right
    /// after its election can lack an entry of an earlier term that a later leader has committed
    /// meanwhile.
    fn required_entry(&self, node: NodeNumber, index: u64) -> Option<&Entry> {
        let term = self.nodes.get(&node)?.term;
        let committed =
            self.committed.get(&index).filter(|committed| committed.max_commit_term <= term)?;
        Some(&committed.entry)
    }

    fn record_truncation(&mut self, node: NodeNumber, after: u64) {
        let log = &mut self.nodes.entry(node).or_default().log;
        let dropped = log.split_off(&(after + 1));
        let is_required =
            |index, term| self.required_entry(node, index).is_some_and(|entry| entry.term == term);
        let last = dropped.into_iter().rfind(|(index, term)| is_required(*index, *term));
        self.nodes.entry(node).or_default().truncated_committed = last;
    }

    /// Checks that a node that has dropped committed entries installs a snapshot that contains them
    /// before its Raft takes another step.
    fn check_dropped_entries(
        &mut self,
        node: NodeNumber,
        event: &Event,
    ) -> Option<(Property, String)> {
        let dropped = &mut self.nodes.entry(node).or_default().truncated_committed;
        let (index, term) = match event {
            // A stop loses nothing: a majority without this node has the snapshot's last entry, and
            // therefore all earlier ones.
            Event::Stopped { .. } => dropped.take().and(None),
            Event::SnapshotInstalled { index } => dropped.take().filter(|last| last.0 > *index),
            Event::Role { role: Role::Candidate | Role::Leader, .. }
            | Event::Voted { .. }
            | Event::Appended { .. }
            | Event::Truncated { .. }
            | Event::Purged { .. }
            | Event::Committed { .. }
            | Event::Applied { .. } => dropped.take(),
            // Ignore events of other tasks, which keep serving clients, syncing files and reporting
            // the leader in the meantime.
            _ => None,
        }?;
        let detail = format!("node {node} dropped the committed entry {index} of term {term}");
        Some((Property::LeaderCompleteness, detail))
    }

    fn check_apply(
        &mut self,
        node: NodeNumber,
        index: u64,
        entry: Entry,
    ) -> Option<(Property, String)> {
        let state = self.nodes.entry(node).or_default();
        let former = state.applied.replace(index);
        if let Some(former) = former.filter(|former| index != former + 1) {
            let detail = format!("node {node} applied entry {index} after {former}");
            return Some((Property::StateMachineSafety, detail));
        }
        if let Some(term) = state.log.get(&index).filter(|term| **term != entry.term) {
            let detail = format!(
                "node {node} wrote entry {index} of term {term} and applied one of term {}",
                entry.term
            );
            return Some((Property::LogMatching, detail));
        }
        let first = match self.committed.entry(index) {
            std::collections::btree_map::Entry::Occupied(first) => &first.into_mut().entry,
            std::collections::btree_map::Entry::Vacant(none) => {
                none.insert(CommittedEntry { entry, max_commit_term: self.newest_term });
                return None;
            }
        };
        let detail = || format!("node {node} applied {entry:?} at {index}, another {first:?}");
        (*first != entry).then(|| (Property::StateMachineSafety, detail()))
    }
}

/// Decodes a vote request, and returns the candidate's vote for itself.
fn candidate_vote(request: &[u8]) -> Option<Vote> {
    match PeerRequest::decode(Bytes::copy_from_slice(request)).ok()?.request? {
        Request::Vote(asked) => asked.vote,
        _ => None,
    }
}

/// The part of a message that is checked.
enum CheckedMessage {
    Vote(Vote),
    /// The member lacks the entry preceding those that it received, or cannot store entries.
    Rejection,
}

fn decode_response(response: &[u8]) -> Option<CheckedMessage> {
    match PeerResponse::decode(Bytes::copy_from_slice(response)).ok()?.response? {
        Response::Vote(response) if response.granted => response.vote.map(CheckedMessage::Vote),
        Response::AppendEntries(response) => match response.kind() {
            append_entries_response::Kind::Conflict => Some(CheckedMessage::Rejection),
            _ => None,
        },
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use coracle_core::api::coraclepb::VoteResponse;

    use super::*;

    fn applied(index: u64, term: u64) -> Event {
        Event::Applied { index, term, revision: 1, change: Change::Blank }
    }

    fn violated_properties(events: &[(NodeNumber, Event)]) -> Vec<Property> {
        let mut checks = RaftChecks::default();
        events.iter().for_each(|(node, event)| checks.observe(*node, 0, event));
        checks.violations.iter().map(|violation| violation.property).collect()
    }

    #[test]
    fn each_violated_property_is_reported() {
        let leads = |term| Event::Role { role: Role::Leader, term, leader: None };
        assert!(violated_properties(&[(1, leads(2)), (2, leads(3)), (1, leads(2))]).is_empty());
        assert_eq!(
            violated_properties(&[(1, leads(2)), (2, leads(2))]),
            [Property::ElectionSafety]
        );
        let wrote = |last, term| Event::Appended { first: last, last, term };
        let lost = [(1, applied(5, 2)), (2, wrote(5, 3))];
        assert_eq!(violated_properties(&lost), [Property::LeaderCompleteness]);
        let dropped = [(1, wrote(5, 2)), (2, applied(5, 2)), (1, Event::Truncated { after: 4 })];
        let then = |event| violated_properties(&[&dropped[..], &[(1, event)]].concat());
        assert_eq!(then(wrote(5, 2)), [Property::LeaderCompleteness]);
        assert_eq!(then(Event::SnapshotInstalled { index: 4 }), [Property::LeaderCompleteness]);
        assert!(then(Event::SnapshotInstalled { index: 5 }).is_empty());
        let follows = Event::Role { role: Role::Follower, term: 3, leader: Some(2) };
        let forwards = Event::Note(Note::Proposed { command: 1, leader: 2 });
        let meanwhile = [(1, follows), (1, forwards)];
        let following =
            |event| violated_properties(&[&dropped[..], &meanwhile, &[(1, event)]].concat());
        assert!(following(Event::SnapshotInstalled { index: 5 }).is_empty());
        assert_eq!(following(wrote(5, 3))[0], Property::LeaderCompleteness);
        assert_eq!(then(leads(3)), [Property::LeaderCompleteness]);
        let differ = [(1, applied(5, 2)), (2, applied(5, 3))];
        assert_eq!(violated_properties(&differ), [Property::StateMachineSafety]);
        assert_eq!(
            violated_properties(&[(1, applied(5, 2)), (1, applied(7, 2))]),
            [Property::StateMachineSafety]
        );
    }

    #[test]
    fn committed_entry_cannot_be_replaced_from_its_commit_term_on() {
        let wrote = |last, term| Event::Appended { first: last, last, term };
        let votes = |term| Event::Voted { term, candidate: 1, committed: false };
        // Node 2 leads in term 4 and commits an entry of term 2.
        let committed = [(1, wrote(5, 2)), (2, wrote(5, 2)), (2, wrote(6, 4)), (2, applied(5, 2))];
        let then = |events: &[(NodeNumber, Event)]| {
            violated_properties(&[&committed[..], events].concat())
        };
        // Node 3 was elected in term 3.
        assert_eq!(then(&[(3, wrote(5, 3))]), []);
        assert_eq!(then(&[(1, Event::Truncated { after: 4 }), (1, wrote(5, 3))]), []);
        let lost = [Property::LeaderCompleteness];
        assert_eq!(then(&[(3, votes(5)), (3, wrote(5, 3))]), lost);
        assert_eq!(then(&[(1, votes(5)), (1, Event::Truncated { after: 4 }), (1, votes(5))]), lost);
    }

    #[test]
    fn node_state_is_reset_only_if_a_repair_replaces_the_log() {
        for keeps_log in [true, false] {
            let repair = Event::Note(Note::StateReplaced { index: 6, keeps_log });
            let mut checks = RaftChecks::default();
            [applied(5, 2), repair].iter().for_each(|event| checks.observe(1, 0, event));
            assert_eq!(checks.nodes.contains_key(&1), keeps_log);
        }
    }

    #[test]
    fn a_member_votes_once_in_a_term() {
        let grant = |term, node_id| {
            let vote = Some(Vote { term, node_id, ..Vote::default() });
            let response = VoteResponse { vote, granted: true, ..VoteResponse::default() };
            let response = PeerResponse::new(Response::Vote(response));
            Packet {
                at: 0,
                to: 2,
                body: Body::PeerAnswer { call: 1, data: response.encode_to_vec() },
            }
        };
        let mut checks = RaftChecks::default();
        checks.observe_packet(1, &grant(2, 7));
        checks.observe_packet(1, &grant(2, 7));
        checks.observe_packet(1, &grant(3, 8));
        assert_eq!(checks.violations, []);
        checks.observe_packet(1, &grant(2, 8));
        assert_eq!(checks.violations[0].property, Property::ElectionSafety);
    }
}
