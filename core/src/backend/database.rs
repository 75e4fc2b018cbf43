//! One database: a redb file with a checksum for every value, and its value file for large values.

use std::fmt;
use std::io;
use std::ops::Bound;
use std::sync::Arc;

use base16ct::lower::encode_string as hex;
use bytes::Bytes;
use redb::{ReadOnlyTable, ReadableDatabase, ReadableTable, TableDefinition};

use super::changes::{BucketChanges, Changes, Put};
use super::checked_file::CheckedFile;
use super::contents::PAGE_ENTRIES;
use super::read_cache::{CommitSeq, ReadCache};
use super::record::{CHECKSUM_BYTES, Record, stored_locator};
use super::removal::remove_all;
use super::size::SimulatedSize;
use super::values::{self, Epoch, Locator, StoredValue, ValueFile};
use super::{BackendOptions, Bucket, Entries, VisitFn, clean_shutdown, files};
use crate::error::Fatal;
use crate::platform::{Disk, File};
use crate::protocol;

type Definition = TableDefinition<'static, &'static [u8], &'static [u8]>;
type Table = ReadOnlyTable<&'static [u8], &'static [u8]>;
type VisitRecord<'a> = dyn FnMut(&[u8], Record<'_>) -> Result<(), Fatal> + 'a;

/// The table of metadata about the file itself: its format and size. The values are little-endian
/// numbers. The table has the same type as all others, because each table type instantiates much of
/// redb's code.
const METADATA: Definition = TableDefinition::new("coracle");
const FORMAT: &[u8] = b"format";
/// The format of a new file, which stores all values inline.
const FIRST_FORMAT: u64 = 1;
/// The format of a file once a commit has stored the first [`Locator`].
const VALUE_FILE_FORMAT: u64 = 2;
/// Metadata key that is set once the database has a value file, because later format numbers do not
/// imply one.
const HAS_VALUE_FILE: &[u8] = b"value file";
/// Metadata key that is set if the database may get a value file. A database created before 0.2.0
/// lacks it, and keeps all values in redb until a defragmentation creates a new database.
const ALLOWS_VALUE_FILE: &[u8] = b"allows value file";
/// Metadata key for the total bytes of all entries, which shows whether [`SIZE`] is current. Early
/// builds of 0.1.0 wrote only this key.
const LIVE_BYTES: &[u8] = b"live bytes";
/// Metadata key for the file's [`SimulatedSize`].
const SIZE: &[u8] = b"size";
/// If a database has no size record, its size is recomputed as if it had been written in commits of
/// this many entries, or about this many bytes.
const RECOUNT_BATCH_ENTRIES: usize = 10_000;
const RECOUNT_BATCH_BYTES: usize = 16 << 20;
/// redb's cache size: this many bytes, or the file's length at startup divided by
/// `PAGE_CACHE_DIVISOR` if that is more. That is enough for the tree's branch pages and the pages
/// of a commit.
const PAGE_CACHE_BYTES: usize = 1 << 20;
const PAGE_CACHE_DIVISOR: u64 = 32;

/// A database file at one commit. Reads return the data of that commit.
pub(super) struct Database {
    // Declared before the file, so that it is dropped first: redb invalidates read transactions
    // when its database is dropped.
    tables: [Table; Bucket::ALL.len()],
    file: Arc<DatabaseFile>,
    size: SimulatedSize,
    /// The disk space used by the database file and the value file, in bytes.
    disk_bytes: u64,
    epoch: Epoch,
    commit: CommitSeq,
}

struct DatabaseFile {
    redb: redb::Database,
    file: Arc<CheckedFile>,
    values: ValueFile,
    read_cache: ReadCache,
    large_value_bytes: usize,
    name: String,
    number: u64,
}

/// The file format version for a cluster that uses `protocol`, which must be newer than the oldest
/// protocol. A release supports all formats up to that of its newest protocol.
fn format_for_protocol(protocol: u64) -> u64 {
    protocol.saturating_add(VALUE_FILE_FORMAT) - u64::from(protocol::OLDEST)
}

fn table_definition(bucket: Bucket) -> Definition {
    TableDefinition::new(bucket.name())
}

fn create_tables(write: &redb::WriteTransaction) -> Result<(), redb::Error> {
    for bucket in Bucket::ALL {
        write.open_table(table_definition(bucket))?;
    }
    Ok(())
}

