//! An ordered map from keys to their changes, which can also count the live keys in any range.
//!
//! ```text
//! KeyMap ─► Branch, Branch, …          each with the first key of its part, the number of live
//!             └─► Leaf, Leaf, …        keys in it, and the newest revision that changed one
//!                   └─► up to 128 keys, packed into one allocation, and their changes
//! ```
//!
//! Each page of a paginated list needs the number of keys that follow it. The counts of whole
//! leaves and branches provide it without visiting those keys, unless one of them changed after the
//! list's revision. Compared with the standard library's map, a key takes half the memory, because
//! it has no allocation of its own.

use std::ops::Bound;

use super::key_index::KeyIndex;
use crate::key_range::Bounds;

/// The maximum number of keys in a leaf; a larger leaf is split.
const MAX_LEAF_KEYS: usize = 128;
/// A leaf with several keys is split when their total size exceeds this, because an insertion
/// shifts all later bytes.
const MAX_LEAF_BYTES: usize = 32 * 1024;
/// The maximum number of leaves in a branch; a larger branch is split.
const MAX_BRANCH_LEAVES: usize = 256;

/// A two-level B-tree from keys to their changes. Neither a branch nor a leaf is ever empty.
#[derive(Default)]
pub(super) struct KeyMap {
    branches: Vec<Branch>,
}

struct Branch {
    /// A lower bound of the branch's keys, which is greater than all keys of the previous branch.
    lower_bound: Box<[u8]>,
    leaves: Vec<Leaf>,
    summary: NodeSummary,
}

struct Leaf {
    /// A lower bound of the leaf's keys, which is greater than all keys of the previous leaf.
    lower_bound: Box<[u8]>,
    keys: PackedKeys,
    /// The changes of each key, in the order of `keys`.
    indexes: Vec<KeyIndex>,
    summary: NodeSummary,
}

/// Aggregates over the keys of a leaf or branch, so that a query can skip visiting them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct NodeSummary {
    /// The number of live keys.
    live: usize,
    /// The newest revision that changed one of the keys.
    newest_revision: i64,
}

/// Where a key is, or where it would be inserted.
#[derive(Clone, Copy)]
struct KeyPosition {
    branch: usize,
    leaf: usize,
    key: usize,
}

/// The result of [`KeyMap::count`].
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct KeyCount {
    pub(super) keys: usize,
    /// The last key that was counted, if the range may continue after it.
    pub(super) last_key: Option<Box<[u8]>>,
}

impl KeyMap {
    /// The number of live keys.
    pub(super) fn live_count(&self) -> usize {
        self.branches.iter().map(|branch| branch.summary.live).sum()
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&KeyIndex> {
        let (pos, found) = self.find(key);
        found.then(|| &self.branches[pos.branch].leaves[pos.leaf].indexes[pos.key])
    }

    /// Calls `change` with the key index of `key`, or inserts what `new` returns if the key is
    /// absent.
    pub(super) fn upsert<T>(
        &mut self,
        key: &[u8],
        change: impl FnOnce(&mut KeyIndex) -> T,
        new: impl FnOnce() -> (KeyIndex, T),
    ) -> T {
        let (pos, found) = self.find(key);
        if !found {
            let (index, result) = new();
            self.insert(pos, key, index);
            return result;
        }
        let branch = &mut self.branches[pos.branch];
        let leaf = &mut branch.leaves[pos.leaf];
        let index = &mut leaf.indexes[pos.key];
        let before = NodeSummary::from_key(index);
        let result = change(index);
        let after = NodeSummary::from_key(index);
        leaf.summary.replace(before, after);
        branch.summary.replace(before, after);
        result
    }

    /// The keys within `bounds` and their changes, in order.
    pub(super) fn range<'a>(
        &'a self,
        (from, to): Bounds<'a>,
    ) -> impl Iterator<Item = (&'a [u8], &'a KeyIndex)> {
        let start = self.seek(from);
        let branches = self.branches.iter().skip(start.branch);
        let leaves = branches.enumerate().flat_map(move |(nth, branch)| {
            branch.leaves[if nth == 0 { start.leaf } else { 0 }..].iter()
        });
        let entries = leaves.enumerate().flat_map(move |(nth, leaf)| {
            let skipped = if nth == 0 { start.key } else { 0 };
            (skipped..leaf.indexes.len()).map(|at| (leaf.keys.get(at), &leaf.indexes[at]))
        });
        entries.take_while(move |(key, _)| is_before_end(key, to))
    }

