//! Index checkpoints: a serialized key index, from which a store opens without reading its values.
//!
//! A checkpoint consists of parts, each followed by its CRC-32C. The first part is a fingerprint of
//! the state that the checkpoint was taken from, and an empty part marks the end. The parts in
//! between hold whole keys: for each, its bytes, generation and changes, as varints. A checkpoint
//! of any other state or format is ignored.

use prost::encoding::{decode_varint, encode_varint};

use super::compaction;
use super::index::Index;
use super::key_index::Generation;
use super::revision::Revision;
use super::store::{LoadedKeySpace, NEVER_COMPACTED, Store};
use crate::backend::{Bucket, Contents};
use crate::error::Fatal;

const FORMAT: u64 = 1;
/// The target size of a part, in bytes. A part ends after the key that reaches this size.
const PART_BYTES: usize = 512 * 1024;

impl Store {
    /// Passes the parts of a checkpoint to `write`. The backend must be flushed, and no transaction
    /// or compaction may run. Does nothing if `first`, the first part of the existing checkpoint,
    /// shows that it is up to date.
    pub fn write_checkpoint(
        &self,
        first: Option<&[u8]>,
        write: &mut dyn FnMut(Vec<u8>),
    ) -> Result<(), Fatal> {
        let Some(state) = state_fingerprint(&*self.backend, self.current_revision())? else {
            return Ok(());
        };
        if first.and_then(verify_part) == Some(&state) {
            return Ok(());
        }
        let mut write = |mut part: Vec<u8>| {
            part.extend(crc32c::crc32c(&part).to_le_bytes());
            write(part);
        };
        write(state);
        let mut part = Vec::new();
        for (key, index) in self.index().all() {
            encode_varint(key.len() as u64, &mut part);
            part.extend_from_slice(key);
            let Generation { created, version, lease } = index.generation();
            let changes = || index.changes(0..i64::MAX);
            for number in [created, version, lease, changes().count() as i64] {
                encode_varint(number as u64, &mut part);
            }
            for change in changes() {
                encode_varint(change.main as u64, &mut part);
                encode_varint(change.sub_and_kind().into(), &mut part);
            }
            if part.len() >= PART_BYTES {
                write(std::mem::take(&mut part));
            }
        }
        if !part.is_empty() {
            write(part);
        }
        write(Vec::new());
        Ok(())
    }
}

impl LoadedKeySpace {
    /// Loads the key space of `contents` from the checkpoint whose parts `read` returns; `None` if
    /// the checkpoint is missing, corrupt or stale.
    pub fn from_checkpoint(
        contents: &dyn Contents,
        read: impl Fn(usize) -> Option<Vec<u8>>,
    ) -> Result<Option<LoadedKeySpace>, Fatal> {
        let Some(first) = read(0) else { return Ok(None) };
        let Some(state) = verify_part(&first) else { return Ok(None) };
        let Ok(current_revision) = decode_varint(&mut &*state).map(|it| it as i64) else {
            return Ok(None);
        };
        if state_fingerprint(contents, current_revision)?.as_deref() != Some(state) {
            return Ok(None);
        }
        let compact_revision = compaction::finished_revision(contents)?.unwrap_or(NEVER_COMPACTED);
        Ok(decode_index(read).map(|index| LoadedKeySpace {
            index,
            current_revision,
            compact_revision,
            compaction: None,
        }))
    }
}

/// A fingerprint of the key space in `contents`; `None` if it has revisions after `current`, or an
/// unfinished compaction.
fn state_fingerprint(contents: &dyn Contents, current: i64) -> Result<Option<Vec<u8>>, Fatal> {
    let first_of = |revision: i64| {
        let from = Revision::put(revision, 0).stored_key();
        contents.scan(Bucket::Key, from.as_ref(), 1, usize::MAX).map(|mut page| page.pop())
    };
    let finished = compaction::finished_revision(contents)?;
    if first_of(current.saturating_add(1))?.is_some()
        || compaction::scheduled_revision(contents)? > finished
    {
        return Ok(None);
    }
    let newest = first_of(current)?.map_or(0, |(_, value)| crc32c::crc32c(&value));
    let mut state = Vec::new();
    for number in [current as u64, finished.unwrap_or(0) as u64, newest.into(), FORMAT] {
        encode_varint(number, &mut state);
    }
    Ok(Some(state))
}

