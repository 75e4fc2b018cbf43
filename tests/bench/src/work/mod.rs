//! What a huge deletion, a revocation, many expiries and a change of leader cost three members,
//! and how long small requests wait meanwhile.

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
use crate::{machine, meter};

const PUTS_PER_TXN: u64 = 125;
const LONG_TTL: i64 = 3_600;
/// The members flush a deletion, and a new leader visits its leases, after they have answered.
const AFTERMATH: Duration = Duration::from_secs(8);
const HEAD: &str = "| work | system | time | CPU time | peak memory | longest get | put | \
                    renewal | failed puts | unplanned elections | lost leases |\n\
                    |---|---|---|---|---|---|---|---|---|---|---|\n";

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    programs: Programs,
    /// Keys or leases with which both systems are measured; 0 leaves that out.
    #[arg(long, default_value_t = 100_000)]
    size: u64,
    /// Those with which only Coracle is measured.
    #[arg(long, default_value_t = 1_000_000)]
    large_size: u64,
    /// Measure only this work.
    #[arg(long)]
    only: Option<Work>,
    /// The document that gets the table.
    #[arg(long, default_value = "docs/results/benchmarks.md")]
    output: PathBuf,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Work {
    Deletion,
    Revocation,
    Expiry,
    Leader,
}

/// A member, as its status describes it.
#[derive(Clone, Copy)]
struct Member {
    endpoint: SocketAddr,
    id: u64,
    leads: bool,
    term: u64,
}

pub(crate) fn main(options: &Options) -> Result<()> {
    options.programs.prepare()?;
    let mut table = HEAD.to_owned();
    let runs = [
        (System::Etcd, options.size),
        (System::Coracle, options.size),
        (System::Coracle, options.large_size),
    ];
    for work in Work::value_variants().iter().filter(|it| options.only.is_none_or(|w| w == **it)) {
        for (system, size) in runs.into_iter().filter(|(_, size)| *size > 0) {
            let cluster = Cluster::start(&options.programs, system, 3, Cores::All)?;
            let row = measure(&cluster, *work, size)?;
            eprintln!("{row}");
            writeln!(table, "{row}")?;
        }
    }
    println!("\n{table}");
    match options.only {
        Some(_) => Ok(()),
        None => {
            let text = format!("- Machine: {}.\n\n{table}", machine::description());
            report::write(&options.output, report::WORK, &text)
        }
    }
}

/// Returns a row of the table.
fn measure(cluster: &Cluster, work: Work, size: u64) -> Result<String> {
    let leader = |members: &[Member]| members.iter().copied().find(|it| it.leads);
    let filled = leader(&members(cluster)?).context("no leader")?;
    block_on(prepare(filled.endpoint, work, size))?;
    let before = members(cluster)?;
    let leader = leader(&before).context("no leader")?;
    let successor = before.iter().copied().find(|it| !it.leads).context("no follower")?;
    let probed = if work == Work::Leader { successor } else { leader };
    let is_done = AtomicBool::new(false);
    let endpoints = cluster.endpoints();
    let (usage, waits, failed) = thread::scope(|scope| {
        let load = scope.spawn(|| probe::load(&endpoints, &is_done));
        let probe = scope.spawn(|| probe::run(probed.endpoint, &is_done));
        thread::sleep(Duration::from_millis(200));
        let carry_out = || block_on(carry_out(leader.endpoint, work, size, successor.id));
        let usage = meter::measure(&cluster.roster(), AFTERMATH, carry_out);
        is_done.store(true, Ordering::Relaxed);
        let waits = probe.join().map_err(|_| anyhow!("the probe has panicked"))??;
        anyhow::Ok((usage?, waits, load.join().map_err(|_| anyhow!("the load has panicked"))??))
    })?;
    let term = members(cluster)?.iter().map(|member| member.term).max().unwrap_or_default();
    let elections = (term - leader.term).saturating_sub(u64::from(work == Work::Leader));
    let name = match work {
        Work::Deletion => format!("delete {size} keys"),
        Work::Revocation => format!("revoke a lease with {size} keys"),
        Work::Expiry => format!("{size} leases expire"),
        Work::Leader => format!("change the leader of {size} leases"),
    };
    let time = |time: Duration| Unit::Time.show(time.as_secs_f64());
    let memory = Unit::Bytes.show(usage.memory as f64 / 3.0);
    let [took, cpu, get, put, renewal] =
        [usage.time, usage.cpu, waits.get, waits.put, waits.renewal].map(time);
    let (system, lost) = (cluster.system(), u8::from(waits.has_lost_lease));
    Ok(format!(
        "| {name} | {system} | {took} | {cpu} | {memory} | {get} | {put} | {renewal} | \
         {failed} | {elections} | {lost} |"
    ))
}

fn members(cluster: &Cluster) -> Result<Vec<Member>> {
    let ask = async |endpoint| {
        let connection = Connection::open(endpoint).await?;
        let status: pb::StatusResponse = connection.ask(Rpc::Status, &pb::StatusRequest {}).await?;
        let id = status.header.context("a status without a header")?.member_id;
        Ok(Member { endpoint, id, leads: status.leader == id, term: status.raft_term })
    };
    cluster.endpoints().into_iter().map(|endpoint| block_on(ask(endpoint))).collect()
}

