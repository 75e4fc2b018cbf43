//! What members have recorded: their last day, and their clients' requests.
//!
//! These messages travel between members, and some are stored, so later releases may only add
//! fields. Times are in milliseconds since 1970.

use serde::{Deserialize, Serialize};

use super::Sentence;
use super::{Data, Durations};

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
    /// How long the reads and writes took.
    #[serde(skip_serializing_if = "Durations::is_empty")]
    pub durations: Durations,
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
    /// Releases before 0.4.0 have not recorded these. `memory` is the resident bytes, on Linux.
    pub memory: Option<u64>,
    pub connections: Option<u64>,
    pub leases: Option<u64>,
}

/// A number of operations, and their microseconds together. In JSON it is a list of the two.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "[u64; 2]", into = "[u64; 2]")]
pub struct Timing {
    pub count: u64,
    pub micros: u64,
}

impl Timing {
    pub fn plus(self, other: Timing) -> Timing {
        Timing {
            count: self.count.saturating_add(other.count),
            micros: self.micros.saturating_add(other.micros),
        }
    }

    pub fn mean_ms(self) -> f64 {
        self.micros as f64 / 1e3 / self.count.max(1) as f64
    }
}

impl From<[u64; 2]> for Timing {
    fn from([count, micros]: [u64; 2]) -> Timing {
        Timing { count, micros }
    }
}

impl From<Timing> for [u64; 2] {
    fn from(timing: Timing) -> [u64; 2] {
        [timing.count, timing.micros]
    }
}

impl Sample {
    /// Extends this interval by another one.
    pub fn add(&mut self, more: &Sample) {
        macro_rules! combine {
            ($with:ident: $($field:ident)*) => {
                $(self.$field = self.$field.$with(more.$field);)*
            };
        }
        combine!(plus: reads puts deletes txns syncs);
        combine!(saturating_add: millis others failed slow read_bytes written_bytes);
        combine!(saturating_add: cpu_us node_cpu_us node_wait_us);
        combine!(max: longest_us lag size keys watchers memory connections leases);
        self.durations.add(&more.durations);
        for (peer, trips) in &more.round_trips {
            match self.round_trips.iter_mut().find(|(known, _)| known == peer) {
                Some((_, known)) => *known = known.plus(*trips),
                None => self.round_trips.push((peer.clone(), *trips)),
            }
        }
    }

    /// The 99th percentile of the reads and writes.
    pub fn p99_ms(&self) -> Option<f64> {
        Some(self.durations.percentile(99)?.min(self.longest_us) as f64 / 1e3)
    }

    pub fn writes(&self) -> Timing {
        self.puts.plus(self.deletes).plus(self.txns)
    }
}

/// An event on the time axis.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Occurrence {
    pub at_ms: u64,
    pub kind: OccurrenceKind,
    /// A whole sentence, without keys and users. Members word an event of the cluster alike.
    pub text: Sentence,
    pub deletion: Option<Deletion>,
    /// Whether this start follows a crash or a kill.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub follows_crash: bool,
}

/// What has happened. In JSON it is its [name](OccurrenceKind::name).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub enum OccurrenceKind {
    Election,
    Start,
    Stop,
    Connection,
    Alarm,
    Compaction,
    Deletion,
    Backup,
    /// Another action in the member's journal, or a kind that only a later release knows. Its name
    /// is stored and passed on unchanged.
    Other(String),
}

impl OccurrenceKind {
    pub fn name(&self) -> &str {
        match self {
            OccurrenceKind::Election => "election",
            OccurrenceKind::Start => "start",
            OccurrenceKind::Stop => "stop",
            OccurrenceKind::Connection => "connection",
            OccurrenceKind::Alarm => "alarm",
            OccurrenceKind::Compaction => "compaction",
            OccurrenceKind::Deletion => "deletion",
            OccurrenceKind::Backup => "backup",
            OccurrenceKind::Other(name) => name,
        }
    }
}

impl Default for OccurrenceKind {
    fn default() -> OccurrenceKind {
        OccurrenceKind::Other(String::new())
    }
}

impl From<String> for OccurrenceKind {
    fn from(name: String) -> OccurrenceKind {
        match name.as_str() {
            "election" => OccurrenceKind::Election,
            "start" => OccurrenceKind::Start,
            "stop" => OccurrenceKind::Stop,
            "connection" => OccurrenceKind::Connection,
            "alarm" => OccurrenceKind::Alarm,
            "compaction" => OccurrenceKind::Compaction,
            "deletion" => OccurrenceKind::Deletion,
            "backup" => OccurrenceKind::Backup,
            _ => OccurrenceKind::Other(name),
        }
    }
}

impl From<OccurrenceKind> for String {
    fn from(kind: OccurrenceKind) -> String {
        kind.name().to_owned()
    }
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
    pub group: Grouping,
    /// Only the leases whose ID in hexadecimal contains this.
    pub lease: String,
}

/// The name by which callers are combined.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Grouping {
    User,
    Certificate,
    Address,
    /// Callers are not combined. A grouping that only a later release knows has this effect too.
    #[default]
    #[serde(rename = "", other)]
    Each,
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

impl Counts {
    /// Adds later requests.
    pub fn add(&mut self, more: &Counts) {
        self.reads += more.reads;
        self.read_bytes += more.read_bytes;
        self.writes += more.writes;
        self.written_bytes += more.written_bytes;
        self.deleted_keys += more.deleted_keys;
        self.lists += more.lists;
        self.list_bytes += more.list_bytes;
        self.others += more.others;
        self.failed += more.failed;
        self.port = more.port;
    }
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
    pub minute: Minute,
    /// `None` unless the database has grown in both halves of the period.
    pub steady_growth: Option<Growth>,
}

/// What has failed or taken long in the last minute, by the measures of etcd's alerts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Minute {
    /// Syncs of the log above 512 ms, and commits of the database above 256 ms.
    pub long_syncs: Share,
    pub long_commits: Share,
    /// Writes that were not applied within the request timeout.
    pub failed_proposals: u64,
    pub failed_calls: Vec<FailedCalls>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Share {
    pub count: u64,
    pub of: u64,
}

impl Share {
    pub fn exceeds(self, percent: u64) -> bool {
        self.count.saturating_mul(100) > self.of.saturating_mul(percent)
    }
}

/// The calls of one method that have failed for another reason than their arguments or rights.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailedCalls {
    pub method: String,
    /// The name of their most frequent gRPC code.
    pub code: String,
    pub share: Share,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Growth {
    /// The length of the period, up to an hour.
    pub seconds: u64,
    /// The rate in its slower half.
    pub bytes_per_second: u64,
}

/// The last few round trips to a peer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RoundTrip {
    pub peer: u64,
    pub count: u64,
    pub least_ms: f64,
    pub median_ms: f64,
    /// Those above 150 ms among the last 60.
    pub long: Share,
}

/// A caller's requests below the longest prefix that has most of them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Load {
    pub who: Who,
    pub prefix: Data,
    pub counts: Counts,
}
