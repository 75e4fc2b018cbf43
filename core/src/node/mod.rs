//! A running member: [`Node`] has a method for each request of etcd's API, and every host calls
//! those.
//!
//! A node owns the replicated state (key space, leases, members, alarms), its Raft group, and tasks
//! of its own (`task`), which run on the runtime on which [`Node::start`] was called. The methods
//! for etcd's API are in `service`; they may be called from any thread.
//!
//! A write: [`Node::put`] validates it, `propose` encodes it once and has Raft replicate it,
//! `raft::storage::state_machine` applies it, and the proposal returns the outcome. A read:
//! `read_index` confirms the leader, then the store is read on the caller's own thread.

mod admission;
mod backup;
mod bootstrap;
mod clock;
mod config;
mod forward;
mod hand_over;
mod healing;
mod incoming;
mod info;
mod inspect;
mod join;
mod leadership;
mod lease_promise;
mod long_response;
mod look;
mod lost_log;
mod member_change;
mod peer;
mod propose;
mod read_index;
mod response_budget;
mod service;
mod sleep;
mod stop;
mod superseded;
mod task;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

pub use config::{InitialClusterState, Limits, NodeConfig};
pub use healing::{MEMBER_FILE, Repair};
pub use info::{NodeInfo, NodeProgress, StartError, StopReason};
pub use leadership::LeaderLoss;
pub use long_response::{LongResponse, Response};
pub use service::election::NodeObserver;
pub use service::maintenance::{ETCD_VERSION, MaintenanceSnapshot, STORAGE_VERSION};
pub use service::range_stream::NodeRangeStream;
pub use service::watch::{NodeWatch, SavedWatch};
pub use superseded::{OTHER_CLUSTER_REMEDY, OTHER_CLUSTER_TEXT};
pub use task::auto_compaction::AutoCompaction;

use self::forward::ForwardQueue;
use self::healing::{Healing, MemberFile};
use self::incoming::IncomingSnapshot;
use self::leadership::Leadership;
use self::member_change::MemberChanges;
use self::read_index::ReadIndexQueue;
use self::response_budget::ResponseBudget;
use self::stop::StopSignal;
use self::task::commit_stall::CommitStall;
use self::task::leader_link::LeaderLink;
use self::task::space::Space;
use crate::api::etcdserverpb::{AlarmType, Member, ResponseHeader};
use crate::apply::Applier;
use crate::backend::{Backend, DefragmentError};
use crate::cluster::{MemberIdentity, Members};
use crate::error::Fatal;
use crate::limits::CATCHUP_LOG_BYTES;
use crate::meters::{Histogram, Meters};
use crate::mvcc::{Loaded, Store};
use crate::platform::Platform;
use crate::quota::Quota;
use crate::raft::storage::log::{LogHost, LogMetrics, LogOptions, LogOwner, check_database};
use crate::raft::storage::snapshot::load_applied;
use crate::raft::types::AsyncRuntime;
use crate::raft::{
    Consensus, ConsensusHost, ConsensusOptions, LogStore, SlowApplies, StateMachine,
    StateMachineShared, force_single_voter,
};
use crate::trace::{Event, Trace};
use crate::watch::WatchOptions;

/// A running member. `R` provides its tasks, timers and channels: tokio in the server, and the step
/// executor in all other hosts.
pub struct Node<R: AsyncRuntime> {
    platform: Arc<dyn Platform>,
    config: NodeConfig,
    identity: MemberIdentity,
    state: Arc<Applier>,

    // Raft.
    consensus: Consensus<R>,
    log: LogStore<R>,
    shared: Arc<StateMachineShared>,
    leadership: Leadership,
    peer_clocks: clock::PeerClocks,
    lost_cluster: LostCluster,

    // Work in progress.
    read_index: ReadIndexQueue,
    forwards: ForwardQueue,
    incoming: IncomingSnapshot,
    member_changes: MemberChanges,
    leader_link: LeaderLink,
    response_budget: Arc<ResponseBudget>,
    healing: Arc<Healing>,
    space: Space,
    stop: Arc<StopSignal>,

