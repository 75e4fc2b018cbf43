//! Campaigns when this member does not hear from a leader.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::{AsyncRuntime, ServerState};

use super::ballot::Ballot;
use super::compare_logs::LogComparison;
use super::failover::FastFailover;
use super::rollback_guard::RollbackGuard;
use super::timer::{Failover, NextCampaign};
use super::voter::Voter;
use crate::api::coraclepb as pb;
use crate::platform::Platform;
use crate::raft::context::Context;
use crate::raft::handles::{Handles, Openraft};
use crate::raft::status::StatusReader;
use crate::raft::types::TypeConfig;
use crate::raft::workarounds::Workarounds;
use crate::trace::{Event, Note};

/// How the wait for the election timeout ends.
enum TimerOutcome {
    /// No message arrived from a leader in time, or the leader's process has exited.
    Expired,
    /// A message from a leader arrived during the wait.
    LeaderHeard,
    RaftStopped,
}

/// Runs the election timer and this member's campaigns (rules 1 to 3).
pub(in crate::raft) struct Candidate<R: AsyncRuntime> {
    local_id: u64,
    raft: Openraft<R>,
    context: Arc<Context<R>>,
    status: Arc<StatusReader<R>>,
    workarounds: Arc<Workarounds<R>>,
    log_comparison: Arc<LogComparison<R>>,
    rollback_guard: Arc<RollbackGuard<R>>,
    failover: Arc<FastFailover<R>>,
    voter: Arc<Voter<R>>,
}

impl<R: AsyncRuntime> Candidate<R> {
    pub(in crate::raft) fn new(
        handles: &Handles<R>,
        log_comparison: &Arc<LogComparison<R>>,
        failover: &Arc<FastFailover<R>>,
        voter: &Arc<Voter<R>>,
    ) -> Self {
        Candidate {
            local_id: handles.context.host.identity.member_id,
            raft: handles.raft.clone(),
            context: handles.context.clone(),
            status: handles.status.clone(),
            workarounds: handles.workarounds.clone(),
            log_comparison: log_comparison.clone(),
            rollback_guard: handles.rollback_guard.clone(),
            failover: failover.clone(),
            voter: voter.clone(),
        }
    }

    /// Campaigns whenever this voter does not hear from a leader, until Raft stops.
    pub(in crate::raft) async fn run_election_timer(&self, platform: &dyn Platform) {
        let (context, options) = (&self.context, self.context.options);
        let mut next = NextCampaign::after_start(
            options.pre_vote,
            options.uses_leader_leases(),
            &context.timeouts,
        );
        loop {
            if next != NextCampaign::Immediately || !platform.allows_campaign() {
                let wait = self.draw_timeout(next, platform);
                match self.wait_for_election_timeout(wait, next, platform).await {
                    TimerOutcome::Expired => {}
                    TimerOutcome::LeaderHeard => {
                        next = NextCampaign::AfterSilence;
                        continue;
                    }
                    TimerOutcome::RaftStopped => return,
                }
            }
            let is_failover = context.state().timer.is_failing_over();
            if is_failover {
                context.host.trace.emit(|| Event::Note(Note::LeaderExited));
            }
            let Some(outcome) = self.campaign(platform).await else { return };
            let mut state = context.state();
            state.timer.futile_campaigns += u32::from(state.ballot.lacks_entries());
            state.ballot = Ballot::default();
            next = outcome;
            if is_failover {
                state.timer.end_failover();
                // Wait a full election timeout next, because the other voters may still be in
                // contact with the leader.
                next = NextCampaign::AfterSilence;
            }
        }
    }

    /// Draws a random election timeout, and reports it to the trace.
    fn draw_timeout(&self, next: NextCampaign, platform: &dyn Platform) -> Duration {
        let wait = next.random_timeout(platform.election_random(), &self.context.timeouts);
        let millis = wait.as_millis() as u64;
        self.context.host.trace.emit(|| Event::ElectionTimeout { millis });
        wait
    }