impl Database {
    /// Creates file `number` with empty tables, and makes it durable.
    pub(super) fn create(
        disk: Arc<dyn Disk>,
        number: u64,
        options: BackendOptions,
    ) -> Result<Database, Fatal> {
        let file = DatabaseFile::open(disk, number, true, options)?;
        let mut size = SimulatedSize::default();
        size.commit(true);
        let created = file.redb.begin_write().map_err(redb::Error::from).and_then(|mut write| {
            write.set_two_phase_commit(true);
            create_tables(&write)?;
            let mut metadata = write.open_table(METADATA)?;
            metadata.insert(FORMAT, &FIRST_FORMAT.to_le_bytes()[..])?;
            if options.large_value_bytes != usize::MAX {
                metadata.insert(ALLOWS_VALUE_FILE, &1_u64.to_le_bytes()[..])?;
            }
            drop(metadata);
            write_size(&write, &size)?;
            Ok(write.commit()?)
        });
        created.map_err(|error| file.to_fatal(error))?;
        Database::at_last_commit(Arc::new(file), size)
    }

    /// Opens database file `number`, which must have been completely written.
    pub(super) fn open(
        disk: Arc<dyn Disk>,
        number: u64,
        options: BackendOptions,
    ) -> Result<Database, Fatal> {
        let mut file = DatabaseFile::open(disk, number, false, options)?;
        file.check_format()?;
        if file.metadata(ALLOWS_VALUE_FILE)? == 0 {
            file.large_value_bytes = usize::MAX;
        }
        if file.metadata(HAS_VALUE_FILE)? != 0 {
            file.values.open()?;
            // After a process crash, the last commit may be only in the OS page cache. The values
            // that it removed must not be overwritten before it is durable.
            file.file.sync().map_err(|error| files::io_error("syncing", &file.name, error))?;
        }
        file.create_missing_tables().map_err(|error| file.to_fatal(error))?;
        let recorded = file.recorded_size().map_err(|error| file.to_fatal(error))?;
        let mut database = Database::at_last_commit(Arc::new(file), SimulatedSize::default())?;
        database.size = match recorded {
            Some(size) => size,
            None => database.recompute_size()?,
        };
        Ok(database)
    }

    /// Opens a read view of the file's last commit, whose size is `size`.
    fn at_last_commit(file: Arc<DatabaseFile>, size: SimulatedSize) -> Result<Database, Fatal> {
        let read = file.redb.begin_read().map_err(|error| file.to_fatal(error.into()))?;
        let tables = Bucket::ALL.map(|bucket| read.open_table(table_definition(bucket)));
        let mut opened = Vec::with_capacity(tables.len());
        for table in tables {
            opened.push(table.map_err(|error| file.to_fatal(error.into()))?);
        }
        let Ok(tables) = opened.try_into() else {
            return Err(Fatal::Invariant("a table for each bucket".into()));
        };
        let disk_usage =
            |file: &dyn File| file.allocated_bytes().or_else(|| file.len().ok()).unwrap_or(0);
        let disk_bytes = disk_usage(&*file.file) + file.values.file().map_or(0, disk_usage);
        let commit = CommitSeq::default();
        Ok(Database { tables, file, size, disk_bytes, epoch: Epoch::default(), commit })
    }

    /// Computes the size, as if everything stored had just been written.
    fn recompute_size(&self) -> Result<SimulatedSize, Fatal> {
        let mut size = SimulatedSize::default();
        for bucket in Bucket::ALL {
            let mut from = Vec::new();
            loop {
                let page =
                    self.scan_stored(bucket, &from, RECOUNT_BATCH_ENTRIES, RECOUNT_BATCH_BYTES)?;
                let Some((last, _)) = page.last() else { break };
                from = [last, &[0][..]].concat();
                for (key, value) in &page {
                    size.add(bucket, key, value.length());
                }
                size.commit(true);
            }
        }
        // Commit once more, in case the store is empty.
        size.commit(true);
        Ok(size)
    }

    /// Closes the file. This must be its last handle. Dropping the handle does the same without
    /// reporting errors.
    pub(super) fn close(self) -> Result<(), Fatal> {
        let Database { tables, file, .. } = self;
        drop(tables);
        match Arc::try_unwrap(file) {
            Ok(file) => {
                let closed = file.redb.close();
                closed.map_err(|error| redb_to_fatal(&file.name, error.into()))
            }
            Err(file) => Err(Fatal::Invariant(format!("{} is closed while in use", file.name))),
        }
    }

