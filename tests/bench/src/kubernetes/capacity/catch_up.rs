//! Measures how fast members catch up when they join or rejoin a cluster.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use coracle_api::etcdserverpb::{
    HashKvRequest, HashKvResponse, MemberAddRequest, MemberAddResponse, MoveLeaderRequest,
    MoveLeaderResponse, RangeRequest, RangeResponse,
};

use super::writer::{Keys, Writer, compact};
use super::{Check, require_disk, with_quota};
use crate::client::Rpc;
use crate::cluster::{self, Cluster, Programs, QUOTA_BYTES, SYSTEMS, System};
use crate::kubernetes::store::Target;
use crate::kubernetes::table::{Metric, Table};
use crate::load::block_on;
use crate::meter;
use crate::report::{Unit, two_digits};

const VALUE_BYTES: usize = 100_000;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const POLL_TIMEOUT: Duration = Duration::from_secs(1);
const CATCH_UP_TIMEOUT: Duration = Duration::from_mins(10);

const GOAL_KEYS: f64 = 50_000.0;
const GOAL_PUTS_PER_SECOND: f64 = 500.0;
const GOAL_COMPACTION_INTERVAL: Duration = Duration::from_secs(15);
const GOAL_OUTAGE: Duration = Duration::from_secs(30);
const GOAL_ROUND_TRIP: Duration = Duration::from_millis(40);
/// The member to which the client sends its writes. It is never stopped.
const INGRESS_MEMBER: usize = 0;

/// Adds the row for a learner that receives a snapshot over a high-latency link.
pub(super) fn compare(programs: &Programs, table: &mut Table) -> Result<()> {
    let [etcd, coracle] = SYSTEMS
        .map(|system| measure_join(programs, system).with_context(|| format!("against {system}")));
    let metrics = [etcd?, coracle?].map(|time| Metric::new(Unit::Time, time.as_secs_f64()));
    table.add_metric("a learner receives 200 MB over a 100 ms round trip".into(), metrics);
    Ok(())
}

/// Measures the time from a learner's start until it has caught up.
fn measure_join(programs: &Programs, system: System) -> Result<Duration> {
    let mut setup = with_quota(QUOTA_BYTES);
    setup.flags = vec!["--snapshot-count=100".into()];
    let mut cluster =
        Cluster::launch(programs, system, 1, setup, Some(Duration::from_millis(100)))?;
    let endpoint = cluster.endpoints()[0];
    Keys::pods(2_000, VALUE_BYTES).fill(endpoint, 1)?;
    // Both systems retain the last 5,000 entries before a snapshot, so write more to force a
    // snapshot transfer.
    Keys::leases(1).fill(endpoint, 6_000)?;
    let revision = cluster::revision(endpoint)?;
    let learner = cluster.add_member(|url| {
        let request = MemberAddRequest { peer_ur_ls: vec![url], is_learner: true };
        Target::plain(endpoint).unary::<MemberAddResponse>(Rpc::MemberAdd, &request).map(drop)
    })?;
    let time = wait_for_revision(&mut cluster, learner, || revision)?;
    ensure!(snapshots_received(&cluster, 1) > 0, "the learner has not received a snapshot");
    Ok(time)
}

