//! Creates, calls and terminates the nodes' workers.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use futures_channel::oneshot;
use futures_util::future::{Either, join_all, select};
use gloo_timers::future::TimeoutFuture;
use wasm_bindgen::prelude::*;
use web_sys::{Event, MessageEvent};

use crate::connection::Connection;
use crate::scope;
use crate::storage::Disks;
use crate::wire::{self, Boot, FromNode, ToNode};
use coracle_lab::conductor::{DiskImage, Task};
use coracle_lab::looks::{Look, Seen};
use coracle_lab::protocol::{NodeNumber, StepInput, StepOutput};

/// How long to wait for the disk of a node that has panicked, in milliseconds.
const LAST_WORDS_MS: u32 = 1_000;
/// How many experiments use one worker. Its memory never shrinks, so it is replaced after that.
const EXPERIMENTS_MAX: u32 = 20;

/// The result of a task that has one.
pub(crate) enum Outcome {
    /// The output of a step, or the reason why the node has ended.
    Stepped(NodeNumber, Result<StepOutput, String>),
    Seen(NodeNumber, Result<Seen, String>),
}

/// The workers of all nodes, and the disks in memory of nodes without a worker.
#[derive(Default)]
pub(crate) struct Processes {
    /// The browser's file system, or `None` if disks are in memory.
    disks: RefCell<Option<Disks>>,
    running: RefCell<BTreeMap<NodeNumber, Rc<Process>>>,
    /// Workers that were created before their nodes are known.
    spares: RefCell<Vec<Process>>,
    images: RefCell<BTreeMap<NodeNumber, DiskImage>>,
}

impl Processes {
    /// Creates workers for this number of nodes, which load while the conductor reads the disks.
    pub(crate) fn prepare(&self, count: NodeNumber) {
        // If this fails, the worker is created when it is needed, which reports the error.
        self.spares.borrow_mut().extend((0..count).filter_map(|_| Process::make().ok()));
    }

    /// Sets where the disks of later nodes are stored.
    pub(crate) fn store_in(&self, disks: Option<Disks>) {
        self.disks.replace(disks);
    }

    /// Carries out all tasks: those of one node in their order, and those of different nodes in
    /// parallel.
    pub(crate) async fn perform(&self, tasks: Vec<Task>) -> Vec<Outcome> {
        let mut of_nodes: BTreeMap<NodeNumber, Vec<Task>> = BTreeMap::new();
        for task in tasks {
            match &task {
                Task::Spawn { node, .. }
                | Task::Kill { node }
                | Task::Discard { node }
                | Task::Step { node, .. }
                | Task::Look { node, .. } => of_nodes.entry(*node).or_default().push(task),
                Task::Remember(text) => self.remember(text),
            }
        }
        let all = of_nodes.into_iter().map(|(node, tasks)| self.perform_of(node, tasks));
        let outcomes = join_all(all).await.into_iter().flatten().collect();
        // The first tasks have started all nodes, so the other workers are not needed.
        self.spares.borrow_mut().clear();
        outcomes
    }

    /// Stores a text beside the disks. Errors are ignored, because only a reloaded page needs the
    /// text.
    fn remember(&self, text: &str) {
        if let Some(disks) = &*self.disks.borrow() {
            let _ = disks.remember(text);
        }
    }

    async fn perform_of(&self, node: NodeNumber, tasks: Vec<Task>) -> Vec<Outcome> {
        let mut outcomes = Vec::new();
        if let [Task::Kill { .. }, Task::Spawn { image: Some(image), .. }] = &tasks[..]
            && self.reuse(node, image).await
        {
            return outcomes;
        }
        for task in tasks {
            let done = match task {
                Task::Spawn { image, .. } => self.spawn(node, image).await.map(|()| None),
                Task::Step { input, .. } => {
                    let output = self.step(node, input).await;
                    output.map(|output| Some(Outcome::Stepped(node, Ok(output))))
                }
                Task::Look { look, .. } => {
                    Ok(Some(Outcome::Seen(node, self.look(node, look).await)))
                }
                Task::Discard { .. } => self.discard(node).await.map(|()| None),
                Task::Kill { .. } => {
                    self.kill(node).await;
                    Ok(None)
                }
                Task::Remember(_) => Ok(None),
            };
            match done {
                Ok(None) => {}
                Ok(Some(outcome)) => outcomes.push(outcome),
                Err(reason) => {
                    self.kill(node).await;
                    outcomes.push(Outcome::Stepped(node, Err(reason)));
                    break;
                }
            }
        }
        outcomes
    }

    /// Puts the node of a new experiment into the worker of the old one, which is much quicker than
    /// creating a worker. Returns whether that succeeded. Both disks must be in memory, because
    /// only the end of a worker closes its files.
    async fn reuse(&self, node: NodeNumber, image: &DiskImage) -> bool {
        let Some(process) = self.running.borrow().get(&node).cloned() else { return false };
        let in_memory = process.in_memory.get() && self.disks.borrow().is_none();
        if !in_memory || process.experiments.get() == EXPERIMENTS_MAX {
            return false;
        }
        process.experiments.update(|count| count + 1);
        let boot = Boot { folder: None, image: Some(image.clone()) };
        matches!(process.ask(&ToNode::Boot(boot)).await, Ok(FromNode::Ready))
    }

