//! Identifies a connection and its caller for fair queuing, and lets the limits close it.

use std::hash::{BuildHasher, Hash, RandomState};
use std::net::IpAddr;
use std::sync::LazyLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use tokio_util::sync::CancellationToken;

/// How other parts of the server act on a connection's task.
pub(crate) struct Control {
    pub(crate) id: u64,
    /// The [`caller_id`] of its latest call, and before that of its address.
    pub(crate) caller: AtomicU64,
    /// Closes the connection at once.
    pub(crate) closing: CancellationToken,
}

impl Control {
    pub(crate) fn new(address: Option<IpAddr>) -> Control {
        static CONNECTIONS: AtomicU64 = AtomicU64::new(0);
        Control {
            id: CONNECTIONS.fetch_add(1, Relaxed),
            caller: caller_id(address).into(),
            closing: CancellationToken::new(),
        }
    }
}

/// The number under which a caller with these names takes turns.
pub(crate) fn caller_id(names: impl Hash) -> u64 {
    static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    HASHER.hash_one(names)
}
