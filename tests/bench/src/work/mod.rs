//! The command `work`: the cost to three members of a bulk deletion, a lease revocation, mass lease
//! expiry and a leader change, and the latency of small requests meanwhile.

mod probe;

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use clap::ValueEnum;
use coracle_api::etcdserverpb as pb;
use coracle_api::etcdserverpb::request_op::Request;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::client::{Connection, Rpc, framed};
use crate::cluster::{Cluster, Cores, Programs, System};
use crate::load::block_on;
use crate::report::{self, Unit};
use crate::{document, meter};

const PUTS_PER_TXN: u64 = 125;
const LONG_TTL: i64 = 3_600;
/// How long CPU time and memory are still measured after the response: the members flush a
/// deletion, and a new leader scans its leases, only after they have responded.
const SETTLE_TIME: Duration = Duration::from_secs(8);
const TABLE_HEADER: &str = "| work | system | time | CPU time | peak memory | longest get | put | \
                    renewal | failed puts | unplanned elections | lost leases |\n\
                    |---|---|---|---|---|---|---|---|---|---|---|\n";

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    programs: Programs,
    /// The number of keys or leases for the runs of both systems; 0 skips these runs.
    #[arg(long, default_value_t = 100_000)]
    size: u64,
    /// The number of keys or leases for an additional run of Coracle alone.
    #[arg(long, default_value_t = 1_000_000)]
    large_size: u64,
    /// Measure only this operation.
    #[arg(long)]
    only: Option<BulkOperation>,
    /// The document to which the table is written.
    #[arg(long, default_value = "docs/results/benchmarks.md")]
    output: PathBuf,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum BulkOperation {
    Deletion,
    Revocation,
    Expiry,
    Leader,
}

/// The relevant fields of a member's status response.
#[derive(Clone, Copy)]
struct MemberStatus {
    endpoint: SocketAddr,
    id: u64,
    is_leader: bool,
    term: u64,
}

pub(crate) fn main(options: &Options) -> Result<()> {
    options.programs.prepare()?;
    let mut table = TABLE_HEADER.to_owned();
    let runs = [
        (System::Etcd, options.size),
        (System::Coracle, options.size),
        (System::Coracle, options.large_size),
    ];
    for operation in
        BulkOperation::value_variants().iter().filter(|it| options.only.is_none_or(|w| w == **it))
    {
        for (system, size) in runs.into_iter().filter(|(_, size)| *size > 0) {
            let cluster = Cluster::start(&options.programs, system, 3, Cores::All)?;
            let row = measure(&cluster, *operation, size)?;
            eprintln!("{row}");
            writeln!(table, "{row}")?;
        }
    }
    println!("\n{table}");
    match options.only {
        Some(_) => Ok(()),
        None => document::write(&options.output, report::BULK_WORK_SECTION, &table),
    }
}

/// Runs one bulk operation under load, and returns its table row.
fn measure(cluster: &Cluster, operation: BulkOperation, size: u64) -> Result<String> {
    let leader = |members: &[MemberStatus]| members.iter().copied().find(|it| it.is_leader);
    let initial_leader = leader(&members(cluster)?).context("no leader")?;
    block_on(prepare(initial_leader.endpoint, operation, size))?;
    let before = members(cluster)?;
    let leader = leader(&before).context("no leader")?;
    let successor = before.iter().copied().find(|it| !it.is_leader).context("no follower")?;
    let probed = if operation == BulkOperation::Leader { successor } else { leader };
    let is_done = AtomicBool::new(false);
    let endpoints = cluster.endpoints();
    let (usage, latencies, failed) = thread::scope(|scope| {
        let load = scope.spawn(|| probe::background_puts(&endpoints, &is_done));
        let probe = scope.spawn(|| probe::run(probed.endpoint, &is_done));
        thread::sleep(Duration::from_millis(200));
        let execute = || block_on(execute(leader.endpoint, operation, size, successor.id));
        let usage = meter::measure(&cluster.pids(), SETTLE_TIME, execute);
        is_done.store(true, Ordering::Relaxed);
        let latencies = probe.join().map_err(|_| anyhow!("the probe has panicked"))??;
        anyhow::Ok((usage?, latencies, load.join().map_err(|_| anyhow!("the load has panicked"))??))
    })?;
    let term = members(cluster)?.iter().map(|member| member.term).max().unwrap_or_default();
    let elections =
        (term - leader.term).saturating_sub(u64::from(operation == BulkOperation::Leader));
    let name = match operation {
        BulkOperation::Deletion => format!("delete {size} keys"),
        BulkOperation::Revocation => format!("revoke a lease with {size} keys"),
        BulkOperation::Expiry => format!("{size} leases expire"),
        BulkOperation::Leader => format!("change the leader of {size} leases"),
    };
    let time = |time: Duration| Unit::Time.format(time.as_secs_f64());
    let memory = Unit::Bytes.format(usage.memory as f64 / 3.0);
    let [took, cpu, get, put, renewal] =
        [usage.time, usage.cpu, latencies.get, latencies.put, latencies.renewal].map(time);
    let (system, lost) = (cluster.system(), u8::from(latencies.has_lost_lease));
    Ok(format!(
        "| {name} | {system} | {took} | {cpu} | {memory} | {get} | {put} | {renewal} | \
         {failed} | {elections} | {lost} |"
    ))
}

