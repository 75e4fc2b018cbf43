//! Limits the memory of all long responses together.
//!
//! The size of a response is known only after it is read, so readers take memory step by step. When
//! the budget is used up they wait, except for the oldest, which could otherwise wait for readers
//! that wait for it. It waits only for finished responses, which free their memory as their clients
//! read. So the memory stays below twice the budget plus one response.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use crate::error::{Code, Error};
use crate::humanize::humanize_bytes;
use crate::limits::{RESPONSE_STALL, RESPONSE_TURN, UNBUDGETED_BYTES};
use crate::sync::Mutex;

pub(in crate::node) struct ResponseBudget {
    bytes: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// By their numbers, which grow with time.
    holders: BTreeMap<u64, Holder>,
    next: u64,
}

#[derive(Default)]
struct Holder {
    bytes: usize,
    /// Set for a finished response.
    sending: Option<Sending>,
}

struct Sending {
    begun: Duration,
    /// When its client last took a piece.
    read: Duration,
    /// Frees its memory.
    evict: Box<dyn FnOnce() + Send>,
}

impl Sending {
    fn is_too_slow(&self, now: Duration) -> bool {
        self.read + RESPONSE_STALL <= now || self.begun + RESPONSE_TURN <= now
    }
}

/// The share of one response, which is returned when this is dropped.
pub(in crate::node) struct Reservation {
    budget: Arc<ResponseBudget>,
    /// `None` while the response is too small to count.
    number: Option<u64>,
}

impl ResponseBudget {
    pub(in crate::node) fn new(bytes: usize) -> ResponseBudget {
        ResponseBudget { bytes, state: Mutex::default() }
    }