    pub(super) fn number(&self) -> u64 {
        self.file.number
    }

    /// Persists redb's free-page state, which the next startup would otherwise have to rebuild.
    pub(super) fn record_free_pages(&self) -> Result<(), Fatal> {
        let file = &self.file;
        let committed = file.redb.begin_write().map_err(redb::Error::from).and_then(|mut write| {
            write.set_quick_repair(true);
            Ok(write.commit()?)
        });
        committed.map_err(|error| file.to_fatal(error))
    }

    /// Records a clean shutdown, which speeds up the next startup. The file must not change
    /// afterwards.
    pub(super) fn record_clean_shutdown(&self, disk: &dyn Disk) -> Result<(), Fatal> {
        self.record_free_pages()?;
        let file = &self.file;
        clean_shutdown::write_record(disk, file.number, &file.file)
            .map_err(|error| file.to_fatal(redb::Error::Io(error)))
    }

    /// See [`CheckedFile::scrub`]. No commit may run concurrently.
    pub(super) fn scrub(&self, offset: u64, bytes: usize) -> Result<usize, Fatal> {
        self.file
            .file
            .scrub(offset, bytes)
            .map_err(|error| self.file.to_fatal(redb::Error::Io(error)))
    }

    pub(super) fn size(&self) -> &SimulatedSize {
        &self.size
    }

    /// The bytes that the files take on the disk.
    pub(super) fn disk_bytes(&self) -> u64 {
        self.disk_bytes
    }

    /// The minimum size of a value that this database stores in the value file.
    pub(super) fn large_value_bytes(&self) -> usize {
        self.file.large_value_bytes
    }

    /// The value file that this commit's locators point into.
    pub(super) fn values(&self) -> &ValueFile {
        &self.file.values
    }

    #[cfg(test)]
    pub(super) fn format(&self) -> u64 {
        self.file.metadata(FORMAT).unwrap()
    }

    /// Simulates a commit by an early build of 0.1.0, without [`SIZE`]. If `recorded` is true, the
    /// existing size record is kept.
    #[cfg(test)]
    pub(super) fn commit_without_size(&self, recorded: bool) {
        let write = self.file.redb.begin_write().unwrap();
        let mut metadata = write.open_table(METADATA).unwrap();
        metadata.insert(LIVE_BYTES, &(self.size.entries_bytes() + 1).to_le_bytes()[..]).unwrap();
        if !recorded {
            metadata.remove(SIZE).unwrap();
        }
        drop(metadata);
        write.commit().unwrap();
    }

    pub(super) fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>, Fatal> {
        self.get_stored(bucket, key)?.map(|stored| self.file.values.read(stored)).transpose()
    }

    /// Like [`Database::get`] for the key bucket, but bypasses the read cache.
    pub(super) fn get_uncached(&self, key: &[u8]) -> Result<Option<Bytes>, Fatal> {
        let stored = self.find_in_table(Bucket::Key, key)?;
        stored.map(|stored| self.file.values.read(stored)).transpose()
    }

    /// Like [`Database::get`], but returns the locator of a large value instead of reading it.
    pub(super) fn get_stored(
        &self,
        bucket: Bucket,
        key: &[u8],
    ) -> Result<Option<StoredValue>, Fatal> {
        let read = || self.find_in_table(bucket, key);
        match bucket {
            Bucket::Key => self.file.read_cache.get_or_read(self.commit, key, read),
            _ => read(),
        }
    }

    /// See [`ReadCache::evict_unused`].
    pub(super) fn evict_unread(&self) {
        self.file.read_cache.evict_unused();
    }

    /// Whether `revisions` only appends after the last one in this commit.
    fn is_append_only(&self, revisions: &BucketChanges<'_>) -> Result<bool, Fatal> {
        let firsts = [revisions.deleted.first().copied(), revisions.puts.first().map(|it| it.key)];
        let Some(first) = firsts.into_iter().flatten().min() else { return Ok(true) };
        let last = self.tables[Bucket::Key as usize].last();
        let last = last.map_err(|error| self.file.to_fatal(error.into()))?;
        Ok(last.is_none_or(|(last, _)| last.value() < first))
    }

