//! Compacts the history of node leases, as Kubernetes does every five minutes.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicI64, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::writer::{Keys, Writer, compact};
use super::{Check, require_disk, with_quota};
use crate::cluster::{self, Cluster, Programs, QUOTA_BYTES, SYSTEMS, SharedPids, System};
use crate::kubernetes::store_pair::WRITE_SETTLE_TIME;
use crate::kubernetes::table::{Metric, Table};
use crate::meter::{self, Usage};
use crate::process;
use crate::report::{Unit, two_digits};

/// A node renews its lease this often.
const RENEWAL_SECONDS: f64 = 10.0;
/// Renewals of each lease between two compactions.
const RENEWALS_PER_COMPACTION: usize = 30;
/// How long to wait after filling the store, so that the member can flush its buffered writes.
const SETTLE_TIME: Duration = Duration::from_secs(2);

const GOAL_OBJECTS: f64 = 10e6;
const GOAL_NODES: usize = 130_000;
/// The size of an object's value, chosen so that objects and leases total 32 GB.
const GOAL_OBJECT_BYTES: usize = 3_236;
const GOAL_CYCLES: u32 = 6;

/// A member's resource usage from a compaction request until the compaction finishes.
#[derive(Clone, Copy)]
struct Cost {
    usage: Usage,
    written: u64,
}

fn measure(pids: &SharedPids, endpoint: SocketAddr, revision: i64) -> Result<Cost> {
    let before = process::bytes_written(&pids.get())?;
    let usage = meter::measure(pids, WRITE_SETTLE_TIME, || compact(endpoint, revision, true))?;
    Ok(Cost { usage, written: process::bytes_written(&pids.get())? - before })
}

/// Adds the rows for the leases of `nodes` nodes, with and without concurrent renewals.
pub(super) fn compare(programs: &Programs, nodes: usize, table: &mut Table) -> Result<()> {
    let [etcd, coracle] = SYSTEMS.map(|system| {
        measure_costs(programs, system, Keys::leases(nodes))
            .with_context(|| format!("against {system}"))
    });
    for ((etcd, coracle), load) in etcd?.into_iter().zip(coracle?).zip(["idle", "renewing"]) {
        let mut add = |name: &str, unit, value: fn(&Cost) -> f64| {
            let metrics = [etcd, coracle].map(|cost| Metric::new(unit, value(&cost)));
            table.add_metric(format!("compaction, {nodes} nodes {load}: {name}"), metrics);
        };
        add("written", Unit::Bytes, |cost| cost.written as f64);
        add("CPU", Unit::Time, |cost| cost.usage.mean_cpu());
        add("time", Unit::Time, |cost| cost.usage.mean_time());
    }
    Ok(())
}

/// The costs of a compaction without and with renewals.
fn measure_costs(programs: &Programs, system: System, keys: Keys) -> Result<[Cost; 2]> {
    let cluster = Cluster::start_with(programs, system, 1, with_quota(QUOTA_BYTES))?;
    let (pids, endpoint) = (cluster.pids(), cluster.endpoints()[0]);
    keys.fill(endpoint, RENEWALS_PER_COMPACTION + 1)?;
    sleep(SETTLE_TIME);
    let idle = measure(&pids, endpoint, cluster::revision(endpoint)?)?;
    let revisions = Some(keys.fill(endpoint, RENEWALS_PER_COMPACTION)?);
    let revision = cluster::revision(endpoint)?;
    let per_second = keys.count as f64 / RENEWAL_SECONDS;
    let (written, renewing) =
        Writer { endpoint, keys, per_second, revisions }.run_during(|_| {
            sleep(SETTLE_TIME);
            measure(&pids, endpoint, revision)
        })?;
    ensure!(written.failed == 0, "a renewal failed: {}", written.first_error.unwrap_or_default());
    Ok([idle, renewing])
}

/// The results of one compaction cycle in a `--goal` run.
struct CompactionCycle {
    time: f64,
    /// The compaction's write amplification: bytes written, excluding lease renewals, per byte of
    /// removed keys and values.
    write_amplification: f64,
}

