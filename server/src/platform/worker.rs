//! A thread that runs jobs in the order they were submitted.

use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use coracle_core::platform::Worker;

use crate::system::allocator::return_free_pages;

/// After being idle for this long, the thread returns its free memory to the operating system.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);

type Job = Box<dyn FnOnce() + Send>;

/// A named thread with a queue of jobs. After the last handle is dropped, it finishes its jobs and
/// exits. The queue needs no limit, because the node has at most one drain or flush job waiting.
pub(super) struct ThreadWorker {
    queue: mpsc::Sender<Job>,
}

impl ThreadWorker {
    pub(super) fn new(name: &str) -> ThreadWorker {
        let (queue, jobs) = mpsc::channel::<Job>();
        let run = move || {
            let wait_idle = |_| {
                return_free_pages();
                jobs.recv()
            };
            while let Ok(job) = jobs.recv_timeout(IDLE_TIMEOUT).or_else(wait_idle) {
                job();
            }
        };
        let spawned = thread::Builder::new().name(name.to_owned()).spawn(run);
        spawned.expect("a process that has just started may have a few threads");
        ThreadWorker { queue }
    }
}

impl Worker for ThreadWorker {
    fn submit(&self, job: Job) {
        self.queue.send(job).expect("a worker ends only when it cannot be submitted to any more");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_jobs_run_in_submission_order() {
        let worker = ThreadWorker::new("test");
        let (sender, results) = mpsc::channel();
        for number in 0..100 {
            let sender = sender.clone();
            worker.submit(Box::new(move || sender.send(number).unwrap()));
        }
        drop((worker, sender));
        assert_eq!(results.into_iter().collect::<Vec<_>>(), (0..100).collect::<Vec<_>>());
    }
}
