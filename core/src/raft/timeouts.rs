//! All waits that follow from the heartbeat interval and the election timeout.

use std::ops::Range;
use std::time::Duration;

use super::error::ConsensusError;

/// The waits of one member. The numbers of the rules are those in [the parent module](super).
#[derive(Clone, Debug)]
pub(super) struct Timeouts {
    /// The interval of a leader's heartbeats.
    pub heartbeat: Duration,
    /// *T*. A member that has heard a leader grants no vote for this long (rule 4).
    pub election: Duration,

    /// How long a voter waits for a leader before it stands (rule 1).
    pub campaign: Range<Duration>,
    /// The narrower wait for a leader that has gone silent. Later attempts use `campaign`, which
    /// is also a candidate's deadline.
    pub leader_loss: Range<Duration>,
    /// The shorter wait after a start and after a lost election.
    pub early_campaign: Range<Duration>,
    /// Added to that after a start, so that an existing leader can connect.
    pub first_campaign: Duration,
    /// How often a candidate counts the answers.
    pub poll: Duration,
    /// The time limit for the answer to a pre-vote or a probe. Where a round trip takes longer, no
    /// leader can be elected.
    pub answer: Duration,
    /// The time limit for a vote, which also waits for the voter's disk.
    pub vote: Duration,

    /// How often a restarted member asks for the ends of the other logs (rule 8).
    pub compare_logs: Duration,
    /// How long it refuses candidates in favour of a longer log.
    pub longest_log_veto: Duration,

    /// The longest pause before an unanswered heartbeat or probe is repeated.
    pub repeat: Duration,
    /// The longest round trip with which a leader keeps leading (rule 9).
    pub longest_round_trip: Duration,
    pub resign_without_quorum: Duration,
    /// A leader hands over if its log makes no progress for this long (rule 10).
    pub log_stall: Duration,
    /// After this time without progress, the leader's disk counts as hung if the others are faster.
    pub hung_disk: Duration,
    /// A log whose write takes longer counts as hung, however slow the others are.
    pub longest_sync: Duration,
    /// openraft's leader refuses writes if no majority has answered for this long.
    pub openraft_lease: Duration,
    /// How long the log is kept for a silent member, which may be installing a snapshot.
    pub snapshot_silence: Duration,

    /// A leader pipelines fewer messages if their answers take longer, and a follower waits no
    /// longer for one that was overtaken (rule 14).
    pub congestion: Duration,
    /// The pause between the campaigns of two voters whose leader has ended (rule 18).
    pub failover_stagger: Duration,
    /// How long a voter waits to find for itself that the leader has ended.
    pub failover_notice: Duration,
    /// How often a leader checks the speed of its links (rule 20).
    pub link_check: Duration,
    /// A change of the leader must save at least this much of each write's time.
    pub link_margin: Duration,
    /// How long a measurement of the others' links counts, and the first pause between hand-overs.
    pub link_memory: Duration,
    /// For how long a member that has handed over because of its links does not stand.
    pub stand_back: Duration,
}

impl Timeouts {
    /// Fails unless the election timeout is long enough for several heartbeats.
    pub(super) fn new(heartbeat: Duration, election: Duration) -> Result<Timeouts, ConsensusError> {
        if election.as_millis() / 2 <= heartbeat.as_millis() {
            return Err(ConsensusError::ElectionTimeoutTooShort { heartbeat, election });
        }
        let timeouts = Timeouts {
            heartbeat,
            election,
            campaign: election + election / 10..election * 2,
            leader_loss: election + election / 10..election + election / 2,
            early_campaign: election / 5..election,
            first_campaign: election * 3 / 10,
            poll: (election / 20).max(Duration::from_millis(1)),
            answer: election * 2,
            vote: election * 2,
            compare_logs: election / 2,
            longest_log_veto: election * 10,
            repeat: election / 4,
            longest_round_trip: election * 5,
            resign_without_quorum: election * 2,
            log_stall: election * 2,
            hung_disk: election * 5,
            longest_sync: election * 5,
            openraft_lease: election * 12,
            snapshot_silence: election * 120,
            congestion: election / 2,
            failover_stagger: (election / 100).min(Duration::from_millis(10)),
            failover_notice: election / 4,
            link_check: election * 2,
            link_margin: (election / 30).max(Duration::from_millis(35)),
            link_memory: election * 30,
            stand_back: election * 5,
        };
        timeouts.assert_order();
        Ok(timeouts)
    }

