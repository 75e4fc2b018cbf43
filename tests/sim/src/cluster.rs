//! The simulated cluster, with fault injection and a simulated operator that repairs members.
//!
//! The simulated operator follows the documentation: it restarts a member that is down. If a member
//! fails to start because its disk is corrupt, the operator removes it and adds a new one.

mod actions;
mod losses;
mod majority;
mod membership_changes;
mod start_failures;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use coracle_core::platform::SplitMix64;
use coracle_core::trace::{Role, StartFailure};
use coracle_lab::protocol::{
    Action, Condition, Fault as DiskFault, HungFiles, Lab, MILLISECOND, Nanos, NetworkChange,
    NodeNumber, NodeView, Settings,
};

use self::membership_changes::Trigger;
use self::start_failures::StartFailures;
use crate::durability::Durability;
use crate::fault::{Fault, FaultKind, Victim};
use crate::histories::AppliedHistories;
use crate::laboratory::{Laboratory, Observation, leader_of};
use crate::log_tail;
use crate::membership::Membership;
use crate::raft::RaftChecks;
use crate::violation::{Property, Violation};

/// How long the operator waits between two attempts to start or promote a member.
const RETRY_INTERVAL: Nanos = 500 * MILLISECOND;
/// How long after a disk fault has ended the member may still exit because of it.
const DISK_FAULT_GRACE: Nanos = 1_000 * MILLISECOND;
/// After this many failed starts, the operator replaces a member with a corrupt disk.
const MAX_FAILED_STARTS: u32 = 2;

pub struct Cluster {
    pub lab: Laboratory,
    pub checks: Rc<RefCell<RaftChecks>>,
    pub violations: Vec<Violation>,
    settings: Settings,
    members: BTreeMap<NodeNumber, Member>,
    /// The active faults, each with the node that it affects.
    active_faults: Vec<(Fault, NodeNumber)>,
    membership: Rc<RefCell<Membership>>,
    /// A pending fault that is injected at a given step of a membership change.
    trigger: Option<Trigger>,
    /// A pending fault that is injected when a lease revocation is replicated.
    revocation_fault: Option<Fault>,
    /// The nodes whose faults were cleared for the liveness check. While this is set, all other
    /// faults persist.
    healed: Option<BTreeSet<NodeNumber>>,
    self_healing: bool,
    start_failures: Rc<RefCell<StartFailures>>,
    pub(crate) histories: Rc<RefCell<AppliedHistories>>,
    /// Whether members may have lost data in a way that they cannot detect.
    pub has_silent_loss: bool,
}

/// What the simulator knows about a member.
#[derive(Clone, Debug, Default)]
struct Member {
    /// How many active faults keep the member from running.
    blocking_faults: u32,
    /// If set, the member may be missing entries that it had acknowledged, until it has applied
    /// this index.
    data_loss_index: Option<u64>,
    /// The ID of the member that may have lost entries. Its replacement has a different ID.
    corrupt_id: u64,
    /// Whether the member can detect its data loss only if all of its peers respond.
    needs_all_peers: bool,
    /// The voters at the time when the member's disk was last copied.
    voters_at_copy: Vec<u64>,
    /// Whether the member is allowed to exit because of a disk fault.
    may_stop: bool,
    /// When the last fault that kept the member from running ended.
    unblocked_at: Nanos,
    has_run: bool,
    /// Whether the member's removal was requested.
    is_leaving: bool,
    failed_starts: u32,
    /// The earliest time at which the operator retries starting or promoting the member.
    next_attempt: Nanos,
}

/// The index of the newest entry in any log. A node reports `last_index` only periodically.
fn max_last_index(state: &Lab) -> Option<u64> {
    state
        .nodes
        .iter()
        .map(|view| view.last_index.max(view.log.next_index().saturating_sub(1)))
        .max()
}

