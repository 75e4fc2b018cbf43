//! Progress resumes after a fault: steady reads and writes continue, and a lock finds a new holder.

use std::collections::BTreeMap;
use std::ops::Range;

use super::recovery::{Loss, RECOVERY_TIMEOUT, RecoveryTally};
use super::{Check, Coverage, Finding, FindingKind, Recipe, Row, copy_name, format_seconds};
use crate::history::{Activity, Call, Change, History, LockTenure, RunId};
use crate::keys::{KeyRange, family, format_key, is_numbered};
use crate::pluralize;
use crate::record::{Micros, SECOND};

/// Requests that are closer than this belong to the same round of a loop.
const MIN_PERIOD: Micros = SECOND / 4;
const MAX_PERIOD: Micros = 6 * SECOND;
/// The longest interval of writes that a program may have given up, if it then falls silent.
const MAX_SLOW_PERIOD: Micros = 30 * SECOND;
/// Work is steady after this many rounds, which must span at least `MIN_STEADY_TIME`.
const MIN_ROUNDS: usize = 3;
const MIN_STEADY_TIME: Micros = 3 * SECOND / 2;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct WorkId<'a> {
    is_write: bool,
    family: &'a [u8],
    run: RunId,
}

/// The successful calls of one run for one activity.
struct Work<'a> {
    activity: &'a Activity,
    run: RunId,
    /// The first call of each round, and the last call.
    rounds: Vec<&'a Call>,
    /// The usual time between two rounds; `None` unless the work is steady.
    period: Option<Micros>,
}

pub(super) fn check(history: &History) -> Check {
    let (works, mut tally) = (works(history), RecoveryTally::default());
    let tenures = history.tenures();
    let has_roles = !tenures.is_empty() || history.has_declarations();
    let handover_time = if has_roles || history.has_locks() { history.longest_ttl() } else { 0 };
    let mut is_steady = false;
    for work in works.iter().filter(|work| !serves_a_lock_or_watch(history, work)) {
        let Some(period) = work.period else {
            let last = work.rounds[work.rounds.len() - 1];
            if let Some(at) = final_failure(history, work).filter(|_| !has_roles) {
                let period = at - last.began_at;
                let loss = Loss { run: work.run, at, timeout: RECOVERY_TIMEOUT + 2 * period };
                tally.add(history, loss, None, |until| {
                    stopped_work(history, last, period, at..until)
                });
            }
            continue;
        };
        let timeout = RECOVERY_TIMEOUT + 2 * period + handover_time;
        for (index, last) in work.rounds.iter().enumerate() {
            let resumed = work.rounds.get(index + 1).map(|call| call.began_at);
            if !is_paused(history, last.began_at, resumed, period) {
                continue;
            }
            let Some(at) = interruption(history, last, period) else { continue };
            if works.iter().any(|other| follows(history, other, work, last.began_at..at)) {
                continue;
            }
            let others =
                works.iter().filter_map(|it| takeover(it, work, last.began_at..at, has_roles));
            let finding = |until| stopped_work(history, last, period, at..until);
            tally.add(
                history,
                Loss { run: work.run, at, timeout },
                others.chain(resumed).min(),
                finding,
            );
        }
        is_steady = true;
    }
    for tenure in tenures.chunk_by(|a, b| a.lock == b.lock).filter_map(<[_]>::last) {
        if let Some(end) = tenure.until.filter(|end| history.expired_put(end).is_some()) {
            let is_renewed = history.leases[&tenure.key_put.lease].renewed_at.is_some();
            let timeout = RECOVERY_TIMEOUT + handover_time;
            if is_renewed && history.step_at(end.at).is_some() && !has_newer_lock(history, end) {
                let loss = Loss { run: tenure.run, at: end.at, timeout };
                tally.add(history, loss, None, |_| vacant_lock(history, tenure, end.at));
            }
        }
    }
    let coverage = match tally.recovered {
        _ if !is_steady => {
            Coverage::NotChecked("no copy read or wrote steadily, apart from locks".to_owned())
        }
        0 => Coverage::Checked("no fault paused the work".to_owned()),
        count => {
            Coverage::Checked(format!("it continued after {}", pluralize(count, "pause", "pauses")))
        }
    };
    Check {
        kind: FindingKind::NotRecovered,
        subject: "progress",
        claim: "work resumed",
        coverage,
        findings: tally.findings,
        is_pending: tally.is_pending,
    }
}