/// Waits until the member has applied the revision that `target_revision` currently returns.
/// Returns the time that this took.
fn wait_for_revision(
    cluster: &mut Cluster,
    member: SocketAddr,
    target_revision: impl Fn() -> i64,
) -> Result<Duration> {
    let request = RangeRequest { key: "none".into(), serializable: true, ..Default::default() };
    let applied = async || {
        let connection = Target::plain(member).connect().await.ok()?;
        Some(connection.unary::<RangeResponse>(Rpc::Range, &request).await.ok()?.header?.revision)
    };
    let start = Instant::now();
    block_on(async {
        loop {
            let target_revision = target_revision();
            let response = tokio::time::timeout(POLL_TIMEOUT, applied()).await;
            if response.ok().flatten().is_some_and(|revision| revision >= target_revision) {
                return Ok(start.elapsed());
            }
            cluster.check_running()?;
            ensure!(start.elapsed() < CATCH_UP_TIMEOUT, "the member at {member} does not catch up");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    })
}

fn snapshots_received(cluster: &Cluster, member: usize) -> usize {
    cluster.log(member).matches("receiving database snapshot").count()
}

/// Takes down the members of a busy cluster one at a time. The round trip between members is 40 ms.
pub(super) fn check_goal(programs: &Programs, fraction: f64) -> Result<Vec<Check>> {
    // A member retains its log only while the disk has enough free space for each database to reach
    // its quota.
    require_disk(programs, 20e9 + 35e9 * fraction)?;
    let setup = with_quota(16 << 30);
    let mut cluster = Cluster::launch(programs, System::Coracle, 3, setup, Some(GOAL_ROUND_TRIP))?;
    let (endpoint, pids) = (cluster.endpoints()[INGRESS_MEMBER], cluster.pids());
    let keys = Keys::pods((GOAL_KEYS * fraction) as usize, VALUE_BYTES);
    move_leader(&cluster, INGRESS_MEMBER)?;
    keys.fill(endpoint, 1)?;
    let writer = Writer { endpoint, keys, per_second: GOAL_PUTS_PER_SECOND, revisions: None };
    let memory = || pids.get().into_iter().map(meter::memory_of).max().unwrap_or(0);
    let (memory, outcome) = meter::peak(memory, || {
        writer.run_during(|newest| {
            let interval = GOAL_COMPACTION_INTERVAL.mul_f64(fraction);
            let compactor = |is_done: &_| compact_every(interval, endpoint, newest, is_done);
            meter::with_background(compactor, || run_outages(&mut cluster, newest, fraction)).1
        })
    });
    let (written, mut checks) = outcome?;
    written.first_error.iter().for_each(|error| eprintln!("a put failed: {error}"));
    let megabytes = written.per_second() * VALUE_BYTES as f64 / 1e6;
    let has_same_data = has_same_data(&cluster)?;
    checks.extend([
        Check::new("MB per second", two_digits(megabytes)).with_threshold(50, megabytes >= 49.0),
        Check::new("failed puts, including the leader's crash", written.failed),
        Check::new("peak anonymous memory of a member", Unit::Bytes.format(memory as f64)),
        Check::new("members have the same hash", if has_same_data { "yes" } else { "no" })
            .with_threshold("yes", has_same_data),
    ]);
    Ok(checks)
}

/// Kills a follower, then the leader, and then wipes a follower.
fn run_outages(cluster: &mut Cluster, newest: &AtomicI64, fraction: f64) -> Result<Vec<Check>> {
    let outage = GOAL_OUTAGE.mul_f64(fraction);
    // A member has caught up when it lags by less than a second of writes.
    let target_revision = || newest.load(Ordering::Relaxed) - GOAL_PUTS_PER_SECOND as i64;
    let mut checks = Vec::new();
    for (member, role, leader) in [(1, "follower", INGRESS_MEMBER), (2, "leader", 2)] {
        move_leader(cluster, leader)?;
        sleep(outage);
        let before = snapshots_received(cluster, member);
        cluster.kill_member(member);
        sleep(outage);
        cluster.start_killed_member(member)?;
        let time = wait_for_revision(cluster, cluster.endpoints()[member], target_revision)?;
        let is_from_log = snapshots_received(cluster, member) == before;
        let source = if is_from_log { "the log" } else { "a snapshot" };
        let name = format!("the {role} returns after {} s", outage.as_secs());
        let measured = format!("{}, from {source}", Unit::Time.format(time.as_secs_f64()));
        checks.push(Check::new(&name, measured).with_threshold("from the log", is_from_log));
    }
    move_leader(cluster, INGRESS_MEMBER)?;
    cluster.wipe_member(1)?;
    cluster.start_killed_member(1)?;
    let time = wait_for_revision(cluster, cluster.endpoints()[1], target_revision)?;
    let name = "a wiped member returns";
    checks.push(
        Check::new(name, Unit::Time.format(time.as_secs_f64())).with_threshold("catches up", true),
    );
    Ok(checks)
}

/// Compacts periodically. A compaction fails while there is no leader; the next one removes its
/// revisions too.
fn compact_every(
    interval: Duration,
    endpoint: SocketAddr,
    newest: &AtomicI64,
    is_done: &AtomicBool,
) {
    let mut last = Instant::now();
    while !is_done.load(Ordering::Relaxed) {
        sleep(POLL_INTERVAL);
        if last.elapsed() >= interval {
            last = Instant::now();
            if let Err(error) = compact(endpoint, newest.load(Ordering::Relaxed), false) {
                eprintln!("a compaction failed: {error:#}");
            }
        }
    }
}

fn move_leader(cluster: &Cluster, to: usize) -> Result<()> {
    let (leader, endpoints) = (cluster.leader()?, cluster.endpoints());
    if leader != to {
        let header = Target::plain(endpoints[to]).status()?.header;
        let request = MoveLeaderRequest { target_id: header.context("no header")?.member_id };
        Target::plain(endpoints[leader]).unary::<MoveLeaderResponse>(Rpc::MoveLeader, &request)?;
    }
    Ok(())
}

fn has_same_data(cluster: &Cluster) -> Result<bool> {
    let hash = |endpoint| {
        // The linearizable read of the revision waits until the member has applied all committed
        // writes.
        let request = HashKvRequest { revision: cluster::revision(endpoint)? };
        Ok(Target::plain(endpoint).unary::<HashKvResponse>(Rpc::HashKv, &request)?.hash)
    };
    let hashes: Vec<u32> = cluster.endpoints().into_iter().map(hash).collect::<Result<_>>()?;
    Ok(hashes.iter().all(|hash| *hash == hashes[0]))
}
