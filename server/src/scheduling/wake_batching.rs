//! Wake batching: threads wake each other once per batch of work, not once per message.
//!
//! The server has one thread for the node and several for clients, each with its own tokio runtime.
//! tokio writes to an `eventfd` for every task that another thread wakes, and the kernel then often
//! switches to the woken thread immediately, which finds a single message. So these threads batch
//! their wake-ups:
//!
//! - A task of another thread is not woken directly, but put into that thread's [`Inbox`]. The
//!   deferred wake-ups are flushed when this thread has nothing left to do, or after
//!   [`MAX_DEFERRED_WAKES`]. The node then finds all proposals of a batch together, and writes and
//!   syncs them together.
//! - A busy thread waits at least [`MIN_FLUSH_INTERVAL`] between flushes, because each flush causes
//!   context switches and ends a WAL batch.
//! - A flush wakes one task of the other thread, which wakes all tasks in the inbox.
//!
//! A task that does long work in steps wakes itself after each step. tokio would run 61 such steps
//! before it polls its sockets, so the task is deferred until the sockets have been polled.
//!
//! Threads without wake batching, such as the disk threads, notify the inbox immediately.

use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::io;
use std::num::NonZero;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use coracle_core::sync::Mutex;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use futures_util::task::AtomicWaker;
use tokio::runtime::{Builder, Runtime};

use crate::system::allocator::return_free_pages;

/// Deferred wake-ups are flushed after this many, so that the other thread can start working. This
/// and [`MAX_DEFERRED_POLLS`] take effect only once [`MIN_FLUSH_INTERVAL`] has passed.
const MAX_DEFERRED_WAKES: usize = 64;
/// Maximum time that a thread sleeps. If a task sets a timer that expires before the thread's last
/// sleep was due to end, tokio interrupts the next sleep immediately. Each request has a timeout of
/// a few seconds, so with longer sleeps every request would cause a spurious wake-up.
const MAX_SLEEP: Duration = Duration::from_secs(1);
/// Deferred wake-ups are flushed after this many task polls, because the thread may stay busy for a
/// long time.
const MAX_DEFERRED_POLLS: usize = 32;

/// Minimum interval between a busy thread's flushes. It shrinks with more CPUs, where the other
/// thread is more likely to run in parallel.
static MIN_FLUSH_INTERVAL: LazyLock<Duration> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
    Duration::from_millis(4).div_f32(cores as f32)
});

/// A poll that takes at least this long and leaves the task ready counts as a step of long work.
const LONG_POLL: Duration = Duration::from_micros(100);

/// Tasks of one thread that other threads have woken.
#[derive(Default)]
struct Inbox {
    /// Weak references, because each task holds its inbox. With a reference cycle, a wake-up after
    /// the last delivery would leak both, and through their wakers the runtime's file descriptors.
    woken_tasks: Mutex<Vec<Weak<TaskWaker>>>,
    /// Wakes the task that empties the inbox.
    delivery_waker: AtomicWaker,
}

/// The wake-ups that a thread has deferred since its last flush.
struct WakeBatch {
    inbox: Arc<Inbox>,
    /// The inboxes of other threads that must be notified at the next flush.
    filled_inboxes: Vec<Arc<Inbox>>,
    /// Number of wake-ups of other threads' tasks since the last flush.
    wakes: usize,
    /// Number of task polls since the first deferred wake-up.
    polls: usize,
    /// When the thread last flushed its wake-ups.
    flushed_at: Instant,
}

thread_local! {
    static WAKE_BATCH: RefCell<Option<WakeBatch>> = const { RefCell::new(None) };
}

/// Creates a single-threaded runtime that flushes deferred wake-ups whenever it parks.
pub(crate) fn runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().on_thread_park(flush_wakes).build()
}

/// Runs `future` on `runtime`, with wake batching enabled on the current thread until it completes.
pub(crate) fn block_on<F: Future>(runtime: &Runtime, future: F) -> F::Output {
    let inbox = Arc::new(Inbox::default());
    WAKE_BATCH.set(Some(WakeBatch::new(inbox.clone())));
    let output = runtime.block_on(async {
        let delivery = tokio::spawn(deliver_wakes(inbox).boxed());
        let alarm = tokio::spawn(
            async {
                loop {
                    tokio::time::sleep(MAX_SLEEP).await;
                    return_free_pages();
                }
            }
            .boxed(),
        );
        let output = future.await;
        delivery.abort();
        alarm.abort();
        output
    });
    // From now on this thread wakes others immediately, because it no longer parks.
    end_batching();
    output
}

