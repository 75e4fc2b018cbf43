//! Measures how long a member takes to acknowledge entries, which includes a sync of its log.
//!
//! The leader needs no report for this, so it also works with members of older releases.

use std::time::Duration;

/// Measures the latency of one entry at a time, from when it is first sent until it is
/// acknowledged.
#[derive(Clone, Copy, Default)]
pub(in crate::raft) struct StoreTime {
    /// The duration of the last completed measurement, or of a longer one shortly before it.
    pub last: Duration,
    completed_at: Duration,
    measured: Option<FirstSent>,
    newest: FirstSent,
}

#[derive(Clone, Copy, Default)]
struct FirstSent {
    index: u64,
    at: Duration,
}

impl StoreTime {
    /// Records a message that ends with the entry `index`.
    pub(in crate::raft) fn record_sent(&mut self, index: u64, now: Duration) {
        if index > self.newest.index {
            self.newest = FirstSent { index, at: now };
            self.measured.get_or_insert(self.newest);
        }
    }

    pub(super) fn record_stored(&mut self, index: u64, now: Duration) {
        if let Some(measured) = self.measured.filter(|measured| measured.index <= index) {
            // Decay slowly: when a stall ends, the entries that arrived just before look fast.
            let remembered = self.last.saturating_sub(now.saturating_sub(self.completed_at) * 4);
            self.last = now.saturating_sub(measured.at).max(remembered);
            self.completed_at = now;
            self.measured = Some(self.newest).filter(|newest| newest.index > index);
        }
    }

    /// The last duration, or that of the current measurement if it is already longer.
    pub(in crate::raft) fn estimate(&self, now: Duration) -> Duration {
        self.last.max(self.pending(now))
    }

    /// How long the current measurement has been running.
    pub(super) fn pending(&self, now: Duration) -> Duration {
        self.measured.map_or(Duration::ZERO, |measured| now.saturating_sub(measured.at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_measurement_begins_when_its_entry_is_first_sent() {
        let (mut time, at) = (StoreTime::default(), Duration::from_secs);
        time.record_sent(1, at(10));
        time.record_sent(2, at(11));
        time.record_sent(2, at(13));
        assert_eq!(time.estimate(at(13)), at(3));
        // Both entries share a sync, and their responses arrive together.
        time.record_stored(1, at(15));
        time.record_stored(2, at(15));
        assert_eq!(time.estimate(at(60)), at(5));
        time.record_sent(3, at(60));
        time.record_stored(2, at(60));
        assert_eq!(time.estimate(at(61)), at(5));
        time.record_stored(3, at(61));
        assert_eq!(time.estimate(at(61)), at(1));
    }
}
