//! Limits the total memory of long responses.
//!
//! The size of a response is known only after it is read, so readers reserve memory incrementally.
//! When the budget is exhausted they wait, except for the oldest reader, which could otherwise
//! deadlock with the others. The oldest waits only for finished responses, which free their memory
//! as their clients read. So memory use stays below twice the budget plus one response.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use crate::error::{Code, Error};
use crate::humanize::humanize_bytes;
use crate::limits::{RESPONSE_SEND_TIMEOUT, RESPONSE_STALL_TIMEOUT, UNBUDGETED_BYTES};
use crate::sync::Mutex;

pub(in crate::node) struct ResponseBudget {
    bytes: usize,
    state: Mutex<BudgetState>,
}

#[derive(Default)]
struct BudgetState {
    /// The reservations by ID. IDs increase over time.
    entries: BTreeMap<u64, BudgetEntry>,
    last_id: u64,
}

#[derive(Default)]
struct BudgetEntry {
    bytes: usize,
    /// Set once the response is complete and is being sent.
    sending: Option<SendProgress>,
}

struct SendProgress {
    started: Duration,
    /// When the client last read a piece of the response.
    last_read: Duration,
    /// Frees the response's memory.
    evict: Box<dyn FnOnce() + Send>,
}

impl SendProgress {
    fn is_too_slow(&self, now: Duration) -> bool {
        self.last_read + RESPONSE_STALL_TIMEOUT <= now
            || self.started + RESPONSE_SEND_TIMEOUT <= now
    }
}

/// One response's share of the budget, which is released on drop.
pub(in crate::node) struct Reservation {
    budget: Arc<ResponseBudget>,
    /// The reservation's ID; `None` while the response is too small to be counted.
    id: Option<u64>,
}

impl ResponseBudget {
    pub(in crate::node) fn new(bytes: usize) -> ResponseBudget {
        ResponseBudget { bytes, state: Mutex::default() }
    }

    /// Creates an empty reservation.
    pub(in crate::node) fn reserve(self: &Arc<Self>) -> Reservation {
        Reservation { budget: self.clone(), id: None }
    }
}

impl Reservation {
    /// Records that the response uses `bytes` while it is being built. Returns whether the response
    /// is small, or more than half of the budget is free.
    pub(in crate::node) fn has_headroom(&mut self, bytes: usize) -> bool {
        if bytes <= UNBUDGETED_BYTES && self.id.is_none() {
            return true;
        }
        let mut state = self.budget.state.lock();
        let id = *self.id.get_or_insert_with(|| {
            state.last_id += 1;
            state.last_id
        });
        state.entries.entry(id).or_default().bytes = bytes;
        state.entries.values().map(|entry| entry.bytes).sum::<usize>() < self.budget.bytes / 2
    }

    /// Records that the response uses `bytes` while it is being built, and returns whether it may
    /// grow further. If not, evicts a response whose client is slow or stalled.
    pub(in crate::node) fn try_grow(&mut self, bytes: usize, now: Duration) -> bool {
        let is_plentiful = self.has_headroom(bytes);
        let Some(id) = self.id.filter(|_| !is_plentiful) else { return true };
        let state = self.budget.state.lock();
        let entries = &state.entries;
        let is_oldest = entries.range(..id).all(|(_, older)| older.sending.is_some());
        let counted = entries.values().filter(|entry| !is_oldest || entry.sending.is_some());
        if counted.map(|entry| entry.bytes).sum::<usize>() < self.budget.bytes {
            return true;
        }
        evict_stalled(state, now);
        false
    }

    /// Reserves all `bytes` up front for the response to a write, which cannot wait while it is
    /// being built. Fails unless they fit alongside all other responses, or there are none.
    pub(in crate::node) fn try_acquire(&mut self, bytes: usize, now: Duration) -> bool {
        if bytes <= UNBUDGETED_BYTES {
            return true;
        }
        let mut state = self.budget.state.lock();
        let taken: usize = state.entries.values().map(|entry| entry.bytes).sum();
        if taken > UNBUDGETED_BYTES && taken + bytes > self.budget.bytes {
            evict_stalled(state, now);
            return false;
        }
        state.last_id += 1;
        let id = *self.id.insert(state.last_id);
        state.entries.insert(id, BudgetEntry { bytes, sending: None });
        true
    }

