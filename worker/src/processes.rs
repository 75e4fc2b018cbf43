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
use crate::wire::{self, FromNode, ToNode, WorkerBoot};
use coracle_lab::protocol::queries::{Query, QueryResult};
use coracle_lab::protocol::{DiskImage, Task};
use coracle_lab::protocol::{NodeNumber, StepInput, StepOutput};

/// How long to wait for the disk image of a node that has panicked, in milliseconds.
const DISK_IMAGE_TIMEOUT_MS: u32 = 1_000;
/// How many experiments can reuse one worker. Its memory never shrinks, so it is replaced after
/// that.
const EXPERIMENTS_MAX: u32 = 20;

/// The result of a step or a query. Other tasks have no result.
pub(crate) enum TaskResult {
    /// The output of a step, or the reason why the node's process failed.
    StepResult(NodeNumber, Result<StepOutput, String>),
    QueryResult(NodeNumber, Result<QueryResult, String>),
}

/// The workers of all nodes, and the in-memory disks of nodes without a worker.
#[derive(Default)]
pub(crate) struct NodeWorkers {
    /// The browser's file system, or `None` if disks are in memory.
    disks: RefCell<Option<Disks>>,
    running: RefCell<BTreeMap<NodeNumber, Rc<NodeWorker>>>,
    /// Workers created in advance and not yet assigned to a node.
    spare_workers: RefCell<Vec<NodeWorker>>,
    images: RefCell<BTreeMap<NodeNumber, DiskImage>>,
}

impl NodeWorkers {
    /// Creates `count` spare workers in advance, so that they load while the conductor reads the
    /// disks.
    pub(crate) fn prewarm(&self, count: NodeNumber) {
        // Ignore failures: a missing worker is created on demand later, and any error is reported
        // then.
        self.spare_workers
            .borrow_mut()
            .extend((0..count).filter_map(|_| NodeWorker::create().ok()));
    }

    /// Sets where nodes that start from now on store their disks.
    pub(crate) fn set_storage(&self, disks: Option<Disks>) {
        self.disks.replace(disks);
    }

    /// Executes all tasks: those of one node in order, and those of different nodes in parallel.
    pub(crate) async fn execute(&self, tasks: Vec<Task>) -> Vec<TaskResult> {
        let mut by_node: BTreeMap<NodeNumber, Vec<Task>> = BTreeMap::new();
        for task in tasks {
            match &task {
                Task::Spawn { node, .. }
                | Task::Kill { node }
                | Task::DeleteDisk { node }
                | Task::Step { node, .. }
                | Task::Query { node, .. } => by_node.entry(*node).or_default().push(task),
                Task::SaveMetadata(text) => self.save_metadata(text),
            }
        }
        let all = by_node.into_iter().map(|(node, tasks)| self.execute_for_node(node, tasks));
        let results = join_all(all).await.into_iter().flatten().collect();
        // The first batch of tasks has started all nodes, so the remaining spare workers are not
        // needed.
        self.spare_workers.borrow_mut().clear();
        results
    }

    /// Stores the cluster metadata alongside the disks. Errors are ignored, because the metadata is
    /// needed only after a page reload.
    fn save_metadata(&self, text: &str) {
        if let Some(disks) = &*self.disks.borrow() {
            let _ = disks.save_metadata(text);
        }
    }

    async fn execute_for_node(&self, node: NodeNumber, tasks: Vec<Task>) -> Vec<TaskResult> {
        let mut results = Vec::new();
        if let [Task::Kill { .. }, Task::Spawn { image: Some(image), .. }] = &tasks[..]
            && self.reuse(node, image).await
        {
            return results;
        }
        for task in tasks {
            let done = match task {
                Task::Spawn { image, .. } => self.spawn(node, image).await.map(|()| None),
                Task::Step { input, .. } => {
                    let output = self.step(node, input).await;
                    output.map(|output| Some(TaskResult::StepResult(node, Ok(output))))
                }
                Task::Query { query, .. } => {
                    Ok(Some(TaskResult::QueryResult(node, self.query(node, query).await)))
                }
                Task::DeleteDisk { .. } => self.discard(node).await.map(|()| None),
                Task::Kill { .. } => {
                    self.kill(node).await;
                    Ok(None)
                }
                Task::SaveMetadata(_) => Ok(None),
            };
            match done {
                Ok(None) => {}
                Ok(Some(result)) => results.push(result),
                Err(reason) => {
                    self.kill(node).await;
                    results.push(TaskResult::StepResult(node, Err(reason)));
                    break;
                }
            }
        }
        results
    }

