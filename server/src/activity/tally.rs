//! Counts by caller and prefix, in bounded memory.
//!
//! When a table is full, its smallest rows lose detail. The prefixes of a caller that has many join
//! their parents. Other pairs of a prefix and a caller become two separate rows; then a prefix
//! joins its parent, and a caller joins the one without any name. So the sums stay exact, and no
//! named row has more than its true count.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use coracle_api::console::{Counts, Who};

use super::operations::folder;

/// The length of each table while it is added to.
pub(super) const ROWS: usize = 512;
/// From this many small rows on, a caller has many prefixes.
const MANY: usize = 4;

pub(super) type Prefix = Arc<[u8]>;
pub(super) type Pair = (Prefix, Arc<Who>);

/// A request is either in `pairs`, or in both of the other tables.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) pairs: BTreeMap<Pair, Counts>,
    pub(super) callers: BTreeMap<Arc<Who>, Counts>,
    pub(super) prefixes: BTreeMap<Prefix, Counts>,
    pub(super) has_lost_detail: bool,
}

impl Tally {
    pub(super) fn extend(&mut self, rows: impl IntoIterator<Item = (Pair, Counts)>) {
        rows.into_iter().for_each(|(pair, counts)| add_to(&mut self.pairs, pair, &counts));
        self.limit(ROWS);
    }

    pub(super) fn merge(&mut self, other: &Tally) {
        self.has_lost_detail |= other.has_lost_detail;
        other.callers.iter().for_each(|(who, it)| add_to(&mut self.callers, who.clone(), it));
        other.prefixes.iter().for_each(|(key, it)| add_to(&mut self.prefixes, key.clone(), it));
        self.extend(other.pairs.iter().map(|(pair, counts)| (pair.clone(), *counts)));
    }

    /// Shortens each table that has more than `rows`.
    pub(super) fn limit(&mut self, rows: usize) {
        while self.pairs.len() > rows {
            self.has_lost_detail = true;
            let mut small = take_smallest(&mut self.pairs, rows);
            small.sort_unstable_by(|((_, one), _), ((_, other), _)| one.cmp(other));
            for own in small.chunk_by(|((_, one), _), ((_, other), _)| one == other) {
                for ((prefix, who), counts) in own {
                    if own.len() >= MANY && !parent(prefix).is_empty() {
                        add_to(&mut self.pairs, (parent(prefix).into(), who.clone()), counts);
                    } else {
                        add_to(&mut self.callers, who.clone(), counts);
                        add_to(&mut self.prefixes, prefix.clone(), counts);
                    }
                }
            }
        }
        for (_, counts) in take_smallest(&mut self.callers, rows) {
            add_to(&mut self.callers, Arc::default(), &Counts { port: 0, ..counts });
        }
        while self.prefixes.len() > rows {
            for (prefix, counts) in take_smallest(&mut self.prefixes, rows) {
                add_to(&mut self.prefixes, parent(&prefix).into(), &counts);
            }
        }
    }
}

fn parent(prefix: &[u8]) -> &[u8] {
    folder(&prefix[..prefix.len().saturating_sub(1)])
}

/// If `table` has more than `rows`, leaves half of that, so that this is rarely needed.
pub(super) fn take_smallest<K: Ord>(
    table: &mut BTreeMap<K, Counts>,
    rows: usize,
) -> Vec<(K, Counts)> {
    if table.len() <= rows {
        return Vec::new();
    }
    let mut all = Vec::from_iter(std::mem::take(table));
    all.select_nth_unstable_by_key(rows / 2, |(_, counts)| Reverse(weight(counts)));
    table.extend(all.drain(..rows / 2));
    all
}

/// A kilobyte weighs as much as a request.
fn weight(it: &Counts) -> u64 {
    let requests = it.reads + it.writes + it.others + it.failed + it.deleted_keys;
    requests + (it.read_bytes + it.written_bytes) / 1_000
}

pub(super) fn add_to<K: Ord>(table: &mut BTreeMap<K, Counts>, key: K, counts: &Counts) {
    table.entry(key).or_default().add(counts);
}
