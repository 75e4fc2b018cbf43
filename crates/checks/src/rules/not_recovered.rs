//! Detects a client that did not restore a watch or service registration lost to a fault.

use super::{
    Check, Coverage, Finding, FindingKind, Recipe, Row, Severity, copy_name, format_seconds,
};
use crate::history::{Change, EndCause, History, Lease, RunId, Watch};
use crate::keys::{KeyRange, directory, format_key};
use crate::pluralize;
use crate::record::{Micros, SECOND};

/// How long a client has to recover after the fault is healed.
const RECOVERY_TIMEOUT: Micros = 15 * SECOND;
/// How long a resumed watch must stay open to count as recovered.
const MIN_RESUMED_TIME: Micros = SECOND / 2;

#[derive(Default)]
struct RecoveryTally {
    recovered: usize,
    findings: Vec<Finding>,
    is_pending: bool,
}

impl RecoveryTally {
    /// Records whether `run` restored the watch or registration that it lost at `time`. A run that
    /// exits first is not reported here, because it restarts from scratch and the exit is a
    /// separate finding.
    fn add(
        &mut self,
        history: &History,
        run: RunId,
        time: Micros,
        is_recovered: bool,
        finding: impl FnOnce() -> Finding,
    ) {
        match history.heal_time(time) {
            _ if is_recovered => self.recovered += 1,
            Some(healed) if history.run_end_time(run) >= healed + RECOVERY_TIMEOUT => {
                self.findings.push(finding())
            }
            _ => self.is_pending |= history.runs[run].exit.is_none(),
        }
    }
}

pub(super) fn check_watches(history: &History) -> Check {
    let mut tally = RecoveryTally::default();
    for (index, watch) in history.watches.iter().enumerate() {
        let Some(end) = watch.failure().filter(|end| history.step_at(end.at).is_some()) else {
            continue;
        };
        // Skip watches on lock keys: a waiter may give up on the lock, and then needs no watch.
        if history.locks.covers(&watch.range) {
            continue;
        }
        let continues = |other: &Watch| {
            other.run == watch.run
                && other.range.overlaps(&watch.range)
                && other.end.as_ref().is_none_or(|it| it.at > end.at)
        };
        let mut reads = history.runs[watch.run].observations.reads_since(end.at).iter();
        let is_recovered = history.watches[index + 1..].iter().any(continues)
            || reads.any(|read| read.range.overlaps(&watch.range));
        tally.add(history, watch.run, end.at, is_recovered, || {
            lost_watch_finding(history, watch, end.at)
        });
    }
    // Keep the result pending just after a watch is resumed, because a member reports a compaction
    // error only after it has created the watch.
    tally.is_pending |= history.watches.iter().any(|watch| {
        let has_resumed = watch.previous.is_some_and(|it| history.watches[it].failure().is_some());
        has_resumed && watch.end.is_none() && history.now < watch.created_at + MIN_RESUMED_TIME
    });
    let coverage = match tally.recovered {
        0 if history.watches.is_empty() => {
            Coverage::NotChecked("no copy opened a watch".to_owned())
        }
        0 => Coverage::NotChecked("no fault ended a watch, apart from those of locks".to_owned()),
        number => {
            Coverage::Checked(format!("faults ended {}", pluralize(number, "watch", "watches")))
        }
    };
    Check {
        kind: FindingKind::NotRecovered,
        subject: "lost watches",
        claim: "watches recovered",
        coverage,
        findings: tally.findings,
        is_pending: tally.is_pending,
    }
}

fn lost_watch_finding(history: &History, watch: &Watch, ended: Micros) -> Finding {
    let (copy, range) = (copy_name(history, watch.run), watch.range.name());
    let mut evidence = vec![Row::for_watch(history, watch)];
    evidence.extend(Row::for_failure(history, watch).map(|row| {
        let result = format!("{}; no watch or read followed", row.result);
        row.into_proof(result)
    }));
    let later = format_seconds(history.run_end_time(watch.run) - ended);
    let is_compacted = watch.failure().is_some_and(|end| end.cause == EndCause::Compacted);
    Finding {
        kind: FindingKind::NotRecovered,
        severity: Severity::Warning,
        copies: vec![history.runs[watch.run].copy],
        key: Some(watch.range.start.clone()),
        at: ended,
        until: Some(history.run_end_time(watch.run)),
        action: format!("stopped watching {range}"),
        label: "stops watching".to_owned(),
        explanation: vec![
            format!("a fault ended the watch at {}", format_seconds(ended)),
            format!("{copy} ran for another {later}, but never watched or read these keys again"),
        ],
        evidence,
        fix: match is_compacted {
            true => {
                "after a compaction error, read the range again, and watch from that read's \
                 revision plus one"
            }
            false => {
                "run the watch in a loop that backs off, reads the range again, and watches from \
                 that read's revision plus one"
            }
        },
        recipe: Recipe::Configuration,
        earlier_fault: None,
        output: Vec::new(),
    }
}

