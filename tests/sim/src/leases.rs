//! Checks leases: none expires too early, and none outlives its TTL without renewals.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use coracle_lab::protocol::{MILLISECOND, Nanos};

use crate::violation::{Property, Violation};

/// A leader looks for expired leases every half second, and revoking one must be committed.
const EXPIRY_SLACK: Nanos = 1_500 * MILLISECOND;
/// How many round trips it may take to revoke a lease: leases that expired earlier are revoked
/// first.
const EXPIRY_ROUND_TRIPS: u64 = 10;
const SECOND: Nanos = 1_000 * MILLISECOND;

/// What the clients know about one lease.
#[derive(Clone, Debug)]
pub struct Lease {
    pub id: i64,
    /// In seconds, as granted.
    pub ttl: u64,
    /// When the last successful renewal was requested; at first, when the lease was requested.
    pub renewed: Nanos,
    /// When the last attempt to renew the lease ended, successfully or not.
    pub touched: Nanos,
    /// Number of renewals in progress.
    pub renewals: u32,
    /// When each successful call to renew it began and ended.
    pub confirmed: Vec<RangeInclusive<Nanos>>,
    /// When a client first requested to revoke it.
    pub revoked: Option<Nanos>,
}

impl Lease {
    pub fn granted(id: i64, ttl: u64, started: Nanos, ended: Nanos) -> Lease {
        let confirmed = Vec::new();
        Lease { id, ttl, renewed: started, touched: ended, renewals: 0, confirmed, revoked: None }
    }
}

/// The conditions of the run that affect leases.
pub struct Conditions<'a> {
    /// When each lease ended.
    pub ended: &'a BTreeMap<i64, Nanos>,
    /// The speed of the fastest clock during the run; 1 is the correct speed.
    pub fastest: f64,
    /// Since when the cluster has been healthy, with one leader and correct clocks.
    pub calm: Nanos,
    /// When the leader of that time handed over, if it did. It may just then have noticed a fault
    /// that has ended, such as a write that has hung for two election timeouts.
    pub hand_over: Option<Nanos>,
    /// By how much a new leader extends each lease: an election timeout.
    pub extension: Nanos,
    /// The duration of a round trip between members with a sync, in a healthy cluster.
    pub round_trip: Nanos,
    pub now: Nanos,
}

/// Checks all leases at the end of a run.
pub fn check(leases: &[Lease], conditions: &Conditions<'_>) -> Vec<Violation> {
    leases.iter().filter_map(|lease| check_one(lease, conditions)).collect()
}

fn check_one(lease: &Lease, conditions: &Conditions<'_>) -> Option<Violation> {
    let ttl = lease.ttl * SECOND;
    let seconds = |at: Nanos| at as f64 / 1e9;
    let ended = conditions.ended.get(&lease.id).copied();
    let least = (ttl as f64 / conditions.fastest) as Nanos;
    let own = lease.revoked.is_some_and(|revoked| ended.is_none_or(|ended| revoked <= ended));
    match ended {
        Some(ended) if !own && ended < lease.renewed + least => {
            let detail = format!(
                "lease {:x} of {} s was renewed at {:.3} s and ended at {:.3} s",
                lease.id,
                lease.ttl,
                seconds(lease.renewed),
                seconds(ended)
            );
            return Some(Violation::new(Property::LeasesNotEarly, detail));
        }
        _ => {}
    }
    let since = match lease.renewed > conditions.calm {
        true => lease.touched,
        false => lease.touched.max(conditions.calm) + conditions.extension,
    };
    let lifetime = ttl + EXPIRY_SLACK + EXPIRY_ROUND_TRIPS * conditions.round_trip;
    // The successor extends a lease that it has not renewed itself, unless that was overdue.
    let extended =
        conditions.hand_over.filter(|at| (lease.renewed..=since + lifetime).contains(at));
    let last = extended.map_or(since, |at| since.max(at + conditions.extension)) + lifetime;
    let is_endless = lease.renewals == 0 && last < ended.unwrap_or(conditions.now);
    let detail = || {
        format!(
            "lease {:x} of {} s was touched at {:.3} s, and had not ended at {:.3} s",
            lease.id,
            lease.ttl,
            seconds(lease.touched),
            seconds(last)
        )
    };
    is_endless.then(|| Violation::new(Property::LeasesNotEndless, detail()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judge(ended: Option<u64>, now: u64) -> Option<Property> {
        judge_with_hand_over(None, ended, now)
    }

    /// Judges a lease of 5 s whose last renewal lasted from 12 s to 13 s. Times are in seconds.
    fn judge_with_hand_over(at: Option<u64>, ended: Option<u64>, now: u64) -> Option<Property> {
        let mut lease = Lease::granted(7, 5, 10 * SECOND, 11 * SECOND);
        lease.renewed = 12 * SECOND;
        lease.touched = 13 * SECOND;
        let ended = ended.map(|at| (7, at * SECOND)).into_iter().collect();
        let conditions = Conditions {
            ended: &ended,
            fastest: 1.0,
            calm: 0,
            hand_over: at.map(|at| at * SECOND),
            extension: 3 * SECOND,
            round_trip: 20 * MILLISECOND,
            now: now * SECOND,
        };
        check(&[lease], &conditions).first().map(|violation| violation.property)
    }

    #[test]
    fn a_hand_over_after_the_faults_extends_a_lease_by_one_election_timeout() {
        let endless = Some(Property::LeasesNotEndless);
        for (case, hand_over, ended, expected) in [
            ("it ends after its TTL and the extension", 15, 24, None),
            ("it ends later", 15, 25, endless),
            ("the successor has renewed it", 11, 20, endless),
            ("it was overdue before", 20, 21, endless),
        ] {
            assert_eq!(judge_with_hand_over(Some(hand_over), Some(ended), 30), expected, "{case}");
        }
    }

    #[test]
    fn a_lease_lives_for_its_time_after_the_last_renewal() {
        assert_eq!(judge(Some(16), 30), Some(Property::LeasesNotEarly));
        assert_eq!(judge(Some(18), 30), None);
        assert_eq!(judge(None, 19), None);
        assert_eq!(judge(None, 30), Some(Property::LeasesNotEndless));
        assert_eq!(judge(Some(25), 30), Some(Property::LeasesNotEndless));
    }
}
