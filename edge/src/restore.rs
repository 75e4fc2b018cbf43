//! `POST /restore`: replaces the data of the store with an etcd or Coracle snapshot.
//!
//! The member writes the snapshot to a file, and converts it to a new state in files whose names
//! have a prefix ([`StagingDisk`]). If that succeeds, it marks the new state as complete and
//! restarts with it ([`crate::disk::staging`]). Until then, any failure leaves the current state
//! unchanged. A snapshot arrives in one request, or in parts ([`upload`]). A store that has data is
//! replaced only with `replace=true`.
//!
//! In a store of three members, the member that received the request sends the snapshot to the
//! other two:
//!
//! ```text
//! this member     Piece, Piece, …   Prepare                   Adopt
//! other members                     convert the snapshot      restart with the new state
//! ```
//!
//! The new state belongs to a new cluster with its own ID. `Adopt` is sent only after all members
//! have converted the snapshot. A member that misses `Adopt` can therefore restart safely with the
//! new state when it receives the first message from the new cluster ([`adopt_if_ready`]).
//!
//! The new state has a [recovery mark](coracle_core::recovery), so its first leader raises the
//! revision above that of the state that it replaces.

mod upload;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_bolt::{Database, ReadAt, ReadError};
use coracle_core::backend::Bucket;
use coracle_core::cluster::cluster_id;
use coracle_core::error::{Code, Error};
use coracle_core::mvcc::Revision;
use coracle_core::node::NodeConfig;
use coracle_core::platform::{Disk, File};
use coracle_core::recovery::{RecoveryMark, RevisionChoice};
use coracle_core::snapshot::{Import, NewCluster};
use coracle_gateway::responses::{JSON, Query, not_found, ok_response};
use futures_util::future::try_join_all;
use sha2::{Digest, Sha256};

use self::upload::{FinishOutcome, Upload};
use crate::body::Body;
use crate::context::{ActiveRestore, Context, FinalOutput};
use crate::disk::PageDisk;
use crate::disk::staging::{COMPLETE_FILE, READY_PREFIX, STAGING_PREFIX};
use crate::isolate::isolate_full_error;
use crate::memory::IndexEstimate;
use crate::outbox::Responder;
use crate::peers::{Content, Preparation, SnapshotChunk};
use crate::platform::random;
use crate::request::AdmittedRequest;
use crate::rpc::with_timeout;
use crate::settings::node_config;
use crate::{metadata, quota, usage};

/// The name of the file that holds the received snapshot.
const SNAPSHOT_FILE: &str = "snapshot";
/// A snapshot ends with the SHA-256 of its pages. The pages' total length is a multiple of the
/// sector size.
const SECTOR_BYTES: u64 = 512;
const HASH_BYTES: usize = 32;
/// The largest snapshot. Its conversion is one step, and must fit into the platform's 30 seconds of
/// CPU time for a request.
const SNAPSHOT_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// The rows that a restore writes and deletes in each member, per MiB of the snapshot.
const ROWS_PER_MIB: u64 = 768;
/// The rows that Cloudflare's Free plan lets an account write in a day.
const FREE_PLAN_DAILY_ROWS: u64 = 100_000;
/// The size of the chunks that are sent to other members.
const CHUNK_BYTES: u64 = 256 * 1024;
/// Timeouts for one chunk, and for the conversion of the snapshot. The clock is frozen during a
/// step, so the first chunk's timeout includes the time for checking the snapshot.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
const PREPARE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a client may stall within a request. It is shorter than [`ABANDON_TIMEOUT`].
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// After this time without a message, a restore counts as abandoned, and another may start.
const ABANDON_TIMEOUT: Duration = Duration::from_secs(90);
/// The key in a snapshot's `meta` bucket that holds the revision of its last compaction.
const COMPACTION_KEY: &[u8] = b"scheduledCompactRev";

/// A `Disk` view of the staged files of the new state, without the prefix in their names.
struct StagingDisk(Arc<PageDisk>);

impl StagingDisk {
    fn clear(&self) -> io::Result<()> {
        self.list()?.iter().try_for_each(|name| self.remove(name))
    }

