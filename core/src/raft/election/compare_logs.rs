//! Queries the other voters' terms and last log ids for [`recovery`](super::recovery).

use std::sync::Arc;
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::async_runtime::watch::{WatchReceiver, WatchSender};

use super::copy::CopyStatus;
use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::etcdserverpb::Member;
use crate::platform::{PeerTarget, TransportError};
use crate::raft::PeerError;
use crate::raft::context::Context;
use crate::raft::handles::Handles;
use crate::raft::types::LogId;
use crate::raft::validation::check_response;
use crate::raft::workarounds::Workarounds;

/// How many poll intervals a candidate's request waits for the other voters' responses.
const MAX_POLLS: u32 = 5;

/// Protects the cluster from this member's log while it may have been rolled back (rules 8 and 25).
pub(in crate::raft) struct LogComparison<R: AsyncRuntime> {
    context: Arc<Context<R>>,
    workarounds: Arc<Workarounds<R>>,
}

impl<R: AsyncRuntime> LogComparison<R> {
    pub(in crate::raft) fn new(handles: &Handles<R>) -> Self {
        LogComparison { context: handles.context.clone(), workarounds: handles.workarounds.clone() }
    }

    /// Queries the other voters periodically, until this member is known to have all committed
    /// entries.
    pub(in crate::raft) async fn compare_logs(&self) {
        let context = &self.context;
        while !context.state().recovery.has_all_committed_entries() {
            for voter in context.other_voters() {
                drop(R::spawn(
                    context.clone().query_last_log_id(context.host.members.peer_target(voter)),
                ));
            }
            R::sleep(context.timeouts.log_query_interval).await;
        }
    }

    pub(in crate::raft) fn copy_status(&self) -> CopyStatus {
        self.context.copy_status()
    }

    /// Ends the wait of rule 25. The caller must have stored a recovery mark.
    pub(in crate::raft) fn accept_copy(&self) {
        self.context.state().recovery.witnesses = None;
    }

    /// Waits for the other voters' responses, and enters the highest term among them. Must be
    /// called before voting for `sender` or acknowledging its entries.
    pub(in crate::raft) async fn recover_term(&self, sender: &pb::Vote) {
        let context = &self.context;
        if context.options.assumes_durability {
            return;
        }
        let mut log_end_reported = context.log_end_reported.lock().subscribe();
        while !context.knows_other_logs() {
            // The loop checks whether a response or the timer ended the wait.
            let _ = R::timeout(context.timeouts.poll_interval, log_end_reported.changed()).await;
        }
        let term = context.state().recovery.max_possible_vote_term(sender.node_id);
        // No term change is needed if the sender is in a later term, or is the elected leader of
        // `term`.
        let is_passed = sender.term > term || (sender.term == term && sender.committed);
        if !is_passed && term > context.log.term() {
            self.workarounds.enter_term_without_voting(term).await;
        }
    }
}

impl<R: AsyncRuntime> Context<R> {
    /// Whether this member already knows which voters' logs are longer than its own.
    pub(super) fn knows_other_logs(&self) -> bool {
        let others: Vec<u64> = self.other_voters().map(|voter| voter.id).collect();
        self.state().recovery.has_all_log_reports(&others, self.now(), &self.timeouts)
    }

    fn copy_status(&self) -> CopyStatus {
        if !self.is_copy() {
            return CopyStatus::Intact;
        }
        let own = self.host.identity.member_id;
        let mut voters = self.voters();
        if voters.is_empty() {
            voters = self.host.members.voter_ids();
        }
        let (voters, last) = (Vec::from_iter(voters), self.log.last_log_id());
        let state = self.state();
        state.recovery.witnesses.as_ref().map_or(CopyStatus::Intact, |witnesses| {
            witnesses.status(own, last, &voters, self.now(), &self.timeouts)
        })
    }

