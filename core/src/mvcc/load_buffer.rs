//! A buffer that sorts changes by key before they are inserted into the index, while a store is
//! opened.
//!
//! Changes are stored in revision order, in which neighbours usually have distant keys, so
//! inserting them directly would spend most of the time on CPU cache misses. They are therefore
//! sorted by key in large batches.

use super::index::Index;
use super::key_index::Generation;
use super::revision::Revision;

/// The maximum number of changes, and of key bytes, in one sorted batch. The limits are lower on
/// WebAssembly, where memory is scarce.
const MAX_CHANGES: usize = if cfg!(target_family = "wasm") { 1 << 13 } else { 1 << 16 };
const MAX_KEY_BYTES: usize = MAX_CHANGES * 128;

#[derive(Default)]
pub(super) struct LoadBuffer {
    /// All keys, packed contiguously.
    keys: Vec<u8>,
    changes: Vec<BufferedChange>,
}

struct BufferedChange {
    /// The key's byte range in `keys`.
    start: usize,
    end: usize,
    revision: Revision,
    generation: Generation,
}

impl LoadBuffer {
    pub(super) fn add(&mut self, key: &[u8], revision: Revision, generation: Generation) {
        // Allocate once: growing the vector would leave as much freed memory behind as it holds.
        self.changes.reserve_exact(MAX_CHANGES.saturating_sub(self.changes.len()));
        let start = self.keys.len();
        self.keys.extend_from_slice(key);
        self.changes.push(BufferedChange { start, end: self.keys.len(), revision, generation });
    }

    pub(super) fn is_full(&self) -> bool {
        self.changes.len() >= MAX_CHANGES || self.keys.len() >= MAX_KEY_BYTES
    }

    /// Adds all changes to `index`, those of each key in the order of revisions.
    pub(super) fn drain_into(&mut self, index: &mut Index) {
        let key = |change: &BufferedChange| &self.keys[change.start..change.end];
        let shared = self.common_prefix_len();
        // Sort by the first eight bytes after the common prefix, which decide most comparisons
        // without reading the full keys.
        let head = |change: &BufferedChange| {
            let mut head = [0; 8];
            let rest = &key(change)[shared..];
            let length = rest.len().min(head.len());
            head[..length].copy_from_slice(&rest[..length]);
            u64::from_be_bytes(head)
        };
        let mut order: Vec<(u64, &BufferedChange)> =
            self.changes.iter().map(|change| (head(change), change)).collect();
        order.sort_unstable_by(|(one_head, one), (other_head, other)| {
            let by_key = one_head.cmp(other_head).then_with(|| key(one).cmp(key(other)));
            by_key.then_with(|| one.revision.cmp(&other.revision))
        });
        for (_, change) in order {
            index.push(key(change), change.revision, change.generation);
        }
        self.keys.clear();
        self.changes.clear();
    }

    /// The length of the common prefix of all keys.
    fn common_prefix_len(&self) -> usize {
        let mut keys = self.changes.iter().map(|change| &self.keys[change.start..change.end]);
        let Some(first) = keys.next() else { return 0 };
        keys.fold(first.len(), |shared, key| {
            let same = first[..shared].iter().zip(key).take_while(|(one, other)| one == other);
            same.count()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sorted_loading_builds_the_same_index_as_revision_order() {
        let keys: [&[u8]; 7] =
            [b"/a", b"/a\0", b"/a/long/key/1", b"/a/long/key/2", b"/a/long", b"/b", b"/"];
        let (mut expected, mut index) = (Index::default(), Index::default());
        let mut changes = LoadBuffer::default();
        for main in 2..200 {
            let key = keys[(main * main % 23) as usize % keys.len()];
            let change = match main % 5 {
                0 => Revision::tombstone(main, 0),
                _ => Revision::put(main, 0),
            };
            let generation = Generation { created: main, version: 1, lease: main % 2 };
            expected.push(key, change, generation);
            changes.add(key, change, generation);
            if main % 50 == 0 {
                changes.drain_into(&mut index);
            }
        }
        changes.drain_into(&mut index);
        for revision in 1..201 {
            for key in keys {
                let at = |index: &Index| index.get(key).map(|changes| changes.visible_at(revision));
                assert_eq!(at(&index), at(&expected), "{revision}");
            }
        }
    }
}
