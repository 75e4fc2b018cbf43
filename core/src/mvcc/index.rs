//! The key index: an ordered map from each key to its changes.

use std::ops::{Bound, Range};

use bytes::Bytes;

use super::key_index::{Generation, KeyIndex};
use super::key_map::{KeyCount, KeyMap, VisitAction};
use super::revision::Revision;
use crate::key_range::{Bounds, KeyRange};

/// All keys with stored changes.
#[derive(Default)]
pub(super) struct Index {
    keys: KeyMap,
    /// The revision of the last compaction that has visited all keys. A key that has not changed
    /// since then has exactly one change, a put. Starts at 0, so nothing is assumed about a loaded
    /// state.
    compact_revision: i64,
}

/// Part of a key range, read while the index is locked once.
#[derive(Default)]
pub(super) struct IndexSlice {
    /// The visible changes in key order.
    pub(super) visible: Vec<VisibleChange>,
    /// The last key that was visited, if the range may continue after it.
    pub(super) last_key: Option<Box<[u8]>>,
}

/// The change of a key that is visible at the read revision.
pub(super) struct VisibleChange {
    /// The key; empty unless the reader requested keys.
    pub(super) key: Bytes,
    pub(super) change: Revision,
    /// The key's generation; `None` if the key has changed since the read revision.
    pub(super) generation: Option<Generation>,
}

/// A deleted key: its tombstone and its previous lease.
pub(super) type DeletedKey = (Box<[u8]>, Revision, i64);

