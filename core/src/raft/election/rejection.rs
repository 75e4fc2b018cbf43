//! Decides whether a voter rejects a candidate, and why.

use crate::api::coraclepb::{LogId, VoteRequest, VoteResponse};
use crate::raft::types::NO_MEMBER;
use crate::trace::VoteRejection;

/// The state, besides its vote and its log, that a voter's decision depends on.
#[derive(Clone, Copy, Default)]
pub(super) struct VoterState {
    pub id: u64,
    /// The voter has recently heard from a leader or, if it is the leader, from a majority (rule
    /// 4).
    pub has_leader_contact: bool,
    /// A leader may still rely on a lease that the voter promised before it restarted (rule 5).
    pub has_lease_promise: bool,
    /// The voter has recently voted (rule 6).
    pub has_voted: bool,
    /// The voter is requesting pre-votes itself (rule 6).
    pub is_campaigning: bool,
}

impl VoterState {
    /// Returns why this voter rejects a pre-vote, if it does. `response` is the result of standard
    /// Raft's rules, before Coracle's are applied.
    pub(super) fn check_pre_vote(
        &self,
        request: &VoteRequest,
        response: &VoteResponse,
    ) -> Option<VoteRejection> {
        if self.has_lease_promise {
            return Some(VoteRejection::KeepsPromise);
        }
        if !response.granted || self.has_leader_contact || self.has_voted {
            return Some(self.rejection_reason(request, response));
        }
        let has_precedence = request.vote.unwrap_or_default().node_id < self.id;
        (self.is_campaigning && has_precedence && response.last_log_id == request.last_log_id)
            .then_some(VoteRejection::StandsItself)
    }

    /// Returns the reason for a rejection. openraft reports none, so this repeats its checks.
    pub(super) fn rejection_reason(
        &self,
        request: &VoteRequest,
        response: &VoteResponse,
    ) -> VoteRejection {
        let end = |last: Option<LogId>| last.map_or((0, 0), |last| (last.term, last.index));
        let (theirs, ours) = (end(request.last_log_id), end(response.last_log_id));
        let own = response.vote.unwrap_or_default();
        if own.committed && !request.leadership_transfer && self.has_leader_contact {
            VoteRejection::HearsLeader { leader: own.node_id }
        } else if theirs < ours {
            VoteRejection::OlderLog { theirs, ours }
        } else if request.vote.unwrap_or_default().term < own.term || own.node_id == NO_MEMBER {
            VoteRejection::OlderTerm { term: own.term }
        } else {
            VoteRejection::HasVoted { candidate: own.node_id }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::coraclepb::Vote;

    /// The voter is member 5, which followed member 1 in term 2, and whose log ends at index 10.
    #[test]
    fn pre_vote_is_rejected_for_a_live_leader_lease_or_recent_vote() {
        use VoteRejection::*;
        let free = VoterState { id: 5, ..VoterState::default() };
        let follows = VoterState { has_leader_contact: true, ..free };
        let promised = VoterState { has_lease_promise: true, ..free };
        let voted = VoterState { has_voted: true, ..free };
        let is_campaigning = VoterState { is_campaigning: true, ..free };
        let shorter = OlderLog { theirs: (2, 9), ours: (2, 10) };
        for (case, voter, candidate, index, rejection) in [
            ("an equal log", free, 4, 10, None),
            ("a shorter log", free, 4, 9, Some(shorter)),
            ("4: a leader", follows, 4, 11, Some(HearsLeader { leader: 1 })),
            ("5: a promise", promised, 4, 11, Some(KeepsPromise)),
            ("6: a vote", voted, 4, 11, Some(HasVoted { candidate: 1 })),
            ("6: a lower ID", is_campaigning, 4, 10, Some(StandsItself)),
            ("6: a higher ID", is_campaigning, 6, 10, None),
            ("6: a lower ID with a longer log", is_campaigning, 4, 11, None),
        ] {
            let end = |index| Some(LogId { term: 2, index, node_id: 0 });
            let vote = Some(Vote { term: 3, node_id: candidate, committed: false });
            let request = VoteRequest { vote, last_log_id: end(index), ..Default::default() };
            let vote = Some(Vote { term: 2, node_id: 1, committed: true });
            let response =
                VoteResponse { vote, granted: index >= 10, last_log_id: end(10), ..<_>::default() };
            assert_eq!(voter.check_pre_vote(&request, &response), rejection, "{case}");
        }
    }
}
