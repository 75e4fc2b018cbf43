//! Lets a host start and call a process's node itself, as the simulator does for a standby.

use std::sync::Arc;

use coracle_core::node::NodeConfig;
use coracle_core::platform::{Disk, Platform};
use coracle_step_node::Starting;

use super::{LabNode, NodeProcess, TASK_TAG};
use crate::protocol::{Nanos, StepOutput};

/// Starts a node, given the laboratory's configuration for it.
pub type StartNode = Arc<dyn Fn(NodeConfig, Arc<dyn Platform>) -> Starting + Send + Sync>;

impl NodeProcess {
    /// Like [`NodeProcess::new`], for a process whose node `start_node` starts.
    pub fn with_start(disk: Arc<dyn Disk>, start_node: StartNode) -> NodeProcess {
        let mut process = NodeProcess::new(disk);
        process.start_node = start_node;
        process
    }

    /// Runs the tasks that the host has spawned or woken since the last step, at the time `now`.
    pub fn run_woken(&mut self, now: Nanos) -> StepOutput {
        self.run_at(now);
        self.output()
    }

    /// Calls `read` with the node, if it is running.
    pub fn with_node<T>(&self, read: impl FnOnce(&LabNode) -> T) -> Option<T> {
        let node = self.shared.lock().node.clone()?;
        Some(self.executor.enter(TASK_TAG, || read(&node)))
    }
}
