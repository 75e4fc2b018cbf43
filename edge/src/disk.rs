//! Stores the member's files in the object's SQLite database, one page per row.
//!
//! Writes to a file change pages in memory. [`PageDisk::commit`] writes each dirty page once,
//! although pages are flushed earlier if many are dirty; the writes and the commit must be in one
//! transaction. A page that was never written, or contains only zeroes, has no row, and zeroes at
//! the end of a page are not stored. So the WAL's preallocated space costs nothing.
//!
//! After [`PageDisk::defer`], commits write nothing. The rows then keep the state of the last real
//! commit, and the next real one writes all changes together.

pub(crate) mod staging;

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};

use coracle_core::platform::{Disk, File};
use coracle_core::sync::Mutex;

use self::staging::{files_to_keep, is_complete, is_staged};

/// The size of a page in bytes, which is also the backend's page size.
pub const PAGE_BYTES: usize = 4096;
/// The row IDs of file N start at N times this value: 64 GiB of pages, more than an object may
/// store.
const PAGES_PER_FILE: u64 = 1 << 24;
/// The highest file number. Up to it, JavaScript can represent the row IDs exactly.
const MAX_FILES: u64 = 1 << 28;
/// Capacity of the cache of clean pages. It serves the tail of the log, and the small reads at
/// startup.
const MAX_CACHED_PAGES: usize = 128;
/// With more dirty pages than this, they are flushed before the end of the step.
const MAX_DIRTY_PAGES: usize = 128;

type Page = Box<[u8; PAGE_BYTES]>;

/// The database behind a [`PageDisk`]. Its calls cannot fail, because the platform terminates an
/// object whose storage fails.
pub trait RowStore: Send + Sync + 'static {
    /// Reads row `id` into the start of `page`, which must be zeroed.
    fn read_page(&self, id: u64, page: &mut [u8]);

    /// Writes or replaces row `id`.
    fn write_page(&self, id: u64, data: &[u8]);

    /// Removes the rows in `ids` that exist.
    fn remove_pages(&self, ids: Range<u64>);

    /// Returns the records of all files.
    fn files(&self) -> Vec<FileRow>;

    /// Writes or replaces the record of a file.
    fn write_file(&self, file: &FileRow);

    fn remove_file(&self, name: &str);

    /// Reads a metadata entry: a named row, stored separately from the files in the table `notes`.
    fn read_metadata(&self, name: &str) -> Option<Vec<u8>>;

    /// Writes or replaces a metadata entry.
    fn write_metadata(&self, name: &str, data: &[u8]);

    /// The names of the metadata entries that start with `prefix`.
    fn metadata_names(&self, prefix: &str) -> Vec<String>;

    /// Removes the metadata entries whose names start with `prefix`.
    fn remove_metadata(&self, prefix: &str);
}

/// The record of a file in the database.
#[derive(Clone, Debug, PartialEq, Eq, serde::Deserialize)]
pub struct FileRow {
    pub name: String,
    /// The file number. The ID of the file's first row is this number times [`PAGES_PER_FILE`].
    pub number: u64,
    pub length: u64,
}

/// A [`Disk`] that stores its files in [`RowStore`].
pub struct PageDisk(Arc<Shared>);

struct Shared {
    rows: Box<dyn RowStore>,
    is_restored: bool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    files: BTreeMap<String, Arc<PageFile>>,
    next_file_number: u64,
    /// Dirty pages, which are not written yet.
    dirty: BTreeMap<u64, Page>,
    /// Cached clean pages.
    cached: BTreeMap<u64, Page>,
    /// Rows to remove before `dirty` is written.
    removed: Vec<Range<u64>>,
    /// Names of files whose records must be written or removed.
    dirty_files: Vec<String>,
    /// Whether commits leave the changes in memory.
    is_deferring: bool,
}

