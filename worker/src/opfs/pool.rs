//! The pool of pre-opened OPFS files for this worker's node. Each is either in use or free.

use std::cell::RefCell;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Weak};

use futures_util::future::join_all;
use wasm_bindgen::JsValue;
use web_sys::{FileSystemReadWriteOptions, FileSystemSyncAccessHandle};

use super::super::scope;
use super::directory::{Directory, root_dir};
use super::header::{self, HEADER_BYTES, NAME_BYTES_MAX};

/// The pool is refilled when fewer than this many files are free.
const FREE_MIN: usize = 4;
/// A refill opens files until this many are free, which is more than a node creates in one step.
const FREE_TARGET: usize = 8;

thread_local! {
    static POOL: RefCell<Option<Pool>> = const { RefCell::new(None) };
}

struct Pool {
    dir: Directory,
    slots: Vec<Slot>,
}

struct Slot {
    handle: FileSystemSyncAccessHandle,
    name: Option<String>,
    /// The references to the open file. The slot of a removed file is not reused until they are
    /// dropped.
    open_handles: Weak<SlotIndex>,
}

/// The index of an open file's slot in the pool.
pub(super) struct SlotIndex(usize);

/// Opens the pool in this directory, including the files of earlier workers.
pub(super) async fn open(dir: &str) -> Result<(), JsValue> {
    let dir = root_dir().await?.subdirectory(dir, true).await?;
    let mut slots = Vec::new();
    while let Some(handle) = dir.open(&slots.len().to_string(), false).await? {
        slots.push(Slot::read(handle).map_err(|error| error.to_string())?);
    }
    POOL.set(Some(Pool { dir, slots }));
    refill().await
}

/// Whether the pool is low on free files.
pub(super) fn needs_refill() -> bool {
    with_pool(|pool| Ok(pool.free_slots().count() < FREE_MIN)).unwrap_or(false)
}

/// Opens files until enough are free.
pub(super) async fn refill() -> Result<(), JsValue> {
    let missing = with_pool(|pool| {
        let first = pool.slots.len();
        let count = FREE_TARGET.saturating_sub(pool.free_slots().count());
        Ok((pool.dir.clone(), first..first + count))
    });
    let (dir, numbers) = missing.map_err(|error| error.to_string())?;
    // Open the files in parallel, because each requires several calls to another browser process.
    let opened = join_all(numbers.map(|number| {
        let dir = dir.clone();
        async move { dir.open(&number.to_string(), true).await }
    }));
    let mut failed = None;
    for handle in opened.await {
        match handle {
            // After a failed open, close the remaining files: each is named after its slot index,
            // so a gap would misalign names and indexes.
            Ok(Some(handle)) if failed.is_some() => handle.close(),
            Ok(Some(handle)) => {
                let slot = Slot { handle, name: None, open_handles: Weak::new() };
                let pushed = with_pool(|pool| {
                    pool.slots.push(slot);
                    Ok(())
                });
                pushed.map_err(|error| error.to_string())?;
            }
            Ok(None) => failed = Some("a file vanished while it was created".into()),
            Err(error) => failed = Some(error),
        }
    }
    failed.map_or(Ok(()), Err)
}

fn with_pool<T>(work: impl FnOnce(&mut Pool) -> io::Result<T>) -> io::Result<T> {
    POOL.with_borrow_mut(|pool| match pool {
        Some(pool) => work(pool),
        None => Err(io::Error::other("the disk is not open")),
    })
}

/// The names of all files, sorted.
pub(super) fn names() -> io::Result<Vec<String>> {
    with_pool(|pool| {
        let mut names: Vec<String> =
            pool.slots.iter().filter_map(|slot| slot.name.clone()).collect();
        names.sort();
        Ok(names)
    })
}

/// The slot of the file with this name. With `create`, creates the file if it does not exist.
pub(super) fn find(name: &str, create: bool) -> io::Result<Arc<SlotIndex>> {
    with_pool(|pool| {
        let index = match (pool.index(name), create) {
            (Some(index), _) => index,
            (None, true) => pool.create(name)?,
            (None, false) => return Err(not_found(name)),
        };
        let slot = &mut pool.slots[index];
        let slot_index = slot.open_handles.upgrade().unwrap_or_else(|| Arc::new(SlotIndex(index)));
        slot.open_handles = Arc::downgrade(&slot_index);
        Ok(slot_index)
    })
}

