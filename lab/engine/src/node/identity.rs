//! Gives the files of a simulated disk identities, by which a member recognises a copy.
//!
//! A file's inode number is stored in a hidden file beside it, so that a run is the same on every
//! host's disk. A block-level copy includes these files, and a file-level copy omits them.

use std::io;
use std::sync::Arc;

use coracle_core::platform::{Disk, File, FileIdentity, SplitMix64};
use coracle_core::sync::Mutex;

use super::disk::LabDisk;

/// The name prefix of the file that holds another file's inode number.
pub const INODE_PREFIX: &str = "inode-";

/// A [`LabDisk`] whose files have identities.
#[derive(Clone)]
pub(super) struct IdentityDisk {
    disk: Arc<LabDisk>,
    inodes: Arc<Mutex<SplitMix64>>,
}

struct IdentityFile {
    name: String,
    file: Arc<dyn File>,
    disk: IdentityDisk,
}

fn inode_file(name: &str) -> String {
    format!("{INODE_PREFIX}{name}")
}

impl IdentityDisk {
    /// `seed` must differ for each process, or a new file could get an earlier file's identity.
    pub(super) fn new(disk: Arc<LabDisk>, seed: u64) -> IdentityDisk {
        IdentityDisk { disk, inodes: Arc::new(Mutex::new(SplitMix64(seed))) }
    }

    fn has_inode(&self, name: &str) -> bool {
        self.disk.inner.open(&inode_file(name), false).is_ok()
    }

    /// The inode number of `name`, which is assigned at its first use.
    fn inode(&self, name: &str) -> io::Result<u64> {
        let file = self.disk.inner.open(&inode_file(name), true)?;
        if file.len()? == 0 {
            file.write_at(0, &self.inodes.lock().next_u64().to_le_bytes())?;
        }
        let mut bytes = [0; 8];
        file.read_exact_at(0, &mut bytes)?;
        Ok(u64::from_le_bytes(bytes))
    }

    fn remove_inode(&self, name: &str) -> io::Result<()> {
        if self.has_inode(name) { self.disk.inner.remove(&inode_file(name)) } else { Ok(()) }
    }
}

impl Disk for IdentityDisk {
    fn open(&self, name: &str, create: bool) -> io::Result<Arc<dyn File>> {
        let file = self.disk.open(name, create)?;
        Ok(Arc::new(IdentityFile { name: name.to_owned(), file, disk: self.clone() }))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = self.disk.list()?;
        names.retain(|name| !name.starts_with(INODE_PREFIX));
        Ok(names)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.disk.remove(name)?;
        self.remove_inode(name)
    }

    /// A file whose identity is in use keeps it. Others are copied, which a power loss can
    /// interrupt.
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        if !self.has_inode(from) {
            self.disk.rename(from, to)?;
            return self.remove_inode(to);
        }
        self.disk.rename_atomically(from, to)?;
        self.disk.inner.rename(&inode_file(from), &inode_file(to))
    }

    fn has_file_identities(&self) -> bool {
        true
    }

    fn free_bytes(&self, name: &str) -> Option<u64> {
        self.disk.free_bytes(name)
    }
}

impl File for IdentityFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.file.write_at(offset, data)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }

    fn identity(&self) -> Option<FileIdentity> {
        let inode = self.disk.inode(&self.name).ok()?;
        Some(FileIdentity { inode, birth_nanos: None })
    }
}
