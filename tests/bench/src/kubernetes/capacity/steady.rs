//! Three members under a steady load of guarded updates, where most clusters spend their time.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures_util::future::try_join_all;
use hdrhistogram::Histogram;

use super::writer::{Keys, Writer, compact, revision_of};
use super::{Check, require_disk, with_quota};
use crate::client::Rpc;
use crate::cluster::{Cluster, Programs, QUOTA_BYTES, SYSTEMS, System};
use crate::kubernetes::objects::Generator;
use crate::kubernetes::store::guarded_put;
use crate::kubernetes::store_pair::WRITE_SETTLE_TIME;
use crate::kubernetes::table::{Metric, Table};
use crate::load::{block_on, connect, histogram, quantile};
use crate::meter::{self, Usage};
use crate::process;
use crate::report::{Unit, two_digits};
use crate::schedule::Schedule;

const RATES: [u32; 3] = [500, 2_000, 5_000];
const DURATION: Duration = Duration::from_secs(12);
/// How long the members rest after they are filled.
const SETTLE_TIME: Duration = Duration::from_secs(3);
/// The most updates in flight. A later one waits, and that counts towards its latency.
const CLIENTS: usize = 500;

const GOAL_NODES: usize = 130_000;
const GOAL_RATE: f64 = 13_000.0;
const GOAL_CYCLES: u32 = 4;
const GOAL_PERIOD: Duration = Duration::from_secs(150);

struct Run {
    usage: Usage,
    written: u64,
    latency: Histogram<u64>,
}

pub(super) fn compare(programs: &Programs, table: &mut Table) -> Result<()> {
    for rate in RATES {
        let [etcd, coracle] = SYSTEMS.map(|system| {
            measure(programs, system, rate).with_context(|| format!("against {system}"))
        });
        let runs = [etcd?, coracle?];
        let mut add = |name: &str, unit, value: fn(&Run) -> f64| {
            let metrics = runs.each_ref().map(|run| Metric::new(unit, value(run)));
            table.add_metric(format!("{rate} updates/s: {name}"), metrics);
        };
        add("CPU", Unit::Time, |run| run.usage.mean_cpu());
        add("memory", Unit::Bytes, |run| run.usage.memory as f64);
        add("written", Unit::Bytes, |run| run.written as f64);
        add("median", Unit::Time, |run| quantile(&run.latency, 0.5) / 1e3);
        add("p99", Unit::Time, |run| quantile(&run.latency, 0.99) / 1e3);
    }
    Ok(())
}

fn measure(programs: &Programs, system: System, rate: u32) -> Result<Run> {
    let cluster = Cluster::start_with(programs, system, 3, with_quota(QUOTA_BYTES))?;
    let (pids, leader) = (cluster.pids(), cluster.endpoints_leader_first()?[0]);
    let keys = Keys { value_bytes: 200, ..Keys::leases(5_000) };
    let mut revisions = keys.fill(leader, 1)?;
    sleep(SETTLE_TIME);
    let (before, mut latency) = (process::bytes_stored(&pids.get())?, histogram()?);
    let usage = meter::measure(&pids, WRITE_SETTLE_TIME, || {
        block_on(update(leader, keys, &mut revisions, rate, &mut latency))
    })?;
    Ok(Run { usage, written: process::bytes_stored(&pids.get())? - before, latency })
}

/// Sends evenly spaced updates. A [`Writer`] would send those of each millisecond together, which
/// batches them for the server.
async fn update(
    endpoint: SocketAddr,
    keys: Keys,
    revisions: &mut [i64],
    rate: u32,
    latency: &mut Histogram<u64>,
) -> Result<()> {
    let connection = &connect(&[endpoint], 1).await?[0];
    let (revisions, latency) =
        (Cell::from_mut(revisions).as_slice_of_cells(), RefCell::new(latency));
    let schedule = Schedule::new(Some(rate.into()), Instant::now(), DURATION);
    let value = Generator::new().value(Some(keys.value_bytes));
    // Each client has its own keys, so that no key is updated twice at once.
    let client = async |first: usize| {
        let mut own_keys = (first..keys.count).step_by(CLIENTS).cycle();
        while let Some(due) = schedule.next().await {
            let number = own_keys.next().context("a client without keys")?;
            let request = guarded_put(&keys.key(number), &value, revisions[number].get());
            revisions[number].set(revision_of(connection.unary(Rpc::Txn, &request).await?)?);
            latency.borrow_mut().record(due.elapsed().as_nanos() as u64)?;
        }
        anyhow::Ok(())
    };
    try_join_all((0..CLIENTS).map(client)).await.map(drop)
}

/// Runs the lease updates of the largest published clusters on three members.
pub(super) fn check_goal(programs: &Programs, fraction: f64) -> Result<Vec<Check>> {
    require_disk(programs, 20e9 * fraction)?;
    let cluster = Cluster::start_with(programs, System::Coracle, 3, with_quota(16 << 30))?;
    let (pids, endpoint) = (cluster.pids(), cluster.endpoints_leader_first()?[0]);
    let keys = Keys::leases(GOAL_NODES);
    let revisions = Some(keys.fill(endpoint, 1)?);
    sleep(SETTLE_TIME);
    let mut written = None;
    let usage = meter::measure(&pids, Duration::ZERO, || {
        let writer = Writer { endpoint, keys, per_second: GOAL_RATE, revisions };
        let (stats, ()) = writer.run_during(|newest| {
            let start = Instant::now();
            for cycle in 1..=GOAL_CYCLES {
                // As in Kubernetes, each compaction keeps the history of one period.
                let revision = newest.load(Ordering::Relaxed);
                sleep((GOAL_PERIOD * cycle).mul_f64(fraction).saturating_sub(start.elapsed()));
                compact(endpoint, revision, true)?;
            }
            Ok(())
        })?;
        written = Some(stats);
        Ok(())
    })?;
    let written = written.context("the writer has not run")?;
    written.first_error.iter().for_each(|error| eprintln!("an update failed: {error}"));
    Ok(vec![
        Check::new("updates per second", format!("{:.0}", written.per_second()))
            .with_threshold(GOAL_RATE, written.per_second() >= GOAL_RATE * 0.999),
        Check::new("failed updates", written.failed).with_threshold(0, written.failed == 0),
        Check::new("longest update", Unit::Time.format(written.max_latency.as_secs_f64())),
        Check::new("peak anonymous memory of all", Unit::Bytes.format(usage.memory as f64)),
        Check::new("cores used", two_digits(usage.mean_cpu() / usage.mean_time())),
    ])
}
