//! Limits a member's memory to what the other stores in its V8 isolate do not claim.
//!
//! Each member *claims* the memory that it uses, plus what it may need for work that it cannot
//! reject, such as a lease expiry. Before each step, `js/isolate.js` tells a member its
//! *allowance*: the memory left after the other stores' claims. A start, a write that adds data, or
//! a large request proceeds only if the member's claim stays within its allowance.
//!
//! A member cannot reject entries that its store has accepted. So a member that reaches its
//! allowance notifies the other members, which may be in other isolates, and they too reject writes
//! that add data.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use coracle_core::error::{Code, Error};
use coracle_core::platform::step::StepRuntime;
use coracle_core::sync::Mutex;
use openraft_rt::AsyncRuntime;

/// How often a member that is waiting for memory to start rechecks its allowance.
const START_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How often a member notifies its peers that it has reached its allowance, and how long a notice
/// stays valid.
const NOTICE_INTERVAL: Duration = Duration::from_millis(500);
pub(crate) const NOTICE_TTL: Duration = Duration::from_secs(2);

/// The error for a request rejected because the isolate lacks memory. Its code tells clients that a
/// retry may succeed.
pub(crate) fn isolate_full_error() -> Error {
    let text = "other stores take the memory of this store's isolate, so nothing was done: \
                try again later";
    Error::Other(Code::Unavailable, text.to_owned())
}

/// This member's view of the memory in its isolate. All sizes are in bytes.
pub(crate) struct IsolateMemory {
    allowance: AtomicUsize,
    /// The claim that the member is waiting for before it can start; otherwise 0.
    awaited_claim: AtomicUsize,
    /// The member's key count after its last step.
    key_count: AtomicUsize,
    notices: Mutex<PressureNotices>,
}

/// The state of memory pressure notices. Times are relative to the member's start.
#[derive(Default)]
struct PressureNotices {
    next_at: Duration,
    /// When the newest notice from another member expires.
    pressure_until: Duration,
}

impl IsolateMemory {
    pub(crate) fn new() -> IsolateMemory {
        let (awaited_claim, key_count, notices) = Default::default();
        IsolateMemory { allowance: AtomicUsize::new(usize::MAX), awaited_claim, key_count, notices }
    }

    /// Sets the member's allowance; `None` if no other store is in the isolate.
    pub(crate) fn set_allowance(&self, bytes: Option<usize>) {
        self.allowance.store(bytes.unwrap_or(usize::MAX), Ordering::Relaxed);
    }

    pub(crate) fn allowance(&self) -> usize {
        self.allowance.load(Ordering::Relaxed)
    }

    pub(crate) fn set_key_count(&self, keys: usize) {
        self.key_count.store(keys, Ordering::Relaxed);
    }

    pub(crate) fn key_count(&self) -> usize {
        self.key_count.load(Ordering::Relaxed)
    }

    /// Whether it is time to send a memory pressure notice. If so, records the notice as sent.
    pub(crate) fn take_notice(&self, now: Duration) -> bool {
        let next_at = &mut self.notices.lock().next_at;
        let is_due = now >= *next_at;
        if is_due {
            *next_at = now + NOTICE_INTERVAL;
        }
        is_due
    }

    pub(crate) fn receive_notice(&self, now: Duration) {
        self.notices.lock().pressure_until = now + NOTICE_TTL;
    }

    /// Rejects writes that add data while another member of the store has reached its allowance.
    pub(crate) fn check_peers(&self, now: Duration) -> Result<(), Error> {
        if now < self.notices.lock().pressure_until { Err(isolate_full_error()) } else { Ok(()) }
    }

    pub(crate) fn awaited_claim(&self) -> usize {
        self.awaited_claim.load(Ordering::Relaxed)
    }

    pub(crate) async fn wait_for_allowance(&self, claim: usize) {
        self.awaited_claim.store(claim, Ordering::Relaxed);
        while claim > self.allowance() {
            StepRuntime::sleep(START_POLL_INTERVAL).await;
        }
        self.awaited_claim.store(0, Ordering::Relaxed);
    }
}
