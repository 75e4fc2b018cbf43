//! When this member last supported another one, and how long it waits before it stands itself.

use std::ops::Range;
use std::time::Duration;

use crate::raft::storage::log::VoteWrite;
use crate::raft::timeouts::Timeouts;

/// After this many futile campaigns, a member asks for pre-votes (rule 2).
const FUTILE_CAMPAIGNS: u32 = 3;

/// Times are by the host's clock.
#[derive(Clone, Copy)]
pub(in crate::raft) struct ElectionTimer {
    /// Until then, a leader may rely on what this member promised before its start (rule 5).
    pub promised_until: Duration,
    /// Until then, this member leaves the leadership to the others (rule 20).
    pub stands_back_until: Duration,
    /// When this member last had a reason not to stand for election.
    pub reset_at: Duration,
    /// For how long this process has not run since then (rule 23).
    paused: Duration,
    /// The highest term in which this member has refused its vote (rule 2).
    pub refused_term: u64,
    /// How often a voter with a longer log has refused this member's campaign, or this member has
    /// refused a candidate only because its campaigns were ahead, since it last followed a leader.
    pub futile_campaigns: u32,
    supported: Supported,
}

/// A request for this member's vote that will probably be granted, but is not answered yet.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::raft) struct PendingVote {
    pub term: u64,
    pub candidate: u64,
}

/// The member that this one last supported, and when.
#[derive(Clone, Copy)]
enum Supported {
    None,
    Leader { id: u64, term: u64, at: Duration },
    EndedLeader(Failover),
    Candidate { id: u64, at: Duration },
}

/// The state of the early campaign after the end of a leader's process (rule 18).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failover {
    /// This member stands, or is about to, in place of this leader.
    Replaces(u64),
    /// It has granted a pre-vote to a member with a longer log or a higher ID.
    Yielded,
    /// It has not replaced this leader, and the usual waits apply.
    Failed(u64),
}

impl ElectionTimer {
    pub(in crate::raft) fn start(now: Duration, former_promise: Option<Duration>) -> ElectionTimer {
        ElectionTimer {
            promised_until: now + former_promise.unwrap_or_default(),
            stands_back_until: now,
            reset_at: now,
            paused: Duration::ZERO,
            refused_term: 0,
            futile_campaigns: 0,
            supported: Supported::None,
        }
    }

    /// Whether this member asks for pre-votes even with `--pre-vote=false` (rules 2 and 18).
    pub(super) fn needs_pre_vote(&self) -> bool {
        let is_futile = self.futile_campaigns >= FUTILE_CAMPAIGNS;
        is_futile || self.is_failing_over()
    }

    /// When a `wait` for a leader ends.
    pub(super) fn deadline(&self, wait: Duration) -> Duration {
        (self.reset_at + self.paused + wait).max(self.promised_until).max(self.stands_back_until)
    }

    /// When a `wait` ends that begins after this member's last vote was written, and counts the
    /// duration of that write as one election timeout (rule 22).
    pub(super) fn deadline_after_vote(
        &self,
        write: VoteWrite,
        wait: Duration,
        timeouts: &Timeouts,
    ) -> Duration {
        match write {
            VoteWrite::Pending => Duration::MAX,
            VoteWrite::Durable { at, took } if self.term_heard_after(at).is_none() => {
                let took = took.min(timeouts.longest_sync);
                at + wait.mul_f64(took.div_duration_f64(timeouts.election))
            }
            VoteWrite::Durable { .. } | VoteWrite::None => Duration::ZERO,
        }
    }

    /// Records that this process has not run during the last `pause`.
    pub(super) fn note_pause(&mut self, pause: Duration, now: Duration) {
        self.paused += pause.min(now.saturating_sub(self.reset_at));
    }

    pub(in crate::raft) fn reset(&mut self, now: Duration) {
        self.reset_at = now;
        self.paused = Duration::ZERO;
    }

