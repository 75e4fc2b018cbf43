//! The other voters' responses to this member's latest vote request.

use std::collections::BTreeMap;
use std::fmt::Write;

use crate::raft::types::{LogId, Vote};

/// One voter's response, or the reason why there is none.
pub(super) enum VoteOutcome {
    Granted,
    /// The voter still follows its leader.
    FollowsLeader(u64),
    /// The voter has entries that this member lacks.
    HasNewerEntries,
    /// This member may lack entries that it has acknowledged, and another voter may have them.
    MayLackEntries,
    /// The voter has already voted for the given candidate in this term.
    VotedFor(u64),
    /// The voter was unreachable, or timed out.
    Failed(String),
}

impl VoteOutcome {
    /// Derives the reason for a rejection from the voter's own vote and last log id.
    pub(super) fn from_rejection(
        vote: &Vote,
        theirs: Option<LogId>,
        ours: Option<LogId>,
    ) -> VoteOutcome {
        match vote.leader_id.voted_for {
            _ if theirs > ours => VoteOutcome::HasNewerEntries,
            leader if vote.committed => VoteOutcome::FollowsLeader(leader),
            candidate => VoteOutcome::VotedFor(candidate),
        }
    }
}

/// The vote tally of one election. Its two rounds, pre-vote and vote, follow each other.
#[derive(Default)]
pub(in crate::raft) struct Ballot {
    term: u64,
    pre_vote: bool,
    /// The outcome for each voter that was sent a request; `None` while its response is pending.
    outcomes: BTreeMap<u64, Option<VoteOutcome>>,
}

impl Ballot {
    pub(super) fn record_request(&mut self, term: u64, pre_vote: bool, voter: u64) {
        if (self.term, self.pre_vote) != (term, pre_vote) {
            *self = Ballot { term, pre_vote, outcomes: BTreeMap::new() };
        }
        self.outcomes.insert(voter, None);
    }

    /// Records a voter's response. Responses to earlier rounds are ignored.
    pub(super) fn record_outcome(
        &mut self,
        term: u64,
        pre_vote: bool,
        voter: u64,
        outcome: VoteOutcome,
    ) {
        if (self.term, self.pre_vote) == (term, pre_vote) {
            self.outcomes.insert(voter, Some(outcome));
        }
    }

    /// The term of the current round, and whether it is a pre-vote; `None` if no request was sent.
    pub(super) fn round(&self) -> Option<(u64, bool)> {
        (!self.outcomes.is_empty()).then_some((self.term, self.pre_vote))
    }

    /// Whether the current round is a pre-vote.
    pub(in crate::raft) fn is_pre_vote(&self) -> bool {
        self.round().is_some_and(|(_, pre_vote)| pre_vote)
    }

    /// Whether every voter has responded, and too few have granted their vote.
    pub(super) fn is_lost(&self) -> bool {
        let granted =
            self.outcomes.values().flatten().filter(|a| matches!(a, VoteOutcome::Granted));
        // The `+ 1` counts this member's vote for itself.
        let wins = 2 * (granted.count() + 1) > self.outcomes.len() + 1;
        !self.outcomes.is_empty() && self.outcomes.values().all(Option::is_some) && !wins
    }

    pub(super) fn has_granted(&self, voter: u64) -> bool {
        matches!(self.outcomes.get(&voter), Some(Some(VoteOutcome::Granted)))
    }

    /// Whether a voter has entries that this member lacks.
    pub(super) fn lacks_entries(&self) -> bool {
        let is_newer = |outcome: &VoteOutcome| {
            matches!(outcome, VoteOutcome::HasNewerEntries | VoteOutcome::MayLackEntries)
        };
        self.outcomes.values().flatten().any(is_newer)
    }

    /// Describes the responses for a log message.
    pub(super) fn describe(&self) -> String {
        if self.outcomes.is_empty() {
            return "no voter was asked".to_owned();
        }
        let asked = if self.pre_vote { "pre-votes" } else { "votes" };
        let mut text = format!("{asked} for term {}:", self.term);
        for (position, (voter, outcome)) in self.outcomes.iter().enumerate() {
            let separator = if position == 0 { " " } else { ", " };
            // Writing to a string cannot fail.
            let _ = write!(text, "{separator}{voter:x} ");
            let _ = match outcome {
                None => write!(text, "has not answered yet"),
                Some(VoteOutcome::Granted) => write!(text, "granted it"),
                Some(VoteOutcome::FollowsLeader(leader)) => {
                    write!(text, "still follows {leader:x}")
                }
                Some(VoteOutcome::HasNewerEntries) => write!(text, "has newer entries"),
                Some(VoteOutcome::MayLackEntries) => {
                    write!(text, "does not count, because another voter may have newer entries")
                }
                Some(VoteOutcome::VotedFor(other)) => write!(text, "voted for {other:x}"),
                Some(VoteOutcome::Failed(error)) => write!(text, "did not answer: {error}"),
            };
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_election_is_lost_when_all_have_responded_and_no_majority_granted() {
        let mut ballot = Ballot::default();
        assert!(!ballot.is_lost());
        for voter in [2, 3, 4, 5] {
            ballot.record_request(7, true, voter);
        }
        ballot.record_outcome(7, true, 2, VoteOutcome::Granted);
        ballot.record_outcome(6, true, 3, VoteOutcome::Granted);
        ballot.record_outcome(7, true, 3, VoteOutcome::Failed("connection refused".to_owned()));
        ballot.record_outcome(7, true, 4, VoteOutcome::FollowsLeader(5));
        assert!(!ballot.is_lost());
        assert!(!ballot.lacks_entries());
        ballot.record_outcome(7, true, 5, VoteOutcome::HasNewerEntries);
        assert!(ballot.is_lost() && ballot.lacks_entries());
        let text = "pre-votes for term 7: 2 granted it, 3 did not answer: connection refused, \
                    4 still follows 5, 5 has newer entries";
        assert_eq!(ballot.describe(), text);
        // One more grant wins the pre-vote, and the vote is a new round.
        ballot.record_outcome(7, true, 5, VoteOutcome::Granted);
        assert!(!ballot.is_lost());
        ballot.record_request(7, false, 2);
        assert_eq!(ballot.describe(), "votes for term 7: 2 has not answered yet");
    }
}
