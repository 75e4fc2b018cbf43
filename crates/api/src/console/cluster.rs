//! The state of the members, and the faults of the demo.

use crate::raft::{Change, Role};
use serde::{Deserialize, Serialize};

use super::Sentence;
use super::{Callers, Data, Recent, Who};

/// Asks for the state of all members. It needs a user, like etcd's `Status`, and no leader. The
/// response takes up to a second if a member does not answer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GetCluster {
    /// Only the answering member reports. The demo asks each member so.
    pub is_local: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Cluster {
    pub cluster_id: u64,
    /// The member that has answered, and has asked the others. 0 in the demo, which reaches all.
    pub viewpoint: u64,
    /// The server's time, in milliseconds since 1970.
    pub now_ms: u64,
    pub heartbeat_ms: u32,
    pub election_ms: u32,
    /// In the order of their names. A member's number is its place here, from 1.
    pub members: Vec<Member>,
    /// The demo's links that have a fault.
    pub links: Vec<Link>,
    /// Whether other callers are left out, because the user lacks the role root.
    #[serde(default)]
    pub is_restricted: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Member {
    pub id: u64,
    /// Empty if the member was added and has never started.
    pub name: String,
    pub client_urls: Vec<String>,
    pub peer_urls: Vec<String>,
    pub is_learner: bool,
    /// `None` if the member has not answered, or runs a release without a console.
    pub report: Option<Report>,
    /// Why the member has not answered.
    pub error: Option<String>,
    /// Only for members that the demo has started.
    pub process: Option<Process>,
}

impl Member {
    /// Whether it counts toward the majority.
    pub fn is_voter(&self) -> bool {
        !self.is_learner && self.process != Some(Process::Removed)
    }
}

/// What would go wrong after a loss of data, with the settings that the member is running with.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DryRuns {
    /// Why it would not rejoin its cluster after losing its disk.
    pub join: Option<String>,
    /// Why `--start-from-backup` would not restore this cluster after the loss of all disks.
    pub backup: Option<String>,
    /// `None` unless it has `--join`, and is in its `--initial-cluster`.
    pub bootstrap: Option<BootstrapFlags>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AuditLog {
    /// Since the member's start.
    pub dropped_lines: u64,
    /// How long ago the last line was dropped, and why.
    pub dropped_ago_ms: u64,
    pub cause: String,
}

/// A client whose calls keep being denied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailingClient {
    /// Without the port; `None` for a unix socket.
    pub address: Option<String>,
    pub user: Option<String>,
    pub error: String,
    pub count: u64,
    /// How long ago the first and the last of these calls were denied.
    pub first_ago_ms: u64,
    pub last_ago_ms: u64,
}

/// The flags that must be equal on all initial members before they bootstrap or restore a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BootstrapFlags {
    /// A hash of `--initial-cluster` and `--initial-cluster-token`.
    pub initial_cluster: u32,
    pub starts_from_backup: bool,
    pub starts_from_snapshot: bool,
}

/// What a member says about itself. It travels between members, so later releases may only add
/// fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// Coracle's version.
    pub release: String,
    pub role: Role,
    pub term: u64,
    /// `None` after two election timeouts without a leader that reaches a majority.
    pub leader: Option<u64>,
    pub last_index: u64,
    pub committed: u64,
    pub applied: u64,
    pub revision: i64,
    /// 0 if the store was never compacted.
    pub compact_revision: i64,
    /// The last entries of the log, the oldest first.
    pub tail: Vec<Entry>,
    /// The members to which it has no connection, or one that carries no answers.
    pub unreachable: Vec<u64>,
    /// Empty from a release before 0.4.0.
    pub contacts: Vec<Contact>,
    /// The cluster's alarms: the member that has raised one, and `NOSPACE` or `CORRUPT`.
    pub alarms: Vec<(u64, String)>,
    /// Whether it refuses reads and writes, because no majority agrees with its data.
    pub refuses_clients: bool,
    pub differences: Vec<Difference>,
    /// The URLs of its `--join` that lead to another cluster.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub foreign_join_urls: Vec<String>,
    /// The next step, while it has ignored `--force-new-cluster` and has no leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ignored_force: Option<String>,
    pub dry_runs: DryRuns,
    /// `None` without `--audit-log`.
    pub audit_log: Option<AuditLog>,
    /// Empty for a caller who is no administrator.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failing_clients: Vec<FailingClient>,
    /// Its folders that systemd deletes when the service stops, each after its flag.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub private_folders: Vec<String>,
    pub keys: u64,
    pub leases: u64,
    pub watchers: u64,
    pub slow_watchers: u64,
    pub leader_changes: u64,
    /// `None` if the member keeps no history.
    pub recent: Option<Recent>,
    /// `None` from a release before 0.4.0.
    pub callers: Option<Callers>,
    pub disk: Disk,
    /// The latest requests that took longer than `--warning-unary-request-duration`, the newest
    /// first.
    pub slow_requests: Vec<SlowRequest>,
    pub certificates: Vec<Certificate>,
    /// What the member has lately done by itself, the newest first.
    pub self_healing: Vec<SelfHealing>,
    /// `None` without `--backup-to`, unless the cluster has a backup that was not ended.
    pub backup: Option<Backup>,
}

