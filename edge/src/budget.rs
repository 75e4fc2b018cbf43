//! Memory budgets: large requests and responses wait while others hold the memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use coracle_core::error::{Code, Error};
use coracle_core::platform::step::StepRuntime;
use coracle_core::sync::Mutex;
use openraft_rt::AsyncRuntime;

/// Calls that need at most this many bytes never wait for the budget.
pub(crate) const SMALL_BYTES: usize = 8 * 1024;
/// Timeout for acquiring a reservation.
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(30);

/// A byte budget with a soft limit: it grants reservations while their total is below its size, so
/// the last one may exceed it.
pub(crate) struct MemoryBudget {
    size: usize,
    used: AtomicUsize,
    waiters: Mutex<Vec<Waker>>,
}

/// A share of a budget, which is released on drop.
pub(crate) struct Reservation {
    budget: Arc<MemoryBudget>,
    bytes: usize,
}

impl MemoryBudget {
    pub(crate) fn new(size: usize) -> Arc<MemoryBudget> {
        Arc::new(MemoryBudget { size, used: AtomicUsize::new(0), waiters: Mutex::default() })
    }

    pub(crate) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.used() >= self.size
    }

    /// Returns `Ready` if the budget has capacity for another reservation.
    pub(crate) fn poll_capacity(&self, cx: &Context<'_>) -> Poll<()> {
        if !self.is_exhausted() {
            return Poll::Ready(());
        }
        let mut waiting = self.waiters.lock();
        if !waiting.iter().any(|waker| waker.will_wake(cx.waker())) {
            waiting.push(cx.waker().clone());
        }
        Poll::Pending
    }

    /// Reserves `bytes` without waiting, because they are already allocated.
    pub(crate) fn reserve(self: &Arc<Self>, bytes: usize) -> Reservation {
        self.used.fetch_add(bytes, Ordering::Relaxed);
        Reservation { budget: self.clone(), bytes }
    }

    /// Waits until the budget has capacity, and reserves `bytes`.
    pub(crate) async fn acquire(self: &Arc<Self>, bytes: usize) -> Result<Reservation, Error> {
        let room = std::future::poll_fn(|cx| self.poll_capacity(cx));
        let text = "other large requests take the store's memory: try again";
        let busy = |_| Error::Other(Code::Unavailable, text.to_owned());
        StepRuntime::timeout(ACQUIRE_TIMEOUT, room).await.map_err(busy)?;
        Ok(self.reserve(bytes))
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes, Ordering::Relaxed);
        if !self.budget.is_exhausted() {
            let mut waiting = self.budget.waiters.lock();
            waiting.drain(..).for_each(Waker::wake);
        }
    }
}
