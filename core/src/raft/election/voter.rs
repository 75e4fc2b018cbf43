//! Handles vote and pre-vote requests.

use std::sync::Arc;

use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::VoteResponse;

use super::compare_logs::LogComparison;
use super::failover::FastFailover;
use super::rejection::VoterState;
use super::rollback_guard::RollbackGuard;
use super::timer::PendingVote;
use crate::api::coraclepb as pb;
use crate::raft::PeerError;
use crate::raft::context::Context;
use crate::raft::convert::Malformed;
use crate::raft::handles::Handles;
use crate::raft::status::StatusReader;
use crate::raft::storage::log::VoteWrite;
use crate::raft::types::{LogId, Metrics, TypeConfig};
use crate::raft::workarounds::Workarounds;
use crate::trace::{Event, Note, VoteRejection};

const MISSING_VOTE_ERROR: Malformed = Malformed("a vote request without a vote");

/// A guard that delays this member's campaigns until it is dropped, so that a cancelled vote
/// request also ends the delay.
struct CampaignDelayGuard<'a, R: AsyncRuntime> {
    context: &'a Context<R>,
    vote: PendingVote,
}

impl<R: AsyncRuntime> Drop for CampaignDelayGuard<'_, R> {
    fn drop(&mut self) {
        self.context.state().pending_votes.remove(&self.vote);
    }
}

/// Grants and rejects votes and pre-votes (rules 4 to 8).
pub(in crate::raft) struct Voter<R: AsyncRuntime> {
    local_id: u64,
    context: Arc<Context<R>>,
    metrics: Metrics<R>,
    status: Arc<StatusReader<R>>,
    workarounds: Arc<Workarounds<R>>,
    log_comparison: Arc<LogComparison<R>>,
    rollback_guard: Arc<RollbackGuard<R>>,
    failover: Arc<FastFailover<R>>,
}

impl<R: AsyncRuntime> Voter<R> {
    pub(in crate::raft) fn new(
        handles: &Handles<R>,
        log_comparison: &Arc<LogComparison<R>>,
        failover: &Arc<FastFailover<R>>,
    ) -> Self {
        Voter {
            local_id: handles.context.host.identity.member_id,
            context: handles.context.clone(),
            metrics: handles.metrics.clone(),
            status: handles.status.clone(),
            workarounds: handles.workarounds.clone(),
            log_comparison: log_comparison.clone(),
            rollback_guard: handles.rollback_guard.clone(),
            failover: failover.clone(),
        }
    }

    /// Handles a candidate's vote request.
    pub(in crate::raft) async fn vote(
        &self,
        request: pb::VoteRequest,
    ) -> Result<pb::VoteResponse, PeerError> {
        let (context, vote) = (&self.context, request.vote.ok_or(MISSING_VOTE_ERROR)?);
        if request.leadership_transfer {
            self.rollback_guard.check_may_follow(None)?;
            self.log_comparison.recover_term(&vote).await;
        } else if let Some(reason) = self.check_vote(&request).await {
            self.trace_rejection(&request, false, reason);
            return Ok(pb::VoteResponse {
                vote: Some(self.status.current_vote()),
                ..Default::default()
            });
        }
        let _pending = self.delay_campaigns(&request);
        let begun = context.now();
        let response =
            self.workarounds.vote_ignoring_lease(vote.into(), request.last_log_id.map(LogId::from));
        let response = vote_response(response.await?);
        if response.granted {
            assert_eq!(response.vote, Some(vote), "a granted vote is this member's vote");
            context.state().timer.record_vote(vote.node_id, begun, context.now());
        } else {
            self.trace_rejection(
                &request,
                false,
                self.state().rejection_reason(&request, &response),
            );
            self.record_disruptive_campaign(&request, &response);
            let timer = &mut context.state().timer;
            timer.rejected_term = timer.rejected_term.max(vote.term);
        }
        Ok(response)
    }

