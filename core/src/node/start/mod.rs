//! Starts a node: opens and validates its files, and wires up its components.
//!
//! Startup can fail at any point until the log is open. Until then it stores neither an identity
//! nor a vote, so the operator can correct the flags and start again.

mod recovery;
mod spawn;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use self::recovery::{Evidence, StartHost, StartPlan, interrupted_force, store_mark};
use crate::api::etcdserverpb::Member;
use crate::apply::ReplicatedState;
use crate::backend::{Backend, DefragmentError};
use crate::cluster::{MemberIdentity, Members};
use crate::error::Fatal;
use crate::limits::CATCHUP_LOG_BYTES;
use crate::mvcc::{LoadedKeySpace, Store};
use crate::node::Node;
use crate::node::bootstrap::{self, Bootstrap, DirectoryStatus, leader_lease};
use crate::node::config::NodeConfig;
use crate::node::divergence::{
    DetectorParams, DivergenceDetector, DivergenceTransport, REPLACE_FILE, WipeStatus,
};
use crate::node::failure::removal::RemovalNotices;
use crate::node::failure::stop::{Spawner, StopSignal};
use crate::node::failure::storage::StorageFailurePolicy;
use crate::node::gate::{ClientGate, StartupWait};
use crate::node::handles::{FormerCluster, Handles};
use crate::node::leader::state::LeaderState;
use crate::node::leader::transfer::LeaderTransfer;
use crate::node::overwritten::OverwrittenEntries;
use crate::node::repair::{MemberFile, MissingState, RepairServer, StartError};
use crate::node::response::budget::ResponseBudget;
use crate::node::space::{Defragmenter, HistoryRetention, SpaceReclaimer};
use crate::node::standby::StandbySetup;
use crate::platform::{Clock, Disk, Platform, Runtime, Transport};
use crate::quota::Quota;
use crate::raft::storage::log::{CheckedLog, LogHost, LogOptions, LogOwner, check_database};
use crate::raft::storage::snapshot::load_applied;
use crate::raft::types::AsyncRuntime;
use crate::raft::{
    Consensus, ConsensusHost, ConsensusOptions, Headroom, LogStore, RaftGroup, SlowApplyLogger,
    StateMachine, StateMachineContext, force_single_voter, runtime,
};
use crate::recovery::{RecoveryCause, RecoveryMark};
use crate::trace::Event;
use crate::watch::WatchOptions;

/// A member's open files, once they are verified to belong together.
struct OpenedStorage {
    bootstrap: Bootstrap,
    state: Arc<ReplicatedState>,
    log: LogStore,
    shared: Arc<StateMachineContext>,
    retention: Arc<HistoryRetention>,
    failure_policy: Arc<StorageFailurePolicy>,
    stop: Arc<StopSignal>,
    removal_notices: Arc<RemovalNotices>,
    overwritten: Arc<OverwrittenEntries>,
    previous_lease_promise: Option<Duration>,
    plan: StartPlan,
    runtime: Runtime,
}

impl Node {
    /// Opens the member's data, or creates it, and starts its Raft group and tasks. `R` is tokio in
    /// the server, and the step executor in all other hosts.
    pub fn start<R: AsyncRuntime>(
        config: NodeConfig,
        platform: Arc<dyn Platform>,
    ) -> impl Future<Output = Result<Arc<Node>, StartError>> {
        Node::start_with::<R>(config, platform, None)
    }

