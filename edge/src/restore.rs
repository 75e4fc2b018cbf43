//! `POST /restore`: replaces the data of the store with a snapshot of an etcd or a Coracle.
//!
//! The member writes the snapshot to a file, and converts it to a new state in files whose names
//! have a prefix ([`Staging`]). If that succeeds, it marks the new state as complete and restarts
//! with it ([`surviving`]). Before the mark, any failure leaves the current state unchanged.
//! A snapshot arrives in one request, or in parts ([`upload`]).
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
//! new state when it receives the first message from the new cluster ([`follow`]).
//!
//! Clients use revisions as fencing tokens, so the new state starts above the revision of the state
//! that it replaces ([`needed_bump`]).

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
use coracle_core::snapshot::{Import, NewCluster};
use coracle_gateway::pages::{JSON, Query, content, not_found};
use futures_util::future::try_join_all;
use sha2::{Digest, Sha256};

use self::upload::{Finished, Upload};
use crate::body::Body;
use crate::disk::{FileRow, PageDisk};
use crate::http::{Request, within};
use crate::isolate::crowded;
use crate::member::{self, Context, Last};
use crate::memory::IndexEstimate;
use crate::notes;
use crate::outbox::Reply;
use crate::peers::{Bump, Content, Piece};
use crate::platform::random;

/// The prefix of the names of all files of a restoration.
const PREFIX: &str = "restored-";
/// The received snapshot.
const SNAPSHOT: &str = "snapshot";
/// The prefix of a file that marks the new state as ready. The ID of the new cluster follows.
const READY: &str = "ready-";
/// The file that makes the next start use the new state.
const COMPLETE: &str = "complete";
/// A snapshot ends with the SHA-256 of its pages. The pages are a multiple of the sector size.
const SECTOR_BYTES: u64 = 512;
const HASH_BYTES: usize = 32;
/// The largest snapshot. Its conversion is one step, and must fit into the platform's 30 seconds of
/// CPU time for a request.
const SNAPSHOT_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// The size of the pieces that are sent to other members.
const PIECE_BYTES: u64 = 256 * 1024;
/// Time limits for one piece, and for the conversion of the snapshot. The clock stands still during
/// a step, so the first piece's limit includes the time for checking the snapshot.
const PIECE_LIMIT: Duration = Duration::from_secs(30);
const PREPARE_LIMIT: Duration = Duration::from_secs(60);
/// How long a client may pause within a request. It is shorter than [`GIVEN_UP_AFTER`].
const STALL_LIMIT: Duration = Duration::from_secs(60);
/// After this time without a message, another restoration may start.
const GIVEN_UP_AFTER: Duration = Duration::from_secs(90);
/// More revisions than the old state can gain while the members receive and convert the snapshot.
const REVISION_MARGIN: i64 = 10_000_000;

/// Whether a file belongs to a restoration and not to the current state.
pub(crate) fn is_staged(name: &str) -> bool {
    name.starts_with(PREFIX)
}

/// Whether the next start replaces the state by a restored one.
pub(crate) fn is_complete(files: &[FileRow]) -> bool {
    files.iter().any(|file| file.name.strip_prefix(PREFIX) == Some(COMPLETE))
}

/// The files that a starting member keeps, with their new names. If a new state is complete, these
/// are its files. Otherwise they are the current ones, and those of an upload or of a new state
/// that is ready.
pub(crate) fn surviving(mut files: Vec<FileRow>) -> Vec<FileRow> {
    let has = |start: &str| {
        let staged = files.iter().filter_map(|file| file.name.strip_prefix(PREFIX));
        staged.into_iter().any(|name| name.starts_with(start))
    };
    if !is_complete(&files) {
        let is_needed = has(READY) || has(upload::RECORD);
        files.retain(|file| is_needed || !is_staged(&file.name));
        return files;
    }
    files.retain_mut(|file| {
        let Some(name) = file.name.strip_prefix(PREFIX) else { return false };
        file.name = name.to_owned();
        !file.name.starts_with(READY) && file.name != COMPLETE
    });
    files
}

/// The files of the new state, without the prefix in their names.
struct Staging(Arc<PageDisk>);

impl Staging {
    fn clear(&self) -> io::Result<()> {
        self.list()?.iter().try_for_each(|name| self.remove(name))
    }