fn works<'a>(history: &'a History) -> Vec<Work<'a>> {
    let mut works = BTreeMap::new();
    for call in history.calls.iter().filter(|call| call.has_succeeded()) {
        let Some(activity) = &call.activity else { continue };
        let (run, at) = (call.run, call.began_at);
        let id = WorkId { is_write: activity.is_write, family: &activity.family, run };
        let new = || Work { activity, run, rounds: Vec::new(), period: None };
        let rounds = &mut works.entry(id).or_insert_with(new).rounds;
        // The latest call stands in for the next round until that begins.
        if let [.., round, latest] = rounds[..]
            && latest.began_at < round.began_at + MIN_PERIOD
            && at < latest.began_at + MIN_PERIOD
        {
            rounds.pop();
        }
        rounds.push(call);
    }
    let with_period = |work: Work<'a>| {
        // Reads during a fault may be the client's attempts to recover from it.
        let times = work.rounds.iter().map(|call| call.began_at);
        let mut times =
            Vec::from_iter(times.filter(|at| work.activity.is_write || history.is_fault_free(*at)));
        times.dedup_by(|later, round| *later < *round + MIN_PERIOD);
        Work { period: steady_period(&times), ..work }
    };
    works.into_values().map(with_period).collect()
}

/// Whether the round after `last` is overdue, or has yet to show that it survived a fault.
fn is_paused(history: &History, last: Micros, resumed: Option<Micros>, period: Micros) -> bool {
    resumed.unwrap_or(history.now) > last + 2 * period + MIN_PERIOD
        || (resumed.is_none() && history.outages.iter().any(|outage| outage.from > last))
}

/// The median time between `rounds`, if most of them follow each other at about that interval.
fn steady_period(rounds: &[Micros]) -> Option<Micros> {
    let mut gaps = Vec::from_iter(rounds.array_windows().map(|[one, next]| next - one));
    gaps.sort_unstable();
    let median = *gaps.get(gaps.len().saturating_sub(1) / 2)?;
    let regular =
        Vec::from_iter(gaps.iter().copied().filter(|gap| (median / 2..=median * 2).contains(gap)));
    let is_steady = median <= MAX_PERIOD
        && regular.len() + 1 >= MIN_ROUNDS
        && regular.len() * 2 > gaps.len()
        && regular.iter().sum::<Micros>() >= MIN_STEADY_TIME;
    is_steady.then_some(median)
}

/// Polling a lock ends with its acquisition, and listing a range with a working watch.
fn serves_a_lock_or_watch(history: &History, work: &Work<'_>) -> bool {
    let Activity { is_write, key, .. } = work.activity;
    let is_watched = || history.runs[work.run].latest_watches.keys().any(|it| it.contains(key));
    let mut locks = history.lock_ranges();
    locks.any(|lock| lock.overlaps(&KeyRange::single(key))) || (!is_write && is_watched())
}

/// When a fault met the round after the last successful one. Work that ends otherwise is finished.
fn interruption(history: &History, call: &Call, period: Micros) -> Option<Micros> {
    let (run, last) = (call.run, call.began_at);
    let next_round = last..last + 2 * period + MIN_PERIOD;
    let later = &history.calls[history.calls.partition_point(|call| call.began_at <= last)..];
    let later = later.iter().take_while(|call| next_round.contains(&call.began_at));
    let mut failed = later.filter(|call| call.run == run && !call.has_succeeded());
    let has_failed = |call: &&Call| call.end.is_some() || history.now > call.began_at + SECOND;
    let outages = history.outages.iter().map(|outage| outage.from);
    // A round that was overdue before the fault began has not been stopped by it.
    let outage =
        outages.filter(|from| (last..last + period * 5 / 4 + MIN_PERIOD).contains(from)).min();
    let call = failed.find(has_failed).map(|call| call.began_at);
    let met = outage.into_iter().chain(call).max()?;
    history.step_at(met).map(|_| met)
}

/// Whether the run of `work` had finished it, and began `other`: during `stop`, or else with its
/// very next request.
fn follows(history: &History, other: &Work<'_>, work: &Work<'_>, stop: Range<Micros>) -> bool {
    let began = other.rounds[0].began_at;
    let is_next = || {
        let later = &history.calls[history.calls.partition_point(|it| it.began_at <= stop.start)..];
        let next = later.iter().filter(|it| it.run == work.run).find_map(|it| it.activity.as_ref());
        next.is_some_and(|it| it.is_like(other.activity))
    };
    other.run == work.run && began >= stop.start + MIN_PERIOD && (began < stop.end || is_next())
}

