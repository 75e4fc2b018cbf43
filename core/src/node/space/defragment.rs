//! Defragmentation: copies the database into a new file in steps, so that the member keeps serving.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_channel::oneshot;

use super::{HistoryRetention, PINNED_RETRY_DELAY};
use crate::backend::{Backend, BackendOptions, DefragmentError};
use crate::error::{Code, Error, Fatal};
use crate::humanize::{humanize_bytes, humanize_duration};
use crate::limits;
use crate::metrics::NodeMetrics;
use crate::mvcc::{CompactionStep, Store};
use crate::node::failure::stop::StopSignal;
use crate::node::failure::storage::StorageFailurePolicy;
use crate::platform::Runtime;
use crate::platform::{Clock, Worker, run_in_steps};

#[derive(Clone)]
pub(in crate::node) struct Defragmenter {
    pub backend: Arc<Backend>,
    pub store: Arc<Store>,
    pub worker: Arc<dyn Worker>,
    pub failure_policy: Arc<StorageFailurePolicy>,
    pub stop: Arc<StopSignal>,
    pub metrics: Arc<NodeMetrics>,
    pub clock: Clock,
    pub retention: Arc<HistoryRetention>,
    /// The number of defragmentations requested with [`PinnedHistory::Await`].
    pub requests: Arc<AtomicU64>,
    pub runtime: Runtime,
}

/// What a defragmentation does about compacted revisions that watchers are still reading.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::node) enum PinnedHistory {
    /// Wait until the revisions are removed, because an operator expects their space to be
    /// reclaimed.
    Await,
    /// Copy the revisions, because a repair or another member's defragmentation must not wait for a
    /// client.
    Copy,
}

/// Why a run of defragmentation steps on the worker has stopped.
enum DefragOutcome {
    BlockedByWatchers,
    Done(Result<(), Error>),
}

impl Defragmenter {
    /// Defragments the database. `options` determine the format of the new file.
    pub(in crate::node) async fn run(
        &self,
        options: BackendOptions,
        pinned: PinnedHistory,
    ) -> Result<(), Error> {
        let Defragmenter { runtime, worker, failure_policy, metrics, clock, requests, .. } =
            self.clone();
        let request =
            requests.fetch_add((pinned == PinnedHistory::Await).into(), Ordering::Relaxed) + 1;
        let measured = self.backend.clone();
        let step = self.step(options, pinned);
        let (sender, done) = oneshot::channel();
        // A separate task completes the work even if the caller is cancelled.
        runtime.spawn(async move {
            let (start, size, in_use) = (clock.now(), measured.size(), measured.size_in_use());
            crate::log!(info, "starting defragment");
            crate::log!(
                info,
                current_db_size_bytes = size,
                current_db_size = humanize_bytes(size),
                current_db_size_in_use_bytes = in_use,
                current_db_size_in_use = humanize_bytes(in_use),
                "defragmenting"
            );
            let done = loop {
                metrics.defrag_inflight.add(1);
                let outcome = run_in_steps(&worker, step.clone()).await;
                metrics.defrag_inflight.subtract(1);
                match outcome {
                    Ok(DefragOutcome::Done(done)) => break done,
                    Err(fatal) => break Err(failure_policy.report(fatal)),
                    Ok(DefragOutcome::BlockedByWatchers) => runtime.sleep(PINNED_RETRY_DELAY).await,
                }
                // Abandon a cancelled request once a newer one exists, so that a client's retries
                // after timeouts do not pile up.
                if sender.is_canceled() && requests.load(Ordering::Relaxed) != request {
                    return;
                }
            };
            let took = clock.since(start);
            metrics.backend_defrag.observe_duration(took);
            if done.is_ok() {
                let (size_now, in_use_now) = (measured.size(), measured.size_in_use());
                crate::log!(
                    info,
                    current_db_size_bytes_diff = size_now as i64 - size as i64,
                    current_db_size_bytes = size_now,
                    current_db_size = humanize_bytes(size_now),
                    current_db_size_in_use_bytes_diff = in_use_now as i64 - in_use as i64,
                    current_db_size_in_use_bytes = in_use_now,
                    current_db_size_in_use = humanize_bytes(in_use_now),
                    took = humanize_duration(took),
                    "finished defragmenting directory"
                );
                crate::log!(info, "finished defragment");
            }
            // The caller may have been cancelled.
            let _ = sender.send(done);
        });
        done.await.unwrap_or(Err(Error::Stopped))
    }

    /// The job that the worker repeats until it returns `Some`.
    fn step(
        &self,
        options: BackendOptions,
        pinned: PinnedHistory,
    ) -> impl Fn() -> Result<Option<DefragOutcome>, Fatal> + Clone + use<> {
        let Defragmenter { backend, store, stop, retention, .. } = self.clone();
        let compact_revision = store.compact_revision();
        move || -> Result<Option<DefragOutcome>, Fatal> {
            // The next startup removes the unfinished copy.
            if stop.reason().is_some() {
                return Ok(Some(DefragOutcome::Done(Err(Error::Stopped))));
            }
            // Compacted revisions are removed first, so that they take no space in the copy.
            if store.is_removal_pending(compact_revision) {
                match (retention.compact_step(limits::COMPACTION_BATCH)?, pinned) {
                    (CompactionStep::Blocked, PinnedHistory::Await) => {
                        return Ok(Some(DefragOutcome::BlockedByWatchers));
                    }
                    (CompactionStep::Blocked, PinnedHistory::Copy) => {}
                    _ => return Ok(None),
                }
            }
            match backend.defragment_step_with(options) {
                Ok(continues) => Ok((!continues).then_some(DefragOutcome::Done(Ok(())))),
                Err(DefragmentError::Fatal(fatal)) => Err(fatal),
                Err(error) => {
                    crate::log!(warn, %error, "failed to defragment");
                    Ok(Some(DefragOutcome::Done(Err(Error::Other(
                        Code::Unknown,
                        error.to_string(),
                    )))))
                }
            }
        }
    }
}
