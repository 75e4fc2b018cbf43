//! Changes a node's disk without the node's knowledge.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use coracle_core::api::mvccpb::KeyValue;
use coracle_core::backend::{Backend, BackendOptions, Bucket, Contents};
use coracle_core::error::Fatal;
use coracle_core::node::REPLACE_FILE;
use coracle_core::platform::{Disk, File};
use prost::Message;

use crate::protocol::Tamper;

/// The names of the log's files begin with this.
const LOG_PREFIX: &str = "wal-";
/// The names of the copy's files begin with this. The node does not see them.
pub(super) const COPY_PREFIX: &str = "copy-";
/// How many bytes an interrupted write has lost.
const TORN_BYTES: u64 = 24;
/// A damaged log is read this many bytes at a time.
const CHUNK: usize = 64 * 1024;

/// Changes a disk as requested.
pub(super) fn tamper(shared: &Arc<dyn Disk>, kind: Tamper) -> io::Result<()> {
    let disk = &**shared;
    let names = disk.list()?;
    match kind {
        Tamper::Wipe => return names.iter().try_for_each(|name| disk.remove(name)),
        Tamper::PutBack => return put_back(disk),
        Tamper::FlipBit(bit) => {
            return at_place(disk, bit, |file, at| invert(file, at, 1 << (bit % 8)));
        }
        Tamper::CutFile(place) => return at_place(disk, place, |file, at| file.set_len(at)),
        Tamper::ReplaceData => return disk.open(REPLACE_FILE, true).map(drop),
        Tamper::AlterValue | Tamper::DropRevision => {
            // A database that cannot be opened stays as it is.
            let _ = alter(shared.clone(), kind);
            return Ok(());
        }
        Tamper::TearLog | Tamper::CorruptLog => {}
    }
    let Some(newest) = names.iter().rfind(|name| name.starts_with(LOG_PREFIX)) else {
        return Ok(());
    };
    let log = disk.open(newest, false)?;
    let end = written_end(&*log)?;
    match kind {
        Tamper::TearLog => {
            let lost = TORN_BYTES.min(end);
            log.write_at(end - lost, &vec![0; lost as usize])?;
        }
        _ => invert(&*log, end / 2, 1)?,
    }
    log.sync()
}

/// Changes or removes the newest stored value.
fn alter(disk: Arc<dyn Disk>, kind: Tamper) -> Result<(), Fatal> {
    if !Backend::is_on(&*disk)? {
        return Ok(());
    }
    let backend = Backend::open(disk, BackendOptions::default())?;
    let mut newest_first = backend.all(Bucket::Key)?.into_iter().rev();
    let decode = |(key, stored): (Bytes, Bytes)| Some((key, KeyValue::decode(stored).ok()?));
    if let Some((key, kv)) = newest_first.find_map(|it| decode(it).filter(|(_, kv)| kv.version > 0))
    {
        let altered = KeyValue { value: "altered".into(), ..kv };
        match kind {
            Tamper::DropRevision => backend.delete(Bucket::Key, key),
            _ => backend.put(Bucket::Key, key, altered.encode_to_vec().into()),
        }
    }
    backend.flush()
}

fn invert(file: &dyn File, offset: u64, mask: u8) -> io::Result<()> {
    let mut byte = [0];
    file.read_exact_at(offset, &mut byte)?;
    file.write_at(offset, &[byte[0] ^ mask])
}

/// The position after the last byte that is not zero. The space behind it was allocated in advance.
fn written_end(file: &dyn File) -> io::Result<u64> {
    let mut buffer = vec![0; CHUNK];
    let mut end = file.len()?;
    while end > 0 {
        let start = end.saturating_sub(CHUNK as u64);
        let chunk = &mut buffer[..(end - start) as usize];
        file.read_exact_at(start, chunk)?;
        if let Some(last) = chunk.iter().rposition(|byte| *byte != 0) {
            return Ok(start + last as u64 + 1);
        }
        end = start;
    }
    Ok(0)
}

/// Calls `damage` with a place in the written part of one of the node's files.
fn at_place(
    disk: &dyn Disk,
    bit: u32,
    damage: impl Fn(&dyn File, u64) -> io::Result<()>,
) -> io::Result<()> {
    let names = own_files(disk)?;
    let Some(name) = names.get(bit as usize % names.len().max(1)) else { return Ok(()) };
    let file = disk.open(name, false)?;
    let end = written_end(&*file)?;
    // Multiplies by a number without a pattern, so that consecutive values select distant bits.
    let place = u64::from(bit).wrapping_mul(0x9e37_79b9).checked_rem(end);
    match place {
        Some(place) => damage(&*file, place),
        None => Ok(()),
    }
}

fn own_files(disk: &dyn Disk) -> io::Result<Vec<String>> {
    let mut names = disk.list()?;
    names.retain(|name| !name.starts_with(COPY_PREFIX));
    Ok(names)
}

/// Copies the node's files, and replaces an earlier copy.
pub(super) fn keep_copy(disk: &dyn Disk) -> io::Result<()> {
    remove_copy(disk)?;
    let names = own_files(disk)?;
    names.iter().try_for_each(|name| copy(disk, name, &format!("{COPY_PREFIX}{name}")))
}

/// Replaces the node's files with the copy, if there is one.
fn put_back(disk: &dyn Disk) -> io::Result<()> {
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
