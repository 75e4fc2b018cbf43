//! The changes of one key, and its current generation (etcd: `keyIndex`).
//!
//! etcd keeps a list of generations, each from its first put to its tombstone. A flat list of
//! changes with tombstones contains the same information. The create revision and version, which
//! writes and compares need, are kept only for the newest generation.

use std::ops::Range;

use super::revision::{Revision, SubAndKind};
use crate::api::mvccpb::KeyValue;

/// The changes of one key since the last compaction; never empty.
///
/// The struct takes only 32 bytes, because there may be millions of keys. `extra` is allocated only
/// for keys with older changes, a lease, or billions of versions.
pub(super) struct KeyIndex {
    newest_main: i64,
    /// The generation's create revision if the newest change is a put. For a tombstone, this and
    /// the other generation fields are zero.
    create_revision: i64,
    newest_sub: SubAndKind,
    /// The low 32 bits of the version.
    version: u32,
    extra: Option<Box<KeyIndexExtra>>,
}

#[derive(Default)]
struct KeyIndexExtra {
    /// The changes before the newest one, oldest first.
    older: Vec<Revision>,
    lease: i64,
    /// The version with its low 32 bits cleared.
    version: i64,
}

/// The create revision, version and lease of a live key (etcd: a generation).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Generation {
    /// The revision of the generation's first put.
    pub(super) created: i64,
    /// The number of puts in this generation, starting at 1.
    pub(super) version: i64,
    pub(super) lease: i64,
}

impl KeyIndex {
    /// A key whose first known change is `change`.
    pub(super) fn new(change: Revision, generation: Generation) -> KeyIndex {
        let mut index = KeyIndex {
            newest_main: 0,
            create_revision: 0,
            newest_sub: change.sub_and_kind(),
            version: 0,
            extra: None,
        };
        index.set(change, generation);
        index
    }

    /// The newest change.
    pub(super) fn newest(&self) -> Revision {
        Revision::from_parts(self.newest_main, self.newest_sub)
    }

    fn older(&self) -> &[Revision] {
        self.extra.as_ref().map_or(&[], |extra| &extra.older)
    }

    /// The changes whose main revisions are in `revisions`, the oldest first.
    pub(super) fn changes(&self, revisions: Range<i64>) -> impl Iterator<Item = Revision> {
        let older = if self.newest_main < revisions.start { &[] } else { self.older() };
        let first = older.partition_point(|change| change.main < revisions.start);
        let changes = older[first..].iter().copied().chain([self.newest()]);
        changes.take_while(move |change| revisions.contains(&change.main))
    }

    /// The number of changes whose main revision is `revision` or later.
    pub(super) fn count_since(&self, revision: i64) -> usize {
        if self.newest_main < revision {
            return 0;
        }
        let older = self.older();
        1 + older.len() - older.partition_point(|change| change.main < revision)
    }

    /// The number of changes up to and including `last`.
    pub(super) fn count_up_to(&self, last: Revision) -> usize {
        self.older().partition_point(|change| *change <= last) + usize::from(self.newest() <= last)
    }

    /// The `n`th change, counting from the oldest. Returns the newest if `n` is out of range.
    pub(super) fn nth(&self, n: usize) -> Revision {
        self.older().get(n).copied().unwrap_or_else(|| self.newest())
    }

    pub(super) fn generation(&self) -> Generation {
        let (lease, version) =
            self.extra.as_ref().map_or((0, 0), |extra| (extra.lease, extra.version));
        Generation {
            created: self.create_revision,
            version: version | i64::from(self.version),
            lease,
        }
    }

    /// Replaces the newest change.
    fn set(&mut self, change: Revision, generation: Generation) {
        let Generation { created, version, lease } = generation;
        (self.newest_main, self.newest_sub) = (change.main, change.sub_and_kind());
        self.create_revision = created;
        self.version = version as u32;
        let version = version & !i64::from(u32::MAX);
        if lease != 0 || version != 0 || self.extra.is_some() {
            let extra = self.extra.get_or_insert_default();
            (extra.lease, extra.version) = (lease, version);
        }
    }

    /// Removes the oldest `count` of the older changes.
    fn drop_oldest(&mut self, count: usize) {
        let Some(extra) = &mut self.extra else { return };
        extra.older.drain(..count);
        if !extra.older.is_empty() {
            return;
        }
        extra.older = Vec::new();
        if extra.lease == 0 && extra.version == 0 {
            self.extra = None;
        }
    }

    /// Adds a change, which must be the newest.
    pub(super) fn push(&mut self, change: Revision, generation: Generation) {
        let newest = self.newest();
        assert!(change > newest, "changes of a key come in order: {change}");
        let older = &mut self.extra.get_or_insert_default().older;
        // Most keys change once between two compactions, but a first `push` would allocate four
        // slots.
        if older.is_empty() {
            older.reserve_exact(1);
        }
        older.push(newest);
        self.set(change, generation);
    }

