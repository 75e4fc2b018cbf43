//! Sums up what the kept revisions have changed, and finds keys that were deleted together.
//!
//! Both read only the key index, in the order of the keys, so a revision that has deleted a million
//! keys takes as little memory as a put.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

use bytes::Bytes;

use super::key_index::KeyIndex;
use super::revision::Revision;
use super::store::Store;
use crate::key_range::Interval;

/// The keys that one step visits while it holds the index.
const STEP_KEYS: usize = 1_024;
/// A summary names this many keys, and none that is longer.
const NAMED_KEYS: usize = 10;
const NAME_BYTES: usize = 1_024;
/// The revisions with deletions that are counted at a time. The smaller half is then forgotten.
const COUNTED: usize = 2_048;
/// The number of the largest deletions, and of the latest, in a result.
const RANKED: usize = 5;
/// The depth up to which folders are checked for remaining keys.
const FOLDER_DEPTH: usize = 8;

/// Changes of one revision, or deletions of several.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    pub first_revision: i64,
    pub last_revision: i64,
    pub puts: u64,
    pub deletions: u64,
    /// The beginning that all keys share.
    pub prefix: Vec<u8>,
    /// The first few keys. Deletions have none.
    pub keys: Vec<Bytes>,
}

impl Summary {
    fn add(&mut self, key: &[u8], change: Revision) {
        if self.puts + self.deletions == 0 {
            self.first_revision = change.main;
            self.prefix = key[..key.len().min(NAME_BYTES)].to_vec();
        }
        self.prefix.truncate(self.prefix.iter().zip(key).take_while(|(a, b)| a == b).count());
        self.first_revision = self.first_revision.min(change.main);
        self.last_revision = self.last_revision.max(change.main);
        self.deletions += u64::from(change.is_tombstone());
        self.puts += u64::from(!change.is_tombstone());
    }

    fn rank(&self) -> Reverse<(u64, i64)> {
        Reverse((self.deletions, self.last_revision))
    }
}

/// What a [`PastScan`] looks for.
#[derive(Clone, Copy, Debug)]
pub enum Sought {
    /// At most `earlier` revisions up to `revision`, and `later` after it.
    Around { revision: i64, earlier: usize, later: usize },
    /// Keys that are still deleted: those of one revision, and all of a folder.
    Deletions,
}

/// A folder that contains the latest visited key.
#[derive(Default)]
struct Folder {
    prefix: Vec<u8>,
    has_keys: bool,
    deleted: Summary,
    /// The folders in it that have lost all their keys.
    emptied: Vec<Summary>,
}

pub(crate) struct PastScan {
    sought: Sought,
    ranges: VecDeque<Interval>,
    /// Changes after the first of these revisions and up to the second count.
    kept: (i64, i64),
    /// Earlier and later revisions, by their distance from the sought one.
    sides: [BTreeMap<u64, Summary>; 2],
    deleted: BTreeMap<i64, Summary>,
    /// The outermost first, which stands for all keys.
    folders: Vec<Folder>,
}

impl PastScan {
    pub(crate) fn new(store: &Store, ranges: Vec<Interval>, sought: Sought) -> PastScan {
        PastScan {
            sought,
            ranges: ranges.into(),
            kept: (store.compact_revision(), store.current_revision()),
            sides: Default::default(),
            deleted: BTreeMap::new(),
            folders: vec![Folder::default()],
        }
    }

    /// Returns whether all keys are visited.
    pub(crate) fn step(&mut self, store: &Store) -> bool {
        let Some((from, end)) = self.ranges.pop_front() else { return true };
        let to = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let index = store.index();
        for (visited, (key, changes)) in index.within((Bound::Included(&from), to)).enumerate() {
            if visited >= STEP_KEYS {
                self.ranges.push_front((Bytes::copy_from_slice(key), end.clone()));
                break;
            }
            match self.sought {
                Sought::Around { revision, earlier, later } => {
                    self.visit_changes(key, changes, revision.min(self.kept.1), [earlier, later]);
                }
                Sought::Deletions => self.visit_newest(key, changes.newest()),
            }
        }
        false
    }

