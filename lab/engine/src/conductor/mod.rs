//! The conductor: virtual time, the network between the nodes, and the user's actions.
//!
//! Its host (a Web Worker, or a native test) requests [`Task`]s, executes them, and reports the
//! results.
//!
//! A *round* is a period of virtual time that is shorter than the fastest message. Within it, no
//! node can affect another, so all nodes run in parallel (conservative lookahead). Afterwards, the
//! conductor sorts their outputs by time, node, and the order within the node. The trace therefore
//! depends only on the seed and the actions, and not on the length of the rounds or on which node
//! finished first.
//!
//! Actions are executed between rounds, after all events scheduled for the same virtual time.

mod actions;
mod activity;
mod bandwidth;
mod check;
mod clients;
mod describe;
mod diagram;
mod entry_labels;
mod experiment;
mod history;
pub(crate) mod labels;
mod lesson;
mod logs;
mod network;
mod nodes;
mod operations;
mod outcome;
mod pace;
mod packed;
mod process_logs;
mod queries;
mod replay;
mod request_tracer;
mod response_checker;
mod round;
mod rules;
mod script;
mod slow_motion;
mod tools;
mod trace;
mod view;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use coracle_core::platform::SplitMix64;
use serde::{Deserialize, Serialize};

use self::activity::ActivityRecorder;
use self::check::SafetyChecker;
use self::clients::SimulatedClients;
pub(crate) use self::clients::is_client;
pub use self::experiment::Experiment;
use self::experiment::{ClusterMetadata, NodeMetadata};
use self::history::EventHistory;
pub use self::labels::default_entry_label as entry_label;
use self::lesson::LessonCalls;
use self::logs::RaftLogs;
use self::network::Links;
use self::nodes::NodeState;
use self::outcome::SaveAs;
use self::pace::Pacer;
use self::process_logs::ProcessLogs;
use self::queries::PendingQueries;
use self::replay::{IssuedIds, Replay};
pub use self::replay::{Player, with_seeded_leaders};
use self::request_tracer::RequestTracer;
use self::round::InFlightPacket;
use self::script::Script;
pub use self::script::Step;
use self::slow_motion::Slowdown;
pub use self::tools::{TOOL_NAMES, TOOLS_HELP, is_tool};
use self::trace::Trace;
use crate::client::{ClientProcess, MembershipChange};
use crate::protocol::{
    Action, Condition, Flight, Input, LabResponse, LessonMode, MAX_NODES, MessageKind, Nanos,
    NodeNumber, NodeSetup, PacketId, Record, Report, Request, Settings, Speed, StepInput,
    TimeoutBand, TraceEventKind,
};
use crate::queries::Query;

/// The files on a disk, by name.
pub type DiskImage = BTreeMap<String, Vec<u8>>;

/// The settings and initial disks with which an experiment starts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BootConfig {
    pub settings: Settings,
    /// The cluster metadata from the last [`Task::SaveMetadata`], if the disks belong to an earlier
    /// cluster.
    pub memory: Option<String>,
    pub disks: BTreeMap<NodeNumber, DiskImage>,
}

impl BootConfig {
    /// Whether the disks are those of an earlier cluster, and most of its nodes have a log.
    pub fn has_cluster(&self) -> bool {
        let memory = self
            .memory
            .as_deref()
            .and_then(|text| serde_json::from_str::<ClusterMetadata>(text).ok());
        let mut nodes = memory.map(|memory| memory.nodes).unwrap_or_default();
        nodes.retain(|node| !node.disk_lost && !node.promote);
        let is_log =
            |(name, data): (&String, &Vec<u8>)| name.starts_with("wal-") && !data.is_empty();
        let disks = nodes.iter().filter_map(|node| self.disks.get(&node.number));
        disks.filter(|disk| disk.iter().any(is_log)).count() >= nodes.len().div_ceil(2).max(1)
    }
}

