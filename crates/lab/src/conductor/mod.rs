//! The conductor: virtual time, the network between the nodes, and the visitor's actions.
//!
//! Its host (a Web Worker, or a native test) requests [`Task`]s, carries them out, and reports the
//! results.
//!
//! A *round* is a period of virtual time that is shorter than the fastest message. Within it, no
//! node can notice what another one does, so all nodes run in parallel (conservative lookahead).
//! Afterwards, the conductor sorts their outputs by time, node, and the order within the node. The
//! trace therefore depends only on the seed and the actions, and not on the length of the rounds or
//! on which node finished first.
//!
//! Actions take place between rounds, after all events that are due at the same time.

mod actions;
mod activity;
mod answers;
mod bandwidth;
mod chart;
mod check;
mod clients;
mod describe;
mod entry_labels;
mod experiment;
mod history;
mod journal;
pub(crate) mod labels;
mod lesson;
mod logs;
mod looks;
mod network;
mod nodes;
mod operations;
mod outcome;
mod pace;
mod packed;
mod replay;
mod requests;
mod round;
mod rules;
mod slow_motion;
mod tools;
mod trace;
mod view;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use coracle_core::platform::SplitMix64;
use serde::{Deserialize, Serialize};

use self::activity::Recorder;
use self::check::Checker;
use self::clients::Clients;
pub(crate) use self::clients::is_client;
use self::experiment::{Experiment, Memory, RememberedNode};
use self::history::History;
use self::journal::Journal;
pub use self::labels::entry as entry_label;
use self::lesson::LessonCalls;
use self::logs::Logs;
use self::looks::Looks;
use self::network::Links;
use self::nodes::NodeState;
use self::outcome::Awaiting;
use self::pace::Pace;
use self::replay::Replay;
use self::requests::Requests;
use self::round::Parcel;
use self::slow_motion::Slowdown;
pub use self::tools::{TOOLS, TOOLS_HELP, is_tool};
use self::trace::Trace;
use crate::client::{ClientProcess, Operation};
use crate::looks::Look;
use crate::protocol::{
    Action, Answer, Condition, Flight, Input, LessonMode, MAX_NODES, MessageKind, Nanos,
    NodeNumber, NodeSetup, PacketId, Record, Report, Request, Settings, Speed, StepInput, What,
};

/// The files of a disk, by name.
pub type DiskImage = BTreeMap<String, Vec<u8>>;

/// The start of an experiment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Boot {
    pub settings: Settings,
    /// The text of the last [`Task::Remember`], if the disks are from an earlier cluster.
    pub memory: Option<String>,
    pub disks: BTreeMap<NodeNumber, DiskImage>,
}

impl Boot {
    /// Whether the disks are those of an earlier cluster, and most of its nodes have a log.
    pub fn has_cluster(&self) -> bool {
        let memory =
            self.memory.as_deref().and_then(|text| serde_json::from_str::<Memory>(text).ok());
        let mut nodes = memory.map(|memory| memory.nodes).unwrap_or_default();
        nodes.retain(|node| !node.disk_lost && !node.promote);
        let is_log =
            |(name, data): (&String, &Vec<u8>)| name.starts_with("wal-") && !data.is_empty();
        let disks = nodes.iter().filter_map(|node| self.disks.get(&node.number));
        disks.filter(|disk| disk.iter().any(is_log)).count() >= nodes.len().div_ceil(2).max(1)
    }
}

/// Work for the host, which must keep the order.
#[derive(Clone, Debug, PartialEq)]
pub enum Task {
    /// Create a new process for the node. With `image`, replace the content of its disk first.
    Spawn { node: NodeNumber, image: Option<DiskImage> },
    /// End the node's process immediately, and keep its disk.
    Kill { node: NodeNumber },
    /// Delete the node's disk.
    Discard { node: NodeNumber },
    /// Run the node's process, and report with [`Conductor::stepped`] or [`Conductor::died`].
    Step { node: NodeNumber, input: StepInput },
    /// Query the node's process without running it, and report with [`Conductor::saw`].
    Look { node: NodeNumber, look: Look },
    /// Store this text beside the disks.
    Remember(String),
}

