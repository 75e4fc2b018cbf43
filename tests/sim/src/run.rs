//! One run: applies a plan, and then judges what was recorded.

mod deceived;
mod judge;
mod leadership;
mod liveness;

use std::collections::BTreeMap;

use alloc_metrics::thread_metrics;
use coracle_lab::protocol::{Condition, Lab, MILLISECOND, Nanos, NodeNumber, NodeView};

use crate::backlog::{self, Clients, World};
use crate::check::Report;
use crate::cluster::Cluster;
use crate::commands::{Command, Commands};
use crate::fault::Fault;
use crate::laboratory::Laboratory;
use crate::load::Load;
use crate::panics::catch;
use crate::plan::Plan;
use crate::space::Space;
use crate::users::{ROOT, Users};
use crate::violation::{Property, Violation};
use crate::watchers::Watchers;

/// How often the clients read what their commands have printed.
const GLANCE: Nanos = 10 * MILLISECOND;
/// How often the operator checks the members.
const ROUND: Nanos = 100 * MILLISECOND;

/// The result of a run.
#[derive(Debug, Default)]
pub struct Outcome {
    pub violations: Vec<Violation>,
    pub report: Report,
    /// Number of steps of all nodes, as a measure of work.
    pub steps: u64,
    /// Virtual time at the end.
    pub time: Nanos,
    /// The hash of all events.
    pub trace: String,
}

/// Runs `plan`. A panic counts as a violation.
pub fn carry_out(plan: &Plan) -> Outcome {
    catch(|| Run::new(plan).complete()).unwrap_or_else(|said| Outcome {
        violations: vec![Violation::new(Property::NoPanic, said)],
        ..Outcome::default()
    })
}

/// The state of a run.
pub struct Run<'a> {
    plan: &'a Plan,
    pub cluster: Cluster,
    commands: Commands,
    load: Load,
    watchers: Watchers,
    space: Space,
    users: Option<Users>,
    backlog_clients: Vec<Box<dyn Clients>>,
    /// Answers to the commands that the run itself started.
    answers: BTreeMap<u64, Command>,
    next_fault: usize,
    /// The current fault, and the leader when it began.
    leader_before: Option<(Fault, leadership::Leader)>,
    /// The highest commit index some time before the end of that fault.
    commit_before: Option<u64>,
    next_round: Nanos,
    /// Memory of this thread before the run, in bytes; always 0 in programs that do not count
    /// allocations.
    first_memory: isize,
    /// Whether clients continue to start commands.
    is_loaded: bool,
    /// Is called after every advance of time.
    witness: Option<Witness<'a>>,
}

/// See [`Run::witness`].
pub type Witness<'a> = Box<dyn FnMut(&mut Laboratory) + 'a>;

