//! Maintains the cluster version (the lowest member version), and downgrades. CL-07, MNT-09.
//!
//! The leader polls the members for their versions and records the cluster version. etcd polls
//! forever; here the leader stops once the cluster version equals its own.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use crate::api::coraclepb::ClusterVersionSet;
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::coraclepb::peer_request::Request as PeerMessage;
use crate::api::coraclepb::peer_response::Response as PeerReply;
use crate::api::identity::Identity;
use crate::api::reply::Reply;
use crate::api::{coraclepb, etcdserverpb as pb};
use crate::cluster::{ClusterVersion, MemberIdentity, Members, Version};
use crate::error::Error;
use crate::node::config::NodeConfig;
use crate::node::handles::Handles;
use crate::node::leader::state::LeaderState;
use crate::node::peers::client::PeerClient;
use crate::node::request_path::RequestPath;
use crate::node::request_path::propose::{Proposer, unexpected_reply};
use crate::node::version::{LOCAL_VERSION, OLDEST_VERSION};
use crate::platform::Runtime;

/// How often the leader polls the members for their versions.
const VERSION_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The poll interval while the cluster has no version yet. After `INITIAL_POLL_ATTEMPTS` failed
/// polls, the leader falls back to the oldest version.
const INITIAL_POLL_INTERVAL: Duration = Duration::from_millis(200);
const INITIAL_POLL_ATTEMPTS: u32 = 20;

/// Records the cluster's version and the state of a downgrade.
pub(in crate::node) struct VersionMonitor {
    peers: Arc<PeerClient>,
    proposer: Arc<Proposer>,
    members: Arc<Members>,
    version: Arc<ClusterVersion>,
    config: Arc<NodeConfig>,
    identity: MemberIdentity,
    runtime: Runtime,
    leader_state: Arc<LeaderState>,
}

impl VersionMonitor {
    pub(in crate::node) fn new(handles: &Handles, path: &RequestPath) -> Arc<Self> {
        Arc::new(VersionMonitor {
            peers: path.peers.clone(),
            proposer: path.proposer.clone(),
            members: handles.state.members.clone(),
            version: handles.state.version.clone(),
            config: handles.config.clone(),
            identity: handles.identity,
            runtime: handles.runtime,
            leader_state: handles.leader_state.clone(),
        })
    }

    pub(in crate::node) async fn set_downgrade(
        &self,
        who: &Identity,
        enabled: bool,
        target_version: String,
    ) -> Result<(), Error> {
        let info = pb::DowngradeInfo { enabled, target_version };
        match self.proposer.propose(who, CommandRequest::DowngradeInfoSet(info)).await? {
            Reply::ClusterVersion => Ok(()),
            other => Err(unexpected_reply(other)),
        }
    }

    /// Records `version` as the cluster's.
    pub(in crate::node) async fn set_cluster_version(&self, version: Version) -> Result<(), Error> {
        let set = ClusterVersionSet { version: version.to_semver() };
        let set = CommandRequest::ClusterVersionSet(set);
        match self.proposer.propose(&Identity::Internal, set).await? {
            Reply::ClusterVersion => Ok(()),
            other => Err(unexpected_reply(other)),
        }
    }

    /// On the leader: keeps the cluster version in sync with the members' versions.
    pub(in crate::node) async fn monitor_versions(self: Arc<Self>) {
        let mut failed_attempts = 0;
        loop {
            let undecided = self.version.get().is_none();
            self.runtime
                .sleep(if undecided { INITIAL_POLL_INTERVAL } else { VERSION_POLL_INTERVAL })
                .await;
            let is_leader = self.leader_state.role().is_leader;
            let decided = is_leader && self.update_cluster_version().await;
            failed_attempts = if decided || !is_leader { 0 } else { failed_attempts + 1 };
            if failed_attempts >= INITIAL_POLL_ATTEMPTS && self.version.get().is_none() {
                self.record_cluster_version(OLDEST_VERSION).await;
            }
        }
    }