    fn find_in_table(&self, bucket: Bucket, key: &[u8]) -> Result<Option<StoredValue>, Fatal> {
        let stored = self.tables[bucket as usize].get(key);
        match stored.map_err(|error| self.file.to_fatal(error.into()))? {
            Some(stored) => Ok(Some(self.file.verify_record(bucket, key, stored.value())?.into())),
            None => Ok(None),
        }
    }

    /// Returns up to `limit` entries starting at `from`. Stops once they total `bytes`, but returns
    /// at least one entry if any exists.
    pub(super) fn scan(
        &self,
        bucket: Bucket,
        from: &[u8],
        limit: usize,
        bytes: usize,
    ) -> Result<Entries, Fatal> {
        self.file.values.read_all(self.scan_stored(bucket, from, limit, bytes)?)
    }

    /// Like [`Database::scan`], but returns locators instead of reading large values.
    pub(super) fn scan_stored(
        &self,
        bucket: Bucket,
        from: &[u8],
        limit: usize,
        bytes: usize,
    ) -> Result<Vec<(Bytes, StoredValue)>, Fatal> {
        let entries = self.tables[bucket as usize].range(from..);
        let mut entries = entries.map_err(|error| self.file.to_fatal(error.into()))?;
        let (mut page, mut read) = (Vec::new(), 0);
        while page.len() < limit && (page.is_empty() || read < bytes) {
            let Some(entry) = entries.next() else { break };
            let (key, value) = entry.map_err(|error| self.file.to_fatal(error.into()))?;
            let value =
                StoredValue::from(self.file.verify_record(bucket, key.value(), value.value())?);
            read += key.value().len() + value.length();
            page.push((Bytes::copy_from_slice(key.value()), value));
        }
        Ok(page)
    }

    /// Calls `visit` for all entries of a bucket, in key order, until it fails.
    pub(super) fn visit(&self, bucket: Bucket, visit: &mut VisitFn<'_>) -> Result<(), Fatal> {
        self.visit_page(bucket, &[], usize::MAX, visit).map(drop)
    }

