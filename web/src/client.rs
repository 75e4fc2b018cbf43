//! The engine for the page. Only this file knows that it runs in a worker.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use coracle_lab::looks::{Look, Seen};
use coracle_lab::protocol::{Answer, End, Nanos, NodeNumber, Report, Request, Speed, Stream};
use coracle_lessons::play::moment;
use futures_channel::oneshot::{self, Receiver};
use js_sys::{Array, Reflect, Uint8Array};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::spawn_local;
use web_sys::{ErrorEvent, Event, MessageEvent, Window, Worker};

use crate::dom::{self, address};
use crate::words::engine;

/// The property of the window that contains the conductor's worker and its messages until now.
/// `www/boot.js` starts the worker before the page.
const STARTED: &str = "engine";

/// The exit code, the standard output and the standard error.
pub(crate) type Outcome = (i32, String, String);
type Reply = Result<Answer, String>;
/// The callers that wait for an answer, by the ids of their requests.
type Callers = RefCell<BTreeMap<u64, oneshot::Sender<Reply>>>;

/// The laboratory's engine. Clones share their state.
#[derive(Clone)]
pub(crate) struct Engine(Rc<Inner>);

struct Inner {
    on_reports: Box<dyn Fn(Vec<Report>)>,
    worker: RefCell<Option<Worker>>,
    /// Requests that are sent together, after the current scripts have ended. Before the page has
    /// taken over the worker, requests wait for that.
    outbox: RefCell<Vec<Request>>,
    is_leaving: Cell<bool>,
    last_id: Cell<u64>,
    sent: Cell<u64>,
    answers: Callers,
    /// The same for requests whose callers handle errors themselves.
    looks: Callers,
    commands: RefCell<BTreeMap<u64, Command>>,
    readiness: RefCell<Readiness>,
    /// Whether the run of a link has yet to be repeated. Frames before its end do not count.
    awaits_replay: Cell<bool>,
    /// The latest requested speed, until the conductor has answered the request with this id.
    /// Frames that arrive before that were made with an earlier speed.
    pending_speed: Cell<Option<(u64, Speed)>>,
    is_scripted: Cell<bool>,
    has_typed: Cell<bool>,
}

/// A command whose output is collected.
struct Command {
    stdout: Vec<u8>,
    stderr: Vec<u8>,
    /// After this many lines of output, the command is interrupted.
    lines: Option<usize>,
    ended: oneshot::Sender<Outcome>,
}

/// Whether the first frame has arrived, or the engine has ended before.
enum Readiness {
    Awaited(Vec<oneshot::Sender<Result<(), String>>>),
    Known(Result<(), String>),
}

impl Engine {
    /// Takes over the conductor's worker. Calls `on_reports` with all reports except the answers to
    /// requests of scripts and components.
    pub(crate) fn start(on_reports: impl Fn(Vec<Report>) + 'static) -> Engine {
        let engine = Engine(Rc::new(Inner {
            on_reports: Box::new(on_reports),
            worker: RefCell::new(None),
            outbox: RefCell::default(),
            is_leaving: Cell::new(false),
            last_id: Cell::new(0),
            sent: Cell::new(0),
            answers: RefCell::default(),
            looks: RefCell::default(),
            commands: RefCell::default(),
            readiness: RefCell::new(Readiness::Awaited(Vec::new())),
            awaits_replay: Cell::new(moment::is_run(&address::fragment())),
            pending_speed: Cell::new(None),
            is_scripted: Cell::new(false),
            has_typed: Cell::new(false),
        }));
        let started = engine.clone();
        // Runs after the page has been created, which then receives the reports.
        spawn_local(async move {
            if let Err(error) = started.take_over() {
                let reason = error.as_string().unwrap_or_default();
                started.take(vec![Report::Fatal(End::NotStarted(reason))]);
            }
        });
        engine
    }

