//! A histogram of durations, from which percentiles of any period can be computed.

use serde::{Deserialize, Serialize};

/// Counts microseconds in four buckets for each doubling, so a percentile is at most a quarter too
/// high. It is stored, so the buckets must not change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Durations {
    /// The number of the bucket with which `counts` begins.
    first: u8,
    counts: Vec<u64>,
}

impl Durations {
    pub fn is_empty(&self) -> bool {
        self.counts.is_empty()
    }

    pub fn note(&mut self, micros: u64) {
        let micros = micros.max(4);
        let doublings = micros.ilog2() as u8;
        let quarter = (micros >> (doublings - 2)) as u8 & 3;
        self.count(doublings * 4 + quarter, 1);
    }

    pub fn add(&mut self, more: &Durations) {
        more.buckets().for_each(|(bucket, count)| self.count(bucket, count));
    }

    /// The microseconds below which `percent` of the durations are; `None` without any.
    pub fn percentile(&self, percent: u8) -> Option<u64> {
        let all = self.counts.iter().copied().fold(0, u64::saturating_add);
        let mut wanted = all.saturating_mul(percent.into()).div_ceil(100);
        let (bucket, _) = self.buckets().find(|(_, count)| {
            wanted = wanted.saturating_sub(*count);
            wanted == 0
        })?;
        Some((1_u64 << (bucket / 4)).saturating_mul(u64::from(5 + bucket % 4)) / 4)
    }

    fn buckets(&self) -> impl Iterator<Item = (u8, u64)> {
        (self.first..=u8::MAX).zip(self.counts.iter().copied())
    }

    fn count(&mut self, bucket: u8, count: u64) {
        if self.is_empty() {
            self.first = bucket;
        } else if bucket < self.first {
            self.counts.splice(..0, (bucket..self.first).map(|_| 0));
            self.first = bucket;
        }
        let place = usize::from(bucket - self.first);
        if place >= self.counts.len() {
            self.counts.resize(place + 1, 0);
        }
        self.counts[place] = self.counts[place].saturating_add(count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_percentile_of_a_sum_weighs_each_request_alike() {
        let mut sum = Durations::default();
        assert_eq!(sum.percentile(99), None);
        sum.note(1_000_000);
        assert_eq!(sum.percentile(99), Some(1 << 20));
        let mut quick = Durations::default();
        (0..1_000).rev().for_each(|micros| quick.note(micros));
        sum.add(&quick);
        sum.note(u64::MAX);
        assert_eq!([sum.percentile(50), sum.percentile(99)], [Some(512), Some(1_024)]);
    }
}
