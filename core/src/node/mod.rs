//! A running member. [`Node`] starts and stops the member's components, and exposes them to the
//! host.
//!
//! Each component is a struct with one job. It holds only the handles that it uses, and never the
//! node.
//!
//! The modules form layers, listed from the top. Each uses only the rows below its own,
//! and imports from the module that defines an item, not from the re-exports of this file.
//! `xtask/tests/source/layers.rs` checks both.
//!
//! | layer | content |
//! |---|---|
//! | `start`, `api` | opens the files and spawns the tasks; etcd's API as methods of [`Node`] |
//! | [`Node`] | owns the parts |
//! | `service` | one struct for each of etcd's services, and one for requests from peers |
//! | `standby` | replication from a primary, forwarding to it, and promotion |
//! | `host` | reports, inspection, backup, hibernation and the peer key, for the host |
//! | `task` | one struct for each background task |
//! | `replication` | the receivers of entries, snapshots and forwarded writes; commit stalls |
//! | `request_path` | proposals, forwarding, linearizable reads, authentication, member changes |
//! | `peers`, `bootstrap` | calls to peers, probes, the cluster clock; the identity of a member |
//! | `handles` | the host, Raft, the log, the replicated state and the parts listed so far |
//! | `gate` | whether the member serves keys |
//! | `repair`, `overwritten` | repair of corrupt files from peers; entries that leaders dropped |
//! | `divergence`, `space` | divergence detection; defragmentation and history retention |
//! | `leader`, `response` | leader tracking and transfer; long responses and their memory budget |
//! | `failure` | the stop signal, the policy for storage failures, errors for peers |
//! | `config`, `version` | the member's configuration; the etcd versions of this release |
//!
//! The tasks run on the runtime on which [`Node::start`] was called. Requests may come from any
//! thread, and run on that thread.

mod api;
mod bootstrap;
mod config;
mod divergence;
mod failure;
mod gate;
mod handles;
mod host;
mod leader;
mod overwritten;
mod peers;
mod repair;
mod replication;
mod request_path;
mod response;
mod service;
mod space;
mod standby;
mod start;
mod task;
mod version;

use std::sync::Arc;

use coracle_api::standby::StandbyStatus;
use futures_util::future::{BoxFuture, join};

use self::handles::Handles;
use self::replication::append_receiver::AppendReceiver;
use self::replication::commit_stall::CommitMonitor;
use self::replication::forward_receiver::ForwardReceiver;
use self::replication::snapshot_receiver::SnapshotReceiver;
use self::request_path::RequestPath;
use self::request_path::router::Router;
use self::service::admission::WriteAdmission;
use self::service::auth::AuthService;
use self::service::cluster::ClusterService;
use self::service::concurrency::WaitQueue;
use self::service::election::ElectionService;
use self::service::lease::LeaseService;
use self::service::lock::LockService;
use self::service::maintenance::MaintenanceService;
use self::service::peer::PeerService;
use self::service::standby::StandbyService;
use self::service::watch::WatchService;
use self::task::cluster_id_monitor::ClusterIdMonitor;
use self::task::compaction::Compactor;
use self::task::initial_members::InitialMembers;
use self::task::leases::LeaseExpirer;
use self::task::publish::Publisher;
use self::task::role::RoleMonitor;
use self::task::version::VersionMonitor;
use crate::api::coraclepb::{PeerRequest, PeerResponse};
use crate::auth::Caller;
use crate::error::Error;
use crate::lease::Lessor;
use crate::metrics::NodeMetrics;
use crate::platform::{Platform, run_on_worker};

