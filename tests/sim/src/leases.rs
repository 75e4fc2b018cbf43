//! Checks leases: none expires too early, and none outlives its TTL without renewals.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use coracle_lab::protocol::{MILLISECOND, Nanos};

use crate::violation::{Property, Violation};

/// A leader checks for expired leases every half second, and must then commit the revocation.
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
    pub renewed_at: Nanos,
    /// When the last attempt to renew the lease finished, successfully or not.
    pub last_attempt: Nanos,
    /// Number of renewals in progress.
    pub pending_renewals: u32,
    /// The start and end time of each successful renewal.
    pub successful_renewals: Vec<RangeInclusive<Nanos>>,
    /// When a client first requested the lease's revocation.
    pub revoke_requested_at: Option<Nanos>,
}

impl Lease {
    pub fn granted(id: i64, ttl: u64, started: Nanos, ended: Nanos) -> Lease {
        let successful_renewals = Vec::new();
        Lease {
            id,
            ttl,
            renewed_at: started,
            last_attempt: ended,
            pending_renewals: 0,
            successful_renewals,
            revoke_requested_at: None,
        }
    }
}

/// The conditions of the run that affect leases.
pub struct Conditions<'a> {
    /// When each lease expired or was revoked.
    pub end_times: &'a BTreeMap<i64, Nanos>,
    /// The speed of the fastest clock during the run; 1 is the correct speed.
    pub fastest_clock: f64,
    /// Since when the cluster has been healthy, with one leader and correct clocks.
    pub healthy_since: Nanos,
    /// The time of the first leadership transfer after `healthy_since`, if any. A leader can react
    /// late to a fault that has already ended, such as a write that hung for two election timeouts.
    pub leader_transfer: Option<Nanos>,
    /// By how much a new leader extends each lease: an election timeout.
    pub extension: Nanos,
    /// The duration of a round trip between members with a sync, in a healthy cluster.
    pub round_trip: Nanos,
    pub now: Nanos,
}

/// Checks all leases at the end of a run.
pub fn check(leases: &[Lease], conditions: &Conditions<'_>) -> Vec<Violation> {
    leases.iter().filter_map(|lease| check_lease(lease, conditions)).collect()
}

fn check_lease(lease: &Lease, conditions: &Conditions<'_>) -> Option<Violation> {
    let ttl = lease.ttl * SECOND;
    let seconds = |at: Nanos| at as f64 / 1e9;
    let ended = conditions.end_times.get(&lease.id).copied();
    let min_lifetime = (ttl as f64 / conditions.fastest_clock) as Nanos;
    let is_revoked_by_client =
        lease.revoke_requested_at.is_some_and(|revoked| ended.is_none_or(|ended| revoked <= ended));
    match ended {
        Some(ended) if !is_revoked_by_client && ended < lease.renewed_at + min_lifetime => {
            let detail = format!(
                "lease {:x} of {} s was renewed at {:.3} s and ended at {:.3} s",
                lease.id,
                lease.ttl,
                seconds(lease.renewed_at),
                seconds(ended)
            );
            return Some(Violation::new(Property::LeasesNotEarly, detail));
        }
        _ => {}
    }
    let since = match lease.renewed_at > conditions.healthy_since {
        true => lease.last_attempt,
        false => lease.last_attempt.max(conditions.healthy_since) + conditions.extension,
    };
    let lifetime = ttl + EXPIRY_SLACK + EXPIRY_ROUND_TRIPS * conditions.round_trip;
    // The new leader extends a lease that it has not renewed itself, unless the lease was already
    // overdue.
    let extended =
        conditions.leader_transfer.filter(|at| (lease.renewed_at..=since + lifetime).contains(at));
    let last = extended.map_or(since, |at| since.max(at + conditions.extension)) + lifetime;
    let is_endless = lease.pending_renewals == 0 && last < ended.unwrap_or(conditions.now);
    let detail = || {
        format!(
            "lease {:x} of {} s was touched at {:.3} s, and had not ended at {:.3} s",
            lease.id,
            lease.ttl,
            seconds(lease.last_attempt),
            seconds(last)
        )
    };
    is_endless.then(|| Violation::new(Property::LeasesNotEndless, detail()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violated_property(ended: Option<u64>, now: u64) -> Option<Property> {
        violation_with_transfer(None, ended, now)
    }

    /// Checks a 5 s lease whose last renewal took from 12 s to 13 s. Times are in seconds.
    fn violation_with_transfer(at: Option<u64>, ended: Option<u64>, now: u64) -> Option<Property> {
        let mut lease = Lease::granted(7, 5, 10 * SECOND, 11 * SECOND);
        lease.renewed_at = 12 * SECOND;
        lease.last_attempt = 13 * SECOND;
        let ended = ended.map(|at| (7, at * SECOND)).into_iter().collect();
        let conditions = Conditions {
            end_times: &ended,
            fastest_clock: 1.0,
            healthy_since: 0,
            leader_transfer: at.map(|at| at * SECOND),
            extension: 3 * SECOND,
            round_trip: 20 * MILLISECOND,
            now: now * SECOND,
        };
        check(&[lease], &conditions).first().map(|violation| violation.property)
    }

    #[test]
    fn late_leader_transfer_extends_a_lease_by_one_election_timeout() {
        let endless = Some(Property::LeasesNotEndless);
        for (case, leader_transfer, ended, expected) in [
            ("it ends after its TTL and the extension", 15, 24, None),
            ("it ends later", 15, 25, endless),
            ("the successor has renewed it", 11, 20, endless),
            ("it was overdue before", 20, 21, endless),
        ] {
            assert_eq!(
                violation_with_transfer(Some(leader_transfer), Some(ended), 30),
                expected,
                "{case}"
            );
        }
    }

    #[test]
    fn a_lease_lives_for_its_ttl_after_the_last_renewal() {
        assert_eq!(violated_property(Some(16), 30), Some(Property::LeasesNotEarly));
        assert_eq!(violated_property(Some(18), 30), None);
        assert_eq!(violated_property(None, 19), None);
        assert_eq!(violated_property(None, 30), Some(Property::LeasesNotEndless));
        assert_eq!(violated_property(Some(25), 30), Some(Property::LeasesNotEndless));
    }
}
