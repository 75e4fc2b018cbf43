//! Key ranges as requests specify them, and sets of key ranges.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;

/// The keys that a request's `key` and `range_end` select (KV-01). `K` is the key type, borrowed
/// from the request or owned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyRange<K> {
    /// `range_end` is empty: only this key.
    Key(K),
    /// The half-open range from the first key to the second; empty if they are not in order.
    Between(K, K),
    /// `range_end` is one zero byte: all keys from this one on.
    From(K),
}

/// The bounds of a key range, as `BTreeMap::range` takes them.
pub(crate) type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// A half-open key interval `(start, end)`. An end of `None` means unbounded.
pub type Interval = (Bytes, Option<Bytes>);

/// A seek function: returns the first key of a sorted collection at or after the given key.
pub type SeekFn<'a> = dyn Fn(&[u8]) -> Option<Bytes> + 'a;

/// The keys that are in both intervals, if there are any.
pub fn intersection(one: &Interval, other: &Interval) -> Option<Interval> {
    let from = (&one.0).max(&other.0);
    let end = [&one.1, &other.1].into_iter().flatten().min();
    end.is_none_or(|end| from < end).then(|| (from.clone(), end.cloned()))
}

impl<K: AsRef<[u8]>> KeyRange<K> {
    pub fn borrowed(&self) -> KeyRange<&[u8]> {
        match self {
            KeyRange::Key(key) => KeyRange::Key(key.as_ref()),
            KeyRange::Between(from, end) => KeyRange::Between(from.as_ref(), end.as_ref()),
            KeyRange::From(from) => KeyRange::From(from.as_ref()),
        }
    }

    /// Whether this range may overlap `interval`.
    pub fn may_overlap(&self, (start, end): &Interval) -> bool {
        let (KeyRange::Key(first) | KeyRange::Between(first, _) | KeyRange::From(first)) = self;
        let reaches = match self {
            KeyRange::Key(key) => key.as_ref() >= &start[..],
            KeyRange::Between(_, before) => before.as_ref() > &start[..],
            KeyRange::From(_) => true,
        };
        reaches && end.as_ref().is_none_or(|end| first.as_ref() < &end[..])
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            KeyRange::Key(only) => key == only.as_ref(),
            KeyRange::Between(from, end) => (from.as_ref()..end.as_ref()).contains(&key),
            KeyRange::From(from) => key >= from.as_ref(),
        }
    }
}

impl<'a> KeyRange<&'a [u8]> {
    pub fn from_interval((from, end): &'a Interval) -> KeyRange<&'a [u8]> {
        end.as_ref().map_or(KeyRange::From(from), |end| KeyRange::Between(from, end))
    }

    pub fn new(key: &'a [u8], range_end: &'a [u8]) -> KeyRange<&'a [u8]> {
        match range_end {
            [] => KeyRange::Key(key),
            [0] => KeyRange::From(key),
            end => KeyRange::Between(key, end),
        }
    }

    /// The bounds of the part of this range after the key `after`; `None` if that part is empty.
    pub(crate) fn bounds(&self, after: Option<&'a [u8]>) -> Option<Bounds<'a>> {
        let from = |key| after.map_or(Bound::Included(key), Bound::Excluded);
        match *self {
            // `BTreeMap::range` panics if the start is greater than the end.
            KeyRange::Key(key) => {
                after.is_none().then_some((Bound::Included(key), Bound::Included(key)))
            }
            KeyRange::Between(key, end) => {
                (after.unwrap_or(key) < end).then_some((from(key), Bound::Excluded(end)))
            }
            KeyRange::From(key) => Some((from(key), Bound::Unbounded)),
        }
    }
}

/// A set of keys and ranges. Overlapping ranges are merged, so that lookups stay fast however many
/// ranges a client specifies. `K` is a key, borrowed from a request or owned.
#[derive(Debug, PartialEq)]
pub struct KeySet<K> {
    /// Maps each range's start to its end.
    ranges: BTreeMap<K, RangeEnd<K>>,
    keys: BTreeSet<K>,
}

/// The end of a range, exclusive.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum RangeEnd<K> {
    Before(K),
    Unbounded,
}

impl<K: Ord> Default for KeySet<K> {
    fn default() -> KeySet<K> {
        KeySet { ranges: BTreeMap::new(), keys: BTreeSet::new() }
    }
}

impl<'a> KeySet<&'a [u8]> {
    pub fn insert(&mut self, range: KeyRange<&'a [u8]>) {
        match range {
            KeyRange::Key(key) => {
                self.keys.insert(key);
            }
            KeyRange::Between(from, end) if from < end => {
                self.insert_merged(from, RangeEnd::Before(end))
            }
            KeyRange::Between(..) => {}
            KeyRange::From(from) => self.insert_merged(from, RangeEnd::Unbounded),
        }
    }
}

impl<K: Borrow<[u8]> + Ord + Clone> KeySet<K> {
    /// Adds the half-open interval `from..end`. `end` must be greater than `from`, or `None` for an
    /// unbounded interval.
    pub fn insert_interval(&mut self, from: K, end: Option<K>) {
        self.insert_merged(from, end.map_or(RangeEnd::Unbounded, RangeEnd::Before));
    }

    /// Adds a range, merging it with overlapping and adjacent ranges.
    fn insert_merged(&mut self, mut from: K, mut end: RangeEnd<K>) {
        while let Some((other, other_end)) = self.last_range_up_to(&end) {
            if other_end < RangeEnd::Before(from.clone()) {
                break;
            }
            self.ranges.remove(other.borrow());
            from = from.min(other);
            end = end.max(other_end);
        }
        self.ranges.insert(from, end);
    }

