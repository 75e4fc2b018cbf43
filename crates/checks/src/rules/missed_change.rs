//! A copy has read a range and watched it, but the watch started beyond a change.
//!
//! Without the read it is only a warning about a resumed watch, because the program may want no
//! more than notifications.

use std::collections::BTreeSet;

use super::{Check, Coverage, Finding, Kind, Recipe, Row, Severity, copy_name, seconds};
use crate::count;
use crate::history::{Cause, Change, History, Watch};
use crate::keys::{KeyRange, shown_key};
use crate::record::{Micros, SECOND};

/// How long a copy gets to learn of a change that its open watch has skipped.
const GRACE: Micros = 10 * SECOND;
/// A read that comes so long after its watch has started is periodic.
const SETTLED: Micros = SECOND;

pub(super) fn check(history: &History) -> Check {
    let (mut findings, mut is_pending) = (Vec::<Finding>::new(), false);
    let mut accused: BTreeSet<(usize, &KeyRange)> = BTreeSet::new();
    for watch in &history.watches {
        let copy = history.runs[watch.run].copy;
        if accused.contains(&(copy, &watch.range)) {
            continue;
        }
        let Some(change) = missed(history, watch) else { continue };
        if history.now < deadline(watch, change) {
            is_pending |= watch.end.is_none() && history.runs[watch.run].exit.is_none();
        } else if watch.is_open_at(deadline(watch, change)) {
            accused.insert((copy, &watch.range));
            findings.push(finding(history, watch, change));
        }
    }
    Check {
        kind: Kind::MissedChange,
        subject: "missed changes",
        claim: "no change was missed",
        coverage: coverage(history),
        findings,
        is_pending,
    }
}

fn deadline(watch: &Watch, change: &Change) -> Micros {
    watch.created.max(change.at) + GRACE
}

/// The revision up to which the copy believes that it knows the range.
fn known_revision(history: &History, watch: &Watch) -> Option<i64> {
    if let Some(read) = watch.baseline {
        return Some(read.revision);
    }
    let previous = &history.watches[watch.previous?];
    let reads = history.runs[watch.run].knowledge.reads_since(previous.failure()?.at);
    (!reads.iter().any(|read| read.range.overlaps(&watch.range))).then_some(previous.start - 1)
}

/// A change that `watch` has skipped, and of which its copy has not learned otherwise.
fn missed<'a>(history: &'a History, watch: &Watch) -> Option<&'a Change> {
    let (store, known) = (&history.store, known_revision(history, watch)?);
    // A watch that was over immediately cannot have left a copy unaware for long.
    watch.end.as_ref().is_none_or(|end| end.at >= watch.created + GRACE).then_some(())?;
    let exists = |key, revision| store.at(key, revision).is_some_and(|it| it.value.is_some());
    let skipped = store.after(known).iter().take_while(|change| change.revision < watch.start);
    let mut skipped = skipped.filter(|change| {
        watch.range.contains(&change.key)
            && watch.reports(change.value.is_some())
            && store
                .at(&change.key, watch.start - 1)
                .is_some_and(|it| it.revision == change.revision)
            && (change.value.is_some() || exists(&change.key, known))
    });
    skipped.find(|change| !has_learned(history, watch, change)).filter(|_| !polls(history, watch))
}

fn has_learned(history: &History, watch: &Watch, change: &Change) -> bool {
    let (knowledge, deadline) = (&history.runs[watch.run].knowledge, deadline(watch, change));
    // A read that a later fault has forced on the copy is no excuse, nor is a later rewrite.
    let own_reads_end = match &watch.end {
        None => Micros::MAX,
        Some(end) if end.cause == Cause::Client => end.at + GRACE,
        Some(end) => end.at,
    };
    let is_read = knowledge.reads_of(&change.key).any(|read| {
        // The program did not have to wait for a watch that the test was holding.
        let is_concurrent = (watch.requested..=watch.created).contains(&read.at);
        is_concurrent
            || (read.revision >= change.revision && read.at <= own_reads_end.max(deadline))
    });
    let is_news = |revision: i64| {
        revision == change.revision
            || (revision > change.revision && !history.rewrites.contains(&revision))
    };
    let mut later = history.store.of_key(&change.key, change.revision);
    is_read
        || knowledge.events_of(&change.key).any(|it| is_news(it.revision) && it.at <= deadline)
        || later.any(|it| {
            it.at <= deadline && history.author(it).is_some_and(|call| call.run == watch.run)
        })
}

