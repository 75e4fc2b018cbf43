//! The streams of etcd's services, except watches. Each sends as fast as its client reads.

use std::time::{Duration, Instant};

use coracle_core::api::etcdserverpb::{LeaseKeepAliveRequest, RangeRequest, SnapshotRequest};
use coracle_core::api::v3electionpb::LeaderRequest;
use coracle_core::auth::Caller;
use coracle_core::error::Error;
use coracle_core::node::KeepAliveStep;
use coracle_core::platform::yield_now;
use prost::Message;

use super::Context;
use crate::audit::Operations;
use crate::callers::Watchers;
use crate::front::call::{Abort, Requests, Responses};

pub(super) async fn range_stream(
    context: &Context,
    by: Caller,
    request: RangeRequest,
    responses: &mut Responses,
) -> Result<(), Abort> {
    let (encoded, began) = (request.encode_to_vec(), Instant::now());
    let mut stream = responses.unless_gone(context.member.range_stream(&by, request)).await??;
    let took = began.elapsed();
    while let Some(piece) = stream.next() {
        let piece = piece?;
        responses.unless_gone(context.pace(&piece)).await?;
        responses.send_when_ready(&piece).await?;
        yield_now().await;
    }
    if let Some(holder) = &responses.holder {
        holder.ranged(&encoded, responses.sent_bytes as usize, took);
    }
    Ok(())
}

pub(super) async fn snapshot(
    context: &Context,
    by: Caller,
    _: SnapshotRequest,
    responses: &mut Responses,
) -> Result<(), Abort> {
    let mut snapshot = responses.unless_gone(context.member.snapshot(&by)).await??;
    // Before the first byte, because an incomplete download also discloses data.
    responses.audit.take().iter().for_each(|audit| audit.report(&Operations::default, None));
    while let Some(blob) = responses.unless_gone(snapshot.next()).await? {
        let blob = blob?;
        responses.unless_gone(context.pace(&blob)).await?;
        responses.send_when_ready(&blob).await?;
    }
    Ok(())
}

/// Sends every leader until the client leaves.
pub(super) async fn observe(
    context: &Context,
    by: Caller,
    request: LeaderRequest,
    responses: &mut Responses,
) -> Result<(), Abort> {
    let mut watchers = Watchers::new(context.session.clone());
    watchers.add()?;
    let mut observer = context.member.observe(by, request);
    let leaders = async {
        loop {
            let leader = responses.unless_gone(observer.next()).await??;
            responses.send_when_ready(&leader).await?;
        }
    };
    context.unless_leader_lost(leaders).await
}

/// Answers each request in order, until the client finishes its side (LEASE-05).
pub(super) async fn lease_keep_alive(
    context: &Context,
    by: Caller,
    mut requests: Requests<LeaseKeepAliveRequest>,
    responses: &mut Responses,
) -> Result<(), Abort> {
    let renewals = async {
        let mut renewals = context.member.keep_alive(&by);
        loop {
            let request = async {
                Some(requests.next().await?.map_err(|it| Error::Other(it.code, it.message)))
            };
            let response = match responses.unless_gone(renewals.next(request)).await?? {
                KeepAliveStep::Read => continue,
                KeepAliveStep::Answer(response) => response,
                KeepAliveStep::End => return Ok(()),
            };
            if let Some(holder) = responses.holder.as_mut().filter(|_| response.ttl > 0) {
                holder.renewed(response.id);
            }
            if let Some(session) = &context.session {
                session.keep_open_for(Duration::from_secs(response.ttl.max(0) as u64));
            }
            responses.send_when_ready(&response).await?;
        }
    };
    context.unless_leader_lost(renewals).await
}
