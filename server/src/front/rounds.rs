//! Shares a front thread's time among callers, and then among their connections.
//!
//! tokio polls ready tasks in order, so a request would wait for one step of every busy connection.
//! Here a thread works in rounds. Connections that are ready after a round's time is used up wait
//! in a [`FairQueue`], with the duration of their last poll as the cost. The thread looks at its
//! sockets, and then runs them from the queue. This covers all work on the thread: handshakes,
//! decoding, ranges and events.
//!
//! Queueing adds a tenth to a short poll, and gains little among the short polls of one caller. So
//! these skip the queue while no other caller has a connection on the thread.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use crate::scheduling::fair_queue::{FairQueue, Position, Queue, Queued};
use crate::scheduling::{Control, turns};

/// Beginning a round takes a few microseconds.
const ROUND: Duration = Duration::from_millis(2);
/// A poll costs at most this many times as much as the connection's last one. Otherwise a quiet
/// connection would wait long after the operating system has interrupted one of its polls.
const COST_GROWTH: u64 = 4;
/// The lowest cost of a poll, in microseconds.
const LEAST_COST: u64 = 5;
/// The highest cost of a short poll, such as that for one small request.
const SHORT_COST: u64 = 80;

thread_local! {
    static ROUNDS: RefCell<Rounds> = RefCell::default();
}

#[derive(Default)]
struct Rounds {
    spent: Duration,
    /// The number of connections of each caller.
    callers: BTreeMap<u64, usize>,
    waiting: FairQueue<Waker>,
    /// The connection that has left the queue, and has not been polled yet.
    next: Option<u64>,
    /// Wakes [`begin_rounds`].
    ended: Option<Waker>,
}

impl Rounds {
    fn pass_on(&mut self) {
        if self.spent >= ROUND {
            self.ended.take().into_iter().for_each(Waker::wake);
        } else if self.next.is_none()
            && let Some(queued) = self.waiting.pop()
        {
            self.next = Some(queued.position.connection);
            queued.item.wake();
        }
    }
}

/// Runs on each front thread for as long as it has connections.
pub(super) async fn begin_rounds() {
    loop {
        let ended = poll_fn(|cx| {
            ROUNDS.with_borrow_mut(|rounds| {
                if rounds.spent >= ROUND {
                    return Poll::Ready(());
                }
                rounds.ended = Some(cx.waker().clone());
                Poll::Pending
            })
        });
        ended.await;
        turns::announce_if_due();
        // Returns after the runtime has polled its sockets.
        tokio::task::yield_now().await;
        ROUNDS.with_borrow_mut(|rounds| {
            rounds.spent = Duration::ZERO;
            rounds.pass_on();
        });
    }
}

/// Polls `work` in its turns. It must be a whole task that is never aborted, because the other
/// connections wait until it has used its turn.
pub(super) async fn in_rounds(control: &Control, mut work: Pin<&mut impl Future>) {
    let mut is_queued = false;
    let mut cost = LEAST_COST;
    let mut present = Present::of(control.caller.load(Relaxed));
    poll_fn(|cx| {
        let caller = control.caller.load(Relaxed);
        if caller != present.caller {
            present = Present::of(caller);
        }
        ROUNDS.with_borrow_mut(|rounds| {
            if is_queued {
                is_queued = rounds.next.take_if(|next| *next == control.id).is_none();
            } else if (rounds.spent >= ROUND || rounds.next.is_some())
                && (cost > SHORT_COST || rounds.callers.len() > 1)
            {
                let position = Position { caller, connection: control.id, number: 0 };
                rounds.waiting.push(Queued { position, cost, item: cx.waker().clone() });
                is_queued = true;
            }
        });
        if is_queued {
            return Poll::Pending;
        }
        let _running = Running { began: Instant::now(), cost: &mut cost };
        work.as_mut().poll(cx).map(drop)
    })
    .await
}

/// Counts a connection for its caller until it is dropped.
struct Present {
    caller: u64,
}

impl Present {
    fn of(caller: u64) -> Present {
        ROUNDS.with_borrow_mut(|rounds| *rounds.callers.entry(caller).or_default() += 1);
        Present { caller }
    }
}

impl Drop for Present {
    fn drop(&mut self) {
        ROUNDS.with_borrow_mut(|Rounds { callers, .. }| {
            if let Some(connections) = callers.remove(&self.caller).filter(|count| *count > 1) {
                callers.insert(self.caller, connections - 1);
            }
        });
    }
}

/// Passes the turn on after a poll, also if that panics.
struct Running<'a> {
    began: Instant,
    cost: &'a mut u64,
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let took = self.began.elapsed();
        // It falls slowly, because long steps alternate with polls that find nothing to do.
        let least = LEAST_COST.max(*self.cost / 2);
        *self.cost = (took.as_micros() as u64).clamp(least, *self.cost * COST_GROWTH);
        ROUNDS.with_borrow_mut(|rounds| {
            rounds.spent += took;
            rounds.pass_on();
        });
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;
    use std::sync::atomic::AtomicU64;

    use super::*;

    /// Without rounds, each of the 5 steps would wait for 50 others.
    #[tokio::test]
    async fn a_caller_does_not_wait_for_each_connection_of_another() {
        tokio::spawn(begin_rounds());
        let steps = Arc::new(AtomicU64::new(0));
        for _ in 0..50 {
            let steps = steps.clone();
            let work = async move {
                while steps.fetch_add(1, Relaxed) < 1_000 {
                    std::thread::sleep(ROUND);
                    tokio::task::yield_now().await;
                }
            };
            tokio::spawn(async { in_rounds(&Control::new(None), pin!(work)).await });
        }
        while steps.load(Relaxed) < 250 {
            tokio::task::yield_now().await;
        }
        let work = async {
            for _ in 0..4 {
                tokio::task::yield_now().await;
            }
        };
        let other = Control::new(Some([127, 0, 0, 2].into()));
        tokio::spawn(async move { in_rounds(&other, pin!(work)).await }).await.unwrap();
        assert!(steps.load(Relaxed) < 300, "{steps:?}");
    }
}
