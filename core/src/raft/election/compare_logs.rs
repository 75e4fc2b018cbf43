//! Queries the other voters' terms and last log ids for [`recovery`](super::recovery).

use std::sync::Arc;

use openraft::AsyncRuntime;
use openraft::async_runtime::watch::{WatchReceiver, WatchSender};

use super::rollback_guard::RollbackGuard;
use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::platform::{PeerTarget, TransportError};
use crate::raft::PeerError;
use crate::raft::context::Context;
use crate::raft::handles::Handles;
use crate::raft::validation::check_response;
use crate::raft::workarounds::Workarounds;

/// Learns the other voters' terms and log ends after startup, and enters the highest term.
pub(in crate::raft) struct LogComparison<R: AsyncRuntime> {
    context: Arc<Context<R>>,
    workarounds: Arc<Workarounds<R>>,
    rollback_guard: Arc<RollbackGuard<R>>,
}

impl<R: AsyncRuntime> LogComparison<R> {
    pub(in crate::raft) fn new(handles: &Handles<R>) -> Self {
        LogComparison {
            context: handles.context.clone(),
            workarounds: handles.workarounds.clone(),
            rollback_guard: handles.rollback_guard.clone(),
        }
    }

    /// Queries the other voters periodically, until this member is known to have all committed
    /// entries.
    pub(in crate::raft) async fn compare_logs(&self) {
        let context = &self.context;
        while !context.state().recovery.has_all_committed_entries() {
            for voter in self.rollback_guard.other_voters() {
                drop(R::spawn(query_last_log_id(
                    context.clone(),
                    context.host.members.peer_target(voter),
                )));
            }
            R::sleep(context.timeouts.log_query_interval).await;
        }
    }

    /// Waits for the other voters' responses, and enters the highest term among them. Must be
    /// called before voting for `sender` or acknowledging its entries.
    pub(in crate::raft) async fn recover_term(&self, sender: &pb::Vote) {
        let context = &self.context;
        if context.options.assumes_durability {
            return;
        }
        let mut log_end_reported = context.log_end_reported.lock().subscribe();
        while !self.rollback_guard.knows_other_logs() {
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

/// Queries the voter's last log id with a pre-vote for term 0, which has no effect on the
/// voter.
async fn query_last_log_id<R: AsyncRuntime>(context: Arc<Context<R>>, voter: PeerTarget) {
    let id = voter.id;
    let vote = pb::Vote { node_id: context.host.identity.member_id, ..Default::default() };
    let probe = pb::VoteRequest { vote: Some(vote), ..Default::default() };
    let request = pb::PeerRequest::new(Request::PreVote(probe));
    let reply = match context.host.transport.call(voter, request, context.timeouts.response).await {
        Ok(pb::PeerResponse { response: Some(it), .. }) if check_response(&it).is_err() => {
            return;
        }
        Ok(pb::PeerResponse { response: Some(Response::PreVote(reply)), .. }) => Ok(reply),
        // A removed member must learn this before it can elect a leader with others like it.
        Ok(pb::PeerResponse { response: Some(Response::Error(status)), .. })
            if PeerError::from_wire(&status) == PeerError::Removed =>
        {
            return (context.host.on_removed)(id);
        }
        Ok(_) | Err(TransportError::Timeout(_)) => return,
        Err(error) => Err(error),
    };
    let now = context.now();
    match reply {
        Ok(reply) => context.state().recovery.record_response(id, &reply, now),
        Err(TransportError::Refused(_)) => context.state().recovery.record_foreign_voter(id, now),
        Err(_) => context.state().recovery.record_unreachable_voter(id, now),
    }
    // The send fails if no task is waiting.
    let _ = context.log_end_reported.lock().send(());
}
