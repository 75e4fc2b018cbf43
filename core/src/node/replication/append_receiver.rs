//! The follower's side of AppendEntries, which also detects a rollback of this member's log.
//!
//! A rollback happens when an old copy of the data directory is restored, or the log is truncated.
//! The member has then acknowledged entries that it no longer has. With its vote, a leader could be
//! elected that lacks them too, and acknowledged writes would be lost. So the member stops as soon
//! as it detects this. `raft/election/recovery.rs` keeps it from voting before that.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::commit_stall::CommitMonitor;
use crate::api::coraclepb as pb;
use crate::api::coraclepb::append_entries_response::Kind;
use crate::node::failure::storage::StorageFailurePolicy;
use crate::node::handles::Handles;
use crate::node::leader::state::LeaderState;
use crate::node::peers::leader_reachability::LeaderLink;
use crate::node::request_path::RequestPath;
use crate::platform::Clock;
use crate::raft::{LogStore, PeerError, RaftGroup, StateMachineContext};
use crate::standby::StandbyState;
use crate::watch::Hub;

/// Passes the leader's AppendEntries messages to Raft, and records the leader status that they
/// carry.
pub(in crate::node) struct AppendReceiver {
    commit_monitor: Arc<CommitMonitor>,
    clock: Clock,
    hub: Arc<Hub>,
    standby: Arc<StandbyState>,
    consensus: Arc<dyn RaftGroup>,
    log: LogStore,
    shared: Arc<StateMachineContext>,
    leader_state: Arc<LeaderState>,
    leader_link: Arc<LeaderLink>,
    failure_policy: Arc<StorageFailurePolicy>,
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
            hub: handles.state.hub.clone(),
            standby: handles.state.standby.clone(),
            consensus: handles.consensus.clone(),
            log: handles.log.clone(),
            shared: handles.shared.clone(),
            leader_state: handles.leader_state.clone(),
            leader_link: path.leader_link.clone(),
            failure_policy: handles.failure_policy.clone(),
        })
    }

    /// Passes an AppendEntries message to Raft, and stops this member if the message proves that
    /// its log has lost entries.
    ///
    /// The proof is a message without entries whose previous entry is missing here. A leader sends
    /// such messages (heartbeats and commit notices) with the last entry that the receiver has
    /// acknowledged. While it searches for the point where the logs match, it always sends entries.
    async fn append_entries(
        &self,
        leader: u64,
        message: pb::AppendEntries,
    ) -> Result<pb::AppendEntriesResponse, PeerError> {
        let acknowledged = message.prev_log_id.filter(|_| message.entries.is_empty());
        let response = self.consensus.append_entries(message).await?;
        match acknowledged {
            Some(entry) if response.kind() == Kind::Conflict => {
                crate::log!(
                    warn,
                    "leader {leader:x} has an acknowledgement of entry {}",
                    entry.index
                );
                let fatal = self.log.record_missing_entry(entry).await;
                if self.shared.applied.get() >= entry.index {
                    // A snapshot has delivered the missing entries while the loss was being
                    // recorded.
                    return Ok(response);
                }
                let error = PeerError::failed(&fatal);
                self.failure_policy.fail(fatal);
                Err(error)
            }
            _ => Ok(response),
        }
    }

    pub(in crate::node) async fn handle_append_entries(
        &self,
        from: u64,
        message: pb::AppendEntries,
    ) -> Result<pb::AppendEntriesResponse, PeerError> {
        let (silence, cannot_commit) = (message.quorum_silence_millis, message.cannot_commit);
        let previous = message.prev_log_id.map_or(0, |id| id.index);
        let commit = message.leader_commit.map_or(0, |id| id.index);
        let headroom = &self.shared.headroom;
        // A healthy follower may also get committed entries, but then all of them in one message.
        let is_behind = commit > previous + message.entries.len() as u64
            || self.shared.applied.get() < headroom.catch_up_end();
        if !message.entries.is_empty() && is_behind {
            headroom.record_missed_commit(commit);
        }
        if message.call_back {
            self.leader_link.request_checks();
        }
        let response = self.append_entries(from, message).await;
        if response.as_ref().is_ok_and(|response| response.kind() != Kind::HigherVote) {
            self.commit_monitor.record_leader_stall(cannot_commit);
            let now = self.clock.now().as_millis() as u64;
            self.leader_state
                .quorum_ack_millis
                .store(now.saturating_sub(silence), Ordering::Relaxed);
        }
        Ok(pb::AppendEntriesResponse {
            cannot_call_leader: self.leader_link.cannot_reach(from),
            // On a standby, requests wait for entries that this member has not proposed.
            has_watchers: self.hub.stats().watchers > 0 || self.standby.stored_role().is_standby(),
            ..response?
        })
    }
}
