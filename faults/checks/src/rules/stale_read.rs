//! A client does not rely on a member that has fallen behind, as serializable reads allow.

use super::{Check, Coverage, Finding, FindingKind, Row, Severity, copy_name, format_seconds};
use crate::history::{History, Read, RunId};
use crate::pluralize;
use crate::record::{Micros, SECOND};

/// A member that lags by less than this is healthy.
const MIN_STALENESS: Micros = 2 * SECOND;
/// The worst of this many stale reads of a run is reported.
const MAX_EXAMINED_READS: usize = 100;

pub(super) fn check(history: &History) -> Check {
    let (mut findings, mut count) = (Vec::new(), 0);
    for (run, process) in history.runs.iter().enumerate() {
        let serializable = process.observations.reads.iter().filter(|read| read.is_serializable);
        count += serializable.clone().count();
        let stale = serializable.filter_map(|read| stale_read(history, run, read));
        findings.extend(stale.take(MAX_EXAMINED_READS).min_by_key(|finding| finding.severity));
    }
    let made = |count| {
        format!("the copies made {}", pluralize(count, "serializable read", "serializable reads"))
    };
    Check {
        kind: FindingKind::StaleRead,
        subject: "stale reads",
        claim: "no read was stale",
        coverage: Coverage::counted(count, made, "no read was serializable"),
        findings,
        is_pending: false,
    }
}

/// An error if the run knew better or the key is a lock's, and otherwise a warning.
fn stale_read(history: &History, run: RunId, read: &Read) -> Option<Finding> {
    let (call, seen) = (&history.calls[read.observation.call], read.observation);
    let missed = history.store.changes_after(seen.revision).iter();
    let mut missed = missed.take_while(|change| change.at + MIN_STALENESS <= call.began_at);
    let change = missed
        .find(|it| read.range.contains(&it.key) && !history.rewrites.contains(&it.revision))?;
    let observations = &history.runs[run].observations;
    let mut known = observations.reads_of(&change.key).chain(observations.events_of(&change.key));
    let knew_better = known.any(|it| it.revision >= change.revision && it.at < call.began_at)
        || history.writer_of(change).is_some_and(|writer| writer.run == run);
    let is_lock = history.lock_ranges().any(|lock| lock.contains(&change.key));
    let age = format_seconds(call.began_at - change.at);
    Some(Finding {
        severity: if knew_better || is_lock { Severity::Error } else { Severity::Warning },
        key: Some(change.key.clone()),
        action: format!("read an outdated {}", read.range.name()),
        label: "reads stale data".to_owned(),
        explanation: [
            Some(format!(
                "member {} was behind, and served the serializable read",
                read.member + 1
            )),
            knew_better.then(|| format!("{} already knew of the change", copy_name(history, run))),
        ]
        .into_iter()
        .flatten()
        .collect(),
        evidence: vec![
            Row::for_change(history, change),
            Row::for_call(history, call)
                .into_proof(format!("returned what was replaced {age} earlier")),
        ],
        fix: "read linearizably wherever a decision depends on the result, or require a leader",
        ..Finding::error(FindingKind::StaleRead, history, run, seen.at)
    })
}
