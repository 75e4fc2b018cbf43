//! The election timer: tracks contact with leaders and candidates, and decides when to campaign.

use std::ops::Range;
use std::time::Duration;

use crate::raft::storage::log::VoteWrite;
use crate::raft::timeouts::Timeouts;

/// After this many futile campaigns, a member requests pre-votes (rule 2).
const MAX_FUTILE_CAMPAIGNS: u32 = 3;

/// The state that determines when this member campaigns. Times are on the host's clock.
#[derive(Clone, Copy)]
pub(in crate::raft) struct ElectionTimer {
    /// Until this time, a leader may rely on a lease that this member promised before it restarted
    /// (rule 5).
    pub promised_until: Duration,
    /// Until this time, this member does not campaign, because its links are slow (rule 20).
    pub no_campaign_until: Duration,
    /// When the timer was last reset, that is, when this member last had a reason not to campaign.
    pub reset_at: Duration,
    /// How long this process has been paused since `reset_at` (rule 23).
    paused_for: Duration,
    /// The highest term in which this member has rejected a vote request (rule 2).
    pub rejected_term: u64,
    /// The number of futile campaigns since this member last followed a leader. A campaign is
    /// futile if a voter with a longer log rejected it, or if it only raised the term so that this
    /// member rejected another candidate.
    pub futile_campaigns: u32,
    last_supported: SupportedMember,
}

/// A vote request that this member will probably grant, but has not responded to yet.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::raft) struct PendingVote {
    pub term: u64,
    pub candidate: u64,
}

/// The leader or candidate that this member last supported, and when.
#[derive(Clone, Copy)]
enum SupportedMember {
    None,
    Leader { id: u64, term: u64, at: Duration },
    ExitedLeader(Failover),
    Candidate { id: u64, at: Duration },
}

/// The state of the fast failover after a leader's process has exited (rule 18).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failover {
    /// This member is campaigning, or is about to, to replace the given leader.
    Replacing(u64),
    /// This member has granted a pre-vote to a member with a longer log or a higher ID.
    Yielded,
    /// This member has failed to replace the given leader, and the usual timeouts apply.
    Failed(u64),
}

impl ElectionTimer {
    pub(in crate::raft) fn start(
        now: Duration,
        previous_lease_promise: Option<Duration>,
    ) -> ElectionTimer {
        ElectionTimer {
            promised_until: now + previous_lease_promise.unwrap_or_default(),
            no_campaign_until: now,
            reset_at: now,
            paused_for: Duration::ZERO,
            rejected_term: 0,
            futile_campaigns: 0,
            last_supported: SupportedMember::None,
        }
    }

    /// Whether this member requests pre-votes even with `--pre-vote=false` (rules 2 and 18).
    pub(super) fn needs_pre_vote(&self) -> bool {
        let is_futile = self.futile_campaigns >= MAX_FUTILE_CAMPAIGNS;
        is_futile || self.is_failing_over()
    }

    /// When an election timeout of `wait` expires.
    pub(super) fn deadline(&self, wait: Duration) -> Duration {
        (self.reset_at + self.paused_for + wait)
            .max(self.promised_until)
            .max(self.no_campaign_until)
    }

    /// The deadline of the election timeout `wait`, counted from the end of this member's last vote
    /// write, and scaled as if that write's duration were one election timeout (rule 22).
    pub(super) fn deadline_after_vote(
        &self,
        write: VoteWrite,
        wait: Duration,
        timeouts: &Timeouts,
    ) -> Duration {
        match write {
            VoteWrite::Pending => Duration::MAX,
            VoteWrite::Durable { at, took } if self.leader_term_since(at).is_none() => {
                let took = took.min(timeouts.longest_sync);
                at + wait.mul_f64(took.div_duration_f64(timeouts.election))
            }
            VoteWrite::Durable { .. } | VoteWrite::None => Duration::ZERO,
        }
    }

    /// Records that this process was just paused for `pause`.
    pub(super) fn record_pause(&mut self, pause: Duration, now: Duration) {
        self.paused_for += pause.min(now.saturating_sub(self.reset_at));
    }

    pub(in crate::raft) fn reset(&mut self, now: Duration) {
        self.reset_at = now;
        self.paused_for = Duration::ZERO;
    }

