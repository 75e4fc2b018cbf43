//! Determines from a call's request and response whether it has modified keys.

use bytes::Bytes;
use coracle_api::v3electionpb::{CampaignResponse, ProclaimRequest, ResignRequest};
use coracle_api::v3lockpb::{LockResponse, UnlockRequest};
use coracle_checks::keys::KeyRange;
use coracle_checks::operations::{Operation, decode, executed_operations};

/// Whether a call has changed a key under `prefix`, or deleted a range that overlaps it.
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
        _ => None,
    };
    key.is_some_and(|key| key.starts_with(prefix))
        || executed_operations(method, request, response).iter().any(|operation| match operation {
            Operation::Read { .. } => false,
            Operation::Put(put) => put.key.starts_with(prefix),
            Operation::Delete(range) => range.overlaps(&KeyRange::prefix(prefix)),
        })
}
