//! Hands the leadership to another voter (Raft dissertation, section 3.10).

use openraft::AsyncRuntime;
use openraft::raft::TransferLeaderRequest;

use crate::api::coraclepb as pb;
use crate::raft::convert::Malformed;
use crate::raft::types::LogId;
use crate::raft::{Consensus, PeerError};
use crate::trace::{Event, Note};

impl<R: AsyncRuntime> Consensus<R> {
    /// Asks `target` to take over. The status shows whether it did.
    pub async fn transfer_leadership(&self, target: u64) {
        let _ = self.raft.trigger().transfer_leader(target).await;
    }

    /// Follows a leader's request to take over the leadership.
    pub async fn take_over(&self, message: pb::TransferLeader) -> Result<(), PeerError> {
        // The leader sends the request to all members, so that they vote without waiting.
        if message.to == self.own_id {
            self.context.host.trace.emit(|| Event::Note(Note::AskedToLead));
        }
        let request = TransferLeaderRequest::new(
            message.from.ok_or(Malformed("leadership transfer without a vote"))?.into(),
            message.to,
            message.last_log_id.map(LogId::from),
        );
        let taken = self.raft.handle_transfer_leader(request).await;
        taken.map_err(PeerError::failed)?.map_err(PeerError::failed)
    }
}
