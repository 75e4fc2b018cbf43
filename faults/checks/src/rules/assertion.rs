//! The user's own assertion, `--check`, holds before the first fault and after each one, and
//! `--ready` succeeds again after a restart.

use super::{Cause, Check, Coverage, Finding, FindingKind, Row};
use crate::history::History;
use crate::pluralize;

/// `None` if the run has no `--check`.
pub(super) fn check(history: &History) -> Option<Check> {
    history.assertions.first()?;
    // A broken invariant usually stays broken, so later faults are not to blame.
    let mut failures = history.assertions.iter().filter_map(|it| Some((it, it.failure.as_ref()?)));
    let finding = failures.next().map(|(assertion, status)| {
        let mut injected = history.steps.iter().filter(|step| step.applies());
        let step = injected.rfind(|step| step.began_at <= assertion.at);
        let when =
            step.map_or("before the first fault".to_owned(), |it| format!("after {}", it.name));
        let row = Row::for_event(assertion.at, "the test".to_owned(), "your command".to_owned());
        Finding {
            action: "your assertion failed".to_owned(),
            label: "check fails".to_owned(),
            explanation: vec![format!("it failed {when}")],
            evidence: vec![row.into_proof(status)],
            cause: Cause::at(step.map_or(0, |step| step.began_at)),
            fix: "find the cause in the history of requests; --check runs while the copies work",
            output: assertion.output.clone(),
            ..Finding::error(FindingKind::Check, history, 0, assertion.at)
        }
    });
    let runs = pluralize(history.assertions.len(), "time", "times");
    Some(Check {
        kind: FindingKind::Check,
        subject: "your assertion",
        claim: "your assertion held",
        coverage: Coverage::Checked(format!("--check ran {runs}")),
        findings: Vec::from_iter(finding),
        is_pending: false,
    })
}
