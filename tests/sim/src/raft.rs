//! Checks Raft's safety properties (Raft paper, figure 3) with the events and messages of the
//! nodes.

use std::collections::BTreeMap;

use bytes::Bytes;
use coracle_core::api::coraclepb::peer_request::Request;
use coracle_core::api::coraclepb::peer_response::Response;
use coracle_core::api::coraclepb::{PeerRequest, PeerResponse, Vote, append_entries_response};
use coracle_core::trace::{Change, Event, Note, Role};
use coracle_lab::protocol::{Body, Nanos, NodeNumber, Packet};
use prost::Message;

use crate::damage::Damage;
use crate::renewals::Renewals;
use crate::revocations::Revocations;
use crate::violation::{Property, Violation};
use crate::votes::UnsyncedVotes;

/// How an encoded vote request begins. Other requests, which may be long, are not decoded.
const VOTE_REQUEST: u8 = 0x12;
/// How many append requests a member may refuse in one second, even with faults.
const MOST_REFUSALS: u32 = 50;

/// What is known from the events and messages of all nodes.
#[derive(Default)]
pub struct RaftChecks {
    /// The leader of each term.
    leaders: BTreeMap<u64, NodeNumber>,
    /// Applied entries by index.
    committed: BTreeMap<u64, Committed>,
    /// The newest term of which a log has an entry.
    newest_term: u64,
    nodes: BTreeMap<NodeNumber, Node>,
    /// When each lease was revoked, by a client or by the leader.
    pub revoked: BTreeMap<i64, Nanos>,
    /// The lease whose revocation a follower has last appended, and that follower.
    pub replicated_revocation: Option<(i64, NodeNumber)>,
    /// When each leader was elected that its predecessor had asked to take over.
    pub hand_overs: Vec<Nanos>,
    revocations: Revocations,
    unsynced_votes: UnsyncedVotes,
    pub renewals: Renewals,
    pub damage: Damage,
    pub violations: Vec<Violation>,
}

#[derive(Debug, PartialEq)]
struct Entry {
    term: u64,
    revision: i64,
    change: Change,
}

struct Committed {
    entry: Entry,
    /// The newest term when a node first applied the entry, which was therefore committed in this
    /// term or an earlier one.
    by: u64,
}

/// What is known about one node's log and process.
#[derive(Default)]
struct Node {
    /// The terms of the entries in its log. If several entries are appended together, only the last
    /// one is known.
    log: BTreeMap<u64, u64>,
    /// The newest term that its process knows.
    term: u64,
    /// The last term whose leader has asked it to take over.
    asked_to_lead: Option<u64>,
    /// The candidate that it voted for in each term.
    votes: BTreeMap<u64, u64>,
    /// The last entry that its process has applied.
    applied: Option<u64>,
    /// The last committed entry that it dropped, if it has not yet installed a snapshot instead. A
    /// snapshot may replace entries that conflict with it, and the committed entries before them:
    /// a majority without this member has all of them.
    dropped: Option<(u64, u64)>,
    /// The last second in which it refused entries, and how many requests it refused in that
    /// second.
    refusals: (u64, u32),
}

impl RaftChecks {
    /// The node's process was restarted. Its log has the entries that were durable, or those of
    /// another copy of the disk.
    pub fn restarted(&mut self, node: NodeNumber) {
        let node = self.nodes.entry(node).or_default();
        node.log.clear();
        node.term = 0;
        node.applied = None;
        node.dropped = None;
    }

    /// The node's disk was replaced or damaged, so the node may have forgotten its votes.
    pub fn tampered(&mut self, node: NodeNumber) {
        self.nodes.remove(&node);
    }