/// A running experiment.
pub struct Conductor {
    boot: Boot,
    boots: u64,
    /// All events up to this time have been handled.
    now: Nanos,
    pace: Pace,
    nodes: BTreeMap<NodeNumber, NodeState>,
    /// How many times removed nodes were started. A node that takes the place of a removed one
    /// continues counting, so that its random numbers and messages differ.
    former_starts: BTreeMap<NodeNumber, u32>,
    /// The members of the cluster when it was formed.
    initial: Vec<NodeNumber>,
    /// The terminal and the operator.
    client: ClientProcess,
    /// The clients in the picture.
    clients: Clients,
    /// Changes of the membership that have not ended.
    operations: Vec<Operation>,
    /// See [`Action::CancelChanges`].
    cancel_changes: Option<u32>,
    /// See [`Action::SelfHealing`].
    self_healing: bool,
    links: Links,
    rules: rules::Rules,
    /// Packets that have not arrived, by arrival time and number.
    parcels: BTreeMap<(Nanos, PacketId), Parcel>,
    /// The arrival time of each of these packets.
    flights: BTreeMap<PacketId, Nanos>,
    next_packet: PacketId,
    /// The kinds of open calls between members, by caller, receiver and call number.
    calls: BTreeMap<(NodeNumber, NodeNumber, u64), MessageKind>,
    round: Option<round::Round>,
    /// Consequences of earlier rounds, by time and order.
    later: BTreeMap<(Nanos, u64), round::Later>,
    next_later: u64,
    tasks: VecDeque<Task>,
    requests: VecDeque<Request>,
    actions: Vec<(Nanos, Action)>,
    /// The repetition of a run, if there is one.
    replay: Option<Replay>,
    trace: Trace,
    history: History,
    logs: Logs,
    journal: Journal,
    /// The steps of clients' requests.
    followed: Requests,
    /// What the pictures need, if a page shows the experiment.
    recorder: Option<Recorder>,
    lesson_calls: LessonCalls,
    looks: Looks,
    checker: Checker,
    /// See [`Lab::highest_commit`](crate::protocol::Lab::highest_commit).
    highest_commit: u64,
    reports: Vec<Report>,
    /// Whether the experiment has begun, or a speed was chosen, since the last frame.
    owes_frame: bool,
    /// The open [`Request::Frame`]s, each with the limit of time when it was carried out.
    frame_requests: Vec<(u64, Nanos)>,
    sent: VecDeque<Flight>,
    lost: Vec<(PacketId, Nanos)>,
    delayed: Vec<(PacketId, Nanos)>,
    /// Nodes whose hashes are missing, and the requests that wait for all hashes.
    hashes: BTreeSet<NodeNumber>,
    hash_requests: Vec<u64>,
    /// The numbers that the page uses for the terminal's commands, by the conductor's numbers.
    commands: BTreeMap<u64, u64>,
    next_command: u64,
}

impl Conductor {
    /// A new experiment at virtual time zero, at the speed of real time.
    pub fn new(boot: Boot) -> Conductor {
        Conductor::begin(boot, Speed::Rate(1.0))
    }

    /// Also records what the page's pictures need: labels, and [`Look::Activity`].
    #[must_use]
    pub fn with_pictures(mut self) -> Conductor {
        self.recorder = Some(Recorder::default());
        self
    }

    /// Lets virtual time catch up with the real milliseconds for which the visitor has already
    /// waited, at most until the first election. The run stays the same.
    #[must_use]
    pub fn with_head_start(mut self, real_ms: f64) -> Conductor {
        self.pace.set_head_start(real_ms);
        self
    }

