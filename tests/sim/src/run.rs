//! One run: executes a plan, and then verifies what was recorded.

mod leadership;
mod liveness;
mod silent_loss;
mod verify;

use std::collections::BTreeMap;

use alloc_metrics::thread_metrics;
use coracle_lab::protocol::{Condition, Lab, MILLISECOND, Nanos, NodeNumber, NodeView};

use crate::backlog::{self, ClientGroup, Context};
use crate::check::Report;
use crate::cluster::Cluster;
use crate::commands::{Command, Commands};
use crate::fault::Fault;
use crate::laboratory::Laboratory;
use crate::load::Load;
use crate::panics::catch;
use crate::plan::{Backlog, Plan};
use crate::quota_recovery::QuotaRecovery;
use crate::users::{ROOT, Users};
use crate::violation::{Property, Violation};
use crate::watchers::Watchers;

/// How often the clients poll the output of their commands.
const POLL_INTERVAL: Nanos = 10 * MILLISECOND;
/// How often the operator checks the members.
const TICK_INTERVAL: Nanos = 100 * MILLISECOND;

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
    pub trace_hash: String,
}

/// Runs `plan`. A panic counts as a violation.
pub fn run_plan(plan: &Plan) -> Outcome {
    catch(|| Run::new(plan).run_to_completion()).unwrap_or_else(|message| Outcome {
        violations: vec![Violation::new(Property::NoPanic, message)],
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
    quota_recovery: QuotaRecovery,
    users: Option<Users>,
    backlog_clients: Vec<Box<dyn ClientGroup>>,
    /// The finished commands that the run itself started, by command ID.
    finished: BTreeMap<u64, Command>,
    next_fault: usize,
    /// The current fault, and the leader when it began.
    leader_before: Option<(Fault, leadership::Leader)>,
    /// The highest commit index at the start of the commit window, shortly before the current fault
    /// ends.
    commit_before: Option<u64>,
    next_tick: Nanos,
    /// The memory allocated by this thread before the run, in bytes; always 0 in programs that do
    /// not count allocations.
    baseline_memory: isize,
    /// Whether clients continue to start commands.
    is_load_active: bool,
    /// Called after every advance of virtual time.
    hook: Option<Hook<'a>>,
}

/// See [`Run::with_hook`].
pub type Hook<'a> = Box<dyn FnMut(&mut Laboratory) + 'a>;

impl<'a> Run<'a> {
    pub fn new(plan: &'a Plan) -> Run<'a> {
        let baseline_memory = thread_metrics().allocated_bytes;
        let mut cluster = Cluster::new(plan.settings.clone());
        cluster.histories.borrow_mut().is_enabled = plan.has_data_loss_faults();
        if plan.self_healing {
            cluster.enable_self_healing();
        }
        let mut watchers = Watchers::new(plan.seed, plan.settings.nodes);
        if plan.compacts_deletions {
            watchers.restart_often();
        }
        if plan.backlog == Some(Backlog::ReturningFollower) {
            watchers.keep_one_connected();
        }
        Run {
            baseline_memory,
            plan,
            cluster,
            commands: Commands { user: plan.has_users.then_some(ROOT), ..Commands::default() },
            load: Load::new(plan),
            watchers,
            quota_recovery: QuotaRecovery::default(),
            users: plan.has_users.then(|| Users::new(plan.seed)),
            backlog_clients: backlog::clients(plan),
            finished: BTreeMap::new(),
            next_fault: 0,
            leader_before: None,
            commit_before: None,
            next_tick: 0,
            is_load_active: true,
            hook: None,
        }
    }

    /// Calls `hook` after every advance of virtual time.
    pub fn with_hook(mut self, hook: Hook<'a>) -> Run<'a> {
        self.hook = Some(hook);
        self
    }

    /// Runs the whole plan, and checks the result.
    pub fn run_to_completion(&mut self) -> Outcome {
        let end = self.plan.duration_ms * MILLISECOND;
        while self.now() < end && !self.has_failed() {
            self.step();
        }
        self.next_fault = self.plan.faults.len();
        if self.plan.checks_liveness && !self.has_failed() {
            self.check_liveness();
        }
        let (mut violations, mut report) = (Vec::new(), Report::default());
        if !self.has_failed() && !self.cluster.has_silent_loss {
            match self.verify() {
                Ok(found) => report = found,
                Err(found) => violations = found,
            }
        }
        if !self.has_failed() && self.cluster.has_silent_loss {
            violations = Vec::from_iter(self.verify_after_silent_loss().err());
        }
        violations.splice(0..0, self.take_violations());
        let (steps, time) = (self.cluster.lab.steps, self.now());
        let trace_hash = self.cluster.lab.trace_hash();
        Outcome { violations, report, steps, time, trace_hash }
    }

    fn now(&self) -> Nanos {
        self.cluster.lab.conductor.now()
    }

    fn has_failed(&self) -> bool {
        !self.cluster.violations.is_empty()
            || !self.watchers.violations.is_empty()
            || !self.cluster.checks.borrow().violations.is_empty()
    }

    fn take_violations(&mut self) -> Vec<Violation> {
        let mut found = std::mem::take(&mut self.cluster.checks.borrow_mut().violations);
        found.append(&mut self.cluster.violations);
        found.append(&mut self.watchers.violations);
        found
    }

    /// Advances time to the next fault or command, by at most [`POLL_INTERVAL`].
    fn step(&mut self) {
        let now = self.now();
        let fault = self.plan.faults.get(self.next_fault).map(|fault| fault.begin * MILLISECOND);
        let call = self.load.next_start_time().filter(|_| self.is_load_active);
        let next = [fault, call, self.cluster.next_trigger_check()]
            .into_iter()
            .chain(self.backlog_clients.iter().map(|clients| clients.next_tick()))
            .flatten()
            .min()
            .unwrap_or(Nanos::MAX);
        self.cluster.lab.run_to(next.clamp(now + 1, now + POLL_INTERVAL));
        self.dispatch_output();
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
            self.record_leader(*fault);
            self.cluster.start_fault(*fault);
        }
        if now >= self.next_tick {
            self.next_tick = now + TICK_INTERVAL;
            self.check_memory();
            self.cluster.advance_faults();
            self.cluster.tick();
            let (existing, up) = node_ids(&self.cluster.state());
            let watched = self.watchers.watched_revision();
            let lab = &mut self.cluster.lab;
            let restarts_at = self.is_load_active.then_some(self.load.compacted);
            self.watchers.tick(lab, &mut self.commands, &existing, &up, restarts_at);
            let compacted =
                self.quota_recovery.tick(&mut self.cluster.lab, &mut self.commands, &up, watched);
            self.load.compacted = self.load.compacted.max(compacted.unwrap_or(0));
            if let Some(users) = self.users.as_mut().filter(|_| self.is_load_active) {
                users.tick(&mut self.cluster.lab, &mut self.commands, &up);
                self.cluster.violations.append(&mut users.violations);
            }
        }
        if self.is_load_active && self.load.next_start_time().is_some_and(|next| next <= now) {
            self.start_due_commands(now);
        }
        self.any_backlog_clients(|clients, context| {
            clients.tick(context);
            false
        });
        self.drop_expected_violations();
        if let Some(hook) = &mut self.hook {
            hook(&mut self.cluster.lab);
        }
    }

    /// Calls `visit` for each group of backlog clients, until it returns true.
    fn any_backlog_clients(
        &mut self,
        visit: impl Fn(&mut dyn ClientGroup, &mut Context<'_>) -> bool,
    ) -> bool {
        let Run { cluster, commands, backlog_clients, is_load_active, .. } = self;
        let mut context = Context { cluster, commands, is_load_active: *is_load_active };
        backlog_clients.iter_mut().any(|clients| visit(&mut **clients, &mut context))
    }

    /// Checks that the nodes, their disks and the history do not use more memory than the plan
    /// allows.
    fn check_memory(&mut self) {
        let used = thread_metrics().allocated_bytes - self.baseline_memory;
        let limit = self.plan.memory_limit();
        if used > limit {
            let detail = format!("{used} bytes are in use, of {limit}");
            self.cluster.violations.push(Violation::new(Property::BoundedMemory, detail));
        }
    }

    fn start_due_commands(&mut self, now: Nanos) {
        let state = self.cluster.state();
        // Clients also call paused nodes, since they cannot distinguish them from slow ones.
        let listens =
            |node: &&NodeView| matches!(node.condition, Condition::Up | Condition::Paused);
        let listening = state.nodes.iter().filter(listens).map(|node| node.id).collect();
        let nodes = Some(listening).filter(|nodes: &Vec<_>| !nodes.is_empty());
        let nodes = nodes.unwrap_or_else(|| state.nodes.iter().map(|node| node.id).collect());
        while let Some(due) = self.load.next_command(now, &nodes, self.watchers.watched_revision())
        {
            let id = self.commands.start(&mut self.cluster.lab, due.node, due.line);
            self.load.on_start(id, due.call);
        }
    }

    /// Dispatches new command output to the clients that started the commands.
    fn dispatch_output(&mut self) {
        let now = self.now();
        for (id, command) in self.commands.take_updates(&mut self.cluster.lab) {
            if self.any_backlog_clients(|clients, context| clients.on_output(id, &command, context))
            {
                continue;
            }
            let starts = self.cluster.lab.start_count(command.node);
            if self.watchers.on_output(id, &command, starts, now) || command.exit_code.is_none() {
                continue;
            }
            self.quota_recovery.observe_stderr(&command.stderr);
            if self.quota_recovery.on_exit(id, &command) {
                continue;
            }
            if let Some(ended) = self.users.as_mut().and_then(|all| all.on_exit(id, &command, now))
            {
                if let Some(request) = ended {
                    self.load.record("the guest".to_owned(), request, &command, now, false);
                }
                continue;
            }
            if !self.load.on_exit(id, &command, now, starts == command.process_start_count) {
                self.finished.insert(id, command);
            }
        }
    }

    /// Advances time until `condition` holds. Returns whether it held within `timeout`.
    fn wait_until(&mut self, timeout: Nanos, condition: impl Fn(&mut Run<'a>) -> bool) -> bool {
        let end = self.now() + timeout;
        while !condition(self) {
            if self.now() >= end || self.has_failed() {
                return false;
            }
            self.step();
        }
        true
    }
}

/// The numbers of all nodes, and of those that are running.
fn node_ids(state: &Lab) -> (Vec<NodeNumber>, Vec<NodeNumber>) {
    let existing = state.nodes.iter().map(|view| view.id).collect();
    let runs = state.nodes.iter().filter(|view| view.condition == Condition::Up);
    (existing, runs.map(|view| view.id).collect())
}
