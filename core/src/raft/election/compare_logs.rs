//! Asks the other voters for their terms and the ends of their logs, which
//! [`recovery`](super::recovery) needs.

use std::sync::Arc;

use openraft::AsyncRuntime;
use openraft::async_runtime::watch::{WatchReceiver, WatchSender};

use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::etcdserverpb::Member;
use crate::platform::{PeerTarget, TransportError};
use crate::raft::Consensus;
use crate::raft::context::Context;
use crate::raft::types::LogId;
use crate::raft::well_formed::check_response;

/// For how many polls a candidate's request waits for missing answers.
const POLLS: u32 = 5;

impl<R: AsyncRuntime> Consensus<R> {
    /// Asks until this member is known to have all committed entries.
    pub async fn compare_logs(&self) {
        let context = &self.context;
        while !context.state().recovery.has_all_committed_entries() {
            for voter in context.other_voters() {
                drop(R::spawn(context.clone().ask_for_end(context.host.members.target(voter))));
            }
            R::sleep(context.timeouts.compare_logs).await;
        }
    }

    /// Must precede a vote for `sender`, or an acknowledgement to it: waits for the other voters'
    /// answers, and enters the highest term among them.
    pub(in crate::raft) async fn recall_term(&self, sender: &pb::Vote) {
        let context = &self.context;
        if context.options.trusts_disks {
            return;
        }
        let mut answered = context.answered.lock().subscribe();
        while !context.knows_other_logs() {
            // The loop finds out which of the two has ended the wait.
            let _ = R::timeout(context.timeouts.poll, answered.changed()).await;
        }
        let term = context.state().recovery.forgotten_term(sender.node_id);
        // A leader of that term needs no vote.
        let is_passed = sender.term > term || (sender.term == term && sender.committed);
        if !is_passed && term > context.log.term() {
            self.enter_term_without_voting(term).await;
        }
    }
}

impl<R: AsyncRuntime> Context<R> {
    /// Whether this member can already tell which logs are longer than its own.
    pub(super) fn knows_other_logs(&self) -> bool {
        let others: Vec<u64> = self.other_voters().map(|voter| voter.id).collect();
        self.state().recovery.knows_logs(&others, self.now(), &self.timeouts)
    }

    /// Whether this member may help the sender of `request`, which may be itself, to become leader.
    pub(super) async fn may_elect(&self, request: &pb::VoteRequest) -> bool {
        if request.leadership_transfer {
            return true;
        }
        let candidate = request.vote.unwrap_or_default().node_id;
        let end = request.last_log_id.map(LogId::from);
        for _ in 0..POLLS {
            let mut others: Vec<u64> = self.other_voters().map(|voter| voter.id).collect();
            others.retain(|id| *id != candidate);
            let verdict = self.state().recovery.may_elect(end, &others, self.now(), &self.timeouts);
            match verdict {
                Some(verdict) => return verdict,
                None => R::sleep(self.timeouts.poll).await,
            }
        }
        false
    }

    /// The member table may be behind the log, so it decides only until openraft has read the log.
    fn other_voters(&self) -> impl Iterator<Item = Member> {
        let voters = self.voters();
        self.host.members.list().into_iter().filter(move |member| {
            let votes = voters.contains(&member.id) || (voters.is_empty() && !member.is_learner);
            votes && member.id != self.host.own.member_id
        })
    }

    /// Asks by a pre-vote for term 0, which changes nothing at the voter.
    async fn ask_for_end(self: Arc<Self>, voter: PeerTarget) {
        let id = voter.id;
        let vote = pb::Vote { node_id: self.host.own.member_id, ..Default::default() };
        let question = pb::VoteRequest { vote: Some(vote), ..Default::default() };
        let request = pb::PeerRequest::of(Request::PreVote(question));
        let answer = match self.host.transport.call(voter, request, self.timeouts.answer).await {
            Ok(pb::PeerResponse { response: Some(it), .. }) if check_response(&it).is_err() => {
                return;
            }
            Ok(pb::PeerResponse { response: Some(Response::PreVote(answer)), .. }) => Some(answer),
            Ok(_) | Err(TransportError::Timeout(_)) => return,
            Err(TransportError::Refused(_)) => None,
            // A member that refuses connections counts as one without entries.
            Err(_) => Some(pb::VoteResponse::default()),
        };
        match answer {
            Some(answer) => self.state().recovery.note_answer(id, &answer, self.now()),
            None => self.state().recovery.note_foreign(id, self.now()),
        }
        // Fails if no message waits.
        let _ = self.answered.lock().send(());
    }
}
