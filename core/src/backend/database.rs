//! One database file: redb over the platform's files, with a checksum for every value.

use std::fmt;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use redb::{ReadOnlyTable, ReadableDatabase, ReadableTable, TableDefinition};

use super::checked::CheckedFile;
use super::layer::Layer;
use super::size::Size;
use super::{Bucket, Entries, Visit, closed, files};
use crate::error::{Fatal, hex};
use crate::platform::{Disk, File};
use crate::protocol;

type Definition = TableDefinition<'static, &'static [u8], &'static [u8]>;
type Table = ReadOnlyTable<&'static [u8], &'static [u8]>;

/// Information about the file itself: its format and size. The values are numbers in little-endian
/// bytes, in a table of the same type as all others, because each type of table adds much of redb's
/// code.
const ABOUT: Definition = TableDefinition::new("coracle");
const FORMAT: &[u8] = b"format";
/// The format of a new file. It changes to the cluster's [`protocol`] in the commit that stores the
/// protocol.
const FIRST_FORMAT: u64 = 1;
/// The bytes of all entries, which releases without [`SIZE`] read and update.
const LIVE_BYTES: &[u8] = b"live bytes";
/// The record of the file's [`Size`].
const SIZE: &[u8] = b"size";
/// The length of the checksum after each value, in bytes.
pub(super) const CHECKSUM: usize = 4;
/// If a database has no record of its size, it is computed as if commits of so many entries, or
/// about so many bytes, had written it.
const COUNTED_AT_ONCE: usize = 10_000;
const COUNTED_BYTES: usize = 16 << 20;

/// A database file at one commit. Reads return the data of that commit.
pub(super) struct Database {
    // Declared before the file, so that it is dropped first: redb ends reads when its database is
    // dropped.
    tables: [Table; Bucket::ALL.len()],
    file: Arc<DatabaseFile>,
    size: Size,
}

struct DatabaseFile {
    redb: redb::Database,
    file: Arc<CheckedFile>,
    name: String,
    number: u64,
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
    pub(super) fn create(disk: &dyn Disk, number: u64, cache: usize) -> Result<Database, Fatal> {
        let file = DatabaseFile::open(disk, number, true, cache)?;
        let mut size = Size::default();
        size.commit(true);
        let created = file.redb.begin_write().map_err(redb::Error::from).and_then(|mut write| {
            write.set_two_phase_commit(true);
            make_tables(&write)?;
            let mut about = write.open_table(ABOUT)?;
            about.insert(FORMAT, &FIRST_FORMAT.to_le_bytes()[..])?;
            drop(about);
            write_size(&write, &size)?;
            Ok(write.commit()?)
        });
        created.map_err(|error| file.failed(error))?;
        Database::read(Arc::new(file), size)
    }

    /// Opens the complete file `number`.
    pub(super) fn open(disk: &dyn Disk, number: u64, cache: usize) -> Result<Database, Fatal> {
        let file = DatabaseFile::open(disk, number, false, cache)?;
        file.check_format()?;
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
        Ok(Database { tables, file, size })
    }