    /// Restarts the timer because a message from leader `id` arrived.
    pub(in crate::raft) fn record_leader_contact(&mut self, id: u64, term: u64, now: Duration) {
        // Ignore a late message from an earlier leader, which must not cancel this member's promise
        // to the current one.
        let is_late = matches!(
            self.last_supported,
            SupportedMember::Leader { term: known, .. } if known > term
        );
        if !is_late {
            self.last_supported = SupportedMember::Leader { id, term, at: now };
            self.futile_campaigns = 0;
            self.reset(now);
        }
    }

    /// Restarts the timer because a vote was granted, unless `candidate` has failed to win with the
    /// previous vote (rule 7). Its request arrived at `requested_at`.
    pub(super) fn record_vote(&mut self, candidate: u64, requested_at: Duration, now: Duration) {
        assert!(requested_at <= now);
        let is_new = match self.last_supported {
            SupportedMember::None | SupportedMember::ExitedLeader(_) => true,
            // Keep following a leader that made contact after the vote request arrived, because it
            // relies on this member's support.
            SupportedMember::Leader { at, .. } => at < requested_at,
            SupportedMember::Candidate { id, .. } => id != candidate,
        };
        if is_new {
            self.last_supported = SupportedMember::Candidate { id: candidate, at: now };
            self.reset(now);
        }
    }

    /// Whether this member has recently heard from a leader of `own_term` or a later one (rule 4).
    pub(super) fn has_leader_contact(
        &self,
        own_term: u64,
        now: Duration,
        timeouts: &Timeouts,
    ) -> bool {
        let SupportedMember::Leader { term, at, .. } = self.last_supported else { return false };
        term >= own_term && now < at + timeouts.election
    }

    /// The term of the leader that this member follows, if a message from that leader has arrived
    /// after `time`.
    pub(super) fn leader_term_since(&self, time: Duration) -> Option<u64> {
        let SupportedMember::Leader { term, at, .. } = self.last_supported else { return None };
        (at > time).then_some(term)
    }

    /// Stops following `member`, whose process has exited. Returns whether it was the leader in
    /// `own_term`.
    pub(super) fn on_member_exited(&mut self, member: u64, own_term: u64) -> bool {
        let SupportedMember::Leader { id, term, .. } = self.last_supported else { return false };
        let has_led = id == member && term >= own_term;
        if has_led {
            self.last_supported = SupportedMember::ExitedLeader(Failover::Replacing(member));
        }
        has_led
    }

    pub(super) fn failover(&self) -> Option<Failover> {
        let SupportedMember::ExitedLeader(failover) = self.last_supported else { return None };
        Some(failover)
    }

    pub(super) fn is_failing_over(&self) -> bool {
        matches!(self.failover(), Some(Failover::Replacing(_)))
    }

    pub(super) fn record_pre_vote(&mut self) {
        if self.is_failing_over() {
            self.last_supported = SupportedMember::ExitedLeader(Failover::Yielded);
        }
    }

    pub(super) fn end_failover(&mut self) {
        match self.failover() {
            Some(Failover::Replacing(id)) => {
                self.last_supported = SupportedMember::ExitedLeader(Failover::Failed(id))
            }
            Some(Failover::Yielded) => self.last_supported = SupportedMember::None,
            Some(Failover::Failed(_)) | None => {}
        }
    }

    /// Retries a failed failover. Called when a voter with a shorter log has also detected the
    /// leader's exit, and would now grant its vote.
    pub(super) fn retry_failover(&mut self) {
        if let Some(Failover::Failed(id)) = self.failover() {
            self.last_supported = SupportedMember::ExitedLeader(Failover::Replacing(id));
        }
    }

    /// Whether this member has recently voted for another member (rule 6).
    pub(super) fn has_voted(&self, now: Duration, timeouts: &Timeouts) -> bool {
        matches!(
            self.last_supported,
            SupportedMember::Candidate { at, .. } if now < at + timeouts.election
        )
    }
}

/// When the next campaign begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextCampaign {
    /// After a fraction of an election timeout plus this duration, unless a leader makes contact
    /// first.
    Early(Duration),
    /// After one to two election timeouts without a leader.
    AfterSilence,
    /// After at most one and a half election timeouts without the current leader.
    AfterLeaderLoss,
    Immediately,
}

