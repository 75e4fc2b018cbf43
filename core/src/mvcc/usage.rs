//! Finds the prefixes that take the most space and get the most writes.
//!
//! The index has the exact number of keys and changes, but not their sizes. A [`UsageScan`] samples
//! the size of some changes, and uses each sample for all changes up to the next one. It samples
//! every change of a small store, and the first change of each prefix.

use std::collections::VecDeque;
use std::ops::Bound;

use bytes::Bytes;

use super::key_index::KeyIndex;
use super::revision::Revision;
use super::store::Store;
use crate::backend::Bucket;
use crate::error::Fatal;
use crate::key_range::Interval;

/// The number of most recent revisions over which writes are counted.
const WRITE_WINDOW_REVISIONS: i64 = 10_000;
/// The distance between two samples doubles after this many samples.
const SAMPLES_PER_STRIDE: u32 = 1_000;
/// The maximum number of prefixes whose first change is always sampled.
const MAX_SAMPLED_PREFIXES: u32 = 2_000;
/// The limits of one step: keys visited, and sizes sampled.
const KEYS_PER_STEP: usize = 8_192;
const SAMPLES_PER_STEP: usize = 128;
/// The longest prefix, in bytes.
const MAX_PREFIX_BYTES: usize = 200;
/// The maximum number of prefixes in each list of the result.
const MAX_LISTED_PREFIXES: usize = 8;

/// The usage statistics of the keys with one prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PrefixUsage {
    /// The prefix, up to the first or the second slash after the first byte; empty for keys without
    /// a slash.
    pub prefix: Bytes,
    pub keys: u64,
    /// The total size of all stored changes, including old versions.
    pub bytes: u64,
    pub writes: u64,
}

impl PrefixUsage {
    fn add(&mut self, other: &PrefixUsage) {
        self.keys += other.keys;
        self.bytes += other.bytes;
        self.writes += other.writes;
    }
}

/// The result of a [`UsageScan`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub by_bytes: Vec<PrefixUsage>,
    pub by_writes: Vec<PrefixUsage>,
    pub total: PrefixUsage,
    /// The share of the total bytes that is taken by the latest versions of live keys.
    pub current_bytes: u64,
    pub is_estimate: bool,
    /// The number of revisions in which writes were counted.
    pub revisions: i64,
}

/// Consecutive changes with the same prefix, which are assumed to have the same size.
struct SampleRun {
    /// The run's key and write counts. Its `bytes` are filled in once the sample is read.
    usage: PrefixUsage,
    changes: u64,
    /// The change whose size to look up; `None` to reuse the previous run's sample.
    sample: Option<Revision>,
}

/// An incremental scan that computes the usage of key ranges by prefix.
pub struct UsageScan {
    /// The parts of the ranges that have not been scanned yet.
    ranges: VecDeque<Interval>,
    /// The first revision whose writes count.
    first_write_revision: i64,
    revisions: i64,
    sampler: Sampler,
    runs: VecDeque<SampleRun>,
    prefix: Option<Bytes>,
    /// The size of the last sample.
    last_sample_bytes: u64,
    current_bytes: u64,
    totals: PrefixTotals,
}

impl UsageScan {
    /// Starts a scan of `ranges`, which must be sorted and must not overlap. If `is_exact` is set,
    /// the size of every change is looked up instead of sampled.
    pub fn new(store: &Store, ranges: Vec<Interval>, is_exact: bool) -> UsageScan {
        let current = store.current_revision();
        let before = (current - WRITE_WINDOW_REVISIONS).max(store.compact_revision()).max(1);
        UsageScan {
            ranges: ranges.into(),
            first_write_revision: before + 1,
            revisions: current - before,
            sampler: Sampler { is_exact, ..Sampler::default() },
            runs: VecDeque::new(),
            prefix: None,
            last_sample_bytes: 0,
            current_bytes: 0,
            totals: PrefixTotals::default(),
        }
    }

