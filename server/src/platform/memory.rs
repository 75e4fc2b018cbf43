//! Shrinks caches periodically, so that a member keeps little more in memory than it is using.

use std::sync::Weak;
use std::time::{Duration, Instant};

use coracle_core::node::Node;

use crate::system::allocator;

/// An applied entry and its revision stay in memory for one to two of these intervals.
const SHRINK_INTERVAL: Duration = Duration::from_millis(200);
/// The interval while no entries are applied.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// Revisions that were not read for this long are evicted from the read cache.
const READ_CACHE_PERIOD: Duration = Duration::from_secs(30);

/// Shrinks the caches of `member` periodically, until `member` is dropped.
pub(crate) async fn release_caches(member: Weak<Node>) {
    let (mut applied, mut revision) = (0, 0);
    let (mut interval, mut period_began) = (IDLE_INTERVAL, Instant::now());
    loop {
        tokio::time::sleep(interval).await;
        let Some(member) = member.upgrade() else { return };
        member.evict_log_entries(applied);
        member.evict_written_revisions(revision);
        let progress = member.progress();
        let entries = progress.applied.saturating_sub(applied);
        allocator::report_applied(entries);
        interval = if entries == 0 { IDLE_INTERVAL } else { SHRINK_INTERVAL };
        (applied, revision) = (progress.applied, progress.revision);
        if period_began.elapsed() >= READ_CACHE_PERIOD {
            period_began = Instant::now();
            member.evict_unread().await;
        }
    }
}
