//! The activity history: members' metrics and events of the past day, and statistics of their
//! clients' requests.
//!
//! These messages are exchanged between members, and some are persisted, so later releases may only
//! add fields. Times are Unix times in milliseconds.

use serde::{Deserialize, Serialize};

use super::EventMessage;
use super::{Data, DurationHistogram};

/// The RPC on the client port that is equivalent to [`GetCluster`](super::GetCluster). Its request
/// is empty, and its response is a `google.protobuf.BytesValue` with the JSON.
pub const CLUSTER_RPC: &str = "/coraclepb.Console/Cluster";

/// The responses of all members, sorted by member name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct MemberResponses<T> {
    pub now_ms: u64,
    /// Whether data about other callers is omitted, because the user lacks the `root` role.
    pub is_restricted: bool,
    pub members: Vec<MemberResponse<T>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct MemberResponse<T> {
    /// The member ID in hexadecimal.
    pub id: String,
    pub name: String,
    /// The member's response. `None` without an `error` means that the member records no activity.
    pub answer: Option<T>,
    pub error: Option<String>,
}

/// Requests the metrics and events of a period.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct GetTimeline {
    /// The length of the period, from a minute to a day.
    pub seconds: u64,
    /// The end of the period; defaults to now.
    pub until_ms: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Timeline {
    /// The sampling interval. Each sample starts at a multiple of it, and there are no samples for
    /// times when the member was down.
    pub step_ms: u64,
    pub samples: Vec<Sample>,
    pub events: Vec<TimelineEvent>,
}

/// A member's metrics for one interval.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sample {
    pub at_ms: u64,
    /// The measured duration, in milliseconds.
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
    /// Latency histogram of the reads and writes.
    #[serde(skip_serializing_if = "DurationHistogram::is_empty")]
    pub durations: DurationHistogram,
    pub read_bytes: u64,
    pub written_bytes: u64,
    pub syncs: Timing,
    /// CPU time of the process and of the node's thread, and the time that this thread waited for a
    /// CPU.
    pub cpu_us: u64,
    pub node_cpu_us: u64,
    pub node_wait_us: u64,
    /// Round-trip times, by peer ID in hexadecimal.
    pub round_trips: Vec<(String, Timing)>,
    /// The highest latency, in microseconds. Like the remaining fields, it is a maximum over the
    /// interval.
    pub longest_us: u64,
    pub lag: u64,
    pub size: u64,
    pub keys: u64,
    pub watchers: u64,
    /// Resident memory in bytes, on Linux. Samples written before 0.4.0 lack this field and the
    /// next two.
    pub memory: Option<u64>,
    pub connections: Option<u64>,
    pub leases: Option<u64>,
}

/// A count of operations and their total duration in microseconds. Serialized as a two-element JSON
/// array.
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
    /// Merges another sample into this one.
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

    /// The 99th percentile latency of reads and writes.
    pub fn p99_ms(&self) -> Option<f64> {
        Some(self.durations.percentile(99)?.min(self.longest_us) as f64 / 1e3)
    }

    pub fn writes(&self) -> Timing {
        self.puts.plus(self.deletes).plus(self.txns)
    }
}

/// An event on the timeline.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TimelineEvent {
    pub at_ms: u64,
    pub kind: TimelineEventKind,
    /// The event's description: a complete sentence that names no keys or users. All members use
    /// the same text for a cluster-wide event.
    pub text: EventMessage,
    pub deletion: Option<Deletion>,
    /// For a start event, whether it follows a crash or a kill.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub follows_crash: bool,
}

/// The kind of a timeline event. Serialized as its [name](TimelineEventKind::name).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub enum TimelineEventKind {
    Election,
    Start,
    Stop,
    Connection,
    Alarm,
    Compaction,
    Deletion,
    Backup,
    /// Any other action in the member's journal, or a kind added in a later release. Its name is
    /// stored and forwarded unchanged.
    Other(String),
}

impl TimelineEventKind {
    pub fn name(&self) -> &str {
        match self {
            TimelineEventKind::Election => "election",
            TimelineEventKind::Start => "start",
            TimelineEventKind::Stop => "stop",
            TimelineEventKind::Connection => "connection",
            TimelineEventKind::Alarm => "alarm",
            TimelineEventKind::Compaction => "compaction",
            TimelineEventKind::Deletion => "deletion",
            TimelineEventKind::Backup => "backup",
            TimelineEventKind::Other(name) => name,
        }
    }
}

impl Default for TimelineEventKind {
    fn default() -> TimelineEventKind {
        TimelineEventKind::Other(String::new())
    }
}

impl From<String> for TimelineEventKind {
    fn from(name: String) -> TimelineEventKind {
        match name.as_str() {
            "election" => TimelineEventKind::Election,
            "start" => TimelineEventKind::Start,
            "stop" => TimelineEventKind::Stop,
            "connection" => TimelineEventKind::Connection,
            "alarm" => TimelineEventKind::Alarm,
            "compaction" => TimelineEventKind::Compaction,
            "deletion" => TimelineEventKind::Deletion,
            "backup" => TimelineEventKind::Backup,
            _ => TimelineEventKind::Other(name),
        }
    }
}

impl From<TimelineEventKind> for String {
    fn from(kind: TimelineEventKind) -> String {
        kind.name().to_owned()
    }
}

