//! The leader's clock for leases: their deadlines, ordered by time.
//!
//! Times are durations since an arbitrary start of the host's monotonic clock. A member that
//! becomes leader again starts with a new clock.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::limits::{LEASE_CHECKPOINT_INTERVAL, LEASE_EXPIRY_RETRY};

/// The times for one lease.
struct Times {
    /// When the lease expires.
    deadline: Duration,
    /// When to report it as expired: at the deadline, and later again if it was not revoked.
    report: Duration,
    /// When to record its remaining time; `None` if it ends before that.
    checkpoint: Option<Duration>,
}

/// The deadlines of all leases, on the leader only. All operations cost O(log n).
#[derive(Default)]
pub(super) struct Clock {
    times: BTreeMap<i64, Times>,
    reports: BTreeSet<(Duration, i64)>,
    checkpoints: BTreeSet<(Duration, i64)>,
    /// The leases that were reported as expired, by deadline.
    reported: BTreeSet<(Duration, i64)>,
}

impl Clock {
    /// Each item frees a part of the clock's memory.
    pub(super) fn into_parts(self) -> impl Iterator<Item = ()> {
        let ordered = self.reports.into_iter().chain(self.checkpoints).chain(self.reported);
        self.times.into_iter().map(drop).chain(ordered.map(drop))
    }

    /// Sets the deadline of `id`, and replaces an earlier one.
    pub(super) fn set(&mut self, id: i64, now: Duration, deadline: Duration) {
        self.remove(id);
        let checkpoint = checkpoint_after(now, deadline);
        self.times.insert(id, Times { deadline, report: deadline, checkpoint });
        self.reports.insert((deadline, id));
        if let Some(at) = checkpoint {
            self.checkpoints.insert((at, id));
        }
    }

    pub(super) fn remove(&mut self, id: i64) {
        if let Some(times) = self.times.remove(&id) {
            self.reports.remove(&(times.report, id));
            self.reported.remove(&(times.deadline, id));
            if let Some(at) = times.checkpoint {
                self.checkpoints.remove(&(at, id));
            }
        }
    }

    pub(super) fn deadline(&self, id: i64) -> Option<Duration> {
        self.times.get(&id).map(|times| times.deadline)
    }

    /// When the next lease is reported as expired.
    pub(super) fn next_report(&self) -> Option<Duration> {
        self.reports.first().map(|(at, _)| *at)
    }

    /// The earliest deadline of any lease.
    pub(super) fn first_deadline(&self) -> Option<Duration> {
        self.reported.first().into_iter().chain(self.reports.first()).map(|(at, _)| *at).min()
    }

    /// Up to `limit` expired leases, the earliest first. Each is reported again after
    /// [`LEASE_EXPIRY_RETRY`] if it still exists.
    pub(super) fn take_expired(&mut self, now: Duration, limit: usize) -> Vec<i64> {
        let due = |&&(at, _): &&(Duration, i64)| at <= now;
        let expired: Vec<_> = self.reports.iter().take_while(due).take(limit).copied().collect();
        for &(at, id) in &expired {
            self.reports.remove(&(at, id));
            let again = now.saturating_add(LEASE_EXPIRY_RETRY);
            self.reports.insert((again, id));
            if let Some(times) = self.times.get_mut(&id) {
                times.report = again;
                self.reported.insert((times.deadline, id));
            }
        }
        expired.into_iter().map(|(_, id)| id).collect()
    }

    /// Up to `limit` leases whose remaining time should be recorded, with that time in whole
    /// seconds, rounded up. Each is due again after another interval.
    pub(super) fn take_checkpoints(&mut self, now: Duration, limit: usize) -> Vec<(i64, i64)> {
        let due = |&&(at, _): &&(Duration, i64)| at <= now;
        let checked: Vec<_> =
            self.checkpoints.iter().take_while(due).take(limit).copied().collect();
        let mut left = Vec::with_capacity(checked.len());
        for (at, id) in checked {
            self.checkpoints.remove(&(at, id));
            let Some(times) = self.times.get_mut(&id) else { continue };
            times.checkpoint = checkpoint_after(now, times.deadline);
            if let Some(next) = times.checkpoint {
                self.checkpoints.insert((next, id));
            }
            if times.deadline > now {
                left.push((id, whole_seconds_up(times.deadline - now)));
            }
        }
        left
    }
}

/// When the next checkpoint of a lease is due; `None` if the lease ends before that.
fn checkpoint_after(now: Duration, deadline: Duration) -> Option<Duration> {
    let at = now.saturating_add(LEASE_CHECKPOINT_INTERVAL);
    (deadline > at).then_some(at)
}

fn whole_seconds_up(time: Duration) -> i64 {
    let up = time.as_secs() + u64::from(time.subsec_nanos() > 0);
    i64::try_from(up).unwrap_or(i64::MAX)
}
