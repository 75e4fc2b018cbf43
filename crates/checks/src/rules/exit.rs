//! Warns of a program copy that exited; not an error, as exiting after lease loss is correct.

use super::{
    Check, Coverage, Finding, FindingKind, Recipe, Row, Severity, copy_name, format_seconds,
};
use crate::history::History;
use crate::pluralize;

/// How many of the exited process's last calls the evidence includes.
const EVIDENCE_CALL_COUNT: usize = 3;

pub(super) fn check(history: &History) -> Check {
    let findings = history.runs.iter().enumerate().filter_map(|(index, run)| {
        let exit = run.exit.as_ref()?;
        let calls =
            history.calls.iter().rev().filter(|it| it.run == index && it.began_at <= exit.at);
        let mut evidence =
            Vec::from_iter(calls.take(EVIDENCE_CALL_COUNT).map(|it| Row::for_call(history, it)));
        let watches = history.watches.iter().rev().filter(|watch| watch.run == index).take(1);
        evidence.extend(watches.filter_map(|watch| Row::for_failure(history, watch)));
        evidence.sort_by_key(|row| row.at);
        let when = match history.step_at(exit.at) {
            Some(step) => format!("during or after {}", step.name),
            None => "before the first fault".to_owned(),
        };
        Some(Finding {
            kind: FindingKind::Exit,
            severity: Severity::Warning,
            copies: vec![run.copy],
            key: None,
            at: exit.at,
            until: None,
            action: format!("exited ({})", exit.status),
            label: "exits".to_owned(),
            explanation: vec![
                format!(
                    "{} exited at {}, {when}",
                    copy_name(history, index),
                    format_seconds(exit.at)
                ),
                "it was restarted, and may have exited on purpose".to_owned(),
            ],
            evidence,
            fix: "catch the error and retry with a backoff, or pass --ignore=exit if a service \
                  manager restarts the program",
            recipe: Recipe::Connect,
            earlier_fault: None,
            output: exit.output.clone(),
        })
    });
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
