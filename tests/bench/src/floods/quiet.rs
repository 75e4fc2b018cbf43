//! The quiet client, which sends a few small requests and keeps leases alive.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use coracle_api::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    RangeRequest,
};
use futures_util::future::{join, join_all};
use prost::Message;
use tokio::time::{Instant, sleep, sleep_until};

use crate::client::{Connection, Rpc, framed};

pub(super) const KEY: &str = "quiet";
const REQUEST_INTERVAL: Duration = Duration::from_millis(10);
const LEASES: usize = 10;

pub(super) struct QuietStats {
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
    pub(super) failed: usize,
    pub(super) lost_leases: usize,
}

struct Sample {
    latency: Duration,
    has_failed: bool,
}

pub(super) async fn run(member: SocketAddr, length: Duration) -> Result<QuietStats> {
    let connection = &Connection::open(member).await?;
    let started = Instant::now();
    let count = length.div_duration_f64(REQUEST_INTERVAL) as u32;
    let requests = (0..count).map(|number| async move {
        let due = started + REQUEST_INTERVAL * number;
        sleep_until(due).await;
        let has_failed = request(connection, number).await.is_err();
        Sample { latency: due.elapsed(), has_failed }
    });
    let leases = (0..LEASES).map(|_| keep_lease_alive(connection, started + length));
    let (mut samples, leases) = join(join_all(requests), join_all(leases)).await;
    samples.sort_by_key(|sample| sample.latency);
    let percentile = |rank: usize| samples[samples.len() * rank / 100].latency.as_secs_f64() * 1e3;
    Ok(QuietStats {
        p50_ms: percentile(50),
        p99_ms: percentile(99),
        failed: samples.iter().filter(|sample| sample.has_failed).count(),
        lost_leases: leases.iter().filter(|kept| !matches!(kept, Ok(true))).count(),
    })
}

async fn request(connection: &Connection, number: u32) -> Result<usize> {
    if number.is_multiple_of(2) {
        return connection
            .unary_client(Rpc::Put)?
            .call(super::flood::put_request(KEY.into(), 100))
            .await;
    }
    let read = RangeRequest { key: KEY.into(), ..Default::default() };
    connection.unary_client(Rpc::Range)?.call(framed(&read)).await
}

async fn keep_lease_alive(connection: &Connection, until: Instant) -> Result<bool> {
    let lease: LeaseGrantResponse =
        connection.unary(Rpc::LeaseGrant, &LeaseGrantRequest { ttl: 3, id: 0 }).await?;
    let renewal = framed(&LeaseKeepAliveRequest { id: lease.id });
    let (mut sender, mut responses) =
        connection.stream(Rpc::LeaseKeepAlive, renewal.clone()).await?;
    loop {
        let response = responses.next().await?.context("the renewals have ended")?;
        let exists = LeaseKeepAliveResponse::decode(response)?.ttl > 0;
        if !exists || Instant::now() >= until {
            return Ok(exists);
        }
        sleep(Duration::from_secs(1)).await;
        sender.send_data(renewal.clone(), false)?;
    }
}
