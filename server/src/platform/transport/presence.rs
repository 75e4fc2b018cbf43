//! Finds out that a peer's process has ended, sooner than any timeout can.
//!
//! The system closes the connections of a process that ends, and refuses new ones. So when the last
//! connection with a peer closes, this member dials it at once. A proxy in front of the peer
//! accepts that connection and then closes it, which counts as a refusal too.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use tokio::sync::Notify;

/// Receives the ID of a member whose process has probably ended.
pub(super) type OnEnded = Arc<OnceLock<Box<dyn Fn(u64) + Send + Sync>>>;

/// Counts the connections with one peer, in both directions.
#[derive(Default)]
pub(super) struct Presence {
    open: AtomicUsize,
    closed: Notify,
}

/// A connection, which counts until this is dropped.
pub(super) struct Open(Arc<Presence>);

impl Presence {
    pub(super) fn open(self: &Arc<Self>) -> Open {
        self.open.fetch_add(1, Ordering::Relaxed);
        Open(self.clone())
    }

    pub(super) fn is_connected(&self) -> bool {
        self.open.load(Ordering::Relaxed) > 0
    }

    /// Returns once for each time that the last connection has closed.
    pub(super) async fn all_closed(&self) {
        self.closed.notified().await;
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        if self.0.open.fetch_sub(1, Ordering::Relaxed) == 1 {
            self.0.closed.notify_one();
        }
    }
}

/// Whether an error before the peer's Hello shows that nothing serves its address.
pub(super) fn is_refusal(error: &io::Error) -> bool {
    use io::ErrorKind::*;
    matches!(error.kind(), ConnectionRefused | ConnectionReset | BrokenPipe | UnexpectedEof)
}