/// A task for the host, which must preserve the order of tasks.
#[derive(Clone, Debug, PartialEq)]
pub enum Task {
    /// Create a new process for the node. With `image`, replace the content of its disk first.
    Spawn { node: NodeNumber, image: Option<DiskImage> },
    /// Kill the node's process immediately, and keep its disk.
    Kill { node: NodeNumber },
    /// Delete the node's disk.
    DeleteDisk { node: NodeNumber },
    /// Run the node's process, and report with [`Conductor::on_step_output`] or
    /// [`Conductor::on_process_failure`].
    Step { node: NodeNumber, input: StepInput },
    /// Query the node's process without running it, and report with [`Conductor::on_query_result`].
    Query { node: NodeNumber, query: Query },
    /// Persist this serialized cluster metadata alongside the disks.
    SaveMetadata(String),
}

/// A running experiment.
pub struct Conductor {
    boot: BootConfig,
    boots: u64,
    /// All events up to this time have been handled.
    now: Nanos,
    pacer: Pacer,
    nodes: BTreeMap<NodeNumber, NodeState>,
    /// How many times each removed node had been started. A new node with the same number continues
    /// the count, so that its random numbers and messages are different.
    removed_incarnations: BTreeMap<NodeNumber, u32>,
    /// The members with which the cluster was bootstrapped.
    initial_members: Vec<NodeNumber>,
    /// The client process that runs terminal commands and membership changes.
    client: ClientProcess,
    /// The simulated clients.
    clients: SimulatedClients,
    /// The membership changes in progress.
    membership_changes: Vec<MembershipChange>,
    /// The timeout after which the first attempts at a membership change are cancelled; see
    /// [`Action::CancelChanges`].
    cancel_changes: Option<u32>,
    /// Whether nodes start with self-healing enabled; see [`Action::SelfHealing`].
    self_healing: bool,
    links: Links,
    rules: rules::DisabledRules,
    /// The packets in flight, by arrival time and ID.
    packets_in_flight: BTreeMap<(Nanos, PacketId), InFlightPacket>,
    /// The arrival time of each packet in flight.
    arrival_times: BTreeMap<PacketId, Nanos>,
    next_packet: PacketId,
    /// The message kind of each open call between members, by caller, receiver and call ID.
    peer_calls: BTreeMap<(NodeNumber, NodeNumber, u64), MessageKind>,
    round: Option<round::Round>,
    /// Deferred effects of earlier rounds, by time and sequence number.
    deferred: BTreeMap<(Nanos, u64), round::DeferredEffect>,
    next_deferred_id: u64,
    tasks: VecDeque<Task>,
    requests: VecDeque<Request>,
    script: Script,
    issued_ids: IssuedIds,
    /// The only node that may campaign, while a replay steers the elections.
    only_candidate: Option<NodeNumber>,
    /// The loaded experiment, as long as its replay has not reproduced it and the user has not
    /// acted. It is saved instead of the replay, so that nothing in it is lost.
    unreproduced: Option<Box<Experiment>>,
    /// The replay in progress, if any.
    replay: Option<Replay>,
    trace: Trace,
    history: EventHistory,
    logs: RaftLogs,
    process_logs: ProcessLogs,
    /// Traces the steps of clients' requests through the cluster.
    request_tracer: RequestTracer,
    /// Records the data for the diagrams. `None` unless the web UI displays the experiment.
    recorder: Option<ActivityRecorder>,
    lesson_calls: LessonCalls,
    queries: PendingQueries,
    checker: SafetyChecker,
    /// The highest commit index so far; see
    /// [`Lab::highest_commit`](crate::protocol::Lab::highest_commit).
    highest_commit: u64,
    /// The highest revision that any node has had, also in a cluster that was replaced since.
    highest_revision: i64,
    reports: Vec<Report>,
    /// Whether a new UI frame must be reported, because the experiment has started or the speed was
    /// set since the last frame.
    is_frame_due: bool,
    /// The pending [`Request::Frame`]s, each with the virtual time limit that applied when the
    /// request was handled.
    frame_requests: Vec<(u64, Nanos)>,
    sent_messages: VecDeque<Flight>,
    lost_messages: Vec<(PacketId, Nanos)>,
    delayed_messages: Vec<(PacketId, Nanos)>,
    /// The nodes whose store hashes are outstanding, and the requests that wait for all hashes.
    pending_hashes: BTreeSet<NodeNumber>,
    hash_requests: Vec<u64>,
    /// Maps the conductor's IDs for terminal commands to the web UI's IDs.
    command_ids: BTreeMap<u64, u64>,
    /// The same for the commands that have exited.
    exited_command_ids: BTreeMap<u64, u64>,
    next_command: u64,
}

