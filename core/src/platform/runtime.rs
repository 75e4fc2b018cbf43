//! Timers and tasks, with the type of the host's runtime erased.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;

/// A timer. Its deadline is fixed when it is created, not when it is first polled.
pub type Sleep = BoxFuture<'static, ()>;

/// The part of an async runtime that a node uses outside Raft; see [`crate::raft::runtime`].
///
/// A `Runtime` is stateless: a timer or a task belongs to the executor of the calling thread. If it
/// held a handle to one executor, the timers of all requests would run on that executor's thread.
#[derive(Clone, Copy)]
pub struct Runtime {
    pub(crate) sleep: fn(Duration) -> Sleep,
    pub(crate) spawn: fn(BoxFuture<'static, ()>),
}

impl Runtime {
    pub fn sleep(self, duration: Duration) -> Sleep {
        (self.sleep)(duration)
    }

    /// Runs `future` for at most `limit`. If both are ready, the future wins. Under tokio, a poll
    /// in which `future` exhausts the task's cooperative budget does not check the timer.
    pub fn timeout<F: Future>(self, limit: Duration, future: F) -> Timeout<F> {
        Timeout { future, timer: self.sleep(limit) }
    }

    /// Starts a detached task, which keeps running when the node stops.
    pub fn spawn(self, task: impl Future<Output = ()> + Send + 'static) {
        (self.spawn)(Box::pin(task));
    }
}

pin_project_lite::pin_project! {
    /// The future of [`Runtime::timeout`].
    pub struct Timeout<F> {
        #[pin]
        future: F,
        timer: Sleep,
    }
}

/// The error of a [`Timeout`] that has expired.
#[derive(Debug)]
pub struct Elapsed;

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        match this.future.poll(context) {
            Poll::Ready(output) => Poll::Ready(Ok(output)),
            Poll::Pending => this.timer.as_mut().poll(context).map(|()| Err(Elapsed)),
        }
    }
}
