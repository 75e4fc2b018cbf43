//! The conductor's worker: advances time, executes the conductor's tasks, and exchanges messages
//! with the web UI.
//!
//! A single loop handles requests between two rounds of tasks. A round ends when all its nodes have
//! responded, and the web UI gets about 60 frames per second. While the conductor has no tasks, the
//! loop waits for the next frame or a request. While time is paused and the web UI is up to date,
//! it waits only for a request.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use futures_channel::oneshot;
use futures_util::future::select;
use gloo_timers::future::TimeoutFuture;
use wasm_bindgen_futures::spawn_local;

use crate::processes::{NodeWorkers, TaskResult};
use crate::storage::Storage;
use crate::{scope, wire};
use coracle_lab::conductor::Conductor;
use coracle_lab::experiment::BootConfig;
use coracle_lab::protocol::{
    ExitReason, FatalReason, NodeNumber, Report, Request, Settings, StepOutput, StorageKind,
    StorageReason,
};

/// Milliseconds between two frames, at normal and at full speed.
const FRAME_MS: f64 = 1000.0 / 60.0;
const FULL_SPEED_FRAME_MS: f64 = 100.0;
/// If the conductor stays busy for longer than this many milliseconds, the UI draws the run as if
/// at full speed.
const LONG_RUN_MS: f64 = 250.0;
/// How often a busy loop checks for requests, in milliseconds.
const YIELD_INTERVAL_MS: f64 = 8.0;
/// At full speed, how long the loop waits after a command exits, so that a script can send its next
/// request at almost the same virtual time.
const SCRIPT_REACTION_MS: f64 = 10.0;
/// If a lesson has not started its cluster after this many milliseconds, the default cluster
/// starts.
const START_WAIT_MS: f64 = 2_000.0;
/// How often the loop checks that the browser still has the files, in milliseconds.
const STORAGE_CHECK_MS: f64 = 5_000.0;

/// Messages from the web UI and from other tabs.
#[derive(Default)]
struct Inbox {
    requests: RefCell<VecDeque<Request>>,
    /// Dropping this sender wakes the loop if it is waiting.
    wake: RefCell<Option<oneshot::Sender<()>>>,
    /// Whether another tab has taken over the disks.
    lost_disk_lock: Cell<bool>,
}

impl Inbox {
    fn push(&self, requests: Vec<Request>) {
        self.requests.borrow_mut().extend(requests);
        self.wake();
    }

    fn wake(&self) {
        // Dropping the sender wakes the receiver.
        self.wake.take();
    }

    /// Waits until the web UI stops sending requests, each of which arrives as a separate message.
    /// Requests that a script makes together thus start at the same virtual time.
    async fn wait_for_batch(&self) {
        let mut known = 0;
        while self.requests.borrow().len() > known {
            known = self.requests.borrow().len();
            scope::yield_now().await;
        }
    }

    async fn wait(&self, millis: f64) {
        if self.requests.borrow().is_empty() && !self.lost_disk_lock.get() {
            let (wake, woken) = oneshot::channel();
            self.wake.replace(Some(wake));
            select(TimeoutFuture::new(millis.ceil() as u32), woken).await;
        }
    }
}

/// Starts the loop. `disks` is where the disks are stored, if the browser permits it. With
/// `expects_start`, the web UI will replace the first cluster at once.
pub(crate) fn main(disks: StorageKind, expects_start: bool) {
    scope::on_panic(|panic| {
        send_reports(vec![Report::Fatal(FatalReason::Broken(panic))]);
    });
    let inbox = Rc::new(Inbox::default());
    let listener_inbox = inbox.clone();
    scope::listen(move |message| match wire::decode(&message) {
        Ok(requests) => listener_inbox.push(requests),
        Err(error) => send_reports(vec![Report::Fatal(FatalReason::OtherBuild(error))]),
    });
    spawn_local(async move {
        let settings = Settings { storage: disks, ..Settings::default() };
        let mut host = Host::start(inbox, false, settings).await;
        if expects_start {
            host.await_start().await;
        }
        while host.run_once().await {}
    });
}

/// Sends reports to the web UI, if there are any.
fn send_reports(reports: Vec<Report>) {
    if !reports.is_empty() {
        scope::post_encoded(wire::encode_reports(&reports));
    }
}

