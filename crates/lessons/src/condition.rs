//! The conditions of goals: about the learner's requests, and about the state of the cluster.
//!
//! Keys and values of writes and events are patterns: `*` stands for any text, `#` for a number.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// In the keys of a [`Read`]: the keys that the learner wrote to reach the earlier goals.
pub const WRITTEN: &str = "{written}";

/// A condition. All of its parts must hold, and those about commands for the same command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Condition {
    /// One of these holds.
    pub any: Vec<Condition>,
    /// Each of these holds, each for a command of its own.
    pub all: Vec<Condition>,
    pub not: Option<Box<Condition>>,
    /// One of the goals with these numbers is being worked on. The first goal is 1.
    pub during: Vec<usize>,

    pub read: Option<Read>,
    pub write: Option<Write>,
    /// Patterns of keys, of which a request has deleted one.
    pub delete: Vec<String>,
    pub txn: Option<Txn>,
    pub watch: Option<Watch>,
    /// The name of an RPC in etcd's API, such as `LeaseRevoke`.
    pub request: Option<String>,
    /// The node that received the request.
    pub node: Option<String>,
    /// The request got no result because the cluster could not decide. With `exec`: any error.
    pub fails: bool,
    /// The request was refused with an error that contains this text.
    pub error: Option<String>,
    /// The time until the response.
    pub took_ms: Option<Bounds>,
    /// The command is still running.
    pub runs: bool,
    /// The command has ended, by itself or by Ctrl-C.
    pub ended: bool,
    /// A lease of the learner has keys, and renewals have kept it alive for longer than its TTL.
    pub kept_alive: bool,

    /// Words of a command line that the learner has run, beginning with the command. Other words
    /// may be between and after them, and flags anywhere.
    pub exec: Option<String>,
    /// The complete output.
    pub stdout: Option<String>,
    /// Parts of the output, including standard error.
    pub prints: Vec<String>,
    /// The minimum number of lines in the output.
    pub lines: Option<u32>,

    /// The node that leads with a majority: a name, `any`, `none`, `new` for another node than at
    /// the beginning of the step, or `changed` for another one than at the previous goal.
    pub leader: Option<String>,
    /// The number of running nodes.
    pub up: Option<u8>,
    /// This node does not run.
    pub down: Option<String>,
    /// This node has stopped by itself.
    pub stopped: Option<String>,
    /// This node follows the leader.
    pub follows: Option<String>,
    /// The log of this node ends with entries that it does not know to be committed.
    pub uncommitted: Option<String>,
    /// All links of this node are cut.
    pub cut: Option<String>,
    /// No link is cut.
    pub whole: bool,
    /// The sizes of the groups of nodes that reach each other.
    pub groups: Vec<usize>,
    /// The delay of the network.
    pub delay_ms: Option<Bounds>,
    pub voters: Option<u8>,
    pub learners: Option<u8>,
    /// The minimum number of candidates.
    pub candidates: Option<u8>,
    /// The minimum number of terms that have begun since the beginning of the step.
    pub terms: Option<u32>,
    /// The revision of all running nodes.
    pub revision: Option<Bounds>,
    /// All running nodes have the same revision.
    pub agree: bool,
    /// The argument of `window.coracle.holds`, in JSON.
    pub holds: Option<String>,
    /// A guarantee of Raft or etcd was violated.
    pub violation: bool,
    pub applications: Option<Applications>,
    /// The cluster has at least this number of voters, and all of them follow its leader and
    /// accept writes.
    pub healthy: Option<u8>,
}

/// The state of the clients that check whether the cluster serves them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Applications {
    /// All of them run and are served.
    Served,
    /// One of them gets errors.
    Failing,
    /// One of them misses a confirmed write.
    Lost,
    /// One of them has an old copy of the data.
    Stale,
}

/// A range of numbers, including both ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Bounds {
    pub min: Option<i64>,
    pub max: Option<i64>,
}