    /// Appends a piece to the snapshot. `offset` must be the current length.
    fn add(&self, offset: u64, data: &[u8]) -> Result<(), String> {
        let file = self.open(SNAPSHOT, true).map_err(|error| error.to_string())?;
        let length = file.len().map_err(|error| error.to_string())?;
        if length != offset {
            return Err(format!("the snapshot goes on at {offset} after {length} bytes"));
        }
        file.write_at(offset, data).map_err(|error| error.to_string())
    }

    /// The ID of the new cluster if the new state is ready.
    fn ready(&self) -> Option<u64> {
        let names = self.list().ok()?;
        names.iter().find_map(|name| u64::from_str_radix(name.strip_prefix(READY)?, 16).ok())
    }

    fn complete(&self) -> io::Result<()> {
        self.open(COMPLETE, true).map(drop)
    }
}

impl Disk for Staging {
    fn open(&self, name: &str, create: bool) -> io::Result<Arc<dyn File>> {
        self.0.open(&format!("{PREFIX}{name}"), create)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let names = self.0.all_names().into_iter();
        Ok(names.filter_map(|name| Some(name.strip_prefix(PREFIX)?.to_owned())).collect())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(&format!("{PREFIX}{name}"))
    }
}

/// The pages of the snapshot, without the hash.
struct Pages(Arc<dyn File>);

impl ReadAt for Pages {
    fn read_exact_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(offset, buffer)
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }
}

fn refused(error: impl ToString) -> Error {
    Error::Other(Code::InvalidArgument, format!("nothing was restored: {}", error.to_string()))
}

/// The current restoration.
pub(crate) struct Present {
    number: u64,
    /// Whether this member received the request.
    leads: bool,
    /// The time of its last step.
    heard: Duration,
}

/// Starts or continues the restoration `number`. Fails if another one is running that may already
/// be ready in all members.
fn take_turn(context: &Context, number: u64, leads: bool) -> Result<(), String> {
    let (mut present, now) = (context.restoration(), context.now());
    let is_another = |present: &&Present| present.number != number;
    let staging = Staging(context.disk.clone());
    let is_busy = present.as_ref().filter(is_another).is_some_and(|other| {
        now < other.heard + GIVEN_UP_AFTER && (other.leads || staging.ready().is_some())
    });
    // A complete state is adopted only after this step.
    if is_busy || staging.open(COMPLETE, false).is_ok() {
        return Err("another snapshot is being restored: try again in two minutes".to_owned());
    }
    *present = Some(Present { number, leads, heard: now });
    Ok(())
}

/// The restoration that this member runs. It ends on drop, even if the client disconnects.
struct Lead<'a> {
    context: &'a Context,
    number: u64,
    /// Whether the other members may have files that they should delete if it ends now.
    is_preparing: bool,
}

impl Drop for Lead<'_> {
    fn drop(&mut self) {
        // A member that misses this keeps a converted state until the next restoration.
        for other in self.context.others().filter(|_| self.is_preparing) {
            self.context.peers.notify(other, Content::Forget(self.number));
        }
        self.context.restoration().take_if(|present| present.number == self.number);
    }
}

