//! Tasks and timers, and the order in which they run.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use super::super::SplitMix64;
use crate::sync::Mutex;

/// Identifies the node to which a task belongs.
pub type Tag = u32;

type TaskId = u64;
type TaskFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The maximum number of polls without virtual time advancing. Exceeding it indicates a livelock.
const MAX_POLLS_PER_INSTANT: u64 = 10_000_000;

thread_local! {
    /// The executor whose task is running on this thread.
    static CURRENT: RefCell<Option<Executor>> = const { RefCell::new(None) };
}

/// A single-threaded executor over virtual time. Clones share the same state.
#[derive(Clone)]
pub struct Executor {
    state: Arc<Mutex<ExecutorState>>,
    ready: Arc<Mutex<VecDeque<TaskId>>>,
}

#[derive(Default)]
struct ExecutorState {
    now: Duration,
    tasks: BTreeMap<TaskId, Task>,
    next_task_id: TaskId,
    /// Pending timers, ordered by deadline and then by creation.
    timers: BTreeMap<(Duration, u64), Waker>,
    next_timer_id: u64,
    seed: u64,
    rngs: BTreeMap<Tag, SplitMix64>,
    running_tag: Tag,
}

struct Task {
    tag: Tag,
    /// The task's future; `None` while it is being polled.
    future: Option<TaskFuture>,
    waker: Arc<TaskWaker>,
}

struct TaskWaker {
    id: TaskId,
    queued: AtomicBool,
    ready: Arc<Mutex<VecDeque<TaskId>>>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.queued.swap(true, Ordering::AcqRel) {
            self.ready.lock().push_back(self.id);
        }
    }
}

impl Executor {
    /// An executor at time zero; all randomness comes from `seed`.
    pub fn new(seed: u64) -> Executor {
        let state = ExecutorState { seed, ..ExecutorState::default() };
        Executor { state: Arc::new(Mutex::new(state)), ready: Arc::default() }
    }

    /// The executor that runs the calling task.
    ///
    /// # Panics
    /// Panics if called outside [`Executor::run_until_idle`] and [`Executor::enter`], where there
    /// is no current executor.
    #[track_caller]
    pub fn current() -> Executor {
        let current = CURRENT.with_borrow(Clone::clone);
        current.expect("the step executor's functions are called by its tasks only")
    }

    /// Adds a task of `tag`; it runs at the next [`Executor::run_until_idle`].
    pub fn spawn(&self, tag: Tag, future: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(tag, Box::pin(future));
    }

    fn spawn_boxed(&self, tag: Tag, future: TaskFuture) {
        let mut state = self.state.lock();
        let id = state.next_task_id;
        state.next_task_id += 1;
        let waker = TaskWaker { id, queued: AtomicBool::new(true), ready: self.ready.clone() };
        let task = Task { tag, future: Some(future), waker: Arc::new(waker) };
        state.tasks.insert(id, task);
        self.ready.lock().push_back(id);
    }

    /// Adds a task that belongs to the same node as the running one.
    pub fn spawn_sibling(&self, future: impl Future<Output = ()> + Send + 'static) {
        let tag = self.state.lock().running_tag;
        self.spawn(tag, future);
    }

    /// Polls woken tasks until none is left. Time does not advance meanwhile.
    ///
    /// # Panics
    /// Panics on a livelock, when tasks wake each other endlessly.
    pub fn run_until_idle(&self) {
        let mut polls = 0;
        while self.run_one() {
            polls += 1;
            assert!(polls < MAX_POLLS_PER_INSTANT, "tasks wake each other for ever");
        }
    }

    /// Polls all woken tasks; returns false if there were none.
    pub(super) fn run_woken(&self) -> bool {
        let any = !self.ready.lock().is_empty();
        self.run_until_idle();
        any
    }

