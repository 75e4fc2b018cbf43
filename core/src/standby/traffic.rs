//! Finds the clients that still use the primary directly, which a switchover would leave behind.
//!
//! A fenced etcd rejects their writes, but still answers their keep-alives. They would go on
//! believing that they hold locks that expire at the new primary.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::api::coraclepb::{ForwardedRenewal, ForwardedTraffic};

/// How many forwarded writes a member remembers: those of the longest observation, at a rate above
/// etcd's.
const MAX_REVISIONS: usize = 1 << 21;
/// Allows for TTLs that are rounded to seconds, and for the delay of calls.
const SLACK: Duration = Duration::from_millis(1_500);
/// Clients renew a lease when a third of its TTL has passed.
const RENEWALS_PER_TTL: u32 = 3;

/// What this member has forwarded to the primary.
#[derive(Default)]
pub(crate) struct ForwardLog {
    /// The revisions of its writes with the times of their responses, the oldest first.
    writes: VecDeque<ForwardedWrite>,
    /// When each lease was last granted or renewed.
    renewals: BTreeMap<i64, Duration>,
}

struct ForwardedWrite {
    revision: i64,
    at: Duration,
}

impl ForwardLog {
    pub(crate) fn record_write(&mut self, revision: i64, now: Duration) {
        if self.writes.len() == MAX_REVISIONS {
            self.writes.pop_front();
        }
        self.writes.push_back(ForwardedWrite { revision, at: now });
    }

    pub(crate) fn record_renewal(&mut self, lease: i64, now: Duration) {
        self.renewals.insert(lease, now);
    }

    /// Drops the writes before `before`, and the renewals of leases that are gone by then.
    pub(crate) fn forget(&mut self, before: Duration, exists: impl Fn(i64) -> bool) {
        while self.writes.pop_front_if(|write| write.at < before).is_some() {}
        self.renewals.retain(|id, at| *at >= before || exists(*id));
    }

    pub(crate) fn report(&self, after_revision: i64, now: Duration) -> ForwardedTraffic {
        let revisions = self.writes.iter().map(|write| write.revision);
        let renewal = |(&id, &at): (&i64, &Duration)| ForwardedRenewal {
            id,
            millis_ago: now.saturating_sub(at).as_millis() as u64,
        };
        ForwardedTraffic {
            revisions: revisions.filter(|revision| *revision > after_revision).collect(),
            renewals: self.renewals.iter().map(renewal).collect(),
        }
    }
}

/// A lease's TTLs at the primary, at a time of this member's clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaseSample {
    pub id: i64,
    pub granted: Duration,
    pub remaining: Duration,
    pub at: Duration,
}

impl LeaseSample {
    /// The time by which a client that holds the lease will have renewed it.
    pub(crate) fn renewal_due(&self) -> Duration {
        let age = self.granted.saturating_sub(self.remaining);
        (self.at + self.granted / RENEWALS_PER_TTL + SLACK * 2).saturating_sub(age)
    }

    /// Whether the lease's last grant or renewal before this sample is the one that the standby
    /// forwarded at `forwarded`, or there was one since.
    pub(crate) fn is_explained_by(&self, forwarded: Option<Duration>) -> bool {
        let age = self.granted.saturating_sub(self.remaining);
        forwarded.is_some_and(|forwarded| forwarded + age + SLACK >= self.at)
    }

    /// Whether the lease has run down more slowly than time has passed until the `later` sample.
    pub(crate) fn was_renewed_by(&self, later: &LeaseSample) -> bool {
        later.at + later.remaining > self.at + self.remaining + SLACK
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(remaining: u64, at: u64) -> LeaseSample {
        let [granted, remaining, at] = [60, remaining, at].map(Duration::from_secs);
        LeaseSample { id: 1, granted, remaining, at }
    }

    #[test]
    fn a_lease_that_runs_down_was_not_renewed() {
        assert!(!sample(50, 100).was_renewed_by(&sample(46, 105)), "TTLs are rounded");
        assert!(sample(50, 100).was_renewed_by(&sample(57, 105)));
        assert_eq!(sample(50, 100).renewal_due(), Duration::from_secs(113));
    }

    #[test]
    fn only_the_last_renewal_explains_a_ttl() {
        let at = |seconds| Some(Duration::from_secs(seconds));
        assert!(sample(50, 100).is_explained_by(at(90)));
        assert!(sample(50, 100).is_explained_by(at(101)));
        assert!(!sample(50, 100).is_explained_by(at(70)));
        assert!(!sample(50, 100).is_explained_by(None));
    }
}
