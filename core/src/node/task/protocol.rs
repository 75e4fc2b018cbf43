//! How the leader raises the protocol that its cluster uses. See [`crate::protocol`].

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::coraclepb::peer_request::Request as PeerMessage;
use crate::api::coraclepb::peer_response::Response as PeerAnswer;
use crate::api::coraclepb::{Members, ProtocolSet};
use crate::node::Node;
use crate::protocol::newest_of;

/// How often the leader asks the members which protocols they know.
const PROTOCOL_TICK: Duration = Duration::from_secs(1);

impl Node {
    /// On the leader: asks the members which protocols they know, until the cluster uses this
    /// member's newest one.
    pub(in crate::node) async fn raise_protocol(self: &Arc<Self>) {
        while !self.state.members.protocol.is_at_least(self.state.members.protocol.newest()) {
            self.runtime.sleep(PROTOCOL_TICK).await;
            let role = self.leadership.role();
            if !role.is_leader {
                continue;
            }
            if let Some(protocol) = self.known_to_all().await
                && protocol > self.protocol()
            {
                // If this fails, the next round tries again.
                let set = CommandRequest::ProtocolSet(ProtocolSet { protocol });
                let _ = self.propose_as_leader(role.term, set).await;
            }
        }
    }

    /// The newest protocol that every member knows; `None` if one of them does not answer.
    async fn known_to_all(&self) -> Option<u32> {
        let asked = self.others().into_iter().map(async |id| {
            let question = PeerMessage::Members(Members {});
            match self.call_peer(id, question, self.config.election_timeout).await {
                Ok(PeerAnswer::Members(answer)) => Some(newest_of(answer.newest_protocol)),
                _ => None,
            }
        });
        let others: Option<Vec<u32>> = join_all(asked).await.into_iter().collect();
        others?.into_iter().chain([self.state.members.protocol.newest()]).min()
    }
}