    /// Appends a chunk to the snapshot. `offset` must be the current length.
    fn append_chunk(&self, offset: u64, data: &[u8]) -> Result<(), String> {
        let file = self.open(SNAPSHOT_FILE, true).map_err(|error| error.to_string())?;
        let length = file.len().map_err(|error| error.to_string())?;
        if length != offset {
            return Err(format!("the snapshot goes on at {offset} after {length} bytes"));
        }
        file.write_at(offset, data).map_err(|error| error.to_string())
    }

    /// The ID of the new cluster if the new state is ready.
    fn ready_cluster_id(&self) -> Option<u64> {
        let names = self.list().ok()?;
        names.iter().find_map(|name| u64::from_str_radix(name.strip_prefix(READY_PREFIX)?, 16).ok())
    }

    fn mark_complete(&self) -> io::Result<()> {
        self.open(COMPLETE_FILE, true).map(drop)
    }
}

impl Disk for StagingDisk {
    fn open(&self, name: &str, create: bool) -> io::Result<Arc<dyn File>> {
        self.0.open(&format!("{STAGING_PREFIX}{name}"), create)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let names = self.0.all_names().into_iter();
        Ok(names.filter_map(|name| Some(name.strip_prefix(STAGING_PREFIX)?.to_owned())).collect())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(&format!("{STAGING_PREFIX}{name}"))
    }
}

/// The pages of the snapshot, without the hash.
struct SnapshotPages(Arc<dyn File>);

impl ReadAt for SnapshotPages {
    fn read_exact_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(offset, buffer)
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }
}

fn restore_error(error: impl ToString) -> Error {
    Error::Other(Code::InvalidArgument, format!("nothing was restored: {}", error.to_string()))
}

/// The client's choices for a restore.
#[derive(Clone, Copy)]
struct RestoreOptions {
    /// The exact amount to add to the snapshot's revision.
    bump: Option<u64>,
    may_replace: bool,
}

impl RestoreOptions {
    fn parse(query: &Query<'_>) -> Result<RestoreOptions, Error> {
        let bump = query.all("bump-revision").next().map(|text| text.parse()).transpose();
        let replace = query.all("replace").next().map_or(Ok(false), |text| text.parse());
        Ok(RestoreOptions {
            bump: bump.map_err(|_| restore_error("bump-revision must be a number"))?,
            may_replace: replace.map_err(|_| restore_error("replace must be true or false"))?,
        })
    }

    /// Rejects a restore that would replace data unasked.
    async fn check_replacement(self, context: &Context) -> Result<(), Error> {
        if self.may_replace || !usage::has_data(&*context.node().await?).await? {
            return Ok(());
        }
        let text = "nothing was restored: this store has data; to discard it, pass --replace, or \
                    replace=true over HTTP";
        Err(Error::Other(Code::FailedPrecondition, text.to_owned()))
    }
}

/// Starts or continues the restore with the given ID. Fails if another restore is running that may
/// already be prepared on all members.
fn claim_restore(context: &Context, restore_id: u64, is_coordinator: bool) -> Result<(), String> {
    let (mut active, now) = (context.active_restore(), context.now());
    let is_another = |active: &&ActiveRestore| active.restore_id != restore_id;
    let staging = StagingDisk(context.disk.clone());
    let is_busy = active.as_ref().filter(is_another).is_some_and(|other| {
        now < other.last_step_at + ABANDON_TIMEOUT
            && (other.is_coordinator || staging.ready_cluster_id().is_some())
    });
    // A state that is marked as complete is adopted only after this step, so it also blocks a new
    // restore.
    if is_busy || staging.open(COMPLETE_FILE, false).is_ok() {
        return Err("another snapshot is being restored: try again in two minutes".to_owned());
    }
    *active = Some(ActiveRestore { restore_id, is_coordinator, last_step_at: now });
    Ok(())
}

/// A guard for the restore that this member coordinates. Dropping it ends the restore, even if the
/// client disconnects.
struct RestoreGuard<'a> {
    context: &'a Context,
    restore_id: u64,
    /// Whether the members may have staged files that they should delete if the restore ends now.
    is_preparing: bool,
}

