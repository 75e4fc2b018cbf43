//! A member's configuration, which the host builds from its validated flags.

use std::time::Duration;

use crate::api::coraclepb::MembersResponse;
use crate::backend::BackendOptions;
use crate::limits;
use crate::protocol;
use crate::quota::Quota;
use crate::wal::WalOptions;

/// Whether this member bootstraps a new cluster or joins a running one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InitialClusterState {
    New,
    Existing,
}

/// The policy set by `--auto-compaction-mode` and `--auto-compaction-retention`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoCompaction {
    Periodic(Duration),
    Revision(i64),
    /// Keeps as much history as fits in the quota, and at least this duration
    /// (`space/compaction.rs`).
    Space(Duration),
}

/// Configuration of one member. Names and defaults are those of etcd's flags.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// `--name`
    pub name: String,
    /// `--initial-cluster`, as (name, peer URL) in the order given; a name may occur repeatedly.
    pub initial_cluster: Vec<(String, String)>,
    /// `--initial-cluster-token`
    pub initial_cluster_token: String,
    /// `--initial-cluster-state`
    pub initial_cluster_state: InitialClusterState,
    /// The member table of a running cluster, if the host has already found this member in one. A
    /// member without data takes its identity from this table, and ignores the `--initial-cluster*`
    /// flags.
    pub joined_cluster: Option<Box<MembersResponse>>,
    /// Timeout for asking each peer whether this member has already been bootstrapped. Zero skips
    /// the check, and the wait for all initial members, for a host that knows the member to be new.
    pub bootstrap_timeout: Duration,
    /// How long a member must have been up to count as healthy when members are added or removed
    /// (etcd: `HealthInterval`).
    pub health_interval: Duration,
    /// How often each member probes every other one; zero: never.
    pub probe_interval: Duration,
    /// `--initial-advertise-peer-urls`
    pub advertise_peer_urls: Vec<String>,
    /// `--advertise-client-urls`
    pub advertise_client_urls: Vec<String>,
    /// `--heartbeat-interval`
    pub heartbeat_interval: Duration,
    /// `--election-timeout`
    pub election_timeout: Duration,
    /// Limits the random part of election timeouts, which is 0.9 of the timeout by default. Only
    /// the laboratory sets it, to show why elections need randomness.
    pub election_jitter: Option<Duration>,
    /// Minimum delay before unacknowledged entries are retransmitted. Meant for a transport that
    /// loses messages only when the connection breaks, where a retransmission just queues behind
    /// the original.
    pub min_resend_delay: Duration,
    /// How long a commit index update may be delayed to piggyback on the next entries (rule 14 of
    /// [`crate::raft`]). Zero: no delay.
    pub commit_notice_delay: Duration,
    /// The longest interval between two batches of overlapping proposals (rule 26). Zero: none is
    /// held back.
    pub max_pacing_interval: Duration,
    /// How long messages to a follower may wait if neither a quorum nor a client needs them (rule
    /// 27). Zero: all followers are treated alike.
    pub lazy_replication_delay: Duration,
    /// `--snapshot-count`: applied entries between raft snapshots.
    pub snapshot_count: u64,
    /// `--snapshot-catchup-entries`: entries kept in the log behind a raft snapshot.
    pub snapshot_catchup_entries: u64,
    /// Whether extra log is retained for a member that is down or lagging, as long as it is smaller
    /// than a snapshot and the disk has space. Disabled in the laboratory, whose lessons need
    /// snapshots, and at the edge, where every stored row counts towards a limit.
    pub keeps_log_for_lagging: bool,
    /// `--quota-backend-bytes`: 0 is the default quota, negative none.
    pub quota_backend_bytes: i64,
    /// `--max-txn-ops`
    pub max_txn_ops: usize,
    /// `--max-request-bytes`
    pub max_request_bytes: usize,
    /// `--strict-reconfig-check`
    pub strict_reconfig_check: bool,
    /// `--max-learners`
    pub max_learners: usize,
    /// `--watch-progress-notify-interval`
    pub watch_progress_notify_interval: Duration,
    /// `--auth-token-ttl`: how long a simple token lives after its last use.
    pub auth_token_ttl: Duration,
    /// `--client-cert-auth`: without a token, the user is the common name of the client's
    /// certificate.
    pub client_cert_auth: bool,
    /// `--pre-vote`
    pub pre_vote: bool,
    /// `--auto-compaction-mode` and `--auto-compaction-retention`
    pub auto_compaction: Option<AutoCompaction>,
    /// `--compaction-batch-limit`: keys that a compaction removes per batch.
    pub compaction_batch_limit: usize,
    /// `--compaction-sleep-interval`: the pause between compaction batches. `None`: a compaction
    /// pauses for as long as it has worked.
    pub compaction_sleep_interval: Option<Duration>,
    /// `--backend-batch-interval`: how often applied state is made durable.
    pub backend_batch_interval: Duration,
    /// Minimum interval between backend flushes under a trickle of small writes, to reduce disk
    /// writes. Zero: small flushes are not delayed.
    pub small_flush_interval: Duration,
    /// The feature gate `InitialCorruptCheck`.
    pub initial_corrupt_check: bool,
    /// `--corrupt-check-time`; zero: never.
    pub corrupt_check_time: Duration,
    /// `--compact-hash-check-time`, if the feature gate `CompactHashCheck` is enabled.
    pub compact_hash_check: Option<Duration>,
    /// `--downgrade-check-time`: how often the leader checks whether all members were downgraded.
    pub downgrade_check_time: Duration,
    /// The feature gate `FastLeaseKeepAlive`: a known lease is renewed without waiting until all
    /// committed entries are applied.
    pub fast_lease_keep_alive: bool,
    /// `--warning-apply-duration`
    pub warning_apply_duration: Duration,
    /// `--lease-reads`: linearizable reads rely on the leader lease, and thus on clocks that run at
    /// the same rate.
    pub lease_reads: bool,
    /// `--self-healing`: the member repairs corruption, defragments, and disarms NOSPACE
    /// automatically. Its host must run a [`Repair`](super::Repair) when one is needed.
    pub self_healing: bool,
    /// `--scrub-interval`; zero: never.
    pub scrub_interval: Duration,
    /// `--compare-interval`: how often the members compare their stored data; zero: never.
    pub compare_interval: Duration,
    /// Whether the member assumes, as Raft does, that disks never lose synced data. It then sends
    /// no lineage summary, and acknowledges entries right after startup. The laboratory uses this
    /// to show the consequences.
    pub assumes_durability: bool,
    /// Whether the leader timestamps each command with the cluster time.
    pub revision_times: bool,
    /// `--backup-log-bytes`; 0 without a continuous backup.
    pub backup_log_bytes: u64,
    /// The newest protocol that this member supports. Always [`protocol::NEWEST`], except in tests.
    pub newest_protocol: u32,
    /// `--force-new-cluster`
    pub force_new_cluster: bool,
    /// `--force-bootstrap`: a new cluster does not wait for all of its initial members.
    pub force_bootstrap: bool,
    /// `--accept-data-loss`: a member on a copy of its directory does not wait for silent voters,
    /// and the cluster raises its revision instead.
    pub accept_data_loss: bool,
    /// `--bootstrap-defrag-threshold-megabytes`, in bytes: a backend with at least this many unused
    /// bytes is defragmented at startup. 0: never.
    pub bootstrap_defrag_threshold: u64,
    /// Sizes of the log's files.
    pub wal: WalOptions,
    /// Bytes of page cache of the state backend.
    pub backend_cache_bytes: usize,
    pub limits: Limits,
}

