//! A name that the copies declare has one holder: never two, and not none for long after a fault.

use std::collections::HashMap;

use bytes::Bytes;

use super::recovery::RECOVERY_TIMEOUT;
use super::{Cause, Check, Coverage, Finding, FindingKind, Recipe, Row, copy_name, format_seconds};
use crate::history::{History, Hold};
use crate::keys::{family, format_key, is_numbered};
use crate::pluralize;
use crate::record::{Impairment, Micros, SECOND, Target};

/// How long a holder that the test has paused may take to notice its loss after it resumes.
const RESUME_GRACE: Micros = 2 * SECOND;
/// Shorter overlaps may be an effect of reading the copies' output separately.
const MIN_OVERLAP: Micros = SECOND / 4;
/// A name with a more recent holder does not delay the next fault.
const MIN_VACANCY: Micros = 3 * SECOND;
/// A name that has been held this often is meant to be held again.
const MIN_STANDING_HOLDS: usize = 3;

/// A period in which two copies held the same name, and both were running.
#[derive(Clone, Copy)]
pub(crate) struct Overlap {
    pub(crate) former: Hold,
    pub(crate) successor: Hold,
    pub(crate) from: Micros,
    pub(crate) until: Micros,
}

/// `holds` must be sorted by their start.
pub(crate) fn overlaps(history: &History, holds: &[Hold]) -> Vec<Overlap> {
    let mut found = Vec::new();
    for (index, &former) in holds.iter().enumerate() {
        let later = holds[index + 1..].iter().take_while(|later| later.from < former.until);
        for &successor in later.filter(|later| later.run != former.run) {
            let (from, until) = (successor.from, former.until.min(successor.until));
            found.extend(outside_pauses(history, Overlap { former, successor, from, until }));
        }
    }
    found.retain(|overlap| overlap.until >= overlap.from + MIN_OVERLAP);
    found
}

/// The parts of `overlap` in which neither holder was paused, or had only just resumed.
fn outside_pauses(history: &History, mut overlap: Overlap) -> Vec<Overlap> {
    let holders =
        [overlap.former, overlap.successor].map(|it| Target::Copy(history.runs[it.run].copy));
    let pauses = history.outages.iter().filter(|it| it.impairment == Impairment::Paused);
    let mut parts = Vec::new();
    for pause in pauses.filter(|pause| holders.contains(&pause.target)) {
        parts.push(Overlap { until: overlap.until.min(pause.from), ..overlap });
        overlap.from = overlap.from.max(pause.until.unwrap_or(history.now) + RESUME_GRACE);
    }
    parts.push(overlap);
    parts
}

pub(super) fn check_exclusion(history: &History) -> Check {
    let (mut findings, mut count, mut is_pending) = (Vec::new(), 0, false);
    for (name, holds) in history.holds() {
        let overlaps = overlaps(history, &holds);
        let first = overlaps.iter().min_by_key(|overlap| overlap.from);
        findings.extend(first.map(|first| two_holders(history, name, first, &overlaps)));
        is_pending |= overlaps.is_empty() && may_soon_overlap(history, &holds);
        count += holds.len();
    }
    let tenures = history.tenures();
    let declared = |count| format!("the copies declared {}", pluralize(count, "hold", "holds"));
    let lost =
        tenures.iter().find(|it| it.until.is_some_and(|end| history.expired_put(end).is_some()));
    let coverage = match lost.filter(|_| locks_guard_outside_work(history)) {
        Some(tenure) => Coverage::Blocked {
            key: tenure.lock.start.clone(),
            remedy: format!(
                "the lock {0} protects no write, so two holders would go unnoticed; print the line \
                 `coracle: holds {0}` every second while holding it",
                tenure.name()
            ),
        },
        None if count > 0 && history.runs.iter().all(|run| run.copy == 0) => Coverage::Blocked {
            key: history.holds().next().map(|(name, _)| name.to_owned().into()).unwrap_or_default(),
            remedy: "one copy cannot overlap with another; pass --copies=2 or more".to_owned(),
        },
        None => Coverage::counted(count, declared, "no copy printed `coracle: holds NAME`"),
    };
    Check {
        kind: FindingKind::TwoHolders,
        subject: "overlapping holders",
        claim: "no name had two holders",
        coverage,
        findings,
        is_pending,
    }
}

/// Whether two runs hold the name now, or a holder has only just resumed.
fn may_soon_overlap(history: &History, holds: &[Hold]) -> bool {
    let mut current = holds.iter().filter(|hold| hold.until == history.now).map(|hold| hold.run);
    let pauses = history.outages.iter().filter(|it| it.impairment == Impairment::Paused);
    let mut resumptions = pauses.filter_map(|pause| pause.until);
    current.next().is_some_and(|first| current.any(|run| run != first))
        || resumptions.any(|resumed| history.now < resumed + RESUME_GRACE + MIN_VACANCY)
}

/// Whether neither writes nor declarations show what a holder does with its lock.
fn locks_guard_outside_work(history: &History) -> bool {
    !history.has_declarations() && !history.has_writes_under_locks()
}

