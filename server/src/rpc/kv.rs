//! `etcdserverpb.KV`.

use coracle_core::api::etcdserverpb::RangeRequest;
use coracle_core::error::Error;
use coracle_core::node::Response;
use coracle_core::platform::yield_now;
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
        context.member.range_in_pieces(&by, request).await
    })
    .await;
}

pub(super) async fn put(context: Context, call: Call) {
    let by = context.caller(&call);
    call.traced(|request| context.member.put(&by, request).map_ok(Response::Whole)).await;
}

pub(super) async fn delete_range(context: Context, call: Call) {
    let by = context.caller(&call);
    call.respond_to(|request| context.member.delete_range_in_pieces(&by, request)).await;
}

pub(super) async fn txn(context: Context, call: Call) {
    let by = context.caller(&call);
    call.traced(|request| context.member.txn_in_pieces(&by, request)).await;
}

/// Sends the range in pieces, as fast as the client reads them.
pub(super) async fn range_stream(context: Context, call: Call) {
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
