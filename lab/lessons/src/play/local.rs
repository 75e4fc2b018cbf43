//! A headless laboratory whose nodes all run on the calling thread.

use std::cell::{Cell, Ref, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use coracle_core::platform::{Disk, MemoryDisk};
use coracle_lab::conductor::Conductor;
use coracle_lab::experiment::BootConfig;
use coracle_lab::node::NodeProcess;
use coracle_lab::protocol::queries::{Query, QueryResult};
use coracle_lab::protocol::{
    Action, DiskImage, Frame, Lab, LabResponse, LessonMode, MILLISECOND, Nanos, NodeNumber,
    OutputStream, Report, Request, Settings, Speed, Task,
};

use super::check::Terminal;
use super::goals::ExecutedCommand;
use super::{Laboratory, Transcript};
use crate::script::Command;

/// The maximum number of commands kept, the same as in the web UI's terminal.
const COMMANDS_MAX: usize = 100;
/// The maximum output kept per command. Anything beyond it is dropped.
const OUTPUT_BYTES_MAX: usize = 1024 * 1024;
const NO_RESPONSE: &str = "the laboratory is not responding";

/// A command with its output so far.
#[derive(Clone, Default)]
pub struct LocalCommand {
    id: u64,
    line: String,
    node: Option<NodeNumber>,
    stdout: String,
    stderr: String,
    exit_code: Option<i32>,
    transcript: Transcript,
}

impl LocalCommand {
    pub fn new(id: u64, line: &str, node: Option<NodeNumber>) -> Rc<LocalCommand> {
        Rc::new(LocalCommand { id, line: line.to_owned(), node, ..LocalCommand::default() })
    }

    /// Applies a conductor report, such as output or an exit, to the matching command in `runs`, if
    /// any.
    pub fn update(runs: &mut [Rc<LocalCommand>], report: &Report) {
        let (Report::Output { id, .. } | Report::Exit { id, .. } | Report::Packet { id, .. }) =
            report
        else {
            return;
        };
        let Some(run) = runs.iter_mut().find(|run| run.id == *id).map(Rc::make_mut) else { return };
        match report {
            Report::Output { stream, data, .. } => {
                let text =
                    if *stream == OutputStream::Stdout { &mut run.stdout } else { &mut run.stderr };
                if text.len() < OUTPUT_BYTES_MAX {
                    text.push_str(&String::from_utf8_lossy(data));
                }
            }
            Report::Exit { code, .. } => {
                run.exit_code = Some(*code);
                run.transcript.record_exit(*code);
            }
            Report::Packet { node, at, body, .. } => run.transcript.push(*node, *at, body),
            _ => {}
        }
    }
}

impl ExecutedCommand for Rc<LocalCommand> {
    fn id(&self) -> u64 {
        self.id
    }

    fn line(&self) -> &str {
        &self.line
    }

    fn node(&self) -> Option<NodeNumber> {
        self.node
    }

    fn exit_code(&self) -> Option<i32> {
        self.exit_code
    }

    fn output(&self, errors: bool) -> String {
        format!("{}{}", self.stdout, if errors { self.stderr.as_str() } else { "" })
    }

    fn transcript(&self) -> &Transcript {
        &self.transcript
    }
}

/// The conductor with its nodes.
struct Host {
    conductor: Conductor,
    disks: BTreeMap<NodeNumber, MemoryDisk>,
    processes: BTreeMap<NodeNumber, NodeProcess>,
}

impl Host {
    fn new(settings: Settings) -> Host {
        let mut conductor =
            Conductor::new(BootConfig { settings, ..BootConfig::default() }).with_pictures();
        conductor.request(Request::Speed(Speed::Paused));
        conductor.request(Request::Lesson(LessonMode::Running));
        Host { conductor, disks: BTreeMap::new(), processes: BTreeMap::new() }
    }

    fn run_until_idle(&mut self) -> Vec<Report> {
        loop {
            let tasks = self.conductor.next_tasks();
            if tasks.is_empty() {
                return self.conductor.reports(false);
            }
            tasks.into_iter().for_each(|task| self.execute(task));
        }
    }

    fn execute(&mut self, task: Task) {
        match task {
            Task::Spawn { node, image } => {
                self.disks.extend(image.map(|image| (node, disk_from_image(&image))));
                let disk = self.disks.entry(node).or_default().clone();
                self.processes.insert(node, NodeProcess::new(Arc::new(disk)));
            }
            Task::Kill { node } => drop(self.processes.remove(&node)),
            Task::DeleteDisk { node } => drop(self.disks.remove(&node)),
            Task::SaveMetadata(_) => {}
            Task::Query { node, query } => {
                let process = self.processes.get(&node).ok_or_else(|| NO_RESPONSE.to_owned());
                self.conductor
                    .on_query_result(node, process.and_then(|process| process.query(&query)));
            }
            Task::Step { node, input } => {
                let process = self.processes.get_mut(&node).expect("only processes are stepped");
                self.conductor.on_step(node, Ok(process.step(input)));
            }
        }
    }
}

fn disk_from_image(image: &DiskImage) -> MemoryDisk {
    let disk = MemoryDisk::default();
    for (name, bytes) in image {
        let written = disk.open(name, true).and_then(|file| file.write_at(0, bytes));
        written.expect("a disk in memory does not fail");
    }
    disk
}

/// A laboratory that runs synchronously on the calling thread: its futures never yield.
pub struct LocalLab {
    host: RefCell<Host>,
    commands: RefCell<Vec<Rc<LocalCommand>>>,
    last_id: Cell<u64>,
}

impl LocalLab {
    /// Creates the laboratory. Its nodes start lazily, on the first request.
    pub fn new(settings: Settings) -> LocalLab {
        LocalLab {
            host: Host::new(settings).into(),
            commands: RefCell::default(),
            last_id: Cell::new(0),
        }
    }

    fn next_id(&self) -> u64 {
        self.last_id.update(|id| id + 1);
        self.last_id.get()
    }

    /// Queues a request, which is executed by the next call that runs the nodes.
    pub(crate) fn queue(&self, request: Request) {
        self.host.borrow_mut().conductor.request(request);
    }

    /// Queues a command from the learner, and returns its ID.
    pub(crate) fn queue_command(
        &self,
        line: &str,
        node: Option<NodeNumber>,
        input: Option<Vec<String>>,
    ) -> u64 {
        let id = self.next_id();
        let mut runs = self.commands.borrow_mut();
        if runs.len() == COMMANDS_MAX {
            let oldest_ended = runs.iter().position(|run| run.exit_code.is_some());
            runs.remove(oldest_ended.unwrap_or(0));
        }
        runs.push(LocalCommand::new(id, line, node));
        self.queue(Request::Exec { id, line: line.to_owned(), node, input, advance: false });
        id
    }

    /// Executes the queued requests.
    pub(crate) fn run_until_idle(&self) -> Vec<Report> {
        let reports = self.host.borrow_mut().run_until_idle();
        reports
            .iter()
            .for_each(|report| LocalCommand::update(&mut self.commands.borrow_mut(), report));
        reports
    }

    pub(crate) fn request(&self, make: impl FnOnce(u64) -> Request) -> Result<LabResponse, String> {
        let request_id = self.next_id();
        self.queue(make(request_id));
        let response = self.run_until_idle().into_iter().find_map(|report| match report {
            Report::Done { id, result } if id == request_id => Some(result),
            _ => None,
        });
        response.unwrap_or_else(|| Err(NO_RESPONSE.to_owned()))
    }

    pub(crate) fn conductor(&self) -> Ref<'_, Conductor> {
        Ref::map(self.host.borrow(), |host| &host.conductor)
    }

    pub(crate) fn now(&self) -> Nanos {
        self.host.borrow().conductor.now()
    }

    pub(crate) fn run_to(&self, time: Nanos) -> Result<(), String> {
        let millis = time.saturating_sub(self.now()) as f64 / MILLISECOND as f64;
        self.request(|id| Request::Run { id, millis }).map(drop)
    }

    /// The current state, and the messages sent since the last call.
    pub(crate) fn frame(&self) -> Frame {
        let reports = self.host.borrow_mut().conductor.reports(true);
        let frame = reports.into_iter().find_map(|report| match report {
            Report::Frame(frame) => Some(*frame),
            _ => None,
        });
        frame.unwrap_or_default()
    }

    /// Encodes the run up to now, or up to `until`, as a URL fragment.
    ///
    /// # Errors
    /// Returns the laboratory's error message.
    pub fn link(&self, until: Option<Nanos>) -> Result<String, String> {
        match self.request(|id| Request::Link { id, until })? {
            LabResponse::Text(run) => Ok(super::run_link::to_fragment(&run)),
            _ => Err(NO_RESPONSE.to_owned()),
        }
    }
}

