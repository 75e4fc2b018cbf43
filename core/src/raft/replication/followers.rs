//! What a leader knows about its contact with the other members.

use std::collections::BTreeMap;
use std::time::Duration;

use super::notices::NoticePolicy;
use super::store_time::StoreTime;
use crate::raft::timeouts::Timeouts;

/// The connections record the answers here, and the leader's task judges them.
#[derive(Default)]
pub(in crate::raft) struct Followers {
    pub contacts: BTreeMap<u64, Contact>,
    /// From this member's last campaign.
    pub votes: BTreeMap<u64, VoteAnswer>,
    /// For how long a majority's answers were overdue at the last heartbeat.
    pub quorum_silence: Duration,
    /// Whether the followers are asked to check that they can call the leader.
    pub call_back: bool,
    /// Whether they are told that entries have long waited for their commit.
    pub cannot_commit: bool,
    /// The last term in which this member resigned.
    resigned: Option<u64>,
}

/// The contact with one member. Times are by the host's clock.
#[derive(Clone, Copy)]
pub(in crate::raft) struct Contact {
    /// When its last answer arrived.
    pub heard: Duration,
    /// How long its answer to the last heartbeat took.
    pub round_trip: Duration,
    pub store_time: StoreTime,
    /// Whether it has reported that its own requests do not reach the leader.
    pub cannot_call: bool,
    /// The index of the snapshot that it is receiving, or after which it still catches up.
    pub snapshot: Option<u64>,
    pub notices: NoticePolicy,
    /// When the oldest unanswered entries were sent, and the size of all unanswered ones.
    backlog: Option<(Duration, usize)>,
    /// Since the last [`Contact::take_load`].
    load: Load,
}

/// The worst that the leader has seen of a link for some time.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::raft) struct Load {
    /// The longest wait for an answer.
    pub wait: Duration,
    /// The most unanswered bytes.
    pub bytes: usize,
}

/// What a new leader knows about a member before it has sent it entries.
#[derive(Clone, Copy)]
pub(in crate::raft) struct VoteAnswer {
    pub term: u64,
    pub last_index: u64,
    pub took: Duration,
}

impl Contact {
    /// A member that has not answered yet. Its first answer needs a connection and a sync, so it is
    /// due after an election timeout.
    fn new(now: Duration, election_timeout: Duration) -> Contact {
        Contact {
            heard: now,
            round_trip: election_timeout,
            store_time: StoreTime::default(),
            cannot_call: false,
            snapshot: None,
            notices: NoticePolicy::default(),
            backlog: None,
            load: Load::default(),
        }
    }

    pub(super) fn note_backlog(&mut self, backlog: Option<(Duration, usize)>, now: Duration) {
        if let Some((sent, bytes)) = std::mem::replace(&mut self.backlog, backlog) {
            self.note_load(now.saturating_sub(sent), bytes);
        }
    }

    pub(super) fn note_load(&mut self, wait: Duration, bytes: usize) {
        self.load = Load { wait: self.load.wait.max(wait), bytes: self.load.bytes.max(bytes) };
    }

    /// Records a failed message. An outage says nothing about the member's disk.
    pub(super) fn note_failure(&mut self, now: Duration, timeouts: &Timeouts) {
        if self.silence(now) >= timeouts.election {
            self.store_time = StoreTime::default();
        }
    }

    /// The load since the last call.
    pub(in crate::raft) fn take_load(&mut self, now: Duration) -> Load {
        self.note_backlog(self.backlog, now);
        // The backlog's age begins again whenever entries are sent again.
        self.note_load(self.round_trip.max(self.store_time.pending(now)), 0);
        std::mem::take(&mut self.load)
    }

    /// For how long its next answer is overdue. A heartbeat is sent when the previous one is
    /// answered, so answers are a round trip apart.
    pub(in crate::raft) fn silence(&self, now: Duration) -> Duration {
        now.saturating_sub(self.heard + self.round_trip)
    }
}

impl Followers {
    pub(in crate::raft) fn contact(
        &mut self,
        id: u64,
        now: Duration,
        timeouts: &Timeouts,
    ) -> &mut Contact {
        self.contacts.entry(id).or_insert_with(|| Contact::new(now, timeouts.election))
    }

    /// Sets what the next heartbeats tell the followers, in whole milliseconds.
    pub(in crate::raft) fn note_quorum(&mut self, silence: Duration, call_back: bool) {
        self.quorum_silence = Duration::from_millis(silence.as_millis() as u64);
        self.call_back = call_back;
    }

    pub(in crate::raft) fn resign(&mut self, term: u64) {
        assert!(self.resigned <= Some(term), "terms never fall");
        self.resigned = Some(term);
    }

    /// Whether this member has given up its leadership of `term`.
    pub(in crate::raft) fn has_resigned(&self, term: u64) -> bool {
        self.resigned == Some(term)
    }
}
