//! The follower's side: stores the entries and snapshots that a leader sends.

use std::sync::Arc;
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{AppendEntriesRequest, AppendError};
use openraft::storage::{Snapshot, SnapshotMeta};

use crate::api::coraclepb as pb;
use crate::api::coraclepb::append_entries_response::Kind;
use crate::backend::Restorer;
use crate::raft::PeerError;
use crate::raft::context::Context;
use crate::raft::convert::Malformed;
use crate::raft::election::compare_logs::LogComparison;
use crate::raft::election::recovery::covers_commit_index;
use crate::raft::election::rollback_guard::RollbackGuard;
use crate::raft::handles::{Handles, Openraft};
use crate::raft::status::StatusReader;
use crate::raft::storage::snapshot::RaftSnapshot;
use crate::raft::types::{Entry, LogId, Metrics, StoredMembership, TypeConfig, Vote};

/// Handles a leader's messages.
pub(in crate::raft) struct Follower<R: AsyncRuntime> {
    raft: Openraft<R>,
    context: Arc<Context<R>>,
    metrics: Metrics<R>,
    status: Arc<StatusReader<R>>,
    log_comparison: Arc<LogComparison<R>>,
    rollback_guard: Arc<RollbackGuard<R>>,
}

impl<R: AsyncRuntime> Follower<R> {
    pub(in crate::raft) fn new(
        handles: &Handles<R>,
        log_comparison: &Arc<LogComparison<R>>,
    ) -> Self {
        Follower {
            raft: handles.raft.clone(),
            context: handles.context.clone(),
            metrics: handles.metrics.clone(),
            status: handles.status.clone(),
            log_comparison: log_comparison.clone(),
            rollback_guard: handles.rollback_guard.clone(),
        }
    }

    /// Handles entries or a heartbeat from a leader.
    pub(in crate::raft) async fn append_entries(
        &self,
        message: pb::AppendEntries,
    ) -> Result<pb::AppendEntriesResponse, PeerError> {
        let context = &self.context;
        if !message.entries.is_empty() && self.is_backlogged() {
            return Err(PeerError::Backlogged);
        }
        self.rollback_guard
            .check_may_follow(Some(Duration::from_millis(message.quorum_silence_millis)))?;
        let previous = message.prev_log_id.map(LogId::from);
        if message.pipelined && context.state().last_received != previous {
            Box::pin(self.wait_for_entry(previous)).await;
        }
        let is_complete = covers_commit_index(&message);
        let entries: Result<Vec<Entry>, _> =
            message.entries.into_iter().map(Entry::try_from).collect();
        let vote: Vote = message.vote.ok_or(Malformed("append entries without a vote"))?.into();
        // Reset the election timer now, however long storing the entries takes.
        if vote.leader_id.term >= self.status.term() {
            context.state().timer.record_leader_contact(
                vote.leader_id.voted_for,
                vote.leader_id.term,
                context.now(),
            );
        }
        if !context.state().recovery.has_all_committed_entries() {
            Box::pin(self.log_comparison.recover_term(&vote.into())).await;
        }
        // Reject the message if the disk hangs; otherwise the leader's retries would pile up in
        // memory.
        if context.log.stalled_for() > context.timeouts.longest_sync {
            return Err(PeerError::DiskHangs);
        }
        let mut request = AppendEntriesRequest::<TypeConfig<R>> {
            vote,
            prev_log_id: previous,
            entries: entries?,
            leader_commit: message.leader_commit.map(LogId::from),
        };
        if let Some(last) = request.entries.last() {
            context.state().last_received = Some(last.log_id);
        } else if request.leader_commit > previous {
            // A heartbeat commits entries only up to `previous`, the last entry that the leader has
            // seen acknowledged. A durable entry of the leader's term also proves that the logs
            // match, so use it if it is newer.
            let durable = context.log.last_durable();
            let matching = durable.filter(|entry| entry.leader_id.term == vote.leader_id.term);
            if matching.map(|entry| entry.index) > previous.map(|entry| entry.index) {
                request.prev_log_id = matching;
            }
        }
        let result = self.raft.append_entries(request).await.map_err(PeerError::failed)?;
        if !matches!(result, Err(AppendError::HigherVote(_))) {
            // Reset the election timer again, because the leader may have been waiting for this
            // response before it sends its next message.
            context.state().timer.reset(context.now());
            context.state().keep_from = message.keep_from;
        }
        let promise = context.options.uses_leader_leases().then_some(context.timeouts.election);
        let lease_millis = promise.unwrap_or_default().as_millis() as u64;
        let mut response = pb::AppendEntriesResponse { lease_millis, ..Default::default() };
        match result {
            Ok(_) => {
                response.set_kind(Kind::Success);
                if is_complete {
                    context.state().recovery.finish();
                }
            }
            Err(AppendError::Conflict { .. }) => response.set_kind(Kind::Conflict),
            Err(AppendError::HigherVote(vote)) => {
                response.set_kind(Kind::HigherVote);
                response.vote = Some(vote.into());
            }
        }
        Ok(response)
    }

    /// Whether the apply backlog is too large to accept entries (rule 21). Unapplied entries cannot
    /// be purged, so a large log lowers the limit.
    fn is_backlogged(&self) -> bool {
        let (options, backlog) = (&self.context.options, self.status.backlog());
        let is_log_large = || {
            let limit = options.catchup_log_bytes + self.context.state().purge_plan.kept_bytes;
            self.context.log.size().is_ok_and(|(_, bytes)| bytes > limit)
        };
        backlog > options.apply_backlog || (backlog > options.commit_apply_gap && is_log_large())
    }

    /// Waits for an entry whose message was reordered or lost.
    async fn wait_for_entry(&self, entry: Option<LogId>) {
        let (context, mut metrics) = (&self.context, self.metrics.clone());
        let arrived =
            async { while context.log.last_log_id() < entry && metrics.changed().await.is_ok() {} };
        // After the timeout, openraft rejects the later entries.
        let _ = R::timeout(context.timeouts.congestion, arrived).await;
    }

    /// Installs a received snapshot after its last chunk; returns this member's vote.
    pub(in crate::raft) async fn install_received(
        &self,
        last: pb::SnapshotChunk,
        received: Restorer,
    ) -> Result<pb::Vote, PeerError> {
        let vote: Vote = last.vote.ok_or(Malformed("a snapshot without a vote"))?.into();
        let membership = last.membership.ok_or(Malformed("a snapshot without a membership"))?;
        let meta = SnapshotMeta {
            last_log_id: last.last_log_id.map(LogId::from),
            last_membership: StoredMembership::try_from(membership)?,
        };
        self.rollback_guard.check_may_follow(None)?;
        self.log_comparison.recover_term(&vote.into()).await;
        let snapshot = Snapshot { meta, snapshot: RaftSnapshot::Received(Box::new(received)) };
        let result = self.raft.install_full_snapshot(vote, snapshot).await;
        result.map(|result| result.vote.into()).map_err(PeerError::failed)
    }
}
