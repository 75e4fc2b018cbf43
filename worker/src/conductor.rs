//! The conductor's worker: advances time, carries out the conductor's tasks, and exchanges messages
//! with the page.
//!
//! A single loop handles requests between two rounds of tasks. A round ends when all its nodes have
//! answered, and the page gets about 60 frames a second. While the conductor has no tasks, the loop
//! waits for the next frame or a request. While time is paused and the page is up to date, it waits
//! only for a request.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use futures_channel::oneshot;
use futures_util::future::select;
use gloo_timers::future::TimeoutFuture;
use wasm_bindgen_futures::spawn_local;

use crate::processes::{Outcome, Processes};
use crate::storage::Storage;
use crate::{scope, wire};
use coracle_lab::conductor::{Boot, Conductor};
use coracle_lab::protocol::{
    End, NodeNumber, Report, Request, Settings, StepOutput, Stopped, StorageKind, StorageReason,
};

/// Milliseconds between two frames, at normal and at full speed.
const FRAME_MS: f64 = 1000.0 / 60.0;
const RACING_FRAME_MS: f64 = 100.0;
/// A run that takes longer than this many milliseconds is drawn like one at full speed.
const LONG_RUN_MS: f64 = 250.0;
/// How often a busy loop checks for requests, in milliseconds.
const BREATH_MS: f64 = 8.0;
/// At full speed, the loop waits this long after a command has ended, so that a script can react at
/// almost the same virtual time.
const REPLY_MS: f64 = 10.0;
/// If a lesson has not started its cluster after this many milliseconds, the usual one starts.
const START_WAIT_MS: f64 = 2_000.0;
/// How often the loop checks that the browser still has the files, in milliseconds.
const STORAGE_CHECK_MS: f64 = 5_000.0;

/// Messages from the page and other tabs.
#[derive(Default)]
struct Inbox {
    requests: RefCell<VecDeque<Request>>,
    /// Ends the current wait.
    wake: RefCell<Option<oneshot::Sender<()>>>,
    /// Another tab took the disks.
    lost: Cell<bool>,
}

impl Inbox {
    fn push(&self, requests: Vec<Request>) {
        self.requests.borrow_mut().extend(requests);
        self.wake();
    }

    fn wake(&self) {
        // The wait ends when the sender is dropped.
        self.wake.take();
    }

    /// Waits until the page sends no further requests, because each arrives as a message of its
    /// own. Requests that a script makes together thus begin at the same virtual time.
    async fn collect(&self) {
        let mut known = 0;
        while self.requests.borrow().len() > known {
            known = self.requests.borrow().len();
            scope::breathe().await;
        }
    }

    async fn wait(&self, millis: f64) {
        if self.requests.borrow().is_empty() && !self.lost.get() {
            let (wake, woken) = oneshot::channel();
            self.wake.replace(Some(wake));
            select(TimeoutFuture::new(millis.ceil() as u32), woken).await;
        }
    }
}

/// Starts the loop. `disks` is where the disks are stored, if the browser permits it. With
/// `expects_start`, the page will replace the first cluster at once.
pub(crate) fn main(disks: StorageKind, expects_start: bool) {
    scope::on_panic(|panic| {
        tell(vec![Report::Fatal(End::Broken(panic))]);
    });
    let inbox = Rc::new(Inbox::default());
    let taken = inbox.clone();
    scope::listen(move |message| match wire::read(&message) {
        Ok(requests) => taken.push(requests),
        Err(error) => tell(vec![Report::Fatal(End::OtherBuild(error))]),
    });
    spawn_local(async move {
        let settings = Settings { storage: disks, ..Settings::default() };
        let mut host = Host::start(inbox, false, settings).await;
        if expects_start {
            host.await_start().await;
        }
        while host.turn().await {}
    });
}

/// Sends reports to the page, if there are any.
fn tell(reports: Vec<Report>) {
    if !reports.is_empty() {
        scope::post_encoded(wire::write_reports(&reports));
    }
}

/// The conductor, and its connections to the browser.
struct Host {
    inbox: Rc<Inbox>,
    conductor: Conductor,
    processes: Rc<Processes>,
    storage: Storage,
    settings: Settings,
    visible: bool,
    /// The time of the last frame.
    framed: f64,
    /// Since when virtual time has advanced without waiting for real time.
    busy_since: Option<f64>,
    /// When the loop last checked for requests.
    breathed: f64,
    /// Whether time is paused and the page is up to date.
    settled: bool,
    /// Whether the last reports contained the end of a command.
    answered: bool,
    /// When the loop last checked the files.
    checked: f64,
    /// The nodes with disks of an earlier visit, until one of them has started.
    unproven: Vec<NodeNumber>,
}

