//! Stands for election when this member hears no leader.

use std::time::Duration;

use futures_util::future::join;
use openraft::async_runtime::watch::{WatchReceiver, WatchSender};
use openraft::metrics::RaftServerMetrics;
use openraft::network::RPCTypes;
use openraft::raft::{VoteRequest, VoteResponse};
use openraft::{AsyncRuntime, ServerState};

use super::ballot::{Answer, Ballot};
use super::timer::{Failover, Next};
use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::raft::Consensus;
use crate::raft::network::{Peer, RpcResult, unexpected};
use crate::raft::replication::followers::VoteAnswer;
use crate::raft::types::{LogId, TypeConfig};
use crate::trace::Event;

/// How the wait before a campaign ends.
enum Silence {
    /// No leader was heard, or its process has ended.
    Long,
    /// A leader was heard during the wait.
    Broken,
    RaftStopped,
}

impl<R: AsyncRuntime> Consensus<R> {
    /// Stands for election whenever this voter hears no leader, until Raft stops. `random`
    /// determines the waits.
    pub async fn hold_elections(&self, random: &(dyn Fn() -> u64 + Sync)) {
        let (context, options) = (&self.context, self.context.options);
        let mut next =
            Next::after_start(options.pre_vote, options.keeps_leases(), &context.timeouts);
        loop {
            if next != Next::AtOnce {
                let wait = next.wait(random(), &context.timeouts);
                let millis = wait.as_millis() as u64;
                context.host.trace.emit(|| Event::ElectionTimeout { millis });
                match self.wait_for_silence(wait, next, random).await {
                    Silence::Long => {}
                    Silence::Broken => {
                        next = Next::AfterSilence;
                        continue;
                    }
                    Silence::RaftStopped => return,
                }
            }
            let is_failover = context.state().timer.is_failing_over();
            let Some(outcome) = self.campaign(random).await else { return };
            let mut state = context.state();
            state.timer.futile_campaigns += u32::from(state.ballot.lacks_entries());
            state.ballot = Ballot::default();
            next = outcome;
            if is_failover {
                state.timer.end_failover();
                // The other voters may still hear the leader.
                next = Next::AfterSilence;
            }
        }
    }

    /// Starts an election at once, unless another leader may rely on this member's promise.
    pub async fn elect(&self) {
        self.leave_resigned_term().await;
        let (voter, keeps_leases) = (self.voter(), self.context.options.keeps_leases());
        if keeps_leases && (voter.hears_leader || voter.keeps_promise) && self.voters().len() > 1 {
            return;
        }
        // Fails only if Raft has stopped, which is reported elsewhere.
        let _ = self.raft.trigger().elect(false).await;
    }

    /// Waits until no leader was heard for `wait`, or for the timeout drawn for the current leader.
    async fn wait_for_silence(
        &self,
        wait: Duration,
        next: Next,
        random: &(dyn Fn() -> u64 + Sync),
    ) -> Silence {
        let (context, mut roles) = (&self.context, self.watch_role());
        let mut leader_ended = self.leader_ended.lock().subscribe();
        let begun = context.state().timer.reset_at;
        let (mut drawn_for_term, mut leader_wait) = (None, None);
        loop {
            let (stands, leads) = {
                let metrics = roles.metrics();
                (self.may_stand(metrics), metrics.state == ServerState::Leader)
            };
            if !stands {
                if !roles.changed().await {
                    return Silence::RaftStopped;
                }
                if leads {
                    // After it steps down, it waits like a member that has just heard a leader.
                    context.state().timer.reset(context.now());
                }
                continue;
            }
            let failover = context.state().timer.failover();
            if let Some(Failover::Replaces(leader)) = failover {
                self.wait_for_turn(leader).await;
                if context.knows_other_logs() && context.state().timer.is_failing_over() {
                    return Silence::Long;
                }
            }
            if failover.is_some() {
                context.state().timer.end_failover();
            }
            let timer = context.state().timer;
            if timer.reset_at != begun && next != Next::AfterSilence {
                return Silence::Broken;
            }
            // With one draw for all leaders, the losers of elections would keep the long timeouts.
            let term = timer.term_heard_after(begun);
            if context.options.redraws_election_timeout && term != drawn_for_term {
                drawn_for_term = term;
                let next = Next::after_leader(context.options.pre_vote);
                leader_wait = term.map(|_| next.wait(random(), &context.timeouts));
            }
            let wait = leader_wait.unwrap_or(wait);
            let deadline = timer.deadline(wait).max(self.deadline_after_vote(wait));
            let remaining = deadline.saturating_sub(context.now());
            if remaining.is_zero() && context.knows_other_logs() {
                return Silence::Long;
            }
            let sleep = self.next_sleep(remaining);
            let latest = context.now() + sleep + context.timeouts.heartbeat;
            // The loop finds out which of the two has ended the wait.
            let _ = R::timeout(sleep, leader_ended.changed()).await;
            if context.options.tolerates_slowness {
                let now = context.now();
                context.state().timer.note_pause(now.saturating_sub(latest), now);
            }
        }
    }

