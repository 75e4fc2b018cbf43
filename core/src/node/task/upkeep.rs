//! Makes applied state durable, and frees the space of compacted revisions and abandoned snapshots.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::select;

use crate::error::Error;
use crate::humanize::humanize_bytes;
use crate::mvcc::CompactionStep;
use crate::node::Node;
use crate::node::space::HELD_PAUSE;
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

    /// Frees the memory of the log's entries up to `index`. They can still be read from the disk.
    pub fn release_entries(&self, index: u64) {
        self.log.release_cached(index);
    }

    /// Frees the memory of the revisions that were read before the last call, but not since.
    pub async fn release_unread(&self) {
        let backend = self.state.backend.clone();
        let release = move || {
            backend.release_unread();
            Ok(())
        };
        // Fails only if the worker has ended.
        _ = on_worker(&self.shared.worker, release).await;
    }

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
