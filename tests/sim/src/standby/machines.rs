//! The machines of both sites: their disks and processes, and the queue of events between them.

use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};
use std::sync::Arc;

use coracle_api::standby::StandbyStatus;
use coracle_core::node::{Node, NodeConfig, StandbySetup};
use coracle_core::platform::{MemoryDisk, SplitMix64};
use coracle_core::trace::Role;
use coracle_lab::node::{NodeProcess, StartNode};
use coracle_lab::protocol::{
    Body, Input, Nanos, NodeSetup, NodeStatus, Packet, StepInput, StepOutput, TimeoutBand,
};
use futures_util::future::AbortHandle;

use super::calls::Call;
use super::faults::Fault;
use super::ledger::Ledger;
use super::rpc::{CallId, CallIds, Outbox, RemoteSite, Reply, Request};
use super::{Address, BySite, Site, StandbyPlan};
use crate::panics::catch;
use crate::violation::{Property, Violation};

/// Revisions are raised by the wall clock, which must be past the beginning of 2027.
const CLOCK_AHEAD_MS: u64 = 400 * 86_400_000;

#[derive(Default)]
pub(super) struct Machine {
    pub disk: MemoryDisk,
    pub process: Option<NodeProcess>,
    /// The last status of the current process's member.
    pub status: NodeStatus,
    /// Whether the process has `--standby-of`.
    pub has_primary: bool,
    /// Whether a fault of the disk excuses an exit of the process.
    pub may_exit: bool,
    /// Whether the machine refuses connections while it has no process, rather than being silent.
    pub is_powered: bool,
    pub incarnation: u32,
    pub outbox: Outbox,
    /// The calls that the process is serving.
    pub served: BTreeMap<CallId, AbortHandle>,
    /// While the process is paused: what has arrived for it.
    pub backlog: Option<Vec<Arrival>>,
    next_timer: Option<Nanos>,
}

#[derive(Default)]
pub(super) struct Cluster {
    pub machines: Vec<Machine>,
    /// `--initial-cluster-token`, from which the cluster's ID is derived.
    pub token: String,
    /// See [`Server::etcd_version`](super::rpc::Server::etcd_version).
    pub etcd_version: Option<&'static str>,
    /// Whether members that stop are restarted.
    pub is_supervised: bool,
}

/// Something that arrives at a machine.
pub(super) enum Arrival {
    Input(Input),
    Request(CallId, Request),
    Cancel(CallId),
    Reply(CallId, Reply),
}

pub(super) enum Event {
    Machine(Address, Arrival),
    Client(CallId, Reply),
}

pub(super) struct Machines<'a> {
    pub plan: &'a StandbyPlan,
    pub now: Nanos,
    pub sites: BySite<Cluster>,
    pub faults: Vec<Fault>,
    pub calls: BTreeMap<CallId, Call>,
    pub call_ids: CallIds,
    pub random: SplitMix64,
    pub ledger: Ledger,
    pub violation: Option<Violation>,
    pub trace: String,
    /// The events by their time and sequence number.
    queue: BTreeMap<(Nanos, u64), Event>,
    sent: u64,
}