impl Conductor {
    /// A new experiment at virtual time zero, at the speed of real time.
    pub fn new(boot: BootConfig) -> Conductor {
        Conductor::with_speed(boot, Speed::Rate(1.0))
    }

    /// Enables recording of the data for the web UI's diagrams: labels, and [`Query::Activity`].
    #[must_use]
    pub fn with_pictures(mut self) -> Conductor {
        self.recorder = Some(ActivityRecorder::default());
        self
    }

    /// Fast-forwards virtual time by the `real_ms` that the user has already waited for startup, at
    /// most until the first election. This does not change the run.
    #[must_use]
    pub fn with_head_start(mut self, real_ms: f64) -> Conductor {
        self.pacer.set_head_start(real_ms);
        self
    }

    fn with_speed(boot: BootConfig, speed: Speed) -> Conductor {
        let memory = boot.memory.as_deref().and_then(|text| serde_json::from_str(text).ok());
        let memory = memory.unwrap_or_else(|| ClusterMetadata::of_new_cluster(&boot.settings));
        let seed = derive_seed(boot.settings.seed, memory.boots);
        let mut conductor = Conductor {
            now: 0,
            pacer: Pacer::new(speed),
            nodes: BTreeMap::new(),
            removed_incarnations: BTreeMap::new(),
            initial_members: memory.initial,
            client: ClientProcess::new(seed),
            clients: SimulatedClients::default(),
            membership_changes: Vec::new(),
            cancel_changes: None,
            highest_commit: 0,
            highest_revision: 0,
            self_healing: false,
            links: Links::new(seed, boot.settings.network),
            rules: rules::DisabledRules::default(),
            boots: memory.boots,
            boot,
            packets_in_flight: BTreeMap::new(),
            arrival_times: BTreeMap::new(),
            next_packet: 1,
            peer_calls: BTreeMap::new(),
            round: None,
            deferred: BTreeMap::new(),
            next_deferred_id: 0,
            tasks: VecDeque::new(),
            requests: VecDeque::new(),
            script: Script::default(),
            issued_ids: IssuedIds::default(),
            only_candidate: None,
            unreproduced: None,
            replay: None,
            trace: Trace::default(),
            history: EventHistory::default(),
            logs: RaftLogs::default(),
            process_logs: ProcessLogs::default(),
            request_tracer: RequestTracer::default(),
            recorder: None,
            lesson_calls: LessonCalls::default(),
            queries: PendingQueries::default(),
            checker: SafetyChecker::default(),
            reports: Vec::new(),
            is_frame_due: true,
            frame_requests: Vec::new(),
            sent_messages: VecDeque::new(),
            lost_messages: Vec::new(),
            delayed_messages: Vec::new(),
            pending_hashes: BTreeSet::new(),
            hash_requests: Vec::new(),
            command_ids: BTreeMap::new(),
            exited_command_ids: BTreeMap::new(),
            next_command: 1,
        };
        for node in memory.nodes {
            let latency = conductor.boot.settings.disk_latency_us;
            let mut state = NodeState::new(node.number, node.existing, latency);
            state.disk_lost = node.disk_lost;
            state.auto_promote = node.promote;
            conductor.nodes.insert(node.number, state);
        }
        let (lost, whole): (Vec<NodeNumber>, Vec<NodeNumber>) =
            conductor.nodes.keys().copied().partition(|number| conductor.nodes[number].disk_lost);
        for number in whole {
            let image = conductor.boot.disks.get(&number).cloned().unwrap_or_default();
            conductor.spawn(number, Some(image));
        }
        lost.into_iter().for_each(|number| conductor.replace_member(number));
        conductor
    }

    /// Executes a queued [`Request::Start`] immediately, and returns false if there is none. Call
    /// this only before taking the first tasks; the previous experiment's nodes are then never
    /// spawned.
    pub fn skip_to_start(&mut self) -> bool {
        let index = self.requests.iter().position(|it| matches!(it, Request::Start { .. }));
        let Some(Request::Start { settings }) = index.and_then(|at| self.requests.remove(at))
        else {
            return false;
        };
        self.restart_experiment(BootConfig { settings, ..BootConfig::default() }, self.pacer.speed);
        true
    }