struct PageFile {
    shared: Arc<Shared>,
    name: String,
    number: u64,
    length: AtomicU64,
    /// Whether the file was removed. It can be read as long as it is open.
    is_unlinked: AtomicBool,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl State {
    /// Returns the current content of page `id`.
    fn page(&mut self, rows: &dyn RowStore, id: u64) -> &[u8; PAGE_BYTES] {
        if !self.dirty.contains_key(&id) && !self.cached.contains_key(&id) {
            let page = self.read(rows, id);
            self.cache(id, page);
        }
        self.dirty.get(&id).unwrap_or_else(|| &self.cached[&id])
    }

    fn page_mut(&mut self, rows: &dyn RowStore, id: u64) -> &mut [u8; PAGE_BYTES] {
        if !self.dirty.contains_key(&id) {
            if self.dirty.len() >= MAX_DIRTY_PAGES {
                self.write_pages(rows);
            }
            let page = self.cached.remove(&id).unwrap_or_else(|| self.read(rows, id));
            self.dirty.insert(id, page);
        }
        self.dirty.get_mut(&id).expect("it was just put there")
    }

    fn read(&self, rows: &dyn RowStore, id: u64) -> Page {
        let mut page = Box::new([0; PAGE_BYTES]);
        if !self.removed.iter().any(|removed| removed.contains(&id)) {
            rows.read_page(id, &mut page[..]);
        }
        page
    }

    fn cache(&mut self, id: u64, page: Page) {
        if self.cached.len() >= MAX_CACHED_PAGES {
            self.cached.clear();
        }
        self.cached.insert(id, page);
    }

    fn write_pages(&mut self, rows: &dyn RowStore) {
        // Stop deferring: once some changes are written, the same transaction must write all of
        // them.
        self.is_deferring = false;
        for ids in std::mem::take(&mut self.removed) {
            rows.remove_pages(ids);
        }
        for (id, page) in std::mem::take(&mut self.dirty) {
            match page.iter().rposition(|byte| *byte != 0) {
                Some(last) => rows.write_page(id, &page[..=last]),
                None => rows.remove_pages(id..id + 1),
            }
            self.cache(id, page);
        }
    }

    fn remove(&mut self, ids: Range<u64>) {
        for pages in [&mut self.dirty, &mut self.cached] {
            let mut behind = pages.split_off(&ids.start);
            pages.append(&mut behind.split_off(&ids.end));
        }
        self.removed.push(ids);
    }
}

impl PageDisk {
    /// Opens the disk whose files are in `rows`.
    pub fn open(rows: Box<dyn RowStore>) -> PageDisk {
        let found = rows.files();
        let names: Vec<String> = found.iter().map(|file| file.name.clone()).collect();
        let is_restored = is_complete(&found);
        let mut files = files_to_keep(found);
        files.sort_by_key(|file| file.number);
        let shared = Arc::new(Shared { rows, is_restored, state: Mutex::default() });
        let mut state = shared.lock();
        if files.len() != names.len() {
            // A snapshot was restored, or a restore was interrupted.
            state.dirty_files = names;
            state.dirty_files.extend(files.iter().map(|file| file.name.clone()));
        }
        // If the object was evicted while a removed file was still open, the file's pages are
        // orphaned.
        let mut unused = 0;
        for FileRow { name, number, length } in files {
            state.removed.push(unused * PAGES_PER_FILE..number * PAGES_PER_FILE);
            unused = number + 1;
            let file = PageFile::new(&shared, &name, number, length);
            state.files.insert(name, Arc::new(file));
        }
        state.removed.push(unused * PAGES_PER_FILE..MAX_FILES * PAGES_PER_FILE);
        state.removed.retain(|ids| !ids.is_empty());
        state.next_file_number = unused;
        drop(state);
        PageDisk(shared)
    }

    /// Returns the names of all files, including the staged files of a restore, which the member
    /// does not see.
    pub(crate) fn all_names(&self) -> Vec<String> {
        self.0.lock().files.keys().cloned().collect()
    }

    /// Whether opening the disk replaced its files by those of a restore. The metadata then still
    /// describes the former files.
    pub(crate) fn is_restored(&self) -> bool {
        self.0.is_restored
    }

    /// Whether no member has run on this disk.
    pub(crate) fn is_blank(&self) -> bool {
        self.0.lock().files.keys().all(|name| is_staged(name))
    }

    /// The underlying database, for access to metadata.
    pub(crate) fn rows(&self) -> &dyn RowStore {
        &*self.0.rows
    }

    /// Keeps changes in memory until [`PageDisk::stop_deferring`] is called, a file is created or
    /// removed, or too many pages have changed. It has no effect if files were just renamed, as
    /// after a restore.
    pub(crate) fn defer(&self) {
        let mut state = self.0.lock();
        state.is_deferring = state.dirty_files.is_empty();
    }

    pub(crate) fn stop_deferring(&self) {
        self.0.lock().is_deferring = false;
    }

    pub(crate) fn is_deferring(&self) -> bool {
        self.0.lock().is_deferring
    }

