//! Keeps new entries out of the log while the leadership is transferred.

use std::sync::atomic::{AtomicUsize, Ordering};

/// A gate that pauses proposals. It is lock-free, because proposals come from many threads.
#[derive(Default)]
pub(in crate::raft) struct WriteGate {
    pauses: AtomicUsize,
    /// The proposals that have passed the gate, and are not in openraft's queue yet.
    in_flight: AtomicUsize,
}

/// Keeps a counter incremented until it is dropped.
pub(in crate::raft) struct CounterGuard<'a>(&'a AtomicUsize);

impl<'a> CounterGuard<'a> {
    fn new(count: &'a AtomicUsize) -> CounterGuard<'a> {
        count.fetch_add(1, Ordering::SeqCst);
        CounterGuard(count)
    }
}

impl Drop for CounterGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl WriteGate {
    /// Admits a proposal; `None` while writes are paused.
    pub(in crate::raft) fn enter(&self) -> Option<CounterGuard<'_>> {
        // Increment first, so that a concurrent pause either stops this proposal or sees it.
        let in_flight = CounterGuard::new(&self.in_flight);
        (!self.is_paused()).then_some(in_flight)
    }

    pub(super) fn pause(&self) -> CounterGuard<'_> {
        CounterGuard::new(&self.pauses)
    }

    pub(super) fn is_paused(&self) -> bool {
        self.pauses.load(Ordering::SeqCst) > 0
    }

    pub(super) fn is_drained(&self) -> bool {
        self.in_flight.load(Ordering::SeqCst) == 0
    }
}