/// A request that deleted several keys.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Deletion {
    pub who: CallerId,
    /// The common prefix of the deleted range.
    pub prefix: Data,
    pub keys: u64,
    /// The revision of the deletion; 0 if unknown.
    pub revision: i64,
    /// Whether all of its keys have been written again. It is derived from the store, and not
    /// persisted.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_restored: bool,
}

/// A caller's identity. Fields that do not apply to the caller are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct CallerId {
    pub user: String,
    /// The common name of the client certificate.
    pub certificate: String,
    /// The IP address, or `unix socket`.
    pub address: String,
}

/// Requests per-caller request statistics, and the holders of watches and leases.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct GetClients {
    /// The length of the period. It ends at `until_ms`, or else now.
    pub seconds: u64,
    pub until_ms: Option<u64>,
    pub prefix: Data,
    /// Filter: only callers that match all non-empty fields.
    pub who: CallerId,
    pub group: Grouping,
    /// Filter: only leases whose hexadecimal ID contains this string.
    pub lease: String,
}

/// The identity field by which callers are grouped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Grouping {
    User,
    Certificate,
    Address,
    /// No grouping: each caller is listed separately. Also the fallback for a grouping added in a
    /// later release.
    #[default]
    #[serde(rename = "", other)]
    Each,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Clients {
    /// The start of the period covered by the counts, which is aligned to whole intervals.
    pub from_ms: u64,
    pub until_ms: u64,
    /// The busiest callers.
    pub callers: Vec<(CallerId, RequestCounts)>,
    /// Counts for each prefix one level below the requested one. The remainder is listed under the
    /// requested prefix itself.
    pub prefixes: Vec<(Data, RequestCounts)>,
    /// Whether small counts were merged or dropped. The remaining counts may then be too low.
    pub is_estimate: bool,
    pub watches: Vec<WatchInfo>,
    pub leases: Vec<LeaseInfo>,
    pub has_more_watches: bool,
    pub has_more_leases: bool,
}

/// Request counters. Each operation of a transaction counts as a read or a write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RequestCounts {
    pub reads: u64,
    pub read_bytes: u64,
    pub writes: u64,
    pub written_bytes: u64,
    pub deleted_keys: u64,
    /// The number of reads that listed a large range.
    pub lists: u64,
    pub list_bytes: u64,
    /// Requests outside the KV service, and compactions.
    pub others: u64,
    pub failed: u64,
    /// The client's port in one of the latest requests.
    pub port: u16,
}

impl RequestCounts {
    /// Adds the counts of later requests.
    pub fn add(&mut self, more: &RequestCounts) {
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
pub struct WatchInfo {
    pub who: CallerId,
    pub port: u16,
    /// The watched key, or the common prefix of the watched range.
    pub key: Data,
    pub is_range: bool,
    /// Bytes sent on the whole watch stream. Like this field, `behind_seconds` is per stream; it is
    /// 0 unless the client reads too slowly.
    pub sent_bytes: u64,
    pub behind_seconds: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaseInfo {
    /// The lease ID in hexadecimal.
    pub id: String,
    /// The caller that last granted or renewed the lease through this member, with its port and the
    /// time.
    pub who: CallerId,
    pub port: u16,
    pub at_ms: u64,
    /// One of the keys attached to the lease.
    pub key: Option<Data>,
}

/// A member's recent activity: the part of its report that is used to diagnose slowness.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RecentActivity {
    /// Metrics of the last ten seconds.
    pub sample: Sample,
    /// Database growth during the sample, in bytes.
    pub growth: u64,
    pub cores: u64,
    pub round_trips: Vec<RoundTrip>,
    /// The window that `writes`, `writers` and `listers` cover, about half a minute.
    pub load_ms: u64,
    pub writes: u64,
    pub writers: Vec<CallerLoad>,
    pub listers: Vec<CallerLoad>,
    pub slow_watches: Vec<WatchInfo>,
    /// The latest elections and the largest outstanding deletions of the last hour.
    pub events: Vec<TimelineEvent>,
    pub minute: LastMinuteStats,
    /// The sustained growth rate. `None` unless the database grew in both halves of the period.
    pub steady_growth: Option<GrowthRate>,
}

/// Failures and slow operations in the last minute, by the thresholds of etcd's alerts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LastMinuteStats {
    /// The share of WAL fsyncs above 512 ms. `long_commits` is the share of backend commits above
    /// 256 ms.
    pub long_syncs: Fraction,
    pub long_commits: Fraction,
    /// Writes that were not applied within the request timeout.
    pub failed_proposals: u64,
    pub failed_calls: Vec<FailedCalls>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Fraction {
    pub count: u64,
    pub of: u64,
}

impl Fraction {
    pub fn exceeds(self, percent: u64) -> bool {
        self.count.saturating_mul(100) > self.of.saturating_mul(percent)
    }
}

/// The calls of one method that failed for a reason other than their arguments or permissions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailedCalls {
    pub method: String,
    /// The name of the most frequent gRPC code among the failures.
    pub code: String,
    pub share: Fraction,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GrowthRate {
    /// The length of the period, up to an hour.
    pub seconds: u64,
    /// The lower of the growth rates in the two halves of the period.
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
    /// The share of the last 60 round trips that took over 150 ms.
    pub long: Fraction,
}

/// A caller's requests under the longest key prefix that covers most of them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CallerLoad {
    pub who: CallerId,
    pub prefix: Data,
    pub counts: RequestCounts,
}
