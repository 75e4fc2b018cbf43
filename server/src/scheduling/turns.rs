//! Threads that wake each other once per turn, not once per message.
//!
//! The server has one thread for the node and some for clients, each with a tokio runtime of its
//! own. tokio writes to an `eventfd` for every task that another thread wakes, and the kernel then
//! often switches to the woken thread at once, which finds a single message. So the threads here
//! work in turns:
//!
//! - A task of another thread is not woken directly. It is put into that thread's [`Inbox`], and
//!   the inbox is announced when this thread has nothing left to do, or after [`MOST_WAKES`]. The
//!   node then finds all proposals of a turn together, and writes and syncs them together.
//! - A busy thread leaves [`SPACING`] between its announcements. Each makes the threads take over
//!   a core from each other, and ends a batch of the log.
//! - An announcement wakes one task of the other thread, which wakes all tasks in the inbox.
//!
//! A task that does long work in steps wakes itself after each. tokio would run 61 such steps
//! before it looks at its sockets, so the task is deferred until it has done that.
//!
//! Threads without turns, such as those of disks, announce at once.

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

use crate::system::process::return_free_pages;

/// A turn announces its wakes after so many, so that the other thread can begin to work. This and
/// [`MOST_POLLS`] take effect only once [`SPACING`] has passed.
const MOST_WAKES: usize = 64;
/// A thread sleeps at most this long. If a task sets a timer that ends earlier than the thread's
/// last sleep was planned to, tokio interrupts the next sleep at once. Each request has a timeout
/// of some seconds, so after a longer sleep the thread would wake once too often for each request.
const LONGEST_SLEEP: Duration = Duration::from_secs(1);
/// A turn announces its wakes after so many polls of its tasks, because it may go on for long.
const MOST_POLLS: usize = 32;

/// With more cores, it is likelier that the other thread can work at the same time.
static SPACING: LazyLock<Duration> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
    Duration::from_millis(4).div_f32(cores as f32)
});

/// A poll of this length, after which the task is ready again, counts as a step of long work.
const LONG_POLL: Duration = Duration::from_micros(100);

/// Tasks of one thread that other threads have woken.
#[derive(Default)]
struct Inbox {
    /// A task owns its inbox, so the inbox must not own the task: a wake after the last delivery
    /// would keep both, and through their wakers the runtime's file descriptors.
    woken: Mutex<Vec<Weak<Task>>>,
    /// Wakes the task that empties the inbox.
    announce: AtomicWaker,
}

/// The current turn of a thread.
struct Turn {
    inbox: Arc<Inbox>,
    /// The inboxes of other threads that have to be announced.
    filled: Vec<Arc<Inbox>>,
    /// Wakes of other threads' tasks since the last announcement.
    wakes: usize,
    /// Polls of tasks since the first of these wakes.
    polls: usize,
    /// When it last announced an inbox.
    announced_at: Instant,
}

thread_local! {
    static TURN: RefCell<Option<Turn>> = const { RefCell::new(None) };
}

/// Creates a runtime for one thread that works in turns.
pub(crate) fn runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().on_thread_park(announce).build()
}

