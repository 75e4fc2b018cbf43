//! The rules that check a recorded run, and the types of their findings.

mod bad_member;
mod evidence;
mod exit;
mod missed_change;
mod not_recovered;
mod unguarded_write;

use std::str::FromStr;

use bytes::Bytes;
use serde::Serialize;

pub use self::bad_member::{MAX_MEMBER_WAIT, is_any_copy_waiting};
pub use self::evidence::Row;
use crate::history::History;
use crate::record::{Micros, SECOND};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum FindingKind {
    MissedChange,
    UnguardedWrite,
    NotRecovered,
    BadMember,
    Exit,
}

impl FindingKind {
    pub const ALL: [FindingKind; 5] = [
        FindingKind::MissedChange,
        FindingKind::UnguardedWrite,
        FindingKind::NotRecovered,
        FindingKind::BadMember,
        FindingKind::Exit,
    ];

    pub fn name(self) -> &'static str {
        match self {
            FindingKind::MissedChange => "missed-change",
            FindingKind::UnguardedWrite => "unguarded-write",
            FindingKind::NotRecovered => "not-recovered",
            FindingKind::BadMember => "bad-member",
            FindingKind::Exit => "exit",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// The recorded requests prove the bug.
    Error,
    Warning,
}

/// A recipe in `docs/clients.md` that shows how to fix a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recipe {
    Connect,
    Configuration,
    Locks,
    ServiceDiscovery,
}

pub struct Finding {
    pub kind: FindingKind,
    pub severity: Severity,
    /// The program copies with this finding. The evidence is from the first one.
    pub copies: Vec<usize>,
    /// The key, or the start of the range, that the finding concerns, if any.
    pub key: Option<Bytes>,
    pub at: Micros,
    /// When the client stopped waiting, if the finding is about a wait.
    pub until: Option<Micros>,
    /// What the program did, such as "missed a change of a".
    pub action: String,
    /// A short label for the timeline.
    pub label: String,
    /// An explanation of what happened, in sentences.
    pub explanation: Vec<String>,
    pub evidence: Vec<Row>,
    pub fix: &'static str,
    pub recipe: Recipe,
    /// A fault that must be injected earlier in order to reproduce the finding.
    pub earlier_fault: Option<&'static str>,
    pub output: Vec<String>,
}

/// Whether a check had anything to examine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Coverage {
    /// What was checked.
    Checked(String),
    /// Why there was nothing to check.
    NotChecked(String),
}

pub struct Check {
    pub kind: FindingKind,
    /// What the check looks for, such as "missed changes".
    pub subject: &'static str,
    /// The statement shown if the check passes, such as "no change was missed".
    pub claim: &'static str,
    pub coverage: Coverage,
    pub findings: Vec<Finding>,
    /// Whether the result is still undecided, because a program copy has time left to avoid a
    /// finding.
    pub is_pending: bool,
}

/// A parsed `--ignore=KIND[:PREFIX]` flag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IgnoreRule {
    kind: FindingKind,
    prefix: Option<String>,
}

impl FromStr for IgnoreRule {
    type Err = String;

    fn from_str(text: &str) -> Result<IgnoreRule, String> {
        let (name, prefix) = text.split_once(':').map_or((text, None), |(a, b)| (a, Some(b)));
        let kind =
            FindingKind::ALL.into_iter().find(|kind| kind.name() == name).ok_or_else(|| {
                format!(
                    "{name:?} is no kind of finding; use {}",
                    FindingKind::ALL.map(FindingKind::name).join(", ")
                )
            })?;
        if kind == FindingKind::Exit && prefix.is_some() {
            return Err("an exit has no key; omit the prefix".to_owned());
        }
        Ok(IgnoreRule { kind, prefix: prefix.map(str::to_owned) })
    }
}

impl IgnoreRule {
    pub(crate) fn matches(&self, finding: &Finding) -> bool {
        let has = |prefix: &String| {
            finding.key.as_ref().is_some_and(|key| key.starts_with(prefix.as_bytes()))
        };
        self.kind == finding.kind && self.prefix.as_ref().is_none_or(has)
    }
}

/// Applies all rules to the record so far.
pub fn run_checks(history: &History) -> Vec<Check> {
    let mut checks = vec![
        missed_change::check(history),
        unguarded_write::check(history),
        not_recovered::check_watches(history),
        not_recovered::check_registrations(history),
        bad_member::check(history),
    ];
    if let Some(gap) = history.incomplete_reason() {
        for check in &mut checks {
            check.findings.clear();
            (check.coverage, check.is_pending) = (Coverage::NotChecked(gap.clone()), false);
        }
    }
    checks.push(exit::check(history));
    checks
}

fn format_seconds(time: Micros) -> String {
    format!("{} s", (time + SECOND / 2) / SECOND)
}

fn copy_name(history: &History, run: usize) -> String {
    format!("copy {}", history.runs[run].copy + 1)
}
