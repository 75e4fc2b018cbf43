//! What a leader knows about its contact with the other members.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Shared by the leader's task, which judges, and the networks, which record.
#[derive(Default)]
pub struct Followers {
    contacts: Mutex<BTreeMap<u64, Contact>>,
    /// For how many milliseconds a majority's answers were overdue at the last heartbeat.
    pub(super) quorum_silence: AtomicU64,
    /// Whether the followers are asked to check that they can call the leader.
    pub(super) call_back: AtomicBool,
    /// The last term in which this member resigned; 0 if it never did.
    resigned: AtomicU64,
}

/// The contact with one member. Times are by the host's clock.
#[derive(Clone, Copy)]
pub(super) struct Contact {
    /// When its last answer arrived.
    pub(super) heard: Duration,
    /// How long its answer to the last heartbeat took.
    pub(super) round_trip: Duration,
    /// Whether it has reported that its own requests do not reach the leader.
    pub(super) cannot_call: bool,
    /// The index of the snapshot that it is receiving, or after which it still catches up.
    pub(super) snapshot: Option<u64>,
}

impl Contact {
    /// A member that has not answered yet. Its first answer needs a connection and a sync, so it is
    /// due after an election timeout.
    pub(super) fn new(now: Duration, election_timeout: Duration) -> Contact {
        Contact { heard: now, round_trip: election_timeout, cannot_call: false, snapshot: None }
    }

    /// For how long its next answer is overdue. A heartbeat is sent when the previous one is
    /// answered, so answers are a round trip apart.
    pub(super) fn silence(&self, now: Duration) -> Duration {
        now.saturating_sub(self.heard + self.round_trip)
    }
}

impl Followers {
    pub(super) fn contacts(&self) -> MutexGuard<'_, BTreeMap<u64, Contact>> {
        self.contacts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn resign(&self, term: u64) {
        self.resigned.store(term, Ordering::Release);
    }

    /// Whether this member has given up its leadership of `term`.
    pub(super) fn has_resigned(&self, term: u64) -> bool {
        term != 0 && self.resigned.load(Ordering::Acquire) == term
    }
}