    /// Starts an election immediately, unless the current leader may hold a leader lease that
    /// relies on this member's promise not to vote.
    pub(in crate::raft) async fn elect(&self) {
        self.workarounds.leave_stepped_down_term().await;
        let (voter, uses_leader_leases) =
            (self.voter.state(), self.context.options.uses_leader_leases());
        if uses_leader_leases
            && (voter.has_leader_contact || voter.has_lease_promise)
            && self.context.voters().len() > 1
        {
            return;
        }
        // Fails only if Raft has stopped, which is reported elsewhere.
        let _ = self.raft.trigger().elect(false).await;
    }

    /// Waits until no message has arrived from a leader for `wait`, or for the random timeout drawn
    /// for the current leader.
    async fn wait_for_election_timeout(
        &self,
        wait: Duration,
        next: NextCampaign,
        platform: &dyn Platform,
    ) -> TimerOutcome {
        let (context, mut roles) = (&self.context, self.status.watch_role());
        let mut leader_exited = self.failover.watch_leader_exit();
        let begun = context.state().timer.reset_at;
        let is_ready = || {
            self.rollback_guard.knows_other_logs()
                && !self.rollback_guard.lacks_witnesses()
                && platform.allows_campaign()
        };
        let (mut drawn_for_term, mut leader_wait) = (None, None);
        loop {
            let (may_campaign, leads) = {
                let metrics = roles.metrics();
                (self.may_campaign(metrics), metrics.state == ServerState::Leader)
            };
            if !may_campaign {
                if !roles.changed().await {
                    return TimerOutcome::RaftStopped;
                }
                if leads {
                    // A leader that has stepped down restarts its election timer, as a follower
                    // does on a heartbeat.
                    context.state().timer.reset(context.now());
                }
                continue;
            }
            let failover = context.state().timer.failover();
            if let Some(Failover::Replacing(leader)) = failover {
                self.failover.wait_for_failover_slot(leader).await;
                if is_ready() && context.state().timer.is_failing_over() {
                    return TimerOutcome::Expired;
                }
            }
            if failover.is_some() {
                context.state().timer.end_failover();
            }
            let timer = context.state().timer;
            if timer.reset_at != begun && next != NextCampaign::AfterSilence {
                return TimerOutcome::LeaderHeard;
            }
            // Draw a new random timeout for each leader; otherwise members that lost an election
            // would keep their long timeouts.
            let term = timer.leader_term_since(begun);
            if term != drawn_for_term {
                drawn_for_term = term;
                let next = NextCampaign::after_leader_contact(context.options.pre_vote);
                leader_wait = term.map(|_| self.draw_timeout(next, platform));
            }
            let wait = leader_wait.unwrap_or(wait);
            let deadline = timer.deadline(wait).max(self.deadline_after_vote(wait));
            let remaining = deadline.saturating_sub(context.now());
            if remaining.is_zero() && is_ready() {
                return TimerOutcome::Expired;
            }
            let sleep = self.next_sleep(remaining);
            let latest = context.now() + sleep + context.timeouts.heartbeat;
            // The loop checks whether the timer or the leader's exit ended the wait.
            let _ = R::timeout(sleep, leader_exited.changed()).await;
            let now = context.now();
            context.state().timer.record_pause(now.saturating_sub(latest), now);
        }
    }

    /// How long to sleep before the timer is checked again.
    fn next_sleep(&self, remaining: Duration) -> Duration {
        let timeouts = &self.context.timeouts;
        match remaining.is_zero() {
            true => timeouts.poll_interval,
            // A pause of this process is detected only if it outlasts the sleep (rule 23).
            false => remaining.min(timeouts.resend),
        }
    }

    /// The earliest time to campaign after this member's last vote write (rule 22).
    fn deadline_after_vote(&self, wait: Duration) -> Duration {
        let context = &self.context;
        let write = context.log.vote_write();
        context.state().timer.deadline_after_vote(write, wait, &context.timeouts)
    }

