//! The calls of locks and elections that grant a lease if their client brings none.

use std::sync::Arc;

use coracle_core::api::etcdserverpb::LeaseGrantRequest;
use coracle_core::api::v3electionpb::{CampaignRequest, ProclaimRequest};
use coracle_core::api::v3lockpb::LockRequest;
use coracle_core::auth::Caller;
use coracle_core::error::Error;
use coracle_core::rpcs::Cost;
use futures_util::FutureExt;

use super::Context;
use crate::callers::{Demand, Pass, Session};
use crate::front::call::Call;

pub(super) async fn lock(context: Context, call: Call) {
    let (by, session) = (context.caller(&call), call.session());
    call.unary(async |mut request: LockRequest| {
        ensure_lease(&context, &by, session.await, &mut request.lease).boxed().await?;
        context.member.lock(&by, request).await
    })
    .await;
}

pub(super) async fn campaign_in(context: Context, call: Call) {
    let (by, session) = (context.caller(&call), call.session());
    call.unary(async |mut request: CampaignRequest| {
        ensure_lease(&context, &by, session.await, &mut request.lease).boxed().await?;
        context.member.campaign_in(&by, request).await
    })
    .await;
}

pub(super) async fn proclaim(context: Context, call: Call) {
    let (by, session) = (context.caller(&call), call.session());
    call.unary(async |mut request: ProclaimRequest| {
        if let Some(leader) = &mut request.leader {
            ensure_lease(&context, &by, session.await, &mut leader.lease).boxed().await?;
        }
        context.member.proclaim(&by, request).await
    })
    .await;
}

/// If `lease` is 0, grants one. It passes the caller's limits like a grant of the client's own.
async fn ensure_lease(
    context: &Context,
    by: &Caller,
    session: Option<Arc<Session>>,
    lease: &mut i64,
) -> Result<(), Error> {
    if *lease != 0 {
        return Ok(());
    }
    let (mut grant, mut pass) = (LeaseGrantRequest::default(), Pass::default());
    let demand = Demand::of(Cost::ByRequest, &mut grant, 0);
    pass.enter(session, demand).await?;
    let granted = context.member.grant_session(by, grant.id).await;
    match &granted {
        Ok(_) => pass.answered(&|| 0),
        Err(error) => pass.failed(error),
    }
    *lease = granted?;
    Ok(())
}
