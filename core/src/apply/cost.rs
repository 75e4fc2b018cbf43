//! Estimates how much work a command is, before it is applied, and avoids needless work.

use super::{Access, Applier, reads_little};
use crate::api::coraclepb::command::Request;
use crate::api::etcdserverpb::request_op::Request as OpRequest;
use crate::api::etcdserverpb::{DeleteRangeRequest, TxnRequest};
use crate::key_range::KeyRange;
use crate::limits::{BYTES_PER_KEY, STEP_KEYS};

/// The work for a live key, in units of skipping a deleted key in the index: to delete it or look
/// at its revisions, and to read its value.
const KEY: usize = 16;
const VALUE: usize = 8 * KEY;

/// Changes `txn` so that its ranges read nothing, because no client of this member waits for them.
/// Its effects and its errors stay the same.
pub(super) fn omit_ranges(txn: &mut TxnRequest) {
    for op in txn.success.iter_mut().chain(&mut txn.failure) {
        match &mut op.request {
            Some(OpRequest::RequestRange(range)) => {
                // Only its revision can make the transaction fail.
                range.count_only = true;
                range.range_end.clear();
            }
            Some(OpRequest::RequestTxn(nested)) => omit_ranges(nested),
            _ => {}
        }
    }
}

impl Applier {
    /// How many keys could be deleted in the time that `request` may take. It stops counting at
    /// about `most`.
    pub fn work(&self, request: &Request, most: usize) -> usize {
        let budget = most.saturating_mul(KEY);
        let mut left = budget;
        match request {
            Request::DeleteRange(delete) => self.subtract_delete(delete, &mut left),
            Request::Txn(txn) => self.subtract_txn(txn, &mut left),
            Request::LeaseRevoke(revoke) => return self.lessor.key_count(revoke.id),
            Request::LeaseCheckpoint(request) => return request.checkpoints.len(),
            _ => {}
        }
        let keys = (budget - left) / KEY;
        match keys >= most.min(STEP_KEYS) || reads_little(request) {
            true => keys,
            false => keys.max(self.bytes_read(request) / BYTES_PER_KEY),
        }
    }

    /// The size of the values that a request reads whose ranges have few keys. It stops counting at
    /// the work of one step.
    fn bytes_read(&self, request: &Request) -> usize {
        const MOST: usize = STEP_KEYS * BYTES_PER_KEY;
        let mut bytes = 0;
        for succeeds in [true, false] {
            Access::visit(request, succeeds, &mut |access| {
                if access.reads_values() && bytes < MOST {
                    let (key, range_end) = access.bounds();
                    let stored = self.store.view().stored_bytes(&KeyRange::new(key, range_end));
                    bytes += stored.unwrap_or(MOST);
                }
            });
        }
        bytes
    }

    fn subtract_txn(&self, txn: &TxnRequest, left: &mut usize) {
        for compare in &txn.compare {
            self.subtract(&compare.key, &compare.range_end, VALUE, left);
        }
        for op in txn.success.iter().chain(&txn.failure) {
            match &op.request {
                Some(OpRequest::RequestRange(range)) => {
                    let work = if range.keys_only || range.count_only { KEY } else { VALUE };
                    self.subtract(&range.key, &range.range_end, work, left);
                }
                Some(OpRequest::RequestDeleteRange(delete)) => self.subtract_delete(delete, left),
                Some(OpRequest::RequestTxn(nested)) => self.subtract_txn(nested, left),
                Some(OpRequest::RequestPut(_)) | None => *left = left.saturating_sub(KEY),
            }
        }
    }

    fn subtract_delete(&self, delete: &DeleteRangeRequest, left: &mut usize) {
        let work = if delete.prev_kv { VALUE } else { KEY };
        self.subtract(&delete.key, &delete.range_end, work, left);
    }

    /// Subtracts `work` for each live key of a range from `left`, and one for each deleted key.
    fn subtract(&self, key: &[u8], range_end: &[u8], work: usize, left: &mut usize) {
        if range_end.is_empty() || *left == 0 {
            *left = left.saturating_sub(KEY);
            return;
        }
        self.store.visit_indexed(&KeyRange::new(key, range_end), |lives| {
            *left = left.saturating_sub(if lives { work } else { 1 });
            *left > 0
        });
    }
}
