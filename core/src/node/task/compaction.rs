//! Removes compacted revisions from the backend.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use crate::backend::Backend;
use crate::error::{Error, Fatal};
use crate::humanize::humanize_bytes;
use crate::meters::Meters;
use crate::mvcc::{CompactionStep, Store};
use crate::node::config::NodeConfig;
use crate::node::failure::storage::Healing;
use crate::node::handles::Handles;
use crate::node::space::{HELD_PAUSE, Retention};
use crate::platform::{Clock, Platform, Runtime, Worker, on_worker};

/// Without a fixed interval, a compaction pauses for as long as it has spent deleting, within these
/// limits. Timers are too coarse for shorter pauses, and a slow sync should not count twice.
const SHORTEST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(250);

/// Runs the steps of a compaction on the backend's worker.
pub(in crate::node) struct Compactor {
    backend: Arc<Backend>,
    store: Arc<Store>,
    worker: Arc<dyn Worker>,
    config: Arc<NodeConfig>,
    platform: Arc<dyn Platform>,
    runtime: Runtime,
    clock: Clock,
    healing: Arc<Healing>,
    meters: Arc<Meters>,
    retention: Arc<Retention>,
    /// The newest revision whose compaction was reported as finished.
    reported: AtomicI64,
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
            healing: handles.healing.clone(),
            meters: handles.meters.clone(),
            retention: handles.space.defragmenter.retention.clone(),
            reported: AtomicI64::new(0),
        })
    }

    /// Frees the space of compacted revisions, batch by batch.
    pub(in crate::node) async fn run(self: Arc<Self>) {
        while self.finish_compaction().await.is_ok() {
            self.store.compaction_due().await;
        }
    }

    /// Waits until this member's backend holds nothing that is compacted at this moment. CMP-02.
    pub(in crate::node) async fn finish_compaction(&self) -> Result<(), Error> {
        let compact_revision = self.store.compact_revision();
        if !self.store.is_removing(compact_revision) {
            return Ok(());
        }
        let begun = self.clock.now();
        let mut worked = Duration::ZERO;
        while self.store.is_removing(compact_revision) {
            let (step, took) = self.step().await.map_err(|fatal| {
                self.healing.fail(fatal);
                Error::Stopped
            })?;
            let pause = match (step, self.config.compaction_sleep_interval) {
                (CompactionStep::Scanning, _) | (CompactionStep::Finished, None) => continue,
                (CompactionStep::Held, _) => HELD_PAUSE,
                (_, Some(interval)) => interval,
                (CompactionStep::Continues, None) => {
                    worked += took;
                    if worked < SHORTEST_PAUSE {
                        continue;
                    }
                    std::mem::take(&mut worked).min(LONGEST_PAUSE)
                }
            };
            self.runtime.sleep(pause).await;
        }
        // Requests with `physical` wait here too, beside the task that does the work; only one of
        // them reports.
        let reported = self.reported.fetch_max(compact_revision, Ordering::Relaxed);
        if reported >= compact_revision {
            return Ok(());
        }
        let (size, in_use) = (self.backend.size(), self.backend.size_in_use());
        crate::log!(
            info,
            compact_revision,
            took = format!("{:?}", self.clock.since(begun)),
            current_db_size_bytes = size,
            current_db_size = humanize_bytes(size),
            current_db_size_in_use_bytes = in_use,
            current_db_size_in_use = humanize_bytes(in_use),
            "finished scheduled compaction"
        );
        self.meters.compaction_total.observe(millis(self.clock.since(begun)));
        self.meters.compaction_last.set(self.platform.unix_millis() / 1000);
        Ok(())
    }

    /// Runs one step on the worker, and measures it.
    async fn step(&self) -> Result<(CompactionStep, Duration), Fatal> {
        let (retention, meters) = (self.retention.clone(), self.meters.clone());
        let (backend, batch) = (self.backend.clone(), self.config.compaction_batch_limit);
        let clock = self.clock.clone();
        let step = move || {
            let start = clock.now();
            let step = retention.compact_step(batch)?;
            if step != CompactionStep::Held {
                if backend.pending_bytes() > backend.options().pending_bytes {
                    backend.flush()?;
                }
                meters.compaction_pause.observe(millis(clock.since(start)));
            }
            Ok((step, clock.since(start)))
        };
        on_worker(&self.worker, step).await
    }
}

fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}
