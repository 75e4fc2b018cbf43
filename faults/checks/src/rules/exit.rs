//! A copy survives faults. It may exit on purpose: with success, or because its lease is at risk.

use super::lost_watch::RELIST_ADVICE;
use super::recovery::is_about_a_token;
use super::{
    Check, Coverage, Finding, FindingKind, Recipe, Row, Severity, copy_name, format_seconds,
};
use crate::history::{Exit, History, RunId, Watch};
use crate::pluralize;
use crate::record::{Micros, SECOND};

/// How many of the exited process's last calls the evidence includes.
const EVIDENCE_CALL_COUNT: usize = 3;
/// An exit this soon after a rewrite by the test may be its effect.
const REWRITE_EFFECT_TIME: Micros = 2 * SECOND;

pub(super) fn check(history: &History) -> Check {
    let runs = history.runs.iter().enumerate().filter(|(_, run)| !run.is_killed);
    let findings = runs.filter_map(|(id, run)| Some(finding(history, id, run.exit.as_ref()?)));
    let copies = history.runs.iter().map(|run| run.copy + 1).max().unwrap_or(0);
    Check {
        kind: FindingKind::Exit,
        subject: "exits",
        claim: "no copy exited",
        coverage: Coverage::Checked(format!(
            "{} ran to the end",
            pluralize(copies, "copy", "copies")
        )),
        findings: findings.collect(),
        is_pending: false,
    }
}

/// Exiting is a correct way to stop working when a lease may have been lost.
fn may_be_deliberate(history: &History, run: RunId, exit: &Exit) -> bool {
    let has_lease = history.leases.values().any(|lease| lease.run == run);
    exit.status == "exit status: 0" || has_lease
}

fn follows_rewrite(history: &History, exit: &Exit) -> bool {
    let mut rewrites =
        history.rewrites.iter().filter_map(|it| history.store.changes_after(it - 1).first());
    rewrites.any(|change| (change.at..change.at + REWRITE_EFFECT_TIME).contains(&exit.at))
}

fn finding(history: &History, run: RunId, exit: &Exit) -> Finding {
    let calls = history.calls.iter().rev().filter(|it| it.run == run && it.began_at <= exit.at);
    let calls = Vec::from_iter(calls.take(EVIDENCE_CALL_COUNT));
    let mut evidence = Vec::from_iter(calls.iter().map(|call| Row::for_call(history, call)));
    let watch = history.watches.iter().rfind(|watch| watch.run == run);
    evidence.extend(watch.and_then(|watch| Row::for_failure(history, watch)));
    evidence.sort_by_key(|row| row.at);
    let when = match history.step_at(exit.at) {
        Some(step) => format!("during or after {}", step.name),
        None => "before the first fault".to_owned(),
    };
    let (is_deliberate, is_provoked) =
        (may_be_deliberate(history, run, exit), follows_rewrite(history, exit));
    let remark = match is_deliberate {
        _ if is_provoked => {
            "the test had just rewritten a key, which --ignore=missed-change prevents"
        }
        true => "it was restarted, and may have exited on purpose",
        false => "it had no lease to lose; pass --ignore=exit if a service manager restarts it",
    };
    let is_compacted = watch.is_some_and(Watch::is_compacted);
    Finding {
        severity: if is_deliberate || is_provoked { Severity::Warning } else { Severity::Error },
        action: format!("exited ({})", exit.status),
        label: "exits".to_owned(),
        explanation: vec![
            format!("{} exited at {}, {when}", copy_name(history, run), format_seconds(exit.at)),
            remark.to_owned(),
        ],
        evidence,
        fix: match calls.first().and_then(|call| call.error()) {
            _ if is_compacted => RELIST_ADVICE,
            Some(error) if is_about_a_token(error) => "authenticate again when a token is rejected",
            _ if is_deliberate => "pass --ignore=exit if a service manager restarts the program",
            _ => "catch the error, and retry with a backoff",
        },
        recipe: if is_compacted { Recipe::Configuration } else { Recipe::Connect },
        output: exit.output.clone(),
        ..Finding::error(FindingKind::Exit, history, run, exit.at)
    }
}
