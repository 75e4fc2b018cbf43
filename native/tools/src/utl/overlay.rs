//! A [`Disk`] that reads files and keeps all changes in memory.
//!
//! Opening a database or a WAL writes to it. On this disk, a tool can open them without changing
//! the files. Only the changed pages take memory.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::{self, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use coracle_core::platform::{Disk, File};
use coracle_core::sync::Mutex;
use coracle_native::disk::{LOCK_FILE, is_wal_file};

const PAGE_BYTES: u64 = 4096;

pub(super) struct OverlayDisk {
    files: Mutex<BTreeMap<String, Arc<OverlayFile>>>,
    state_dir: PathBuf,
    log_dir: PathBuf,
    locks: Vec<fs::File>,
}

impl OverlayDisk {
    /// Creates a disk without files. The directories are used only in messages.
    pub(super) fn new(state_dir: &Path, log_dir: &Path) -> OverlayDisk {
        OverlayDisk {
            files: Mutex::default(),
            state_dir: state_dir.to_owned(),
            log_dir: log_dir.to_owned(),
            locks: Vec::new(),
        }
    }

    /// Takes a shared lock that keeps members from starting in `dir` while this disk exists. Fails
    /// with [`io::ErrorKind::WouldBlock`] if a member is running there.
    pub(super) fn lock(&mut self, dir: &Path) -> io::Result<()> {
        for path in [dir.to_owned(), dir.join(LOCK_FILE)] {
            let file = match fs::File::open(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                opened => opened.map_err(|error| cannot_open(&path, error))?,
            };
            match file.try_lock_shared() {
                Ok(()) => self.locks.push(file),
                Err(TryLockError::WouldBlock) => {
                    let text = format!(
                        "{} is in use by another process: stop the member first, or save its data \
                         with `coracle ctl snapshot save`",
                        dir.display()
                    );
                    return Err(io::Error::new(io::ErrorKind::WouldBlock, text));
                }
                Err(TryLockError::Error(error)) => {
                    tracing::warn!(%error, "cannot tell whether a member uses {}", path.display());
                }
            }
        }
        Ok(())
    }

    /// Adds the file at `path` to the disk as `name`.
    pub(super) fn add(&self, name: &str, path: &Path) -> io::Result<()> {
        let original = fs::File::open(path).map_err(|error| cannot_open(path, error))?;
        let length = original.metadata()?.len();
        let content = OverlayContent {
            original: Some(original),
            original_length: length,
            length,
            ..OverlayContent::default()
        };
        self.files.lock().insert(name.to_owned(), Arc::new(OverlayFile(Mutex::new(content))));
        Ok(())
    }
}

fn cannot_open(path: &Path, error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("open {}: {error}", path.display()))
}

impl Disk for OverlayDisk {
    fn open(&self, name: &str, create: bool) -> io::Result<Arc<dyn File>> {
        match self.files.lock().entry(name.to_owned()) {
            Entry::Occupied(file) => Ok(file.get().clone()),
            Entry::Vacant(vacant) if create => Ok(vacant.insert(Arc::default()).clone()),
            Entry::Vacant(_) => Err(io::ErrorKind::NotFound.into()),
        }
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.files.lock().keys().cloned().collect())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.files.lock().remove(name).map(drop).ok_or(io::ErrorKind::NotFound.into())
    }

    fn directory_of(&self, name: &str) -> String {
        let dir = if is_wal_file(name) { &self.log_dir } else { &self.state_dir };
        dir.display().to_string()
    }
}

#[derive(Default)]
struct OverlayFile(Mutex<OverlayContent>);

#[derive(Default)]
struct OverlayContent {
    original: Option<fs::File>,
    /// How many bytes of the original file remain after truncations. Bytes beyond this length read
    /// as zeroes.
    original_length: u64,
    length: u64,
    /// The changed pages, by their offsets.
    pages: BTreeMap<u64, Vec<u8>>,
}

impl OverlayContent {
    fn read(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let end = offset + buffer.len() as u64;
        let (old, new) =
            buffer.split_at_mut((self.original_length.clamp(offset, end) - offset) as usize);
        if let Some(original) = &self.original {
            original.read_exact_at(old, offset)?;
        }
        new.fill(0);
        for (start, page) in self.pages.range(offset - offset % PAGE_BYTES..end) {
            let from = offset.max(*start);
            let count = (end.min(start + PAGE_BYTES) - from) as usize;
            buffer[(from - offset) as usize..][..count]
                .copy_from_slice(&page[(from - start) as usize..][..count]);
        }
        Ok(())
    }
}

impl File for OverlayFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let content = self.0.lock();
        let count = content.length.saturating_sub(offset).min(buffer.len() as u64) as usize;
        content.read(offset, &mut buffer[..count]).map(|()| count)
    }

    fn write_at(&self, mut offset: u64, mut data: &[u8]) -> io::Result<()> {
        let mut content = self.0.lock();
        while !data.is_empty() {
            let within = (offset % PAGE_BYTES) as usize;
            let start = offset - within as u64;
            let mut page = vec![0; PAGE_BYTES as usize];
            content.read(start, &mut page)?;
            let count = data.len().min(page.len() - within);
            page[within..][..count].copy_from_slice(&data[..count]);
            content.pages.insert(start, page);
            data = &data[count..];
            offset += count as u64;
            content.length = content.length.max(offset);
        }
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let mut content = self.0.lock();
        content.length = length;
        content.original_length = content.original_length.min(length);
        content.pages.retain(|start, _| *start < length);
        let within = length % PAGE_BYTES;
        if let Some(page) = content.pages.get_mut(&(length - within)) {
            page[within as usize..].fill(0);
        }
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.lock().length)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use coracle_core::platform::{MemoryDisk, SplitMix64};

    use super::*;

    #[test]
    fn overlay_reads_its_writes_and_leaves_original_unchanged() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let original: Vec<u8> = (0..20_000_u32).map(|at| (at % 251) as u8 + 1).collect();
        fs::write(&path, &original).unwrap();
        for seed in 0..50 {
            let mut random = SplitMix64(seed);
            let disk = OverlayDisk::new(dir.path(), dir.path());
            disk.add("file", &path).unwrap();
            let files = [disk.open("file", false), MemoryDisk::default().open("file", true)];
            let files = files.map(Result::unwrap);
            files[1].write_at(0, &original).unwrap();
            for step in 1..20 {
                let offset = random.next_below(30_000);
                let data = vec![step; 1 + random.next_below(9_000) as usize];
                let resizes = random.chance(25);
                let from = random.next_below(30_000);
                let [found, expected] = files.each_ref().map(|file| {
                    if resizes { file.set_len(offset) } else { file.write_at(offset, &data) }
                        .unwrap();
                    let mut read = vec![0xff; 15_000];
                    let count = file.read_at(from, &mut read).unwrap();
                    read.truncate(count);
                    read
                });
                assert!(found == expected, "seed {seed}, step {step}");
                assert_eq!(files[0].len().unwrap(), files[1].len().unwrap());
            }
        }
        assert!(fs::read(&path).unwrap() == original);
    }
}
