//! Estimates the share of the database taken up by old revisions, for advice about the quota.

use std::time::Instant;

use coracle_core::auth::Caller;
use coracle_core::node::Node;
use tokio::sync::Mutex;

use super::keys::{MIN_SCAN_INTERVAL, SCAN_INTERVAL_FACTOR};

/// Caches the last estimate, because computing one scans all keys.
#[derive(Default)]
pub(super) struct HistoryShare(Mutex<Option<Estimate>>);

struct Estimate {
    percent: u64,
    compact_revision: i64,
    /// The database size in use when the estimate was made. Needed because a compaction keeps
    /// freeing space after it has set the compact revision.
    size_in_use: u64,
    keys: u64,
    expires_at: Instant,
}

impl HistoryShare {
    pub(super) async fn percent(&self, member: &Node) -> Option<u64> {
        let mut last = self.0.lock().await;
        let info = member.info();
        let began = Instant::now();
        let is_near = |then: u64, now: u64| then.abs_diff(now) <= then / 10;
        let is_fresh = |it: &Estimate| {
            began < it.expires_at
                && it.compact_revision == info.compact_revision
                && is_near(it.size_in_use, info.db_size_in_use)
                && is_near(it.keys, info.keys)
        };
        if !last.as_ref().is_some_and(is_fresh) {
            let usage = member.inspector().usage(&Caller::Internal, false).await.ok()?;
            let history = usage.total.bytes.saturating_sub(usage.current_bytes);
            *last = Some(Estimate {
                percent: history * 100 / usage.total.bytes.max(1),
                compact_revision: info.compact_revision,
                size_in_use: info.db_size_in_use,
                keys: info.keys,
                expires_at: began + (began.elapsed() * SCAN_INTERVAL_FACTOR).max(MIN_SCAN_INTERVAL),
            });
        }
        last.as_ref().map(|estimate| estimate.percent)
    }
}