    /// Delays this member's campaigns while its vote is synced (rule 7). Returns `None` for a
    /// candidate with a stale term or log, which will be rejected.
    fn delay_campaigns(&self, request: &pb::VoteRequest) -> Option<CampaignDelayGuard<'_, R>> {
        let (context, vote) = (&*self.context, request.vote?);
        let vote = PendingVote { term: vote.term, candidate: vote.node_id };
        let may_be_granted = vote.term > self.status.term()
            && request.last_log_id.map(LogId::from) >= context.log.last_log_id();
        let holds = may_be_granted && context.state().pending_votes.insert(vote);
        holds.then(|| CampaignDelayGuard { context, vote })
    }

    /// Counts a futile campaign if this member's own campaigns have raised its term above that of a
    /// candidate whose log is at least as recent (rule 2). A member with a fast clock or a short
    /// timeout gets no vote responses in time, so only this check reveals that it disrupts
    /// elections.
    fn record_disruptive_campaign(&self, request: &pb::VoteRequest, response: &pb::VoteResponse) {
        let own = response.vote.unwrap_or_default();
        // A request without a log id only queries this member's last log id.
        let is_outrun = request.last_log_id.is_some()
            && own.node_id == self.local_id
            && own.term > request.vote.unwrap_or_default().term
            && request.last_log_id.map(LogId::from) >= response.last_log_id.map(LogId::from);
        self.context.state().timer.futile_campaigns += u32::from(is_outrun);
    }

    /// Applies rules 5, 8 and 4 to a vote request. Returns the reason if they reject it.
    async fn check_vote(&self, request: &pb::VoteRequest) -> Option<VoteRejection> {
        if self.state().has_lease_promise {
            return Some(VoteRejection::KeepsPromise);
        }
        if !self.rollback_guard.may_elect(request).await {
            return Some(VoteRejection::MayLackEntries);
        }
        self.log_comparison.recover_term(&request.vote.unwrap_or_default()).await;
        // Nothing may be awaited between this check and the vote: a heartbeat that is acknowledged
        // in between would renew the leader's lease.
        let leader = self.status.current_vote().node_id;
        self.state().has_leader_contact.then_some(VoteRejection::HearsLeader { leader })
    }

    /// Handles a pre-vote, with which a member checks whether it would win an election. Term and
    /// vote do not change.
    pub(in crate::raft) async fn pre_vote(
        &self,
        request: pb::VoteRequest,
    ) -> Result<pb::VoteResponse, PeerError> {
        if request.leader_ended {
            self.wait_for_leader_exit().await;
        }
        let (vote, mut voter) = (request.vote.ok_or(MISSING_VOTE_ERROR)?, self.state());
        let response = self
            .workarounds
            .pre_vote_ignoring_lease(vote.into(), request.last_log_id.map(LogId::from));
        let mut response = vote_response(response.await?);
        // This member may have started to campaign in the meantime.
        voter.is_campaigning = self.state().is_campaigning;
        let rejection = match voter.check_pre_vote(&request, &response) {
            None if self.vetoes_pre_vote(&request).await => Some(VoteRejection::MayLackEntries),
            rejection => rejection,
        };
        if let Some(reason) = rejection {
            if request.leader_ended && matches!(reason, VoteRejection::OlderLog { .. }) {
                self.failover.retry_failover();
            }
            // The sender has an older log, so cannot win, and has missed this member's campaign.
            // Drop the backoff for the slow vote write (rule 22), which would only delay the next
            // campaign.
            if matches!(reason, VoteRejection::OlderLog { .. })
                && self.status.current_vote().node_id == self.local_id
                && !self.context.state().ballot.has_granted(vote.node_id)
            {
                self.context.log.reset_vote_write();
            }
            self.trace_rejection(&request, true, reason);
            self.record_disruptive_campaign(&request, &response);
            response.granted = false;
        } else {
            self.context.state().timer.record_pre_vote();
        }
        // A recovering member needs the commit index and the last log id, even from a rejection.
        let metrics = self.metrics.borrow_watched();
        // Report the commit index only to members of this membership. Otherwise the commits of a
        // stale copy that elected itself as the only voter would block all candidates.
        let membership = metrics.membership_config.membership();
        let committed =
            metrics.local_committed.filter(|_| membership.get_node(&vote.node_id).is_some());
        if request.last_log_id.is_none() {
            response.voters = membership.voter_ids().collect();
        }
        drop(metrics);
        response.committed = committed.map(Into::into);
        response.is_copy = self.rollback_guard.is_copy();
        Ok(response)
    }

    /// Whether rule 8 would reject the vote after this pre-vote. If the pre-vote were granted, the
    /// candidate would keep raising the term, and so block the only member that can be elected.
    async fn vetoes_pre_vote(&self, request: &pb::VoteRequest) -> bool {
        let is_candidacy = request.last_log_id.is_some();
        is_candidacy
            && !self.context.options.assumes_durability
            && !self.rollback_guard.may_elect(request).await
    }

    /// The facts on which this member's votes depend, at this moment.
    pub(super) fn state(&self) -> VoterState {
        let (context, timeouts) = (&self.context, &self.context.timeouts);
        let (now, term, leads) =
            (context.now(), self.status.term(), self.status.is_active_leader());
        let is_voting = matches!(context.log.vote_write(), VoteWrite::Pending);
        let state = context.state();
        VoterState {
            id: self.local_id,
            has_leader_contact: state.timer.has_leader_contact(term, now, timeouts)
                || (leads && state.followers.quorum_silence < timeouts.election),
            has_lease_promise: now < state.timer.promised_until,
            has_voted: is_voting || state.timer.has_voted(now, timeouts),
            is_campaigning: state.ballot.is_pre_vote() || state.timer.is_failing_over(),
        }
    }

    fn trace_rejection(&self, request: &pb::VoteRequest, pre_vote: bool, reason: VoteRejection) {
        // A request without a log id only queries this member's last log id (`compare_logs.rs`).
        let (Some(vote), Some(_)) = (request.vote, request.last_log_id) else { return };
        let (own, kind) = (self.local_id, if pre_vote { "MsgPreVote" } else { "MsgVote" });
        crate::log!(
            info,
            "{own:x} rejected {kind} from {:x} at term {}",
            vote.node_id,
            self.status.term()
        );
        let note =
            Note::VoteRefused { candidate: vote.node_id, term: vote.term, pre_vote, why: reason };
        self.context.host.trace.emit(|| Event::Note(note));
    }

    /// When a candidate reports that the leader has exited, waits briefly until this member detects
    /// the exit too. Rejecting the candidate would force another campaign.
    async fn wait_for_leader_exit(&self) {
        let mut exited = self.failover.watch_leader_exit();
        if self.state().has_leader_contact && !self.status.is_active_leader() {
            // If the exit is not detected in time, rule 4 rejects the candidate.
            let _ = R::timeout(self.context.timeouts.exit_detection_wait, exited.changed()).await;
        }
    }
}

fn vote_response<R: AsyncRuntime>(response: VoteResponse<TypeConfig<R>>) -> pb::VoteResponse {
    pb::VoteResponse {
        vote: Some(response.vote.into()),
        granted: response.vote_granted,
        last_log_id: response.last_log_id.map(Into::into),
        ..pb::VoteResponse::default()
    }
}
