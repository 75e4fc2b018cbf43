//! One database: a redb file with a checksum for every value, and the file of its large values.

use std::fmt;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use redb::{ReadOnlyTable, ReadableDatabase, ReadableTable, TableDefinition};

use super::checked::CheckedFile;
use super::contents::PAGE_ENTRIES;
use super::found::{Commit, Found};
use super::layer::Layer;
use super::record::{CHECKSUM, LOCATOR_MARK, Record, checksum, stored_locator};
use super::removal::remove_all;
use super::size::Size;
use super::values::{self, Epoch, Locator, Stored, ValueFile};
use super::{BackendOptions, Bucket, Entries, Visit, closed, files};
use crate::error::{Fatal, hex};
use crate::platform::{Disk, File};
use crate::protocol;

type Definition = TableDefinition<'static, &'static [u8], &'static [u8]>;
type Table = ReadOnlyTable<&'static [u8], &'static [u8]>;
type VisitRecord<'a> = dyn FnMut(&[u8], Record<'_>) -> Result<(), Fatal> + 'a;

/// Information about the file itself: its format and size. The values are numbers in little-endian
/// bytes, in a table of the same type as all others, because each type of table adds much of redb's
/// code.
const ABOUT: Definition = TableDefinition::new("coracle");
const FORMAT: &[u8] = b"format";
/// The format of a new file, which has all values in itself.
const FIRST_FORMAT: u64 = 1;
/// The format from the commit on that stores the first [`Locator`].
const VALUE_FILE_FORMAT: u64 = 2;
/// Set from that commit on, because a later format does not tell whether there is such a file.
const HAS_VALUE_FILE: &[u8] = b"value file";
/// Set in a database that may get such a file. One that an earlier release has created gets none,
/// so that a member can return to that release. A defragmentation creates a new database.
const ALLOWS_VALUE_FILE: &[u8] = b"allows value file";
/// The bytes of all entries, which releases without [`SIZE`] read and update.
const LIVE_BYTES: &[u8] = b"live bytes";
/// The record of the file's [`Size`].
const SIZE: &[u8] = b"size";
/// If a database has no record of its size, it is computed as if commits of so many entries, or
/// about so many bytes, had written it.
const COUNTED_AT_ONCE: usize = 10_000;
const COUNTED_BYTES: usize = 16 << 20;
/// redb's cache gets this many bytes, or this part of the file's length at the start if that is
/// more. That holds the tree's branches and the pages of a commit.
const PAGE_CACHE_BYTES: usize = 8 << 20;
const PAGE_CACHE_PART: u64 = 32;

/// A database file at one commit. Reads return the data of that commit.
pub(super) struct Database {
    // Declared before the file, so that it is dropped first: redb ends reads when its database is
    // dropped.
    tables: [Table; Bucket::ALL.len()],
    file: Arc<DatabaseFile>,
    size: Size,
    /// What both files take on the disk.
    disk_bytes: u64,
    epoch: Epoch,
    commit: Commit,
}

struct DatabaseFile {
    redb: redb::Database,
    file: Arc<CheckedFile>,
    values: ValueFile,
    found: Found,
    large_value_bytes: usize,
    name: String,
    number: u64,
}

/// The format of a file whose cluster uses `protocol`, if that is newer than the oldest. A release
/// knows the formats up to that of its newest protocol.
fn format_of(protocol: u64) -> u64 {
    protocol.saturating_add(VALUE_FILE_FORMAT) - u64::from(protocol::OLDEST)
}

fn definition(bucket: Bucket) -> Definition {
    TableDefinition::new(bucket.name())
}

