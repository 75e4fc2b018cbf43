//! The client that makes a few small requests, and keeps leases.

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
const PAUSE: Duration = Duration::from_millis(10);
const LEASES: usize = 10;

pub(super) struct Figures {
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
    pub(super) failed: usize,
    pub(super) lost_leases: usize,
}

struct Answer {
    took: Duration,
    has_failed: bool,
}

pub(super) async fn run(member: SocketAddr, length: Duration) -> Result<Figures> {
    let connection = &Connection::open(member).await?;
    let began = Instant::now();
    let count = length.div_duration_f64(PAUSE) as u32;
    let requests = (0..count).map(|number| async move {
        let due = began + PAUSE * number;
        sleep_until(due).await;
        let has_failed = request(connection, number).await.is_err();
        Answer { took: due.elapsed(), has_failed }
    });
    let leases = (0..LEASES).map(|_| keeps_lease(connection, began + length));
    let (mut answers, leases) = join(join_all(requests), join_all(leases)).await;
    answers.sort_by_key(|answer| answer.took);
    let percentile = |rank: usize| answers[answers.len() * rank / 100].took.as_secs_f64() * 1e3;
    Ok(Figures {
        p50_ms: percentile(50),
        p99_ms: percentile(99),
        failed: answers.iter().filter(|answer| answer.has_failed).count(),
        lost_leases: leases.iter().filter(|kept| !matches!(kept, Ok(true))).count(),
    })
}

async fn request(connection: &Connection, number: u32) -> Result<usize> {
    if number.is_multiple_of(2) {
        return connection.caller(Rpc::Put)?.call(super::flood::put(KEY.into(), 100)).await;
    }
    let read = RangeRequest { key: KEY.into(), ..Default::default() };
    connection.caller(Rpc::Range)?.call(framed(&read)).await
}

async fn keeps_lease(connection: &Connection, until: Instant) -> Result<bool> {
    let lease: LeaseGrantResponse =
        connection.ask(Rpc::LeaseGrant, &LeaseGrantRequest { ttl: 3, id: 0 }).await?;
    let renewal = framed(&LeaseKeepAliveRequest { id: lease.id });
    let (mut sender, mut answers) = connection.stream(Rpc::LeaseKeepAlive, renewal.clone()).await?;
    loop {
        let answer = answers.next().await?.context("the renewals have ended")?;
        let exists = LeaseKeepAliveResponse::decode(answer)?.ttl > 0;
        if !exists || Instant::now() >= until {
            return Ok(exists);
        }
        sleep(Duration::from_secs(1)).await;
        sender.send_data(renewal.clone(), false)?;
    }
}
