//! Makes applied state durable, and frees the space of abandoned snapshots.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select;

use crate::node::Node;
use crate::platform::on_worker;
use crate::trace::Event;

/// How often an idle member looks for changes that no entry brings, such as those of a compaction.
const IDLE_TICK: Duration = Duration::from_secs(1);
/// How many small flushes may follow each other without their spacing, after a time without any.
const SMALL_FLUSH_BURST: u32 = 5;

impl Node {
    /// Makes applied state durable in the backend regularly. Replies do not wait for this; they
    /// rest on the WAL.
    pub(super) async fn flush_backend(self: &Arc<Self>) {
        let mut logged_bytes = 0;
        let mut spaced_until = Duration::ZERO;
        loop {
            self.discard_abandoned_snapshot();
            self.source.discard_abandoned();
            let next = self.shared.applied.get() + 1;
            if self.state.backend.pending_bytes() == 0 {
                // An idle member does not wake up for every interval.
                let applied = Box::pin(self.shared.applied.wait(next));
                select(applied, self.runtime.sleep(IDLE_TICK)).await;
                continue;
            }
            self.runtime.sleep(self.config.backend_batch_interval).await;
            if self.postpones_flush(&mut spaced_until) {
                // After a kill, the member can then apply these entries again without a leader.
                self.log.write_committed();
                continue;
            }
            let applied = self.shared.applied.get();
            let (backend, meters) = (self.state.backend.clone(), self.meters.clone());
            let clock = self.clock.clone();
            let flush = move || {
                let start = clock.now();
                let flushed = backend.flush();
                meters.backend_commit.took(clock.since(start));
                flushed
            };
            if let Err(fatal) = on_worker(&self.shared.worker, flush).await {
                self.fail(fatal);
                return;
            }
            self.trace.emit(|| Event::StateFlushed { applied });
            self.consensus.snapshot_if_log_grew(&mut logged_bytes).await;
        }
    }

    /// Whether the next flush would be a small one, and too many of those have preceded it.
    /// `spaced_until` is the time at which these would have ended, had each kept its spacing.
    fn postpones_flush(&self, spaced_until: &mut Duration) -> bool {
        let spacing = self.config.small_flush_spacing;
        if spacing.is_zero() || !self.state.backend.can_postpone_flush() {
            return false;
        }
        let now = self.clock.now();
        let is_early = *spaced_until > now + spacing * SMALL_FLUSH_BURST;
        if !is_early {
            *spaced_until = now.max(*spaced_until) + spacing;
        }
        is_early
    }
}
