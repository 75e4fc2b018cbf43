//! `v3electionpb.Election`.

use coracle_core::api::v3electionpb::LeaderRequest;
use coracle_core::auth::Caller;

use super::{Context, requires_leader};
use crate::front::call::{Call, Responses, Status};

/// Sends every leader until the client leaves.
pub(super) async fn observe(context: Context, call: Call) {
    let required = requires_leader(&call);
    let by = context.caller(&call);
    let (mut requests, mut responses) = call.stream();
    let request = match requests.first().await {
        Ok(request) => request,
        Err(status) => return responses.finish(Err(status)),
    };
    let ended = tokio::select! {
        ended = tell_leaders(&context, by, request, &mut responses) => ended,
        status = context.leader_lost(required) => Some(status),
    };
    if let Some(status) = ended {
        responses.finish(Err(status));
    }
}

/// Returns `None` if the client is gone.
async fn tell_leaders(
    context: &Context,
    by: Caller,
    request: LeaderRequest,
    responses: &mut Responses,
) -> Option<Status> {
    let mut observer = context.member.observe(by, request);
    loop {
        match responses.unless_gone(observer.next()).await? {
            Ok(leader) if responses.send_when_ready(&leader).await => {}
            Ok(_) => return None,
            Err(error) => return Some(error.into()),
        }
    }
}
