//! Tests a watcher that reads one response for longer than compaction's stalled-watcher timeout.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::*;
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::grpc::WatchClient;
use coracle_tests::raw::RawClient;
use futures_util::{FutureExt, stream};
use tonic::transport::Channel;

use crate::large_data::call;

const PUT_COUNT: usize = 140;

#[tokio::test]
async fn watch_09_a_client_that_reads_one_response_slowly_survives_a_compaction() -> Result<()> {
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &[])?;
    let client = RawClient::connect(cluster.endpoint(0)).await?;
    let put = PutRequest { key: "k".into(), value: vec![7; 100_000].into(), ..<_>::default() };
    for _ in 0..PUT_COUNT {
        call::<PutResponse>(&client, "KV/Put", put.clone()).await?;
    }
    let endpoint = Channel::from_shared(cluster.endpoint(0))?.initial_stream_window_size(65_535);
    let create = WatchCreateRequest { key: "k".into(), start_revision: 2, ..<_>::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut watch = WatchClient::new(endpoint.connect().await?);
    let mut responses = watch.watch(stream::iter([create])).await?.into_inner();
    responses.message().await?;

    let mut received = Vec::new();
    for round in 0..25 {
        tokio::time::sleep(Duration::from_millis(1_200)).await;
        if round == 0 {
            let compact = CompactionRequest { revision: PUT_COUNT as i64 + 1, physical: false };
            call::<CompactionResponse>(&client, "KV/Compact", compact).await?;
        }
        // Each poll consumes at most one HTTP/2 flow-control window of data.
        received.extend(responses.message().now_or_never().transpose()?.flatten());
    }
    let mut events: usize = received.iter().map(|response| response.events.len()).sum();
    while events < PUT_COUNT {
        let response = responses.message().await?.context("the stream has ended")?;
        ensure!(!response.canceled, "cancelled after {events} events");
        events += response.events.len();
    }
    Ok(())
}
