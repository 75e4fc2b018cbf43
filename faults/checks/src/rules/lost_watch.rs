//! A client's view converges: it restores each watch that a fault has ended.

use std::ops::Range;

use super::recovery::{Loss, RECOVERY_TIMEOUT, RecoveryTally};
use super::{Check, Coverage, Finding, FindingKind, Recipe, Row, copy_name, format_seconds};
use crate::history::{Change, History, Watch};
use crate::pluralize;
use crate::record::{Micros, SECOND};

/// How long a resumed watch must stay open to count as recovered.
const MIN_RESUMED_TIME: Micros = SECOND / 2;
/// Reads that are at least this far apart count as polling.
const MIN_POLL_INTERVAL: Micros = SECOND;

pub(super) const RELIST_ADVICE: &str =
    "after a compaction error, read the range again, and watch from that read's revision plus one";

pub(super) fn check(history: &History) -> Check {
    let mut tally = RecoveryTally::default();
    for (index, watch) in history.watches.iter().enumerate() {
        let Some(end) = watch.failure().filter(|end| history.step_at(end.at).is_some()) else {
            continue;
        };
        // A waiter may give up on its lock, and then needs no watch.
        if history.locks.covers(&watch.range) || repeats_compacted_request(history, watch) {
            continue;
        }
        let later = &history.watches[index + 1..];
        let rewatched =
            later.iter().find(|it| continues(it, watch, end.at)).map(|it| it.created_at);
        let polled = || {
            reads_instead(history, watch, end.at).filter(|_| retries(history, watch, later) == 0)
        };
        // The reads matter only if no watch followed soon.
        let recovered_at = match rewatched {
            Some(at) if at < end.at + RECOVERY_TIMEOUT => Some(at),
            _ => rewatched.into_iter().chain(polled()).min(),
        };
        tally.add(history, Loss::new(watch.run, end.at), recovered_at, |until| {
            finding(history, watch, end.at..until, retries(history, watch, later))
        });
    }
    // A member reports a compaction error only after it has created the watch.
    tally.is_pending |= history.watches.iter().any(|watch| {
        let has_resumed = watch.previous.is_some_and(|it| history.watches[it].failure().is_some());
        has_resumed && watch.end.is_none() && history.now < watch.created_at + MIN_RESUMED_TIME
    });
    let ended = |count| format!("faults ended {}", pluralize(count, "watch", "watches"));
    let otherwise = match history.watches.is_empty() {
        true => "no copy opened a watch",
        false => "no fault ended a watch, apart from those of locks",
    };
    Check {
        kind: FindingKind::NotRecovered,
        subject: "lost watches",
        claim: "watches recovered",
        coverage: Coverage::counted(tally.recovered, ended, otherwise),
        findings: tally.findings,
        is_pending: tally.is_pending,
    }
}

/// Whether `other` takes the place of `watch`, which failed at `time`. A first compaction error
/// counts, because it is judged on its own.
fn continues(other: &Watch, watch: &Watch, time: Micros) -> bool {
    other.run == watch.run
        && other.range.overlaps(&watch.range)
        && other.end.as_ref().is_none_or(|end| end.at > time)
        && !(watch.is_compacted() && other.start_revision <= watch.start_revision)
}

fn repeats_compacted_request(history: &History, watch: &Watch) -> bool {
    let previous = watch.previous.map(|index| &history.watches[index]);
    previous.is_some_and(|it| it.is_compacted() && watch.start_revision <= it.start_revision)
}

/// How often the client asked again for the revision that was compacted, after a first retry.
fn retries(history: &History, watch: &Watch, later: &[Watch]) -> usize {
    let alike = later.iter().filter(|other| other.run == watch.run && other.range == watch.range);
    alike.filter(|other| repeats_compacted_request(history, other)).count().saturating_sub(1)
}

/// When the client began to poll the range, or read it and found a change that it may have been
/// waiting for.
fn reads_instead(history: &History, watch: &Watch, time: Micros) -> Option<Micros> {
    let reads = history.runs[watch.run].observations.reads_since(time).iter();
    let mut reads = reads.filter(|it| it.range.overlaps(&watch.range)).map(|it| it.observation);
    let first = reads.next()?;
    let changes = history.store.changes_after(watch.start_revision - 1).iter();
    let mut changes = changes.take_while(|change| change.revision <= first.revision);
    let is_news =
        |it: &Change| watch.range.contains(&it.key) && !history.rewrites.contains(&it.revision);
    (reads.any(|read| read.at >= first.at + MIN_POLL_INTERVAL) || changes.any(is_news))
        .then_some(first.at)
}

fn finding(history: &History, watch: &Watch, outage: Range<Micros>, retries: usize) -> Finding {
    let Range { start: ended, end: until } = outage;
    let (copy, range) = (copy_name(history, watch.run), watch.range.name());
    let mut evidence = vec![Row::for_watch(history, watch)];
    evidence.extend(Row::for_failure(history, watch).map(|row| {
        let result = format!("{}; no working watch followed", row.result);
        row.into_proof(result)
    }));
    let later = format_seconds(until - ended);
    let outcome = match retries {
        0 => "but did not watch these keys again".to_owned(),
        _ => format!("and asked {} more times for the compacted revision", retries + 1),
    };
    Finding {
        key: Some(watch.range.start.clone()),
        until: Some(until),
        action: format!("stopped watching {range}"),
        label: "stops watching".to_owned(),
        explanation: vec![
            format!("a fault ended the watch at {}", format_seconds(ended)),
            format!("{copy} ran for another {later}, {outcome}"),
        ],
        evidence,
        fix: match watch.is_compacted() {
            true => RELIST_ADVICE,
            false => {
                "run the watch in a loop that backs off, reads the range again, and watches from \
                 that read's revision plus one"
            }
        },
        recipe: Recipe::Configuration,
        ..Finding::error(FindingKind::NotRecovered, history, watch.run, ended)
    }
}
