//! Detects a client that missed a change between reading a range and starting to watch it.
//!
//! A watch without a preceding read is reported only if it resumed an earlier watch, and only as a
//! warning, because the program may want nothing but notifications.

use std::collections::BTreeSet;

use super::{
    Check, Coverage, Finding, FindingKind, Recipe, Row, Severity, copy_name, format_seconds,
};
use crate::history::{Change, EndCause, History, Watch};
use crate::keys::{KeyRange, format_key};
use crate::pluralize;
use crate::record::{Micros, SECOND};

/// How long a client has to observe, by other means, a change that its watch skipped.
const GRACE_PERIOD: Micros = 10 * SECOND;
/// A read at least this long after the start of a watch counts as polling.
const POLL_THRESHOLD: Micros = SECOND;

pub(super) fn check(history: &History) -> Check {
    let (mut findings, mut is_pending) = (Vec::<Finding>::new(), false);
    let mut reported: BTreeSet<(usize, &KeyRange)> = BTreeSet::new();
    for watch in &history.watches {
        let copy = history.runs[watch.run].copy;
        if reported.contains(&(copy, &watch.range)) {
            continue;
        }
        let Some(change) = find_missed_change(history, watch) else { continue };
        if history.now < deadline(watch, change) {
            is_pending |= watch.end.is_none() && history.runs[watch.run].exit.is_none();
        } else if watch.is_open_at(deadline(watch, change)) {
            reported.insert((copy, &watch.range));
            findings.push(finding(history, watch, change));
        }
    }
    Check {
        kind: FindingKind::MissedChange,
        subject: "missed changes",
        claim: "no change was missed",
        coverage: coverage(history),
        findings,
        is_pending,
    }
}

fn deadline(watch: &Watch, change: &Change) -> Micros {
    watch.created_at.max(change.at) + GRACE_PERIOD
}

/// The revision up to which the client assumes its view of the range to be complete when it opens
/// `watch`.
fn known_revision(history: &History, watch: &Watch) -> Option<i64> {
    if let Some(read) = watch.baseline {
        return Some(read.revision);
    }
    let previous = &history.watches[watch.previous?];
    let reads = history.runs[watch.run].observations.reads_since(previous.failure()?.at);
    (!reads.iter().any(|read| read.range.overlaps(&watch.range)))
        .then_some(previous.start_revision - 1)
}

/// Finds a change that `watch` skipped, and that the client did not observe by other means.
fn find_missed_change<'a>(history: &'a History, watch: &Watch) -> Option<&'a Change> {
    let (store, known) = (&history.store, known_revision(history, watch)?);
    // Ignore a watch that ended within the grace period, because it cannot have left the client
    // stale for long.
    watch.end.as_ref().is_none_or(|end| end.at >= watch.created_at + GRACE_PERIOD).then_some(())?;
    let exists =
        |key, revision| store.last_change_at(key, revision).is_some_and(|it| it.value.is_some());
    let skipped = store
        .changes_after(known)
        .iter()
        .take_while(|change| change.revision < watch.start_revision);
    let mut skipped = skipped.filter(|change| {
        watch.range.contains(&change.key)
            && watch.passes_filters(change.value.is_some())
            && store
                .last_change_at(&change.key, watch.start_revision - 1)
                .is_some_and(|it| it.revision == change.revision)
            && (change.value.is_some() || exists(&change.key, known))
    });
    skipped
        .find(|change| !has_observed_change(history, watch, change))
        .filter(|_| !is_polling(history, watch))
}

fn has_observed_change(history: &History, watch: &Watch, change: &Change) -> bool {
    let (observations, deadline) = (&history.runs[watch.run].observations, deadline(watch, change));
    // Only reads that the client made on its own count: a read forced by a later fault does not,
    // and neither does the event of a later rewrite by the supervisor.
    let own_reads_end = match &watch.end {
        None => Micros::MAX,
        Some(end) if end.cause == EndCause::Client => end.at + GRACE_PERIOD,
        Some(end) => end.at,
    };
    let is_read = observations.reads_of(&change.key).any(|read| {
        // Accept a read made while the watch was being created: the supervisor may have delayed the
        // creation, and the client need not wait for it.
        let is_concurrent = (watch.requested_at..=watch.created_at).contains(&read.at);
        is_concurrent
            || (read.revision >= change.revision && read.at <= own_reads_end.max(deadline))
    });
    let is_news = |revision: i64| {
        revision == change.revision
            || (revision > change.revision && !history.rewrites.contains(&revision))
    };
    let mut later = history.store.key_changes(&change.key, change.revision);
    is_read
        || observations.events_of(&change.key).any(|it| is_news(it.revision) && it.at <= deadline)
        || later.any(|it| {
            it.at <= deadline && history.writer_of(it).is_some_and(|call| call.run == watch.run)
        })
}

