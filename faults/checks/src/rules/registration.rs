//! A running service stays registered: it renews its leased key, and restores it after an expiry.

use std::net::SocketAddr;

use bytes::Bytes;

use super::recovery::{Loss, RecoveryTally};
use super::{Cause, Check, Coverage, Finding, FindingKind, Recipe, Row, copy_name, format_seconds};
use crate::history::{Change, History, Lease, LockTenure, MAX_TTL, RunId};
use crate::keys::{KeyRange, directory, format_key};
use crate::pluralize;
use crate::record::{Micros, SECOND};

/// The next fault waits for a renewal of each lease with at most this TTL, so that a keep-alive
/// loop that has died is blamed on the right fault. Longer leases would slow the run down.
const MAX_AWAITED_TTL: Micros = 15 * SECOND;
/// A key without renewals is a registration only if it has one of these words, or an address.
const REGISTRY_WORDS: [&str; 10] = [
    "service",
    "registration",
    "discover",
    "member",
    "instance",
    "endpoint",
    "node",
    "worker",
    "peer",
    "server",
];

pub(super) fn check(history: &History) -> Check {
    let (tenures, mut tally) = (history.tenures(), RecoveryTally::default());
    for deletion in history.store.changes_after(0).iter().filter(|change| change.value.is_none()) {
        let Some(put) = history.expired_put(deletion) else { continue };
        let run = history.leases[&put.lease].run;
        if is_registration(history, put)
            && history.run_end_time(run) >= deletion.at
            && !passes_with_a_lock(history, &tenures, put, deletion)
        {
            let recovered_at = replacement(history, put, deletion.revision).map(|later| later.at);
            let finding = |until| finding(history, put, deletion, until);
            tally.add(history, Loss::new(run, deletion.at), recovered_at, finding);
        }
    }
    let everything = KeyRange { start: Bytes::new(), end: None };
    tally.is_pending |= history.store.live(&everything).any(|put| awaits_renewal(history, put));
    let expired = |count| format!("faults expired {}", pluralize(count, "key", "keys"));
    let otherwise = "no fault expired a renewed key, apart from locks";
    Check {
        kind: FindingKind::NotRecovered,
        subject: "lost registrations",
        claim: "registrations recovered",
        coverage: Coverage::counted(tally.recovered, expired, otherwise),
        findings: tally.findings,
        is_pending: tally.is_pending,
    }
}

/// Whether the key of `put` is meant to live as long as its program. A lock may pass on.
fn is_registration(history: &History, put: &Change) -> bool {
    let Some(lease) = history.leases.get(&put.lease) else { return false };
    let first_fault = history.steps.first().map_or(Micros::MAX, |step| step.began_at);
    let is_abandoned = |renewed: Micros| {
        lease.max_renewal_interval.is_some_and(|interval| renewed + 2 * interval < first_fault)
    };
    let is_kept = match lease.renewed_at {
        Some(renewed) => !is_abandoned(renewed),
        None => names_a_service(put),
    };
    is_kept && !history.locks.covers(&KeyRange::single(&put.key))
}

/// Whether only a lock's holder has such a key, so that its successor puts the next one.
fn passes_with_a_lock(
    history: &History,
    tenures: &[LockTenure<'_>],
    put: &Change,
    deletion: &Change,
) -> bool {
    let is_live = |key: &Bytes| {
        history
            .store
            .last_change_at(key, deletion.revision - 1)
            .is_some_and(|it| it.value.is_some())
    };
    let mut similar =
        history.store.keys().filter(|key| **key != put.key && differ_in_an_id(key, &put.key));
    tenures
        .iter()
        .any(|it| it.key_put.lease == put.lease && it.includes_revision(put.create_revision))
        && !similar.any(is_live)
}

pub(super) fn names_a_service(put: &Change) -> bool {
    let key = String::from_utf8_lossy(directory(&put.key)).to_lowercase();
    let value = String::from_utf8_lossy(put.value.as_deref().unwrap_or_default());
    // Without these signs, a word such as user:1234 is more likely an ID.
    let is_host = |host: &str| {
        host.starts_with(char::is_alphabetic)
            && (host == "localhost"
                || value.contains("://")
                || !host.chars().all(char::is_alphabetic))
    };
    let is_address = |word: &str| {
        word.parse::<SocketAddr>().is_ok()
            || word.split_once(':').is_some_and(|(host, port)| {
                is_host(host) && port.parse::<u16>().is_ok_and(|it| it >= 80)
            })
    };
    REGISTRY_WORDS.iter().any(|word| key.contains(word)) || value.split(['"', '/']).any(is_address)
}

/// The put with which the owner of `put` registered again under another lease, if it outlives the
/// revision `lost`. A client may notice the loss before the old lease has expired.
fn replacement<'a>(history: &'a History, put: &Change, lost: i64) -> Option<&'a Change> {
    let run = history.leases[&put.lease].run;
    let is_renewed = history.leases[&put.lease].renewed_at.is_some();
    history.store.changes_after(put.revision).iter().find(|later| {
        let owner = history.leases.get(&later.lease).map(|lease| lease.run);
        let is_alike = later.value.is_some()
            && later.lease != put.lease
            && (later.key == put.key
                || (owner == Some(run) && differ_in_an_id(&later.key, &put.key)));
        let outlives = || {
            let then = history.store.last_change_at(&later.key, lost);
            let is_from_later_fault =
                history.step_at(later.at).is_some_and(|step| step.began_at > put.at);
            later.revision > lost
                || (then.is_some_and(|it| it.lease == later.lease)
                    && (is_from_later_fault || !is_renewed))
        };
        is_alike && outlives()
    })
}