/// When a write of `work` failed, if that was the last call of its run, and none is open.
fn final_failure(history: &History, work: &Work<'_>) -> Option<Micros> {
    let mut calls = history.calls.iter().rev().filter(|call| call.run == work.run);
    let (last, success) = (calls.next()?, work.rounds.last()?.began_at);
    let is_final = work.activity.is_write
        && !last.has_succeeded()
        && last.end.is_some()
        && last.activity.as_ref().is_some_and(|it| it.is_like(work.activity))
        && (success + MIN_PERIOD..success + MAX_SLOW_PERIOD).contains(&last.began_at)
        && history.step_at(last.began_at).is_some()
        && calls.all(|call| call.end.is_some());
    is_final.then_some(last.began_at)
}

/// Whether a similar lock was first taken after `end`, as when each job has its own.
fn has_newer_lock(history: &History, end: &Change) -> bool {
    is_numbered(&end.key)
        && history.store.changes_after(end.revision).iter().any(|later| {
            later.lease != 0
                && family(&later.key) == family(&end.key)
                && history.store.last_change_at(&later.key, end.revision).is_none()
        })
}

/// When `other` continued `work`, after the `stop` from its last success to its interruption.
/// Unless the copies have roles, each does its own work, so only a run that was idle takes over.
fn takeover(
    other: &Work<'_>,
    work: &Work<'_>,
    stop: Range<Micros>,
    has_roles: bool,
) -> Option<Micros> {
    let is_same = other.activity.is_like(work.activity);
    let first_after = |time| {
        let index = other.rounds.partition_point(|call| call.began_at <= time);
        other.rounds.get(index).map(|call| call.began_at)
    };
    let was_idle =
        first_after(stop.start.saturating_sub(2 * MAX_PERIOD)).is_none_or(|at| at > stop.start);
    first_after(stop.end).filter(|_| is_same && other.run != work.run && (has_roles || was_idle))
}

fn stopped_work(history: &History, last: &Call, period: Micros, stall: Range<Micros>) -> Finding {
    let Range { start: stopped, end } = stall;
    let (run, activity) = (last.run, last.activity.as_ref().expect("work has an activity"));
    let (copy, keys) = (copy_name(history, run), format_key(&activity.key));
    let [verb, past] = if activity.is_write { ["writing", "wrote"] } else { ["reading", "read"] };
    let mut later =
        history.calls.iter().filter(|it| (last.began_at + 1..end).contains(&it.began_at));
    let next = later.find(|call| call.run == run && !call.has_succeeded());
    let hangs = next.is_some_and(|call| call.end.is_none());
    let last = Row::for_call(history, last).into_proof("the last one that succeeded");
    Finding {
        key: Some(activity.key.clone()),
        until: Some(end),
        action: format!("stopped {verb} {keys}"),
        label: format!("stops {verb}"),
        explanation: vec![
            format!("{copy} {past} such keys about every {:.1} s", period as f64 / SECOND as f64),
            format!(
                "that stopped at {}, and no copy continued it for {}",
                format_seconds(stopped),
                format_seconds(end - stopped)
            ),
        ],
        evidence: [last].into_iter().chain(next.map(|it| Row::for_call(history, it))).collect(),
        fix: match hangs {
            true => "give each request a deadline, and retry it",
            false if history.has_locks() => {
                "catch errors inside the loop, and revoke the lock's lease if an unlock fails"
            }
            false => "catch errors inside the loop, and continue after a backoff",
        },
        ..Finding::error(FindingKind::NotRecovered, history, run, stopped)
    }
}

fn vacant_lock(history: &History, tenure: &LockTenure<'_>, expired: Micros) -> Finding {
    let (lock, end) = (tenure.name(), history.run_end_time(tenure.run));
    let expiry =
        tenure.until.map(|it| Row::for_change(history, it).into_proof("no holder followed"));
    Finding {
        key: Some(tenure.lock.start.clone()),
        until: Some(end),
        action: format!("did not compete for {lock} again"),
        label: "gives up".to_owned(),
        explanation: vec![
            format!("the holder's lease expired at {}", format_seconds(expired)),
            format!("no copy took the lock in the next {}", format_seconds(end - expired)),
        ],
        evidence: [Row::for_change(history, tenure.key_put)].into_iter().chain(expiry).collect(),
        fix: "when the session's lease is lost, create a new session and campaign again",
        recipe: Recipe::Election,
        ..Finding::error(FindingKind::NotRecovered, history, tenure.run, expired)
    }
}
