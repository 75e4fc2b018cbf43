//! The cluster state at one story step, from which the build draws a question's still image.
//!
//! A test captures the state from real nodes into `www/questions/stills`, so that the build need
//! not run a cluster. The files are only read by code from the same commit, so their format is
//! unversioned.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Still {
    pub nodes: Vec<Node>,
    /// The pairs of nodes that are partitioned in at least one direction, lower number first.
    pub cuts: Vec<[u8; 2]>,
    pub messages: Vec<Message>,
    /// The log index of the first element of each [`Node::entries`].
    pub first: u64,
    /// The highest index that any node has committed.
    pub committed: u64,
    /// The key-value store, shown instead of the logs if the step visualises the store.
    pub store: Option<Store>,
    pub calls: Vec<Call>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    pub id: u8,
    pub status: Status,
    pub term: u64,
    /// The key and value of the last write that the node has applied.
    pub write: Option<[String; 2]>,
    pub commit: u64,
    /// The leader's `nextIndex` for this node.
    pub next: Option<u64>,
    /// The index after the node's last log entry.
    pub end: u64,
    /// The node's first log index. Earlier entries have been replaced by a snapshot.
    pub start: u64,
    pub entries: Vec<Option<Entry>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    Leader,
    Candidate,
    Follower,
    Learner,
    Paused,
    Crashed,
}

impl Status {
    pub fn name(self) -> &'static str {
        match self {
            Status::Leader => "leader",
            Status::Candidate => "candidate",
            Status::Follower => "follower",
            Status::Learner => "learner",
            Status::Paused => "paused",
            Status::Crashed => "crashed",
        }
    }
}

/// A message in flight.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    pub from: u8,
    pub to: u8,
    /// The message's label, or `None` for a routine message.
    pub label: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub term: u64,
    pub label: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Store {
    pub revision: i64,
    pub compacted: i64,
    pub keys: Vec<Key>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Key {
    pub key: String,
    pub value: String,
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
    /// The remaining TTL of the key's lease.
    pub lease_seconds: Option<u64>,
}

/// A command or a simulated client, with its output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    pub name: String,
    /// The command's endpoint, or the client's state.
    pub note: String,
    pub output: String,
    pub has_failed: bool,
}
