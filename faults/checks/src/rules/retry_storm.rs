//! Load stays bounded: a client does not retry a failing request in a tight loop.

use std::collections::BTreeMap;

use super::{Check, Coverage, Finding, FindingKind, Row, copy_name};
use crate::history::{Call, History};
use crate::pluralize;
use crate::record::{Micros, SECOND};

/// This many failures of the same request within `WINDOW` are a storm.
const MAX_FAILURES: usize = 200;
const WINDOW: Micros = 2 * SECOND;
/// A loop that is this busy without errors has no backoff to lose.
const MAX_USUAL_CALLS: usize = MAX_FAILURES / 4;

pub(super) fn check(history: &History) -> Check {
    let mut failures = BTreeMap::<_, Vec<&Call>>::new();
    for call in history.calls.iter().filter(|call| call.error().is_some()) {
        failures.entry((call.run, &call.method, &call.request)).or_default().push(call);
    }
    let storms = failures.values().filter_map(|calls| {
        let mut bursts = calls.windows(MAX_FAILURES);
        let burst = bursts.find(|it| it[MAX_FAILURES - 1].began_at <= it[0].began_at + WINDOW)?;
        (!is_always_busy(history, burst[0])).then(|| finding(history, burst))
    });
    let failed = |count| format!("{} failed", pluralize(count, "request", "requests"));
    Check {
        kind: FindingKind::RetryStorm,
        subject: "retry storms",
        claim: "retries backed off",
        findings: storms.collect(),
        coverage: Coverage::counted(
            failures.values().map(Vec::len).sum(),
            failed,
            "no request failed",
        ),
        is_pending: false,
    }
}

fn is_always_busy(history: &History, failed: &Call) -> bool {
    let alike =
        history.calls.iter().filter(|it| it.run == failed.run && it.method == failed.method);
    let times = Vec::from_iter(
        alike.filter(|it| it.has_succeeded() && it.error().is_none()).map(|it| it.began_at),
    );
    times.windows(MAX_USUAL_CALLS).any(|times| times[MAX_USUAL_CALLS - 1] <= times[0] + WINDOW)
}

fn finding(history: &History, burst: &[&Call]) -> Finding {
    let (first, last) = (burst[0], burst[MAX_FAILURES - 1]);
    let millis = (last.began_at - first.began_at) / 1_000;
    let proof = format!("failure {MAX_FAILURES}: {}", last.error().unwrap_or_default());
    Finding {
        key: first.activity.as_ref().map(|activity| activity.key.clone()),
        action: "retried without a backoff".to_owned(),
        label: "floods".to_owned(),
        explanation: vec![format!(
            "{} sent the same failing request {MAX_FAILURES} times in {millis} ms",
            copy_name(history, first.run)
        )],
        evidence: vec![
            Row::for_call(history, first),
            Row::for_call(history, last).into_proof(proof),
        ],
        fix: "wait between retries, and longer after each failure",
        ..Finding::error(FindingKind::RetryStorm, history, first.run, first.began_at)
    }
}
