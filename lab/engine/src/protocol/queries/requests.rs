//! The steps of a client's request in the cluster.

use serde::{Deserialize, Serialize};

use super::json;
use crate::protocol::NodeNumber;

/// A client's request, and the steps that it took through the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RequestTrace {
    /// The number of the client; 0 is the terminal.
    pub client: NodeNumber,
    /// The ID of the terminal command that sent the request.
    pub command: Option<u64>,
    /// The node that received the request.
    pub node: NodeNumber,
    /// The name of the RPC, such as `Put`.
    pub method: String,
    pub begun_ms: f64,
    /// The steps in chronological order.
    pub steps: Vec<RequestStep>,
    /// The voters that have not acknowledged the request's entry, while it is uncommitted.
    pub missing: Vec<NodeNumber>,
    pub error: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RequestStep {
    pub at_ms: f64,
    /// The node or client where the step happened.
    pub node: NodeNumber,
    pub step: RequestStepKind,
    /// The step's counterpart, such as the leader to which a request was forwarded; see
    /// [`RequestStepKind`].
    pub other: Option<NodeNumber>,
    /// The index or revision of the step; see [`RequestStepKind`].
    #[serde(with = "json::decimal")]
    pub number: i64,
}

/// The kinds of step that a request can take.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RequestStepKind {
    /// The client sent the request.
    Sent,
    /// The node received the request.
    Arrived,
    /// The node forwarded the request to the leader `other`.
    Forwarded,
    /// The node appended the entry with index `number` to its log, in memory.
    Appended,
    /// The node synced the entry to its disk.
    Synced,
    /// The leader received the acknowledgement of `other`.
    Acknowledged,
    /// The node learned that the entry is committed.
    Committed,
    /// The node truncated the entry from its log, because it conflicts with a newer leader's entry.
    Dropped,
    /// ReadIndex has completed: a quorum confirmed the leader, and the node has applied the read
    /// index `number`. The linearizable read may proceed.
    Confirmed,
    /// The node applied the entry, and its store is now at revision `number`.
    Applied,
    /// The node read its store at revision `number`.
    Read,
    /// The node sent the change to the watching client `other`.
    Notified,
    /// The watching client received the change.
    Heard,
    /// The node sent the response.
    Answered,
    /// The client received the response.
    Received,
}

impl RequestTrace {
    /// Returns the first step of a kind, at one node or at any node.
    pub fn first_step(
        &self,
        kind: RequestStepKind,
        node: Option<NodeNumber>,
    ) -> Option<&RequestStep> {
        let is =
            |step: &&RequestStep| step.step == kind && node.is_none_or(|node| node == step.node);
        self.steps.iter().find(is)
    }
}
