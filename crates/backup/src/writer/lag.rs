//! Measures the age of the oldest write that is not backed up, on the monotonic clock.

use std::collections::VecDeque;
use std::time::Duration;

use super::Source;

/// Beyond this many samples, each two are merged, which overstates the age of the second one.
const SAMPLES: usize = 4_096;

#[derive(Clone, Copy)]
pub(super) struct Lag {
    pub(super) age: Duration,
    /// For how long writes have waited without a new mark.
    pub(super) silence: Duration,
}

impl Lag {
    /// Zero only if everything is backed up.
    pub(super) fn millis(self) -> u64 {
        self.age.as_nanos().div_ceil(1_000_000) as u64
    }
}

/// An index that is not backed up.
#[derive(Clone, Copy)]
struct Sample {
    index: u64,
    /// When it was first seen, and its age then.
    seen: Duration,
    age: Duration,
}

#[derive(Default)]
pub(super) struct Meter {
    samples: VecDeque<Sample>,
    /// The number of the current mark, and when it was first seen.
    sequence: Option<u64>,
    marked: Duration,
    has_observed: bool,
}

impl Meter {
    pub(super) fn observe(&mut self, source: &dyn Source) -> Lag {
        let mark = source.mark().unwrap_or_default();
        let now = source.monotonic();
        if self.sequence.replace(mark.sequence) != Some(mark.sequence) {
            self.marked = now;
        }
        if let Some(position) = source.position() {
            let is_first = !std::mem::replace(&mut self.has_observed, true);
            if self.samples.back().is_none_or(|last| last.index < position.index) {
                // The first writes are from before the start of the process.
                let age = if is_first { source.lag_by_times() } else { Duration::ZERO };
                self.samples.push_back(Sample { index: position.index, seen: now, age });
            }
        }
        let saved = mark.saved.map_or(0, |saved| saved.index);
        self.samples.drain(..self.samples.partition_point(|sample| sample.index <= saved));
        if self.samples.len() >= SAMPLES {
            let pairs = self.samples.make_contiguous().chunks(2);
            self.samples =
                pairs.map(|pair| Sample { index: pair[pair.len() - 1].index, ..pair[0] }).collect();
        }
        let age = self.samples.front().map_or(Duration::ZERO, |it| now - it.seen + it.age);
        Lag { age, silence: age.min(now - self.marked) }
    }
}
