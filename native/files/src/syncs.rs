//! Records the most recent slow WAL fsyncs, so that a slow request can be attributed to them.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use coracle_core::sync::Mutex;

const SLOW_THRESHOLD: Duration = Duration::from_millis(5);
const MAX_RECORDED: usize = 64;

/// The start and end times of recent slow fsyncs, newest first.
#[derive(Default)]
pub struct LongSyncs(Mutex<VecDeque<(Instant, Instant)>>);

impl LongSyncs {
    pub(crate) fn record(&self, started: Instant, ended: Instant) {
        if ended - started >= SLOW_THRESHOLD {
            let mut syncs = self.0.lock();
            syncs.truncate(MAX_RECORDED - 1);
            syncs.push_front((started, ended));
        }
    }

    /// The longest time that a write started at `since` can have waited for slow fsyncs. A write
    /// waits for at most two: the one in progress, and its own.
    pub fn wait_since(&self, since: Instant) -> Duration {
        let syncs = self.0.lock();
        let mut waits: Vec<_> = syncs
            .iter()
            .map(|(started, ended)| ended.saturating_duration_since(since.max(*started)))
            .collect();
        waits.sort_unstable();
        waits.iter().rev().take(2).sum()
    }
}