/// Wakes several tasks from a thread without wake batching, notifying each of their threads once.
pub(crate) fn wake_together(wakers: Vec<Waker>) {
    if wakers.len() > 1 {
        WAKE_BATCH.set(Some(WakeBatch::new(Arc::default())));
    }
    wakers.into_iter().for_each(Waker::wake);
    end_batching();
}

fn end_batching() {
    notify_inboxes(WAKE_BATCH.take().map(|mut batch| batch.take_inboxes()).unwrap_or_default());
}

/// Spawns a task that other threads wake through the current thread's inbox. On a thread without
/// wake batching, it is an ordinary task.
#[track_caller]
pub(crate) fn spawn<F>(future: F) -> tokio::task::JoinHandle<F::Output>
where
    F: Future<Output: Send + 'static> + Send + 'static,
{
    // Boxed, so that tokio's task code is compiled once per output type, not per future.
    let future = future.boxed();
    match WAKE_BATCH.with_borrow(|batch| batch.as_ref().map(|batch| batch.inbox.clone())) {
        Some(inbox) => tokio::spawn(BatchedFuture::new(future, inbox)),
        None => tokio::spawn(future),
    }
}

/// Wakes the tasks in `inbox` whenever it is notified.
async fn deliver_wakes(inbox: Arc<Inbox>) {
    let mut tasks = Vec::new();
    poll_fn(|cx| {
        // Register before draining, so that no notification is lost in between.
        inbox.delivery_waker.register(cx.waker());
        std::mem::swap(&mut tasks, &mut *inbox.woken_tasks.lock());
        for task in tasks.drain(..).filter_map(|task| task.upgrade()) {
            task.is_in_inbox.store(false, Ordering::Release);
            task.waker.wake();
        }
        Poll::Pending
    })
    .await
}

/// Flushes deferred wake-ups by notifying the inboxes that this thread has filled.
fn flush_wakes() {
    let filled_inboxes = WAKE_BATCH
        .with_borrow_mut(|batch| batch.as_mut().map(WakeBatch::take_inboxes))
        .unwrap_or_default();
    if !filled_inboxes.is_empty() {
        notify_inboxes(filled_inboxes);
        // Read the clock after notifying, because the woken thread may have preempted this one.
        WAKE_BATCH.with_borrow_mut(|batch| {
            batch.iter_mut().for_each(|it| it.flushed_at = Instant::now())
        });
    }
}

/// Flushes the deferred wake-ups of a busy thread, unless its last flush was too recent.
pub(crate) fn flush_wakes_if_due() {
    let is_due = |batch: &WakeBatch| {
        !batch.filled_inboxes.is_empty() && batch.flushed_at.elapsed() >= *MIN_FLUSH_INTERVAL
    };
    if WAKE_BATCH.with_borrow(|batch| batch.as_ref().is_some_and(is_due)) {
        flush_wakes();
    }
}

fn notify_inboxes(filled_inboxes: Vec<Arc<Inbox>>) {
    for inbox in filled_inboxes {
        // Another thread's flush may have emptied the inbox in the meantime.
        if !inbox.woken_tasks.lock().is_empty() {
            inbox.delivery_waker.wake();
        }
    }
}

/// How a wake-up is delivered.
enum WakeRoute {
    /// The task belongs to this thread, and is woken directly.
    Local,
    /// The task is in its thread's inbox, which is notified at the next flush.
    Deferred,
    /// The task is in its thread's inbox, and the batch is large enough to flush.
    FlushDue,
}

impl WakeBatch {
    fn new(inbox: Arc<Inbox>) -> WakeBatch {
        let flushed_at = Instant::now();
        WakeBatch { inbox, filled_inboxes: Vec::new(), wakes: 0, polls: 0, flushed_at }
    }

