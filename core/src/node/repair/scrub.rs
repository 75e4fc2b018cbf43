//! Reads all files regularly, so that damage is found while the other members still have the data.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::backend::Backend;
use crate::error::Fatal;
use crate::humanize::humanize_bytes;
use crate::journal::{self, Action};
use crate::limits::SCRUB_RATE;
use crate::node::config::NodeConfig;
use crate::node::failure::storage::Healing;
use crate::platform::Runtime;
use crate::platform::{Worker, on_worker};
use crate::raft::LogStore;
use crate::trace::{Event, Note};

/// Checks some bytes, and returns their number; 0 at the end.
type Step = Box<dyn FnMut() -> Result<usize, Fatal> + Send>;

pub(in crate::node) struct Scrubber {
    pub healing: Arc<Healing>,
    pub backend: Arc<Backend>,
    pub log: LogStore,
    pub worker: Arc<dyn Worker>,
    pub config: Arc<NodeConfig>,
    pub runtime: Runtime,
}

impl Scrubber {
    pub(in crate::node) async fn run(&self) {
        let platform = &*self.healing.platform;
        let interval = self.config.scrub_interval;
        if interval.is_zero() {
            return;
        }
        // The start has just read everything. Members that started together scrub at other times.
        let mut pause = interval / 2_000 * (1_000 + (platform.random() % 1_000) as u32);
        loop {
            self.runtime.sleep(pause).await;
            while self.healing.is_repairing() {
                self.runtime.sleep(self.config.heartbeat_interval).await;
            }
            let begun = self.healing.clock.now();
            pause = match self.scrub().await {
                Ok(bytes) => {
                    let text = format!(
                        "read {} of its files and found no corruption",
                        humanize_bytes(bytes)
                    );
                    journal::record(platform, Action::Scrub, text);
                    platform.trace().emit(|| Event::Note(Note::Scrubbed));
                    interval.saturating_sub(self.healing.clock.since(begun))
                }
                Err(fatal) => {
                    self.healing.report(fatal);
                    // The remaining files are checked after the repair.
                    interval.min(self.config.election_timeout * 60)
                }
            };
        }
    }

    /// Returns the number of bytes. Values come last, because their repair checks all of them.
    async fn scrub(&self) -> Result<u64, Fatal> {
        let (segments, mut at) = (self.log.segments(), (0, 0));
        let (listed, disk) = (segments.clone(), self.healing.platform.disk());
        let measure = move || listed.check_listed(&*disk).and_then(|()| listed.size());
        let (_, log_bytes) = on_worker(&self.worker, measure).await?;
        self.log.renew_end_file();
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
            from = checked.next;
            checked.cause.map_or(Ok(checked.checked_bytes), Err)
        };
        Ok(log + pages + self.scrub_in_steps(self.backend.size(), Box::new(values)).await?)
    }

    /// Ends after `most` bytes, because clients may write faster than this reads.
    async fn scrub_in_steps(&self, most: u64, mut step: Step) -> Result<u64, Fatal> {
        let mut total = 0;
        while total <= most {
            let bytes;
            (bytes, step) = on_worker(&self.worker, move || Ok((step()? as u64, step))).await?;
            if bytes == 0 {
                break;
            }
            total += bytes;
            self.runtime.sleep(Duration::from_micros(bytes * 1_000_000 / SCRUB_RATE)).await;
        }
        Ok(total)
    }
}
