//! Counts requests by caller and key prefix, in bounded memory.
//!
//! When a table is full, its smallest rows are coarsened. If a caller has many prefixes, they are
//! merged into their parents. Other (prefix, caller) pairs are split into a caller row and a prefix
//! row. If those tables fill up too, a prefix is merged into its parent, and a caller into the
//! unnamed caller. So totals stay exact, and no named row exceeds its true count.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use coracle_api::console::{CallerId, RequestCounts};

use super::operations::parent_prefix;

/// Maximum number of rows per table while the tally is being added to.
pub(super) const MAX_ROWS: usize = 512;
/// A caller with at least this many small rows has its prefixes merged into their parents.
const PREFIX_MERGE_THRESHOLD: usize = 4;

pub(super) type Prefix = Arc<[u8]>;
pub(super) type PrefixAndCaller = (Prefix, Arc<CallerId>);

/// Request counts by caller and prefix. Each request is counted either in `pairs` or in both
/// `callers` and `prefixes`.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) pairs: BTreeMap<PrefixAndCaller, RequestCounts>,
    pub(super) callers: BTreeMap<Arc<CallerId>, RequestCounts>,
    pub(super) prefixes: BTreeMap<Prefix, RequestCounts>,
    pub(super) is_coarsened: bool,
}

impl Tally {
    pub(super) fn extend(
        &mut self,
        rows: impl IntoIterator<Item = (PrefixAndCaller, RequestCounts)>,
    ) {
        rows.into_iter().for_each(|(pair, counts)| add_to(&mut self.pairs, pair, &counts));
        self.shrink_to(MAX_ROWS);
    }

    pub(super) fn merge(&mut self, other: &Tally) {
        self.is_coarsened |= other.is_coarsened;
        other.callers.iter().for_each(|(who, it)| add_to(&mut self.callers, who.clone(), it));
        other.prefixes.iter().for_each(|(key, it)| add_to(&mut self.prefixes, key.clone(), it));
        self.extend(other.pairs.iter().map(|(pair, counts)| (pair.clone(), *counts)));
    }

    /// Coarsens each table that has more than `rows` rows.
    pub(super) fn shrink_to(&mut self, rows: usize) {
        while self.pairs.len() > rows {
            self.is_coarsened = true;
            let mut small = take_smallest(&mut self.pairs, rows);
            small.sort_unstable_by(|((_, one), _), ((_, other), _)| one.cmp(other));
            for own in small.chunk_by(|((_, one), _), ((_, other), _)| one == other) {
                for ((prefix, who), counts) in own {
                    if own.len() >= PREFIX_MERGE_THRESHOLD && !parent(prefix).is_empty() {
                        add_to(&mut self.pairs, (parent(prefix).into(), who.clone()), counts);
                    } else {
                        add_to(&mut self.callers, who.clone(), counts);
                        add_to(&mut self.prefixes, prefix.clone(), counts);
                    }
                }
            }
        }
        for (_, counts) in take_smallest(&mut self.callers, rows) {
            add_to(&mut self.callers, Arc::default(), &RequestCounts { port: 0, ..counts });
        }
        while self.prefixes.len() > rows {
            for (prefix, counts) in take_smallest(&mut self.prefixes, rows) {
                add_to(&mut self.prefixes, parent(&prefix).into(), &counts);
            }
        }
    }
}

fn parent(prefix: &[u8]) -> &[u8] {
    parent_prefix(&prefix[..prefix.len().saturating_sub(1)])
}

/// If `table` has more than `rows` rows, removes and returns the smallest ones. Only `rows / 2`
/// stay, which amortises the cost.
pub(super) fn take_smallest<K: Ord>(
    table: &mut BTreeMap<K, RequestCounts>,
    rows: usize,
) -> Vec<(K, RequestCounts)> {
    if table.len() <= rows {
        return Vec::new();
    }
    let mut all = Vec::from_iter(std::mem::take(table));
    all.select_nth_unstable_by_key(rows / 2, |(_, counts)| Reverse(weight(counts)));
    table.extend(all.drain(..rows / 2));
    all
}

/// A row's rank for eviction. A kilobyte counts as much as one request.
fn weight(it: &RequestCounts) -> u64 {
    let requests = it.reads + it.writes + it.others + it.failed + it.deleted_keys;
    requests + (it.read_bytes + it.written_bytes) / 1_000
}

pub(super) fn add_to<K: Ord>(
    table: &mut BTreeMap<K, RequestCounts>,
    key: K,
    counts: &RequestCounts,
) {
    table.entry(key).or_default().add(counts);
}