    /// Like [`Node::start`], for a member that may have `--standby-of`.
    pub async fn start_with<R: AsyncRuntime>(
        mut config: NodeConfig,
        platform: Arc<dyn Platform>,
        standby: Option<StandbySetup>,
    ) -> Result<Arc<Node>, StartError> {
        let disk = platform.disk();
        let is_empty = disk.list().is_ok_and(|names| names.is_empty());
        let opened = open::<R>(&mut config, &platform).await;
        if opened.is_err() && is_empty && !crate::wal::exists_on(&*disk)? {
            Backend::remove_initial_database(&*disk)?;
        }
        let opened: OpenedStorage = opened?;
        let OpenedStorage { bootstrap, state, log, shared, plan, .. } = &opened;
        let is_alone =
            plan.continues_alone && force_new_cluster::<R>(log, bootstrap, &state.backend).await?;
        let forced = is_alone && config.force_new_cluster;
        let divergence = Arc::new(opened.divergence_detector(&config, &platform, forced));
        let unrecorded_members = if forced {
            seed_sole_member(&config, bootstrap.identity, &state.members)
        } else {
            Vec::new()
        };
        let inner = platform.transport();
        let transport: Arc<dyn Transport> = match config.assumes_durability {
            true => inner,
            false => Arc::new(DivergenceTransport { detector: divergence.clone(), inner }),
        };
        let consensus = opened.start_consensus::<R>(&config, &*platform, &transport).await?;
        // Raft has now applied the entries that the log records as committed.
        if let Some(mark) = plan.mark.filter(|mark| mark.committed_revision != 0) {
            let committed_revision = state.store.current_revision();
            store_mark(state, RecoveryMark { committed_revision, ..mark })?;
        }
        let wait = opened.startup_wait(&config);
        let mut initial_voters = bootstrap.initial_voters.clone();
        let awaits_initial_members = matches!(wait, Some(StartupWait::Empty(_)))
            && initial_voters.len() > 1
            && !config.force_bootstrap;
        if !initial_voters.is_empty() && !awaits_initial_members {
            consensus.initialize(std::mem::take(&mut initial_voters)).await?;
        }
        shared.command_ids.set_first_id(platform.random());
        let former_promise = opened.previous_lease_promise;
        let lost_cluster =
            Arc::new(FormerCluster { has_members: AtomicBool::new(forced), unrecorded_members });
        let parts = ClusterComponents {
            consensus: Arc::new(consensus),
            divergence,
            transport,
            lost_cluster,
        };
        let handles = opened.into_handles(Arc::new(config), platform, parts);
        let node = Arc::new(Node::new(handles, standby));
        node.handles.gate.set_wait(wait);
        node.start_tasks(initial_voters).await;
        leader_lease::shorten_after_expiry(&node.handles, former_promise);
        Ok(node)
    }

    /// Spawns the node's background tasks. A single voter elects itself immediately.
    /// `initial_voters` is not empty if the member has yet to bootstrap their cluster.
    async fn start_tasks(&self, initial_voters: BTreeSet<u64>) {
        let Handles { identity, state, consensus, shared, trace, .. } = &self.handles;
        trace.emit(|| Event::Started {
            member: identity.member_id,
            applied: shared.applied.get(),
            revision: state.store.current_revision(),
        });
        if consensus.status().voters.iter().eq([&identity.member_id]) {
            consensus.elect().await;
        }
        spawn::spawn_all(self);
        spawn::spawn_recovery_tasks(self, initial_voters);
    }
}

/// The components that startup creates after it has opened the files.
struct ClusterComponents {
    consensus: Arc<dyn RaftGroup>,
    divergence: Arc<DivergenceDetector>,
    transport: Arc<dyn Transport>,
    lost_cluster: Arc<FormerCluster>,
}

