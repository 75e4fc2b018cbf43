//! Raft's options, and the openraft configuration derived from them.

use std::time::Duration;

use openraft::{Config, SnapshotPolicy};

use super::timeouts::Timeouts;

/// Raft's timing and log retention.
#[derive(Clone, Copy, Debug)]
pub struct ConsensusOptions {
    pub heartbeat_interval: Duration,
    pub election_timeout: Duration,
    /// Upper bound on the random part of election timeouts; see
    /// [`NodeConfig::election_jitter`](crate::node::NodeConfig::election_jitter).
    pub election_jitter: Option<Duration>,
    /// Minimum delay before unacknowledged entries are resent; see
    /// [`NodeConfig::min_resend_delay`](crate::node::NodeConfig::min_resend_delay).
    pub min_resend_delay: Duration,
    /// How long a commit notice may wait for the next entries (rule 14).
    pub commit_notice_delay: Duration,
    /// The longest interval between two batches of overlapping proposals (rule 26).
    pub max_pacing_interval: Duration,
    /// How long messages may wait that neither a quorum nor a client needs (rule 27).
    pub lazy_delay: Duration,
    pub snapshot_count: u64,
    pub snapshot_catchup_entries: u64,
    /// Whether to retain extra log for members that are down or lagging; see
    /// [`NodeConfig::keeps_log_for_lagging`](crate::node::NodeConfig::keeps_log_for_lagging).
    pub keeps_log_for_lagging: bool,
    /// The log growth that triggers a raft snapshot; see
    /// [`SNAPSHOT_LOG_BYTES`](crate::limits::SNAPSHOT_LOG_BYTES).
    pub snapshot_log_bytes: u64,
    pub pre_vote: bool,
    /// Whether an empty log may be the result of a wiped disk, so that rule 8 applies to it too.
    pub may_be_wiped: bool,
    /// Whether the log is a copy of the one that this member has written (rule 25).
    pub is_copy: bool,
    /// Whether the disk is trusted never to lose a vote, so that the member need not query the
    /// voters' terms after startup.
    pub assumes_durability: bool,
    /// With leader leases enabled: the longest time for which this member may have promised not to
    /// vote before it restarted. `None` if they are disabled.
    pub previous_lease_promise: Option<Duration>,
    /// Maximum bytes of unacknowledged entries in flight to one member.
    pub window_bytes: usize,
    /// Maximum number of entries in one message to a follower.
    pub max_payload_entries: u64,
    /// Whether a message ends before the first entry of the leader's own term; see
    /// [`Limits::splits_appends_by_term`](crate::node::Limits::splits_appends_by_term).
    pub splits_appends_by_term: bool,
    /// The size of one chunk of a raft snapshot, in bytes.
    pub snapshot_chunk_bytes: usize,
    /// The log may grow to this size for a member that catches up after a snapshot, however full
    /// the disk is, and for entries that wait to be applied.
    pub catchup_log_bytes: u64,
    /// The apply backlog above which client writes are rejected; see
    /// [`MAX_COMMIT_APPLY_GAP`](crate::limits::MAX_COMMIT_APPLY_GAP).
    pub commit_apply_gap: u64,
    /// The apply backlog above which all new entries are rejected; see
    /// [`MAX_APPLY_BACKLOG`](crate::limits::MAX_APPLY_BACKLOG).
    pub apply_backlog: u64,
}

impl ConsensusOptions {
    /// Whether a leader may serve reads based on this member's promise not to vote (rule 17).
    pub(super) fn uses_leader_leases(&self) -> bool {
        self.previous_lease_promise.is_some()
    }
}

/// Builds openraft's configuration.
pub(super) fn openraft_config(options: &ConsensusOptions, timeouts: &Timeouts) -> Config {
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    Config {
        cluster_name: "coracle".to_owned(),
        // openraft uses this as the timeout for heartbeat responses. The heartbeats themselves come
        // from `Leader::lead`.
        heartbeat_interval: millis(timeouts.longest_round_trip),
        // Disabled, because `Candidate::run_election_timer` starts the elections.
        enable_elect: false,
        // The length of openraft's lease. Votes bypass it (`workarounds.rs`).
        election_timeout_max: millis(timeouts.openraft_lease),
        // openraft uses this as the time that the target of a leadership transfer waits for the
        // last entry. Votes that arrive after it still count.
        election_timeout_min: millis(timeouts.response),
        max_payload_entries: options.max_payload_entries,
        // With 0, openraft would build snapshots endlessly, without new entries.
        snapshot_policy: SnapshotPolicy::LogsSinceLast(options.snapshot_count.max(1)),
        // Disables openraft's own log purging, which `LogPurger::purge_log` replaces.
        max_in_snapshot_log_to_keep: u64::MAX,
        replication_lag_threshold: options.snapshot_catchup_entries,
        // Rule 12: the commit index is written without a sync, so a restarted leader must be
        // elected again before it may rely on it.
        enable_leader_restore: Some(false),
        // Rule 21: each commit takes a slot in this channel, and openraft's main task blocks when
        // it is full. The size is doubled to hold entries that were accepted before the backlog
        // reached its limit.
        state_machine_channel_size: Some(options.apply_backlog * 2),
        ..Config::default()
    }
}
