//! Removes compacted revisions from the backend.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::error::Error;
use crate::humanize::humanize_bytes;
use crate::mvcc::CompactionStep;
use crate::node::Node;
use crate::node::space::HELD_PAUSE;
use crate::platform::on_worker;

impl Node {
    /// Frees the space of compacted revisions, batch by batch.
    pub(super) async fn compact_physically(self: &Arc<Self>) {
        while self.finish_compaction().await.is_ok() {
            self.state.store.compaction_due().await;
        }
    }

    /// Waits until this member's backend holds nothing that is compacted at this moment. CMP-02.
    pub(in crate::node) async fn finish_compaction(&self) -> Result<(), Error> {
        let compact_revision = self.state.store.compact_revision();
        if !self.state.store.is_removing(compact_revision) {
            return Ok(());
        }
        let begun = self.clock.now();
        while self.state.store.is_removing(compact_revision) {
            let (retention, meters) =
                (self.space.defragmenter.retention.clone(), self.meters.clone());
            let (backend, batch) = (self.state.backend.clone(), self.config.compaction_batch_limit);
            let clock = self.clock.clone();
            let step = on_worker(&self.shared.worker, move || {
                let start = clock.now();
                let step = retention.compact_step(batch)?;
                if step == CompactionStep::Held {
                    return Ok(step);
                }
                if backend.pending_bytes() > backend.options().pending_bytes {
                    backend.flush()?;
                }
                meters.compaction_pause.observe(millis(clock.since(start)));
                Ok(step)
            });
            let pause = match step.await {
                Ok(CompactionStep::Held) => HELD_PAUSE,
                Ok(_) => self.config.compaction_sleep_interval,
                Err(fatal) => {
                    self.fail(fatal);
                    return Err(Error::Stopped);
                }
            };
            self.runtime.sleep(pause).await;
        }
        // Requests with `physical` wait here too, beside the task that does the work; only one of
        // them reports.
        let reported =
            self.counters.finished_compaction.fetch_max(compact_revision, Ordering::Relaxed);
        if reported >= compact_revision {
            return Ok(());
        }
        let (size, in_use) = (self.state.backend.size(), self.state.backend.size_in_use());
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
}

fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}
