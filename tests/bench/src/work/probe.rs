//! A client that makes small requests beside the large work, and notes its longest waits.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use coracle_api::etcdserverpb as pb;
use prost::Message;
use tokio::time::sleep;

use crate::client::{Connection, Rpc, framed};
use crate::load::block_on;

const PAUSE: Duration = Duration::from_millis(10);
const LEASE_SECONDS: i64 = 5;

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