/// Runs the load of the largest published clusters on one member.
pub(super) fn check_goal(programs: &Programs, fraction: f64) -> Result<Vec<Check>> {
    require_disk(programs, 50e9 * fraction)?;
    let cluster = Cluster::start_with(programs, System::Coracle, 1, with_quota(64 << 30))?;
    let (pids, endpoint) = (cluster.pids(), cluster.endpoints()[0]);
    let (keys, objects) = (Keys::leases(GOAL_NODES), (GOAL_OBJECTS * fraction) as usize);
    let rounds = (RENEWALS_PER_COMPACTION as f64 * fraction).ceil() as usize;
    let period = Duration::from_secs_f64(rounds as f64 * RENEWAL_SECONDS);
    let per_second = GOAL_NODES as f64 / RENEWAL_SECONDS;
    let memory = || pids.get().into_iter().map(meter::memory_of).sum();
    let (memory, outcome) = meter::peak(memory, || {
        let start = Instant::now();
        Keys::pods(objects - GOAL_NODES, GOAL_OBJECT_BYTES).fill(endpoint, 1)?;
        let revisions = Some(keys.fill(endpoint, rounds + 1)?);
        eprintln!("filled in {}", Unit::Time.format(start.elapsed().as_secs_f64()));
        sleep(SETTLE_TIME);
        let cpu = process::cpu(&pids.get())?;
        let (written, cycles) =
            Writer { endpoint, keys, per_second, revisions }.run_during(|newest| {
                run_compaction_cycles(&cluster, newest, period, keys.pair_bytes() * rounds)
            })?;
        anyhow::Ok((written, cycles, process::cpu(&pids.get())? - cpu))
    });
    let (written, cycles, cpu) = outcome?;
    let worst = |metric: fn(&CompactionCycle) -> f64| cycles.iter().map(metric).fold(0.0, f64::max);
    let (time, ratio) = (worst(|cycle| cycle.time), worst(|cycle| cycle.write_amplification));
    let (time_limit, longest) = (120.0 * fraction, written.max_latency.as_secs_f64());
    written.first_error.iter().for_each(|error| eprintln!("an update failed: {error}"));
    Ok(vec![
        Check::new("updates per second", format!("{:.0}", written.per_second()))
            .with_threshold(per_second, written.per_second() >= per_second * 0.999),
        Check::new("failed updates", written.failed).with_threshold(0, written.failed == 0),
        Check::new("longest update", Unit::Time.format(longest))
            .with_threshold("under 1 s", longest < 1.0),
        Check::new("peak anonymous memory", Unit::Bytes.format(memory as f64))
            .with_threshold("under 2 GB", memory < 2_000_000_000),
        Check::new("longest compaction", Unit::Time.format(time))
            .with_threshold(format!("{time_limit:.0} s"), time <= time_limit),
        Check::new("most bytes written per byte removed", two_digits(ratio))
            .with_threshold("under 1", ratio < 1.0),
        Check::new("cores used", two_digits(cpu.as_secs_f64() / written.elapsed.as_secs_f64())),
        Check::new("disk space at the end", Unit::Bytes.format(cluster.disk_usage()? as f64)),
    ])
}

/// After each `period`, compacts at the revision from one period earlier. That removes
/// `bytes_per_node` for each node.
fn run_compaction_cycles(
    cluster: &Cluster,
    newest: &AtomicI64,
    period: Duration,
    bytes_per_node: usize,
) -> Result<Vec<CompactionCycle>> {
    let (pids, endpoint, start) = (cluster.pids(), cluster.endpoints()[0], Instant::now());
    let mut revision = newest.load(Ordering::Relaxed);
    let cycle = |number| {
        let (baseline_start, before) = (Instant::now(), process::bytes_written(&pids.get())?);
        let due = (start + period * number).max(baseline_start + SETTLE_TIME);
        sleep(due.duration_since(baseline_start));
        let renewal_rate = (process::bytes_written(&pids.get())? - before) as f64
            / baseline_start.elapsed().as_secs_f64();
        let compacted = std::mem::replace(&mut revision, newest.load(Ordering::Relaxed));
        let Cost { usage, written } = measure(&pids, endpoint, compacted)?;
        let compaction_bytes =
            written as f64 - renewal_rate * (usage.time + WRITE_SETTLE_TIME).as_secs_f64();
        let (time, memory) = (usage.mean_time(), Unit::Bytes.format(usage.memory as f64));
        eprintln!(
            "compaction {number}: {time:.1} s, {:.0} MB written, {memory}",
            compaction_bytes / 1e6
        );
        Ok(CompactionCycle {
            time,
            write_amplification: compaction_bytes / (bytes_per_node * GOAL_NODES) as f64,
        })
    };
    (1..=GOAL_CYCLES).map(cycle).collect()
}
