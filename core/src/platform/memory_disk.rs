//! A [`Disk`] in memory, for tests and for hosts without storage. Its files are lost when it is
//! dropped.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::{Disk, File, FileIdentity};
use crate::sync::{Mutex, RwLock};

/// Files as byte vectors. Clones share the same files, so a test "restarts" a member with a clone.
#[derive(Clone, Default)]
pub struct MemoryDisk {
    files: Arc<Mutex<BTreeMap<String, Arc<MemoryFile>>>>,
    /// The inode number of the next file, if files have identities.
    next_inode: Option<Arc<AtomicU64>>,
    #[cfg(test)]
    free_bytes: Arc<Mutex<Option<u64>>>,
}

impl MemoryDisk {
    /// An empty disk whose files have identities, with inode numbers from `first_inode`.
    pub fn with_identities(first_inode: u64) -> MemoryDisk {
        MemoryDisk { next_inode: Some(Arc::new(first_inode.into())), ..MemoryDisk::default() }
    }
}

#[cfg(test)]
impl MemoryDisk {
    /// Sets the free space that the disk reports. It does not limit writes.
    pub(crate) fn set_free_bytes(&self, bytes: Option<u64>) {
        *self.free_bytes.lock() = bytes;
    }
}

#[derive(Default)]
struct MemoryFile {
    bytes: RwLock<Vec<u8>>,
    inode: Option<u64>,
}

impl Disk for MemoryDisk {
    fn open(&self, name: &str, create: bool) -> io::Result<Arc<dyn File>> {
        let mut files = self.files.lock();
        if let Some(file) = files.get(name) {
            return Ok(file.clone());
        }
        if !create {
            return Err(io::Error::new(io::ErrorKind::NotFound, format!("no file {name}")));
        }
        let inode = self.next_inode.as_ref().map(|next| next.fetch_add(1, Ordering::Relaxed));
        let file = Arc::new(MemoryFile { inode, ..MemoryFile::default() });
        files.insert(name.to_owned(), file.clone());
        Ok(file)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let files = self.files.lock();
        Ok(files.keys().cloned().collect())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut files = self.files.lock();
        match files.remove(name) {
            Some(_) => Ok(()),
            None => Err(io::Error::new(io::ErrorKind::NotFound, format!("no file {name}"))),
        }
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut files = self.files.lock();
        let file = files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        files.insert(to.to_owned(), file);
        Ok(())
    }

    fn has_file_identities(&self) -> bool {
        self.next_inode.is_some()
    }

    #[cfg(test)]
    fn free_bytes(&self, _name: &str) -> Option<u64> {
        *self.free_bytes.lock()
    }
}

impl File for MemoryFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.bytes.read();
        let start = usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
        let count = buffer.len().min(bytes.len() - start);
        buffer[..count].copy_from_slice(&bytes[start..start + count]);
        Ok(count)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut bytes = self.bytes.write();
        let start = usize::try_from(offset).map_err(io::Error::other)?;
        let end = start + data.len();
        if bytes.len() < end {
            bytes.resize(end, 0);
        }
        bytes[start..end].copy_from_slice(data);
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let mut bytes = self.bytes.write();
        bytes.resize(usize::try_from(length).map_err(io::Error::other)?, 0);
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.bytes.read().len() as u64)
    }

    fn identity(&self) -> Option<FileIdentity> {
        self.inode.map(|inode| FileIdentity { inode, birth_nanos: None })
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