    fn visit_changes(&mut self, key: &[u8], index: &KeyIndex, revision: i64, limits: [usize; 2]) {
        let (compacted, current) = self.kept;
        let revision = revision.max(compacted);
        let count = index.count_since(i64::MIN) - index.count_since(revision + 1);
        let earlier = (0..count).rev().map(|place| index.nth(place));
        let changes: [&mut dyn Iterator<Item = Revision>; 2] = [
            &mut earlier.take_while(|change| change.main > compacted),
            &mut index.changes(revision + 1..current + 1),
        ];
        for ((nearest, changes), limit) in self.sides.iter_mut().zip(changes).zip(limits) {
            for change in changes {
                let distance = change.main.abs_diff(revision);
                let is_farthest = nearest.last_key_value().is_none_or(|(last, _)| distance > *last);
                if is_farthest && nearest.len() >= limit {
                    break;
                }
                let summary = nearest.entry(distance).or_default();
                summary.add(key, change);
                if summary.keys.len() < NAMED_KEYS && key.len() <= NAME_BYTES {
                    summary.keys.push(Bytes::copy_from_slice(key));
                }
                if nearest.len() > limit {
                    nearest.pop_last();
                }
            }
        }
    }

    fn visit_newest(&mut self, key: &[u8], change: Revision) {
        self.leave_folders(key);
        // A slash at the beginning of a key begins no folder.
        let known = self.folders.last().map_or(0, |folder| folder.prefix.len()).max(1);
        let slashes = (known..key.len().min(NAME_BYTES)).filter(|place| key[*place] == b'/');
        for slash in slashes.take(FOLDER_DEPTH - self.folders.len()) {
            self.folders.push(Folder { prefix: key[..=slash].to_vec(), ..Folder::default() });
        }
        if !change.is_tombstone() || change.main > self.kept.1 {
            self.folders.iter_mut().for_each(|folder| folder.has_keys = true);
        } else if change.main > self.kept.0 {
            self.folders.iter_mut().for_each(|folder| folder.deleted.add(key, change));
            self.deleted.entry(change.main).or_default().add(key, change);
        }
        if self.deleted.len() > COUNTED {
            let mut ranks: Vec<_> = self.deleted.values().map(Summary::rank).collect();
            let middle = *ranks.select_nth_unstable(COUNTED / 2).1;
            self.deleted.retain(|revision, it| it.rank() < middle || *revision == change.main);
        }
    }

    fn leave_folders(&mut self, key: &[u8]) {
        while let Some(folder) = self.folders.pop_if(|folder| !key.starts_with(&folder.prefix))
            && let Some(parent) = self.folders.last_mut()
        {
            match folder.has_keys {
                true => parent.emptied.extend(folder.emptied),
                false => parent.emptied.push(folder.deleted),
            }
            keep_notable(&mut parent.emptied);
        }
    }

    /// The result, the newest first.
    pub(crate) fn finish(mut self) -> Vec<Summary> {
        if let Sought::Around { .. } = self.sought {
            let [earlier, later] = self.sides.map(BTreeMap::into_values);
            return later.rev().chain(earlier).collect();
        }
        self.leave_folders(b"");
        let mut found = self.folders.swap_remove(0).emptied;
        // If one revision has deleted most of a folder, the state before that one is of interest.
        found.retain(|folder| {
            let last = self.deleted.get(&folder.last_revision);
            last.is_none_or(|last| 2 * last.deletions <= folder.deletions)
        });
        found.extend(self.deleted.into_values());
        keep_notable(&mut found);
        found.sort_by_key(|it| Reverse(it.last_revision));
        found
    }
}

/// Keeps the largest and the latest deletions of several keys.
fn keep_notable(found: &mut Vec<Summary>) {
    found.retain(|it| it.deletions > 1);
    if found.len() > 2 * RANKED {
        found.sort_by_key(Summary::rank);
        found[RANKED..].sort_by_key(|it| Reverse(it.last_revision));
        found.truncate(2 * RANKED);
    }
}