    /// How long to sleep before the timer is checked again.
    fn next_sleep(&self, remaining: Duration) -> Duration {
        let (options, timeouts) = (&self.context.options, &self.context.timeouts);
        if options.tolerates_slowness && !remaining.is_zero() {
            // A pause of this process shows only if it outlasts the sleep (rule 23).
            remaining.min(timeouts.repeat)
        } else if options.redraws_election_timeout {
            // A new leader does not end the sleep, and its timeout may be shorter.
            remaining.clamp(timeouts.poll, timeouts.election)
        } else {
            remaining.max(timeouts.poll)
        }
    }

    /// Rule 22.
    fn deadline_after_vote(&self, wait: Duration) -> Duration {
        let context = &self.context;
        if !context.options.tolerates_slowness {
            return Duration::ZERO;
        }
        let write = context.log.vote_write();
        context.state().timer.deadline_after_vote(write, wait, &context.timeouts)
    }

    /// Whether this member does not lead, and is a voter by the last or the committed membership
    /// (rule 3).
    fn may_stand(&self, metrics: &RaftServerMetrics<TypeConfig<R>>) -> bool {
        let committed = metrics.committed_membership_config.membership().voter_ids();
        let mut voters = metrics.membership_config.membership().voter_ids().chain(committed);
        metrics.state != ServerState::Leader && voters.any(|voter| voter == self.own_id)
    }

    /// Has openraft ask for votes. Returns `None` if Raft has stopped.
    async fn campaign(&self, random: &(dyn Fn() -> u64 + Sync)) -> Option<Next> {
        let context = &self.context;
        let reset_at = context.state().timer.reset_at;
        self.await_pending_votes().await;
        if context.state().timer.reset_at != reset_at {
            return Some(Next::AfterSilence);
        }
        let pre_vote = context.options.pre_vote || context.state().timer.needs_pre_vote();
        crate::log!(info, "{:x} is starting a new election at term {}", self.own_id, self.term());
        let begun = context.now();
        context.state().timer.reset(begun);
        let deadline = begun + Next::AfterSilence.wait(random(), &context.timeouts);
        self.recall_term(&pb::Vote { node_id: self.own_id, ..Default::default() }).await;
        self.end_lease().await?;
        let refused_term = context.state().timer.refused_term;
        if !pre_vote && refused_term > self.term() {
            self.enter_term_without_voting(refused_term).await;
        }
        self.await_pending_votes().await;
        // A leader that was heard meanwhile relies on this member.
        if context.state().timer.reset_at != begun || self.voter().hears_leader {
            return Some(Next::AfterSilence);
        }
        let is_recovering = !context.state().recovery.has_all_committed_entries();
        self.raft.trigger().elect(pre_vote || is_recovering).await.ok()?;
        Some(self.await_votes(begun, deadline, random).await)
    }

    /// Waits for the votes that this member is syncing, which may restart its timer (rule 7). It
    /// ignores later requests, or a series of them could prevent every campaign.
    async fn await_pending_votes(&self) {
        let context = &self.context;
        let pending = context.state().pending_votes.clone();
        while !context.state().pending_votes.is_disjoint(&pending) {
            R::sleep(context.timeouts.poll).await;
        }
    }