/// What the reporting member has heard from another one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Contact {
    pub peer: u64,
    /// Whether the peer has answered since the reporting member's start.
    pub has_answered: bool,
    /// The time since its last answer, or else since the first question.
    pub quiet_ms: u64,
    /// Whether it is reached only through a connection that it has opened itself.
    pub is_one_way: bool,
    /// How far its clock is ahead of the reporting member's, within half a second.
    pub clock_ahead_ms: Option<i64>,
}

/// Another member whose data differs from that of the reporting one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Difference {
    pub member: u64,
    /// For a member that the cluster's list lacks; it may be empty.
    pub name: String,
    /// When it was found, in milliseconds since 1970.
    pub since_ms: u64,
    /// What was found about the two, such as "their clusters began separately".
    pub evidence: String,
    /// The other members that agree with the reporting one, and whether they were a majority.
    pub agreeing: Vec<u64>,
    pub is_outvoted: bool,
}

/// The continuous backup, as one member sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Backup {
    /// The age of the oldest write that is not backed up, and `--backup-max-lag`.
    pub lag_ms: u64,
    pub max_lag_ms: u64,
    /// The last revision that is backed up; 0 before the first snapshot.
    pub revision: i64,
    /// Whether this member writes the files.
    pub is_writer: bool,
    /// Whether this member runs without `--backup-to`.
    pub lacks_flag: bool,
    /// The histories in the destination whose data this cluster has begun without.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub orphans: Vec<String>,
    /// The histories in the destination that another cluster has written after this one's began.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rivals: Vec<String>,
    /// The histories of clusters that only share the destination.
    pub sharers: Vec<String>,
    /// The history that this cluster has left, because a copy of the cluster wrote to it too.
    pub forked: Option<String>,
    /// How many files of the history are lost although the retention needs them, and the first
    /// such problem.
    pub lost_files: u64,
    pub loss: Option<String>,
    /// This member's `--backup-retention`. `None` without `--backup-to`, and before 0.5.0.
    pub retention_ms: Option<u64>,
    /// Why the files are not encrypted as this member's `--backup-encrypt-to` asks.
    pub unused_keys: Option<String>,
    /// Why this member's last attempt has failed. Only administrators get the cause.
    pub error: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SelfHealing {
    /// Milliseconds since the Unix epoch.
    pub at_ms: u64,
    pub follows_damage: bool,
    /// A sentence without its subject, which is the member.
    pub text: Sentence,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub index: u64,
    pub term: u64,
    /// Keys are shortened, and empty if the caller may not read them. The IDs of leases are 0
    /// unless the caller is an administrator.
    pub change: Change,
    /// The first put or deletion of a transaction.
    #[serde(default)]
    pub first_write: Option<Change>,
}

/// Sizes are in bytes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Disk {
    /// The size that counts towards the quota.
    pub size: u64,
    /// What remains of it after a defragmentation.
    pub size_in_use: u64,
    /// The percentage of the stored bytes that a compaction would discard. Only the member that
    /// was asked estimates it, and only near the quota.
    pub history_percent: Option<u64>,
    /// Whether it compacts automatically; `None` from a release before 0.4.0.
    pub auto_compaction: Option<bool>,
    pub quota: Option<u64>,
    pub free: Option<u64>,
    /// The syncs of the log since the start, and their duration together.
    pub syncs: u64,
    pub sync_seconds: f64,
    /// For how long the log's current write has been waiting for the disk.
    pub stalled_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SlowRequest {
    /// When it ended, in milliseconds since 1970.
    pub at_ms: u64,
    pub took_ms: u64,
    /// Such as `KV/Range`.
    pub method: String,
    pub has_failed: bool,
    pub response_bytes: u64,
    /// The beginning of its first key, and the client's address. Only administrators get them.
    pub key: Option<Data>,
    pub client: Option<String>,
    pub who: Option<Who>,
    /// Where its time went: texts such as `the log's disk` with milliseconds, the longest first.
    pub phases: Vec<(String, u64)>,
}

/// The certificate in a file that expires first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Certificate {
    /// The flag that names the file, such as `--peer-cert-file`, or that has created it.
    pub flag: String,
    /// In seconds since 1970.
    pub expires: i64,
    /// When it became valid; 0 from a release before 0.4.0.
    pub begins: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Process {
    /// With the ID of the process.
    Running(u32),
    Paused(u32),
    /// Killed by a [`Fault`] or by another program.
    Killed,
    /// It has ended by itself. Contains the last line of its log.
    Stopped(String),
    /// A user has removed it from the cluster.
    Removed,
}

/// Both directions between two of the demo's members, by their numbers. `a` is the smaller one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    pub a: u8,
    pub b: u8,
    pub is_cut: bool,
    pub delay_ms: u32,
}

/// The longest delay of a link, in milliseconds.
pub const MAX_DELAY_MS: u32 = 10_000;

/// What the demo does to its members, by their numbers. A member has no such route.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// `SIGKILL`
    Crash(u8),
    Restart(u8),
    /// `SIGSTOP`
    Pause(u8),
    Resume(u8),
    /// Cuts all links of the member.
    Isolate(u8),
    Cut(u8, u8),
    /// Delays each direction by this number of milliseconds.
    Slow(u8, u8, u32),
    Mend(u8, u8),
    /// Mends all links, and resumes and restarts all members.
    Heal,
}
