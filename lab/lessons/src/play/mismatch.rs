//! The result of checking a goal condition, with feedback on why it failed.

use coracle_core::humanize::truncated;

/// The maximum number of characters of a key, value or error that a feedback message quotes.
const QUOTED_CHARS_MAX: usize = 48;

/// Why a condition does not hold. The variants are ordered from least to most informative for the
/// learner.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mismatch {
    /// A generic mismatch, with no feedback beyond the goal's own text.
    Goal,
    /// A message about the state of the cluster.
    State(String),
    /// A message about a request that is of the right kind but does not match.
    Request(String),
    /// The results of the queries to the nodes are not available yet.
    Unknown,
}

pub(super) type CheckResult<T = ()> = Result<T, Mismatch>;

/// Fails with a message about the request unless `holds` is true.
pub(super) fn require(holds: bool, message: impl FnOnce() -> String) -> CheckResult {
    if holds { Ok(()) } else { Err(Mismatch::Request(message())) }
}

/// Returns the first success, or else the most informative mismatch. Ties go to the first.
pub(super) fn first_match<T>(checks: impl IntoIterator<Item = CheckResult<T>>) -> CheckResult<T> {
    let mut best = Mismatch::Goal;
    for check in checks {
        match check {
            Ok(found) => return Ok(found),
            Err(miss) if std::mem::discriminant(&miss) == std::mem::discriminant(&best) => {}
            Err(miss) => best = best.max(miss),
        }
    }
    Err(best)
}

/// Formats a key or value for a feedback message, truncating it if it is long.
pub(super) fn abbreviate(bytes: &[u8]) -> String {
    match bytes {
        [] => "\"\"".to_owned(),
        _ => truncated(&String::from_utf8_lossy(bytes), QUOTED_CHARS_MAX),
    }
}

/// A number with its noun, such as `2 keys`.
pub(super) fn pluralize(count: usize, noun: &str) -> String {
    match count {
        0 => format!("no {noun}"),
        1 => format!("1 {noun}"),
        count => format!("{count} {noun}s"),
    }
}
