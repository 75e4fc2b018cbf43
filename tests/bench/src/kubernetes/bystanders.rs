//! Clients that send small requests and keep leases alive, to measure how much large requests delay
//! them.
//!
//! They have their own thread and connections, so that receiving large responses in this program
//! does not count as their latency.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use coracle_api::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    PutRequest, PutResponse, RangeRequest, RangeResponse,
};
use futures_util::future::{join, join_all};
use hdrhistogram::Histogram;
use tokio::task::spawn_local;

use super::store::Target;
use crate::client::{CALL_TIMEOUT, Connection, Rpc};
use crate::load::{block_on, histogram};
use crate::schedule::Schedule;

/// Requests per second; gets and puts alternate.
const RATE: f64 = 200.0;
const LEASES: usize = 20;
const TTL: i64 = 5;
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
const KEY: Bytes = Bytes::from_static(b"/bystander");
const VALUE: Bytes = Bytes::from_static(&[b'v'; 256]);

/// The latencies and failures that the clients observed.
pub(super) struct BystanderStats {
    /// Latency in nanoseconds, from each request's scheduled time until its response or failure.
    pub(super) latency: Histogram<u64>,
    /// Gets and puts that failed.
    pub(super) failed: usize,
    pub(super) expired_leases: usize,
}

pub(super) struct Bystanders {
    endpoint: SocketAddr,
    leases: Vec<i64>,
}

impl Bystanders {
    /// Puts the key and grants the leases; [`Bystanders::run`] must be called immediately
    /// afterwards.
    pub(super) fn prepare(target: &Target) -> Result<Bystanders> {
        target.unary::<PutResponse>(Rpc::Put, &put())?;
        let grant = |_| {
            let request = LeaseGrantRequest { ttl: TTL, id: 0 };
            Ok(target.unary::<LeaseGrantResponse>(Rpc::LeaseGrant, &request)?.id)
        };
        let leases = (0..LEASES).map(grant).collect::<Result<_>>()?;
        Ok(Bystanders { endpoint: target.endpoint, leases })
    }

    /// Sends requests and renews the leases until the flag is set.
    pub(super) fn run(&self, is_done: &AtomicBool) -> Result<BystanderStats> {
        let is_over = || is_done.load(Ordering::Relaxed);
        block_on(async {
            let for_requests = Connection::open(self.endpoint).await?;
            let for_leases = Connection::open(self.endpoint).await?;
            let leases =
                self.leases.iter().map(|id| keep_alive_or_expire(&for_leases, *id, &is_over));
            let (outcomes, expired) = join(send(&for_requests, &is_over), join_all(leases)).await;
            let (mut latency, mut failed) = (histogram()?, 0);
            for (elapsed, has_succeeded) in outcomes? {
                latency.record(elapsed.as_nanos() as u64)?;
                failed += usize::from(!has_succeeded);
            }
            let expired_leases = expired.into_iter().filter(|has_expired| *has_expired).count();
            Ok(BystanderStats { latency, failed, expired_leases })
        })
    }
}

fn put() -> PutRequest {
    PutRequest { key: KEY, value: VALUE, ..Default::default() }
}

/// Sends each request at its scheduled time, in a separate task. Returns each request's latency and
/// whether it succeeded.
async fn send(
    connection: &Connection,
    is_over: impl Fn() -> bool,
) -> Result<Vec<(Duration, bool)>> {
    let schedule = Schedule::new(Some(RATE), Instant::now(), 2 * CALL_TIMEOUT);
    let mut calls = Vec::new();
    while let Some(due) = schedule.next().await.filter(|_| !is_over()) {
        let (connection, is_get) = (connection.clone(), calls.len() % 2 == 0);
        calls.push(spawn_local(async move {
            let has_succeeded = request(&connection, is_get).await?;
            anyhow::Ok((due.elapsed(), has_succeeded))
        }));
    }
    schedule.stop();
    join_all(calls).await.into_iter().map(|outcome| outcome?).collect()
}

/// Sends one get or put, and returns whether it succeeded. Reading a wrong value is an error.
async fn request(connection: &Connection, is_get: bool) -> Result<bool> {
    if !is_get {
        return Ok(connection.unary::<PutResponse>(Rpc::Put, &put()).await.is_ok());
    }
    let get = RangeRequest { key: KEY, ..Default::default() };
    let Ok(RangeResponse { kvs, .. }) = connection.unary(Rpc::Range, &get).await else {
        return Ok(false);
    };
    ensure!(matches!(&kvs[..], [one] if one.value == VALUE), "a small get returned a wrong value");
    Ok(true)
}

/// Renews a lease until the workload has finished, and then once more; returns whether it has
/// expired.
async fn keep_alive_or_expire(
    connection: &Connection,
    id: i64,
    is_over: impl Fn() -> bool,
) -> bool {
    let request = LeaseKeepAliveRequest { id };
    loop {
        let is_last = is_over();
        match connection.unary::<LeaseKeepAliveResponse>(Rpc::LeaseKeepAlive, &request).await {
            Ok(response) if response.ttl <= 0 => return true,
            // If the final keep-alive fails, count the lease as expired.
            outcome if is_last => return outcome.is_err(),
            _ => tokio::time::sleep(RENEWAL_INTERVAL).await,
        }
    }
}
