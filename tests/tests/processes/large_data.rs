//! Compares large responses, and the hashes of large values, with etcd's.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use coracle_core::api::etcdserverpb::request_op::Request as Op;
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::*;
use coracle_core::api::mvccpb::Event;
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::grpc::WatchClient;
use coracle_tests::http::HttpClient;
use coracle_tests::member::DEFAULT_ELECTION_TIMEOUT;
use coracle_tests::raw::RawClient;
use coracle_tests::side_by_side::{normalise_json, start_both};
use futures_util::{StreamExt, stream};
use prost::Message;
use serde_json::Value;
use tonic::transport::Channel;

const KEY_COUNT: usize = 600;

pub(crate) async fn call<A: Message + Default>(
    to: &RawClient,
    method: &str,
    request: impl Message,
) -> Result<A> {
    let path = format!("/etcdserverpb.{method}");
    Ok(A::decode(to.call(&path, request.encode_to_vec().into()).await?)?)
}

/// Puts every `step`th key, with a value of up to 12 kB.
async fn put_large_values(client: &RawClient, step: usize) -> Result<()> {
    let numbers: Vec<usize> = (0..KEY_COUNT).step_by(step).collect();
    for numbers in numbers.chunks(20) {
        let put = |n: usize| PutRequest {
            key: format!("k{n:03}").into(),
            value: vec![(n + step) as u8; [0, 12_000, 300, 2_500, 7_000][(n + step) % 5]].into(),
            ..Default::default()
        };
        let op = |n: &usize| RequestOp { request: Some(Op::RequestPut(put(*n))) };
        let txn = TxnRequest { success: numbers.iter().map(op).collect(), ..Default::default() };
        call::<TxnResponse>(client, "KV/Txn", txn).await?;
    }
    Ok(())
}

