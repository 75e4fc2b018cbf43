//! The site's client for the laboratory's engine. Only this file knows that the engine runs in a
//! web worker.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use coracle_lab::protocol::{
    FatalReason, LabResponse, Nanos, NodeNumber, OutputStream, Report, Request, Speed,
};
use coracle_lab::queries::{Query, QueryResult};
use coracle_lessons::play::run_link;
use futures_channel::oneshot::{self, Receiver};
use js_sys::{Array, Reflect, Uint8Array};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::spawn_local;
use web_sys::{ErrorEvent, Event, MessageEvent, Window, Worker};

use crate::dom::{self, url};
use crate::strings::engine;

/// The `window` property that holds the conductor's worker and the messages it has sent so far.
/// `www/boot.js` starts the worker before the site's own code runs.
const WORKER_PROPERTY: &str = "engine";

/// The exit code, the standard output and the standard error.
pub(crate) type CommandOutput = (i32, String, String);
type Reply = Result<LabResponse, String>;
/// The requests that await a response, by request ID.
type PendingRequests = RefCell<BTreeMap<u64, oneshot::Sender<Reply>>>;

/// The laboratory's engine. Clones share their state.
#[derive(Clone)]
pub(crate) struct Engine(Rc<EngineInner>);

struct EngineInner {
    on_reports: Box<dyn Fn(Vec<Report>)>,
    worker: RefCell<Option<Worker>>,
    /// Requests that are batched and sent together once the current task has finished. Requests
    /// also queue here until the client has attached to the worker.
    outbox: RefCell<Vec<Request>>,
    is_flush_scheduled: Cell<bool>,
    last_id: Cell<u64>,
    requests_sent: Cell<u64>,
    responses: PendingRequests,
    /// Pending requests whose callers handle errors themselves, so that the UI does not show them.
    quiet_responses: PendingRequests,
    commands: RefCell<BTreeMap<u64, CapturedCommand>>,
    readiness: RefCell<Readiness>,
    /// Whether a linked run has yet to be replayed. Until then, frames do not make the engine
    /// ready.
    awaits_replay: Cell<bool>,
    /// The latest requested speed, and the ID of the request whose response confirms it. Frames
    /// that arrive before that response were produced at an earlier speed.
    pending_speed: Cell<Option<(u64, Speed)>>,
    is_scripted: Cell<bool>,
    has_run_user_command: Cell<bool>,
}

/// A command whose output is collected.
struct CapturedCommand {
    stdout: Vec<u8>,
    stderr: Vec<u8>,
    /// After this many lines of output, the command is interrupted.
    line_limit: Option<usize>,
    on_exit: oneshot::Sender<CommandOutput>,
}

/// Whether the first frame has arrived, or the engine has stopped before sending one.
enum Readiness {
    Pending(Vec<oneshot::Sender<Result<(), String>>>),
    Resolved(Result<(), String>),
}

impl Engine {
    /// Attaches to the conductor's worker. Calls `on_reports` with all reports except the responses
    /// to requests from scripts and components.
    pub(crate) fn start(on_reports: impl Fn(Vec<Report>) + 'static) -> Engine {
        let engine = Engine(Rc::new(EngineInner {
            on_reports: Box::new(on_reports),
            worker: RefCell::new(None),
            outbox: RefCell::default(),
            is_flush_scheduled: Cell::new(false),
            last_id: Cell::new(0),
            requests_sent: Cell::new(0),
            responses: RefCell::default(),
            quiet_responses: RefCell::default(),
            commands: RefCell::default(),
            readiness: RefCell::new(Readiness::Pending(Vec::new())),
            awaits_replay: Cell::new(run_link::is_run(&url::fragment())),
            pending_speed: Cell::new(None),
            is_scripted: Cell::new(false),
            has_run_user_command: Cell::new(false),
        }));
        let started = engine.clone();
        // Deferred until the app has been created, so that it can receive the reports.
        spawn_local(async move {
            if let Err(error) = started.attach_worker() {
                let reason = error.as_string().unwrap_or_default();
                started.dispatch_reports(vec![Report::Fatal(FatalReason::NotStarted(reason))]);
            }
        });
        engine
    }

