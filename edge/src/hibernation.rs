//! Decides when a single-member store hibernates, and whether its startup writes are stored.
//!
//! A hibernating member stops its timers, so that the platform can evict its object. Each start
//! elects the member, appends a no-op entry and reopens the database. Row writes are billed, so the
//! disk [defers](crate::disk::PageDisk::defer) these changes until the log grows further. If the
//! member only serves reads, the changes are lost on eviction. That amounts to a crash which no
//! client can observe: the next start reaches the same term and index, and no other member could
//! have seen the vote.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::context::Context;
use crate::metadata;
use crate::node::{EdgeNode, NODE_TAG};

/// The member stays awake for this long after a write, so that it prepares for hibernation only
/// once for a series of writes.
const AWAKE_AFTER_WRITE: Duration = Duration::from_secs(5);
/// Requests with shorter gaps than this form a burst. Hibernating can write a row for tokens and
/// one for the alarm, which costs about as much as staying awake for this long.
const BURST_GAP: Duration = Duration::from_secs(1);
/// The member stays awake for a lease that expires within this time.
const LEASE_EXPIRY_MARGIN: Duration = Duration::from_secs(10);
/// Below this database size, startup reads the whole store, which is cheaper than writing the index
/// checkpoint for a quick start.
const QUICK_START_MIN_BYTES: u64 = 1024 * 1024;

/// The index of the node's newest entry.
pub(crate) fn last_log_index(node: &EdgeNode) -> u64 {
    let progress = node.progress();
    progress.last_log_index.max(progress.applied)
}

/// The times of the first and the last request of a burst.
#[derive(Clone, Copy)]
struct Burst {
    first: Duration,
    last: Duration,
}

#[derive(Default)]
pub(crate) struct HibernationPolicy {
    burst: Option<Burst>,
    /// The last log index after the last step; `None` while the disk defers the startup writes.
    previous_log_index: Option<u64>,
    /// When the log last grew.
    written_at: Option<Duration>,
    /// The applied index for which a quick start is being prepared, and whether that is done.
    quick_start_progress: Option<(u64, Arc<AtomicBool>)>,
}

impl HibernationPolicy {
    pub(crate) fn record_request(&mut self, now: Duration) {
        let current = self.burst.filter(|burst| now < burst.last + BURST_GAP);
        self.burst = Some(Burst { first: current.map_or(now, |burst| burst.first), last: now });
    }

    /// Stops deferring disk writes if the log has grown since startup. Each step must call this
    /// before its commit, or an acknowledged write could be lost.
    pub(crate) fn record_last_log_index(&mut self, context: &Context, node: &EdgeNode) {
        let end = last_log_index(node);
        if context.log_index_at_start.get() != Some(&end) {
            context.disk.stop_deferring();
        }
        if !context.disk.is_deferring() && self.previous_log_index.replace(end) != Some(end) {
            self.written_at = Some(context.now());
        }
    }

    /// The earliest time to hibernate. After a burst, the member waits for as long as the burst
    /// lasted, up to [`BURST_GAP`]. So it hibernates right after a single read, but not during
    /// steady load.
    pub(crate) fn earliest_hibernation(&self) -> Duration {
        let after_burst =
            self.burst.map(|Burst { first, last }| last + BURST_GAP.min(last - first));
        after_burst.max(self.written_at.map(|at| at + AWAKE_AFTER_WRITE)).unwrap_or_default()
    }

    /// Whether a member without open requests should hibernate now. If it must first prepare a
    /// quick start, this starts the preparation.
    pub(crate) fn should_hibernate(&mut self, context: &Context, node: &Arc<EdgeNode>) -> bool {
        let now = context.now();
        let is_lease_near =
            node.lessor().next_expiry().is_some_and(|at| at < now + LEASE_EXPIRY_MARGIN);
        if now < self.earliest_hibernation() || is_lease_near {
            return false;
        }
        let (info, rows) = (node.info(), context.disk.rows());
        let is_small = info.db_size < QUICK_START_MIN_BYTES;
        if context.disk.is_deferring() {
            // The stored quick start is still valid if the only newer entry is this startup's
            // no-op.
            if is_small || metadata::prepared_entry(rows).is_some_and(|it| it + 1 == info.applied) {
                return true;
            }
            // Write a new quick start; otherwise every startup would be slow until the next write.
            context.disk.stop_deferring();
        }
        node.hibernation().is_settled()
            && (is_small || self.prepare_quick_start(context, node, info.applied))
    }

    /// Advances the preparation of a quick start, and returns whether it is complete.
    fn prepare_quick_start(
        &mut self,
        context: &Context,
        node: &Arc<EdgeNode>,
        applied: u64,
    ) -> bool {
        match &self.quick_start_progress {
            Some((begun, is_done)) if *begun == applied => {
                let is_done = is_done.load(Ordering::Relaxed);
                if is_done {
                    metadata::store_index(context.disk.rows(), node);
                    metadata::store_prepared_entry(context.disk.rows(), applied);
                }
                is_done
            }
            _ => {
                let (node, is_done) = (node.clone(), Arc::<AtomicBool>::default());
                self.quick_start_progress = Some((applied, is_done.clone()));
                context.executor.spawn(NODE_TAG, async move {
                    is_done.store(
                        node.hibernation().prepare_quick_start().await.is_ok(),
                        Ordering::Relaxed,
                    );
                });
                false
            }
        }
    }
}
