//! The laboratory's client: it runs the terminal's commands and changes the membership, in virtual
//! time.
//!
//! Like a node, it is a process that receives and sends packets. It has no disk, and faults do not
//! affect it.

mod files;
mod operator;
mod program;
mod rpc;
mod terminal;
mod words;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use coracle_core::platform::step::{Executor, StepRuntime};
use coracle_ctl::environment::Environment;
use futures_util::future::{Either, FutureExt, LocalBoxFuture, select};
use futures_util::stream::{FuturesUnordered, StreamExt};
use openraft_rt::AsyncRuntime;

use self::files::Files;
pub(crate) use self::operator::Operation;
pub(crate) use self::program::SharedNotebook;
pub use self::program::replicas;
pub use self::rpc::REFUSED;
use self::rpc::{LabClient, SharedWire};
use self::terminal::{Keyboard, Outbox, Terminal};
pub use self::words::split as split_words;
use crate::protocol::{Body, ClientSetup, Nanos, NodeNumber, Report, Stream};

/// Names of the program that may precede a command.
const PROGRAM_NAMES: [&str; 2] = ["etcdctl", "coracle-ctl"];

/// How long `metrics` waits for a node.
const METRICS_PATIENCE: Duration = Duration::from_secs(5);

/// Work of the client that has ended.
pub(crate) enum Ended {
    /// A command, with its exit code. The client has already reported the code.
    Command {
        id: u64,
    },
    Operation(Operation, Result<(), String>),
}

/// The client's process.
pub(crate) struct ClientProcess {
    executor: Executor,
    wire: SharedWire,
    outbox: Outbox,
    files: Files,
    keyboards: BTreeMap<u64, Rc<RefCell<Keyboard>>>,
    work: FuturesUnordered<LocalBoxFuture<'static, Ended>>,
    woken: Arc<Woken>,
}

/// Whether a task can continue.
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Release);
    }
}

impl ClientProcess {
    pub(crate) fn new(seed: u64) -> ClientProcess {
        ClientProcess {
            executor: Executor::new(seed),
            wire: SharedWire::default(),
            outbox: Outbox::default(),
            files: Files::default(),
            keyboards: BTreeMap::new(),
            work: FuturesUnordered::new(),
            woken: Arc::new(Woken(AtomicBool::new(false))),
        }
    }

    /// Starts a command. It uses `nodes` unless it names endpoints. `input` is the complete
    /// standard input, if it is known.
    pub(crate) fn exec(
        &mut self,
        id: u64,
        line: &str,
        nodes: Vec<NodeNumber>,
        input: Option<Vec<String>>,
    ) {
        let mut words = match words::split(line) {
            Ok(words) => words,
            Err(sentence) => return self.refuse(id, &sentence),
        };
        if words.first().is_some_and(|word| PROGRAM_NAMES.contains(&word.as_str())) {
            words.remove(0);
        }
        let mut keyboard = Keyboard::default();
        if let Some(lines) = input {
            lines.into_iter().for_each(|line| keyboard.type_line(Some(line)));
            keyboard.type_line(None);
        }
        let keyboard = Rc::new(RefCell::new(keyboard));
        self.keyboards.insert(id, keyboard.clone());
        let (outbox, wire) = (self.outbox.clone(), self.wire.clone());
        let files = self.files.clone();
        let terminal = Terminal { id, outbox: outbox.clone(), keyboard, wire, files, nodes };
        let lists_commands =
            matches!(&words[..], [word] if ["help", "--help", "-h"].contains(&&**word));
        let command = async move {
            let words = words.into_iter().map(String::into_bytes).collect();
            let code = coracle_ctl::run(words, &terminal).await;
            if lists_commands {
                terminal.stdout(crate::conductor::TOOLS_HELP.as_bytes());
            }
            outbox.borrow_mut().push(Report::Exit { id, code });
            Ended::Command { id }
        };
        self.add(command.boxed_local());
    }

    fn refuse(&mut self, id: u64, sentence: &str) {
        let data = format!("Error: {sentence}\n").into_bytes();
        {
            let mut outbox = self.outbox.borrow_mut();
            outbox.push(Report::Output { id, stream: Stream::Stderr, data });
            outbox.push(Report::Exit { id, code: 128 });
        }
        self.add(std::future::ready(Ended::Command { id }).boxed_local());
    }

    /// Ends a command that the conductor has carried out, with its output or its error.
    pub(crate) fn print(&mut self, id: u64, printed: Result<String, String>) {
        self.finish(id, std::future::ready(printed).boxed_local());
    }

    /// Starts a command that prints those metrics of a node that contain `word`.
    pub(crate) fn metrics(&mut self, id: u64, node: NodeNumber, word: String) {
        let client = LabClient::new(self.wire.clone(), vec![node]).of_command(id);
        let printed = async move {
            let asked =
                select(client.metrics().boxed_local(), StepRuntime::sleep(METRICS_PATIENCE));
            let Either::Left((text, _)) = asked.await else {
                return Err("the node does not answer".to_owned());
            };
            let text = text.map_err(|error| error.message)?;
            Ok(text.split_inclusive('\n').filter(|line| line.contains(&word)).collect())
        };
        self.finish(id, printed.boxed_local());
    }