impl NextCampaign {
    /// When to start the first campaign after startup (rules 1 and 5). A pre-vote may start early,
    /// because it cannot disrupt a leader that has not made contact yet.
    pub(super) fn after_start(
        pre_vote: bool,
        uses_leader_leases: bool,
        timeouts: &Timeouts,
    ) -> NextCampaign {
        match pre_vote && !uses_leader_leases {
            true => NextCampaign::Early(timeouts.first_campaign_delay),
            false => NextCampaign::AfterSilence,
        }
    }

    /// When to campaign after a leader's last message (rule 1). Without pre-votes, simultaneous
    /// candidates split the vote (rule 6), so the random timeout needs a wider range.
    pub(super) fn after_leader_contact(pre_vote: bool) -> NextCampaign {
        if pre_vote { NextCampaign::AfterLeaderLoss } else { NextCampaign::AfterSilence }
    }

    /// When to campaign after a lost election (rules 1 and 2). Another member may have won, and its
    /// first message needs some round trips and syncs, so the timeout grows with `took`, the
    /// latency of the vote responses.
    pub(super) fn after_defeat(
        lacks_entries: bool,
        took: Duration,
        timeouts: &Timeouts,
    ) -> NextCampaign {
        match lacks_entries {
            true => NextCampaign::AfterSilence,
            false => NextCampaign::Early((took * 3).min(timeouts.election)),
        }
    }

    /// Draws the timeout, in whole milliseconds, from the fraction `random` / 2^64 of its range.
    pub(super) fn random_timeout(self, random: u64, timeouts: &Timeouts) -> Duration {
        let draw = |range: &Range<Duration>| {
            let millis = ((range.end - range.start).as_millis() * u128::from(random)) >> u64::BITS;
            range.start + Duration::from_millis(u64::try_from(millis).unwrap_or(u64::MAX))
        };
        match self {
            NextCampaign::Early(more) => draw(&timeouts.early_campaign) + more,
            NextCampaign::AfterSilence => draw(&timeouts.campaign),
            NextCampaign::AfterLeaderLoss => draw(&timeouts.leader_loss),
            NextCampaign::Immediately => Duration::ZERO,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn election_timeouts_are_drawn_from_the_range_for_each_case() {
        let timeouts = &Timeouts::etcd_defaults();
        let start = |pre_vote, uses_leader_leases| {
            NextCampaign::after_start(pre_vote, uses_leader_leases, timeouts)
        };
        let defeat =
            |lacks, took| NextCampaign::after_defeat(lacks, Duration::from_millis(took), timeouts);
        for (case, next, shortest, longest) in [
            ("1: there is no leader", NextCampaign::AfterSilence, 1_100, 1_999),
            ("1: the leader is silent", NextCampaign::after_leader_contact(true), 1_100, 1_499),
            (
                "1: the same without pre-votes",
                NextCampaign::after_leader_contact(false),
                1_100,
                1_999,
            ),
            ("1: a start", start(true, false), 500, 1_299),
            ("1: a start without pre-votes", start(false, false), 1_100, 1_999),
            ("5: a start with leases", start(true, true), 1_100, 1_999),
            ("1: a defeat", defeat(false, 10), 230, 1_029),
            ("1: a defeat over slow links", defeat(false, 900), 1_200, 1_999),
            ("2: a defeat by a longer log", defeat(true, 10), 1_100, 1_999),
        ] {
            let waits = [0, u64::MAX].map(|it| next.random_timeout(it, timeouts).as_millis());
            assert_eq!(waits, [shortest, longest], "{case}");
        }
    }

    #[test]
    fn process_pause_extends_only_the_current_election_timeout() {
        let (mut timer, at) = (ElectionTimer::start(Duration::ZERO, None), Duration::from_secs);
        timer.record_pause(at(60), at(61));
        assert_eq!(timer.deadline(at(2)), at(62));
        // A second pause does not extend the timeout, because a leader's message resets the timer
        // before the pause is recorded.
        timer.record_leader_contact(7, 1, at(120));
        timer.record_pause(at(58), at(120));
        assert_eq!(timer.deadline(at(2)), at(122));
    }

    #[test]
    fn only_the_first_vote_for_a_candidate_restarts_the_timer() {
        let mut timer = ElectionTimer::start(Duration::ZERO, None);
        for (second, candidate, reset_at) in [(1, 7, 1), (2, 7, 1), (3, 8, 3), (4, 7, 4)] {
            let now = Duration::from_secs(second);
            timer.record_vote(candidate, now, now);
            assert_eq!(timer.reset_at.as_secs(), reset_at);
        }
    }
}