pub use bootstrap::data_presence::DataDirState;
pub use bootstrap::initial_state::InitialState;
pub use bootstrap::{DEFAULT_NAME, DEFAULT_PEER_URL};
pub use config::{AutoCompaction, InitialClusterState, Limits, NodeConfig};
pub use divergence::{
    DIVERGENCE_LOG_FILES, DIVERGENCE_MESSAGE, Divergence, DivergenceLog, DivergenceStatus,
    REPLACE_FILE,
};
pub use failure::stop::StopReason;
pub use gate::StartupWait;
pub use host::backup::BackupSource;
pub use host::hibernation::Hibernation;
pub use host::info::{NodeInfo, NodeProgress};
pub use host::inspect::Inspector;
pub use host::peer_key::PeerKeyRegistry;
pub use host::report::{RecoveryStatus, Reporter};
pub use leader::state::LeaderLossDetector;
pub use peers::cluster_clock::ClusterClock;
pub use peers::contacts::PeerContact;
pub use repair::{MEMBER_FILE, MissingState, Repair, StartError};
pub use request_path::authenticator::Authenticator;
pub use response::long::{LongResponse, Response};
pub use service::election::NodeObserver;
pub use service::keep_alive::{KeepAliveStep, NodeKeepAlive};
pub use service::kv::KvService;
pub use service::maintenance::MaintenanceSnapshot;
pub use service::range_stream::NodeRangeStream;
pub use service::watch::{NodeWatch, SavedWatch};
pub use standby::StandbySetup;
pub use task::cluster_id_monitor::OTHER_CLUSTER_REMEDY;
pub use task::corruption::CorruptionChecker;
pub use task::quota::QuotaGuard;
pub use version::{ETCD_VERSION, STORAGE_VERSION};

/// A running member.
pub struct Node {
    handles: Handles,
    request_path: RequestPath,
    router: Arc<Router>,

    // etcd's services.
    kv: Arc<KvService>,
    watch: Arc<WatchService>,
    lease: Arc<LeaseService>,
    cluster: Arc<ClusterService>,
    maintenance: Arc<MaintenanceService>,
    auth: Arc<AuthService>,
    lock: Arc<LockService>,
    election: Arc<ElectionService>,
    wait_queue: Arc<WaitQueue>,
    standby: StandbyService,

    // Handlers for requests from other members.
    peer_service: Arc<PeerService>,
    forward_receiver: Arc<ForwardReceiver>,
    snapshot_receiver: Arc<SnapshotReceiver>,

    // Components that the host calls.
    reporter: Arc<Reporter>,
    inspector: Arc<Inspector>,
    backup: Arc<BackupSource>,
    hibernation: Arc<Hibernation>,
    peer_key: Arc<PeerKeyRegistry>,
    cluster_id_monitor: Arc<ClusterIdMonitor>,

    // Background tasks that other components also call.
    commit_monitor: Arc<CommitMonitor>,
    compactor: Arc<Compactor>,
    corruption_checker: Arc<CorruptionChecker>,
    lease_expirer: Arc<LeaseExpirer>,
    publisher: Arc<Publisher>,
    quota_guard: Arc<QuotaGuard>,
    role_monitor: Arc<RoleMonitor>,
    version_monitor: Arc<VersionMonitor>,
}

impl Node {
    fn new(handles: Handles, standby: Option<StandbySetup>) -> Node {
        let request_path = RequestPath::new(&handles);
        let (base, path) = (&handles, &request_path);
        let router = Router::new(base, path, standby.map(|setup| setup.link(base, path)));
        let admission = WriteAdmission::new(base, path);
        let quota_guard = QuotaGuard::new(base, path);
        let compactor = Compactor::new(base);
        let kv = KvService::new(base, path, &router, &admission, &quota_guard, &compactor);
        let watch = WatchService::new(base, path);
        let lease = LeaseService::new(base, path, &router, &quota_guard);
        let wait_queue = WaitQueue::new(base, &kv, &watch, &lease);
        let commit_monitor = CommitMonitor::new(base);
        let reporter = Reporter::new(base, path, &commit_monitor);
        let version_monitor = VersionMonitor::new(base, path);
        let corruption_checker = CorruptionChecker::new(base, path);
        let lease_expirer = LeaseExpirer::new(base, path);
        let forward_receiver = ForwardReceiver::new(base, path);
        let snapshot_receiver = SnapshotReceiver::new(base);
        let append_receiver = AppendReceiver::new(base, path, &commit_monitor);
        Node {
            cluster: ClusterService::new(base, path),
            maintenance: MaintenanceService::new(
                base,
                path,
                &reporter,
                &version_monitor,
                &corruption_checker,
            ),
            auth: AuthService::new(base, path, &router),
            standby: StandbyService::new(base, path, &router),
            lock: LockService::new(&kv, &wait_queue),
            election: ElectionService::new(&kv, &watch, &wait_queue),
            peer_service: PeerService::new(
                base,
                path,
                &forward_receiver,
                &lease,
                &corruption_checker,
                &snapshot_receiver,
                &append_receiver,
            ),
            inspector: Inspector::new(base, path, &router),
            backup: BackupSource::new(base, path),
            hibernation: Hibernation::new(base, path, &lease_expirer),
            peer_key: PeerKeyRegistry::new(base, path),
            cluster_id_monitor: ClusterIdMonitor::new(base, path),
            role_monitor: RoleMonitor::new(
                base,
                path,
                &InitialMembers::new(base, path, &version_monitor),
            ),
            publisher: Publisher::new(base, path),
            kv,
            watch,
            lease,
            wait_queue,
            forward_receiver,
            snapshot_receiver,
            reporter,
            commit_monitor,
            compactor,
            corruption_checker,
            lease_expirer,
            quota_guard,
            version_monitor,
            router,
            request_path,
            handles,
        }
    }

