//! The client that floods a member.

use std::cell::Cell;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use coracle_api::etcdserverpb::watch_request::RequestUnion;
use coracle_api::etcdserverpb::{
    LeaseGrantRequest, PutRequest, RangeRequest, WatchCreateRequest, WatchRequest,
};
use futures_util::TryStreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;

use crate::client::{Connection, Rpc, framed};

pub(super) const LARGE_VALUE_BYTES: usize = 300_000;
pub(super) const LIST_BYTES: usize = LIST_KEY_COUNT * LIST_VALUE_BYTES;
const LIST_KEY_COUNT: usize = 1_000;
const LIST_VALUE_BYTES: usize = 5_000;
const WATCHERS_PER_STREAM: usize = 1_500;
/// Each client of the connection flood keeps this many connections open, and then replaces its
/// oldest.
const OPEN_CONNECTIONS_PER_CLIENT: usize = 100;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Flood {
    SmallPuts,
    LargePuts,
    Lists,
    Watchers,
    Leases,
    Connections,
}

impl Flood {
    pub(super) const ALL: [Flood; 6] = [
        Flood::SmallPuts,
        Flood::LargePuts,
        Flood::Lists,
        Flood::Watchers,
        Flood::Leases,
        Flood::Connections,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Flood::SmallPuts => "small puts: 256 bytes, 4,000 concurrent",
            Flood::LargePuts => "large puts: 300 kB, 100 concurrent",
            Flood::Lists => "lists of 5 MB, 40 concurrent",
            Flood::Watchers => "30,000 watchers of the quiet client's key (responses)",
            Flood::Leases => "new leases of 5 seconds, 4,000 concurrent",
            Flood::Connections => "new connections with one read each, 4,000 kept open",
        }
    }

    /// The number of clients on each of the flood's 20 connections.
    fn clients_per_connection(self) -> usize {
        match self {
            Flood::SmallPuts | Flood::Leases => 200,
            Flood::LargePuts => 5,
            Flood::Lists | Flood::Connections => 2,
            Flood::Watchers => 1,
        }
    }

    pub(super) async fn prepare(self, member: SocketAddr) -> Result<()> {
        if self == Flood::Lists {
            let mut rpc_client = Connection::open(member).await?.unary_client(Rpc::Put)?;
            for number in 0..LIST_KEY_COUNT {
                rpc_client.call(put_request(format!("listed/{number}"), LIST_VALUE_BYTES)).await?;
            }
        }
        Ok(())
    }

    /// Returns the successful operations per second.
    pub(super) async fn run(self, from: Ipv4Addr, to: SocketAddr, length: Duration) -> Result<f64> {
        let done = &Cell::new(0);
        let clients = FuturesUnordered::new();
        for _ in 0..20 {
            let connection = Connection::open_from(from, to).await?;
            for _ in 0..self.clients_per_connection() {
                let connection = connection.clone();
                let key = format!("flood/{}", clients.len());
                clients.push(async move {
                    let (rpc, request) = match self {
                        Flood::SmallPuts => (Rpc::Put, put_request(key, 256)),
                        Flood::LargePuts => (Rpc::Put, put_request(key, LARGE_VALUE_BYTES)),
                        Flood::Lists => (Rpc::Range, list_request()),
                        Flood::Leases => {
                            (Rpc::LeaseGrant, framed(&LeaseGrantRequest { ttl: 5, id: 0 }))
                        }
                        Flood::Watchers => return watch(&connection, done).await,
                        Flood::Connections => return churn_connections(from, to, done).await,
                    };
                    send_in_loop(&connection, rpc, request, done).await
                });
            }
        }
        timeout(length, clients.try_collect::<()>()).await.unwrap_or(Ok(()))?;
        Ok(done.get() as f64 / length.as_secs_f64())
    }
}

pub(super) fn put_request(key: String, bytes: usize) -> Bytes {
    framed(&PutRequest { key: key.into(), value: vec![7; bytes].into(), ..Default::default() })
}

fn list_request() -> Bytes {
    framed(&RangeRequest {
        key: "listed/".into(),
        range_end: "listed0".into(),
        ..Default::default()
    })
}

/// Sends `request` in a loop. A rejected request is retried immediately.
async fn send_in_loop(
    connection: &Connection,
    rpc: Rpc,
    request: Bytes,
    done: &Cell<u64>,
) -> Result<()> {
    let mut rpc_client = connection.unary_client(rpc)?;
    loop {
        match async { rpc_client.send(request.clone()).await?.discard().await }.await {
            Ok(_) => done.set(done.get() + 1),
            Err(error) if error.is::<h2::Error>() => return Err(error),
            Err(_) => {}
        }
    }
}

async fn watch(connection: &Connection, done: &Cell<u64>) -> Result<()> {
    let create = WatchCreateRequest { key: super::quiet::KEY.into(), ..Default::default() };
    let request =
        framed(&WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
    let requests = request.repeat(WATCHERS_PER_STREAM).into();
    let (_sender, mut responses) = connection.stream(Rpc::Watch, requests).await?;
    while responses.next().await?.is_some() {
        done.set(done.get() + 1);
    }
    Ok(())
}

async fn churn_connections(from: Ipv4Addr, to: SocketAddr, done: &Cell<u64>) -> Result<()> {
    let read = framed(&RangeRequest { key: "none".into(), ..Default::default() });
    let mut kept = vec![None; OPEN_CONNECTIONS_PER_CLIENT];
    for slot in (0..OPEN_CONNECTIONS_PER_CLIENT).cycle() {
        let connection = Connection::open_from(from, to).await?;
        connection.unary_client(Rpc::Range)?.call(read.clone()).await?;
        kept[slot] = Some(connection);
        done.set(done.get() + 1);
    }
    Ok(())
}
