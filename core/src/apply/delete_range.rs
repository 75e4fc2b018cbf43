//! DeleteRange: deletes every key in a range (DEL-01, DEL-02).

use super::context::ApplyContext;
use super::header;
use crate::api::etcdserverpb::{DeleteRangeRequest, DeleteRangeResponse, RangeRequest};
use crate::error::ApplyResult;
use crate::key_range::KeyRange;
use crate::mvcc::{CommittedTxn, WriteTxn};

/// Applies a validated delete. If the range has no keys, nothing changes.
pub fn delete_range(
    context: &ApplyContext<'_>,
    request: &DeleteRangeRequest,
) -> ApplyResult<(DeleteRangeResponse, CommittedTxn)> {
    let mut txn = context.store.write();
    match delete_range_in(context, &mut txn, request)? {
        Ok(response) => Ok(Ok((response, txn.commit()))),
        Err(error) => Ok(Err(error)),
    }
}

/// Deletes within a transaction. Any error is returned before the first change is made.
pub(super) fn delete_range_in(
    context: &ApplyContext<'_>,
    txn: &mut WriteTxn<'_>,
    request: &DeleteRangeRequest,
) -> ApplyResult<DeleteRangeResponse> {
    let mut prev_kvs = Vec::new();
    if let Some(view) = request.prev_kv.then(|| txn.read()).filter(|_| context.is_awaited) {
        let victims = RangeRequest {
            key: request.key.clone(),
            range_end: request.range_end.clone(),
            ..Default::default()
        };
        prev_kvs = match view.range(&victims)? {
            Ok(response) => response.kvs,
            Err(error) => return Ok(Err(error)),
        };
    }
    let range = KeyRange::new(&request.key, &request.range_end);
    let deleted = txn.delete_range(&range, &mut |lease, key| context.leases.detach(lease, key));
    let header = header(txn.revision());
    Ok(Ok(DeleteRangeResponse { header, deleted: deleted as i64, prev_kvs }))
}
