//! On the leader: revokes expired leases, and checkpoints the remaining TTL of the others.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join;
use futures_util::stream::{FuturesUnordered, StreamExt};

use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::etcdserverpb::compare::TargetUnion;
use crate::api::etcdserverpb::request_op::Request;
use crate::api::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseCheckpointRequest, LeaseRevokeRequest, RequestOp, TxnRequest,
};
use crate::api::reply::Outcome;
use crate::lease::{Lessor, key_weight};
use crate::limits;
use crate::metrics::NodeMetrics;
use crate::node::config::NodeConfig;
use crate::node::handles::Handles;
use crate::node::leader::state::LeaderState;
use crate::node::request_path::RequestPath;
use crate::node::request_path::primary_lessor::PrimaryLessor;
use crate::node::request_path::propose::Proposer;
use crate::node::request_path::read_index::ReadIndexBatcher;
use crate::platform::{Clock, Platform, Runtime, yield_now};
use crate::raft::Role;
use crate::trace::{Event, Trace};

/// How often the leader checks for expired leases (etcd: `expiredLeaseC`). LEASE-03.
const LEASE_TICK: Duration = Duration::from_millis(500);
/// The total weight of the keys deleted per entry, when a lease has too many keys for a single
/// deletion.
const DELETE_BATCH_WEIGHT: usize = 256 * 1024;

/// A batch of expired leases that may be revoked.
#[derive(Default)]
struct ExpiredBatch {
    ids: Vec<i64>,
    /// Whether the batch is full, so that more may have expired.
    is_full: bool,
}

/// Proposes revocations and checkpoints.
pub(in crate::node) struct LeaseExpirer {
    read_index: Arc<ReadIndexBatcher>,
    primary_lessor: Arc<PrimaryLessor>,
    proposer: Arc<Proposer>,
    lessor: Arc<Lessor>,
    config: Arc<NodeConfig>,
    platform: Arc<dyn Platform>,
    runtime: Runtime,
    clock: Clock,
    leader_state: Arc<LeaderState>,
    trace: Trace,
    metrics: Arc<NodeMetrics>,
}

impl LeaseExpirer {
    pub(in crate::node) fn new(handles: &Handles, path: &RequestPath) -> Arc<Self> {
        Arc::new(LeaseExpirer {
            read_index: path.read_index.clone(),
            primary_lessor: path.primary_lessor.clone(),
            proposer: path.proposer.clone(),
            lessor: handles.state.lessor.clone(),
            config: handles.config.clone(),
            platform: handles.platform.clone(),
            runtime: handles.runtime,
            clock: handles.clock.clone(),
            leader_state: handles.leader_state.clone(),
            trace: handles.trace.clone(),
            metrics: handles.metrics.clone(),
        })
    }

    pub(in crate::node) async fn run(self: Arc<Self>) {
        let mut resumed_term = None;
        loop {
            self.runtime.sleep(LEASE_TICK).await;
            self.advance_lease_clock().await;
            self.primary_lessor.unthrottle_if_caught_up();
            let Role { term, is_leader, .. } = self.leader_state.role();
            if !is_leader || !self.lessor.is_primary() {
                continue;
            }
            if resumed_term != Some(term) && self.resume_recorded_leases(term).await {
                resumed_term = Some(term);
            }
            self.revoke_and_checkpoint(term).await;
        }
    }

    async fn advance_lease_clock(&self) {
        while self.lessor.advance(self.clock.now()) {
            yield_now().await;
        }
    }

    /// Proposes revocations and checkpoints until none is due. While one batch is revoked,
    /// leadership is confirmed for the next. Each batch grows by the number of grants since the
    /// previous one, up to a limit, so that revocations keep up with grants. While expiry is behind
    /// schedule, batches have the maximum size.
    async fn revoke_and_checkpoint(&self, term: u64) {
        let mut grants = self.lessor.grant_count();
        let smallest = self.config.limits.revoke_batch;
        let largest = smallest * limits::REVOKE_BATCH_GROWTH;
        let mut expired = self.find_expired(term, smallest).await;
        loop {
            let ExpiredBatch { ids, is_full } = std::mem::take(&mut expired);
            if !is_full {
                self.revoke_all(term, ids).await;
                while self.propose_checkpoints(term).await {}
                return;
            }
            self.advance_lease_clock().await;
            let former = std::mem::replace(&mut grants, self.lessor.grant_count());
            let growth = if self.primary_lessor.is_expiry_late() {
                largest
            } else {
                (grants - former) as usize
            };
            let next = self.find_expired(term, largest.min(smallest + growth));
            let revoked = join(self.revoke_all(term, ids), self.propose_checkpoints(term));
            expired = join(revoked, next).await.1;
        }
    }

