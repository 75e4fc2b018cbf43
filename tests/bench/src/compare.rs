//! Measures Coracle and etcd under the same workloads, alternately.
//!
//! For one member and for three, both systems run side by side and hold the same keys. Each
//! workload runs on etcd, then on Coracle, then on etcd again, and so on, so that a minute in which
//! the disk is slow affects both. The system that is not under load only sends its heartbeats. The
//! rounds of one workload are merged into one histogram; throughput and CPU per operation are
//! computed over all rounds.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::cluster::{Cluster, Cores, Programs, SYSTEMS, System};
use crate::load::{self, Operation, RunResult, Workload};
use crate::report::{self, RunConditions};
use crate::watch::{self, WatchWorkload};
use crate::{document, machine};

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    pub(crate) programs: Programs,
    /// Rounds: how often each workload runs on each system.
    #[arg(long, default_value_t = 2)]
    pub(crate) rounds: usize,
    /// Seconds measured per workload, system and round.
    #[arg(long, default_value_t = 5.0)]
    pub(crate) seconds: f64,
    /// Numbers of members.
    #[arg(long, value_delimiter = ',', default_value = "1,3")]
    pub(crate) members: Vec<usize>,
    /// Numbers of clients of the closed loops.
    #[arg(long, value_delimiter = ',', default_value = "1,100")]
    pub(crate) clients: Vec<usize>,
    /// Puts per second of the open loop; choose it well below what both systems can do.
    #[arg(long, default_value_t = 1000.0)]
    pub(crate) rate: f64,
    /// The number of keys in each system before the workloads begin.
    #[arg(long, default_value_t = 100_000)]
    pub(crate) keys: u64,
    /// Bytes per value.
    #[arg(long, default_value_t = 256)]
    pub(crate) value_size: usize,
    /// Minutes to wait at the start for the machine's load to fall.
    #[arg(long, default_value_t = 0)]
    pub(crate) patience: u64,
    /// The file to which the report is written; its table is also printed.
    #[arg(long, default_value = "docs/results/benchmarks.md")]
    pub(crate) output: PathBuf,
}

/// The workload of one table row: requests in a closed or open loop, or watches.
enum Scenario {
    Requests(Workload),
    Watch(WatchWorkload),
}

/// Runs all workloads against both systems and writes the report.
pub(crate) fn main(options: &Options) -> Result<()> {
    let dir = options.programs.prepare()?;
    machine::wait_until_idle(Duration::from_secs(60 * options.patience));
    let mut conditions = RunConditions {
        load_average_before: machine::load_average(),
        load_average_after: String::new(),
        sync_latency: machine::sync_latency(dir)?,
        seconds: options.seconds,
        rounds: options.rounds,
        keys: options.keys,
        value_size: options.value_size,
    };
    let mut all_results = Vec::new();
    for size in &options.members {
        all_results.push(compare(options, *size)?);
    }
    conditions.load_average_after = machine::load_average();
    let text = report::markdown(&conditions, &all_results);
    document::print(&text);
    document::write(&options.output, report::COMPARISON_SECTION, &text)?;
    println!("written to {}", options.output.display());
    Ok(())
}

fn compare(options: &Options, size: usize) -> Result<report::ClusterResults> {
    let mut clusters = Vec::new();
    for system in SYSTEMS {
        eprintln!("starting {system}, members: {size}");
        clusters.push((system, Cluster::start(&options.programs, system, size, Cores::All)?));
    }
    let mut results = report::ClusterResults { members: size, rows: Vec::new() };
    let every_key = request_workload(options, Operation::Put, 1);
    for (system, cluster) in &clusters {
        load::preload(&every_key, &cluster.endpoints())
            .with_context(|| format!("{system} failed to preload the keys"))?;
    }
    for scenario in scenarios(options) {
        results.rows.push(measure(options, &scenario, &clusters)?);
    }
    Ok(results)
}

/// Runs one workload on both systems alternately, for all rounds.
fn measure(
    options: &Options,
    scenario: &Scenario,
    clusters: &[(System, Cluster)],
) -> Result<report::Row> {
    let mut metrics: Vec<Option<RunResult>> = clusters.iter().map(|_| None).collect();
    for _ in 0..options.rounds {
        for ((system, cluster), metrics) in clusters.iter().zip(&mut metrics) {
            let outcome = run_scenario(scenario, cluster)
                .with_context(|| format!("{} against {system}", scenario_name(scenario)))?;
            eprintln!(
                "{:<45} {:<11} {:>8.0}/s  p50 {:>8.3} ms  p99 {:>8.3} ms  {:>6.1} us CPU",
                scenario_name(scenario),
                system.to_string(),
                outcome.per_second(),
                load::quantile(&outcome.latency, 0.5),
                load::quantile(&outcome.latency, 0.99),
                outcome.server_cpu_per_operation()
            );
            match metrics {
                None => *metrics = Some(outcome),
                Some(metrics) => metrics.add(&outcome)?,
            }
        }
    }
    let metrics = metrics.into_iter().collect::<Option<Vec<_>>>().context("no rounds")?;
    Ok(report::Row { name: scenario_name(scenario), metrics })
}

fn run_scenario(scenario: &Scenario, cluster: &Cluster) -> Result<RunResult> {
    let (endpoints, processes) = (cluster.endpoints_leader_first()?, cluster.process_ids());
    match scenario {
        Scenario::Requests(load) => load::run(load, &endpoints, &processes),
        Scenario::Watch(load) => watch::run(load, &endpoints, &processes),
    }
}

fn scenario_name(scenario: &Scenario) -> String {
    match scenario {
        Scenario::Requests(load) => {
            let operation = match load.operation {
                Operation::Put => "put",
                Operation::Range => "range, linearizable",
                Operation::SerializableRange => "range, serializable",
            };
            match load.rate {
                Some(rate) => format!("{operation}, open loop, {rate}/s"),
                None if load.clients == 1 => format!("{operation}, 1 client"),
                None => format!("{operation}, {} clients", load.clients),
            }
        }
        Scenario::Watch(load) => format!(
            "events, {} watchers, {} streams, {} puts/s",
            load.watchers, load.streams, load.rate
        ),
    }
}

fn scenarios(options: &Options) -> Vec<Scenario> {
    let mut scenarios = Vec::new();
    for operation in [Operation::Put, Operation::Range, Operation::SerializableRange] {
        for clients in &options.clients {
            scenarios.push(Scenario::Requests(request_workload(options, operation, *clients)));
        }
    }
    let open = request_workload(options, Operation::Put, 100);
    scenarios.push(Scenario::Requests(Workload { rate: Some(options.rate), ..open }));
    scenarios.push(Scenario::Watch(WatchWorkload {
        connections: 10,
        streams: 100,
        watchers: 1000,
        rate: 50.0,
        duration: Duration::from_secs_f64(options.seconds),
        value_size: options.value_size,
    }));
    scenarios
}

fn request_workload(options: &Options, operation: Operation, clients: usize) -> Workload {
    Workload {
        operation,
        clients,
        // etcd's published benchmarks use ten clients per connection.
        connections: clients.div_ceil(10),
        rate: None,
        warmup: Duration::from_secs(1),
        duration: Duration::from_secs_f64(options.seconds),
        keys: options.keys,
        value_size: options.value_size,
    }
}
