//! Workloads with a fixed number of operations from many clients, each with one request in flight.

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
use crate::load::{RunResult, block_on, connect, histogram};
use crate::process;

const KEYS: u64 = 10_000;
const VALUE: &[u8] = &[b'v'; 256];
/// The number of keys that a read transaction fetches.
const PAGE_KEYS: u64 = 100;
/// How long CPU time is still measured after the last response: both systems flush their backend
/// some time after they acknowledge a put.
const SETTLE_TIME: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestType {
    Put,
    Range,
    /// Renews the client's lease on a new stream, as Go's `KeepAliveOnce` does.
    KeepAlive,
    /// Reads a key and writes it if it is unchanged; retries both otherwise.
    Stm,
    /// Transactions that alternately put a key and read [`PAGE_KEYS`] keys.
    MixedTxn,
}

pub(super) struct RequestWorkload {
    pub(super) request_type: RequestType,
    pub(super) clients: usize,
    pub(super) connections: usize,
    pub(super) total: u64,
}

impl RequestWorkload {
    pub(super) fn name(&self) -> String {
        let subcommand = match self.request_type {
            RequestType::Put => "put",
            RequestType::Range => "range",
            RequestType::KeepAlive => "lease-keepalive",
            RequestType::Stm => "stm",
            RequestType::MixedTxn => "txn-mixed",
        };
        format!("`{subcommand}`, {} clients on {} connections", self.clients, self.connections)
    }

    pub(super) fn run(&self, cluster: &Cluster) -> Result<RunResult> {
        let endpoints = cluster.endpoints_leader_first()?;
        block_on(async {
            let connections = connect(&endpoints, self.connections).await?;
            let assigned = connections.iter().cycle().take(self.clients);
            let clients =
                try_join_all(assigned.map(|it| Client::new(it, self.request_type))).await?;
            let next = Cell::new(0);
            let latency = RefCell::new(histogram()?);
            let work = async |client: &Client<'_>| {
                while next.get() < self.total {
                    let started = Instant::now();
                    client.call(self.request_type, next.replace(next.get() + 1)).await?;
                    latency.borrow_mut().record(started.elapsed().as_nanos() as u64)?;
                }
                anyhow::Ok(())
            };
            let all = async {
                try_join_all(clients.iter().map(&work)).await?;
                Ok(latency.borrow().clone())
            };
            measure_run(cluster, self.total, all).await
        })
    }
}

/// Measures `work`, which performs `operations` operations and returns their latencies.
pub(super) async fn measure_run(
    cluster: &Cluster,
    operations: u64,
    work: impl Future<Output = Result<Histogram<u64>>>,
) -> Result<RunResult> {
    let servers = cluster.process_ids();
    let own_pid = [std::process::id()];
    let server_before = process::cpu(&servers)?;
    let client_before = process::cpu(&own_pid)?;
    let started = Instant::now();
    let latency = work.await?;
    let duration = started.elapsed();
    tokio::time::sleep(SETTLE_TIME).await;
    let server_cpu = process::cpu(&servers)? - server_before;
    let client_cpu = process::cpu(&own_pid)? - client_before;
    Ok(RunResult { operations, duration, server_cpu, client_cpu, latency })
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
    async fn new(connection: &'a Connection, request_type: RequestType) -> Result<Client<'a>> {
        if request_type != RequestType::KeepAlive {
            return Ok(Client { connection, lease: 0 });
        }
        let request = LeaseGrantRequest { ttl: 600, id: 0 };
        let granted: LeaseGrantResponse = connection.unary(Rpc::LeaseGrant, &request).await?;
        Ok(Client { connection, lease: granted.id })
    }

    async fn call(&self, request_type: RequestType, number: u64) -> Result<()> {
        // The factor is prime, so this visits all keys, in a scattered order.
        let index = number * 7_919 % KEYS;
        let key = key(index);
        let value = Bytes::from_static(VALUE);
        match request_type {
            RequestType::Put => {
                let request = PutRequest { key, value, ..Default::default() };
                self.connection.unary::<PutResponse>(Rpc::Put, &request).await.map(drop)
            }
            RequestType::Range => self.get(&key).await.map(drop),
            RequestType::KeepAlive => self.renew().await,
            RequestType::Stm => loop {
                let revision = self.get(&key).await?.mod_revision;
                if self.transact(&guarded_put(&key, &value, revision)).await?.succeeded {
                    return Ok(());
                }
            },
            RequestType::MixedTxn if number.is_multiple_of(2) => {
                self.transact(&puts([(key, value)])).await.map(drop)
            }
            RequestType::MixedTxn => self.read_page(index.min(KEYS - PAGE_KEYS)).await,
        }
    }

    async fn get(&self, key: &Bytes) -> Result<KeyValue> {
        let request = RangeRequest { key: key.clone(), ..Default::default() };
        let mut found: RangeResponse = self.connection.unary(Rpc::Range, &request).await?;
        found.kvs.pop().filter(|kv| kv.value == VALUE).context("a range lacks its value")
    }

    async fn renew(&self) -> Result<()> {
        let request = LeaseKeepAliveRequest { id: self.lease };
        let renewed: LeaseKeepAliveResponse =
            self.connection.unary(Rpc::LeaseKeepAlive, &request).await?;
        ensure!(renewed.ttl > 0, "a lease has expired");
        Ok(())
    }

    async fn transact(&self, request: &TxnRequest) -> Result<TxnResponse> {
        self.connection.unary(Rpc::Txn, request).await
    }

    async fn read_page(&self, first: u64) -> Result<()> {
        let range = RangeRequest {
            key: key(first),
            range_end: key(first + PAGE_KEYS),
            ..Default::default()
        };
        let success = vec![RequestOp { request: Some(Request::RequestRange(range)) }];
        let mut response = self.transact(&TxnRequest { success, ..Default::default() }).await?;
        let response = response.responses.pop().and_then(|it| it.response);
        let is_complete = matches!(
            response,
            Some(Response::ResponseRange(it)) if it.kvs.len() as u64 == PAGE_KEYS
        );
        ensure!(is_complete, "a transaction has read too few keys");
        Ok(())
    }
}