    /// Like [`Database::visit`], from the key `from` until the entries total `bytes`, but at least
    /// for one. Returns the next key, if there is one.
    pub(super) fn visit_page(
        &self,
        bucket: Bucket,
        from: &[u8],
        bytes: usize,
        visit: &mut VisitFn<'_>,
    ) -> Result<Option<Bytes>, Fatal> {
        // Batch consecutive large values, so that adjacent ones are read together.
        let (mut batch, mut buffer) = (Vec::new(), Vec::new());
        let mut read = |batch: &mut Vec<(Bytes, StoredValue)>, visit: &mut VisitFn<'_>| {
            let visit = |index: usize, value: &[u8]| visit(&batch[index].0, value);
            self.file.values.visit(&values::locators(batch), &mut buffer, visit)?;
            batch.clear();
            Ok::<_, Fatal>(())
        };
        let next = self.visit_records(bucket, from, bytes, &mut |key, record| {
            if let Record::Locator(locator) = record {
                batch.push((Bytes::copy_from_slice(key), StoredValue::Located(locator)));
                if batch.len() < PAGE_ENTRIES {
                    return Ok(());
                }
            }
            if !batch.is_empty() {
                read(&mut batch, visit)?;
            }
            match record {
                Record::Value(value) => visit(key, value),
                Record::Locator(_) => Ok(()),
            }
        })?;
        read(&mut batch, visit).map(|()| next)
    }

    fn visit_records(
        &self,
        bucket: Bucket,
        from: &[u8],
        bytes: usize,
        visit: &mut VisitRecord<'_>,
    ) -> Result<Option<Bytes>, Fatal> {
        let (entries, mut read) = (self.tables[bucket as usize].range(from..), 0);
        for entry in entries.map_err(|error| self.file.to_fatal(error.into()))? {
            let (key, stored) = entry.map_err(|error| self.file.to_fatal(error.into()))?;
            if read > 0 && read >= bytes {
                return Ok(Some(Bytes::copy_from_slice(key.value())));
            }
            let record = self.file.verify_record(bucket, key.value(), stored.value())?;
            read += key.value().len() + record.value_length();
            visit(key.value(), record)?;
        }
        Ok(None)
    }

    /// The locators of all large values.
    fn locators(&self) -> Result<Vec<Locator>, Fatal> {
        let mut locators = Vec::new();
        if self.file.values.file().is_some() {
            self.visit_records(Bucket::Key, &[], usize::MAX, &mut |_, record| {
                if let Record::Locator(locator) = record {
                    locators.push(locator);
                }
                Ok(())
            })?;
        }
        Ok(locators)
    }

    /// Writes `changes` in one durable transaction; returns the database after them.
    pub(super) fn commit(&self, changes: &Changes<'_>) -> Result<Database, Fatal> {
        self.write(changes, false, redb::Durability::Immediate)
    }

    /// Like [`Database::commit`], for a new file that is not complete yet and so has no free pages.
    pub(super) fn commit_packed(&self, changes: &Changes<'_>) -> Result<Database, Fatal> {
        self.write(changes, true, redb::Durability::Immediate)
    }

    /// Writes `changes`, which the next [`Database::commit_packed`] makes durable.
    /// Only for a file that is not complete yet.
    pub(super) fn stage(&self, changes: &Changes<'_>) -> Result<Database, Fatal> {
        self.write(changes, true, redb::Durability::None)
    }

    /// Fsyncs the staged writes, so that the final fsync is short.
    pub(super) fn sync_staged(&self) -> Result<(), Fatal> {
        let DatabaseFile { file, values, name, .. } = &*self.file;
        values.sync()?;
        file.sync().map_err(|error| files::io_error("syncing", name, error))
    }

    fn write(
        &self,
        changes: &Changes<'_>,
        packed: bool,
        durability: redb::Durability,
    ) -> Result<Database, Fatal> {
        let (file, mut size) = (&self.file, self.size.clone());
        let revisions = &changes[Bucket::Key as usize];
        let commit = self.commit.next(!self.is_append_only(revisions)?);
        let is_first_value = file.values.file().is_none();
        let large = revisions.puts.iter().map(|put| put.value);
        let large: Vec<_> = large.filter(|value| value.len() >= file.large_value_bytes).collect();
        file.values.reclaim()?;
        let added = file.values.write(&large, || self.locators())?;
        if matches!(durability, redb::Durability::Immediate) {
            file.values.sync()?;
        }
        let mut removed = Vec::new();
        if file.file.allocated_bytes().is_some() {
            size.track_disk_usage(self.disk_bytes);
        }
        let committed = file.redb.begin_write().map_err(redb::Error::from).and_then(|mut write| {
            // Without two-phase commit, redb could roll back to an older commit if a page of the
            // newest one is corrupt.
            write.set_two_phase_commit(matches!(durability, redb::Durability::Immediate));
            write.set_durability(durability)?;
            if is_first_value && !added.is_empty() {
                write.open_table(METADATA)?.insert(HAS_VALUE_FILE, &1_u64.to_le_bytes()[..])?;
                raise_format(&write, VALUE_FILE_FORMAT)?;
            }
            if matches!(durability, redb::Durability::Immediate) {
                assert!(file.values.is_synced(), "a value must be durable before its locator");
            }
            removed = file.write_changes(&write, changes, added, &mut size)?;
            size.commit(packed);
            write_size(&write, &size)?;
            Ok(write.commit()?)
        });
        committed.map_err(|error| file.to_fatal(error))?;
        file.values.retire(&self.epoch, removed);
        Ok(Database { commit, ..Database::at_last_commit(file.clone(), size)? })
    }
}

/// Sets the file's format to `format`, unless it has a later one.
fn raise_format(write: &redb::WriteTransaction, format: u64) -> Result<(), redb::Error> {
    let mut metadata = write.open_table(METADATA)?;
    let format = format.max(decode_u64(metadata.get(FORMAT)?));
    metadata.insert(FORMAT, &format.to_le_bytes()[..])?;
    Ok(())
}

fn write_size(write: &redb::WriteTransaction, size: &SimulatedSize) -> Result<(), redb::Error> {
    let mut metadata = write.open_table(METADATA)?;
    metadata.insert(LIVE_BYTES, &size.entries_bytes().to_le_bytes()[..])?;
    metadata.insert(SIZE, &size.to_record()[..])?;
    Ok(())
}

/// Decodes a number from the [`METADATA`] table; 0 if it is missing.
fn decode_u64(stored: Option<redb::AccessGuard<'_, &'static [u8]>>) -> u64 {
    let bytes = stored.and_then(|stored| stored.value().try_into().ok());
    bytes.map_or(0, u64::from_le_bytes)
}