    /// The changes of the keys within `bounds`, skipping leaves that have not changed at `revision`
    /// or later.
    pub(super) fn changed_since<'a>(
        &'a self,
        (from, to): Bounds<'a>,
        revision: i64,
    ) -> impl Iterator<Item = (&'a [u8], &'a KeyIndex)> {
        let start = self.seek(from);
        let branches = self.branches.iter().enumerate().skip(start.branch);
        let branches = branches
            .take_while(move |(_, branch)| is_before_end(&branch.lower_bound, to))
            .filter(move |(_, branch)| branch.summary.newest_revision >= revision);
        let leaves = branches.flat_map(move |(nth, branch)| {
            let skipped = if nth == start.branch { start.leaf } else { 0 };
            let leaves = branch.leaves.iter().enumerate().skip(skipped);
            leaves.map(move |(at, leaf)| ((nth, at) == (start.branch, start.leaf), leaf))
        });
        let leaves = leaves
            .take_while(move |(_, leaf)| is_before_end(&leaf.lower_bound, to))
            .filter(move |(_, leaf)| leaf.summary.newest_revision >= revision);
        leaves.flat_map(move |(is_first, leaf)| {
            let positions = if is_first { start.key } else { 0 }..leaf.indexes.len();
            let positions = positions.take_while(move |at| is_before_end(leaf.keys.get(*at), to));
            positions.map(|at| (leaf.keys.get(at), &leaf.indexes[at]))
        })
    }

    /// Calls `visit` with each key within `bounds` and its changes, in order, until it returns
    /// [`VisitAction::Stop`]. Keys for which it returns [`VisitAction::Remove`] are removed. Skips
    /// the leaves that have not changed at the revision `since` or later.
    pub(super) fn visit_mut(
        &mut self,
        (from, to): Bounds<'_>,
        since: i64,
        mut visit: impl FnMut(&[u8], &mut KeyIndex) -> VisitAction,
    ) {
        let mut pos = self.seek(from);
        let first = pos.branch;
        let mut emptied = false;
        let mut is_done = false;
        while !is_done && pos.branch < self.branches.len() {
            let branch = &mut self.branches[pos.branch];
            let has_changed = branch.summary.newest_revision >= since;
            let Some(leaf) = branch.leaves.get_mut(pos.leaf).filter(|_| has_changed) else {
                pos = KeyPosition { branch: pos.branch + 1, leaf: 0, key: 0 };
                continue;
            };
            let before = leaf.summary;
            is_done = before.newest_revision >= since && leaf.visit_mut(pos.key, to, &mut visit);
            branch.summary.live = branch.summary.live + leaf.summary.live - before.live;
            branch.summary.newest_revision =
                branch.summary.newest_revision.max(leaf.summary.newest_revision);
            emptied |= leaf.indexes.is_empty();
            pos = KeyPosition { leaf: pos.leaf + 1, key: 0, ..pos };
        }
        if emptied {
            for branch in self.branches.iter_mut().take(pos.branch + 1).skip(first) {
                branch.leaves.retain(|leaf| !leaf.indexes.is_empty());
            }
            self.branches.retain(|branch| !branch.leaves.is_empty());
        }
    }

    /// Counts the keys within `bounds` that are live at `revision`, visiting at most about
    /// `max_visits` keys or summaries.
    pub(super) fn count(
        &self,
        (from, to): Bounds<'_>,
        revision: i64,
        max_visits: usize,
    ) -> KeyCount {
        let mut pos = self.seek(from);
        let mut count = KeyCount::default();
        let mut visits = 0;
        while let Some(branch) = self.branches.get(pos.branch) {
            let next = self.branches.get(pos.branch + 1);
            let is_whole = pos.leaf == 0 && pos.key == 0;
            if is_whole
                && branch.summary.newest_revision <= revision
                && next.is_some_and(|next| is_before_end(&next.lower_bound, to))
            {
                count.keys += branch.summary.live;
                visits += 1;
                pos = KeyPosition { branch: pos.branch + 1, leaf: 0, key: 0 };
                continue;
            }
            while let Some(leaf) = branch.leaves.get(pos.leaf) {
                let next = branch.leaves.get(pos.leaf + 1);
                let is_whole = pos.key == 0
                    && leaf.summary.newest_revision <= revision
                    && next.is_some_and(|next| is_before_end(&next.lower_bound, to));
                if is_whole {
                    count.keys += leaf.summary.live;
                    visits += 1;
                } else {
                    for at in pos.key..leaf.indexes.len() {
                        if !is_before_end(leaf.keys.get(at), to) {
                            return count;
                        }
                        count.keys += usize::from(leaf.indexes[at].visible_at(revision).is_some());
                    }
                    visits += leaf.indexes.len() - pos.key;
                }
                if visits >= max_visits {
                    count.last_key = leaf.keys.last().map(Box::from);
                    return count;
                }
                pos = KeyPosition { leaf: pos.leaf + 1, key: 0, ..pos };
            }
            pos = KeyPosition { branch: pos.branch + 1, leaf: 0, key: 0 };
        }
        count
    }

    /// The position of `key`, and whether the key is present.
    fn find(&self, key: &[u8]) -> (KeyPosition, bool) {
        let above = self.branches.partition_point(|branch| *branch.lower_bound <= *key);
        let branch = above.saturating_sub(1);
        let Some(leaves) = self.branches.get(branch).map(|branch| &branch.leaves) else {
            return (KeyPosition { branch: 0, leaf: 0, key: 0 }, false);
        };
        let above = leaves.partition_point(|leaf| *leaf.lower_bound <= *key);
        let leaf = above.saturating_sub(1);
        let (at, found) = leaves[leaf].keys.find(key);
        (KeyPosition { branch, leaf, key: at }, found)
    }

    /// The position at which a range with this lower bound starts. It may be past a leaf's last
    /// key.
    fn seek(&self, from: Bound<&[u8]>) -> KeyPosition {
        match from {
            Bound::Unbounded => KeyPosition { branch: 0, leaf: 0, key: 0 },
            Bound::Included(key) => self.find(key).0,
            Bound::Excluded(key) => {
                let (pos, found) = self.find(key);
                KeyPosition { key: pos.key + usize::from(found), ..pos }
            }
        }
    }

    fn insert(&mut self, pos: KeyPosition, key: &[u8], index: KeyIndex) {
        let summary = NodeSummary::from_key(&index);
        let Some(branch) = self.branches.get_mut(pos.branch) else {
            let leaf = Leaf::with_key(key, index);
            let leaves = vec![leaf];
            self.branches.push(Branch { lower_bound: key.into(), leaves, summary });
            return;
        };
        branch.summary.add(summary);
        let is_last = pos.leaf + 1 == branch.leaves.len();
        let leaf = &mut branch.leaves[pos.leaf];
        if *key < *leaf.lower_bound {
            // This happens only for a key that precedes all other keys of its branch.
            leaf.lower_bound = key.into();
        }
        if *key < *branch.lower_bound {
            branch.lower_bound = key.into();
        }
        if leaf.is_full() && pos.key == leaf.indexes.len() && is_last {
            // Start a new leaf instead of splitting, so that keys inserted in ascending order leave
            // full leaves rather than half-empty ones.
            branch.leaves.push(Leaf::with_key(key, index));
        } else {
            leaf.keys.insert(pos.key, key);
            reserve(&mut leaf.indexes, 1);
            leaf.indexes.insert(pos.key, index);
            leaf.summary.add(summary);
            if leaf.is_overfull() {
                let right = leaf.split();
                branch.leaves.insert(pos.leaf + 1, right);
            }
        }
        if branch.leaves.len() > MAX_BRANCH_LEAVES {
            let is_last = pos.branch + 1 == self.branches.len();
            let kept = if is_last { MAX_BRANCH_LEAVES * 7 / 8 } else { MAX_BRANCH_LEAVES / 2 };
            let branch = &mut self.branches[pos.branch];
            let leaves = branch.leaves.split_off(kept);
            branch.summary = NodeSummary::from_leaves(&branch.leaves);
            let (lower_bound, summary) =
                (leaves[0].lower_bound.clone(), NodeSummary::from_leaves(&leaves));
            self.branches.insert(pos.branch + 1, Branch { lower_bound, leaves, summary });
        }
    }
}

