//! The state of the members, and the faults of the demo.

use crate::raft::{Change, Role};
use crate::standby::StandbyStatus;
use serde::{Deserialize, Serialize};

use super::EventMessage;
use super::{CallerId, Callers, Data, RecentActivity};

/// Requests the state of all members. Like etcd's `Status`, it needs an authenticated user but no
/// leader. The response takes up to a second if a member is unresponsive.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GetCluster {
    /// Whether to query only the member that receives the request. The demo queries each member
    /// this way.
    pub is_local: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Cluster {
    pub cluster_id: u64,
    /// The ID of the member that served the request and queried the others. 0 in the demo, which
    /// queries all members directly.
    pub viewpoint: u64,
    /// The server's time, in milliseconds since 1970.
    pub now_ms: u64,
    pub heartbeat_ms: u32,
    pub election_ms: u32,
    /// Sorted by name. A member's number is its 1-based position in this list.
    pub members: Vec<Member>,
    /// The demo's links that have a fault.
    pub links: Vec<Link>,
    /// Whether data about other callers is omitted, because the user lacks the `root` role.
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
    /// `None` if the member did not respond, or its member table lacks the queried member.
    pub report: Option<Report>,
    /// Why the member did not respond.
    pub error: Option<String>,
    /// The state of the member's process. Only for members that the demo has started.
    pub process: Option<ProcessState>,
}

impl Member {
    /// Whether the member counts toward the quorum.
    pub fn is_voter(&self) -> bool {
        !self.is_learner && self.process != Some(ProcessState::Removed)
    }
}

/// Results of recovery dry runs: what would fail after a data loss, given the member's current
/// settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RecoveryDryRuns {
    /// Why the member would not rejoin its cluster after losing its disk.
    pub join: Option<String>,
    /// Why `--start-from-backup` would not restore this cluster after the loss of all disks.
    pub backup: Option<String>,
    /// `None` unless the member has `--join` and is listed in its own `--initial-cluster`.
    pub bootstrap: Option<BootstrapFlags>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AuditLog {
    /// Audit log lines dropped since the member started.
    pub dropped_lines: u64,
    /// How long ago the last line was dropped, and why.
    pub dropped_ago_ms: u64,
    pub cause: String,
}

/// A client whose calls keep being denied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailingClient {
    /// The client's IP address, without the port; `None` for a Unix socket.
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

/// A member's status report. It is exchanged between members, so later releases may only add
/// fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// Coracle's version.
    pub release: String,
    pub role: Role,
    pub term: u64,
    /// The leader's ID. `None` after two election timeouts without a leader that reaches a quorum.
    pub leader: Option<u64>,
    pub last_index: u64,
    pub committed: u64,
    pub applied: u64,
    pub revision: i64,
    /// 0 if the store was never compacted.
    pub compact_revision: i64,
    /// The last entries of the log, the oldest first.
    pub tail: Vec<Entry>,
    /// The peers to which the member has no connection, or whose connection delivers no responses.
    pub unreachable: Vec<u64>,
    /// The state of the member's communication with each peer.
    pub contacts: Vec<PeerContact>,
    /// The cluster's alarms: the member that has raised one, and `NOSPACE` or `CORRUPT`.
    pub alarms: Vec<(u64, String)>,
    /// Whether the member rejects reads and writes because no majority agrees with its data.
    pub refuses_clients: bool,
    pub differences: Vec<Divergence>,
    /// The member's `--join` URLs that point to another cluster.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub foreign_join_urls: Vec<String>,
    /// Advice for the operator, set while the member has no leader after it has ignored
    /// `--force-new-cluster`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ignored_force: Option<String>,
    pub recovery: Recovery,
    pub dry_runs: RecoveryDryRuns,
    /// The state of the audit log; `None` without `--audit-log`.
    pub audit_log: Option<AuditLog>,
    /// Clients whose calls keep being denied. Empty unless the caller is an administrator.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failing_clients: Vec<FailingClient>,
    pub keys: u64,
    pub leases: u64,
    pub watchers: u64,
    pub slow_watchers: u64,
    pub leader_changes: u64,
    /// `None` if the member keeps no activity history.
    pub recent: Option<RecentActivity>,
    /// The member's top callers.
    pub callers: Callers,
    pub disk: Disk,
    /// The latest requests that took longer than `--warning-unary-request-duration`, the newest
    /// first.
    pub slow_requests: Vec<SlowRequest>,
    pub certificates: Vec<Certificate>,
    /// The member's recent self-healing actions, newest first.
    pub self_healing: Vec<SelfHealingEvent>,
    /// The backup's status. `None` without `--backup-to`, unless the cluster has a backup that was
    /// not ended.
    pub backup: Option<Backup>,
    /// `None` without `--standby-of`, unless the cluster is or was a standby.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standby: Option<Standby>,
}