impl<'a> Machines<'a> {
    pub(super) fn new(plan: &'a StandbyPlan) -> Machines<'a> {
        let cluster = |site| Cluster {
            machines: (0..plan.nodes[site]).map(|_| Machine::default()).collect(),
            token: format!("{site:?}"),
            etcd_version: plan.etcd_version.filter(|_| site == Site::East),
            is_supervised: false,
        };
        Machines {
            plan,
            now: 0,
            sites: BySite(Site::ALL.map(cluster)),
            faults: Vec::new(),
            calls: BTreeMap::new(),
            call_ids: CallIds::default(),
            random: SplitMix64(plan.seed),
            ledger: Ledger::new(),
            violation: None,
            trace: String::new(),
            queue: BTreeMap::new(),
            sent: 0,
        }
    }

    pub(super) fn get(&self, at: Address) -> &Machine {
        &self.sites[at.site].machines[usize::from(at.node) - 1]
    }

    pub(super) fn get_mut(&mut self, at: Address) -> &mut Machine {
        &mut self.sites[at.site].machines[usize::from(at.node) - 1]
    }

    pub(super) fn members(&self, site: Site) -> impl Iterator<Item = Address> + use<> {
        (1..=self.plan.nodes[site]).map(move |node| Address { site, node })
    }

    pub(super) fn all(&self) -> impl Iterator<Item = Address> + use<> {
        self.members(Site::East).chain(self.members(Site::West))
    }

    pub(super) fn random_member(&self, site: Site, random: &mut SplitMix64) -> Address {
        Address { site, node: 1 + random.next_below(self.plan.nodes[site].into()) as u8 }
    }

    /// The leader with the highest term, or else any member.
    pub(super) fn leader(&self, site: Site) -> Address {
        let rank = |status: &NodeStatus| (status.role == Role::Leader, status.term);
        self.members(site).max_by_key(|at| rank(&self.get(*at).status)).expect("there is a member")
    }

    pub(super) fn with_node<T>(&self, at: Address, read: impl FnOnce(&Node) -> T) -> Option<T> {
        self.get(at).process.as_ref()?.with_node(read)
    }

    pub(super) fn standby_status(&self, at: Address) -> Option<StandbyStatus> {
        self.with_node(at, Node::standby)
    }

    /// Adds a line to the trace.
    pub(super) fn note(&mut self, text: impl Display) {
        // Writing to a string does not fail.
        let _ = writeln!(self.trace, "{:11.6} {text}", self.now as f64 / 1e9);
    }

    pub(super) fn start(&mut self, at: Address) {
        self.kill(at, true);
        self.note(format_args!("ACTION start {at}"));
        let (plan, seed) = (self.plan, self.random.next_u64());
        let machine = self.get_mut(at);
        machine.incarnation += 1;
        (machine.outbox, machine.may_exit, machine.is_powered) = (Outbox::default(), false, true);
        let setup = NodeSetup {
            number: at.node,
            seed,
            incarnation: machine.incarnation,
            initial: (1..=plan.nodes[at.site]).collect(),
            existing: false,
            heartbeat_ms: plan.election_ms / 5,
            election_ms: plan.election_ms,
            snapshot_count: plan.snapshot_count,
            tuning: plan.tuning,
            disk: self.disk_faults(at),
            tamper: None,
            force_new_cluster: false,
            force_bootstrap: false,
            accept_data_loss: false,
            clock_ahead_ms: CLOCK_AHEAD_MS,
            // A server never knows that its directory is new.
            is_wiped: true,
            self_healing: false,
            first_timeout: TimeoutBand::WHOLE,
            later_timeouts: TimeoutBand::WHOLE,
        };
        let (disk, start) = (Arc::new(self.get(at).disk.clone()), self.start_function(at));
        self.get_mut(at).process = Some(NodeProcess::with_start(disk, start));
        self.step(at, Some(Input::Start(Box::new(setup))));
    }

    fn start_function(&self, at: Address) -> StartNode {
        let (token, machine) = (self.sites[at.site].token.clone(), self.get(at));
        let primary = machine.has_primary.then(|| {
            Arc::new(RemoteSite {
                endpoints: self.members(at.site.other()).map(|it| it.to_string()).collect(),
                has_certificate: self.plan.has_certificate,
                ids: self.call_ids.clone(),
                outbox: machine.outbox.clone(),
            })
        });
        Arc::new(move |config, platform| {
            let initial_cluster_token = token.clone();
            let config = NodeConfig { initial_cluster_token, client_cert_auth: true, ..config };
            let standby = primary.clone().map(|primary| StandbySetup::new(primary));
            coracle_step_node::start_with(config, platform, standby)
        })
    }

    /// Kills the process, if there is one. The disk keeps all of its writes.
    pub(super) fn kill(&mut self, at: Address, closes_connections: bool) {
        let machine = self.get_mut(at);
        if machine.process.take().is_none() {
            return;
        }
        let member = std::mem::take(&mut machine.status).member;
        (machine.backlog, machine.is_powered) = (None, closes_connections);
        self.note(format_args!("{at} is down"));
        self.end_calls_of(at, closes_connections);
        for peer in self.members(at.site).filter(|peer| closes_connections && *peer != at) {
            self.send_to_peer(at, peer, Input::Disconnect { node: at.node, member });
        }
    }

    pub(super) fn enqueue(&mut self, at: Nanos, event: Event) {
        self.sent += 1;
        self.queue.insert((at, self.sent), event);
    }

    fn send_to_peer(&mut self, from: Address, to: Address, input: Input) {
        if let Some(delay) = self.peer_delay(from, to) {
            self.enqueue(self.now + delay, Event::Machine(to, Arrival::Input(input)));
        }
    }

    /// Processes the next event, or advances the time to `end` if there is none before. Returns the
    /// event if it is a reply to a client.
    pub(super) fn advance(&mut self, end: Nanos) -> Option<(CallId, Reply)> {
        let timer = |at| {
            let machine = self.get(at);
            let runs = machine.process.is_some() && machine.backlog.is_none();
            Some((machine.next_timer.filter(|_| runs)?, Some(at)))
        };
        let arrival = self.queue.first_key_value().map(|((time, _), _)| (*time, None));
        let next = self.all().filter_map(timer).chain(arrival).min_by_key(|(time, _)| *time);
        let Some((time, timer)) = next.filter(|(time, _)| *time <= end) else {
            self.now = end;
            return None;
        };
        self.now = self.now.max(time);
        if let Some(at) = timer {
            self.step(at, None);
            return None;
        }
        match self.queue.pop_first()?.1 {
            Event::Machine(to, arrival) => self.deliver(to, arrival),
            Event::Client(id, reply) => return self.accept_reply(id, &reply).map(|_| (id, reply)),
        }
        None
    }

    pub(super) fn deliver(&mut self, to: Address, arrival: Arrival) {
        let machine = self.get_mut(to);
        if let Some(backlog) = &mut machine.backlog {
            return backlog.push(arrival);
        }
        let refuses = machine.process.is_none() && machine.is_powered;
        match arrival {
            Arrival::Input(Input::Packet { from, body: Body::PeerRequest { to: member, .. } })
                if refuses =>
            {
                let refusal = Input::Disconnect { node: to.node, member };
                self.send_to_peer(to, Address { node: from, ..to }, refusal);
            }
            Arrival::Input(input) => self.step(to, Some(input)),
            Arrival::Request(id, request) => self.serve(to, id, request),
            Arrival::Cancel(id) => self.stop_serving(to, id),
            Arrival::Reply(id, reply) => self.reply_to_standby(to, id, reply),
        }
    }

    /// Runs the process with `input`, or only its timers and woken tasks.
    pub(super) fn step(&mut self, at: Address, input: Option<Input>) {
        let now = self.now;
        let machine = self.get_mut(at);
        let Some(process) = &mut machine.process else { return };
        let step = || match input {
            Some(it) => process.step(StepInput { from: now, inputs: vec![(now, it)], until: now }),
            None => process.run_woken(now),
        };
        match catch(step) {
            Ok(output) => self.handle_output(at, output),
            Err(message) => {
                // Dropping the process could panic again, since it stopped in the middle of a step.
                std::mem::forget(machine.process.take());
                self.fail(Violation::new(Property::NoPanic, format!("{at}: {message}")));
            }
        }
    }

    fn handle_output(&mut self, at: Address, output: StepOutput) {
        let StepOutput { packets, log, next, status, .. } = output;
        for line in log {
            self.note(format_args!("{at} {}", line.trim_end()));
        }
        for Packet { to, body, .. } in packets {
            self.send_to_peer(
                at,
                Address { node: to, ..at },
                Input::Packet { from: at.node, body },
            );
        }
        if let Some(exit) = status.stopped {
            if !self.get(at).may_exit {
                self.fail(Violation::new(Property::RunningMembers, format!("{at}: {exit:?}")));
            }
            return self.kill(at, true);
        }
        let machine = self.get_mut(at);
        machine.next_timer = next;
        let former = std::mem::replace(&mut machine.status, status);
        if (former.applied, former.revision) != (machine.status.applied, machine.status.revision) {
            self.check_state(at, former.revision);
        }
        self.send_outbox(at);
    }

    fn check_state(&mut self, at: Address, former_revision: i64) {
        let process = self.sites[at.site].machines[usize::from(at.node) - 1].process.as_ref();
        let check = |node: &Node| self.ledger.observe(at, node, former_revision);
        if let Some(Err(violation)) = process.and_then(|process| process.with_node(check)) {
            self.fail(violation);
        }
    }

    pub(super) fn fail(&mut self, violation: Violation) {
        self.violation.get_or_insert(violation);
    }
}
