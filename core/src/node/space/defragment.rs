//! Copies the database into a new file, in steps between which the member goes on.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_channel::oneshot;

use super::{HELD_PAUSE, Retention};
use crate::backend::{Backend, BackendOptions, DefragmentError};
use crate::error::{Code, Error, Fatal};
use crate::humanize::{humanize_bytes, humanize_duration};
use crate::limits;
use crate::meters::Meters;
use crate::mvcc::{CompactionStep, Store};
use crate::node::failure::stop::StopSignal;
use crate::node::failure::storage::Healing;
use crate::platform::Runtime;
use crate::platform::{Clock, Worker, in_steps};

#[derive(Clone)]
pub(in crate::node) struct Defragmenter {
    pub backend: Arc<Backend>,
    pub store: Arc<Store>,
    pub worker: Arc<dyn Worker>,
    pub healing: Arc<Healing>,
    pub stop: Arc<StopSignal>,
    pub meters: Arc<Meters>,
    pub clock: Clock,
    pub retention: Arc<Retention>,
    /// Counts the runs with [`HeldHistory::Await`].
    pub requests: Arc<AtomicU64>,
    pub runtime: Runtime,
}

/// What to do about compacted revisions that watchers are still reading.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::node) enum HeldHistory {
    /// Waits for their removal, for an operator who expects their space back.
    Await,
    /// Copies them, because a repair or the other members' turns must not wait for a client.
    Copy,
}

/// Why the steps on the worker have ended.
enum Stepped {
    Held,
    Done(Result<(), Error>),
}

impl Defragmenter {
    /// `options` determine the format of the new database.
    pub(in crate::node) async fn run(
        &self,
        options: BackendOptions,
        held: HeldHistory,
    ) -> Result<(), Error> {
        let Defragmenter { runtime, worker, healing, meters, clock, requests, .. } = self.clone();
        let request =
            requests.fetch_add((held == HeldHistory::Await).into(), Ordering::Relaxed) + 1;
        let measured = self.backend.clone();
        let step = self.step(options, held);
        let (sender, done) = oneshot::channel();
        // A task of its own completes the work even if the caller stops waiting.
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
                meters.defrag_inflight.add(1);
                let stepped = in_steps(&worker, step.clone()).await;
                meters.defrag_inflight.subtract(1);
                match stepped {
                    Ok(Stepped::Done(done)) => break done,
                    Err(fatal) => break Err(healing.report(fatal)),
                    Ok(Stepped::Held) => runtime.sleep(HELD_PAUSE).await,
                }
                // The retries of a client that times out must not pile up.
                if sender.is_canceled() && requests.load(Ordering::Relaxed) != request {
                    return;
                }
            };
            let took = clock.since(start);
            meters.backend_defrag.took(took);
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
            // The caller may be gone.
            let _ = sender.send(done);
        });
        done.await.unwrap_or(Err(Error::Stopped))
    }

    /// The job that the worker repeats until it returns `Some`.
    fn step(
        &self,
        options: BackendOptions,
        held: HeldHistory,
    ) -> impl Fn() -> Result<Option<Stepped>, Fatal> + Clone + use<> {
        let Defragmenter { backend, store, stop, retention, .. } = self.clone();
        let compact_revision = store.compact_revision();
        move || -> Result<Option<Stepped>, Fatal> {
            // The next start removes an unfinished copy.
            if stop.reason().is_some() {
                return Ok(Some(Stepped::Done(Err(Error::Stopped))));
            }
            // Compacted revisions are removed first: the copy would only take their space again.
            if store.is_removing(compact_revision) {
                match (retention.compact_step(limits::COMPACTION_BATCH)?, held) {
                    (CompactionStep::Held, HeldHistory::Await) => return Ok(Some(Stepped::Held)),
                    (CompactionStep::Held, HeldHistory::Copy) => {}
                    _ => return Ok(None),
                }
            }
            match backend.defragment_step_with(options) {
                Ok(continues) => Ok((!continues).then_some(Stepped::Done(Ok(())))),
                Err(DefragmentError::Fatal(fatal)) => Err(fatal),
                Err(error) => {
                    crate::log!(warn, %error, "failed to defragment");
                    Ok(Some(Stepped::Done(Err(Error::Other(Code::Unknown, error.to_string())))))
                }
            }
        }
    }
}
