//! A node's metrics, which its host publishes. They are not replicated, and nothing depends on
//! them.
//!
//! Names and histogram buckets are those of etcd's metrics, so that its dashboards fit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::sync::Mutex;

/// The values of a histogram; buckets are cumulative, as in Prometheus.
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

/// A histogram whose bounds double.
#[derive(Debug)]
pub struct Distribution {
    first_bound: f64,
    /// Observations by bucket, each without those of lower buckets; the last bucket has no upper
    /// bound.
    buckets: Box<[AtomicU64]>,
    /// The bits of an `f64`.
    sum: AtomicU64,
}

impl Distribution {
    /// A histogram with `bounds` bounds; the first one is `first_bound`.
    pub fn new(first_bound: f64, bounds: usize) -> Distribution {
        let buckets = (0..=bounds).map(|_| AtomicU64::new(0)).collect();
        Distribution { first_bound, buckets, sum: AtomicU64::new(0) }
    }

    pub fn observe(&self, value: f64) {
        self.observe_times(value, 1);
    }

    /// Records `count` observations of `value`.
    pub fn observe_times(&self, value: f64, count: u64) {
        let mut bound = self.first_bound;
        let last = self.buckets.len() - 1;
        let mut bucket = 0;
        while bucket < last && value > bound {
            bucket += 1;
            bound *= 2.0;
        }
        self.buckets[bucket].fetch_add(count, Ordering::Relaxed);
        let add = |sum| Some((f64::from_bits(sum) + value * count as f64).to_bits());
        // Fails only if the closure returns `None`.
        _ = self.sum.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add);
    }

    /// Records a duration in seconds.
    pub fn took(&self, duration: Duration) {
        self.observe(duration.as_secs_f64());
    }

    pub fn histogram(&self) -> Histogram {
        let mut seen = 0;
        let mut bound = self.first_bound;
        let mut buckets = Vec::with_capacity(self.buckets.len() - 1);
        let (last, bounded) = match self.buckets.split_last() {
            Some((last, bounded)) => (last.load(Ordering::Relaxed), bounded),
            None => (0, &[][..]),
        };
        for bucket in bounded {
            seen += bucket.load(Ordering::Relaxed);
            buckets.push((bound, seen));
            bound *= 2.0;
        }
        let sum = f64::from_bits(self.sum.load(Ordering::Relaxed));
        Histogram { buckets, count: seen + last, sum }
    }
}