    /// Narrows the random part of each wait before a campaign to at most `spread`.
    pub(super) fn with_spread(mut self, spread: Duration) -> Timeouts {
        for wait in [&mut self.campaign, &mut self.leader_loss, &mut self.early_campaign] {
            wait.end = wait.end.min(wait.start + spread);
        }
        // A coarser poll would round narrow waits to the same value.
        self.poll = Duration::from_millis(1);
        self
    }

    /// Waits for any sync with which a request can still succeed: requests time out after 5 s and
    /// two election timeouts.
    pub(super) fn with_slow_syncs(mut self) -> Timeouts {
        self.longest_sync += Duration::from_secs(5);
        // A vote takes two syncs, and may queue behind a third.
        self.vote = self.longest_sync * 3;
        self
    }

    fn assert_order(&self) {
        // A follower gets several heartbeats before it stands.
        assert!(self.heartbeat.max(self.repeat) * 2 < self.campaign.start);
        // The other voters may have heard the leader slightly later, and must be free to vote.
        assert!(self.election < self.campaign.start);
        assert_eq!(self.leader_loss.start, self.campaign.start);
        assert!(self.early_campaign.end <= self.campaign.start);
        // A candidate gives up before its requests do.
        assert!(self.campaign.end <= self.answer);
        // The end of a log is asked for again before the last answer is too old.
        assert!(self.compare_logs < self.answer);
        // The member with the longest log gets several attempts.
        assert!(self.campaign.end * 2 < self.longest_log_veto);
        // A leader tries to hand over before it resigns.
        assert!(self.log_stall < self.hung_disk);
        // A leader resigns before openraft refuses its writes.
        assert!(self.longest_round_trip * 2 + self.resign_without_quorum <= self.openraft_lease);
        // Heartbeats that queue behind entries arrive before a follower stands.
        assert!(self.congestion * 2 < self.campaign.start);
        // A delayed answer to a pre-vote still counts.
        assert!(self.failover_notice < self.campaign.start);
        // The others get two attempts before a leader with slow links stands again.
        assert!(self.campaign.end * 2 < self.stand_back);
    }

    /// etcd's defaults: heartbeats every 100 ms, and an election timeout of a second.
    #[cfg(test)]
    pub(super) fn of_etcd() -> Timeouts {
        Timeouts::new(Duration::from_millis(100), Duration::from_secs(1)).unwrap().with_slow_syncs()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_accepted_timeouts_are_in_order() {
        let millis = Duration::from_millis;
        for (heartbeat, election, is_accepted) in
            [(1, 3, false), (1, 4, true), (100, 201, false), (100, 202, true), (1, 50_000, true)]
        {
            assert_eq!(Timeouts::new(millis(heartbeat), millis(election)).is_ok(), is_accepted);
        }
    }

    #[test]
    fn a_spread_narrows_the_waits_and_never_widens_them() {
        let millis = Duration::from_millis;
        for (spread, campaign_end, early_end) in [(0, 1_100, 200), (5_000, 2_000, 1_000)] {
            let timeouts = Timeouts::of_etcd().with_spread(millis(spread));
            timeouts.assert_order();
            assert_eq!(timeouts.campaign, millis(1_100)..millis(campaign_end));
            assert_eq!(timeouts.early_campaign, millis(200)..millis(early_end));
        }
    }
}