/// A `get`, alone or in a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Read {
    /// The keys that it finds. Several requests may find them, unless `only` is set.
    pub key: Vec<String>,
    /// It finds no other key.
    pub only: bool,
    /// It shows that this key does not exist.
    pub absent: Option<String>,
    /// It lists all keys with this prefix.
    pub prefix: Option<String>,
    /// The number of keys with that prefix.
    pub count: Option<Bounds>,
    /// It selects keys with that prefix by their revisions, instead of listing all.
    pub filtered: bool,
    pub value: Vec<String>,
    pub create_revision: Option<Bounds>,
    pub mod_revision: Option<Bounds>,
    pub version: Option<Bounds>,
    /// The output shows revisions.
    pub fields: bool,
    pub serializable: Option<bool>,
    /// It may read an earlier revision.
    pub past: bool,
}

/// A `put`, alone or in a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Write {
    /// The key matches one of these patterns.
    pub key: Vec<String>,
    pub value: Vec<String>,
    pub not_value: Vec<String>,
    /// The key belongs to a lease.
    pub lease: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Txn {
    /// Keys that one of its branches writes, and so in one revision, with patterns of their values.
    pub writes: BTreeMap<String, Vec<String>>,
    /// The minimum number of keys that this branch writes.
    pub puts: usize,
    /// What its comparisons must ensure before that branch is taken.
    pub guards: BTreeMap<String, Guard>,
    /// Its comparisons selected the other branch.
    pub refused: bool,
    /// It compares this key.
    pub compares: Option<String>,
}

/// The state of a key in which a transaction may write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Guard {
    Absent,
    /// No other client has written it.
    Unchanged,
    /// It is still the key that was created at this revision.
    Token(i64),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Watch {
    /// It covers these keys.
    pub key: Vec<String>,
    /// It covers all keys with this prefix.
    pub prefix: Option<String>,
    /// The revision at which it begins.
    pub from: Option<Bounds>,
    /// It begins directly after the revision at which the learner has listed `prefix`.
    pub resumes: bool,
    /// Events in this order, such as `put /a 1`, `put /a` or `del /a`.
    pub events: Vec<String>,
    /// It has received no other event.
    pub only: bool,
    /// It was cancelled because its revision is compacted.
    pub compacted: bool,
    /// It has received a progress notice with this revision.
    pub progress: Option<Bounds>,
}

impl Condition {
    /// Whether it is about a request of a command.
    pub fn has_request(&self) -> bool {
        self.read.is_some()
            || self.write.is_some()
            || !self.delete.is_empty()
            || self.txn.is_some()
            || self.watch.is_some()
            || self.request.is_some()
    }

    /// The conditions that it consists of.
    pub fn parts(&self) -> impl Iterator<Item = &Condition> {
        self.any.iter().chain(&self.all).chain(self.not.as_deref())
    }
}

impl Bounds {
    /// `Less` if the number is below the range, and `Greater` if it is above.
    pub fn place(self, number: i64) -> std::cmp::Ordering {
        let inside = number.max(self.min.unwrap_or(i64::MIN)).min(self.max.unwrap_or(i64::MAX));
        number.cmp(&inside)
    }

    pub fn contains(self, number: i64) -> bool {
        self.place(number).is_eq()
    }
}

/// Whether a text matches a pattern.
pub fn matches(pattern: &str, text: &[u8]) -> bool {
    // For each length: whether the pattern so far matches the text's beginning of that length.
    let mut ends = vec![false; text.len() + 1];
    ends[0] = true;
    for sign in pattern.bytes() {
        let mut next = vec![sign == b'*' && ends[0]];
        for (at, byte) in text.iter().enumerate() {
            next.push(match sign {
                b'*' => ends[at + 1] || next[at],
                b'#' => byte.is_ascii_digit() && (ends[at] || next[at]),
                sign => ends[at] && sign == *byte,
            });
        }
        ends = next;
    }
    ends[text.len()]
}

/// Whether a text matches one of the patterns, or there is none.
pub fn matches_one(patterns: &[String], text: &[u8]) -> bool {
    patterns.is_empty() || patterns.iter().any(|pattern| matches(pattern, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_stand_for_texts_and_numbers() {
        for (pattern, text) in [("/a/*", "/a/"), ("*", ""), ("n=#", "n=12"), ("n=# *", "n=1 x")] {
            assert!(matches(pattern, text.as_bytes()), "{pattern} {text}");
        }
        for (pattern, text) in [("/a", "/ab"), ("n=#", "n="), ("n=#", "n=-1"), ("n=#", "n=1x")] {
            assert!(!matches(pattern, text.as_bytes()), "{pattern} {text}");
        }
    }
}
