//! What a started member consists of, before it has services or tasks.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use super::config::NodeConfig;
use super::divergence::Comparison;
use super::failure::stop::{Spawner, StopSignal};
use super::failure::storage::Healing;
use super::leader::state::Leadership;
use super::leader::transfer::HandOver;
use super::repair::Source;
use super::response::budget::ResponseBudget;
use super::space::SpaceKeeper;
use crate::api::etcdserverpb::Member;
use crate::apply::Applier;
use crate::cluster::MemberIdentity;
use crate::meters::Meters;
use crate::platform::{Clock, Platform, Runtime, Transport};
use crate::raft::{LogStore, RaftGroup, StateMachineShared};
use crate::trace::Trace;

/// The constructor of each part clones the handles that it uses. No part stores this struct.
pub(super) struct Handles {
    // The host.
    pub config: Arc<NodeConfig>,
    pub identity: MemberIdentity,
    pub platform: Arc<dyn Platform>,
    pub runtime: Runtime,
    pub clock: Clock,
    /// Compares the members' data with each request.
    pub transport: Arc<dyn Transport>,
    pub trace: Trace,
    pub meters: Arc<Meters>,

    // Raft, and the state that it replicates.
    pub state: Arc<Applier>,
    pub consensus: Arc<dyn RaftGroup>,
    pub log: LogStore,
    pub shared: Arc<StateMachineShared>,
    pub leadership: Arc<Leadership>,
    pub hand_over: Arc<HandOver>,
    pub lost_cluster: Arc<LostCluster>,

    // The member's health and resources.
    pub stop: Arc<StopSignal>,
    pub spawner: Spawner,
    pub healing: Arc<Healing>,
    pub source: Arc<Source>,
    pub space: Arc<SpaceKeeper>,
    pub comparison: Arc<Comparison>,
    pub response_budget: Arc<ResponseBudget>,
}

/// What remains of the former cluster after `--force-new-cluster`.
pub(super) struct LostCluster {
    /// Whether this member still has to remove the other members.
    pub has_members: AtomicBool,
    /// The initial members that its log had not recorded yet.
    pub seeds: Vec<Member>,
}
