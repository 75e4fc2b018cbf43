//! The leader's lease clock: the deadlines of all leases, ordered by time.
//!
//! Times are durations since an arbitrary start of the host's monotonic clock. A member that
//! becomes leader again starts with a new clock.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::limits::{LEASE_CHECKPOINT_INTERVAL, LEASE_EXPIRY_RETRY};

/// The deadline and timers of one lease.
struct LeaseTimers {
    /// When the lease expires.
    deadline: Duration,
    /// When to report the lease as expired: at the deadline, and again later if it was not revoked.
    report_at: Duration,
    /// When to checkpoint the remaining TTL; `None` if the lease expires before then.
    checkpoint_at: Option<Duration>,
}

/// The deadlines of all leases, on the leader only. All operations cost O(log n).
#[derive(Default)]
pub(super) struct LeaseClock {
    timers: BTreeMap<i64, LeaseTimers>,
    expiry_queue: BTreeSet<(Duration, i64)>,
    checkpoint_queue: BTreeSet<(Duration, i64)>,
    /// The leases that were reported as expired, by deadline.
    reported_expired: BTreeSet<(Duration, i64)>,
}

impl LeaseClock {
    /// Turns the clock into an iterator that frees its memory incrementally, one item at a time.
    pub(super) fn into_drop_steps(self) -> impl Iterator<Item = ()> {
        let ordered =
            self.expiry_queue.into_iter().chain(self.checkpoint_queue).chain(self.reported_expired);
        self.timers.into_iter().map(drop).chain(ordered.map(drop))
    }

    /// Sets the deadline of lease `id`, replacing any previous deadline.
    pub(super) fn set(&mut self, id: i64, now: Duration, deadline: Duration) {
        self.remove(id);
        let checkpoint_at = next_checkpoint_at(now, deadline);
        self.timers.insert(id, LeaseTimers { deadline, report_at: deadline, checkpoint_at });
        self.expiry_queue.insert((deadline, id));
        if let Some(at) = checkpoint_at {
            self.checkpoint_queue.insert((at, id));
        }
    }

    pub(super) fn remove(&mut self, id: i64) {
        if let Some(times) = self.timers.remove(&id) {
            self.expiry_queue.remove(&(times.report_at, id));
            self.reported_expired.remove(&(times.deadline, id));
            if let Some(at) = times.checkpoint_at {
                self.checkpoint_queue.remove(&(at, id));
            }
        }
    }

    pub(super) fn deadline(&self, id: i64) -> Option<Duration> {
        self.timers.get(&id).map(|times| times.deadline)
    }

    /// When the next lease is reported as expired.
    pub(super) fn next_expiry_report(&self) -> Option<Duration> {
        self.expiry_queue.first().map(|(at, _)| *at)
    }

    /// The earliest deadline of any lease.
    pub(super) fn first_deadline(&self) -> Option<Duration> {
        self.reported_expired
            .first()
            .into_iter()
            .chain(self.expiry_queue.first())
            .map(|(at, _)| *at)
            .min()
    }

    /// Up to `limit` expired leases, the earliest first. Each is reported again after
    /// [`LEASE_EXPIRY_RETRY`] if it still exists.
    pub(super) fn take_expired(&mut self, now: Duration, limit: usize) -> Vec<i64> {
        let due = |&&(at, _): &&(Duration, i64)| at <= now;
        let expired: Vec<_> =
            self.expiry_queue.iter().take_while(due).take(limit).copied().collect();
        for &(at, id) in &expired {
            self.expiry_queue.remove(&(at, id));
            let again = now.saturating_add(LEASE_EXPIRY_RETRY);
            self.expiry_queue.insert((again, id));
            if let Some(times) = self.timers.get_mut(&id) {
                times.report_at = again;
                self.reported_expired.insert((times.deadline, id));
            }
        }
        expired.into_iter().map(|(_, id)| id).collect()
    }

    /// Returns up to `limit` leases that are due for a checkpoint, with their remaining TTL in
    /// whole seconds, rounded up. Each is due again after another interval.
    pub(super) fn take_checkpoints(&mut self, now: Duration, limit: usize) -> Vec<(i64, i64)> {
        let due = |&&(at, _): &&(Duration, i64)| at <= now;
        let checked: Vec<_> =
            self.checkpoint_queue.iter().take_while(due).take(limit).copied().collect();
        let mut left = Vec::with_capacity(checked.len());
        for (at, id) in checked {
            self.checkpoint_queue.remove(&(at, id));
            let Some(times) = self.timers.get_mut(&id) else { continue };
            times.checkpoint_at = next_checkpoint_at(now, times.deadline);
            if let Some(next) = times.checkpoint_at {
                self.checkpoint_queue.insert((next, id));
            }
            if times.deadline > now {
                left.push((id, ceil_seconds(times.deadline - now)));
            }
        }
        left
    }
}

/// When the next checkpoint of a lease is due; `None` if the lease expires before then.
fn next_checkpoint_at(now: Duration, deadline: Duration) -> Option<Duration> {
    let at = now.saturating_add(LEASE_CHECKPOINT_INTERVAL);
    (deadline > at).then_some(at)
}

fn ceil_seconds(time: Duration) -> i64 {
    let up = time.as_secs() + u64::from(time.subsec_nanos() > 0);
    i64::try_from(up).unwrap_or(i64::MAX)
}