fn make_tables(write: &redb::WriteTransaction) -> Result<(), redb::Error> {
    for bucket in Bucket::ALL {
        write.open_table(definition(bucket))?;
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
        let mut size = Size::default();
        size.commit(true);
        let created = file.redb.begin_write().map_err(redb::Error::from).and_then(|mut write| {
            write.set_two_phase_commit(true);
            make_tables(&write)?;
            let mut about = write.open_table(ABOUT)?;
            about.insert(FORMAT, &FIRST_FORMAT.to_le_bytes()[..])?;
            if options.large_value_bytes != usize::MAX {
                about.insert(ALLOWS_VALUE_FILE, &1_u64.to_le_bytes()[..])?;
            }
            drop(about);
            write_size(&write, &size)?;
            Ok(write.commit()?)
        });
        created.map_err(|error| file.failed(error))?;
        Database::read(Arc::new(file), size)
    }

    /// Opens the complete file `number`.
    pub(super) fn open(
        disk: Arc<dyn Disk>,
        number: u64,
        options: BackendOptions,
    ) -> Result<Database, Fatal> {
        let mut file = DatabaseFile::open(disk, number, false, options)?;
        file.check_format()?;
        if file.about(ALLOWS_VALUE_FILE)? == 0 {
            file.large_value_bytes = usize::MAX;
        }
        if file.about(HAS_VALUE_FILE)? != 0 {
            file.values.open()?;
            // If only the process crashed, the last commit may be in the page cache alone. The
            // values that it removed must not be overwritten before it is durable.
            file.file.sync().map_err(|error| files::failed("syncing", &file.name, error))?;
        }
        file.complete_tables().map_err(|error| file.failed(error))?;
        let recorded = file.recorded_size().map_err(|error| file.failed(error))?;
        let mut database = Database::read(Arc::new(file), Size::default())?;
        database.size = match recorded {
            Some(size) => size,
            None => database.count()?,
        };
        Ok(database)
    }

    /// The file's data at its last commit; `size` is that commit's.
    fn read(file: Arc<DatabaseFile>, size: Size) -> Result<Database, Fatal> {
        let read = file.redb.begin_read().map_err(|error| file.failed(error.into()))?;
        let tables = Bucket::ALL.map(|bucket| read.open_table(definition(bucket)));
        let mut opened = Vec::with_capacity(tables.len());
        for table in tables {
            opened.push(table.map_err(|error| file.failed(error.into()))?);
        }
        let Ok(tables) = opened.try_into() else {
            return Err(Fatal::Invariant("a table for each bucket".into()));
        };
        let taken = |file: &dyn File| file.allocated().or_else(|| file.len().ok()).unwrap_or(0);
        let disk_bytes = taken(&*file.file) + file.values.file().map_or(0, taken);
        let commit = Commit::default();
        Ok(Database { tables, file, size, disk_bytes, epoch: Epoch::default(), commit })
    }

    /// Computes the size, as if everything stored had just been written.
    fn count(&self) -> Result<Size, Fatal> {
        let mut size = Size::default();
        for bucket in Bucket::ALL {
            let mut from = Vec::new();
            loop {
                let page = self.scan_stored(bucket, &from, COUNTED_AT_ONCE, COUNTED_BYTES)?;
                let Some((last, _)) = page.last() else { break };
                from = [last, &[0][..]].concat();
                for (key, value) in &page {
                    size.add(bucket, key, value.length());
                }
                size.commit(true);
            }
        }
        // The store may have been empty.
        size.commit(true);
        Ok(size)
    }

    /// Closes the file, of which this must be the last handle. Dropping it does the same without
    /// reporting errors.
    pub(super) fn close(self) -> Result<(), Fatal> {
        let Database { tables, file, .. } = self;
        drop(tables);
        match Arc::try_unwrap(file) {
            Ok(file) => {
                let closed = file.redb.close();
                closed.map_err(|error| redb_failed(&file.name, error.into()))
            }
            Err(file) => Err(Fatal::Invariant(format!("{} is closed while in use", file.name))),
        }
    }

    pub(super) fn number(&self) -> u64 {
        self.file.number
    }

    /// Stores which pages are free. Otherwise the next start would have to find them.
    pub(super) fn record_free_pages(&self) -> Result<(), Fatal> {
        let file = &self.file;
        let committed = file.redb.begin_write().map_err(redb::Error::from).and_then(|mut write| {
            write.set_quick_repair(true);
            Ok(write.commit()?)
        });
        committed.map_err(|error| file.failed(error))
    }

    /// Makes the next start quicker. The file must not change any more.
    pub(super) fn record_close(&self, disk: &dyn Disk) -> Result<(), Fatal> {
        self.record_free_pages()?;
        let file = &self.file;
        closed::record(disk, file.number, &file.file)
            .map_err(|error| file.failed(redb::Error::Io(error)))
    }

    /// See [`CheckedFile::scrub`]. No commit may run meanwhile.
    pub(super) fn scrub(&self, offset: u64, bytes: usize) -> Result<usize, Fatal> {
        self.file
            .file
            .scrub(offset, bytes)
            .map_err(|error| self.file.failed(redb::Error::Io(error)))
    }

    pub(super) fn size(&self) -> &Size {
        &self.size
    }

    /// The bytes that the files take on the disk.
    pub(super) fn disk_bytes(&self) -> u64 {
        self.disk_bytes
    }

    /// The size from which this database puts a value into the file of values.
    pub(super) fn large_value_bytes(&self) -> usize {
        self.file.large_value_bytes
    }

    /// The file from which the locators of this commit are read.
    pub(super) fn values(&self) -> &ValueFile {
        &self.file.values
    }

    #[cfg(test)]
    pub(super) fn format(&self) -> u64 {
        self.file.about(FORMAT).unwrap()
    }

    /// Commits like releases without [`SIZE`], in a file with or without such a record.
    #[cfg(test)]
    pub(super) fn write_as_before_sizes(&self, recorded: bool) {
        let write = self.file.redb.begin_write().unwrap();
        let mut about = write.open_table(ABOUT).unwrap();
        about.insert(LIVE_BYTES, &(self.size.entries() + 1).to_le_bytes()[..]).unwrap();
        if !recorded {
            about.remove(SIZE).unwrap();
        }
        drop(about);
        write.commit().unwrap();
    }

    pub(super) fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>, Fatal> {
        self.find(bucket, key)?.map(|stored| self.file.values.read(stored)).transpose()
    }

    /// As [`Database::get`] for a revision, which is not added to the cache.
    pub(super) fn get_uncached(&self, key: &[u8]) -> Result<Option<Bytes>, Fatal> {
        let stored = self.find_in_table(Bucket::Key, key)?;
        stored.map(|stored| self.file.values.read(stored)).transpose()
    }

    /// As [`Database::get`], without reading a large value.
    pub(super) fn find(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Stored>, Fatal> {
        let read = || self.find_in_table(bucket, key);
        match bucket {
            Bucket::Key => self.file.found.get_or_read(self.commit, key, read),
            _ => read(),
        }
    }

    /// See [`Found::release_unused`].
    pub(super) fn release_unread(&self) {
        self.file.found.release_unused();
    }

    /// Whether `layer` only adds revisions behind those that this commit has.
    fn is_extended_by(&self, layer: &Layer) -> Result<bool, Fatal> {
        let Some(first) = layer.entries(Bucket::Key).keys().next() else { return Ok(true) };
        let last = self.tables[Bucket::Key as usize].last();
        let last = last.map_err(|error| self.file.failed(error.into()))?;
        Ok(last.is_none_or(|(last, _)| last.value() < &first[..]))
    }

    fn find_in_table(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Stored>, Fatal> {
        let stored = self.tables[bucket as usize].get(key);
        match stored.map_err(|error| self.file.failed(error.into()))? {
            Some(stored) => Ok(Some(self.file.verified(bucket, key, stored.value())?.into())),
            None => Ok(None),
        }
    }

    /// Up to `limit` entries from `from` on. Stops once they have `bytes`, but returns at least one
    /// if there is one.
    pub(super) fn scan(
        &self,
        bucket: Bucket,
        from: &[u8],
        limit: usize,
        bytes: usize,
    ) -> Result<Entries, Fatal> {
        self.file.values.read_all(self.scan_stored(bucket, from, limit, bytes)?)
    }

    /// As [`Database::scan`], without reading large values.
    pub(super) fn scan_stored(
        &self,
        bucket: Bucket,
        from: &[u8],
        limit: usize,
        bytes: usize,
    ) -> Result<Vec<(Bytes, Stored)>, Fatal> {
        let entries = self.tables[bucket as usize].range(from..);
        let mut entries = entries.map_err(|error| self.file.failed(error.into()))?;
        let (mut page, mut read) = (Vec::new(), 0);
        while page.len() < limit && (page.is_empty() || read < bytes) {
            let Some(entry) = entries.next() else { break };
            let (key, value) = entry.map_err(|error| self.file.failed(error.into()))?;
            let value = Stored::from(self.file.verified(bucket, key.value(), value.value())?);
            read += key.value().len() + value.length();
            page.push((Bytes::copy_from_slice(key.value()), value));
        }
        Ok(page)
    }

    /// Calls `visit` for all entries of a bucket, in key order, until it fails.
    pub(super) fn visit(&self, bucket: Bucket, visit: &mut Visit<'_>) -> Result<(), Fatal> {
        // Consecutive large values wait here, so that adjacent ones are read together.
        let (mut waiting, mut buffer) = (Vec::new(), Vec::new());
        let mut read = |waiting: &mut Vec<(Bytes, Stored)>, visit: &mut Visit<'_>| {
            let visit = |index: usize, value: &[u8]| visit(&waiting[index].0, value);
            self.file.values.visit(&values::locators(waiting), &mut buffer, visit)?;
            waiting.clear();
            Ok::<_, Fatal>(())
        };
        self.visit_records(bucket, &mut |key, record| {
            if let Record::Locator(locator) = record {
                waiting.push((Bytes::copy_from_slice(key), Stored::Located(locator)));
                if waiting.len() < PAGE_ENTRIES {
                    return Ok(());
                }
            }
            if !waiting.is_empty() {
                read(&mut waiting, visit)?;
            }
            match record {
                Record::Value(value) => visit(key, value),
                Record::Locator(_) => Ok(()),
            }
        })?;
        read(&mut waiting, visit)
    }

    fn visit_records(&self, bucket: Bucket, visit: &mut VisitRecord<'_>) -> Result<(), Fatal> {
        let entries = self.tables[bucket as usize].range::<&[u8]>(..);
        for entry in entries.map_err(|error| self.file.failed(error.into()))? {
            let (key, stored) = entry.map_err(|error| self.file.failed(error.into()))?;
            visit(key.value(), self.file.verified(bucket, key.value(), stored.value())?)?;
        }
        Ok(())
    }

    /// The locators of all large values.
    fn locators(&self) -> Result<Vec<Locator>, Fatal> {
        let mut locators = Vec::new();
        if self.file.values.file().is_some() {
            self.visit_records(Bucket::Key, &mut |_, record| {
                if let Record::Locator(locator) = record {
                    locators.push(locator);
                }
                Ok(())
            })?;
        }
        Ok(locators)
    }

    /// Writes `layer` in one durable transaction; returns the database after it.
    pub(super) fn commit(&self, layer: &Layer) -> Result<Database, Fatal> {
        self.write(layer, false, redb::Durability::Immediate)
    }

    /// The same for a file that is not complete yet, and so has no free pages.
    pub(super) fn commit_packed(&self, layer: &Layer) -> Result<Database, Fatal> {
        self.write(layer, true, redb::Durability::Immediate)
    }

    /// Writes `layer` without making it durable; the next [`Database::commit_packed`] does that.
    /// Only for a file that is not complete yet.
    pub(super) fn stage(&self, layer: &Layer) -> Result<Database, Fatal> {
        self.write(layer, true, redb::Durability::None)
    }

    /// Syncs what was staged, so that the last sync is short.
    pub(super) fn sync_staged(&self) -> Result<(), Fatal> {
        let DatabaseFile { file, values, name, .. } = &*self.file;
        values.sync()?;
        file.sync().map_err(|error| files::failed("syncing", name, error))
    }

    fn write(
        &self,
        layer: &Layer,
        packed: bool,
        durability: redb::Durability,
    ) -> Result<Database, Fatal> {
        let (file, mut size) = (&self.file, self.size.clone());
        let commit = self.commit.next(!self.is_extended_by(layer)?);
        let is_first_value = file.values.file().is_none();
        let large = layer.entries(Bucket::Key).values().flatten();
        let large: Vec<_> = large.filter(|value| value.len() >= file.large_value_bytes).collect();
        file.values.reclaim()?;
        let added = file.values.write(&large, || self.locators())?;
        if matches!(durability, redb::Durability::Immediate) {
            file.values.sync()?;
        }
        let mut removed = Vec::new();
        if file.file.allocated().is_some() {
            size.cover(self.disk_bytes);
        }
        let committed = file.redb.begin_write().map_err(redb::Error::from).and_then(|mut write| {
            // Without two phases, redb could return to an older commit if a page of the newest one
            // is damaged.
            write.set_two_phase_commit(matches!(durability, redb::Durability::Immediate));
            write.set_durability(durability)?;
            if is_first_value && !added.is_empty() {
                write.open_table(ABOUT)?.insert(HAS_VALUE_FILE, &1_u64.to_le_bytes()[..])?;
                raise_format(&write, VALUE_FILE_FORMAT)?;
            }
            if matches!(durability, redb::Durability::Immediate) {
                assert!(file.values.is_synced(), "a value must be durable before its locator");
            }
            removed = file.write_layer(&write, layer, added, &mut size)?;
            size.commit(packed);
            write_size(&write, &size)?;
            Ok(write.commit()?)
        });
        committed.map_err(|error| file.failed(error))?;
        file.values.retire(&self.epoch, removed);
        Ok(Database { commit, ..Database::read(file.clone(), size)? })
    }
}

/// Sets the file's format to `format`, unless it has a later one.
fn raise_format(write: &redb::WriteTransaction, format: u64) -> Result<(), redb::Error> {
    let mut about = write.open_table(ABOUT)?;
    let format = format.max(number(about.get(FORMAT)?));
    about.insert(FORMAT, &format.to_le_bytes()[..])?;
    Ok(())
}

fn write_size(write: &redb::WriteTransaction, size: &Size) -> Result<(), redb::Error> {
    let mut about = write.open_table(ABOUT)?;
    about.insert(LIVE_BYTES, &size.entries().to_le_bytes()[..])?;
    about.insert(SIZE, &size.record()[..])?;
    Ok(())
}

/// Decodes a number from the table [`ABOUT`]; 0 if it is missing.
fn number(stored: Option<redb::AccessGuard<'_, &'static [u8]>>) -> u64 {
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
        let name = files::name(number);
        let file = disk.open(&name, create).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound if !create => files::missing(&name),
            _ => files::failed("opening", &name, error),
        })?;
        let length = file.len().map_err(|error| files::failed("measuring", &name, error))?;
        if !create && length == 0 {
            let detail = "the file is empty".to_owned();
            return Err(Fatal::Corrupt { file: name, offset: 0, detail });
        }
        let file = Arc::new(CheckedFile::new(file));
        let storage = Storage { file: file.clone() };
        let mut builder = redb::Builder::new();
        // Checks every page, unless the file is what a clean stop left. Otherwise redb would trust
        // the pages, and could panic later.
        let is_unchanged = !create && closed::is_unchanged(&*disk, number, &file)?;
        let page_bytes = usize::try_from(length / PAGE_CACHE_PART).unwrap_or(usize::MAX);
        let page_bytes = page_bytes.max(PAGE_CACHE_BYTES).min(options.cache_bytes);
        builder.set_cache_size(page_bytes);
        builder.set_check_integrity_on_open(!is_unchanged && !options.trusts_disk);
        let opened = builder.create_with_backend(storage);
        let redb = opened.map_err(|error| match redb_failed(&name, error.into()) {
            Fatal::Backend(detail) => Fatal::Corrupt { file: name.clone(), offset: 0, detail },
            fatal => fatal,
        })?;
        let (values, large_value_bytes) = (ValueFile::new(disk, number), options.large_value_bytes);
        let found = Found::new(options.cache_bytes - page_bytes);
        Ok(DatabaseFile { redb, file, values, found, large_value_bytes, name, number })
    }

    /// The number that the file stores about itself under `name`; 0 if there is none.
    fn about(&self, name: &[u8]) -> Result<u64, Fatal> {
        let read = || Ok(number(self.redb.begin_read()?.open_table(ABOUT)?.get(name)?));
        read().map_err(|error| self.failed(error))
    }

    /// Writes `layer` into the tables of `write`, with the locators `added` in place of its large
    /// values, and updates `size`. Returns the locators that it has removed.
    fn write_layer(
        &self,
        write: &redb::WriteTransaction,
        layer: &Layer,
        added: Vec<Locator>,
        size: &mut Size,
    ) -> Result<Vec<Locator>, redb::Error> {
        let (mut added, mut removed) = (added.into_iter(), Vec::new());
        for bucket in Bucket::ALL {
            if layer.entries(bucket).is_empty() {
                continue;
            }
            let mut table = write.open_table(definition(bucket))?;
            let mut forget = |key: &Bytes, old: &[u8], size: &mut Size| {
                let locator = stored_locator(bucket, key, old);
                let inline = old.len().saturating_sub(CHECKSUM);
                size.remove(bucket, key, locator.map_or(inline, |locator| locator.length()));
                removed.extend(locator);
            };
            let entries = layer.entries(bucket).iter();
            let deleted = entries.clone().filter(|(_, value)| value.is_none()).map(|(key, _)| key);
            remove_all(&mut table, &Vec::from_iter(deleted), |key, old| forget(key, old, size))?;
            for (key, value) in entries {
                let Some(value) = value else { continue };
                // A revision is written only once; in other buckets a write may replace a value.
                if bucket != Bucket::Key
                    && let Some(old) = table.get(&key[..])?
                {
                    forget(key, old.value(), size);
                }
                let is_large = bucket == Bucket::Key && value.len() >= self.large_value_bytes;
                let locator = is_large.then(|| added.next()).flatten().map(|at| at.encode());
                assert_eq!(locator.is_some(), is_large, "a large value has no locator");
                let (mark, record) = match &locator {
                    Some(locator) => (LOCATOR_MARK, &locator[..]),
                    None => (0, &value[..]),
                };
                let mut stored = table.insert_reserve(&key[..], record.len() + CHECKSUM)?;
                stored.as_mut()[..record.len()].copy_from_slice(record);
                let checksum = checksum(bucket as u8 + mark, key, record).to_le_bytes();
                stored.as_mut()[record.len()..].copy_from_slice(&checksum);
                size.add(bucket, key, value.len());
            }
        }
        assert_eq!(added.len(), 0, "a written value is not referenced");
        if let Some(Some(protocol)) = layer.entries(Bucket::Cluster).get(protocol::KEY) {
            let protocol = protocol[..].try_into().map_or(0, u64::from_le_bytes);
            raise_format(write, format_of(protocol))?;
        }
        Ok(removed)
    }

    /// Fails for a file of a newer release, before it is read or changed.
    fn check_format(&self) -> Result<(), Fatal> {
        let known = format_of(protocol::NEWEST.into());
        match self.about(FORMAT)? {
            0 => Err(self.corrupt("it has no format number".to_owned())),
            format if format > known => {
                Err(Fatal::Newer { file: self.name.clone(), format, known })
            }
            _ => Ok(()),
        }
    }

    /// Creates tables that are missing in a file of an earlier release.
    fn complete_tables(&self) -> Result<(), redb::Error> {
        let present = self.redb.begin_read()?.list_tables()?.count();
        // The buckets, and the table about the file itself.
        if present > Bucket::ALL.len() {
            return Ok(());
        }
        let mut write = self.redb.begin_write()?;
        write.set_two_phase_commit(true);
        make_tables(&write)?;
        Ok(write.commit()?)
    }

    /// The size that the last commit recorded; `None` if a release without this record made the
    /// last commit.
    fn recorded_size(&self) -> Result<Option<Size>, redb::Error> {
        let about = self.redb.begin_read()?.open_table(ABOUT)?;
        let size = about.get(SIZE)?.and_then(|record| Size::from_record(record.value()));
        let live_bytes = number(about.get(LIVE_BYTES)?);
        Ok(size.filter(|size| size.entries() == live_bytes))
    }

    /// The record in `stored`, if its checksum is correct.
    fn verified<'a>(
        &self,
        bucket: Bucket,
        key: &[u8],
        stored: &'a [u8],
    ) -> Result<Record<'a>, Fatal> {
        if let Some(record) = Record::verified(bucket, key, stored) {
            return Ok(record);
        }
        let (key, bucket) = (hex(key), bucket.name());
        let detail = format!("the value at {key} in '{bucket}' fails its checksum");
        Err(self.corrupt(detail))
    }

    fn corrupt(&self, detail: String) -> Fatal {
        Fatal::Corrupt { file: self.name.clone(), offset: 0, detail }
    }

    fn failed(&self, error: redb::Error) -> Fatal {
        let Some(offset) = self.file.damage() else { return redb_failed(&self.name, error) };
        let detail = "the page has changed since it was written".to_owned();
        Fatal::Corrupt { file: self.name.clone(), offset, detail }
    }
}

fn redb_failed(file: &str, error: redb::Error) -> Fatal {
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
        redb::Error::Io(source) => files::failed("using", file, source),
        redb::Error::Corrupted(detail) => {
            Fatal::Corrupt { file: file.to_owned(), offset: 0, detail }
        }
        other => Fatal::Backend(format!("{file}: {other}")),
    }
}

/// redb's storage in one of the platform's files.
struct Storage {
    file: Arc<dyn File>,
}

impl fmt::Debug for Storage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Storage")
    }
}

impl redb::StorageBackend for Storage {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.file.write_at(offset, data)
    }
}
