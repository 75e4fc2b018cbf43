//! The components through which the services and tasks read, write and call peers.

pub(super) mod authenticator;
pub(super) mod forwarder;
pub(super) mod header;
pub(super) mod member_change;
pub(super) mod primary_lessor;
pub(super) mod propose;
pub(super) mod read_batches;
pub(super) mod read_index;
pub(super) mod router;

use std::sync::Arc;

use self::authenticator::Authenticator;
use self::forwarder::Forwarder;
use self::header::HeaderBuilder;
use self::member_change::MemberChanges;
use self::primary_lessor::PrimaryLessor;
use self::propose::Proposer;
use self::read_index::ReadIndexBatcher;
use crate::node::handles::Handles;
use crate::node::leader::tracker::LeaderTracker;
use crate::node::peers::client::PeerClient;
use crate::node::peers::cluster_clock::ClusterClock;
use crate::node::peers::contacts::PeerContacts;
use crate::node::peers::leader_reachability::LeaderLink;
use crate::node::peers::probe::Prober;

/// The components shared by all requests. Each holds only components that are created before it, so
/// there is no reference cycle, which would keep the data directory locked after shutdown.
pub(super) struct RequestPath {
    pub headers: Arc<HeaderBuilder>,
    pub leader: Arc<LeaderTracker>,
    pub leader_link: Arc<LeaderLink>,
    pub peers: Arc<PeerClient>,
    pub cluster_clock: Arc<ClusterClock>,
    pub contacts: Arc<PeerContacts>,
    pub prober: Arc<Prober>,
    pub read_index: Arc<ReadIndexBatcher>,
    pub member_changes: Arc<MemberChanges>,
    pub forwarder: Arc<Forwarder>,
    pub primary_lessor: Arc<PrimaryLessor>,
    pub proposer: Arc<Proposer>,
    pub authenticator: Arc<Authenticator>,
}

impl RequestPath {
    pub(super) fn new(handles: &Handles) -> RequestPath {
        let Handles { config, runtime, clock, consensus, leader_state, stop, .. } = handles;
        let leader = LeaderTracker::new(config, *runtime, clock, consensus, leader_state, stop);
        let leader_link = Arc::default();
        let peers = PeerClient::new(handles, &leader_link);
        let cluster_clock = ClusterClock::new(handles);
        let contacts = PeerContacts::new(handles);
        let prober = Prober::new(handles, &peers, &cluster_clock, &contacts);
        let read_index = ReadIndexBatcher::new(handles, &leader, &peers);
        let member_changes = MemberChanges::new(handles, &leader, &cluster_clock, &prober);
        let forwarder = Forwarder::new(handles, &peers, &leader_link);
        let proposer = Proposer::new(handles, &leader, &cluster_clock, &member_changes, &forwarder);
        RequestPath {
            headers: HeaderBuilder::new(handles),
            primary_lessor: PrimaryLessor::new(handles),
            authenticator: Authenticator::new(handles, &read_index),
            leader,
            leader_link,
            peers,
            cluster_clock,
            contacts,
            prober,
            read_index,
            member_changes,
            forwarder,
            proposer,
        }
    }
}