    pub fn kv(&self) -> &Arc<KvService> {
        &self.kv
    }

    pub fn authenticator(&self) -> &Authenticator {
        &self.request_path.authenticator
    }

    pub fn cluster_clock(&self) -> &ClusterClock {
        &self.request_path.cluster_clock
    }

    pub fn reporter(&self) -> &Reporter {
        &self.reporter
    }

    pub fn inspector(&self) -> &Inspector {
        &self.inspector
    }

    pub fn backup(&self) -> &BackupSource {
        &self.backup
    }

    pub fn hibernation(&self) -> &Hibernation {
        &self.hibernation
    }

    pub fn peer_key(&self) -> &PeerKeyRegistry {
        &self.peer_key
    }

    pub fn corruption_checker(&self) -> &CorruptionChecker {
        &self.corruption_checker
    }

    pub fn quota_guard(&self) -> &QuotaGuard {
        &self.quota_guard
    }

    /// This node's view of itself and its cluster.
    pub fn info(&self) -> NodeInfo {
        self.reporter.info()
    }

    /// This node's Raft and store progress. Cheap enough to poll after every step.
    pub fn progress(&self) -> NodeProgress {
        self.reporter.progress()
    }

    /// The IDs of all other members of the cluster.
    pub fn peer_ids(&self) -> Vec<u64> {
        self.request_path.peers.peer_ids()
    }

    /// Whether [`NodeInfo::leader`] would name a leader; cheaper than [`Node::info`].
    pub fn has_leader(&self) -> bool {
        self.request_path.leader.has_leader()
    }

    /// Whether the member has a leader and, if it is a standby's, follows its primary.
    pub fn can_commit(&self) -> bool {
        self.has_leader() && self.router.has_primary_if_needed()
    }

    /// The member's part in the replication between two sites.
    pub fn standby(&self) -> StandbyStatus {
        self.standby.status()
    }

    /// Returns once the leader is lost; see [`LeaderLossDetector`].
    pub fn leader_lost(&self) -> impl Future<Output = ()> {
        self.request_path.leader.leader_lost()
    }

    /// The error with which all reads and writes are rejected while this member's data may have
    /// diverged, or during a [`StartupWait`]. `None` while it serves clients.
    pub fn client_rejection(&self) -> Option<Error> {
        self.handles.gate.rejection()
    }

    /// Handles a request from member `from` (0 for a process that has not joined yet).
    pub fn handle_peer(
        &self,
        from: u64,
        request: PeerRequest,
    ) -> impl Future<Output = PeerResponse> {
        self.peer_service.handle_peer(from, request)
    }

    /// Reports that the process of `member` has exited: all connections with it have closed, in
    /// both directions, and new ones are refused. If it was the leader, an election starts
    /// immediately.
    pub fn peer_exited(&self, member: u64) {
        self.handles.consensus.on_member_exited(member);
    }

