//! The unary calls of `etcdserverpb.KV` that are traced or answered in pieces.

use coracle_core::api::etcdserverpb::RangeRequest;
use coracle_core::error::Error;
use coracle_core::node::Response;
use futures_util::TryFutureExt;

use super::Context;
use crate::front::call::Call;

/// KV.Range. A learner may lack acknowledged writes, so it answers only serializable ranges (W-07).
pub(super) async fn range(context: Context, call: Call) {
    let by = context.caller(&call);
    call.traced(async |request: RangeRequest| {
        if !request.serializable && context.is_learner() {
            return Err(Error::NotSupportedForLearner);
        }
        context.member.kv().range_in_pieces(&by, request).await
    })
    .await;
}

pub(super) async fn put(context: Context, call: Call) {
    let by = context.caller(&call);
    call.traced(|request| context.member.put(&by, request).map_ok(Response::Whole)).await;
}

pub(super) async fn delete_range(context: Context, call: Call) {
    let by = context.caller(&call);
    call.respond_to(|request| context.member.kv().delete_range_in_pieces(&by, request)).await;
}

pub(super) async fn txn(context: Context, call: Call) {
    let by = context.caller(&call);
    call.traced(|request| context.member.kv().txn_in_pieces(&by, request)).await;
}
