//! Makes applied state durable, and frees the space of abandoned snapshots.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select;

use crate::backend::Backend;
use crate::metrics::NodeMetrics;
use crate::node::config::NodeConfig;
use crate::node::failure::storage::StorageFailurePolicy;
use crate::node::handles::Handles;
use crate::node::repair::RepairServer;
use crate::node::replication::snapshot_receiver::SnapshotReceiver;
use crate::platform::{Clock, Runtime, run_on_worker};
use crate::raft::{LogStore, RaftGroup, StateMachineContext};
use crate::trace::{Event, Trace};

/// How often an idle member checks for unflushed changes that do not come from an entry, such as
/// those of a compaction.
const IDLE_TICK: Duration = Duration::from_secs(1);
/// The burst size for small flushes: how many may skip the minimum spacing after an idle period.
const SMALL_FLUSH_BURST: u32 = 5;

/// Schedules the flushes of the backend.
pub(in crate::node) struct BackendFlusher {
    snapshot_receiver: Arc<SnapshotReceiver>,
    backend: Arc<Backend>,
    config: Arc<NodeConfig>,
    runtime: Runtime,
    clock: Clock,
    consensus: Arc<dyn RaftGroup>,
    log: LogStore,
    shared: Arc<StateMachineContext>,
    failure_policy: Arc<StorageFailurePolicy>,
    repair_server: Arc<RepairServer>,
    trace: Trace,
    metrics: Arc<NodeMetrics>,
}

impl BackendFlusher {
    pub(in crate::node) fn new(
        handles: &Handles,
        snapshot_receiver: &Arc<SnapshotReceiver>,
    ) -> Arc<Self> {
        Arc::new(BackendFlusher {
            snapshot_receiver: snapshot_receiver.clone(),
            backend: handles.state.backend.clone(),
            config: handles.config.clone(),
            runtime: handles.runtime,
            clock: handles.clock.clone(),
            consensus: handles.consensus.clone(),
            log: handles.log.clone(),
            shared: handles.shared.clone(),
            failure_policy: handles.failure_policy.clone(),
            repair_server: handles.repair_server.clone(),
            trace: handles.trace.clone(),
            metrics: handles.metrics.clone(),
        })
    }

    /// Flushes applied state to the backend periodically. Responses do not wait for this, because
    /// the WAL already makes writes durable.
    pub(in crate::node) async fn run(self: Arc<Self>) {
        let mut logged_bytes = 0;
        let mut spaced_until = Duration::ZERO;
        loop {
            self.snapshot_receiver.discard_abandoned_snapshot();
            self.repair_server.discard_abandoned();
            let next = self.shared.applied.get() + 1;
            if self.backend.pending_bytes() == 0 {
                // Wait for an entry, so that an idle member does not wake up at every flush
                // interval.
                let applied = Box::pin(self.shared.applied.wait(next));
                select(applied, self.runtime.sleep(IDLE_TICK)).await;
                continue;
            }
            let interval = self.config.backend_batch_interval;
            _ = self.runtime.timeout(interval, self.backend.wait_until_flush_due()).await;
            if self.postpones_flush(&mut spaced_until) {
                // Persists the commit index, so that after a crash these entries replay without a
                // leader.
                self.log.write_committed();
                continue;
            }
            let applied = self.shared.applied.get();
            let (backend, meters) = (self.backend.clone(), self.metrics.clone());
            let clock = self.clock.clone();
            let flush = move || {
                let start = clock.now();
                let flushed = backend.flush();
                meters.backend_commit.observe_duration(clock.since(start));
                flushed
            };
            if let Err(fatal) = run_on_worker(&self.shared.worker, flush).await {
                self.failure_policy.fail(fatal);
                return;
            }
            self.trace.emit(|| Event::StateFlushed { applied });
            self.consensus.snapshot_if_log_grew(&mut logged_bytes).await;
        }
    }

    /// Rate-limits small flushes: returns true if the next flush would be small and the burst is
    /// used up. `spaced_until` is when the earlier small flushes would have ended, had each kept
    /// the minimum spacing.
    fn postpones_flush(&self, spaced_until: &mut Duration) -> bool {
        let spacing = self.config.small_flush_interval;
        if spacing.is_zero() || !self.backend.can_postpone_flush() {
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
