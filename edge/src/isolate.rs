//! Keeps a member within the memory that the other stores in its isolate leave to it.
//!
//! Each member *claims* what it has, and what it may need without being able to refuse, such as the
//! memory for the end of a lease. Before each step, `js/isolate.js` tells a member its *allowance*:
//! what the claims of the other stores leave. A start, a write that adds data, and a large request
//! happen only if the member's claim stays within its allowance.
//!
//! A member cannot refuse entries that its store has accepted. So one that reaches its allowance
//! tells the other members, which may be in other isolates, and they refuse to add data too.

use std::sync::MutexGuard;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use coracle_core::error::{Code, Error};
use coracle_core::platform::step::StepRuntime;
use coracle_core::sync::Mutex;
use openraft_rt::AsyncRuntime;

/// How often a member that cannot start looks at its allowance.
const START_INTERVAL: Duration = Duration::from_millis(250);
/// How often a member tells the others that it has reached its allowance, and how long that counts.
const NOTICE_INTERVAL: Duration = Duration::from_millis(500);
pub(crate) const NOTICE_TTL: Duration = Duration::from_secs(2);

/// The refusal. Its code tells clients that another attempt may succeed.
pub(crate) fn crowded() -> Error {
    let text = "other stores take the memory of this store's isolate, so nothing was done: \
                try again later";
    Error::Other(Code::Unavailable, text.to_owned())
}

/// All sizes are in bytes.
pub(crate) struct Isolate {
    allowance: AtomicUsize,
    /// What the member waits for before it starts; otherwise 0.
    awaited: AtomicUsize,
    /// The number of the member's keys after its last step.
    keys: AtomicUsize,
    notices: Mutex<Notices>,
}

/// Times since the member's start.
#[derive(Default)]
struct Notices {
    next_at: Duration,
    /// The end of the newest notice from another member.
    crowded_until: Duration,
}

impl Isolate {
    pub(crate) fn new() -> Isolate {
        let (awaited, keys, notices) = Default::default();
        Isolate { allowance: AtomicUsize::new(usize::MAX), awaited, keys, notices }
    }

    /// `None` if no other store is in the isolate.
    pub(crate) fn set_allowance(&self, bytes: Option<usize>) {
        self.allowance.store(bytes.unwrap_or(usize::MAX), Ordering::Relaxed);
    }

    pub(crate) fn allowance(&self) -> usize {
        self.allowance.load(Ordering::Relaxed)
    }

    pub(crate) fn set_keys(&self, keys: usize) {
        self.keys.store(keys, Ordering::Relaxed);
    }

    pub(crate) fn keys(&self) -> usize {
        self.keys.load(Ordering::Relaxed)
    }

    fn notices(&self) -> MutexGuard<'_, Notices> {
        self.notices.lock()
    }

    /// Whether the member may send a notice. If so, it counts as sent.
    pub(crate) fn take_notice(&self, now: Duration) -> bool {
        let next_at = &mut self.notices().next_at;
        let is_due = now >= *next_at;
        if is_due {
            *next_at = now + NOTICE_INTERVAL;
        }
        is_due
    }

    pub(crate) fn receive_notice(&self, now: Duration) {
        self.notices().crowded_until = now + NOTICE_TTL;
    }

    /// Refuses to add data while another member of the store has reached its allowance.
    pub(crate) fn check_peers(&self, now: Duration) -> Result<(), Error> {
        if now < self.notices().crowded_until { Err(crowded()) } else { Ok(()) }
    }

    pub(crate) fn awaited(&self) -> usize {
        self.awaited.load(Ordering::Relaxed)
    }

    pub(crate) async fn wait_for(&self, claim: usize) {
        self.awaited.store(claim, Ordering::Relaxed);
        while claim > self.allowance() {
            StepRuntime::sleep(START_INTERVAL).await;
        }
        self.awaited.store(0, Ordering::Relaxed);
    }
}
