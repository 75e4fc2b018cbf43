//! When the latest long syncs of the log ran, so that a slow request can be compared with them.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use coracle_core::sync::Mutex;

const LONG: Duration = Duration::from_millis(5);
const KEPT: usize = 64;

/// The beginning and the end of each sync, the newest first.
#[derive(Default)]
pub struct LongSyncs(Mutex<VecDeque<(Instant, Instant)>>);

impl LongSyncs {
    pub(crate) fn note(&self, began: Instant, ended: Instant) {
        if ended - began >= LONG {
            let mut syncs = self.0.lock();
            syncs.truncate(KEPT - 1);
            syncs.push_front((began, ended));
        }
    }

    /// How long a write that began at `since` can have waited. It waits for at most two syncs: the
    /// one that is running, and its own.
    pub fn wait_since(&self, since: Instant) -> Duration {
        let syncs = self.0.lock();
        let mut waits: Vec<_> = syncs
            .iter()
            .map(|(began, ended)| ended.saturating_duration_since(since.max(*began)))
            .collect();
        waits.sort_unstable();
        waits.iter().rev().take(2).sum()
    }
}