    /// Writes all changes that are not written yet, unless they are deferred.
    pub fn commit(&self) {
        let (rows, mut state) = (&*self.0.rows, self.0.lock());
        if state.is_deferring {
            return;
        }
        state.write_pages(rows);
        let mut names = std::mem::take(&mut state.dirty_files);
        names.sort_unstable();
        names.dedup();
        for name in names {
            match state.files.get(&name) {
                Some(file) => rows.write_file(&file.row()),
                None => rows.remove_file(&name),
            }
        }
    }
}

impl Drop for PageDisk {
    /// Breaks the reference cycle between the disk and its files, so that both are freed.
    fn drop(&mut self) {
        let files = std::mem::take(&mut self.0.lock().files);
        drop(files);
    }
}

impl Disk for PageDisk {
    fn open(&self, name: &str, create: bool) -> io::Result<Arc<dyn File>> {
        let mut state = self.0.lock();
        if let Some(file) = state.files.get(name) {
            return Ok(file.clone());
        }
        if !create {
            return Err(io::Error::new(io::ErrorKind::NotFound, format!("no file {name}")));
        }
        let file = Arc::new(PageFile::new(&self.0, name, state.next_file_number, 0));
        state.next_file_number += 1;
        state.files.insert(name.to_owned(), file.clone());
        state.dirty_files.push(name.to_owned());
        state.is_deferring = false;
        Ok(file)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = self.all_names();
        names.retain(|name| !is_staged(name));
        Ok(names)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut state = self.0.lock();
        let Some(file) = state.files.remove(name) else {
            return Err(io::Error::new(io::ErrorKind::NotFound, format!("no file {name}")));
        };
        state.dirty_files.push(name.to_owned());
        state.is_deferring = false;
        file.is_unlinked.store(true, Ordering::Relaxed);
        // Unlock first: if the file is not open elsewhere, dropping `file` takes the lock.
        drop(state);
        Ok(())
    }
}

impl PageFile {
    fn new(shared: &Arc<Shared>, name: &str, number: u64, length: u64) -> PageFile {
        PageFile {
            shared: shared.clone(),
            name: name.to_owned(),
            number,
            length: AtomicU64::new(length),
            is_unlinked: AtomicBool::new(false),
        }
    }

    fn row(&self) -> FileRow {
        FileRow { name: self.name.clone(), number: self.number, length: self.length() }
    }

    fn length(&self) -> u64 {
        self.length.load(Ordering::Relaxed)
    }

    fn change_length(&self, state: &mut State, length: u64) {
        if self.length.swap(length, Ordering::Relaxed) != length
            && !self.is_unlinked.load(Ordering::Relaxed)
        {
            state.dirty_files.push(self.name.clone());
        }
    }

    /// Returns the row of the page that contains `offset`, and the position within that page.
    fn locate(&self, offset: u64) -> (u64, usize) {
        let page = offset / PAGE_BYTES as u64;
        (self.number * PAGES_PER_FILE + page, (offset % PAGE_BYTES as u64) as usize)
    }
}

impl Drop for PageFile {
    fn drop(&mut self) {
        if self.is_unlinked.load(Ordering::Relaxed) {
            let first = self.number * PAGES_PER_FILE;
            self.shared.lock().remove(first..first + PAGES_PER_FILE);
        }
    }
}

impl File for PageFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let left = self.length().saturating_sub(offset);
        let count = buffer.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        let mut state = self.shared.lock();
        let mut done = 0;
        while done < count {
            let (id, start) = self.locate(offset + done as u64);
            let part = (count - done).min(PAGE_BYTES - start);
            let page = state.page(&*self.shared.rows, id);
            buffer[done..done + part].copy_from_slice(&page[start..start + part]);
            done += part;
        }
        Ok(count)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let end = offset + data.len() as u64;
        if end > PAGES_PER_FILE * PAGE_BYTES as u64 {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let mut state = self.shared.lock();
        let mut done = 0;
        while done < data.len() {
            let (id, start) = self.locate(offset + done as u64);
            let part = (data.len() - done).min(PAGE_BYTES - start);
            let page = state.page_mut(&*self.shared.rows, id);
            page[start..start + part].copy_from_slice(&data[done..done + part]);
            done += part;
        }
        self.change_length(&mut state, end.max(self.length()));
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let mut state = self.shared.lock();
        if length < self.length() {
            let (id, start) = self.locate(length);
            // Zero the truncated part, in case the file grows again.
            if start > 0 {
                state.page_mut(&*self.shared.rows, id)[start..].fill(0);
            }
            let first = id + u64::from(start > 0);
            state.remove(first..(self.number + 1) * PAGES_PER_FILE);
        }
        self.change_length(&mut state, length);
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.length())
    }

    /// Does nothing: the transaction of the step is committed before the step's messages are sent.
    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
