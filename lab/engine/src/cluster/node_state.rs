//! The state of one node, as seen from outside its process.

use coracle_core::trace::Role;

use crate::node::NORMAL_RATE;
use crate::protocol::{
    Condition, DiskFaults, DiskImage, DiskTampering, ExitReason, Input, LogView, Nanos, NodeNumber,
    NodeStatus, NodeView,
};

/// A node's process status, faults, startup options and queued inputs.
pub(crate) struct NodeState {
    pub(super) number: NodeNumber,
    pub(super) condition: Condition,
    /// How many times the node was started.
    pub(super) incarnation: u32,
    /// Whether the node joined an existing cluster, rather than bootstrapping one.
    pub(super) joins_existing: bool,
    pub(super) disk: DiskFaults,
    pub(super) clock_permille: u32,
    /// A fault to apply to the node's disk before its next start.
    pub(super) pending_tampering: Option<DiskTampering>,
    /// The content of the node's disk at its next start, after `wipe` or a restore.
    pub(super) image: Option<DiskImage>,
    /// Whether the node's disk was wiped, and it has applied no entry since.
    pub(super) is_wiped: bool,
    /// Whether the node is starting with `--force-new-cluster`, which it may still refuse.
    pub(super) force_new_cluster: bool,
    /// Whether the node's next start uses `--force-bootstrap`.
    pub(super) force_bootstrap: bool,
    /// Overrides the backend quota in the settings.
    pub(super) quota_bytes: Option<i64>,
    /// Overrides the election timeout in the settings.
    pub(super) election_ms: Option<u32>,
    /// Whether the node starts with `--self-healing`. Another disk fault resets this.
    pub(super) self_healing: bool,
    /// Whether the node's data belongs to a cluster that a restore or `--force-new-cluster` has
    /// replaced.
    pub(super) is_superseded: bool,
    /// The node lost its disk. It can only start again as a new member.
    pub(super) disk_lost: bool,
    /// Whether the learner becomes a voter when it has caught up.
    pub(super) auto_promote: bool,
    /// The deadline of the earliest timer in the node's process.
    pub(super) next_timer: Option<Nanos>,
    /// Inputs for the next step. A paused node's inputs are buffered until it resumes.
    pub(super) inputs: Vec<(Nanos, Input)>,
    /// The node's status after its last step.
    pub(super) status: NodeStatus,
    /// Whether the hash of the node's store was requested and has not arrived.
    pub(super) awaits_hash: bool,
    /// A term, and the nodes that voted for this node in that term.
    votes: (u64, Vec<NodeNumber>),
    /// A term, and the member that this node voted for in that term.
    voted_for: (u64, Option<u64>),
}

/// The flags with which an operator starts a node. `None` keeps the node's current value.
pub(crate) struct StartFlags {
    pub(crate) force_new_cluster: bool,
    pub(crate) force_bootstrap: bool,
    pub(crate) quota_bytes: Option<i64>,
    pub(crate) joins_existing: Option<bool>,
}

impl NodeState {
    pub(super) fn new(number: NodeNumber, joins_existing: bool, disk_latency_us: u32) -> NodeState {
        NodeState {
            number,
            condition: Condition::Down,
            incarnation: 0,
            joins_existing,
            disk: DiskFaults { latency_us: disk_latency_us, ..DiskFaults::default() },
            clock_permille: NORMAL_RATE,
            pending_tampering: None,
            image: None,
            is_wiped: false,
            force_new_cluster: false,
            force_bootstrap: false,
            quota_bytes: None,
            election_ms: None,
            self_healing: false,
            is_superseded: false,
            disk_lost: false,
            auto_promote: false,
            next_timer: None,
            inputs: Vec::new(),
            status: NodeStatus::default(),
            awaits_hash: false,
            votes: (0, Vec::new()),
            voted_for: (0, None),
        }
    }

    pub(crate) fn number(&self) -> NodeNumber {
        self.number
    }

    pub(crate) fn condition(&self) -> &Condition {
        &self.condition
    }

    pub(crate) fn incarnation(&self) -> u32 {
        self.incarnation
    }

    pub(crate) fn status(&self) -> &NodeStatus {
        &self.status
    }

    pub(crate) fn has_lost_disk(&self) -> bool {
        self.disk_lost
    }

    pub(crate) fn is_auto_promoted(&self) -> bool {
        self.auto_promote
    }

    /// Queues an input for the node's process, if it has one.
    pub(crate) fn queue_input(&mut self, at: Nanos, input: Input) {
        if self.has_process() {
            self.inputs.push((at, input));
        }
    }

    pub(crate) fn pause(&mut self) {
        self.condition = Condition::Paused;
    }

