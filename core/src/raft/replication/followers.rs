//! The leader's per-follower state: last contact, latency and replication load.

use std::collections::BTreeMap;
use std::task::Waker;
use std::time::Duration;

use super::notices::NoticePolicy;
use super::store_time::StoreTime;
use crate::raft::timeouts::Timeouts;

/// The leader's view of its followers. The connections record responses here, and the leader's task
/// evaluates them.
#[derive(Default)]
pub(in crate::raft) struct Followers {
    pub contacts: BTreeMap<u64, FollowerContact>,
    /// What each voter reported in this member's last campaign.
    pub votes: BTreeMap<u64, VoterInfo>,
    /// How long a majority's responses were overdue at the last heartbeat.
    pub quorum_silence: Duration,
    /// Whether heartbeats ask the followers to check that their requests reach the leader.
    pub requests_reachability_check: bool,
    /// Whether heartbeats tell the followers that commits have been stalled for a long time.
    pub is_commit_stalled: bool,
    /// Wakes the pipeline to a member if it is holding entries back (rule 27).
    pub lazy_pipelines: BTreeMap<u64, Waker>,
    /// The last term in which this member stepped down.
    stepped_down_term: Option<u64>,
}

/// The leader's record of its contact with one member. Times are on the host's clock.
#[derive(Clone, Copy)]
pub(in crate::raft) struct FollowerContact {
    /// When the member's last response arrived.
    pub last_heard: Duration,
    /// The round-trip time of the last heartbeat.
    pub round_trip: Duration,
    pub store_time: StoreTime,
    /// Whether the member has reported that its own requests do not reach the leader.
    pub cannot_reach_leader: bool,
    /// The index of the snapshot that the member is receiving, or from which it is still catching
    /// up.
    pub snapshot_index: Option<u64>,
    pub notice_policy: NoticePolicy,
    pub has_watchers: bool,
    /// When the oldest unacknowledged entries were sent, and the size of all unacknowledged
    /// entries.
    backlog: Option<(Duration, usize)>,
    /// The peak load since the last [`FollowerContact::take_load`].
    load: LinkLoad,
}

/// The peak load that the leader has seen on a link during some period.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::raft) struct LinkLoad {
    /// The longest wait for a response.
    pub wait: Duration,
    /// The peak number of unacknowledged bytes.
    pub bytes: usize,
}

/// What a voter's vote response tells a new leader about it, before any entries are sent.
#[derive(Clone, Copy)]
pub(in crate::raft) struct VoterInfo {
    pub term: u64,
    pub last_index: u64,
    pub vote_latency: Duration,
}

impl FollowerContact {
    /// The record for a member that has not responded yet. Its first response needs a connection
    /// and a sync, so it is overdue only after an election timeout.
    fn new(now: Duration, election_timeout: Duration) -> FollowerContact {
        FollowerContact {
            has_watchers: false,
            last_heard: now,
            round_trip: election_timeout,
            store_time: StoreTime::default(),
            cannot_reach_leader: false,
            snapshot_index: None,
            notice_policy: NoticePolicy::default(),
            backlog: None,
            load: LinkLoad::default(),
        }
    }

    pub(super) fn record_backlog(&mut self, backlog: Option<(Duration, usize)>, now: Duration) {
        if let Some((sent, bytes)) = std::mem::replace(&mut self.backlog, backlog) {
            self.record_load(now.saturating_sub(sent), bytes);
        }
    }

    pub(super) fn record_load(&mut self, wait: Duration, bytes: usize) {
        self.load = LinkLoad { wait: self.load.wait.max(wait), bytes: self.load.bytes.max(bytes) };
    }

    /// Records a failed message. An outage must not count as disk latency on the member.
    pub(super) fn record_failure(&mut self, now: Duration, timeouts: &Timeouts) {
        if self.overdue_for(now) >= timeouts.election {
            self.store_time = StoreTime::default();
        }
    }

    /// Returns and resets the peak load since the last call.
    pub(in crate::raft) fn take_load(&mut self, now: Duration) -> LinkLoad {
        self.record_backlog(self.backlog, now);
        // Also count the heartbeat and acknowledgement latencies, because the backlog's age
        // restarts whenever entries are resent.
        self.record_load(self.round_trip.max(self.store_time.pending_for(now)), 0);
        std::mem::take(&mut self.load)
    }

    /// How long the member's next response is overdue. A heartbeat is sent when the previous one is
    /// acknowledged, so responses are a round trip apart.
    pub(in crate::raft) fn overdue_for(&self, now: Duration) -> Duration {
        now.saturating_sub(self.last_heard + self.round_trip)
    }
}

impl Followers {
    pub(in crate::raft) fn contact(
        &mut self,
        id: u64,
        now: Duration,
        timeouts: &Timeouts,
    ) -> &mut FollowerContact {
        self.contacts.entry(id).or_insert_with(|| FollowerContact::new(now, timeouts.election))
    }

    /// Sets the quorum status that the next heartbeats carry. `silence` is rounded down to whole
    /// milliseconds.
    pub(in crate::raft) fn set_quorum_status(&mut self, silence: Duration, call_back: bool) {
        self.quorum_silence = Duration::from_millis(silence.as_millis() as u64);
        self.requests_reachability_check = call_back;
    }

    pub(in crate::raft) fn step_down(&mut self, term: u64) {
        assert!(self.stepped_down_term <= Some(term), "terms never fall");
        self.stepped_down_term = Some(term);
    }

    /// Whether this member has stepped down as leader of `term`.
    pub(in crate::raft) fn has_stepped_down(&self, term: u64) -> bool {
        self.stepped_down_term == Some(term)
    }
}
