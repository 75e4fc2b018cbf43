//! An ordered map from keys to their changes, which also knows how many keys live in any part of
//! it.
//!
//! ```text
//! KeyMap ─► Branch, Branch, …          each with the first key of its part, the number of live
//!             └─► Leaf, Leaf, …        keys in it, and the newest revision that changed one
//!                   └─► up to 128 keys, packed into one allocation, and their changes
//! ```
//!
//! A page of a long list needs the number of keys behind it. The numbers of whole leaves and
//! branches give it without visiting these keys, unless one of them was changed after the list's
//! revision. Compared with the standard library's map, a key takes half the memory, because it has
//! no allocation of its own.

use std::ops::Bound;

use super::key_index::KeyIndex;
use crate::key_range::Bounds;

/// A leaf with more keys is split.
const LEAF_KEYS: usize = 128;
/// A leaf with several keys and more bytes of keys than this is split, because an insertion moves
/// the bytes behind it.
const LEAF_BYTES: usize = 32 * 1024;
/// A branch with more leaves is split.
const BRANCH_LEAVES: usize = 256;

/// The map. Neither a branch nor a leaf is ever empty.
#[derive(Default)]
pub(super) struct KeyMap {
    branches: Vec<Branch>,
}

struct Branch {
    /// Not above any key in it, and above all keys of the previous branch.
    first: Box<[u8]>,
    leaves: Vec<Leaf>,
    summary: Summary,
}

struct Leaf {
    /// Not above any key in it, and above all keys of the previous leaf.
    first: Box<[u8]>,
    keys: Keys,
    /// The changes of each key, in the order of `keys`.
    indexes: Vec<KeyIndex>,
    summary: Summary,
}

/// What is known of a leaf or a branch without visiting its keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Summary {
    /// The number of live keys.
    live: usize,
    /// The newest revision that changed one of the keys.
    newest: i64,
}

/// Where a key is, or where it would be inserted.
#[derive(Clone, Copy)]
struct Place {
    branch: usize,
    leaf: usize,
    key: usize,
}

/// The result of [`KeyMap::count`].
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Count {
    pub(super) keys: usize,
    /// The last key that was counted, if the range may continue after it.
    pub(super) last: Option<Box<[u8]>>,
}

