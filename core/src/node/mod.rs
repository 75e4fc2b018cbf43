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
mod append_entries;
mod authenticator;
mod backup;
mod blank;
mod bootstrap;
mod clock;
mod comparison;
mod config;
mod contacts;
mod forward;
mod forwarded;
mod hand_over;
mod header;
mod healing;
mod incoming;
mod info;
mod inspect;
mod join;
mod leader;
mod leadership;
mod lease_promise;
mod long_response;
mod look;
mod member_change;
mod peer;
mod peer_client;
mod primary_lessor;
mod propose;
mod quota;
mod read_index;
mod report;
mod response_budget;
mod service;
mod sleep;
mod space;
mod start;
mod stop;
mod superseded;
mod task;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};
use std::time::Duration;

use futures_util::future::{BoxFuture, join};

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
use crate::api::etcdserverpb::Member;
use crate::apply::Applier;
use crate::cluster::MemberIdentity;
use crate::lease::{GrantThrottle, Lessor};
use crate::meters::Meters;
use crate::platform::{Clock, Platform, Runtime, Transport, on_worker};
use crate::raft::{LogStore, RaftGroup, StateMachineShared};
use crate::trace::Trace;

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
    pub fn member_id(&self) -> u64 {
        self.identity.member_id
    }

    pub fn cluster_id(&self) -> u64 {
        self.identity.cluster_id
    }

    pub fn platform(&self) -> &dyn Platform {
        &*self.platform
    }

    /// This node's metrics.
    pub fn meters(&self) -> &Meters {
        &self.meters
    }

    /// Stands for election now, without waiting for the election timer.
    pub async fn campaign(&self) {
        self.consensus.elect().await;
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
        let closed = on_worker(&self.shared.worker, move || backend.close()).await;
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

    /// Frees the memory of the log's entries up to `index`. They can still be read from the disk.
    pub fn release_entries(&self, index: u64) {
        self.log.release_cached(index);
    }

    /// Frees the memory of the revisions that were read before the last call, but not since.
    pub async fn release_unread(&self) {
        let backend = self.state.backend.clone();
        let release = move || {
            backend.release_unread();
            Ok(())
        };
        // Fails only if the worker has ended.
        _ = on_worker(&self.shared.worker, release).await;
    }

    pub fn lessor(&self) -> &Lessor {
        &self.state.lessor
    }
}

#[cfg(test)]
pub(crate) mod tests;