    /// Restarts the timer because a leader was heard.
    pub(in crate::raft) fn follow(&mut self, id: u64, term: u64, now: Duration) {
        // A late message of an earlier leader must not end the promise to the current one.
        if !matches!(self.supported, Supported::Leader { term: known, .. } if known > term) {
            self.supported = Supported::Leader { id, term, at: now };
            self.futile_campaigns = 0;
            self.reset(now);
        }
    }

    /// Restarts the timer because a vote was granted, unless `candidate` has failed to win with the
    /// previous one (rule 7). Its request arrived at `asked`.
    pub(super) fn note_vote(&mut self, candidate: u64, asked: Duration, now: Duration) {
        assert!(asked <= now);
        let is_new = match self.supported {
            Supported::None | Supported::EndedLeader(_) => true,
            // A leader that was heard since the request arrived relies on this member.
            Supported::Leader { at, .. } => at < asked,
            Supported::Candidate { id, .. } => id != candidate,
        };
        if is_new {
            self.supported = Supported::Candidate { id: candidate, at: now };
            self.reset(now);
        }
    }

    /// Whether this member has recently heard a leader of `own_term` or a later one (rule 4).
    pub(super) fn follows(&self, own_term: u64, now: Duration, timeouts: &Timeouts) -> bool {
        let Supported::Leader { term, at, .. } = self.supported else { return false };
        term >= own_term && now < at + timeouts.election
    }

    /// The term of the leader that this member follows, if it has heard that leader after `time`.
    pub(super) fn term_heard_after(&self, time: Duration) -> Option<u64> {
        let Supported::Leader { term, at, .. } = self.supported else { return None };
        (at > time).then_some(term)
    }

    /// Stops following `member`, whose process has ended. Returns whether it led in `own_term`.
    pub(super) fn note_ended(&mut self, member: u64, own_term: u64) -> bool {
        let Supported::Leader { id, term, .. } = self.supported else { return false };
        let has_led = id == member && term >= own_term;
        if has_led {
            self.supported = Supported::EndedLeader(Failover::Replaces(member));
        }
        has_led
    }

    pub(super) fn failover(&self) -> Option<Failover> {
        let Supported::EndedLeader(failover) = self.supported else { return None };
        Some(failover)
    }

    pub(super) fn is_failing_over(&self) -> bool {
        matches!(self.failover(), Some(Failover::Replaces(_)))
    }

    pub(super) fn note_pre_vote(&mut self) {
        if self.is_failing_over() {
            self.supported = Supported::EndedLeader(Failover::Yielded);
        }
    }

    pub(super) fn end_failover(&mut self) {
        match self.failover() {
            Some(Failover::Replaces(id)) => {
                self.supported = Supported::EndedLeader(Failover::Failed(id))
            }
            Some(Failover::Yielded) => self.supported = Supported::None,
            Some(Failover::Failed(_)) | None => {}
        }
    }

    /// Called when a voter with a shorter log has found the leader's end too, and would now agree.
    pub(super) fn repeat_failover(&mut self) {
        if let Some(Failover::Failed(id)) = self.failover() {
            self.supported = Supported::EndedLeader(Failover::Replaces(id));
        }
    }

    /// Whether this member has recently voted for another one (rule 6).
    pub(super) fn has_voted(&self, now: Duration, timeouts: &Timeouts) -> bool {
        matches!(self.supported, Supported::Candidate { at, .. } if now < at + timeouts.election)
    }
}

/// When the next campaign begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// After a part of an election timeout plus this duration, unless a leader is heard.
    Early(Duration),
    /// After one to two election timeouts without a leader.
    AfterSilence,
    /// After at most one and a half election timeouts without the current leader.
    AfterLeaderLoss,
    AtOnce,
}