    fn finish(&mut self, id: u64, printed: LocalBoxFuture<'static, Result<String, String>>) {
        let outbox = self.outbox.clone();
        let command = async move {
            let (stream, text, code) = match printed.await {
                Ok(text) => (Stream::Stdout, text, 0),
                Err(sentence) => (Stream::Stderr, format!("Error: {sentence}\n"), 1),
            };
            let output = Report::Output { id, stream, data: text.into_bytes() };
            outbox.borrow_mut().extend([output, Report::Exit { id, code }]);
            Ended::Command { id }
        };
        self.add(command.boxed_local());
    }

    pub(crate) fn files(&self) -> &Files {
        &self.files
    }

    /// Starts a change of the membership, with requests to `nodes`.
    pub(crate) fn operate(
        &mut self,
        operation: Operation,
        nodes: Vec<NodeNumber>,
        election_timeout: Duration,
        cancel_after: Option<Duration>,
    ) {
        let client = LabClient::new(self.wire.clone(), nodes);
        let work = async move {
            let result = operator::operate(client, operation, election_timeout, cancel_after).await;
            Ended::Operation(operation, result)
        };
        self.add(work.boxed_local());
    }

    /// Starts the program of a client in the picture, with requests to `nodes`.
    pub(crate) fn program(
        &mut self,
        setup: ClientSetup,
        nodes: Vec<NodeNumber>,
        notebook: SharedNotebook,
    ) {
        self.add(program::run(LabClient::new(self.wire.clone(), nodes), setup, notebook));
    }

    /// Sets the number of the first call. An earlier process of the same client has used the lower
    /// numbers.
    pub(crate) fn count_calls_from(&mut self, first: u64) {
        self.wire.borrow_mut().next_call = first;
    }

    /// The command that made this open call.
    pub(crate) fn command_of(&self, call: u64) -> Option<u64> {
        self.wire.borrow().calls.get(&call)?.command
    }

    /// The open calls, and the nodes that answer them.
    pub(crate) fn calls(&self) -> Vec<(NodeNumber, u64)> {
        self.wire.borrow().calls.iter().map(|(call, open)| (open.node, *call)).collect()
    }

    fn add(&mut self, work: LocalBoxFuture<'static, Ended>) {
        self.work.push(work);
        self.woken.0.store(true, Ordering::Release);
    }

    /// Passes a line, or the end of the input, to a running command.
    pub(crate) fn input(&mut self, id: u64, line: Option<String>) {
        if let Some(keyboard) = self.keyboards.get(&id) {
            keyboard.borrow_mut().type_line(line);
        }
    }

    pub(crate) fn interrupt(&mut self, id: u64) {
        if let Some(keyboard) = self.keyboards.get(&id) {
            keyboard.borrow_mut().interrupt();
        }
    }

    pub(crate) fn receive(&mut self, node: NodeNumber, body: Body) {
        self.wire.borrow_mut().receive(node, body);
    }

    /// Ends the calls to a node whose process has ended.
    pub(crate) fn disconnect(&mut self, node: NodeNumber) {
        self.wire.borrow_mut().disconnect(node);
    }

    /// Whether a command is running.
    pub(crate) fn is_running(&self, id: u64) -> bool {
        self.keyboards.contains_key(&id)
    }

    /// Runs all tasks that can continue at `now`, and returns the work that has ended.
    pub(crate) fn run(&mut self, now: Nanos) -> Vec<Ended> {
        self.executor.advance_to(Duration::from_nanos(now));
        let mut ended = Vec::new();
        let waker = Waker::from(self.woken.clone());
        let executor = self.executor.clone();
        while self.woken.0.swap(false, Ordering::AcqRel) {
            let mut context = Context::from_waker(&waker);
            executor.enter(0, || {
                while let Poll::Ready(Some(done)) = self.work.poll_next_unpin(&mut context) {
                    if let Ended::Command { id } = &done {
                        self.keyboards.remove(id);
                    }
                    ended.push(done);
                }
            });
        }
        ended
    }

    /// When a task can continue without a new packet: now, at a later time, or never.
    pub(crate) fn next(&self, now: Nanos) -> Option<Nanos> {
        if self.woken.0.load(Ordering::Acquire) {
            return Some(now);
        }
        let timer = self.executor.next_timer()?;
        Some(u64::try_from(timer.as_nanos()).unwrap_or(Nanos::MAX).max(now))
    }

    /// The packets to send, in order.
    pub(crate) fn packets(&mut self) -> Vec<(NodeNumber, Body)> {
        self.wire.borrow_mut().outgoing.drain(..).collect()
    }

    /// Output, files and exit codes for the page, in order.
    pub(crate) fn reports(&mut self) -> Vec<Report> {
        std::mem::take(&mut *self.outbox.borrow_mut())
    }
}
