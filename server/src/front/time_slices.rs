//! Shares a front thread's time among callers, and then among their connections.
//!
//! tokio polls ready tasks in FIFO order, so a request would wait for one poll of every busy
//! connection. Instead, a thread works in time slices. Connections that become ready after the
//! slice is used up wait in a [`FairQueue`], with the duration of their last poll as the cost. The
//! thread polls its sockets, and then runs the connections from the queue. This covers all work on
//! the thread: handshakes, decoding, ranges and events.
//!
//! Queueing adds about 10% to a short poll, and gains little among the short polls of a single
//! caller. So short polls skip the queue while no other caller has a connection on the thread.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use crate::scheduling::fair_queue::{FairQueue, Queue, QueueKey, QueuedItem};
use crate::scheduling::{ConnectionControl, wake_batching};

/// The length of a time slice. Starting one costs a few microseconds.
const TIME_SLICE: Duration = Duration::from_millis(2);
/// Maximum factor by which a connection's cost grows from one poll to the next. Otherwise a quiet
/// connection would wait a long time after the OS preempted one of its polls.
const MAX_COST_GROWTH: u64 = 4;
/// The minimum cost of a poll, in microseconds.
const MIN_POLL_COST: u64 = 5;
/// The maximum cost of a poll that counts as short, such as one for a single small request.
const SHORT_POLL_COST: u64 = 80;

thread_local! {
    static SCHEDULER: RefCell<SliceScheduler> = RefCell::default();
}

#[derive(Default)]
struct SliceScheduler {
    slice_time_used: Duration,
    /// The number of connections of each caller.
    connections_by_caller: BTreeMap<u64, usize>,
    waiting: FairQueue<Waker>,
    /// The connection that has been dequeued and woken, but not polled yet.
    next_connection: Option<u64>,
    /// Wakes [`run_scheduler`] when the slice is used up.
    slice_end_waker: Option<Waker>,
}

impl SliceScheduler {
    fn wake_next(&mut self) {
        if self.slice_time_used >= TIME_SLICE {
            self.slice_end_waker.take().into_iter().for_each(Waker::wake);
        } else if self.next_connection.is_none()
            && let Some(queued) = self.waiting.pop()
        {
            self.next_connection = Some(queued.key.connection);
            queued.item.wake();
        }
    }
}

/// Starts a new time slice whenever the current one is used up. Runs on each front thread for as
/// long as it has connections.
pub(super) async fn run_scheduler() {
    loop {
        let ended = poll_fn(|cx| {
            SCHEDULER.with_borrow_mut(|scheduler| {
                if scheduler.slice_time_used >= TIME_SLICE {
                    return Poll::Ready(());
                }
                scheduler.slice_end_waker = Some(cx.waker().clone());
                Poll::Pending
            })
        });
        ended.await;
        wake_batching::flush_wakes_if_due();
        // Returns after the runtime has polled its sockets.
        tokio::task::yield_now().await;
        SCHEDULER.with_borrow_mut(|scheduler| {
            scheduler.slice_time_used = Duration::ZERO;
            scheduler.wake_next();
        });
    }
}

/// Polls `work` under the thread's fair scheduler. It must be a whole task that is never aborted,
/// because once it is dequeued, other connections wait until it has been polled.
pub(super) async fn run_fairly(control: &ConnectionControl, mut work: Pin<&mut impl Future>) {
    let mut is_queued = false;
    let mut cost = MIN_POLL_COST;
    let mut registration = CallerRegistration::new(control.caller.load(Relaxed));
    poll_fn(|cx| {
        let caller = control.caller.load(Relaxed);
        if caller != registration.caller {
            registration = CallerRegistration::new(caller);
        }
        SCHEDULER.with_borrow_mut(|scheduler| {
            if is_queued {
                is_queued = scheduler.next_connection.take_if(|next| *next == control.id).is_none();
            } else if (scheduler.slice_time_used >= TIME_SLICE
                || scheduler.next_connection.is_some())
                && (cost > SHORT_POLL_COST || scheduler.connections_by_caller.len() > 1)
            {
                let key = QueueKey { caller, connection: control.id, sequence: 0 };
                scheduler.waiting.push(QueuedItem { key, cost, item: cx.waker().clone() });
                is_queued = true;
            }
        });
        if is_queued {
            return Poll::Pending;
        }
        let _guard = PollGuard { started_at: Instant::now(), cost: &mut cost };
        work.as_mut().poll(cx).map(drop)
    })
    .await
}

/// Counts a connection toward its caller until dropped.
struct CallerRegistration {
    caller: u64,
}

impl CallerRegistration {
    fn new(caller: u64) -> CallerRegistration {
        SCHEDULER.with_borrow_mut(|scheduler| {
            *scheduler.connections_by_caller.entry(caller).or_default() += 1
        });
        CallerRegistration { caller }
    }
}

impl Drop for CallerRegistration {
    fn drop(&mut self) {
        SCHEDULER.with_borrow_mut(|SliceScheduler { connections_by_caller, .. }| {
            if let Some(connections) =
                connections_by_caller.remove(&self.caller).filter(|count| *count > 1)
            {
                connections_by_caller.insert(self.caller, connections - 1);
            }
        });
    }
}

/// A guard that charges a poll's cost and wakes the next connection, even if the poll panics.
struct PollGuard<'a> {
    started_at: Instant,
    cost: &'a mut u64,
}

impl Drop for PollGuard<'_> {
    fn drop(&mut self) {
        let took = self.started_at.elapsed();
        // The cost decays slowly, because long polls alternate with polls that find no work.
        let least = MIN_POLL_COST.max(*self.cost / 2);
        *self.cost = (took.as_micros() as u64).clamp(least, *self.cost * MAX_COST_GROWTH);
        SCHEDULER.with_borrow_mut(|scheduler| {
            scheduler.slice_time_used += took;
            scheduler.wake_next();
        });
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;
    use std::sync::atomic::AtomicU64;

    use super::*;

    /// Without time slices, each of the second caller's 5 polls would wait behind the first
    /// caller's 50 busy connections.
    #[tokio::test]
    async fn a_caller_with_many_connections_does_not_starve_another() {
        tokio::spawn(run_scheduler());
        let steps = Arc::new(AtomicU64::new(0));
        for _ in 0..50 {
            let steps = steps.clone();
            let work = async move {
                while steps.fetch_add(1, Relaxed) < 1_000 {
                    std::thread::sleep(TIME_SLICE);
                    tokio::task::yield_now().await;
                }
            };
            tokio::spawn(async { run_fairly(&ConnectionControl::new(None), pin!(work)).await });
        }
        while steps.load(Relaxed) < 250 {
            tokio::task::yield_now().await;
        }
        let work = async {
            for _ in 0..4 {
                tokio::task::yield_now().await;
            }
        };
        let other = ConnectionControl::new(Some([127, 0, 0, 2].into()));
        tokio::spawn(async move { run_fairly(&other, pin!(work)).await }).await.unwrap();
        assert!(steps.load(Relaxed) < 300, "{steps:?}");
    }
}