    fn begin(boot: Boot, speed: Speed) -> Conductor {
        let memory = boot.memory.as_deref().and_then(|text| serde_json::from_str(text).ok());
        let memory: Memory = memory.unwrap_or_else(|| {
            let initial: Vec<NodeNumber> = (1..=boot.settings.nodes.clamp(1, MAX_NODES)).collect();
            let node = |number: &NodeNumber| RememberedNode {
                number: *number,
                existing: false,
                disk_lost: false,
                promote: false,
            };
            let nodes = initial.iter().map(node).collect();
            Memory { settings: boot.settings.clone(), boots: 0, nodes, initial }
        });
        let seed = mix(boot.settings.seed, memory.boots);
        let mut conductor = Conductor {
            now: 0,
            pace: Pace::new(speed),
            nodes: BTreeMap::new(),
            former_starts: BTreeMap::new(),
            initial: memory.initial,
            client: ClientProcess::new(seed),
            clients: Clients::default(),
            operations: Vec::new(),
            cancel_changes: None,
            highest_commit: 0,
            self_healing: false,
            links: Links::new(seed, boot.settings.network),
            rules: rules::Rules::default(),
            boots: memory.boots,
            boot,
            parcels: BTreeMap::new(),
            flights: BTreeMap::new(),
            next_packet: 1,
            calls: BTreeMap::new(),
            round: None,
            later: BTreeMap::new(),
            next_later: 0,
            tasks: VecDeque::new(),
            requests: VecDeque::new(),
            actions: Vec::new(),
            replay: None,
            trace: Trace::default(),
            history: History::default(),
            logs: Logs::default(),
            journal: Journal::default(),
            followed: Requests::default(),
            recorder: None,
            lesson_calls: LessonCalls::default(),
            looks: Looks::default(),
            checker: Checker::default(),
            reports: Vec::new(),
            owes_frame: true,
            frame_requests: Vec::new(),
            sent: VecDeque::new(),
            lost: Vec::new(),
            delayed: Vec::new(),
            hashes: BTreeSet::new(),
            hash_requests: Vec::new(),
            commands: BTreeMap::new(),
            next_command: 1,
        };
        for node in memory.nodes {
            let latency = conductor.boot.settings.disk_latency_us;
            let mut state = NodeState::new(node.number, node.existing, latency);
            state.disk_lost = node.disk_lost;
            state.promote = node.promote;
            conductor.nodes.insert(node.number, state);
        }
        let (lost, whole): (Vec<NodeNumber>, Vec<NodeNumber>) =
            conductor.nodes.keys().copied().partition(|number| conductor.nodes[number].disk_lost);
        for number in whole {
            let image = conductor.boot.disks.get(&number).cloned().unwrap_or_default();
            conductor.spawn(number, Some(image));
        }
        lost.into_iter().for_each(|number| conductor.replace(number));
        conductor
    }

    /// Carries out a queued [`Request::Start`] at once; returns false if there is none. Only before
    /// the first tasks, whose nodes are then never started.
    pub fn skip_to_start(&mut self) -> bool {
        let place = self.requests.iter().position(|it| matches!(it, Request::Start { .. }));
        let Some(Request::Start { settings }) = place.and_then(|at| self.requests.remove(at))
        else {
            return false;
        };
        self.start_over(Boot { settings, ..Boot::default() }, self.pace.speed);
        true
    }

    /// Queues a request of the page. The conductor carries it out between two rounds.
    pub fn request(&mut self, request: Request) {
        self.requests.push_back(request);
    }

    /// Sets the real time, in milliseconds.
    pub fn tick(&mut self, real_ms: f64) {
        self.pace.tick(real_ms, self.now);
    }

    /// Whether virtual time can advance without waiting for real time.
    pub fn is_busy(&self) -> bool {
        self.replay.is_some() || self.pace.is_busy() || !self.requests.is_empty()
    }

    /// Whether time runs at full speed without a known end.
    pub fn is_racing(&self) -> bool {
        self.pace.is_racing()
    }

    /// Whether a run is being repeated.
    pub fn is_repeating(&self) -> bool {
        self.replay.is_some()
    }

    /// The virtual time.
    pub fn now(&self) -> Nanos {
        self.now
    }

    /// Whether a change of the membership that concerns this node has not ended.
    pub fn is_changing(&self, node: NodeNumber) -> bool {
        self.operations.iter().any(|operation| operation.node() == node)
    }

    /// Whether the node is a learner that waits for its promotion. Its process can be started.
    pub fn awaits_promotion(&self, node: NodeNumber) -> bool {
        let of_node = self.operations.iter().filter(|operation| operation.node() == node);
        let mut promotions = of_node.map(|operation| *operation == Operation::Promote { node });
        promotions.next() == Some(true) && promotions.all(|is_one| is_one)
    }

    /// Whether `caller` can call `other` and receive its answers.
    pub fn can_call(&self, caller: NodeNumber, other: NodeNumber) -> bool {
        self.links.can_call(caller, other)
    }

