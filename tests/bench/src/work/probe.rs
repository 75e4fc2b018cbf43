//! Clients that make small requests during the large work: a steady load of puts, and a probe that
//! records its longest waits.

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

const PAUSE: Duration = Duration::from_millis(10);
const LEASE_SECONDS: i64 = 5;
/// The load attempts 1,000 puts per second, whether earlier ones have finished or not.
const LOAD_SPACING: Duration = Duration::from_millis(1);

/// The longest time of each kind of request until it succeeded.
pub(super) struct Waits {
    /// A serializable one.
    pub(super) get: Duration,
    pub(super) put: Duration,
    pub(super) renewal: Duration,
    pub(super) has_lost_lease: bool,
}

/// Makes one request of each kind at a time, until `is_done`.
pub(super) fn run(endpoint: SocketAddr, is_done: &AtomicBool) -> Result<Waits> {
    block_on(async {
        let connection = Connection::open(endpoint).await?;
        let grant = pb::LeaseGrantRequest { ttl: LEASE_SECONDS, id: 0 };
        let lease: pb::LeaseGrantResponse = connection.ask(Rpc::LeaseGrant, &grant).await?;
        let get = pb::RangeRequest { key: "probe".into(), serializable: true, ..<_>::default() };
        let put = pb::PutRequest { key: "probe".into(), ..Default::default() };
        let mut has_lost_lease = false;
        let renew = async || {
            let request = framed(&pb::LeaseKeepAliveRequest { id: lease.id });
            let (_open, mut answers) = connection.stream(Rpc::LeaseKeepAlive, request).await?;
            let answer = answers.next().await?.context("a renewal without an answer")?;
            has_lost_lease |= pb::LeaseKeepAliveResponse::decode(answer)?.ttl <= 0;
            Ok(())
        };
        let (get, put, renewal) = tokio::join!(
            longest(is_done, async || connection.ask(Rpc::Range, &get).await),
            longest(is_done, async || connection.ask(Rpc::Put, &put).await),
            longest(is_done, renew),
        );
        Ok(Waits { get, put, renewal, has_lost_lease })
    })
}

/// Attempts puts at all `endpoints` in turn, until `is_done`. Returns how many have failed.
pub(super) fn load(endpoints: &[SocketAddr], is_done: &AtomicBool) -> Result<usize> {
    block_on(async {
        let connections = connect(endpoints, endpoints.len()).await?;
        let put = framed(&pb::PutRequest { key: "load".into(), ..Default::default() });
        let (mut ticks, mut puts) = (interval(LOAD_SPACING), JoinSet::new());
        for connection in connections.iter().cycle() {
            ticks.tick().await;
            if is_done.load(Ordering::Relaxed) {
                break;
            }
            let (mut caller, put) = (connection.caller(Rpc::Put)?, put.clone());
            puts.spawn(async move { caller.call(put).await.is_err() });
        }
        Ok(puts.join_all().await.into_iter().filter(|has_failed| *has_failed).count())
    })
}

/// A request that fails counts until a later one succeeds.
async fn longest(is_done: &AtomicBool, mut request: impl AsyncFnMut() -> Result<()>) -> Duration {
    let mut longest = Duration::ZERO;
    let mut since = Instant::now();
    while !is_done.load(Ordering::Relaxed) {
        let has_succeeded = request().await.is_ok();
        longest = longest.max(since.elapsed());
        sleep(PAUSE).await;
        if has_succeeded {
            since = Instant::now();
        }
    }
    longest
}