    /// The last range that starts at `end` or before.
    fn last_range_up_to(&self, end: &RangeEnd<K>) -> Option<(K, RangeEnd<K>)> {
        let last = match end {
            RangeEnd::Before(key) => Bound::Included(key.borrow()),
            RangeEnd::Unbounded => Bound::Unbounded,
        };
        let mut up_to = self.ranges.range::<[u8], _>((Bound::Unbounded, last));
        up_to.next_back().map(|(from, end)| (from.clone(), end.clone()))
    }

    /// Adds all keys of `other`.
    pub fn extend(&mut self, other: KeySet<K>) {
        self.keys.extend(other.keys);
        for (from, end) in other.ranges {
            self.insert_merged(from, end);
        }
    }

    /// The start and the end of each range, in order. Single keys are left out.
    pub fn intervals(&self) -> impl Iterator<Item = (&K, Option<&K>)> {
        self.ranges.iter().map(|(from, end)| match end {
            RangeEnd::Before(end) => (from, Some(end)),
            RangeEnd::Unbounded => (from, None),
        })
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        self.range_containing(key).is_some() || self.keys.contains(key)
    }

    /// Whether the ranges contain all keys of a sorted collection. The seek function `first_from`
    /// is called at most once per gap between the ranges.
    pub fn contains_all(&self, first_from: &SeekFn<'_>) -> bool {
        let mut gap: &[u8] = &[];
        while let Some(key) = first_from(gap) {
            match self.range_containing(&key) {
                None => return false,
                Some((_, RangeEnd::Unbounded)) => break,
                Some((_, RangeEnd::Before(end))) => gap = end.borrow(),
            }
        }
        true
    }

    /// The range that contains `key`.
    fn range_containing(&self, key: &[u8]) -> Option<(&K, &RangeEnd<K>)> {
        let mut up_to = self.ranges.range::<[u8], _>((Bound::Unbounded, Bound::Included(key)));
        up_to.next_back().filter(|(_, end)| end.is_after(key))
    }

    /// Whether one range of the set covers all possible keys of `range`; single keys in the set do
    /// not count. An inverted range is covered if both of its bounds lie within one range of the
    /// set.
    pub fn covers(&self, range: &KeyRange<&[u8]>) -> bool {
        match *range {
            KeyRange::Key(key) => self.contains(key),
            KeyRange::Between(from, before) => {
                self.range_containing(from).is_some_and(|(start, end)| {
                    start.borrow() < before && (end.is_after(before) || end.equals_key(before))
                })
            }
            KeyRange::From(from) => {
                self.range_containing(from).is_some_and(|(_, end)| *end == RangeEnd::Unbounded)
            }
        }
    }
}

impl<K: Borrow<[u8]>> RangeEnd<K> {
    fn is_after(&self, key: &[u8]) -> bool {
        match self {
            RangeEnd::Before(end) => end.borrow() > key,
            RangeEnd::Unbounded => true,
        }
    }

    fn equals_key(&self, key: &[u8]) -> bool {
        matches!(self, RangeEnd::Before(end) if end.borrow() == key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: [&str; 6] = ["a", "aa", "b", "c", "d", "e"];

    fn all_ranges() -> Vec<KeyRange<&'static [u8]>> {
        let ends = ["", "\0"].into_iter().chain(KEYS);
        ends.flat_map(|end| KEYS.map(|key| KeyRange::new(key.as_bytes(), end.as_bytes()))).collect()
    }

    #[test]
    fn kv_01_range_end_determines_the_contained_keys() {
        for (range, inside) in [
            (KeyRange::new(b"a", b""), [true, false, false]),
            (KeyRange::new(b"a", b"ab"), [true, true, false]),
            (KeyRange::new(b"b", b"a"), [false, false, false]),
            (KeyRange::new(b"a\0", b"\0"), [false, true, true]),
        ] {
            let contained = ["a", "a\0", "ab"].map(|key| range.contains(key.as_bytes()));
            assert_eq!(contained, inside, "{range:?}");
        }
    }

    #[test]
    fn contains_all_agrees_with_checking_each_key() {
        let ranges = all_ranges().into_iter().filter(|range| !matches!(range, KeyRange::Key(_)));
        let ranges = Vec::from_iter(ranges);
        for (first, second) in ranges.iter().flat_map(|it| ranges.iter().map(move |to| (it, to))) {
            let mut set = KeySet::default();
            set.insert(*first);
            set.insert(*second);
            for chosen in 0..1 << KEYS.len() {
                let keys =
                    KEYS.iter().enumerate().filter(|(position, _)| chosen >> position & 1 == 1);
                let keys = Vec::from_iter(keys.map(|(_, key)| Bytes::from(*key)));
                let seeks = std::cell::Cell::new(0);
                let first_from = |from: &[u8]| {
                    seeks.set(seeks.get() + 1);
                    keys.iter().find(|key| key[..] >= *from).cloned()
                };
                assert_eq!(set.contains_all(&first_from), keys.iter().all(|it| set.contains(it)));
                assert!(seeks.get() <= 3);
            }
        }
    }

    #[test]
    fn key_set_contents_are_independent_of_insertion_order() {
        let ranges = all_ranges();
        for (n, first) in ranges.iter().enumerate() {
            for second in &ranges[n / 2..] {
                for third in [ranges[n * 7 % ranges.len()], ranges[n * 11 % ranges.len()]] {
                    let named = [*first, *second, third];
                    let (mut set, mut other) = (KeySet::default(), KeySet::default());
                    set.insert(*first);
                    other.insert(*second);
                    other.insert(third);
                    set.extend(other);
                    for key in KEYS.map(str::as_bytes) {
                        let expected = named.iter().any(|range| range.contains(key));
                        assert_eq!(set.contains(key), expected, "{key:?} in {named:?}");
                    }
                }
            }
        }
    }
}
