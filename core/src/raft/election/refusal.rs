//! Decides whether a voter refuses a candidate, and why.

use crate::api::coraclepb::{LogId, VoteRequest, VoteResponse};
use crate::raft::types::NO_MEMBER;
use crate::trace::VoteRefusal;

/// What a voter knows besides its vote and its log.
#[derive(Clone, Copy, Default)]
pub(super) struct Voter {
    pub id: u64,
    /// It has recently heard a leader, or as the leader a majority (rule 4).
    pub hears_leader: bool,
    /// A leader may still rely on what it promised before its start (rule 5).
    pub keeps_promise: bool,
    /// It has recently voted (rule 6).
    pub has_voted: bool,
    /// It asks for pre-votes itself (rule 6).
    pub stands: bool,
}

impl Voter {
    /// Why this voter refuses a pre-vote, to which Raft's rules alone give `answer`.
    pub(super) fn judge_pre_vote(
        &self,
        asked: &VoteRequest,
        answer: &VoteResponse,
    ) -> Option<VoteRefusal> {
        if self.keeps_promise {
            return Some(VoteRefusal::KeepsPromise);
        }
        if !answer.granted || self.hears_leader || self.has_voted {
            return Some(self.explain(asked, answer));
        }
        let has_precedence = asked.vote.unwrap_or_default().node_id < self.id;
        (self.stands && has_precedence && answer.last_log_id == asked.last_log_id)
            .then_some(VoteRefusal::StandsItself)
    }

    /// The reason for a refusal. openraft reports none, so this repeats its checks.
    pub(super) fn explain(&self, asked: &VoteRequest, answer: &VoteResponse) -> VoteRefusal {
        let end = |last: Option<LogId>| last.map_or((0, 0), |last| (last.term, last.index));
        let (theirs, ours) = (end(asked.last_log_id), end(answer.last_log_id));
        let own = answer.vote.unwrap_or_default();
        if own.committed && !asked.leadership_transfer && self.hears_leader {
            VoteRefusal::HearsLeader { leader: own.node_id }
        } else if theirs < ours {
            VoteRefusal::OlderLog { theirs, ours }
        } else if asked.vote.unwrap_or_default().term < own.term || own.node_id == NO_MEMBER {
            VoteRefusal::OlderTerm { term: own.term }
        } else {
            VoteRefusal::HasVoted { candidate: own.node_id }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::coraclepb::Vote;

    /// Member 5 followed member 1 in term 2, and its log ends at index 10.
    #[test]
    fn the_answers_to_a_pre_vote() {
        use VoteRefusal::*;
        let free = Voter { id: 5, ..Voter::default() };
        let follows = Voter { hears_leader: true, ..free };
        let promised = Voter { keeps_promise: true, ..free };
        let voted = Voter { has_voted: true, ..free };
        let stands = Voter { stands: true, ..free };
        let shorter = OlderLog { theirs: (2, 9), ours: (2, 10) };
        for (case, voter, candidate, index, refusal) in [
            ("an equal log", free, 4, 10, None),
            ("a shorter log", free, 4, 9, Some(shorter)),
            ("4: a leader", follows, 4, 11, Some(HearsLeader { leader: 1 })),
            ("5: a promise", promised, 4, 11, Some(KeepsPromise)),
            ("6: a vote", voted, 4, 11, Some(HasVoted { candidate: 1 })),
            ("6: a lower ID", stands, 4, 10, Some(StandsItself)),
            ("6: a higher ID", stands, 6, 10, None),
            ("6: a lower ID with a longer log", stands, 4, 11, None),
        ] {
            let end = |index| Some(LogId { term: 2, index, node_id: 0 });
            let vote = Some(Vote { term: 3, node_id: candidate, committed: false });
            let asked = VoteRequest { vote, last_log_id: end(index), ..Default::default() };
            let vote = Some(Vote { term: 2, node_id: 1, committed: true });
            let answer =
                VoteResponse { vote, granted: index >= 10, last_log_id: end(10), committed: None };
            assert_eq!(voter.judge_pre_vote(&asked, &answer), refusal, "{case}");
        }
    }
}
