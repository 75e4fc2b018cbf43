//! The backend: the state machine's durable state, in files that are written in the background.
//!
//! The WAL makes replies durable, so the backend only needs to contain *some* earlier state,
//! complete. A put therefore only inserts into a map in memory. From time to time a flush moves
//! everything since the last one into redb, as one durable transaction:
//!
//! ```text
//!   put, delete ──► pending ──flush──► flushing ──commit──► redb file (checksummed values)
//!                      │                  │                     │
//!   get, scan  ◄───────┴──────────────────┴───── recent ────────┘    the newest layer wins
//! ```
//!
//! - [`Backend::batch`] groups writes that a flush must not separate. The state machine holds one
//!   while it applies a group of entries and stores the applied log ID in [`Bucket::Meta`], so
//!   every commit contains exactly the state at its log ID.
//! - Flushed values of keys stay in memory as `recent`, up to a limit, because the latest ones are
//!   read most often.
//! - Every stored value ends with a CRC-32C over bucket, key and value, because redb does not
//!   promise to notice damaged pages. A damaged value is a [`Fatal`], never an answer.
//! - Large values of keys are in a second file, `values-<16 hex digits>`; redb has their places.
//! - A member's state is one database, `db-<16 hex digits>`. It is complete once an empty file with
//!   the same name and `.complete` exists, because creating a file is the only atomic step of a
//!   [`Disk`]. A raft snapshot or a defragmentation writes a new database with a higher number, and
//!   a crash in between leaves the old one.
//!
//! After a failed write the backend refuses further flushes: the file's content is then unknown
//! until a restart reads it again.
//!
//! Opening a file verifies the checksum of every page or, after a clean stop, of the whole file,
//! and the store then reads every large value. So damage that happened while the member was down
//! is found at start. Later damage is found when a request or a scrub reads it from the disk.

pub(crate) mod changes;
mod checked;
mod client_views;
mod closed;
mod database;
mod defragment;
mod fence;
mod files;
mod layer;
mod open;
pub mod own;
mod recent;
mod record;
mod replace;
mod reserve;
mod restore;
pub mod salvage;
mod scrub;
mod size;
mod snapshot;
mod space;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod value_tests;
mod values;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard, RwLockReadGuard, RwLockWriteGuard};

use bytes::Bytes;

use crate::error::Fatal;
use crate::limits::{LARGE_VALUE_BYTES, MAX_PENDING_BYTES};
use crate::platform::Disk;
use crate::sync::{Mutex, RwLock};

use changes::Changes;
use client_views::ClientViews;
use database::Database;
pub use defragment::DefragmentError;
use defragment::{FileCopy, Writing};
use fence::FencedDisk;
use layer::{Layer, Overlay};
use recent::Recent;
pub use replace::{Replaced, Restored};
pub use restore::Restorer;
pub(crate) use scrub::DamagedValues;
pub use snapshot::{BackendView, Chunks};
pub use values::{Locator, Stored};

/// A part of the state; the names on disk are etcd's bucket names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Bucket {
    /// Every version of every key, by revision.
    Key,
    /// Leases, by identifier.
    Lease,
    Members,
    MembersRemoved,
    Alarm,
    /// Single values: compaction revisions, the applied log ID, Raft's membership, and the member's
    /// [`own`] records.
    Meta,
    /// Whether authentication is on, and the auth revision.
    Auth,
    /// Users, by name.
    AuthUsers,
    /// Roles, by name.
    AuthRoles,
    /// Facts about the whole cluster: its version, its protocol, a current downgrade.
    Cluster,
}

impl Bucket {
    /// All buckets, in the order of their numbers.
    pub const ALL: [Bucket; 10] = [
        Bucket::Key,
        Bucket::Lease,
        Bucket::Members,
        Bucket::MembersRemoved,
        Bucket::Alarm,
        Bucket::Meta,
        Bucket::Auth,
        Bucket::AuthUsers,
        Bucket::AuthRoles,
        Bucket::Cluster,
    ];

    /// etcd's name of the bucket.
    pub fn name(self) -> &'static str {
        match self {
            Bucket::Key => "key",
            Bucket::Lease => "lease",
            Bucket::Members => "members",
            Bucket::MembersRemoved => "members_removed",
            Bucket::Alarm => "alarm",
            Bucket::Meta => "meta",
            Bucket::Auth => "auth",
            Bucket::AuthUsers => "authUsers",
            Bucket::AuthRoles => "authRoles",
            Bucket::Cluster => "cluster",
        }
    }

    fn from_number(number: u8) -> Option<Bucket> {
        Bucket::ALL.get(usize::from(number)).copied()
    }
}