/// Internal limits, most without a flag. Tests lower them to exercise rare code paths.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Revisions that the watch hub keeps in memory.
    pub watch_ring_revisions: usize,
    /// The size of a raft snapshot chunk sent between members, in bytes.
    pub snapshot_chunk_bytes: usize,
    /// Maximum entries per AppendEntries message.
    pub max_payload_entries: u64,
    /// Whether an AppendEntries message is split before the first entry of the leader's current
    /// term. This produces the scenario of figure 8 in the Raft paper, which otherwise needs a
    /// message that fills up at exactly that entry.
    pub splits_appends_by_term: bool,
    /// See [`BackendOptions`].
    pub large_value_bytes: usize,
    /// See [`limits::STEP_KEYS`].
    pub step_keys: usize,
    /// See [`limits::MAX_IN_FLIGHT_RENEWALS`].
    pub max_in_flight_renewals: usize,
    /// See [`limits::MAX_FORWARDED_MESSAGES`].
    pub max_forwarded_messages: usize,
    /// See [`limits::MAX_COMMIT_APPLY_GAP`].
    pub commit_apply_gap: u64,
    /// See [`limits::MAX_APPLY_BACKLOG`].
    pub apply_backlog: u64,
    /// See [`limits::REVOKE_BATCH`].
    pub revoke_batch: usize,
    /// The total memory budget for long responses, in bytes.
    pub response_budget_bytes: usize,
    /// Maximum memory for one response, in bytes. A read that needs more is rejected, and a watcher
    /// is cancelled.
    pub max_response_bytes: usize,
    /// See [`limits::BUFFERED_READ_BYTES`]. `None` disables the check, for a host that enforces its
    /// own limit.
    pub buffered_read_bytes: Option<usize>,
    /// See [`limits::SNAPSHOT_LOG_BYTES`].
    pub snapshot_log_bytes: u64,
    /// A watcher is cancelled if a single revision has more events for it than this.
    pub max_revision_events: usize,
    /// If the total [weight](crate::lease::key_weight) of an expired lease's keys exceeds this,
    /// they are deleted over several revisions, because one deletion would take too much memory.
    pub max_lease_weight: Option<usize>,
    /// The bytes of events that the watch hub keeps in memory, and that a stream reads per batch.
    pub watch_ring_bytes: usize,
    pub watch_batch_bytes: usize,
    /// The size of the in-memory cache of the newest log entries, in bytes.
    pub log_cache_bytes: usize,
    /// See [`limits::REPLICATION_WINDOW_BYTES`].
    pub replication_window_bytes: usize,
    /// See [`BackendOptions`].
    pub pending_bytes: usize,
    pub disk_detects_corruption: bool,
}

