//! The connection to one conductor's worker: batches requests, and routes responses to their
//! callers.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use coracle_lab::protocol::{FatalReason, LabResponse, OutputStream, Report, Request, Speed};
use futures_channel::oneshot;
use js_sys::{Array, Uint8Array};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::spawn_local;
use web_sys::{ErrorEvent, Event, MessageEvent, Worker};

use super::{CommandOutput, Reply};
use crate::strings::engine;

/// Who tells the visitor about a failed request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Errors {
    Shown,
    HandledByCaller,
}

struct PendingRequest {
    errors: Errors,
    on_response: oneshot::Sender<Reply>,
}

/// A command whose output is collected.
struct CapturedCommand {
    stdout: Vec<u8>,
    stderr: Vec<u8>,
    /// After this many lines of output, the command is interrupted.
    line_limit: Option<usize>,
    on_exit: oneshot::Sender<CommandOutput>,
}

/// A requested speed. Frames that arrive before the response to `confirmation` were produced at an
/// earlier speed.
#[derive(Clone, Copy)]
pub(super) struct PendingSpeed {
    pub(super) speed: Speed,
    pub(super) confirmation: u64,
}

#[derive(Default)]
pub(super) struct Connection {
    worker: RefCell<Option<Worker>>,
    /// Requests that are sent together once the current task has finished and there is a worker.
    outbox: RefCell<Vec<Request>>,
    is_flush_scheduled: Cell<bool>,
    requests: RefCell<BTreeMap<u64, PendingRequest>>,
    commands: RefCell<BTreeMap<u64, CapturedCommand>>,
    /// The reports for the UI. They stay here while the cluster is not shown.
    reports: RefCell<Vec<Report>>,
    has_started: Cell<bool>,
    stop_reason: RefCell<Option<String>>,
    pub(super) pending_speed: Cell<Option<PendingSpeed>>,
    pub(super) has_run_user_command: Cell<bool>,
}

impl Connection {
    /// Starts to use `worker`, and calls `on_message` after each of its messages.
    pub(super) fn attach(self: &Rc<Self>, worker: Worker, on_message: impl Fn() + Clone + 'static) {
        let connection = self.clone();
        let receive = move |message: JsValue| {
            connection.receive(&message);
            on_message();
        };
        let on_data = Closure::<dyn FnMut(_)>::new({
            let receive = receive.clone();
            move |event: MessageEvent| receive(event.data())
        });
        let on_error = Closure::<dyn FnMut(_)>::new(move |event: Event| {
            // The event has no message if the script cannot be loaded, for example in browsers
            // without module workers.
            let message = event.dyn_ref::<ErrorEvent>().map(ErrorEvent::message);
            receive(message.unwrap_or_else(|| "its script failed to run".into()).into());
        });
        worker.set_onmessage(Some(on_data.as_ref().unchecked_ref()));
        worker.set_onerror(Some(on_error.as_ref().unchecked_ref()));
        // Leak the closures: the worker runs until the tab is closed.
        on_data.forget();
        on_error.forget();
        self.worker.replace(Some(worker));
        self.flush_outbox();
    }

    pub(super) fn worker(&self) -> Option<Worker> {
        self.worker.borrow().clone()
    }

    pub(super) fn send(self: &Rc<Self>, request: Request) {
        self.outbox.borrow_mut().push(request);
        if !self.is_flush_scheduled.replace(true) {
            let connection = self.clone();
            spawn_local(async move { connection.flush_outbox() });
        }
    }

    fn flush_outbox(&self) {
        self.is_flush_scheduled.set(false);
        let Some(worker) = self.worker() else { return };
        // Encoding our own types cannot fail.
        if let Ok(bytes) = coracle_lab::protocol::encode(&self.outbox.take()) {
            let array = Uint8Array::from(bytes.as_slice());
            let _ = worker.post_message_with_transfer(&array, &Array::of1(&array.buffer()));
        }
    }

    /// Registers the request `id` at once. The future resolves to its response.
    pub(super) fn response(self: Rc<Self>, id: u64, errors: Errors) -> impl Future<Output = Reply> {
        let (on_response, response) = oneshot::channel();
        if self.check_running().is_ok() {
            self.requests.borrow_mut().insert(id, PendingRequest { errors, on_response });
        }
        async move { response.await.unwrap_or_else(|_| Err(self.stop_reason())) }
    }

