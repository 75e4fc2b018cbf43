//! Lets a limited amount of work run at once. The rest waits, and its callers take turns.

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

use super::Session;
use super::account::Counted;
use super::window::Window;
use crate::scheduling::fair_queue::{FairQueue, Position, Queue, Queued};

/// A caller's writes do not wait while their costs together are at most this.
const UNQUEUED_BYTES: u64 = 16 << 10;
/// The waiting writes of a connection get their turns together until they cost this much. Their
/// answers then leave in one packet, and the client's next requests arrive in one.
const RUN_BYTES: u64 = 24 << 10;
/// How long a write whose end is unknown keeps its part of the window. Without that, a client
/// whose deadlines pass just after its turns could fill the log.
const UNKNOWN_END: Duration = Duration::from_millis(50);
/// One thread checks about 10,000 passwords in this time.
const LOGIN_WAIT: Duration = Duration::from_secs(600);
/// While the waiting logins cost more than this together, a caller may add only a few.
const WAITING_LOGIN_BYTES: u64 = 64 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Work {
    /// Shared by bytes.
    Write,
    /// Shared by number.
    Login,
}

pub(super) struct Lane {
    longest_wait: Duration,
    waiting_bytes: AtomicU64,
    state: Mutex<State>,
}

enum Capacity {
    Measured(Window),
    Fixed(u64),
}

struct State {
    capacity: Capacity,
    running: u64,
    waiting: FairQueue<oneshot::Sender<()>>,
    tickets: u64,
}

impl Lane {
    pub(super) fn of_writes(longest_wait: Duration) -> Lane {
        Lane::new(Capacity::Measured(Window::new()), longest_wait)
    }

    /// More logins run than there are threads for passwords, because each also waits for the log.
    pub(super) fn of_logins() -> Lane {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        Lane::new(Capacity::Fixed((cores + 4).min(MAX_PASSWORD_JOBS / 2) as u64), LOGIN_WAIT)
    }

    pub(super) fn change_window(&self, change: impl FnOnce(&mut Window)) {
        if let Capacity::Measured(window) = &mut self.state.lock().capacity {
            change(window);
        }
    }

    fn new(capacity: Capacity, longest_wait: Duration) -> Lane {
        let state = State { capacity, running: 0, waiting: FairQueue::default(), tickets: 0 };
        Lane { longest_wait, waiting_bytes: AtomicU64::new(0), state: Mutex::new(state) }
    }
}

impl State {
    /// The next call may exceed the capacity, so a call of any size gets its turn.
    fn has_room(&self) -> bool {
        match &self.capacity {
            Capacity::Measured(window) => self.running < window.limit(),
            Capacity::Fixed(capacity) => self.running < *capacity,
        }
    }

    fn admit(&mut self, waiting: Queued<oneshot::Sender<()>>) {
        self.begin(waiting.position, waiting.cost);
        // The receiver lives until its ticket has been dropped, which takes the lane's lock.
        _ = waiting.item.send(());
    }

    fn begin(&mut self, position: Position, cost: u64) {
        self.running += cost;
        if let Capacity::Measured(window) = &mut self.capacity {
            window.began(position.number, self.running);
        }
    }
}

/// A call in a lane. Dropping it ends its wait or its turn.
pub(super) struct Ticket {
    session: Arc<Session>,
    work: Work,
    position: Position,
    bytes: u64,
    /// `None` once the call knows that it has its turn.
    turn: Option<oneshot::Receiver<()>>,
    pub(super) was_applied: bool,
}

impl Work {
    fn lane(self, session: &Session) -> &Lane {
        match self {
            Work::Write => &session.callers.writes,
            Work::Login => &session.callers.logins,
        }
    }

    /// How much of its lane a call takes.
    fn cost(self, bytes: u64) -> u64 {
        if self == Work::Write { bytes } else { 1 }
    }

    fn own_costs(self, session: &Session) -> &AtomicU64 {
        match self {
            Work::Write => &session.account.writing,
            Work::Login => &session.account.logging_in,
        }
    }
}

impl Ticket {
    pub(super) fn take(session: Arc<Session>, work: Work, bytes: u64) -> Ticket {
        let own_costs = work.own_costs(&session).fetch_add(bytes, Relaxed) + bytes;
        let cost = work.cost(bytes);
        let mut state = work.lane(&session).state.lock();
        state.tickets += 1;
        let position = Position {
            caller: session.account.id,
            connection: session.connection,
            number: state.tickets,
        };
        let is_light = work == Work::Write && own_costs <= UNQUEUED_BYTES;
        // It must not overtake its caller's earlier writes.
        let skips = is_light && session.account.waiting.load(Relaxed) == 0;
        let turn = if skips || state.has_room() && state.waiting.is_empty() {
            state.begin(position, cost);
            None
        } else {
            let (item, turn) = oneshot::channel();
            state.waiting.push(Queued { position, cost, item });
            Some(turn)
        };
        drop(state);
        Ticket { session, work, position, bytes, turn, was_applied: false }
    }

    pub(super) fn must_wait(&self) -> bool {
        self.turn.is_some()
    }

    /// Returns the time by which the work must end.
    /// Fails as the node does when it is too busy for this kind of work.
    pub(super) async fn wait(&mut self) -> Result<Instant, Error> {
        let lane = self.work.lane(&self.session);
        let deadline = Instant::now() + lane.longest_wait;
        let Some(turn) = &mut self.turn else { return Ok(deadline) };
        let own_costs = self.work.own_costs(&self.session).load(Relaxed);
        let all = Counted::add(&lane.waiting_bytes, self.bytes);
        if self.work == Work::Login
            && all.before > WAITING_LOGIN_BYTES
            && own_costs > UNQUEUED_BYTES
        {
            return Err(Error::RequestTooManyRequests);
        }
        let _waiting = Counted::add(&self.session.account.waiting, 1);
        _ = timeout_at(deadline, turn).await.map_err(|_| Error::Timeout)?;
        self.turn = None;
        Ok(deadline)
    }

    /// Ends the turn a little later, because the work may go on without its call.
    pub(super) fn abandon(self) {
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                sleep(UNKNOWN_END).await;
                drop(self);
            });
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.work.own_costs(&self.session).fetch_sub(self.bytes, Relaxed);
        let mut state = self.work.lane(&self.session).state.lock();
        if self.turn.is_some() && state.waiting.remove(self.position) {
            return;
        }
        state.running -= self.work.cost(self.bytes);
        if let Capacity::Measured(window) = &mut state.capacity {
            window.ended(self.position.number, self.was_applied);
        }
        while state.has_room()
            && let Some(first) = state.waiting.pop()
        {
            let (position, mut run) = (first.position, first.cost);
            state.admit(first);
            while self.work == Work::Write
                && run < RUN_BYTES
                && let Some(next) = state.waiting.pop_after(position)
            {
                run += next.cost;
                state.admit(next);
            }
        }
    }
}