    /// A share of nothing so far.
    pub(in crate::node) fn reserve(self: &Arc<Self>) -> Reservation {
        Reservation { budget: self.clone(), number: None }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl Reservation {
    /// Records that the response takes `bytes` while it is read. Returns whether that is little, or
    /// more than half of the budget is left.
    pub(in crate::node) fn is_plentiful(&mut self, bytes: usize) -> bool {
        if bytes <= UNBUDGETED_BYTES && self.number.is_none() {
            return true;
        }
        let mut state = self.budget.lock();
        let number = *self.number.get_or_insert_with(|| {
            state.next += 1;
            state.next
        });
        state.holders.entry(number).or_default().bytes = bytes;
        state.holders.values().map(|holder| holder.bytes).sum::<usize>() < self.budget.bytes / 2
    }

    /// Records that the response takes `bytes` while it is read; returns whether it may take more.
    /// If not, a response that its client reads slowly or not at all is ended.
    pub(in crate::node) fn try_grow(&mut self, bytes: usize, now: Duration) -> bool {
        let is_plentiful = self.is_plentiful(bytes);
        let Some(number) = self.number.filter(|_| !is_plentiful) else { return true };
        let state = self.budget.lock();
        let holders = &state.holders;
        let is_oldest = holders.range(..number).all(|(_, older)| older.sending.is_some());
        let counted = holders.values().filter(|holder| !is_oldest || holder.sending.is_some());
        if counted.map(|holder| holder.bytes).sum::<usize>() < self.budget.bytes {
            return true;
        }
        evict_stalled(state, now);
        false
    }

    /// Takes `bytes` at once, for the response to a write, which cannot wait while it is made.
    /// Fails unless they fit beside all other responses, or there are none.
    pub(in crate::node) fn try_take(&mut self, bytes: usize, now: Duration) -> bool {
        if bytes <= UNBUDGETED_BYTES {
            return true;
        }
        let mut state = self.budget.lock();
        let taken: usize = state.holders.values().map(|holder| holder.bytes).sum();
        if taken > UNBUDGETED_BYTES && taken + bytes > self.budget.bytes {
            evict_stalled(state, now);
            return false;
        }
        state.next += 1;
        let number = *self.number.insert(state.next);
        state.holders.insert(number, Holder { bytes, sending: None });
        true
    }

    /// Records that the response is finished. `evict` must free its memory.
    pub(in crate::node) fn begin_sending(
        &self,
        now: Duration,
        evict: impl FnOnce() + Send + 'static,
    ) {
        self.change(|holder| {
            holder.sending = Some(Sending { begun: now, read: now, evict: Box::new(evict) })
        });
    }

    /// Records that the client has taken a piece, and that `bytes` of memory are left.
    pub(in crate::node) fn sent(&self, bytes: usize, now: Duration) {
        self.change(|holder| {
            holder.bytes = bytes;
            if let Some(sending) = &mut holder.sending {
                sending.read = now;
            }
        });
    }

    fn change(&self, change: impl FnOnce(&mut Holder)) {
        let Some(number) = self.number else { return };
        self.budget.lock().holders.get_mut(&number).map(change);
    }
}

/// Ends one response that its client reads too slowly, if there is one.
fn evict_stalled(mut state: MutexGuard<'_, State>, now: Duration) {
    let is_stalled = |_: &u64, holder: &mut Holder| {
        holder.bytes > UNBUDGETED_BYTES
            && holder.sending.as_ref().is_some_and(|sending| sending.is_too_slow(now))
    };
    let stalled = state.holders.extract_if(.., is_stalled).next();
    // Ending a response takes its lock, which comes earlier in the lock order.
    drop(state);
    if let Some((_, Holder { bytes, sending: Some(sending) })) = stalled {
        crate::log!(warn, bytes, "ended a response that its client reads too slowly; others wait");
        (sending.evict)();
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let holder = self.number.and_then(|number| self.budget.lock().holders.remove(&number));
        // Dropped without the lock, because it may own the response's memory.
        drop(holder);
    }
}

/// The error for a response that has waited too long.
pub(in crate::node) fn budget_exhausted() -> Error {
    let text = "etcdserver: other large responses take all memory for responses; try again, or \
                read the range in pages with a limit";
    Error::Other(Code::ResourceExhausted, text.to_owned())
}

/// The error for a response that needs more than `largest` bytes of memory.
pub(in crate::node) fn too_large(largest: usize) -> Error {
    let text = format!(
        "etcdserver: the response needs more than {} of memory; read the range in pages with a \
         limit",
        humanize_bytes(largest as u64)
    );
    Error::Other(Code::ResourceExhausted, text)
}

/// The error in place of the rest of a write's response. The client must not repeat the write.
pub(in crate::node) fn write_read_too_slowly() -> Error {
    let text = "etcdserver: the write was carried out, but its response was ended because the \
                client read it too slowly";
    Error::Other(Code::DeadlineExceeded, text.to_owned())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    const MIB: usize = 1 << 20;
    const START: Duration = Duration::ZERO;

    #[test]
    fn readers_wait_for_the_oldest_and_the_oldest_for_finished_responses() {
        let budget = Arc::new(ResponseBudget::new(10 * MIB));
        let (mut first, mut second, mut small) =
            (budget.reserve(), budget.reserve(), budget.reserve());
        assert!(first.try_grow(4 * MIB, START) && second.try_grow(4 * MIB, START));
        assert!(first.try_grow(50 * MIB, START), "one response may exceed the budget");
        assert!(!second.try_grow(4 * MIB, START));
        assert!(small.try_grow(MIB, START), "small responses never wait");
        first.begin_sending(START, || unreachable!("its client reads"));
        assert!(!second.try_grow(4 * MIB, START));
        first.sent(9 * MIB, START);
        assert!(second.try_grow(40 * MIB, START));
        drop((first, second));
        assert!(budget.lock().holders.is_empty());
    }

    #[test]
    fn a_response_without_progress_is_ended_only_if_another_one_waits() {
        let budget = Arc::new(ResponseBudget::new(10 * MIB));
        let (mut stalled, mut other) = (budget.reserve(), budget.reserve());
        let evicted = Arc::new(AtomicBool::new(false));
        let evict = evicted.clone();
        assert!(stalled.try_grow(20 * MIB, START));
        stalled.begin_sending(START, move || evict.store(true, Ordering::Relaxed));
        stalled.sent(19 * MIB, RESPONSE_STALL);
        assert!(!other.try_grow(2 * MIB, RESPONSE_STALL) && !evicted.load(Ordering::Relaxed));
        assert!(!other.try_grow(2 * MIB, RESPONSE_STALL * 2) && evicted.load(Ordering::Relaxed));
        assert!(other.try_grow(2 * MIB, RESPONSE_STALL * 2));
    }

    #[test]
    fn a_client_that_reads_steadily_but_slowly_has_a_limited_turn() {
        let budget = Arc::new(ResponseBudget::new(10 * MIB));
        let (mut slow, mut other) = (budget.reserve(), budget.reserve());
        assert!(slow.try_grow(20 * MIB, START));
        slow.begin_sending(START, || ());
        let mut seconds = (0..60).map(Duration::from_secs);
        let admitted = seconds.find(|now| {
            slow.sent(19 * MIB, *now);
            other.try_grow(2 * MIB, *now)
        });
        assert_eq!(admitted, Some(RESPONSE_TURN + Duration::from_secs(1)));
    }
}
