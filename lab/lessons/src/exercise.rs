//! A programming exercise, and the verdict that `lab/exercises` gives on a solution.

use serde::{Deserialize, Serialize};

/// The number of test runs that a solution must pass.
pub const TEST_RUNS: u32 = 35;
/// The maximum size of the code that is run or stored.
pub const CODE_BYTES_MAX: usize = 20_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exercise {
    pub checker: Checker,
    /// The faults to inject. If there are none, the only hazard is that the clients run
    /// concurrently.
    pub faults: Vec<Fault>,
    /// The JavaScript starter code.
    pub code: String,
}

/// Determines which function the student writes, how it is called, and which invariants must hold.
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
    /// A write gets no response. It may have been applied, be applied later, or never be applied.
    LostAnswers,
    ClientCrashes,
    /// A client freezes for longer than the TTL of its leases.
    Pauses,
    /// A client is isolated from all nodes, or the leader from its followers.
    Partitions,
    NodeCrashes,
    /// The history is compacted while a client is isolated.
    Compactions,
    /// Another client wins the race to write, ten times in a row.
    Conflicts,
    /// A service crashes and restarts before its lease expires.
    Restarts,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    /// The number of runs executed. Testing stops at the first failure.
    pub runs: u32,
    /// `None` if the code has passed.
    pub failure: Option<Failure>,
    /// The diagram of the failing run, or else of the first run, in JSON for
    /// `www/exercises/diagram.js`. Empty if the code did nothing, for example after a syntax error.
    pub diagram: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The failure message. It can contain arbitrary text from the student's code.
    pub sentence: String,
    /// The line on which the error occurred, counted from 1.
    pub line: Option<u32>,
}
