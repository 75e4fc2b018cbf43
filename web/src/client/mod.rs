//! The site's client for the laboratory's engine. Only this module knows that the engine runs in
//! web workers.
//!
//! A tab has up to two clusters, each with its own conductor; see [`ClusterRole`]. Requests go to
//! the one that is shown. Time stands still in the other, as in a hidden tab.

mod connection;

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;

use coracle_lab::protocol::queries::{Query, QueryResult};
use coracle_lab::protocol::{LabResponse, Nanos, NodeNumber, Report, Request, Speed};
use coracle_lessons::play::run_link;
use futures_channel::oneshot;
use js_sys::{Array, Object};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::spawn_local;
use web_sys::Worker;

use self::connection::{Connection, Errors, PendingSpeed};
use crate::dom::{self, url};
use crate::model::ClusterRole;

#[wasm_bindgen]
extern "C" {
    /// A conductor that `www/boot.js` has started.
    #[wasm_bindgen(extends = Object)]
    type StartedConductor;

    /// `None` if the browser cannot create it.
    #[wasm_bindgen(method, getter)]
    fn worker(this: &StartedConductor) -> Option<Worker>;

    /// The messages that the worker has sent so far, or why it has failed.
    #[wasm_bindgen(method, getter)]
    fn early(this: &StartedConductor) -> Array;

    /// Returns the conductor for the guest cluster or for the visitor's own, and starts it unless
    /// that was done while the program was downloaded.
    #[wasm_bindgen(js_name = useConductor)]
    fn use_conductor(is_guest: bool) -> StartedConductor;
}

/// The exit code, the standard output and the standard error.
pub(crate) type CommandOutput = (i32, String, String);
type Reply = Result<LabResponse, String>;

/// The laboratory's engine. Clones share their state.
#[derive(Clone)]
pub(crate) struct Engine(Rc<EngineInner>);

struct EngineInner {
    on_reports: Box<dyn Fn(Vec<Report>)>,
    own: Rc<Connection>,
    guest: Rc<Connection>,
    shown: Cell<ClusterRole>,
    visibility_listener: OnceCell<dom::Listener>,
    last_id: Cell<u64>,
    requests_sent: Cell<u64>,
    /// The callers of [`Engine::ready`], or `None` once the cluster is shown.
    awaiting_frame: RefCell<Option<Vec<oneshot::Sender<()>>>>,
    /// Whether a linked run has yet to be replayed. Until then, frames do not make the engine
    /// ready.
    awaits_replay: Cell<bool>,
    is_scripted: Cell<bool>,
}

impl Engine {
    /// Calls `on_reports` with the reports of the cluster that is shown, except the responses to
    /// requests from scripts and components. Requests wait for the first [`Engine::show`].
    pub(crate) fn new(on_reports: impl Fn(Vec<Report>) + 'static) -> Engine {
        let engine = Engine(Rc::new(EngineInner {
            on_reports: Box::new(on_reports),
            own: Rc::default(),
            guest: Rc::default(),
            shown: Cell::default(),
            visibility_listener: OnceCell::new(),
            last_id: Cell::new(0),
            requests_sent: Cell::new(0),
            awaiting_frame: RefCell::new(Some(Vec::new())),
            awaits_replay: Cell::new(run_link::is_run(&url::fragment())),
            is_scripted: Cell::new(false),
        }));
        // Time pauses while the tab is hidden, because browsers slow down its timers.
        let watched = engine.clone();
        let report = move || watched.send(Request::Visible(!dom::is_out_of_sight()));
        engine.0.visibility_listener.get_or_init(|| dom::on_visibility_change(report));
        engine
    }

    fn connection(&self) -> Rc<Connection> {
        match self.0.shown.get() {
            ClusterRole::Own => self.0.own.clone(),
            ClusterRole::Guest => self.0.guest.clone(),
        }
    }

    pub(crate) fn shown(&self) -> ClusterRole {
        self.0.shown.get()
    }

    /// Directs requests to this cluster, starts it if necessary, and suspends the other.
    pub(crate) fn show(&self, role: ClusterRole) {
        let is_switch = role != self.shown();
        if is_switch {
            self.send(Request::Visible(false));
            self.0.shown.set(role);
        }
        let (connection, started) = (self.connection(), use_conductor(role == ClusterRole::Guest));
        let is_new = connection.worker().is_none();
        if is_new {
            if let Some(worker) = started.worker() {
                let engine = self.clone();
                connection.attach(worker, move || engine.deliver_reports());
            }
            started.early().iter().for_each(|message| connection.receive(&message));
        }
        if is_new || is_switch {
            self.send(Request::Visible(!dom::is_out_of_sight()));
            let engine = self.clone();
            // Deferred, so that the caller has finished with the state.
            spawn_local(async move { engine.deliver_reports() });
        }
    }