    /// Queues a request from the web UI. The conductor handles it between two rounds.
    pub fn request(&mut self, request: Request) {
        self.requests.push_back(request);
    }

    /// Sets the real time, in milliseconds.
    pub fn tick(&mut self, real_ms: f64) {
        self.pacer.tick(real_ms, self.now);
    }

    /// Whether virtual time can advance without waiting for real time.
    pub fn is_busy(&self) -> bool {
        self.replay.is_some() || self.pacer.is_busy() || !self.requests.is_empty()
    }

    /// Whether time runs at full speed without a known end.
    pub fn is_free_running(&self) -> bool {
        self.pacer.is_free_running()
    }

    /// Whether a run is being replayed.
    pub fn is_replaying(&self) -> bool {
        self.replay.is_some()
    }

    /// The virtual time.
    pub fn now(&self) -> Nanos {
        self.now
    }

    pub fn settings(&self) -> &Settings {
        &self.boot.settings
    }

    /// How many elections have had a winner.
    pub fn election_count(&self) -> usize {
        self.script.winners().count()
    }

    /// Whether a membership change for this node is in progress.
    pub fn has_membership_change(&self, node: NodeNumber) -> bool {
        self.membership_changes.iter().any(|operation| operation.node() == node)
    }

    /// Whether the node is a learner whose promotion is pending. It is already a member, so its
    /// process can be started.
    pub fn awaits_promotion(&self, node: NodeNumber) -> bool {
        let of_node = self.membership_changes.iter().filter(|operation| operation.node() == node);
        let mut promotions =
            of_node.map(|operation| *operation == MembershipChange::Promote { node });
        promotions.next() == Some(true) && promotions.all(|is_one| is_one)
    }

    /// Whether `caller` can call `other` and receive its responses.
    pub fn can_call(&self, caller: NodeNumber, other: NodeNumber) -> bool {
        self.links.can_call(caller, other)
    }

    /// Whether each of the two nodes can call the other and receive its responses.
    pub fn are_connected(&self, one: NodeNumber, other: NodeNumber) -> bool {
        self.links.can_call(one, other) && self.links.can_call(other, one)
    }

    /// Whether the link between two nodes has no faults and still has its initial settings.
    pub fn is_link_healthy(&self, one: NodeNumber, other: NodeNumber) -> bool {
        let usual = self.boot.settings.network;
        self.are_connected(one, other) && self.links.has_settings((one, other), usual)
    }

    /// Handles the next request. Returns false if there is none.
    fn handle_next_request(&mut self) -> bool {
        let Some(request) = self.next_request() else { return false };
        match request {
            Request::Start { settings } => {
                let speed = self.pacer.speed;
                self.restart_experiment(BootConfig { settings, ..BootConfig::default() }, speed);
            }
            Request::Act { id, action } => {
                let allowed = !matches!(
                    action,
                    Action::Exec { .. }
                        | Action::Burst(_)
                        | Action::Input { .. }
                        | Action::Interrupt { .. }
                        | Action::Failed { .. }
                );
                self.slow_down_for(&action);
                let result = match allowed {
                    true => self.act(action).map(|()| LabResponse::Nothing),
                    false => Err("`act` does not accept this action".to_owned()),
                };
                self.respond(id, result);
            }
            first @ Request::Exec { .. } => self.exec_burst(first),
            Request::Input { id, line } => {
                self.pacer.expect_request(self.now);
                self.act_on_command(id, |id| Action::Input { id, line });
            }
            Request::Interrupt { id } => self.act_on_command(id, |id| Action::Interrupt { id }),
            Request::Run { id, millis } => self.run_for(id, millis),
            Request::Speed(speed) => {
                self.pacer.set_speed(speed, self.now);
                self.is_frame_due = true;
            }
            Request::SlowMotion(mode) => self.pacer.slowdown = Slowdown::new(mode),
            Request::Lesson(mode) => self.pacer.lesson = mode,
            // Nothing to do: `next_request` has held this request back until the slow-motion
            // messages arrived.
            Request::CatchUp => {}
            Request::Step(step) => {
                self.pacer.set_speed(Speed::Paused, self.now);
                self.pacer.step = Some(step);
            }
            Request::Visible(visible) => self.pacer.set_visible(visible, self.now),
            Request::Frame { id } => self.frame_requests.push((id, self.time_limit())),
            Request::State { id } => self.request_hashes(id),
            Request::Query { id, query } => self.handle_query(id, query),
            Request::Holds { id, condition } => self.handle_condition_query(id, &condition),
            Request::Until { id, condition, limit_ms } => self.run_until(id, &condition, limit_ms),
            Request::Show { id, millis, speed } => self.run_paced(id, millis, speed),
            Request::Hurry => self.pacer.fast_forward(self.now),
            Request::ShowSpeed(speed) => self.pacer.set_paced_speed(speed, self.now),
            Request::TraceHash { id } => {
                let hash = self.trace.hash();
                self.respond(id, Ok(LabResponse::Text(hash)));
            }
            Request::Save { id } => self.save(id, SaveAs::File, None),
            Request::Link { id, until } => self.save(id, SaveAs::Link, until),
            Request::Past { id, until } => self.save_past(id, until),
            Request::GoBack { id, until } => self.rewind(id, until),
            Request::Load { id, experiment } => self.load(id, &experiment),
            // The host handles this request itself.
            Request::TakeOver => {}
        }
        true
    }