    /// The generation after a put at revision `main`.
    pub(super) fn generation_after_put(
        before: Option<&KeyIndex>,
        main: i64,
        lease: i64,
    ) -> Generation {
        match before.and_then(KeyIndex::live_change) {
            Some((_, generation)) => {
                Generation { version: generation.version + 1, lease, ..generation }
            }
            None => Generation { created: main, version: 1, lease },
        }
    }

    /// The newest change and its generation, if the key is not deleted.
    pub(super) fn live_change(&self) -> Option<(Revision, Generation)> {
        let newest = self.newest();
        (!newest.is_tombstone()).then(|| (newest, self.generation()))
    }

    /// The change visible at `revision`, with its generation if the index still knows it.
    pub(super) fn visible_at(&self, revision: i64) -> Option<(Revision, Option<Generation>)> {
        if self.newest_main <= revision {
            return self.live_change().map(|(change, generation)| (change, Some(generation)));
        }
        let older = self.older();
        let after = older.partition_point(|change| change.main <= revision);
        let change = older[..after].last()?;
        (!change.is_tombstone()).then_some((*change, None))
    }

    /// How many of the oldest changes a compaction at `revision` makes unreadable.
    ///
    /// The newest change up to `revision` stays, unless it is a tombstone older than `revision`: a
    /// watcher that starts at `revision` still needs a deletion at that revision.
    pub(super) fn garbage_count(&self, revision: i64) -> usize {
        let is_removable = |change: Revision| change.is_tombstone() && change.main < revision;
        let up_to = self.count_since(i64::MIN) - self.count_since(revision + 1);
        let Some(last) = up_to.checked_sub(1) else {
            return 0;
        };
        if is_removable(self.nth(last)) { up_to } else { last }
    }

    /// Removes the [garbage](KeyIndex::garbage_count); returns false if that is every change, and
    /// the key must be removed.
    pub(super) fn compact(&mut self, revision: i64) -> bool {
        let (count, older) = (self.garbage_count(revision), self.older().len());
        self.drop_oldest(count.min(older));
        count <= older
    }
}

impl From<&KeyValue> for Generation {
    fn from(kv: &KeyValue) -> Generation {
        Generation { created: kv.create_revision, version: kv.version, lease: kv.lease }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A key with the given changes: `3` is a put at 3.0, `-4` a tombstone at 4.0.
    fn key(changes: &[i64]) -> KeyIndex {
        let mut key: Option<KeyIndex> = None;
        for &at in changes {
            let (change, generation) = if at > 0 {
                (Revision::put(at, 0), KeyIndex::generation_after_put(key.as_ref(), at, 0))
            } else {
                (Revision::tombstone(-at, 0), Generation::default())
            };
            match &mut key {
                Some(key) => key.push(change, generation),
                None => key = Some(KeyIndex::new(change, generation)),
            }
        }
        key.unwrap()
    }

    fn signed_revisions(changes: &[Revision]) -> Vec<i64> {
        changes.iter().map(|c| if c.is_tombstone() { -c.main } else { c.main }).collect()
    }

    fn remaining_revisions(key: &KeyIndex) -> Vec<i64> {
        signed_revisions(&[key.older(), &[key.newest()]].concat())
    }

    #[test]
    fn rev_02_versions_count_from_the_first_put_of_a_generation() {
        let generation =
            |changes: &[i64]| key(changes).live_change().map(|(_, generation)| generation);
        assert_eq!(generation(&[2, 5]), Some(Generation { created: 2, version: 2, lease: 0 }));
        assert_eq!(generation(&[2, -3]), None);
        assert_eq!(generation(&[2, -3, 7]), Some(Generation { created: 7, version: 1, lease: 0 }));
    }

    #[test]
    fn kv_02_reads_find_the_newest_change_up_to_the_revision() {
        let key = key(&[2, 4, -6, 8]);
        let at = |revision| key.visible_at(revision).map(|(change, _)| change.main);
        let expected = [None, Some(2), Some(2), Some(4), Some(4), None, None, Some(8), Some(8)];
        assert_eq!((1..10).map(at).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn cmp_03_compaction_keeps_changes_that_are_still_readable() {
        let cases: [(&[i64], i64, &[i64]); 7] = [
            (&[2, 4, 6], 1, &[2, 4, 6]),
            (&[2, 4, 6], 4, &[4, 6]),
            (&[2, 4, 6], 5, &[4, 6]),
            (&[2, 4, 6], 9, &[6]),
            (&[2, -4, 6], 4, &[-4, 6]),
            (&[2, -4, 6], 5, &[6]),
            (&[2, -4], 4, &[-4]),
        ];
        for (changes, revision, kept) in cases {
            let mut key = key(changes);
            let dropped: Vec<_> = (0..key.garbage_count(revision)).map(|n| key.nth(n)).collect();
            assert!(key.compact(revision));
            assert_eq!(remaining_revisions(&key), kept, "{changes:?} at {revision}");
            assert_eq!([signed_revisions(&dropped), remaining_revisions(&key)].concat(), changes);
        }
        assert_eq!(key(&[2, -4]).garbage_count(5), 2);
        assert!(!key(&[2, -4]).compact(5));
    }
}