    fn wake(&mut self, task: &Arc<TaskWaker>) -> WakeRoute {
        if Arc::ptr_eq(&self.inbox, &task.inbox) {
            return WakeRoute::Local;
        }
        task.enter_inbox();
        // Record the inbox even if the task was already in it, because the thread that put the task
        // there may flush later than this one.
        if !self
            .filled_inboxes
            .iter()
            .any(|filled_inboxes| Arc::ptr_eq(filled_inboxes, &task.inbox))
        {
            self.filled_inboxes.push(task.inbox.clone());
        }
        self.wakes += 1;
        if self.wakes < MAX_DEFERRED_WAKES { WakeRoute::Deferred } else { WakeRoute::FlushDue }
    }

    /// Resets the batch, and returns the inboxes to notify.
    fn take_inboxes(&mut self) -> Vec<Arc<Inbox>> {
        (self.wakes, self.polls) = (0, 0);
        std::mem::take(&mut self.filled_inboxes)
    }
}

/// A future that is woken through its thread's inbox.
struct BatchedFuture<T> {
    future: BoxFuture<'static, T>,
    task: Arc<TaskWaker>,
    /// The waker that `future` sees, which wakes `task`.
    waker: Waker,
    /// Whether the last poll was a step of long work.
    did_long_step: bool,
}

struct TaskWaker {
    inbox: Arc<Inbox>,
    /// tokio's waker of the task.
    waker: AtomicWaker,
    is_in_inbox: AtomicBool,
    /// Whether the task's own thread has woken it since its last poll began.
    is_woken_locally: AtomicBool,
}

impl<T> BatchedFuture<T> {
    fn new(future: BoxFuture<'static, T>, inbox: Arc<Inbox>) -> BatchedFuture<T> {
        let waker = AtomicWaker::new();
        let (is_in_inbox, is_woken_locally) = Default::default();
        let task = Arc::new(TaskWaker { inbox, waker, is_in_inbox, is_woken_locally });
        let waker = Waker::from(task.clone());
        BatchedFuture { future, task, waker, did_long_step: false }
    }
}

impl<T> Future for BatchedFuture<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        self.task.waker.register(cx.waker());
        let BatchedFuture { future, waker, task, did_long_step } = &mut *self;
        if std::mem::take(did_long_step) {
            flush_wakes_if_due();
            // The first poll of `yield_now` defers the waker until the sockets have been polled.
            if pin!(tokio::task::yield_now()).poll(cx).is_pending() {
                return Poll::Pending;
            }
        }
        task.is_woken_locally.store(false, Ordering::Relaxed);
        let begin = Instant::now();
        let output = future.as_mut().poll(&mut Context::from_waker(waker));
        *did_long_step =
            task.is_woken_locally.load(Ordering::Relaxed) && begin.elapsed() >= LONG_POLL;
        let is_long = WAKE_BATCH.with_borrow_mut(|batch| {
            batch.as_mut().is_some_and(|batch| {
                batch.polls += usize::from(!batch.filled_inboxes.is_empty());
                batch.polls >= MAX_DEFERRED_POLLS
            })
        });
        if is_long {
            flush_wakes_if_due();
        }
        output
    }
}

impl TaskWaker {
    fn enter_inbox(self: &Arc<TaskWaker>) {
        if !self.is_in_inbox.swap(true, Ordering::AcqRel) {
            self.inbox.woken_tasks.lock().push(Arc::downgrade(self));
        }
    }
}

