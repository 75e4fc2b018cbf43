//! A laboratory whose nodes all run in the caller's thread, for runs that no picture shows.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use coracle_core::platform::{Disk, MemoryDisk};
use coracle_lab::conductor::{Boot, Conductor, DiskImage, Task};
use coracle_lab::looks::{Look, Seen};
use coracle_lab::node::NodeProcess;
use coracle_lab::protocol::{
    Action, Answer, Frame, Lab, LessonMode, MILLISECOND, Nanos, NodeNumber, Report, Request,
    Settings, Speed, Stream,
};

use super::check::Terminal;
use super::goals::Ran;
use super::{Laboratory, Transcript};
use crate::script::Command;

/// The page's terminal keeps no more commands either.
const RUNS_MAX: usize = 100;
/// Further output of a command is dropped.
const OUTPUT_BYTES_MAX: usize = 1024 * 1024;
const NO_ANSWER: &str = "the laboratory is not responding";

/// A command with its output so far.
#[derive(Clone, Default)]
pub struct Run {
    id: u64,
    line: String,
    node: Option<NodeNumber>,
    stdout: String,
    stderr: String,
    code: Option<i32>,
    transcript: Transcript,
}

impl Run {
    pub fn new(id: u64, line: &str, node: Option<NodeNumber>) -> Rc<Run> {
        Rc::new(Run { id, line: line.to_owned(), node, ..Run::default() })
    }

    /// Adds a report to the command that it is about, if that is one of `runs`.
    pub fn update(runs: &mut [Rc<Run>], report: &Report) {
        let (Report::Output { id, .. } | Report::Exit { id, .. } | Report::Packet { id, .. }) =
            report
        else {
            return;
        };
        let Some(run) = runs.iter_mut().find(|run| run.id == *id).map(Rc::make_mut) else { return };
        match report {
            Report::Output { stream, data, .. } => {
                let text =
                    if *stream == Stream::Stdout { &mut run.stdout } else { &mut run.stderr };
                if text.len() < OUTPUT_BYTES_MAX {
                    text.push_str(&String::from_utf8_lossy(data));
                }
            }
            Report::Exit { code, .. } => {
                run.code = Some(*code);
                run.transcript.end(*code);
            }
            Report::Packet { node, at, body, .. } => run.transcript.push(*node, *at, body),
            _ => {}
        }
    }
}

impl Ran for Rc<Run> {
    fn id(&self) -> u64 {
        self.id
    }

    fn line(&self) -> &str {
        &self.line
    }

    fn node(&self) -> Option<NodeNumber> {
        self.node
    }

    fn code(&self) -> Option<i32> {
        self.code
    }

    fn printed(&self, errors: bool) -> String {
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
        let mut conductor = Conductor::new(Boot { settings, ..Boot::default() }).with_pictures();
        conductor.request(Request::Speed(Speed::Paused));
        conductor.request(Request::Lesson(LessonMode::Running));
        Host { conductor, disks: BTreeMap::new(), processes: BTreeMap::new() }
    }

    fn work(&mut self) -> Vec<Report> {
        loop {
            let tasks = self.conductor.next_tasks();
            if tasks.is_empty() {
                return self.conductor.reports(false);
            }
            tasks.into_iter().for_each(|task| self.carry_out(task));
        }
    }

    fn carry_out(&mut self, task: Task) {
        match task {
            Task::Spawn { node, image } => {
                self.disks.extend(image.map(|image| (node, disk_of(&image))));
                let disk = self.disks.entry(node).or_default().clone();
                self.processes.insert(node, NodeProcess::new(Arc::new(disk)));
            }
            Task::Kill { node } => drop(self.processes.remove(&node)),
            Task::Discard { node } => drop(self.disks.remove(&node)),
            Task::Remember(_) => {}
            Task::Look { node, look } => {
                let process = self.processes.get(&node).ok_or_else(|| NO_ANSWER.to_owned());
                self.conductor.saw(node, process.and_then(|process| process.look(&look)));
            }
            Task::Step { node, input } => {
                let process = self.processes.get_mut(&node).expect("only processes are stepped");
                self.conductor.stepped(node, process.step(input));
            }
        }
    }
}

fn disk_of(image: &DiskImage) -> MemoryDisk {
    let disk = MemoryDisk::default();
    for (name, bytes) in image {
        let written = disk.open(name, true).and_then(|file| file.write_at(0, bytes));
        written.expect("a disk in memory does not fail");
    }
    disk
}

/// Its futures never wait.
pub struct Local {
    host: RefCell<Host>,
    runs: RefCell<Vec<Rc<Run>>>,
    last_id: Cell<u64>,
}

