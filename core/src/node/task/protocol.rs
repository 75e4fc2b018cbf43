//! How the leader raises the protocol that its cluster uses. See [`crate::protocol`].

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use crate::api::coraclepb;
use crate::api::coraclepb::ProtocolSet;
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::coraclepb::peer_request::Request as PeerMessage;
use crate::api::coraclepb::peer_response::Response as PeerAnswer;
use crate::cluster::Members;
use crate::node::config::NodeConfig;
use crate::node::handles::Handles;
use crate::node::leader::state::Leadership;
use crate::node::peers::client::PeerClient;
use crate::node::request_path::RequestPath;
use crate::node::request_path::propose::Proposer;
use crate::platform::Runtime;
use crate::protocol::newest_of;

/// How often the leader asks the members which protocols they know.
const PROTOCOL_TICK: Duration = Duration::from_secs(1);

/// Proposes the newest protocol that all members know.
pub(in crate::node) struct ProtocolUpgrader {
    peers: Arc<PeerClient>,
    proposer: Arc<Proposer>,
    members: Arc<Members>,
    config: Arc<NodeConfig>,
    runtime: Runtime,
    leadership: Arc<Leadership>,
}

impl ProtocolUpgrader {
    pub(in crate::node) fn new(handles: &Handles, path: &RequestPath) -> Arc<Self> {
        Arc::new(ProtocolUpgrader {
            peers: path.peers.clone(),
            proposer: path.proposer.clone(),
            members: handles.state.members.clone(),
            config: handles.config.clone(),
            runtime: handles.runtime,
            leadership: handles.leadership.clone(),
        })
    }

    /// On the leader: asks the members which protocols they know, until the cluster uses this
    /// member's newest one.
    pub(in crate::node) async fn run(self: Arc<Self>) {
        while !self.members.protocol.is_at_least(self.members.protocol.newest()) {
            self.runtime.sleep(PROTOCOL_TICK).await;
            let role = self.leadership.role();
            if !role.is_leader {
                continue;
            }
            if let Some(protocol) = self.known_to_all().await
                && protocol > self.members.protocol.get()
            {
                // If this fails, the next round tries again.
                let set = CommandRequest::ProtocolSet(ProtocolSet { protocol });
                let _ = self.proposer.propose_as_leader(role.term, set).await;
            }
        }
    }

    /// The newest protocol that every member knows; `None` if one of them does not answer.
    async fn known_to_all(&self) -> Option<u32> {
        let asked = self.peers.others().into_iter().map(async |id| {
            let question = PeerMessage::Members(coraclepb::Members {});
            match self.peers.call_peer(id, question, self.config.election_timeout).await {
                Ok(PeerAnswer::Members(answer)) => Some(newest_of(answer.newest_protocol)),
                _ => None,
            }
        });
        let others: Option<Vec<u32>> = join_all(asked).await.into_iter().collect();
        others?.into_iter().chain([self.members.protocol.newest()]).min()
    }
}
