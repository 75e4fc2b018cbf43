//! Admission control: limits how much work runs concurrently, and queues the rest fairly by caller.

use std::num::NonZero;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coracle_core::error::Error;
use coracle_core::limits::MAX_PASSWORD_JOBS;
use coracle_core::sync::Mutex;
use futures_channel::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

use super::CallerSession;
use super::account::CounterGuard;
use super::window::WriteWindow;
use crate::scheduling::fair_queue::{FairQueue, Queue, QueueKey, QueuedItem};

/// A caller's writes bypass the queue while their total cost is at most this.
const UNQUEUED_BYTES: u64 = 16 << 10;
/// A connection's queued writes are admitted as a batch of up to this cost. Their responses then
/// leave in one packet, and the client's next requests arrive in one.
const BATCH_BYTES: u64 = 24 << 10;
/// How long a write with an unknown outcome keeps its share of the window. Otherwise a client whose
/// deadlines expire just after admission could flood the Raft log.
const ABANDON_DELAY: Duration = Duration::from_millis(50);
/// Maximum time that a login waits in the queue. One thread checks about 10,000 passwords in this
/// time.
const MAX_LOGIN_WAIT: Duration = Duration::from_mins(10);
/// While the total cost of queued logins exceeds this, each caller may queue only a few more.
const MAX_QUEUED_LOGIN_BYTES: u64 = 64 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WorkKind {
    /// Writes, whose capacity is shared by bytes.
    Write,
    /// Logins. Fair queuing charges the same cost for each.
    Login,
}

pub(super) struct AdmissionQueue {
    max_wait: Duration,
    waiting_bytes: AtomicU64,
    state: Mutex<QueueState>,
}

enum Capacity {
    Adaptive(WriteWindow),
    Fixed(u64),
}

struct QueueState {
    capacity: Capacity,
    in_flight_cost: u64,
    waiting: FairQueue<oneshot::Sender<()>>,
    entry_count: u64,
}

impl AdmissionQueue {
    pub(super) fn for_writes(max_wait: Duration) -> AdmissionQueue {
        AdmissionQueue::new(Capacity::Adaptive(WriteWindow::new()), max_wait)
    }

    /// Creates the login queue. It admits more logins than there are password hashing threads,
    /// because each login also waits for the Raft log.
    pub(super) fn for_logins() -> AdmissionQueue {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        AdmissionQueue::new(
            Capacity::Fixed((cores + 4).min(MAX_PASSWORD_JOBS / 2) as u64),
            MAX_LOGIN_WAIT,
        )
    }

    pub(super) fn update_window(&self, change: impl FnOnce(&mut WriteWindow)) {
        if let Capacity::Adaptive(window) = &mut self.state.lock().capacity {
            change(window);
        }
    }

    fn new(capacity: Capacity, max_wait: Duration) -> AdmissionQueue {
        let state = QueueState {
            capacity,
            in_flight_cost: 0,
            waiting: FairQueue::default(),
            entry_count: 0,
        };
        AdmissionQueue { max_wait, waiting_bytes: AtomicU64::new(0), state: Mutex::new(state) }
    }
}

impl QueueState {
    /// Whether another call can be admitted. That call may exceed the capacity, so that a call of
    /// any size is eventually admitted.
    fn has_capacity(&self) -> bool {
        match &self.capacity {
            Capacity::Adaptive(window) => self.in_flight_cost < window.limit(),
            Capacity::Fixed(capacity) => self.in_flight_cost < *capacity,
        }
    }

    fn admit(&mut self, waiting: QueuedItem<oneshot::Sender<()>>) {
        self.start(waiting.key, waiting.cost);
        // The send cannot fail: the receiver lives until its `QueueEntry` is dropped, which needs
        // the queue's lock.
        _ = waiting.item.send(());
    }

    fn start(&mut self, position: QueueKey, cost: u64) {
        self.in_flight_cost += cost;
        if let Capacity::Adaptive(window) = &mut self.capacity {
            window.on_write_start(position.sequence, self.in_flight_cost);
        }
    }
}

