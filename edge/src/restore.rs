//! `POST /restore`: replaces the data of the store with a snapshot of an etcd or a Coracle.
//!
//! The member writes the snapshot to a file, and converts it to a new state in files whose names
//! have a prefix ([`Staging`]). If that succeeds, it marks the new state as complete and restarts
//! with it ([`surviving`]). Before the mark, any failure leaves the current state unchanged.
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
use coracle_gateway::pages::Query;
use sha2::{Digest, Sha256};

use crate::body::Body;
use crate::disk::{FileRow, PageDisk};
use crate::isolate::crowded;
use crate::member::{self, Context, Last};
use crate::memory::IndexEstimate;
use crate::notes;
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
/// The size of the pieces that are sent to other members.
const PIECE_BYTES: u64 = 256 * 1024;
/// Time limits for one piece, and for the conversion of the snapshot.
const PIECE_LIMIT: Duration = Duration::from_secs(10);
const PREPARE_LIMIT: Duration = Duration::from_secs(60);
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
/// are its files. Otherwise they are the current ones, and those of a new state that is ready.
pub(crate) fn surviving(mut files: Vec<FileRow>) -> Vec<FileRow> {
    let has = |start: &str| {
        let staged = files.iter().filter_map(|file| file.name.strip_prefix(PREFIX));
        staged.into_iter().any(|name| name.starts_with(start))
    };
    if !is_complete(&files) {
        let is_ready = has(READY);
        files.retain(|file| is_ready || !is_staged(&file.name));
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
    if let Some(other) = present.as_ref().filter(is_another)
        && now.saturating_sub(other.heard) < GIVEN_UP_AFTER
        && (other.leads || Staging(context.disk.clone()).ready().is_some())
    {
        return Err("another snapshot is being restored: try again in two minutes".to_owned());
    }
    *present = Some(Present { number, leads, heard: now });
    Ok(())
}

/// Ends a restoration when it is dropped, even if the client disconnects.
struct Lead<'a>(&'a Context);

impl Drop for Lead<'_> {
    fn drop(&mut self) {
        *self.0.restoration() = None;
    }
}

/// Restores the snapshot in `body` in all members. After a success, this member must be restarted.
pub(crate) async fn restore(context: &Context, body: Body, query: &Query<'_>) -> Result<(), Error> {
    let invalid = |_| refused(format!("bump-revision must be a number from 0 to {}", u32::MAX));
    let asked = query.all("bump-revision").next().map(|text| text.parse::<u32>());
    let least_bump = asked.transpose().map_err(invalid)?.unwrap_or(0).into();
    let (number, staging) = (random(), Staging(context.disk.clone()));
    take_turn(context, number, true).map_err(|busy| Error::Other(Code::Unavailable, busy))?;
    let _lead = Lead(context);
    if let Err(error) = make(context, &staging, number, least_bump, body).await {
        staging.clear().map_err(refused)?;
        tell_others(context, &Content::Forget(number)).await;
        return Err(error);
    }
    // From here on the restoration cannot be cancelled: members that miss this message follow the
    // others.
    tell_others(context, &Content::Adopt(number)).await;
    staging.complete().map_err(refused)
}

/// Prepares the new state in all members.
async fn make(
    context: &Context,
    staging: &Staging,
    number: u64,
    least_bump: u64,
    mut body: Body,
) -> Result<(), Error> {
    // Files of an interrupted restoration may exist.
    staging.clear().map_err(refused)?;
    let mut length = 0;
    while let Some(data) = body.next_upload().await {
        take_turn(context, number, true).map_err(refused)?;
        staging.add(length, &data).map_err(refused)?;
        length += data.len() as u64;
    }
    check(staging)?;
    // The restored member must be able to start.
    let claim = context.memory.claim_for(notes::memory_of_files(length));
    if claim > context.memory.isolate.allowance() {
        return Err(crowded());
    }
    let restored = check_size(context, staging)?;
    let amount = needed_bump(context.node().await?.progress().revision, restored).max(least_bump);
    pass_on(context, staging, Bump { restoration: number, amount }, length).await?;
    import(staging, &config(context, number), amount)
}

/// By how much the revision `restored` must grow to exceed every revision of a store that is at
/// `current`. A store that was never written has issued no token, and keeps the snapshot's history.
fn needed_bump(current: i64, restored: i64) -> u64 {
    match current {
        ..=1 => 0,
        _ => (current + REVISION_MARGIN).saturating_sub(restored).try_into().unwrap_or(0),
    }
}

/// Sends the snapshot to the other members, and lets them convert it.
async fn pass_on(
    context: &Context,
    staging: &Staging,
    bump: Bump,
    length: u64,
) -> Result<(), Error> {
    let number = bump.restoration;
    let file = staging.open(SNAPSHOT, false).map_err(refused)?;
    let mut offset = 0;
    while offset < length && context.settings.members > 1 {
        take_turn(context, number, true).map_err(refused)?;
        let mut data = vec![0; PIECE_BYTES.min(length - offset) as usize];
        file.read_exact_at(offset, &mut data).map_err(refused)?;
        let data = Bytes::from(data);
        for other in context.others() {
            let piece = Piece { restoration: number, offset, data: data.clone() };
            ask(context, other, Content::Piece(piece), PIECE_LIMIT).await?;
        }
        offset += data.len() as u64;
    }
    for other in context.others() {
        take_turn(context, number, true).map_err(refused)?;
        let prepare = match bump.amount {
            0 => Content::Prepare(number),
            _ => Content::PrepareBumped(bump),
        };
        ask(context, other, prepare, PREPARE_LIMIT).await?;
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

async fn tell_others(context: &Context, part: &Content) {
    for other in context.others() {
        // A member that misses `Forget` keeps unused files until the next restoration. One that
        // misses `Adopt` follows the others later.
        let _ = ask(context, other, part.clone(), PIECE_LIMIT).await;
    }
}

/// Handles one step of a restoration that another member runs. Returns a message if it fails.
pub(crate) fn take_part(context: &Context, message: u64, part: Content) -> Result<(), String> {
    let staging = Staging(context.disk.clone());
    let failed = |error: io::Error| error.to_string();
    let told = |error: Error| error.message().to_owned();
    let is_present =
        |number| context.restoration().as_ref().is_some_and(|present| present.number == number);
    let prepare = |number, bump| {
        take_turn(context, number, false)?;
        check(&staging)
            .and_then(|()| import(&staging, &config(context, number), bump))
            .map_err(told)
    };
    match part {
        Content::Request(_) | Content::Crowded(()) | Content::ClusterToken(()) => {}
        Content::Piece(Piece { restoration, offset, data }) => {
            if offset > 0 && !is_present(restoration) {
                return Err("another snapshot came between".to_owned());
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
    if length % SECTOR_BYTES != HASH_BYTES as u64 {
        return Err(refused("the snapshot has no hash at its end"));
    }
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
fn check_size(context: &Context, staging: &Staging) -> Result<i64, Error> {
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
fn import(staging: &Staging, config: &NodeConfig, bump: u64) -> Result<(), Error> {
    let file = staging.open(SNAPSHOT, false).map_err(refused)?;
    let database = Database::open(Pages(file)).map_err(refused)?;
    let mut cluster = cluster(config)?;
    cluster.bump_revision = (bump > 0).then_some(bump);
    let disk = Arc::new(Staging(staging.0.clone()));
    let mut import = Import::with_options(disk, config.backend_options()).map_err(refused)?;
    for_each(&database, |bucket, key, value| import.entry(bucket, key, value).map_err(refused))?;
    import.finish(&cluster).map_err(refused)?;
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
