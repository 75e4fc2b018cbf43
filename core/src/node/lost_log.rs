//! Detects that this member's log went back: an old copy of its data directory was restored, or the
//! log was cut off.
//!
//! Such a member has acknowledged entries that it no longer has. With its vote, a leader could be
//! elected that lacks them too, and writes would be lost that clients were told are safe. So the
//! member stops as soon as it detects this. `raft/election/recovery.rs` keeps it from voting before
//! that.

use super::Node;
use crate::api::coraclepb as pb;
use crate::api::coraclepb::append_entries_response::Kind;
use crate::raft::PeerError;

impl Node {
    /// Has Raft answer a leader's message, and stops this member if the message proves that its log
    /// lacks entries.
    ///
    /// The proof is a message without entries whose previous entry is not here. A leader sends such
    /// messages (heartbeats and news of a commit) with the last entry that the receiver has
    /// acknowledged. While it looks for the last entry that both logs have, it sends entries.
    pub(super) async fn append_entries(
        &self,
        leader: u64,
        message: pb::AppendEntries,
    ) -> Result<pb::AppendEntriesResponse, PeerError> {
        let acknowledged = message.prev_log_id.filter(|_| message.entries.is_empty());
        let answer = self.consensus.append_entries(message).await?;
        match acknowledged {
            Some(entry) if answer.kind() == Kind::Conflict => {
                crate::log!(
                    warn,
                    "leader {leader:x} has an acknowledgement of entry {}",
                    entry.index
                );
                let fatal = self.log.lacks(entry).await;
                if self.shared.applied.get() >= entry.index {
                    // While that was recorded, a snapshot brought the missing entries.
                    return Ok(answer);
                }
                let error = PeerError::failed(&fatal);
                self.fail(fatal);
                Err(error)
            }
            _ => Ok(answer),
        }
    }
}