/// The backend's limits.
#[derive(Clone, Copy, Debug)]
pub struct BackendOptions {
    /// redb's page cache, in bytes.
    pub cache_bytes: usize,
    /// Flushed values of keys that stay in memory, in bytes.
    pub recent_bytes: usize,
    /// A stored key-value of this many bytes is written to the file of values. With `usize::MAX`,
    /// a database stays one file in format 1.
    pub large_value_bytes: usize,
    /// The quota, by which [`Backend::client_view`] limits the views of clients.
    pub quota_bytes: Option<u64>,
    /// Writes that may wait in memory for a flush, in bytes.
    pub pending_bytes: usize,
    /// Whether the disk itself notices damage, so that a start need not read every page.
    pub trusts_disk: bool,
}

impl BackendOptions {
    pub const DEFAULT: BackendOptions = BackendOptions {
        cache_bytes: 64 << 20,
        recent_bytes: 8 << 20,
        large_value_bytes: LARGE_VALUE_BYTES,
        quota_bytes: None,
        pending_bytes: MAX_PENDING_BYTES,
        trusts_disk: false,
    };
}

impl Default for BackendOptions {
    fn default() -> Self {
        BackendOptions::DEFAULT
    }
}

/// Flushed entries that are added to `recent` under one lock.
const REMEMBER_BATCH: usize = 1_000;
/// Entries that [`Pages`] reads at a time, and approximately how many bytes of them.
const PAGE_ENTRIES: usize = 1_024;
const PAGE_BYTES: usize = 256 << 10;

/// The durable state of one member. Shared between threads; see the module's description.
pub struct Backend {
    disk: Arc<FencedDisk>,
    options: BackendOptions,
    state: RwLock<State>,
    /// Locked while a group of entries is applied, and while a flush takes `pending`.
    batch: Mutex<()>,
    /// Locked while files are written: by flushes, defragmentation and replacement. Contains the
    /// unfinished copy of a defragmentation.
    writing: Mutex<Option<FileCopy>>,
    /// Locked while a new file gets its number, because several new files may be started at the
    /// same time.
    numbering: Mutex<()>,
    client_views: Mutex<ClientViews>,
    pub(crate) changes: Changes,
    /// Set once the file may differ from what this process assumes.
    failed: AtomicBool,
}

/// What readers see. It changes under one lock, so that every write is always visible.
struct State {
    pending: Layer,
    /// The writes that are being flushed now, and are not durable yet.
    flushing: Option<Arc<Layer>>,
    /// A cache of entries that are in the database, too.
    recent: Recent,
    database: Arc<Database>,
}

/// A readable state: the current one or a fixed view.
pub trait Contents {
    /// The value at `key`.
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>, Fatal>;

    /// Up to `limit` entries from `from` on (inclusive), in key order. Stops once those from the
    /// disk have `bytes`. Empty only if there are no entries.
    fn scan(
        &self,
        bucket: Bucket,
        from: &[u8],
        limit: usize,
        bytes: usize,
    ) -> Result<Entries, Fatal>;

    /// Calls `visit` for all entries of a bucket, in key order, until it fails.
    fn visit(&self, bucket: Bucket, visit: &mut Visit<'_>) -> Result<(), Fatal>;

    /// All entries of a small bucket.
    fn all(&self, bucket: Bucket) -> Result<Entries, Fatal> {
        self.scan(bucket, &[], usize::MAX, usize::MAX)
    }
}

/// Receives a key and its value.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> Result<(), Fatal> + 'a;

/// Keys and values.
pub type Entries = Vec<(Bytes, Bytes)>;

/// Reads a bucket page by page, with one page in memory. A page's size depends neither on the
/// bucket's size nor on the entries'.
pub struct Pages {
    bucket: Bucket,
    from: Bytes,
}

impl Pages {
    pub fn new(bucket: Bucket, from: impl Into<Bytes>) -> Pages {
        Pages { bucket, from: from.into() }
    }