/// What [`KeyMap::visit_mut`] does after a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VisitAction {
    Continue,
    /// Removes the key and continues.
    Remove,
    Stop,
}

fn is_before_end(key: &[u8], end: Bound<&[u8]>) -> bool {
    match end {
        Bound::Included(last) => key <= last,
        Bound::Excluded(end) => key < end,
        Bound::Unbounded => true,
    }
}

impl Leaf {
    fn with_key(key: &[u8], index: KeyIndex) -> Leaf {
        let mut keys = PackedKeys::default();
        keys.insert(0, key);
        let summary = NodeSummary::from_key(&index);
        Leaf { lower_bound: key.into(), keys, indexes: vec![index], summary }
    }

    fn is_full(&self) -> bool {
        self.indexes.len() >= MAX_LEAF_KEYS || self.keys.bytes.len() >= MAX_LEAF_BYTES
    }

    fn is_overfull(&self) -> bool {
        self.indexes.len() > MAX_LEAF_KEYS
            || (self.indexes.len() > 1 && self.keys.bytes.len() > MAX_LEAF_BYTES)
    }

    /// Splits off the second half as a new leaf.
    fn split(&mut self) -> Leaf {
        let middle = self.indexes.len() / 2;
        let keys = self.keys.split_off(middle);
        let indexes = self.indexes.split_off(middle);
        self.indexes.shrink_to_fit();
        self.summary = NodeSummary::from_keys(&self.indexes);
        let summary = NodeSummary::from_keys(&indexes);
        Leaf { lower_bound: keys.get(0).into(), keys, indexes, summary }
    }

