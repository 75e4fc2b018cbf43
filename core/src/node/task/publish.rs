//! Publishes this member's name and client URLs in the member table.

use std::sync::Arc;
use std::time::Duration;

use crate::api::coraclepb::MemberPublish;
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::identity::Identity;
use crate::cluster::{MemberIdentity, Members};
use crate::node::config::NodeConfig;
use crate::node::gate::ClientGate;
use crate::node::handles::{FormerCluster, Handles};
use crate::node::leader::tracker::LeaderTracker;
use crate::node::request_path::RequestPath;
use crate::node::request_path::propose::Proposer;
use crate::platform::Runtime;

/// How often [`Publisher::wait_until_published`] checks the member table.
const PUBLISH_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Publishes this member's attributes with retries, and lets the host wait until they are in the
/// member table.
pub(in crate::node) struct Publisher {
    leader: Arc<LeaderTracker>,
    proposer: Arc<Proposer>,
    members: Arc<Members>,
    config: Arc<NodeConfig>,
    identity: MemberIdentity,
    runtime: Runtime,
    lost_cluster: Arc<FormerCluster>,
    gate: Arc<ClientGate>,
}

impl Publisher {
    pub(in crate::node) fn new(handles: &Handles, path: &RequestPath) -> Arc<Self> {
        Arc::new(Publisher {
            leader: path.leader.clone(),
            proposer: path.proposer.clone(),
            members: handles.state.members.clone(),
            config: handles.config.clone(),
            identity: handles.identity,
            runtime: handles.runtime,
            lost_cluster: handles.former_cluster.clone(),
            gate: handles.gate.clone(),
        })
    }

    /// Proposes this member's name and client URLs until the member table has them.
    pub(in crate::node) async fn run(self: Arc<Self>) {
        while !self.is_published() {
            let publish = MemberPublish {
                id: self.identity.member_id,
                name: self.config.name.clone(),
                client_urls: self.config.advertise_client_urls.clone(),
            };
            // An error needs no handling: the loop checks the table and retries.
            let publish = CommandRequest::MemberPublish(publish);
            let _ = self.proposer.propose(&Identity::Internal, publish).await;
            if self.leader.wait_before_retry().await.is_err() {
                return;
            }
        }
        let name = &self.config.name;
        crate::log!(info, %name, "published local member to cluster through raft");
    }

    /// Waits until the member table has this member's name and client URLs, so that clients see
    /// them in member lists. After `--force-new-cluster` it also waits until the lost members are
    /// removed: a later start without that flag must not bring them back. It also waits until the
    /// member serves keys.
    ///
    /// The only voter also waits until it has elected itself. Otherwise a watcher that reconnects
    /// after a restart could be told that there is no leader, and be cancelled.
    pub(in crate::node) async fn wait_until_published(&self) {
        let is_electing = || {
            !self.leader.has_leader()
                && self.members.voter_ids().iter().eq([&self.identity.member_id])
        };
        let is_waiting = || {
            !self.is_published()
                || is_electing()
                || self.lost_cluster.is_being_removed()
                || self.gate.startup_wait().is_some()
        };
        // A member that has diverged must still start serving, to return the error to them.
        while is_waiting() && self.gate.divergence.rejection().is_none() {
            self.runtime.sleep(PUBLISH_POLL_INTERVAL).await;
        }
    }

    fn is_published(&self) -> bool {
        self.members.get(self.identity.member_id).is_some_and(|member| {
            member.name == self.config.name
                && member.client_ur_ls == self.config.advertise_client_urls
        })
    }
}
