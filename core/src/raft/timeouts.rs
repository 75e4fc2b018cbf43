//! All timeouts that are derived from the heartbeat interval and the election timeout.

use std::ops::Range;
use std::time::Duration;

use super::error::ConsensusError;

/// The Raft timeouts of one member. Rule numbers refer to [the parent module](super).
#[derive(Clone, Debug)]
pub(super) struct Timeouts {
    /// The interval of a leader's heartbeats.
    pub heartbeat: Duration,
    /// The election timeout, *T*. A member that has heard from a leader grants no vote for this
    /// long (rule 4).
    pub election: Duration,

    /// How long a voter waits for a leader before it campaigns (rule 1).
    pub campaign: Range<Duration>,
    /// The narrower timeout range for the first campaign after the leader stops responding. Later
    /// attempts use `campaign`, which is also a candidate's deadline.
    pub leader_loss: Range<Duration>,
    /// The shorter timeout range after startup and after a lost election.
    pub early_campaign: Range<Duration>,
    /// Added to `early_campaign` after startup, so that an existing leader can connect.
    pub first_campaign_delay: Duration,
    /// How often a candidate counts the votes.
    pub poll_interval: Duration,
    /// The timeout for the response to a pre-vote or a probe. If a round trip takes longer, no
    /// leader can be elected.
    pub response: Duration,
    /// The timeout for a vote request, which also waits for the voter's disk.
    pub vote: Duration,

    /// How often a restarted member queries the other voters for their last log ids (rule 8).
    pub log_query_interval: Duration,
    /// How long a restarted member rejects candidates in favour of a longer log (rule 8).
    pub longest_log_veto: Duration,

    /// The maximum delay before an unacknowledged heartbeat or probe is resent.
    pub resend: Duration,
    /// The longest round trip that a leader tolerates without stepping down (rule 9).
    pub longest_round_trip: Duration,
    /// A leader steps down after this long without a quorum.
    pub quorum_loss: Duration,
    /// A leader transfers leadership if its log makes no progress for this long (rule 10).
    pub log_stall: Duration,
    /// If the leader's log makes no progress for this long while the other voters are faster, its
    /// disk is considered hung.
    pub hung_disk: Duration,
    /// A log write that takes longer than this is considered hung, regardless of the other voters'
    /// speed.
    pub longest_sync: Duration,
    /// openraft's leader rejects writes if no majority has responded for this long.
    pub openraft_lease: Duration,
    /// How long the log is retained for an unresponsive member, which may be installing a snapshot.
    pub snapshot_idle_timeout: Duration,

    /// The congestion threshold. A leader pipelines fewer messages if their responses take longer,
    /// and a follower waits at most this long for a reordered message (rule 14).
    pub congestion: Duration,
    /// The delay between the campaigns of two voters whose leader has exited (rule 18).
    pub failover_stagger: Duration,
    /// How long a voter that receives a vote request waits to detect the leader's exit itself.
    pub exit_detection_wait: Duration,
    /// How often a leader checks the speed of its links (rule 20).
    pub link_check: Duration,
    /// The minimum latency per write that a leadership transfer must save (rule 20).
    pub link_margin: Duration,
    /// How long a measurement of the other voters' links stays valid; also the initial backoff
    /// between leadership transfers.
    pub link_measurement_ttl: Duration,
    /// How long a member does not campaign after it has transferred leadership because of slow
    /// links.
    pub campaign_holdoff: Duration,
}

