//! Shrinks caches periodically, to return memory to the operating system after a load spike.

use std::sync::Weak;
use std::time::Duration;

use coracle_core::node::Node;

/// The interval between cache shrinks. The Raft log cache keeps an applied entry for one to two
/// intervals.
const SHRINK_INTERVAL: Duration = Duration::from_secs(2);
/// The eviction period of the read cache, in multiples of `SHRINK_INTERVAL`. Revisions that were
/// not read during a period are evicted.
const READ_CACHE_INTERVALS: usize = 15;

/// Shrinks the caches of `member` periodically, until `member` is dropped.
pub(crate) async fn release_caches(member: Weak<Node>) {
    let mut applied = 0;
    for count in (1..=READ_CACHE_INTERVALS).cycle() {
        tokio::time::sleep(SHRINK_INTERVAL).await;
        let Some(member) = member.upgrade() else { return };
        member.evict_log_entries(applied);
        applied = member.progress().applied;
        if count == READ_CACHE_INTERVALS {
            member.evict_unread().await;
        }
    }
}