impl KeyMap {
    /// The number of live keys.
    pub(super) fn live(&self) -> usize {
        self.branches.iter().map(|branch| branch.summary.live).sum()
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&KeyIndex> {
        let (place, found) = self.find(key);
        found.then(|| &self.branches[place.branch].leaves[place.leaf].indexes[place.key])
    }

    /// Calls `change` with the changes of `key`, or inserts what `new` returns if there are none.
    pub(super) fn change<T>(
        &mut self,
        key: &[u8],
        change: impl FnOnce(&mut KeyIndex) -> T,
        new: impl FnOnce() -> (KeyIndex, T),
    ) -> T {
        let (place, found) = self.find(key);
        if !found {
            let (index, result) = new();
            self.insert(place, key, index);
            return result;
        }
        let branch = &mut self.branches[place.branch];
        let leaf = &mut branch.leaves[place.leaf];
        let index = &mut leaf.indexes[place.key];
        let before = Summary::of(index);
        let result = change(index);
        let after = Summary::of(index);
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

    /// The changes of the keys within `bounds`, without those in leaves that have not changed at
    /// `revision` or later.
    pub(super) fn changed_since<'a>(
        &'a self,
        (from, to): Bounds<'a>,
        revision: i64,
    ) -> impl Iterator<Item = (&'a [u8], &'a KeyIndex)> {
        let start = self.seek(from);
        let branches = self.branches.iter().enumerate().skip(start.branch);
        let branches = branches
            .take_while(move |(_, branch)| is_before_end(&branch.first, to))
            .filter(move |(_, branch)| branch.summary.newest >= revision);
        let leaves = branches.flat_map(move |(nth, branch)| {
            let skipped = if nth == start.branch { start.leaf } else { 0 };
            let leaves = branch.leaves.iter().enumerate().skip(skipped);
            leaves.map(move |(at, leaf)| ((nth, at) == (start.branch, start.leaf), leaf))
        });
        let leaves = leaves
            .take_while(move |(_, leaf)| is_before_end(&leaf.first, to))
            .filter(move |(_, leaf)| leaf.summary.newest >= revision);
        leaves.flat_map(move |(is_first, leaf)| {
            let places = if is_first { start.key } else { 0 }..leaf.indexes.len();
            let places = places.take_while(move |at| is_before_end(leaf.keys.get(*at), to));
            places.map(|at| (leaf.keys.get(at), &leaf.indexes[at]))
        })
    }

    /// Calls `visit` with each key within `bounds` and its changes, in order, until it returns
    /// [`Visit::Stop`]. Keys for which it returns [`Visit::Remove`] are removed. Skips the leaves
    /// that have not changed at the revision `since` or later.
    pub(super) fn visit_mut(
        &mut self,
        (from, to): Bounds<'_>,
        since: i64,
        mut visit: impl FnMut(&[u8], &mut KeyIndex) -> Visit,
    ) {
        let mut place = self.seek(from);
        let first = place.branch;
        let mut emptied = false;
        let mut is_done = false;
        while !is_done && place.branch < self.branches.len() {
            let branch = &mut self.branches[place.branch];
            let has_changed = branch.summary.newest >= since;
            let Some(leaf) = branch.leaves.get_mut(place.leaf).filter(|_| has_changed) else {
                place = Place { branch: place.branch + 1, leaf: 0, key: 0 };
                continue;
            };
            let before = leaf.summary;
            is_done = before.newest >= since && leaf.visit_mut(place.key, to, &mut visit);
            branch.summary.live = branch.summary.live + leaf.summary.live - before.live;
            branch.summary.newest = branch.summary.newest.max(leaf.summary.newest);
            emptied |= leaf.indexes.is_empty();
            place = Place { leaf: place.leaf + 1, key: 0, ..place };
        }
        if emptied {
            for branch in self.branches.iter_mut().take(place.branch + 1).skip(first) {
                branch.leaves.retain(|leaf| !leaf.indexes.is_empty());
            }
            self.branches.retain(|branch| !branch.leaves.is_empty());
        }
    }

    /// Counts the keys within `bounds` that live at `revision`, and visits at most about `looks`
    /// keys or summaries for that.
    pub(super) fn count(&self, (from, to): Bounds<'_>, revision: i64, looks: usize) -> Count {
        let mut place = self.seek(from);
        let mut count = Count::default();
        let mut looked = 0;
        while let Some(branch) = self.branches.get(place.branch) {
            let next = self.branches.get(place.branch + 1);
            let is_whole = place.leaf == 0 && place.key == 0;
            if is_whole
                && branch.summary.newest <= revision
                && next.is_some_and(|next| is_before_end(&next.first, to))
            {
                count.keys += branch.summary.live;
                looked += 1;
                place = Place { branch: place.branch + 1, leaf: 0, key: 0 };
                continue;
            }
            while let Some(leaf) = branch.leaves.get(place.leaf) {
                let next = branch.leaves.get(place.leaf + 1);
                let is_whole = place.key == 0
                    && leaf.summary.newest <= revision
                    && next.is_some_and(|next| is_before_end(&next.first, to));
                if is_whole {
                    count.keys += leaf.summary.live;
                    looked += 1;
                } else {
                    for at in place.key..leaf.indexes.len() {
                        if !is_before_end(leaf.keys.get(at), to) {
                            return count;
                        }
                        count.keys += usize::from(leaf.indexes[at].at(revision).is_some());
                    }
                    looked += leaf.indexes.len() - place.key;
                }
                if looked >= looks {
                    count.last = leaf.keys.last().map(Box::from);
                    return count;
                }
                place = Place { leaf: place.leaf + 1, key: 0, ..place };
            }
            place = Place { branch: place.branch + 1, leaf: 0, key: 0 };
        }
        count
    }

    /// The place of `key`, and whether it is there.
    fn find(&self, key: &[u8]) -> (Place, bool) {
        let above = self.branches.partition_point(|branch| *branch.first <= *key);
        let branch = above.saturating_sub(1);
        let Some(leaves) = self.branches.get(branch).map(|branch| &branch.leaves) else {
            return (Place { branch: 0, leaf: 0, key: 0 }, false);
        };
        let above = leaves.partition_point(|leaf| *leaf.first <= *key);
        let leaf = above.saturating_sub(1);
        let (at, found) = leaves[leaf].keys.find(key);
        (Place { branch, leaf, key: at }, found)
    }

    /// The place from which a range with this lower bound starts; it may be behind a leaf's last
    /// key.
    fn seek(&self, from: Bound<&[u8]>) -> Place {
        match from {
            Bound::Unbounded => Place { branch: 0, leaf: 0, key: 0 },
            Bound::Included(key) => self.find(key).0,
            Bound::Excluded(key) => {
                let (place, found) = self.find(key);
                Place { key: place.key + usize::from(found), ..place }
            }
        }
    }

    fn insert(&mut self, place: Place, key: &[u8], index: KeyIndex) {
        let summary = Summary::of(&index);
        let Some(branch) = self.branches.get_mut(place.branch) else {
            let leaf = Leaf::of(key, index);
            let leaves = vec![leaf];
            self.branches.push(Branch { first: key.into(), leaves, summary });
            return;
        };
        branch.summary.add(summary);
        let is_last = place.leaf + 1 == branch.leaves.len();
        let leaf = &mut branch.leaves[place.leaf];
        if *key < *leaf.first {
            // Only in front of all other keys of a branch.
            leaf.first = key.into();
        }
        if *key < *branch.first {
            branch.first = key.into();
        }
        if leaf.is_full() && place.key == leaf.indexes.len() && is_last {
            // Keys that arrive in order fill each leaf instead of leaving it half empty.
            branch.leaves.push(Leaf::of(key, index));
        } else {
            leaf.keys.insert(place.key, key);
            reserve(&mut leaf.indexes, 1);
            leaf.indexes.insert(place.key, index);
            leaf.summary.add(summary);
            if leaf.is_overfull() {
                let behind = leaf.split();
                branch.leaves.insert(place.leaf + 1, behind);
            }
        }
        if branch.leaves.len() > BRANCH_LEAVES {
            let is_last = place.branch + 1 == self.branches.len();
            let kept = if is_last { BRANCH_LEAVES * 7 / 8 } else { BRANCH_LEAVES / 2 };
            let branch = &mut self.branches[place.branch];
            let leaves = branch.leaves.split_off(kept);
            branch.summary = Summary::of_leaves(&branch.leaves);
            let (first, summary) = (leaves[0].first.clone(), Summary::of_leaves(&leaves));
            self.branches.insert(place.branch + 1, Branch { first, leaves, summary });
        }
    }
}

/// What [`KeyMap::visit_mut`] does after a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Visit {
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
    fn of(key: &[u8], index: KeyIndex) -> Leaf {
        let mut keys = Keys::default();
        keys.insert(0, key);
        let summary = Summary::of(&index);
        Leaf { first: key.into(), keys, indexes: vec![index], summary }
    }

