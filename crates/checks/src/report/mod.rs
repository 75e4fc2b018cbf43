//! The report of a run, rendered for the terminal, as JSON or as HTML. This module's types define
//! the JSON schema.

mod html;
mod recipes;
mod terminal;
mod timeline;

use serde::{Serialize, Serializer};

pub use self::html::Font;
use self::timeline::Timeline;
use crate::history::{Change, FaultStep, History};
use crate::keys::{directory, format_key};
use crate::pluralize;
use crate::record::{Micros, SECOND};
use crate::rules::{Coverage, Finding, FindingKind, IgnoreRule, Recipe, Row, Severity, run_checks};

/// The version of the JSON format.
const FORMAT_VERSION: u32 = 1;
/// Findings, and key rewrites by the supervisor, beyond these limits are counted but not listed.
const MAX_FINDINGS: usize = 50;
const MAX_REWRITES: usize = 1_000;
/// The `--faults` value that reproduces a finding from before the first fault.
pub const NO_FAULT: &str = "none";

/// The settings with which `coracle test --faults` was started.
#[derive(Clone, Default)]
pub struct Setup {
    /// The command line after `coracle test --faults=…`, quoted for a shell.
    pub arguments: String,
    /// The value of `--faults`, if it had one.
    pub selected_faults: Option<String>,
    pub copies: usize,
    pub members: usize,
    pub is_strict: bool,
    pub ignores: Vec<IgnoreRule>,
    pub unix_seconds: i64,
}

impl Setup {
    fn command(&self, faults: Option<&str>) -> String {
        let faults = faults.map(|list| format!("={list}")).unwrap_or_default();
        format!("coracle test --faults{faults} {}", self.arguments)
    }
}

#[derive(Serialize)]
pub struct Report {
    format: u32,
    pub passed: bool,
    /// Why the run is inconclusive, if it is.
    pub problem: Option<String>,
    command: String,
    /// The start time, in RFC 3339 format.
    started: String,
    #[serde(rename = "duration_s", serialize_with = "as_seconds")]
    duration: Micros,
    copies: usize,
    members: usize,
    requests: usize,
    errors: usize,
    warnings: usize,
    ignored: usize,
    pub findings: Vec<ReportedFinding>,
    pub checks: Vec<CheckResult>,
    pub faults: Vec<InjectedFault>,
    /// The writes that the test made to provoke races.
    rewrites: Vec<Rewrite>,
    /// The last lines of each copy's output.
    output: Vec<Vec<String>>,
    #[serde(skip)]
    timeline: Timeline,
    #[serde(skip)]
    date: String,
}

#[derive(Serialize)]
pub struct ReportedFinding {
    pub kind: FindingKind,
    pub severity: Severity,
    pub title: String,
    /// The affected program copies, numbered from 1. The evidence is from the first one.
    pub copies: Vec<usize>,
    key: Option<String>,
    /// The fault that triggered the finding, or [`NO_FAULT`].
    pub fault: String,
    #[serde(rename = "time_s", serialize_with = "as_seconds")]
    at: Micros,
    /// The explanation, as sentences without initial capitals or full stops.
    summary: Vec<String>,
    pub evidence: Vec<Row>,
    output: Vec<String>,
    pub fix: &'static str,
    #[serde(serialize_with = "recipes::serialize_as_link")]
    recipe: Recipe,
    repeat: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Status {
    Found,
    Ignored,
    Passed,
    NotChecked,
}

#[derive(Serialize)]
pub struct CheckResult {
    pub kind: FindingKind,
    pub subject: &'static str,
    pub status: Status,
    #[serde(skip)]
    claim: &'static str,
    pub detail: String,
}

#[derive(Serialize)]
pub struct InjectedFault {
    pub name: String,
    #[serde(rename = "time_s", serialize_with = "as_seconds")]
    at: Micros,
    /// Why the fault was not injected, if it was skipped.
    pub skipped: Option<String>,
}

#[derive(Serialize)]
struct Rewrite {
    #[serde(rename = "time_s", serialize_with = "as_seconds")]
    at: Micros,
    key: String,
    revision: i64,
}

pub(crate) fn as_seconds<S: Serializer>(time: &Micros, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64((time / 1_000) as f64 / 1e3)
}

impl Report {
    /// Builds the report. `problem` is why the program could not be tested, and `output` holds the
    /// last lines of each copy's output.
    pub fn new(
        history: &History,
        setup: &Setup,
        problem: Option<String>,
        output: Vec<Vec<String>>,
    ) -> Report {
        let (mut findings, mut checks, mut ignored) = (Vec::new(), Vec::new(), 0);
        for check in run_checks(history).into_iter().filter(|_| problem.is_none()) {
            let is_ignored = |it: &Finding| setup.ignores.iter().any(|ignore| ignore.matches(it));
            let (hidden, found): (Vec<_>, Vec<_>) =
                check.findings.into_iter().partition(is_ignored);
            let (status, detail) = match check.coverage {
                _ if !found.is_empty() => (Status::Found, String::new()),
                _ if !hidden.is_empty() => (Status::Ignored, "--ignore hides its findings".into()),
                Coverage::Checked(detail) => (Status::Passed, detail),
                Coverage::NotChecked(reason) => (Status::NotChecked, reason),
            };
            let (kind, subject, claim) = (check.kind, check.subject, check.claim);
            checks.push(CheckResult { kind, subject, status, claim, detail });
            ignored += merge_findings(history, hidden).len();
            findings.extend(merge_findings(history, found));
        }
        findings.sort_by_key(|finding| (finding.severity, finding.at));
        let errors = findings.iter().filter(|it| it.severity == Severity::Error).count();
        let warnings = findings.len() - errors;
        findings.truncate(MAX_FINDINGS);
        let problem = problem
            .or_else(|| history.incomplete_reason().map(|gap| format!("not checked: {gap}")));
        let started = jiff::Timestamp::from_second(setup.unix_seconds).unwrap_or_default();
        let rewritten =
            history.rewrites.iter().filter_map(|it| history.store.changes_after(it - 1).first());
        let rewrite =
            |it: &Change| Rewrite { at: it.at, key: format_key(&it.key), revision: it.revision };
        let injected = |step: &FaultStep| InjectedFault {
            name: step.name.clone(),
            at: step.began_at,
            skipped: step.skip_reason.clone(),
        };
        Report {
            format: FORMAT_VERSION,
            passed: problem.is_none() && errors == 0 && !(setup.is_strict && warnings > 0),
            problem,
            command: setup.command(setup.selected_faults.as_deref()),
            started: started.to_string(),
            date: started.strftime("%-d %B %Y, %H:%M UTC").to_string(),
            duration: history.now,
            copies: setup.copies,
            members: setup.members,
            requests: history.calls.len(),
            errors,
            warnings,
            ignored,
            timeline: Timeline::new(history, setup, &findings),
            findings: findings
                .into_iter()
                .map(|it| ReportedFinding::new(history, setup, it))
                .collect(),
            checks,
            faults: history.steps.iter().map(injected).collect(),
            rewrites: rewritten.take(MAX_REWRITES).map(rewrite).collect(),
            output,
        }
    }