    /// Collects the output of the command `id` instead of reporting it.
    pub(super) fn output(
        self: Rc<Self>,
        id: u64,
        line_limit: Option<usize>,
    ) -> impl Future<Output = Result<CommandOutput, String>> {
        let (on_exit, output) = oneshot::channel();
        if self.check_running().is_ok() {
            let command =
                CapturedCommand { stdout: Vec::new(), stderr: Vec::new(), line_limit, on_exit };
            self.commands.borrow_mut().insert(id, command);
        }
        async move { output.await.map_err(|_| self.stop_reason()) }
    }

    /// Returns an error if the worker has stopped.
    pub(super) fn check_running(&self) -> Result<(), String> {
        self.stop_reason.borrow().clone().map_or(Ok(()), Err)
    }

    pub(super) fn stop_reason(&self) -> String {
        self.check_running().err().unwrap_or_else(|| engine::STOPPED.to_owned())
    }

    pub(super) fn take_reports(&self) -> Vec<Report> {
        self.reports.take()
    }

    /// Handles a message from the worker: encoded reports, or an error string if it has failed.
    pub(super) fn receive(self: &Rc<Self>, message: &JsValue) {
        let fatal = |reason| vec![Report::Fatal(reason)];
        let mut reports = match message.as_string() {
            Some(reason) if self.has_started.get() => fatal(FatalReason::Broken(reason)),
            Some(reason) => fatal(FatalReason::NotStarted(reason)),
            None => coracle_lab::protocol::decode(&Uint8Array::new(message).to_vec())
                .unwrap_or_else(|error| fatal(FatalReason::OtherBuild(error))),
        };
        reports.retain_mut(|report| self.route(report));
        self.reports.borrow_mut().extend(reports);
    }

    /// Passes a report to the caller that waits for it. Returns whether the UI needs it.
    fn route(self: &Rc<Self>, report: &mut Report) -> bool {
        match report {
            Report::Done { id, result } => self.handle_response(*id, result),
            Report::Output { id, stream, data } => !self.handle_output(*id, *stream, data),
            Report::Packet { id, .. } => !self.commands.borrow().contains_key(id),
            Report::Exit { id, code } => !self.handle_exit(*id, *code),
            Report::Frame(frame) => {
                self.has_started.set(true);
                if let Some(pending) = self.pending_speed.get() {
                    frame.lab.speed = pending.speed;
                }
                true
            }
            Report::Fatal(end) => {
                self.stop_reason.replace(Some(engine::stop_reason(end)));
                // No more responses will arrive. Dropping the senders cancels all pending calls.
                self.requests.take();
                self.commands.take();
                true
            }
            Report::Storage(_)
            | Report::File { .. }
            | Report::Began { .. }
            | Report::CommandsAt(_)
            | Report::ReplayRestarted
            | Report::Typed { .. } => true,
        }
    }

    /// Delivers a response to its caller. Returns whether the UI must show it too, because it is an
    /// error or because a replayed experiment has diverged.
    fn handle_response(&self, id: u64, result: &Reply) -> bool {
        self.pending_speed.update(|pending| pending.filter(|it| it.confirmation != id));
        if let Some(request) = self.requests.borrow_mut().remove(&id) {
            let _ = request.on_response.send(result.clone());
            if request.errors == Errors::HandledByCaller {
                return false;
            }
        }
        matches!(result, Err(_) | Ok(LabResponse::Diverged(_)))
    }

    /// Stores the output of a captured command. Returns false for other commands.
    fn handle_output(self: &Rc<Self>, id: u64, stream: OutputStream, data: &[u8]) -> bool {
        let mut commands = self.commands.borrow_mut();
        let Some(command) = commands.get_mut(&id) else { return false };
        match stream {
            OutputStream::Stdout => command.stdout.extend_from_slice(data),
            OutputStream::Stderr => command.stderr.extend_from_slice(data),
        }
        let Some(lines) = command.line_limit else { return true };
        if command.stdout.iter().filter(|byte| **byte == b'\n').count() >= lines {
            command.line_limit = None;
            self.send(Request::Interrupt { id });
        }
        true
    }

    /// Delivers the exit code and the collected output of a command to its caller.
    fn handle_exit(&self, id: u64, code: i32) -> bool {
        let Some(command) = self.commands.borrow_mut().remove(&id) else { return false };
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        let _ = command.on_exit.send((code, text(command.stdout), text(command.stderr)));
        true
    }
}
