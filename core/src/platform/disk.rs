//! File traits, so that the same storage code runs on real files, OPFS and in-memory test disks.

use std::io;
use std::sync::Arc;

/// The name prefix of a corrupt file that a repair has replaced.
pub const CORRUPT_FILE_PREFIX: &str = "damaged-";

/// A flat directory of files that belongs to one member.
pub trait Disk: Send + Sync + 'static {
    /// Opens `name` for reading and writing. If it is missing and `create` is set, creates it
    /// empty.
    ///
    /// A created file survives a crash once this returns (natively, the directory is synced, too).
    /// Fails with [`io::ErrorKind::NotFound`] if the file is missing and not `create`.
    fn open(&self, name: &str, create: bool) -> io::Result<Arc<dyn File>>;

    /// The names of all files, sorted.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Removes `name`. This is durable when it returns.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Renames `from`, replacing `to`. After a crash both may exist, with `to` incomplete.
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let (source, target) = (self.open(from, false)?, self.open(to, true)?);
        let (mut chunk, mut offset) = (vec![0; 1 << 16], 0);
        while let count @ 1.. = source.read_at(offset, &mut chunk)? {
            target.write_at(offset, &chunk[..count])?;
            offset += count as u64;
        }
        target.set_len(offset)?;
        target.sync()?;
        self.remove(from)
    }

    /// Whether files have a [`FileIdentity`], by which a member recognises a copy of its directory.
    fn has_file_identities(&self) -> bool {
        false
    }

    /// The free space in the directory that holds the file `name`; `None` if unknown.
    fn free_bytes(&self, _name: &str) -> Option<u64> {
        None
    }

    /// The directory that holds the file `name`, for messages to an operator.
    fn directory_of(&self, _name: &str) -> String {
        "the member's directory".to_owned()
    }
}

/// What the file system knows a file by. A copy of the file has another identity.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FileIdentity {
    #[prost(fixed64, tag = "1")]
    pub inode: u64,
    /// When the file was created, in Unix nanoseconds, if copying a file cannot preserve that.
    #[prost(fixed64, optional, tag = "2")]
    pub birth_nanos: Option<u64>,
}

impl FileIdentity {
    /// The birth time decides if both have one, because inode numbers are reused, and some network
    /// file systems change them at each mount.
    pub(crate) fn is_same_file(self, other: FileIdentity) -> bool {
        match self.birth_nanos.zip(other.birth_nanos) {
            Some((ours, theirs)) => ours == theirs,
            None => self.inode == other.inode,
        }
    }
}

/// An open file. Reads and writes are synchronous and at explicit offsets.
///
/// A write is durable only after a [`File::sync`] that began after the write had returned `Ok`. A
/// crash may leave any subset of the unsynced writes, each torn at any byte. If `sync` fails, the
/// state of unsynced writes is unknown: the caller must stop, and must not retry.
pub trait File: Send + Sync + 'static {
    /// Reads from `offset` into `buffer`; returns the number of bytes, which is less than the
    /// buffer's length only at the end of the file. Bytes that the medium has lost cause
    /// [`io::ErrorKind::InvalidData`].
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize>;

    /// Writes all of `data` at `offset`, and extends the file if necessary (a gap reads as zeroes).
    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()>;

    /// The size of the writes that preallocate space which small writes will overwrite.
    fn preallocation_write_bytes(&self) -> u64 {
        256 * 1024
    }

    /// Shortens the file to `length` bytes, or extends it with zeroes.
    fn set_len(&self, length: u64) -> io::Result<()>;

    fn len(&self) -> io::Result<u64>;

    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// The disk space allocated to the file, excluding holes; `None` if unknown.
    fn allocated_bytes(&self) -> Option<u64> {
        None
    }

    /// `None` unless the disk [has identities](Disk::has_file_identities).
    fn identity(&self) -> Option<FileIdentity> {
        None
    }

    /// Evicts this range from the cache, if possible, so that the next read comes from the medium.
    fn drop_cache(&self, _offset: u64, _length: u64) {}

    /// Makes all earlier writes and length changes durable (natively: `fdatasync`).
    fn sync(&self) -> io::Result<()>;

    /// Reads exactly `buffer.len()` bytes from `offset`, or fails with `UnexpectedEof`.
    fn read_exact_at(&self, mut offset: u64, mut buffer: &mut [u8]) -> io::Result<()> {
        while !buffer.is_empty() {
            let count = self.read_at(offset, buffer)?;
            if count == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            buffer = &mut buffer[count..];
            offset += count as u64;
        }
        Ok(())
    }
}
