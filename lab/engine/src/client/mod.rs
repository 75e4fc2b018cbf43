//! The laboratory's client process, which runs terminal commands and membership changes.
//!
//! Like a node, the client process runs in virtual time, and receives and sends packets. It has no
//! disk, and faults do not affect it.

mod files;
mod operator;
mod program;
mod rpc;
mod terminal;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use coracle_core::platform::SplitMix64;
use coracle_core::platform::step::{Executor, StepRuntime};
use coracle_ctl::environment::Environment;
use futures_util::future::{Either, FutureExt, LocalBoxFuture, select};
use futures_util::stream::{FuturesUnordered, StreamExt};
use openraft_rt::AsyncRuntime;

use self::files::SavedFiles;
pub(crate) use self::operator::MembershipChange;
pub(crate) use self::program::SharedProgramState;
pub use self::program::parse_replicas;
use self::rpc::{LabClient, LeaseIds, SharedWire};
use self::terminal::{Outbox, Stdin, Terminal};
use crate::protocol::{Body, ClientSetup, Nanos, NodeNumber, OutputStream, Report};
use crate::seeds::derive_seed;
use crate::shell::{TOOLS_HELP, split_words};

/// Program names that may precede a command.
const PROGRAM_NAMES: [&str; 2] = ["etcdctl", "coracle-ctl"];

/// The timeout of the `metrics` command.
const METRICS_TIMEOUT: Duration = Duration::from_secs(5);

/// A task of the client process that has finished.
pub(crate) enum FinishedTask {
    /// A terminal command. Its exit code has already been reported.
    Command {
        id: u64,
    },
    Operation(MembershipChange, Result<(), String>),
}

/// The client's process.
pub(crate) struct ClientProcess {
    seed: u64,
    executor: Executor,
    wire: SharedWire,
    outbox: Outbox,
    files: SavedFiles,
    stdins: BTreeMap<u64, Rc<RefCell<Stdin>>>,
    tasks: FuturesUnordered<LocalBoxFuture<'static, FinishedTask>>,
    wake_flag: Arc<WakeFlag>,
}

/// A waker that records whether any task is ready to be polled.
struct WakeFlag(AtomicBool);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Release);
    }
}

impl ClientProcess {
    pub(crate) fn new(seed: u64) -> ClientProcess {
        ClientProcess {
            seed,
            executor: Executor::new(seed),
            wire: SharedWire::default(),
            outbox: Outbox::default(),
            files: SavedFiles::default(),
            stdins: BTreeMap::new(),
            tasks: FuturesUnordered::new(),
            wake_flag: Arc::new(WakeFlag(AtomicBool::new(false))),
        }
    }

    /// Starts a command, which uses `nodes` unless it specifies endpoints. `input` is the complete
    /// standard input, if it is known.
    pub(crate) fn exec(
        &mut self,
        id: u64,
        line: &str,
        nodes: Vec<NodeNumber>,
        input: Option<Vec<String>>,
    ) {
        let mut words = match split_words(line) {
            Ok(words) => words,
            Err(message) => return self.reject_command(id, &message),
        };
        if words.first().is_some_and(|word| PROGRAM_NAMES.contains(&word.as_str())) {
            words.remove(0);
        }
        let mut stdin = Stdin::default();
        if let Some(lines) = input {
            lines.into_iter().for_each(|line| stdin.push_line(Some(line)));
            stdin.push_line(None);
        }
        let stdin = Rc::new(RefCell::new(stdin));
        self.stdins.insert(id, stdin.clone());
        let (outbox, wire) = (self.outbox.clone(), self.wire.clone());
        let (files, lease_ids) = (self.files.clone(), self.lease_ids(id));
        let terminal =
            Terminal { id, outbox: outbox.clone(), stdin, wire, files, nodes, lease_ids };
        let lists_commands =
            matches!(&words[..], [word] if ["help", "--help", "-h"].contains(&&**word));
        let command = async move {
            let words = words.into_iter().map(String::into_bytes).collect();
            let code = coracle_ctl::run(words, &terminal).await;
            if lists_commands {
                terminal.stdout(TOOLS_HELP.as_bytes());
            }
            outbox.borrow_mut().push(Report::Exit { id, code });
            FinishedTask::Command { id }
        };
        self.spawn(command.boxed_local());
    }

    fn reject_command(&mut self, id: u64, message: &str) {
        let data = format!("Error: {message}\n").into_bytes();
        {
            let mut outbox = self.outbox.borrow_mut();
            outbox.push(Report::Output { id, stream: OutputStream::Stderr, data });
            outbox.push(Report::Exit { id, code: 128 });
        }
        self.spawn(std::future::ready(FinishedTask::Command { id }).boxed_local());
    }

    /// Completes a command that the conductor executed itself, by reporting its output or error.
    pub(crate) fn finish_with_output(&mut self, id: u64, output: Result<String, String>) {
        self.spawn_output_task(id, std::future::ready(output).boxed_local());
    }

    /// Starts a command that prints a node's metrics, filtered to the lines that contain `word`.
    pub(crate) fn start_metrics(&mut self, id: u64, node: NodeNumber, word: String) {
        let client = LabClient::new(self.wire.clone(), vec![node]).for_command(id);
        let output = async move {
            let response =
                select(client.metrics().boxed_local(), StepRuntime::sleep(METRICS_TIMEOUT));
            let Either::Left((text, _)) = response.await else {
                return Err("the node does not answer".to_owned());
            };
            let text = text.map_err(|error| error.message)?;
            Ok(text.split_inclusive('\n').filter(|line| line.contains(&word)).collect())
        };
        self.spawn_output_task(id, output.boxed_local());
    }