/// Runs `future` on `runtime`, and makes the current thread work in turns until it ends.
pub(crate) fn block_on<F: Future>(runtime: &Runtime, future: F) -> F::Output {
    let inbox = Arc::new(Inbox::default());
    let turn = Turn {
        inbox: inbox.clone(),
        filled: Vec::new(),
        wakes: 0,
        polls: 0,
        announced_at: Instant::now(),
    };
    TURN.set(Some(turn));
    let output = runtime.block_on(async {
        let delivery = tokio::spawn(deliver(inbox).boxed());
        let alarm = tokio::spawn(
            async {
                loop {
                    tokio::time::sleep(LONGEST_SLEEP).await;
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
    // From now on this thread wakes others at once, because it does not park any more.
    let last = TURN.take();
    announce_all(last.map(|mut turn| turn.end()).unwrap_or_default());
    output
}

/// Spawns a task that other threads wake through the inbox of the current thread. On a thread
/// without turns it is an ordinary task.
#[track_caller]
pub(crate) fn spawn<F>(future: F) -> tokio::task::JoinHandle<F::Output>
where
    F: Future<Output: Send + 'static> + Send + 'static,
{
    // With a box, tokio's code for a task is compiled once for each output and not for each future.
    let future = future.boxed();
    match TURN.with_borrow(|turn| turn.as_ref().map(|turn| turn.inbox.clone())) {
        Some(inbox) => tokio::spawn(InTurns::new(future, inbox)),
        None => tokio::spawn(future),
    }
}

/// Wakes the tasks in `inbox` whenever it is announced.
async fn deliver(inbox: Arc<Inbox>) {
    let mut tasks = Vec::new();
    poll_fn(|cx| {
        // Registered first, so that what arrives in between is announced again.
        inbox.announce.register(cx.waker());
        std::mem::swap(&mut tasks, &mut *inbox.lock());
        for task in tasks.drain(..).filter_map(|task| task.upgrade()) {
            task.is_in_inbox.store(false, Ordering::Release);
            task.waker.wake();
        }
        Poll::Pending
    })
    .await
}

/// Announces the inboxes that this thread has filled.
fn announce() {
    let filled = TURN.with_borrow_mut(|turn| turn.as_mut().map(Turn::end)).unwrap_or_default();
    if !filled.is_empty() {
        announce_all(filled);
        // Afterwards, because the woken thread may have run on this core meanwhile.
        TURN.with_borrow_mut(|turn| {
            turn.iter_mut().for_each(|it| it.announced_at = Instant::now())
        });
    }
}

/// The same for a thread that has more to do, unless its last announcement was too recent.
pub(crate) fn announce_if_due() {
    let is_due = |turn: &Turn| !turn.filled.is_empty() && turn.announced_at.elapsed() >= *SPACING;
    if TURN.with_borrow(|turn| turn.as_ref().is_some_and(is_due)) {
        announce();
    }
}

fn announce_all(filled: Vec<Arc<Inbox>>) {
    for inbox in filled {
        // Another thread may have announced it meanwhile.
        if !inbox.lock().is_empty() {
            inbox.announce.wake();
        }
    }
}

/// How a task is woken.
enum Woken {
    /// It belongs to this thread.
    Here,
    /// It is in its thread's inbox, which is announced later.
    Later,
    /// The same, but enough has been collected.
    Now,
}

impl Turn {
    fn wake(&mut self, task: &Arc<Task>) -> Woken {
        if Arc::ptr_eq(&self.inbox, &task.inbox) {
            return Woken::Here;
        }
        task.enter_inbox();
        // Also if the task was in the inbox already, because the thread that put it there may
        // announce later than this one.
        if !self.filled.iter().any(|filled| Arc::ptr_eq(filled, &task.inbox)) {
            self.filled.push(task.inbox.clone());
        }
        self.wakes += 1;
        if self.wakes < MOST_WAKES { Woken::Later } else { Woken::Now }
    }

    /// Returns the inboxes to announce.
    fn end(&mut self) -> Vec<Arc<Inbox>> {
        (self.wakes, self.polls) = (0, 0);
        std::mem::take(&mut self.filled)
    }
}

impl Inbox {
    fn lock(&self) -> std::sync::MutexGuard<'_, Vec<Weak<Task>>> {
        self.woken.lock()
    }
}

/// A future that is woken through its thread's inbox.
struct InTurns<T> {
    future: BoxFuture<'static, T>,
    task: Arc<Task>,
    /// A waker of `task`.
    waker: Waker,
    /// Whether the last poll was a step of long work.
    has_stepped: bool,
}

struct Task {
    inbox: Arc<Inbox>,
    /// tokio's waker of the task.
    waker: AtomicWaker,
    is_in_inbox: AtomicBool,
    /// Whether its own thread has woken it since its last poll began.
    is_woken_here: AtomicBool,
}

impl<T> InTurns<T> {
    fn new(future: BoxFuture<'static, T>, inbox: Arc<Inbox>) -> InTurns<T> {
        let waker = AtomicWaker::new();
        let (is_in_inbox, is_woken_here) = Default::default();
        let task = Arc::new(Task { inbox, waker, is_in_inbox, is_woken_here });
        let waker = Waker::from(task.clone());
        InTurns { future, task, waker, has_stepped: false }
    }
}

impl<T> Future for InTurns<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        self.task.waker.register(cx.waker());
        let InTurns { future, waker, task, has_stepped } = &mut *self;
        if std::mem::take(has_stepped) {
            announce_if_due();
            // Its first poll defers the waker.
            if pin!(tokio::task::yield_now()).poll(cx).is_pending() {
                return Poll::Pending;
            }
        }
        task.is_woken_here.store(false, Ordering::Relaxed);
        let begin = Instant::now();
        let output = future.as_mut().poll(&mut Context::from_waker(waker));
        *has_stepped = task.is_woken_here.load(Ordering::Relaxed) && begin.elapsed() >= LONG_POLL;
        let is_long = TURN.with_borrow_mut(|turn| {
            turn.as_mut().is_some_and(|turn| {
                turn.polls += usize::from(!turn.filled.is_empty());
                turn.polls >= MOST_POLLS
            })
        });
        if is_long {
            announce_if_due();
        }
        output
    }
}

impl Task {
    fn enter_inbox(self: &Arc<Task>) {
        if !self.is_in_inbox.swap(true, Ordering::AcqRel) {
            self.inbox.lock().push(Arc::downgrade(self));
        }
    }
}

impl Wake for Task {
    fn wake(self: Arc<Task>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Task>) {
        // An error means that this thread is ending.
        let woken = TURN.try_with(|turn| turn.borrow_mut().as_mut().map(|turn| turn.wake(self)));
        match woken.ok().flatten() {
            Some(Woken::Here) => {
                self.is_woken_here.store(true, Ordering::Relaxed);
                self.waker.wake();
            }
            Some(Woken::Later) => {}
            Some(Woken::Now) => announce_if_due(),
            None => {
                self.enter_inbox();
                self.inbox.announce.wake();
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

    /// Answers numbers with their squares on a thread of its own, and sends back how many it found
    /// together. It tells `waits` when it begins to wait for them.
    fn squares(
        mut asked: mpsc::UnboundedReceiver<(u64, oneshot::Sender<u64>)>,
        waits: oneshot::Sender<()>,
    ) -> Vec<usize> {
        let runtime = runtime().unwrap();
        let task = async {
            let work = spawn(async move {
                let mut found = Vec::new();
                let mut together = Vec::new();
                while asked.recv_many(&mut together, 1_000).await > 0 {
                    found.push(together.len());
                    for (number, answer) in together.drain(..) {
                        answer.send(number * number).unwrap();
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

    fn start_squares(
        asked: mpsc::UnboundedReceiver<(u64, oneshot::Sender<u64>)>,
    ) -> thread::JoinHandle<Vec<usize>> {
        let (waits, is_waiting) = oneshot::channel();
        let other = thread::spawn(move || squares(asked, waits));
        is_waiting.blocking_recv().unwrap();
        other
    }

    #[test]
    fn all_messages_arrive_and_those_of_a_turn_arrive_together() {
        // More polls would end the turn early.
        const TASKS: u64 = MOST_POLLS as u64 - 1;
        const ROUNDS: u64 = 200;
        let (ask, asked) = mpsc::unbounded_channel();
        let other = start_squares(asked);
        let runtime = runtime().unwrap();
        block_on(&runtime, async {
            let tasks: Vec<_> = (0..TASKS)
                .map(|task| {
                    let ask = ask.clone();
                    spawn(async move {
                        for round in 0..ROUNDS {
                            let (answer, answered) = oneshot::channel();
                            ask.send((task * round, answer)).unwrap();
                            assert_eq!(answered.await, Ok((task * round).pow(2)));
                        }
                    })
                })
                .collect();
            for task in tasks {
                task.await.unwrap();
            }
        });
        // Wakes the other thread for the last time, outside of a turn.
        drop(ask);
        let found = other.join().unwrap();
        assert_eq!(found.iter().sum::<usize>() as u64, TASKS * ROUNDS);
        assert_eq!(found[0] as u64, TASKS, "the first turn sends one message per task");
    }

    #[test]
    fn a_thread_without_turns_wakes_at_once() {
        let runtime = runtime().unwrap();
        let (tell, told) = oneshot::channel();
        let other = thread::spawn(move || tell.send(7).unwrap());
        let told = block_on(&runtime, async { spawn(told).await.unwrap() });
        assert_eq!(told, Ok(7));
        other.join().unwrap();
    }

    #[test]
    fn a_wake_after_the_last_turn_leaks_nothing() {
        let runtime = runtime().unwrap();
        let (waker, inbox) = block_on(&runtime, async {
            let waker = spawn(poll_fn(|cx| Poll::Ready(cx.waker().clone()))).await.unwrap();
            (waker, TURN.with_borrow(|turn| Arc::downgrade(&turn.as_ref().unwrap().inbox)))
        });
        waker.wake();
        drop(runtime);
        assert_eq!(inbox.strong_count(), 0);
    }

    #[test]
    fn a_turn_that_does_not_end_still_wakes_other_threads() {
        let (ask, asked) = mpsc::unbounded_channel();
        let other = start_squares(asked);
        let runtime = runtime().unwrap();
        let answered = block_on(&runtime, async {
            // Always ready, so that the thread never parks.
            let busy = spawn(async {
                loop {
                    tokio::task::yield_now().await;
                }
            });
            let (answer, answered) = oneshot::channel();
            spawn(async move { ask.send((3, answer)).unwrap() }).await.unwrap();
            let answered = timeout(Duration::from_secs(60), answered).await;
            busy.abort();
            answered
        });
        assert_eq!(answered.unwrap(), Ok(9));
        other.join().unwrap();
    }

    #[test]
    fn timers_and_tasks_of_the_same_thread_work_as_always() {
        let runtime = runtime().unwrap();
        let slept = block_on(&runtime, async {
            let (tell, told) = oneshot::channel();
            spawn(async move {
                sleep(Duration::from_millis(1)).await;
                tell.send(1).unwrap();
            });
            spawn(told).await.unwrap()
        });
        assert_eq!(slept, Ok(1));
    }
}
