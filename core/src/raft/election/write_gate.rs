//! Keeps new entries out of the log while the leadership is transferred.

use std::sync::atomic::{AtomicUsize, Ordering};

/// Proposals come from many threads, so this has no lock.
#[derive(Default)]
pub(in crate::raft) struct WriteGate {
    pauses: AtomicUsize,
    /// The proposals that have passed the gate, and are not in openraft's queue yet.
    entering: AtomicUsize,
}

/// Counts until it is dropped.
pub(in crate::raft) struct Guard<'a>(&'a AtomicUsize);

impl<'a> Guard<'a> {
    fn new(count: &'a AtomicUsize) -> Guard<'a> {
        count.fetch_add(1, Ordering::SeqCst);
        Guard(count)
    }
}

impl Drop for Guard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl WriteGate {
    /// `None` during a pause.
    pub(in crate::raft) fn enter(&self) -> Option<Guard<'_>> {
        // Counted first, so that a pause either stops this proposal or sees it.
        let entering = Guard::new(&self.entering);
        (!self.is_paused()).then_some(entering)
    }

    pub(super) fn pause(&self) -> Guard<'_> {
        Guard::new(&self.pauses)
    }

    pub(super) fn is_paused(&self) -> bool {
        self.pauses.load(Ordering::SeqCst) > 0
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entering.load(Ordering::SeqCst) == 0
    }
}