    /// Does a limited amount of work; returns true when all ranges are visited.
    pub fn step(&mut self, store: &Store) -> Result<bool, Fatal> {
        if self.runs.is_empty() {
            self.visit_index(store);
        }
        let mut samples = 0;
        while samples < SAMPLES_PER_STEP
            && let Some(SampleRun { mut usage, changes, sample }) = self.runs.pop_front()
        {
            if let Some(sample) = sample {
                // A compaction may have removed the change.
                let length = store.backend.value_len(Bucket::Key, sample.stored_key().as_ref())?;
                self.last_sample_bytes = length.unwrap_or(0) as u64;
                samples += 1;
            }
            usage.bytes = changes * self.last_sample_bytes;
            self.current_bytes += usage.keys * self.last_sample_bytes;
            self.totals.add(&usage);
        }
        Ok(self.runs.is_empty() && self.ranges.is_empty())
    }

    fn visit_index(&mut self, store: &Store) {
        let Some((from, end)) = self.ranges.pop_front() else { return };
        let to = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let index = store.index();
        for (visited, (key, changes)) in index.within((Bound::Included(&from), to)).enumerate() {
            if visited >= KEYS_PER_STEP {
                self.ranges.push_front((Bytes::copy_from_slice(key), end.clone()));
                return;
            }
            self.visit(key, changes);
        }
    }

    fn visit(&mut self, key: &[u8], index: &KeyIndex) {
        let own = prefix_of(key, 2);
        let is_new = self.prefix.as_deref() != Some(own);
        if is_new {
            self.prefix = Some(Bytes::copy_from_slice(own));
            self.sampler.begin_prefix();
        }
        let (mut at, count) = (0, index.count_since(i64::MIN));
        while at < count {
            let (is_sample, changes) = self.sampler.take(count - at);
            if is_sample || is_new && at == 0 || self.runs.is_empty() {
                let prefix = self.prefix.clone().unwrap_or_default();
                let usage = PrefixUsage { prefix, ..PrefixUsage::default() };
                let sample = is_sample.then(|| index.nth(at));
                self.runs.push_back(SampleRun { usage, changes: 0, sample });
            }
            at += changes;
            let Some(run) = self.runs.back_mut() else { return };
            run.changes += changes as u64;
            if at == count {
                run.usage.keys += u64::from(index.live_change().is_some());
                run.usage.writes += index.count_since(self.first_write_revision) as u64;
            }
        }
    }

    /// The result after the last step.
    pub fn finish(mut self) -> Usage {
        self.totals.finish_prefix(1);
        self.totals.finish_prefix(0);
        let PrefixTotals { total, unprefixed, rankings: [bytes, writes], .. } = self.totals;
        Usage {
            by_bytes: bytes.finish(&unprefixed),
            by_writes: writes.finish(&unprefixed),
            total,
            current_bytes: self.current_bytes,
            is_estimate: self.sampler.has_skipped,
            revisions: self.revisions,
        }
    }
}

/// The prefix of `key` with up to `depth` slashes after its first byte.
fn prefix_of(key: &[u8], depth: usize) -> &[u8] {
    let bytes = key.iter().take(MAX_PREFIX_BYTES).enumerate().skip(1);
    let slash = bytes.filter(|(_, byte)| **byte == b'/').take(depth).last();
    &key[..slash.map_or(0, |(at, _)| at + 1)]
}

/// Chooses the changes whose size is looked up.
#[derive(Default)]
struct Sampler {
    is_exact: bool,
    has_skipped: bool,
    samples: u32,
    prefixes: u32,
    /// The number of changes before the next sample.
    skip: usize,
}

impl Sampler {
    fn begin_prefix(&mut self) {
        if self.prefixes < MAX_SAMPLED_PREFIXES {
            (self.prefixes, self.skip) = (self.prefixes + 1, 0);
        }
    }

    /// Consumes between one and `available` changes. Returns whether the first of them is sampled,
    /// and how many were consumed.
    fn take(&mut self, available: usize) -> (bool, usize) {
        let is_sample = self.skip == 0;
        if is_sample {
            let doublings = if self.is_exact { 0 } else { self.samples / SAMPLES_PER_STRIDE };
            // Jitter the distance, because the sizes of neighbouring keys often follow a pattern.
            let scattered = self.samples.wrapping_mul(0x9e37_79b1).rotate_left(16) as usize;
            self.skip = 1 + scattered % (1 << doublings.min(24));
            self.has_skipped |= self.skip > 1;
            self.samples = self.samples.saturating_add(1);
        }
        let taken = self.skip.min(available);
        self.skip -= taken;
        (is_sample, taken)
    }
}