    /// Up to `limit` expired leases; none unless this member still leads.
    async fn find_expired(&self, term: u64, limit: usize) -> ExpiredBatch {
        if self.leader_state.term() != term {
            return ExpiredBatch::default();
        }
        let ids = self.lessor.take_expired(self.clock.now(), limit);
        assert!(ids.len() <= limit, "a full batch is recognized by its length");
        self.metrics.leases_expired.add(ids.len() as u64);
        for id in &ids {
            self.trace.emit(|| Event::LeaseExpired { id: *id });
        }
        // A leader that lost its quorum must not revoke leases that a newer leader keeps alive.
        if ids.is_empty() || self.read_index.linearize().await.is_err() {
            return ExpiredBatch::default();
        }
        ExpiredBatch { is_full: ids.len() == limit, ids }
    }

    /// Proposes one batch of checkpoints, if any are due. Returns whether the batch was full and
    /// was applied.
    async fn propose_checkpoints(&self, term: u64) -> bool {
        let (lessor, limit) = (&self.lessor, limits::MAX_LEASE_CHECKPOINT_BATCH);
        let mut checkpoints = lessor.due_checkpoints(self.clock.now(), limit);
        let is_full = checkpoints.len() == limit;
        if checkpoints.is_empty() {
            checkpoints = lessor.due_renewal_marks(limit);
        }
        if checkpoints.is_empty() {
            return false;
        }
        // A lost checkpoint is harmless: the lease may only live longer after a leader change.
        let request = CommandRequest::LeaseCheckpoint(LeaseCheckpointRequest { checkpoints });
        self.proposer.propose_as_leader(term, request).await.is_ok() && is_full
    }

    /// On a new leader: resumes leases from their last recorded renewal instead of their full TTL.
    /// Returns whether it did.
    async fn resume_recorded_leases(&self, term: u64) -> bool {
        // An unapplied entry of an earlier term may invalidate a lease's recorded renewal.
        let is_current = self.lessor.tracks_renewals()
            && self.read_index.linearize().await.is_ok()
            && self.leader_state.term() == term;
        if is_current {
            let (now, now_millis) = (self.clock.now(), self.platform.unix_millis());
            self.lessor.resume_marked_leases(now, now_millis, self.config.election_timeout);
        }
        is_current
    }

    /// Proposes the revocation of `ids` only in `term`, whose lease clock expired them; the next
    /// leader has its own clock. Leases whose revocation fails are still expired, so a later round
    /// retries them.
    pub(in crate::node) async fn revoke_all(&self, term: u64, mut ids: Vec<i64>) {
        // A lease may have been revoked since it was found, and its ID granted again.
        let now = self.clock.now();
        ids.retain(|id| self.lessor.has_expired(*id, now));
        let revocations = ids.into_iter().map(|id| self.revoke_expired(term, id));
        let mut revocations = FuturesUnordered::from_iter(revocations);
        while let Some(outcome) = revocations.next().await {
            if outcome.is_ok() {
                self.primary_lessor.record_revocation();
            }
        }
        self.primary_lessor.unthrottle_if_caught_up();
    }

    async fn revoke_expired(&self, term: u64, id: i64) -> Outcome {
        let (lessor, most) = (&self.lessor, self.config.limits.max_lease_weight);
        if most.is_some_and(|most| lessor.key_weight_exceeds(id, most)) {
            while let Some(part) = delete_key_batch_txn(lessor, id) {
                self.proposer.propose_as_leader(term, CommandRequest::Txn(part)).await?;
            }
        }
        self.proposer
            .propose_as_leader(term, CommandRequest::LeaseRevoke(LeaseRevokeRequest { id }))
            .await
    }
}

/// Builds a transaction that deletes the next batch of keys of lease `id`, provided that they are
/// all still attached to it. `None` if no such key is left.
fn delete_key_batch_txn(lessor: &Lessor, id: i64) -> Option<TxnRequest> {
    let (mut txn, mut weight) = (TxnRequest::default(), 0);
    lessor.all_keys_match(id, &mut |key| {
        // Skip a key that would make the entry too large, and leave it to the revocation. That is
        // cheap, because the tombstone shares its memory with the lease's copy of the key.
        if key_weight(key) > DELETE_BATCH_WEIGHT {
            return true;
        }
        let key = Bytes::copy_from_slice(key);
        weight += key_weight(&key);
        txn.compare.push(Compare::equal(key.clone(), TargetUnion::Lease(id)));
        let delete = DeleteRangeRequest { key, ..DeleteRangeRequest::default() };
        txn.success.push(RequestOp { request: Some(Request::RequestDeleteRange(delete)) });
        weight < DELETE_BATCH_WEIGHT
    });
    (weight > 0).then_some(txn)
}
