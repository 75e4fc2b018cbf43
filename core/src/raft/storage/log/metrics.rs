//! The log's counters for `/metrics`.

use std::time::Duration;

use crate::sync::Mutex;

/// Counters since the log was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct LogMetrics {
    /// A histogram of sync durations, with buckets up to 1 ms, 2 ms, 4 ms and so on up to 8.192 s.
    /// The buckets are not cumulative, and slower syncs count only in `fsyncs`
    /// (etcd_disk_wal_fsync_duration_seconds).
    pub fsync_buckets: [u64; LogMetrics::BUCKETS],
    pub fsyncs: u64,
    /// The total duration of all syncs.
    pub fsync_time: Duration,
    /// A histogram of write durations, with the same buckets. Writes do not wait for the disk.
    pub write_buckets: [u64; LogMetrics::BUCKETS],
    pub writes: u64,
    pub write_time: Duration,
    /// Bytes of the written records (etcd_disk_wal_write_bytes_total).
    pub written_bytes: u64,
    /// Requests of any kind that were made durable. Divided by `fsyncs`, this is the size of a
    /// group commit.
    pub requests: u64,
}

impl LogMetrics {
    /// The number of buckets in each histogram.
    pub const BUCKETS: usize = 14;
}

/// [`LogMetrics`], updated by the writer and read by any thread.
#[derive(Default)]
pub(super) struct LogCounters(Mutex<LogMetrics>);

impl LogCounters {
    pub(super) fn get(&self) -> LogMetrics {
        *self.0.lock()
    }

    pub(super) fn count_written(&self, bytes: usize, took: Duration) {
        let mut metrics = self.0.lock();
        metrics.written_bytes += bytes as u64;
        metrics.writes += 1;
        metrics.write_time += took;
        if let Some(bucket) = metrics.write_buckets.get_mut(bucket_index(took)) {
            *bucket += 1;
        }
    }

    pub(super) fn count_sync(&self, took: Duration, requests: usize) {
        let mut metrics = self.0.lock();
        metrics.fsyncs += 1;
        metrics.fsync_time += took;
        metrics.requests += requests as u64;
        if let Some(bucket) = metrics.fsync_buckets.get_mut(bucket_index(took)) {
            *bucket += 1;
        }
    }
}

fn bucket_index(took: Duration) -> usize {
    let limit = |bucket: &usize| Duration::from_millis(1 << bucket);
    (0..LogMetrics::BUCKETS).find(|bucket| took <= limit(bucket)).unwrap_or(LogMetrics::BUCKETS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histogram_buckets_match_etcd() {
        assert_eq!(bucket_index(Duration::ZERO), 0);
        assert_eq!(bucket_index(Duration::from_millis(1)), 0);
        assert_eq!(bucket_index(Duration::from_micros(1001)), 1);
        assert_eq!(bucket_index(Duration::from_millis(8192)), 13);
        assert_eq!(bucket_index(Duration::from_millis(8193)), 14, "only in the sum");
    }
}
