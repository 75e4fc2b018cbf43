//! The small drawings that illustrate a lesson's takeaways.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Sketch {
    /// A follower with its election timer.
    Timer,
    /// Three of five nodes.
    Majority,
    /// Two consecutive Raft terms.
    Terms,
    /// Three identical logs.
    Logs,
    /// Logs with the commit index marked.
    Commit,
    /// Logs that diverge.
    Conflict,
    Partition,
    Crash,
    /// A node joining the cluster.
    Member,
    Disk,
    /// A sorted list of keys.
    Keys,
    Revisions,
    Lease,
    Watch,
    Transaction,
    Lock,
    /// A client's request and its response.
    Request,
    /// A retry or a control loop.
    Retry,
}
