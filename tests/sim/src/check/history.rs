//! What a run records: each operation with its start and end, each watcher's responses, and each
//! member's final state. Times count from the start of the run; they may be real or virtual.

use std::time::Duration;

use bytes::Bytes;
use coracle_core::api::mvccpb::{Event, KeyValue};

/// Everything that was recorded in one run.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub operations: Vec<Operation>,
    pub watches: Vec<WatchLog>,
    /// The state of each member after the load has ended.
    pub final_states: Vec<FinalState>,
}

/// One operation of one client.
#[derive(Clone, Debug)]
pub struct Operation {
    /// The name of the client, for messages.
    pub client: String,
    /// Identifies the server process that responded: two responses have the same number only if the
    /// same process sent them. `None` if the process may have been restarted during the call.
    pub process: Option<u64>,
    pub request: Request,
    /// A time just before the request was sent.
    pub started_at: Duration,
    /// A time just after the response arrived, or when the client gave up.
    pub completed_at: Duration,
    pub outcome: Outcome,
}

/// What a client requested.
#[derive(Clone, Debug)]
pub enum Request {
    /// One put or delete, or several in one transaction, applied only if the guard holds. If the
    /// guard fails, the transaction's else branch reads the guard's key.
    Write { guard: Option<Guard>, writes: Vec<Write> },
    /// A range of keys at the newest revision.
    Read { key: Bytes, range_end: Bytes, serializable: bool },
    /// A range of keys at an earlier revision.
    ReadAtRevision { key: Bytes, range_end: Bytes, at: i64 },
}

/// The compare of a transaction: the expected mod_revision of a key, 0 for a missing key.
#[derive(Clone, Debug)]
pub struct Guard {
    pub key: Bytes,
    pub mod_revision: i64,
}

/// One change.
#[derive(Clone, Debug)]
pub enum Write {
    /// The value must be unique within the run.
    Put {
        key: Bytes,
        value: Bytes,
    },
    Delete {
        key: Bytes,
        range_end: Bytes,
    },
}

/// How a call ended.
#[derive(Clone, Debug)]
pub enum Outcome {
    Completed {
        revision: i64,
        response: ResponseBody,
    },
    /// The request may have been applied once or not at all: timeout, broken connection, leader
    /// change.
    Unknown,
    /// The request was certainly not applied: a member rejected it before proposing it.
    Rejected,
}

/// The content of a response.
#[derive(Clone, Debug)]
pub enum ResponseBody {
    /// The writes were applied. For each write: the key-values that it replaced or deleted.
    Written {
        previous: Vec<Vec<KeyValue>>,
    },
    /// The transaction's compare failed. `current` is the value of the guard's key at that
    /// revision.
    GuardFailed {
        current: Option<KeyValue>,
    },
    Read {
        kvs: Vec<KeyValue>,
        count: i64,
    },
}

/// Everything that one watcher received, over all of its connections.
#[derive(Clone, Debug, Default)]
pub struct WatchLog {
    pub name: String,
    pub key: Bytes,
    pub range_end: Bytes,
    /// The first revision that the watch must report.
    pub start_revision: i64,
    /// Whether the watch requested previous values.
    pub prev_kv: bool,
    pub responses: Vec<WatchResponse>,
    /// The watcher must have received all events up to this revision when it was stopped.
    pub complete_through: i64,
    /// The number of times that the watcher reconnected. Each time, it resumes at the revision
    /// after its last event.
    pub reconnects: usize,
}

/// One response on a watch stream. A response without events is a progress notification.
#[derive(Clone, Debug)]
pub struct WatchResponse {
    pub received: Duration,
    /// The sequence number of the watcher's connection. Header revisions are only ordered within
    /// one connection.
    pub connection: usize,
    pub header_revision: i64,
    pub events: Vec<Event>,
}

/// The final state of one member: the events of a watch of all keys from revision 1 with previous
/// values, and a linearizable range of all keys.
#[derive(Clone, Debug, Default)]
pub struct FinalState {
    pub member: String,
    pub revision: i64,
    pub events: Vec<Event>,
    pub kvs: Vec<KeyValue>,
}
