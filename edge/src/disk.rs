//! The member's files as pages in rows of a database.
//!
//! Writes to a file change pages in memory. [`PageDisk::commit`] writes each changed page once,
//! unless there are many; the writes and the commit must be in one transaction. A page that
//! was never written, or contains only zeroes, has no row, and zeroes at the end of a page are not
//! stored. So the space that the log allocates in advance costs nothing.
//!
//! After [`PageDisk::defer`], commits write nothing. The rows then keep the state of the last real
//! commit, and the next real one writes all changes together.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};

use coracle_core::platform::{Disk, File};
use coracle_core::sync::Mutex;

use crate::notes;
use crate::restore::{is_complete, is_staged, surviving};

/// The size of a page in bytes, which is also that of the state's database.
pub const PAGE_BYTES: usize = 4096;
/// The rows of file N begin at N times this: 64 GiB of pages, more than an object may store.
const PAGES_PER_FILE: u64 = 1 << 24;
/// The highest number of a file. Up to here, JavaScript represents the numbers of rows exactly.
const MAX_FILES: u64 = 1 << 28;
/// How many unchanged pages are kept in memory. They serve the end of the log, and the small reads
/// of a start.
const MAX_KEPT: usize = 128;
/// With more changed pages than this, they are written before the end of the step.
const MAX_CHANGED: usize = 128;

type Page = Box<[u8; PAGE_BYTES]>;

/// The database of a [`PageDisk`]. Its calls cannot fail, because the platform ends an object whose
/// storage fails.
pub trait Rows: Send + Sync + 'static {
    /// Reads row `id` into the beginning of `page`, which contains only zeroes.
    fn read_page(&self, id: u64, page: &mut [u8]);

    /// Writes or replaces row `id`.
    fn write_page(&self, id: u64, data: &[u8]);

    /// Removes the rows `ids`, as far as they exist.
    fn remove_pages(&self, ids: Range<u64>);

    /// Returns the records of all files.
    fn files(&self) -> Vec<FileRow>;

    /// Writes or replaces the record of a file.
    fn write_file(&self, file: &FileRow);

    fn remove_file(&self, name: &str);

    /// Reads a note: a row with a name, beside the files.
    fn read_note(&self, name: &str) -> Option<Vec<u8>>;

    /// Writes or replaces a note.
    fn write_note(&self, name: &str, data: &[u8]);

    /// The names of the notes that begin with `prefix`.
    fn note_names(&self, prefix: &str) -> Vec<String>;

    /// Removes the notes that begin with `prefix`.
    fn remove_notes(&self, prefix: &str);
}

/// The record of a file in the database.
#[derive(Clone, Debug, PartialEq, Eq, serde::Deserialize)]
pub struct FileRow {
    pub name: String,
    /// The first page of the file is the row with this number times [`PAGES_PER_FILE`].
    pub number: u64,
    pub length: u64,
}

/// A [`Disk`] that stores its files in [`Rows`].
pub struct PageDisk(Arc<Shared>);

struct Shared {
    rows: Box<dyn Rows>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    files: BTreeMap<String, Arc<PageFile>>,
    next_number: u64,
    /// Changed pages that are not written yet.
    changed: BTreeMap<u64, Page>,
    /// Unchanged pages.
    kept: BTreeMap<u64, Page>,
    /// Rows to remove before `changed` is written.
    removed: Vec<Range<u64>>,
    /// Names of files whose records must be written or removed.
    renamed: Vec<String>,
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
    fn page(&mut self, rows: &dyn Rows, id: u64) -> &[u8; PAGE_BYTES] {
        if !self.changed.contains_key(&id) && !self.kept.contains_key(&id) {
            let page = self.read(rows, id);
            self.keep(id, page);
        }
        self.changed.get(&id).unwrap_or_else(|| &self.kept[&id])
    }

    fn page_to_change(&mut self, rows: &dyn Rows, id: u64) -> &mut [u8; PAGE_BYTES] {
        if !self.changed.contains_key(&id) {
            if self.changed.len() >= MAX_CHANGED {
                self.write_pages(rows);
            }
            let page = self.kept.remove(&id).unwrap_or_else(|| self.read(rows, id));
            self.changed.insert(id, page);
        }
        self.changed.get_mut(&id).expect("it was just put there")
    }

    fn read(&self, rows: &dyn Rows, id: u64) -> Page {
        let mut page = Box::new([0; PAGE_BYTES]);
        if !self.removed.iter().any(|removed| removed.contains(&id)) {
            rows.read_page(id, &mut page[..]);
        }
        page
    }

