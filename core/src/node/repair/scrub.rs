//! The scrub: reads all files periodically, so that corruption is found while the other members
//! still have the data.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::backend::Backend;
use crate::error::Fatal;
use crate::humanize::humanize_bytes;
use crate::limits::SCRUB_RATE;
use crate::node::config::NodeConfig;
use crate::node::failure::storage::StorageFailurePolicy;
use crate::platform::Runtime;
use crate::platform::journal::{self, Action};
use crate::platform::{Worker, run_on_worker};
use crate::raft::LogStore;
use crate::trace::{Event, Note};

/// One step of a scrub: verifies some data, and returns the number of bytes read, or 0 at the end.
type ScrubStep = Box<dyn FnMut() -> Result<usize, Fatal> + Send>;

pub(in crate::node) struct Scrubber {
    pub failure_policy: Arc<StorageFailurePolicy>,
    pub backend: Arc<Backend>,
    pub log: LogStore,
    pub worker: Arc<dyn Worker>,
    pub config: Arc<NodeConfig>,
    pub runtime: Runtime,
}

impl Scrubber {
    pub(in crate::node) async fn run(&self) {
        let platform = &*self.failure_policy.platform;
        let interval = self.config.scrub_interval;
        if interval.is_zero() {
            return;
        }
        // Delay the first scrub, because startup has just read everything. Jitter keeps members
        // that started together from scrubbing at the same time.
        let mut pause = interval / 2_000 * (1_000 + (platform.random() % 1_000) as u32);
        loop {
            self.runtime.sleep(pause).await;
            while self.failure_policy.is_repairing() {
                self.runtime.sleep(self.config.heartbeat_interval).await;
            }
            let started = self.failure_policy.clock.now();
            pause = match self.scrub().await {
                Ok(bytes) => {
                    let text = format!(
                        "read {} of its files and found no corruption",
                        humanize_bytes(bytes)
                    );
                    journal::record(platform, Action::Scrub, text);
                    platform.trace().emit(|| Event::Note(Note::Scrubbed));
                    interval.saturating_sub(self.failure_policy.clock.since(started))
                }
                Err(fatal) => {
                    self.failure_policy.report(fatal);
                    // Scrub again soon, to check the remaining files after the repair.
                    interval.min(self.config.election_timeout * 60)
                }
            };
        }
    }

    /// Scrubs the WAL, the pages and the values, and returns the number of bytes read. Values come
    /// last, because their repair checks all of them.
    async fn scrub(&self) -> Result<u64, Fatal> {
        let (segments, mut at) = (self.log.segments(), (0, 0));
        let (listed, disk) = (segments.clone(), self.failure_policy.platform.disk());
        let measure = move || listed.check_files_exist(&*disk).and_then(|()| listed.size());
        let (_, log_bytes) = run_on_worker(&self.worker, measure).await?;
        self.log.end_file().rewrite();
        let log = self
            .scrub_in_steps(
                log_bytes + self.config.wal.segment_bytes,
                Box::new(move || segments.scrub(&mut at)),
            )
            .await?;

        let (backend, mut offset) = (self.backend.clone(), 0);
        let pages = move || backend.scrub_pages(offset).inspect(|bytes| offset += *bytes as u64);
        let pages = self.scrub_in_steps(u64::MAX, Box::new(pages)).await?;

        let (backend, mut from) = (self.backend.clone(), Bytes::new());
        let values = move || {
            let Some(checked) = backend.scrub_values(&from)? else { return Ok(0) };
            from = checked.next_key;
            checked.cause.map_or(Ok(checked.checked_bytes), Err)
        };
        Ok(log + pages + self.scrub_in_steps(self.backend.size(), Box::new(values)).await?)
    }

    /// Runs `step` at a limited rate. Stops after `max_bytes`, because clients may write faster
    /// than the scrub reads.
    async fn scrub_in_steps(&self, max_bytes: u64, mut step: ScrubStep) -> Result<u64, Fatal> {
        let mut total = 0;
        while total <= max_bytes {
            let bytes;
            (bytes, step) = run_on_worker(&self.worker, move || Ok((step()? as u64, step))).await?;
            if bytes == 0 {
                break;
            }
            total += bytes;
            self.runtime.sleep(Duration::from_micros(bytes * 1_000_000 / SCRUB_RATE)).await;
        }
        Ok(total)
    }
}