    fn deliver_reports(&self) {
        let reports = self.connection().take_reports();
        let is_ready = reports.iter().any(|report| match report {
            Report::Frame(_) => !self.0.awaits_replay.get(),
            report => matches!(report, Report::Fatal(_)),
        });
        if is_ready {
            // Dropping the senders wakes the callers.
            self.0.awaiting_frame.take();
        }
        if !reports.is_empty() {
            (self.0.on_reports)(reports);
        }
    }

    pub(crate) fn send(&self, request: Request) {
        self.0.requests_sent.update(|sent| sent + 1);
        let connection = self.connection();
        match request {
            Request::Start { .. } | Request::Load { .. } => {
                connection.has_run_user_command.set(false)
            }
            // The conductor is being replaced, and will not respond to earlier requests.
            Request::TakeOver => connection.pending_speed.set(None),
            _ => {}
        }
        let speed = match request {
            Request::Speed(speed) => Some(speed),
            Request::Load { .. } => Some(Speed::Paused),
            _ => None,
        };
        connection.send(request);
        if let Some(speed) = speed {
            let id = self.next_id();
            connection.pending_speed.set(Some(PendingSpeed { speed, confirmation: id }));
            connection.send(Request::Query { id, query: Query::Clients });
        }
    }

    /// The number of requests sent so far.
    pub(crate) fn requests_sent(&self) -> u64 {
        self.0.requests_sent.get()
    }

    /// Returns a new request ID.
    pub(crate) fn next_id(&self) -> u64 {
        self.0.last_id.update(|id| id + 1);
        self.0.last_id.get()
    }

    /// Sends a request and waits for its response.
    pub(crate) async fn request(&self, make: impl FnOnce(u64) -> Request) -> Reply {
        self.call(Errors::Shown, make).await
    }

    /// Sends a request and waits for its response, without showing errors in the UI.
    pub(crate) async fn request_quietly(&self, make: impl FnOnce(u64) -> Request) -> Reply {
        self.call(Errors::HandledByCaller, make).await
    }

    /// Sends the request before the future is polled.
    fn call(
        &self,
        errors: Errors,
        make: impl FnOnce(u64) -> Request,
    ) -> impl Future<Output = Reply> {
        let id = self.next_id();
        self.send(make(id));
        self.connection().response(id, errors)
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
        self.connection().has_run_user_command.get()
    }

    pub(crate) fn mark_user_command_run(&self) {
        self.connection().has_run_user_command.set(true);
    }

    /// Makes [`Engine::ready`] wait until [`Engine::end_replay`].
    pub(crate) fn begin_replay(&self) {
        self.0.awaits_replay.set(true);
        self.0.awaiting_frame.borrow_mut().get_or_insert_default();
    }

    /// Ends the replay of a linked run, so that the next frame resolves [`Engine::ready`].
    pub(crate) fn end_replay(&self) {
        if self.0.awaits_replay.replace(false) {
            self.send(Request::Frame { id: self.next_id() });
        }
    }

    /// Runs several queries at the same virtual time.
    pub(crate) async fn query_all(&self, looks: &[Query]) -> Vec<Result<QueryResult, String>> {
        let ask = |query: &Query| {
            let query = query.clone();
            self.call(Errors::HandledByCaller, |id| Request::Query { id, query })
        };
        let pending: Vec<_> = looks.iter().map(ask).collect();
        let mut results = Vec::new();
        for response in pending {
            results.push(response.await.and_then(|response| match response {
                LabResponse::QueryResult(result) => Ok(*result),
                _ => Err(self.connection().stop_reason()),
            }));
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
            _ => Err(self.connection().stop_reason()),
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
        let id = self.next_id();
        // Send all input up front: the run must not depend on when a later message arrives.
        let input = Some(input.lines().map(str::to_owned).collect());
        self.send(Request::Exec { id, line: line.to_owned(), node, input, advance: true });
        self.connection().output(id, line_limit).await
    }

    /// Waits until the site shows the cluster. Fails if the engine has stopped.
    pub(crate) async fn ready(&self) -> Result<(), String> {
        self.connection().check_running()?;
        let (sender, frame) = oneshot::channel();
        match &mut *self.0.awaiting_frame.borrow_mut() {
            Some(waiting) => waiting.push(sender),
            None => return Ok(()),
        }
        let _ = frame.await;
        self.connection().check_running()
    }
}
