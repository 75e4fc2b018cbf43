//! The report of a run, rendered for the terminal, as JSON, HTML or JUnit XML. This module's types
//! define the JSON schema.

mod html;
mod junit;
mod recipes;
mod terminal;
mod timeline;

use serde::{Deserialize, Serialize, Serializer};

pub use self::html::Font;
use self::timeline::Timeline;
use crate::history::{Change, FaultStep, History};
use crate::keys::{directory, format_key};
use crate::pluralize;
use crate::record::{Micros, SECOND};
use crate::rules::{
    Check, Coverage, Finding, FindingKind, IgnoreRule, Recipe, Row, Severity, run_checks,
};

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
    /// Whether the faults came from `coracle fault`, so that no command repeats them.
    pub is_scripted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    Passed,
    Failed,
    /// Nothing was found, but something could not be checked.
    Inconclusive,
}

impl Verdict {
    fn name(self) -> &'static str {
        match self {
            Verdict::Passed => "Passed",
            Verdict::Failed => "Failed",
            Verdict::Inconclusive => "Inconclusive",
        }
    }
}

/// Why a run ended before its last fault.
#[derive(Clone)]
pub enum Abort {
    /// The program does not work even without faults.
    Broken(String),
    /// A signal, such as `SIGTERM`.
    Interrupted,
}

impl Setup {
    fn is_ignored(&self, kind: FindingKind, key: Option<&[u8]>) -> bool {
        self.ignores.iter().any(|ignore| ignore.matches(kind, key))
    }

    fn command(&self, faults: Option<&str>) -> String {
        if self.is_scripted {
            return String::new();
        }
        let faults = faults.map(|list| format!("={list}")).unwrap_or_default();
        format!("coracle test --faults{faults} {}", self.arguments)
    }
}

#[derive(Serialize)]
pub struct Report {
    format: u32,
    pub verdict: Verdict,
    pub passed: bool,
    /// Why the program could not be tested at all.
    pub problem: Option<String>,
    /// What could not be checked, each with its remedy.
    pub obstacles: Vec<String>,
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
    #[serde(skip)]
    is_strict: bool,
}