    /// Prepares to show the effects of an action in slow motion.
    fn slow_down_for(&mut self, action: &Action) {
        self.pacer.slowdown.renew_budget();
        if let Action::Crash(node) | Action::Pause(node) | Action::Isolate(node) = action
            && self.leader() == Some(*node)
        {
            let timeout = u64::from(self.boot.settings.election_ms) * crate::protocol::MILLISECOND;
            self.pacer.slowdown.expect_election(self.now, timeout);
        }
    }

    fn respond(&mut self, id: u64, result: Result<LabResponse, String>) {
        self.reports.push(Report::Done { id, result });
    }

    /// Starts all commands at the head of the queue at the same virtual time. Commands that a
    /// script starts together thus do not wait for each other.
    fn exec_burst(&mut self, first: Request) {
        self.requests.push_front(first);
        let mut burst = Vec::new();
        while let Some(Request::Exec { id: ui_id, line, node, input, advance }) =
            self.requests.pop_front_if(|request| matches!(request, Request::Exec { .. }))
        {
            let id = self.next_command;
            let action = Action::Exec { id, line, node, input };
            if let Err(message) = self.check(&action) {
                self.reject_command(ui_id, &message);
                continue;
            }
            self.next_command += 1;
            self.command_ids.insert(id, ui_id);
            if advance && self.pacer.is_paused() {
                self.pacer.advancing_commands.insert(id);
            }
            if !advance {
                self.pacer.expect_request(self.now);
            }
            burst.push(action);
        }
        let action = match burst.len() {
            0 => return,
            1 => burst.remove(0),
            _ => Action::Burst(burst),
        };
        self.reports.push(Report::CommandsAt(self.now));
        // Each command has already been checked.
        let _ = self.act(action);
    }

    fn reject_command(&mut self, ui_id: u64, message: &str) {
        let data = format!("Error: {message}\n").into_bytes();
        let stream = crate::protocol::OutputStream::Stderr;
        self.reports.push(Report::Output { id: ui_id, stream, data });
        self.reports.push(Report::Exit { id: ui_id, code: 128 });
    }

    fn act_on_command(&mut self, ui_id: u64, make: impl FnOnce(u64) -> Action) {
        let own = self.command_ids.iter().find(|(_, page)| **page == ui_id).map(|(own, _)| *own);
        if let Some(own) = own.filter(|own| self.client.is_running(*own)) {
            // The action targets a command and not a node, so it cannot fail.
            let _ = self.act(make(own));
        }
    }

    fn run_for(&mut self, id: u64, millis: f64) {
        if !(0.0..=1e12).contains(&millis) {
            return self
                .respond(id, Err(format!("{millis} is not a valid number of milliseconds")));
        }
        self.cancel_run();
        let end = self.now + (millis * crate::protocol::MILLISECOND as f64).round() as Nanos;
        self.pacer.run = Some((id, end));
    }