    /// Visits the leaf's keys from index `from`. Returns true if `visit` stopped or the bound `to`
    /// was reached.
    fn visit_mut(
        &mut self,
        from: usize,
        to: Bound<&[u8]>,
        visit: &mut impl FnMut(&[u8], &mut KeyIndex) -> VisitAction,
    ) -> bool {
        let mut removed = Vec::new();
        let mut is_done = false;
        for at in from..self.indexes.len() {
            let key = self.keys.get(at);
            if !is_before_end(key, to) {
                is_done = true;
                break;
            }
            match visit(key, &mut self.indexes[at]) {
                VisitAction::Continue => {}
                VisitAction::Remove => removed.push(at),
                VisitAction::Stop => {
                    is_done = true;
                    break;
                }
            }
        }
        if !removed.is_empty() {
            self.keys.remove(&removed);
            let mut at = 0;
            self.indexes.retain(|_| {
                at += 1;
                removed.binary_search(&(at - 1)).is_err()
            });
        }
        self.summary = NodeSummary::from_keys(&self.indexes);
        is_done
    }
}

impl NodeSummary {
    fn from_key(index: &KeyIndex) -> NodeSummary {
        NodeSummary {
            live: usize::from(index.live_change().is_some()),
            newest_revision: index.newest().main,
        }
    }

