//! A lock lives exactly as long as its holder needs it: its key stays under a lease, and that lease
//! does not expire without a fault.

use super::registration::names_a_service;
use super::{Check, Coverage, Finding, FindingKind, Recipe, Row, copy_name};
use crate::history::{Change, History, LockTenure};
use crate::keys::format_key;
use crate::pluralize;
use crate::record::SECOND;

/// One expiry may be the effect of an overloaded machine.
const MIN_EXPIRIES: usize = 2;

pub(super) fn check(history: &History) -> Check {
    let tenures = history.tenures();
    let detached = history.store.changes_after(0).iter().filter(|it| detaches_lease(history, it));
    let mut findings = Vec::from_iter(detached.take(1).map(|change| detached_key(history, change)));
    for lock in tenures.chunk_by(|one, other| one.lock == other.lock) {
        let expired = Vec::from_iter(lock.iter().filter(|it| expires_unprovoked(history, it)));
        if expired.len() >= MIN_EXPIRIES && lock.iter().any(|it| is_released(history, it)) {
            findings.push(expired_lock(history, expired[MIN_EXPIRIES - 1], expired.len()));
        }
    }
    let held = |count| format!("locks were acquired {}", pluralize(count, "time", "times"));
    Check {
        kind: FindingKind::LockLease,
        subject: "the leases of locks",
        claim: "locks lived as long as their holders",
        coverage: Coverage::counted(tenures.len(), held, "no two copies competed for a lock"),
        findings,
        is_pending: false,
    }
}

/// Whether the owner of a lock's or a registration's key has put it again without its lease.
fn detaches_lease(history: &History, change: &Change) -> bool {
    let before = || history.store.last_change_at(&change.key, change.revision - 1);
    change.value.is_some()
        && change.lease == 0
        && before().is_some_and(|put| {
            let owner = history.leases.get(&put.lease).map(|lease| lease.run);
            let is_lock = || history.lock_ranges().any(|lock| lock.contains(&put.key));
            let is_renewed = || history.leases[&put.lease].renewed_at > Some(change.at);
            owner.is_some()
                && owner == history.writer_of(change).map(|call| call.run)
                && (is_lock() || names_a_service(put))
                && is_renewed()
        })
}

/// Whether the lock expired although its holder kept running, and no fault came near.
fn expires_unprovoked(history: &History, tenure: &LockTenure<'_>) -> bool {
    let Some(end) = tenure.until.filter(|end| history.expired_put(end).is_some()) else {
        return false;
    };
    let lease = &history.leases[&tenure.key_put.lease];
    let since = lease
        .renewed_at
        .filter(|at| *at < end.at)
        .unwrap_or(lease.granted_at)
        .min(tenure.key_put.at);
    let period = end.at - since.saturating_sub(SECOND);
    history.run_end_time(tenure.run) > end.at
        && history.longest_rest(end.at - period, end.at) == period
}

/// A program that never releases its lock means it to expire.
fn is_released(history: &History, tenure: &LockTenure<'_>) -> bool {
    tenure.until.is_some_and(|end| history.expired_put(end).is_none())
}

fn detached_key(history: &History, change: &Change) -> Finding {
    let (run, key) =
        (history.writer_of(change).map_or(0, |call| call.run), format_key(&change.key));
    let before = history.store.last_change_at(&change.key, change.revision - 1).unwrap_or(change);
    Finding {
        key: Some(change.key.clone()),
        action: format!("took {key} off its lease"),
        label: "detaches a key".to_owned(),
        explanation: vec![
            format!(
                "{} put the key again without the lease, which it kept renewing",
                copy_name(history, run)
            ),
            "if it dies, the key stays for ever".to_owned(),
        ],
        evidence: vec![
            Row::for_change(history, before).with_result("ok, with a lease"),
            Row::for_change(history, change).into_proof("without a lease"),
        ],
        fix: "name the lease in every put of the key, or set ignore_lease",
        recipe: Recipe::Locks,
        ..Finding::error(FindingKind::LockLease, history, run, change.at)
    }
}

fn expired_lock(history: &History, tenure: &LockTenure<'_>, count: usize) -> Finding {
    let end = tenure.until.unwrap_or(tenure.from);
    Finding {
        key: Some(tenure.lock.start.clone()),
        action: format!("let the lock {} expire", tenure.name()),
        label: "loses a lock".to_owned(),
        explanation: vec![
            format!("the lock expired {count} times without a fault, but is usually released"),
            "so its holder worked without it, or kept the others waiting".to_owned(),
        ],
        evidence: vec![
            Row::for_acquisition(history, tenure),
            Row::for_change(history, end).into_proof("its lease expired while its holder ran"),
        ],
        fix: "renew the lease for as long as the work lasts, and release the lock on every path",
        recipe: Recipe::Locks,
        ..Finding::error(FindingKind::LockLease, history, tenure.run, end.at)
    }
}
