//! The machines of a recovery run: their disks and processes, and the network between them.
//!
//! The laboratory's conductor protects its user from most of the mistakes that these runs are
//! about, so they step the processes themselves.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Display, Write as _};
use std::sync::Arc;

use coracle_core::platform::{MemoryDisk, SplitMix64};
use coracle_lab::node::NodeProcess;
use coracle_lab::protocol::{
    Body, CLIENT, DiskFaults, ExitReason, Input, MILLISECOND, Nanos, NodeNumber, NodeSetup,
    NodeStatus, Packet, StepInput, TimeoutBand,
};

use super::RecoveryPlan;
use crate::panics::catch;

/// The delay between a client and a machine. Clients reach all machines, even in a partition.
const CLIENT_DELAY: Nanos = MILLISECOND;

/// The flag with which an operator starts a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Flag {
    #[default]
    None,
    ForceNewCluster,
    AcceptDataLoss,
    ForceBootstrap,
}

#[derive(Default)]
pub(super) struct Machine {
    pub disk: MemoryDisk,
    pub process: Option<NodeProcess>,
    /// The last status of a member that has started on this machine.
    pub status: NodeStatus,
    /// Whether the latest process has started its member.
    pub has_started: bool,
    /// Why the latest process has exited, unless it was killed.
    pub exit: Option<ExitReason>,
    /// With `--initial-cluster-state=existing`, the number of machines in `--initial-cluster`.
    pub joins: Option<NodeNumber>,
    /// Whether the machine refuses connections while it has no process, rather than being silent.
    pub is_powered: bool,
    incarnation: u32,
    next_timer: Option<Nanos>,
}

pub(super) struct Machines<'a> {
    plan: &'a RecoveryPlan,
    pub now: Nanos,
    /// The machines, from number 1 on.
    all: Vec<Machine>,
    /// The machines on one side of the partition.
    isolated: BTreeSet<NodeNumber>,
    /// The inputs by their time and sequence number, each with its receiver.
    in_flight: BTreeMap<(Nanos, u64), (NodeNumber, Input)>,
    sent: u64,
    random: SplitMix64,
    /// The packets that have arrived for the clients.
    pub responses: Vec<Body>,
    pub panic: Option<String>,
    pub trace: String,
}