impl Wake for TaskWaker {
    fn wake(self: Arc<TaskWaker>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<TaskWaker>) {
        // `try_with` fails only while this thread is exiting.
        let woken =
            WAKE_BATCH.try_with(|batch| batch.borrow_mut().as_mut().map(|batch| batch.wake(self)));
        match woken.ok().flatten() {
            Some(WakeRoute::Local) => {
                self.is_woken_locally.store(true, Ordering::Relaxed);
                self.waker.wake();
            }
            Some(WakeRoute::Deferred) => {}
            Some(WakeRoute::FlushDue) => flush_wakes_if_due(),
            None => {
                self.enter_inbox();
                self.inbox.delivery_waker.wake();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use tokio::sync::{mpsc, oneshot};
    use tokio::time::{sleep, timeout};

    use super::*;

    /// Replies to each number with its square, and returns the sizes of the batches that it
    /// received. Signals `waits` once it is waiting for requests.
    fn serve_squares(
        mut requests: mpsc::UnboundedReceiver<(u64, oneshot::Sender<u64>)>,
        waits: oneshot::Sender<()>,
    ) -> Vec<usize> {
        let runtime = runtime().unwrap();
        let task = async {
            let work = spawn(async move {
                let mut found = Vec::new();
                let mut together = Vec::new();
                while requests.recv_many(&mut together, 1_000).await > 0 {
                    found.push(together.len());
                    for (number, reply_tx) in together.drain(..) {
                        reply_tx.send(number * number).unwrap();
                    }
                }
                found
            });
            // This task runs after the first poll of `work`.
            spawn(async { waits.send(()).unwrap() });
            work.await.unwrap()
        };
        block_on(&runtime, task)
    }

    fn spawn_squares_server(
        requests: mpsc::UnboundedReceiver<(u64, oneshot::Sender<u64>)>,
    ) -> thread::JoinHandle<Vec<usize>> {
        let (waits, is_waiting) = oneshot::channel();
        let other = thread::spawn(move || serve_squares(requests, waits));
        is_waiting.blocking_recv().unwrap();
        other
    }

    #[test]
    fn wakes_are_batched_and_no_message_is_lost() {
        // With more tasks, `MAX_DEFERRED_POLLS` would flush the batch early.
        const TASKS: u64 = MAX_DEFERRED_POLLS as u64 - 1;
        const ROUNDS: u64 = 200;
        let (sender, requests) = mpsc::unbounded_channel();
        let other = spawn_squares_server(requests);
        let runtime = runtime().unwrap();
        block_on(&runtime, async {
            let tasks: Vec<_> = (0..TASKS)
                .map(|task| {
                    let sender = sender.clone();
                    spawn(async move {
                        for round in 0..ROUNDS {
                            let (reply_tx, reply) = oneshot::channel();
                            sender.send((task * round, reply_tx)).unwrap();
                            assert_eq!(reply.await, Ok((task * round).pow(2)));
                        }
                    })
                })
                .collect();
            for task in tasks {
                task.await.unwrap();
            }
        });
        // Wakes the other thread for the last time, outside of wake batching.
        drop(sender);
        let found = other.join().unwrap();
        assert_eq!(found.iter().sum::<usize>() as u64, TASKS * ROUNDS);
        assert_eq!(found[0] as u64, TASKS, "the first turn sends one message per task");
    }

    #[test]
    fn a_thread_without_batching_wakes_immediately() {
        let runtime = runtime().unwrap();
        let (sender, received) = oneshot::channel();
        let other = thread::spawn(move || sender.send(7).unwrap());
        let received = block_on(&runtime, async { spawn(received).await.unwrap() });
        assert_eq!(received, Ok(7));
        other.join().unwrap();
    }

    #[test]
    fn a_wake_after_the_last_flush_leaks_nothing() {
        let runtime = runtime().unwrap();
        let (waker, inbox) = block_on(&runtime, async {
            let waker = spawn(poll_fn(|cx| Poll::Ready(cx.waker().clone()))).await.unwrap();
            (waker, WAKE_BATCH.with_borrow(|batch| Arc::downgrade(&batch.as_ref().unwrap().inbox)))
        });
        waker.wake();
        drop(runtime);
        assert_eq!(inbox.strong_count(), 0);
    }

    #[test]
    fn a_thread_that_never_parks_still_wakes_other_threads() {
        let (sender, requests) = mpsc::unbounded_channel();
        let other = spawn_squares_server(requests);
        let runtime = runtime().unwrap();
        let reply = block_on(&runtime, async {
            // Always ready, so that the thread never parks.
            let busy = spawn(async {
                loop {
                    tokio::task::yield_now().await;
                }
            });
            let (reply_tx, reply) = oneshot::channel();
            spawn(async move { sender.send((3, reply_tx)).unwrap() }).await.unwrap();
            let reply = timeout(Duration::from_secs(60), reply).await;
            busy.abort();
            reply
        });
        assert_eq!(reply.unwrap(), Ok(9));
        other.join().unwrap();
    }

    #[test]
    fn batching_does_not_affect_timers_or_local_tasks() {
        let runtime = runtime().unwrap();
        let slept = block_on(&runtime, async {
            let (sender, received) = oneshot::channel();
            spawn(async move {
                sleep(Duration::from_millis(1)).await;
                sender.send(1).unwrap();
            });
            spawn(received).await.unwrap()
        });
        assert_eq!(slept, Ok(1));
    }
}
