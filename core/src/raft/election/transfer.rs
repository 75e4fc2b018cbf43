//! Hands the leadership to another voter (rule 19; Raft dissertation, section 3.10).
//!
//! openraft's leader cannot continue after a failed transfer: it stops heartbeats, reads and writes
//! for the rest of the term. So only the successor's side is openraft's.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::select_all;
use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::TransferLeaderRequest;

use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request;
use crate::raft::ask::ask_until_answered;
use crate::raft::convert::Malformed;
use crate::raft::replication::append::Answer;
use crate::raft::runtime;
use crate::raft::types::{LogId, Vote};
use crate::raft::{Consensus, PeerError};
use crate::trace::{Event, Note};

impl<R: AsyncRuntime> Consensus<R> {
    /// Asks each of `successors` once to take over, in the order in which they are ready. Returns
    /// when the term has ended or all have failed. The caller limits the time.
    pub async fn transfer_leadership(&self, mut successors: Vec<u64>) {
        let Some(term) = self.elected_term() else { return };
        let attempts = async {
            while !successors.is_empty() {
                let ready = |id| self.wait_until_ready(term, id).boxed();
                let first = select_all(successors.iter().copied().map(ready));
                let place = first.await.1;
                let (successor, _paused) = (successors.remove(place), self.writes.pause());
                if let Some(last) = self.complete_log_of(successor).await {
                    self.ask_to_take_over(term, successor, Some(last)).await;
                }
            }
        };
        self.during_term(term, attempts).await;
    }

    /// Waits until `successor` answers and has caught up, and no other transfer is under way.
    /// Writes continue meanwhile, so a member that is down costs the clients nothing.
    async fn wait_until_ready(&self, term: u64, successor: u64) {
        let peer = self.context.peer(successor);
        loop {
            let last = self.context.log.last_log_id();
            if peer.clone().heartbeat(peer.empty_append(term)).await == Ok(Answer::Stored)
                && self.stores_in_time(successor, last).await
                && !self.writes.is_paused()
            {
                return;
            }
            R::sleep(self.context.timeouts.heartbeat).await;
        }
    }

    /// Returns the last entry once `successor` has it, or `None` if that takes too long.
    pub(super) async fn complete_log_of(&self, successor: u64) -> Option<LogId> {
        assert!(self.writes.is_paused());
        while !self.writes.is_empty() {
            R::sleep(Duration::from_millis(1)).await;
        }
        // openraft answers after the proposals in its queue.
        let last =
            self.raft.with_raft_state(|state| state.log_ids.last().copied()).await.ok()??;
        self.stores_in_time(successor, Some(last)).await.then_some(last)
    }

    async fn stores_in_time(&self, member: u64, entry: Option<LogId>) -> bool {
        let mut metrics = self.metrics.clone();
        let stored = async {
            loop {
                let all = metrics.borrow_and_update().replication.clone()?;
                if *all.get(&member)? >= entry {
                    return Some(());
                }
                metrics.changed().await.ok()?;
            }
        };
        matches!(R::timeout(self.transfer_limit(member), stored).await, Ok(Some(())))
    }

    /// Asks `successor` to stand as soon as it has the entry `last`. Returns when it has refused,
    /// or has had the time to do so.
    pub(super) async fn ask_to_take_over(&self, term: u64, successor: u64, last: Option<LogId>) {
        assert!(self.writes.is_paused());
        crate::log!(
            info,
            local_member_id = format!("{:x}", self.own_id),
            target_leader_member_id = format!("{successor:x}"),
            "leadership transfer starting"
        );
        let (peer, timeouts) = (self.context.peer(successor), &self.context.timeouts);
        let (begun, limit) = (self.context.now(), self.transfer_limit(successor));
        self.context.state().confirmations.note_transfer(term);
        let from = Some(Vote::new_committed(term, self.own_id).into());
        let message = pb::TransferLeader { from, to: successor, last_log_id: last.map(Into::into) };
        let ask = || peer.call(Request::TransferLeader(message), limit).boxed();
        if ask_until_answered(runtime::<R>(), timeouts.repeat, timeouts.repeat, ask).await.is_ok() {
            R::sleep(limit.saturating_sub(self.context.since(begun))).await;
        }
    }

    /// How long writes wait for each step of a transfer, which takes the successor two syncs.
    fn transfer_limit(&self, successor: u64) -> Duration {
        let timeouts = &self.context.timeouts;
        let contact = self.context.peer(successor).with_contact(|contact| *contact);
        let syncs = (contact.store_time.last * 2).min(timeouts.longest_sync);
        timeouts.election + contact.round_trip + syncs
    }

    /// Follows a leader's request to take over the leadership.
    pub async fn take_over(&self, message: pb::TransferLeader) -> Result<(), PeerError> {
        // A leader of an older release sends the request to all voters.
        if message.to == self.own_id {
            self.context.host.trace.emit(|| Event::Note(Note::AskedToLead));
        }
        let request = TransferLeaderRequest::new(
            message.from.ok_or(Malformed("leadership transfer without a vote"))?.into(),
            message.to,
            message.last_log_id.map(LogId::from),
        );
        let taken = self.raft.handle_transfer_leader(request).await;
        taken.map_err(PeerError::failed)?.map_err(PeerError::failed)
    }
}