async fn open<R: AsyncRuntime>(
    config: &mut NodeConfig,
    platform: &Arc<dyn Platform>,
) -> Result<OpenedStorage, StartError> {
    let (disk, stop) = (platform.disk(), Arc::new(StopSignal::default()));
    let (clock, runtime) = (Clock::from_platform(platform), runtime::<R>());
    let backend = open_backend(config, platform)?;
    config.force_new_cluster |= interrupted_force(&backend)?.is_some();
    let config = &*config;
    let members = Arc::new(Members::open_with_protocol(backend.clone(), config.newest_protocol)?);
    let mut start =
        bootstrap::bootstrap(runtime, config, &**platform, &clock, &backend, &members).await?;
    let file = || MemberFile::from_backend(start.identity, &backend, &members);
    // A wiped database needs no repair if the WAL still exists, because the WAL can be replayed.
    if start.directory == DirectoryStatus::Wiped && !crate::wal::exists_on(&*disk)? {
        return Err(MissingState::wiped(file()?));
    }
    let is_to_be_replaced = disk.open(REPLACE_FILE, false).is_ok();
    if is_to_be_replaced && !config.force_new_cluster {
        return Err(MissingState::requested(file()?));
    }
    let failure_policy = StorageFailurePolicy::new(config, platform, &members, &stop);
    // A repair during this startup needs the member file. An existing file is replaced only after
    // the log has shown that the database is this member's.
    let is_own = start.directory == DirectoryStatus::Initialized;
    if config.self_healing && is_own && MemberFile::load(&*disk).is_none() {
        file()?.store(&members, &*disk)?;
    }
    let state = Arc::new(open_replicated_state(config, &**platform, &backend, &members)?);
    let retention = Arc::new(HistoryRetention::new(&state, &clock));
    let shared = Arc::new(state_machine_context(config, platform, &failure_policy, &retention));
    let identity = start.identity;
    let evidence = Evidence::gather(config, &**platform, &state, &mut start.identity).await?;
    if evidence.former_cluster_id.is_some() {
        start.directory = DirectoryStatus::OtherIdentity;
    }
    let checked = open_log(config, platform, &shared, &start, &backend, &evidence)?;
    let log = checked.log.clone();
    let host = StartHost { identity, platform: &**platform, runtime };
    let plan = evidence.plan(config, &host, &state, checked).await?;
    log.tracer().opened();

    // The mark must be durable before the evidence for it is gone, and with a new identity.
    if let Some(mark) = plan.mark {
        start.identity.store(&backend);
        store_mark(&state, mark)?;
    }
    let previous_lease_promise = start.store(config, &backend)?;
    log.adopt_owner().await?;
    if is_to_be_replaced {
        remove_replace_file(&*disk)?;
    }
    record_log_end(config, &*disk, &log, &plan)?;
    if config.self_healing {
        MemberFile::from_backend(start.identity, &backend, &members)?.store(&members, &*disk)?;
    }
    backend.remove_older()?;
    log.enter_first_term(&backend).await?;
    let overwritten = Arc::new(OverwrittenEntries::open(disk)?);
    let is_disk_reliable = config.assumes_durability || config.limits.disk_detects_corruption;
    if members.list().len() > 1 && !plan.continues_alone && !is_disk_reliable {
        overwritten.copy_uncommitted(&log, state.lineage.state().applied)?;
    }
    Ok(OpenedStorage {
        removal_notices: Arc::new(RemovalNotices::load(&backend)?),
        overwritten,
        plan,
        bootstrap: start,
        state,
        log,
        shared,
        retention,
        failure_policy,
        stop,
        previous_lease_promise,
        runtime,
    })
}

fn remove_replace_file(disk: &dyn Disk) -> Result<(), Fatal> {
    let failed = |source| Fatal::Io { action: "remove", file: REPLACE_FILE.into(), source };
    disk.remove(REPLACE_FILE).map_err(failed)
}

/// Keeps the file by which the next start detects lost records and a copy.
fn record_log_end(
    config: &NodeConfig,
    disk: &dyn Disk,
    log: &LogStore,
    plan: &StartPlan,
) -> Result<(), StartError> {
    if config.self_healing || disk.has_file_identities() {
        log.end_file().enable(plan.awaits_witnesses)?;
    } else if plan.mark.is_some() {
        log.end_file().remove()?;
    }
    Ok(())
}

