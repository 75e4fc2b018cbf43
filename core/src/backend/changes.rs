//! The changes of one commit, and a buffer for those of a database that is built in bulk.

use std::ops::Range;

use super::Bucket;

/// The changes to each bucket.
pub(super) type Changes<'a> = [BucketChanges<'a>; Bucket::ALL.len()];

/// The changes to one bucket, at most one per key, in key order.
#[derive(Default)]
pub(super) struct BucketChanges<'a> {
    pub(super) deleted: Vec<&'a [u8]>,
    pub(super) puts: Vec<Put<'a>>,
}

#[derive(Clone, Copy)]
pub(super) struct Put<'a> {
    pub(super) key: &'a [u8],
    pub(super) value: &'a [u8],
}

impl<'a> BucketChanges<'a> {
    /// Adds a change after all earlier keys: a put, or a deletion if there is no `value`.
    pub(super) fn push(&mut self, key: &'a [u8], value: Option<&'a [u8]>) {
        match value {
            Some(value) => self.puts.push(Put { key, value }),
            None => self.deleted.push(key),
        }
    }
}

/// Changes in the order of their arrival, all in one allocation. Unlike a
/// [`Layer`](super::layer::Layer) it cannot be searched, and sorted input costs only a copy.
#[derive(Default)]
pub(super) struct ChangeBuffer {
    bytes: Vec<u8>,
    changes: Vec<BufferedChange>,
}

struct BufferedChange {
    bucket: Bucket,
    key: Range<usize>,
    /// The end of the value, which follows the key; `None` for a deletion.
    value_end: Option<usize>,
}

impl ChangeBuffer {
    pub(super) fn push(&mut self, bucket: Bucket, key: &[u8], value: Option<&[u8]>) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value.unwrap_or_default());
        let value_end = value.map(|_| self.bytes.len());
        self.changes.push(BufferedChange { bucket, key: start..start + key.len(), value_end });
    }

    /// The memory in use.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&self.changes[..])
    }

    /// The last change to each key.
    pub(super) fn changes(&mut self) -> Changes<'_> {
        let bytes = &self.bytes;
        let position =
            |change: &BufferedChange| (change.bucket as usize, &bytes[change.key.clone()]);
        self.changes.sort_by_key(position);
        let mut changes = Changes::default();
        for run in self.changes.chunk_by(|one, next| position(one) == position(next)) {
            let BufferedChange { bucket, key, value_end } = &run[run.len() - 1];
            let value = value_end.map(|end| &bytes[key.end..end]);
            changes[*bucket as usize].push(&bytes[key.clone()], value);
        }
        changes
    }

    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.changes.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_change_to_a_key_wins_in_any_order() {
        let mut buffer = ChangeBuffer::default();
        let changes =
            [("c", Some("1")), ("a", None), ("b", Some("2")), ("c", None), ("a", Some(""))];
        for (key, value) in changes {
            buffer.push(Bucket::Lease, key.as_bytes(), value.map(str::as_bytes));
            buffer.push(Bucket::Key, b"b", None);
        }
        let changes = buffer.changes();
        let BucketChanges { deleted, puts } = &changes[Bucket::Lease as usize];
        assert_eq!(deleted, &[b"c"]);
        let puts = Vec::from_iter(puts.iter().map(|put| [put.key, put.value].concat()));
        assert_eq!(puts, [&b"a"[..], b"b2"]);
        assert_eq!(changes[Bucket::Key as usize].deleted, [b"b"]);
    }
}