    /// Grants the session lease for a lock or election request that specifies no lease. A host that
    /// tracks leases per client calls this beforehand, with an `id` of its choice.
    pub async fn grant_session(&self, by: &Caller, id: i64) -> Result<i64, Error> {
        self.wait_queue.grant_session(by, id).await
    }

    /// Waits until this member may serve clients: the member table has its name and client URLs.
    pub async fn wait_until_published(&self) {
        self.publisher.wait_until_published().await;
    }

    /// Stops this member, or makes it reject clients, once its voting peers report another cluster
    /// ID. Hosts whose members are restored one by one run this as a task.
    pub async fn monitor_cluster_id(&self) {
        self.cluster_id_monitor.stop_if_superseded().await;
    }

    pub fn member_id(&self) -> u64 {
        self.handles.identity.member_id
    }

    pub fn cluster_id(&self) -> u64 {
        self.handles.identity.cluster_id
    }

    pub fn platform(&self) -> &dyn Platform {
        &*self.handles.platform
    }

    /// This node's metrics.
    pub fn metrics(&self) -> &NodeMetrics {
        &self.handles.metrics
    }

    /// Campaigns now, without waiting for the election timeout.
    pub async fn campaign(&self) {
        self.handles.consensus.elect().await;
    }

    /// Waits until the node has stopped; returns the reason.
    pub async fn stopped(&self) -> StopReason {
        self.handles.stop.wait().await
    }

    /// Transfers leadership if this member leads, makes its state durable and stops.
    ///
    /// After this has returned, the node no longer writes to its disk: another node may be started
    /// on it.
    pub async fn shutdown(&self) {
        self.shutdown_after(Box::pin(async {})).await;
    }

    /// Like [`Node::shutdown`], but keeps serving until `drained` completes. `drained` is first
    /// polled after the leadership transfer.
    pub async fn shutdown_after(&self, drained: BoxFuture<'_, ()>) {
        let is_corrupt = matches!(self.handles.stop.reason(), Some(StopReason::Corrupt(_)));
        if !is_corrupt {
            self.handles.leader_transfer.transfer_to_any_voter().await;
            join(drained, self.forward_receiver.drain_forwarded_writes()).await;
        }
        self.handles.stop.stop(StopReason::Shutdown);
        self.handles.state.hub.close();
        self.handles.consensus.shutdown().await;
        if let Err(error) = self.handles.log.flush().await
            && !is_corrupt
        {
            crate::log!(error, %error, "the log could not be flushed");
        }
        let backend = self.handles.state.backend.clone();
        if is_corrupt {
            self.handles.log.wait_until_idle().await;
            return backend.abandon();
        }
        if let Err(fatal) = self.handles.log.end_file().renew().await {
            crate::log!(error, %fatal, "the log's end file could not be replaced");
        }
        let closed = run_on_worker(&self.handles.shared.worker, move || backend.close()).await;
        if let Err(fatal) = closed {
            crate::log!(error, %fatal, "the state could not be made durable; the WAL holds it");
        }
    }

    /// Evicts the log entries up to `index` from memory. They can still be read from disk.
    pub fn evict_log_entries(&self, index: u64) {
        self.handles.log.release_cached(index);
    }

    /// Evicts the revisions below `revision` that are in memory only because they were written.
    pub fn evict_written_revisions(&self, revision: i64) {
        let key = crate::mvcc::Revision::put(revision, 0).stored_key();
        self.handles.state.backend.evict_written_below(key.as_ref());
        self.handles.state.hub.evict_unwatched_below(revision);
    }

    /// Evicts the cached revisions that have not been read since the previous call.
    pub async fn evict_unread(&self) {
        let backend = self.handles.state.backend.clone();
        let release = move || {
            backend.evict_unread();
            Ok(())
        };
        // Fails only if the worker has exited.
        _ = run_on_worker(&self.handles.shared.worker, release).await;
    }

    pub fn lessor(&self) -> &Lessor {
        &self.handles.state.lessor
    }
}

#[cfg(test)]
pub(crate) mod tests;