impl Drop for RestoreGuard<'_> {
    fn drop(&mut self) {
        // A member that misses this message keeps its converted state until the next restore.
        for other in self.context.peer_numbers().filter(|_| self.is_preparing) {
            self.context.peers.notify(other, Content::Forget(self.restore_id));
        }
        let ended =
            self.context.active_restore().take_if(|active| active.restore_id == self.restore_id);
        if ended.is_some() && self.is_preparing {
            // Removing a listed file cannot fail.
            let _ = StagingDisk(self.context.disk.clone()).clear();
        }
    }
}

impl<'a> RestoreGuard<'a> {
    fn acquire(context: &'a Context, restore_id: u64) -> Result<RestoreGuard<'a>, Error> {
        claim_restore(context, restore_id, true)
            .map_err(|busy| Error::Other(Code::Unavailable, busy))?;
        Ok(RestoreGuard { context, restore_id, is_preparing: false })
    }

    /// Restores the staged snapshot in all members. This member must then be restarted.
    async fn restore(mut self, options: RestoreOptions) -> Result<(), Error> {
        let (context, number) = (self.context, self.restore_id);
        let staging = StagingDisk(context.disk.clone());
        self.is_preparing = true;
        prepare_all(context, &staging, number, options.bump).await?;
        // Check again, because the store has kept accepting writes.
        options.check_replacement(context).await?;
        // From here on the restore cannot be cancelled.
        self.is_preparing = false;
        for other in context.peer_numbers() {
            // Ignore failures: a member that misses `Adopt` switches when it first hears from the
            // new cluster.
            let _ = send_step(context, other, Content::Adopt(number), CHUNK_TIMEOUT).await;
        }
        staging.mark_complete().map_err(restore_error)
    }
}

/// Handles an authorised request to `/restore`, or to a path below it.
pub(crate) async fn serve(
    request: &AdmittedRequest<'_>,
    body: Body,
    reply: &Responder,
) -> Result<(), Error> {
    let AdmittedRequest { context, node, head, .. } = *request;
    let query = Query(&head.query);
    let mut response = ok_response(JSON, "{}");
    match head.path.as_str() {
        "/restore" => {
            let length = head.length.as_deref().and_then(|text| text.parse().ok());
            check_size_limit(length.unwrap_or(0))?;
            restore_body(context, body, RestoreOptions::parse(&query)?).await?;
            context.restart_after(FinalOutput::Response(reply.call));
        }
        "/restore/begin" => {
            let upload = upload::begin(context, &query).await?;
            let mut begun = serde_json::json!({ "upload": upload.id.to_string() });
            if let Some(warning) = free_plan_warning(context, upload.size) {
                begun["warning"] = warning.into();
            }
            response = ok_response(JSON, begun.to_string());
        }
        "/restore/part" => upload::add_part(context, &query, body).await?,
        "/restore/finish" => match upload::finish(context, node, &query).await? {
            FinishOutcome::Restored => context.restart_after(FinalOutput::Response(reply.call)),
            FinishOutcome::AlreadyRestored => {}
        },
        _ => response = not_found(),
    }
    reply.send_whole(response);
    Ok(())
}

/// A store cannot know its account's plan, so it warns instead of rejecting the snapshot.
fn free_plan_warning(context: &Context, length: u64) -> Option<String> {
    let rows = (length * ROWS_PER_MIB * u64::from(context.settings.members)) >> 20;
    (rows > FREE_PLAN_DAILY_ROWS).then(|| {
        format!(
            "this restore writes about {rows} rows, and Cloudflare's Free plan allows \
             {FREE_PLAN_DAILY_ROWS} a day; on that plan, cancel it now, or all stores fail until \
             00:00 UTC"
        )
    })
}

fn check_size_limit(length: u64) -> Result<(), Error> {
    if length <= SNAPSHOT_BYTES_MAX {
        return Ok(());
    }
    Err(restore_error(format!(
        "a snapshot may have at most {} MiB: delete keys or compact before saving it",
        SNAPSHOT_BYTES_MAX >> 20
    )))
}

/// Rejects a snapshot that cannot be restored because of its length.
fn check_length(length: u64) -> Result<(), Error> {
    check_size_limit(length)?;
    match length % SECTOR_BYTES == HASH_BYTES as u64 {
        true => Ok(()),
        false => Err(restore_error("the snapshot has no hash at its end")),
    }
}

async fn next_chunk(body: &mut Body) -> Result<Option<Bytes>, Error> {
    with_timeout(Some(STALL_TIMEOUT), async { Ok(body.next_upload().await) }).await
}

/// Restores a snapshot that is the body of one request.
async fn restore_body(
    context: &Context,
    mut body: Body,
    options: RestoreOptions,
) -> Result<(), Error> {
    options.check_replacement(context).await?;
    let (guard, staging) =
        (RestoreGuard::acquire(context, random())?, StagingDisk(context.disk.clone()));
    // Files of an upload or of an interrupted restore may be left over.
    staging.clear().map_err(restore_error)?;
    let mut length = 0;
    while let Some(data) = next_chunk(&mut body).await? {
        claim_restore(context, guard.restore_id, true).map_err(restore_error)?;
        check_size_limit(length + data.len() as u64)?;
        staging.append_chunk(length, &data).map_err(restore_error)?;
        length += data.len() as u64;
    }
    guard.restore(options).await
}

/// When the stored upload expires, in Unix milliseconds.
pub(crate) fn upload_expiry(context: &Context) -> Option<u64> {
    Upload::load(&StagingDisk(context.disk.clone())).map(|upload| upload.expires_at)
}

/// Deletes the files of an expired upload, or of a restore that has failed or was abandoned. A
/// state that is ready stays, because the other members may have adopted it.
pub(crate) fn remove_abandoned(context: &Context) {
    let (staging, now) = (StagingDisk(context.disk.clone()), context.now());
    let is_running = |active: &ActiveRestore| {
        active.is_coordinator || now < active.last_step_at + ABANDON_TIMEOUT
    };
    let is_needed = context.active_restore().as_ref().is_some_and(is_running)
        || upload_expiry(context).is_some_and(|at| context.unix_millis(now) < at)
        || staging.ready_cluster_id().is_some();
    if !is_needed {
        // Removing a listed file cannot fail.
        let _ = staging.clear();
    }
}

/// Prepares the new state in all members.
async fn prepare_all(
    context: &Context,
    staging: &StagingDisk,
    number: u64,
    bump: Option<u64>,
) -> Result<(), Error> {
    verify_hash(staging)?;
    let restored = check_memory(context, staging)?;
    send_to_peers(context, staging, number).await?;
    // Read the revision only now, because the store has kept accepting writes.
    let highest_revision = context.node().await?.progress().revision;
    if let Some(amount) = bump
        && restored.saturating_add_unsigned(amount) < highest_revision
    {
        return Err(restore_error(format!(
            "the snapshot's revision {restored} plus bump-revision={amount} is below this store's \
             revision {highest_revision}, so fencing tokens would repeat: omit bump-revision, or \
             use a new store"
        )));
    }
    let preparation = Preparation { restoration: number, bump, highest_revision };
    for other in context.peer_numbers() {
        claim_restore(context, number, true).map_err(restore_error)?;
        send_step(context, other, Content::Prepare(preparation), PREPARE_TIMEOUT).await?;
    }
    claim_restore(context, number, true).map_err(restore_error)?;
    import(context, staging, preparation)
}

/// Sends the snapshot to the other members.
async fn send_to_peers(context: &Context, staging: &StagingDisk, number: u64) -> Result<(), Error> {
    let file = staging.open(SNAPSHOT_FILE, false).map_err(restore_error)?;
    let (mut offset, length) = (0, file.len().map_err(restore_error)?);
    while offset < length && context.settings.members > 1 {
        claim_restore(context, number, true).map_err(restore_error)?;
        let mut data = vec![0; CHUNK_BYTES.min(length - offset) as usize];
        file.read_exact_at(offset, &mut data).map_err(restore_error)?;
        let chunk = SnapshotChunk { restoration: number, offset, data: data.into() };
        let send = |other| send_step(context, other, Content::Piece(chunk.clone()), CHUNK_TIMEOUT);
        try_join_all(context.peer_numbers().map(send)).await?;
        offset += chunk.data.len() as u64;
    }
    Ok(())
}

/// Sends one step of the restore to member `other`, and waits for its result.
async fn send_step(
    context: &Context,
    other: u32,
    part: Content,
    limit: Duration,
) -> Result<(), Error> {
    let response = context.peers.send(other, part, limit).await;
    let failure = match response {
        Ok(text) if text.is_empty() => return Ok(()),
        Ok(text) => String::from_utf8_lossy(&text).into_owned(),
        Err(error) => error.to_string(),
    };
    Err(restore_error(format!("member-{other}: {failure}")))
}

/// Handles one step of a restore that another member coordinates. Returns an error message if it
/// fails.
pub(crate) fn handle_step(context: &Context, message: u64, part: Content) -> Result<(), String> {
    let staging = StagingDisk(context.disk.clone());
    let failed = |error: io::Error| error.to_string();
    let to_message = |error: Error| error.message().to_owned();
    let is_active = |number| {
        context.active_restore().as_ref().is_some_and(|active| active.restore_id == number)
    };
    let replaced = || "another snapshot came between".to_owned();
    match part {
        Content::Request(_) | Content::Crowded(()) | Content::ClusterToken(()) => {}
        Content::Piece(SnapshotChunk { restoration, offset, data }) => {
            if offset > 0 && !is_active(restoration) {
                return Err(replaced());
            }
            claim_restore(context, restoration, false)?;
            if offset == 0 {
                staging.clear().map_err(failed)?;
            }
            staging.append_chunk(offset, &data)?;
        }
        Content::Prepare(preparation) => {
            // Check the restore ID, because an upload to this member may have replaced the staged
            // snapshot.
            if !is_active(preparation.restoration) {
                return Err(replaced());
            }
            claim_restore(context, preparation.restoration, false)?;
            verify_hash(&staging)
                .and_then(|()| import(context, &staging, preparation))
                .map_err(to_message)?;
        }
        Content::Adopt(number) => {
            let cluster =
                restored_cluster(&restored_node_config(context, number)).map_err(to_message)?;
            adopt_if_ready(context, message, cluster_id(cluster.members()));
        }
        Content::Forget(number) if is_active(number) => staging.clear().map_err(failed)?,
        Content::Forget(_) => {}
    }
    Ok(())
}

/// Restarts with the new state after the response to `message`, if that state is ready and belongs
/// to the cluster `id`.
pub(crate) fn adopt_if_ready(context: &Context, message: u64, id: u64) {
    // The coordinator restarts only after it has responded to its client.
    let is_coordinator =
        context.active_restore().as_ref().is_some_and(|active| active.is_coordinator);
    let staging = StagingDisk(context.disk.clone());
    // Creating an empty file in the database cannot fail.
    if !is_coordinator && staging.ready_cluster_id() == Some(id) && staging.mark_complete().is_ok()
    {
        context.restart_after(FinalOutput::PeerResponse(message));
    }
}

/// Checks the hash of the snapshot.
fn verify_hash(staging: &StagingDisk) -> Result<(), Error> {
    let file = staging.open(SNAPSHOT_FILE, true).map_err(restore_error)?;
    let length = file.len().map_err(restore_error)?;
    let pages = length.saturating_sub(HASH_BYTES as u64);
    check_length(length)?;
    let (mut hash, mut buffer, mut done) = (Sha256::new(), vec![0; 64 * 1024], 0);
    while done < pages {
        let part = buffer.len().min((pages - done) as usize);
        file.read_exact_at(done, &mut buffer[..part]).map_err(restore_error)?;
        hash.update(&buffer[..part]);
        done += part as u64;
    }
    let mut expected = [0; HASH_BYTES];
    file.read_exact_at(pages, &mut expected).map_err(restore_error)?;
    match hash.finalize()[..] == expected {
        true => Ok(()),
        false => Err(restore_error("the snapshot has another hash than the one at its end")),
    }
}

/// Rejects a snapshot with so many keys that a member could not open it. Returns its revision.
fn check_memory(context: &Context, staging: &StagingDisk) -> Result<i64, Error> {
    let file = staging.open(SNAPSHOT_FILE, false).map_err(restore_error)?;
    let database = Database::open(SnapshotPages(file)).map_err(restore_error)?;
    let mut estimate = IndexEstimate::default();
    let mut revision = 1;
    for_each_entry(&database, |bucket, key, value| {
        // A raised revision has no key record, only its compaction.
        let stored = if bucket == Bucket::Key.name() {
            Revision::from_stored_key(&key)
        } else if bucket == Bucket::Meta.name() && key == COMPACTION_KEY {
            Revision::from_stored_key(&value)
        } else {
            None
        };
        revision = revision.max(stored.map_or(0, |it| it.main));
        estimate.add(bucket, value);
        Ok(())
    })?;
    context.memory.check_snapshot(&estimate).map_err(restore_error)?;
    let claim = context.memory.claim_for(context.memory.snapshot_data_bytes(&estimate));
    if claim > context.memory.isolate.allowance() {
        return Err(isolate_full_error());
    }
    Ok(revision)
}

/// The configuration of this member in the new cluster. The token gives that cluster its own ID.
fn restored_node_config(context: &Context, number: u64) -> NodeConfig {
    let initial_cluster_token = format!("restored-{number:x}");
    NodeConfig { initial_cluster_token, ..node_config(&context.settings) }
}

/// Describes the new cluster that the restore bootstraps.
fn restored_cluster(config: &NodeConfig) -> Result<NewCluster, Error> {
    let (members, urls) = (&config.initial_cluster, &config.advertise_peer_urls);
    let token = &config.initial_cluster_token;
    NewCluster::new(members, token, &config.name, urls).map_err(restore_error)
}

/// Converts the snapshot to the new state, and marks it as ready.
fn import(context: &Context, staging: &StagingDisk, preparation: Preparation) -> Result<(), Error> {
    let Preparation { restoration, bump, highest_revision } = preparation;
    let config = &restored_node_config(context, restoration);
    let file = staging.open(SNAPSHOT_FILE, false).map_err(restore_error)?;
    let length = file.len().map_err(restore_error)?;
    let database = Database::open(SnapshotPages(file)).map_err(restore_error)?;
    let mut cluster = restored_cluster(config)?;
    let mark = RecoveryMark::restore(bump.map(RevisionChoice::BumpRevision));
    cluster.recovery = Some(RecoveryMark { highest_revision, ..mark });
    let disk = Arc::new(StagingDisk(staging.0.clone()));
    let mut import = Import::with_options(disk, config.backend_options()).map_err(restore_error)?;
    let mut estimate = IndexEstimate::default();
    for_each_entry(&database, |bucket, key, value| {
        estimate.add(bucket, value.clone());
        import.add_entry(bucket, key, value).map_err(restore_error)
    })?;
    import.finish(&cluster).map_err(restore_error)?;
    metadata::store_restored_memory(
        context.disk.rows(),
        context.memory.snapshot_data_bytes(&estimate),
    );
    quota::make_room_for_snapshot(context.disk.rows(), length);
    staging.remove(SNAPSHOT_FILE).map_err(restore_error)?;
    let ready = format!("{READY_PREFIX}{:x}", cluster_id(cluster.members()));
    staging.open(&ready, true).map_err(restore_error)?;
    Ok(())
}

/// Visits all entries of all buckets. Buckets must not share pages.
fn for_each_entry(
    database: &Database<SnapshotPages>,
    mut visit: impl FnMut(&str, Bytes, Bytes) -> Result<(), Error>,
) -> Result<(), Error> {
    let corrupt = |error: ReadError| restore_error(error);
    let mut seen = database.visited();
    for bucket in database.buckets() {
        let name = String::from_utf8_lossy(bucket.name());
        let mut entries = database.entries_unvisited(bucket, seen).map_err(corrupt)?;
        while let Some(entry) = entries.next().map_err(corrupt)? {
            visit(&name, entry.key, entry.value)?;
        }
        seen = entries.into_visited();
    }
    Ok(())
}
