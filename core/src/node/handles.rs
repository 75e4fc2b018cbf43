//! The shared handles from which a node's services and tasks are built.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::config::NodeConfig;
use super::divergence::DivergenceDetector;
use super::failure::removal::RemovalNotices;
use super::failure::stop::{Spawner, StopSignal};
use super::failure::storage::StorageFailurePolicy;
use super::gate::ClientGate;
use super::leader::state::LeaderState;
use super::leader::transfer::LeaderTransfer;
use super::overwritten::OverwrittenEntries;
use super::repair::RepairServer;
use super::response::budget::ResponseBudget;
use super::space::SpaceReclaimer;
use crate::api::etcdserverpb::Member;
use crate::apply::ReplicatedState;
use crate::cluster::MemberIdentity;
use crate::metrics::NodeMetrics;
use crate::platform::{Clock, Platform, Runtime, Transport};
use crate::raft::{LogStore, RaftGroup, StateMachineContext};
use crate::trace::Trace;

/// Handles to the host, Raft and the replicated state. Each component's constructor clones those
/// that it uses; no component stores this struct.
pub(super) struct Handles {
    // The host's configuration and services.
    pub config: Arc<NodeConfig>,
    pub identity: MemberIdentity,
    pub platform: Arc<dyn Platform>,
    pub runtime: Runtime,
    pub clock: Clock,
    /// The peer transport, which checks for divergence on each request.
    pub transport: Arc<dyn Transport>,
    pub trace: Trace,
    pub metrics: Arc<NodeMetrics>,

    // Raft, and the state that it replicates.
    pub state: Arc<ReplicatedState>,
    pub consensus: Arc<dyn RaftGroup>,
    pub log: LogStore,
    pub shared: Arc<StateMachineContext>,
    pub leader_state: Arc<LeaderState>,
    pub leader_transfer: Arc<LeaderTransfer>,
    pub former_cluster: Arc<FormerCluster>,

    // The member's health and resources.
    pub stop: Arc<StopSignal>,
    pub spawner: Spawner,
    pub failure_policy: Arc<StorageFailurePolicy>,
    pub repair_server: Arc<RepairServer>,
    pub space: Arc<SpaceReclaimer>,
    pub divergence: Arc<DivergenceDetector>,
    pub gate: Arc<ClientGate>,
    pub removal_notices: Arc<RemovalNotices>,
    pub overwritten: Arc<OverwrittenEntries>,
    pub response_budget: Arc<ResponseBudget>,
}

/// The members of the former cluster that are still to be removed after `--force-new-cluster`.
pub(super) struct FormerCluster {
    /// Whether the other members of the former cluster still have to be removed.
    pub has_members: AtomicBool,
    /// The former cluster's initial members that the log had not recorded yet.
    pub unrecorded_members: Vec<Member>,
}

impl FormerCluster {
    /// Whether a forced member is still removing the others. That precedes the raise of the
    /// revision, and so must not wait for it. No client has been admitted yet.
    pub(super) fn is_being_removed(&self) -> bool {
        self.has_members.load(Ordering::Acquire)
    }
}
