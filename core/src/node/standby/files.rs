//! The snapshot files in a standby's data directory: downloads from the primary, and copies of
//! states that are about to be replaced.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_channel::oneshot;

use super::client::{Endpoint, path};
use super::context::{Context, Problem};
use crate::api::coraclepb::StandbyCopy;
use crate::api::etcdserverpb::{SnapshotRequest, SnapshotResponse};
use crate::checksum::Sha256;
use crate::humanize::humanize_bytes;
use crate::platform::{Disk, File, Worker, run_on_worker};
use crate::snapshot::{Export, ExportStep};
use crate::standby::seed::Seed;

/// The prefix of the files that are useless after a restart.
const PARTIAL_PREFIX: &str = "standby-partial-";
/// How many copies from before a reseed are kept: the oldest, and the newest ones.
const MAX_REPLACED_COPIES: usize = 3;
/// How long the primary may take for the next part of a snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);
const WRITE_BYTES: usize = 1 << 20;
const HASH_BYTES: usize = 32;

/// Runs a blocking `job` on the worker for files.
pub(super) async fn on_worker<T: Send + 'static>(
    context: &Context,
    job: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    let (sender, result) = oneshot::channel();
    context.file_worker.submit(Box::new(move || _ = sender.send(job())));
    result.await.map_err(|_| Problem::Restart("the member is stopping"))
}

/// A file that is being written, and is removed when this is dropped.
pub(super) struct PartialFile {
    disk: Arc<dyn Disk>,
    worker: Arc<dyn Worker>,
    name: String,
    file: Arc<dyn File>,
    length: u64,
}

impl PartialFile {
    /// Fails unless the disk has room for `bytes`, and as much again for the database.
    async fn create(context: &Context, bytes: u64) -> Result<PartialFile, Problem> {
        let (disk, worker) = (context.platform.disk(), context.file_worker.clone());
        let name = format!("{PARTIAL_PREFIX}{:016x}", context.random());
        let directory = disk.directory_of(&name);
        let create = move || {
            if disk.free_bytes(&name).is_some_and(|free| free < 2 * bytes) {
                let needed = humanize_bytes(2 * bytes);
                return Err(io::Error::other(format!("it needs {needed} of free space")));
            }
            let file = disk.open(&name, true)?;
            Ok(PartialFile { disk, worker, name, file, length: 0 })
        };
        on_worker(context, create).await?.map_err(|error| write_problem(&directory, &error))
    }

    async fn append(&mut self, context: &Context, bytes: Bytes) -> Result<(), Problem> {
        let (file, offset) = (self.file.clone(), self.length);
        self.length += bytes.len() as u64;
        let written = on_worker(context, move || file.write_at(offset, &bytes)).await?;
        written.map_err(|error| write_problem(&self.disk.directory_of(&self.name), &error))
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        let (disk, name) = (self.disk.clone(), std::mem::take(&mut self.name));
        // If this fails, the file was renamed, or the next start removes it.
        self.worker.submit(Box::new(move || _ = disk.remove(&name)));
    }
}

fn write_problem(directory: &str, error: &io::Error) -> Problem {
    Problem::Retry(format!("cannot write a snapshot to {directory}: {error}; free space there"))
}

pub(super) async fn remove_leftovers(context: &Context) {
    let disk = context.platform.disk();
    let remove = move || {
        let names = disk.list().unwrap_or_default().into_iter();
        names
            .filter(|name| name.starts_with(PARTIAL_PREFIX))
            .for_each(|name| _ = disk.remove(&name));
    };
    _ = on_worker(context, remove).await;
}

/// A snapshot of the primary, in a file that exists as long as this does.
pub(super) struct Download {
    pub seed: Seed,
    _file: PartialFile,
}

impl Download {
    pub(super) async fn open(context: &Context, file: PartialFile) -> Result<Download, Problem> {
        let content = file.file.clone();
        let seed = on_worker(context, move || Seed::open(content)).await?;
        Ok(Download { seed: seed.map_err(|error| context.seed_problem(error))?, _file: file })
    }
}

/// Saves a snapshot of the primary, and verifies its checksum.
pub(super) async fn download(
    context: &Context,
    endpoint: Endpoint<'_>,
) -> Result<PartialFile, Problem> {
    let endpoint = endpoint.with_timeout(SNAPSHOT_TIMEOUT).even_without_leader();
    let mut responses = endpoint.open::<SnapshotResponse>(path::SNAPSHOT, SnapshotRequest {});
    let first = responses.expect_next().await?;
    let length = first.remaining_bytes + first.blob.len() as u64;
    let mut file = PartialFile::create(context, length).await?;
    let (mut hash, mut buffer) = (Sha256::default(), first.blob.to_vec());
    loop {
        let next = responses.next().await?;
        buffer.extend_from_slice(next.as_ref().map_or(&[], |response| &response.blob));
        if next.is_none() || buffer.len() >= WRITE_BYTES {
            // The last bytes may be the checksum.
            let rest = buffer.split_off(buffer.len().saturating_sub(HASH_BYTES));
            let content = Bytes::from(std::mem::replace(&mut buffer, rest));
            let hashed = content.clone();
            let update = move || {
                hash.update(&hashed);
                hash
            };
            hash = on_worker(context, update).await?;
            file.append(context, content).await?;
        }
        if next.is_none() {
            break;
        }
    }
    if hash.finish() != buffer {
        let url = endpoint.url();
        return Err(Problem::Retry(format!("the snapshot from {url} fails its checksum")));
    }
    Ok(file)
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CopyKind {
    /// The primary has compacted past this state.
    Replaced,
    /// This state has writes that the primary lacks. Such a copy is never deleted.
    Diverged,
}

/// Saves the current state as a snapshot that `coracle restore` reads.
pub(super) async fn save_copy(context: &Context, kind: CopyKind) -> Result<StandbyCopy, Problem> {
    let (backend, revision) = (context.state.backend.clone(), context.revision());
    let mut file = PartialFile::create(context, backend.size_in_use()).await?;
    let begin = move || Export::new(backend.view()?);
    let mut export = context.or_stop(run_on_worker(&context.backend_worker, begin).await)?;
    loop {
        let step = move || export.step().map(|step| (export, step));
        let (rest, step) = context.or_stop(on_worker(context, step).await?)?;
        export = rest;
        match step {
            ExportStep::Measuring => {}
            ExportStep::Bytes { bytes, .. } => file.append(context, bytes).await?,
            ExportStep::Checksum(checksum) => break file.append(context, checksum).await?,
        }
    }
    let unix_millis = context.platform.unix_millis();
    let name = match kind {
        CopyKind::Replaced => format!("replaced-{revision:019}.db"),
        CopyKind::Diverged => format!("diverged-{revision:019}-{}.db", unix_millis / 1_000),
    };
    let directory = file.disk.directory_of(&name);
    let path = format!("{directory}/{name}");
    let keep = move || {
        file.file.sync()?;
        file.disk.rename(&file.name, &name)?;
        let mut replaced = file.disk.list()?;
        replaced.retain(|name| name.starts_with("replaced-") && name.ends_with(".db"));
        let excess = replaced.len().saturating_sub(MAX_REPLACED_COPIES);
        replaced.iter().skip(1).take(excess).try_for_each(|name| file.disk.remove(name))
    };
    on_worker(context, keep).await?.map_err(|error| write_problem(&directory, &error))?;
    crate::log!(warn, path, revision, "saved the state that the primary's snapshot will replace");
    let (member, has_lost_writes) = (context.config.name.clone(), kind == CopyKind::Diverged);
    Ok(StandbyCopy { member, path, revision, unix_millis, has_lost_writes })
}