/// The conductor, and its connections to the browser.
struct Host {
    inbox: Rc<Inbox>,
    conductor: Conductor,
    processes: Rc<NodeWorkers>,
    storage: Storage,
    settings: Settings,
    visible: bool,
    /// The time of the last frame.
    last_frame_at: f64,
    /// When virtual time started to advance without waiting for real time, if it is doing so.
    busy_since: Option<f64>,
    /// When the loop last checked for requests.
    last_yield_at: f64,
    /// Whether time is paused and the web UI is up to date.
    is_quiescent: bool,
    /// Whether the last reports included the exit of a command.
    has_command_exited: bool,
    /// When the loop last checked that the browser still has the files.
    last_storage_check_at: f64,
    /// The nodes whose disks were saved by an earlier visit, except those that have failed to
    /// start. Cleared once any node starts successfully.
    unverified_nodes: Vec<NodeNumber>,
}

impl Host {
    /// Resumes the cluster saved on the disks, if there is one. With `steal`, takes over the disks
    /// from another tab.
    async fn start(inbox: Rc<Inbox>, steal: bool, mut settings: Settings) -> Host {
        let processes = Rc::new(NodeWorkers::default());
        processes.prewarm(settings.nodes);
        let lock_inbox = inbox.clone();
        let lost = move || {
            lock_inbox.lost_disk_lock.set(true);
            lock_inbox.wake();
        };
        let storage = match settings.storage {
            StorageKind::Memory if !steal => Storage::Memory(StorageReason::Asked),
            _ => Storage::open(steal, lost).await,
        };
        let mut boot = BootConfig { settings: settings.clone(), ..BootConfig::default() };
        let mut report = storage.report(StorageKind::Browser);
        if let Storage::Browser(disks) = &storage {
            processes.set_storage(Some(disks.clone()));
            boot.memory = disks.load_metadata();
            boot.disks = disks.images().await.unwrap_or_default();
            if !boot.has_cluster() {
                (boot.memory, boot.disks) = Default::default();
                report = Report::Storage(StorageReason::Empty);
            }
            settings.storage = StorageKind::Browser;
        } else {
            settings.storage = StorageKind::Memory;
        }
        boot.settings.storage = settings.storage;
        send_reports(vec![report]);
        let unverified_nodes = boot.disks.keys().copied().collect();
        Host {
            inbox,
            // This worker was created when the program's download began, so its uptime is how long
            // the user has waited.
            conductor: Conductor::new(boot).with_pictures().with_head_start(scope::now()),
            processes,
            storage,
            settings,
            visible: true,
            last_frame_at: 0.0,
            busy_since: None,
            last_yield_at: scope::now(),
            is_quiescent: false,
            has_command_exited: false,
            last_storage_check_at: scope::now(),
            unverified_nodes,
        }
    }

    /// Waits for the web UI to start its own cluster. Loading the default cluster's nodes first
    /// would only delay that start.
    async fn await_start(&mut self) {
        let end = scope::now() + START_WAIT_MS;
        while scope::now() < end && !self.conductor.skip_to_start() {
            self.inbox.wait(end - scope::now()).await;
            for request in self.inbox.requests.take() {
                self.handle_request(request).await;
            }
        }
    }

    /// Runs one iteration of the main loop. Returns false if the loop must exit.
    async fn run_once(&mut self) -> bool {
        if self.inbox.lost_disk_lock.get() {
            self.release_disks();
            return false;
        }
        if scope::now() - self.last_storage_check_at >= STORAGE_CHECK_MS {
            self.check_storage().await;
        }
        self.inbox.wait_for_batch().await;
        let requests = self.inbox.requests.take();
        for request in requests {
            self.is_quiescent = false;
            self.handle_request(request).await;
        }
        if self.visible {
            self.conductor.tick(scope::now());
        }
        let tasks = self.conductor.next_tasks();
        let idle = tasks.is_empty();
        if !idle {
            self.is_quiescent = false;
            for outcome in self.processes.execute(tasks).await {
                match outcome {
                    TaskResult::StepResult(node, Ok(output)) => {
                        self.check_start(node, &output);
                        self.conductor.on_step(node, Ok(output));
                    }
                    TaskResult::StepResult(node, Err(reason)) => {
                        self.conductor.on_step(node, Err(reason))
                    }
                    TaskResult::QueryResult(node, result) => {
                        self.conductor.on_query_result(node, result)
                    }
                }
            }
        }
        self.report_to_ui(idle);
        self.yield_or_wait(idle).await;
        true
    }

    /// Stops using the browser's file system if its files have vanished.
    async fn check_storage(&mut self) {
        self.last_storage_check_at = scope::now();
        if let Storage::Browser(disks) = &self.storage
            && disks.were_evicted().await
        {
            disks.close();
            self.storage = Storage::Memory(StorageReason::Lost);
            self.fall_back_to_memory();
        }
    }

