//! Clients that send small requests during a bulk operation: a steady load of puts, and a probe
//! that records its maximum latencies.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use coracle_api::etcdserverpb as pb;
use prost::Message;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep};

use crate::client::{Connection, Rpc, framed};
use crate::load::{block_on, connect};

const PROBE_INTERVAL: Duration = Duration::from_millis(10);
const LEASE_TTL_SECONDS: i64 = 5;
/// The workload attempts 1,000 puts per second, whether earlier ones have finished or not.
const PUT_INTERVAL: Duration = Duration::from_millis(1);

/// For each request type, the longest time until a request succeeded, including retries.
pub(super) struct MaxLatencies {
    /// A serializable get.
    pub(super) get: Duration,
    pub(super) put: Duration,
    pub(super) renewal: Duration,
    pub(super) has_lost_lease: bool,
}

/// Sends gets, puts and lease keep-alives, with one of each in flight, until `is_done` is set.
pub(super) fn run(endpoint: SocketAddr, is_done: &AtomicBool) -> Result<MaxLatencies> {
    block_on(async {
        let connection = Connection::open(endpoint).await?;
        let grant = pb::LeaseGrantRequest { ttl: LEASE_TTL_SECONDS, id: 0 };
        let lease: pb::LeaseGrantResponse = connection.unary(Rpc::LeaseGrant, &grant).await?;
        let get = pb::RangeRequest { key: "probe".into(), serializable: true, ..<_>::default() };
        let put = pb::PutRequest { key: "probe".into(), ..Default::default() };
        let mut has_lost_lease = false;
        let renew = async || {
            let request = framed(&pb::LeaseKeepAliveRequest { id: lease.id });
            let (_open, mut responses) = connection.stream(Rpc::LeaseKeepAlive, request).await?;
            let response = responses.next().await?.context("a renewal without a response")?;
            has_lost_lease |= pb::LeaseKeepAliveResponse::decode(response)?.ttl <= 0;
            Ok(())
        };
        let (get, put, renewal) = tokio::join!(
            max_latency(is_done, async || connection.unary(Rpc::Range, &get).await),
            max_latency(is_done, async || connection.unary(Rpc::Put, &put).await),
            max_latency(is_done, renew),
        );
        Ok(MaxLatencies { get, put, renewal, has_lost_lease })
    })
}

/// Sends puts to `endpoints` round-robin until `is_done` is set. Returns the number of failures.
pub(super) fn background_puts(endpoints: &[SocketAddr], is_done: &AtomicBool) -> Result<usize> {
    block_on(async {
        let connections = connect(endpoints, endpoints.len()).await?;
        let put = framed(&pb::PutRequest { key: "load".into(), ..Default::default() });
        let (mut ticks, mut puts) = (interval(PUT_INTERVAL), JoinSet::new());
        for connection in connections.iter().cycle() {
            ticks.tick().await;
            if is_done.load(Ordering::Relaxed) {
                break;
            }
            let (mut rpc_client, put) = (connection.unary_client(Rpc::Put)?, put.clone());
            puts.spawn(async move { rpc_client.call(put).await.is_err() });
        }
        Ok(puts.join_all().await.into_iter().filter(|has_failed| *has_failed).count())
    })
}

/// Repeats `request` and returns its maximum latency. After a failure, the clock keeps running
/// until a later attempt succeeds.
async fn max_latency(
    is_done: &AtomicBool,
    mut request: impl AsyncFnMut() -> Result<()>,
) -> Duration {
    let mut longest = Duration::ZERO;
    let mut since = Instant::now();
    while !is_done.load(Ordering::Relaxed) {
        let has_succeeded = request().await.is_ok();
        longest = longest.max(since.elapsed());
        sleep(PROBE_INTERVAL).await;
        if has_succeeded {
            since = Instant::now();
        }
    }
    longest
}
