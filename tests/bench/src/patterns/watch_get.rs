//! The workload `watch-get`: many watchers replay a key's history while one client reads that key.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use coracle_api::etcdserverpb::watch_request::RequestUnion;
use coracle_api::etcdserverpb::{
    PutRequest, PutResponse, RangeRequest, RangeResponse, WatchCreateRequest, WatchRequest,
    WatchResponse,
};
use futures_util::future::try_join_all;
use hdrhistogram::Histogram;
use prost::Message;

use super::requests::measure_run;
use crate::client::{CALL_TIMEOUT, Connection, Rpc, framed};
use crate::cluster::Cluster;
use crate::load::{RunResult, block_on, connect, histogram};

const KEY: &str = "watched";
const STREAMS: usize = 10;
const WATCHERS_PER_STREAM: usize = 1_000;
const EVENTS: usize = 8;
/// Both systems get the same number of gets, so that their p99 covers the same time.
const GETS: u32 = 1_000;
const GET_INTERVAL: Duration = Duration::from_millis(2);

/// Runs the workload. Each watcher counts as one operation; the latencies are those of the gets.
pub(super) fn run(cluster: &Cluster) -> Result<RunResult> {
    let endpoints = cluster.endpoints_leader_first()?;
    block_on(async {
        let connections = connect(&endpoints, STREAMS).await?;
        let put = PutRequest { key: KEY.into(), value: "value".into(), ..Default::default() };
        for _ in 0..EVENTS {
            connections[0].unary::<PutResponse>(Rpc::Put, &put).await?;
        }
        let all = async {
            // The gets run on a separate thread, so that decoding events on this one does not delay
            // them.
            let endpoint = endpoints[0];
            let gets = std::thread::spawn(move || block_on(get(endpoint)));
            let watchers = try_join_all(connections.iter().map(watch));
            tokio::time::timeout(CALL_TIMEOUT, watchers).await.context("events are missing")??;
            gets.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        };
        measure_run(cluster, (STREAMS * WATCHERS_PER_STREAM) as u64, all).await
    })
}

async fn get(endpoint: SocketAddr) -> Result<Histogram<u64>> {
    let connection = Connection::open(endpoint).await?;
    let request = RangeRequest { key: KEY.into(), serializable: true, ..Default::default() };
    let mut latency = histogram()?;
    for _ in 0..GETS {
        let started = Instant::now();
        let found: RangeResponse = connection.unary(Rpc::Range, &request).await?;
        ensure!(found.count == 1, "the watched key is missing");
        latency.record(started.elapsed().as_nanos() as u64)?;
        tokio::time::sleep_until((started + GET_INTERVAL).into()).await;
    }
    Ok(latency)
}

async fn watch(connection: &Connection) -> Result<()> {
    let create = WatchCreateRequest { key: KEY.into(), start_revision: 1, ..Default::default() };
    let create = framed(&WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
    let requests = create.repeat(WATCHERS_PER_STREAM).into();
    let (_open, mut responses) = connection.stream(Rpc::Watch, requests).await?;
    let mut events = 0;
    while events < WATCHERS_PER_STREAM * EVENTS {
        let response = WatchResponse::decode(responses.next().await?.context("a watch ended")?)?;
        ensure!(!response.canceled, "a watch was cancelled: {}", response.cancel_reason);
        events += response.events.len();
    }
    Ok(())
}