impl OpenedStorage {
    async fn start_consensus<R: AsyncRuntime>(
        &self,
        config: &NodeConfig,
        platform: &dyn Platform,
        transport: &Arc<dyn Transport>,
    ) -> Result<Consensus<R>, StartError> {
        let OpenedStorage { state, log, shared, .. } = self;
        let (failure_policy, notices) = (self.failure_policy.clone(), self.removal_notices.clone());
        let host = ConsensusHost {
            members: state.members.clone(),
            transport: transport.clone(),
            identity: self.bootstrap.identity,
            on_removed: Arc::new(move |peer| notices.receive(peer)),
            on_corruption: Arc::new(move |fatal| _ = failure_policy.report(fatal)),
            snapshot_reader: shared.worker.clone(),
            node_metrics: shared.metrics.clone(),
            clock: shared.clock.clone(),
            trace: platform.trace(),
        };
        shared.headroom.record_missed_commit(log.last_committed().map_or(0, |id| id.index));
        let step_keys = config.limits.step_keys;
        let (log_end, entries) = (log.durable_end(), log.reader().entry_reader());
        let machine =
            StateMachine::open(state.clone(), shared.clone(), log_end, entries, step_keys)?;
        let options = ConsensusOptions {
            is_copy: self.plan.awaits_witnesses,
            ..consensus_options(config, self.previous_lease_promise)
        };
        Ok(Consensus::start(host, options, log.clone(), machine).await?)
    }

    fn startup_wait(&self, config: &NodeConfig) -> Option<StartupWait> {
        if self.plan.awaits_witnesses {
            return Some(StartupWait::Copy(Vec::new()));
        }
        let may_be_wiped = self.shared.applied.get() == 0 && !config.bootstrap_timeout.is_zero();
        may_be_wiped.then(|| StartupWait::Empty(Vec::new()))
    }

    fn divergence_detector(
        &self,
        config: &NodeConfig,
        platform: &Arc<dyn Platform>,
        is_forced: bool,
    ) -> DivergenceDetector {
        let own = self.bootstrap.identity;
        let listed = self.state.members.list().into_iter().map(|member| member.id);
        let lost: BTreeSet<u64> = listed.filter(|id| *id != own.member_id).collect();
        // A member that was restarted while it waited for the initial members is still new.
        let is_waiting = self.log.term() == 0 && self.state.lineage.state().applied == 0;
        let is_new =
            self.log.is_new() && (self.bootstrap.directory == DirectoryStatus::Empty || is_waiting);
        let is_new = is_new || self.is_newly_restored();
        DivergenceDetector::new(DetectorParams {
            runtime: self.runtime,
            identity: own,
            members: self.state.members.clone(),
            lineage: self.state.lineage.clone(),
            recoveries: self.state.recoveries.clone(),
            store: self.state.store.clone(),
            platform: platform.clone(),
            election_timeout: config.election_timeout,
            lost_members: is_forced.then_some(lost),
            wipe_status: if is_new { WipeStatus::New } else { WipeStatus::HasData },
        })
    }

    /// Whether the member starts for the first time after a restore. If a peer knows that it has
    /// run before, that peer is from an earlier restore of the same data, with the same cluster ID
    /// and recovery mark. As leader, it would continue without a raise.
    fn is_newly_restored(&self) -> bool {
        self.state.recoveries.marks().iter().any(|mark| mark.cause() == RecoveryCause::Restore)
            && self.log.is_unused()
            && !self.state.members.has_started(self.bootstrap.identity.member_id)
    }

