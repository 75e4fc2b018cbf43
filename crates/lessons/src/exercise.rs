//! A programming exercise, and the verdict that `crates/exercises` gives on a solution.

use serde::{Deserialize, Serialize};

/// The number of runs that a solution must pass.
pub const RUNS: u32 = 35;
/// The size of the longest code that is run or stored.
pub const CODE_BYTES_MAX: usize = 20_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exercise {
    pub checker: Checker,
    /// Without any, the clients only run at the same time.
    pub faults: Vec<Fault>,
    /// The JavaScript with which the student begins.
    pub code: String,
}

/// Determines the function that the student writes, its calls, and the properties that must hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Checker {
    Counter,
    Transfer,
    Registration,
    Lock,
    Fencing,
    Cache,
    Queue,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// A write gets no answer. It has happened, never happens, or happens later.
    LostAnswers,
    ClientCrashes,
    /// A client stands still for longer than its leases last.
    Pauses,
    /// A client is cut off from all nodes, or the leader from its followers.
    Partitions,
    NodeCrashes,
    /// The history is compacted while a client is cut off.
    Compactions,
    /// Another client writes first, ten times in a row.
    Conflicts,
    /// A service crashes, and starts again before its lease has expired.
    Restarts,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    /// How many runs were tried. The first failure ends the search.
    pub runs: u32,
    /// `None` if the code has passed.
    pub failure: Option<Failure>,
    /// The run that failed, or else the first run, in JSON for `www/exercises/diagram.js`. It is
    /// empty if the code has done nothing, as after a syntax error.
    pub diagram: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// It can contain any text of the student's code.
    pub sentence: String,
    /// The line of an error. The first line is 1.
    pub line: Option<u32>,
}
