//! Removes compacted revisions from the backend.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use crate::backend::Backend;
use crate::error::{Error, Fatal};
use crate::humanize::humanize_bytes;
use crate::metrics::NodeMetrics;
use crate::mvcc::{CompactionStep, Store};
use crate::node::config::NodeConfig;
use crate::node::failure::storage::StorageFailurePolicy;
use crate::node::handles::Handles;
use crate::node::space::{HistoryRetention, PINNED_RETRY_DELAY};
use crate::platform::{Clock, Platform, Runtime, Worker, run_on_worker};

/// Without a fixed interval, a compaction pauses for as long as it has spent deleting, clamped
/// between `MIN_PAUSE` and `MAX_PAUSE`. Timers are too coarse for shorter pauses, and a slow fsync
/// should not also cause a long pause.
const MIN_PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_millis(250);

/// Runs the steps of a compaction on the backend's worker.
pub(in crate::node) struct Compactor {
    backend: Arc<Backend>,
    store: Arc<Store>,
    worker: Arc<dyn Worker>,
    config: Arc<NodeConfig>,
    platform: Arc<dyn Platform>,
    runtime: Runtime,
    clock: Clock,
    failure_policy: Arc<StorageFailurePolicy>,
    metrics: Arc<NodeMetrics>,
    retention: Arc<HistoryRetention>,
    /// The newest revision whose compaction was reported as finished.
    reported_revision: AtomicI64,
}

impl Compactor {
    pub(in crate::node) fn new(handles: &Handles) -> Arc<Self> {
        Arc::new(Compactor {
            backend: handles.state.backend.clone(),
            store: handles.state.store.clone(),
            worker: handles.shared.worker.clone(),
            config: handles.config.clone(),
            platform: handles.platform.clone(),
            runtime: handles.runtime,
            clock: handles.clock.clone(),
            failure_policy: handles.failure_policy.clone(),
            metrics: handles.metrics.clone(),
            retention: handles.space.defragmenter.retention.clone(),
            reported_revision: AtomicI64::new(0),
        })
    }

    /// Frees the space of compacted revisions, batch by batch.
    pub(in crate::node) async fn run(self: Arc<Self>) {
        while self.finish_compaction().await.is_ok() {
            self.store.wait_for_compaction_work().await;
        }
    }

    /// Waits until all revisions that are compacted at the time of the call are removed from this
    /// member's backend. CMP-02.
    pub(in crate::node) async fn finish_compaction(&self) -> Result<(), Error> {
        let compact_revision = self.store.compact_revision();
        if !self.store.is_removal_pending(compact_revision) {
            return Ok(());
        }
        let started = self.clock.now();
        let mut worked = Duration::ZERO;
        while self.store.is_removal_pending(compact_revision) {
            let (step, took) = self.step().await.map_err(|fatal| {
                self.failure_policy.fail(fatal);
                Error::Stopped
            })?;
            let pause = match (step, self.config.compaction_sleep_interval) {
                (CompactionStep::Scanning, _) | (CompactionStep::Finished, None) => continue,
                (CompactionStep::Blocked, _) => PINNED_RETRY_DELAY,
                (_, Some(interval)) => interval,
                (CompactionStep::InProgress, None) => {
                    worked += took;
                    if worked < MIN_PAUSE {
                        continue;
                    }
                    std::mem::take(&mut worked).min(MAX_PAUSE)
                }
            };
            self.runtime.sleep(pause).await;
        }
        // Compaction requests with `physical` run this function concurrently with the background
        // task; only one of the callers reports completion.
        let reported = self.reported_revision.fetch_max(compact_revision, Ordering::Relaxed);
        if reported >= compact_revision {
            return Ok(());
        }
        let (size, in_use) = (self.backend.size(), self.backend.size_in_use());
        crate::log!(
            info,
            compact_revision,
            took = format!("{:?}", self.clock.since(started)),
            current_db_size_bytes = size,
            current_db_size = humanize_bytes(size),
            current_db_size_in_use_bytes = in_use,
            current_db_size_in_use = humanize_bytes(in_use),
            "finished scheduled compaction"
        );
        self.metrics.compaction_total.observe(millis(self.clock.since(started)));
        self.metrics.compaction_last.set(self.platform.unix_millis() / 1000);
        Ok(())
    }

    /// Runs one step on the worker, and measures it.
    async fn step(&self) -> Result<(CompactionStep, Duration), Fatal> {
        let (retention, meters) = (self.retention.clone(), self.metrics.clone());
        let (backend, batch) = (self.backend.clone(), self.config.compaction_batch_limit);
        let clock = self.clock.clone();
        let step = move || {
            let start = clock.now();
            let step = retention.compact_step(batch)?;
            if step != CompactionStep::Blocked {
                if backend.pending_bytes() > backend.options().pending_bytes {
                    backend.flush()?;
                }
                meters.compaction_pause.observe(millis(clock.since(start)));
            }
            Ok((step, clock.since(start)))
        };
        run_on_worker(&self.worker, step).await
    }
}

fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}