    fn keep(&mut self, id: u64, page: Page) {
        if self.kept.len() >= MAX_KEPT {
            self.kept.clear();
        }
        self.kept.insert(id, page);
    }

    fn write_pages(&mut self, rows: &dyn Rows) {
        // Once some changes are written, the same transaction must write the others.
        self.is_deferring = false;
        for ids in std::mem::take(&mut self.removed) {
            rows.remove_pages(ids);
        }
        for (id, page) in std::mem::take(&mut self.changed) {
            match page.iter().rposition(|byte| *byte != 0) {
                Some(last) => rows.write_page(id, &page[..=last]),
                None => rows.remove_pages(id..id + 1),
            }
            self.keep(id, page);
        }
    }

    fn remove(&mut self, ids: Range<u64>) {
        for pages in [&mut self.changed, &mut self.kept] {
            let mut behind = pages.split_off(&ids.start);
            pages.append(&mut behind.split_off(&ids.end));
        }
        self.removed.push(ids);
    }
}

impl PageDisk {
    /// Opens the disk whose files are in `rows`.
    pub fn open(rows: Box<dyn Rows>) -> PageDisk {
        let found = rows.files();
        let names: Vec<String> = found.iter().map(|file| file.name.clone()).collect();
        if is_complete(&found) {
            notes::reset_after_restoration(&*rows);
        }
        let mut files = surviving(found);
        files.sort_by_key(|file| file.number);
        let shared = Arc::new(Shared { rows, state: Mutex::default() });
        let mut state = shared.lock();
        if files.len() != names.len() {
            // A snapshot was restored, or a restoration was interrupted.
            state.renamed = names;
            state.renamed.extend(files.iter().map(|file| file.name.clone()));
        }
        // If the object ended while a removed file was still open, the file's pages are left.
        let mut unused = 0;
        for FileRow { name, number, length } in files {
            state.removed.push(unused * PAGES_PER_FILE..number * PAGES_PER_FILE);
            unused = number + 1;
            let file = PageFile::new(&shared, &name, number, length);
            state.files.insert(name, Arc::new(file));
        }
        state.removed.push(unused * PAGES_PER_FILE..MAX_FILES * PAGES_PER_FILE);
        state.removed.retain(|ids| !ids.is_empty());
        state.next_number = unused;
        drop(state);
        PageDisk(shared)
    }

    /// Returns the names of all files, including those of a restoration, which the member does not
    /// see.
    pub(crate) fn all_names(&self) -> Vec<String> {
        self.0.lock().files.keys().cloned().collect()
    }

    /// The database, for its notes.
    pub(crate) fn rows(&self) -> &dyn Rows {
        &*self.0.rows
    }

    /// Keeps changes in memory until [`PageDisk::stop_deferring`] is called, a file is created or
    /// removed, or too many pages have changed. It has no effect if files were just renamed, as
    /// after a restoration.
    pub(crate) fn defer(&self) {
        let mut state = self.0.lock();
        state.is_deferring = state.renamed.is_empty();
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
        let mut names = std::mem::take(&mut state.renamed);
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
    /// Ends the circle of references between the disk and its files, so that both are freed.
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
        let file = Arc::new(PageFile::new(&self.0, name, state.next_number, 0));
        state.next_number += 1;
        state.files.insert(name.to_owned(), file.clone());
        state.renamed.push(name.to_owned());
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
        state.renamed.push(name.to_owned());
        state.is_deferring = false;
        file.is_unlinked.store(true, Ordering::Relaxed);
        // If no other part of the program has the file open, dropping `file` takes the lock.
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
            state.renamed.push(self.name.clone());
        }
    }

    /// Returns the row of the page that contains `offset`, and the position within that page.
    fn place(&self, offset: u64) -> (u64, usize) {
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
            let (id, start) = self.place(offset + done as u64);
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
            let (id, start) = self.place(offset + done as u64);
            let part = (data.len() - done).min(PAGE_BYTES - start);
            let page = state.page_to_change(&*self.shared.rows, id);
            page[start..start + part].copy_from_slice(&data[done..done + part]);
            done += part;
        }
        self.change_length(&mut state, end.max(self.length()));
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let mut state = self.shared.lock();
        if length < self.length() {
            let (id, start) = self.place(length);
            // If the file grows again, the part that was cut off must contain zeroes.
            if start > 0 {
                state.page_to_change(&*self.shared.rows, id)[start..].fill(0);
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