pub(super) fn check_succession(history: &History) -> Check {
    let (mut findings, mut names, mut is_pending) = (Vec::new(), 0, false);
    let timeout = RECOVERY_TIMEOUT + history.longest_ttl();
    let mut newest_names = HashMap::<Vec<u8>, Micros>::new();
    for (name, holds) in history.holds() {
        let newest = newest_names.entry(family(name.as_bytes())).or_default();
        *newest = holds[0].from.max(*newest);
    }
    for (name, holds) in history.holds() {
        names += 1;
        // Names such as job-1 and job-2 follow each other, and need no successor of their own.
        let is_superseded = |last: Hold| {
            is_numbered(name.as_bytes()) && newest_names[&family(name.as_bytes())] > last.until
        };
        let is_standing =
            |last| holds.len() >= MIN_STANDING_HOLDS || ends_in_a_fault(history, last);
        let mut last = holds[0];
        for next in holds[1..].iter().map(Some).chain([None]) {
            let filled = next.map_or(history.now, |next| next.from);
            if filled > last.until
                && history.step_at(filled).is_some()
                && is_standing(last)
                && !is_superseded(last)
            {
                match history.longest_rest(last.until, filled) >= timeout {
                    true => findings.push(no_holder(history, name, last, filled)),
                    false => is_pending |= next.is_none() && filled > last.until + MIN_VACANCY,
                }
            }
            last = next.copied().filter(|next| next.until > last.until).unwrap_or(last);
        }
    }
    let held = |count| format!("the copies held {}", pluralize(count, "name", "names"));
    Check {
        kind: FindingKind::NoHolder,
        subject: "missing holders",
        claim: "a new holder always followed",
        coverage: Coverage::counted(names, held, "no copy printed `coracle: holds NAME`"),
        findings,
        is_pending,
    }
}

/// A holder's last heartbeat precedes the fault that stops it.
fn ends_in_a_fault(history: &History, hold: Hold) -> bool {
    history.step_at(hold.until + if hold.is_released { 0 } else { MIN_VACANCY }).is_some()
}

fn hold_row(history: &History, name: &str, hold: Hold) -> Row {
    let request = format!("holds {}", format_key(name.as_bytes()));
    Row::for_event(hold.from, copy_name(history, hold.run), request)
        .with_result(format!("until {}", format_seconds(hold.until)))
}

fn two_holders(history: &History, name: &str, first: &Overlap, all: &[Overlap]) -> Finding {
    let Overlap { former, successor, from, until } = *first;
    let (copy, other) = (copy_name(history, former.run), copy_name(history, successor.run));
    let mut periods = Vec::from_iter(all.iter().map(|overlap| overlap.from..overlap.until));
    periods.sort_by_key(|period| period.start);
    let (mut total, mut counted) = (0, 0);
    for period in periods {
        total += period.end.saturating_sub(period.start.max(counted));
        counted = counted.max(period.end);
    }
    let seconds = |time: Micros| format!("{:.1} s", time as f64 / SECOND as f64);
    let proof = format!("both held it for {}", seconds(until - from));
    Finding {
        key: Some(Bytes::copy_from_slice(name.as_bytes())),
        action: format!("held {} together with {other}", format_key(name.as_bytes())),
        label: "two holders".to_owned(),
        explanation: vec![
            format!("{copy} and {other} both held it from {}", format_seconds(from)),
            format!("it had several holders for {} of the run", seconds(total)),
        ],
        evidence: vec![
            hold_row(history, name, former),
            hold_row(history, name, successor).into_proof(proof),
        ],
        fix: "start working only once a response has shown your own key first; stop one TTL after \
              sending the last keep-alive that succeeded, and when the program is killed",
        recipe: Recipe::Election,
        ..Finding::error(FindingKind::TwoHolders, history, former.run, from)
    }
}

fn no_holder(history: &History, name: &str, last: Hold, filled: Micros) -> Finding {
    let (shown, vacancy) = (format_key(name.as_bytes()), format_seconds(filled - last.until));
    let at = last.until;
    let revision = history
        .store
        .changes_after(0)
        .iter()
        .rfind(|it| it.at < filled)
        .map_or(0, |it| it.revision);
    let lock_keys =
        history.store.keys().filter(|key| history.lock_ranges().any(|it| it.contains(key)));
    let puts = lock_keys.filter_map(|key| history.store.last_change_at(key, revision));
    let leftover =
        puts.filter(|put| put.value.is_some() && put.at <= at).min_by_key(|it| it.create_revision);
    let leftover_row =
        leftover.map(|put| Row::for_change(history, put).with_result("this key stayed"));
    let proof = hold_row(history, name, last).into_proof(format!("then none for {vacancy}"));
    Finding {
        key: Some(Bytes::copy_from_slice(name.as_bytes())),
        cause: Cause { from: at, until: at + MIN_VACANCY },
        until: Some(filled),
        action: format!("had no successor for {shown}"),
        label: "no holder".to_owned(),
        explanation: vec![format!(
            "no copy held {shown} for {vacancy} from {}",
            format_seconds(at)
        )],
        evidence: leftover_row.into_iter().chain([proof]).collect(),
        fix: match leftover {
            Some(_) => "keep the lock's key under a lease, and revoke that if an unlock fails",
            None => "campaign in a loop with a new session each time, and close the previous one",
        },
        recipe: Recipe::Election,
        ..Finding::error(FindingKind::NoHolder, history, last.run, at)
    }
}
