//! A histogram of durations, from which percentiles of any period can be computed.

use serde::{Deserialize, Serialize};

/// A histogram of microseconds with four buckets per power of two, so a percentile is at most 25%
/// too high. It is persisted, so the buckets must not change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DurationHistogram {
    /// The bucket number of `counts[0]`.
    first: u8,
    counts: Vec<u64>,
}

impl DurationHistogram {
    pub fn is_empty(&self) -> bool {
        self.counts.is_empty()
    }

    pub fn record(&mut self, micros: u64) {
        let micros = micros.max(4);
        let doublings = micros.ilog2() as u8;
        let quarter = (micros >> (doublings - 2)) as u8 & 3;
        self.add_to_bucket(doublings * 4 + quarter, 1);
    }

    pub fn add(&mut self, more: &DurationHistogram) {
        more.buckets().for_each(|(bucket, count)| self.add_to_bucket(bucket, count));
    }

    /// The duration in microseconds below which `percent` of the samples fall; `None` if the
    /// histogram is empty.
    pub fn percentile(&self, percent: u8) -> Option<u64> {
        let all = self.counts.iter().copied().fold(0, u64::saturating_add);
        let mut remaining = all.saturating_mul(percent.into()).div_ceil(100);
        let (bucket, _) = self.buckets().find(|(_, count)| {
            remaining = remaining.saturating_sub(*count);
            remaining == 0
        })?;
        Some((1_u64 << (bucket / 4)).saturating_mul(u64::from(5 + bucket % 4)) / 4)
    }

    fn buckets(&self) -> impl Iterator<Item = (u8, u64)> {
        (self.first..=u8::MAX).zip(self.counts.iter().copied())
    }

    fn add_to_bucket(&mut self, bucket: u8, count: u64) {
        if self.is_empty() {
            self.first = bucket;
        } else if bucket < self.first {
            self.counts.splice(..0, (bucket..self.first).map(|_| 0));
            self.first = bucket;
        }
        let index = usize::from(bucket - self.first);
        if index >= self.counts.len() {
            self.counts.resize(index + 1, 0);
        }
        self.counts[index] = self.counts[index].saturating_add(count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_histogram_weighs_each_request_equally() {
        let mut sum = DurationHistogram::default();
        assert_eq!(sum.percentile(99), None);
        sum.record(1_000_000);
        assert_eq!(sum.percentile(99), Some(1 << 20));
        let mut quick = DurationHistogram::default();
        (0..1_000).rev().for_each(|micros| quick.record(micros));
        sum.add(&quick);
        sum.record(u64::MAX);
        assert_eq!([sum.percentile(50), sum.percentile(99)], [Some(512), Some(1_024)]);
    }
}