    // Measurements.
    trace: Trace,
    counters: Counters,
    commit_stall: CommitStall,
    meters: Arc<Meters>,
    /// When the node was started, by [`Platform::monotonic`].
    started: Duration,
}

/// What remains of the former cluster after `--force-new-cluster`.
struct LostCluster {
    /// Whether this member still has to remove the other members.
    has_members: AtomicBool,
    /// The initial members that its log had not recorded yet.
    seeds: Vec<Member>,
}

#[derive(Default)]
struct Counters {
    /// The newest revision whose compaction was reported as finished.
    finished_compaction: AtomicI64,
    proposals_pending: AtomicU64,
    proposals_failed: AtomicU64,
}

impl<R: AsyncRuntime> Node<R> {
    /// Opens the member's data, or makes it, and starts its Raft group and tasks.
    pub async fn start(
        config: NodeConfig,
        platform: Arc<dyn Platform>,
    ) -> Result<Arc<Node<R>>, StartError> {
        let stop = Arc::new(StopSignal::default());
        let backend = open_backend(&config, &platform)?;
        let members = Arc::new(Members::open_knowing(backend.clone(), config.newest_protocol)?);
        let start = bootstrap::bootstrap::<R>(&config, &*platform, &backend, &members).await?;
        let healing = Healing::new(&config, &platform, &members, &stop);
        let member_file = first_member_file(&config, &*platform, &start, &backend, &members)?;
        let applier = Arc::new(open_applier(&config, &*platform, &backend, &members)?);
        let meters = meters(&platform);
        let shared = Arc::new(shared(&config, &platform, &healing, &meters));
        let log = open_log(&config, &platform, &shared, &start, &applier).await?;
        if let Some(file) = member_file {
            log.keep_end_file()?;
            file.store(&members, &*platform.disk())?;
        }
        backend.remove_older()?;
        log.enter_first_term(&backend).await?;
        let forced = config.force_new_cluster && force_new_cluster(&log, &start, &backend).await?;
        let lost_seeds =
            if forced { seed_alone(&config, start.identity, &members) } else { Vec::new() };
        let reported = healing.clone();
        let host = ConsensusHost {
            members: members.clone(),
            transport: platform.transport(),
            own: start.identity,
            on_removed: removed_handler(&stop),
            on_damage: Arc::new(move |fatal| _ = reported.report(fatal)),
            meters: meters.clone(),
            trace: platform.trace(),
        };
        let state_machine = StateMachine::open(
            applier.clone(),
            shared.clone(),
            log.durable_end(),
            config.limits.long_apply_keys,
        )?;
        let options = consensus_options(&config, start.former_promise);
        let consensus = Consensus::start(host, options, log.clone(), state_machine).await?;
        if !start.form.is_empty() {
            consensus.initialize(start.form.clone()).await?;
        }
        shared.command_ids.begin_at(platform.random());
        let node = Arc::new(Node {
            identity: start.identity,
            state: applier,
            started: platform.monotonic(),
            lost_cluster: LostCluster { has_members: AtomicBool::new(forced), seeds: lost_seeds },
            response_budget: Arc::new(ResponseBudget::new(config.limits.response_budget_bytes)),
            counters: Counters::default(),
            commit_stall: CommitStall::default(),
            meters,
            leadership: Leadership::default(),
            peer_clocks: Default::default(),
            incoming: IncomingSnapshot::default(),
            trace: platform.trace(),
            platform,
            config,
            consensus,
            log,
            shared,
            read_index: ReadIndexQueue::new(),
            forwards: ForwardQueue::default(),
            member_changes: MemberChanges::default(),
            leader_link: LeaderLink::default(),
            healing,
            space: Space::default(),
            stop,
        });
        node.begin().await;
        node.shorten_promise(start.former_promise);
        Ok(node)
    }