    /// Waits until this member leads, supports another member, or has lost.
    async fn await_votes(
        &self,
        begun: Duration,
        mut deadline: Duration,
        random: &(dyn Fn() -> u64 + Sync),
    ) -> Next {
        let (context, timeouts) = (&self.context, &self.context.timeouts);
        let (mut round, mut wait) = (None, deadline - begun);
        while context.now() < deadline.max(self.deadline_after_vote(wait)) {
            R::sleep(timeouts.poll).await;
            let stands = self.may_stand(&self.raft.server_metrics().borrow_watched());
            let is_outdated = round.is_some_and(|(term, _)| self.term() > term);
            let state = context.state();
            if !stands || state.timer.reset_at != begun {
                return Next::AfterSilence;
            }
            if state.ballot.is_lost() || is_outdated {
                crate::log!(warn, "no leader was elected; {}", state.ballot.describe());
                let took = context.since(begun).saturating_sub(timeouts.poll);
                return Next::after_defeat(state.ballot.lacks_entries(), took, timeouts);
            }
            // After the pre-vote, the vote has a time limit of its own.
            if state.ballot.round() != round {
                round = state.ballot.round();
                wait = Next::AfterSilence.wait(random(), timeouts);
                deadline = context.now() + wait;
            }
        }
        crate::log!(warn, "no leader was elected in time; {}", context.state().ballot.describe());
        Next::AtOnce
    }
}

impl<R: AsyncRuntime> Peer<R> {
    /// Asks for a vote, and records the answer in the ballot.
    pub(in crate::raft) async fn ask_for_vote(
        &self,
        rpc: VoteRequest<TypeConfig<R>>,
        pre_vote: bool,
    ) -> RpcResult<R, VoteResponse<TypeConfig<R>>> {
        let (context, term) = (&self.context, rpc.vote.leader_id.term);
        assert_eq!(rpc.vote.leader_id.voted_for, context.host.own.member_id);
        assert!(!rpc.vote.committed, "a leader asks for no votes");
        context.state().ballot.asked(term, pre_vote, self.id);
        let message = pb::VoteRequest {
            vote: Some(rpc.vote.into()),
            last_log_id: rpc.last_log_id.map(Into::into),
            leadership_transfer: rpc.leadership_transfer_from.is_some(),
            leader_ended: context.state().timer.is_failing_over(),
        };
        let request = if pre_vote { Request::PreVote(message) } else { Request::Vote(message) };
        let (mut answer, may_lead) =
            join(self.vote_call(term, request), context.may_elect(&message)).await;
        if pre_vote && context.state().timer.failover() == Some(Failover::Yielded) {
            answer = Err(unexpected("this member supports another candidate"));
        }
        let noted = match &answer {
            _ if !may_lead => Answer::MayLackEntries,
            Ok(answer) if answer.vote_granted => Answer::Granted,
            Ok(answer) => Answer::refused(&answer.vote, answer.last_log_id, rpc.last_log_id),
            Err(error) => Answer::Failed(error.to_string()),
        };
        context.state().ballot.answered(term, pre_vote, self.id, noted);
        if may_lead { answer } else { Err(unexpected("another voter may have newer entries")) }
    }

    async fn vote_call(
        &self,
        term: u64,
        request: Request,
    ) -> RpcResult<R, VoteResponse<TypeConfig<R>>> {
        let (context, start) = (&self.context, self.context.now());
        let is_vote = matches!(request, Request::Vote(_));
        let limit = if is_vote { context.timeouts.vote } else { context.timeouts.answer };
        context.state().followers.votes.retain(|_, answer| answer.term == term);
        let answer = self.call(request, limit).await;
        let answer = answer.map_err(|error| self.rpc_error(RPCTypes::Vote, error))?;
        let (Response::Vote(answer) | Response::PreVote(answer)) = answer else {
            return Err(unexpected("not the answer to a vote request"));
        };
        if let Some(last) = answer.last_log_id {
            let mut took = context.since(start);
            if context.options.tolerates_slowness {
                // This becomes the time limit for the first entries, which may be lost.
                took = took.min(context.timeouts.longest_round_trip);
            }
            let known = VoteAnswer { term, last_index: last.index, took };
            context.state().followers.votes.insert(self.id, known);
        }
        Ok(VoteResponse {
            vote: answer.vote.ok_or_else(|| unexpected("an answer without a vote"))?.into(),
            vote_granted: answer.granted,
            last_log_id: answer.last_log_id.map(LogId::from),
        })
    }
}