impl Laboratory for LocalLab {
    async fn start(&self, settings: Settings) -> Result<(), String> {
        self.host.replace(Host::new(settings));
        self.commands.take();
        self.run_until_idle();
        Ok(())
    }

    async fn state(&self) -> Result<Lab, String> {
        Ok(self.host.borrow().conductor.lab())
    }

    async fn query(&self, query: Query) -> Result<QueryResult, String> {
        match self.request(|id| Request::Query { id, query })? {
            LabResponse::QueryResult(result) => Ok(*result),
            _ => Err(NO_RESPONSE.to_owned()),
        }
    }

    async fn act(&self, action: Action) -> Result<(), String> {
        self.request(|id| Request::Act { id, action }).map(drop)
    }

    async fn run(&self, millis: u32) -> Result<(), String> {
        self.run_to(self.now() + Nanos::from(millis) * MILLISECOND)
    }

    async fn exec(&self, command: &Command, node: Option<NodeNumber>) -> Result<String, String> {
        let id = self.next_id();
        let Command { line, input, .. } = command.clone();
        let mut runs = [LocalCommand::new(id, &line, node)];
        self.queue(Request::Exec { id, line, node, input: Some(input), advance: true });
        self.run_until_idle().iter().for_each(|report| LocalCommand::update(&mut runs, report));
        Ok(runs[0].output(false))
    }
}

impl Terminal for LocalLab {
    type Run = Rc<LocalCommand>;

    fn start_command(&self, command: &Command, node: Option<NodeNumber>) {
        // Standard input stays open, as in the web UI's terminal.
        let id = self.queue_command(&command.line, node, None);
        for line in &command.input {
            self.queue(Request::Input { id, line: Some(line.clone()) });
        }
        self.run_until_idle();
    }

    fn interrupt(&self, id: u64) {
        self.queue(Request::Interrupt { id });
        self.run_until_idle();
    }

    fn executed_commands(&self) -> Vec<Rc<LocalCommand>> {
        self.commands.borrow().clone()
    }
}