    /// Runs the node of a new experiment in the old node's worker, which is much faster than
    /// creating a worker. Returns whether that succeeded. Both disks must be in memory, because
    /// only terminating a worker closes its files.
    async fn reuse(&self, node: NodeNumber, image: &DiskImage) -> bool {
        let Some(worker) = self.running.borrow().get(&node).cloned() else { return false };
        let in_memory = worker.in_memory.get() && self.disks.borrow().is_none();
        if !in_memory || worker.experiment_count.get() == EXPERIMENTS_MAX {
            return false;
        }
        worker.experiment_count.update(|count| count + 1);
        let boot = WorkerBoot { folder: None, image: Some(image.clone()) };
        matches!(worker.request(&ToNode::Boot(boot)).await, Ok(FromNode::Ready))
    }

    async fn spawn(&self, node: NodeNumber, image: Option<DiskImage>) -> Result<(), String> {
        self.kill(node).await;
        let in_memory = self.disks.borrow().is_none();
        let kept = self.images.borrow_mut().remove(&node);
        let image = if in_memory { image.or(kept) } else { image };
        let dir = Disks::dir_name(node);
        let spare = self.spare_workers.borrow_mut().pop();
        let worker = spare.map_or_else(NodeWorker::create, Ok).map_err(|error| {
            format!("the browser cannot create a worker: {}", scope::error_text(&error))
        })?;
        worker.in_memory.set(in_memory);
        let worker = Rc::new(worker);
        self.running.borrow_mut().insert(node, worker.clone());
        let dir = (!in_memory).then_some(dir);
        match worker.request(&ToNode::Boot(WorkerBoot { folder: dir, image })).await? {
            FromNode::Ready => Ok(()),
            _ => Err(UNEXPECTED_RESPONSE.to_owned()),
        }
    }

    async fn step(&self, node: NodeNumber, input: StepInput) -> Result<StepOutput, String> {
        let worker = self.running.borrow().get(&node).cloned();
        let worker = worker.ok_or("it has no worker")?;
        match worker.request(&ToNode::Step(input)).await? {
            FromNode::Stepped(output) => Ok(output),
            _ => Err(UNEXPECTED_RESPONSE.to_owned()),
        }
    }

    async fn query(&self, node: NodeNumber, query: Query) -> Result<QueryResult, String> {
        let worker = self.running.borrow().get(&node).cloned();
        match worker.ok_or("it has no worker")?.request(&ToNode::Query(query)).await? {
            FromNode::QueryResult(result) => result,
            _ => Err(UNEXPECTED_RESPONSE.to_owned()),
        }
    }

    /// Terminates a node's worker, after fetching the content of its disk if that is in memory.
    async fn kill(&self, node: NodeNumber) {
        let worker = self.running.borrow_mut().remove(&node);
        let Some(worker) = worker else {
            return;
        };
        if worker.in_memory.get()
            && let Some(image) = worker.image().await
        {
            self.images.borrow_mut().insert(node, image);
        }
    }

    async fn discard(&self, node: NodeNumber) -> Result<(), String> {
        self.running.borrow_mut().remove(&node);
        self.images.borrow_mut().remove(&node);
        let disks = self.disks.borrow().clone();
        match disks {
            Some(disks) => disks.discard(node).await.map_err(|error| scope::error_text(&error)),
            None => Ok(()),
        }
    }

