//! Finds out why this member refused a vote, for the trace. openraft does not report the reason, so
//! this module repeats openraft's checks, in the same order, with the request, the response and the
//! state of this member.

use super::consensus::Consensus;
use super::types::{AsyncRuntime, NO_MEMBER};
use crate::api::coraclepb as pb;
use crate::trace::{Event, Note, VoteRefusal};

/// The term and index of a log's last entry, for comparison.
fn end(last: Option<pb::LogId>) -> (u64, u64) {
    last.map_or((0, 0), |last| (last.term, last.index))
}

impl<R: AsyncRuntime> Consensus<R> {
    /// Returns why `answer` refuses the request.
    pub(super) fn why_refused(
        &self,
        asked: &pb::VoteRequest,
        answer: &pb::VoteResponse,
    ) -> VoteRefusal {
        let own = answer.vote.unwrap_or_default();
        let (theirs, ours) = (end(asked.last_log_id), end(answer.last_log_id));
        match asked.vote.unwrap_or_default() {
            _ if own.committed && !asked.leadership_transfer && self.hears_leader() => {
                VoteRefusal::HearsLeader { leader: own.node_id }
            }
            _ if theirs < ours => VoteRefusal::OlderLog { theirs, ours },
            vote if vote.term < own.term || own.node_id == NO_MEMBER => {
                VoteRefusal::OlderTerm { term: own.term }
            }
            _ => VoteRefusal::HasVoted { candidate: own.node_id },
        }
    }

    pub(super) fn tell_refused(&self, asked: &pb::VoteRequest, pre_vote: bool, why: VoteRefusal) {
        // A request without a log id only asks for the end of this log (`longest_log.rs`).
        let (Some(vote), Some(_)) = (asked.vote, asked.last_log_id) else { return };
        let (candidate, term) = (vote.node_id, vote.term);
        let note = Note::VoteRefused { candidate, term, pre_vote, why };
        self.network.trace.emit(|| Event::Note(note));
    }
}