    /// Checks one event of `node`.
    pub fn look(&mut self, node: NodeNumber, at: Nanos, event: &Event) {
        self.damage.look(node, event);
        if let Event::Note(Note::StateReplaced { keeps_log: false, .. }) = event {
            // It may now repeat a vote in a term in which its first candidate cannot win.
            return self.tampered(node);
        }
        let broken = self.replaced(node, event);
        self.note(at, broken);
        if let Event::Role { term, .. } | Event::Voted { term, .. } | Event::Appended { term, .. } =
            event
        {
            let known = &mut self.nodes.entry(node).or_default().term;
            *known = (*known).max(*term);
        }
        self.renewals.look(self.nodes.get(&node).map_or(0, |node| node.term), at, event);
        self.unsynced_votes.look(node, event);
        let lease = self.revocations.look(node, event);
        if let Some(lease) = lease.filter(|lease| !self.revoked.contains_key(lease)) {
            self.replicated_revocation = Some((lease, node));
        }
        self.note_hand_over(node, at, event);
        let broken = match event {
            Event::Role { role: Role::Leader, term, .. } => self.led(node, *term),
            Event::Appended { last, term, .. } => self.appended(node, *last, *term),
            Event::Truncated { after } => {
                self.truncated(node, *after);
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
                self.applied(node, *index, entry)
            }
            _ => None,
        };
        self.note(at, broken);
    }

    fn note_hand_over(&mut self, node: NodeNumber, at: Nanos, event: &Event) {
        let Some(node) = self.nodes.get_mut(&node) else { return };
        match event {
            Event::Note(Note::AskedToLead) => node.asked_to_lead = Some(node.term),
            Event::Role { role: Role::Leader, term, .. } => {
                let is_asked = node.asked_to_lead.take().is_some_and(|asked| asked + 1 == *term);
                self.hand_overs.extend(is_asked.then_some(at));
            }
            _ => {}
        }
    }

    /// Checks a message that `node` sends: it must not vote twice in one term, nor refuse entries
    /// too often.
    pub fn look_at_packet(&mut self, node: NodeNumber, packet: &Packet) {
        let (data, is_answer) = match &packet.body {
            Body::PeerRequest { data, .. } => (data, false),
            Body::PeerAnswer { data, .. } => (data, true),
            _ => return,
        };
        if !is_answer && data.first() != Some(&VOTE_REQUEST) {
            return;
        }
        let broken = match if is_answer { said(data) } else { own_vote(data).map(Said::Vote) } {
            Some(Said::Vote(vote)) if self.unsynced_votes.contains(node, vote.term) => {
                let detail =
                    format!("node {node} sent its vote of term {} before a sync", vote.term);
                Some((Property::ElectionSafety, detail))
            }
            Some(Said::Vote(vote)) => self.voted(node, vote.term, vote.node_id),
            Some(Said::Refusal) => self.refused(node, packet.at),
            None => None,
        };
        self.note(packet.at, broken);
    }

    fn note(&mut self, at: Nanos, broken: Option<(Property, String)>) {
        if let Some((property, detail)) = broken {
            let detail = format!("{detail} ({:.3} s)", at as f64 / 1e9);
            self.violations.push(Violation::new(property, detail));
        }
    }

    fn led(&mut self, node: NodeNumber, term: u64) -> Option<(Property, String)> {
        let first = *self.leaders.entry(term).or_insert(node);
        let detail = || format!("nodes {first} and {node} both led in term {term}");
        (first != node).then(|| (Property::ElectionSafety, detail()))
    }

    fn voted(&mut self, node: NodeNumber, term: u64, candidate: u64) -> Option<(Property, String)> {
        let votes = &mut self.nodes.entry(node).or_default().votes;
        let first = *votes.entry(term).or_insert(candidate);
        let detail =
            || format!("node {node} voted for both {first:x} and {candidate:x} in term {term}");
        (first != candidate).then(|| (Property::ElectionSafety, detail()))
    }

    fn refused(&mut self, node: NodeNumber, at: Nanos) -> Option<(Property, String)> {
        let second = at / 1_000_000_000;
        let refusals = &mut self.nodes.entry(node).or_default().refusals;
        *refusals = if refusals.0 == second { (second, refusals.1 + 1) } else { (second, 1) };
        let detail = || format!("node {node} was sent entries again that it had just refused");
        (refusals.1 == MOST_REFUSALS).then(|| (Property::BoundedRetries, detail()))
    }

