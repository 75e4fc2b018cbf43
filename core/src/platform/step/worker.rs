//! A worker on the step executor: runs jobs sequentially, each after a simulated latency that the
//! host chooses.

use std::sync::Arc;
use std::time::Duration;

use super::executor::Sleep;
use super::{Executor, Tag};
use crate::platform::Worker;

type Job = Box<dyn FnOnce() + Send>;

/// Runs jobs in order of submission. A job runs atomically when its latency has elapsed, so it has
/// no effect if the node crashes earlier; the disk simulates torn writes.
pub struct StepWorker {
    jobs: async_channel::Sender<Job>,
}

impl StepWorker {
    /// A worker of node `tag` on `executor`. `latency` returns the duration of each job.
    pub fn new(
        executor: &Executor,
        tag: Tag,
        latency: Arc<dyn Fn() -> Duration + Send + Sync>,
    ) -> StepWorker {
        let (jobs, queue) = async_channel::unbounded::<Job>();
        let own = executor.clone();
        executor.spawn(tag, async move {
            while let Ok(job) = queue.recv().await {
                let duration = latency();
                if !duration.is_zero() {
                    let deadline = own.now() + duration;
                    Sleep::until(own.clone(), deadline).await;
                }
                job();
            }
        });
        StepWorker { jobs }
    }
}

impl Worker for StepWorker {
    fn submit(&self, job: Job) {
        // The send fails only if the node's tasks were dropped, including any that would wait for
        // the job.
        let _ = self.jobs.try_send(job);
    }
}