/// The replication between two sites, as one member sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Standby {
    pub status: StandbyStatus,
    /// How often the standby is verified (`--compare-interval`); 0 if only after a seed.
    pub verification_interval_ms: u64,
    /// For how long this member has had a copy of the primary that was never verified.
    pub unverified_ms: u64,
    /// For how long this member has lacked some of the primary's password hashes.
    pub stale_passwords_ms: u64,
    /// Whether authentication is disabled although the member has `--root-password-file`.
    pub has_unused_root_password: bool,
}

/// What a member knows of lost or endangered writes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Recovery {
    /// Why the member serves no keys yet.
    pub wait: Option<StartupWait>,
    /// The last time that the cluster continued from an older state.
    pub last: Option<RaisedRevision>,
    /// The members that have removed this one, although it is in a working quorum.
    pub outsiders: Vec<u64>,
    /// The peer URLs of running members that still belong to the cluster from which this one was
    /// restored.
    pub former_members: Vec<String>,
    /// The paths of the files with the member's log entries that a leader has overwritten.
    pub overwritten: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StartupWait {
    pub reason: String,
    pub remedy: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RaisedRevision {
    /// What has happened, as the end of a sentence that begins "the cluster".
    pub cause: String,
    /// Whether the cause is a copied data directory, which the operator may not know of.
    pub is_from_copy: bool,
    /// Whether the cause is a standby's failover, so that the lost writes may still exist.
    pub is_failover: bool,
    pub ago_ms: u64,
    pub former_revision: i64,
    pub revision: i64,
}

/// The state of the reporting member's communication with one peer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PeerContact {
    pub peer: u64,
    /// Whether the peer has responded since the reporting member started.
    pub has_answered: bool,
    /// Time since the peer's last response, or else since the first request to it.
    pub quiet_ms: u64,
    /// Whether the peer is reachable only over a connection that the peer opened.
    pub is_one_way: bool,
    /// How far the peer's clock is ahead of the reporting member's, accurate to half a second.
    pub clock_ahead_ms: Option<i64>,
}

/// A divergence between the data of the reporting member and that of another member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Divergence {
    pub member: u64,
    /// The other member's name, used if it is not in the member list. May be empty.
    pub name: String,
    /// When the divergence was detected, in milliseconds since 1970.
    pub since_ms: u64,
    /// The evidence for the divergence, such as "their clusters began separately".
    pub evidence: String,
    /// The other members that agree with the reporting one. `is_outvoted` is set if they form a
    /// majority with it.
    pub agreeing: Vec<u64>,
    pub is_outvoted: bool,
}