impl<'a> Lead<'a> {
    fn take(context: &'a Context, number: u64) -> Result<Lead<'a>, Error> {
        take_turn(context, number, true).map_err(|busy| Error::Other(Code::Unavailable, busy))?;
        Ok(Lead { context, number, is_preparing: false })
    }

    /// Restores the staged snapshot in all members. This member must then be restarted.
    async fn restore(mut self, least_bump: u64) -> Result<(), Error> {
        let (context, number) = (self.context, self.number);
        let staging = Staging(context.disk.clone());
        self.is_preparing = true;
        make(context, &staging, number, least_bump).await?;
        // From here on the restoration cannot be cancelled.
        self.is_preparing = false;
        for other in context.others() {
            // A member that misses this message follows the others later.
            let _ = ask(context, other, Content::Adopt(number), PIECE_LIMIT).await;
        }
        staging.complete().map_err(refused)
    }
}

/// Handles an authorised request to `/restore`, or to a path below it.
pub(crate) async fn serve(request: &Request<'_>, body: Body, reply: &Reply) -> Result<(), Error> {
    let Request { context, node, head, .. } = *request;
    let query = Query(&head.query);
    let mut response = content(JSON, "{}");
    match head.path.as_str() {
        "/restore" => {
            let length = head.length.as_deref().and_then(|text| text.parse().ok());
            check_limit(length.unwrap_or(0))?;
            restore_body(context, body, least_bump(&query)?).await?;
            context.replace_after(Last::Answer(reply.call));
        }
        "/restore/begin" => {
            let id = upload::begin(context, &query)?.to_string();
            response = content(JSON, serde_json::json!({ "upload": id }).to_string());
        }
        "/restore/part" => upload::add_part(context, &query, body).await?,
        "/restore/finish" => match upload::finish(context, node, &query).await? {
            Finished::Now => context.replace_after(Last::Answer(reply.call)),
            Finished::Earlier => {}
        },
        _ => response = not_found(),
    }
    reply.whole(response);
    Ok(())
}

fn least_bump(query: &Query<'_>) -> Result<u64, Error> {
    let invalid = |_| refused(format!("bump-revision must be a number from 0 to {}", u32::MAX));
    let asked = query.all("bump-revision").next().map(|text| text.parse::<u32>());
    Ok(asked.transpose().map_err(invalid)?.unwrap_or(0).into())
}

fn check_limit(length: u64) -> Result<(), Error> {
    if length <= SNAPSHOT_BYTES_MAX {
        return Ok(());
    }
    Err(refused(format!(
        "a snapshot may have at most {} MiB: delete keys or compact before saving it",
        SNAPSHOT_BYTES_MAX >> 20
    )))
}

/// Rejects a snapshot that cannot be restored because of its length.
fn check_length(length: u64) -> Result<(), Error> {
    check_limit(length)?;
    match length % SECTOR_BYTES == HASH_BYTES as u64 {
        true => Ok(()),
        false => Err(refused("the snapshot has no hash at its end")),
    }
}

async fn next_piece(body: &mut Body) -> Result<Option<Bytes>, Error> {
    within(Some(STALL_LIMIT), async { Ok(body.next_upload().await) }).await
}

/// Restores a snapshot that is the body of one request.
async fn restore_body(context: &Context, mut body: Body, least_bump: u64) -> Result<(), Error> {
    let (lead, staging) = (Lead::take(context, random())?, Staging(context.disk.clone()));
    // Files of an upload or of an interrupted restoration may exist.
    staging.clear().map_err(refused)?;
    let mut length = 0;
    while let Some(data) = next_piece(&mut body).await? {
        take_turn(context, lead.number, true).map_err(refused)?;
        check_limit(length + data.len() as u64)?;
        staging.add(length, &data).map_err(refused)?;
        length += data.len() as u64;
    }
    lead.restore(least_bump).await
}

/// When the stored upload expires, in Unix milliseconds.
pub(crate) fn upload_expiry(context: &Context) -> Option<u64> {
    Upload::stored(&Staging(context.disk.clone())).map(|upload| upload.expires_at)
}

/// Deletes the files of an expired upload, or of a restoration that has failed or was abandoned. A
/// state that is ready stays, because the other members may have adopted it.
pub(crate) fn remove_abandoned(context: &Context) {
    let (staging, now) = (Staging(context.disk.clone()), context.now());
    let is_running = |present: &Present| present.leads || now < present.heard + GIVEN_UP_AFTER;
    let is_needed = context.restoration().as_ref().is_some_and(is_running)
        || upload_expiry(context).is_some_and(|at| context.unix_millis(now) < at)
        || staging.ready().is_some();
    if !is_needed {
        // Removing a listed file cannot fail.
        let _ = staging.clear();
    }
}

/// Prepares the new state in all members.
async fn make(
    context: &Context,
    staging: &Staging,
    number: u64,
    least_bump: u64,
) -> Result<(), Error> {
    check(staging)?;
    let restored = check_memory(context, staging)?;
    pass_on(context, staging, number).await?;
    // The store has accepted writes until now.
    let amount = needed_bump(context.node().await?.progress().revision, restored).max(least_bump);
    for other in context.others() {
        take_turn(context, number, true).map_err(refused)?;
        let prepare = match amount {
            0 => Content::Prepare(number),
            _ => Content::PrepareBumped(Bump { restoration: number, amount }),
        };
        ask(context, other, prepare, PREPARE_LIMIT).await?;
    }
    take_turn(context, number, true).map_err(refused)?;
    import(context, staging, number, amount)
}

/// By how much the revision `restored` must grow to exceed every revision of a store that is at
/// `current`. A store that was never written has issued no token, and keeps the snapshot's history.
fn needed_bump(current: i64, restored: i64) -> u64 {
    match current {
        ..=1 => 0,
        _ => (current + REVISION_MARGIN).saturating_sub(restored).try_into().unwrap_or(0),
    }
}

/// Sends the snapshot to the other members.
async fn pass_on(context: &Context, staging: &Staging, number: u64) -> Result<(), Error> {
    let file = staging.open(SNAPSHOT, false).map_err(refused)?;
    let (mut offset, length) = (0, file.len().map_err(refused)?);
    while offset < length && context.settings.members > 1 {
        take_turn(context, number, true).map_err(refused)?;
        let mut data = vec![0; PIECE_BYTES.min(length - offset) as usize];
        file.read_exact_at(offset, &mut data).map_err(refused)?;
        let piece = Piece { restoration: number, offset, data: data.into() };
        let send = |other| ask(context, other, Content::Piece(piece.clone()), PIECE_LIMIT);
        try_join_all(context.others().map(send)).await?;
        offset += piece.data.len() as u64;
    }
    Ok(())
}

/// Sends one step to member `other`.
async fn ask(context: &Context, other: u32, part: Content, limit: Duration) -> Result<(), Error> {
    let answer = context.peers.send(other, part, limit).await;
    let failure = match answer {
        Ok(text) if text.is_empty() => return Ok(()),
        Ok(text) => String::from_utf8_lossy(&text).into_owned(),
        Err(error) => error.to_string(),
    };
    Err(refused(format!("member-{other}: {failure}")))
}

/// Handles one step of a restoration that another member runs. Returns a message if it fails.
pub(crate) fn take_part(context: &Context, message: u64, part: Content) -> Result<(), String> {
    let staging = Staging(context.disk.clone());
    let failed = |error: io::Error| error.to_string();
    let told = |error: Error| error.message().to_owned();
    let is_present =
        |number| context.restoration().as_ref().is_some_and(|present| present.number == number);
    let replaced = || "another snapshot came between".to_owned();
    let prepare = |number, bump| {
        // The staged snapshot may be that of an upload to this member.
        if !is_present(number) {
            return Err(replaced());
        }
        take_turn(context, number, false)?;
        check(&staging).and_then(|()| import(context, &staging, number, bump)).map_err(told)
    };
    match part {
        Content::Request(_) | Content::Crowded(()) | Content::ClusterToken(()) => {}
        Content::Piece(Piece { restoration, offset, data }) => {
            if offset > 0 && !is_present(restoration) {
                return Err(replaced());
            }
            take_turn(context, restoration, false)?;
            if offset == 0 {
                staging.clear().map_err(failed)?;
            }
            staging.add(offset, &data)?;
        }
        Content::Prepare(number) => prepare(number, 0)?,
        Content::PrepareBumped(Bump { restoration, amount }) => prepare(restoration, amount)?,
        Content::Adopt(number) => {
            let cluster = cluster(&config(context, number)).map_err(told)?;
            follow(context, message, cluster_id(cluster.members()));
        }
        Content::Forget(number) if is_present(number) => staging.clear().map_err(failed)?,
        Content::Forget(_) => {}
    }
    Ok(())
}

/// Restarts with the new state after the response to `message`, if that state is ready and belongs
/// to the cluster `id`.
pub(crate) fn follow(context: &Context, message: u64, id: u64) {
    // The member that runs the restoration restarts after it has responded to its client.
    let leads = context.restoration().as_ref().is_some_and(|present| present.leads);
    let staging = Staging(context.disk.clone());
    // Creating an empty file in the database cannot fail.
    if !leads && staging.ready() == Some(id) && staging.complete().is_ok() {
        context.replace_after(Last::PeerAnswer(message));
    }
}

/// Checks the hash of the snapshot.
fn check(staging: &Staging) -> Result<(), Error> {
    let file = staging.open(SNAPSHOT, true).map_err(refused)?;
    let length = file.len().map_err(refused)?;
    let pages = length.saturating_sub(HASH_BYTES as u64);
    check_length(length)?;
    let (mut hash, mut buffer, mut done) = (Sha256::new(), vec![0; 64 * 1024], 0);
    while done < pages {
        let part = buffer.len().min((pages - done) as usize);
        file.read_exact_at(done, &mut buffer[..part]).map_err(refused)?;
        hash.update(&buffer[..part]);
        done += part as u64;
    }
    let mut expected = [0; HASH_BYTES];
    file.read_exact_at(pages, &mut expected).map_err(refused)?;
    match hash.finalize()[..] == expected {
        true => Ok(()),
        false => Err(refused("the snapshot has another hash than the one at its end")),
    }
}

/// Rejects a snapshot with so many keys that a member could not open it. Returns its revision.
fn check_memory(context: &Context, staging: &Staging) -> Result<i64, Error> {
    let file = staging.open(SNAPSHOT, false).map_err(refused)?;
    let database = Database::open(Pages(file)).map_err(refused)?;
    let mut estimate = IndexEstimate::default();
    let mut revision = 1;
    for_each(&database, |bucket, key, value| {
        if bucket == Bucket::Key.name() {
            revision = revision.max(Revision::from_stored_key(&key).map_or(0, |it| it.main));
        }
        estimate.add(bucket, value);
        Ok(())
    })?;
    context.memory.check_snapshot(&estimate).map_err(refused)?;
    let claim = context.memory.claim_for(context.memory.for_snapshot(&estimate));
    if claim > context.memory.isolate.allowance() {
        return Err(crowded());
    }
    Ok(revision)
}

/// The configuration of this member in the new cluster. The token gives that cluster its own ID.
fn config(context: &Context, number: u64) -> NodeConfig {
    let initial_cluster_token = format!("restored-{number:x}");
    NodeConfig { initial_cluster_token, ..member::config(&context.settings) }
}

/// The new cluster.
fn cluster(config: &NodeConfig) -> Result<NewCluster, Error> {
    let (members, urls) = (&config.initial_cluster, &config.advertise_peer_urls);
    let token = &config.initial_cluster_token;
    NewCluster::new(members, token, &config.name, urls).map_err(refused)
}

/// Converts the snapshot to the new state, and marks that as ready.
fn import(context: &Context, staging: &Staging, number: u64, bump: u64) -> Result<(), Error> {
    let config = &config(context, number);
    let file = staging.open(SNAPSHOT, false).map_err(refused)?;
    let database = Database::open(Pages(file)).map_err(refused)?;
    let mut cluster = cluster(config)?;
    cluster.bump_revision = (bump > 0).then_some(bump);
    let disk = Arc::new(Staging(staging.0.clone()));
    let mut import = Import::with_options(disk, config.backend_options()).map_err(refused)?;
    let mut estimate = IndexEstimate::default();
    for_each(&database, |bucket, key, value| {
        estimate.add(bucket, value.clone());
        import.entry(bucket, key, value).map_err(refused)
    })?;
    import.finish(&cluster).map_err(refused)?;
    notes::store_restored_memory(context.disk.rows(), context.memory.for_snapshot(&estimate));
    staging.remove(SNAPSHOT).map_err(refused)?;
    let ready = format!("{READY}{:x}", cluster_id(cluster.members()));
    staging.open(&ready, true).map_err(refused)?;
    Ok(())
}

/// Visits all entries of all buckets. Buckets must not share pages.
fn for_each(
    database: &Database<Pages>,
    mut visit: impl FnMut(&str, Bytes, Bytes) -> Result<(), Error>,
) -> Result<(), Error> {
    let damaged = |error: ReadError| refused(error);
    let mut seen = database.seen();
    for bucket in database.buckets() {
        let name = String::from_utf8_lossy(bucket.name());
        let mut entries = database.entries_unseen(bucket, seen).map_err(damaged)?;
        while let Some(entry) = entries.next().map_err(damaged)? {
            visit(&name, entry.key, entry.value)?;
        }
        seen = entries.into_seen();
    }
    Ok(())
}