impl DatabaseFile {
    fn open(
        disk: Arc<dyn Disk>,
        number: u64,
        create: bool,
        options: BackendOptions,
    ) -> Result<Self, Fatal> {
        let name = files::database_name(number);
        let file = disk.open(&name, create).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound if !create => files::missing_error(&name),
            _ => files::io_error("opening", &name, error),
        })?;
        let length = file.len().map_err(|error| files::io_error("measuring", &name, error))?;
        if !create && length == 0 {
            let detail = "the file is empty".to_owned();
            return Err(Fatal::Corrupt { file: name, offset: 0, detail });
        }
        let file = Arc::new(CheckedFile::new(file));
        let storage = RedbStorage { file: file.clone() };
        let mut builder = redb::Builder::new();
        // Verify every page, unless the file is unchanged since a clean shutdown. Otherwise redb
        // would trust the pages, and could panic later.
        let is_unchanged = !create && clean_shutdown::is_unchanged(&*disk, number, &file)?;
        let page_bytes = usize::try_from(length / PAGE_CACHE_DIVISOR).unwrap_or(usize::MAX);
        let page_bytes = page_bytes.max(PAGE_CACHE_BYTES).min(options.cache_bytes);
        builder.set_cache_size(page_bytes);
        builder.set_check_integrity_on_open(!is_unchanged && !options.disk_detects_corruption);
        let opened = builder.create_with_backend(storage);
        let redb = opened.map_err(|error| match redb_to_fatal(&name, error.into()) {
            Fatal::Backend(detail) => Fatal::Corrupt { file: name.clone(), offset: 0, detail },
            fatal => fatal,
        })?;
        let (values, large_value_bytes) = (ValueFile::new(disk, number), options.large_value_bytes);
        let read_cache = ReadCache::new(options.cache_bytes - page_bytes);
        Ok(DatabaseFile { redb, file, values, read_cache, large_value_bytes, name, number })
    }

    /// The number stored under `name` in the metadata table; 0 if there is none.
    fn metadata(&self, name: &[u8]) -> Result<u64, Fatal> {
        let read = || Ok(decode_u64(self.redb.begin_read()?.open_table(METADATA)?.get(name)?));
        read().map_err(|error| self.to_fatal(error))
    }

    /// Writes `changes` into the tables of `write`, with the locators `added` in place of their
    /// large values, and updates `size`. Returns the locators of the removed values.
    fn write_changes(
        &self,
        write: &redb::WriteTransaction,
        changes: &Changes<'_>,
        added: Vec<Locator>,
        size: &mut SimulatedSize,
    ) -> Result<Vec<Locator>, redb::Error> {
        let (mut added, mut removed) = (added.into_iter(), Vec::new());
        for (bucket, BucketChanges { deleted, puts }) in Bucket::ALL.into_iter().zip(changes) {
            if deleted.is_empty() && puts.is_empty() {
                continue;
            }
            let mut table = write.open_table(table_definition(bucket))?;
            let mut on_removed = |key: &[u8], old: &[u8], size: &mut SimulatedSize| {
                let locator = stored_locator(bucket, key, old);
                let inline = old.len().saturating_sub(CHECKSUM_BYTES);
                size.remove(bucket, key, locator.map_or(inline, |locator| locator.length()));
                removed.extend(locator);
            };
            remove_all(&mut table, deleted, |key, old| on_removed(key, old, size))?;
            let mut record = Vec::new();
            let mut encode = |key: &[u8], value: &[u8], record: &mut Vec<u8>| {
                let is_large = bucket == Bucket::Key && value.len() >= self.large_value_bytes;
                let locator = is_large.then(|| added.next().expect("a large value has a locator"));
                locator.map_or(Record::Value(value), Record::Locator).encode(bucket, key, record);
            };
            let appended = table
                .last()?
                .map_or(0, |(last, _)| puts.partition_point(|put| put.key <= last.value()));
            for &Put { key, value } in &puts[..appended] {
                encode(key, value, &mut record);
                if let Some(old) = table.insert(key, &record[..])? {
                    on_removed(key, old.value(), size);
                }
                size.add(bucket, key, value.len());
            }
            // A cursor builds whole leaves from the keys after the last one: every new revision,
            // and all of a restore or a defragmentation.
            let mut cursor = table.upper_bound_mut(Bound::<&[u8]>::Unbounded)?;
            for &Put { key, value } in &puts[appended..] {
                encode(key, value, &mut record);
                cursor.insert_before(key, &record[..])?;
                size.add(bucket, key, value.len());
            }
            cursor.close()?;
        }
        assert_eq!(added.len(), 0, "a written value is not referenced");
        let cluster = &changes[Bucket::Cluster as usize].puts;
        if let Some(put) = cluster.iter().find(|put| put.key == super::PROTOCOL_KEY) {
            let protocol = put.value.try_into().map_or(0, u64::from_le_bytes);
            raise_format(write, format_for_protocol(protocol))?;
        }
        Ok(removed)
    }

    /// Rejects a file from a newer release, before it is read or changed.
    fn check_format(&self) -> Result<(), Fatal> {
        let known = format_for_protocol(protocol::NEWEST.into());
        match self.metadata(FORMAT)? {
            0 => Err(self.corruption_error("it has no format number".to_owned())),
            format if format > known => {
                Err(Fatal::Newer { file: self.name.clone(), format, known })
            }
            _ => Ok(()),
        }
    }

    /// Creates the tables of buckets that were added after the file was written.
    fn create_missing_tables(&self) -> Result<(), redb::Error> {
        let present = self.redb.begin_read()?.list_tables()?.count();
        // Expect one table per bucket, plus the metadata table.
        if present > Bucket::ALL.len() {
            return Ok(());
        }
        let mut write = self.redb.begin_write()?;
        write.set_two_phase_commit(true);
        create_tables(&write)?;
        Ok(write.commit()?)
    }

    /// The size that the last commit recorded; `None` if an early build of 0.1.0, which wrote no
    /// such record, made the last commit.
    fn recorded_size(&self) -> Result<Option<SimulatedSize>, redb::Error> {
        let metadata = self.redb.begin_read()?.open_table(METADATA)?;
        let size =
            metadata.get(SIZE)?.and_then(|record| SimulatedSize::from_record(record.value()));
        let live_bytes = decode_u64(metadata.get(LIVE_BYTES)?);
        Ok(size.filter(|size| size.entries_bytes() == live_bytes))
    }

    /// Verifies the checksum of `stored`, and returns the record in it.
    fn verify_record<'a>(
        &self,
        bucket: Bucket,
        key: &[u8],
        stored: &'a [u8],
    ) -> Result<Record<'a>, Fatal> {
        if let Some(record) = Record::verify(bucket, key, stored) {
            return Ok(record);
        }
        let (key, bucket) = (hex(key), bucket.name());
        let detail = format!("the value at {key} in '{bucket}' fails its checksum");
        Err(self.corruption_error(detail))
    }

    fn corruption_error(&self, detail: String) -> Fatal {
        Fatal::Corrupt { file: self.name.clone(), offset: 0, detail }
    }

    fn to_fatal(&self, error: redb::Error) -> Fatal {
        let Some(offset) = self.file.corrupt_offset() else {
            return redb_to_fatal(&self.name, error);
        };
        let detail = "the page has changed since it was written".to_owned();
        Fatal::Corrupt { file: self.name.clone(), offset, detail }
    }
}

