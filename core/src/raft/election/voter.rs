//! Answers requests for votes and pre-votes.

use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::VoteResponse;

use super::refusal::Voter;
use super::timer::PendingVote;
use crate::api::coraclepb as pb;
use crate::raft::context::Context;
use crate::raft::convert::Malformed;
use crate::raft::storage::log::VoteWrite;
use crate::raft::types::{LogId, TypeConfig};
use crate::raft::{Consensus, PeerError};
use crate::trace::{Event, Note, VoteRefusal};

const NO_VOTE: Malformed = Malformed("a vote request without a vote");

/// Delays this member's campaigns until it is dropped, also if the request is cancelled.
struct CampaignHold<'a, R: AsyncRuntime> {
    context: &'a Context<R>,
    vote: PendingVote,
}

impl<R: AsyncRuntime> Drop for CampaignHold<'_, R> {
    fn drop(&mut self) {
        self.context.state().pending_votes.remove(&self.vote);
    }
}

impl<R: AsyncRuntime> Consensus<R> {
    /// Answers a candidate's request for a vote.
    pub async fn vote(&self, asked: pb::VoteRequest) -> Result<pb::VoteResponse, PeerError> {
        let (context, vote) = (&self.context, asked.vote.ok_or(NO_VOTE)?);
        if asked.leadership_transfer {
            self.recall_term(&vote).await;
        } else if let Some(why) = self.objection(&asked).await {
            self.trace_refusal(&asked, false, why);
            return Ok(pb::VoteResponse { vote: Some(self.current_vote()), ..Default::default() });
        }
        let _pending = self.hold_campaigns(&asked);
        let begun = context.now();
        let answer = self.vote_ignoring_lease(vote.into(), asked.last_log_id.map(LogId::from));
        let answer = vote_response(answer.await?);
        if answer.granted {
            assert_eq!(answer.vote, Some(vote), "a granted vote is this member's vote");
            context.state().timer.note_vote(vote.node_id, begun, context.now());
        } else {
            self.trace_refusal(&asked, false, self.voter().explain(&asked, &answer));
            self.note_outrun_candidate(&asked, &answer);
            let timer = &mut context.state().timer;
            timer.refused_term = timer.refused_term.max(vote.term);
        }
        Ok(answer)
    }

