//! The node's stop signal, its reasons, and a spawner of tasks that are cancelled on stop.

use std::sync::Arc;

use futures_channel::oneshot;
use futures_util::future::{BoxFuture, select};

use crate::platform::Runtime;
use crate::sync::Mutex;

/// Why a node stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StopReason {
    /// Storage failed or an invariant was violated: the process must exit with an error.
    Fatal(String),
    /// A file is corrupt. The host should restart the node and [repair](crate::node::Repair) it.
    Corrupt(String),
    /// The member was removed from its cluster.
    Removed,
    /// [`crate::node::Node::shutdown`] was called.
    Shutdown,
}

/// A one-shot stop signal. Only the first reason is kept.
#[derive(Default)]
pub(crate) struct StopSignal {
    state: Mutex<StopState>,
}

#[derive(Default)]
struct StopState {
    reason: Option<StopReason>,
    waiters: Vec<oneshot::Sender<()>>,
}

impl StopSignal {
    pub(crate) fn stop(&self, reason: StopReason) {
        let mut state = self.state.lock();
        if state.reason.is_some() {
            return;
        }
        state.reason = Some(reason);
        for waiter in state.waiters.drain(..) {
            // The send fails if the receiver was dropped.
            let _ = waiter.send(());
        }
    }

    pub(crate) fn reason(&self) -> Option<StopReason> {
        self.state.lock().reason.clone()
    }

    pub(crate) async fn wait(&self) -> StopReason {
        loop {
            let receiver = {
                let mut state = self.state.lock();
                if let Some(reason) = &state.reason {
                    return reason.clone();
                }
                state.waiters.retain(|waiter| !waiter.is_canceled());
                let (sender, receiver) = oneshot::channel();
                state.waiters.push(sender);
                receiver
            };
            // Ignore the result: the loop checks the reason again either way.
            let _ = receiver.await;
        }
    }
}

/// Starts tasks that are cancelled when the node stops.
#[derive(Clone)]
pub(in crate::node) struct Spawner {
    pub runtime: Runtime,
    pub stop: Arc<StopSignal>,
}

impl Spawner {
    pub(in crate::node) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(Box::pin(task));
    }

    /// Spawns the future that `task` creates from a clone of the component `part`.
    pub(in crate::node) fn spawn_on<T: ?Sized, F>(
        &self,
        part: &Arc<T>,
        task: impl FnOnce(Arc<T>) -> F,
    ) where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn(task(part.clone()));
    }

    /// Spawns a boxed task, so that this code is not monomorphized for each task type.
    fn spawn_boxed(&self, task: BoxFuture<'static, ()>) {
        let stop = self.stop.clone();
        self.runtime.spawn(async move {
            select(task, Box::pin(stop.wait())).await;
        });
    }
}
