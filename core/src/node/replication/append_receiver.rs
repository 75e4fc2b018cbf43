//! A follower's side of AppendEntries. It also detects that this member's log went back: an old
//! copy of its data directory was restored, or the log was cut off.
//!
//! Such a member has acknowledged entries that it no longer has. With its vote, a leader could be
//! elected that lacks them too, and writes would be lost that clients were told are safe. So the
//! member stops as soon as it detects this. `raft/election/recovery.rs` keeps it from voting before
//! that.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::commit_stall::CommitMonitor;
use crate::api::coraclepb as pb;
use crate::api::coraclepb::append_entries_response::Kind;
use crate::node::failure::storage::Healing;
use crate::node::handles::Handles;
use crate::node::leader::state::Leadership;
use crate::node::peers::leader_reachability::LeaderLink;
use crate::node::request_path::RequestPath;
use crate::platform::Clock;
use crate::raft::{LogStore, PeerError, RaftGroup, StateMachineShared};

/// Passes the leader's messages to Raft, and records what they say about the leader.
pub(in crate::node) struct AppendReceiver {
    commit_monitor: Arc<CommitMonitor>,
    clock: Clock,
    consensus: Arc<dyn RaftGroup>,
    log: LogStore,
    shared: Arc<StateMachineShared>,
    leadership: Arc<Leadership>,
    leader_link: Arc<LeaderLink>,
    healing: Arc<Healing>,
}

impl AppendReceiver {
    pub(in crate::node) fn new(
        handles: &Handles,
        path: &RequestPath,
        commit_monitor: &Arc<CommitMonitor>,
    ) -> Arc<Self> {
        Arc::new(AppendReceiver {
            commit_monitor: commit_monitor.clone(),
            clock: handles.clock.clone(),
            consensus: handles.consensus.clone(),
            log: handles.log.clone(),
            shared: handles.shared.clone(),
            leadership: handles.leadership.clone(),
            leader_link: path.leader_link.clone(),
            healing: handles.healing.clone(),
        })
    }

    /// Has Raft answer a leader's message, and stops this member if the message proves that its log
    /// lacks entries.
    ///
    /// The proof is a message without entries whose previous entry is not here. A leader sends such
    /// messages (heartbeats and news of a commit) with the last entry that the receiver has
    /// acknowledged. While it looks for the last entry that both logs have, it sends entries.
    async fn append_entries(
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
                self.healing.fail(fatal);
                Err(error)
            }
            _ => Ok(answer),
        }
    }

    pub(in crate::node) async fn hear_leader(
        &self,
        from: u64,
        message: pb::AppendEntries,
    ) -> Result<pb::AppendEntriesResponse, PeerError> {
        let (silence, cannot_commit) = (message.quorum_silence_millis, message.cannot_commit);
        if message.call_back {
            self.leader_link.call_back();
        }
        let answer = self.append_entries(from, message).await;
        if answer.as_ref().is_ok_and(|answer| answer.kind() != Kind::HigherVote) {
            self.commit_monitor.note_leaders_stall(cannot_commit);
            let now = self.clock.now().as_millis() as u64;
            self.leadership.heard_millis.store(now.saturating_sub(silence), Ordering::Relaxed);
        }
        Ok(pb::AppendEntriesResponse {
            cannot_call_leader: self.leader_link.cannot_call(from),
            ..answer?
        })
    }
}