    /// Pauses time, and fails the request that was waiting for the current run to end.
    fn cancel_run(&mut self) {
        self.pacer.set_speed(Speed::Paused, self.now);
        self.queries.stop_condition = None;
        if let Some(former) = self.pacer.end_run(self.now) {
            self.respond(former, Err("another run has replaced this one".to_owned()));
        }
    }

    /// Ends the experiment and begins another one.
    fn restart_experiment(&mut self, boot: BootConfig, speed: Speed) {
        let ended: Vec<NodeNumber> =
            self.nodes.values().filter(|n| n.has_process()).map(|n| n.number).collect();
        let gone: Vec<NodeNumber> = self.nodes.keys().copied().collect();
        let mut next = Conductor::with_speed(boot, speed);
        next.recorder = self.recorder.as_ref().map(|_| ActivityRecorder::default());
        next.pacer.slowdown = Slowdown::new(self.pacer.slowdown.mode);
        next.pacer.lesson = self.pacer.lesson.min(LessonMode::Running);
        let begin = std::mem::take(&mut next.tasks);
        let unwanted = gone.into_iter().filter(|node| !next.nodes.contains_key(node));
        let kill = ended.into_iter().map(|node| Task::Kill { node });
        next.tasks =
            kill.chain(unwanted.map(|node| Task::DeleteDisk { node })).chain(begin).collect();
        next.requests = std::mem::take(&mut self.requests);
        next.reports = std::mem::take(&mut self.reports);
        next.frame_requests = self.frame_requests.iter().map(|(id, _)| (*id, 0)).collect();
        // Fail the requests that are still pending in the old experiment.
        let over = || Err("another experiment began".to_owned());
        let running = [self.pacer.run.map(|(id, _)| id), self.replay.as_ref().map(|it| it.request)];
        let waiting = running.into_iter().flatten().chain(self.hash_requests.drain(..));
        next.reports.extend(waiting.map(|id| Report::Done { id, result: over() }));
        let commands = self.command_ids.values();
        next.reports.extend(commands.map(|id| Report::Exit { id: *id, code: 130 }));
        *self = next;
    }

    fn node(&mut self, number: NodeNumber) -> &mut NodeState {
        let latency = self.boot.settings.disk_latency_us;
        self.nodes.entry(number).or_insert_with(|| NodeState::new(number, true, latency))
    }

    fn queue_input(&mut self, node: NodeNumber, input: Input) {
        let now = self.now;
        let state = self.node(node);
        if state.has_process() {
            state.inputs.push((now, input));
        }
    }

    /// Starts the node's process.
    fn spawn(&mut self, node: NodeNumber, image: Option<DiskImage>) {
        let image = image.or(self.node(node).image.take());
        self.tasks.push_back(Task::Spawn { node, image });
        if self.node(node).is_superseded {
            self.checker.disable();
        }
        let initial = self.initial_cluster_of(node);
        let settings = &self.boot.settings;
        let (heartbeat_ms, election_ms) = (settings.heartbeat_ms, settings.election_ms);
        let (snapshot_count, mut tuning) = (settings.snapshot_count, settings.tuning);
        let self_healing = self.self_healing;
        let later_timeouts = later_timeouts(settings, node);
        let first_leader = settings.leader;
        let is_held_back = self.only_candidate.is_some_and(|candidate| candidate != node);
        let seed = derive_seed(settings.seed, self.boots);
        let now = self.now;
        let state = self.node(node);
        tuning.quota_bytes = state.quota_bytes.unwrap_or(tuning.quota_bytes);
        state.incarnation += 1;
        state.condition = Condition::Starting;
        let setup = NodeSetup {
            number: node,
            seed: process_seed(seed, node, state.incarnation),
            incarnation: state.incarnation,
            initial,
            existing: state.joins_existing,
            heartbeat_ms,
            election_ms: state.election_ms.unwrap_or(election_ms),
            snapshot_count,
            tuning,
            disk: state.disk,
            tamper: state.pending_tampering.take(),
            force_new_cluster: state.force_new_cluster,
            force_bootstrap: std::mem::take(&mut state.force_bootstrap),
            accept_data_loss: false,
            clock_ahead_ms: 0,
            is_wiped: state.is_wiped,
            self_healing: self_healing || state.self_healing,
            first_timeout: match first_leader.filter(|_| now == 0) {
                Some(leader) => TimeoutBand::ranked(usize::from(leader != node), 2),
                None => later_timeouts,
            },
            later_timeouts,
        };
        let permille = state.clock_permille;
        state.inputs.push((now, Input::Start(Box::new(setup))));
        if permille != crate::node::NORMAL_RATE {
            state.inputs.push((now, Input::Clock { permille }));
        }
        if is_held_back {
            state.inputs.push((now, Input::HoldBack(true)));
        }
        self.save_metadata();
    }