    /// Whether this member is not the leader, and is a voter by the last or the committed
    /// membership (rule 3).
    fn may_campaign(&self, metrics: &RaftServerMetrics<TypeConfig<R>>) -> bool {
        let committed = metrics.committed_membership_config.membership().voter_ids();
        let mut voters = metrics.membership_config.membership().voter_ids().chain(committed);
        metrics.state != ServerState::Leader && voters.any(|voter| voter == self.local_id)
    }

    /// Runs one campaign through openraft, and returns when to start the next. Returns `None` if
    /// Raft has stopped.
    async fn campaign(&self, platform: &dyn Platform) -> Option<NextCampaign> {
        let context = &self.context;
        let reset_at = context.state().timer.reset_at;
        self.await_pending_votes().await;
        if context.state().timer.reset_at != reset_at {
            return Some(NextCampaign::AfterSilence);
        }
        let pre_vote = context.options.pre_vote || context.state().timer.needs_pre_vote();
        crate::log!(
            info,
            "{:x} is starting a new election at term {}",
            self.local_id,
            self.status.term()
        );
        let begun = context.now();
        context.state().timer.reset(begun);
        let deadline = begun
            + NextCampaign::AfterSilence
                .random_timeout(platform.election_random(), &context.timeouts);
        let own_vote = pb::Vote { node_id: self.local_id, ..Default::default() };
        self.log_comparison.recover_term(&own_vote).await;
        self.workarounds.end_lease().await?;
        let rejected_term = context.state().timer.rejected_term;
        if !pre_vote && rejected_term > self.status.term() {
            self.workarounds.enter_term_without_voting(rejected_term).await;
        }
        self.await_pending_votes().await;
        // Abort if a leader has made contact in the meantime, because it relies on this member not
        // to campaign.
        if context.state().timer.reset_at != begun || self.voter.state().has_leader_contact {
            return Some(NextCampaign::AfterSilence);
        }
        let is_recovering = !context.state().recovery.has_all_committed_entries();
        self.raft.trigger().elect(pre_vote || is_recovering).await.ok()?;
        Some(self.await_votes(begun, deadline, platform).await)
    }

    /// Waits for the votes that this member is syncing, which may restart its election timer (rule
    /// 7). Votes requested later are not awaited, because a stream of requests could otherwise
    /// prevent every campaign.
    async fn await_pending_votes(&self) {
        let context = &self.context;
        let pending = context.state().pending_votes.clone();
        while !context.state().pending_votes.is_disjoint(&pending) {
            R::sleep(context.timeouts.poll_interval).await;
        }
    }

    /// Waits until this member leads, supports another member, or has lost.
    async fn await_votes(
        &self,
        begun: Duration,
        mut deadline: Duration,
        platform: &dyn Platform,
    ) -> NextCampaign {
        let (context, timeouts) = (&self.context, &self.context.timeouts);
        let (mut round, mut wait) = (None, deadline - begun);
        while context.now() < deadline.max(self.deadline_after_vote(wait)) {
            R::sleep(timeouts.poll_interval).await;
            let may_campaign = self.may_campaign(&self.raft.server_metrics().borrow_watched());
            let is_outdated = round.is_some_and(|(term, _)| self.status.term() > term);
            let state = context.state();
            if !may_campaign || state.timer.reset_at != begun {
                return NextCampaign::AfterSilence;
            }
            if state.ballot.is_lost() || is_outdated {
                crate::log!(warn, "no leader was elected; {}", state.ballot.describe());
                let took = context.since(begun).saturating_sub(timeouts.poll_interval);
                return NextCampaign::after_defeat(state.ballot.lacks_entries(), took, timeouts);
            }
            // After the pre-vote, the vote gets its own timeout.
            if state.ballot.round() != round {
                round = state.ballot.round();
                wait =
                    NextCampaign::AfterSilence.random_timeout(platform.election_random(), timeouts);
                deadline = context.now() + wait;
            }
        }
        crate::log!(warn, "no leader was elected in time; {}", context.state().ballot.describe());
        NextCampaign::Immediately
    }
}
