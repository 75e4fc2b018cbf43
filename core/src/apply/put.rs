//! Put: writes a new version of one key (PUT-01 to PUT-04).

use std::mem::take;

use bytes::Bytes;

use super::context::ApplyContext;
use super::header;
use crate::api::etcdserverpb::{PutRequest, PutResponse};
use crate::error::{ApplyResult, Error};
use crate::mvcc::{CommittedTxn, WriteTxn};

/// Applies a validated put.
pub fn put(
    context: &ApplyContext<'_>,
    request: &PutRequest,
) -> ApplyResult<(PutResponse, CommittedTxn)> {
    if request.lease != 0 && !context.leases.exists(request.lease) {
        return Ok(Err(Error::LeaseNotFound));
    }
    let mut txn = context.store.write();
    match put_in(context, &mut txn, request)? {
        Ok(response) => Ok(Ok((response, txn.commit()))),
        Err(error) => Ok(Err(error)),
    }
}

/// Puts within a transaction. Any error is returned before the first change is made.
pub(super) fn put_in(
    context: &ApplyContext<'_>,
    txn: &mut WriteTxn<'_>,
    request: &PutRequest,
) -> ApplyResult<PutResponse> {
    let needs_previous = request.ignore_value || request.ignore_lease;
    let mut previous = None;
    let view = (needs_previous || request.prev_kv).then(|| txn.read());
    if let Some(view) = view.filter(|_| needs_previous || context.is_awaited) {
        previous = match view.get(&request.key)? {
            Ok(previous) => previous,
            Err(error) => return Ok(Err(error)),
        };
    }
    let (mut value, mut lease) = (request.value.clone(), request.lease);
    match &previous {
        None if needs_previous => return Ok(Err(Error::KeyNotFound)),
        Some(previous) if request.ignore_value => value = previous.value.clone(),
        _ => {}
    }
    if let Some(previous) = previous.as_ref().filter(|_| request.ignore_lease) {
        lease = previous.lease;
    }
    let old_lease = txn.put(request.key.clone(), value, lease);
    if old_lease != lease {
        if old_lease != 0 {
            context.leases.detach(old_lease, &request.key);
        }
        if lease != 0 {
            // Copy the key, because a slice would keep the whole request in memory as long as the
            // lease.
            context.leases.attach(lease, Bytes::copy_from_slice(&request.key));
        }
    }
    let prev_kv = if request.prev_kv { take(&mut previous) } else { None };
    Ok(Ok(PutResponse { header: header(txn.revision()), prev_kv }))
}
