//! Keeps long work from blocking the caller's thread: runs it on a host's worker, or in steps.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use futures_channel::oneshot;

use super::Worker;
use crate::error::Fatal;

/// Yields to the other tasks on the caller's thread, between two steps of long-running work.
pub async fn yield_now() {
    let mut has_yielded = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Runs `step` on the backend's worker until it returns a result. Each step is a separate job, so
/// that other jobs, especially flushes, can run in between.
pub async fn run_in_steps<T: Send + 'static>(
    worker: &Arc<dyn Worker>,
    mut step: impl FnMut() -> Result<Option<T>, Fatal> + Send + 'static,
) -> Result<T, Fatal> {
    loop {
        let job = move || {
            let result = step()?;
            Ok((step, result))
        };
        let (next, result) = run_on_worker(worker, job).await?;
        match result {
            Some(result) => return Ok(result),
            None => step = next,
        }
    }
}

/// Runs `job` on a worker and waits for it, without blocking the node's thread.
pub async fn run_on_worker<T: Send + 'static>(
    worker: &Arc<dyn Worker>,
    job: impl FnOnce() -> Result<T, Fatal> + Send + 'static,
) -> Result<T, Fatal> {
    let (sender, receiver) = oneshot::channel();
    worker.submit(Box::new(move || {
        // The send fails only if the whole node was dropped.
        let _ = sender.send(job());
    }));
    match receiver.await {
        Ok(result) => result,
        Err(_) => Err(Fatal::Invariant("the backend's worker has stopped".to_owned())),
    }
}