/// Totals by prefix. The keys of a prefix are adjacent, so only one prefix per depth is accumulated
/// at a time.
struct PrefixTotals {
    total: PrefixUsage,
    /// The keys without a slash, which are not adjacent.
    unprefixed: PrefixUsage,
    current_by_depth: [PrefixUsage; 2],
    rankings: [Ranking; 2],
}

impl Default for PrefixTotals {
    fn default() -> PrefixTotals {
        let (total, unprefixed, current_by_depth) = Default::default();
        let ranking = |metric| Ranking { metric, top_by_depth: Default::default() };
        PrefixTotals {
            total,
            unprefixed,
            current_by_depth,
            rankings: [ranking(|it| it.bytes), ranking(|it| it.writes)],
        }
    }
}

impl PrefixTotals {
    fn add(&mut self, usage: &PrefixUsage) {
        self.total.add(usage);
        let parent = prefix_of(&usage.prefix, 1).len();
        let depths = match parent {
            0 => return self.unprefixed.add(usage),
            _ if parent == usage.prefix.len() => &[parent][..],
            _ => &[parent, usage.prefix.len()],
        };
        for (depth, &length) in depths.iter().enumerate() {
            if self.current_by_depth[depth].prefix != usage.prefix[..length] {
                self.finish_prefix(depth);
                self.current_by_depth[depth].prefix = usage.prefix.slice(..length);
            }
            self.current_by_depth[depth].add(usage);
        }
    }

    fn finish_prefix(&mut self, depth: usize) {
        let usage = std::mem::take(&mut self.current_by_depth[depth]);
        self.rankings.iter_mut().for_each(|ranking| ranking.offer(depth, &usage));
    }
}

/// The top prefixes at each of the two depths, by bytes or by writes.
struct Ranking {
    metric: fn(&PrefixUsage) -> u64,
    top_by_depth: [Vec<PrefixUsage>; 2],
}

impl Ranking {
    fn offer(&mut self, depth: usize, usage: &PrefixUsage) {
        let (best, amount) = (&mut self.top_by_depth[depth], (self.metric)(usage));
        let rank = best.partition_point(|other| (self.metric)(other) >= amount);
        if amount > 0 && rank < MAX_LISTED_PREFIXES {
            best.insert(rank, usage.clone());
            best.truncate(MAX_LISTED_PREFIXES);
        }
    }

    /// Builds the final list. A second-level prefix is listed if it accounts for at least 2% of its
    /// parent, and the parent is listed unless those children make up 90% of it. Finally, any
    /// omitted prefix that is larger than a listed one is added.
    fn finish(mut self, unprefixed: &PrefixUsage) -> Vec<PrefixUsage> {
        self.offer(0, unprefixed);
        let (measure, [parents, children]) = (self.metric, self.top_by_depth);
        let mut listed = Vec::new();
        for parent in &parents {
            let is_child = |child: &&PrefixUsage| {
                prefix_of(&child.prefix, 1) == parent.prefix
                    && measure(child) * 50 >= measure(parent)
            };
            let own: Vec<_> = children.iter().filter(is_child).cloned().collect();
            if own.iter().map(measure).sum::<u64>() * 10 < measure(parent) * 9 {
                listed.push(parent.clone());
            }
            listed.extend(own);
        }
        let smallest = listed.iter().map(measure).min().unwrap_or(0);
        for other in children.iter().chain(&parents) {
            let is_part = |it: &&PrefixUsage| it.prefix.starts_with(&other.prefix);
            if measure(other) > smallest + listed.iter().filter(is_part).map(measure).sum::<u64>() {
                listed.push(other.clone());
            }
        }
        listed.sort_by_key(|usage| std::cmp::Reverse(measure(usage)));
        listed.truncate(MAX_LISTED_PREFIXES);
        listed
    }
}
