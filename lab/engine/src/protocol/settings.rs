//! The settings of an experiment.

use serde::{Deserialize, Serialize};

use super::NodeNumber;
use crate::protocol::queries::json::decimal;

/// The settings of an experiment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// The random seed. In JSON it is a decimal string, because JavaScript's numbers are exact only
    /// up to 2^53.
    #[serde(with = "decimal")]
    pub seed: u64,
    pub nodes: NodeNumber,
    pub heartbeat_ms: u32,
    pub election_ms: u32,
    /// The number of applied entries between two Raft snapshots. After a snapshot, a fifth as many
    /// remain in the log.
    pub snapshot_count: u32,
    pub network: Network,
    pub disk_latency_us: u32,
    pub storage: StorageKind,
    /// The node whose first election timeout is the shortest, so that it is the first leader.
    pub leader: Option<NodeNumber>,
    /// The order in which election timeouts expire after that. Nodes that are not listed come last.
    /// If the list is empty, timeouts are drawn from their whole range.
    pub successors: Vec<NodeNumber>,
    pub tuning: Tuning,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            seed: 1,
            nodes: 3,
            heartbeat_ms: 100,
            election_ms: 600,
            snapshot_count: 1_000,
            network: Network::default(),
            disk_latency_us: 500,
            storage: StorageKind::Browser,
            leader: None,
            successors: Vec::new(),
            tuning: Tuning::default(),
        }
    }
}

/// Settings that the web UI does not offer. Lessons and the simulator use them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Tuning {
    /// The number of entries that remain in the log after a snapshot; by default a fifth of
    /// `snapshot_count`.
    pub catchup_entries: Option<u32>,
    /// The same as `--quota-backend-bytes`: 0 is the default quota.
    pub quota_bytes: i64,
    /// The maximum size of a WAL segment.
    pub segment_bytes: u32,
    pub pre_vote: bool,
    pub lease_reads: bool,
    /// The same as `--backend-batch-interval`.
    pub batch_interval_ms: u32,
    /// Whether to lower internal limits, so that the code that handles them runs often.
    pub low_limits: bool,
    /// Whether to lower the limits on unapplied entries and on batches of lease revocations.
    pub low_backlog_limits: bool,
    /// Whether nodes track their unsynced writes, so that
    /// [`Fault::PowerLoss`](super::Fault::PowerLoss) can drop them.
    pub loses_unsynced: bool,
    /// The same as `--compare-interval`. Disabled by default, because the hash checkpoints would
    /// clutter the displayed log.
    pub compare_seconds: Option<u32>,
    /// Limits the random part of election timeouts.
    pub election_spread_ms: Option<u32>,
    /// Whether the log is kept for lagging members and replicated in batches, as in the native
    /// server.
    pub keeps_log_for_lagging: bool,
    /// Whether nodes start with empty disks and record the members in the log, as servers do,
    /// instead of starting from an initial state.
    pub bootstraps: bool,
    /// The term before the first election, and the index before the first log entry.
    pub initial_term: u32,
    pub initial_index: u32,
}

impl Default for Tuning {
    fn default() -> Tuning {
        Tuning {
            catchup_entries: None,
            quota_bytes: 0,
            // etcd's segment size of 64 MiB is too large for a browser.
            segment_bytes: 1024 * 1024,
            pre_vote: true,
            lease_reads: false,
            batch_interval_ms: 100,
            low_limits: false,
            low_backlog_limits: false,
            loses_unsynced: false,
            compare_seconds: None,
            election_spread_ms: None,
            keeps_log_for_lagging: false,
            bootstraps: false,
            initial_term: 0,
            initial_index: 0,
        }
    }
}

/// Where the disks of the nodes are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StorageKind {
    /// In the browser's file system (OPFS), where they survive a reload.
    #[default]
    Browser,
    Memory,
}

/// The settings of a link, or the defaults for all links without overrides. Probabilities are in
/// parts per million.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Network {
    pub delay_us: u32,
    /// The maximum random delay added to each message, so that messages can be reordered.
    pub jitter_us: u32,
    pub loss_ppm: u32,
    pub duplicate_ppm: u32,
}

impl Default for Network {
    fn default() -> Network {
        Network { delay_us: 10_000, jitter_us: 4_000, loss_ppm: 0, duplicate_ppm: 0 }
    }
}

/// A partial update of a [`Network`], in the units of the JavaScript API. Fields that are `None`
/// stay unchanged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NetworkChange {
    pub delay_ms: Option<f64>,
    pub jitter_ms: Option<f64>,
    /// Probabilities from 0 to 1.
    pub loss: Option<f64>,
    pub duplicate: Option<f64>,
}
