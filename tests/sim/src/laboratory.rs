//! The laboratory without a browser: runs the conductor and its nodes in one thread.
//!
//! The conductor and the nodes are the same code as in the web UI. Only the Web Workers and the
//! browser's file system are replaced.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use coracle_core::platform::{Disk, MemoryDisk};
use coracle_core::trace::{Event, Note};
use coracle_lab::conductor::Conductor;
use coracle_lab::experiment::BootConfig;
use coracle_lab::node::{NodeProcess, step_bytes};
use coracle_lab::protocol::{
    Action, DiskImage, Frame, Lab, LabResponse, Nanos, NodeNumber, NodeView, OutputStream, Report,
    Request, Settings, Speed, StepInput, StepOutput, StorageKind, Task,
};

use crate::panics::catch;

/// What a command printed, and its exit code.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Output {
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
}

/// What an [`Observer`] receives about a node.
pub enum Observation<'a> {
    /// A process starts, with the disk of the previous process or with an empty one.
    Started { is_new: bool },
    /// The output of a step, and the process after it.
    Stepped(&'a StepOutput, &'a NodeProcess),
    /// The disk of a running process after the step in which it has opened its log.
    OpenedLog(&'a MemoryDisk),
    /// The process panicked and has exited.
    Panicked(&'a str),
}

/// Called for every start and every step of a process.
pub type Observer = Box<dyn FnMut(NodeNumber, Observation<'_>)>;

/// A laboratory in the current thread.
pub struct Laboratory {
    pub conductor: Conductor,
    disks: BTreeMap<NodeNumber, MemoryDisk>,
    processes: BTreeMap<NodeNumber, NodeProcess>,
    /// How many steps all nodes have made.
    pub steps: u64,
    /// The number of times that each node's process was started.
    start_counts: BTreeMap<NodeNumber, u64>,
    observer: Option<Observer>,
    /// If set, records the input of every step.
    pub inputs: Option<BTreeMap<NodeNumber, Vec<StepInput>>>,
    /// The metadata that the conductor last saved, for [`BootConfig::memory`].
    pub saved_metadata: Option<String>,
    reports: Vec<Report>,
    next_id: u64,
}

/// Settings for `nodes` nodes and a seed, with disks in memory.
pub fn settings(nodes: NodeNumber, seed: u64) -> Settings {
    Settings { seed, nodes, storage: StorageKind::Memory, ..Settings::default() }
}

impl Laboratory {
    /// A paused laboratory at virtual time zero.
    pub fn new(settings: Settings) -> Laboratory {
        Laboratory::boot(BootConfig { settings, ..BootConfig::default() })
    }

    pub fn boot(boot: BootConfig) -> Laboratory {
        let mut laboratory = Laboratory::unstarted(boot);
        laboratory.initialize();
        laboratory
    }

    /// A laboratory that also records the data for the web UI's visualizations.
    pub fn with_pictures(settings: Settings) -> Laboratory {
        let mut laboratory =
            Laboratory::unstarted(BootConfig { settings, ..BootConfig::default() });
        laboratory.conductor = laboratory.conductor.with_pictures();
        laboratory.initialize();
        laboratory
    }

    /// A laboratory that calls `observer` for every step.
    pub fn with_observer(settings: Settings, observer: Observer) -> Laboratory {
        let mut laboratory =
            Laboratory::unstarted(BootConfig { settings, ..BootConfig::default() });
        laboratory.observer = Some(observer);
        laboratory.initialize();
        laboratory
    }

    fn unstarted(boot: BootConfig) -> Laboratory {
        Laboratory {
            conductor: Conductor::new(boot),
            disks: BTreeMap::new(),
            processes: BTreeMap::new(),
            steps: 0,
            start_counts: BTreeMap::new(),
            observer: None,
            inputs: None,
            saved_metadata: None,
            reports: Vec::new(),
            next_id: 1,
        }
    }

    /// The divergence status of `node` relative to its peers; `None` unless it is running.
    pub fn divergence_status(
        &self,
        node: NodeNumber,
    ) -> Option<coracle_core::node::DivergenceStatus> {
        self.processes.get(&node)?.divergence_status()
    }

    fn initialize(&mut self) {
        self.conductor.request(Request::Speed(Speed::Paused));
        self.run_pending_tasks();
    }

    /// Executes the conductor's tasks until none remain.
    pub fn run_pending_tasks(&mut self) {
        loop {
            let tasks = self.conductor.next_tasks();
            if tasks.is_empty() {
                break;
            }
            for task in tasks {
                self.execute(task);
            }
        }
        self.reports.extend(self.conductor.reports(false));
    }

    fn execute(&mut self, task: Task) {
        match task {
            Task::Spawn { node, image } => {
                if let Some(observer) = &mut self.observer {
                    observer(node, Observation::Started { is_new: image.is_some() });
                }
                if let Some(image) = image {
                    self.disks.insert(
                        node,
                        disk_from_image(&image).expect("memory takes what it is given"),
                    );
                }
                let disk = self.disks.entry(node).or_default().clone();
                self.processes.insert(node, NodeProcess::new(Arc::new(disk)));
                *self.start_counts.entry(node).or_default() += 1;
            }
            Task::Kill { node } => drop(self.processes.remove(&node)),
            Task::DeleteDisk { node } => drop(self.disks.remove(&node)),
            Task::SaveMetadata(text) => self.saved_metadata = Some(text),
            Task::Query { node, query } => {
                let process = self.processes.get(&node);
                let result =
                    process.map_or(Err("it has no process".to_owned()), |it| it.query(&query));
                self.conductor.on_query_result(node, result);
            }
            Task::Step { node, input } => {
                self.steps += 1;
                if let Some(inputs) = &mut self.inputs {
                    inputs.entry(node).or_default().push(input.clone());
                }
                let process = self.processes.get_mut(&node).expect("only processes are stepped");
                if let Some(observer) = &mut self.observer {
                    match catch(|| process.step(input)) {
                        Ok(output) => {
                            observer(node, Observation::Stepped(&output, process));
                            if let Some(disk) = self.disks.get(&node).filter(|_| opens_log(&output))
                            {
                                observer(node, Observation::OpenedLog(disk));
                            }
                            self.conductor.on_step(node, Ok(output));
                        }
                        Err(message) => {
                            // Dropping the process could panic again, since it stopped in the
                            // middle of a step.
                            std::mem::forget(self.processes.remove(&node));
                            observer(node, Observation::Panicked(&message));
                            self.conductor.on_step(node, Err(message));
                        }
                    }
                    return;
                }
                // Round-trip the input through its encoding, as between the browser's Web Workers.
                let bytes = coracle_lab::protocol::encode(&input).expect("inputs can be encoded");
                let output = step_bytes(process, &bytes).expect("the process takes its input");
                let output =
                    coracle_lab::protocol::decode(&output).expect("outputs can be decoded");
                self.conductor.on_step(node, Ok(output));
            }
        }
    }

    fn allocate_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    /// Sends a request to the conductor and executes tasks until the response arrives.
    pub fn request(&mut self, make: impl FnOnce(u64) -> Request) -> Result<LabResponse, String> {
        let id = self.allocate_id();
        self.conductor.request(make(id));
        for _ in 0..100_000 {
            self.run_pending_tasks();
            let found = self.reports.iter().position(
                |report| matches!(report, Report::Done { id: answered, .. } if *answered == id),
            );
            if let Some(index) = found
                && let Report::Done { result, .. } = self.reports.remove(index)
            {
                return result;
            }
        }
        panic!("no answer to a request");
    }

    /// Performs an action, as a user of the web UI would.
    pub fn act(&mut self, action: Action) {
        self.try_act(action).expect("the action is possible");
    }

    pub fn try_act(&mut self, action: Action) -> Result<(), String> {
        self.request(|id| Request::Act { id, action }).map(drop)
    }

    /// Advances virtual time by `millis`.
    pub fn run(&mut self, millis: u64) {
        self.request(|id| Request::Run { id, millis: millis as f64 }).expect("time passes");
    }

    /// Runs a terminal command until it exits, advancing virtual time as needed.
    pub fn exec(&mut self, line: &str, node: Option<NodeNumber>) -> Output {
        let id = self.start(line, node, true);
        for _ in 0..100_000 {
            self.run_pending_tasks();
            if let Some(output) = self.final_output(id) {
                return output;
            }
        }
        panic!("`{line}` does not end");
    }

    /// Starts a command at `node` with its whole standard input. Does not advance time.
    pub fn start_with_input(
        &mut self,
        line: &str,
        node: NodeNumber,
        input: Option<Vec<String>>,
    ) -> u64 {
        let id = self.allocate_id();
        let (line, node) = (line.to_owned(), Some(node));
        self.conductor.request(Request::Exec { id, line, node, input, advance: false });
        self.run_pending_tasks();
        id
    }

    /// Interrupts a command, like Ctrl-C.
    pub fn interrupt(&mut self, id: u64) {
        self.conductor.request(Request::Interrupt { id });
        self.run_pending_tasks();
    }

    /// Starts a command and returns its ID.
    pub fn start(&mut self, line: &str, node: Option<NodeNumber>, advance: bool) -> u64 {
        let id = self.allocate_id();
        let line = line.to_owned();
        self.conductor.request(Request::Exec { id, line, node, input: None, advance });
        self.run_pending_tasks();
        id
    }

    /// What a command has printed so far.
    pub fn output(&self, command: u64) -> Output {
        let mut output = Output::default();
        for report in &self.reports {
            match report {
                Report::Output { id, stream, data } if *id == command => {
                    let text = String::from_utf8_lossy(data);
                    match stream {
                        OutputStream::Stdout => output.stdout.push_str(&text),
                        OutputStream::Stderr => output.stderr.push_str(&text),
                    }
                }
                Report::Exit { id, code } if *id == command => output.code = *code,
                _ => {}
            }
        }
        output
    }

    /// Advances virtual time to `until` at most.
    pub fn run_to(&mut self, until: Nanos) {
        let left = until.saturating_sub(self.conductor.now());
        let id = self.allocate_id();
        self.conductor.request(Request::Run { id, millis: left as f64 / 1e6 });
        self.run_pending_tasks();
    }

    /// All reports since the last call.
    pub fn take_reports(&mut self) -> Vec<Report> {
        std::mem::take(&mut self.reports)
    }

    /// The frame that the web UI would receive for the time since the last call.
    pub fn frame(&mut self) -> Frame {
        let mut frame = Frame::default();
        for report in self.conductor.reports(true) {
            match report {
                Report::Frame(shown) => frame = *shown,
                other => self.reports.push(other),
            }
        }
        frame
    }

    /// The number of times that the node's process was started. This identifies the process that
    /// sent a response.
    pub fn start_count(&self, node: NodeNumber) -> u64 {
        self.start_counts.get(&node).copied().unwrap_or(0)
    }

    /// The running nodes that have pending proposals, each with its count.
    pub fn pending_proposals(&self) -> Vec<(NodeNumber, u64)> {
        let all = self.processes.iter();
        let counts = all.filter_map(|(node, process)| Some((*node, process.proposals_pending()?)));
        counts.filter(|(_, count)| *count > 0).collect()
    }

    /// Drops what commands have printed so far, which would otherwise fill the memory in a long
    /// run.
    pub fn clear_reports(&mut self) {
        self.reports.clear();
    }

    /// What a command printed, if it has exited.
    pub fn final_output(&self, command: u64) -> Option<Output> {
        let ended = |report: &Report| matches!(report, Report::Exit { id, .. } if *id == command);
        self.reports.iter().any(ended).then(|| self.output(command))
    }

    pub fn state(&mut self) -> Lab {
        match self.request(|id| Request::State { id }) {
            Ok(LabResponse::State(lab)) => *lab,
            other => panic!("not a state: {other:?}"),
        }
    }

    pub fn node(&mut self, number: NodeNumber) -> NodeView {
        let state = self.state();
        state.nodes.into_iter().find(|node| node.id == number).expect("the node exists")
    }

    pub fn request_string(&mut self, make: impl FnOnce(u64) -> Request) -> String {
        match self.request(make) {
            Ok(LabResponse::Text(text)) => text,
            other => panic!("not a text: {other:?}"),
        }
    }

    pub fn trace_hash(&mut self) -> String {
        self.request_string(|id| Request::TraceHash { id })
    }

    /// Advances time until `condition` holds, for at most `millis`.
    pub fn run_until(&mut self, millis: u64, what: &str, condition: impl Fn(&Lab) -> bool) -> Lab {
        const POLL_INTERVAL_MS: u64 = 10;
        for _ in 0..millis / POLL_INTERVAL_MS {
            let state = self.state();
            if condition(&state) {
                return state;
            }
            self.run(POLL_INTERVAL_MS);
        }
        panic!("{what} did not come within {millis} ms: {:#?}", self.state());
    }

    /// Waits until the nodes agree on a leader, and returns its number.
    pub fn leader(&mut self) -> NodeNumber {
        let state = self.run_until(20_000, "a leader", |lab| leader_of(lab).is_some());
        leader_of(&state).expect("just found")
    }

    /// The images of all disks, as the web UI finds them after a page reload.
    pub fn images(&self) -> BTreeMap<NodeNumber, DiskImage> {
        let image = |disk: &MemoryDisk| image_from_disk(disk).expect("memory can be read");
        self.disks.iter().map(|(node, disk)| (*node, image(disk))).collect()
    }
}

/// The leader of the newest term, if all running nodes agree on it.
pub fn leader_of(lab: &Lab) -> Option<NodeNumber> {
    use coracle_core::trace::Role;
    use coracle_lab::protocol::Condition;
    let up = || lab.nodes.iter().filter(|node| node.condition == Condition::Up);
    let leader = up().find(|node| node.role == Role::Leader)?.id;
    up().all(|node| node.leader == Some(leader)).then_some(leader)
}

impl Laboratory {
    /// A copy of the node's disk, for [`Laboratory::restore_disk`].
    pub fn copy_disk(&self, node: NodeNumber) -> DiskImage {
        image_from_disk(&self.disks[&node]).expect("memory can be read")
    }

    /// Replaces the disk of a node that has no process with a copy.
    pub fn restore_disk(&mut self, node: NodeNumber, copy: &DiskImage) {
        assert!(!self.processes.contains_key(&node), "node {node} runs");
        self.disks.insert(node, disk_from_image(copy).expect("memory takes what it is given"));
    }
}

/// Whether the step opened the log and the process is still running. A process that stops in the
/// same step may have torn its log again.
fn opens_log(output: &StepOutput) -> bool {
    let events = || output.events.iter().map(|(_, event)| event);
    events().any(|event| matches!(event, Event::Note(Note::LogOpened { .. })))
        && !events().any(|event| matches!(event, Event::Stopped { .. }))
}

pub(crate) fn disk_from_image(image: &DiskImage) -> io::Result<MemoryDisk> {
    let disk = MemoryDisk::default();
    for (name, bytes) in image.iter() {
        disk.open(name, true)?.write_at(0, bytes)?;
    }
    Ok(disk)
}

pub(crate) fn image_from_disk(disk: &MemoryDisk) -> io::Result<DiskImage> {
    let read = |name: String| {
        let file = disk.open(&name, false)?;
        let mut bytes = vec![0; file.len()? as usize];
        file.read_exact_at(0, &mut bytes)?;
        Ok((name, bytes))
    };
    disk.list()?.into_iter().map(read).collect()
}