    fn appended(&mut self, node: NodeNumber, last: u64, term: u64) -> Option<(Property, String)> {
        self.newest_term = self.newest_term.max(term);
        self.nodes.entry(node).or_default().log.insert(last, term);
        // A former leader may still append entries of its own, older term.
        let committed = self.required(node, last).filter(|entry| entry.term < term)?;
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
    fn required(&self, node: NodeNumber, index: u64) -> Option<&Entry> {
        let term = self.nodes.get(&node)?.term;
        let committed = self.committed.get(&index).filter(|committed| committed.by <= term)?;
        Some(&committed.entry)
    }

    fn truncated(&mut self, node: NodeNumber, after: u64) {
        let log = &mut self.nodes.entry(node).or_default().log;
        let dropped = log.split_off(&(after + 1));
        let is_required =
            |index, term| self.required(node, index).is_some_and(|entry| entry.term == term);
        let last = dropped.into_iter().rfind(|(index, term)| is_required(*index, *term));
        self.nodes.entry(node).or_default().dropped = last;
    }

    /// Checks that a node that has dropped committed entries installs a snapshot that contains them
    /// before its Raft takes another step.
    fn replaced(&mut self, node: NodeNumber, event: &Event) -> Option<(Property, String)> {
        let dropped = &mut self.nodes.entry(node).or_default().dropped;
        let (index, term) = match event {
            // A majority without this node has the snapshot's last entry, and so all earlier ones.
            Event::Stopped { .. } => dropped.take().and(None),
            Event::SnapshotInstalled { index } => dropped.take().filter(|last| last.0 > *index),
            Event::Role { role: Role::Candidate | Role::Leader, .. }
            | Event::Voted { .. }
            | Event::Appended { .. }
            | Event::Truncated { .. }
            | Event::Purged { .. }
            | Event::Committed { .. }
            | Event::Applied { .. } => dropped.take(),
            // Other tasks go on meanwhile: they serve clients, sync files and report the leader.
            _ => None,
        }?;
        let detail = format!("node {node} dropped the committed entry {index} of term {term}");
        Some((Property::LeaderCompleteness, detail))
    }

    fn applied(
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
                none.insert(Committed { entry, by: self.newest_term });
                return None;
            }
        };
        let detail = || format!("node {node} applied {entry:?} at {index}, another {first:?}");
        (*first != entry).then(|| (Property::StateMachineSafety, detail()))
    }
}

/// The vote of a candidate for itself, which is in its request for votes.
fn own_vote(request: &[u8]) -> Option<Vote> {
    match PeerRequest::decode(Bytes::copy_from_slice(request)).ok()?.request? {
        Request::Vote(asked) => asked.vote,
        _ => None,
    }
}

/// The part of a message that is checked.
enum Said {
    Vote(Vote),
    /// The member lacks the entry before those that it received, or cannot store any.
    Refusal,
}

