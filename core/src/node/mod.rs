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
mod blank;
mod bootstrap;
mod clock;
mod comparison;
mod config;
mod contacts;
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
mod space;
mod start;
mod stop;
mod superseded;
mod task;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::{BoxFuture, join};

pub use blank::Stored;
pub use bootstrap::{DEFAULT_NAME, DEFAULT_PEER_URL};
pub use comparison::{DIFFERENCES_FILES, Difference, Ledger, REFUSAL, REPLACE_FILE, Standing};
pub use config::{InitialClusterState, Limits, NodeConfig};
pub use contacts::Contact;
pub use healing::{MEMBER_FILE, MissingState, Repair};
pub use info::{NodeInfo, NodeProgress, StartError, StopReason};
pub use leadership::LeaderLoss;
pub use long_response::{LongResponse, Response};
pub use service::election::NodeObserver;
pub use service::keep_alive::{KeepAliveStep, NodeKeepAlive};
pub use service::maintenance::{ETCD_VERSION, MaintenanceSnapshot, STORAGE_VERSION};
pub use service::range_stream::NodeRangeStream;
pub use service::watch::{NodeWatch, SavedWatch};
pub use superseded::OTHER_CLUSTER_REMEDY;
pub use task::auto_compaction::AutoCompaction;

use self::comparison::Comparison;
use self::forward::ForwardQueue;
use self::hand_over::HandOver;
use self::healing::{Healing, Source};
use self::incoming::IncomingSnapshot;
use self::leadership::Leadership;
use self::member_change::MemberChanges;
use self::read_index::ReadIndexQueue;
use self::response_budget::ResponseBudget;
use self::service::keep_alive::Renewing;
use self::space::SpaceKeeper;
use self::stop::StopSignal;
use self::task::commit_stall::CommitStall;
use self::task::leader_link::LeaderLink;
use crate::api::etcdserverpb::{AlarmType, Member, ResponseHeader};
use crate::apply::Applier;
use crate::cluster::MemberIdentity;
use crate::error::Error;
use crate::lease::GrantThrottle;
use crate::meters::{Histogram, Meters};
use crate::platform::Runtime;
use crate::platform::{Clock, Platform, Transport};
use crate::raft::storage::log::LogMetrics;
use crate::raft::{LogStore, RaftGroup, StateMachineShared};
use crate::trace::Trace;

/// A running member.
pub struct Node {
    platform: Arc<dyn Platform>,
    clock: Clock,
    /// Compares the members' data with each request.
    transport: Arc<dyn Transport>,
    config: Arc<NodeConfig>,
    identity: MemberIdentity,
    state: Arc<Applier>,

    // Raft.
    consensus: Arc<dyn RaftGroup>,
    log: LogStore,
    shared: Arc<StateMachineShared>,
    leadership: Arc<Leadership>,
    hand_over: Arc<HandOver>,
    peer_clocks: clock::PeerClocks,
    contacts: contacts::Contacts,
    lost_cluster: LostCluster,

    // Work in progress.
    read_index: ReadIndexQueue,
    forwards: ForwardQueue,
    grant_throttle: GrantThrottle,
    incoming: IncomingSnapshot,
    member_changes: MemberChanges,
    leader_link: LeaderLink,
    response_budget: Arc<ResponseBudget>,
    stop: Arc<StopSignal>,

    // Parts that hold only the handles which they use.
    healing: Arc<Healing>,
    source: Source,
    space: SpaceKeeper,
    comparison: Arc<Comparison>,

    // Measurements.
    trace: Trace,
    counters: Counters,
    commit_stall: CommitStall,
    meters: Arc<Meters>,
    /// When the node was started, by `clock`.
    started: Duration,
    runtime: Runtime,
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
    /// Messages with forwarded writes that this member has not answered yet.
    forwarded_messages: AtomicU64,
    /// Requests for a lease's time to live that the leader has not answered yet.
    forwarded_ttl_requests: AtomicU64,
    renewing: Renewing,
    proposals_failed: AtomicU64,
}

impl Node {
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

    /// The members whose data differs from this one's, and whether it therefore refuses clients.
    pub fn standing(&self) -> Standing {
        self.comparison.standing()
    }

    /// The error for all reads and writes, while this member may have the wrong data.
    pub fn refusal(&self) -> Option<Error> {
        self.comparison.has_stopped_serving().then(comparison::refusal)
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
            self.runtime.sleep(self.config.election_timeout / LeaderLoss::LOOKS_PER_TIMEOUT).await;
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
            self.clock.since(heard)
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
        self.shutdown_after(Box::pin(async {})).await;
    }

    /// As [`Node::shutdown`]. The node serves until `drained` has ended, which it polls once
    /// another member leads.
    pub async fn shutdown_after(&self, drained: BoxFuture<'_, ()>) {
        let is_damaged = matches!(self.stop.reason(), Some(StopReason::Damaged(_)));
        if !is_damaged {
            self.hand_over.to_any_voter().await;
            join(drained, self.refuse_last_writes()).await;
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
        self.config.request_timeout()
    }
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

#[cfg(test)]
pub(crate) mod tests;
