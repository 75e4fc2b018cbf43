//! Makes large requests and responses wait while others take the memory for them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use coracle_core::error::{Code, Error};
use coracle_core::platform::step::StepRuntime;
use coracle_core::sync::Mutex;
use openraft_rt::AsyncRuntime;

/// A call that needs no more bytes than this does not wait.
pub(crate) const SMALL_BYTES: usize = 8 * 1024;
/// The longest wait.
const WAIT_LIMIT: Duration = Duration::from_secs(30);

/// Admits holders while they have less than its size together, so the last one may exceed it.
pub(crate) struct Budget {
    size: usize,
    used: AtomicUsize,
    waiting: Mutex<Vec<Waker>>,
}

/// A share of a budget, which is returned on drop.
pub(crate) struct Hold {
    budget: Arc<Budget>,
    bytes: usize,
}

impl Budget {
    pub(crate) fn new(size: usize) -> Arc<Budget> {
        Arc::new(Budget { size, used: AtomicUsize::new(0), waiting: Mutex::default() })
    }

    pub(crate) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.used() >= self.size
    }

    /// Ready while the budget admits a holder.
    pub(crate) fn poll_room(&self, cx: &Context<'_>) -> Poll<()> {
        if !self.is_exhausted() {
            return Poll::Ready(());
        }
        let mut waiting = self.waiting.lock();
        if !waiting.iter().any(|waker| waker.will_wake(cx.waker())) {
            waiting.push(cx.waker().clone());
        }
        Poll::Pending
    }

    /// Takes `bytes` without waiting, because they are allocated already.
    pub(crate) fn hold(self: &Arc<Self>, bytes: usize) -> Hold {
        self.used.fetch_add(bytes, Ordering::Relaxed);
        Hold { budget: self.clone(), bytes }
    }

    /// Waits for room, and takes `bytes`.
    pub(crate) async fn acquire(self: &Arc<Self>, bytes: usize) -> Result<Hold, Error> {
        let room = std::future::poll_fn(|cx| self.poll_room(cx));
        let text = "other large requests take the store's memory: try again";
        let busy = |_| Error::Other(Code::Unavailable, text.to_owned());
        StepRuntime::timeout(WAIT_LIMIT, room).await.map_err(busy)?;
        Ok(self.hold(bytes))
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes, Ordering::Relaxed);
        if !self.budget.is_exhausted() {
            let mut waiting = self.budget.waiting.lock();
            waiting.drain(..).for_each(Waker::wake);
        }
    }
}