    /// The members in the node's `--initial-cluster` setting.
    fn initial_cluster_of(&self, node: NodeNumber) -> Vec<NodeNumber> {
        match self.nodes.get(&node) {
            Some(state) if !state.joins_existing => self.initial_members.clone(),
            _ => self.nodes.keys().copied().collect(),
        }
    }

    /// Removes the data of a node that was removed from the cluster.
    fn remove_node(&mut self, node: NodeNumber) {
        self.logs.on_disk_lost(node);
        if let Some(state) = self.nodes.remove(&node) {
            self.removed_incarnations.insert(node, state.incarnation);
        }
        self.tasks.push_back(Task::DeleteDisk { node });
        self.save_metadata();
    }

    /// Saves the metadata that is needed to resume this cluster after a page reload.
    fn save_metadata(&mut self) {
        let node = |state: &NodeState| NodeMetadata {
            number: state.number,
            existing: state.joins_existing,
            disk_lost: state.disk_lost,
            promote: state.auto_promote,
        };
        let memory = ClusterMetadata {
            settings: self.boot.settings.clone(),
            boots: self.boots + 1,
            nodes: self.nodes.values().map(node).collect(),
            initial: self.initial_members.clone(),
        };
        if let Ok(text) = serde_json::to_string(&memory) {
            self.tasks.retain(|task| !matches!(task, Task::SaveMetadata(_)));
            self.tasks.push_back(Task::SaveMetadata(text));
        }
    }

    /// The running nodes, in order.
    fn running_nodes(&self) -> Vec<NodeNumber> {
        self.nodes.values().filter(|state| state.is_running()).map(|state| state.number).collect()
    }

    /// The nodes that a command sends its requests to, in order.
    fn endpoints_for(&self, node: Option<NodeNumber>) -> Vec<NodeNumber> {
        match node {
            Some(node) => vec![node],
            None if self.running_nodes().is_empty() => self.nodes.keys().copied().collect(),
            None => self.running_nodes(),
        }
    }

    fn record(&mut self, node: NodeNumber, kind: TraceEventKind) {
        self.push_record(Record { at: self.now, node, what: kind });
    }

    /// Appends a record to the trace and to the history.
    fn push_record(&mut self, record: Record) {
        if let Some(recorder) = &mut self.recorder {
            recorder.diagram.record(&record);
        }
        self.history.push(&record);
        self.trace.push(record);
    }
}

/// The band of a node's election timeouts, by its place in [`Settings::successors`].
fn later_timeouts(settings: &Settings, node: NodeNumber) -> TimeoutBand {
    let listed = &settings.successors[..settings.successors.len().min(MAX_NODES.into())];
    let has_unlisted = listed.len() < settings.nodes.into();
    let count = listed.len() + usize::from(has_unlisted);
    match listed.iter().position(|it| *it == node) {
        Some(rank) => TimeoutBand::ranked(rank, count),
        None if listed.is_empty() => TimeoutBand::WHOLE,
        None => TimeoutBand::ranked(count - 1, count),
    }
}

/// The seed of one process of a node or a simulated client.
fn process_seed(seed: u64, number: NodeNumber, incarnation: u32) -> u64 {
    derive_seed(seed, (u64::from(number) << 32) + u64::from(incarnation))
}

/// Derives an independent seed for one component of the experiment, identified by `part`.
pub(crate) fn derive_seed(seed: u64, part: u64) -> u64 {
    SplitMix64(seed ^ part.wrapping_mul(0x9e37_79b9_7f4a_7c15)).next_u64()
}
