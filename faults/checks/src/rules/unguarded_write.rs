//! Detects a client that lost its lock and then overwrote the next holder's write.
//!
//! The rule checks the outcome, not the transaction's comparisons, because comparing the data
//! protects a write as well as comparing the lock key does.

use coracle_api::etcdserverpb::compare::{CompareResult, TargetUnion};

use super::{Check, Coverage, Finding, FindingKind, Recipe, Row, copy_name, format_seconds};
use crate::history::{Call, Change, History, LockTenure, Observation};
use crate::keys::{KeyRange, format_key};
use crate::record::{Impairment, Target};

/// A former holder's late write, and the successor's write that it replaced.
struct Overwrite<'a> {
    former_holder: &'a LockTenure<'a>,
    successor: &'a LockTenure<'a>,
    overwritten_write: &'a Change,
    late_write: &'a Change,
    call: &'a Call,
    /// The former holder's last read of the key under the lock.
    read: Option<Observation>,
}

pub(super) fn check(history: &History) -> Check {
    let tenures = history.tenures();
    let expired =
        tenures.iter().filter(|it| it.until.and_then(|it| history.expired_put(it)).is_some());
    let overwrites = expired.flat_map(|former| find_overwrites(history, &tenures, former));
    Check {
        kind: FindingKind::UnguardedWrite,
        subject: "lost updates",
        claim: "no update was lost",
        findings: overwrites.map(|overwrite| finding(history, &tenures, &overwrite)).collect(),
        coverage: coverage(history, &tenures),
        is_pending: false,
    }
}

/// Finds overwrites among the first writes to each key that `former`'s run made after losing the
/// lock and before reacquiring it.
fn find_overwrites<'a>(
    history: &'a History,
    tenures: &'a [LockTenure<'a>],
    former_holder: &'a LockTenure<'a>,
) -> Vec<Overwrite<'a>> {
    let lost = former_holder.until.map_or(i64::MAX, |end| end.revision);
    let of_lock = || tenures.iter().filter(|it| it.lock == former_holder.lock);
    let again = of_lock().find(|it| it.run == former_holder.run && it.from.revision >= lost);
    let again = again.map_or(i64::MAX, |tenure| tenure.from.revision);
    let (mut written, mut found) = (Vec::new(), Vec::new());
    for late_write in
        history.store.changes_after(lost).iter().take_while(|change| change.revision < again)
    {
        let Some(call) = history.writer_of(late_write).filter(|call| call.run == former_holder.run)
        else {
            continue;
        };
        if written.contains(&&late_write.key)
            || history.locks.covers(&KeyRange::single(&late_write.key))
        {
            continue;
        }
        written.push(&late_write.key);
        let earlier = history.store.key_changes(&late_write.key, lost + 1);
        let earlier = earlier.take_while(|change| change.revision < late_write.revision);
        let replaced = earlier.filter(|change| !history.rewrites.contains(&change.revision)).last();
        let Some(overwritten_write) =
            replaced.filter(|replaced| replaced.value != late_write.value)
        else {
            continue;
        };
        let writer = history
            .writer_of(overwritten_write)
            .map(|call| call.run)
            .filter(|run| *run != former_holder.run);
        let successor = of_lock()
            .find(|it| Some(it.run) == writer && it.includes_revision(overwritten_write.revision));
        let observations = &history.runs[former_holder.run].observations;
        let mut seen =
            observations.reads_of(&late_write.key).chain(observations.events_of(&late_write.key));
        let has_seen =
            seen.any(|it| it.revision >= overwritten_write.revision && it.at <= call.began_at);
        let under_lock = observations
            .reads_of(&late_write.key)
            .filter(|it| it.has_values && former_holder.includes_revision(it.revision));
        let under_lock =
            under_lock.filter(|read| !fills_cache(history, former_holder, late_write, read));
        let read = under_lock.max_by_key(|read| read.at).copied();
        // A write sent after the lease expired may be one that needs no lock. It is suspect only if
        // the client had read the key under the lock.
        let was_sent_under_lock = former_holder.until.is_some_and(|end| call.began_at <= end.at);
        let is_suspect = (read.is_some() || was_sent_under_lock)
            && !history.is_heartbeat(tenures, &former_holder.lock, &late_write.key)
            && !is_expected_value(history, call, read, overwritten_write);
        if let Some(successor) = successor.filter(|_| is_suspect && !has_seen) {
            found.push(Overwrite {
                former_holder,
                successor,
                overwritten_write,
                late_write,
                call,
                read,
            });
        }
    }
    found
}

/// Whether a read only populates a cache, and so is not part of a read-modify-write: it precedes a
/// watch, or lists a watched range that includes the lock.
fn fills_cache(
    history: &History,
    former: &LockTenure<'_>,
    late: &Change,
    read: &Observation,
) -> bool {
    let call = &history.calls[read.call];
    let ranges = call.requested().reads.into_iter();
    let mut ranges = ranges.map(|it| KeyRange::new(&it.key, &it.range_end));
    let is_watched =
        history.watches.iter().any(|it| it.run == former.run && it.range.contains(&late.key));
    (is_watched && ranges.any(|range| range.contains(&late.key) && range.overlaps(&former.lock)))
        || history.watches.iter().any(|it| it.baseline.is_some_and(|it| it.call == read.call))
}