impl Timeouts {
    /// Fails unless the election timeout is long enough for several heartbeats.
    pub(super) fn new(heartbeat: Duration, election: Duration) -> Result<Timeouts, ConsensusError> {
        if election.as_millis() / 2 <= heartbeat.as_millis() {
            return Err(ConsensusError::ElectionTimeoutTooShort { heartbeat, election });
        }
        // Tolerate any sync that is fast enough for a request to succeed: requests time out after
        // 5 s plus two election timeouts.
        let longest_sync = election * 5 + Duration::from_secs(5);
        let timeouts = Timeouts {
            heartbeat,
            election,
            campaign: election + election / 10..election * 2,
            leader_loss: election + election / 10..election + election / 2,
            early_campaign: election / 5..election,
            first_campaign_delay: election * 3 / 10,
            poll_interval: (election / 20).max(Duration::from_millis(1)),
            response: election * 2,
            // A vote takes two syncs, and may queue behind a third.
            vote: longest_sync * 3,
            log_query_interval: election / 2,
            longest_log_veto: election * 10,
            resend: election / 4,
            longest_round_trip: election * 5,
            quorum_loss: election * 2,
            log_stall: election * 2,
            hung_disk: election * 5,
            longest_sync,
            openraft_lease: election * 12,
            snapshot_idle_timeout: election * 120,
            congestion: election / 2,
            failover_stagger: (election / 100).min(Duration::from_millis(10)),
            exit_detection_wait: election / 4,
            link_check: election * 2,
            link_margin: (election / 30).max(Duration::from_millis(35)),
            link_measurement_ttl: election * 30,
            campaign_holdoff: election * 5,
        };
        timeouts.assert_order();
        Ok(timeouts)
    }

    /// Narrows the random part of each election timeout to at most `spread`.
    pub(super) fn with_spread(mut self, spread: Duration) -> Timeouts {
        for wait in [&mut self.campaign, &mut self.leader_loss, &mut self.early_campaign] {
            wait.end = wait.end.min(wait.start + spread);
        }
        // A coarser poll interval would round narrow timeouts to the same value.
        self.poll_interval = Duration::from_millis(1);
        self
    }

    fn assert_order(&self) {
        // A follower gets several heartbeats before it campaigns.
        assert!(self.heartbeat.max(self.resend) * 2 < self.campaign.start);
        // The other voters may have heard from the leader slightly later, and their leader leases
        // must have expired by the campaign.
        assert!(self.election < self.campaign.start);
        assert_eq!(self.leader_loss.start, self.campaign.start);
        assert!(self.early_campaign.end <= self.campaign.start);
        // A candidate gives up before its requests time out.
        assert!(self.campaign.end <= self.response);
        // A voter's last log id is queried again before its previous response goes stale.
        assert!(self.log_query_interval < self.response);
        // The member with the longest log gets several attempts.
        assert!(self.campaign.end * 2 < self.longest_log_veto);
        // A leader tries to transfer leadership before it steps down.
        assert!(self.log_stall < self.hung_disk);
        // A leader steps down before openraft rejects its writes.
        assert!(self.longest_round_trip * 2 + self.quorum_loss <= self.openraft_lease);
        // Heartbeats that queue behind entries arrive before a follower campaigns.
        assert!(self.congestion * 2 < self.campaign.start);
        // A pre-vote response that is delayed by `exit_detection_wait` still arrives before the
        // candidate's deadline.
        assert!(self.exit_detection_wait < self.campaign.start);
        // The other voters get two attempts before a former leader with slow links campaigns again.
        assert!(self.campaign.end * 2 < self.campaign_holdoff);
    }

    /// etcd's defaults: heartbeats every 100 ms, and an election timeout of a second.
    #[cfg(test)]
    pub(super) fn etcd_defaults() -> Timeouts {
        Timeouts::new(Duration::from_millis(100), Duration::from_secs(1)).unwrap()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_timeouts_keep_their_ordering_invariants() {
        let millis = Duration::from_millis;
        for (heartbeat, election, is_accepted) in
            [(1, 3, false), (1, 4, true), (100, 201, false), (100, 202, true), (1, 50_000, true)]
        {
            assert_eq!(Timeouts::new(millis(heartbeat), millis(election)).is_ok(), is_accepted);
        }
    }

    #[test]
    fn a_spread_narrows_the_election_timeouts_and_never_widens_them() {
        let millis = Duration::from_millis;
        for (spread, campaign_end, early_end) in [(0, 1_100, 200), (5_000, 2_000, 1_000)] {
            let timeouts = Timeouts::etcd_defaults().with_spread(millis(spread));
            timeouts.assert_order();
            assert_eq!(timeouts.campaign, millis(1_100)..millis(campaign_end));
            assert_eq!(timeouts.early_campaign, millis(200)..millis(early_end));
        }
    }
}
