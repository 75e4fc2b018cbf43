//! The streaming RPCs of etcd's services, except watches. Each is subject to client backpressure.

use std::time::{Duration, Instant};

use coracle_core::api::etcdserverpb::{LeaseKeepAliveRequest, RangeRequest, SnapshotRequest};
use coracle_core::api::v3electionpb::LeaderRequest;
use coracle_core::auth::Caller;
use coracle_core::error::Error;
use coracle_core::node::KeepAliveStep;
use coracle_core::platform::yield_now;
use prost::Message;

use super::CallContext;
use crate::callers::WatcherPermits;
use crate::front::call::{RequestReceiver, ResponseSender, StreamAbort};

pub(super) async fn range_stream(
    context: &CallContext,
    by: Caller,
    request: RangeRequest,
    responses: &mut ResponseSender,
) -> Result<(), StreamAbort> {
    let (encoded, began) = (request.encode_to_vec(), Instant::now());
    let mut stream =
        responses.unless_client_gone(context.member.range_stream(&by, request)).await??;
    let took = began.elapsed();
    while let Some(chunk) = stream.next() {
        let chunk = chunk?;
        responses.unless_client_gone(context.throttle(&chunk)).await?;
        responses.send_when_ready(&chunk).await?;
        yield_now().await;
    }
    if let Some(client) = &responses.client {
        client.record_range_stream(&encoded, responses.sent_bytes as usize, took);
    }
    Ok(())
}

pub(super) async fn snapshot(
    context: &CallContext,
    by: Caller,
    _: SnapshotRequest,
    responses: &mut ResponseSender,
) -> Result<(), StreamAbort> {
    let mut snapshot = responses.unless_client_gone(context.member.snapshot(&by)).await??;
    // Write the audit record before the first byte is sent, because an incomplete download also
    // discloses data.
    if let Some(audit) = responses.audit.take() {
        audit.report_success().await;
    }
    while let Some(blob) = responses.unless_client_gone(snapshot.next()).await? {
        let blob = blob?;
        responses.unless_client_gone(context.throttle(&blob)).await?;
        responses.send_when_ready(&blob).await?;
    }
    Ok(())
}

/// Streams each leader of the election until the client disconnects.
pub(super) async fn observe(
    context: &CallContext,
    by: Caller,
    request: LeaderRequest,
    responses: &mut ResponseSender,
) -> Result<(), StreamAbort> {
    let mut watchers = WatcherPermits::new(context.session.clone());
    watchers.add()?;
    let mut observer = context.member.observe(by, request);
    let leaders = async {
        loop {
            let leader = responses.unless_client_gone(observer.next()).await??;
            responses.send_when_ready(&leader).await?;
        }
    };
    context.abort_on_leader_loss(leaders).await
}

/// Responds to each keep-alive in order, until the client closes its side of the stream (LEASE-05).
pub(super) async fn lease_keep_alive(
    context: &CallContext,
    by: Caller,
    mut requests: RequestReceiver<LeaseKeepAliveRequest>,
    responses: &mut ResponseSender,
) -> Result<(), StreamAbort> {
    let renewals = async {
        let mut renewals = context.member.keep_alive(&by);
        loop {
            let request = async {
                Some(requests.next().await?.map_err(|it| Error::Other(it.code, it.message)))
            };
            let response = match responses.unless_client_gone(renewals.next(request)).await?? {
                KeepAliveStep::RequestRead => continue,
                KeepAliveStep::Respond(response) => response,
                KeepAliveStep::End => return Ok(()),
            };
            if let Some(client) = responses.client.as_mut().filter(|_| response.ttl > 0) {
                client.record_renewal(response.id);
            }
            if let Some(session) = &context.session {
                session.keep_open_for(Duration::from_secs(response.ttl.max(0) as u64));
            }
            responses.send_when_ready(&response).await?;
        }
    };
    context.abort_on_leader_loss(renewals).await
}