    fn spawn_output_task(
        &mut self,
        id: u64,
        printed: LocalBoxFuture<'static, Result<String, String>>,
    ) {
        let outbox = self.outbox.clone();
        let command = async move {
            let (stream, text, code) = match printed.await {
                Ok(text) => (OutputStream::Stdout, text, 0),
                Err(message) => (OutputStream::Stderr, format!("Error: {message}\n"), 1),
            };
            let output = Report::Output { id, stream, data: text.into_bytes() };
            outbox.borrow_mut().extend([output, Report::Exit { id, code }]);
            FinishedTask::Command { id }
        };
        self.spawn(command.boxed_local());
    }

    pub(crate) fn files(&self) -> &SavedFiles {
        &self.files
    }

    /// Starts a membership change, which sends its requests to `nodes`.
    pub(crate) fn start_membership_change(
        &mut self,
        operation: MembershipChange,
        nodes: Vec<NodeNumber>,
        election_timeout: Duration,
        cancel_after: Option<Duration>,
    ) {
        let client = LabClient::new(self.wire.clone(), nodes);
        let work = async move {
            let result =
                operator::change_membership(client, operation, election_timeout, cancel_after)
                    .await;
            FinishedTask::Operation(operation, result)
        };
        self.spawn(work.boxed_local());
    }

    /// Starts the program of a simulated client, which sends its requests to `nodes`.
    pub(crate) fn start_program(
        &mut self,
        setup: ClientSetup,
        nodes: Vec<NodeNumber>,
        state: SharedProgramState,
    ) {
        let client = LabClient::new(self.wire.clone(), nodes).with_lease_ids(self.lease_ids(0));
        self.spawn(program::run(client, setup, state));
    }

    fn lease_ids(&self, command: u64) -> LeaseIds {
        Rc::new(RefCell::new(SplitMix64(derive_seed(self.seed, command))))
    }

    /// Sets the first call ID, so that IDs do not collide with those of an earlier process of the
    /// same client.
    pub(crate) fn set_next_call_id(&mut self, first: u64) {
        self.wire.borrow_mut().next_call = first;
    }

    /// The ID of the terminal command that made the open call `call`.
    pub(crate) fn command_of(&self, call: u64) -> Option<u64> {
        self.wire.borrow().calls.get(&call)?.command
    }

    /// The open calls, each with the node that serves it.
    pub(crate) fn open_calls(&self) -> Vec<(NodeNumber, u64)> {
        self.wire.borrow().calls.iter().map(|(call, open)| (open.node, *call)).collect()
    }

    fn spawn(&mut self, work: LocalBoxFuture<'static, FinishedTask>) {
        self.tasks.push(work);
        self.wake_flag.0.store(true, Ordering::Release);
    }

    /// Passes a line, or the end of the input, to a running command.
    pub(crate) fn write_stdin(&mut self, id: u64, line: Option<String>) {
        if let Some(stdin) = self.stdins.get(&id) {
            stdin.borrow_mut().push_line(line);
        }
    }

    pub(crate) fn interrupt(&mut self, id: u64) {
        if let Some(stdin) = self.stdins.get(&id) {
            stdin.borrow_mut().interrupt();
        }
    }

    pub(crate) fn receive(&mut self, node: NodeNumber, body: Body) {
        self.wire.borrow_mut().receive(node, body);
    }

    /// Fails the open calls to a node whose process has exited.
    pub(crate) fn disconnect(&mut self, node: NodeNumber) {
        self.wire.borrow_mut().disconnect(node);
    }

    /// Whether a command is running.
    pub(crate) fn is_running(&self, id: u64) -> bool {
        self.stdins.contains_key(&id)
    }

    /// Polls all tasks that are ready at `now`, and returns those that have finished.
    pub(crate) fn run(&mut self, now: Nanos) -> Vec<FinishedTask> {
        self.executor.advance_to(Duration::from_nanos(now));
        let mut finished = Vec::new();
        let waker = Waker::from(self.wake_flag.clone());
        let executor = self.executor.clone();
        while self.wake_flag.0.swap(false, Ordering::AcqRel) {
            let mut context = Context::from_waker(&waker);
            executor.enter(0, || {
                while let Poll::Ready(Some(done)) = self.tasks.poll_next_unpin(&mut context) {
                    if let FinishedTask::Command { id } = &done {
                        self.stdins.remove(id);
                    }
                    finished.push(done);
                }
            });
        }
        finished
    }

    /// The next time at which a task becomes runnable even if no packet arrives.
    pub(crate) fn next_deadline(&self, now: Nanos) -> Option<Nanos> {
        if self.wake_flag.0.load(Ordering::Acquire) {
            return Some(now);
        }
        let timer = self.executor.next_timer()?;
        Some(u64::try_from(timer.as_nanos()).unwrap_or(Nanos::MAX).max(now))
    }

    /// The packets to send, in order.
    pub(crate) fn take_packets(&mut self) -> Vec<(NodeNumber, Body)> {
        self.wire.borrow_mut().outgoing.drain(..).collect()
    }

    /// Takes the output, files and exit codes for the web UI, in order.
    pub(crate) fn take_reports(&mut self) -> Vec<Report> {
        std::mem::take(&mut *self.outbox.borrow_mut())
    }
}
