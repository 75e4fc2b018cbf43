//! Gives memory that a load has left back to the operating system.

use std::sync::Weak;
use std::time::Duration;

use coracle_core::node::Node;

/// The log's cache keeps an applied entry for one to two of these intervals.
const INTERVAL: Duration = Duration::from_secs(2);
/// After so many intervals, the revisions that no request has read meanwhile are released.
const READ_INTERVALS: usize = 15;

/// Shrinks the caches of `member` regularly, until it is dropped.
pub(crate) async fn release_caches(member: Weak<Node>) {
    let mut applied = 0;
    for count in (1..=READ_INTERVALS).cycle() {
        tokio::time::sleep(INTERVAL).await;
        let Some(member) = member.upgrade() else { return };
        member.release_entries(applied);
        applied = member.progress().applied;
        if count == READ_INTERVALS {
            member.release_unread().await;
        }
    }
}
