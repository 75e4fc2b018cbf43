//! Transfers leadership to another voter (rule 19; Raft dissertation, section 3.10).
//!
//! openraft's leader cannot continue after a failed transfer: it stops heartbeats, reads and writes
//! for the rest of the term. So Coracle uses openraft only on the successor's side.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::select_all;
use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::TransferLeaderRequest;

use super::quorum::quorum_status;
use super::write_gate::WriteGate;
use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request;
use crate::raft::PeerError;
use crate::raft::context::Context;
use crate::raft::convert::Malformed;
use crate::raft::handles::{Handles, Openraft};
use crate::raft::hedge::hedged_request;
use crate::raft::replication::append::{AppendOutcome, empty_append, heartbeat};
use crate::raft::replication::followers::FollowerContact;
use crate::raft::runtime;
use crate::raft::status::StatusReader;
use crate::raft::types::{LogId, Metrics, NO_MEMBER, Vote};
use crate::raft::workarounds::Workarounds;
use crate::trace::{Event, Note};

/// Both sides of a leadership transfer.
pub(in crate::raft) struct LeadershipTransfer<R: AsyncRuntime> {
    local_id: u64,
    raft: Openraft<R>,
    context: Arc<Context<R>>,
    metrics: Metrics<R>,
    status: Arc<StatusReader<R>>,
    workarounds: Arc<Workarounds<R>>,
    write_gate: Arc<WriteGate>,
}

impl<R: AsyncRuntime> LeadershipTransfer<R> {
    pub(in crate::raft) fn new(handles: &Handles<R>) -> Self {
        LeadershipTransfer {
            local_id: handles.context.host.identity.member_id,
            raft: handles.raft.clone(),
            context: handles.context.clone(),
            metrics: handles.metrics.clone(),
            status: handles.status.clone(),
            workarounds: handles.workarounds.clone(),
            write_gate: handles.write_gate.clone(),
        }
    }

    /// Tries each of `successors` once, in the order in which they become ready. Returns when the
    /// term has ended or all have failed. The caller applies the timeout.
    pub(in crate::raft) async fn transfer_leadership(&self, mut successors: Vec<u64>) {
        let Some(term) = self.status.elected_term() else { return };
        let attempts = async {
            while !successors.is_empty() {
                let ready = |id| self.wait_until_ready(term, id).boxed();
                let first = select_all(successors.iter().copied().map(ready));
                let position = first.await.1;
                let (successor, _paused) = (successors.remove(position), self.write_gate.pause());
                if let Some(last) = self.catch_up_successor(successor).await {
                    self.send_transfer_request(term, successor, Some(last)).await;
                }
            }
        };
        self.status.run_during_term(term, attempts).await;
    }

    /// Waits until `successor` responds and has caught up, and no other transfer is in progress.
    /// Writes continue meanwhile, so a successor that is down causes no unavailability.
    async fn wait_until_ready(&self, term: u64, successor: u64) {
        let peer = self.context.peer(successor);
        loop {
            let last = self.context.log.last_log_id();
            if heartbeat(peer.clone(), empty_append(&peer, term)).await == Ok(AppendOutcome::Stored)
                && self.await_replication(successor, last).await
                && !self.write_gate.is_paused()
            {
                return;
            }
            R::sleep(self.context.timeouts.heartbeat).await;
        }
    }

    /// Waits until `successor` has the last entry, and returns that entry; `None` on timeout.
    pub(super) async fn catch_up_successor(&self, successor: u64) -> Option<LogId> {
        assert!(self.write_gate.is_paused());
        while !self.write_gate.is_drained() {
            R::sleep(Duration::from_millis(1)).await;
        }
        // openraft handles this call after the proposals that are already in its queue.
        let last =
            self.raft.with_raft_state(|state| state.log_ids.last().copied()).await.ok()??;
        self.await_replication(successor, Some(last)).await.then_some(last)
    }

    async fn await_replication(&self, member: u64, entry: Option<LogId>) -> bool {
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
        matches!(R::timeout(self.transfer_timeout(member), stored).await, Ok(Some(())))
    }

    /// Tells `successor` to campaign as soon as it has the entry `last`. Returns when the request
    /// has failed, or the successor has had enough time to campaign.
    pub(super) async fn send_transfer_request(
        &self,
        term: u64,
        successor: u64,
        last: Option<LogId>,
    ) {
        assert!(self.write_gate.is_paused());
        crate::log!(
            info,
            local_member_id = format!("{:x}", self.local_id),
            target_leader_member_id = format!("{successor:x}"),
            "leadership transfer starting"
        );
        let (peer, timeouts) = (self.context.peer(successor), &self.context.timeouts);
        let (begun, limit) = (self.context.now(), self.transfer_timeout(successor));
        self.context.state().read_confirmations.record_transfer(term);
        let from = Some(Vote::new_committed(term, self.local_id).into());
        let message = pb::TransferLeader { from, to: successor, last_log_id: last.map(Into::into) };
        let send = || peer.call(Request::TransferLeader(message), limit).boxed();
        if hedged_request(runtime::<R>(), timeouts.resend, timeouts.resend, send).await.is_ok() {
            R::sleep(limit.saturating_sub(self.context.since(begun))).await;
        }
    }

    /// How long writes are paused for each step of a transfer. Each step needs two syncs on the
    /// successor.
    fn transfer_timeout(&self, successor: u64) -> Duration {
        let timeouts = &self.context.timeouts;
        let contact = self.context.peer(successor).with_contact(|contact| *contact);
        let syncs = (contact.store_time.last_latency * 2).min(timeouts.longest_sync);
        timeouts.election + contact.round_trip + syncs
    }

    /// Handles a leader's request to transfer leadership to this member.
    pub(in crate::raft) async fn accept_leadership(
        &self,
        message: pb::TransferLeader,
    ) -> Result<(), PeerError> {
        self.context.host.trace.emit(|| Event::Note(Note::AskedToLead));
        let request = TransferLeaderRequest::new(
            message.from.ok_or(Malformed("leadership transfer without a vote"))?.into(),
            message.to,
            message.last_log_id.map(LogId::from),
        );
        let result = self.raft.handle_transfer_leader(request).await;
        result.map_err(PeerError::failed)?.map_err(PeerError::failed)
    }

    /// Steps down into `term`, and transfers leadership to this member itself, so that its
    /// followers vote at once. Raft lets a candidate choose any higher term.
    pub(in crate::raft) async fn campaign_after(&self, term: u64) {
        self.workarounds.enter_term_without_voting(term).await;
        let request = TransferLeaderRequest::new(Vote::new(term, NO_MEMBER), self.local_id, None);
        // openraft ignores the request if this member has voted since.
        _ = self.raft.handle_transfer_leader(request).await;
    }

    /// On the leader: the other voter with the most complete log, preferring voters that respond.
    pub(super) fn successor(&self) -> Option<u64> {
        let status = Some(self.status.status()).filter(|status| status.is_leader)?;
        let rank = |(id, contact): &(u64, FollowerContact)| {
            let responses =
                contact.overdue_for(self.context.now()) < self.context.timeouts.election;
            (responses, status.matched.get(id).copied(), contact.last_heard)
        };
        quorum_status(&self.context).1.into_iter().max_by_key(rank).map(|(id, _)| id)
    }
}
