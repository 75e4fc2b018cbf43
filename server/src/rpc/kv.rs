//! `etcdserverpb.KV`.

use coracle_core::api::etcdserverpb::RangeRequest;
use coracle_core::error::Error;
use coracle_core::node::Response;
use coracle_core::platform::yield_now;
use futures_util::TryFutureExt;

use super::{Context, Method, method, unary};
use crate::front::call::Call;

pub(super) const METHODS: [Method; 6] = [
    method!("etcdserverpb.KV" "Range" "unary" range),
    method!("etcdserverpb.KV" "RangeStream" "server_stream" range_stream),
    method!("etcdserverpb.KV" "Put" "unary" put),
    method!("etcdserverpb.KV" "DeleteRange" "unary" delete_range),
    method!("etcdserverpb.KV" "Txn" "unary" txn),
    unary!("etcdserverpb.KV" "Compact" compact),
];

/// KV.Range. A learner may lack acknowledged writes, so it answers only serializable ranges (W-07).
async fn range(context: Context, call: Call) {
    let by = context.caller(&call);
    call.traced(async |request: RangeRequest| {
        if !request.serializable && context.is_learner() {
            return Err(Error::NotSupportedForLearner);
        }
        context.member.range_in_pieces(&by, request).await
    })
    .await;
}

async fn put(context: Context, call: Call) {
    let by = context.caller(&call);
    call.traced(|request| context.member.put(&by, request).map_ok(Response::Whole)).await;
}

async fn delete_range(context: Context, call: Call) {
    let by = context.caller(&call);
    call.respond_to(|request| context.member.delete_range_in_pieces(&by, request)).await;
}

async fn txn(context: Context, call: Call) {
    let by = context.caller(&call);
    call.traced(|request| context.member.txn_in_pieces(&by, request)).await;
}

/// Sends the range in pieces, as fast as the client reads them.
async fn range_stream(context: Context, call: Call) {
    let by = context.caller(&call);
    let (mut requests, mut responses) = call.stream::<RangeRequest>();
    let request = match requests.first().await {
        Ok(request) => request,
        Err(status) => return responses.finish(Err(status)),
    };
    let opened = context.member.range_stream(&by, request);
    let mut stream = match responses.unless_gone(opened).await {
        Some(Ok(stream)) => stream,
        Some(Err(error)) => return responses.finish(Err(error.into())),
        None => return,
    };
    while let Some(piece) = stream.next() {
        match piece {
            Ok(piece) if responses.send_when_ready(&piece).await => yield_now().await,
            // The client is gone.
            Ok(_) => return,
            Err(error) => return responses.finish(Err(error.into())),
        }
    }
    responses.finish(Ok(()));
}