    pub(crate) fn send(&self, request: Request) {
        self.0.requests_sent.update(|sent| sent + 1);
        match request {
            Request::Start { .. } | Request::Load { .. } => self.0.has_run_user_command.set(false),
            // The conductor is being replaced, and will not respond to earlier requests.
            Request::TakeOver => self.0.pending_speed.set(None),
            _ => {}
        }
        let speed = match request {
            Request::Speed(speed) => Some(speed),
            Request::Load { .. } => Some(Speed::Paused),
            _ => None,
        };
        let confirmation = speed.map(|speed| {
            let id = self.next_id();
            self.0.pending_speed.set(Some((id, speed)));
            Request::Look { id, look: Query::Clients }
        });
        self.0.outbox.borrow_mut().extend([request].into_iter().chain(confirmation));
        if !self.0.is_flush_scheduled.replace(true) {
            let engine = self.clone();
            spawn_local(async move { engine.flush_outbox() });
        }
    }

    /// Sends the requests in the outbox, if there is a worker.
    fn flush_outbox(&self) {
        self.0.is_flush_scheduled.set(false);
        let worker = self.0.worker.borrow();
        let Some(worker) = &*worker else { return };
        // Encoding our own types cannot fail.
        if let Ok(bytes) = coracle_lab::encode(&self.0.outbox.take()) {
            let array = Uint8Array::from(bytes.as_slice());
            let _ = worker.post_message_with_transfer(&array, &Array::of1(&array.buffer()));
        }
    }

    /// The number of requests sent so far.
    pub(crate) fn requests_sent(&self) -> u64 {
        self.0.requests_sent.get()
    }

    /// Returns a new request ID.
    pub(crate) fn next_id(&self) -> u64 {
        self.0.last_id.set(self.0.last_id.get() + 1);
        self.0.last_id.get()
    }

    /// Sends a request and waits for its response.
    pub(crate) async fn request(
        &self,
        make: impl FnOnce(u64) -> Request,
    ) -> Result<LabResponse, String> {
        self.check_running()?;
        self.send_pending(&self.0.responses, make).await.unwrap_or_else(|_| Err(self.stop_reason()))
    }

    /// Sends a request and waits for its response, without showing errors in the UI.
    pub(crate) async fn request_quietly(&self, make: impl FnOnce(u64) -> Request) -> Reply {
        self.check_running()?;
        self.send_pending(&self.0.quiet_responses, make)
            .await
            .unwrap_or_else(|_| Err(self.stop_reason()))
    }

    fn send_pending(
        &self,
        pending: &PendingRequests,
        make: impl FnOnce(u64) -> Request,
    ) -> Receiver<Reply> {
        let (id, (sender, response)) = (self.next_id(), oneshot::channel());
        pending.borrow_mut().insert(id, sender);
        self.send(make(id));
        response
    }

    /// Whether a script has used `window.coracle` to read or change the cluster.
    pub(crate) fn is_scripted(&self) -> bool {
        self.0.is_scripted.get()
    }

    pub(crate) fn mark_scripted(&self) {
        self.0.is_scripted.set(true);
    }

    /// Whether the terminal has run a command in the current experiment. Commands of a script or of
    /// a replay do not count.
    pub(crate) fn has_run_user_command(&self) -> bool {
        self.0.has_run_user_command.get()
    }

    pub(crate) fn mark_user_command_run(&self) {
        self.0.has_run_user_command.set(true);
    }

    /// Makes [`Engine::ready`] wait until [`Engine::end_replay`].
    pub(crate) fn begin_replay(&self) {
        self.0.awaits_replay.set(true);
        let mut readiness = self.0.readiness.borrow_mut();
        if matches!(*readiness, Readiness::Resolved(Ok(()))) {
            *readiness = Readiness::Pending(Vec::new());
        }
    }

    /// Ends the replay of a linked run, so that the next frame resolves [`Engine::ready`].
    pub(crate) fn end_replay(&self) {
        if self.0.awaits_replay.replace(false) {
            self.send(Request::Frame { id: self.next_id() });
        }
    }

    /// Runs several queries at the same virtual time.
    pub(crate) async fn query_all(&self, looks: &[Query]) -> Vec<Result<QueryResult, String>> {
        if let Err(sentence) = self.check_running() {
            return looks.iter().map(|_| Err(sentence.clone())).collect();
        }
        let ask = |it: &Query| {
            self.send_pending(&self.0.quiet_responses, |id| Request::Look { id, look: it.clone() })
        };
        let pending: Vec<_> = looks.iter().map(ask).collect();
        let mut results = Vec::new();
        for response in pending {
            results.push(match response.await {
                Ok(Ok(LabResponse::Seen(results))) => Ok(*results),
                Ok(Err(sentence)) => Err(sentence),
                Ok(Ok(_)) | Err(_) => Err(self.stop_reason()),
            });
        }
        results
    }

