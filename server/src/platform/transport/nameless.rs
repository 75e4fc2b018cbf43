//! Limits the connections to the peer URLs that are not known to come from a member.
//!
//! When all places are taken, the oldest connection is closed. If new ones had to wait instead,
//! idle connections would keep the members from reaching each other.

use std::collections::VecDeque;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use coracle_core::sync::Mutex;
use tokio::sync::SemaphorePermit;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::system::descriptors::NAMELESS;

/// How long a new connection waits for a free place. So each connection has at least this time,
/// multiplied by the number of places, to identify itself.
const PATIENCE: Duration = Duration::from_millis(5);

/// For each connection with a place, oldest first: the token that closes it.
static HOLDERS: Mutex<VecDeque<Arc<CancellationToken>>> = Mutex::new(VecDeque::new());

/// The place of one connection, which is free again when this is dropped.
pub(super) struct Place {
    /// Cancelled when the connection must be closed; never after the place was dropped.
    pub(super) evicted: Arc<CancellationToken>,
    _permit: SemaphorePermit<'static>,
}

impl Place {
    /// Takes a free place, or that of the oldest connection.
    pub(super) async fn take() -> Place {
        loop {
            if let Ok(Ok(_permit)) = timeout(PATIENCE, NAMELESS.acquire()).await {
                let evicted = Arc::new(CancellationToken::new());
                holders().push_back(evicted.clone());
                return Place { evicted, _permit };
            }
            if let Some(oldest) = holders().front() {
                oldest.cancel();
            }
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        holders().retain(|holder| !Arc::ptr_eq(holder, &self.evicted));
    }
}

fn holders() -> MutexGuard<'static, VecDeque<Arc<CancellationToken>>> {
    HOLDERS.lock()
}
