//! Keeps a member within the memory that the other stores in its isolate leave to it.
//!
//! Each member *claims* what it has, and what it may need without being able to refuse, such as the
//! memory for the end of a lease. Before each step, `js/isolate.js` tells a member its *allowance*:
//! what the claims of the other stores leave. A start, a write that adds data, and a large request
//! happen only if the member's claim stays within its allowance.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use coracle_core::error::{Code, Error};
use coracle_core::platform::step::StepRuntime;
use openraft_rt::AsyncRuntime;

/// How often a member that cannot start looks at its allowance.
const START_INTERVAL: Duration = Duration::from_millis(250);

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
}

impl Isolate {
    pub(crate) fn new() -> Isolate {
        let (awaited, keys) = Default::default();
        Isolate { allowance: AtomicUsize::new(usize::MAX), awaited, keys }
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