    fn is_full(&self) -> bool {
        self.indexes.len() >= LEAF_KEYS || self.keys.bytes.len() >= LEAF_BYTES
    }

    fn is_overfull(&self) -> bool {
        self.indexes.len() > LEAF_KEYS
            || (self.indexes.len() > 1 && self.keys.bytes.len() > LEAF_BYTES)
    }

    /// Cuts off the second half.
    fn split(&mut self) -> Leaf {
        let middle = self.indexes.len() / 2;
        let keys = self.keys.split_off(middle);
        let indexes = self.indexes.split_off(middle);
        self.indexes.shrink_to_fit();
        self.summary = Summary::of_all(&self.indexes);
        let summary = Summary::of_all(&indexes);
        Leaf { first: keys.get(0).into(), keys, indexes, summary }
    }

    /// Returns whether the visit is over, because `visit` said so or `to` is reached.
    fn visit_mut(
        &mut self,
        from: usize,
        to: Bound<&[u8]>,
        visit: &mut impl FnMut(&[u8], &mut KeyIndex) -> Visit,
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
                Visit::Continue => {}
                Visit::Remove => removed.push(at),
                Visit::Stop => {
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
        self.summary = Summary::of_all(&self.indexes);
        is_done
    }
}

impl Summary {
    fn of(index: &KeyIndex) -> Summary {
        Summary { live: usize::from(index.alive().is_some()), newest: index.newest().main }
    }

    fn of_all(indexes: &[KeyIndex]) -> Summary {
        let mut summary = Summary::default();
        indexes.iter().for_each(|index| summary.add(Summary::of(index)));
        summary
    }

    fn of_leaves(leaves: &[Leaf]) -> Summary {
        let mut summary = Summary::default();
        leaves.iter().for_each(|leaf| summary.add(leaf.summary));
        summary
    }

    fn add(&mut self, other: Summary) {
        self.live += other.live;
        self.newest = self.newest.max(other.newest);
    }

    /// Takes over a change of one key.
    fn replace(&mut self, before: Summary, after: Summary) {
        self.live = self.live + after.live - before.live;
        self.newest = self.newest.max(after.newest);
    }
}

/// Keys in order, one behind the other.
#[derive(Default)]
struct Keys {
    bytes: Vec<u8>,
    /// Where each key ends.
    ends: Vec<u32>,
}

impl Keys {
    fn get(&self, at: usize) -> &[u8] {
        &self.bytes[self.start(at)..self.ends[at] as usize]
    }

    fn last(&self) -> Option<&[u8]> {
        self.ends.len().checked_sub(1).map(|last| self.get(last))
    }

    fn start(&self, at: usize) -> usize {
        at.checked_sub(1).map_or(0, |before| self.ends[before] as usize)
    }

    /// Where `key` is or would be, and whether it is there.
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

    fn split_off(&mut self, at: usize) -> Keys {
        let start = self.start(at);
        let bytes = self.bytes.split_off(start);
        let mut ends = self.ends.split_off(at);
        ends.iter_mut().for_each(|end| *end -= offset(start));
        self.bytes.shrink_to_fit();
        self.ends.shrink_to_fit();
        Keys { bytes, ends }
    }

    /// Removes the keys at these places, which are in order.
    fn remove(&mut self, places: &[usize]) {
        let mut kept = Keys::default();
        for at in (0..self.ends.len()).filter(|at| places.binary_search(at).is_err()) {
            kept.bytes.extend_from_slice(self.get(at));
            kept.ends.push(offset(kept.bytes.len()));
        }
        *self = kept;
    }
}

/// Makes room for `count` more elements, and for a few to follow. A vector that grows by itself
/// doubles, which would leave a quarter of all leaves' memory unused.
fn reserve<T>(elements: &mut Vec<T>, count: usize) {
    if elements.capacity() - elements.len() < count {
        elements.reserve_exact(count + elements.len() / 8);
    }
}

/// A leaf has at most [`LEAF_BYTES`] and one more key, and a key is part of a message, whose length
/// has 32 bits.
fn offset(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("the keys of a leaf have fewer than 4 GiB")
}

#[cfg(test)]
mod tests;
