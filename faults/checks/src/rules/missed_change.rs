//! A client's view converges: each watch begins where its read, or its previous watch, has ended.
//!
//! A gap is a bug even if no key in the range happened to change during it.

use std::collections::BTreeSet;

use super::lost_watch::RELIST_ADVICE;
use super::{Check, Coverage, Finding, FindingKind, Recipe, Row, copy_name, format_seconds};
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
    for (watch, until) in history.watches.iter().zip(watched_until(history)) {
        let copy = history.runs[watch.run].copy;
        // A watch that ends within the grace period cannot leave the client stale for long.
        let is_brief = until < watch.created_at + GRACE_PERIOD;
        if is_brief || reported.contains(&(copy, &watch.range)) {
            continue;
        }
        let change = find_missed_change(history, watch);
        if (change.is_none() && !leaves_gap(history, watch)) || is_polling(history, watch) {
            continue;
        }
        let deadline = change.map_or(watch.created_at + GRACE_PERIOD, |it| deadline(watch, it));
        if history.now < deadline {
            is_pending |= until == Micros::MAX && history.runs[watch.run].exit.is_none();
        } else if until > deadline {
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

/// Until when the client relied on each watch; `Micros::MAX` if it still does. A long poll that is
/// renewed at once, and without a read, counts as the same watch.
fn watched_until(history: &History) -> Vec<Micros> {
    let end_time = |watch: &Watch| watch.end.as_ref().map_or(Micros::MAX, |end| end.at);
    let mut until = Vec::from_iter(history.watches.iter().map(end_time));
    for (index, watch) in history.watches.iter().enumerate().rev() {
        let Some(previous) = watch.previous else { continue };
        let (earlier, read) =
            (&history.watches[previous], |it: &Watch| it.baseline.map(|read| read.call));
        let is_renewal = earlier.end.as_ref().is_some_and(|end| {
            end.cause == EndCause::Client && watch.requested_at < end.at + POLL_THRESHOLD
        });
        if is_renewal && read(earlier) == read(watch) {
            until[previous] = until[index];
        }
    }
    until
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
    skipped.find(|change| !has_observed_change(history, watch, change))
}

/// Whether the client would have missed a change just before `watch`.
fn leaves_gap(history: &History, watch: &Watch) -> bool {
    let follows_read = watch.baseline.is_some() && watch.request.start_revision == 0;
    (follows_read || resumes_too_late(history, watch))
        && !is_read_again(history, watch)
        && !has_other_watch(history, watch)
}

/// Whether `watch` replaces a failed one, without a read, beyond the revision that had reached.
fn resumes_too_late(history: &History, watch: &Watch) -> bool {
    let Some(previous) = watch.previous.map(|index| &history.watches[index]) else { return false };
    let Some(end) = previous.failure() else { return false };
    let reached = match previous.is_compacted() {
        true if previous.last_event_at.is_none() => previous.start_revision - 1,
        _ => previous.reached_revision.max(previous.start_revision - 1),
    };
    // A client may replace a silent watch, and read, before the member reports its end.
    let since = end.at.min(previous.last_event_at.unwrap_or(previous.requested_at));
    let reads = history.runs[watch.run].observations.reads_since(since).iter();
    let mut reads = reads.take_while(|read| read.observation.at <= watch.created_at);
    (watch.request.start_revision == 0 || watch.start_revision > reached + 1)
        && !reads.any(|read| read.range.overlaps(&watch.range))
}

/// Until when the client's reads are its own idea, and not forced by a later fault.
fn own_reads_end(watch: &Watch) -> Micros {
    match &watch.end {
        None => Micros::MAX,
        Some(end) if end.cause == EndCause::Client => end.at + GRACE_PERIOD,
        Some(end) => end.at,
    }
}

fn is_read_again(history: &History, watch: &Watch) -> bool {
    let reads = history.runs[watch.run].observations.reads_since(watch.requested_at).iter();
    let mut reads = reads.take_while(|read| read.observation.at <= own_reads_end(watch));
    reads.any(|read| read.range.overlaps(&watch.range))
}

/// Whether another watch of the run was reporting the same changes when `watch` began.
fn has_other_watch(history: &History, watch: &Watch) -> bool {
    history.watches.iter().any(|other| {
        other.run == watch.run
            && other.created_at < watch.created_at
            && other.is_open_at(watch.created_at)
            && other.range.covers(&watch.range)
    })
}

fn has_observed_change(history: &History, watch: &Watch, change: &Change) -> bool {
    let (observations, deadline) = (&history.runs[watch.run].observations, deadline(watch, change));
    let is_read = observations.reads_of(&change.key).any(|read| {
        // Accept a read made while the watch was being created: the supervisor may have delayed the
        // creation, and the client need not wait for it.
        let is_concurrent = (watch.requested_at..=watch.created_at).contains(&read.at);
        is_concurrent
            || (read.revision >= change.revision && read.at <= own_reads_end(watch).max(deadline))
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
        reads.any(|read| {
            read.range.covers(&watch.range) && history.is_fault_free(read.observation.at)
        })
    })
}

fn finding(history: &History, watch: &Watch, change: Option<&Change>) -> Finding {
    let (copy, range) = (copy_name(history, watch.run), watch.range.name());
    let previous = watch.previous.map(|index| &history.watches[index]);
    // If the previous watch failed after the read, it is the one that was resumed incorrectly.
    let failed = previous.filter(|it| {
        it.failure().is_some_and(|end| watch.baseline.is_none_or(|read| read.at < end.at))
    });
    let read = watch.baseline.map(|read| Row {
        revision: Some(read.revision),
        ..Row::for_call(history, &history.calls[read.call])
    });
    let skip = match change {
        Some(it) => {
            format!("skipped revision {}, which changed {}", it.revision, format_key(&it.key))
        }
        None => "skipped whatever had changed meanwhile".to_owned(),
    };
    let proof = Row::for_watch(history, watch).into_proof(match watch.request.start_revision {
        0 => format!("started from now, and so {skip}"),
        _ => skip,
    });
    let mut evidence = Vec::from_iter(read);
    evidence.extend(failed.and_then(|failed| Row::for_failure(history, failed)));
    evidence.extend(change.map(|change| Row::for_change(history, change)));
    evidence.sort_by_key(|row| row.at);
    evidence.push(proof);
    let before = match watch.baseline {
        Some(read) => format!("read {range} at revision {}", read.revision),
        None => format!("watched {range} until that watch failed"),
    };
    let stale =
        format_seconds(watch.end.as_ref().map_or(history.now, |end| end.at) - watch.created_at);
    Finding {
        key: Some(change.map_or(&watch.range.start, |change| &change.key).clone()),
        action: match change {
            Some(change) => format!("missed a change of {}", format_key(&change.key)),
            None => format!("left a gap in its watch of {range}"),
        },
        label: "misses a change".to_owned(),
        explanation: vec![
            format!("{copy} {before}, but then watched from revision {}", watch.start_revision),
            match change {
                Some(change) => {
                    format!("for {stale}, nothing told it of revision {}", change.revision)
                }
                None => format!("for {stale}, it did not read the range to find a skipped change"),
            },
        ],
        evidence,
        fix: match failed.and_then(Watch::failure).map(|end| &end.cause) {
            None if watch.request.start_revision > 0 => {
                "read all pages at the first one's revision, and watch from that revision plus one"
            }
            None => "start the watch at the revision in the read's response header, plus one",
            Some(EndCause::Compacted) => RELIST_ADVICE,
            Some(_) => {
                "resume a failed watch at the last event's revision plus one, or read the range \
                 again and watch from that read's revision plus one"
            }
        },
        recipe: Recipe::Configuration,
        ..Finding::error(FindingKind::MissedChange, history, watch.run, watch.created_at)
    }
}

fn coverage(history: &History) -> Coverage {
    let is_read = |watch: &Watch| {
        let mut reads = history.runs[watch.run].observations.reads.iter();
        reads.any(|read| read.range.overlaps(&watch.range))
    };
    let watches = history.watches.iter().filter(|watch| !history.locks.covers(&watch.range));
    let is_always_empty = |watch: &Watch| history.store.changes_in_range(&watch.range).is_empty();
    let latest = history.runs.iter().flat_map(|run| run.latest_watches.values());
    let mut latest = latest.map(|index| &history.watches[*index]);
    if let Some(watch) =
        latest.find(|it| !history.locks.covers(&it.range) && !is_read(it) && is_always_empty(it))
    {
        let remedy = format!(
            "the watch of {} had no key to report; create one with --setup",
            watch.range.name()
        );
        return Coverage::Blocked { key: watch.range.start.clone(), remedy };
    }
    let is_judged = |watch: &&Watch| {
        let is_brief =
            watch.end.as_ref().is_some_and(|end| end.at < watch.created_at + GRACE_PERIOD);
        is_read_again(history, watch)
            || (known_revision(history, watch).is_some()
                && !(is_brief && leaves_gap(history, watch)))
    };
    let otherwise = match watches.clone().next() {
        _ if history.watches.is_empty() => "no copy opened a watch",
        None => "the copies watched only locks",
        Some(_) => "no lasting watch followed a read or a failed watch",
    };
    let gapless =
        |count| format!("{} without a gap", pluralize(count, "watch began", "watches began"));
    Coverage::counted(watches.filter(is_judged).count(), gapless, otherwise)
}