pub(super) fn check_registrations(history: &History) -> Check {
    let mut tally = RecoveryTally::default();
    for deletion in history.store.changes_after(0).iter().filter(|change| change.value.is_none()) {
        let Some(put) = history.expired_put(deletion) else { continue };
        let lease = &history.leases[&put.lease];
        // A lock is expected to pass to another holder, so its key need not be restored.
        if was_meant_to_expire(history, lease)
            || history.locks.covers(&KeyRange::single(&put.key))
            || history.step_at(deletion.at).is_none()
            || history.run_end_time(lease.run) < deletion.at
        {
            continue;
        }
        // A client may notice the loss, and register again, before the old lease has expired.
        let is_recovered = history.store.changes_after(put.revision).iter().any(|later| {
            let owner = history.leases.get(&later.lease).map(|lease| lease.run);
            let is_alike = later.value.is_some()
                && service_prefix(later) == service_prefix(put)
                && later.lease != put.lease;
            let outlives = || {
                let then = history.store.last_change_at(&later.key, deletion.revision);
                later.revision > deletion.revision
                    || then.is_some_and(|it| {
                        it.lease == later.lease && is_from_later_fault(history, it, put)
                    })
            };
            is_alike && (owner == Some(lease.run) || later.key == put.key) && outlives()
        });
        let finding = || lost_registration_finding(history, lease.run, put, deletion);
        tally.add(history, lease.run, deletion.at, is_recovered, finding);
    }
    let coverage = match tally.recovered {
        0 => Coverage::NotChecked("no fault expired a renewed key, apart from locks".to_owned()),
        number => Coverage::Checked(format!("faults expired {}", pluralize(number, "key", "keys"))),
    };
    Check {
        kind: FindingKind::NotRecovered,
        subject: "lost registrations",
        claim: "registrations recovered",
        coverage,
        findings: tally.findings,
        is_pending: tally.is_pending,
    }
}

/// Whether a lease was never renewed, or its renewals had stopped before the first fault.
fn was_meant_to_expire(history: &History, lease: &Lease) -> bool {
    let Some(renewed) = lease.renewed_at else { return true };
    let first_fault = history.steps.first().map_or(Micros::MAX, |step| step.began_at);
    lease.max_renewal_interval.is_some_and(|interval| renewed + 2 * interval < first_fault)
}

/// Whether `other` was put during a later fault than `put`, and so may be its replacement.
fn is_from_later_fault(history: &History, other: &Change, put: &Change) -> bool {
    history.step_at(other.at).is_some_and(|step| step.began_at > put.at)
}

/// The key prefix that the registrations of one service share. Their keys may contain a lease ID or
/// a random ID.
fn service_prefix(put: &Change) -> Vec<u8> {
    let mut key = String::from_utf8_lossy(&put.key).into_owned();
    for id in [format!("{:016x}", put.lease), format!("{:x}", put.lease), put.lease.to_string()] {
        key = key.replace(&id, "#");
    }
    directory(key.as_bytes()).to_vec()
}

fn lost_registration_finding(
    history: &History,
    run: RunId,
    put: &Change,
    deletion: &Change,
) -> Finding {
    let (copy, key) = (copy_name(history, run), format_key(&put.key));
    let first = history.store.last_change_at(&put.key, put.create_revision).unwrap_or(put);
    let later = format_seconds(history.run_end_time(run) - deletion.at);
    let ttl = history.leases[&put.lease].ttl;
    Finding {
        kind: FindingKind::NotRecovered,
        severity: Severity::Warning,
        copies: vec![history.runs[run].copy],
        key: Some(put.key.clone()),
        at: deletion.at,
        until: Some(history.run_end_time(run)),
        action: format!("did not register {key} again"),
        label: "stays unregistered".to_owned(),
        explanation: vec![
            format!("the key's {ttl} s lease expired at {}", format_seconds(deletion.at)),
            format!("{copy} ran for another {later}, but never put the key again"),
        ],
        evidence: vec![
            Row::for_change(history, first).with_result(format!("ok, with a lease of {ttl} s")),
            Row::for_change(history, deletion).into_proof("its lease expired, and no put followed"),
        ],
        fix: "when the keep-alive ends or reports a TTL of 0, grant a new lease and put the key \
              again",
        recipe: Recipe::ServiceDiscovery,
        earlier_fault: None,
        output: Vec::new(),
    }
}
