//! Scripts that change a cluster.
//!
//! Scripts refer to nodes by names such as `leader`, because the seed determines which node leads;
//! see [`NODES`].

use serde::{Deserialize, Serialize};

use crate::condition::Condition;

/// The names of nodes, besides their numbers: the current leader, the leader at the beginning of
/// the step, a running node that does not lead, and another such node.
pub const NODES: [&str; 4] = ["leader", "old-leader", "follower", "other-follower"];

/// The names of nodes in an incident: the first leader, and the others in an order that depends on
/// the seed.
pub const VARIED_NODES: [&str; 5] = ["{a}", "{b}", "{c}", "{d}", "{e}"];

/// An instruction of a script.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Instruction {
    /// A command line of etcdctl. The script continues when it has ended, unless it runs until it
    /// is interrupted.
    Exec(Command),
    /// Sends Ctrl-C to the oldest running command that begins with this text.
    Stop(String),
    /// An argument of `window.coracle.act` in JSON, with names of nodes in place of numbers.
    Act(String),
    /// Several actions at the same moment.
    Acts(Vec<String>),
    /// Advances time by this number of virtual milliseconds.
    Run(u32),
    /// Advances time until the condition holds.
    Until(Box<Condition>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Command {
    /// `{lease}` is replaced by the lease that was granted last, and `{revision}` by the revision
    /// that `-w fields` printed last.
    pub line: String,
    /// The node that receives the request, or any node if there is none.
    pub node: Option<String>,
    /// The lines of its standard input.
    pub input: Vec<String>,
}

/// Whether a command runs until it is interrupted.
pub fn runs_on(line: &str) -> bool {
    let is_command = |word: &&str| !word.starts_with('-') && *word != "etcdctl";
    let mut words = line.split_whitespace().filter(is_command);
    match words.next() {
        Some("watch" | "lock" | "elect") => true,
        Some("lease") => words.next() == Some("keep-alive") && !line.contains("--once"),
        _ => false,
    }
}