/// The continuous backup, as one member sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Backup {
    /// The backup lag: the age of the oldest write that is not backed up. `max_lag_ms` is
    /// `--backup-max-lag`.
    pub lag_ms: u64,
    pub max_lag_ms: u64,
    /// The last revision that is backed up; 0 before the first snapshot.
    pub revision: i64,
    /// Whether this member is the backup writer.
    pub is_writer: bool,
    /// Whether this member runs without `--backup-to`.
    pub lacks_flag: bool,
    /// Orphaned backup generations in the destination: this cluster was bootstrapped without their
    /// data.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub orphans: Vec<String>,
    /// The generations in the destination that another cluster has written to since this cluster's
    /// generation began.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rivals: Vec<String>,
    /// The generations of unrelated clusters that merely share the destination.
    pub sharers: Vec<String>,
    /// The generation that this cluster abandoned because a clone of the cluster also wrote to it.
    pub forked: Option<String>,
    /// The number of lost backup files that the retention period still requires. `loss` describes
    /// the first loss.
    pub lost_files: u64,
    pub loss: Option<String>,
    /// This member's `--backup-retention`. `None` without `--backup-to`.
    pub retention_ms: Option<u64>,
    /// Why this member's last backup attempt failed. Only administrators see the cause.
    pub error: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SelfHealingEvent {
    /// Milliseconds since the Unix epoch.
    pub at_ms: u64,
    pub follows_damage: bool,
    /// What the member did, phrased as a sentence without a subject.
    pub text: EventMessage,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub index: u64,
    pub term: u64,
    /// The entry's content. Keys are truncated, and empty if the caller may not read them. Lease
    /// IDs are 0 unless the caller is an administrator.
    pub change: Change,
    /// The first put or deletion of a transaction.
    #[serde(default)]
    pub first_write: Option<Change>,
}

/// A member's disk usage and WAL latency. Sizes are in bytes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Disk {
    /// The size that counts towards the quota.
    pub size: u64,
    /// The size that would remain after a defragmentation.
    pub size_in_use: u64,
    /// The percentage of the stored bytes that a compaction would discard. Only the member that
    /// received the request estimates it, and only near the quota.
    pub history_percent: Option<u64>,
    /// Whether auto-compaction is enabled.
    pub auto_compaction: bool,
    pub quota: Option<u64>,
    pub free: Option<u64>,
    /// The number of WAL fsyncs since the member started, and their total duration.
    pub syncs: u64,
    pub sync_seconds: f64,
    /// How long the current WAL write has been waiting for the disk.
    pub stalled_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SlowRequest {
    /// When the request finished, in milliseconds since 1970.
    pub at_ms: u64,
    pub took_ms: u64,
    /// The gRPC method, such as `KV/Range`.
    pub method: String,
    pub has_failed: bool,
    pub response_bytes: u64,
    /// The request's first key, truncated, and the client's address. Only administrators see them.
    pub key: Option<Data>,
    pub client: Option<String>,
    pub who: Option<CallerId>,
    /// Latency breakdown: phases such as `the log's disk` with their milliseconds, longest first.
    pub phases: Vec<(String, u64)>,
}

/// The earliest-expiring certificate in a certificate file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Certificate {
    /// The flag that names the file, such as `--peer-cert-file`, or that generated it.
    pub flag: String,
    /// The expiry time, in seconds since 1970.
    pub expires: i64,
    /// The start of the validity period, in seconds since 1970.
    pub begins: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProcessState {
    /// Running, with this process ID.
    Running(u32),
    Paused(u32),
    /// Killed by a [`Fault`] or by another program.
    Killed,
    /// The process exited on its own. Contains the last line of its log.
    Stopped(String),
    /// A user has removed the member from the cluster.
    Removed,
}

/// The bidirectional link between two of the demo's members, identified by their numbers. `a` is
/// the smaller number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    pub a: u8,
    pub b: u8,
    pub is_cut: bool,
    pub delay_ms: u32,
}

/// The longest delay of a link, in milliseconds.
pub const MAX_DELAY_MS: u32 = 10_000;

/// A fault that the demo injects, with members identified by their numbers. Only the demo serves
/// this route.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// Kills the member with `SIGKILL`.
    Crash(u8),
    Restart(u8),
    /// Pauses the member with `SIGSTOP`.
    Pause(u8),
    Resume(u8),
    /// Partitions the member from all other members.
    Isolate(u8),
    Cut(u8, u8),
    /// Delays each direction by this number of milliseconds.
    Slow(u8, u8, u32),
    Mend(u8, u8),
    /// Restores all links, and resumes and restarts all members.
    Heal,
}
