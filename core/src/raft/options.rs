//! Raft's options, and what they mean for openraft.

use std::time::Duration;

use openraft::{Config, SnapshotPolicy};

/// Raft's timing and log retention.
#[derive(Clone, Copy, Debug)]
pub struct ConsensusOptions {
    pub heartbeat_interval: Duration,
    pub election_timeout: Duration,
    pub snapshot_count: u64,
    pub snapshot_catchup_entries: u64,
    pub pre_vote: bool,
    /// Whether this member, after a restart, does not vote until its leader's lease has ended.
    pub keeps_leases: bool,
    /// Entries in one message to a follower.
    pub payload_entries: u64,
    /// One chunk of a snapshot for another member, in bytes.
    pub snapshot_chunk_bytes: usize,
    /// The log may grow to this size for a member that catches up after a snapshot.
    pub catchup_log_bytes: u64,
}

impl ConsensusOptions {
    /// The longest round trip with which a leader keeps leading.
    pub(super) fn round_trip_limit(&self) -> Duration {
        self.election_timeout * 5
    }

    /// After this time without progress, a disk counts as hung.
    pub(super) fn stall_limit(&self) -> Duration {
        self.election_timeout * 5
    }
}

/// openraft's options.
pub(super) fn config(options: &ConsensusOptions) -> Config {
    let election = u64::try_from(options.election_timeout.as_millis()).unwrap_or(u64::MAX);
    Config {
        cluster_name: "coracle".to_owned(),
        // openraft uses this as the time limit for answers to heartbeats. The heartbeats themselves
        // come from `Consensus::lead`.
        heartbeat_interval: options.round_trip_limit().as_millis() as u64,
        // Elections come from `Consensus::hold_elections`.
        enable_elect: false,
        // The length of openraft's lease, without which a leader refuses writes. It outlasts two of
        // the longest round trips and the time until the leader resigns. `votes.rs` bypasses it.
        election_timeout_max: election.saturating_mul(12),
        // The time limit for the answer to a vote.
        election_timeout_min: election.saturating_mul(2),
        max_payload_entries: options.payload_entries,
        // With 0, openraft would make snapshots endlessly, without new entries.
        snapshot_policy: SnapshotPolicy::LogsSinceLast(options.snapshot_count.max(1)),
        // Purges come from `Consensus::purge_log`.
        max_in_snapshot_log_to_keep: u64::MAX,
        replication_lag_threshold: options.snapshot_catchup_entries,
        // The commit index is written without a sync. So a restarted leader must be elected again
        // before it may rely on it.
        enable_leader_restore: Some(false),
        ..Config::default()
    }
}

/// An election timeout must be long enough for several heartbeats.
pub(super) fn check(options: &ConsensusOptions) -> Result<(), String> {
    let heartbeat = options.heartbeat_interval.as_millis();
    let election = options.election_timeout.as_millis();
    if election / 2 > heartbeat {
        return Ok(());
    }
    Err(format!(
        "an election timeout of {election} ms is too short: it must be more than twice the \
         heartbeat interval, which is {heartbeat} ms"
    ))
}