/// All metrics of one node.
pub struct Meters {
    /// Durations of applying entries, by operation and success.
    apply: Mutex<BTreeMap<(&'static str, bool), Distribution>>,
    /// Durations of reading ranges, by success.
    range: [Distribution; 2],
    pub read_indexes_slow: Counter,
    pub read_indexes_failed: Counter,
    pub heartbeat_send_failures: Counter,
    pub learner_promotions: Counter,
    pub learner_promotions_failed: Counter,
    /// 1 while a received snapshot is replacing this member's state.
    pub snapshot_apply_in_progress: Counter,
    pub backend_commit: Distribution,
    pub backend_snapshot: Distribution,
    pub backend_defrag: Distribution,
    pub defrag_inflight: Counter,
    pub snapshot_db_save: Distribution,
    pub hash: Distribution,
    pub hash_kv: Distribution,
    /// In milliseconds.
    pub compaction_total: Distribution,
    /// In milliseconds.
    pub compaction_pause: Distribution,
    /// Seconds since the Unix epoch.
    pub compaction_last: Counter,
    pub leases_granted: Counter,
    pub leases_revoked: Counter,
    pub leases_renewed: Counter,
    pub leases_expired: Counter,
    /// In seconds.
    pub lease_ttl: Distribution,
    peers: Mutex<BTreeMap<u64, Arc<PeerMeters>>>,
}

/// The metrics of the traffic with one other member.
pub struct PeerMeters {
    pub round_trip: Distribution,
    pub send_failures: Counter,
    pub snapshots_sending: Counter,
    pub snapshots_sent: Counter,
    pub snapshots_failed: Counter,
    pub snapshot_send: Distribution,
    pub snapshots_received: Counter,
    pub snapshots_receiving: Counter,
    pub snapshots_receive_failed: Counter,
    pub snapshot_receive: Distribution,
}

impl Default for PeerMeters {
    fn default() -> Self {
        PeerMeters {
            round_trip: Distribution::new(0.0001, 16),
            send_failures: Counter::default(),
            snapshots_sending: Counter::default(),
            snapshots_sent: Counter::default(),
            snapshots_failed: Counter::default(),
            snapshot_send: Distribution::new(0.1, 10),
            snapshots_received: Counter::default(),
            snapshots_receiving: Counter::default(),
            snapshots_receive_failed: Counter::default(),
            snapshot_receive: Distribution::new(0.1, 10),
        }
    }
}

impl Default for Meters {
    fn default() -> Meters {
        let fine = || Distribution::new(0.0001, 20);
        let disk = || Distribution::new(0.001, 14);
        Meters {
            apply: Mutex::default(),
            range: [fine(), fine()],
            read_indexes_slow: Counter::default(),
            read_indexes_failed: Counter::default(),
            heartbeat_send_failures: Counter::default(),
            learner_promotions: Counter::default(),
            learner_promotions_failed: Counter::default(),
            snapshot_apply_in_progress: Counter::default(),
            backend_commit: disk(),
            backend_snapshot: Distribution::new(0.01, 17),
            backend_defrag: Distribution::new(0.1, 13),
            defrag_inflight: Counter::default(),
            snapshot_db_save: Distribution::new(0.1, 10),
            hash: Distribution::new(0.01, 15),
            hash_kv: Distribution::new(0.01, 15),
            compaction_total: Distribution::new(100.0, 14),
            compaction_pause: Distribution::new(0.5, 14),
            compaction_last: Counter::default(),
            leases_granted: Counter::default(),
            leases_revoked: Counter::default(),
            leases_renewed: Counter::default(),
            leases_expired: Counter::default(),
            lease_ttl: Distribution::new(1.0, 24),
            peers: Mutex::default(),
        }
    }
}

impl Meters {
    /// Records how long applying an entry took.
    pub fn applied(&self, operation: &'static str, success: bool, took: Duration) {
        let mut apply = self.apply.lock();
        let distribution =
            apply.entry((operation, success)).or_insert_with(|| Distribution::new(0.0001, 20));
        distribution.took(took);
    }

    /// All durations of applying entries: (operation, success, histogram).
    pub fn applies(&self) -> Vec<(&'static str, bool, Histogram)> {
        let apply = self.apply.lock();
        let all = apply.iter();
        all.map(|((operation, success), took)| (*operation, *success, took.histogram())).collect()
    }

    /// Records how long reading a range took.
    pub fn ranged(&self, success: bool, took: Duration) {
        self.range[usize::from(success)].took(took);
    }

    /// The durations of successful or of failed ranges.
    pub fn ranges(&self, success: bool) -> Histogram {
        self.range[usize::from(success)].histogram()
    }

    /// The metrics for member `id`.
    pub fn peer(&self, id: u64) -> Arc<PeerMeters> {
        self.peers.lock().entry(id).or_default().clone()
    }

    /// All members that have metrics.
    pub fn peers(&self) -> Vec<(u64, Arc<PeerMeters>)> {
        self.peers.lock().iter().map(|(id, meters)| (*id, meters.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_double_and_add_up() {
        let distribution = Distribution::new(0.001, 3);
        for value in [0.0, 0.001, 0.0011, 0.004, 5.0] {
            distribution.observe(value);
        }
        let histogram = distribution.histogram();
        assert_eq!(histogram.buckets, [(0.001, 2), (0.002, 3), (0.004, 4)]);
        assert_eq!(histogram.count, 5);
        assert!((histogram.sum - 5.0061).abs() < 1e-9);
    }
}