    fn into_handles(
        self,
        config: Arc<NodeConfig>,
        platform: Arc<dyn Platform>,
        parts: ClusterComponents,
    ) -> Handles {
        let ClusterComponents { consensus, divergence, transport, lost_cluster: former_cluster } =
            parts;
        let leader_state = Arc::new(LeaderState::default());
        let space = self.space_reclaimer(&config, &platform, &leader_state, &transport);
        let OpenedStorage {
            bootstrap: start,
            state,
            log,
            shared,
            failure_policy,
            stop,
            removal_notices,
            overwritten,
            runtime,
            ..
        } = self;
        let leader_transfer = LeaderTransfer {
            runtime,
            own_id: start.identity.member_id,
            consensus: consensus.clone(),
            leader_state: leader_state.clone(),
            clock: shared.clock.clone(),
            election_timeout: config.election_timeout,
        };
        let source = RepairServer {
            failure_policy: failure_policy.clone(),
            backend: state.backend.clone(),
            alarms: state.alarms.clone(),
            shared: shared.clone(),
            chunk_bytes: config.limits.snapshot_chunk_bytes,
            transfers: Arc::default(),
        };
        Handles {
            gate: Arc::new(ClientGate::new(&config, runtime, &divergence, &state)),
            removal_notices,
            overwritten,
            runtime,
            identity: start.identity,
            response_budget: Arc::new(ResponseBudget::new(config.limits.response_budget_bytes)),
            metrics: shared.metrics.clone(),
            clock: shared.clock.clone(),
            trace: platform.trace(),
            spawner: Spawner { runtime, stop: stop.clone() },
            leader_transfer: Arc::new(leader_transfer),
            state,
            former_cluster,
            leader_state,
            platform,
            transport,
            config,
            consensus,
            log,
            shared,
            failure_policy,
            repair_server: Arc::new(source),
            space: Arc::new(space),
            divergence,
            stop,
        }
    }

    fn space_reclaimer(
        &self,
        config: &Arc<NodeConfig>,
        platform: &Arc<dyn Platform>,
        leader_state: &Arc<LeaderState>,
        transport: &Arc<dyn Transport>,
    ) -> SpaceReclaimer {
        let defragmenter = Defragmenter {
            runtime: self.runtime,
            retention: self.retention.clone(),
            requests: Arc::default(),
            backend: self.state.backend.clone(),
            store: self.state.store.clone(),
            worker: self.shared.worker.clone(),
            failure_policy: self.failure_policy.clone(),
            stop: self.stop.clone(),
            metrics: self.shared.metrics.clone(),
            clock: self.shared.clock.clone(),
        };
        SpaceReclaimer {
            runtime: self.runtime,
            local_id: self.bootstrap.identity.member_id,
            defragmenter,
            quota: self.state.quota.clone(),
            alarms: self.state.alarms.clone(),
            members: self.state.members.clone(),
            leader_state: leader_state.clone(),
            transport: transport.clone(),
            platform: platform.clone(),
            clock: self.shared.clock.clone(),
            config: config.clone(),
            claim: Default::default(),
        }
    }
}