impl Limits {
    pub const DEFAULT: Limits = Limits {
        watch_ring_revisions: limits::WATCH_RING_REVISIONS,
        snapshot_chunk_bytes: limits::PEER_SNAPSHOT_CHUNK_BYTES,
        max_payload_entries: limits::MAX_PAYLOAD_ENTRIES,
        splits_appends_by_term: false,
        large_value_bytes: limits::LARGE_VALUE_BYTES,
        step_keys: limits::STEP_KEYS,
        max_in_flight_renewals: limits::MAX_IN_FLIGHT_RENEWALS,
        max_forwarded_messages: limits::MAX_FORWARDED_MESSAGES,
        commit_apply_gap: limits::MAX_COMMIT_APPLY_GAP,
        apply_backlog: limits::MAX_APPLY_BACKLOG,
        revoke_batch: limits::REVOKE_BATCH,
        response_budget_bytes: limits::RESPONSE_BUDGET_BYTES,
        max_response_bytes: limits::LARGEST_RESPONSE_BYTES,
        buffered_read_bytes: Some(limits::BUFFERED_READ_BYTES),
        snapshot_log_bytes: limits::SNAPSHOT_LOG_BYTES,
        max_revision_events: usize::MAX,
        max_lease_weight: None,
        watch_ring_bytes: limits::WATCH_RING_BYTES,
        watch_batch_bytes: usize::MAX,
        replication_window_bytes: limits::REPLICATION_WINDOW_BYTES,
        log_cache_bytes: limits::LOG_CACHE_BYTES,
        pending_bytes: limits::MAX_PENDING_BYTES,
        disk_detects_corruption: false,
    };
}

