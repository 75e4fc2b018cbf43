//! Determines from a call's request and response whether it has read or modified keys.

use bytes::Bytes;
use coracle_api::etcdserverpb::RangeRequest;
use coracle_api::v3electionpb::{CampaignResponse, ProclaimRequest, ResignRequest};
use coracle_api::v3lockpb::{LockResponse, UnlockRequest};
use coracle_checks::keys::KeyRange;
use coracle_checks::operations::{Operation, RequestedOps, decode, executed_operations};
use coracle_core::error::{Code, Error};

/// etcd's lock and election services pass a timeout on without its code.
pub(super) fn lost_response_error(method: &str) -> Error {
    match method {
        "Lock" | "Unlock" | "Campaign" | "Proclaim" | "Resign" => {
            Error::Other(Code::Unknown, Error::Timeout.message().to_owned())
        }
        _ => Error::Timeout,
    }
}

/// Whether a call only reads, and has to ask the leader.
pub(super) fn reads_linearizably(method: &str, request: &Bytes) -> bool {
    let RequestedOps { reads, puts, deletions, .. } = RequestedOps::from_request(method, request);
    let is_linearizable = |read: &RangeRequest| !read.serializable;
    puts.is_empty() && deletions.is_empty() && reads.iter().any(is_linearizable)
}

/// Whether a call has changed a key under `prefix`, or deleted a range that overlaps it. A
/// revocation names no key, and so matches only the empty prefix.
pub(super) fn modifies_prefix(
    method: &str,
    request: &Bytes,
    response: &Bytes,
    prefix: &[u8],
) -> bool {
    let key = match method {
        "Lock" => decode(response).map(|it: LockResponse| it.key),
        "Unlock" => decode(request).map(|it: UnlockRequest| it.key),
        "Campaign" => decode(response).and_then(|it: CampaignResponse| Some(it.leader?.key)),
        "Proclaim" => decode(request).and_then(|it: ProclaimRequest| Some(it.leader?.key)),
        "Resign" => decode(request).and_then(|it: ResignRequest| Some(it.leader?.key)),
        "LeaseRevoke" => Some(Bytes::new()),
        _ => None,
    };
    key.is_some_and(|key| key.starts_with(prefix))
        || executed_operations(method, request, response).iter().any(|operation| match operation {
            Operation::Read { .. } => false,
            Operation::Put(put) => put.key.starts_with(prefix),
            Operation::Delete(range) => range.overlaps(&KeyRange::prefix(prefix)),
        })
}