fn open_backend(config: &NodeConfig, platform: &Arc<dyn Platform>) -> Result<Arc<Backend>, Fatal> {
    if config.self_healing
        && let Some(file) = MemberFile::load(&*platform.disk())
    {
        file.check_files(config, platform.disk())?;
    }
    check_database(platform.disk(), &config.wal)?;
    let backend = Arc::new(Backend::open_keeping_older(platform.disk(), config.backend_options())?);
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
fn open_replicated_state(
    config: &NodeConfig,
    platform: &dyn Platform,
    backend: &Arc<Backend>,
    members: &Arc<Members>,
) -> Result<ReplicatedState, StartError> {
    let quota = Quota::new(config.quota_backend_bytes);
    let watch = WatchOptions {
        max_request_bytes: config.max_request_bytes,
        ring_revisions: config.limits.watch_ring_revisions,
        ring_bytes: config.limits.watch_ring_bytes,
        batch_bytes: config.limits.watch_batch_bytes,
        largest_response_bytes: config.limits.max_response_bytes,
        largest_revision_events: config.limits.max_revision_events,
        step_keys: config.limits.step_keys,
    };
    let keys = match LoadedKeySpace::from_checkpoint(&**backend, |part| {
        platform.index_checkpoint(part)
    })? {
        Some(keys) => keys,
        None => LoadedKeySpace::load(&**backend)?,
    };
    let state = ReplicatedState::with_keys(keys, backend.clone(), members.clone(), quota, watch)?;
    bootstrap::check_version(&state.version)?;
    Ok(state)
}

fn open_log(
    config: &NodeConfig,
    platform: &Arc<dyn Platform>,
    shared: &StateMachineContext,
    start: &Bootstrap,
    backend: &Backend,
    evidence: &Evidence,
) -> Result<CheckedLog, Fatal> {
    let host = LogHost {
        disk: platform.disk(),
        worker: platform.worker("wal"),
        reader: Some(platform.worker("wal-reader")),
        clock: shared.clock.clone(),
        on_fatal: shared.on_fatal.clone(),
        trace: platform.trace(),
    };
    let MemberIdentity { cluster_id, member_id } = start.identity;
    let (owner, cache_bytes) = (LogOwner { cluster_id, member_id }, config.limits.log_cache_bytes);
    let options = LogOptions {
        wal: config.wal.clone(),
        owner,
        cache_bytes,
        former_cluster_id: evidence.former_cluster_id,
        keeps_page_cache: config.backup_log_bytes > 0,
        ..LogOptions::default()
    };
    LogStore::open_for_backend(backend, host, options, evidence.tolerates_loss(config))
}

/// Makes this member the only voter. Returns false if it has neither a log nor any state.
async fn force_new_cluster<R: AsyncRuntime>(
    log: &LogStore,
    start: &Bootstrap,
    backend: &Backend,
) -> Result<bool, StartError> {
    let member_id = start.identity.member_id;
    let (applied, _) = load_applied(backend)?;
    let forced = force_single_voter::<R>(log, member_id, applied)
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

/// Seeds the member table with this member alone. Returns the other initial members that the log
/// has not recorded.
fn seed_sole_member(config: &NodeConfig, own: MemberIdentity, members: &Members) -> Vec<Member> {
    let mut lost = members.unrecorded_seeds();
    lost.retain(|member| member.id != own.member_id);
    members.set_seeds(vec![bootstrap::sole_member_record(config, own, members)], true);
    lost
}

fn consensus_options(
    config: &NodeConfig,
    previous_lease_promise: Option<Duration>,
) -> ConsensusOptions {
    ConsensusOptions {
        commit_apply_gap: config.limits.commit_apply_gap,
        apply_backlog: config.limits.apply_backlog,
        heartbeat_interval: config.heartbeat_interval,
        election_timeout: config.election_timeout,
        election_jitter: config.election_jitter,
        min_resend_delay: config.min_resend_delay,
        commit_notice_delay: config.commit_notice_delay,
        max_pacing_interval: config.max_pacing_interval,
        lazy_delay: config.lazy_replication_delay,
        snapshot_count: config.snapshot_count,
        snapshot_catchup_entries: config.snapshot_catchup_entries,
        keeps_log_for_lagging: config.keeps_log_for_lagging,
        pre_vote: config.pre_vote,
        may_be_wiped: !config.bootstrap_timeout.is_zero(),
        is_copy: false,
        assumes_durability: config.assumes_durability,
        previous_lease_promise,
        window_bytes: config.limits.replication_window_bytes,
        max_payload_entries: config.limits.max_payload_entries,
        splits_appends_by_term: config.limits.splits_appends_by_term,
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

fn state_machine_context(
    config: &NodeConfig,
    platform: &Arc<dyn Platform>,
    failure_policy: &Arc<StorageFailurePolicy>,
    retention: &Arc<HistoryRetention>,
) -> StateMachineContext {
    let (failure_policy, retention) = (failure_policy.clone(), retention.clone());
    let batch = config.compaction_batch_limit;
    StateMachineContext {
        applied: Default::default(),
        forwarded: Default::default(),
        command_ids: Default::default(),
        headroom: Headroom::new(Box::new(move || retention.compact_step(batch))),
        worker: platform.worker("backend"),
        on_fatal: Arc::new(move |fatal| failure_policy.fail(fatal)),
        trace: platform.trace(),
        slow: SlowApplyLogger::new(config.warning_apply_duration),
        metrics: Arc::default(),
        clock: Clock::from_platform(platform),
    }
}
