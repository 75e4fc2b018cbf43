//! Estimates which part of a store is history, for the advice about its quota.

use std::time::Instant;

use coracle_core::auth::Caller;
use coracle_core::node::Node;
use tokio::sync::Mutex;

use super::keys::{SCAN_PAUSE, SCAN_PAUSE_MIN};

/// Keeps the last estimate, because each one visits all keys.
#[derive(Default)]
pub(super) struct HistoryShare(Mutex<Option<Estimate>>);

struct Estimate {
    percent: u64,
    compact_revision: i64,
    /// A compaction goes on freeing space after it has set its revision.
    size_in_use: u64,
    keys: u64,
    expires: Instant,
}

impl HistoryShare {
    pub(super) async fn percent(&self, member: &Node) -> Option<u64> {
        let mut last = self.0.lock().await;
        let info = member.info();
        let began = Instant::now();
        let is_near = |then: u64, now: u64| then.abs_diff(now) <= then / 10;
        let holds = |it: &Estimate| {
            began < it.expires
                && it.compact_revision == info.compact_revision
                && is_near(it.size_in_use, info.db_size_in_use)
                && is_near(it.keys, info.keys)
        };
        if !last.as_ref().is_some_and(holds) {
            let usage = member.inspector().usage(&Caller::Internal, false).await.ok()?;
            let history = usage.total.bytes.saturating_sub(usage.current_bytes);
            *last = Some(Estimate {
                percent: history * 100 / usage.total.bytes.max(1),
                compact_revision: info.compact_revision,
                size_in_use: info.db_size_in_use,
                keys: info.keys,
                expires: began + (began.elapsed() * SCAN_PAUSE).max(SCAN_PAUSE_MIN),
            });
        }
        last.as_ref().map(|estimate| estimate.percent)
    }
}
