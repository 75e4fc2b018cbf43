//! A node's metrics, which its host publishes. They are not replicated, and nothing depends on
//! them.
//!
//! Names and histogram buckets are those of etcd's metrics, so that its dashboards work.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::sync::Mutex;

/// A snapshot of a histogram. Buckets are cumulative, as in Prometheus.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Histogram {
    /// (upper bound, number of observations at or below it), ascending.
    pub buckets: Vec<(f64, u64)>,
    pub count: u64,
    pub sum: f64,
}

/// A counter, or a gauge that may also decrease.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    pub fn add(&self, amount: u64) {
        self.0.fetch_add(amount, Ordering::Relaxed);
    }

    pub fn subtract(&self, amount: u64) {
        self.0.fetch_sub(amount, Ordering::Relaxed);
    }

    pub fn set(&self, value: u64) {
        self.0.store(value, Ordering::Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A histogram with exponential buckets: each upper bound is twice the previous one.
#[derive(Debug)]
pub struct ExponentialHistogram {
    first_bound: f64,
    /// Non-cumulative observation counts per bucket. The last bucket has no upper bound.
    buckets: Box<[AtomicU64]>,
    /// The sum of all observations, stored as the bits of an `f64`.
    sum: AtomicU64,
}

impl ExponentialHistogram {
    /// Creates a histogram with `bounds` bucket upper bounds, starting at `first_bound`.
    pub fn new(first_bound: f64, bounds: usize) -> ExponentialHistogram {
        let buckets = (0..=bounds).map(|_| AtomicU64::new(0)).collect();
        ExponentialHistogram { first_bound, buckets, sum: AtomicU64::new(0) }
    }

    pub fn observe(&self, value: f64) {
        self.observe_many(value, 1);
    }

    /// Records `count` observations of `value`.
    pub fn observe_many(&self, value: f64, count: u64) {
        let mut bound = self.first_bound;
        let last = self.buckets.len() - 1;
        let mut bucket = 0;
        while bucket < last && value > bound {
            bucket += 1;
            bound *= 2.0;
        }
        self.buckets[bucket].fetch_add(count, Ordering::Relaxed);
        let add = |sum| Some((f64::from_bits(sum) + value * count as f64).to_bits());
        // `fetch_update` fails only if the closure returns `None`, which `add` never does.
        _ = self.sum.try_update(Ordering::Relaxed, Ordering::Relaxed, add);
    }

    /// Records a duration in seconds.
    pub fn observe_duration(&self, duration: Duration) {
        self.observe(duration.as_secs_f64());
    }

    pub fn histogram(&self) -> Histogram {
        let mut cumulative = 0;
        let mut bound = self.first_bound;
        let mut buckets = Vec::with_capacity(self.buckets.len() - 1);
        let (last, bounded) = match self.buckets.split_last() {
            Some((last, bounded)) => (last.load(Ordering::Relaxed), bounded),
            None => (0, &[][..]),
        };
        for bucket in bounded {
            cumulative += bucket.load(Ordering::Relaxed);
            buckets.push((bound, cumulative));
            bound *= 2.0;
        }
        let sum = f64::from_bits(self.sum.load(Ordering::Relaxed));
        Histogram { buckets, count: cumulative + last, sum }
    }
}

/// All metrics of one node.
pub struct NodeMetrics {
    /// Durations of applying entries, by operation and success.
    apply: Mutex<BTreeMap<(&'static str, bool), ExponentialHistogram>>,
    /// Durations of reading ranges, by success.
    range: [ExponentialHistogram; 2],
    pub read_indexes_slow: Counter,
    pub read_indexes_failed: Counter,
    pub heartbeat_send_failures: Counter,
    pub learner_promotions: Counter,
    pub learner_promotions_failed: Counter,
    /// 1 while a received snapshot is replacing this member's state.
    pub snapshot_apply_in_progress: Counter,
    pub backend_commit: ExponentialHistogram,
    pub backend_snapshot: ExponentialHistogram,
    pub backend_defrag: ExponentialHistogram,
    pub defrag_inflight: Counter,
    pub snapshot_db_save: ExponentialHistogram,
    pub hash: ExponentialHistogram,
    pub hash_kv: ExponentialHistogram,
    /// Total duration of a compaction, in milliseconds.
    pub compaction_total: ExponentialHistogram,
    /// Duration of one compaction step, in milliseconds.
    pub compaction_pause: ExponentialHistogram,
    /// Time of the last compaction, in seconds since the Unix epoch.
    pub compaction_last: Counter,
    pub leases_granted: Counter,
    pub leases_revoked: Counter,
    pub leases_renewed: Counter,
    pub leases_expired: Counter,
    /// TTLs of granted leases, in seconds.
    pub lease_ttl: ExponentialHistogram,
    peers: Mutex<BTreeMap<u64, Arc<PeerMetrics>>>,
}

/// The metrics of the traffic with one other member.
pub struct PeerMetrics {
    pub round_trip: ExponentialHistogram,
    pub send_failures: Counter,
    pub snapshots_sending: Counter,
    pub snapshots_sent: Counter,
    pub snapshots_failed: Counter,
    pub snapshot_send: ExponentialHistogram,
    pub snapshots_received: Counter,
    pub snapshots_receiving: Counter,
    pub snapshots_receive_failed: Counter,
    pub snapshot_receive: ExponentialHistogram,
}

impl Default for PeerMetrics {
    fn default() -> Self {
        PeerMetrics {
            round_trip: ExponentialHistogram::new(0.0001, 16),
            send_failures: Counter::default(),
            snapshots_sending: Counter::default(),
            snapshots_sent: Counter::default(),
            snapshots_failed: Counter::default(),
            snapshot_send: ExponentialHistogram::new(0.1, 10),
            snapshots_received: Counter::default(),
            snapshots_receiving: Counter::default(),
            snapshots_receive_failed: Counter::default(),
            snapshot_receive: ExponentialHistogram::new(0.1, 10),
        }
    }
}

impl Default for NodeMetrics {
    fn default() -> NodeMetrics {
        let fine = || ExponentialHistogram::new(0.0001, 20);
        let disk = || ExponentialHistogram::new(0.001, 14);
        NodeMetrics {
            apply: Mutex::default(),
            range: [fine(), fine()],
            read_indexes_slow: Counter::default(),
            read_indexes_failed: Counter::default(),
            heartbeat_send_failures: Counter::default(),
            learner_promotions: Counter::default(),
            learner_promotions_failed: Counter::default(),
            snapshot_apply_in_progress: Counter::default(),
            backend_commit: disk(),
            backend_snapshot: ExponentialHistogram::new(0.01, 17),
            backend_defrag: ExponentialHistogram::new(0.1, 13),
            defrag_inflight: Counter::default(),
            snapshot_db_save: ExponentialHistogram::new(0.1, 10),
            hash: ExponentialHistogram::new(0.01, 15),
            hash_kv: ExponentialHistogram::new(0.01, 15),
            compaction_total: ExponentialHistogram::new(100.0, 14),
            compaction_pause: ExponentialHistogram::new(0.5, 14),
            compaction_last: Counter::default(),
            leases_granted: Counter::default(),
            leases_revoked: Counter::default(),
            leases_renewed: Counter::default(),
            leases_expired: Counter::default(),
            lease_ttl: ExponentialHistogram::new(1.0, 24),
            peers: Mutex::default(),
        }
    }
}

impl NodeMetrics {
    /// Records how long applying an entry took.
    pub fn observe_apply(&self, operation: &'static str, success: bool, took: Duration) {
        let mut apply = self.apply.lock();
        let distribution = apply
            .entry((operation, success))
            .or_insert_with(|| ExponentialHistogram::new(0.0001, 20));
        distribution.observe_duration(took);
    }

    /// All durations of applying entries: (operation, success, histogram).
    pub fn apply_histograms(&self) -> Vec<(&'static str, bool, Histogram)> {
        let apply = self.apply.lock();
        let all = apply.iter();
        all.map(|((operation, success), took)| (*operation, *success, took.histogram())).collect()
    }

    /// Records how long reading a range took.
    pub fn observe_range(&self, success: bool, took: Duration) {
        self.range[usize::from(success)].observe_duration(took);
    }

    /// The latency histogram of successful or of failed range requests.
    pub fn range_histogram(&self, success: bool) -> Histogram {
        self.range[usize::from(success)].histogram()
    }

    /// The metrics for member `id`.
    pub fn peer(&self, id: u64) -> Arc<PeerMetrics> {
        self.peers.lock().entry(id).or_default().clone()
    }

    /// The metrics of every peer that has any, by member ID.
    pub fn peers(&self) -> Vec<(u64, Arc<PeerMetrics>)> {
        self.peers.lock().iter().map(|(id, metrics)| (*id, metrics.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_exponential_and_cumulative() {
        let distribution = ExponentialHistogram::new(0.001, 3);
        for value in [0.0, 0.001, 0.0011, 0.004, 5.0] {
            distribution.observe(value);
        }
        let histogram = distribution.histogram();
        assert_eq!(histogram.buckets, [(0.001, 2), (0.002, 3), (0.004, 4)]);
        assert_eq!(histogram.count, 5);
        assert!((histogram.sum - 5.0061).abs() < 1e-9);
    }
}
