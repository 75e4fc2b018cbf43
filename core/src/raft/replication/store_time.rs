//! Measures how long a member takes to acknowledge entries, which includes a sync of its log.
//!
//! The leader measures this without any report from the member.

use std::time::Duration;

/// Measures the latency of one entry at a time, from when it is first sent until it is
/// acknowledged.
#[derive(Clone, Copy, Default)]
pub(in crate::raft) struct StoreTime {
    /// The duration of the last completed measurement, or of a longer one shortly before it.
    pub last_latency: Duration,
    completed_at: Duration,
    current_sample: Option<SentEntry>,
    newest_sent: SentEntry,
}

#[derive(Clone, Copy, Default)]
struct SentEntry {
    index: u64,
    first_sent_at: Duration,
}

impl StoreTime {
    /// Records a message that ends with the entry `index`.
    pub(in crate::raft) fn record_sent(&mut self, index: u64, now: Duration) {
        if index > self.newest_sent.index {
            self.newest_sent = SentEntry { index, first_sent_at: now };
            self.current_sample.get_or_insert(self.newest_sent);
        }
    }

    pub(super) fn record_acked(&mut self, index: u64, now: Duration) {
        if let Some(measured) = self.current_sample.filter(|measured| measured.index <= index) {
            // Let the previous latency decay slowly, because entries sent just before a stall ends
            // show a misleadingly low latency.
            let remembered =
                self.last_latency.saturating_sub(now.saturating_sub(self.completed_at) * 4);
            self.last_latency = now.saturating_sub(measured.first_sent_at).max(remembered);
            self.completed_at = now;
            self.current_sample = Some(self.newest_sent).filter(|newest| newest.index > index);
        }
    }

    /// The last duration, or that of the current measurement if it is already longer.
    pub(in crate::raft) fn estimate(&self, now: Duration) -> Duration {
        self.last_latency.max(self.pending_for(now))
    }

    /// How long the current measurement has been running.
    pub(super) fn pending_for(&self, now: Duration) -> Duration {
        self.current_sample
            .map_or(Duration::ZERO, |measured| now.saturating_sub(measured.first_sent_at))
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
        time.record_acked(1, at(15));
        time.record_acked(2, at(15));
        assert_eq!(time.estimate(at(60)), at(5));
        time.record_sent(3, at(60));
        time.record_acked(2, at(60));
        assert_eq!(time.estimate(at(61)), at(5));
        time.record_acked(3, at(61));
        assert_eq!(time.estimate(at(61)), at(1));
    }
}
