//! Detects that a peer's process has exited, sooner than any timeout could.
//!
//! The kernel closes the connections of a process that exits, and refuses new ones. So when the
//! last connection with a peer closes, this member dials it immediately. A proxy in front of the
//! peer accepts that connection and then closes it, which also counts as connection refused.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use tokio::sync::Notify;

/// A callback that receives the ID of a member whose process has probably exited.
pub(super) type PeerExitCallback = Arc<OnceLock<Box<dyn Fn(u64) + Send + Sync>>>;

/// Counts the connections with one peer, in both directions.
#[derive(Default)]
pub(super) struct OpenConnections {
    count: AtomicUsize,
    closed: Notify,
}

/// A guard that counts one connection as open until it is dropped.
pub(super) struct ConnectionGuard(Arc<OpenConnections>);

impl OpenConnections {
    pub(super) fn open(self: &Arc<Self>) -> ConnectionGuard {
        self.count.fetch_add(1, Ordering::Relaxed);
        ConnectionGuard(self.clone())
    }

    pub(super) fn is_connected(&self) -> bool {
        self.count.load(Ordering::Relaxed) > 0
    }

    /// Completes once each time the last open connection closes.
    pub(super) async fn all_closed(&self) {
        self.closed.notified().await;
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        if self.0.count.fetch_sub(1, Ordering::Relaxed) == 1 {
            self.0.closed.notify_one();
        }
    }
}

/// Whether an error before the peer's Hello shows that no process is listening at its address.
pub(super) fn is_port_closed(error: &io::Error) -> bool {
    use io::ErrorKind::*;
    matches!(error.kind(), ConnectionRefused | ConnectionReset | BrokenPipe | UnexpectedEof)
}
