//! Tests requests that are valid but that client libraries seldom send.

use anyhow::{Context, Result};
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::{
    PutRequest, RangeRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::grpc::{KvClient, WatchClient};
use coracle_tests::wait::DEADLINE;
use prost::Message;
use tokio::time::timeout;
use tokio_stream::StreamExt;
use tonic::Streaming;

/// Unknown fields from newer clients are ignored. An unknown sort order is preserved as a number,
/// so that the server can reject it.
#[test]
fn w_10_unknown_fields_and_enum_values_are_tolerated() -> Result<()> {
    let mut bytes = PutRequest { key: "key".into(), ..Default::default() }.encode_to_vec();
    // Unknown field 99 with the varint value 7.
    bytes.extend([0x98, 0x06, 0x07]);
    assert_eq!(PutRequest::decode(&*bytes)?.key, "key");
    // Field 5 is the sort order.
    assert_eq!(RangeRequest::decode(&[0x28, 77][..])?.sort_order, 77);
    Ok(())
}

/// A watch continues after its client has closed the stream of requests.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn watch_19_a_half_closed_stream_continues() -> Result<()> {
    for kind in [ServerKind::Etcd, ServerKind::Coracle] {
        let cluster = tokio::task::block_in_place(|| Cluster::start(kind, 1))?;
        let mut watch = WatchClient::connect(cluster.endpoint(0)).await?;
        let create = WatchCreateRequest { key: "key".into(), ..Default::default() };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        // The request stream is half-closed after the first request.
        let replies = watch.watch(tokio_stream::iter([request])).await;
        let mut replies = replies.with_context(|| format!("{kind:?}"))?.into_inner();
        assert!(next_response(&mut replies).await?.created, "{kind:?}");
        let mut kv = KvClient::connect(cluster.endpoint(0)).await?;
        for value in ["one", "two"] {
            let put = PutRequest { key: "key".into(), value: value.into(), ..Default::default() };
            kv.put(put).await?;
            let events = next_response(&mut replies).await?.events;
            let seen = events.first().and_then(|event| event.kv.as_ref()).map(|kv| &kv.value[..]);
            assert_eq!(seen, Some(value.as_bytes()), "{kind:?}");
        }
    }
    Ok(())
}

async fn next_response(replies: &mut Streaming<WatchResponse>) -> Result<WatchResponse> {
    let reply = timeout(DEADLINE, replies.next()).await.context("no reply in time")?;
    reply.context("the stream ended")?.context("the stream failed")
}
