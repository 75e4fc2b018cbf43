//! Limits the number of peer connections that have not identified themselves as a member.
//!
//! When all slots are taken, the oldest connection is evicted. If new connections had to wait
//! instead, idle ones could keep the members from reaching each other.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use coracle_core::sync::Mutex;
use tokio::sync::SemaphorePermit;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::system::descriptors::UNIDENTIFIED_PEER_SLOTS;

/// How long a new connection waits for a free slot before evicting the oldest connection. Each
/// connection thus has at least this time, multiplied by the number of slots, to identify itself.
const EVICTION_TIMEOUT: Duration = Duration::from_millis(5);

/// The eviction tokens of the connections that hold a slot, oldest first.
static EVICTION_TOKENS: Mutex<VecDeque<Arc<CancellationToken>>> = Mutex::new(VecDeque::new());

/// The slot of one unidentified connection, which is released when dropped.
pub(super) struct UnidentifiedSlot {
    /// Cancelled when the connection must be closed. Never cancelled after the slot is released.
    pub(super) eviction_token: Arc<CancellationToken>,
    _permit: SemaphorePermit<'static>,
}

impl UnidentifiedSlot {
    /// Acquires a free slot, evicting the oldest connection if there is none.
    pub(super) async fn acquire() -> UnidentifiedSlot {
        loop {
            if let Ok(Ok(_permit)) =
                timeout(EVICTION_TIMEOUT, UNIDENTIFIED_PEER_SLOTS.acquire()).await
            {
                let eviction_token = Arc::new(CancellationToken::new());
                EVICTION_TOKENS.lock().push_back(eviction_token.clone());
                return UnidentifiedSlot { eviction_token, _permit };
            }
            if let Some(oldest) = EVICTION_TOKENS.lock().front() {
                oldest.cancel();
            }
        }
    }
}

impl Drop for UnidentifiedSlot {
    fn drop(&mut self) {
        EVICTION_TOKENS.lock().retain(|holder| !Arc::ptr_eq(holder, &self.eviction_token));
    }
}