/// Whether the client polls: it also reads the range while its watch is healthy, or after timing
/// out on an event, and so eventually catches up.
fn is_polling(history: &History, watch: &Watch) -> bool {
    let same_range =
        history.watches.iter().filter(|it| it.run == watch.run && it.range == watch.range);
    let observations = &history.runs[watch.run].observations;
    same_range.into_iter().any(|watch| {
        let reads = observations.reads_since(watch.created_at + POLL_THRESHOLD).iter();
        let timeout = watch.end.as_ref().filter(|end| {
            end.cause == EndCause::Client
                && watch.last_event_at.is_none()
                && end.at > watch.created_at + POLL_THRESHOLD
        });
        let mut reads = reads.take_while(|read| match timeout {
            Some(end) => read.observation.at < end.at + POLL_THRESHOLD,
            None => watch.is_open_at(read.observation.at + POLL_THRESHOLD),
        });
        // Ignore reads during a fault: a frozen member reports the end of a watch late, so the
        // watch may only appear to be open.
        let is_fault_free = |at: Micros| history.heal_time(at) == Some(at);
        reads.any(|read| read.range.covers(&watch.range) && is_fault_free(read.observation.at))
    })
}

fn finding(history: &History, watch: &Watch, change: &Change) -> Finding {
    let (copy, key, range) =
        (copy_name(history, watch.run), format_key(&change.key), watch.range.name());
    let previous = watch.previous.map(|index| &history.watches[index]);
    // If the previous watch failed after the read, it is the one that was resumed incorrectly.
    let failed = previous.filter(|it| {
        it.failure().is_some_and(|end| watch.baseline.is_none_or(|read| read.at < end.at))
    });
    let read = watch.baseline.map(|read| Row {
        revision: Some(read.revision),
        ..Row::for_call(history, &history.calls[read.call])
    });
    let skip = format!("skipped revision {}, which changed {key}", change.revision);
    let proof = Row::for_watch(history, watch).into_proof(match watch.request.start_revision {
        0 => format!("started from now, and so {skip}"),
        _ => skip,
    });
    let mut evidence = Vec::from_iter(read);
    evidence.extend(failed.and_then(|failed| Row::for_failure(history, failed)));
    evidence.push(Row::for_change(history, change));
    evidence.sort_by_key(|row| row.at);
    evidence.push(proof);
    let before = match watch.baseline {
        Some(read) => format!("read {range} at revision {}", read.revision),
        None => format!("watched {range} until that watch failed"),
    };
    let stale =
        format_seconds(watch.end.as_ref().map_or(history.now, |end| end.at) - watch.created_at);
    Finding {
        kind: FindingKind::MissedChange,
        severity: if watch.baseline.is_some() { Severity::Error } else { Severity::Warning },
        copies: vec![history.runs[watch.run].copy],
        key: Some(change.key.clone()),
        at: watch.created_at,
        until: None,
        action: format!("missed a change of {key}"),
        label: "misses a change".to_owned(),
        explanation: vec![
            format!("{copy} {before}, but then watched from revision {}", watch.start_revision),
            format!("for {stale}, nothing told it of revision {}", change.revision),
        ],
        evidence,
        fix: match failed.and_then(Watch::failure).map(|end| &end.cause) {
            None => "start the watch at the revision in the read's response header, plus one",
            Some(EndCause::Compacted) => {
                "after a compaction error, read the range again, and watch from that read's \
                 revision plus one"
            }
            Some(_) => {
                "resume a failed watch at the last event's revision plus one, or read the range \
                 again and watch from that read's revision plus one"
            }
        },
        recipe: Recipe::Configuration,
        earlier_fault: None,
        output: Vec::new(),
    }
}

fn coverage(history: &History) -> Coverage {
    let watches = Vec::from_iter(history.watches.iter().filter(|watch| {
        let mut reads = history.runs[watch.run].observations.reads_since(watch.requested_at).iter();
        let is_read = known_revision(history, watch).is_some()
            || reads.any(|it| it.range.covers(&watch.range));
        is_read && !history.locks.covers(&watch.range)
    }));
    let rewritten =
        history.rewrites.iter().filter_map(|it| history.store.changes_after(it - 1).first());
    let races = rewritten.filter(|change| {
        watches.iter().filter(|watch| watch.range.contains(&change.key)).any(|watch| {
            let observations = &history.runs[watch.run].observations;
            let mut seen =
                observations.events_of(&change.key).chain(observations.reads_of(&change.key));
            seen.any(|observation| observation.revision >= change.revision)
        })
    });
    let idle = |reason: &str| Coverage::NotChecked(reason.to_owned());
    match races.count() {
        _ if history.watches.is_empty() => idle("no copy opened a watch"),
        _ if history.watches.iter().all(|it| history.locks.covers(&it.range)) => {
            idle("the copies watched only locks")
        }
        _ if watches.is_empty() => idle("no copy read a whole range that it watched"),
        0 if !history.rewrites.is_empty() => idle("no rewrite fell between a read and its watch"),
        0 => idle("the watched ranges had no keys; create one before the program starts"),
        races => Coverage::Checked(format!(
            "the copies saw {}",
            pluralize(races, "rewritten key", "rewritten keys")
        )),
    }
}