fn redb_to_fatal(file: &str, error: redb::Error) -> Fatal {
    match error {
        redb::Error::Io(source)
            if matches!(
                source.kind(),
                io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData
            ) =>
        {
            let detail = format!("the file is truncated, unreadable, or not a database ({source})");
            Fatal::Corrupt { file: file.to_owned(), offset: 0, detail }
        }
        redb::Error::Io(source) => files::io_error("using", file, source),
        redb::Error::Corrupted(detail) => {
            Fatal::Corrupt { file: file.to_owned(), offset: 0, detail }
        }
        other => Fatal::Backend(format!("{file}: {other}")),
    }
}

/// Adapts a platform file to redb's storage backend.
struct RedbStorage {
    file: Arc<dyn File>,
}

impl fmt::Debug for RedbStorage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Storage")
    }
}

impl redb::StorageBackend for RedbStorage {
    fn len(&self) -> Result<u64, redb::BackendError> {
        Ok(self.file.len()?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), redb::BackendError> {
        Ok(self.file.read_exact_at(offset, out)?)
    }

    fn set_len(&self, len: u64) -> Result<(), redb::BackendError> {
        Ok(self.file.set_len(len)?)
    }

    fn sync_data(&self) -> Result<(), redb::BackendError> {
        Ok(self.file.sync()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), redb::BackendError> {
        Ok(self.file.write_at(offset, data)?)
    }
}