    /// The next entries; empty at the end.
    pub fn next(&mut self, contents: &dyn Contents) -> Result<Entries, Fatal> {
        let page = contents.scan(self.bucket, &self.from, PAGE_ENTRIES, PAGE_BYTES)?;
        if let Some((last, _)) = page.last() {
            self.from = [last, &[0][..]].concat().into();
        }
        Ok(page)
    }

    fn visit(mut self, contents: &dyn Contents, visit: &mut Visit<'_>) -> Result<(), Fatal> {
        loop {
            let page = self.next(contents)?;
            if page.is_empty() {
                return Ok(());
            }
            page.iter().try_for_each(|(key, value)| visit(key, value))?;
        }
    }
}

impl Contents for Backend {
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>, Fatal> {
        Backend::get(self, bucket, key)
    }

    fn scan(
        &self,
        bucket: Bucket,
        from: &[u8],
        limit: usize,
        bytes: usize,
    ) -> Result<Entries, Fatal> {
        self.scan_with(bucket, from, limit, bytes, |database, stored| {
            database.values().read_all(stored)
        })
    }

    fn visit(&self, bucket: Bucket, visit: &mut Visit<'_>) -> Result<(), Fatal> {
        let state = self.state();
        let layers = [Some(&state.pending), state.flushing.as_deref()];
        let is_flushed = layers.into_iter().flatten().all(|layer| layer.entries(bucket).is_empty());
        let database = state.database.clone();
        drop(state);
        // After a start this is the case. It saves copying each entry.
        if is_flushed {
            return database.visit(bucket, visit);
        }
        Pages::new(bucket, Bytes::new()).visit(self, visit)
    }
}

/// While this exists, no flush separates the writes of the batch. See [`Backend::batch`].
#[must_use]
pub struct BatchGuard<'a> {
    backend: &'a Backend,
    ended: bool,
    _held: MutexGuard<'a, ()>,
}

impl BatchGuard<'_> {
    /// Ends the batch, which is complete now.
    pub fn end(mut self) {
        self.ended = true;
    }
}

impl Drop for BatchGuard<'_> {
    fn drop(&mut self) {
        if !self.ended {
            // Before the lock is released, because a flush may be waiting for it.
            self.backend.fail();
        }
    }
}

impl Backend {
    /// Whether `disk` has a database.
    pub fn is_on(disk: &dyn Disk) -> Result<bool, Fatal> {
        Ok(files::newest_complete(disk)?.is_some())
    }

    /// Opens the newest complete database file of `disk`, or creates the first one; removes all
    /// others.
    ///
    /// Fails if the file is damaged or has another format. A file whose writing was interrupted by
    /// a crash is incomplete, and is removed unless it has the only data.
    pub fn open(disk: Arc<dyn Disk>, options: BackendOptions) -> Result<Backend, Fatal> {
        let backend = Backend::open_beside_older(disk, options)?;
        backend.remove_older().map(|()| backend)
    }

    /// Removes the databases before the current one.
    pub(crate) fn remove_older(&self) -> Result<(), Fatal> {
        files::remove_below(&*self.disk, self.number())
    }

    /// As [`Backend::open`], but keeps older databases: the newest one may turn out to be damaged,
    /// or a copy from another member.
    pub(crate) fn open_beside_older(
        disk: Arc<dyn Disk>,
        options: BackendOptions,
    ) -> Result<Backend, Fatal> {
        let disk = Arc::new(FencedDisk::new(disk));
        let database = open::current_database(disk.clone(), options)?;
        let state = State {
            pending: Layer::default(),
            flushing: None,
            recent: Recent::new(options.recent_bytes),
            database: Arc::new(database),
        };
        Ok(Backend {
            disk,
            options,
            state: RwLock::new(state),
            batch: Mutex::new(()),
            writing: Mutex::new(None),
            numbering: Mutex::new(()),
            client_views: Mutex::default(),
            changes: Changes::default(),
            failed: AtomicBool::new(false),
        })
    }

