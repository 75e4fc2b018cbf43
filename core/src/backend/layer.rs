//! The write buffer: in-memory writes that wait for a flush or are being flushed.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Bound;

use bytes::Bytes;

use super::Bucket;
use super::changes::{BucketChanges, Changes};
use super::size::entry_bytes;

/// The memory overhead of an entry: two `Bytes` handles and a slot in the B-tree.
const ENTRY_OVERHEAD: usize = 96;

/// The last write to each key, by bucket. `None` means that the key was deleted.
#[derive(Default)]
pub(super) struct Layer {
    buckets: [BTreeMap<Bytes, Option<Bytes>>; Bucket::ALL.len()],
    bytes: usize,
    /// Bytes of the entries written to [`Bucket::Key`].
    revision_bytes: u64,
    /// The number of deletions in the key bucket.
    deleted_revisions: usize,
}

impl Layer {
    pub(super) fn put(&mut self, bucket: Bucket, key: Bytes, value: Bytes) {
        self.set(bucket, key, Some(value));
    }

    pub(super) fn delete(&mut self, bucket: Bucket, key: Bytes) {
        self.deleted_revisions += usize::from(bucket == Bucket::Key);
        self.set(bucket, key, None);
    }

    fn set(&mut self, bucket: Bucket, key: Bytes, value: Option<Bytes>) {
        let length = |value: &Option<Bytes>| value.as_ref().map_or(0, Bytes::len);
        self.bytes += length(&value);
        if bucket == Bucket::Key && value.is_some() {
            self.revision_bytes += entry_bytes(&key, length(&value));
        }
        match self.buckets[bucket as usize].entry(key) {
            Entry::Vacant(entry) => {
                self.bytes += entry.key().len() + ENTRY_OVERHEAD;
                entry.insert(value);
            }
            Entry::Occupied(mut entry) => self.bytes -= length(&entry.insert(value)),
        }
    }

    /// The write to `key`, if there is one; `Some(None)` if the key was deleted.
    pub(super) fn get(&self, bucket: Bucket, key: &[u8]) -> Option<Option<Bytes>> {
        let entries = &self.buckets[bucket as usize];
        // Fast path: revisions increase monotonically, so most reads are for keys below all pending
        // ones.
        if entries.first_key_value().is_none_or(|(first, _)| first.as_ref() > key) {
            return None;
        }
        entries.get(key).cloned()
    }

    /// All writes to `bucket` in key order.
    pub(super) fn entries(&self, bucket: Bucket) -> &BTreeMap<Bytes, Option<Bytes>> {
        &self.buckets[bucket as usize]
    }

    pub(super) fn changes(&self) -> Changes<'_> {
        self.buckets.each_ref().map(|entries| {
            let mut changes = BucketChanges::default();
            entries.iter().for_each(|(key, value)| changes.push(key, value.as_deref()));
            changes
        })
    }

    /// Approximate memory of the layer in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The bytes of the layer's revisions, for
    /// [`SimulatedSize::projected_total`](super::size::SimulatedSize).
    pub(super) fn revision_bytes(&self) -> u64 {
        self.revision_bytes
    }

    pub(super) fn deleted_revisions(&self) -> usize {
        self.deleted_revisions
    }

    pub(super) fn is_empty(&self) -> bool {
        self.buckets.iter().all(BTreeMap::is_empty)
    }
}

/// The writes of several layers to a range of keys, to be merged with stored entries.
pub(super) struct Overlay {
    entries: BTreeMap<Bytes, Option<Bytes>>,
    /// The last key that the overlay covers; `None` if it covers everything from its start on.
    upper_bound: Option<Bytes>,
}

impl Overlay {
    /// Collects the writes of `layers` (newest first) to `bucket`, starting at `from`. Visits at
    /// most `limit` entries per layer, because the caller holds a lock.
    pub(super) fn new<'a>(
        layers: impl Iterator<Item = &'a Layer>,
        bucket: Bucket,
        from: &[u8],
        limit: usize,
    ) -> Overlay {
        let mut entries = BTreeMap::new();
        let mut upper_bound: Option<Bytes> = None;
        for layer in layers {
            let range =
                layer.entries(bucket).range::<[u8], _>((Bound::Included(from), Bound::Unbounded));
            for (visited, (key, value)) in range.enumerate() {
                if upper_bound.as_ref().is_some_and(|upper_bound| key > upper_bound) {
                    break;
                }
                entries.entry(key.clone()).or_insert_with(|| value.clone());
                if visited + 1 >= limit {
                    upper_bound = Some(key.clone());
                    break;
                }
            }
        }
        Overlay { entries, upper_bound }
    }

    /// The number of deletions in the overlay, each of which may hide a stored entry.
    pub(super) fn deletion_count(&self) -> usize {
        self.entries.values().filter(|value| value.is_none()).count()
    }

    /// Limits the overlay to keys up to `last`.
    pub(super) fn truncate_after(&mut self, last: &Bytes) {
        if self.upper_bound.as_ref().is_none_or(|upper_bound| last < upper_bound) {
            self.upper_bound = Some(last.clone());
        }
    }

    pub(super) fn upper_bound(&self) -> Option<Bytes> {
        self.upper_bound.clone()
    }

    /// Merges the overlay with `stored`, up to the last key that it covers, into at most `limit`
    /// entries of `page`.
    pub(super) fn merge<V: From<Bytes>>(
        self,
        stored: Vec<(Bytes, V)>,
        limit: usize,
        page: &mut Vec<(Bytes, V)>,
    ) {
        let within =
            |key: &Bytes| self.upper_bound.as_ref().is_none_or(|upper_bound| key <= upper_bound);
        let mut newer = self.entries.into_iter().take_while(|(key, _)| within(key)).peekable();
        let mut older = stored.into_iter().take_while(|(key, _)| within(key)).peekable();
        while page.len() < limit {
            let newer_first = match (newer.peek(), older.peek()) {
                (Some((new, _)), Some((old, _))) => {
                    let hidden = new == old;
                    let newer_first = new <= old;
                    if hidden {
                        older.next();
                    }
                    newer_first
                }
                (Some(_), None) => true,
                (None, Some(_)) => false,
                (None, None) => break,
            };
            if newer_first {
                if let Some((key, Some(value))) = newer.next() {
                    page.push((key, value.into()));
                }
            } else {
                page.extend(older.next());
            }
        }
    }
}
