//! A small file with one message: its length and its CRC-32C (4 bytes each, little-endian), and the
//! message in protobuf.
//!
//! The file is overwritten in place, so a crash can corrupt it. It therefore holds only data that
//! the member can rebuild from its other files.

use std::io;

use prost::Message;

use crate::platform::{Disk, File};

const MAX_MESSAGE_BYTES: u32 = 1 << 20;

/// Reads the message. Returns `None` if the file is missing or corrupt.
pub(crate) fn read<M: Message + Default>(disk: &dyn Disk, name: &str) -> Option<M> {
    let (file, mut header) = (disk.open(name, false).ok()?, [[0; 4]; 2]);
    file.read_exact_at(0, header.as_flattened_mut()).ok()?;
    let [length @ 1..=MAX_MESSAGE_BYTES, checksum] = header.map(u32::from_le_bytes) else {
        return None;
    };
    let mut message = vec![0; length as usize];
    file.read_exact_at(8, &mut message).ok()?;
    M::decode(&message[..]).ok().filter(|_| crc32c::crc32c(&message) == checksum)
}

/// Writes the message without an fsync.
pub(crate) fn write(file: &dyn File, message: &impl Message) -> io::Result<()> {
    let message = message.encode_to_vec();
    let header = [message.len() as u32, crc32c::crc32c(&message)].map(u32::to_le_bytes);
    file.write_at(0, &[header.as_flattened(), &message].concat())
}

/// Creates or overwrites the file, durably.
pub(crate) fn store(disk: &dyn Disk, name: &str, message: &impl Message) -> io::Result<()> {
    let file = disk.open(name, true)?;
    write(&*file, message)?;
    file.sync()
}

pub(crate) fn remove_if_present(disk: &dyn Disk, name: &str) -> io::Result<()> {
    match disk.remove(name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Ignores disk-full errors: the member must run without the file, so that an operator can free up
/// space.
pub(crate) fn ignore_disk_full(written: io::Result<()>) -> io::Result<()> {
    use io::ErrorKind::{QuotaExceeded, StorageFull};
    match written {
        Err(error) if matches!(error.kind(), StorageFull | QuotaExceeded) => Ok(()),
        written => written,
    }
}