/// Whether a compare-and-swap on the value would have accepted the successor's write, as when a
/// state has returned to "idle".
fn is_expected_value(
    history: &History,
    call: &Call,
    read: Option<Observation>,
    replaced: &Change,
) -> bool {
    let known = read.and_then(|read| history.store.last_change_at(&replaced.key, read.revision));
    let mut comparisons = call.requested().comparisons.into_iter();
    known.is_some_and(|known| known.value == replaced.value)
        || comparisons.any(|it| {
            let is_equal = it.key == replaced.key && it.result() == CompareResult::Equal;
            is_equal && it.target_union == replaced.value.clone().map(TargetUnion::Value)
        })
}

fn finding(history: &History, tenures: &[LockTenure<'_>], overwrite: &Overwrite<'_>) -> Finding {
    let &Overwrite { former_holder, successor, overwritten_write, late_write, call, read } =
        overwrite;
    let (copy, other) = (copy_name(history, former_holder.run), copy_name(history, successor.run));
    let index = history.runs[former_holder.run].copy;
    let mut evidence = vec![Row::for_acquisition(history, former_holder)];
    evidence.extend(read.map(|read| Row::for_call(history, &history.calls[read.call])));
    evidence.push(
        Row::for_acquisition(history, successor)
            .with_result(format!("acquired, after {copy}'s lease had expired")),
    );
    evidence.push(Row::for_change(history, overwritten_write));
    let proof = format!("applied without the lock, and overwrote {other}'s value");
    evidence.push(Row::for_call(history, call).into_proof(proof));
    let lost = former_holder.until.map_or(0, |end| end.at);
    let pause = history.outages.iter().find(|outage| {
        (outage.target, outage.impairment) == (Target::Copy(index), Impairment::Paused)
            && (outage.from..=outage.until.unwrap_or(lost)).contains(&lost)
    });
    let ttl = history.leases.get(&former_holder.key_put.lease).map_or(0, |lease| lease.ttl);
    let mut explanation = Vec::from_iter(pause.map(|pause| {
        let (from, until) =
            (format_seconds(pause.from), format_seconds(pause.until.unwrap_or(history.now)));
        format!("the test paused {copy} from {from} to {until}, just as it sent a write")
    }));
    explanation.push(format!("its {ttl} s lease expired, and the lock passed to {other}"));
    // A lock that was first taken with a plain put is recognised only after it has expired once.
    let first = tenures
        .iter()
        .find(|it| it.lock == former_holder.lock)
        .and_then(|it| history.writer_of(it.key_put));
    let is_unrecognised =
        former_holder.lock.is_single() && first.is_some_and(|call| call.method == "Put");
    Finding {
        earlier_fault: is_unrecognised.then_some("expire-lease"),
        key: Some(late_write.key.clone()),
        action: format!("wrote {} after it had lost the lock", format_key(&late_write.key)),
        label: "writes anyway".to_owned(),
        explanation,
        evidence,
        fix: "write in a transaction that compares the lock key's create revision, so that the \
              write fails once the lock is lost",
        recipe: Recipe::Locks,
        ..Finding::error(FindingKind::UnguardedWrite, history, former_holder.run, late_write.at)
    }
}

fn coverage(history: &History, tenures: &[LockTenure<'_>]) -> Coverage {
    let raced = history.delays.iter().filter_map(|hold| {
        let (write, released) = (history.protected_write(hold.call)?, hold.released_at?);
        let is_heartbeat =
            |it: &LockTenure<'_>| history.is_heartbeat(tenures, &it.lock, &write.key);
        tenures.iter().find(|tenure| !is_heartbeat(tenure))?;
        Some(history.intervening_change(&write, released).map(|latest| latest.value != write.value))
    });
    let idle = |reason: &str| Coverage::NotChecked(reason.to_owned());
    match raced.max() {
        _ if tenures.is_empty() && history.has_locks() => idle("no two copies competed for a lock"),
        _ if tenures.is_empty() => idle("no copy held a lock"),
        Some(Some(true)) => {
            Coverage::Checked("a former holder's write was released late".to_owned())
        }
        Some(Some(false)) => idle("the next holder wrote only the same value"),
        Some(None) if history.runs.iter().all(|run| run.copy == 0) => Coverage::Blocked {
            key: tenures[0].lock.start.clone(),
            remedy: "a lock is tested against a second holder; pass --copies=2 or more".to_owned(),
        },
        Some(None) => idle("the next holder did not write the delayed write's key"),
        None if !history.steps.iter().any(|step| step.name == "pause-holder") => {
            idle("it needs the fault pause-holder")
        }
        None => idle("pause-holder caught no write that needs the lock"),
    }
}