    /// Delays campaigns while the vote is synced (rule 7). A candidate with an old term or log is
    /// rejected, and delays nothing.
    fn hold_campaigns(&self, asked: &pb::VoteRequest) -> Option<CampaignHold<'_, R>> {
        let (context, vote) = (&*self.context, asked.vote?);
        let vote = PendingVote { term: vote.term, candidate: vote.node_id };
        let may_be_granted = vote.term > self.term()
            && asked.last_log_id.map(LogId::from) >= context.log.last_log_id();
        let holds = context.options.awaits_vote_sync
            && may_be_granted
            && context.state().pending_votes.insert(vote);
        holds.then(|| CampaignHold { context, vote })
    }

    /// Counts a futile campaign if this member's own campaigns have raised its term above that of a
    /// candidate that has all its entries (rule 2). With a fast clock or a short timeout, it gets
    /// no answer in time, and learns only here that it keeps others from winning.
    fn note_outrun_candidate(&self, asked: &pb::VoteRequest, answer: &pb::VoteResponse) {
        let own = answer.vote.unwrap_or_default();
        // A request without a log id only asks for the end of this log.
        let is_outrun = asked.last_log_id.is_some()
            && own.node_id == self.own_id
            && own.term > asked.vote.unwrap_or_default().term
            && asked.last_log_id.map(LogId::from) >= answer.last_log_id.map(LogId::from);
        self.context.state().timer.futile_campaigns += u32::from(is_outrun);
    }

    /// Applies rules 5, 8 and 4 to a request for a vote.
    async fn objection(&self, asked: &pb::VoteRequest) -> Option<VoteRefusal> {
        if self.voter().keeps_promise {
            return Some(VoteRefusal::KeepsPromise);
        }
        if !self.context.may_elect(asked).await {
            return Some(VoteRefusal::MayLackEntries);
        }
        self.recall_term(&asked.vote.unwrap_or_default()).await;
        // Nothing may be awaited between this check and the vote: a heartbeat that is acknowledged
        // in between would renew the leader's lease.
        let leader = self.current_vote().node_id;
        self.voter().hears_leader.then_some(VoteRefusal::HearsLeader { leader })
    }

    /// Answers a member that asks whether it would win an election. Term and vote stay as they are.
    pub async fn pre_vote(&self, asked: pb::VoteRequest) -> Result<pb::VoteResponse, PeerError> {
        if asked.leader_ended {
            self.wait_for_leaders_end().await;
        }
        let (vote, mut voter) = (asked.vote.ok_or(NO_VOTE)?, self.voter());
        let answer = self.pre_vote_ignoring_lease(vote.into(), asked.last_log_id.map(LogId::from));
        let mut answer = vote_response(answer.await?);
        // This member may have begun to stand meanwhile.
        voter.stands = self.voter().stands;
        let refusal = match voter.judge_pre_vote(&asked, &answer) {
            None if self.vetoes_pre_vote(&asked).await => Some(VoteRefusal::MayLackEntries),
            refusal => refusal,
        };
        if let Some(why) = refusal {
            if asked.leader_ended && matches!(why, VoteRefusal::OlderLog { .. }) {
                self.repeat_failover();
            }
            // A voter that cannot win has missed this member's campaign. Waiting for as long as the
            // campaign's write took would only delay the next one.
            if matches!(why, VoteRefusal::OlderLog { .. })
                && self.current_vote().node_id == self.own_id
                && !self.context.state().ballot.has_granted(vote.node_id)
            {
                self.context.log.forget_vote_write();
            }
            self.trace_refusal(&asked, true, why);
            self.note_outrun_candidate(&asked, &answer);
            answer.granted = false;
        } else {
            self.context.state().timer.note_pre_vote();
        }
        // A member that may lack entries needs this and the end of the log, also from a refusal.
        let metrics = self.metrics.borrow_watched();
        // The commits of an old copy that has elected itself alone must not veto all candidates.
        let membership = metrics.membership_config.membership();
        let committed =
            metrics.local_committed.filter(|_| membership.get_node(&vote.node_id).is_some());
        answer.committed = committed.map(Into::into);
        Ok(answer)
    }

    /// Whether rule 8 would refuse the vote after this pre-vote. With the pre-vote, the candidate
    /// would raise the term again and again, ahead of the one member that can be elected. The
    /// laboratory grants it, so that its saved runs keep their course.
    async fn vetoes_pre_vote(&self, asked: &pb::VoteRequest) -> bool {
        let is_candidacy = asked.last_log_id.is_some();
        is_candidacy && !self.context.options.trusts_disks && !self.context.may_elect(asked).await
    }

    pub(super) fn voter(&self) -> Voter {
        let (context, timeouts) = (&self.context, &self.context.timeouts);
        let (now, term, leads) = (context.now(), self.term(), self.leads());
        let is_voting = context.options.tolerates_slowness
            && matches!(context.log.vote_write(), VoteWrite::Pending);
        let state = context.state();
        Voter {
            id: self.own_id,
            hears_leader: state.timer.follows(term, now, timeouts)
                || (leads && state.followers.quorum_silence < timeouts.election),
            keeps_promise: now < state.timer.promised_until,
            has_voted: is_voting || state.timer.has_voted(now, timeouts),
            stands: state.ballot.is_pre_vote() || state.timer.is_failing_over(),
        }
    }

    fn trace_refusal(&self, asked: &pb::VoteRequest, pre_vote: bool, why: VoteRefusal) {
        // A request without a log id only asks for the end of this log (`compare_logs.rs`).
        let (Some(vote), Some(_)) = (asked.vote, asked.last_log_id) else { return };
        let (own, kind) = (self.own_id, if pre_vote { "MsgPreVote" } else { "MsgVote" });
        crate::log!(
            info,
            "{own:x} rejected {kind} from {:x} at term {}",
            vote.node_id,
            self.term()
        );
        let note = Note::VoteRefused { candidate: vote.node_id, term: vote.term, pre_vote, why };
        self.context.host.trace.emit(|| Event::Note(note));
    }
}

fn vote_response<R: AsyncRuntime>(answer: VoteResponse<TypeConfig<R>>) -> pb::VoteResponse {
    pb::VoteResponse {
        vote: Some(answer.vote.into()),
        granted: answer.vote_granted,
        last_log_id: answer.last_log_id.map(Into::into),
        committed: None,
    }
}