fn said(answer: &[u8]) -> Option<Said> {
    match PeerResponse::decode(Bytes::copy_from_slice(answer)).ok()?.response? {
        Response::Vote(answer) if answer.granted => answer.vote.map(Said::Vote),
        Response::AppendEntries(answer) => match answer.kind() {
            append_entries_response::Kind::Conflict => Some(Said::Refusal),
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

    fn broken(events: &[(NodeNumber, Event)]) -> Vec<Property> {
        let mut checks = RaftChecks::default();
        events.iter().for_each(|(node, event)| checks.look(*node, 0, event));
        checks.violations.iter().map(|violation| violation.property).collect()
    }

    #[test]
    fn each_broken_property_is_named() {
        let leads = |term| Event::Role { role: Role::Leader, term, leader: None };
        assert!(broken(&[(1, leads(2)), (2, leads(3)), (1, leads(2))]).is_empty());
        assert_eq!(broken(&[(1, leads(2)), (2, leads(2))]), [Property::ElectionSafety]);
        let wrote = |last, term| Event::Appended { first: last, last, term };
        let lost = [(1, applied(5, 2)), (2, wrote(5, 3))];
        assert_eq!(broken(&lost), [Property::LeaderCompleteness]);
        let dropped = [(1, wrote(5, 2)), (2, applied(5, 2)), (1, Event::Truncated { after: 4 })];
        let then = |event| broken(&[&dropped[..], &[(1, event)]].concat());
        assert_eq!(then(wrote(5, 2)), [Property::LeaderCompleteness]);
        assert_eq!(then(Event::SnapshotInstalled { index: 4 }), [Property::LeaderCompleteness]);
        assert!(then(Event::SnapshotInstalled { index: 5 }).is_empty());
        let follows = Event::Role { role: Role::Follower, term: 3, leader: Some(2) };
        let forwards = Event::Note(Note::Proposed { command: 1, leader: 2 });
        let meanwhile = [(1, follows), (1, forwards)];
        let following = |event| broken(&[&dropped[..], &meanwhile, &[(1, event)]].concat());
        assert!(following(Event::SnapshotInstalled { index: 5 }).is_empty());
        assert_eq!(following(wrote(5, 3))[0], Property::LeaderCompleteness);
        assert_eq!(then(leads(3)), [Property::LeaderCompleteness]);
        let differ = [(1, applied(5, 2)), (2, applied(5, 3))];
        assert_eq!(broken(&differ), [Property::StateMachineSafety]);
        assert_eq!(
            broken(&[(1, applied(5, 2)), (1, applied(7, 2))]),
            [Property::StateMachineSafety]
        );
    }

    #[test]
    fn an_entry_is_required_from_the_term_on_in_which_it_was_committed() {
        let wrote = |last, term| Event::Appended { first: last, last, term };
        let votes = |term| Event::Voted { term, candidate: 1, committed: false };
        // Node 2 leads in term 4 and commits an entry of term 2.
        let committed = [(1, wrote(5, 2)), (2, wrote(5, 2)), (2, wrote(6, 4)), (2, applied(5, 2))];
        let then = |events: &[(NodeNumber, Event)]| broken(&[&committed[..], events].concat());
        // Node 3 was elected in term 3.
        assert_eq!(then(&[(3, wrote(5, 3))]), []);
        assert_eq!(then(&[(1, Event::Truncated { after: 4 }), (1, wrote(5, 3))]), []);
        let lost = [Property::LeaderCompleteness];
        assert_eq!(then(&[(3, votes(5)), (3, wrote(5, 3))]), lost);
        assert_eq!(then(&[(1, votes(5)), (1, Event::Truncated { after: 4 }), (1, votes(5))]), lost);
    }

    #[test]
    fn a_member_is_forgotten_only_if_a_repair_replaces_its_log() {
        for keeps_log in [true, false] {
            let repair = Event::Note(Note::StateReplaced { index: 6, keeps_log });
            let mut checks = RaftChecks::default();
            [applied(5, 2), repair].iter().for_each(|event| checks.look(1, 0, event));
            assert_eq!(checks.nodes.contains_key(&1), keeps_log);
        }
    }

    #[test]
    fn a_member_votes_once_in_a_term() {
        let grant = |term, node_id| {
            let vote = Some(Vote { term, node_id, ..Vote::default() });
            let answer = VoteResponse { vote, granted: true, ..VoteResponse::default() };
            let answer = PeerResponse::new(Response::Vote(answer));
            Packet {
                at: 0,
                to: 2,
                body: Body::PeerAnswer { call: 1, data: answer.encode_to_vec() },
            }
        };
        let mut checks = RaftChecks::default();
        checks.look_at_packet(1, &grant(2, 7));
        checks.look_at_packet(1, &grant(2, 7));
        checks.look_at_packet(1, &grant(3, 8));
        assert_eq!(checks.violations, []);
        checks.look_at_packet(1, &grant(2, 8));
        assert_eq!(checks.violations[0].property, Property::ElectionSafety);
    }
}
