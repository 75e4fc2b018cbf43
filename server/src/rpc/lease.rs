//! `etcdserverpb.Lease`.

use coracle_core::api::etcdserverpb::LeaseKeepAliveRequest;
use coracle_core::auth::Caller;

use super::{Context, credentials, requires_leader};
use crate::front::call::{Call, Requests, Responses, Status};

/// Answers each request in order, until the client finishes its side (LEASE-05).
pub(super) async fn lease_keep_alive(context: Context, call: Call) {
    let required = requires_leader(&call);
    // Read even if authentication is disabled, because it may be enabled while the stream is open.
    let by = credentials(&call);
    let (mut requests, mut responses) = call.stream();
    let ended = tokio::select! {
        ended = keep_alive(&context, &by, &mut requests, &mut responses) => ended,
        status = context.leader_lost(required) => Some(Err(status)),
    };
    if let Some(ended) = ended {
        responses.finish(ended);
    }
}

/// Returns `None` if the client is gone.
async fn keep_alive(
    context: &Context,
    by: &Caller,
    requests: &mut Requests<LeaseKeepAliveRequest>,
    responses: &mut Responses,
) -> Option<Result<(), Status>> {
    while let Some(request) = requests.next().await {
        let request = match request {
            Ok(request) => request,
            Err(status) => return Some(Err(status)),
        };
        match responses.unless_gone(context.member.lease_keep_alive(by, request)).await? {
            Ok(response) => {
                if !responses.send_when_ready(&response).await {
                    return None;
                }
            }
            Err(error) => return Some(Err(error.into())),
        }
    }
    Some(Ok(()))
}
