//! Estimates how much work a command is, before it is applied, and avoids needless work.

use super::{Access, ReplicatedState, reads_few_keys};
use crate::api::coraclepb::command::Request;
use crate::api::coraclepb::standby_command::Step;
use crate::api::coraclepb::{StagedPublication, StandbyCommand};
use crate::api::etcdserverpb::request_op::Request as OpRequest;
use crate::api::etcdserverpb::{DeleteRangeRequest, TxnRequest};
use crate::key_range::KeyRange;
use crate::limits::{BYTES_PER_KEY, STEP_KEYS};

/// Cost weights, in units of skipping a deleted key in the index: `KEY_COST` to delete a live key
/// or inspect its revisions, and `VALUE_COST` to read its value.
const KEY_COST: usize = 16;
const VALUE_COST: usize = 8 * KEY_COST;

/// Rewrites the range requests in `txn` to read nothing, for use when no client of this member is
/// waiting for the response. The transaction's effects and errors stay the same.
pub(super) fn omit_ranges(txn: &mut TxnRequest) {
    for op in txn.success.iter_mut().chain(&mut txn.failure) {
        match &mut op.request {
            Some(OpRequest::RequestRange(range)) => {
                // Keep the range's revision, the only field that can make the transaction fail.
                range.count_only = true;
                range.range_end.clear();
            }
            Some(OpRequest::RequestTxn(nested)) => omit_ranges(nested),
            _ => {}
        }
    }
}

impl ReplicatedState {
    /// Estimates the cost of `request`, measured in key deletions. Stops counting at about `limit`.
    pub fn estimate_cost(&self, request: &Request, limit: usize) -> usize {
        let budget = limit.saturating_mul(KEY_COST);
        let mut left = budget;
        match request {
            Request::DeleteRange(delete) => self.subtract_delete_cost(delete, &mut left),
            Request::Txn(txn) => self.subtract_txn_cost(txn, &mut left),
            Request::LeaseRevoke(revoke) => return self.lessor.key_count(revoke.id),
            Request::LeaseCheckpoint(request) => return request.checkpoints.len(),
            Request::Standby(command) => return self.standby_cost(command),
            _ => {}
        }
        let keys = (budget - left) / KEY_COST;
        match keys >= limit.min(STEP_KEYS) || reads_few_keys(request) {
            true => keys,
            false => keys.max(self.bytes_read(request) / BYTES_PER_KEY),
        }
    }

    fn standby_cost(&self, command: &StandbyCommand) -> usize {
        let staged = || self.standby.record().staged_count as usize;
        let state = || self.store.key_count() as usize + self.lessor.count();
        match &command.step {
            Some(Step::Replicate(revisions)) => revisions.events.len(),
            Some(Step::Leases(changes)) => changes.granted.len() + changes.revoked.len(),
            Some(Step::Publish(StagedPublication { seed: Some(seed), .. })) => {
                staged() + state() + seed.leases.len()
            }
            Some(Step::Begin(_)) => staged() + state(),
            Some(Step::Publish(_) | Step::Discard(_) | Step::Promote(_) | Step::End(_)) => staged(),
            _ => 0,
        }
    }

    /// The total size of the values that `request` reads, for a request whose ranges have few keys.
    /// Stops counting at the byte equivalent of `STEP_KEYS`.
    fn bytes_read(&self, request: &Request) -> usize {
        const MAX_BYTES: usize = STEP_KEYS * BYTES_PER_KEY;
        let mut bytes = 0;
        for succeeds in [true, false] {
            Access::visit(request, succeeds, &mut |access| {
                if access.reads_values() && bytes < MAX_BYTES {
                    let (key, range_end) = access.bounds();
                    let stored = self.store.view().stored_bytes(&KeyRange::new(key, range_end));
                    bytes += stored.unwrap_or(MAX_BYTES);
                }
            });
        }
        bytes
    }

    fn subtract_txn_cost(&self, txn: &TxnRequest, left: &mut usize) {
        for compare in &txn.compare {
            self.subtract_range_cost(&compare.key, &compare.range_end, VALUE_COST, left);
        }
        for op in txn.success.iter().chain(&txn.failure) {
            match &op.request {
                Some(OpRequest::RequestRange(range)) => {
                    let work =
                        if range.keys_only || range.count_only { KEY_COST } else { VALUE_COST };
                    self.subtract_range_cost(&range.key, &range.range_end, work, left);
                }
                Some(OpRequest::RequestDeleteRange(delete)) => {
                    self.subtract_delete_cost(delete, left)
                }
                Some(OpRequest::RequestTxn(nested)) => self.subtract_txn_cost(nested, left),
                Some(OpRequest::RequestPut(_)) | None => *left = left.saturating_sub(KEY_COST),
            }
        }
    }

    fn subtract_delete_cost(&self, delete: &DeleteRangeRequest, left: &mut usize) {
        let work = if delete.prev_kv { VALUE_COST } else { KEY_COST };
        self.subtract_range_cost(&delete.key, &delete.range_end, work, left);
    }

    /// Subtracts a range's cost from the budget `left`: `work` for each live key, and one for each
    /// deleted key.
    fn subtract_range_cost(&self, key: &[u8], range_end: &[u8], work: usize, left: &mut usize) {
        if range_end.is_empty() || *left == 0 {
            *left = left.saturating_sub(KEY_COST);
            return;
        }
        self.store.visit_indexed(&KeyRange::new(key, range_end), |is_live| {
            *left = left.saturating_sub(if is_live { work } else { 1 });
            *left > 0
        });
    }
}