    fn from_keys(indexes: &[KeyIndex]) -> NodeSummary {
        let mut summary = NodeSummary::default();
        indexes.iter().for_each(|index| summary.add(NodeSummary::from_key(index)));
        summary
    }

    fn from_leaves(leaves: &[Leaf]) -> NodeSummary {
        let mut summary = NodeSummary::default();
        leaves.iter().for_each(|leaf| summary.add(leaf.summary));
        summary
    }

    fn add(&mut self, other: NodeSummary) {
        self.live += other.live;
        self.newest_revision = self.newest_revision.max(other.newest_revision);
    }

    /// Updates the summary for one key that changed from `before` to `after`.
    fn replace(&mut self, before: NodeSummary, after: NodeSummary) {
        self.live = self.live + after.live - before.live;
        self.newest_revision = self.newest_revision.max(after.newest_revision);
    }
}

/// Sorted keys, packed contiguously into one buffer.
#[derive(Default)]
struct PackedKeys {
    bytes: Vec<u8>,
    /// The end offset of each key in `bytes`.
    ends: Vec<u32>,
}

impl PackedKeys {
    fn get(&self, at: usize) -> &[u8] {
        &self.bytes[self.start(at)..self.ends[at] as usize]
    }

    fn last(&self) -> Option<&[u8]> {
        self.ends.len().checked_sub(1).map(|last| self.get(last))
    }

    fn start(&self, at: usize) -> usize {
        at.checked_sub(1).map_or(0, |before| self.ends[before] as usize)
    }

    /// Binary search: the index of `key` or its insertion point, and whether it is present.
    fn find(&self, key: &[u8]) -> (usize, bool) {
        let (mut low, mut high) = (0, self.ends.len());
        while low < high {
            let middle = low.midpoint(high);
            match self.get(middle).cmp(key) {
                std::cmp::Ordering::Less => low = middle + 1,
                std::cmp::Ordering::Equal => return (middle, true),
                std::cmp::Ordering::Greater => high = middle,
            }
        }
        (low, false)
    }

    fn insert(&mut self, at: usize, key: &[u8]) {
        let start = self.start(at);
        reserve(&mut self.bytes, key.len());
        self.bytes.extend_from_slice(key);
        self.bytes[start..].rotate_right(key.len());
        reserve(&mut self.ends, 1);
        self.ends.insert(at, offset(start));
        self.ends[at..].iter_mut().for_each(|end| *end += offset(key.len()));
    }

    fn split_off(&mut self, at: usize) -> PackedKeys {
        let start = self.start(at);
        let bytes = self.bytes.split_off(start);
        let mut ends = self.ends.split_off(at);
        ends.iter_mut().for_each(|end| *end -= offset(start));
        self.bytes.shrink_to_fit();
        self.ends.shrink_to_fit();
        PackedKeys { bytes, ends }
    }

    /// Removes the keys at these positions, which must be sorted.
    fn remove(&mut self, positions: &[usize]) {
        let mut kept = PackedKeys::default();
        for at in (0..self.ends.len()).filter(|at| positions.binary_search(at).is_err()) {
            kept.bytes.extend_from_slice(self.get(at));
            kept.ends.push(offset(kept.bytes.len()));
        }
        *self = kept;
    }
}

/// Reserves capacity for `count` more elements and a few extra. `Vec`'s default doubling would
/// leave a quarter of all leaves' memory unused.
fn reserve<T>(elements: &mut Vec<T>, count: usize) {
    if elements.capacity() - elements.len() < count {
        elements.reserve_exact(count + elements.len() / 8);
    }
}

/// Converts a byte offset to `u32`. It always fits: a leaf has at most [`MAX_LEAF_BYTES`] plus one
/// key, and a key is part of a message, whose length has 32 bits.
fn offset(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("the keys of a leaf have fewer than 4 GiB")
}

#[cfg(test)]
mod tests;