    /// Whether each of two nodes can call the other one and receive its answers.
    pub fn are_connected(&self, one: NodeNumber, other: NodeNumber) -> bool {
        self.links.can_call(one, other) && self.links.can_call(other, one)
    }

    /// Whether the link between two nodes is as it was at the start.
    pub fn is_link_healthy(&self, one: NodeNumber, other: NodeNumber) -> bool {
        let usual = self.boot.settings.network;
        self.are_connected(one, other) && self.links.behaves_like((one, other), usual)
    }

    /// Carries out the next request, if there is one.
    fn carry_out_a_request(&mut self) -> bool {
        let Some(request) = self.next_request() else { return false };
        match request {
            Request::Start { settings } => {
                let speed = self.pace.speed;
                self.start_over(Boot { settings, ..Boot::default() }, speed);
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
                    true => self.act(action).map(|()| Answer::Nothing),
                    false => Err("`act` does not accept this action".to_owned()),
                };
                self.answer(id, result);
            }
            first @ Request::Exec { .. } => self.exec_burst(first),
            Request::Input { id, line } => {
                self.pace.expect_request(self.now);
                self.act_on_command(id, |id| Action::Input { id, line });
            }
            Request::Interrupt { id } => self.act_on_command(id, |id| Action::Interrupt { id }),
            Request::Run { id, millis } => self.run(id, millis),
            Request::Speed(speed) => {
                self.pace.set_speed(speed, self.now);
                self.owes_frame = true;
            }
            Request::SlowMotion(mode) => self.pace.slow = Slowdown::new(mode),
            Request::Lesson(mode) => self.pace.lesson = mode,
            // `next_request` has held it back until the messages arrived.
            Request::CatchUp => {}
            Request::Step(step) => {
                self.pace.set_speed(Speed::Paused, self.now);
                self.pace.step = Some(step);
            }
            Request::Visible(visible) => self.pace.set_visible(visible, self.now),
            Request::Frame { id } => self.frame_requests.push((id, self.limit())),
            Request::State { id } => self.ask_hashes(id),
            Request::Look { id, look } => self.look_for_page(id, look),
            Request::Holds { id, condition } => self.holds(id, &condition),
            Request::Until { id, condition, limit_ms } => self.until(id, &condition, limit_ms),
            Request::Show { id, millis, speed } => self.run_shown(id, millis, speed),
            Request::Hurry => self.pace.hurry(self.now),
            Request::ShowSpeed(speed) => self.pace.set_shown_speed(speed, self.now),
            Request::TraceHash { id } => {
                let hash = self.trace.hash();
                self.answer(id, Ok(Answer::Text(hash)));
            }
            Request::Save { id } => {
                let hash = self.trace.hash();
                let saved = Experiment::new(&self.boot, &self.actions, self.now, hash);
                self.answer_with_outcome(id, Awaiting::Save(Box::new(saved)));
            }
            Request::Link { id, until } => self.link(id, until),
            Request::GoBack { id, until } => self.go_back(id, until),
            Request::Load { id, experiment } => self.load(id, &experiment),
            // The host handles this request itself.
            Request::TakeOver => {}
        }
        true
    }

    /// Prepares slow motion for what follows from an action.
    fn slow_down_for(&mut self, action: &Action) {
        self.pace.slow.acted();
        if let Action::Crash(node) | Action::Pause(node) | Action::Isolate(node) = action
            && self.leader() == Some(*node)
        {
            let timeout = u64::from(self.boot.settings.election_ms) * crate::protocol::MILLISECOND;
            self.pace.slow.expect_election(self.now, timeout);
        }
    }

    fn link(&mut self, id: u64, until: Option<Nanos>) {
        let past = until.filter(|until| *until < self.now);
        let until = past.unwrap_or(self.now);
        // The trace has one hash, that of now.
        let hash = past.map_or_else(|| self.trace.hash(), |_| String::new());
        let actions: Vec<_> = self.actions.iter().filter(|(at, _)| *at <= until).cloned().collect();
        match Experiment::for_link(&self.boot, &actions, until, &hash) {
            Ok(link) if past.is_none() => self.answer_with_outcome(id, Awaiting::Link(link.into())),
            // The outcome of an earlier moment is no longer known.
            link => self.answer(id, link.and_then(|link| link.to_link()).map(Answer::Text)),
        }
    }

    fn answer(&mut self, id: u64, result: Result<Answer, String>) {
        self.reports.push(Report::Done { id, result });
    }

    /// Starts all commands at the head of the queue at the same virtual time. Commands that a
    /// script starts together thus do not wait for each other.
    fn exec_burst(&mut self, first: Request) {
        self.requests.push_front(first);
        let mut burst = Vec::new();
        while let Some(Request::Exec { id: page_id, line, node, input, advance }) =
            self.requests.pop_front_if(|request| matches!(request, Request::Exec { .. }))
        {
            let id = self.next_command;
            let action = Action::Exec { id, line, node, input };
            if let Err(sentence) = self.check(&action) {
                self.refuse_command(page_id, &sentence);
                continue;
            }
            self.next_command += 1;
            self.commands.insert(id, page_id);
            if advance && self.pace.paused() {
                self.pace.advancing.insert(id);
            }
            if !advance {
                self.pace.expect_request(self.now);
            }
            burst.push(action);
        }
        let action = match burst.len() {
            0 => return,
            1 => burst.remove(0),
            _ => Action::Burst(burst),
        };
        // Each of them was checked before.
        let _ = self.act(action);
    }

    fn refuse_command(&mut self, page_id: u64, sentence: &str) {
        let data = format!("Error: {sentence}\n").into_bytes();
        let stream = crate::protocol::Stream::Stderr;
        self.reports.push(Report::Output { id: page_id, stream, data });
        self.reports.push(Report::Exit { id: page_id, code: 128 });
    }

    fn act_on_command(&mut self, page_id: u64, make: impl FnOnce(u64) -> Action) {
        let own = self.commands.iter().find(|(_, page)| **page == page_id).map(|(own, _)| *own);
        if let Some(own) = own.filter(|own| self.client.is_running(*own)) {
            // The action does not name a node, so it cannot fail.
            let _ = self.act(make(own));
        }
    }

    fn run(&mut self, id: u64, millis: f64) {
        if !(0.0..=1e12).contains(&millis) {
            return self.answer(id, Err(format!("{millis} is not a valid number of milliseconds")));
        }
        self.end_former_run();
        let end = self.now + (millis * crate::protocol::MILLISECOND as f64).round() as Nanos;
        self.pace.run = Some((id, end));
    }

    /// Pauses time, and answers the request that was waiting for the end of the run with an error.
    fn end_former_run(&mut self) {
        self.pace.set_speed(Speed::Paused, self.now);
        self.looks.until = None;
        if let Some(former) = self.pace.end_run(self.now) {
            self.answer(former, Err("another run has replaced this one".to_owned()));
        }
    }

    /// Ends the experiment and begins another one.
    fn start_over(&mut self, boot: Boot, speed: Speed) {
        let ended: Vec<NodeNumber> =
            self.nodes.values().filter(|n| n.has_process()).map(|n| n.number).collect();
        let gone: Vec<NodeNumber> = self.nodes.keys().copied().collect();
        let mut next = Conductor::begin(boot, speed);
        next.recorder = self.recorder.as_ref().map(|_| Recorder::default());
        next.pace.slow = Slowdown::new(self.pace.slow.mode);
        next.pace.lesson = self.pace.lesson.min(LessonMode::Running);
        let begin = std::mem::take(&mut next.tasks);
        let unwanted = gone.into_iter().filter(|node| !next.nodes.contains_key(node));
        let kill = ended.into_iter().map(|node| Task::Kill { node });
        next.tasks = kill.chain(unwanted.map(|node| Task::Discard { node })).chain(begin).collect();
        next.requests = std::mem::take(&mut self.requests);
        next.reports = std::mem::take(&mut self.reports);
        next.frame_requests = self.frame_requests.iter().map(|(id, _)| (*id, 0)).collect();
        // Requests to the ended experiment get an error.
        let over = || Err("another experiment began".to_owned());
        let waiting =
            self.pace.run.map(|(id, _)| id).into_iter().chain(self.hash_requests.drain(..));
        next.reports.extend(waiting.map(|id| Report::Done { id, result: over() }));
        let commands = self.commands.values();
        next.reports.extend(commands.map(|id| Report::Exit { id: *id, code: 130 }));
        *self = next;
    }

    fn node(&mut self, number: NodeNumber) -> &mut NodeState {
        let latency = self.boot.settings.disk_latency_us;
        self.nodes.entry(number).or_insert_with(|| NodeState::new(number, true, latency))
    }

    fn input(&mut self, node: NodeNumber, input: Input) {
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
            self.checker.give_up();
        }
        let initial = self.initial_of(node);
        let settings = &self.boot.settings;
        let (heartbeat_ms, election_ms) = (settings.heartbeat_ms, settings.election_ms);
        let (snapshot_count, mut tuning) = (settings.snapshot_count, settings.tuning);
        let all_heal = self.self_healing;
        let seed = mix(settings.seed, self.boots);
        let now = self.now;
        let state = self.node(node);
        tuning.quota_bytes = state.quota_bytes.unwrap_or(tuning.quota_bytes);
        state.incarnation += 1;
        state.condition = Condition::Starting;
        let setup = NodeSetup {
            number: node,
            seed: mix(seed, (u64::from(node) << 32) + u64::from(state.incarnation)),
            incarnation: state.incarnation,
            initial,
            existing: state.existing,
            heartbeat_ms,
            election_ms: state.election_ms.unwrap_or(election_ms),
            snapshot_count,
            tuning,
            disk: state.disk,
            tamper: state.tamper.take(),
            force_new_cluster: std::mem::take(&mut state.is_forced),
            is_wiped: state.is_wiped,
            self_healing: all_heal || state.heals,
        };
        let permille = state.clock_permille;
        state.inputs.push((now, Input::Start(Box::new(setup))));
        if permille != crate::node::TRUE_RATE {
            state.inputs.push((now, Input::Clock { permille }));
        }
        self.remember();
    }

    /// The members that the node gets as its initial cluster.
    fn initial_of(&self, node: NodeNumber) -> Vec<NodeNumber> {
        match self.nodes.get(&node) {
            Some(state) if !state.existing => self.initial.clone(),
            _ => self.nodes.keys().copied().collect(),
        }
    }

    /// Removes the data of a node that was removed from the cluster.
    fn forget(&mut self, node: NodeNumber) {
        self.logs.lost(node);
        if let Some(state) = self.nodes.remove(&node) {
            self.former_starts.insert(node, state.incarnation);
        }
        self.tasks.push_back(Task::Discard { node });
        self.remember();
    }

    /// Stores what a reloaded page needs to continue with this cluster.
    fn remember(&mut self) {
        let node = |state: &NodeState| RememberedNode {
            number: state.number,
            existing: state.existing,
            disk_lost: state.disk_lost,
            promote: state.promote,
        };
        let memory = Memory {
            settings: self.boot.settings.clone(),
            boots: self.boots + 1,
            nodes: self.nodes.values().map(node).collect(),
            initial: self.initial.clone(),
        };
        if let Ok(text) = serde_json::to_string(&memory) {
            self.tasks.retain(|task| !matches!(task, Task::Remember(_)));
            self.tasks.push_back(Task::Remember(text));
        }
    }

    /// The running nodes, in order.
    fn running(&self) -> Vec<NodeNumber> {
        self.nodes.values().filter(|state| state.runs()).map(|state| state.number).collect()
    }

    /// The nodes that a command uses, in order.
    fn asked(&self, node: Option<NodeNumber>) -> Vec<NodeNumber> {
        match node {
            Some(node) => vec![node],
            None if self.running().is_empty() => self.nodes.keys().copied().collect(),
            None => self.running(),
        }
    }

    fn record(&mut self, node: NodeNumber, what: What) {
        self.tell(Record { at: self.now, node, what });
    }

    /// Appends a record to the trace and to the history.
    fn tell(&mut self, record: Record) {
        if let Some(recorder) = &mut self.recorder {
            recorder.chart.record(&record);
        }
        self.history.push(&record);
        self.trace.push(record);
    }
}

/// Derives the seed of one part of the experiment.
fn mix(seed: u64, part: u64) -> u64 {
    SplitMix64(seed ^ part.wrapping_mul(0x9e37_79b9_7f4a_7c15)).next_u64()
}