    /// Polls the task that was woken first; returns false if no task is woken.
    fn run_one(&self) -> bool {
        let Some(id) = self.ready.lock().pop_front() else { return false };
        let (mut future, waker, tag) = {
            let mut state = self.state.lock();
            // The queue may still contain dropped tasks.
            let Some(task) = state.tasks.get_mut(&id) else { return true };
            let Some(future) = task.future.take() else { return true };
            (future, task.waker.clone(), task.tag)
        };
        waker.queued.store(false, Ordering::Release);
        let handle = Waker::from(waker);
        let poll = self.enter(tag, || future.as_mut().poll(&mut Context::from_waker(&handle)));
        let finished = {
            let mut state = self.state.lock();
            match (poll, state.tasks.get_mut(&id)) {
                (Poll::Pending, Some(task)) => {
                    task.future = Some(future);
                    None
                }
                // The task has ended, or its node crashed while it was running.
                _ => Some((state.tasks.remove(&id), future)),
            }
        };
        // Dropping the future runs destructors, which may use the executor.
        self.enter(tag, || drop(finished));
        true
    }

    /// Calls `function` in the context of a task of `tag`.
    pub fn enter<T>(&self, tag: Tag, function: impl FnOnce() -> T) -> T {
        let outer_tag = std::mem::replace(&mut self.state.lock().running_tag, tag);
        let outer = CURRENT.replace(Some(self.clone()));
        let result = function();
        CURRENT.set(outer);
        self.state.lock().running_tag = outer_tag;
        result
    }

    /// Drops all tasks of `tag`, to simulate a crash of that node.
    pub fn crash(&self, tag: Tag) {
        let mut dropped = Vec::new();
        {
            let mut state = self.state.lock();
            let ids: Vec<TaskId> =
                state.tasks.iter().filter(|(_, task)| task.tag == tag).map(|(id, _)| *id).collect();
            dropped.extend(ids.iter().filter_map(|id| state.tasks.remove(id)));
        }
        self.enter(tag, || drop(dropped));
    }

    /// The time since the executor was created.
    pub fn now(&self) -> Duration {
        self.state.lock().now
    }

    /// The deadline of the next timer.
    pub fn next_timer(&self) -> Option<Duration> {
        self.state.lock().timers.keys().next().map(|(deadline, _)| *deadline)
    }

    /// Sets the clock, which never goes back, and wakes tasks whose timers are due.
    pub fn advance_to(&self, now: Duration) {
        let due = {
            let mut state = self.state.lock();
            state.now = state.now.max(now);
            let bound = (state.now, u64::MAX);
            let later = state.timers.split_off(&bound);
            std::mem::replace(&mut state.timers, later)
        };
        due.into_values().for_each(Waker::wake);
    }

    /// The next random number of the running task's node.
    pub fn random(&self) -> u64 {
        let mut state = self.state.lock();
        let (tag, seed) = (state.running_tag, state.seed);
        state.rngs.entry(tag).or_insert_with(|| rng_for_tag(seed, tag)).next_u64()
    }
}

/// Seeds a separate random number generator for each node, so that nodes do not affect each other's
/// sequences.
fn rng_for_tag(seed: u64, tag: Tag) -> SplitMix64 {
    let mut mixer = SplitMix64(seed ^ (u64::from(tag) << 32));
    SplitMix64(mixer.next_u64())
}

/// Resolves when virtual time has reached the deadline.
pub struct Sleep {
    executor: Executor,
    deadline: Duration,
    /// The key of the registered timer.
    timer: Option<(Duration, u64)>,
}

impl Sleep {
    pub(super) fn until(executor: Executor, deadline: Duration) -> Sleep {
        Sleep { executor, deadline, timer: None }
    }

    fn cancel(&mut self) {
        if let Some(key) = self.timer.take() {
            self.executor.state.lock().timers.remove(&key);
        }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut state = self.executor.state.lock();
        if state.now >= self.deadline {
            drop(state);
            self.cancel();
            return Poll::Ready(());
        }
        let key = match self.timer {
            Some(key) => key,
            None => {
                state.next_timer_id += 1;
                (self.deadline, state.next_timer_id)
            }
        };
        state.timers.insert(key, context.waker().clone());
        drop(state);
        self.timer = Some(key);
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        self.cancel();
    }
}