    /// The site's URL with the run encoded in it, up to now or up to `until`. A link from a lesson
    /// also opens its step.
    pub(crate) async fn link(&self, until: Option<Nanos>) -> Result<String, String> {
        match self.request(|id| Request::Link { id, until }).await? {
            LabResponse::Text(run) => {
                let fragment = url::fragment();
                let is_lesson =
                    |part: &&str| part.starts_with("lesson=") || part.starts_with("step=");
                let lesson =
                    fragment.split(['#', '&']).filter(is_lesson).map(|it| format!("&{it}"));
                Ok(url::with_fragment(&run_link::to_fragment(&run)) + &lesson.collect::<String>())
            }
            _ => Err(self.stop_reason()),
        }
    }

    /// Runs a command to completion, advancing virtual time even if it is paused. Returns its exit
    /// code, standard output and standard error. The command reads `input`, and is interrupted
    /// after `line_limit` lines of output.
    pub(crate) async fn exec_with(
        &self,
        line: &str,
        node: Option<NodeNumber>,
        input: &str,
        line_limit: Option<usize>,
    ) -> Result<CommandOutput, String> {
        self.check_running()?;
        let id = self.next_id();
        let (on_exit, outcome) = oneshot::channel();
        let command =
            CapturedCommand { stdout: Vec::new(), stderr: Vec::new(), line_limit, on_exit };
        self.0.commands.borrow_mut().insert(id, command);
        // Send all input up front: the run must not depend on when a later message arrives.
        let input = Some(input.lines().map(str::to_owned).collect());
        self.send(Request::Exec { id, line: line.to_owned(), node, input, advance: true });
        outcome.await.map_err(|_| self.stop_reason())
    }

    /// Waits until the site shows the cluster. Fails if the engine has stopped.
    pub(crate) async fn ready(&self) -> Result<(), String> {
        let known = match &mut *self.0.readiness.borrow_mut() {
            Readiness::Resolved(result) => return result.clone(),
            Readiness::Pending(waiting) => {
                let (sender, known) = oneshot::channel();
                waiting.push(sender);
                known
            }
        };
        known.await.unwrap_or_else(|_| Err(self.stop_reason()))
    }

    /// Returns an error if the engine has stopped.
    fn check_running(&self) -> Result<(), String> {
        match &*self.0.readiness.borrow() {
            Readiness::Resolved(result) => result.clone(),
            Readiness::Pending(_) => Ok(()),
        }
    }

    /// Why the engine has stopped.
    fn stop_reason(&self) -> String {
        self.check_running().err().unwrap_or_else(|| engine::STOPPED.to_owned())
    }

    fn attach_worker(&self) -> Result<(), JsValue> {
        let window = web_sys::window().ok_or("there is no window")?;
        let started = Reflect::get(&window, &WORKER_PROPERTY.into())?;
        let worker = Reflect::get(&started, &"worker".into())?.dyn_into::<Worker>().ok();
        if let Some(worker) = &worker {
            self.listen(worker);
        }
        self.0.worker.replace(worker);
        self.flush_outbox();
        for message in Array::from(&Reflect::get(&started, &"early".into())?) {
            self.handle_message(&message);
        }
        self.watch_visibility(&window);
        Ok(())
    }

    fn listen(&self, worker: &Worker) {
        let engine = self.clone();
        let on_message = Closure::<dyn FnMut(_)>::new(move |event: MessageEvent| {
            engine.handle_message(&event.data());
        });
        let engine = self.clone();
        let on_error = Closure::<dyn FnMut(_)>::new(move |event: Event| {
            // The event has no message if the script cannot be loaded, for example in browsers
            // without module workers.
            let message = event.dyn_ref::<ErrorEvent>().map(ErrorEvent::message);
            let message = message.unwrap_or_else(|| "its script failed to run".into());
            engine.handle_message(&message.into());
        });
        worker.set_onmessage(Some(on_message.as_ref().unchecked_ref()));
        worker.set_onerror(Some(on_error.as_ref().unchecked_ref()));
        // Leak the closures: the site needs the engine until the tab is closed.
        on_message.forget();
        on_error.forget();
    }