impl<'a> Machines<'a> {
    pub(super) fn new(plan: &'a RecoveryPlan) -> Machines<'a> {
        Machines {
            plan,
            now: 0,
            all: (0..plan.nodes).map(|_| Machine::default()).collect(),
            isolated: BTreeSet::new(),
            in_flight: BTreeMap::new(),
            sent: 0,
            random: SplitMix64(plan.seed),
            responses: Vec::new(),
            panic: None,
            trace: String::new(),
        }
    }

    pub(super) fn get(&self, node: NodeNumber) -> &Machine {
        &self.all[usize::from(node) - 1]
    }

    pub(super) fn get_mut(&mut self, node: NodeNumber) -> &mut Machine {
        &mut self.all[usize::from(node) - 1]
    }

    pub(super) fn numbers(&self) -> Vec<NodeNumber> {
        (1..=self.plan.nodes).collect()
    }

    pub(super) fn is_running(&self, node: NodeNumber) -> bool {
        self.get(node).process.is_some()
    }

    /// Adds a line to the trace.
    pub(super) fn note(&mut self, text: impl Display) {
        // Writing to a string does not fail.
        let _ = writeln!(self.trace, "{:11.6} {text}", self.now as f64 / 1e9);
    }

    /// Separates the `isolated` machines from the others. An empty list heals the network.
    pub(super) fn partition(&mut self, isolated: &[NodeNumber]) {
        self.note(format_args!("ACTION isolate {isolated:?}"));
        self.isolated = isolated.iter().copied().collect();
    }

    pub(super) fn start(&mut self, node: NodeNumber, flag: Flag) {
        self.kill(node);
        self.note(format_args!("ACTION start {node} with {flag:?}"));
        // The connections of an earlier process do not reach the new one.
        self.in_flight.retain(|_, (to, _)| *to != node);
        let (plan, seed) = (self.plan, self.random.next_u64());
        let machine = self.get_mut(node);
        machine.incarnation += 1;
        let setup = NodeSetup {
            number: node,
            seed,
            incarnation: machine.incarnation,
            initial: (1..=machine.joins.unwrap_or(plan.nodes)).collect(),
            existing: machine.joins.is_some(),
            heartbeat_ms: plan.election_ms / 6,
            election_ms: plan.election_ms,
            snapshot_count: plan.snapshot_count,
            tuning: plan.tuning,
            disk: DiskFaults { latency_us: plan.disk_latency_us, ..DiskFaults::default() },
            tamper: None,
            force_new_cluster: flag == Flag::ForceNewCluster,
            force_bootstrap: flag == Flag::ForceBootstrap,
            accept_data_loss: flag == Flag::AcceptDataLoss,
            clock_ahead_ms: plan.clocks_ahead_ms[usize::from(node) - 1],
            // A server never knows that its directory is new.
            is_wiped: true,
            self_healing: plan.self_healing,
            first_timeout: TimeoutBand::WHOLE,
            later_timeouts: TimeoutBand::WHOLE,
        };
        machine.process = Some(NodeProcess::new(Arc::new(machine.disk.clone())));
        (machine.has_started, machine.is_powered, machine.exit) = (false, true, None);
        self.step(node, Some(Input::Start(Box::new(setup))));
    }

    /// Kills the process, if there is one. The disk keeps all of its writes.
    pub(super) fn kill(&mut self, node: NodeNumber) {
        if self.get_mut(node).process.take().is_some() {
            self.note(format_args!("ACTION kill {node}"));
        }
    }

    pub(super) fn send_from_client(&mut self, to: NodeNumber, body: Body) {
        self.enqueue(CLIENT_DELAY, to, Input::Packet { from: CLIENT, body });
    }

    pub(super) fn enqueue(&mut self, delay: Nanos, to: NodeNumber, input: Input) {
        self.sent += 1;
        self.in_flight.insert((self.now + delay, self.sent), (to, input));
    }

    /// Runs all processes until `end`.
    pub(super) fn run_to(&mut self, end: Nanos) {
        loop {
            let timer = |(machine, node): (&Machine, NodeNumber)| {
                Some((machine.process.as_ref().and(machine.next_timer)?, Some(node)))
            };
            let timers = self.all.iter().zip(1..).filter_map(timer);
            let arrival = self.in_flight.first_key_value().map(|((at, _), _)| (*at, None));
            let Some((at, node)) = timers.chain(arrival).min().filter(|(at, _)| *at <= end) else {
                break;
            };
            self.now = self.now.max(at);
            if let Some(node) = node {
                self.step(node, None);
            } else if let Some((_, (to, input))) = self.in_flight.pop_first() {
                self.deliver(to, input);
            }
        }
        self.now = end;
    }

    fn deliver(&mut self, to: NodeNumber, input: Input) {
        if let Input::Packet { from, body } = &input
            && *from != CLIENT
        {
            if self.isolated.contains(from) != self.isolated.contains(&to) {
                return;
            }
            let Machine { process, is_powered, status, .. } = self.get(to);
            if process.is_none() && *is_powered && matches!(body, Body::PeerRequest { .. }) {
                let refusal = Input::Disconnect { node: to, member: status.member };
                return self.enqueue(self.plan.delay_us * 1_000, *from, refusal);
            }
        }
        self.step(to, Some(input));
    }

    fn step(&mut self, node: NodeNumber, input: Option<Input>) {
        let now = self.now;
        let machine = self.get_mut(node);
        let Some(process) = &mut machine.process else { return };
        let inputs = Vec::from_iter(input.map(|input| (now, input)));
        let output = match catch(|| process.step(StepInput { from: now, inputs, until: now })) {
            Ok(output) => output,
            Err(message) => {
                // Dropping the process could panic again, since it stopped in the middle of a step.
                std::mem::forget(machine.process.take());
                self.panic = Some(format!("node {node}: {message}"));
                return;
            }
        };
        machine.next_timer = output.next;
        if let Some(exit) = output.status.stopped {
            (machine.process, machine.exit) = (None, Some(exit.clone()));
            self.note(format_args!("{node} exits: {exit:?}"));
        } else if output.status.member != 0 {
            (machine.status, machine.has_started) = (output.status, true);
        }
        for line in output.log {
            self.note(format_args!("{node} {}", line.trim_end()));
        }
        for Packet { to, body, .. } in output.packets {
            if to == CLIENT {
                self.responses.push(body);
                continue;
            }
            let delay_us = self.plan.delay_us + self.random.next_below(self.plan.delay_us / 2);
            self.enqueue(delay_us * 1_000, to, Input::Packet { from: node, body });
        }
    }
}