impl Local {
    /// The nodes start with the first request.
    pub fn new(settings: Settings) -> Local {
        Local { host: Host::new(settings).into(), runs: RefCell::default(), last_id: Cell::new(0) }
    }

    fn next_id(&self) -> u64 {
        self.last_id.update(|id| id + 1);
        self.last_id.get()
    }

    /// The next call that uses the nodes carries the request out.
    pub(crate) fn queue(&self, request: Request) {
        self.host.borrow_mut().conductor.request(request);
    }

    /// Queues a command of the learner, and returns its number.
    pub(crate) fn enter(
        &self,
        line: &str,
        node: Option<NodeNumber>,
        input: Option<Vec<String>>,
    ) -> u64 {
        let id = self.next_id();
        let mut runs = self.runs.borrow_mut();
        if runs.len() == RUNS_MAX {
            let oldest_ended = runs.iter().position(|run| run.code.is_some());
            runs.remove(oldest_ended.unwrap_or(0));
        }
        runs.push(Run::new(id, line, node));
        self.queue(Request::Exec { id, line: line.to_owned(), node, input, advance: false });
        id
    }

    /// Carries out the queued requests.
    pub(crate) fn work(&self) -> Vec<Report> {
        let reports = self.host.borrow_mut().work();
        reports.iter().for_each(|report| Run::update(&mut self.runs.borrow_mut(), report));
        reports
    }

    pub(crate) fn ask(&self, make: impl FnOnce(u64) -> Request) -> Result<Answer, String> {
        let asked = self.next_id();
        self.queue(make(asked));
        let answer = self.work().into_iter().find_map(|report| match report {
            Report::Done { id, result } if id == asked => Some(result),
            _ => None,
        });
        answer.unwrap_or_else(|| Err(NO_ANSWER.to_owned()))
    }

    pub(crate) fn now(&self) -> Nanos {
        self.host.borrow().conductor.now()
    }

    pub(crate) fn run_to(&self, time: Nanos) -> Result<(), String> {
        let millis = time.saturating_sub(self.now()) as f64 / MILLISECOND as f64;
        self.ask(|id| Request::Run { id, millis }).map(drop)
    }

    /// The present state, and the messages since the last call.
    pub(crate) fn frame(&self) -> Frame {
        let reports = self.host.borrow_mut().conductor.reports(true);
        let frame = reports.into_iter().find_map(|report| match report {
            Report::Frame(frame) => Some(*frame),
            _ => None,
        });
        frame.unwrap_or_default()
    }

    /// The run up to now or to an earlier time, as the part of an address that begins with `#`.
    ///
    /// # Errors
    /// Returns the laboratory's sentence.
    pub fn link(&self, until: Option<Nanos>) -> Result<String, String> {
        match self.ask(|id| Request::Link { id, until })? {
            Answer::Text(run) => Ok(super::moment::to_fragment(&run)),
            _ => Err(NO_ANSWER.to_owned()),
        }
    }
}

impl Laboratory for Local {
    async fn start(&self, settings: Settings) -> Result<(), String> {
        self.host.replace(Host::new(settings));
        self.runs.take();
        self.work();
        Ok(())
    }

    async fn state(&self) -> Result<Lab, String> {
        Ok(self.host.borrow().conductor.lab())
    }

    async fn look(&self, look: Look) -> Result<Seen, String> {
        match self.ask(|id| Request::Look { id, look })? {
            Answer::Seen(seen) => Ok(*seen),
            _ => Err(NO_ANSWER.to_owned()),
        }
    }

    async fn act(&self, action: Action) -> Result<(), String> {
        self.ask(|id| Request::Act { id, action }).map(drop)
    }

    async fn run(&self, millis: u32) -> Result<(), String> {
        self.run_to(self.now() + Nanos::from(millis) * MILLISECOND)
    }

    async fn exec(&self, command: &Command, node: Option<NodeNumber>) -> Result<String, String> {
        let id = self.next_id();
        let Command { line, input, .. } = command.clone();
        let mut runs = [Run::new(id, &line, node)];
        self.queue(Request::Exec { id, line, node, input: Some(input), advance: true });
        self.work().iter().for_each(|report| Run::update(&mut runs, report));
        Ok(runs[0].printed(false))
    }
}

impl Terminal for Local {
    type Run = Rc<Run>;

    fn begin(&self, command: &Command, node: Option<NodeNumber>) {
        // The input stays open, as in the page's terminal.
        let id = self.enter(&command.line, node, None);
        for line in &command.input {
            self.queue(Request::Input { id, line: Some(line.clone()) });
        }
        self.work();
    }

    fn interrupt(&self, id: u64) {
        self.queue(Request::Interrupt { id });
        self.work();
    }

    fn runs(&self) -> Vec<Rc<Run>> {
        self.runs.borrow().clone()
    }
}