    /// Derives the cluster version from the members' versions, and records it if it has changed.
    /// Returns false if a member did not report its version.
    pub(in crate::node) async fn update_cluster_version(&self) -> bool {
        let (cluster, downgrade) = (self.version.get(), self.version.downgrade());
        if cluster == Some(LOCAL_VERSION) && !downgrade.enabled {
            return true;
        }
        let Some(versions) = self.member_versions().await else { return false };
        if let Some(version) = next_cluster_version(cluster, &versions, &downgrade) {
            self.record_cluster_version(version).await;
        }
        true
    }

    /// On the leader: completes a downgrade when every member runs the target version.
    pub(in crate::node) async fn finish_downgrades(self: Arc<Self>) {
        loop {
            self.runtime.sleep(self.config.downgrade_check_time.max(VERSION_POLL_INTERVAL)).await;
            let downgrade = self.version.downgrade();
            if !self.leader_state.role().is_leader || !downgrade.enabled {
                continue;
            }
            let Ok(target) = downgrade.target_version.parse::<Version>() else { continue };
            let Some(versions) = self.member_versions().await else { continue };
            if versions.iter().all(|version| *version == target) {
                crate::log!(info, "cluster-version" = %target, "the cluster has been downgraded");
                // If this fails, the next round retries.
                let _ = self.set_downgrade(&Identity::Internal, false, String::new()).await;
            }
        }
    }

    async fn record_cluster_version(&self, version: Version) {
        // If this fails, the next round or the next leader retries.
        let _ = self.set_cluster_version(version).await;
    }

    /// The versions of all members; `None` if one of them does not respond.
    async fn member_versions(&self) -> Option<Vec<Version>> {
        let members = self.members.list();
        let requests = members.iter().map(|member| self.version_of(member.id));
        join_all(requests).await.into_iter().collect()
    }

    async fn version_of(&self, id: u64) -> Option<Version> {
        if id == self.identity.member_id {
            return Some(LOCAL_VERSION);
        }
        let request = PeerMessage::Members(coraclepb::Members {});
        match self.peers.call_peer(id, request, self.config.election_timeout).await {
            Ok(PeerReply::Members(response)) => response.server_version.parse().ok(),
            _ => None,
        }
    }
}

/// The version that the cluster must change to, if any. As in etcd, it rises to the lowest member
/// version, and falls only during a downgrade, by one version.
fn next_cluster_version(
    cluster: Option<Version>,
    members: &[Version],
    downgrade: &pb::DowngradeInfo,
) -> Option<Version> {
    let lowest = members.iter().min().copied()?;
    let Some(cluster) = cluster else { return Some(lowest) };
    if downgrade.enabled {
        let target = downgrade.target_version.parse().ok()?;
        let steps_down =
            cluster.previous_minor() == Some(target) && lowest.previous_minor() == Some(target);
        return steps_down.then_some(target);
    }
    (cluster < lowest).then_some(lowest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cl_07_cluster_version_follows_the_oldest_member_and_downgrades() {
        assert_eq!(crate::node::version::ETCD_VERSION.parse(), Ok(LOCAL_VERSION));
        let of = |minor| Version { major: 3, minor };
        let none = pb::DowngradeInfo::default();
        let to = |text: &str| pb::DowngradeInfo { enabled: true, target_version: text.to_owned() };
        for (cluster, members, downgrade, expected) in [
            (None, &[7, 6, 7][..], &none, Some(6)),
            (None, &[7][..], &none, Some(7)),
            (Some(0), &[7, 7][..], &none, Some(7)),
            (Some(6), &[7, 6][..], &none, None),
            (Some(6), &[7, 7][..], &none, Some(7)),
            // An older member that joins later does not lower the cluster's version.
            (Some(7), &[7, 6][..], &none, None),
            (Some(7), &[7, 7][..], &to("3.6.0"), Some(6)),
            (Some(6), &[7, 6][..], &to("3.6.0"), None),
            (Some(7), &[7, 7][..], &to("3.5.0"), None),
            (Some(7), &[7, 5][..], &to("3.6.0"), None),
            (Some(7), &[][..], &none, None),
        ] {
            let members: Vec<_> = members.iter().map(|minor| of(*minor)).collect();
            let decided = next_cluster_version(cluster.map(of), &members, downgrade);
            assert_eq!(decided, expected.map(of), "{cluster:?} {members:?} {downgrade:?}");
        }
    }
}