/// Verifies and strips a part's checksum; `None` if it does not match.
fn verify_part(part: &[u8]) -> Option<&[u8]> {
    let (content, sum) = part.split_last_chunk()?;
    (u32::from_le_bytes(*sum) == crc32c::crc32c(content)).then_some(content)
}

fn decode_index(read: impl Fn(usize) -> Option<Vec<u8>>) -> Option<Index> {
    let mut index = Index::default();
    let number = |bytes: &mut &[u8]| decode_varint(bytes).ok().map(|number| number as i64);
    for part in 1.. {
        let part = read(part)?;
        let bytes = &mut verify_part(&part)?;
        if bytes.is_empty() {
            break;
        }
        while !bytes.is_empty() {
            let length = number(bytes)? as usize;
            let key = bytes.split_off(..length)?;
            let (created, version, lease) = (number(bytes)?, number(bytes)?, number(bytes)?);
            for _ in 0..number(bytes)? {
                let change = Revision::from_parts(number(bytes)?, number(bytes)? as u32);
                index.push(key, change, Generation { created, version, lease });
            }
        }
    }
    Some(index)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::api::etcdserverpb::RangeRequest;
    use crate::backend::{Backend, BackendOptions};
    use crate::key_range::KeyRange;
    use crate::platform::MemoryDisk;

    #[test]
    fn a_checkpoint_loads_only_for_the_state_it_was_taken_from() {
        let disk = Arc::new(MemoryDisk::default());
        let backend = Arc::new(Backend::open(disk, BackendOptions::DEFAULT).unwrap());
        let (store, _) = Store::open(backend.clone()).unwrap();
        let write = |n: i64| {
            let (mut txn, key) = (store.write(), format!("{:0>9000}", n * n % 101));
            match n % 4 {
                0 => _ = txn.delete_range(&KeyRange::Key(key.as_bytes()), &mut |_, _| {}),
                _ => _ = txn.put(key.into(), n.to_string().into(), n % 3),
            }
            txn.commit();
        };
        let checkpoint = || {
            let mut parts = Vec::new();
            store.write_checkpoint(None, &mut |part| parts.push(part)).unwrap();
            parts
        };
        let load = |parts: &[Vec<u8>]| {
            LoadedKeySpace::from_checkpoint(&*backend, |part| parts.get(part).cloned()).unwrap()
        };
        (0..300).for_each(write);
        let before = checkpoint();
        store.compact(100).unwrap();
        assert!(load(&before).is_none() && checkpoint().is_empty(), "a compaction has begun");
        while store.compact_step(1_000).unwrap() {}
        assert!(load(&before).is_none());

        let mut parts = checkpoint();
        let loaded = load(&parts).unwrap();
        assert_eq!(loaded.attachments(), LoadedKeySpace::load(&*backend).unwrap().attachments());
        let opened = Store::new(backend.clone(), loaded);
        assert_eq!(opened.key_count(), store.key_count());
        for (revision, keys_only) in (99..=300).flat_map(|at| [(at, false), (at, true)]) {
            let (key, range_end) = ("0".into(), "1".into());
            let all = RangeRequest { key, range_end, revision, keys_only, ..Default::default() };
            assert!(opened.range(&all).unwrap() == store.range(&all).unwrap(), "{revision}");
        }
        store.write_checkpoint(Some(&parts[0]), &mut |_| panic!("it is unchanged")).unwrap();
        assert!(load(&parts[..parts.len() - 1]).is_none());
        parts[1][5] ^= 1;
        assert!(load(&parts).is_none());
        parts[1][5] ^= 1;
        write(301);
        assert!(load(&parts).is_none());
    }
}
