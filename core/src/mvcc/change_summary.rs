//! Summarizes the changes in the retained history, and finds keys that were deleted together.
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

/// The number of keys that one step visits while it holds the index lock.
const STEP_KEYS: usize = 1_024;
/// A summary lists at most this many keys, and no key longer than `MAX_KEY_BYTES`.
const MAX_LISTED_KEYS: usize = 10;
const MAX_KEY_BYTES: usize = 1_024;
/// The maximum number of revisions with deletions that are tracked. Beyond that, the half with the
/// fewest deletions is dropped.
const MAX_TRACKED_REVISIONS: usize = 2_048;
/// A result includes this many of the largest deletions, and as many of the most recent ones.
const TOP_DELETIONS: usize = 5;
/// The depth up to which slash-separated prefixes are checked for remaining keys.
const MAX_PREFIX_DEPTH: usize = 8;

/// A summary of the changes in one revision, or of the deletions in several.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChangeSummary {
    pub first_revision: i64,
    pub last_revision: i64,
    pub puts: u64,
    pub deletions: u64,
    /// The longest common prefix of all the keys.
    pub prefix: Vec<u8>,
    /// The first few changed keys. Empty in the results of a query for deletions.
    pub keys: Vec<Bytes>,
}

impl ChangeSummary {
    fn add(&mut self, key: &[u8], change: Revision) {
        if self.puts + self.deletions == 0 {
            self.first_revision = change.main;
            self.prefix = key[..key.len().min(MAX_KEY_BYTES)].to_vec();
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

/// What a [`ChangeScan`] searches for.
#[derive(Clone, Copy, Debug)]
pub enum ChangeQuery {
    /// At most `earlier` revisions up to `revision`, and `later` after it.
    Around { revision: i64, earlier: usize, later: usize },
    /// Keys that are still deleted, grouped by revision or by a prefix under which all keys were
    /// deleted.
    Deletions,
}

/// A slash-terminated prefix of the key that was visited last, with the deletions under it.
#[derive(Default)]
struct PrefixGroup {
    prefix: Vec<u8>,
    has_live_keys: bool,
    deletions: ChangeSummary,
    /// The summaries of nested prefixes under which all keys were deleted.
    emptied_prefixes: Vec<ChangeSummary>,
}

pub(crate) struct ChangeScan {
    query: ChangeQuery,
    ranges: VecDeque<Interval>,
    /// The bounds of the retained history: changes after the first revision, up to and including
    /// the second, are considered.
    retained_revisions: (i64, i64),
    /// Summaries of the earlier and the later revisions, by their distance from the queried
    /// revision.
    neighbors: [BTreeMap<u64, ChangeSummary>; 2],
    deletions_by_revision: BTreeMap<i64, ChangeSummary>,
    /// The stack of prefixes of the current key. The first one is empty and covers all keys.
    groups: Vec<PrefixGroup>,
}

impl ChangeScan {
    pub(crate) fn new(store: &Store, ranges: Vec<Interval>, query: ChangeQuery) -> ChangeScan {
        ChangeScan {
            query,
            ranges: ranges.into(),
            retained_revisions: (store.compact_revision(), store.current_revision()),
            neighbors: Default::default(),
            deletions_by_revision: BTreeMap::new(),
            groups: vec![PrefixGroup::default()],
        }
    }

    /// Scans the next batch of keys. Returns true when all keys have been visited.
    pub(crate) fn step(&mut self, store: &Store) -> bool {
        let Some((from, end)) = self.ranges.pop_front() else { return true };
        let to = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let index = store.index();
        for (visited, (key, changes)) in index.within((Bound::Included(&from), to)).enumerate() {
            if visited >= STEP_KEYS {
                self.ranges.push_front((Bytes::copy_from_slice(key), end.clone()));
                break;
            }
            match self.query {
                ChangeQuery::Around { revision, earlier, later } => {
                    self.visit_changes(
                        key,
                        changes,
                        revision.min(self.retained_revisions.1),
                        [earlier, later],
                    );
                }
                ChangeQuery::Deletions => self.visit_latest_change(key, changes.newest()),
            }
        }
        false
    }

    fn visit_changes(&mut self, key: &[u8], index: &KeyIndex, revision: i64, limits: [usize; 2]) {
        let (compacted, current) = self.retained_revisions;
        let revision = revision.max(compacted);
        let count = index.count_since(i64::MIN) - index.count_since(revision + 1);
        let earlier = (0..count).rev().map(|position| index.nth(position));
        let changes: [&mut dyn Iterator<Item = Revision>; 2] = [
            &mut earlier.take_while(|change| change.main > compacted),
            &mut index.changes(revision + 1..current + 1),
        ];
        for ((nearest, changes), limit) in self.neighbors.iter_mut().zip(changes).zip(limits) {
            for change in changes {
                let distance = change.main.abs_diff(revision);
                let is_farthest = nearest.last_key_value().is_none_or(|(last, _)| distance > *last);
                if is_farthest && nearest.len() >= limit {
                    break;
                }
                let summary = nearest.entry(distance).or_default();
                summary.add(key, change);
                if summary.keys.len() < MAX_LISTED_KEYS && key.len() <= MAX_KEY_BYTES {
                    summary.keys.push(Bytes::copy_from_slice(key));
                }
                if nearest.len() > limit {
                    nearest.pop_last();
                }
            }
        }
    }

    fn visit_latest_change(&mut self, key: &[u8], change: Revision) {
        self.close_groups(key);
        // A leading slash does not count as a prefix separator.
        let start = self.groups.last().map_or(0, |group| group.prefix.len()).max(1);
        let slashes =
            (start..key.len().min(MAX_KEY_BYTES)).filter(|position| key[*position] == b'/');
        for slash in slashes.take(MAX_PREFIX_DEPTH - self.groups.len()) {
            self.groups
                .push(PrefixGroup { prefix: key[..=slash].to_vec(), ..PrefixGroup::default() });
        }
        if !change.is_tombstone() || change.main > self.retained_revisions.1 {
            self.groups.iter_mut().for_each(|group| group.has_live_keys = true);
        } else if change.main > self.retained_revisions.0 {
            self.groups.iter_mut().for_each(|group| group.deletions.add(key, change));
            self.deletions_by_revision.entry(change.main).or_default().add(key, change);
        }
        if self.deletions_by_revision.len() > MAX_TRACKED_REVISIONS {
            let mut ranks: Vec<_> =
                self.deletions_by_revision.values().map(ChangeSummary::rank).collect();
            let middle = *ranks.select_nth_unstable(MAX_TRACKED_REVISIONS / 2).1;
            self.deletions_by_revision
                .retain(|revision, it| it.rank() < middle || *revision == change.main);
        }
    }

    fn close_groups(&mut self, key: &[u8]) {
        while let Some(group) = self.groups.pop_if(|group| !key.starts_with(&group.prefix))
            && let Some(parent) = self.groups.last_mut()
        {
            match group.has_live_keys {
                true => parent.emptied_prefixes.extend(group.emptied_prefixes),
                false => parent.emptied_prefixes.push(group.deletions),
            }
            retain_top_deletions(&mut parent.emptied_prefixes);
        }
    }

    /// Returns the summaries, newest first.
    pub(crate) fn finish(mut self) -> Vec<ChangeSummary> {
        if let ChangeQuery::Around { .. } = self.query {
            let [earlier, later] = self.neighbors.map(BTreeMap::into_values);
            return later.rev().chain(earlier).collect();
        }
        self.close_groups(b"");
        let mut found = self.groups.swap_remove(0).emptied_prefixes;
        // If one revision deleted most of a prefix's keys, report that revision instead of the
        // prefix, because the user needs the state just before that revision.
        found.retain(|group| {
            let last = self.deletions_by_revision.get(&group.last_revision);
            last.is_none_or(|last| 2 * last.deletions <= group.deletions)
        });
        found.extend(self.deletions_by_revision.into_values());
        retain_top_deletions(&mut found);
        found.sort_by_key(|it| Reverse(it.last_revision));
        found
    }
}

/// Keeps only deletions of more than one key, and of those only the largest and the most recent.
fn retain_top_deletions(found: &mut Vec<ChangeSummary>) {
    found.retain(|it| it.deletions > 1);
    if found.len() > 2 * TOP_DELETIONS {
        found.sort_by_key(ChangeSummary::rank);
        found[TOP_DELETIONS..].sort_by_key(|it| Reverse(it.last_revision));
        found.truncate(2 * TOP_DELETIONS);
    }
}
