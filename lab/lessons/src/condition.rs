//! The conditions of a lesson's goals, on the student's requests and on the cluster's state.
//!
//! Keys and values of writes and events are patterns: `*` matches any string, `#` any number.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Placeholder in the keys of a [`Read`]. Expands to the keys that the student wrote to reach the
/// earlier goals.
pub const WRITTEN_KEYS_PLACEHOLDER: &str = "{written}";

/// The condition of a lesson's goal. All fields that are set must hold, and those that concern a
/// command must hold for the same command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Condition {
    /// At least one of these conditions holds.
    pub any: Vec<Condition>,
    /// All of these conditions hold; each may match a different command.
    pub all: Vec<Condition>,
    pub not: Option<Box<Condition>>,
    /// The student is working on one of these goals, numbered from 1.
    pub during: Vec<usize>,

    pub read: Option<Read>,
    pub write: Option<Write>,
    /// A request deleted a key that matches one of these patterns.
    pub delete: Vec<String>,
    pub txn: Option<Txn>,
    pub watch: Option<Watch>,
    /// The name of an RPC in etcd's API, such as `LeaseRevoke`.
    pub request: Option<String>,
    /// The node that received the request.
    pub node: Option<String>,
    /// The request failed with an unknown outcome, such as a timeout. With `exec`, any error
    /// counts.
    pub fails: bool,
    /// The request was rejected with an error that contains this string.
    pub error: Option<String>,
    /// The latency of the request.
    pub took_ms: Option<Bounds>,
    /// The command is still running.
    pub runs: bool,
    /// The command has exited, normally or after Ctrl-C.
    pub ended: bool,
    /// The student has a lease with keys attached, and keep-alives have extended it past its TTL.
    pub kept_alive: bool,

    /// The student ran a command line that contains these words, starting with the command name.
    /// Other words may come between and after them, and flags may appear anywhere.
    pub exec: Option<String>,
    /// The command's exact standard output.
    pub stdout: Option<String>,
    /// Substrings that the command printed, on standard output or standard error.
    pub prints: Vec<String>,
    /// The minimum number of lines in the output.
    pub lines: Option<u32>,

    /// The leader that a majority follows: a node name, `any`, `none`, `new` (changed since the
    /// step began) or `changed` (changed since the previous goal).
    pub leader: Option<String>,
    /// The number of running nodes.
    pub up: Option<u8>,
    /// This node is down.
    pub down: Option<String>,
    /// This node has shut itself down.
    pub stopped: Option<String>,
    /// This node follows the leader.
    pub follows: Option<String>,
    /// The log of this node ends with entries that it does not know to be committed.
    pub uncommitted: Option<String>,
    /// This node is isolated: all its links are cut.
    pub cut: Option<String>,
    /// No link is cut.
    pub whole: bool,
    /// The sizes of the network partitions.
    pub groups: Vec<usize>,
    /// The network's message delay.
    pub delay_ms: Option<Bounds>,
    pub voters: Option<u8>,
    pub learners: Option<u8>,
    /// The minimum number of candidates.
    pub candidates: Option<u8>,
    /// The minimum number of new terms since the step began.
    pub terms: Option<u32>,
    /// Every running node's revision is in this range.
    pub revision: Option<Bounds>,
    /// All running nodes have the same revision.
    pub agree: bool,
    /// A condition on the laboratory's state, as the JSON argument of `window.coracle.holds`.
    pub holds: Option<String>,
    /// A guarantee of Raft or etcd was violated.
    pub violation: bool,
    pub applications: Option<ApplicationStatus>,
    /// The cluster has at least this number of voters, and all of them follow its leader and
    /// accept writes.
    pub healthy: Option<u8>,
}

impl Condition {
    /// Whether the condition may depend on which node wins an election.
    pub fn names_leader(&self) -> bool {
        let mut parts = self.any.iter().chain(&self.all).chain(self.not.as_deref());
        self.leader
            .as_ref()
            .is_some_and(|name| !["any", "none", "new", "changed"].contains(&&**name))
            || self.holds.as_ref().is_some_and(|json| json.to_lowercase().contains("leader"))
            || parts.any(Condition::names_leader)
    }
}

/// The status of the simulated applications: clients that continuously check their requests and
/// data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ApplicationStatus {
    /// All applications are running and working.
    Served,
    /// An application is getting errors.
    Failing,
    /// An application has found that an acknowledged write is missing.
    Lost,
    /// An application has a stale copy of the data.
    Stale,
}

/// An inclusive range of numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Bounds {
    pub min: Option<i64>,
    pub max: Option<i64>,
}

