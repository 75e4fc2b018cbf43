//! The conductor's data about each node.

use coracle_core::trace::Role;

use super::DiskImage;
use crate::node::TRUE_RATE;
use crate::protocol::{
    Condition, DiskFaults, Input, LogView, Nanos, NodeNumber, NodeStatus, NodeView, Stopped, Tamper,
};

/// A node: its process, if it has one, and the inputs that wait for it.
pub(super) struct NodeState {
    pub(super) number: NodeNumber,
    pub(super) condition: Condition,
    /// How many times it was started.
    pub(super) incarnation: u32,
    /// Whether it joined an existing cluster.
    pub(super) existing: bool,
    pub(super) disk: DiskFaults,
    pub(super) clock_permille: u32,
    /// How to change its disk before the next start.
    pub(super) tamper: Option<Tamper>,
    /// The content of its disk at the next start, after `wipe` or a restore.
    pub(super) image: Option<DiskImage>,
    /// Whether its disk was wiped, and no start has succeeded since.
    pub(super) is_wiped: bool,
    /// Whether its next start is with `--force-new-cluster`.
    pub(super) is_forced: bool,
    /// Its own quota, in place of that in the settings.
    pub(super) quota_bytes: Option<i64>,
    /// The same for its election timeout.
    pub(super) election_ms: Option<u32>,
    /// Whether it starts with `--self-healing`, until another fault damages its disk.
    pub(super) heals: bool,
    /// Whether its data belongs to a cluster that a restored or forced one has replaced.
    pub(super) is_superseded: bool,
    /// The node lost its disk. It can only start again as a new member.
    pub(super) disk_lost: bool,
    /// Whether the learner becomes a voter when it has caught up.
    pub(super) promote: bool,
    /// The next time at which its process must run without a new input.
    pub(super) next: Option<Nanos>,
    /// Inputs for the next step. Those of a paused node wait until it continues.
    pub(super) inputs: Vec<(Nanos, Input)>,
    /// The status after its last step.
    pub(super) status: NodeStatus,
    /// The nodes that granted it a vote, and the term.
    votes: (u64, Vec<NodeNumber>),
    /// The member for which it voted, and the term.
    voted_for: (u64, Option<u64>),
}

impl NodeState {
    pub(super) fn new(number: NodeNumber, existing: bool, disk_latency_us: u32) -> NodeState {
        NodeState {
            number,
            condition: Condition::Down,
            incarnation: 0,
            existing,
            disk: DiskFaults { latency_us: disk_latency_us, ..DiskFaults::default() },
            clock_permille: TRUE_RATE,
            tamper: None,
            image: None,
            is_wiped: false,
            is_forced: false,
            quota_bytes: None,
            election_ms: None,
            heals: false,
            is_superseded: false,
            disk_lost: false,
            promote: false,
            next: None,
            inputs: Vec::new(),
            status: NodeStatus::default(),
            votes: (0, Vec::new()),
            voted_for: (0, None),
        }
    }

    /// Whether it has a process, paused or not.
    pub(super) fn has_process(&self) -> bool {
        matches!(self.condition, Condition::Starting | Condition::Up | Condition::Paused)
    }

    /// Whether it handles packets.
    pub(super) fn runs(&self) -> bool {
        matches!(self.condition, Condition::Starting | Condition::Up)
    }

    /// The next time at which it must run.
    pub(super) fn due(&self) -> Option<Nanos> {
        if !self.runs() {
            return None;
        }
        let input = self.inputs.first().map(|(at, _)| *at);
        [self.next, input].into_iter().flatten().min()
    }

    /// Removes and returns the inputs up to `until`.
    pub(super) fn take_inputs(&mut self, until: Nanos) -> Vec<(Nanos, Input)> {
        let count = self.inputs.iter().take_while(|(at, _)| *at <= until).count();
        self.inputs.drain(..count).collect()
    }

    /// Removes the data of the process that has ended.
    pub(super) fn end(&mut self, condition: Condition) {
        self.condition = condition;
        self.next = None;
        self.inputs.clear();
        self.status.election = None;
        self.status.stall = None;
        self.status.role = Role::Follower;
        self.status.leader = None;
    }

    /// Stores the status after a step. Returns the reason if the process has ended.
    pub(super) fn take_status(&mut self, status: NodeStatus) -> Option<Stopped> {
        let stopped = status.stopped.clone();
        // Before the node has started, and after it has stopped, the status is empty.
        if status.member != 0 {
            if self.condition == Condition::Starting {
                self.condition = Condition::Up;
            }
            self.status = status;
            self.is_wiped = false;
        }
        stopped
    }

    pub(super) fn note_vote_granted(&mut self, by: NodeNumber) {
        let term = self.status.term;
        if self.votes.0 != term {
            self.votes = (term, Vec::new());
        }
        if !self.votes.1.contains(&by) {
            self.votes.1.push(by);
        }
    }

    pub(super) fn note_voted(&mut self, term: u64, member: u64) {
        self.voted_for = (term, Some(member));
        if member == self.status.member {
            self.status.term = self.status.term.max(term);
            self.note_vote_granted(self.number);
        }
    }

    /// The node for the page. `number_of` returns the node of a member id.
    pub(super) fn view(&self, number_of: impl Fn(u64) -> Option<NodeNumber>) -> NodeView {
        let status = &self.status;
        let of_this_term = |term: u64| term == status.term;
        NodeView {
            id: self.number,
            member: status.member,
            condition: self.condition.clone(),
            role: status.role,
            term: status.term,
            leader: status.leader.and_then(&number_of),
            voters: status.voters.clone(),
            last_index: status.last_index,
            commit: status.commit,
            applied: status.applied,
            revision: status.revision,
            election: status.election,
            stall: status.stall,
            last_write: status.last_write.as_deref().filter(|_| !self.disk_lost).cloned(),
            votes: match of_this_term(self.votes.0) {
                true => self.votes.1.clone(),
                false => Vec::new(),
            },
            voted_for: match of_this_term(self.voted_for.0) {
                true => self.voted_for.1.and_then(number_of),
                false => None,
            },
            disk_lost: self.disk_lost,
            disk_full: self.disk.full,
            disk_latency_us: self.disk.latency_us,
            disk_busy_until: match self.disk.hung.log || self.disk.hung.state {
                true => Nanos::MAX,
                false => status.disk_busy_until,
            },
            uncommitted_since: status.uncommitted_since,
            refusal: status.refusal,
            clock_permille: self.clock_permille,
            store_hash: status.store_hash,
            log: LogView::default(),
            tail: Vec::new(),
            followers: Vec::new(),
            is_joining: false,
        }
    }
}
