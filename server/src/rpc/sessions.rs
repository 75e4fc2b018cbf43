//! The lock and election calls that grant a lease if the client supplies none.

use std::sync::Arc;

use coracle_core::api::etcdserverpb::LeaseGrantRequest;
use coracle_core::api::v3electionpb::{CampaignRequest, ProclaimRequest};
use coracle_core::api::v3lockpb::LockRequest;
use coracle_core::auth::Caller;
use coracle_core::error::Error;
use coracle_core::rpcs::Cost;
use futures_util::FutureExt;

use super::CallContext;
use crate::callers::{CallerSession, Permit, RequestClass};
use crate::front::call::Call;

pub(super) async fn lock(context: CallContext, call: Call) {
    let (by, session) = (context.caller(&call), call.session());
    call.unary(async |mut request: LockRequest| {
        ensure_lease(&context, &by, session.await, &mut request.lease).boxed().await?;
        context.member.lock(&by, request).await
    })
    .await;
}

pub(super) async fn campaign_in(context: CallContext, call: Call) {
    let (by, session) = (context.caller(&call), call.session());
    call.unary(async |mut request: CampaignRequest| {
        ensure_lease(&context, &by, session.await, &mut request.lease).boxed().await?;
        context.member.campaign_in(&by, request).await
    })
    .await;
}

pub(super) async fn proclaim(context: CallContext, call: Call) {
    let (by, session) = (context.caller(&call), call.session());
    call.unary(async |mut request: ProclaimRequest| {
        if let Some(leader) = &mut request.leader {
            ensure_lease(&context, &by, session.await, &mut leader.lease).boxed().await?;
        }
        context.member.proclaim(&by, request).await
    })
    .await;
}

/// Grants a lease if `lease` is 0. The grant is subject to the caller's limits, like one that the
/// client requests itself.
async fn ensure_lease(
    context: &CallContext,
    by: &Caller,
    session: Option<Arc<CallerSession>>,
    lease: &mut i64,
) -> Result<(), Error> {
    if *lease != 0 {
        return Ok(());
    }
    let (mut grant, mut permit) = (LeaseGrantRequest::default(), Permit::default());
    let class = RequestClass::classify(Cost::ByRequest, &mut grant, 0);
    permit.acquire(session, class).await?;
    let granted = context.member.grant_session(by, grant.id).await;
    match &granted {
        Ok(_) => permit.record_success(&|| 0),
        Err(error) => permit.record_failure(error),
    }
    *lease = granted?;
    Ok(())
}
