//! Server CPU per operation under nghttp2's `h2load`, a load generator that is not part of this
//! project.
//!
//! `h2load` sends one prepared request repeatedly: a put of one key, or a linearizable range of it.
//! Where the machine has two cores, the server runs on one and `h2load` on the other, so that they
//! do not compete for one. `h2load` does not check `grpc-status`. The benchmark therefore compares
//! the store's revision before and after: it must have grown by the number of puts.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use coracle_api::etcdserverpb::{PutRequest, RangeRequest};

use crate::client::{Rpc, framed};
use crate::cluster::{self, Cluster, Cores, Programs, SYSTEMS, System};
use crate::load::median;
use crate::report::{self, Comparison, Unit};
use crate::{document, machine, process};

/// Pairs of (connections, streams on each).
const CONCURRENCY_LEVELS: [(u32, u32); 4] = [(8, 32), (100, 10), (100, 1), (500, 1)];

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    programs: Programs,
    #[command(flatten)]
    runs: RunOptions,
    /// Minutes to wait at the start for the machine's load to fall.
    #[arg(long, default_value_t = 0)]
    patience: u64,
    /// A document with a section for this table, which is also printed.
    #[arg(long)]
    output: Option<PathBuf>,
}

#[derive(clap::Args)]
struct RunOptions {
    /// The h2load binary.
    #[arg(long)]
    h2load: PathBuf,
    /// The number of requests per run.
    #[arg(long, default_value_t = 100_000)]
    requests: u64,
    /// Rounds: how often each system is measured.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Bytes per value.
    #[arg(long, default_value_t = 256)]
    value_size: usize,
    /// Members in each cluster. They share one core, and the first gets the requests.
    #[arg(long, default_value_t = 1)]
    members: usize,
    /// Let the server and h2load share all cores instead of giving each its own.
    #[arg(long)]
    unpinned: bool,
}

/// One request type, written to a file for `h2load`.
struct Workload {
    name: &'static str,
    rpc: Rpc,
    body: PathBuf,
}

/// Measures both systems and prints the table.
pub(crate) fn main(options: &Options) -> Result<()> {
    options.programs.prepare()?;
    machine::wait_until_idle(std::time::Duration::from_secs(60 * options.patience));
    let text = report::comparisons(&measure(&options.programs, &options.runs)?);
    document::print(&text);
    match &options.output {
        Some(output) => document::write(output, report::H2LOAD_SECTION, &text),
        None => Ok(()),
    }
}

/// The CPU time of the members per request, for each workload and concurrency level.
fn measure(programs: &Programs, runs: &RunOptions) -> Result<Vec<Comparison>> {
    let pinned = !runs.unpinned && can_pin();
    let cores = if pinned { Cores::First } else { Cores::All };
    let mut clusters = Vec::new();
    for system in SYSTEMS {
        clusters.push((system, Cluster::start(programs, system, runs.members, cores)?));
    }
    let mut rows = Vec::new();
    for load in prepare_workloads(programs.dir(), runs.value_size)? {
        for concurrency in CONCURRENCY_LEVELS {
            rows.push(measure_row(runs, &load, concurrency, &clusters, pinned)?);
        }
    }
    Ok(rows)
}

/// The workloads. The put comes first, because the ranges read the key that it wrote.
fn prepare_workloads(dir: &Path, value_size: usize) -> Result<[Workload; 3]> {
    let key = Bytes::from_static(b"h2load-1");
    let value = vec![b'v'; value_size].into();
    let put = PutRequest { key: key.clone(), value, ..Default::default() };
    let range = RangeRequest { key, ..Default::default() };
    let serializable = RangeRequest { serializable: true, ..range.clone() };
    let prepared = |name: &str, frame: Bytes| -> Result<PathBuf> {
        let path = dir.join(name);
        fs::write(&path, frame)?;
        Ok(path)
    };
    Ok([
        Workload { name: "put", rpc: Rpc::Put, body: prepared("put.grpc", framed(&put))? },
        Workload {
            name: "range, linearizable",
            rpc: Rpc::Range,
            body: prepared("range.grpc", framed(&range))?,
        },
        Workload {
            name: "range, serializable",
            rpc: Rpc::Range,
            body: prepared("serializable.grpc", framed(&serializable))?,
        },
    ])
}

