//! Injects faults by modifying a node's files directly, bypassing the node.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use coracle_core::api::mvccpb::KeyValue;
use coracle_core::backend::{Backend, BackendOptions, Bucket, Contents};
use coracle_core::error::Fatal;
use coracle_core::node::REPLACE_FILE;
use coracle_core::platform::{Disk, File};
use prost::Message;

use super::identity::INODE_PREFIX;
use crate::protocol::DiskTampering;

/// The name prefix of the WAL files.
const LOG_PREFIX: &str = "wal-";
/// The name prefix of the files in a saved copy of the disk. They are hidden from the node.
pub(super) const COPY_PREFIX: &str = "copy-";
/// How many bytes a torn write loses.
const TORN_BYTES: u64 = 24;
/// How many bytes are read at a time when searching for the end of a file's data.
const CHUNK_BYTES: usize = 64 * 1024;

/// Applies the fault `kind` to a disk.
pub(super) fn tamper(shared: &Arc<dyn Disk>, kind: DiskTampering) -> io::Result<()> {
    let disk = &**shared;
    let names = disk.list()?;
    match kind {
        DiskTampering::Wipe => return names.iter().try_for_each(|name| disk.remove(name)),
        DiskTampering::PutBack => return restore_copy(disk),
        DiskTampering::FlipBit(bit) => {
            return corrupt_at(disk, bit, |file, at| flip_bits(file, at, 1 << (bit % 8)));
        }
        DiskTampering::CutFile(offset) => {
            return corrupt_at(disk, offset, |file, at| file.set_len(at));
        }
        DiskTampering::ReplaceData => return disk.open(REPLACE_FILE, true).map(drop),
        DiskTampering::AlterValue | DiskTampering::DropRevision => {
            // Ignore errors: a database that cannot be opened is left unchanged.
            let _ = alter_newest_value(shared.clone(), kind);
            return Ok(());
        }
        DiskTampering::TearLog | DiskTampering::CorruptLog => {}
    }
    let Some(newest) = names.iter().rfind(|name| name.starts_with(LOG_PREFIX)) else {
        return Ok(());
    };
    let log = disk.open(newest, false)?;
    let end = end_of_data(&*log)?;
    match kind {
        DiskTampering::TearLog => {
            let lost = TORN_BYTES.min(end);
            log.write_at(end - lost, &vec![0; lost as usize])?;
        }
        _ => flip_bits(&*log, end / 2, 1)?,
    }
    log.sync()
}

/// Changes or removes the newest stored value.
fn alter_newest_value(disk: Arc<dyn Disk>, kind: DiskTampering) -> Result<(), Fatal> {
    if !Backend::exists_on(&*disk)? {
        return Ok(());
    }
    let backend = Backend::open(disk, BackendOptions::default())?;
    let mut newest_first = backend.all_entries(Bucket::Key)?.into_iter().rev();
    let decode = |(key, stored): (Bytes, Bytes)| Some((key, KeyValue::decode(stored).ok()?));
    if let Some((key, kv)) = newest_first.find_map(|it| decode(it).filter(|(_, kv)| kv.version > 0))
    {
        let altered = KeyValue { value: "altered".into(), ..kv };
        match kind {
            DiskTampering::DropRevision => backend.delete(Bucket::Key, key),
            _ => backend.put(Bucket::Key, key, altered.encode_to_vec().into()),
        }
    }
    backend.flush()
}

fn flip_bits(file: &dyn File, offset: u64, mask: u8) -> io::Result<()> {
    let mut byte = [0];
    file.read_exact_at(offset, &mut byte)?;
    file.write_at(offset, &[byte[0] ^ mask])
}

/// The offset after the last non-zero byte. The rest of the file is preallocated space.
fn end_of_data(file: &dyn File) -> io::Result<u64> {
    let mut buffer = vec![0; CHUNK_BYTES];
    let mut end = file.len()?;
    while end > 0 {
        let start = end.saturating_sub(CHUNK_BYTES as u64);
        let chunk = &mut buffer[..(end - start) as usize];
        file.read_exact_at(start, chunk)?;
        if let Some(last) = chunk.iter().rposition(|byte| *byte != 0) {
            return Ok(start + last as u64 + 1);
        }
        end = start;
    }
    Ok(0)
}

/// Calls `corrupt` with one of the node's files and an offset in its written part, both chosen by
/// `bit`.
fn corrupt_at(
    disk: &dyn Disk,
    bit: u32,
    corrupt: impl Fn(&dyn File, u64) -> io::Result<()>,
) -> io::Result<()> {
    let mut names = node_files(disk)?;
    names.retain(|name| !name.starts_with(INODE_PREFIX));
    let Some(name) = names.get(bit as usize % names.len().max(1)) else { return Ok(()) };
    let file = disk.open(name, false)?;
    let end = end_of_data(&*file)?;
    // Multiplicative hashing, so that consecutive values select distant offsets.
    let offset = u64::from(bit).wrapping_mul(0x9e37_79b9).checked_rem(end);
    match offset {
        Some(offset) => corrupt(&*file, offset),
        None => Ok(()),
    }
}

fn node_files(disk: &dyn Disk) -> io::Result<Vec<String>> {
    let mut names = disk.list()?;
    names.retain(|name| !name.starts_with(COPY_PREFIX));
    Ok(names)
}

/// Copies the node's files with their identities, as a block-level snapshot does, and replaces
/// an earlier copy.
pub(super) fn save_copy(disk: &dyn Disk) -> io::Result<()> {
    remove_copy(disk)?;
    let names = node_files(disk)?;
    names.iter().try_for_each(|name| copy(disk, name, &format!("{COPY_PREFIX}{name}")))
}

/// Replaces the node's files with the copy, if there is one.
fn restore_copy(disk: &dyn Disk) -> io::Result<()> {
    let (copies, own): (Vec<String>, Vec<String>) =
        disk.list()?.into_iter().partition(|name| name.starts_with(COPY_PREFIX));
    if copies.is_empty() {
        return Ok(());
    }
    own.iter().try_for_each(|name| disk.remove(name))?;
    copies.iter().try_for_each(|name| copy(disk, name, &name[COPY_PREFIX.len()..]))
}

fn remove_copy(disk: &dyn Disk) -> io::Result<()> {
    let names = disk.list()?;
    let mut copies = names.iter().filter(|name| name.starts_with(COPY_PREFIX));
    copies.try_for_each(|name| disk.remove(name))
}

fn copy(disk: &dyn Disk, from: &str, to: &str) -> io::Result<()> {
    let from = disk.open(from, false)?;
    let mut bytes = vec![0; from.len()? as usize];
    from.read_exact_at(0, &mut bytes)?;
    disk.open(to, true)?.write_at(0, &bytes)
}