    /// Computes the size, as if everything stored had just been written.
    fn count(&self) -> Result<Size, Fatal> {
        let mut size = Size::default();
        for bucket in Bucket::ALL {
            let mut from = Vec::new();
            loop {
                let page = self.scan(bucket, &from, COUNTED_AT_ONCE, COUNTED_BYTES)?;
                let Some((last, _)) = page.last() else { break };
                from = [last, &[0][..]].concat();
                for (key, value) in &page {
                    size.add(bucket, key, value.len());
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

    /// Makes the next start quicker. The file must not change any more.
    pub(super) fn record_close(&self, disk: &dyn Disk) -> Result<(), Fatal> {
        let (file, number) = (&self.file, self.file.number);
        let committed = file.redb.begin_write().map_err(redb::Error::from).and_then(|mut write| {
            // Stores which pages are free. Otherwise the next start would have to find them.
            write.set_quick_repair(true);
            Ok(write.commit()?)
        });
        committed.map_err(|error| file.failed(error))?;
        closed::record(disk, number, &file.file)
            .map_err(|error| file.failed(redb::Error::Io(error)))
    }

    pub(super) fn size(&self) -> &Size {
        &self.size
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
        let stored = self.tables[bucket as usize].get(key);
        match stored.map_err(|error| self.file.failed(error.into()))? {
            Some(stored) => {
                let value = self.file.verified(bucket, key, stored.value())?;
                Ok(Some(Bytes::copy_from_slice(value)))
            }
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
        let entries = self.tables[bucket as usize].range(from..);
        let mut entries = entries.map_err(|error| self.file.failed(error.into()))?;
        let (mut page, mut read) = (Entries::new(), 0);
        while page.len() < limit && (page.is_empty() || read < bytes) {
            let Some(entry) = entries.next() else { break };
            let (key, value) = entry.map_err(|error| self.file.failed(error.into()))?;
            let value = self.file.verified(bucket, key.value(), value.value())?;
            read += key.value().len() + value.len();
            page.push((Bytes::copy_from_slice(key.value()), Bytes::copy_from_slice(value)));
        }
        Ok(page)
    }

    /// Calls `visit` for all entries of a bucket, in key order, until it fails.
    pub(super) fn visit(&self, bucket: Bucket, visit: &mut Visit<'_>) -> Result<(), Fatal> {
        let entries = self.tables[bucket as usize].range::<&[u8]>(..);
        for entry in entries.map_err(|error| self.file.failed(error.into()))? {
            let (key, stored) = entry.map_err(|error| self.file.failed(error.into()))?;
            visit(key.value(), self.file.verified(bucket, key.value(), stored.value())?)?;
        }
        Ok(())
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
        let staged = self.write(layer, true, redb::Durability::None)?;
        // Syncs now, so that the last sync is short.
        let (file, name) = (&self.file.file, &self.file.name);
        file.sync().map_err(|error| files::failed("syncing", name, error))?;
        Ok(staged)
    }

    fn write(
        &self,
        layer: &Layer,
        packed: bool,
        durability: redb::Durability,
    ) -> Result<Database, Fatal> {
        let (file, mut size) = (&self.file, self.size.clone());
        let committed = file.redb.begin_write().map_err(redb::Error::from).and_then(|mut write| {
            // Without two phases, redb could return to an older commit if a page of the newest one
            // is damaged.
            write.set_two_phase_commit(matches!(durability, redb::Durability::Immediate));
            write.set_durability(durability)?;
            write_layer(&write, layer, &mut size)?;
            size.commit(packed);
            write_size(&write, &size)?;
            Ok(write.commit()?)
        });
        committed.map_err(|error| file.failed(error))?;
        Database::read(file.clone(), size)
    }
}

/// The number that the file stores about itself under `name`; 0 if there is none.
fn about(read: &redb::ReadTransaction, name: &[u8]) -> Result<u64, redb::Error> {
    Ok(number(read.open_table(ABOUT)?.get(name)?))
}

/// Writes `layer` into the tables of `write`, and updates `size`.
fn write_layer(
    write: &redb::WriteTransaction,
    layer: &Layer,
    size: &mut Size,
) -> Result<(), redb::Error> {
    let length = |stored: Option<redb::AccessGuard<'_, &[u8]>>| {
        stored.map(|stored| stored.value().len().saturating_sub(CHECKSUM))
    };
    for bucket in Bucket::ALL {
        if layer.entries(bucket).is_empty() {
            continue;
        }
        let mut table = write.open_table(definition(bucket))?;
        for (key, value) in layer.entries(bucket) {
            let Some(value) = value else {
                if let Some(old) = length(table.remove(&key[..])?) {
                    size.remove(bucket, key, old);
                }
                continue;
            };
            // A revision is written only once; in other buckets a write may replace a value.
            if bucket != Bucket::Key
                && let Some(old) = length(table.get(&key[..])?)
            {
                size.remove(bucket, key, old);
            }
            let mut stored = table.insert_reserve(&key[..], value.len() + CHECKSUM)?;
            stored.as_mut()[..value.len()].copy_from_slice(value);
            let checksum = checksum(bucket, key, value).to_le_bytes();
            stored.as_mut()[value.len()..].copy_from_slice(&checksum);
            size.add(bucket, key, value.len());
        }
    }
    if let Some(Some(protocol)) = layer.entries(Bucket::Cluster).get(protocol::KEY) {
        write.open_table(ABOUT)?.insert(FORMAT, &protocol[..])?;
    }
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

/// The checksum of a value. It includes bucket and key, so that a value in the wrong place is
/// noticed.
pub(super) fn checksum(bucket: Bucket, key: &[u8], value: &[u8]) -> u32 {
    let of_place = crc32c::crc32c_append(crc32c::crc32c(&[bucket as u8]), key);
    crc32c::crc32c_append(of_place, value)
}

impl DatabaseFile {
    fn open(disk: &dyn Disk, number: u64, create: bool, cache: usize) -> Result<Self, Fatal> {
        let name = files::name(number);
        let file =
            disk.open(&name, create).map_err(|error| files::failed("opening", &name, error))?;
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
        let is_unchanged = !create && closed::is_unchanged(disk, number, &file)?;
        builder.set_cache_size(cache).set_check_integrity_on_open(!is_unchanged);
        let opened = builder.create_with_backend(storage);
        let redb = opened.map_err(|error| redb_failed(&name, error.into()))?;
        Ok(DatabaseFile { redb, file, name, number })
    }

    /// Fails for a file of a newer release, before it is read or changed.
    fn check_format(&self) -> Result<(), Fatal> {
        let read = self.redb.begin_read().map_err(redb::Error::from);
        let format = read.and_then(|read| about(&read, FORMAT));
        let known = u64::from(protocol::NEWEST);
        match format.map_err(|error| self.failed(error))? {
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

    /// The value in `stored`, if its checksum is correct.
    fn verified<'a>(
        &self,
        bucket: Bucket,
        key: &[u8],
        stored: &'a [u8],
    ) -> Result<&'a [u8], Fatal> {
        if let Some((value, sum)) = stored.split_last_chunk::<CHECKSUM>()
            && u32::from_le_bytes(*sum) == checksum(bucket, key, value)
        {
            return Ok(value);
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
