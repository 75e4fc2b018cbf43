//! Publishes this member's name and client URLs in the member table.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::api::coraclepb::MemberPublish;
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::auth::Identity;
use crate::cluster::{MemberIdentity, Members};
use crate::node::config::NodeConfig;
use crate::node::divergence::Comparison;
use crate::node::handles::{Handles, LostCluster};
use crate::node::leader::tracker::LeaderTracker;
use crate::node::request_path::RequestPath;
use crate::node::request_path::propose::Proposer;
use crate::platform::Runtime;

/// How often [`Publisher::published`] checks the member table.
const PUBLISHED_LOOKS: Duration = Duration::from_millis(5);

/// Retries until the member is published, and lets the host wait for that.
pub(in crate::node) struct Publisher {
    leader: Arc<LeaderTracker>,
    proposer: Arc<Proposer>,
    members: Arc<Members>,
    config: Arc<NodeConfig>,
    identity: MemberIdentity,
    runtime: Runtime,
    lost_cluster: Arc<LostCluster>,
    comparison: Arc<Comparison>,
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
            lost_cluster: handles.lost_cluster.clone(),
            comparison: handles.comparison.clone(),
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
            // An error needs no handling: the loop checks the table and tries again.
            let publish = CommandRequest::MemberPublish(publish);
            let _ = self.proposer.propose(&Identity::Internal, publish).await;
            if self.leader.pause_for_leader().await.is_err() {
                return;
            }
        }
        let name = &self.config.name;
        crate::log!(info, %name, "published local member to cluster through raft");
    }

    /// Waits until the member table has this member's name and client URLs, so that clients see
    /// them in member lists. After `--force-new-cluster` it also waits until the lost members are
    /// removed: a later start without that flag must not bring them back.
    ///
    /// The only voter also waits until it has elected itself. Otherwise a watcher that reconnects
    /// after a restart could be told that there is no leader, and would end.
    pub(in crate::node) async fn published(&self) {
        let is_electing = || {
            !self.leader.has_leader()
                && self.members.voter_ids().iter().eq([&self.identity.member_id])
        };
        let is_waiting = || {
            !self.is_published()
                || is_electing()
                || self.lost_cluster.has_members.load(Ordering::Acquire)
        };
        // A member that refuses clients must still tell them why.
        while is_waiting() && self.comparison.refusal().is_none() {
            self.runtime.sleep(PUBLISHED_LOOKS).await;
        }
    }

    fn is_published(&self) -> bool {
        self.members.get(self.identity.member_id).is_some_and(|member| {
            member.name == self.config.name
                && member.client_ur_ls == self.config.advertise_client_urls
        })
    }
}