#[derive(Serialize)]
pub struct ReportedFinding {
    pub kind: FindingKind,
    pub severity: Severity,
    /// The subject of the check that found it.
    pub subject: &'static str,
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
    pub repeat: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Status {
    Found,
    Ignored,
    Passed,
    NotChecked,
    /// The check applies to the program, but could not be made.
    Blocked,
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
    /// Builds the report. `output` holds the last lines of each copy's output.
    pub fn new(
        history: &History,
        setup: &Setup,
        abort: Option<Abort>,
        output: Vec<Vec<String>>,
    ) -> Report {
        let is_interrupted = matches!(abort, Some(Abort::Interrupted));
        let (problem, mut obstacles) = match abort {
            Some(Abort::Broken(problem)) => (Some(problem), Vec::new()),
            Some(Abort::Interrupted) => (
                None,
                vec![
                    "a signal ended the run early; give it more time, or select fewer faults"
                        .to_owned(),
                ],
            ),
            None => (None, run_obstacles(history, setup)),
        };
        let (mut findings, mut checks, mut ignored) = (Vec::new(), Vec::new(), 0);
        for mut check in run_checks(history).into_iter().filter(|_| problem.is_none()) {
            check.findings.iter_mut().for_each(|finding| finding.subject = check.subject);
            let is_ignored = |it: &Finding| setup.is_ignored(it.kind, it.key.as_deref());
            let (hidden, found): (Vec<_>, Vec<_>) =
                std::mem::take(&mut check.findings).into_iter().partition(is_ignored);
            let result = CheckResult::new(check, setup, !found.is_empty(), !hidden.is_empty());
            obstacles.extend((result.status == Status::Blocked).then(|| result.detail.clone()));
            checks.push(result);
            ignored += merge_findings(history, hidden).len();
            findings.extend(merge_findings(history, found));
        }
        findings.sort_by_key(|finding| (finding.severity, finding.at));
        let errors = findings.iter().filter(|it| it.severity == Severity::Error).count();
        let warnings = findings.len() - errors;
        findings.truncate(MAX_FINDINGS);
        // A program that has broken down leaves later faults nothing to affect.
        obstacles.retain(|_| errors == 0 || is_interrupted);
        let verdict = match () {
            () if problem.is_some() || errors > 0 || (setup.is_strict && warnings > 0) => {
                Verdict::Failed
            }
            () if obstacles.is_empty() => Verdict::Passed,
            () => Verdict::Inconclusive,
        };
        let started = jiff::Timestamp::from_second(setup.unix_seconds).unwrap_or_default();
        Report {
            format: FORMAT_VERSION,
            verdict,
            passed: verdict == Verdict::Passed,
            problem,
            obstacles,
            command: setup.command(setup.selected_faults.as_deref()),
            started: started.to_string(),
            date: started.strftime("%-d %B %Y, %H:%M UTC").to_string(),
            is_strict: setup.is_strict,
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
            faults: history.steps.iter().map(InjectedFault::new).collect(),
            rewrites: Rewrite::all(history),
            output,
        }
    }

    pub fn json(&self) -> String {
        serde_json::to_string_pretty(self).expect("it has no map") + "\n"
    }

    /// The text after the verdict: what was found or is in the way, or else what was checked.
    fn headline(&self) -> String {
        let injected = self.faults.iter().filter(|fault| fault.skipped.is_none()).count();
        let mut subjects = Vec::from_iter(self.checks_with(Status::Passed).map(|it| it.subject));
        let last = subjects.pop().unwrap_or("nothing");
        let and = if subjects.is_empty() { "" } else { " and " };
        let faults = pluralize(injected, "fault", "faults");
        match (self.verdict, &self.problem, &self.obstacles[..]) {
            (_, Some(problem), _) => problem.clone(),
            (Verdict::Inconclusive, _, [first]) => first.clone(),
            (Verdict::Inconclusive, _, [first, others @ ..]) => {
                format!("{first} (and {} more)", others.len())
            }
            (Verdict::Failed, ..) => format!("{} under {faults}", self.format_counts()),
            _ => format!(
                "{} under {faults}; checked {}{and}{last}",
                self.format_counts(),
                subjects.join(", ")
            ),
        }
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

/// The requests of the program, as one line of JSON each.
pub fn request_lines(history: &History) -> impl Iterator<Item = String> {
    #[derive(Serialize)]
    struct Line<'a> {
        #[serde(serialize_with = "as_seconds")]
        began_s: Micros,
        method: &'a str,
        fault: Option<&'a str>,
        #[serde(flatten)]
        row: Row,
    }
    history.calls.iter().map(|call| {
        let (fault, row) =
            (history.step_at(call.began_at).map(|it| &*it.name), Row::for_call(history, call));
        let line = Line { began_s: call.began_at, method: &call.method, fault, row };
        serde_json::to_string(&line).expect("it has no map") + "\n"
    })
}

/// What keeps the run as a whole from proving anything.
fn run_obstacles(history: &History, setup: &Setup) -> Vec<String> {
    let is_required = |step: &&FaultStep| step.is_ineffective || setup.selected_faults.is_some();
    let skipped = history.steps.iter().filter(is_required).filter_map(|step| {
        Some(format!("{} took no effect: {}", step.name, step.skip_reason.as_ref()?))
    });
    let mut obstacles = Vec::from_iter(history.incomplete_reason().into_iter().chain(skipped));
    let is_active_after = |time: Micros| {
        history.calls.iter().any(|call| call.end.as_ref().is_none_or(|(at, _)| *at >= time))
    };
    if !is_active_after(history.steps.first().map_or(0, |step| step.began_at)) {
        let when = if history.calls.is_empty() { "at all" } else { "during or after any fault" };
        obstacles
            .push(format!("the program made no request {when}; keep it working on ETCD_ENDPOINTS"));
    }
    obstacles
}

impl CheckResult {
    fn new(check: Check, setup: &Setup, has_findings: bool, has_ignored: bool) -> CheckResult {
        let Check { kind, subject, claim, coverage, .. } = check;
        let (status, detail) = match coverage {
            _ if has_findings => (Status::Found, String::new()),
            _ if has_ignored => (Status::Ignored, "--ignore hides its findings".to_owned()),
            Coverage::Checked(detail) => (Status::Passed, detail),
            Coverage::NotChecked(reason) => (Status::NotChecked, reason),
            // A scripted test has its own assertions, and cannot follow the remedies.
            Coverage::Blocked { .. } if setup.is_scripted => {
                (Status::NotChecked, "it needs `coracle test --faults`".to_owned())
            }
            Coverage::Blocked { key, remedy } => match setup.is_ignored(kind, Some(&key)) {
                true => (Status::Ignored, remedy),
                false => (Status::Blocked, format!("{remedy}, or pass --ignore={}", kind.name())),
            },
        };
        CheckResult { kind, subject, status, claim, detail }
    }
}

impl InjectedFault {
    fn new(step: &FaultStep) -> InjectedFault {
        InjectedFault {
            name: step.name.clone(),
            at: step.began_at,
            skipped: step.skip_reason.clone(),
        }
    }
}

impl Rewrite {
    fn all(history: &History) -> Vec<Rewrite> {
        let changes =
            history.rewrites.iter().filter_map(|it| history.store.changes_after(it - 1).first());
        let rewrite =
            |it: &Change| Rewrite { at: it.at, key: format_key(&it.key), revision: it.revision };
        changes.take(MAX_REWRITES).map(rewrite).collect()
    }
}

/// The faults that reproduce `finding`, in their order.
fn faults_to_repeat(history: &History, finding: &Finding) -> String {
    let first = history.step_at(finding.cause.from).map_or(0, |step| step.began_at);
    let steps =
        history.steps.iter().filter(|it| (first..=finding.cause.until).contains(&it.began_at));
    let mut names = Vec::from_iter(steps.filter(|it| it.applies()).map(|it| &*it.name));
    if let Some(earlier) = finding.earlier_fault.filter(|earlier| !names.contains(earlier)) {
        names.insert(0, earlier);
    }
    if names.is_empty() { NO_FAULT.to_owned() } else { names.join(",") }
}

/// Merges the findings that have the same cause and the same fault.
fn merge_findings(history: &History, mut findings: Vec<Finding>) -> Vec<Finding> {
    let cause = |it: &Finding| {
        let (step, key_prefix) =
            (history.step_at(it.cause.until), it.key.as_deref().map(directory));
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
        let fault = history.step_at(finding.cause.until).map_or(NO_FAULT, |step| &step.name);
        let repeat = setup.command(Some(&faults_to_repeat(history, &finding)));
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
            subject: finding.subject,
            title: match finding.kind {
                FindingKind::Check => finding.action,
                _ => format!("copy {} {}", copies[0], finding.action),
            },
            copies,
            key: finding.key.as_deref().map(format_key),
            fault: fault.to_owned(),
            at: finding.at,
            summary,
            evidence: finding.evidence,
            output: finding.output,
            fix: finding.fix,
            recipe: finding.recipe,
            repeat,
        }
    }
}

fn format_time(time: Micros) -> String {
    format!("{:.3} s", time as f64 / SECOND as f64)
}