    pub(super) fn is_copy(&self) -> bool {
        self.state().recovery.witnesses.is_some()
    }

    /// Whether rule 25 keeps this member from voting and campaigning.
    pub(super) fn lacks_witnesses(&self) -> bool {
        !matches!(self.copy_status(), CopyStatus::Intact | CopyStatus::Witnessed)
    }

    /// Fails if rule 25 keeps this member from following a leader. `quorum_silence` is the time
    /// since that leader's quorum last responded, if the message reports it.
    pub(in crate::raft) fn check_may_follow(
        &self,
        quorum_silence: Option<Duration>,
    ) -> Result<(), PeerError> {
        if !self.lacks_witnesses() {
            return Ok(());
        }
        let recovery = &mut self.state().recovery;
        let uptime = recovery.uptime(self.now());
        let Some(witnesses) = &mut recovery.witnesses else { return Ok(()) };
        if let Some(silence) = quorum_silence {
            witnesses.record_leader(silence, uptime, &self.timeouts);
        }
        if witnesses.has_independent_leader() { Ok(()) } else { Err(PeerError::IsCopy) }
    }

    /// Whether this member may support the candidate that sent `request` (rule 8). The candidate
    /// may be this member itself.
    pub(super) async fn may_elect(&self, request: &pb::VoteRequest) -> bool {
        if request.leadership_transfer {
            return true;
        }
        let candidate = request.vote.unwrap_or_default().node_id;
        let end = request.last_log_id.map(LogId::from);
        for _ in 0..MAX_POLLS {
            let mut others: Vec<u64> = self.other_voters().map(|voter| voter.id).collect();
            others.retain(|id| *id != candidate);
            let verdict = self.state().recovery.may_elect(end, &others, self.now(), &self.timeouts);
            match verdict.filter(|_| !self.lacks_witnesses()) {
                Some(verdict) => return verdict,
                None => R::sleep(self.timeouts.poll_interval).await,
            }
        }
        false
    }

    /// The other voters. The member table may lag behind the log, so it is only authoritative until
    /// openraft has read the log.
    fn other_voters(&self) -> impl Iterator<Item = Member> {
        let voters = self.voters();
        self.host.members.list().into_iter().filter(move |member| {
            let votes = voters.contains(&member.id) || (voters.is_empty() && !member.is_learner);
            votes && member.id != self.host.identity.member_id
        })
    }

    /// Queries the voter's last log id with a pre-vote for term 0, which has no effect on the
    /// voter.
    async fn query_last_log_id(self: Arc<Self>, voter: PeerTarget) {
        let id = voter.id;
        let vote = pb::Vote { node_id: self.host.identity.member_id, ..Default::default() };
        let probe = pb::VoteRequest { vote: Some(vote), ..Default::default() };
        let request = pb::PeerRequest::new(Request::PreVote(probe));
        let reply = match self.host.transport.call(voter, request, self.timeouts.response).await {
            Ok(pb::PeerResponse { response: Some(it), .. }) if check_response(&it).is_err() => {
                return;
            }
            Ok(pb::PeerResponse { response: Some(Response::PreVote(reply)), .. }) => Ok(reply),
            // A removed member must learn this before it can elect a leader with others like it.
            Ok(pb::PeerResponse { response: Some(Response::Error(status)), .. })
                if PeerError::from_wire(&status) == PeerError::Removed =>
            {
                return (self.host.on_removed)(id);
            }
            Ok(_) | Err(TransportError::Timeout(_)) => return,
            Err(error) => Err(error),
        };
        let now = self.now();
        match reply {
            Ok(reply) => self.state().recovery.record_response(id, &reply, now),
            Err(TransportError::Refused(_)) => self.state().recovery.record_foreign_voter(id, now),
            Err(_) => self.state().recovery.record_unreachable_voter(id, now),
        }
        // The send fails if no task is waiting.
        let _ = self.log_end_reported.lock().send(());
    }
}
