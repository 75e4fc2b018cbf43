//! Simulates a hung disk by holding back its workers' jobs until the disk recovers.

use std::sync::Arc;

use coracle_core::platform::Worker;
use coracle_core::platform::step::StepWorker;

use super::SharedState;
use crate::protocol::DiskFaults;

type Job = Box<dyn FnOnce() + Send>;

/// The jobs that wait for the disk, in the order of their submission.
pub(super) type HeldJobs = Vec<(DiskWorker, Job)>;

/// A worker that starts no new job while its files hang.
#[derive(Clone)]
pub(super) struct DiskWorker {
    pub(super) inner: Arc<StepWorker>,
    pub(super) shared: Arc<SharedState>,
    /// Whether the worker writes the WAL, as opposed to the backend.
    pub(super) writes_log: bool,
}

impl Worker for DiskWorker {
    fn submit(&self, job: Job) {
        let mut state = self.shared.lock();
        let hangs = if self.writes_log { state.disk.hung.log } else { state.disk.hung.state };
        if hangs {
            state.held_jobs.push((self.clone(), job));
        } else {
            drop(state);
            self.inner.submit(job);
        }
    }
}

impl SharedState {
    /// Changes the faults of the disk, and starts the jobs whose files no longer hang.
    pub(super) fn set_disk_faults(&self, faults: DiskFaults) {
        self.lock().disk = faults;
        for (worker, job) in self.take_held_jobs() {
            worker.submit(job);
        }
    }

    pub(super) fn take_held_jobs(&self) -> HeldJobs {
        std::mem::take(&mut self.lock().held_jobs)
    }
}
