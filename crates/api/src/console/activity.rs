//! What members have recorded: their last day, and their clients' requests.
//!
//! These messages travel between members, and some are stored, so later releases may only add
//! fields. Times are in milliseconds since 1970.

use serde::{Deserialize, Serialize};

use super::Data;

/// The RPC on the client port that answers like [`GetCluster`](super::GetCluster). Its request is
/// empty, and its response is a `google.protobuf.BytesValue` with the JSON.
pub const CLUSTER_RPC: &str = "/coraclepb.Console/Cluster";

/// The answers of all members, in the order of their names.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Gathered<T> {
    pub now_ms: u64,
    /// Whether other callers are left out, because the user lacks the role root.
    pub is_restricted: bool,
    pub members: Vec<Part<T>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Part<T> {
    /// In hexadecimal.
    pub id: String,
    pub name: String,
    /// `None` without an `error` if the member records nothing.
    pub answer: Option<T>,
    pub error: Option<String>,
}

/// Asks for the figures and events of a period.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct GetTimeline {
    /// The length of the period, from a minute to a day.
    pub seconds: u64,
    /// Its end; otherwise the present.
    pub until_ms: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Timeline {
    /// Each sample begins at a multiple of this. There is none while the member was down.
    pub step_ms: u64,
    pub samples: Vec<Sample>,
    pub events: Vec<Occurrence>,
}

/// A member's figures for an interval.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sample {
    pub at_ms: u64,
    /// For how long the member has measured.
    pub millis: u64,
    /// Requests by kind. A transaction that writes nothing is a read.
    pub reads: Timing,
    pub puts: Timing,
    pub deletes: Timing,
    pub txns: Timing,
    pub others: u64,
    pub failed: u64,
    /// Reads and writes that took longer than `--warning-unary-request-duration`.
    pub slow: u64,
    pub read_bytes: u64,
    pub written_bytes: u64,
    pub syncs: Timing,
    /// The processor time of the process and of the node's thread, and how long that thread has
    /// waited for a processor.
    pub cpu_us: u64,
    pub node_cpu_us: u64,
    pub node_wait_us: u64,
    /// By the peer's ID in hexadecimal.
    pub round_trips: Vec<(String, Timing)>,
    /// The remaining fields are the largest values in the interval.
    pub longest_us: u64,
    pub lag: u64,
    pub size: u64,
    pub keys: u64,
    pub watchers: u64,
}

/// A number of operations, and their microseconds together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timing(pub u64, pub u64);

impl Timing {
    pub fn plus(self, other: Timing) -> Timing {
        Timing(self.0.saturating_add(other.0), self.1.saturating_add(other.1))
    }

    pub fn mean_ms(self) -> f64 {
        self.1 as f64 / 1e3 / self.0.max(1) as f64
    }
}

impl Sample {
    pub fn writes(&self) -> Timing {
        self.puts.plus(self.deletes).plus(self.txns)
    }
}

/// An event on the time axis.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Occurrence {
    pub at_ms: u64,
    /// `election`, `start`, `stop`, `connection`, `alarm`, `compaction`, `deletion`, or the name of
    /// an action in the member's journal.
    pub kind: String,
    /// A whole sentence, without keys and users. Members word an event of the cluster alike.
    pub text: String,
    pub deletion: Option<Deletion>,
}

/// A request that has deleted several keys.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Deletion {
    pub who: Who,
    /// What all keys of the range begin with.
    pub prefix: Data,
    pub keys: u64,
    /// 0 if it is unknown.
    pub revision: i64,
}

/// A caller. A field is empty if the caller has no such name.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Who {
    pub user: String,
    /// The common name.
    pub certificate: String,
    /// The IP address, or `unix socket`.
    pub address: String,
}

/// Asks who has made requests, and who holds watches and leases.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct GetClients {
    /// The length of the period, and its end if that is not the present.
    pub seconds: u64,
    pub until_ms: Option<u64>,
    pub prefix: Data,
    /// Only callers with those of these names that are not empty.
    pub who: Who,
    /// `user`, `certificate` or `address` combines the callers that share this name.
    pub group: String,
    /// Only the leases whose ID in hexadecimal contains this.
    pub lease: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Clients {
    /// The period that was counted, which consists of whole intervals.
    pub from_ms: u64,
    pub until_ms: u64,
    /// The busiest ones.
    pub callers: Vec<(Who, Counts)>,
    /// One level below the prefix of the request, and that prefix itself for the rest.
    pub prefixes: Vec<(Data, Counts)>,
    /// Whether small counts were combined or left out. The others may then be too low.
    pub is_estimate: bool,
    pub watches: Vec<HeldWatch>,
    pub leases: Vec<HeldLease>,
    pub has_more_watches: bool,
    pub has_more_leases: bool,
}

/// Each operation of a transaction counts as a read or a write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Counts {
    pub reads: u64,
    pub read_bytes: u64,
    pub writes: u64,
    pub written_bytes: u64,
    pub deleted_keys: u64,
    /// The reads that were large lists.
    pub lists: u64,
    pub list_bytes: u64,
    /// Requests outside the KV service, and compactions.
    pub others: u64,
    pub failed: u64,
    /// The client's port in one of the latest requests.
    pub port: u16,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HeldWatch {
    pub who: Who,
    pub port: u16,
    /// The key, or what all keys of the range begin with.
    pub key: Data,
    pub is_range: bool,
    /// These two are of the whole stream. The seconds are 0 unless its client reads too slowly.
    pub sent_bytes: u64,
    pub behind_seconds: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HeldLease {
    /// In hexadecimal.
    pub id: String,
    /// The caller that has last granted or renewed it through this member, and when.
    pub who: Who,
    pub port: u16,
    pub at_ms: u64,
    /// One of its keys.
    pub key: Option<Data>,
}

/// The part of a member's report from which the causes of slowness are found.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Recent {
    /// The last ten seconds.
    pub sample: Sample,
    /// By how many bytes the database has grown in them.
    pub growth: u64,
    pub cores: u64,
    pub round_trips: Vec<RoundTrip>,
    /// The period of the next three fields, which is about half a minute.
    pub load_ms: u64,
    pub writes: u64,
    pub writers: Vec<Load>,
    pub listers: Vec<Load>,
    pub slow_watches: Vec<HeldWatch>,
    /// The latest elections and the largest deletions of the last hour.
    pub events: Vec<Occurrence>,
}

/// The last few round trips to a peer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RoundTrip {
    pub peer: u64,
    pub count: u64,
    pub least_ms: f64,
    pub median_ms: f64,
}

/// A caller's requests below the longest prefix that has most of them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Load {
    pub who: Who,
    pub prefix: Data,
    pub counts: Counts,
}