/// Whether two keys are equal but for one path segment, such as a lease ID or a random ID.
fn differ_in_an_id(one: &[u8], other: &[u8]) -> bool {
    let segments = |key| Vec::from_iter(<[u8]>::split(key, |byte| *byte == b'/'));
    let (ones, others) = (segments(one), segments(other));
    ones.len() == others.len()
        && ones.iter().zip(&others).filter(|(a, b)| a != b).count() <= 1
        && one.get(..2) == other.get(..2)
}

/// Whether it is still open if the owner of the live key `put` keeps renewing it.
fn awaits_renewal(history: &History, put: &Change) -> bool {
    let Some(lease) = history.leases.get(&put.lease) else { return false };
    let healed = history.outages.iter().filter_map(|outage| outage.until).max().unwrap_or(0);
    let is_due = match lease.renewed_at {
        None => lease.duration() <= MAX_TTL && is_first_put(history, put, lease.run),
        Some(renewed) if renewed >= healed => false,
        Some(renewed) => {
            lease.duration() <= MAX_AWAITED_TTL
                || history.now > renewed + 2 * renewal_interval(lease)
        }
    };
    is_due
        && history.runs[lease.run].exit.is_none()
        && is_registration(history, put)
        && replacement(history, put, history.revision()).is_none()
}

/// A program that puts such keys repeatedly needs no keep-alives.
fn is_first_put(history: &History, put: &Change, run: RunId) -> bool {
    let mut earlier =
        history.store.changes_after(0).iter().take_while(|it| it.revision < put.revision);
    !earlier.any(|change| {
        history.leases.get(&change.lease).is_some_and(|lease| lease.run == run)
            && differ_in_an_id(&change.key, &put.key)
    })
}

fn renewal_interval(lease: &Lease) -> Micros {
    lease.max_renewal_interval.unwrap_or(Micros::MAX).min(lease.duration() / 3)
}

/// The period from the last renewal until the next one was due, unless they outlasted the key.
fn cause(lease: &Lease, deletion: &Change) -> Cause {
    match lease.renewed_at {
        None => Cause::at(lease.granted_at),
        Some(renewed) => Cause {
            from: renewed.min(deletion.at),
            until: (renewed + renewal_interval(lease)).min(deletion.at),
        },
    }
}

fn finding(history: &History, put: &Change, deletion: &Change, until: Micros) -> Finding {
    let run = history.leases[&put.lease].run;
    let (copy, key) = (copy_name(history, run), format_key(&put.key));
    let first = history.store.last_change_at(&put.key, put.create_revision).unwrap_or(put);
    let later = format_seconds(until - deletion.at);
    let lease @ Lease { ttl, .. } = &history.leases[&put.lease];
    let renewals = match lease.renewed_at {
        None => "was never renewed".to_owned(),
        Some(at) if at >= deletion.at => "got no keep-alive in time".to_owned(),
        Some(at) => format!("got its last keep-alive at {}", format_seconds(at)),
    };
    Finding {
        key: Some(put.key.clone()),
        cause: cause(lease, deletion),
        until: Some(until),
        action: format!("did not register {key} again"),
        label: "stays unregistered".to_owned(),
        explanation: vec![
            format!(
                "the key's {ttl} s lease {renewals}, and expired at {}",
                format_seconds(deletion.at)
            ),
            format!("{copy} ran for another {later}, but the key did not return"),
        ],
        evidence: vec![
            Row::for_change(history, first).with_result(format!("ok, with a lease of {ttl} s")),
            Row::for_change(history, deletion)
                .into_proof("its lease expired, and no put succeeded"),
        ],
        fix: match lease.renewed_at {
            None => "keep the lease alive for as long as the service runs",
            Some(_) => {
                "when the keep-alive ends or reports a TTL of 0, grant a new lease and put the key \
                 again"
            }
        },
        recipe: Recipe::ServiceDiscovery,
        ..Finding::error(FindingKind::NotRecovered, history, run, deletion.at)
    }
}