impl Cluster {
    pub fn new(settings: Settings) -> Cluster {
        let checks = Rc::new(RefCell::new(RaftChecks::default()));
        let shared_checks = checks.clone();
        let membership = Rc::new(RefCell::new(Membership::default()));
        let lists = membership.clone();
        let mut durability = Durability::default();
        let histories = Rc::new(RefCell::new(AppliedHistories::default()));
        let shared_histories = histories.clone();
        let start_failures = Rc::new(RefCell::new(StartFailures::default()));
        let failures = start_failures.clone();
        let observe = move |node, observation: Observation<'_>| {
            failures.borrow_mut().observe(node, &observation);
            let lost = shared_histories.borrow_mut().observe(node, &observation);
            let mut checks = shared_checks.borrow_mut();
            checks.violations.extend(lost);
            match observation {
                Observation::Started { is_new: true } => {
                    checks.forget_node(node);
                    durability.replace_disk(node);
                }
                Observation::Started { is_new: false } => checks.on_restart(node),
                Observation::Stepped(output, process) => {
                    output.events.iter().for_each(|(at, event)| checks.observe(node, *at, event));
                    output.packets.iter().for_each(|packet| checks.observe_packet(node, packet));
                    let mut lists = lists.borrow_mut();
                    let former = lists.observe(node, output, process);
                    checks
                        .violations
                        .extend(former.as_ref().and_then(|_| lists.check_majorities()));
                    let voters = [lists.newest(), former.as_deref().unwrap_or(lists.newest())];
                    for (at, event) in &output.events {
                        checks.violations.extend(durability.observe(node, *at, event, &voters));
                    }
                }
                Observation::OpenedLog(disk) => {
                    checks.violations.extend(log_tail::check(node, disk))
                }
                Observation::Panicked(message) => {
                    let detail = format!("node {node}: {message}");
                    checks.violations.push(Violation::new(Property::NoPanic, detail));
                }
            }
        };
        let lab = Laboratory::with_observer(settings.clone(), Box::new(observe));
        let members = (1..=settings.nodes).map(|node| (node, Member::default())).collect();
        let (violations, active_faults) = (Vec::new(), Vec::new());
        Cluster {
            lab,
            checks,
            violations,
            settings,
            members,
            active_faults,
            membership,
            trigger: None,
            revocation_fault: None,
            healed: None,
            self_healing: false,
            start_failures,
            histories,
            has_silent_loss: false,
        }
    }

    /// Restarts all nodes with `--self-healing`. The operator then does not replace corrupt
    /// members.
    pub fn enable_self_healing(&mut self) {
        self.self_healing = true;
        self.act([Action::SelfHealing(true)]);
        self.act((1..=self.settings.nodes).flat_map(|it| [Action::Crash(it), Action::Restart(it)]));
    }

    /// The current state of all nodes.
    pub fn state(&self) -> Lab {
        self.lab.conductor.lab()
    }

    /// Whether there is a leader, and all members are running voters with the same applied index. A
    /// removed member may still run, even as leader, until it learns of its removal.
    pub fn is_healthy(&self) -> bool {
        let state = self.state();
        let applied = state.nodes.first().map(|node| node.applied);
        let is_healthy = |node: &NodeView| {
            node.condition == Condition::Up
                && node.role != Role::Learner
                && node.voters.contains(&node.member)
                && Some(node.applied) == applied
                && !self.checks.borrow().corruption.may_be_corrupt(node.id)
                && !self.lab.conductor.simulation().membership.is_changing(node.id)
        };
        leader_of(&state).is_some() && state.nodes.iter().all(is_healthy)
    }

    /// Whether the node was removed from the cluster on request.
    pub fn is_leaving(&self, node: NodeNumber) -> bool {
        self.members.get(&node).is_none_or(|member| member.is_leaving)
    }

    /// Performs the actions, and ignores those that fail because a node no longer exists.
    fn act(&mut self, actions: impl IntoIterator<Item = Action>) {
        for action in actions {
            let _ = self.lab.try_act(action);
        }
    }

    fn member(&mut self, node: NodeNumber) -> &mut Member {
        self.members.entry(node).or_default()
    }

    fn resolve_victim(&self, victim: Victim, state: &Lab) -> Option<NodeNumber> {
        let leads = |node: &&NodeView| node.role == Role::Leader && node.condition == Condition::Up;
        let leader = state.nodes.iter().filter(leads).max_by_key(|node| node.term);
        let chosen = match victim {
            Victim::Leader | Victim::RevokingLeader | Victim::ChangingLeader => {
                leader.or(state.nodes.first())
            }
            Victim::Node(index) => state.nodes.get(usize::from(index) % state.nodes.len().max(1)),
            Victim::Follower(index) => {
                let follows = |node: &&NodeView| leader.is_none_or(|leader| leader.id != node.id);
                state.nodes.iter().filter(follows).cycle().nth(index.into())
            }
        };
        chosen.map(|node| node.id)
    }

    /// Whether the cluster can tolerate the loss of one member's data: all members are running
    /// voters that have lost no entries.
    fn tolerates_data_loss(&self, state: &Lab) -> bool {
        state.nodes.len() >= 3 && self.all_members_intact(state)
    }

    /// Whether there is a leader, and all members have started and are running voters that have
    /// lost no entries.
    fn all_members_intact(&self, state: &Lab) -> bool {
        let is_intact = |view: &NodeView| {
            view.condition == Condition::Up
                && view.role != Role::Learner
                && !self.lab.conductor.simulation().membership.is_changing(view.id)
                && self.members.get(&view.id).is_some_and(|member| member.data_loss_index.is_none())
        };
        let have_started = self.membership.borrow().newest().iter().all(|voter| voter.has_started);
        have_started && leader_of(state).is_some() && state.nodes.iter().all(is_intact)
    }

    fn can_start_fault(&self, kind: FaultKind, state: &Lab) -> bool {
        let has_room = state.nodes.len() < usize::from(self.settings.nodes) + 2;
        match kind {
            FaultKind::AddNode => has_room,
            // Adding a voter increases the quorum size, which could be unreachable while any member
            // has lost its data.
            FaultKind::AddVoter => has_room && self.all_members_intact(state),
            FaultKind::RemoveNode => state.nodes.len() > 3 && self.tolerates_data_loss(state),
            kind => !kind.destroys_data() || self.tolerates_data_loss(state),
        }
    }

    /// Starts `fault`, unless the cluster is not guaranteed to survive it in its present state.
    pub fn start_fault(&mut self, fault: Fault) {
        if fault.victim == Victim::RevokingLeader {
            self.revocation_fault = Some(Fault { victim: Victim::Leader, ..fault });
            return;
        }
        if fault.victim == Victim::ChangingLeader {
            // Skip one step, the creation of the membership change's first entry, so that the fault
            // starts when that entry is applied.
            return self.arm_trigger(Fault { victim: Victim::Leader, ..fault }, 1);
        }
        let state = self.state();
        let Some(node) = self.resolve_victim(fault.victim, &state) else { return };
        if fault.kind.is_data_loss() {
            return self.start_data_loss(fault, node, &state);
        }
        if !self.can_start_fault(fault.kind, &state) {
            return;
        }
        if matches!(fault.kind, FaultKind::FailedChange | FaultKind::CancelledChange) {
            return self.start_membership_change(fault, &state);
        }
        let others: Vec<NodeNumber> =
            state.nodes.iter().map(|view| view.id).filter(|id| *id != node).collect();
        if fault.kind == FaultKind::Blackout {
            for member in [node].into_iter().chain(others.iter().copied()) {
                let mut random = SplitMix64(u64::from(fault.amount) << 8 | u64::from(member));
                let amount = FaultKind::PowerLoss.draw_amount(&mut random);
                self.inject(
                    Fault { kind: FaultKind::PowerLoss, amount, ..fault },
                    member,
                    &[],
                    &state,
                );
            }
        } else {
            self.inject(fault, node, &others, &state);
        }
        // Another member is paused at the same time, so that it may be missing the newest entries
        // when the older copy is restored. A third member has them.
        if fault.kind == FaultKind::PutBack && fault.amount & 1 == 1 {
            let other = others[fault.amount as usize / 2 % others.len()];
            let pause = Fault { kind: FaultKind::Pause, end: fault.midpoint_ms(), ..fault };
            self.inject(pause, other, &[], &state);
        }
    }

    /// Starts the pending revocation fault, if a follower has appended a lease revocation since the
    /// last call. Returns the lease and that follower.
    pub fn check_revocation(&mut self) -> Option<(i64, NodeNumber)> {
        let revocation = self.checks.borrow_mut().replicated_revocation.take()?;
        let now = self.lab.conductor.now() / MILLISECOND;
        let fault = self.revocation_fault.take().filter(|fault| now < fault.end)?;
        self.start_fault(fault);
        Some(revocation)
    }

    fn inject(&mut self, fault: Fault, node: NodeNumber, others: &[NodeNumber], state: &Lab) {
        self.record_fault(fault.kind, node, state);
        let actions = self.fault_actions(fault, node, others);
        self.act(actions);
        self.active_faults.push((fault, node));
        self.update_silent_loss();
    }

    /// Records how a fault of this kind affects the member.
    fn record_fault(&mut self, kind: FaultKind, node: NodeNumber, state: &Lab) {
        let newest = max_last_index(state);
        let member = self.member(node);
        if kind.destroys_data()
            && let Some(view) = state.nodes.iter().find(|view| view.id == node)
        {
            member.corrupt_id = view.member;
        }
        match kind {
            FaultKind::Crash | FaultKind::Exit | FaultKind::OtherTimeout => {
                member.blocking_faults += 1
            }
            FaultKind::PowerLoss | FaultKind::DiskError | FaultKind::FullDisk => {
                member.blocking_faults += 1;
                member.may_stop = true;
            }
            FaultKind::LoseDisk => member.data_loss_index = newest,
            FaultKind::FlipBit | FaultKind::TearLog => {
                member.data_loss_index = newest;
                self.checks.borrow_mut().forget_node(node);
            }
            FaultKind::Damage | FaultKind::DamageLog => {
                member.data_loss_index = newest;
                self.checks.borrow_mut().corruption.record(node);
            }
            FaultKind::RemoveNode => member.is_leaving = true,
            _ => {}
        }
    }

    /// Ends the faults that are due to end. Halfway through a [`FaultKind::PutBack`], replaces the
    /// disk with the older copy; the member that was paused with it resumes at the same time.
    pub fn advance_faults(&mut self) {
        if self.healed.is_some() {
            return;
        }
        let now = self.lab.conductor.now() / MILLISECOND;
        let ended: Vec<(Fault, NodeNumber)> =
            self.active_faults.extract_if(.., |(fault, _)| now >= fault.end).collect();
        for (fault, node) in ended {
            self.end_fault(fault, node);
        }
        self.starve(now);
        let is_due = |fault: &Fault| fault.kind == FaultKind::PutBack && now >= fault.midpoint_ms();
        let due: Vec<(Fault, NodeNumber)> =
            self.active_faults.extract_if(.., |(fault, _)| is_due(fault)).collect();
        for (_, node) in due {
            let state = self.state();
            if self.tolerates_data_loss(&state) && state.nodes.iter().any(|view| view.id == node) {
                self.member(node).data_loss_index = max_last_index(&state);
                self.checks.borrow_mut().forget_node(node);
                self.act([Action::Fault(node, DiskFault::PutBack)]);
            }
        }
    }

    fn end_fault(&mut self, fault: Fault, node: NodeNumber) {
        match fault.kind {
            FaultKind::Crash | FaultKind::Exit | FaultKind::OtherTimeout => self.unblock(node),
            FaultKind::RollBack | FaultKind::Wipe => self.unblock(node),
            // Force the crash: the fault triggers after a number of disk operations, which may not
            // have been reached yet.
            FaultKind::PowerLoss | FaultKind::DiskError => {
                self.act([Action::Crash(node)]);
                self.unblock(node);
            }
            FaultKind::FullDisk => {
                self.act([Action::FillDisk(node, false)]);
                self.unblock(node);
            }
            FaultKind::SlowDisk => {
                let usual = f64::from(self.settings.disk_latency_us) / 1000.0;
                self.act([Action::SlowDisk(node, usual)]);
            }
            FaultKind::SlowBackend => self.act([Action::SlowBackend(node, 0)]),
            FaultKind::Pause | FaultKind::Starved => {
                self.act([Action::Resume(node)]);
                // Restart the grace period, because a resumed member may only now notice an earlier
                // disk fault.
                self.member(node).unblocked_at = self.lab.conductor.now();
            }
            FaultKind::HungDisk => {
                self.act([Action::HangDisk(node, HungFiles::default())]);
                self.member(node).unblocked_at = self.lab.conductor.now();
            }
            FaultKind::Isolate
            | FaultKind::HalfIsolate
            | FaultKind::ClosedLink
            | FaultKind::ClosedLinks
            | FaultKind::Mute
            | FaultKind::Deaf
            | FaultKind::SlowLink
            | FaultKind::SlowLinks
            | FaultKind::NarrowLinks
            | FaultKind::LosesLarge
            | FaultKind::LosesLargeInbound
            | FaultKind::NotDialled
            | FaultKind::NotDialling => {
                let others = self.state().nodes.into_iter().map(|view| view.id);
                self.act(others.filter(|id| *id != node).map(|other| Action::Mend(node, other)));
            }
            FaultKind::Partition | FaultKind::Split => {
                let all: Vec<NodeNumber> = self.state().nodes.iter().map(|view| view.id).collect();
                let pairs = all.iter().flat_map(|one| all.iter().map(move |other| (*one, *other)));
                self.act(pairs.filter(|(one, other)| one < other).map(|(a, b)| Action::Mend(a, b)));
            }
            FaultKind::LossyNetwork | FaultKind::Reordering => {
                self.act([Action::Network(self.normal_network())])
            }
            FaultKind::CancelledChange => self.act([Action::CancelChanges(None)]),
            FaultKind::WrongClock | FaultKind::JumpingClock => {
                self.act([Action::SkewClock(node, 1.0)])
            }
            _ => {}
        }
    }

    fn unblock(&mut self, node: NodeNumber) {
        let now = self.lab.conductor.now();
        let member = self.member(node);
        member.blocking_faults = member.blocking_faults.saturating_sub(1);
        member.unblocked_at = now;
    }

    fn normal_network(&self) -> NetworkChange {
        let network = self.settings.network;
        NetworkChange {
            delay_ms: Some(f64::from(network.delay_us) / 1000.0),
            jitter_ms: Some(f64::from(network.jitter_us) / 1000.0),
            loss: Some(0.0),
            duplicate: Some(0.0),
        }
    }

    /// Ends all faults. The operator continues to restart members.
    pub fn heal_all(&mut self) {
        self.trigger = None;
        self.healed = None;
        for (fault, node) in std::mem::take(&mut self.active_faults) {
            self.end_fault(fault, node);
        }
    }

    /// Runs the operator's periodic check of all members.
    pub fn tick(&mut self) {
        let state = self.state();
        self.update_silent_loss();
        self.check_no_divergence(&state);
        for view in &state.nodes {
            // Members with a pending membership change are skipped, unless they are down and must
            // be restarted: a learner must catch up to be promoted, and a member of the healed
            // majority may be needed to commit its own removal.
            let is_needed = self.healed.as_ref().is_some_and(|healed| healed.contains(&view.id));
            let waits = view.condition != Condition::Up
                && (is_needed
                    || self.lab.conductor.simulation().membership.awaits_promotion(view.id));
            if self.lab.conductor.simulation().membership.is_changing(view.id) && !waits {
                continue;
            }
            match &view.condition {
                Condition::Up => self.handle_running(view, state.time),
                Condition::Down => self.handle_stopped(view.id, None, state.time),
                Condition::Stopped(why) => self.handle_stopped(view.id, Some(why), state.time),
                Condition::Starting | Condition::Paused | Condition::Removed => {}
            }
        }
        let is_gone = |node: &NodeNumber| !state.nodes.iter().any(|view| view.id == *node);
        let gone: Vec<(NodeNumber, Member)> =
            self.members.extract_if(.., |node, _| is_gone(node)).collect();
        // A new member may be removed again before it has ever run.
        for (node, _) in gone.iter().filter(|(_, member)| member.has_run && !member.is_leaving) {
            let detail = format!("node {node} says that it was removed, and was not");
            self.violations.push(Violation::new(Property::RunningMembers, detail));
        }
    }

    fn handle_running(&mut self, view: &NodeView, now: Nanos) {
        let is_intact = !self.checks.borrow().corruption.may_be_corrupt(view.id);
        let member = self.member(view.id);
        member.has_run = true;
        member.failed_starts = 0;
        if view.role == Role::Learner {
            if now >= member.next_attempt && view.leader.is_some() {
                member.next_attempt = now + RETRY_INTERVAL;
                self.act([Action::Promote(view.id)]);
            }
            return;
        }
        if is_intact
            && view.leader.is_some()
            && member.data_loss_index.is_some_and(|lost_through| view.applied >= lost_through)
        {
            member.data_loss_index = None;
            member.needs_all_peers = false;
        }
        member.may_stop &=
            member.blocking_faults > 0 || now < member.unblocked_at + DISK_FAULT_GRACE;
    }

    fn handle_stopped(&mut self, node: NodeNumber, why: Option<&String>, now: Nanos) {
        let stays_down = self.healed.as_ref().is_some_and(|healed| !healed.contains(&node));
        let failure = why.and(self.start_failures.borrow().get(node));
        let member = self.member(node);
        if let Some(why) = why
            && member.data_loss_index.is_none()
            && !member.may_stop
            && failure != Some(StartFailure::JoinUnconfirmed)
        {
            member.may_stop = true;
            let detail = format!("node {node} stopped: {why}");
            self.violations.push(Violation::new(Property::RunningMembers, detail));
            return;
        }
        if stays_down || member.blocking_faults > 0 || now < member.next_attempt {
            return;
        }
        member.next_attempt = now + RETRY_INTERVAL;
        member.failed_starts += 1;
        if failure == Some(StartFailure::AlreadyBootstrapped) {
            self.act([Action::Fault(node, DiskFault::Wipe(true)), Action::Restart(node)]);
        } else if member.data_loss_index.is_some()
            && member.failed_starts > MAX_FAILED_STARTS
            && !self.self_healing
        {
            self.act([Action::LoseDisk(node)]);
        } else {
            self.act([Action::Restart(node)]);
        }
    }
}