    /// Starts the node's own tasks. A single voter elects itself at once.
    async fn begin(self: &Arc<Self>) {
        self.trace.emit(|| Event::Started {
            member: self.identity.member_id,
            applied: self.shared.applied.get(),
            revision: self.state.store.current_revision(),
        });
        if self.consensus.status().voters.iter().eq([&self.identity.member_id]) {
            self.consensus.elect().await;
        }
        self.spawn_tasks();
    }

    /// A reply's header, with the term of this moment.
    fn header(&self, revision: i64) -> ResponseHeader {
        ResponseHeader {
            cluster_id: self.identity.cluster_id,
            member_id: self.identity.member_id,
            revision,
            raft_term: self.leadership.term(),
        }
    }

    pub fn member_id(&self) -> u64 {
        self.identity.member_id
    }

    pub fn cluster_id(&self) -> u64 {
        self.identity.cluster_id
    }

    pub fn platform(&self) -> &dyn Platform {
        &*self.platform
    }

    /// This node's view of itself and its cluster.
    pub fn info(&self) -> NodeInfo {
        let role = self.leadership.role();
        let status = self.consensus.status();
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let log = self.log.metrics();
        let watches = self.state.hub.stats();
        let operations = self.state.store.operations();
        NodeInfo {
            member_id: self.identity.member_id,
            cluster_id: self.identity.cluster_id,
            leader: self.live_leader().unwrap_or(0),
            term: role.term,
            committed: status.committed,
            applied: self.shared.applied.get(),
            is_leader: role.is_leader,
            is_learner: self.is_learner(),
            alarms: self.state.alarms.list(AlarmType::None),
            db_size: self.state.backend.size(),
            db_size_in_use: self.state.backend.size_in_use(),
            db_disk_bytes: self.state.backend.disk_bytes(),
            disk_free_bytes: self.state.backend.disk_free_bytes(),
            db_quota: self.state.quota.bytes(),
            revision: self.state.store.current_revision(),
            auth_revision: self.state.auth.revision(),
            compact_revision: self.state.store.compact_revision(),
            keys: self.state.store.key_count(),
            leases: self.state.lessor.count() as u64,
            watchers: watches.watchers as u64,
            watch_streams: watches.streams as u64,
            leader_changes_seen: self.leadership.changes_seen(),
            proposals_pending: count(&self.counters.proposals_pending),
            proposals_failed: count(&self.counters.proposals_failed),
            puts: operations.puts,
            ranges: operations.ranges,
            deletes: operations.deletes,
            txns: self.state.store.txns(),
            slow_applies: self.shared.slow.count(),
            slow_watchers: watches.slow_watchers as u64,
            watch_events: watches.events,
            put_bytes: operations.put_bytes,
            compacted_keys: self.state.store.compacted_keys(),
            open_reads: self.state.backend.open_reads(),
            wal_fsync: doubling(log.fsync_buckets, log.fsyncs, log.fsync_time),
            wal_write: doubling(log.write_buckets, log.writes, log.write_time),
            wal_bytes_written: log.written_bytes,
        }
    }

    /// This node's metrics.
    pub fn meters(&self) -> &Meters {
        &self.meters
    }

    /// Every member of the cluster but this one.
    pub fn others(&self) -> Vec<u64> {
        let members = self.state.members.list().into_iter().map(|member| member.id);
        members.filter(|id| *id != self.identity.member_id).collect()
    }

    /// The members that were removed from the cluster.
    pub fn removed(&self) -> Vec<u64> {
        self.state.members.removed()
    }

    /// This node's position in Raft and in the store; cheap enough to ask for after every step.
    pub fn progress(&self) -> NodeProgress {
        let role = self.leadership.role();
        let progress = self.consensus.progress();
        NodeProgress {
            role: role.state,
            term: role.term,
            leader: role.leader,
            last_log_index: progress.last_log_index,
            committed: progress.committed,
            applied: self.shared.applied.get(),
            revision: self.state.store.current_revision(),
        }
    }

