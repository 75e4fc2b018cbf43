//! The rules that check a recorded run, and the types of their findings.

mod assertion;
mod bad_member;
mod duplicate_write;
mod evidence;
mod exit;
mod holders;
mod leak;
mod lock_lease;
mod lost_update;
mod lost_watch;
mod missed_change;
mod progress;
mod recovery;
mod registration;
mod retry_storm;
mod stale_read;
mod stolen_lock;
mod unguarded_write;
mod values;

use std::str::FromStr;

use bytes::Bytes;
use serde::Serialize;

pub use self::bad_member::{MAX_FROZEN_WAIT, MAX_MEMBER_WAIT, is_any_copy_waiting};
pub use self::evidence::Row;
pub(crate) use self::holders::overlaps;
use crate::history::{History, RunId};
use crate::record::{Micros, SECOND};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum FindingKind {
    MissedChange,
    UnguardedWrite,
    LostUpdate,
    DuplicateWrite,
    StaleRead,
    StolenLock,
    LockLease,
    TwoHolders,
    NoHolder,
    NotRecovered,
    BadMember,
    Leak,
    RetryStorm,
    Exit,
    Check,
}

impl FindingKind {
    pub const ALL: [FindingKind; 15] = {
        use FindingKind::*;
        [
            MissedChange,
            UnguardedWrite,
            LostUpdate,
            DuplicateWrite,
            StaleRead,
            StolenLock,
            LockLease,
            TwoHolders,
            NoHolder,
            NotRecovered,
            BadMember,
            Leak,
            RetryStorm,
            Exit,
            Check,
        ]
    };

    pub fn name(self) -> &'static str {
        match self {
            FindingKind::MissedChange => "missed-change",
            FindingKind::UnguardedWrite => "unguarded-write",
            FindingKind::LostUpdate => "lost-update",
            FindingKind::DuplicateWrite => "duplicate-write",
            FindingKind::StolenLock => "stolen-lock",
            FindingKind::StaleRead => "stale-read",
            FindingKind::LockLease => "lock-lease",
            FindingKind::TwoHolders => "two-holders",
            FindingKind::NoHolder => "no-holder",
            FindingKind::NotRecovered => "not-recovered",
            FindingKind::BadMember => "bad-member",
            FindingKind::Leak => "leak",
            FindingKind::RetryStorm => "retry-storm",
            FindingKind::Exit => "exit",
            FindingKind::Check => "check",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// The record shows harm, or a client that does not recover.
    Error,
    /// The program may have meant it.
    Warning,
}

/// A recipe in `docs/clients.md` that shows how to fix a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recipe {
    Connect,
    Configuration,
    Locks,
    Election,
    ServiceDiscovery,
}

pub struct Finding {
    pub kind: FindingKind,
    pub severity: Severity,
    /// The subject of its check, which the report fills in.
    pub subject: &'static str,
    /// The program copies with this finding. The evidence is from the first one.
    pub copies: Vec<usize>,
    /// The key, or the start of the range, that the finding concerns, if any.
    pub key: Option<Bytes>,
    pub at: Micros,
    /// The faults of this period reproduce the finding, and the last one is blamed for it.
    pub cause: Cause,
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

#[derive(Clone, Copy)]
pub struct Cause {
    pub from: Micros,
    pub until: Micros,
}

impl Cause {
    fn at(time: Micros) -> Cause {
        Cause { from: time, until: time }
    }
}

impl Finding {
    /// An error of `run`, which the caller describes.
    fn error(kind: FindingKind, history: &History, run: RunId, at: Micros) -> Finding {
        Finding {
            kind,
            severity: Severity::Error,
            subject: "",
            copies: vec![history.runs[run].copy],
            key: None,
            at,
            cause: Cause::at(at),
            until: None,
            action: String::new(),
            label: String::new(),
            explanation: Vec::new(),
            evidence: Vec::new(),
            fix: "",
            recipe: Recipe::Connect,
            earlier_fault: None,
            output: Vec::new(),
        }
    }
}

/// Whether a check had anything to examine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Coverage {
    /// What was checked.
    Checked(String),
    /// Why there was nothing to check.
    NotChecked(String),
    /// The program did something with `key` that could not be checked, so the run is inconclusive.
    Blocked { key: Bytes, remedy: String },
}

impl Coverage {
    /// What was checked, unless `count` is zero.
    fn counted(count: usize, checked: impl FnOnce(usize) -> String, otherwise: &str) -> Coverage {
        match count {
            0 => Coverage::NotChecked(otherwise.to_owned()),
            count => Coverage::Checked(checked(count)),
        }
    }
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
        if matches!(kind, FindingKind::Exit | FindingKind::Check) && prefix.is_some() {
            return Err(format!("a finding of the kind {name} has no key; omit the prefix"));
        }
        Ok(IgnoreRule { kind, prefix: prefix.map(str::to_owned) })
    }
}

impl IgnoreRule {
    pub fn matches(&self, kind: FindingKind, key: Option<&[u8]>) -> bool {
        let has = |prefix: &String| key.is_some_and(|key| key.starts_with(prefix.as_bytes()));
        self.kind == kind && self.prefix.as_ref().is_none_or(has)
    }
}

/// Applies all rules to the record so far.
pub fn run_checks(history: &History) -> Vec<Check> {
    let unguarded = unguarded_write::check(history);
    let proofs = unguarded.findings.iter().flat_map(|it| &it.evidence).filter(|row| row.is_proof);
    let lost_updates =
        lost_update::check(history, &proofs.filter_map(|row| row.revision).collect());
    let mut checks = vec![
        missed_change::check(history),
        unguarded,
        lost_updates,
        duplicate_write::check(history),
        stale_read::check(history),
        stolen_lock::check(history),
        lock_lease::check(history),
        holders::check_exclusion(history),
        holders::check_succession(history),
        progress::check(history),
        lost_watch::check(history),
        registration::check(history),
        bad_member::check(history),
        leak::check(history),
        retry_storm::check(history),
    ];
    if let Some(gap) = history.incomplete_reason() {
        for check in &mut checks {
            check.findings.clear();
            (check.coverage, check.is_pending) = (Coverage::NotChecked(gap.clone()), false);
        }
    }
    checks.push(exit::check(history));
    checks.extend(assertion::check(history));
    checks
}

fn format_seconds(time: Micros) -> String {
    format!("{} s", (time + SECOND / 2) / SECOND)
}

fn copy_name(history: &History, run: usize) -> String {
    format!("copy {}", history.runs[run].copy + 1)
}
