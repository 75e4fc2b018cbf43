//! Revokes expired leases and records how much time the others have left, on the leader.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, StreamExt};

use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::etcdserverpb::compare::{CompareTarget, TargetUnion};
use crate::api::etcdserverpb::request_op::Request;
use crate::api::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseCheckpointRequest, LeaseRevokeRequest, RequestOp, TxnRequest,
};
use crate::apply::Outcome;
use crate::lease::{Lessor, key_weight};
use crate::limits;
use crate::node::Node;
use crate::raft::Role;
use crate::raft::types::AsyncRuntime;
use crate::trace::Event;

/// How often the leader looks for expired leases (etcd: `expiredLeaseC`). LEASE-03.
const LEASE_TICK: Duration = Duration::from_millis(500);
/// The weight of the keys that one entry deletes, if a lease has too many for a single deletion.
const PART_WEIGHT: usize = 256 * 1024;

impl<R: AsyncRuntime> Node<R> {
    pub(super) async fn expire_leases(self: &Arc<Self>) {
        let mut continued_term = None;
        loop {
            R::sleep(LEASE_TICK).await;
            let Role { term, is_leader, .. } = self.leadership.role();
            if !is_leader || !self.state.lessor.is_primary() {
                continue;
            }
            if continued_term != Some(term) && self.continue_leases(term).await {
                continued_term = Some(term);
            }
            let now = self.clock.now();
            self.state.lessor.tick(now);
            let expired = self.state.lessor.expired(now, limits::LEASE_REVOKE_RATE);
            self.meters.leases_expired.add(expired.len() as u64);
            for id in &expired {
                self.trace.emit(|| Event::LeaseExpired { id: *id });
            }
            // A leader that lost its quorum must not revoke leases that a newer leader keeps alive.
            if !expired.is_empty() && self.linearize().await.is_ok() {
                self.revoke_all(term, expired).await;
            }
            let now = self.clock.now();
            let mut due =
                self.state.lessor.due_checkpoints(now, limits::MAX_LEASE_CHECKPOINT_BATCH);
            if due.is_empty() {
                due = self.state.lessor.due_marks(limits::MAX_LEASE_CHECKPOINT_BATCH);
            }
            if !due.is_empty() {
                let request = LeaseCheckpointRequest { checkpoints: due };
                // Without a checkpoint a lease may live longer after a change of leader, nothing
                // worse.
                let checkpoint = CommandRequest::LeaseCheckpoint(request);
                let _ = self.propose_as_leader(term, checkpoint).await;
            }
        }
    }

    /// Shortens the leases whose last renewals this member has recorded. Returns whether it has.
    async fn continue_leases(&self, term: u64) -> bool {
        // An entry of an earlier term may remove a mark.
        let is_current = self.state.lessor.records_renewals()
            && self.linearize().await.is_ok()
            && self.leadership.term() == term;
        if is_current {
            let (now, now_millis) = (self.clock.now(), self.platform.unix_millis());
            self.state.lessor.continue_marked(now, now_millis, self.config.election_timeout);
        }
        is_current
    }

    /// Proposes the revocations, a bounded number at once, for the term by whose clock the leases
    /// expired: the next leader has a clock of its own. Leases whose revocation fails are still
    /// expired, and the next round finds them again.
    pub(in crate::node) async fn revoke_all(self: &Arc<Self>, term: u64, ids: Vec<i64>) {
        let mut waiting = ids.into_iter();
        let mut under_way = FuturesUnordered::new();
        loop {
            while under_way.len() < limits::MAX_PENDING_REVOKES {
                let Some(id) = waiting.next() else { break };
                under_way.push(self.revoke_expired(term, id));
            }
            if under_way.next().await.is_none() {
                return;
            }
        }
    }

    async fn revoke_expired(&self, term: u64, id: i64) -> Outcome {
        let (lessor, most) = (&self.state.lessor, self.config.limits.largest_lease_weight);
        if most.is_some_and(|most| lessor.outweighs(id, most)) {
            while let Some(part) = delete_first_keys(lessor, id) {
                self.propose_as_leader(term, CommandRequest::Txn(part)).await?;
            }
        }
        self.propose_as_leader(term, CommandRequest::LeaseRevoke(LeaseRevokeRequest { id })).await
    }
}

/// The transaction that deletes the first keys of lease `id`, unless a client moves one of them to
/// another lease meanwhile. `None` if no key is left for it.
fn delete_first_keys(lessor: &Lessor, id: i64) -> Option<TxnRequest> {
    let (mut txn, mut weight) = (TxnRequest::default(), 0);
    lessor.every_key(id, &mut |key| {
        // The entry would be too large. The tombstone of such a key reuses the memory of its copy
        // in the lease, so the revocation can delete it.
        if key_weight(key) > PART_WEIGHT {
            return true;
        }
        let key = Bytes::copy_from_slice(key);
        weight += key_weight(&key);
        txn.compare.push(Compare {
            key: key.clone(),
            target: CompareTarget::Lease.into(),
            target_union: Some(TargetUnion::Lease(id)),
            ..Compare::default()
        });
        let delete = DeleteRangeRequest { key, ..DeleteRangeRequest::default() };
        txn.success.push(RequestOp { request: Some(Request::RequestDeleteRange(delete)) });
        weight < PART_WEIGHT
    });
    (weight > 0).then_some(txn)
}