    /// The members that vote according to the last membership in the log, committed or not, as Raft
    /// counts them.
    pub fn raft_voters(&self) -> BTreeSet<u64> {
        self.consensus.voters()
    }

    /// Stands for election now, without waiting for the election timer.
    pub async fn campaign(&self) {
        self.consensus.elect().await;
    }

    pub fn is_learner(&self) -> bool {
        self.state.members.get(self.identity.member_id).is_some_and(|member| member.is_learner)
    }

    /// Returns once the leader is lost; see [`LeaderLoss`].
    pub async fn leader_lost(&self) {
        let mut loss = LeaderLoss::default();
        while !loss.look(self.has_leader()) {
            R::sleep(self.config.election_timeout / LeaderLoss::LOOKS_PER_TIMEOUT).await;
        }
    }

    /// Whether [`NodeInfo::leader`] would name a leader; cheaper than [`Node::info`].
    pub fn has_leader(&self) -> bool {
        self.live_leader().is_some()
    }

    /// The leader, unless a quorum has not answered it for two election timeouts. Raft alone names
    /// the last leader until it learns of another one.
    fn live_leader(&self) -> Option<u64> {
        let role = self.leadership.role();
        let silence = if role.is_leader {
            self.consensus.quorum_silence()
        } else {
            let heard = Duration::from_millis(self.leadership.heard_millis.load(Ordering::Relaxed));
            self.platform.monotonic().saturating_sub(heard)
        };
        role.leader.filter(|_| silence < self.config.election_timeout * 2)
    }

    /// Waits until the node has stopped; returns the reason.
    pub async fn stopped(&self) -> StopReason {
        self.stop.wait().await
    }

    /// Transfers leadership if this member leads, makes its state durable and stops.
    ///
    /// After this has returned, the node no longer writes to its disk: another node may be started
    /// on it.
    pub async fn shutdown(&self) {
        let is_damaged = matches!(self.stop.reason(), Some(StopReason::Damaged(_)));
        if !is_damaged {
            self.hand_over().await;
            self.refuse_last_writes().await;
        }
        self.stop.stop(StopReason::Shutdown);
        self.state.hub.close();
        self.consensus.shutdown().await;
        if let Err(error) = self.log.flush().await
            && !is_damaged
        {
            crate::log!(error, %error, "the log could not be flushed");
        }
        let backend = self.state.backend.clone();
        if is_damaged {
            self.log.wait_until_idle().await;
            return backend.abandon();
        }
        let closed = crate::platform::on_worker(&self.shared.worker, move || backend.close()).await;
        if let Err(fatal) = closed {
            crate::log!(error, %fatal, "the state could not be made durable; the WAL holds it");
        }
    }

    fn committed_index(&self) -> u64 {
        self.consensus.committed()
    }

    /// How long a request may take before it is answered with a timeout (etcd: `ReqTimeout`).
    fn request_timeout(&self) -> Duration {
        Duration::from_secs(5) + self.config.election_timeout * 2
    }
}

fn open_backend(config: &NodeConfig, platform: &Arc<dyn Platform>) -> Result<Arc<Backend>, Fatal> {
    if config.self_healing
        && let Some(file) = MemberFile::load(&*platform.disk())
    {
        file.check_files(config, platform.disk())?;
    }
    check_database(platform.disk(), &config.wal)?;
    let backend = Arc::new(Backend::open_beside_older(platform.disk(), config.backend_options())?);
    if config.bootstrap_defrag_threshold > 0 {
        Store::finish_compaction(&backend)?;
        defragment_at_start(&backend, config.bootstrap_defrag_threshold)?;
    }
    Ok(backend)
}