    /// Begins a batch: until [`BatchGuard::end`], no flush takes its writes. If the guard is
    /// dropped earlier, after an error or a panic, none of them ever becomes durable.
    ///
    /// Do not flush on the same thread while holding it.
    pub fn batch(&self) -> BatchGuard<'_> {
        BatchGuard { backend: self, ended: false, _held: self.lock_batch() }
    }

    fn lock_batch(&self) -> MutexGuard<'_, ()> {
        self.batch.lock()
    }

    /// Writes `value` at `key`. Reads see it at once; it is durable after the next flush.
    pub fn put(&self, bucket: Bucket, key: Bytes, value: Bytes) {
        self.changes.note(bucket, &key, Some(&value));
        self.state_mut().pending.put(bucket, key, value);
    }

    /// Writes all `entries` in one step.
    pub fn put_all(&self, bucket: Bucket, entries: Entries) {
        entries.iter().for_each(|(key, value)| self.changes.note(bucket, key, Some(value)));
        let mut state = self.state_mut();
        for (key, value) in entries {
            state.pending.put(bucket, key, value);
        }
    }

    /// Deletes `key`. Reads see that at once; it is durable after the next flush.
    pub fn delete(&self, bucket: Bucket, key: Bytes) {
        self.changes.note(bucket, &key, None);
        self.state_mut().pending.delete(bucket, key);
    }

    /// Deletes all `keys` in one step, for a compaction. Each member does that at its own pace, so
    /// it does not count in [`Changes`].
    pub fn delete_all(&self, bucket: Bucket, keys: Vec<Bytes>) {
        let mut state = self.state_mut();
        for key in keys {
            state.pending.delete(bucket, key);
        }
    }

    /// The value at `key`.
    pub fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>, Fatal> {
        let database = {
            let state = self.state();
            if let Some(found) = state.in_memory(bucket, key) {
                return Ok(found);
            }
            state.database.clone()
        };
        database.get(bucket, key)
    }

    /// The values at the first of `keys`, in their order, until they have `bytes`. Cheaper than
    /// calling [`Backend::get`] for each.
    pub fn get_all<K: AsRef<[u8]>>(
        &self,
        bucket: Bucket,
        keys: &[K],
        bytes: usize,
    ) -> Result<Vec<Option<Bytes>>, Fatal> {
        let (found, database) = self.in_memory(bucket, keys);
        let (mut values, mut read) = (Vec::with_capacity(keys.len()), 0);
        for (key, found) in keys.iter().zip(found) {
            let value = found.map_or_else(|| database.get(bucket, key.as_ref()), Ok)?;
            read += value.as_ref().map_or(0, Bytes::len);
            values.push(value);
            if read >= bytes {
                break;
            }
        }
        Ok(values)
    }

    /// The length of the value of `key`. A large value is not read for that.
    pub fn length(&self, bucket: Bucket, key: &[u8]) -> Result<Option<usize>, Fatal> {
        let (mut found, database) = self.in_memory(bucket, &[key]);
        match found.pop().flatten() {
            Some(found) => Ok(found.map(|value| value.len())),
            None => Ok(database.find(bucket, key)?.map(|stored| stored.length())),
        }
    }

    /// As [`Backend::get_all`] for revisions, with a locator for each large value that `view` has.
    /// Locators do not count towards `bytes`. Each entry comes with whether `view` has it.
    pub fn locate_all<K: AsRef<[u8]>>(
        &self,
        view: &BackendView,
        keys: &[K],
        bytes: usize,
    ) -> Result<Vec<Option<(Stored, bool)>>, Fatal> {
        let (viewed, bucket) = (view.database()?, Bucket::Key);
        let (found, database) = self.in_memory(bucket, keys);
        let (mut values, mut read) = (Vec::with_capacity(keys.len()), 0);
        let newer = |value| (Stored::Value(value), false);
        for (key, found) in keys.iter().zip(found) {
            let value = match (viewed.find(bucket, key.as_ref())?, found) {
                (Some(stored), _) => Some((stored, true)),
                (None, Some(found)) => found.map(newer),
                (None, None) => database.get(bucket, key.as_ref())?.map(newer),
            };
            if let Some((Stored::Value(value), _)) = &value {
                read += value.len();
            }
            values.push(value);
            if read >= bytes {
                break;
            }
        }
        Ok(values)
    }

    /// What [`State::in_memory`] has for each of `keys`, and the database with all others.
    fn in_memory<K: AsRef<[u8]>>(
        &self,
        bucket: Bucket,
        keys: &[K],
    ) -> (Vec<Option<Option<Bytes>>>, Arc<Database>) {
        let state = self.state();
        let found = keys.iter().map(|key| state.in_memory(bucket, key.as_ref()));
        (found.collect(), state.database.clone())
    }

    /// As [`Contents::scan`], with locators for large values. With a `buffer`, these values are
    /// read into it and checked.
    pub fn scan_stored(
        &self,
        bucket: Bucket,
        from: &[u8],
        (limit, bytes): (usize, usize),
        mut buffer: Option<&mut Vec<u8>>,
    ) -> Result<Vec<(Bytes, Stored)>, Fatal> {
        self.scan_with(bucket, from, limit, bytes, |database, stored| {
            if let Some(buffer) = &mut buffer {
                database.values().visit(&values::locators(&stored), buffer, |_, _| Ok(()))?;
            }
            Ok(stored)
        })
    }

    /// Merges the writes in memory with what `convert` makes of the database's entries.
    fn scan_with<V: From<Bytes>>(
        &self,
        bucket: Bucket,
        from: &[u8],
        limit: usize,
        bytes: usize,
        mut convert: impl FnMut(&Database, Vec<(Bytes, Stored)>) -> Result<Vec<(Bytes, V)>, Fatal>,
    ) -> Result<Vec<(Bytes, V)>, Fatal> {
        let mut page = Vec::new();
        let mut from = Bytes::copy_from_slice(from);
        while page.len() < limit {
            let (mut overlay, database) = {
                let state = self.state();
                let newest_first = [Some(&state.pending), state.flushing.as_deref()];
                let layers = newest_first.into_iter().flatten();
                (Overlay::new(layers, bucket, &from, limit), state.database.clone())
            };
            let wanted = (limit - page.len()).saturating_add(overlay.removals());
            let stored = database.scan_stored(bucket, &from, wanted, bytes)?;
            let read: usize = stored.iter().map(|(key, value)| key.len() + value.length()).sum();
            if let Some((last, _)) = stored.last().filter(|_| read >= bytes) {
                overlay.end_at(last);
            }
            let horizon = overlay.horizon();
            overlay.merge(convert(&database, stored)?, limit, &mut page);
            match horizon {
                Some(horizon) if page.is_empty() || read < bytes => {
                    from = [&horizon, &[0][..]].concat().into();
                }
                _ => break,
            }
        }
        Ok(page)
    }

    /// Bytes written since the last flush began.
    pub fn pending_bytes(&self) -> usize {
        self.state().pending.bytes()
    }

    /// Moves all writes so far into one durable transaction. Blocks, so call it off the node's
    /// thread.
    ///
    /// After a failure the file's content is unknown, and every later flush fails, too.
    pub fn flush(&self) -> Result<(), Fatal> {
        self.flush_while(&mut self.lock_writing())
    }

    fn lock_writing(&self) -> Writing<'_> {
        self.writing.lock()
    }

    fn flush_while(&self, writing: &mut Writing<'_>) -> Result<(), Fatal> {
        let (layer, database) = {
            let _batch = self.lock_batch();
            // Checked while no batch is open: a batch that was aborted reports that before it
            // releases the lock.
            self.check_not_failed()?;
            let mut state = self.state_mut();
            if state.pending.is_empty() {
                return Ok(());
            }
            let layer = Arc::new(std::mem::take(&mut state.pending));
            state.flushing = Some(layer.clone());
            (layer, state.database.clone())
        };
        let committed = database.commit(&layer).inspect_err(|_| self.fail())?;
        if let Some(copy) = writing.as_mut() {
            copy.follow(&layer);
        }
        self.limit_client_views(&database, &committed);
        self.remember(&layer);
        let flushed = {
            let mut state = self.state_mut();
            state.database = Arc::new(committed);
            state.flushing.take()
        };
        // Dropped without the lock, because freeing many entries takes a while.
        drop((layer, flushed));
        Ok(())
    }

    /// The options with which it was opened.
    pub fn options(&self) -> BackendOptions {
        self.options
    }

    /// Flushes, and stores which pages are free. Until the next flush, a start that
    /// [trusts the disk](BackendOptions::trusts_disk) then reads only a few pages.
    pub fn record_free_pages(&self) -> Result<(), Fatal> {
        let mut writing = self.lock_writing();
        self.flush_while(&mut writing)?;
        let database = self.state().database.clone();
        database.record_free_pages().inspect_err(|_| self.fail())
    }

    /// Flushes, and releases the disk: this backend does not change its files afterwards. Reads
    /// continue. Blocks, so call it off the node's thread.
    pub fn close(&self) -> Result<(), Fatal> {
        let mut writing = self.lock_writing();
        // An unfinished copy removes its file when it is dropped.
        drop(writing.take());
        let flushed = self.flush_while(&mut writing);
        if flushed.is_ok() {
            let database = self.state().database.clone();
            if let Err(error) = database.record_close(&*self.disk) {
                crate::log!(warn, %error, "the next start will check all pages of the database");
            }
        }
        self.disk.fence_off();
        flushed
    }

    /// Releases the disk without writing to it, so that the next start checks every page.
    pub(crate) fn abandon(&self) {
        self.fail();
        self.disk.fence_off();
    }

    /// Adds the key values in `layer` to `recent`. Readers still use the layer as `flushing`
    /// meanwhile.
    fn remember(&self, layer: &Layer) {
        let mut entries = layer.entries(Bucket::Key).iter().peekable();
        while entries.peek().is_some() {
            let mut state = self.state_mut();
            for (key, value) in entries.by_ref().take(REMEMBER_BATCH) {
                state.recent.set(key, value);
            }
        }
    }

    fn check_not_failed(&self) -> Result<(), Fatal> {
        match self.failed.load(Ordering::Acquire) {
            true => Err(Fatal::Backend("an earlier failure left its contents unknown".into())),
            false => Ok(()),
        }
    }

    /// Refuses all further flushes, because the pending writes are incomplete.
    pub(crate) fn fail(&self) {
        self.failed.store(true, Ordering::Release);
    }

    /// The size that etcd's database file would have after the same writes. It shrinks only through
    /// defragmentation. The actual file has another size.
    pub fn size(&self) -> u64 {
        let state = self.state();
        let flushing = state.flushing.as_ref().map_or(0, |layer| layer.revision_bytes());
        state.database.size().total_with(state.pending.revision_bytes() + flushing)
    }

    /// [`Backend::size`] at the last flush.
    pub(crate) fn flushed_size(&self) -> u64 {
        self.state().database.size().total_with(0)
    }

    /// Grows whenever the database is replaced.
    pub(crate) fn number(&self) -> u64 {
        self.state().database.number()
    }

    /// How many bytes of [`Backend::size`] contain data, at the last flush.
    pub fn size_in_use(&self) -> u64 {
        self.state().database.size().in_use()
    }

    /// The bytes that the database's files take on the disk, at the last flush.
    pub fn disk_bytes(&self) -> u64 {
        self.state().database.disk_bytes()
    }

    /// How many more bytes fit on the database's disk; `None` if that is not known.
    pub fn disk_free_bytes(&self) -> Option<u64> {
        let name = files::name(self.state().database.number());
        self.disk.free_bytes(&name)
    }

    /// The number of finished reads, writes and syncs; while it grows, the disk is working.
    pub fn operations(&self) -> u64 {
        self.disk.operations()
    }

    /// How many readers use the file at the moment, besides the backend itself: gets, scans, views.
    pub fn open_reads(&self) -> u64 {
        Arc::strong_count(&self.state().database).saturating_sub(1) as u64
    }

    /// Flushes, then returns a consistent view of all durable data.
    pub fn view(&self) -> Result<BackendView, Fatal> {
        self.flush()?;
        Ok(BackendView::new(self.state().database.clone()))
    }

    /// Begins a new database file for the chunks of another member's [`BackendView`] (a raft
    /// snapshot). It keeps this member's [`own`] records.
    pub fn restorer(&self) -> Result<Restorer, Fatal> {
        let own = own::records(self)?;
        let _numbering = self.numbering.lock();
        Ok(Restorer::create(self.disk.clone(), self.same_format())?.keeping(own))
    }

    /// The options for a new database that an operator has not asked for. It must keep the current
    /// format, so that the member can return to an older release.
    pub(crate) fn same_format(&self) -> BackendOptions {
        BackendOptions {
            large_value_bytes: self.state().database.large_value_bytes(),
            ..self.options
        }
    }

    fn state(&self) -> RwLockReadGuard<'_, State> {
        self.state.read()
    }

    fn state_mut(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write()
    }
}

impl State {
    /// The write to `key` that is in memory: its value, or `Some(None)` if it was deleted; `None`
    /// if there is none.
    fn in_memory(&self, bucket: Bucket, key: &[u8]) -> Option<Option<Bytes>> {
        let found = self.pending.get(bucket, key);
        let found = found.or_else(|| self.flushing.as_ref()?.get(bucket, key));
        found.or_else(|| if bucket == Bucket::Key { self.recent.get(key) } else { None })
    }
}