    /// Terminates all workers immediately, and closes the disks.
    pub(crate) fn terminate_all(&self) {
        for (_, worker) in std::mem::take(&mut *self.running.borrow_mut()) {
            worker.state.on_exit("it was ended".to_owned());
        }
        self.images.borrow_mut().clear();
        if let Some(disks) = self.disks.take() {
            disks.close();
        }
    }
}

const UNEXPECTED_RESPONSE: &str = "its worker sent an unexpected answer";

/// A node's worker; dropping it terminates it.
struct NodeWorker {
    connection: Connection,
    /// Whether its disk is in memory.
    in_memory: Cell<bool>,
    /// The number of experiments that have run in this worker.
    experiment_count: Cell<u32>,
    state: Rc<WorkerState>,
    /// The event listeners, which must live as long as the worker can call them.
    _listeners: (Listener<MessageEvent>, Listener<Event>),
}

type Listener<E> = Closure<dyn FnMut(E)>;

/// The state of the worker's current request.
#[derive(Default)]
struct WorkerState {
    /// Delivers the response to the pending request.
    response_sender: Cell<Option<oneshot::Sender<Result<FromNode, String>>>>,
    /// Why the worker has exited, if it has.
    exit_reason: RefCell<Option<String>>,
}

impl WorkerState {
    fn on_response(&self, response: Result<FromNode, String>) {
        if let Some(response_sender) = self.response_sender.take() {
            // Ignore the error, which only means that the caller has stopped waiting.
            let _ = response_sender.send(response);
        }
    }

    /// Records that the worker has exited. Only the first reason is kept: after a panic, the node
    /// reports the panic message, and then the browser reports an error without it.
    fn on_exit(&self, reason: String) {
        if self.exit_reason.borrow().is_none() {
            self.exit_reason.replace(Some(reason.clone()));
            self.on_response(Err(reason));
        }
    }
}

impl NodeWorker {
    fn create() -> Result<NodeWorker, JsValue> {
        let state = Rc::new(WorkerState::default());
        let listener_state = state.clone();
        let on_message =
            Closure::<dyn FnMut(_)>::new(move |event: MessageEvent| {
                match wire::decode(&event.data()) {
                    Ok(FromNode::Died(reason)) => listener_state.on_exit(reason),
                    Err(reason) => listener_state.on_exit(format!("its program failed: {reason}")),
                    Ok(message) => listener_state.on_response(Ok(message)),
                }
            });
        let listener_state = state.clone();
        let on_error = Closure::<dyn FnMut(_)>::new(move |event: Event| {
            event.prevent_default();
            listener_state
                .on_exit(format!("its worker failed: {}", scope::event_error_text(&event)));
        });
        let connection = Connection::open(
            on_message.as_ref().unchecked_ref(),
            on_error.as_ref().unchecked_ref(),
        )?;
        let in_memory = Cell::new(false);
        let experiment_count = Cell::new(1);
        Ok(NodeWorker {
            connection,
            in_memory,
            experiment_count,
            state,
            _listeners: (on_message, on_error),
        })
    }

    async fn request(&self, message: &ToNode) -> Result<FromNode, String> {
        if let Some(exit_reason) = &*self.state.exit_reason.borrow() {
            return Err(exit_reason.clone());
        }
        self.post(message)?.await.unwrap_or_else(|_| Err(UNEXPECTED_RESPONSE.to_owned()))
    }

    /// Fetches the content of the worker's disk. A node that has panicked may still respond.
    async fn image(&self) -> Option<DiskImage> {
        let response = self.post(&ToNode::Image).ok()?;
        let limit = TimeoutFuture::new(DISK_IMAGE_TIMEOUT_MS);
        match select(response, limit).await {
            Either::Left((Ok(Ok(FromNode::Image(image))), _)) => Some(image),
            _ => None,
        }
    }

    fn post(
        &self,
        message: &ToNode,
    ) -> Result<oneshot::Receiver<Result<FromNode, String>>, String> {
        let (response_sender, response) = oneshot::channel();
        self.state.response_sender.set(Some(response_sender));
        self.connection.post(wire::encode(message)?).map_err(|error| scope::error_text(&error))?;
        Ok(response)
    }
}
