//! Fencing: keeps a stopped member from writing to a disk that the restarted member uses.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::platform::{Disk, File};
use crate::sync::RwLock;

/// A disk that rejects all changes after [`FencedDisk::fence_off`], even through open files. Reads
/// still work.
///
/// redb writes once more when the last reference to its database is dropped, and every in-flight
/// read holds a reference. That may be long after the member has stopped, when a restarted member
/// is using the disk.
pub(super) struct FencedDisk {
    disk: Arc<dyn Disk>,
    fence: Arc<Fence>,
}

#[derive(Default)]
struct Fence {
    /// Whether changes are rejected. Read-locked for the duration of each change.
    is_fenced: RwLock<bool>,
    /// The number of completed I/O operations.
    operations: AtomicU64,
    written_bytes: AtomicU64,
}

impl FencedDisk {
    pub(super) fn new(disk: Arc<dyn Disk>) -> FencedDisk {
        FencedDisk { disk, fence: Arc::default() }
    }

    /// Waits for in-flight changes to finish, and rejects all later ones.
    pub(super) fn fence_off(&self) {
        *self.fence.is_fenced.write() = true;
    }

    /// The number of completed I/O operations.
    pub(super) fn operations(&self) -> u64 {
        self.fence.operations.load(Ordering::Relaxed)
    }

    /// The total number of bytes written.
    pub(super) fn written_bytes(&self) -> u64 {
        self.fence.written_bytes.load(Ordering::Relaxed)
    }
}

impl Fence {
    fn run_unless_fenced<T>(&self, change: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        match *self.is_fenced.read() {
            true => Err(io::Error::other("the member to which the disk belonged has stopped")),
            false => self.count_operation(change()),
        }
    }

    fn count_operation<T>(&self, result: T) -> T {
        self.operations.fetch_add(1, Ordering::Relaxed);
        result
    }
}

impl Disk for FencedDisk {
    fn open(&self, name: &str, create: bool) -> io::Result<Arc<dyn File>> {
        let file = self.fence.run_unless_fenced(|| self.disk.open(name, create))?;
        Ok(Arc::new(FencedFile { file, fence: self.fence.clone() }))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.fence.run_unless_fenced(|| self.disk.remove(name))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.fence.run_unless_fenced(|| self.disk.rename(from, to))
    }

    fn free_bytes(&self, name: &str) -> Option<u64> {
        self.disk.free_bytes(name)
    }

    fn directory_of(&self, name: &str) -> String {
        self.disk.directory_of(name)
    }
}

struct FencedFile {
    file: Arc<dyn File>,
    fence: Arc<Fence>,
}

impl File for FencedFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.fence.count_operation(self.file.read_at(offset, buffer))
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.fence.written_bytes.fetch_add(data.len() as u64, Ordering::Relaxed);
        self.fence.run_unless_fenced(|| self.file.write_at(offset, data))
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.fence.run_unless_fenced(|| self.file.set_len(length))
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn drop_cache(&self, offset: u64, length: u64) {
        self.file.drop_cache(offset, length);
    }

    fn allocated_bytes(&self) -> Option<u64> {
        self.file.allocated_bytes()
    }

    fn sync(&self) -> io::Result<()> {
        self.fence.run_unless_fenced(|| self.file.sync())
    }
}