impl NodeConfig {
    /// How long a request may wait for the cluster, as in etcd.
    pub fn request_timeout(&self) -> Duration {
        Duration::from_secs(5) + self.election_timeout * 2
    }

    /// The receive window of a snapshot transfer: how many bytes may arrive ahead of those being
    /// written.
    pub(super) fn snapshot_window_bytes(&self) -> u64 {
        limits::SNAPSHOT_WINDOW_CHUNKS * self.limits.snapshot_chunk_bytes as u64
    }

    /// The options of this member's backend.
    pub fn backend_options(&self) -> BackendOptions {
        BackendOptions {
            cache_bytes: self.backend_cache_bytes,
            // A host with a small page cache gets a small write cache too.
            write_cache_bytes: BackendOptions::DEFAULT
                .write_cache_bytes
                .min(self.backend_cache_bytes),
            large_value_bytes: self.limits.large_value_bytes,
            quota_bytes: Quota::new(self.quota_backend_bytes).bytes().try_into().ok(),
            pending_bytes: self.limits.pending_bytes,
            disk_detects_corruption: self.limits.disk_detects_corruption,
        }
    }

    /// A one-member cluster with etcd's defaults.
    pub fn single(name: &str, peer_url: &str) -> NodeConfig {
        NodeConfig {
            name: name.to_owned(),
            initial_cluster: vec![(name.to_owned(), peer_url.to_owned())],
            initial_cluster_token: "etcd-cluster".to_owned(),
            initial_cluster_state: InitialClusterState::New,
            joined_cluster: None,
            bootstrap_timeout: Duration::ZERO,
            health_interval: Duration::ZERO,
            probe_interval: Duration::ZERO,
            advertise_peer_urls: vec![peer_url.to_owned()],
            advertise_client_urls: Vec::new(),
            heartbeat_interval: Duration::from_millis(100),
            election_timeout: Duration::from_millis(1000),
            snapshot_count: 10_000,
            snapshot_catchup_entries: 5_000,
            keeps_log_for_lagging: true,
            quota_backend_bytes: 0,
            max_txn_ops: limits::MAX_TXN_OPS,
            max_request_bytes: limits::MAX_REQUEST_BYTES,
            strict_reconfig_check: true,
            max_learners: 1,
            watch_progress_notify_interval: Duration::from_secs(600),
            auth_token_ttl: Duration::from_secs(300),
            client_cert_auth: false,
            pre_vote: true,
            auto_compaction: None,
            compaction_batch_limit: limits::COMPACTION_BATCH,
            compaction_sleep_interval: Some(Duration::from_millis(10)),
            backend_batch_interval: Duration::from_millis(100),
            small_flush_interval: Duration::ZERO,
            initial_corrupt_check: false,
            corrupt_check_time: Duration::ZERO,
            compact_hash_check: None,
            downgrade_check_time: Duration::from_secs(5),
            fast_lease_keep_alive: true,
            warning_apply_duration: Duration::from_millis(100),
            election_jitter: None,
            min_resend_delay: Duration::ZERO,
            commit_notice_delay: limits::COMMIT_NOTICE_DELAY,
            max_pacing_interval: Duration::ZERO,
            lazy_replication_delay: Duration::ZERO,
            lease_reads: false,
            self_healing: false,
            scrub_interval: Duration::ZERO,
            compare_interval: Duration::from_hours(24),
            assumes_durability: false,
            revision_times: false,
            backup_log_bytes: 0,
            newest_protocol: protocol::NEWEST,
            force_new_cluster: false,
            force_bootstrap: false,
            accept_data_loss: false,
            bootstrap_defrag_threshold: 0,
            wal: WalOptions::default(),
            backend_cache_bytes: 64 * 1024 * 1024,
            limits: Limits::DEFAULT,
        }
    }
}