/// Removes a file. This is durable when the function returns.
pub(super) fn remove(name: &str) -> io::Result<()> {
    with_pool(|pool| {
        let index = pool.index(name).ok_or_else(|| not_found(name))?;
        let slot = &mut pool.slots[index];
        slot.write(0, &[0; HEADER_BYTES])?;
        slot.name = None;
        if slot.open_handles.strong_count() == 0 {
            slot.truncate(HEADER_BYTES as u64)?;
        }
        slot.flush()
    })
}

/// Calls `work` with the data of an open file.
pub(super) fn with_file<T>(
    slot_index: &SlotIndex,
    work: impl FnOnce(&FileData) -> io::Result<T>,
) -> io::Result<T> {
    with_pool(|pool| work(&FileData(&pool.slots[slot_index.0])))
}

impl Pool {
    fn index(&self, name: &str) -> Option<usize> {
        self.slots.iter().position(|slot| slot.name.as_deref() == Some(name))
    }

    fn free_slots(&self) -> impl Iterator<Item = usize> {
        let is_free = |slot: &Slot| slot.name.is_none() && slot.open_handles.strong_count() == 0;
        self.slots.iter().enumerate().filter(move |(_, slot)| is_free(slot)).map(|(index, _)| index)
    }

    /// Gives a free file this name. This is durable when the function returns.
    fn create(&mut self, name: &str) -> io::Result<usize> {
        if name.len() > NAME_BYTES_MAX {
            return Err(io::Error::new(ErrorKind::InvalidFilename, format!("too long: {name}")));
        }
        let index = self.free_slots().next().ok_or_else(|| {
            io::Error::new(ErrorKind::StorageFull, "no file is free in the browser's file system")
        })?;
        let slot = &mut self.slots[index];
        // Truncate any data left by the slot's previous file before writing the new name.
        slot.truncate(HEADER_BYTES as u64)?;
        slot.write(0, &header::encode(name))?;
        slot.flush()?;
        slot.name = Some(name.to_owned());
        Ok(index)
    }
}

impl Slot {
    /// Reads the header of an existing file.
    fn read(handle: FileSystemSyncAccessHandle) -> io::Result<Slot> {
        let mut slot = Slot { handle, name: None, open_handles: Weak::new() };
        let mut page = vec![0; HEADER_BYTES];
        let count = slot.read_at(0, &mut page)?;
        slot.name = header::decode(&page[..count]);
        Ok(slot)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.handle.read_with_u8_array_and_options(buffer, &at_offset(offset));
        let count = count.map_err(to_io_error)? as usize;
        if count > buffer.len() { Err(ErrorKind::NotFound.into()) } else { Ok(count) }
    }

    fn write(&self, mut offset: u64, mut data: &[u8]) -> io::Result<()> {
        while !data.is_empty() {
            let options = at_offset(offset);
            let count = self.handle.write_with_u8_array_and_options(data, &options);
            let count = count.map_err(to_io_error)? as usize;
            if count == 0 || count > data.len() {
                return Err(ErrorKind::WriteZero.into());
            }
            data = &data[count..];
            offset += count as u64;
        }
        Ok(())
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.handle.truncate_with_f64(length as f64).map_err(to_io_error)
    }

    fn flush(&self) -> io::Result<()> {
        self.handle.flush().map_err(to_io_error)
    }
}

/// The part of a file after its header.
pub(super) struct FileData<'a>(&'a Slot);

impl FileData<'_> {
    pub(super) fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read_at(HEADER_BYTES as u64 + offset, buffer)
    }

    pub(super) fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write(HEADER_BYTES as u64 + offset, data)
    }

    pub(super) fn set_len(&self, length: u64) -> io::Result<()> {
        self.0.truncate(HEADER_BYTES as u64 + length)
    }

    pub(super) fn len(&self) -> io::Result<u64> {
        let size = super::size(&self.0.handle).map_err(to_io_error)?;
        Ok(size.saturating_sub(HEADER_BYTES as u64))
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        self.0.flush()
    }
}

fn at_offset(offset: u64) -> FileSystemReadWriteOptions {
    let options = FileSystemReadWriteOptions::new();
    options.set_at(offset as f64);
    options
}

fn not_found(name: &str) -> io::Error {
    io::Error::new(ErrorKind::NotFound, format!("no file {name}"))
}

fn to_io_error(error: JsValue) -> io::Error {
    let kind = match scope::error_name(&error).as_str() {
        "QuotaExceededError" => ErrorKind::StorageFull,
        _ => ErrorKind::Other,
    };
    io::Error::new(kind, scope::error_text(&error))
}