/// Returns the responses to range requests over gRPC and over the JSON gateway, and the KV hash.
async fn collect_responses(cluster: &Cluster) -> Result<(Vec<RangeResponse>, Vec<Value>, u32)> {
    let client = RawClient::connect(cluster.endpoint(0)).await?;
    let mut ranges = Vec::new();
    for (limit, revision) in [(0, 0), (0, 40), (299, 0), (600, 0)] {
        for (keys_only, sort_order) in [(false, 0), (true, 0), (false, 2)] {
            let (key, range_end) = (Bytes::from("k"), Bytes::from("l"));
            let request = RangeRequest {
                key,
                range_end,
                limit,
                revision,
                keys_only,
                sort_order,
                ..<_>::default()
            };
            let response = call(&client, "KV/Range", request).await?;
            ranges.push(RangeResponse { header: None, ..response });
        }
    }
    let (mut http, mut texts) = (HttpClient::new(&cluster.client_address(0)), Vec::new());
    // For one of these limits, a response chunk ends exactly at the last key-value pair.
    for limit in [0].into_iter().chain(115..130) {
        let range = format!(r#"{{"key":"aw==","range_end":"bA==","limit":{limit}}}"#);
        texts.push(normalise_json(&http.post("/v3/kv/range", &range).await?.json()));
    }
    let txn = r#"{"success":[{"request_range":{"key":"aw==","range_end":"bA=="}}]}"#;
    texts.push(normalise_json(&http.post("/v3/kv/txn", txn).await?.json()));
    ensure!(texts[0]["kvs"].as_array().map(Vec::len) == Some(KEY_COUNT));
    let hash: HashKvResponse =
        call(&client, "Maintenance/HashKV", HashKvRequest::default()).await?;
    Ok((ranges, texts, hash.hash))
}

/// Returns the watch events from revision 39 on, with their previous values. They arrive in large
/// responses.
async fn watch_history(cluster: &Cluster) -> Result<Vec<Event>> {
    let (key, range_end) = (Bytes::from("k"), Bytes::from("l"));
    let create =
        WatchCreateRequest { key, range_end, start_revision: 39, prev_kv: true, ..<_>::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut client =
        WatchClient::connect(cluster.endpoint(0)).await?.max_decoding_message_size(1 << 30);
    let mut responses =
        client.watch(stream::iter([request]).chain(stream::pending())).await?.into_inner();
    let mut events: Vec<Event> = Vec::new();
    while events.last().and_then(|event| event.kv.as_ref()).is_none_or(|kv| kv.key != "k597") {
        events.extend(responses.message().await?.context("the watch has ended")?.events);
    }
    Ok(events)
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn kv_01_large_responses_and_hashes_match_etcd() -> Result<()> {
    let (etcd, mut coracle) = start_both(&[])?;
    for cluster in [&etcd, &coracle] {
        let client = RawClient::connect(cluster.endpoint(0)).await?;
        for step in [1, 2, 3] {
            put_large_values(&client, step).await?;
        }
        let compact = CompactionRequest { revision: 38, physical: true };
        call::<CompactionResponse>(&client, "KV/Compact", compact).await?;
    }
    let expected = collect_responses(&etcd).await?;
    ensure!(watch_history(&coracle).await? == watch_history(&etcd).await?, "the events differ");
    ensure!(collect_responses(&coracle).await? == expected, "before the restart");
    // After a restart, every value is read from disk.
    coracle.stop(0)?;
    coracle.restart(0)?;
    coracle.wait_healthy()?;
    ensure!(collect_responses(&coracle).await? == expected, "after the restart");
    let metrics = HttpClient::new(&coracle.client_address(0)).get("/metrics").await?.text();
    for name in ["coracle_disk_db_bytes ", "coracle_disk_free_bytes "] {
        let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.parse::<f64>().ok());
        ensure!(value.is_some_and(|bytes| bytes > 2e6), "{name}: {value:?}");
    }
    Ok(())
}

#[tokio::test]
async fn a_request_above_64_mib_reaches_all_members_even_if_one_is_down() -> Result<()> {
    // The long election timeout also extends the request timeout, for busy machines.
    let mut cluster = Cluster::start_with(
        ServerKind::Coracle,
        3,
        &["--max-request-bytes=100000000", "--election-timeout=20000"],
    )?;
    let client = RawClient::connect(cluster.endpoint(0)).await?;
    let put = PutRequest { key: "large".into(), value: vec![1; 65 << 20].into(), ..<_>::default() };
    call::<PutResponse>(&client, "KV/Put", put.clone()).await?;
    for index in 0..3 {
        let count = RangeRequest { key: "large".into(), count_only: true, ..<_>::default() };
        let member = RawClient::connect(cluster.endpoint(index)).await?;
        ensure!(call::<RangeResponse>(&member, "KV/Range", count).await?.count == 1);
    }
    cluster.stop(2)?;
    call::<PutResponse>(&client, "KV/Put", PutRequest { key: "missed".into(), ..put }).await?;
    cluster.restart(2)?;
    cluster.wait_healthy()?;
    let count = RangeRequest { key: "missed".into(), count_only: true, ..<_>::default() };
    let returned = RawClient::connect(cluster.endpoint(2)).await?;
    ensure!(call::<RangeResponse>(&returned, "KV/Range", count).await?.count == 1);
    Ok(())
}

#[tokio::test]
async fn watch_finishes_a_large_response_before_reporting_leader_loss() -> Result<()> {
    let mut cluster = Cluster::start_with(ServerKind::Coracle, 2, &[DEFAULT_ELECTION_TIMEOUT])?;
    let client = RawClient::connect(cluster.endpoint(0)).await?;
    put_large_values(&client, 1).await?;
    let watch = async |key: &'static str| {
        let endpoint =
            Channel::from_shared(cluster.endpoint(0))?.initial_stream_window_size(65_535);
        let create = WatchCreateRequest {
            key: key.into(),
            range_end: "z".into(),
            prev_kv: true,
            ..<_>::default()
        };
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let mut request = tonic::Request::new(stream::iter([create]));
        request.metadata_mut().insert("hasleader", "true".parse()?);
        let mut responses =
            WatchClient::new(endpoint.connect().await?).watch(request).await?.into_inner();
        responses.message().await?;
        anyhow::Ok(responses)
    };
    let mut unread = watch("k").await?;
    let mut idle = watch("x").await?;
    let all = DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
    call::<DeleteRangeResponse>(&client, "KV/DeleteRange", all).await?;
    cluster.kill(1)?;
    assert_eq!(idle.message().await.unwrap_err().message(), "etcdserver: no leader");
    assert_eq!(unread.message().await?.context("the deletions")?.events.len(), KEY_COUNT);
    assert_eq!(unread.message().await.unwrap_err().message(), "etcdserver: no leader");
    Ok(())
}