    pub(crate) fn send(&self, request: Request) {
        self.0.sent.update(|sent| sent + 1);
        match request {
            Request::Start { .. } | Request::Load { .. } => self.0.has_typed.set(false),
            // The conductor is replaced, and answers no earlier request.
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
            Request::Look { id, look: Look::Clients }
        });
        self.0.outbox.borrow_mut().extend([request].into_iter().chain(confirmation));
        if !self.0.is_leaving.replace(true) {
            let engine = self.clone();
            spawn_local(async move { engine.post() });
        }
    }

    /// Sends the requests in the outbox, if there is a worker.
    fn post(&self) {
        self.0.is_leaving.set(false);
        let worker = self.0.worker.borrow();
        let Some(worker) = &*worker else { return };
        // Encoding our own types cannot fail.
        if let Ok(bytes) = coracle_lab::encode(&self.0.outbox.take()) {
            let array = Uint8Array::from(bytes.as_slice());
            let _ = worker.post_message_with_transfer(&array, &Array::of1(&array.buffer()));
        }
    }

    /// The number of requests so far.
    pub(crate) fn sent(&self) -> u64 {
        self.0.sent.get()
    }

    /// A fresh id for a request.
    pub(crate) fn next_id(&self) -> u64 {
        self.0.last_id.set(self.0.last_id.get() + 1);
        self.0.last_id.get()
    }

    /// Sends a request and waits for its answer.
    pub(crate) async fn ask(&self, make: impl FnOnce(u64) -> Request) -> Result<Answer, String> {
        self.check()?;
        self.request(&self.0.answers, make).await.unwrap_or_else(|_| Err(self.end()))
    }

    /// The same, but the page does not show an error.
    pub(crate) async fn ask_quietly(&self, make: impl FnOnce(u64) -> Request) -> Reply {
        self.check()?;
        self.request(&self.0.looks, make).await.unwrap_or_else(|_| Err(self.end()))
    }

    fn request(&self, callers: &Callers, make: impl FnOnce(u64) -> Request) -> Receiver<Reply> {
        let (id, (sender, answer)) = (self.next_id(), oneshot::channel());
        callers.borrow_mut().insert(id, sender);
        self.send(make(id));
        answer
    }

    /// Whether a script has used `window.coracle` to read or change the cluster.
    pub(crate) fn is_scripted(&self) -> bool {
        self.0.is_scripted.get()
    }

    pub(crate) fn mark_scripted(&self) {
        self.0.is_scripted.set(true);
    }

    /// Whether the terminal has run a command in the present experiment. Commands of a script or
    /// of a replay do not count.
    pub(crate) fn has_typed(&self) -> bool {
        self.0.has_typed.get()
    }

    pub(crate) fn mark_typed(&self) {
        self.0.has_typed.set(true);
    }

    /// Makes [`Engine::ready`] wait until [`Engine::end_replay`].
    pub(crate) fn begin_replay(&self) {
        self.0.awaits_replay.set(true);
        let mut readiness = self.0.readiness.borrow_mut();
        if matches!(*readiness, Readiness::Known(Ok(()))) {
            *readiness = Readiness::Awaited(Vec::new());
        }
    }

    /// Makes the next frame count for [`Engine::ready`].
    pub(crate) fn end_replay(&self) {
        if self.0.awaits_replay.replace(false) {
            self.send(Request::Frame { id: self.next_id() });
        }
    }

    /// Answers several queries at the same moment.
    pub(crate) async fn looks(&self, looks: &[Look]) -> Vec<Result<Seen, String>> {
        if let Err(sentence) = self.check() {
            return looks.iter().map(|_| Err(sentence.clone())).collect();
        }
        let ask =
            |it: &Look| self.request(&self.0.looks, |id| Request::Look { id, look: it.clone() });
        let asked: Vec<_> = looks.iter().map(ask).collect();
        let mut seen = Vec::new();
        for answer in asked {
            seen.push(match answer.await {
                Ok(Ok(Answer::Seen(seen))) => Ok(*seen),
                Ok(Err(sentence)) => Err(sentence),
                Ok(Ok(_)) | Err(_) => Err(self.end()),
            });
        }
        seen
    }

    /// The address of this page with the run up to now, or up to an earlier moment. A link from a
    /// lesson also opens its step.
    pub(crate) async fn link(&self, until: Option<Nanos>) -> Result<String, String> {
        match self.ask(|id| Request::Link { id, until }).await? {
            Answer::Text(run) => {
                let fragment = address::fragment();
                let is_lesson =
                    |part: &&str| part.starts_with("lesson=") || part.starts_with("step=");
                let lesson =
                    fragment.split(['#', '&']).filter(is_lesson).map(|it| format!("&{it}"));
                Ok(address::with_fragment(&moment::to_fragment(&run)) + &lesson.collect::<String>())
            }
            _ => Err(self.end()),
        }
    }

    /// Runs a command until its end, while paused time advances. Returns its exit code, standard
    /// output and standard error. The command gets `input`, and is interrupted after this many
    /// lines of output.
    pub(crate) async fn exec_with(
        &self,
        line: &str,
        node: Option<NodeNumber>,
        input: &str,
        lines: Option<usize>,
    ) -> Result<Outcome, String> {
        self.check()?;
        let id = self.next_id();
        let (ended, outcome) = oneshot::channel();
        let command = Command { stdout: Vec::new(), stderr: Vec::new(), lines, ended };
        self.0.commands.borrow_mut().insert(id, command);
        // The input is sent as a whole, because the run must not depend on when a later message
        // arrives.
        let input = Some(input.lines().map(str::to_owned).collect());
        self.send(Request::Exec { id, line: line.to_owned(), node, input, advance: true });
        outcome.await.map_err(|_| self.end())
    }

    /// Waits until the page shows the cluster. Fails if the engine has ended.
    pub(crate) async fn ready(&self) -> Result<(), String> {
        let known = match &mut *self.0.readiness.borrow_mut() {
            Readiness::Known(result) => return result.clone(),
            Readiness::Awaited(waiting) => {
                let (sender, known) = oneshot::channel();
                waiting.push(sender);
                known
            }
        };
        known.await.unwrap_or_else(|_| Err(self.end()))
    }

    /// Returns an error if the engine has ended.
    fn check(&self) -> Result<(), String> {
        match &*self.0.readiness.borrow() {
            Readiness::Known(result) => result.clone(),
            Readiness::Awaited(_) => Ok(()),
        }
    }

    /// Why the engine has ended.
    fn end(&self) -> String {
        self.check().err().unwrap_or_else(|| engine::STOPPED.to_owned())
    }

    fn take_over(&self) -> Result<(), JsValue> {
        let window = web_sys::window().ok_or("there is no window")?;
        let started = Reflect::get(&window, &STARTED.into())?;
        let worker = Reflect::get(&started, &"worker".into())?.dyn_into::<Worker>().ok();
        if let Some(worker) = &worker {
            self.listen(worker);
        }
        self.0.worker.replace(worker);
        self.post();
        for message in Array::from(&Reflect::get(&started, &"early".into())?) {
            self.hear(&message);
        }
        self.watch_visibility(&window);
        Ok(())
    }

    fn listen(&self, worker: &Worker) {
        let engine = self.clone();
        let on_message = Closure::<dyn FnMut(_)>::new(move |event: MessageEvent| {
            engine.hear(&event.data());
        });
        let engine = self.clone();
        let on_error = Closure::<dyn FnMut(_)>::new(move |event: Event| {
            // The event has no message if the script cannot be loaded, for example in browsers
            // without module workers.
            let message = event.dyn_ref::<ErrorEvent>().map(ErrorEvent::message);
            let message = message.unwrap_or_else(|| "its script failed to run".into());
            engine.hear(&message.into());
        });
        worker.set_onmessage(Some(on_message.as_ref().unchecked_ref()));
        worker.set_onerror(Some(on_error.as_ref().unchecked_ref()));
        // The page needs the engine until its end.
        on_message.forget();
        on_error.forget();
    }

    /// Handles a message of the worker: reports, or a text if the worker has failed.
    fn hear(&self, message: &JsValue) {
        let Some(reason) = message.as_string() else {
            return self.take(reports(&Uint8Array::new(message)));
        };
        let has_begun = matches!(*self.0.readiness.borrow(), Readiness::Known(_));
        let end = if has_begun { End::Broken(reason) } else { End::NotStarted(reason) };
        self.take(vec![Report::Fatal(end)]);
    }

    /// Pauses time while the tab is hidden, because browsers slow down its timers.
    fn watch_visibility(&self, window: &Window) {
        let Some(document) = window.document() else {
            return;
        };
        let engine = self.clone();
        let tell = move || engine.send(Request::Visible(!dom::is_out_of_sight()));
        if dom::is_hidden() {
            tell();
        }
        let on_change = Closure::<dyn FnMut()>::new(tell);
        let listener = on_change.as_ref().unchecked_ref();
        // If this fails, time continues slowly in a hidden tab.
        let _ = document.add_event_listener_with_callback("visibilitychange", listener);
        on_change.forget();
    }

    /// Passes each answer to its caller, and the other reports to the page.
    fn take(&self, mut reports: Vec<Report>) {
        reports.retain_mut(|report| match report {
            Report::Done { id, result } => self.answered(*id, result),
            Report::Output { id, stream, data } => !self.printed(*id, *stream, data),
            Report::Packet { id, .. } => !self.0.commands.borrow().contains_key(id),
            Report::Exit { id, code } => !self.ended(*id, *code),
            Report::Frame(frame) => {
                if let Some((_, speed)) = self.0.pending_speed.get() {
                    frame.lab.speed = speed;
                }
                if !self.0.awaits_replay.get() {
                    self.know(Ok(()));
                }
                true
            }
            Report::Fatal(end) => {
                self.know(Err(engine::ending(end)));
                // There will be no more answers. Dropping the senders ends all waiting calls.
                self.0.answers.borrow_mut().clear();
                self.0.looks.borrow_mut().clear();
                self.0.commands.borrow_mut().clear();
                true
            }
            Report::Storage(_)
            | Report::File { .. }
            | Report::Began { .. }
            | Report::Typed { .. } => true,
        });
        if !reports.is_empty() {
            (self.0.on_reports)(reports);
        }
    }

    /// Passes an answer to its caller. Returns whether the page must show it too, because it is an
    /// error or because an experiment took another course.
    fn answered(&self, id: u64, result: &Result<Answer, String>) -> bool {
        self.0.pending_speed.update(|pending| pending.filter(|(awaited, _)| *awaited != id));
        if let Some(sender) = self.0.looks.borrow_mut().remove(&id) {
            let _ = sender.send(result.clone());
            return false;
        }
        if let Some(sender) = self.0.answers.borrow_mut().remove(&id) {
            let _ = sender.send(result.clone());
        }
        matches!(result, Err(_) | Ok(Answer::OtherCourse(_)))
    }

    /// Stores the output of a command that [`Engine::exec_with`] has started. Returns false for
    /// other commands.
    fn printed(&self, id: u64, stream: Stream, data: &[u8]) -> bool {
        let mut commands = self.0.commands.borrow_mut();
        let Some(command) = commands.get_mut(&id) else { return false };
        match stream {
            Stream::Stdout => command.stdout.extend_from_slice(data),
            Stream::Stderr => command.stderr.extend_from_slice(data),
        }
        let Some(lines) = command.lines else { return true };
        if command.stdout.iter().filter(|byte| **byte == b'\n').count() >= lines {
            command.lines = None;
            self.send(Request::Interrupt { id });
        }
        true
    }

    /// Passes the collected output of a command to its caller.
    fn ended(&self, id: u64, code: i32) -> bool {
        let Some(command) = self.0.commands.borrow_mut().remove(&id) else { return false };
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        let outcome = (code, text(command.stdout), text(command.stderr));
        let _ = command.ended.send(outcome);
        true
    }

    fn know(&self, result: Result<(), String>) {
        let before = self.0.readiness.replace(Readiness::Known(result.clone()));
        if let Readiness::Awaited(waiting) = before {
            for sender in waiting {
                let _ = sender.send(result.clone());
            }
        }
    }
}

fn reports(message: &Uint8Array) -> Vec<Report> {
    let read = coracle_lab::decode(&message.to_vec());
    read.unwrap_or_else(|error| vec![Report::Fatal(End::OtherBuild(error))])
}
