//! Reads at one revision: range requests, and the reads that compares need.

use std::mem::take;

use bytes::Bytes;

use super::index::{IndexSlice, VisibleChange};
use super::key_map::KeyCount;
use super::range_reader::RangeReader;
use super::store::Store;
use crate::api::etcdserverpb::{RangeRequest, RangeResponse};
use crate::api::mvccpb::KeyValue;
use crate::backend::Bucket;
use crate::error::{ApplyResult, Error};
use crate::key_range::KeyRange;
use crate::limits::{RANGE_SLICE_KEYS, RANGE_SLICE_VALUES};

/// A read view of the store at one revision. Holding a view costs nothing, but its reads fail once
/// the store is compacted past that revision.
#[derive(Clone, Copy)]
pub struct View<'a> {
    pub(super) store: &'a Store,
    pub(super) revision: i64,
}

impl View<'_> {
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The revision of the last compaction; -1 if there was none.
    pub fn compact_revision(&self) -> i64 {
        self.store.compact_revision()
    }

    /// Executes a validated range request at its own revision, or at the view's if it specifies
    /// none. Blocks until everything is read; a [`RangeReader`] does not.
    pub fn range(&self, request: &RangeRequest) -> ApplyResult<RangeResponse> {
        let mut reader = match RangeReader::new(*self, request) {
            Ok(reader) => reader,
            Err(error) => return Ok(Err(error)),
        };
        loop {
            match reader.step(self.store, request)? {
                Ok(true) => return Ok(Ok(reader.finish(request).0)),
                Ok(false) => {}
                Err(error) => return Ok(Err(error)),
            }
        }
    }

    /// The number of keys in the part of `range` after `after`.
    pub(super) fn count(
        &self,
        range: &KeyRange<&[u8]>,
        mut after: Option<Box<[u8]>>,
    ) -> Result<i64, Error> {
        let mut count = 0;
        loop {
            let part = self.count_part(range, after.as_deref())?;
            count += part.keys as i64;
            after = part.last_key;
            if after.is_none() {
                return Ok(count);
            }
        }
    }

    /// Counts the next keys of `range` after `after`, under one lock.
    pub(super) fn count_part(
        &self,
        range: &KeyRange<&[u8]>,
        after: Option<&[u8]>,
    ) -> Result<KeyCount, Error> {
        let index = self.store.index();
        let part = index.count(range, after, self.revision, RANGE_SLICE_KEYS);
        self.check_not_compacted().map(|()| part)
    }

    /// The key-value of `key`; `None` if it does not exist.
    pub fn get(&self, key: &[u8]) -> ApplyResult<Option<KeyValue>> {
        let slice = match self.slice(&KeyRange::Key(key), None, 1, false) {
            Ok(slice) => slice,
            Err(error) => return Ok(Err(error)),
        };
        Ok(self.store.values(&slice.visible, self.revision)?.map(|mut values| values.pop()))
    }

    /// Calls `visit` with each key-value in `range`, in key order, until it returns false.
    ///
    /// If `values` is false, the values are left empty, and the keys may be empty too.
    pub fn visit(
        &self,
        range: &KeyRange<&[u8]>,
        values: bool,
        mut visit: impl FnMut(&KeyValue) -> bool,
    ) -> ApplyResult<()> {
        let mut cursor = VisitCursor::default();
        loop {
            match self.visit_step(&mut cursor, range, values, &mut visit)? {
                Ok(false) => {}
                end => return Ok(end.map(drop)),
            }
        }
    }

    /// One bounded step of [`View::visit`]. Returns true when the visit is complete.
    pub fn visit_step(
        &self,
        cursor: &mut VisitCursor,
        range: &KeyRange<&[u8]>,
        values: bool,
        visit: &mut dyn FnMut(&KeyValue) -> bool,
    ) -> ApplyResult<bool> {
        if cursor.visited == cursor.visible.len() {
            match self.slice(range, cursor.last_key.as_deref(), usize::MAX, false) {
                Ok(IndexSlice { visible, last_key }) => {
                    *cursor = VisitCursor { visible, visited: 0, last_key }
                }
                Err(error) => return Ok(Err(error)),
            }
        }
        let visible = &cursor.visible[cursor.visited..];
        let next = &visible[..visible.len().min(RANGE_SLICE_VALUES)];
        Ok(self.store.key_values(next, self.revision, values)?.map(|(kvs, _)| {
            cursor.visited += kvs.len();
            !kvs.iter().all(visit) || (kvs.len() == visible.len() && cursor.last_key.is_none())
        }))
    }

    /// The total size of the key-values in a small `range`, computed without reading large values.
    /// `None` if the range has many keys or cannot be read.
    pub(crate) fn stored_bytes(&self, range: &KeyRange<&[u8]>) -> Option<usize> {
        let slice =
            self.slice(range, None, usize::MAX, false).ok().filter(|it| it.last_key.is_none())?;
        let length = |visible: &VisibleChange| {
            self.store.backend.value_len(Bucket::Key, visible.change.stored_key().as_ref()).ok()?
        };
        slice.visible.iter().map(length).sum()
    }

    /// Counts the keys, key bytes and value bytes in `range`. Stops reading values once their total
    /// size exceeds `value_bytes`.
    pub fn measure(&self, range: &KeyRange<&[u8]>, value_bytes: usize) -> ApplyResult<RangeSize> {
        let (mut size, mut after) = (RangeSize::default(), None);
        loop {
            let slice = match self.slice(range, after.as_deref(), usize::MAX, true) {
                Ok(slice) => slice,
                Err(error) => return Ok(Err(error)),
            };
            size.keys += slice.visible.len();
            size.key_bytes += slice.visible.iter().map(|visible| visible.key.len()).sum::<usize>();
            let mut visible = &slice.visible[..];
            while !visible.is_empty() && value_bytes > 0 && size.value_bytes <= value_bytes {
                let next = &visible[..visible.len().min(RANGE_SLICE_VALUES)];
                match self.store.key_values(next, self.revision, true)? {
                    Ok((kvs, bytes)) => {
                        size.value_bytes += bytes;
                        visible = &visible[kvs.len()..];
                    }
                    Err(error) => return Ok(Err(error)),
                }
            }
            after = slice.last_key;
            if after.is_none() {
                return Ok(Ok(size));
            }
        }
    }

    /// The next part of `range` after `after`, read under one lock: at most `limit` changes.
    pub(super) fn slice(
        &self,
        range: &KeyRange<&[u8]>,
        after: Option<&[u8]>,
        limit: usize,
        with_keys: bool,
    ) -> Result<IndexSlice, Error> {
        let index = self.store.index();
        let slice = index.slice(range, after, self.revision, (limit, RANGE_SLICE_KEYS), with_keys);
        self.check_not_compacted().map(|()| slice)
    }

    /// Fails if the view's revision is compacted. Called after a read of the index, while it is
    /// still locked: a compaction first sets its revision and then removes changes from the index.
    fn check_not_compacted(&self) -> Result<(), Error> {
        match self.store.compact_revision() > self.revision {
            true => Err(Error::Compacted),
            false => Ok(()),
        }
    }
}

/// The progress of an iteration with [`View::visit_step`].
#[derive(Default)]
pub struct VisitCursor {
    visible: Vec<VisibleChange>,
    visited: usize,
    last_key: Option<Box<[u8]>>,
}

/// The size of a range.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RangeSize {
    pub keys: usize,
    pub key_bytes: usize,
    pub value_bytes: usize,
}

/// The key-value of a change without its value, if the index knows its generation.
pub(super) fn kv_from_index(visible: &VisibleChange) -> Option<KeyValue> {
    visible.generation.map(|generation| KeyValue {
        key: visible.key.clone(),
        create_revision: generation.created,
        mod_revision: visible.change.main,
        version: generation.version,
        value: Bytes::new(),
        lease: generation.lease,
    })
}

/// Removes the value of `kv`, and copies its key, so that the buffer that they share can be freed.
pub(super) fn drop_value(kv: &mut KeyValue) {
    kv.key = Bytes::copy_from_slice(&kv.key);
    drop(take(&mut kv.value));
}