/// A call in an admission queue. Dropping it cancels the wait or releases the call's capacity.
pub(super) struct QueueEntry {
    session: Arc<CallerSession>,
    work: WorkKind,
    position: QueueKey,
    bytes: u64,
    /// Signals admission. `None` once the call knows that it has been admitted.
    admitted: Option<oneshot::Receiver<()>>,
    pub(super) was_applied: bool,
}

impl WorkKind {
    fn queue(self, session: &CallerSession) -> &AdmissionQueue {
        match self {
            WorkKind::Write => &session.callers.writes,
            WorkKind::Login => &session.callers.logins,
        }
    }

    /// How much of the queue's capacity a call uses.
    fn cost(self, bytes: u64) -> u64 {
        if self == WorkKind::Write { bytes } else { 1 }
    }

    fn caller_cost(self, session: &CallerSession) -> &AtomicU64 {
        match self {
            WorkKind::Write => &session.account.write_cost,
            WorkKind::Login => &session.account.login_cost,
        }
    }
}

impl QueueEntry {
    pub(super) fn enqueue(session: Arc<CallerSession>, work: WorkKind, bytes: u64) -> QueueEntry {
        let caller_cost = work.caller_cost(&session).fetch_add(bytes, Relaxed) + bytes;
        let cost = work.cost(bytes);
        let mut state = work.queue(&session).state.lock();
        state.entry_count += 1;
        let key = QueueKey {
            caller: session.account.id,
            connection: session.connection,
            sequence: state.entry_count,
        };
        let is_light = work == WorkKind::Write && caller_cost <= UNQUEUED_BYTES;
        // A small write bypasses the queue only if it would not overtake its caller's queued calls.
        let skips = is_light && session.account.waiting_calls.load(Relaxed) == 0;
        let admitted = if skips || state.has_capacity() && state.waiting.is_empty() {
            state.start(key, cost);
            None
        } else {
            let (item, admitted) = oneshot::channel();
            state.waiting.push(QueuedItem { key, cost, item });
            Some(admitted)
        };
        drop(state);
        QueueEntry { session, work, position: key, bytes, admitted, was_applied: false }
    }

    pub(super) fn must_wait(&self) -> bool {
        self.admitted.is_some()
    }

    /// Waits for admission and returns the deadline for the work. Fails with the error that the
    /// node returns when it is too busy for this kind of work.
    pub(super) async fn wait(&mut self) -> Result<Instant, Error> {
        let queue = self.work.queue(&self.session);
        let deadline = Instant::now() + queue.max_wait;
        let Some(admitted) = &mut self.admitted else { return Ok(deadline) };
        let caller_cost = self.work.caller_cost(&self.session).load(Relaxed);
        let all = CounterGuard::add(&queue.waiting_bytes, self.bytes);
        if self.work == WorkKind::Login
            && all.previous_value > MAX_QUEUED_LOGIN_BYTES
            && caller_cost > UNQUEUED_BYTES
        {
            return Err(Error::RequestTooManyRequests);
        }
        let _waiting = CounterGuard::add(&self.session.account.waiting_calls, 1);
        _ = timeout_at(deadline, admitted).await.map_err(|_| Error::Timeout)?;
        self.admitted = None;
        Ok(deadline)
    }

    /// Releases the capacity after a short delay, because the write may still be in progress after
    /// its call has returned.
    pub(super) fn abandon(self) {
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                sleep(ABANDON_DELAY).await;
                drop(self);
            });
        }
    }
}

impl Drop for QueueEntry {
    fn drop(&mut self) {
        self.work.caller_cost(&self.session).fetch_sub(self.bytes, Relaxed);
        let mut state = self.work.queue(&self.session).state.lock();
        if self.admitted.is_some() && state.waiting.remove(self.position) {
            return;
        }
        state.in_flight_cost -= self.work.cost(self.bytes);
        if let Capacity::Adaptive(window) = &mut state.capacity {
            window.on_write_end(self.position.sequence, self.was_applied);
        }
        while state.has_capacity()
            && let Some(first) = state.waiting.pop()
        {
            let (position, mut batch) = (first.key, first.cost);
            state.admit(first);
            while self.work == WorkKind::Write
                && batch < BATCH_BYTES
                && let Some(next) = state.waiting.pop_same_connection(position)
            {
                batch += next.cost;
                state.admit(next);
            }
        }
    }
}