/// Defragments the backend if at least `threshold` bytes of its file are unused.
fn defragment_at_start(backend: &Backend, threshold: u64) -> Result<(), Fatal> {
    let (size, in_use) = (backend.size(), backend.size_in_use());
    if size - in_use < threshold {
        crate::log!(
            info,
            current_db_size_bytes = size,
            current_db_size_in_use_bytes = in_use,
            bootstrap_defrag_threshold_bytes = threshold,
            "Skipping defragmentation"
        );
        return Ok(());
    }
    match backend.defragment() {
        Ok(()) => crate::log!(
            info,
            current_db_size_bytes_diff = size - backend.size().min(size),
            current_db_size_bytes = backend.size(),
            "finished defragmentation"
        ),
        Err(DefragmentError::Fatal(fatal)) => return Err(fatal),
        Err(error) => crate::log!(warn, %error, "failed to defragment"),
    }
    Ok(())
}

/// Opens the state in the backend. Fails if a newer release may have written it.
fn open_applier(
    config: &NodeConfig,
    platform: &dyn Platform,
    backend: &Arc<Backend>,
    members: &Arc<Members>,
) -> Result<Applier, StartError> {
    let quota = Quota::new(config.quota_backend_bytes);
    let watch = WatchOptions {
        max_request_bytes: config.max_request_bytes,
        ring_revisions: config.limits.watch_ring_revisions,
        ring_bytes: config.limits.watch_ring_bytes,
        batch_bytes: config.limits.watch_batch_bytes,
        largest_response_bytes: config.limits.largest_response_bytes,
        largest_revision_events: config.limits.largest_revision_events,
    };
    let keys = match Loaded::of_checkpoint(&**backend, |part| platform.index_checkpoint(part))? {
        Some(keys) => keys,
        None => Loaded::of(&**backend)?,
    };
    let applier = Applier::with_keys(keys, backend.clone(), members.clone(), quota, watch)?;
    bootstrap::check_version(&applier.version)?;
    Ok(applier)
}

async fn open_log<R: AsyncRuntime>(
    config: &NodeConfig,
    platform: &Arc<dyn Platform>,
    shared: &StateMachineShared,
    start: &bootstrap::Bootstrap,
    Applier { backend, members, .. }: &Applier,
) -> Result<LogStore<R>, StartError> {
    let clock = platform.clone();
    let host = LogHost {
        disk: platform.disk(),
        worker: platform.worker("wal"),
        clock: Arc::new(move || clock.monotonic()),
        on_fatal: shared.on_fatal.clone(),
        trace: platform.trace(),
    };
    let MemberIdentity { cluster_id, member_id } = start.identity;
    let (owner, cache_bytes) = (LogOwner { cluster_id, member_id }, config.limits.log_cache_bytes);
    let options = LogOptions {
        wal: config.wal.clone(),
        owner,
        cache_bytes,
        is_only_member: members.list().len() == 1,
        ..LogOptions::default()
    };
    // kubeadm copies a backup over the directory. That replaces the log, but leaves a database that
    // was defragmented since.
    let is_overwritten = options.is_only_member
        && Backend::has_older(&*host.disk)?
        && crate::wal::is_on(&*host.disk)?;
    let log =
        LogStore::open_beside(backend, host, options, config.force_new_cluster || is_overwritten)?;
    if is_overwritten && log.ends_before(backend)? {
        crate::log!(
            error,
            "older files were copied over the data directory; the member continues with its newest \
             database"
        );
        force_new_cluster(&log, start, backend).await?;
    }
    Ok(log)
}

fn meters(platform: &Arc<dyn Platform>) -> Arc<Meters> {
    let clock = platform.clone();
    Arc::new(Meters::new(Arc::new(move || clock.monotonic())))
}

fn slow_applies(config: &NodeConfig, platform: &Arc<dyn Platform>) -> SlowApplies {
    let clock = platform.clone();
    SlowApplies::new(config.warning_apply_duration, Arc::new(move || clock.monotonic()))
}

/// Makes this member the only voter. Returns false if there is no log and no state to do that with.
async fn force_new_cluster<R: AsyncRuntime>(
    log: &LogStore<R>,
    start: &bootstrap::Bootstrap,
    backend: &Backend,
) -> Result<bool, StartError> {
    let member_id = start.identity.member_id;
    let (applied, _) = load_applied(backend)?;
    let forced = force_single_voter(&mut log.clone(), member_id, applied)
        .await
        .map_err(|source| Fatal::Io { action: "append to", file: "the log".to_owned(), source })?;
    if forced {
        crate::log!(
            warn,
            local_member_id = format!("{member_id:x}"),
            "forced a new cluster of this member alone"
        );
    }
    Ok(forced)
}

