//! Lesson scripts: sequences of commands, actions and waits that run against a cluster.
//!
//! Scripts refer to nodes by names such as `leader`, because the seed determines which node leads;
//! see [`NODE_NAMES`].

use serde::{Deserialize, Serialize};

use crate::condition::Condition;

/// The symbolic node names that can replace node numbers: the current leader, the leader when the
/// step began, and two different running followers.
pub const NODE_NAMES: [&str; 4] = ["leader", "old-leader", "follower", "other-follower"];

/// The node placeholders of an incident: the first leader, then the other nodes in an order that
/// depends on the seed.
pub const NODE_PLACEHOLDERS: [&str; 5] = ["{a}", "{b}", "{c}", "{d}", "{e}"];

/// An instruction of a script.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Instruction {
    /// Runs an etcdctl command line. The script waits for it to exit, unless it runs until
    /// interrupted.
    Exec(Command),
    /// Sends Ctrl-C to the oldest running command that begins with this text.
    Stop(String),
    /// An argument of `window.coracle.act` in JSON, with node names instead of numbers.
    Act(String),
    /// Several simultaneous actions.
    Acts(Vec<String>),
    /// Advances time by this number of virtual milliseconds.
    Run(u32),
    /// Advances time until the condition holds.
    Until(Box<Condition>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Command {
    /// The command line. `{lease}` expands to the last lease granted, and `{revision}` to the last
    /// revision printed by `-w fields`.
    pub line: String,
    /// The node that receives the request. `None` means any node.
    pub node: Option<String>,
    /// The lines of the command's standard input.
    pub input: Vec<String>,
}

/// Whether a command runs until it is interrupted.
pub fn runs_until_interrupted(line: &str) -> bool {
    let is_command = |word: &&str| !word.starts_with('-') && *word != "etcdctl";
    let mut words = line.split_whitespace().filter(is_command);
    match words.next() {
        Some("watch" | "lock" | "elect") => true,
        Some("lease") => words.next() == Some("keep-alive") && !line.contains("--once"),
        _ => false,
    }
}