    /// Handles a message from the worker: encoded reports, or an error string if the worker has
    /// failed.
    fn handle_message(&self, message: &JsValue) {
        let Some(reason) = message.as_string() else {
            return self.dispatch_reports(decode_reports(&Uint8Array::new(message)));
        };
        let has_begun = matches!(*self.0.readiness.borrow(), Readiness::Resolved(_));
        let end =
            if has_begun { FatalReason::Broken(reason) } else { FatalReason::NotStarted(reason) };
        self.dispatch_reports(vec![Report::Fatal(end)]);
    }

    /// Pauses time while the tab is hidden, because browsers slow down its timers.
    fn watch_visibility(&self, window: &Window) {
        let Some(document) = window.document() else {
            return;
        };
        let engine = self.clone();
        let report_visibility = move || engine.send(Request::Visible(!dom::is_out_of_sight()));
        if dom::is_hidden() {
            report_visibility();
        }
        let on_change = Closure::<dyn FnMut()>::new(report_visibility);
        let listener = on_change.as_ref().unchecked_ref();
        // If this fails, time continues slowly in a hidden tab.
        let _ = document.add_event_listener_with_callback("visibilitychange", listener);
        on_change.forget();
    }

    /// Routes each response to its caller, and passes the other reports to `on_reports`.
    fn dispatch_reports(&self, mut reports: Vec<Report>) {
        reports.retain_mut(|report| match report {
            Report::Done { id, result } => self.handle_response(*id, result),
            Report::Output { id, stream, data } => !self.handle_output(*id, *stream, data),
            Report::Packet { id, .. } => !self.0.commands.borrow().contains_key(id),
            Report::Exit { id, code } => !self.handle_exit(*id, *code),
            Report::Frame(frame) => {
                if let Some((_, speed)) = self.0.pending_speed.get() {
                    frame.lab.speed = speed;
                }
                if !self.0.awaits_replay.get() {
                    self.set_readiness(Ok(()));
                }
                true
            }
            Report::Fatal(end) => {
                self.set_readiness(Err(engine::stop_reason(end)));
                // No more responses will arrive. Dropping the senders cancels all pending calls.
                self.0.responses.borrow_mut().clear();
                self.0.quiet_responses.borrow_mut().clear();
                self.0.commands.borrow_mut().clear();
                true
            }
            Report::Storage(_)
            | Report::File { .. }
            | Report::Began { .. }
            | Report::ReplayRestarted
            | Report::Typed { .. } => true,
        });
        if !reports.is_empty() {
            (self.0.on_reports)(reports);
        }
    }

    /// Delivers a response to its caller. Returns whether the UI must show it too, because it is an
    /// error or because a replayed experiment has diverged.
    fn handle_response(&self, id: u64, result: &Result<LabResponse, String>) -> bool {
        self.0.pending_speed.update(|pending| pending.filter(|(awaited, _)| *awaited != id));
        if let Some(sender) = self.0.quiet_responses.borrow_mut().remove(&id) {
            let _ = sender.send(result.clone());
            return false;
        }
        if let Some(sender) = self.0.responses.borrow_mut().remove(&id) {
            let _ = sender.send(result.clone());
        }
        matches!(result, Err(_) | Ok(LabResponse::OtherCourse(_)))
    }

    /// Stores the output of a command that [`Engine::exec_with`] has started. Returns false for
    /// other commands.
    fn handle_output(&self, id: u64, stream: OutputStream, data: &[u8]) -> bool {
        let mut commands = self.0.commands.borrow_mut();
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
        let Some(command) = self.0.commands.borrow_mut().remove(&id) else { return false };
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        let outcome = (code, text(command.stdout), text(command.stderr));
        let _ = command.on_exit.send(outcome);
        true
    }

    fn set_readiness(&self, result: Result<(), String>) {
        let before = self.0.readiness.replace(Readiness::Resolved(result.clone()));
        if let Readiness::Pending(waiting) = before {
            for sender in waiting {
                let _ = sender.send(result.clone());
            }
        }
    }
}

fn decode_reports(message: &Uint8Array) -> Vec<Report> {
    let read = coracle_lab::decode(&message.to_vec());
    read.unwrap_or_else(|error| vec![Report::Fatal(FatalReason::OtherBuild(error))])
}