    pub fn json(&self) -> String {
        serde_json::to_string_pretty(self).expect("it has no map") + "\n"
    }

    fn checks_with(&self, status: Status) -> impl Iterator<Item = &CheckResult> {
        self.checks.iter().filter(move |check| check.status == status)
    }

    /// Summarises the counts, such as "1 error, 2 warnings".
    fn format_counts(&self) -> String {
        let parts = [
            (self.errors > 0).then(|| pluralize(self.errors, "error", "errors")),
            (self.warnings > 0).then(|| pluralize(self.warnings, "warning", "warnings")),
            (self.errors + self.warnings == 0).then(|| "no findings".to_owned()),
            (self.ignored > 0).then(|| format!("{} ignored", self.ignored)),
        ];
        Vec::from_iter(parts.into_iter().flatten()).join(", ")
    }
}

/// Merges the findings that have the same cause and the same fault.
fn merge_findings(history: &History, mut findings: Vec<Finding>) -> Vec<Finding> {
    let cause = |it: &Finding| {
        let (step, key_prefix) = (history.step_at(it.at), it.key.as_deref().map(directory));
        (it.severity, it.fix, step.map(|step| step.began_at), key_prefix.map(<[u8]>::to_vec))
    };
    findings.sort_by_cached_key(|finding| (cause(finding), finding.at));
    findings.dedup_by(|later, first| {
        let is_same = cause(later) == cause(first);
        if is_same && !first.copies.contains(&later.copies[0]) {
            first.copies.push(later.copies[0]);
        }
        is_same
    });
    findings
}

impl ReportedFinding {
    fn new(history: &History, setup: &Setup, finding: Finding) -> ReportedFinding {
        let fault = history.step_at(finding.at).map_or(NO_FAULT, |step| &step.name);
        let copies = Vec::from_iter(finding.copies.iter().map(|copy| copy + 1));
        let mut others = copies[1..].to_vec();
        others.sort_unstable();
        let others = Vec::from_iter(others.iter().map(usize::to_string));
        let mut summary = finding.explanation;
        summary.extend(others.split_last().map(|(last, rest)| match rest {
            [] => format!("copy {last} did the same"),
            _ => format!("copies {} and {last} did the same", rest.join(", ")),
        }));
        ReportedFinding {
            kind: finding.kind,
            severity: finding.severity,
            title: format!("copy {} {}", copies[0], finding.action),
            copies,
            key: finding.key.as_deref().map(format_key),
            fault: fault.to_owned(),
            at: finding.at,
            summary,
            evidence: finding.evidence,
            output: finding.output,
            fix: finding.fix,
            recipe: finding.recipe,
            repeat: setup.command(Some(
                &Vec::from_iter(finding.earlier_fault.into_iter().chain([fault])).join(","),
            )),
        }
    }
}

fn format_time(time: Micros) -> String {
    format!("{:.3} s", time as f64 / SECOND as f64)
}