/// Whether the server and `h2load` can each have their own core.
fn can_pin() -> bool {
    std::thread::available_parallelism().is_ok_and(|cores| cores.get() > 1)
        && Command::new("taskset").arg("--version").output().is_ok()
}

fn measure_row(
    runs: &RunOptions,
    load: &Workload,
    (connections, streams): (u32, u32),
    clusters: &[(System, Cluster)],
    pinned: bool,
) -> Result<Comparison> {
    let mut samples = vec![Vec::new(); clusters.len()];
    for _ in 0..runs.rounds {
        for ((system, cluster), costs) in clusters.iter().zip(&mut samples) {
            let (throughput, cost) = run(runs, load, (connections, streams), cluster, pinned)
                .with_context(|| format!("{} against {system}", load.name))?;
            eprintln!(
                "{:<20} {connections:>3} x {streams:<3} {:<11} {throughput:>8.0}/s \
                 {cost:>7.1} us CPU",
                load.name,
                system.to_string()
            );
            costs.push(cost * 1e-6);
        }
    }
    let [etcd, coracle] = samples.as_mut_slice() else { bail!("two systems are compared") };
    Ok(Comparison {
        name: format!("CPU per {}, {connections} × {streams}", load.name),
        unit: Unit::Time,
        metrics: [median(etcd), median(coracle)],
    })
}

/// One run: requests per second, and microseconds of server CPU per request.
fn run(
    runs: &RunOptions,
    load: &Workload,
    (connections, streams): (u32, u32),
    cluster: &Cluster,
    pinned: bool,
) -> Result<(f64, f64)> {
    let endpoint = *cluster.endpoints().first().context("no member")?;
    let mut command = if pinned { Command::new("taskset") } else { Command::new(&runs.h2load) };
    if pinned {
        command.args(["--cpu-list", "1"]).arg(&runs.h2load);
    }
    command
        .arg("-n")
        .arg(runs.requests.to_string())
        .args(["-c", &connections.to_string(), "-m", &streams.to_string(), "-t", "1", "-d"])
        .arg(&load.body)
        .args(["-H", "content-type: application/grpc", "-H", "te: trailers"])
        .arg(format!("http://{endpoint}{}", load.rpc.path()));
    let before = cluster::revision(endpoint)?;
    let cpu = process::cpu(&cluster.process_ids())?;
    let output = command.output().context("h2load does not start")?;
    let cpu = process::cpu(&cluster.process_ids())?.saturating_sub(cpu);
    let text = String::from_utf8_lossy(&output.stdout);
    ensure!(output.status.success(), "h2load ended with {}: {text}", output.status);
    let throughput = parse_throughput(&text, runs.requests)?;
    let puts = u64::try_from(cluster::revision(endpoint)? - before)?;
    let expected = if matches!(load.rpc, Rpc::Put) { runs.requests } else { 0 };
    ensure!(puts == expected, "{expected} puts were sent and the revision grew by {puts}");
    Ok((throughput, cpu.as_secs_f64() * 1e6 / runs.requests as f64))
}

/// Requests per second from h2load's report, which must say that all of them succeeded.
pub(crate) fn parse_throughput(report: &str, requests: u64) -> Result<f64> {
    if !report.contains(&format!("{requests} succeeded, 0 failed, 0 errored, 0 timeout")) {
        bail!("not all requests succeeded: {report}");
    }
    let line = report.lines().find_map(|line| line.strip_prefix("finished in "));
    let throughput =
        line.and_then(|line| line.split(", ").nth(1)?.strip_suffix(" req/s")?.parse().ok());
    throughput.context("h2load's report has no requests per second")
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPORT: &str = "\
finished in 1.33s, 22530.12 req/s, 1.10MB/s
requests: 30000 total, 30000 started, 30000 done, 30000 succeeded, 0 failed, 0 errored, 0 timeout
status codes: 30000 2xx, 0 3xx, 0 4xx, 0 5xx
";

    #[test]
    fn throughput_is_parsed_from_the_report() {
        assert_eq!(parse_throughput(REPORT, 30_000).unwrap(), 22530.12);
    }

    #[test]
    fn a_report_with_failures_is_an_error() {
        assert!(parse_throughput(&REPORT.replace("0 errored", "1 errored"), 30_000).is_err());
        assert!(parse_throughput(REPORT, 30_001).is_err());
    }
}
