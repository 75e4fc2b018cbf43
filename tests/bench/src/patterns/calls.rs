//! A fixed number of operations from many clients, each of which has one under way.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use coracle_api::etcdserverpb::request_op::Request;
use coracle_api::etcdserverpb::response_op::Response;
use coracle_api::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    PutRequest, PutResponse, RangeRequest, RangeResponse, RequestOp, TxnRequest, TxnResponse,
};
use coracle_api::mvccpb::KeyValue;
use futures_util::future::try_join_all;
use hdrhistogram::Histogram;

use crate::client::{Connection, Rpc};
use crate::cluster::Cluster;
use crate::kubernetes::{guarded_put, puts};
use crate::load::{Outcome, block_on, connect, histogram};
use crate::process;

const KEYS: u64 = 10_000;
const VALUE: &[u8] = &[b'v'; 256];
/// The keys that a reading transaction gets.
const PAGE: u64 = 100;
/// Both systems write their database some time after they have confirmed a put.
const AFTERMATH: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Call {
    Put,
    Range,
    /// Renews the client's lease on a new stream, as Go's `KeepAliveOnce` does.
    KeepAlive,
    /// Reads a key and writes it if it is unchanged; repeats both otherwise.
    Stm,
    /// Transactions that by turns put a key and read [`PAGE`] keys.
    MixedTxn,
}

pub(super) struct Calls {
    pub(super) call: Call,
    pub(super) clients: usize,
    pub(super) connections: usize,
    pub(super) total: u64,
}

impl Calls {
    pub(super) fn name(&self) -> String {
        let subcommand = match self.call {
            Call::Put => "put",
            Call::Range => "range",
            Call::KeepAlive => "lease-keepalive",
            Call::Stm => "stm",
            Call::MixedTxn => "txn-mixed",
        };
        format!("`{subcommand}`, {} clients on {} connections", self.clients, self.connections)
    }

    pub(super) fn run(&self, cluster: &Cluster) -> Result<Outcome> {
        let endpoints = cluster.endpoints_from_leader()?;
        block_on(async {
            let connections = connect(&endpoints, self.connections).await?;
            let shared = connections.iter().cycle().take(self.clients);
            let clients = try_join_all(shared.map(|it| Client::new(it, self.call))).await?;
            let next = Cell::new(0);
            let latency = RefCell::new(histogram()?);
            let work = async |client: &Client<'_>| {
                while next.get() < self.total {
                    let begun = Instant::now();
                    client.call(self.call, next.replace(next.get() + 1)).await?;
                    latency.borrow_mut().record(begun.elapsed().as_nanos() as u64)?;
                }
                anyhow::Ok(())
            };
            let all = async {
                try_join_all(clients.iter().map(&work)).await?;
                Ok(latency.borrow().clone())
            };
            measured(cluster, self.total, all).await
        })
    }
}

/// Measures `work`, which does so many `operations` and returns their latencies.
pub(super) async fn measured(
    cluster: &Cluster,
    operations: u64,
    work: impl Future<Output = Result<Histogram<u64>>>,
) -> Result<Outcome> {
    let servers = cluster.processes();
    let own = [std::process::id()];
    let server_before = process::cpu(&servers)?;
    let client_before = process::cpu(&own)?;
    let begun = Instant::now();
    let latency = work.await?;
    let length = begun.elapsed();
    tokio::time::sleep(AFTERMATH).await;
    let server_cpu = process::cpu(&servers)? - server_before;
    let client_cpu = process::cpu(&own)? - client_before;
    Ok(Outcome { operations, length, server_cpu, client_cpu, latency })
}

fn key(number: u64) -> Bytes {
    format!("{number:08}").into()
}

struct Client<'a> {
    connection: &'a Connection,
    /// 0 unless the client renews a lease.
    lease: i64,
}

impl<'a> Client<'a> {
    async fn new(connection: &'a Connection, call: Call) -> Result<Client<'a>> {
        if call != Call::KeepAlive {
            return Ok(Client { connection, lease: 0 });
        }
        let request = LeaseGrantRequest { ttl: 600, id: 0 };
        let granted: LeaseGrantResponse = connection.ask(Rpc::LeaseGrant, &request).await?;
        Ok(Client { connection, lease: granted.id })
    }

    async fn call(&self, call: Call, number: u64) -> Result<()> {
        // The factor is prime, so this visits all keys, and not in their order.
        let place = number * 7_919 % KEYS;
        let key = key(place);
        let value = Bytes::from_static(VALUE);
        match call {
            Call::Put => {
                let request = PutRequest { key, value, ..Default::default() };
                self.connection.ask::<PutResponse>(Rpc::Put, &request).await.map(drop)
            }
            Call::Range => self.get(&key).await.map(drop),
            Call::KeepAlive => self.renew().await,
            Call::Stm => loop {
                let revision = self.get(&key).await?.mod_revision;
                if self.transact(&guarded_put(&key, &value, revision)).await?.succeeded {
                    return Ok(());
                }
            },
            Call::MixedTxn if number.is_multiple_of(2) => {
                self.transact(&puts([(key, value)])).await.map(drop)
            }
            Call::MixedTxn => self.read_page(place.min(KEYS - PAGE)).await,
        }
    }

    async fn get(&self, key: &Bytes) -> Result<KeyValue> {
        let request = RangeRequest { key: key.clone(), ..Default::default() };
        let mut found: RangeResponse = self.connection.ask(Rpc::Range, &request).await?;
        found.kvs.pop().filter(|kv| kv.value == VALUE).context("a range lacks its value")
    }

    async fn renew(&self) -> Result<()> {
        let request = LeaseKeepAliveRequest { id: self.lease };
        let renewed: LeaseKeepAliveResponse =
            self.connection.ask(Rpc::LeaseKeepAlive, &request).await?;
        ensure!(renewed.ttl > 0, "a lease has expired");
        Ok(())
    }

    async fn transact(&self, request: &TxnRequest) -> Result<TxnResponse> {
        self.connection.ask(Rpc::Txn, request).await
    }

    async fn read_page(&self, first: u64) -> Result<()> {
        let range =
            RangeRequest { key: key(first), range_end: key(first + PAGE), ..Default::default() };
        let success = vec![RequestOp { request: Some(Request::RequestRange(range)) }];
        let mut answer = self.transact(&TxnRequest { success, ..Default::default() }).await?;
        let response = answer.responses.pop().and_then(|it| it.response);
        let is_whole =
            matches!(response, Some(Response::ResponseRange(it)) if it.kvs.len() as u64 == PAGE);
        ensure!(is_whole, "a transaction has read too few keys");
        Ok(())
    }
}