/// Creates the keys or leases, and returns when the members have stored them.
async fn prepare(endpoint: SocketAddr, work: Work, size: u64) -> Result<()> {
    let connection = Connection::open(endpoint).await?;
    let grant = |id: u64, ttl| framed(&pb::LeaseGrantRequest { id: id as i64, ttl });
    match work {
        Work::Deletion | Work::Revocation => {
            connection.caller(Rpc::LeaseGrant)?.call(grant(1, LONG_TTL)).await?;
            let lease = i64::from(work == Work::Revocation);
            let puts = move |part| puts(part, size, lease);
            repeat(&connection, Rpc::Txn, size.div_ceil(PUTS_PER_TXN), 8, puts).await?;
        }
        Work::Leader => {
            let grant = move |number| grant(number + 1, LONG_TTL);
            repeat(&connection, Rpc::LeaseGrant, size, 500, grant).await?;
        }
        Work::Expiry => return grant_expiring(&connection, size).await,
    }
    sleep(Duration::from_secs(3)).await;
    Ok(())
}

fn puts(part: u64, size: u64, lease: i64) -> Bytes {
    let put = |number| {
        let (key, value) = (format!("/old/{number:08}").into(), vec![b'v'; 100].into());
        let put = pb::PutRequest { key, value, lease, ..Default::default() };
        pb::RequestOp { request: Some(Request::RequestPut(put)) }
    };
    let success = (part * PUTS_PER_TXN..size.min((part + 1) * PUTS_PER_TXN)).map(put).collect();
    framed(&pb::TxnRequest { success, ..Default::default() })
}

/// Grants leases that end within the same two seconds, and returns at their beginning. The key
/// `last` has a lease that ends after them.
async fn grant_expiring(connection: &Connection, size: u64) -> Result<()> {
    // Random IDs would make the grants slower as the store grows.
    let grant = |number, ttl| framed(&pb::LeaseGrantRequest { id: number as i64 + 2, ttl });
    let began = Instant::now();
    repeat(connection, Rpc::LeaseGrant, size / 50, 500, move |number| {
        grant(size + number, LONG_TTL)
    })
    .await?;
    // A fiftieth has taken this long, and the rest may be granted half as fast.
    let end = Instant::now() + began.elapsed() * 110 + Duration::from_secs(5);
    let left = move || end.saturating_duration_since(Instant::now()).as_secs() as i64 + 1;
    repeat(connection, Rpc::LeaseGrant, size, 500, move |number| grant(number, left())).await?;
    ensure!(left() > 2, "the grants have become slower, and took too long");
    let last = pb::LeaseGrantRequest { id: 1, ttl: left() + 2 };
    connection.ask::<()>(Rpc::LeaseGrant, &last).await?;
    let put = pb::PutRequest { key: "last".into(), lease: last.id, ..Default::default() };
    connection.ask::<()>(Rpc::Put, &put).await?;
    tokio::time::sleep_until(end.into()).await;
    Ok(())
}

/// Makes `count` calls, `width` at a time.
async fn repeat(
    connection: &Connection,
    rpc: Rpc,
    count: u64,
    width: usize,
    request: impl Fn(u64) -> Bytes + Copy + Send + 'static,
) -> Result<()> {
    let mut clients = JoinSet::new();
    for first in 0..width as u64 {
        let mut caller = connection.caller(rpc)?;
        clients.spawn(async move {
            for number in (first..count).step_by(width) {
                caller.call(request(number)).await?;
            }
            anyhow::Ok(())
        });
    }
    clients.join_all().await.into_iter().collect()
}

async fn carry_out(leader: SocketAddr, work: Work, size: u64, successor: u64) -> Result<()> {
    let connection = Connection::open(leader).await?;
    let count = async |key: &'static str, end: &'static str| {
        let (key, range_end) = (key.into(), end.into());
        let range = pb::RangeRequest { key, range_end, count_only: true, ..Default::default() };
        connection.ask::<pb::RangeResponse>(Rpc::Range, &range).await.map(|found| found.count)
    };
    match work {
        Work::Deletion => {
            let (key, range_end) = ("/old/".into(), "/old0".into());
            let delete = pb::DeleteRangeRequest { key, range_end, prev_kv: false };
            let answer: pb::DeleteRangeResponse = connection.ask(Rpc::DeleteRange, &delete).await?;
            ensure!(answer.deleted as u64 == size, "{} keys were deleted", answer.deleted);
        }
        Work::Revocation => {
            connection.ask::<()>(Rpc::LeaseRevoke, &pb::LeaseRevokeRequest { id: 1 }).await?;
            ensure!(count("/old/", "/old0").await? == 0, "the lease's keys are still there");
        }
        Work::Expiry => {
            while count("last", "").await? > 0 {
                sleep(Duration::from_millis(100)).await;
            }
        }
        Work::Leader => {
            let request = pb::MoveLeaderRequest { target_id: successor };
            connection.ask::<()>(Rpc::MoveLeader, &request).await?;
        }
    }
    Ok(())
}