/// Makes this member the only seed; returns the other initial members that the log has not
/// recorded.
fn seed_alone(config: &NodeConfig, own: MemberIdentity, members: &Members) -> Vec<Member> {
    let mut lost = members.unrecorded_seeds();
    lost.retain(|member| member.id != own.member_id);
    members.seed(vec![bootstrap::member_alone(config, own, members)], true);
    lost
}

/// Converts a histogram of the log. Its bounds start at 1 ms and double, and each of its buckets
/// excludes the ones before it.
fn doubling(counts: [u64; LogMetrics::BUCKETS], count: u64, sum: Duration) -> Histogram {
    let mut seen = 0;
    let mut bound = 0.001;
    let mut buckets = Vec::with_capacity(counts.len());
    for count in counts {
        seen += count;
        buckets.push((bound, seen));
        bound *= 2.0;
    }
    Histogram { buckets, count, sum: sum.as_secs_f64() }
}

fn consensus_options(config: &NodeConfig, former_promise: Option<Duration>) -> ConsensusOptions {
    ConsensusOptions {
        heartbeat_interval: config.heartbeat_interval,
        election_timeout: config.election_timeout,
        snapshot_count: config.snapshot_count,
        snapshot_catchup_entries: config.snapshot_catchup_entries,
        pre_vote: config.pre_vote,
        former_promise,
        window_bytes: config.limits.replication_window_bytes,
        payload_entries: config.limits.payload_entries,
        separates_terms: config.limits.separates_terms,
        snapshot_chunk_bytes: config.limits.snapshot_chunk_bytes,
        snapshot_log_bytes: match u64::try_from(config.quota_backend_bytes) {
            Ok(quota @ 1..) => {
                config.limits.snapshot_log_bytes.min(quota.max(config.wal.segment_bytes))
            }
            _ => config.limits.snapshot_log_bytes,
        },
        catchup_log_bytes: match u64::try_from(config.quota_backend_bytes) {
            // Two segments may consist mostly of purged entries and unused space.
            Ok(quota @ 1..) => CATCHUP_LOG_BYTES.min(quota + 2 * config.wal.segment_bytes),
            _ => CATCHUP_LOG_BYTES,
        },
    }
}

fn shared(
    config: &NodeConfig,
    platform: &Arc<dyn Platform>,
    healing: &Arc<Healing>,
    meters: &Arc<Meters>,
) -> StateMachineShared {
    let healing = healing.clone();
    StateMachineShared {
        applied: Default::default(),
        forwarded: Default::default(),
        command_ids: Default::default(),
        worker: platform.worker("backend"),
        on_fatal: Arc::new(move |fatal| healing.fail(fatal)),
        trace: platform.trace(),
        slow: slow_applies(config, platform),
        meters: meters.clone(),
    }
}

/// The member's file for repairs, if it makes any. An existing file is replaced only later, when
/// the log has shown that the database is this member's.
fn first_member_file(
    config: &NodeConfig,
    platform: &dyn Platform,
    start: &bootstrap::Bootstrap,
    backend: &Backend,
    members: &Members,
) -> Result<Option<MemberFile>, Fatal> {
    if !config.self_healing {
        return Ok(None);
    }
    let (file, disk) = (MemberFile::of(start.identity, backend, members)?, platform.disk());
    if MemberFile::load(&*disk).is_none() {
        file.clone().store(members, &*disk)?;
    }
    Ok(Some(file))
}

fn removed_handler(stop: &Arc<StopSignal>) -> Arc<dyn Fn() + Send + Sync> {
    let stop = stop.clone();
    Arc::new(move || stop.stop(StopReason::Removed))
}

#[cfg(test)]
pub(crate) mod tests;