/// Whether the copy also reads the range while its watch works, or when it has waited long enough
/// for an event, and so corrects itself in time.
fn polls(history: &History, watch: &Watch) -> bool {
    let alike = history.watches.iter().filter(|it| it.run == watch.run && it.range == watch.range);
    let knowledge = &history.runs[watch.run].knowledge;
    alike.into_iter().any(|watch| {
        let reads = knowledge.reads_since(watch.created + SETTLED).iter();
        let timeout = watch.end.as_ref().filter(|end| {
            end.cause == Cause::Client
                && watch.last_events.is_none()
                && end.at > watch.created + SETTLED
        });
        let mut reads = reads.take_while(|read| match timeout {
            Some(end) => read.sighting.at < end.at + SETTLED,
            None => watch.is_open_at(read.sighting.at + SETTLED),
        });
        // A frozen member reports the end of a watch late.
        let is_calm = |at: Micros| history.healed_after(at) == Some(at);
        reads.any(|read| read.range.covers(&watch.range) && is_calm(read.sighting.at))
    })
}

fn finding(history: &History, watch: &Watch, change: &Change) -> Finding {
    let (copy, key, range) =
        (copy_name(history, watch.run), shown_key(&change.key), watch.range.name());
    let previous = watch.previous.map(|index| &history.watches[index]);
    // A watch that has failed since the read is the one that was resumed wrongly.
    let failed = previous.filter(|it| {
        it.failure().is_some_and(|end| watch.baseline.is_none_or(|read| read.at < end.at))
    });
    let read = watch.baseline.map(|read| Row {
        revision: Some(read.revision),
        ..Row::of_call(history, &history.calls[read.call])
    });
    let skip = format!("skipped revision {}, which changed {key}", change.revision);
    let proof = Row::of_watch(history, watch).proving(match watch.request.start_revision {
        0 => format!("started from now, and so {skip}"),
        _ => skip,
    });
    let mut evidence = Vec::from_iter(read);
    evidence.extend(failed.and_then(|failed| Row::of_failure(history, failed)));
    evidence.push(Row::of_change(history, change));
    evidence.sort_by_key(|row| row.at);
    evidence.push(proof);
    let before = match watch.baseline {
        Some(read) => format!("read {range} at revision {}", read.revision),
        None => format!("watched {range} until that watch failed"),
    };
    let stale = seconds(watch.end.as_ref().map_or(history.now, |end| end.at) - watch.created);
    Finding {
        kind: Kind::MissedChange,
        severity: if watch.baseline.is_some() { Severity::Error } else { Severity::Warning },
        copies: vec![history.runs[watch.run].copy],
        key: Some(change.key.clone()),
        at: watch.created,
        until: None,
        deed: format!("missed a change of {key}"),
        label: "misses a change".to_owned(),
        story: vec![
            format!("{copy} {before}, but then watched from revision {}", watch.start),
            format!("for {stale}, nothing told it of revision {}", change.revision),
        ],
        evidence,
        fix: match failed.and_then(Watch::failure).map(|end| &end.cause) {
            None => "start the watch at the revision in the read's response header, plus one",
            Some(Cause::Compacted) => {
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
        let mut reads = history.runs[watch.run].knowledge.reads_since(watch.requested).iter();
        let is_read = known_revision(history, watch).is_some()
            || reads.any(|it| it.range.covers(&watch.range));
        is_read && !history.locks.cover(&watch.range)
    }));
    let rewritten = history.rewrites.iter().filter_map(|it| history.store.after(it - 1).first());
    let races = rewritten.filter(|change| {
        watches.iter().filter(|watch| watch.range.contains(&change.key)).any(|watch| {
            let knowledge = &history.runs[watch.run].knowledge;
            let mut seen = knowledge.events_of(&change.key).chain(knowledge.reads_of(&change.key));
            seen.any(|sighting| sighting.revision >= change.revision)
        })
    });
    let idle = |reason: &str| Coverage::Idle(reason.to_owned());
    match races.count() {
        _ if history.watches.is_empty() => idle("no copy opened a watch"),
        _ if history.watches.iter().all(|it| history.locks.cover(&it.range)) => {
            idle("the copies watched only locks")
        }
        _ if watches.is_empty() => idle("no copy read a whole range that it watched"),
        0 if !history.rewrites.is_empty() => idle("no rewrite fell between a read and its watch"),
        0 => idle("the watched ranges had no keys; create one before the program starts"),
        races => Coverage::Checked(format!(
            "the copies saw {}",
            count(races, "rewritten key", "rewritten keys")
        )),
    }
}