    /// Records that the response is finished. `evict` must free its memory.
    pub(in crate::node) fn begin_sending(
        &self,
        now: Duration,
        evict: impl FnOnce() + Send + 'static,
    ) {
        self.update_entry(|entry| {
            entry.sending =
                Some(SendProgress { started: now, last_read: now, evict: Box::new(evict) })
        });
    }

    /// Records that the client has read a piece, and that the response still holds `bytes` of
    /// memory.
    pub(in crate::node) fn record_sent(&self, bytes: usize, now: Duration) {
        self.update_entry(|entry| {
            entry.bytes = bytes;
            if let Some(sending) = &mut entry.sending {
                sending.last_read = now;
            }
        });
    }

    fn update_entry(&self, change: impl FnOnce(&mut BudgetEntry)) {
        let Some(id) = self.id else { return };
        self.budget.state.lock().entries.get_mut(&id).map(change);
    }
}

/// Evicts one response whose client reads too slowly, if there is one.
fn evict_stalled(mut state: MutexGuard<'_, BudgetState>, now: Duration) {
    let is_stalled = |_: &u64, entry: &mut BudgetEntry| {
        entry.bytes > UNBUDGETED_BYTES
            && entry.sending.as_ref().is_some_and(|sending| sending.is_too_slow(now))
    };
    let stalled = state.entries.extract_if(.., is_stalled).next();
    // Evicting a response takes the response's lock, which comes earlier in the lock order.
    drop(state);
    if let Some((_, BudgetEntry { bytes, sending: Some(sending) })) = stalled {
        crate::log!(warn, bytes, "ended a response that its client reads too slowly; others wait");
        (sending.evict)();
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let entry = self.id.and_then(|id| self.budget.state.lock().entries.remove(&id));
        // Dropped outside the lock, because the entry may own the response's memory.
        drop(entry);
    }
}

/// The error for a response that has timed out waiting for the budget.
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

/// The error sent instead of the rest of a write's response after that was evicted. The write was
/// applied, so the client must not retry it.
pub(in crate::node) fn write_response_evicted() -> Error {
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
    fn only_the_oldest_reader_may_exceed_the_budget() {
        let budget = Arc::new(ResponseBudget::new(10 * MIB));
        let (mut first, mut second, mut small) =
            (budget.reserve(), budget.reserve(), budget.reserve());
        assert!(first.try_grow(4 * MIB, START) && second.try_grow(4 * MIB, START));
        assert!(first.try_grow(50 * MIB, START), "one response may exceed the budget");
        assert!(!second.try_grow(4 * MIB, START));
        assert!(small.try_grow(MIB, START), "small responses never wait");
        first.begin_sending(START, || unreachable!("its client reads"));
        assert!(!second.try_grow(4 * MIB, START));
        first.record_sent(9 * MIB, START);
        assert!(second.try_grow(40 * MIB, START));
        drop((first, second));
        assert!(budget.state.lock().entries.is_empty());
    }

    #[test]
    fn a_stalled_response_is_evicted_only_if_another_one_waits() {
        let budget = Arc::new(ResponseBudget::new(10 * MIB));
        let (mut stalled, mut other) = (budget.reserve(), budget.reserve());
        let evicted = Arc::new(AtomicBool::new(false));
        let evict = evicted.clone();
        assert!(stalled.try_grow(20 * MIB, START));
        stalled.begin_sending(START, move || evict.store(true, Ordering::Relaxed));
        stalled.record_sent(19 * MIB, RESPONSE_STALL_TIMEOUT);
        assert!(
            !other.try_grow(2 * MIB, RESPONSE_STALL_TIMEOUT) && !evicted.load(Ordering::Relaxed)
        );
        assert!(
            !other.try_grow(2 * MIB, RESPONSE_STALL_TIMEOUT * 2) && evicted.load(Ordering::Relaxed)
        );
        assert!(other.try_grow(2 * MIB, RESPONSE_STALL_TIMEOUT * 2));
    }

    #[test]
    fn a_steady_but_slow_client_is_evicted_after_a_time_limit() {
        let budget = Arc::new(ResponseBudget::new(10 * MIB));
        let (mut slow, mut other) = (budget.reserve(), budget.reserve());
        assert!(slow.try_grow(20 * MIB, START));
        slow.begin_sending(START, || ());
        let mut seconds = (0..60).map(Duration::from_secs);
        let admitted = seconds.find(|now| {
            slow.record_sent(19 * MIB, *now);
            other.try_grow(2 * MIB, *now)
        });
        assert_eq!(admitted, Some(RESPONSE_SEND_TIMEOUT + Duration::from_secs(1)));
    }
}
