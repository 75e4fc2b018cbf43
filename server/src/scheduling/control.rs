//! Identifies a connection and its caller for fair queuing, and lets the rate limiter close it.

use std::hash::{BuildHasher, Hash, RandomState};
use std::net::IpAddr;
use std::sync::LazyLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use tokio_util::sync::CancellationToken;

/// A handle through which other parts of the server identify and close a connection's task.
pub(crate) struct ConnectionControl {
    pub(crate) id: u64,
    /// The [`caller_id`] of the connection's latest call, or of its address before the first call.
    pub(crate) caller: AtomicU64,
    /// Cancelling this closes the connection immediately.
    pub(crate) close_token: CancellationToken,
}

impl ConnectionControl {
    pub(crate) fn new(address: Option<IpAddr>) -> ConnectionControl {
        static NEXT_CONNECTION_ID: AtomicU64 = AtomicU64::new(0);
        ConnectionControl {
            id: NEXT_CONNECTION_ID.fetch_add(1, Relaxed),
            caller: caller_id(address).into(),
            close_token: CancellationToken::new(),
        }
    }
}

/// Hashes a caller's identity to the ID under which it is fairly queued.
pub(crate) fn caller_id(identity: impl Hash) -> u64 {
    static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    HASHER.hash_one(identity)
}