    pub(crate) fn resume(&mut self, now: Nanos) {
        self.condition = Condition::Up;
        // Packets that arrived and timers that expired during the pause are all processed now.
        for (at, _) in &mut self.inputs {
            *at = now;
        }
        self.next_timer = self.next_timer.map(|at| at.max(now));
    }

    pub(crate) fn update_disk_faults(&mut self, now: Nanos, change: impl FnOnce(&mut DiskFaults)) {
        change(&mut self.disk);
        self.queue_input(now, Input::Disk(self.disk));
    }

    pub(crate) fn set_clock_rate(&mut self, now: Nanos, permille: u32) {
        self.clock_permille = permille;
        self.queue_input(now, Input::Clock { permille });
    }

    /// Removes the faults of the disk and the clock. `latency_us` is that of a healthy disk.
    pub(crate) fn heal_hardware(&mut self, now: Nanos, latency_us: u32) {
        let healthy = DiskFaults { latency_us, ..DiskFaults::default() };
        if self.disk != healthy {
            self.update_disk_faults(now, |disk| *disk = healthy);
        }
        if self.clock_permille != NORMAL_RATE {
            self.set_clock_rate(now, NORMAL_RATE);
        }
    }

    /// Overrides the election timeout from the node's next start on.
    pub(crate) fn set_election_timeout(&mut self, millis: u32) {
        self.election_ms = Some(millis);
    }

    pub(crate) fn set_auto_promote(&mut self, is_enabled: bool) {
        self.auto_promote = is_enabled;
    }

    /// Sets the flags of the node's next start.
    pub(crate) fn set_flags(&mut self, flags: StartFlags) {
        self.force_new_cluster = flags.force_new_cluster;
        self.force_bootstrap = flags.force_bootstrap;
        self.quota_bytes = flags.quota_bytes.or(self.quota_bytes);
        self.joins_existing = flags.joins_existing.unwrap_or(self.joins_existing);
    }

    /// Whether the node has a process, paused or not.
    pub(crate) fn has_process(&self) -> bool {
        matches!(self.condition, Condition::Starting | Condition::Up | Condition::Paused)
    }

    /// Whether the node has a process that is not paused.
    pub(crate) fn is_running(&self) -> bool {
        matches!(self.condition, Condition::Starting | Condition::Up)
    }

    /// The next time at which the node must run, for a timer or a queued input.
    pub(super) fn next_deadline(&self) -> Option<Nanos> {
        if !self.is_running() {
            return None;
        }
        let input = self.inputs.first().map(|(at, _)| *at);
        [self.next_timer, input].into_iter().flatten().min()
    }

    /// Removes and returns the inputs up to `until`.
    pub(super) fn take_inputs(&mut self, until: Nanos) -> Vec<(Nanos, Input)> {
        let count = self.inputs.iter().take_while(|(at, _)| *at <= until).count();
        self.inputs.drain(..count).collect()
    }

    /// Clears the volatile state after the node's process has exited.
    pub(super) fn on_exit(&mut self, condition: Condition) {
        self.condition = condition;
        self.force_new_cluster = false;
        self.next_timer = None;
        self.inputs.clear();
        self.awaits_hash = false;
        self.status.election = None;
        self.status.stall = None;
        self.status.role = Role::Follower;
        self.status.leader = None;
    }

    /// Stores the status after a step. Returns the reason if the process has exited.
    pub(super) fn update_status(&mut self, status: NodeStatus) -> Option<ExitReason> {
        let stopped = status.stopped.clone();
        if status.store_hash.is_some() || self.condition == Condition::Starting || stopped.is_some()
        {
            self.awaits_hash = false;
        }
        // Before the node has started, and after it has stopped, the status is empty.
        if status.member != 0 {
            if self.condition == Condition::Starting {
                self.condition = Condition::Up;
            }
            self.is_wiped &= status.applied == 0;
            self.status = status;
        }
        stopped
    }

    pub(crate) fn record_vote_granted(&mut self, by: NodeNumber) {
        let term = self.status.term;
        if self.votes.0 != term {
            self.votes = (term, Vec::new());
        }
        if !self.votes.1.contains(&by) {
            self.votes.1.push(by);
        }
    }

    pub(super) fn record_vote_cast(&mut self, term: u64, member: u64) {
        self.voted_for = (term, Some(member));
        if member == self.status.member {
            self.status.term = self.status.term.max(term);
            self.record_vote_granted(self.number);
        }
    }

    /// The node's state for the web UI. `number_of` maps a member ID to its node.
    pub(crate) fn view(&self, number_of: impl Fn(u64) -> Option<NodeNumber>) -> NodeView {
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