/// A condition on a `get`, alone or in a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Read {
    /// The keys that must be returned, possibly over several requests unless `only` is set.
    pub key: Vec<String>,
    /// The response contains no keys other than `key`.
    pub only: bool,
    /// The response shows that this key does not exist.
    pub absent: Option<String>,
    /// The response lists all keys with this prefix.
    pub prefix: Option<String>,
    /// The number of keys under `prefix`.
    pub count: Option<Bounds>,
    /// The request filters the keys under `prefix` by revision instead of listing them all.
    pub filtered: bool,
    pub value: Vec<String>,
    pub create_revision: Option<Bounds>,
    pub mod_revision: Option<Bounds>,
    pub version: Option<Bounds>,
    /// The command's output format shows the keys' revisions.
    pub fields: bool,
    pub serializable: Option<bool>,
    /// The request may read at an earlier revision.
    pub past: bool,
}

/// A condition on a `put`, alone or in a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Write {
    /// The key matches one of these patterns.
    pub key: Vec<String>,
    pub value: Vec<String>,
    pub not_value: Vec<String>,
    /// The key is attached to a lease.
    pub lease: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Txn {
    /// Keys that a single branch must write, and thus in one revision, each with patterns for its
    /// value.
    pub writes: BTreeMap<String, Vec<String>>,
    /// The minimum number of keys that the writing branch puts.
    pub puts: usize,
    /// For each key, what the comparisons must guarantee before the writing branch is taken.
    pub guards: BTreeMap<String, Guard>,
    /// The comparisons prevented the write by selecting the other branch.
    pub refused: bool,
    /// The transaction has a comparison on this key.
    pub compares: Option<String>,
}

/// The state that a key must be in for a transaction to write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Guard {
    Absent,
    /// No other client has written the key.
    Unchanged,
    /// A fencing token: the key still has this create revision.
    Token(i64),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Watch {
    /// The watch covers these keys.
    pub key: Vec<String>,
    /// The watch covers all keys with this prefix.
    pub prefix: Option<String>,
    /// The watch's start revision.
    pub from: Option<Bounds>,
    /// The watch starts right after the revision at which the student listed `prefix`.
    pub resumes: bool,
    /// The watch received these events in order, such as `put /a 1`, `put /a` or `del /a`.
    pub events: Vec<String>,
    /// The watch received no events other than `events`.
    pub only: bool,
    /// The watch was cancelled because its start revision is compacted.
    pub compacted: bool,
    /// The watch received a progress notification for this revision.
    pub progress: Option<Bounds>,
}

impl Condition {
    /// Whether the condition examines a request that a command sent.
    pub fn has_request(&self) -> bool {
        self.read.is_some()
            || self.write.is_some()
            || !self.delete.is_empty()
            || self.txn.is_some()
            || self.watch.is_some()
            || self.request.is_some()
    }

    /// The nested conditions in `any`, `all` and `not`.
    pub fn subconditions(&self) -> impl Iterator<Item = &Condition> {
        self.any.iter().chain(&self.all).chain(self.not.as_deref())
    }
}

impl Bounds {
    /// `Less` if the number is below the range, and `Greater` if it is above.
    pub fn compare(self, number: i64) -> std::cmp::Ordering {
        let inside = number.max(self.min.unwrap_or(i64::MIN)).min(self.max.unwrap_or(i64::MAX));
        number.cmp(&inside)
    }

    pub fn contains(self, number: i64) -> bool {
        self.compare(number).is_eq()
    }
}

/// Whether `text` matches `pattern`.
pub fn matches(pattern: &str, text: &[u8]) -> bool {
    // `ends[n]` is true if the pattern so far matches the first `n` bytes of the text.
    let mut ends = vec![false; text.len() + 1];
    ends[0] = true;
    for character in pattern.bytes() {
        let mut next = vec![character == b'*' && ends[0]];
        for (at, byte) in text.iter().enumerate() {
            next.push(match character {
                b'*' => ends[at + 1] || next[at],
                b'#' => byte.is_ascii_digit() && (ends[at] || next[at]),
                character => ends[at] && character == *byte,
            });
        }
        ends = next;
    }
    ends[text.len()]
}

/// Whether `text` matches any of the patterns. An empty list matches everything.
pub fn matches_any(patterns: &[String], text: &[u8]) -> bool {
    patterns.is_empty() || patterns.iter().any(|pattern| matches(pattern, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_match_strings_and_numbers() {
        for (pattern, text) in [("/a/*", "/a/"), ("*", ""), ("n=#", "n=12"), ("n=# *", "n=1 x")] {
            assert!(matches(pattern, text.as_bytes()), "{pattern} {text}");
        }
        for (pattern, text) in [("/a", "/ab"), ("n=#", "n="), ("n=#", "n=-1"), ("n=#", "n=1x")] {
            assert!(!matches(pattern, text.as_bytes()), "{pattern} {text}");
        }
    }
}
