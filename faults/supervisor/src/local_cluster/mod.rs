//! A cluster of member processes on loopback, into which faults can be injected. `coracle demo` and
//! `coracle test` supervise one.
//!
//! ```text
//! client ──► its relay for the member (clients) ──► member ──► peer relay (network) ──► member
//!                                                     │ inherited socket
//! POST /faults/VERB (api) ──► faults ──► signals, relays, and each message of a call (traffic)
//! ```
//!
//! The demo's clients connect to the members directly, so the demo supports only member faults.

pub(crate) mod api;
pub(crate) mod clients;
pub(crate) mod faults;
mod leases;
pub(crate) mod members;
pub(crate) mod network;
mod pipe;
pub(crate) mod recorder;
mod script;
mod settle;
mod topology;
pub(crate) mod traffic;
mod writes;

use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use futures_util::future::join_all;

use self::clients::ClientRelays;
use self::members::{Member, MemberSpec};
use self::network::Network;
use self::recorder::Recorder;
use self::traffic::TrafficInterceptor;
use crate::children::Children;

/// The interval for polling lease expiry, and for retrying a failed accept or bind.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) struct ClusterSpec {
    pub(crate) members: Vec<MemberSpec>,
    /// A listener on each member's peer URL.
    pub(crate) peer_relays: Vec<TcpListener>,
    /// The value of `--initial-cluster-token`.
    pub(crate) cluster_token: String,
    /// For each copy of the client program, a reserved port for each member. Empty in the demo.
    pub(crate) client_relays: Vec<Vec<u16>>,
    /// `None` in the demo.
    pub(crate) recorder: Option<Arc<Recorder>>,
}

/// The members and the links to them. [`faults::FaultInjector`] breaks them.
pub(crate) struct LocalCluster {
    pub(crate) members: Vec<Member>,
    pub(crate) network: Network,
    pub(crate) clients: Option<ClientRelays>,
    /// The bearer token that authorizes fault injection.
    pub(crate) token: String,
}

impl LocalCluster {
    /// Starts the relays. The caller then starts the members, and must call [`Self::kill`] when it
    /// is done.
    pub(crate) fn new(layout: ClusterSpec, children: &Children) -> Result<Arc<LocalCluster>> {
        let ClusterSpec { members: plans, peer_relays, cluster_token, client_relays, recorder } =
            layout;
        let relay_ports = peer_relays.iter().map(|relay| Ok(relay.local_addr()?.port()));
        let relay_ports = relay_ports.collect::<Result<Vec<_>>>()?;
        let peer_ports = Vec::from_iter(plans.iter().map(|plan| plan.peer_port));
        let traffic =
            recorder.map(|it| Arc::new(TrafficInterceptor::new(&plans, &client_relays, it)));
        let member = |(index, plan)| {
            let (children, traffic) = (children.clone(), traffic.clone());
            Member::new(index, plan, &relay_ports, &cluster_token, children, traffic)
        };
        let members = plans.into_iter().enumerate().map(member).collect::<Result<Vec<_>>>()?;
        Ok(Arc::new(LocalCluster {
            network: Network::start(peer_relays, &peer_ports)?,
            clients: traffic.map(|traffic| ClientRelays::start(&client_relays, &members, traffic)),
            members,
            token: format!("{:032x}", rand::random::<u128>()),
        }))
    }

    /// Starts the members that are not running.
    pub(crate) fn start_members(&self) -> Result<()> {
        self.members.iter().try_for_each(Member::start)
    }

    /// Whether `given` is the cluster's token.
    fn is_valid_token(&self, given: &str) -> bool {
        let (given, token) = (given.as_bytes(), self.token.as_bytes());
        aws_lc_rs::constant_time::verify_slices_are_equal(given, token).is_ok()
    }

    /// Kills all members, and prevents them from being restarted.
    pub(crate) async fn kill(&self) {
        join_all(self.members.iter().map(Member::kill_permanently)).await;
    }
}
