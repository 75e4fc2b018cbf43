//! The `standby` benchmark: one member of etcd, and a standby of one member.

mod replication;
mod serving;
mod switchover;

use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use clap::ValueEnum;
use coracle_api::etcdserverpb::watch_request::RequestUnion;
use coracle_api::etcdserverpb::{
    PutRequest, PutResponse, RangeRequest, RangeResponse, WatchCreateRequest, WatchRequest,
};
use coracle_harness::relay::{Relay, RoundTrip};
use coracle_harness::subprocess::free_address;
use coracle_harness::wait::eventually;
use h2::SendStream;

use crate::client::{Connection, ResponseStream, Rpc, framed};
use crate::cluster::{Cluster, Cores, Programs, QUOTA_BYTES, Setup, System};
use crate::document;
use crate::load::block_on;
use crate::report::Unit;

/// The pause between the requests of a probe.
const PROBE_INTERVAL: Duration = Duration::from_millis(5);

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    programs: Programs,
    /// Measure only this table; write no report.
    #[arg(long, value_enum)]
    only: Option<Table>,
    /// The file to which the report is written.
    #[arg(long, default_value = "docs/results/benchmarks.md")]
    output: PathBuf,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Table {
    Throughput,
    Lag,
    CatchUp,
    Latency,
    Kubernetes,
    Switchover,
}

pub(crate) fn main(Options { programs, only, output }: &Options) -> Result<()> {
    let mut tables = Vec::new();
    for table in Table::value_variants().iter().filter(|it| only.is_none_or(|only| only == **it)) {
        programs.prepare()?;
        tables.push(match table {
            Table::Throughput => replication::throughput(programs)?,
            Table::Lag => replication::lag(programs)?,
            Table::CatchUp => replication::catch_up(programs)?,
            Table::Latency => serving::latency(programs)?,
            Table::Kubernetes => serving::kubernetes(programs)?,
            Table::Switchover => switchover::pause(programs)?,
        });
        tables.last().inspect(|table| document::print(table));
    }
    if only.is_none() {
        let text = format!("- Primary: {}.\n\n{}", System::Etcd, tables.join("\n"));
        document::write(output, "standby", &text)?;
    }
    Ok(())
}

fn start_etcd(programs: &Programs) -> Result<Cluster> {
    Cluster::start(programs, System::Etcd, 1, Cores::All)
}

/// The address of a cluster's only member.
fn address(cluster: &Cluster) -> SocketAddr {
    cluster.endpoints()[0]
}

/// A path to a server with a round-trip time.
struct Link {
    address: SocketAddr,
    _relay: Option<Relay>,
}

impl Link {
    fn new(target: SocketAddr, round_trip: Duration) -> Result<Link> {
        if round_trip.is_zero() {
            return Ok(Link { address: target, _relay: None });
        }
        let address = free_address()?;
        let relay = Relay::start(TcpListener::bind(address)?, target, RoundTrip(round_trip))?;
        Ok(Link { address, _relay: Some(relay) })
    }
}

/// Starts a standby of `primary`, and waits until it has compared their hashes.
fn start_standby(programs: &Programs, primary: SocketAddr) -> Result<Cluster> {
    let flags = vec![format!("--standby-of=http://{primary}")];
    let setup = Setup { cores: Cores::All, quota: QUOTA_BYTES, tls: false, flags };
    // A new directory, so that the log has no lines of an earlier standby.
    let programs = programs.with_subdir(&format!("standby-of-{}", primary.port()));
    let standby = Cluster::start_with(&programs, System::Coracle, 1, setup)?;
    eventually("a verification", || Ok(standby.log(0).contains("hash equals the primary's")))?;
    Ok(standby)
}

/// The revision of the member's own state.
fn local_revision(endpoint: SocketAddr) -> Result<i64> {
    block_on(async {
        let request = RangeRequest { key: "none".into(), serializable: true, ..<_>::default() };
        let connection = Connection::open(endpoint).await?;
        let response: RangeResponse = connection.unary(Rpc::Range, &request).await?;
        Ok(response.header.context("a response without header")?.revision)
    })
}

/// Waits until the member's own state has `revision`, and returns how long that took.
fn wait_for_revision(endpoint: SocketAddr, revision: i64) -> Result<Duration> {
    let began = Instant::now();
    eventually("the revision", || Ok(local_revision(endpoint).is_ok_and(|it| it >= revision)))?;
    Ok(began.elapsed())
}

/// An established watch, whose responses are not decoded.
struct Watch {
    _requests: SendStream<Bytes>,
    responses: ResponseStream,
}

impl Watch {
    async fn open(connection: &Connection, create: WatchCreateRequest) -> Result<Watch> {
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let (requests, responses) = connection.stream(Rpc::Watch, framed(&request)).await?;
        let mut watch = Watch { _requests: requests, responses };
        watch.next().await.map(|()| watch)
    }

    async fn next(&mut self) -> Result<()> {
        ensure!(self.responses.next().await?.is_some(), "the server ended a watch");
        Ok(())
    }

    /// Discards responses until `is_done`.
    async fn drain(mut self, is_done: &AtomicBool) -> Result<()> {
        while !is_done.load(Ordering::Relaxed) {
            tokio::time::timeout(PROBE_INTERVAL * 20, self.next()).await.unwrap_or(Ok(()))?;
        }
        Ok(())
    }
}

async fn put_probe(connection: &Connection) -> Result<()> {
    let request = PutRequest { key: "probe".into(), ..<_>::default() };
    connection.unary::<PutResponse>(Rpc::Put, &request).await.map(drop)
}

/// Puts a key and reads it, again and again until `is_done`. Returns the longest call's time.
fn longest_call(endpoint: SocketAddr, is_done: &AtomicBool) -> Result<Duration> {
    block_on(async {
        let (connection, mut longest) = (Connection::open(endpoint).await?, Duration::ZERO);
        let read = RangeRequest { key: "probe".into(), ..<_>::default() };
        while !is_done.load(Ordering::Relaxed) {
            let began = Instant::now();
            put_probe(&connection).await?;
            let written = Instant::now();
            connection.unary::<RangeResponse>(Rpc::Range, &read).await?;
            longest = longest.max(written - began).max(written.elapsed());
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
        Ok(longest)
    })
}

fn time(duration: Duration) -> String {
    Unit::Time.format(duration.as_secs_f64())
}

/// The head of a table whose first column is text.
fn table_head(columns: &[&str]) -> String {
    format!("| {} |\n|---{}|\n", columns.join(" | "), "|--:".repeat(columns.len() - 1))
}