impl Host {
    /// Continues with the cluster on the disks, if there is one. With `steal`, takes the disks from
    /// another tab.
    async fn start(inbox: Rc<Inbox>, steal: bool, mut settings: Settings) -> Host {
        let processes = Rc::new(Processes::default());
        processes.prepare(settings.nodes);
        let losing = inbox.clone();
        let lost = move || {
            losing.lost.set(true);
            losing.wake();
        };
        let storage = match settings.storage {
            StorageKind::Memory if !steal => Storage::Memory(StorageReason::Asked),
            _ => Storage::open(steal, lost).await,
        };
        let mut boot = Boot { settings: settings.clone(), ..Boot::default() };
        let mut report = storage.report(StorageKind::Browser);
        if let Storage::Browser(disks) = &storage {
            processes.store_in(Some(disks.clone()));
            boot.memory = disks.remembered();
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
        tell(vec![report]);
        let unproven = boot.disks.keys().copied().collect();
        Host {
            inbox,
            // This worker has existed since the download of the program began.
            conductor: Conductor::new(boot).with_pictures().with_head_start(scope::now()),
            processes,
            storage,
            settings,
            visible: true,
            framed: 0.0,
            busy_since: None,
            breathed: scope::now(),
            settled: false,
            answered: false,
            checked: scope::now(),
            unproven,
        }
    }

    /// Waits for the page's own cluster, because loading the nodes of one that it replaces would
    /// delay it.
    async fn await_start(&mut self) {
        let end = scope::now() + START_WAIT_MS;
        while scope::now() < end && !self.conductor.skip_to_start() {
            self.inbox.wait(end - scope::now()).await;
            for request in self.inbox.requests.take() {
                self.request(request).await;
            }
        }
    }

    /// Runs the loop once. Returns false if it must end.
    async fn turn(&mut self) -> bool {
        if self.inbox.lost.get() {
            self.give_up();
            return false;
        }
        if scope::now() - self.checked >= STORAGE_CHECK_MS {
            self.check_storage().await;
        }
        self.inbox.collect().await;
        let requests = self.inbox.requests.take();
        for request in requests {
            self.settled = false;
            self.request(request).await;
        }
        if self.visible {
            self.conductor.tick(scope::now());
        }
        let tasks = self.conductor.next_tasks();
        let idle = tasks.is_empty();
        if !idle {
            self.settled = false;
            for outcome in self.processes.perform(tasks).await {
                match outcome {
                    Outcome::Stepped(node, Ok(output)) => {
                        self.check_start(node, &output);
                        self.conductor.stepped(node, output);
                    }
                    Outcome::Stepped(node, Err(reason)) => self.conductor.died(node, reason),
                    Outcome::Seen(node, seen) => self.conductor.saw(node, seen),
                }
            }
        }
        self.tell_page(idle);
        self.rest(idle).await;
        true
    }

    /// Stops using the browser's file system if its files have vanished.
    async fn check_storage(&mut self) {
        self.checked = scope::now();
        if let Storage::Browser(disks) = &self.storage
            && disks.have_vanished().await
        {
            disks.close();
            self.storage = Storage::Memory(StorageReason::Lost);
            self.continue_in_memory();
        }
    }

    /// Replaces the cluster of an earlier visit if none of its nodes can start. Its files remain.
    fn check_start(&mut self, node: NodeNumber, output: &StepOutput) {
        if matches!(output.status.stopped, Some(Stopped::Failed(_))) {
            self.checked = f64::MIN;
            if self.unproven == [node] {
                self.continue_in_memory();
            }
            self.unproven.retain(|other| *other != node);
        } else if output.status.member != 0 {
            self.unproven.clear();
        }
    }

    fn continue_in_memory(&mut self) {
        if self.settings.storage == StorageKind::Browser {
            (self.settings.storage, self.settled) = (StorageKind::Memory, false);
            self.processes.store_in(None);
            self.conductor.request(Request::Start { settings: self.settings.clone() });
            tell(vec![Report::Storage(StorageReason::Lost)]);
        }
    }

    async fn request(&mut self, request: Request) {
        match request {
            Request::TakeOver => {
                self.processes.end();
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
                self.processes.store_in(disks);
                self.settings = settings.clone();
                tell(vec![report]);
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

    fn tell_page(&mut self, idle: bool) {
        let now = scope::now();
        let races = self.conductor.is_racing() || self.conductor.is_repeating();
        self.busy_since = self.conductor.is_busy().then(|| self.busy_since.unwrap_or(now));
        let is_hurried = self.busy_since.is_some_and(|since| now - since > LONG_RUN_MS);
        // A frame has only the latest records, so a late one would omit the events.
        let is_uneventful = is_hurried && !self.conductor.has_new_events();
        let frame_ms = if races || is_uneventful { RACING_FRAME_MS } else { FRAME_MS };
        let is_time = !self.settled && now - self.framed >= frame_ms;
        let due = (self.visible && is_time) || self.conductor.needs_frame();
        let mut reports = self.conductor.reports(due);
        for report in &mut reports {
            if let Report::Frame(frame) = report {
                frame.is_hurried = is_hurried;
            }
        }
        self.answered = reports.iter().any(|report| matches!(report, Report::Exit { .. }));
        if due {
            self.framed = now;
            let still =
                |report: &Report| matches!(report, Report::Frame(frame) if frame.lab.is_paused());
            // After its last tasks, a run still advances time to its end, which needs a frame too.
            self.settled = idle && !is_hurried && reports.iter().any(still);
        }
        tell(reports);
    }

    /// Receives requests, and waits if there are no tasks.
    async fn rest(&mut self, idle: bool) {
        let now = scope::now();
        if idle && !self.conductor.is_busy() {
            let still = self.settled || !self.visible;
            let next_frame = (self.framed + FRAME_MS - now).max(1.0);
            self.inbox.wait(if still { STORAGE_CHECK_MS } else { next_frame }).await;
        } else if self.answered && self.conductor.is_racing() {
            self.inbox.wait(REPLY_MS).await;
        } else if now - self.breathed > BREATH_MS {
            scope::breathe().await;
        } else {
            return;
        }
        self.breathed = scope::now();
    }

    /// Closes the disks immediately, because another tab is waiting for them.
    fn give_up(&mut self) {
        self.processes.end();
        tell(vec![Report::Fatal(End::DisksTaken)]);
    }
}
