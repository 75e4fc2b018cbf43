//! The rules, and what they find.

mod bad_member;
mod evidence;
mod exit;
mod missed_change;
mod not_recovered;
mod unguarded_write;

use std::str::FromStr;

use bytes::Bytes;
use serde::Serialize;

pub use self::bad_member::{PATIENCE, is_any_copy_waiting};
pub use self::evidence::Row;
use crate::history::History;
use crate::record::{Micros, SECOND};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    MissedChange,
    UnguardedWrite,
    NotRecovered,
    BadMember,
    Exit,
}

impl Kind {
    pub const ALL: [Kind; 5] =
        [Kind::MissedChange, Kind::UnguardedWrite, Kind::NotRecovered, Kind::BadMember, Kind::Exit];

    pub fn name(self) -> &'static str {
        match self {
            Kind::MissedChange => "missed-change",
            Kind::UnguardedWrite => "unguarded-write",
            Kind::NotRecovered => "not-recovered",
            Kind::BadMember => "bad-member",
            Kind::Exit => "exit",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// The requests prove it.
    Error,
    Warning,
}

/// A section of the manual's page on clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recipe {
    Connect,
    Configuration,
    Locks,
    ServiceDiscovery,
}

pub struct Finding {
    pub kind: Kind,
    pub severity: Severity,
    /// The first one is that of the evidence. The others have done the same.
    pub copies: Vec<usize>,
    /// The key, or the start of the range, if it is about one.
    pub key: Option<Bytes>,
    pub at: Micros,
    /// The end of the wait, if it is about one.
    pub until: Option<Micros>,
    /// What the copy has done, such as "missed a change of a".
    pub deed: String,
    /// A few words for the timeline.
    pub label: String,
    /// What has happened, in sentences.
    pub story: Vec<String>,
    pub evidence: Vec<Row>,
    pub fix: &'static str,
    pub recipe: Recipe,
    /// A fault that must precede its own to repeat it.
    pub earlier_fault: Option<&'static str>,
    pub output: Vec<String>,
}

/// The result of a check apart from its findings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Coverage {
    /// What was checked.
    Checked(String),
    /// Why there was nothing to check.
    Idle(String),
}

pub struct Check {
    pub kind: Kind,
    /// Such as "missed changes".
    pub subject: &'static str,
    /// Such as "no change was missed".
    pub claim: &'static str,
    pub coverage: Coverage,
    pub findings: Vec<Finding>,
    /// Whether a copy still has time to avoid a finding.
    pub is_pending: bool,
}

/// `--ignore=KIND[:PREFIX]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ignore {
    kind: Kind,
    prefix: Option<String>,
}

impl FromStr for Ignore {
    type Err = String;

    fn from_str(text: &str) -> Result<Ignore, String> {
        let (name, prefix) = text.split_once(':').map_or((text, None), |(a, b)| (a, Some(b)));
        let kind = Kind::ALL.into_iter().find(|kind| kind.name() == name).ok_or_else(|| {
            format!("{name:?} is no kind of finding; use {}", Kind::ALL.map(Kind::name).join(", "))
        })?;
        if kind == Kind::Exit && prefix.is_some() {
            return Err("an exit has no key; omit the prefix".to_owned());
        }
        Ok(Ignore { kind, prefix: prefix.map(str::to_owned) })
    }
}

impl Ignore {
    pub(crate) fn matches(&self, finding: &Finding) -> bool {
        let has = |prefix: &String| {
            finding.key.as_ref().is_some_and(|key| key.starts_with(prefix.as_bytes()))
        };
        self.kind == finding.kind && self.prefix.as_ref().is_none_or(has)
    }
}

/// Applies all rules to the record so far.
pub fn judge(history: &History) -> Vec<Check> {
    let mut checks = vec![
        missed_change::check(history),
        unguarded_write::check(history),
        not_recovered::check_watches(history),
        not_recovered::check_registrations(history),
        bad_member::check(history),
    ];
    if let Some(gap) = history.gap() {
        for check in &mut checks {
            check.findings.clear();
            (check.coverage, check.is_pending) = (Coverage::Idle(gap.clone()), false);
        }
    }
    checks.push(exit::check(history));
    checks
}

fn seconds(time: Micros) -> String {
    format!("{} s", (time + SECOND / 2) / SECOND)
}

fn copy_name(history: &History, run: usize) -> String {
    format!("copy {}", history.runs[run].copy + 1)
}