impl<'a> Run<'a> {
    pub fn new(plan: &'a Plan) -> Run<'a> {
        let first_memory = thread_metrics().allocated_bytes;
        let mut cluster = Cluster::new(plan.settings.clone());
        cluster.histories.borrow_mut().is_on = plan.has_losses();
        if plan.self_healing {
            cluster.enable_self_healing();
        }
        let mut watchers = Watchers::new(plan.seed, plan.settings.nodes);
        if plan.compacts_deletions {
            watchers.restart_often();
        }
        Run {
            first_memory,
            plan,
            cluster,
            commands: Commands { user: plan.has_users.then_some(ROOT), ..Commands::default() },
            load: Load::new(plan),
            watchers,
            space: Space::default(),
            users: plan.has_users.then(|| Users::new(plan.seed)),
            backlog_clients: backlog::clients(plan),
            answers: BTreeMap::new(),
            next_fault: 0,
            leader_before: None,
            commit_before: None,
            next_round: 0,
            is_loaded: true,
            witness: None,
        }
    }

    /// Calls `witness` each time after virtual time has advanced.
    pub fn witnessed(mut self, witness: Witness<'a>) -> Run<'a> {
        self.witness = Some(witness);
        self
    }

    /// Runs the whole plan, and checks the result.
    pub fn complete(&mut self) -> Outcome {
        let end = self.plan.millis * MILLISECOND;
        while self.now() < end && !self.has_failed() {
            self.go_on();
        }
        self.next_fault = self.plan.faults.len();
        if self.plan.checks_liveness && !self.has_failed() {
            self.check_liveness();
        }
        let (mut violations, mut report) = (Vec::new(), Report::default());
        if !self.has_failed() && !self.cluster.is_deceived {
            match self.judge() {
                Ok(found) => report = found,
                Err(found) => violations = found,
            }
        }
        if !self.has_failed() && self.cluster.is_deceived {
            violations = Vec::from_iter(self.judge_deceived().err());
        }
        violations.splice(0..0, self.found());
        let (steps, time) = (self.cluster.lab.steps, self.now());
        let trace = self.cluster.lab.trace_hash();
        Outcome { violations, report, steps, time, trace }
    }

    fn now(&self) -> Nanos {
        self.cluster.lab.conductor.now()
    }

    fn has_failed(&self) -> bool {
        !self.cluster.violations.is_empty()
            || !self.watchers.violations.is_empty()
            || !self.cluster.checks.borrow().violations.is_empty()
    }

    fn found(&mut self) -> Vec<Violation> {
        let mut found = std::mem::take(&mut self.cluster.checks.borrow_mut().violations);
        found.append(&mut self.cluster.violations);
        found.append(&mut self.watchers.violations);
        found
    }

    /// Advances time until the next fault or command, by [`GLANCE`] at most.
    fn go_on(&mut self) {
        let now = self.now();
        let fault = self.plan.faults.get(self.next_fault).map(|fault| fault.begin * MILLISECOND);
        let call = self.load.next().filter(|_| self.is_loaded);
        let next = [fault, call, self.cluster.next_trigger_check()]
            .into_iter()
            .chain(self.backlog_clients.iter().map(|clients| clients.next()))
            .flatten()
            .min()
            .unwrap_or(Nanos::MAX);
        self.cluster.lab.run_to(next.clamp(now + 1, now + GLANCE));
        self.listen();
        self.cluster.check_trigger();
        self.check_leader();
        let now = self.now();
        if let Some((lease, follower)) = self.cluster.check_revocation() {
            self.load.renew_now(lease, follower, now);
        }
        if let Some(fault) = self.plan.faults.get(self.next_fault)
            && fault.begin * MILLISECOND <= now
        {
            self.next_fault += 1;
            self.note_leader(*fault);
            self.cluster.begin(*fault);
        }
        if now >= self.next_round {
            self.next_round = now + ROUND;
            self.weigh();
            self.cluster.continue_faults();
            self.cluster.tend();
            let (there, up) = nodes(&self.cluster.state());
            let told = self.watchers.complete();
            let lab = &mut self.cluster.lab;
            let restarts_at = self.is_loaded.then_some(self.load.compacted);
            self.watchers.tend(lab, &mut self.commands, &there, &up, restarts_at);
            let compacted = self.space.tend(&mut self.cluster.lab, &mut self.commands, &up, told);
            self.load.compacted = self.load.compacted.max(compacted.unwrap_or(0));
            if let Some(users) = self.users.as_mut().filter(|_| self.is_loaded) {
                users.tend(&mut self.cluster.lab, &mut self.commands, &up);
                self.cluster.violations.append(&mut users.violations);
            }
        }
        if self.is_loaded && self.load.next().is_some_and(|next| next <= now) {
            self.give_commands(now);
        }
        self.any_backlog_clients(|clients, world| {
            clients.tend(world);
            false
        });
        self.excuse_if_deceived();
        if let Some(witness) = &mut self.witness {
            witness(&mut self.cluster.lab);
        }
    }

    /// Calls `visit` for each group of these clients, until it returns true.
    fn any_backlog_clients(
        &mut self,
        visit: impl Fn(&mut dyn Clients, &mut World<'_>) -> bool,
    ) -> bool {
        let Run { cluster, commands, backlog_clients, is_loaded, .. } = self;
        let mut world = World { cluster, commands, is_loaded: *is_loaded };
        backlog_clients.iter_mut().any(|clients| visit(&mut **clients, &mut world))
    }

    /// Checks that the nodes, their disks and the history do not use more memory than the plan
    /// allows.
    fn weigh(&mut self) {
        let taken = thread_metrics().allocated_bytes - self.first_memory;
        let most = self.plan.most_memory();
        if taken > most {
            let detail = format!("{taken} bytes are in use, of {most}");
            self.cluster.violations.push(Violation::new(Property::BoundedMemory, detail));
        }
    }

    fn give_commands(&mut self, now: Nanos) {
        let state = self.cluster.state();
        // Clients also call paused nodes, since they cannot distinguish them from slow ones.
        let listens =
            |node: &&NodeView| matches!(node.condition, Condition::Up | Condition::Paused);
        let listening = state.nodes.iter().filter(listens).map(|node| node.id).collect();
        let nodes = Some(listening).filter(|nodes: &Vec<_>| !nodes.is_empty());
        let nodes = nodes.unwrap_or_else(|| state.nodes.iter().map(|node| node.id).collect());
        while let Some(given) = self.load.draw(now, &nodes, self.watchers.complete()) {
            let id = self.commands.begin(&mut self.cluster.lab, given.node, given.line);
            self.load.given(id, given.call);
        }
    }

    /// Reads what commands have printed.
    fn listen(&mut self) {
        let now = self.now();
        for (id, command) in self.commands.take(&mut self.cluster.lab) {
            if self.any_backlog_clients(|clients, world| clients.listen(id, &command, world)) {
                continue;
            }
            let starts = self.cluster.lab.starts(command.node);
            if self.watchers.told(id, &command, starts, now) || command.exit.is_none() {
                continue;
            }
            self.space.look_at(&command.complaint);
            if self.space.ended(id, &command) {
                continue;
            }
            if let Some(ended) = self.users.as_mut().and_then(|all| all.ended(id, &command, now)) {
                if let Some(request) = ended {
                    self.load.record("the guest".to_owned(), request, &command, now, false);
                }
                continue;
            }
            if !self.load.ended(id, &command, now, starts == command.starts) {
                self.answers.insert(id, command);
            }
        }
    }

    /// Advances time until `condition` holds. Returns whether it did within `patience`.
    fn wait(&mut self, patience: Nanos, condition: impl Fn(&mut Run<'a>) -> bool) -> bool {
        let end = self.now() + patience;
        while !condition(self) {
            if self.now() >= end || self.has_failed() {
                return false;
            }
            self.go_on();
        }
        true
    }
}

/// The numbers of all nodes, and of those that are running.
fn nodes(state: &Lab) -> (Vec<NodeNumber>, Vec<NodeNumber>) {
    let there = state.nodes.iter().map(|view| view.id).collect();
    let runs = state.nodes.iter().filter(|view| view.condition == Condition::Up);
    (there, runs.map(|view| view.id).collect())
}