    async fn spawn(&self, node: NodeNumber, image: Option<DiskImage>) -> Result<(), String> {
        self.kill(node).await;
        let in_memory = self.disks.borrow().is_none();
        let kept = self.images.borrow_mut().remove(&node);
        let image = if in_memory { image.or(kept) } else { image };
        let folder = Disks::folder(node);
        let spare = self.spares.borrow_mut().pop();
        let process = spare.map_or_else(Process::make, Ok).map_err(|error| {
            format!("the browser cannot create a worker: {}", scope::text(&error))
        })?;
        process.in_memory.set(in_memory);
        let process = Rc::new(process);
        self.running.borrow_mut().insert(node, process.clone());
        let folder = (!in_memory).then_some(folder);
        match process.ask(&ToNode::Boot(Boot { folder, image })).await? {
            FromNode::Ready => Ok(()),
            _ => Err(OUT_OF_TURN.to_owned()),
        }
    }

    async fn step(&self, node: NodeNumber, input: StepInput) -> Result<StepOutput, String> {
        let process = self.running.borrow().get(&node).cloned();
        let process = process.ok_or("it has no worker")?;
        match process.ask(&ToNode::Step(input)).await? {
            FromNode::Stepped(output) => Ok(output),
            _ => Err(OUT_OF_TURN.to_owned()),
        }
    }

    async fn look(&self, node: NodeNumber, look: Look) -> Result<Seen, String> {
        let process = self.running.borrow().get(&node).cloned();
        match process.ok_or("it has no worker")?.ask(&ToNode::Look(look)).await? {
            FromNode::Seen(seen) => seen,
            _ => Err(OUT_OF_TURN.to_owned()),
        }
    }

    /// Terminates a node's worker. Requests the content of a disk in memory before.
    async fn kill(&self, node: NodeNumber) {
        let process = self.running.borrow_mut().remove(&node);
        let Some(process) = process else {
            return;
        };
        if process.in_memory.get()
            && let Some(image) = process.image().await
        {
            self.images.borrow_mut().insert(node, image);
        }
    }

    async fn discard(&self, node: NodeNumber) -> Result<(), String> {
        self.running.borrow_mut().remove(&node);
        self.images.borrow_mut().remove(&node);
        let disks = self.disks.borrow().clone();
        match disks {
            Some(disks) => disks.discard(node).await.map_err(|error| scope::text(&error)),
            None => Ok(()),
        }
    }

    /// Terminates all workers immediately, and closes the disks.
    pub(crate) fn end(&self) {
        for (_, process) in std::mem::take(&mut *self.running.borrow_mut()) {
            process.state.died("it was ended".to_owned());
        }
        self.images.borrow_mut().clear();
        if let Some(disks) = self.disks.take() {
            disks.close();
        }
    }
}

const OUT_OF_TURN: &str = "its worker sent an unexpected answer";

/// A node's worker; dropping it terminates it.
struct Process {
    connection: Connection,
    /// Whether its disk is in memory.
    in_memory: Cell<bool>,
    /// How many experiments have used it.
    experiments: Cell<u32>,
    state: Rc<State>,
    /// Kept because the worker calls them.
    _listeners: (Listener<MessageEvent>, Listener<Event>),
}

type Listener<E> = Closure<dyn FnMut(E)>;

/// The state of the worker's current request.
#[derive(Default)]
struct State {
    /// Receives the answer to the request.
    asker: Cell<Option<oneshot::Sender<Result<FromNode, String>>>>,
    /// Why the worker has ended.
    death: RefCell<Option<String>>,
}

impl State {
    fn answered(&self, answer: Result<FromNode, String>) {
        if let Some(asker) = self.asker.take() {
            // Fails if the caller has stopped waiting.
            let _ = asker.send(answer);
        }
    }

    /// Stores only the first reason. After a panic, the node reports its message, and then the
    /// browser reports an error without it.
    fn died(&self, reason: String) {
        if self.death.borrow().is_none() {
            self.death.replace(Some(reason.clone()));
            self.answered(Err(reason));
        }
    }
}

impl Process {
    fn make() -> Result<Process, JsValue> {
        let state = Rc::new(State::default());
        let told = state.clone();
        let on_message =
            Closure::<dyn FnMut(_)>::new(move |event: MessageEvent| {
                match wire::read(&event.data()) {
                    Ok(FromNode::Died(reason)) => told.died(reason),
                    Err(reason) => told.died(format!("its program failed: {reason}")),
                    Ok(message) => told.answered(Ok(message)),
                }
            });
        let told = state.clone();
        let on_error = Closure::<dyn FnMut(_)>::new(move |event: Event| {
            event.prevent_default();
            told.died(format!("its worker failed: {}", scope::message(&event)));
        });
        let connection = Connection::open(
            on_message.as_ref().unchecked_ref(),
            on_error.as_ref().unchecked_ref(),
        )?;
        let in_memory = Cell::new(false);
        let experiments = Cell::new(1);
        Ok(Process {
            connection,
            in_memory,
            experiments,
            state,
            _listeners: (on_message, on_error),
        })
    }

    async fn ask(&self, message: &ToNode) -> Result<FromNode, String> {
        if let Some(death) = &*self.state.death.borrow() {
            return Err(death.clone());
        }
        self.post(message)?.await.unwrap_or_else(|_| Err(OUT_OF_TURN.to_owned()))
    }

    /// The content of its disk. A node that has panicked may still answer.
    async fn image(&self) -> Option<DiskImage> {
        let answer = self.post(&ToNode::Image).ok()?;
        let limit = TimeoutFuture::new(LAST_WORDS_MS);
        match select(answer, limit).await {
            Either::Left((Ok(Ok(FromNode::Image(image))), _)) => Some(image),
            _ => None,
        }
    }

    fn post(
        &self,
        message: &ToNode,
    ) -> Result<oneshot::Receiver<Result<FromNode, String>>, String> {
        let (asker, answer) = oneshot::channel();
        self.state.asker.set(Some(asker));
        self.connection.post(wire::write(message)?).map_err(|error| scope::text(&error))?;
        Ok(answer)
    }
}
