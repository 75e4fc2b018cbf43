//! Measures the age of the oldest write that is not backed up, on the monotonic clock.

use std::collections::VecDeque;
use std::time::Duration;

use super::BackupSource;

/// Beyond this many samples, adjacent pairs are merged, which overstates the age of the second in
/// each pair.
const SAMPLES_MAX: usize = 4_096;

#[derive(Clone, Copy)]
pub(super) struct Lag {
    pub(super) age: Duration,
    /// How long unsaved writes have been pending since the backup mark last changed.
    pub(super) since_last_mark: Duration,
}

impl Lag {
    /// The lag in milliseconds, rounded up so that it is zero only if everything is backed up.
    pub(super) fn millis(self) -> u64 {
        self.age.as_nanos().div_ceil(1_000_000) as u64
    }
}

/// A log index that is not backed up yet.
#[derive(Clone, Copy)]
struct Sample {
    index: u64,
    /// When the index was first observed. `age` is the age of its writes at that time.
    observed_at: Duration,
    age: Duration,
}

#[derive(Default)]
pub(super) struct LagMeter {
    samples: VecDeque<Sample>,
    /// The sequence number of the current backup mark, and when it was first seen.
    sequence: Option<u64>,
    mark_observed_at: Duration,
    has_observed: bool,
}

impl LagMeter {
    pub(super) fn observe(&mut self, source: &dyn BackupSource) -> Lag {
        let mark = source.mark().unwrap_or_default();
        let now = source.monotonic_now();
        if self.sequence.replace(mark.sequence) != Some(mark.sequence) {
            self.mark_observed_at = now;
        }
        if let Some(position) = source.position() {
            let is_first = !std::mem::replace(&mut self.has_observed, true);
            if self.samples.back().is_none_or(|last| last.index < position.index) {
                // The writes in the first sample predate this process, so estimate their age.
                let age = if is_first { source.lag_from_revision_times() } else { Duration::ZERO };
                self.samples.push_back(Sample { index: position.index, observed_at: now, age });
            }
        }
        let saved = mark.saved.map_or(0, |saved| saved.index);
        self.samples.drain(..self.samples.partition_point(|sample| sample.index <= saved));
        if self.samples.len() >= SAMPLES_MAX {
            let pairs = self.samples.make_contiguous().chunks(2);
            self.samples =
                pairs.map(|pair| Sample { index: pair[pair.len() - 1].index, ..pair[0] }).collect();
        }
        let age = self.samples.front().map_or(Duration::ZERO, |it| now - it.observed_at + it.age);
        Lag { age, since_last_mark: age.min(now - self.mark_observed_at) }
    }
}
