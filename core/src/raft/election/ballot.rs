//! The other voters' answers to this member's latest request for votes.

use std::collections::BTreeMap;
use std::fmt::Write;

use crate::raft::types::{LogId, Vote};

/// One answer, or the reason why there is none.
pub(super) enum Answer {
    Granted,
    /// The voter still follows its leader.
    FollowsLeader(u64),
    /// The voter has entries that this member lacks.
    HasNewerEntries,
    /// This member may lack entries that it has acknowledged, and another voter may have them.
    MayLackEntries,
    /// The voter has voted for this member in this term.
    VotedFor(u64),
    /// The voter could not be reached, or did not answer in time.
    Failed(String),
}

impl Answer {
    /// The reason for a refusal, from the voter's own vote and the end of its log.
    pub(super) fn refused(vote: &Vote, theirs: Option<LogId>, ours: Option<LogId>) -> Answer {
        match vote.leader_id.voted_for {
            _ if theirs > ours => Answer::HasNewerEntries,
            leader if vote.committed => Answer::FollowsLeader(leader),
            candidate => Answer::VotedFor(candidate),
        }
    }
}

/// The answers in one election. Its two rounds, pre-vote and vote, follow each other.
#[derive(Default)]
pub(in crate::raft) struct Ballot {
    term: u64,
    pre_vote: bool,
    /// The answers of all voters that were asked; `None` while an answer is missing.
    answers: BTreeMap<u64, Option<Answer>>,
}

impl Ballot {
    pub(super) fn asked(&mut self, term: u64, pre_vote: bool, voter: u64) {
        if (self.term, self.pre_vote) != (term, pre_vote) {
            *self = Ballot { term, pre_vote, answers: BTreeMap::new() };
        }
        self.answers.insert(voter, None);
    }

    /// Records an answer. Answers to earlier rounds are ignored.
    pub(super) fn answered(&mut self, term: u64, pre_vote: bool, voter: u64, answer: Answer) {
        if (self.term, self.pre_vote) == (term, pre_vote) {
            self.answers.insert(voter, Some(answer));
        }
    }

    /// The term of the current round, and whether it is a pre-vote; `None` if no voter was asked.
    pub(super) fn round(&self) -> Option<(u64, bool)> {
        (!self.answers.is_empty()).then_some((self.term, self.pre_vote))
    }

    /// Whether the current round is a pre-vote.
    pub(in crate::raft) fn is_pre_vote(&self) -> bool {
        self.round().is_some_and(|(_, pre_vote)| pre_vote)
    }

    /// Whether every voter has answered, and too few have granted their vote.
    pub(super) fn is_lost(&self) -> bool {
        let granted = self.answers.values().flatten().filter(|a| matches!(a, Answer::Granted));
        // This member votes for itself.
        let wins = 2 * (granted.count() + 1) > self.answers.len() + 1;
        !self.answers.is_empty() && self.answers.values().all(Option::is_some) && !wins
    }

    pub(super) fn has_granted(&self, voter: u64) -> bool {
        matches!(self.answers.get(&voter), Some(Some(Answer::Granted)))
    }

    /// Whether a voter has entries that this member lacks.
    pub(super) fn lacks_entries(&self) -> bool {
        let is_newer =
            |answer: &Answer| matches!(answer, Answer::HasNewerEntries | Answer::MayLackEntries);
        self.answers.values().flatten().any(is_newer)
    }

    /// Describes the answers for the log.
    pub(super) fn describe(&self) -> String {
        if self.answers.is_empty() {
            return "no voter was asked".to_owned();
        }
        let asked = if self.pre_vote { "pre-votes" } else { "votes" };
        let mut text = format!("{asked} for term {}:", self.term);
        for (position, (voter, answer)) in self.answers.iter().enumerate() {
            let separator = if position == 0 { " " } else { ", " };
            // Writing to a string cannot fail.
            let _ = write!(text, "{separator}{voter:x} ");
            let _ = match answer {
                None => write!(text, "has not answered yet"),
                Some(Answer::Granted) => write!(text, "granted it"),
                Some(Answer::FollowsLeader(leader)) => write!(text, "still follows {leader:x}"),
                Some(Answer::HasNewerEntries) => write!(text, "has newer entries"),
                Some(Answer::MayLackEntries) => {
                    write!(text, "does not count, because another voter may have newer entries")
                }
                Some(Answer::VotedFor(other)) => write!(text, "voted for {other:x}"),
                Some(Answer::Failed(error)) => write!(text, "did not answer: {error}"),
            };
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_election_is_lost_when_all_have_answered_and_no_majority_granted() {
        let mut ballot = Ballot::default();
        assert!(!ballot.is_lost());
        for voter in [2, 3, 4, 5] {
            ballot.asked(7, true, voter);
        }
        ballot.answered(7, true, 2, Answer::Granted);
        ballot.answered(6, true, 3, Answer::Granted);
        ballot.answered(7, true, 3, Answer::Failed("connection refused".to_owned()));
        ballot.answered(7, true, 4, Answer::FollowsLeader(5));
        assert!(!ballot.is_lost());
        assert!(!ballot.lacks_entries());
        ballot.answered(7, true, 5, Answer::HasNewerEntries);
        assert!(ballot.is_lost() && ballot.lacks_entries());
        let text = "pre-votes for term 7: 2 granted it, 3 did not answer: connection refused, \
                    4 still follows 5, 5 has newer entries";
        assert_eq!(ballot.describe(), text);
        // One more grant wins the pre-vote, and the vote is a new round.
        ballot.answered(7, true, 5, Answer::Granted);
        assert!(!ballot.is_lost());
        ballot.asked(7, false, 2);
        assert_eq!(ballot.describe(), "votes for term 7: 2 has not answered yet");
    }
}