    /// Falls back to a new in-memory cluster if no node saved by an earlier visit can start. The
    /// saved files are kept.
    fn check_start(&mut self, node: NodeNumber, output: &StepOutput) {
        if matches!(output.status.stopped, Some(ExitReason::Failed(_))) {
            self.last_storage_check_at = f64::MIN;
            if self.unverified_nodes == [node] {
                self.fall_back_to_memory();
            }
            self.unverified_nodes.retain(|other| *other != node);
        } else if output.status.member != 0 {
            self.unverified_nodes.clear();
        }
    }

    fn fall_back_to_memory(&mut self) {
        if self.settings.storage == StorageKind::Browser {
            (self.settings.storage, self.is_quiescent) = (StorageKind::Memory, false);
            self.processes.set_storage(None);
            self.conductor.request(Request::Start { settings: self.settings.clone() });
            send_reports(vec![Report::Storage(StorageReason::Lost)]);
        }
    }

    async fn handle_request(&mut self, request: Request) {
        match request {
            Request::TakeOver => {
                self.processes.terminate_all();
                *self = Host::start(self.inbox.clone(), true, self.settings.clone()).await;
            }
            Request::Start { mut settings } => {
                let report = self.storage.report(settings.storage);
                let disks = match &self.storage {
                    Storage::Browser(disks) if settings.storage == StorageKind::Browser => {
                        Some(disks.clone())
                    }
                    _ => None,
                };
                if disks.is_none() {
                    settings.storage = StorageKind::Memory;
                }
                self.processes.set_storage(disks);
                self.settings = settings.clone();
                send_reports(vec![report]);
                self.conductor.request(Request::Start { settings });
            }
            request => {
                if let Request::Visible(visible) = request {
                    self.visible = visible;
                }
                self.conductor.request(request);
            }
        }
    }

    fn report_to_ui(&mut self, idle: bool) {
        let now = scope::now();
        let is_full_speed = self.conductor.is_free_running() || self.conductor.is_replaying();
        self.busy_since = self.conductor.is_busy().then(|| self.busy_since.unwrap_or(now));
        let is_hurried = self.busy_since.is_some_and(|since| now - since > LONG_RUN_MS);
        // A frame holds only the latest trace records, so a lower frame rate could drop events.
        // Lower it only while there are no new events.
        let is_uneventful = is_hurried && !self.conductor.simulation().recording.has_new_events();
        let frame_ms = if is_full_speed || is_uneventful { FULL_SPEED_FRAME_MS } else { FRAME_MS };
        let is_time = !self.is_quiescent && now - self.last_frame_at >= frame_ms;
        let due = (self.visible && is_time) || self.conductor.needs_frame();
        let mut reports = self.conductor.reports(due);
        for report in &mut reports {
            if let Report::Frame(frame) = report {
                frame.is_hurried = is_hurried;
            }
        }
        self.has_command_exited =
            reports.iter().any(|report| matches!(report, Report::Exit { .. }));
        if due {
            self.last_frame_at = now;
            let still =
                |report: &Report| matches!(report, Report::Frame(frame) if frame.lab.is_paused());
            // A long run is not quiescent yet: after its last tasks it still advances to its end
            // time, which needs another frame.
            self.is_quiescent = idle && !is_hurried && reports.iter().any(still);
        }
        send_reports(reports);
    }

    /// Yields to the event loop to receive requests, and waits if there are no tasks.
    async fn yield_or_wait(&mut self, idle: bool) {
        let now = scope::now();
        if idle && !self.conductor.is_busy() {
            let still = self.is_quiescent || !self.visible;
            let next_frame = (self.last_frame_at + FRAME_MS - now).max(1.0);
            self.inbox.wait(if still { STORAGE_CHECK_MS } else { next_frame }).await;
        } else if self.has_command_exited && self.conductor.is_free_running() {
            self.inbox.wait(SCRIPT_REACTION_MS).await;
        } else if now - self.last_yield_at > YIELD_INTERVAL_MS {
            scope::yield_now().await;
        } else {
            return;
        }
        self.last_yield_at = scope::now();
    }

    /// Closes the disks immediately, because another tab is waiting for them.
    fn release_disks(&mut self) {
        self.processes.terminate_all();
        send_reports(vec![Report::Fatal(FatalReason::DisksTaken)]);
    }
}