impl Next {
    /// After a start (rules 1 and 5). A pre-vote cannot disturb a leader that was not heard yet.
    pub(super) fn after_start(pre_vote: bool, keeps_leases: bool, timeouts: &Timeouts) -> Next {
        match pre_vote && !keeps_leases {
            true => Next::Early(timeouts.first_campaign),
            false => Next::AfterSilence,
        }
    }

    /// After a leader's last message (rule 1). Without pre-votes, candidates that stand together
    /// split the vote (rule 6), so they need the wider range.
    pub(super) fn after_leader(pre_vote: bool) -> Next {
        if pre_vote { Next::AfterLeaderLoss } else { Next::AfterSilence }
    }

    /// After a lost election (rules 1 and 2). Another member may have won, whose first message
    /// needs some round trips and syncs, so the wait grows with the time that the answers `took`.
    pub(super) fn after_defeat(lacks_entries: bool, took: Duration, timeouts: &Timeouts) -> Next {
        match lacks_entries {
            true => Next::AfterSilence,
            false => Next::Early((took * 3).min(timeouts.election)),
        }
    }

    /// The wait, in whole milliseconds, chosen by a random number.
    pub(super) fn wait(self, random: u64, timeouts: &Timeouts) -> Duration {
        let draw = |range: &Range<Duration>| {
            let width = u64::try_from((range.end - range.start).as_millis()).unwrap_or(u64::MAX);
            range.start + Duration::from_millis(random % width.max(1))
        };
        match self {
            Next::Early(more) => draw(&timeouts.early_campaign) + more,
            Next::AfterSilence => draw(&timeouts.campaign),
            Next::AfterLeaderLoss => draw(&timeouts.leader_loss),
            Next::AtOnce => Duration::ZERO,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_waits_before_a_campaign() {
        let timeouts = &Timeouts::of_etcd();
        let start = |pre_vote, keeps_leases| Next::after_start(pre_vote, keeps_leases, timeouts);
        let defeat = |lacks, took| Next::after_defeat(lacks, Duration::from_millis(took), timeouts);
        for (case, next, shortest, longest) in [
            ("1: there is no leader", Next::AfterSilence, 1_100, 1_999),
            ("1: the leader is silent", Next::after_leader(true), 1_100, 1_499),
            ("1: the same without pre-votes", Next::after_leader(false), 1_100, 1_999),
            ("1: a start", start(true, false), 500, 1_299),
            ("1: a start without pre-votes", start(false, false), 1_100, 1_999),
            ("5: a start with leases", start(true, true), 1_100, 1_999),
            ("1: a defeat", defeat(false, 10), 230, 1_029),
            ("1: a defeat over slow links", defeat(false, 900), 1_200, 1_999),
            ("2: a defeat by a longer log", defeat(true, 10), 1_100, 1_999),
        ] {
            let waits = || (0..1_000).map(|random| next.wait(random, timeouts).as_millis());
            assert_eq!((waits().min(), waits().max()), (Some(shortest), Some(longest)), "{case}");
        }
    }

    #[test]
    fn a_pause_extends_only_the_wait_in_which_it_occurs() {
        let (mut timer, at) = (ElectionTimer::start(Duration::ZERO, None), Duration::from_secs);
        timer.note_pause(at(60), at(61));
        assert_eq!(timer.deadline(at(2)), at(62));
        // After the next pause, the leader's message is read first.
        timer.follow(7, 1, at(120));
        timer.note_pause(at(58), at(120));
        assert_eq!(timer.deadline(at(2)), at(122));
    }

    #[test]
    fn only_the_first_vote_for_a_candidate_restarts_the_timer() {
        let mut timer = ElectionTimer::start(Duration::ZERO, None);
        for (second, candidate, reset_at) in [(1, 7, 1), (2, 7, 1), (3, 8, 3), (4, 7, 4)] {
            let now = Duration::from_secs(second);
            timer.note_vote(candidate, now, now);
            assert_eq!(timer.reset_at.as_secs(), reset_at);
        }
    }
}