fn members(cluster: &Cluster) -> Result<Vec<MemberStatus>> {
    let status_of = async |endpoint| {
        let connection = Connection::open(endpoint).await?;
        let status: pb::StatusResponse =
            connection.unary(Rpc::Status, &pb::StatusRequest {}).await?;
        let id = status.header.context("a status without a header")?.member_id;
        Ok(MemberStatus { endpoint, id, is_leader: status.leader == id, term: status.raft_term })
    };
    cluster.endpoints().into_iter().map(|endpoint| block_on(status_of(endpoint))).collect()
}

/// Creates the keys or leases, and returns when the members have stored them.
async fn prepare(endpoint: SocketAddr, operation: BulkOperation, size: u64) -> Result<()> {
    let connection = Connection::open(endpoint).await?;
    let grant = |id: u64, ttl| framed(&pb::LeaseGrantRequest { id: id as i64, ttl });
    match operation {
        BulkOperation::Deletion | BulkOperation::Revocation => {
            connection.unary_client(Rpc::LeaseGrant)?.call(grant(1, LONG_TTL)).await?;
            let lease = i64::from(operation == BulkOperation::Revocation);
            let puts = move |part| put_batch_txn(part, size, lease);
            send_all(&connection, Rpc::Txn, size.div_ceil(PUTS_PER_TXN), 8, puts).await?;
        }
        BulkOperation::Leader => {
            let grant = move |number| grant(number + 1, LONG_TTL);
            send_all(&connection, Rpc::LeaseGrant, size, 500, grant).await?;
        }
        BulkOperation::Expiry => return grant_expiring(&connection, size).await,
    }
    sleep(Duration::from_secs(3)).await;
    Ok(())
}

fn put_batch_txn(part: u64, size: u64, lease: i64) -> Bytes {
    let put = |number| {
        let (key, value) = (format!("/old/{number:08}").into(), vec![b'v'; 100].into());
        let put = pb::PutRequest { key, value, lease, ..Default::default() };
        pb::RequestOp { request: Some(Request::RequestPut(put)) }
    };
    let success = (part * PUTS_PER_TXN..size.min((part + 1) * PUTS_PER_TXN)).map(put).collect();
    framed(&pb::TxnRequest { success, ..Default::default() })
}

/// Grants leases that all expire within the same two seconds, and returns when that window starts.
/// The lease of the key `last` expires after all of them.
async fn grant_expiring(connection: &Connection, size: u64) -> Result<()> {
    // Random IDs would make the grants slower as the store grows.
    let grant = |number, ttl| framed(&pb::LeaseGrantRequest { id: number as i64 + 2, ttl });
    let started = Instant::now();
    send_all(connection, Rpc::LeaseGrant, size / 50, 500, move |number| {
        grant(size + number, LONG_TTL)
    })
    .await?;
    // Extrapolate the time for all grants from this 2 % sample, with a margin in case the rate
    // halves.
    let end = Instant::now() + started.elapsed() * 110 + Duration::from_secs(5);
    let remaining_ttl = move || end.saturating_duration_since(Instant::now()).as_secs() as i64 + 1;
    send_all(connection, Rpc::LeaseGrant, size, 500, move |number| grant(number, remaining_ttl()))
        .await?;
    ensure!(remaining_ttl() > 2, "the grants have become slower, and took too long");
    let last = pb::LeaseGrantRequest { id: 1, ttl: remaining_ttl() + 2 };
    connection.unary::<()>(Rpc::LeaseGrant, &last).await?;
    let put = pb::PutRequest { key: "last".into(), lease: last.id, ..Default::default() };
    connection.unary::<()>(Rpc::Put, &put).await?;
    tokio::time::sleep_until(end.into()).await;
    Ok(())
}

/// Sends `count` requests, `concurrency` at a time.
async fn send_all(
    connection: &Connection,
    rpc: Rpc,
    count: u64,
    concurrency: usize,
    request: impl Fn(u64) -> Bytes + Copy + Send + 'static,
) -> Result<()> {
    let mut clients = JoinSet::new();
    for first in 0..concurrency as u64 {
        let mut rpc_client = connection.unary_client(rpc)?;
        clients.spawn(async move {
            for number in (first..count).step_by(concurrency) {
                rpc_client.call(request(number)).await?;
            }
            anyhow::Ok(())
        });
    }
    clients.join_all().await.into_iter().collect()
}

async fn execute(
    leader: SocketAddr,
    operation: BulkOperation,
    size: u64,
    successor: u64,
) -> Result<()> {
    let connection = Connection::open(leader).await?;
    let count = async |key: &'static str, end: &'static str| {
        let (key, range_end) = (key.into(), end.into());
        let range = pb::RangeRequest { key, range_end, count_only: true, ..Default::default() };
        connection.unary::<pb::RangeResponse>(Rpc::Range, &range).await.map(|found| found.count)
    };
    match operation {
        BulkOperation::Deletion => {
            let (key, range_end) = ("/old/".into(), "/old0".into());
            let delete = pb::DeleteRangeRequest { key, range_end, prev_kv: false };
            let response: pb::DeleteRangeResponse =
                connection.unary(Rpc::DeleteRange, &delete).await?;
            ensure!(response.deleted as u64 == size, "{} keys were deleted", response.deleted);
        }
        BulkOperation::Revocation => {
            connection.unary::<()>(Rpc::LeaseRevoke, &pb::LeaseRevokeRequest { id: 1 }).await?;
            ensure!(count("/old/", "/old0").await? == 0, "the lease's keys are still there");
        }
        BulkOperation::Expiry => {
            while count("last", "").await? > 0 {
                sleep(Duration::from_millis(100)).await;
            }
        }
        BulkOperation::Leader => {
            let request = pb::MoveLeaderRequest { target_id: successor };
            connection.unary::<()>(Rpc::MoveLeader, &request).await?;
        }
    }
    Ok(())
}
