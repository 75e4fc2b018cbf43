//! Measures the age of the oldest write that is not backed up, on the monotonic clock.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::Source;

/// Beyond this many samples, each two are merged, which overstates the age of the second one.
const SAMPLES: usize = 4_096;

pub(super) struct Lag {
    /// The indexes that are not backed up: when each was first seen, and its age then.
    samples: VecDeque<(u64, Instant, Duration)>,
    /// The number of the current mark, and when it was first seen.
    mark: (u64, Instant),
    has_observed: bool,
}

impl Lag {
    pub(super) fn new() -> Lag {
        Lag { samples: VecDeque::new(), mark: (0, Instant::now()), has_observed: false }
    }

    pub(super) fn observe(&mut self, source: &dyn Source) {
        let (mark, now) = (source.mark().unwrap_or_default(), Instant::now());
        if mark.sequence != self.mark.0 {
            self.mark = (mark.sequence, now);
        }
        let Some(position) = source.position() else { return };
        if !std::mem::replace(&mut self.has_observed, true)
            && let Some(saved) = mark.saved.filter(|saved| saved.revision < position.revision)
        {
            // These writes are from before the start of the process.
            let made = source.time_of(saved.revision + 1).unwrap_or(saved.unix_millis);
            let age = if made == 0 { 0 } else { source.cluster_time().saturating_sub(made) };
            self.samples.push_back((position.index, now, Duration::from_millis(age)));
        }
        if self.samples.back().is_none_or(|(index, ..)| *index < position.index) {
            self.samples.push_back((position.index, now, Duration::ZERO));
        }
        let saved = mark.saved.map_or(0, |saved| saved.index);
        self.samples.drain(..self.samples.partition_point(|(index, ..)| *index <= saved));
        if self.samples.len() >= SAMPLES {
            let pairs = self.samples.make_contiguous().chunks(2);
            self.samples =
                pairs.map(|pair| (pair[pair.len() - 1].0, pair[0].1, pair[0].2)).collect();
        }
    }

    pub(super) fn age(&self) -> Duration {
        self.samples.front().map_or(Duration::ZERO, |(_, seen, age)| seen.elapsed() + *age)
    }

    /// For how long writes have waited without a new mark.
    pub(super) fn silence(&self) -> Duration {
        self.age().min(self.mark.1.elapsed())
    }
}
