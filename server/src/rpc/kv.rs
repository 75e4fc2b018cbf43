//! The unary calls of `etcdserverpb.KV` that are traced or whose responses are sent in chunks.

use coracle_core::api::etcdserverpb::RangeRequest;
use coracle_core::error::Error;
use coracle_core::node::Response;
use futures_util::TryFutureExt;

use super::CallContext;
use crate::front::call::Call;

/// KV.Range. A learner may lack acknowledged writes, so it serves only serializable ranges (W-07).
pub(super) async fn range(context: CallContext, call: Call) {
    let by = context.caller(&call);
    call.unary_traced(async |request: RangeRequest| {
        if !request.serializable && context.is_learner() {
            return Err(Error::NotSupportedForLearner);
        }
        context.member.kv().range_chunked(&by, request).await
    })
    .await;
}

pub(super) async fn put(context: CallContext, call: Call) {
    let by = context.caller(&call);
    call.unary_traced(|request| context.member.put(&by, request).map_ok(Response::Whole)).await;
}

pub(super) async fn delete_range(context: CallContext, call: Call) {
    let by = context.caller(&call);
    call.unary_chunked(|request| context.member.kv().delete_range_chunked(&by, request)).await;
}

pub(super) async fn txn(context: CallContext, call: Call) {
    let by = context.caller(&call);
    call.unary_traced(|request| context.member.kv().txn_chunked(&by, request)).await;
}