impl Index {
    /// The number of live keys.
    pub(super) fn live_count(&self) -> usize {
        self.keys.live_count()
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&KeyIndex> {
        self.keys.get(key)
    }

    /// Adds a change of `key`, which must be the newest.
    pub(super) fn push(&mut self, key: &[u8], change: Revision, generation: Generation) {
        self.keys.upsert(
            key,
            |index| index.push(change, generation),
            || (KeyIndex::new(change, generation), ()),
        );
    }

    /// Records a put of `key`. Returns its generation and its previous lease.
    pub(super) fn put(&mut self, key: &[u8], change: Revision, lease: i64) -> (Generation, i64) {
        self.keys.upsert(
            key,
            |index| {
                let previous = index.live_change();
                let generation = KeyIndex::generation_after_put(Some(index), change.main, lease);
                index.push(change, generation);
                (generation, previous.map_or(0, |(_, generation)| generation.lease))
            },
            || {
                let generation = KeyIndex::generation_after_put(None, change.main, lease);
                (KeyIndex::new(change, generation), (generation, 0))
            },
        )
    }

    /// The changes visible at `revision` in the part of `range` after `after`. Returns at most
    /// `limit` changes, and visits at most `max_visits` keys.
    pub(super) fn slice(
        &self,
        range: &KeyRange<&[u8]>,
        after: Option<&[u8]>,
        revision: i64,
        (limit, max_visits): (usize, usize),
        with_keys: bool,
    ) -> IndexSlice {
        let mut slice = IndexSlice::default();
        let visible = |key: &[u8], index: &KeyIndex| {
            let (change, generation) = index.visible_at(revision)?;
            let key = if with_keys { Bytes::copy_from_slice(key) } else { Bytes::new() };
            Some(VisibleChange { key, change, generation })
        };
        if let KeyRange::Key(key) = range
            && after.is_none()
        {
            slice.visible.extend(self.get(key).and_then(|index| visible(key, index)));
            return slice;
        }
        let Some(bounds) = range.bounds(after) else {
            return slice;
        };
        for (visits, (key, index)) in self.keys.range(bounds).enumerate() {
            slice.visible.extend(visible(key, index));
            if slice.visible.len() >= limit || visits + 1 >= max_visits {
                slice.last_key = Some(key.into());
                break;
            }
        }
        slice
    }

    /// Counts the keys visible at `revision` in the part of `range` after `after`, and visits at
    /// most about `max_visits` keys or groups of keys.
    pub(super) fn count(
        &self,
        range: &KeyRange<&[u8]>,
        after: Option<&[u8]>,
        revision: i64,
        max_visits: usize,
    ) -> KeyCount {
        match range.bounds(after) {
            Some(bounds) => self.keys.count(bounds, revision, max_visits),
            None => KeyCount::default(),
        }
    }

    /// Deletes the keys in the part of `range` after `after`, visiting at most `max_visits` of
    /// them; `tombstone(n)` is the change of the `n`th. Returns each key with its tombstone and
    /// previous lease, and the last visited key if the range may continue.
    pub(super) fn delete(
        &mut self,
        range: &KeyRange<&[u8]>,
        after: Option<&[u8]>,
        max_visits: usize,
        tombstone: impl Fn(usize) -> Revision,
    ) -> (Vec<DeletedKey>, Option<Box<[u8]>>) {
        let mut deleted = Vec::new();
        let Some(bounds) = range.bounds(after) else {
            return (deleted, None);
        };
        let (mut visits, mut last) = (0, None);
        self.keys.visit_mut(bounds, i64::MIN, |key, index| {
            if let Some((_, generation)) = index.live_change() {
                let change = tombstone(deleted.len());
                index.push(change, Generation::default());
                deleted.push((Box::from(key), change, generation.lease));
            }
            visits += 1;
            if visits < max_visits {
                return VisitAction::Continue;
            }
            last = Some(key.into());
            VisitAction::Stop
        });
        (deleted, last)
    }

    /// The revision of the last compaction that has passed over the whole index, or 0.
    pub(super) fn compact_revision(&self) -> i64 {
        self.compact_revision
    }

    /// Removes the changes that a compaction at `revision` makes unreadable, for at most
    /// `max_visits` keys from `from` on. Returns the next key if there is one.
    pub(super) fn compact(
        &mut self,
        from: &[u8],
        revision: i64,
        max_visits: usize,
    ) -> Option<Box<[u8]>> {
        let (mut visits, mut next) = (0, None);
        let bounds = (Bound::Included(from), Bound::Unbounded);
        self.keys.visit_mut(bounds, self.compact_revision, |key, index| {
            visits += 1;
            if visits > max_visits {
                next = Some(key.into());
                return VisitAction::Stop;
            }
            if index.compact(revision) { VisitAction::Continue } else { VisitAction::Remove }
        });
        if next.is_none() {
            self.compact_revision = revision;
        }
        next
    }

    /// For each key in `range`, whether it is live rather than deleted.
    pub(super) fn liveness<'a>(
        &'a self,
        range: &KeyRange<&'a [u8]>,
    ) -> impl Iterator<Item = bool> + use<'a> {
        let keys = range.bounds(None).into_iter().flat_map(|bounds| self.keys.range(bounds));
        keys.map(|(_, index)| index.live_change().is_some())
    }

    /// The changes in `ranges` whose main revisions are in `revisions`, in no order, and some twice
    /// if the ranges overlap. `None` if that means visiting more than `max_visits` keys and
    /// changes.
    pub(super) fn changes_in(
        &self,
        ranges: &[KeyRange<&[u8]>],
        revisions: Range<i64>,
        mut max_visits: usize,
    ) -> Option<Vec<Revision>> {
        let mut changes = Vec::new();
        for bounds in ranges.iter().filter_map(|range| range.bounds(None)) {
            for (_, index) in self.keys.changed_since(bounds, revisions.start) {
                let before = changes.len();
                changes.extend(index.changes(revisions.clone()).take(max_visits));
                max_visits = max_visits.checked_sub(1 + changes.len() - before)?;
            }
        }
        Some(changes)
    }

    /// Adds the changes up to `compacted` that are not visible at `revision` to `hidden`, for at
    /// most `max_visits` keys after `after`. Returns the last of these keys if more may follow.
    pub(super) fn hidden_changes(
        &self,
        after: Option<&[u8]>,
        (compacted, revision): (i64, i64),
        max_visits: usize,
        hidden: &mut Vec<Revision>,
    ) -> Option<Box<[u8]>> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let keys = self.keys.changed_since((from, Bound::Unbounded), self.compact_revision);
        for (visits, (key, index)) in keys.enumerate() {
            let visible = index.visible_at(revision).map(|(change, _)| change);
            let changes = index.changes(i64::MIN..compacted + 1);
            hidden.extend(changes.filter(|change| Some(*change) != visible));
            if visits + 1 >= max_visits {
                return Some(key.into());
            }
        }
        None
    }

    /// The keys within `bounds` that may have changed at `revision` or later, in order.
    pub(super) fn changed_since<'a>(
        &'a self,
        bounds: Bounds<'a>,
        revision: i64,
    ) -> impl Iterator<Item = (&'a [u8], &'a KeyIndex)> {
        self.keys.changed_since(bounds, revision)
    }

    /// The keys within `bounds` in order, including deleted ones.
    pub(super) fn within<'a>(
        &'a self,
        bounds: Bounds<'a>,
    ) -> impl Iterator<Item = (&'a [u8], &'a KeyIndex)> {
        self.keys.range(bounds)
    }

    /// All keys in order, including deleted ones.
    pub(super) fn all(&self) -> impl Iterator<Item = (&[u8], &KeyIndex)> {
        self.keys.range((Bound::Unbounded, Bound::Unbounded))
    }

    /// The live keys that have a lease.
    pub(super) fn attachments(&self) -> impl Iterator<Item = (i64, &[u8])> {
        let all = self.keys.range((Bound::Unbounded, Bound::Unbounded));
        all.filter_map(|(key, index)| match index.live_change() {
            Some((_, generation)) if generation.lease != 0 => Some((generation.lease, key)),
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn index(keys: &[&str]) -> Index {
        let mut index = Index::default();
        for (n, key) in keys.iter().enumerate() {
            index.put(key.as_bytes(), Revision::put(2 + n as i64, 0), 0);
        }
        index
    }

    #[test]
    fn kv_01_ranges() {
        let index = index(&["a", "a\0", "ab", "b", "\u{ff}"]);
        let count = |key: &str, end: &str| {
            let range = KeyRange::new(key.as_bytes(), end.as_bytes());
            index.count(&range, None, 100, 100).keys
        };
        assert_eq!(count("a", ""), 1);
        assert_eq!(count("c", ""), 0);
        assert_eq!(count("a", "b"), 3);
        assert_eq!(count("a\0", "\0"), 4);
        assert_eq!(count("\0", "\0"), 5);
        assert_eq!(count("b", "a"), 0);
        assert_eq!(count("a", "a"), 0);
    }

    #[test]
    fn sliced_read_returns_the_whole_range() {
        let index = index(&["a", "b", "c", "d", "e"]);
        let range = KeyRange::new(b"a", b"e");
        for max_visits in 1..7 {
            let (mut visible, mut after) = (Vec::new(), None);
            loop {
                let slice = index.slice(&range, after.as_deref(), 100, (100, max_visits), false);
                visible.extend(slice.visible.iter().map(|visible| visible.change.main));
                after = slice.last_key;
                if after.is_none() {
                    break;
                }
            }
            assert_eq!(visible, [2, 3, 4, 5]);
        }
    }

    #[test]
    fn incremental_compaction_removes_each_change_once() {
        for max_visits in [1, 2, 100] {
            let mut index = index(&["a", "b", "c"]);
            for (n, key) in ["a", "a", "a", "b"].iter().enumerate() {
                index.put(key.as_bytes(), Revision::put(10 + n as i64, 0), 0);
            }
            index.delete(&KeyRange::Key(b"c"), None, 1, |_| Revision::tombstone(20, 0));
            let mut next = Some(Box::default());
            while let Some(from) = next {
                next = index.compact(&from, 30, max_visits);
            }
            let left = index.all().flat_map(|(_, changes)| changes.changes(0..i64::MAX));
            assert_eq!(left.map(|change| change.main).collect::<Vec<_>>(), [12, 13]);
        }
    }

    #[test]
    fn a_later_compaction_visits_only_the_leaves_with_changes() {
        let keys: Vec<String> = (0..100_000).map(|n| format!("{n:06}")).collect();
        let mut index = index(&keys.iter().map(String::as_str).collect::<Vec<_>>());
        index.delete(&KeyRange::Key(b"000007"), None, 1, |_| Revision::tombstone(200_000, 0));
        assert_eq!(index.compact(b"", 200_000, 100_000), None);
        index.put(b"077777", Revision::put(200_001, 0), 0);
        assert_eq!(index.compact(b"", 200_001, 300), None);
        assert!(index.get(b"000007").is_none(), "the tombstone at the last compact revision");
        assert_eq!(index.get(b"077777").unwrap().count_since(0), 1);
    }
}
