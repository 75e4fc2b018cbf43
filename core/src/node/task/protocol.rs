//! Upgrades the cluster's protocol version, on the leader. See [`crate::protocol`].

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use crate::api::coraclepb;
use crate::api::coraclepb::ProtocolSet;
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::coraclepb::peer_request::Request as PeerMessage;
use crate::api::coraclepb::peer_response::Response as PeerReply;
use crate::cluster::Members;
use crate::node::config::NodeConfig;
use crate::node::handles::Handles;
use crate::node::leader::state::LeaderState;
use crate::node::peers::client::PeerClient;
use crate::node::request_path::RequestPath;
use crate::node::request_path::propose::Proposer;
use crate::platform::Runtime;

/// How often the leader polls the members for the newest protocol that they support.
const PROTOCOL_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Proposes the newest protocol that all members support.
pub(in crate::node) struct ProtocolUpgrader {
    peers: Arc<PeerClient>,
    proposer: Arc<Proposer>,
    members: Arc<Members>,
    config: Arc<NodeConfig>,
    runtime: Runtime,
    leader_state: Arc<LeaderState>,
}

impl ProtocolUpgrader {
    pub(in crate::node) fn new(handles: &Handles, path: &RequestPath) -> Arc<Self> {
        Arc::new(ProtocolUpgrader {
            peers: path.peers.clone(),
            proposer: path.proposer.clone(),
            members: handles.state.members.clone(),
            config: handles.config.clone(),
            runtime: handles.runtime,
            leader_state: handles.leader_state.clone(),
        })
    }

    /// On the leader: polls the members for their supported protocols, until the cluster uses this
    /// member's newest one.
    pub(in crate::node) async fn run(self: Arc<Self>) {
        while !self.members.protocol.is_at_least(self.members.protocol.newest_supported()) {
            self.runtime.sleep(PROTOCOL_POLL_INTERVAL).await;
            let role = self.leader_state.role();
            if !role.is_leader {
                continue;
            }
            if let Some(protocol) = self.newest_common_protocol().await
                && protocol > self.members.protocol.get()
            {
                // If this fails, the next round retries.
                let set = CommandRequest::ProtocolSet(ProtocolSet { protocol });
                let _ = self.proposer.propose_as_leader(role.term, set).await;
            }
        }
    }

    /// The newest protocol that every member supports; `None` if any member does not respond.
    async fn newest_common_protocol(&self) -> Option<u32> {
        let requests = self.peers.peer_ids().into_iter().map(async |id| {
            let request = PeerMessage::Members(coraclepb::Members {});
            match self.peers.call_peer(id, request, self.config.election_timeout).await {
                Ok(PeerReply::Members(response)) => Some(response.newest_protocol),
                _ => None,
            }
        });
        let others: Option<Vec<u32>> = join_all(requests).await.into_iter().collect();
        others?.into_iter().chain([self.members.protocol.newest_supported()]).min()
    }
}
