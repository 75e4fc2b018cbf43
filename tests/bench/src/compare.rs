//! Measures Coracle and etcd under the same loads, alternately.
//!
//! For one member and for three, both systems run side by side and hold the same keys. Each load
//! runs on etcd, then on Coracle, then on etcd again, and so on, so that a minute in which the disk
//! is slow affects both. The system that is not under load only sends its heartbeats. The rounds of
//! one load are merged into one histogram; throughput and CPU per operation are computed over all
//! rounds.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::cluster::{Cluster, Cores, Programs, SYSTEMS, System};
use crate::load::{self, Load, Operation, Outcome};
use crate::machine;
use crate::report::{self, Context as Surroundings, Figures};
use crate::watch::{self, WatchLoad};

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    pub(crate) programs: Programs,
    /// Rounds: how often each load runs on each system.
    #[arg(long, default_value_t = 2)]
    pub(crate) rounds: usize,
    /// Seconds measured per load, system and round.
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
    /// Keys that both systems hold before the loads begin.
    #[arg(long, default_value_t = 100_000)]
    pub(crate) keys: u64,
    /// Bytes per value.
    #[arg(long, default_value_t = 256)]
    pub(crate) value_size: usize,
    /// Minutes to wait at the start for the machine's load to fall.
    #[arg(long, default_value_t = 0)]
    pub(crate) patience: u64,
    /// The file that receives the report; its table is also printed.
    #[arg(long, default_value = "docs/results/benchmarks.md")]
    pub(crate) output: PathBuf,
}

/// One row of a table: a load, closed, open or watch.
enum Cell {
    Requests(Load),
    Watch(WatchLoad),
}

/// Runs all loads against both systems and writes the report.
pub(crate) fn main(options: &Options) -> Result<()> {
    let folder = options.programs.prepare()?;
    machine::wait_until_quiet(Duration::from_secs(60 * options.patience));
    let mut surroundings = Surroundings {
        machine: machine::description(),
        load_before: machine::load_average(),
        load_after: String::new(),
        sync: machine::sync_latency(folder)?,
        seconds: options.seconds,
        rounds: options.rounds,
        keys: options.keys,
        value_size: options.value_size,
    };
    let mut sections = Vec::new();
    for size in &options.members {
        sections.push(compare(options, *size)?);
    }
    surroundings.load_after = machine::load_average();
    let text = report::markdown(&surroundings, &sections);
    println!("\n{text}");
    report::write(&options.output, report::COMPARISON, &text)?;
    println!("written to {}", options.output.display());
    Ok(())
}

fn compare(options: &Options, size: usize) -> Result<report::Section> {
    let mut clusters = Vec::new();
    for system in SYSTEMS {
        eprintln!("starting {system}, members: {size}");
        clusters.push((system, Cluster::start(&options.programs, system, size, Cores::All)?));
    }
    let mut section = report::Section { members: size, rows: Vec::new() };
    let every_key = requests(options, Operation::Put, 1);
    for (system, cluster) in &clusters {
        load::preload(&every_key, &cluster.endpoints())
            .with_context(|| format!("{system} does not take the keys"))?;
    }
    for cell in cells(options) {
        section.rows.push(measure(options, &cell, &clusters)?);
    }
    Ok(section)
}

/// Runs one load on both systems alternately, for all rounds.
fn measure(options: &Options, cell: &Cell, clusters: &[(System, Cluster)]) -> Result<report::Row> {
    let mut figures: Vec<Option<Figures>> = clusters.iter().map(|_| None).collect();
    for _ in 0..options.rounds {
        for ((system, cluster), figures) in clusters.iter().zip(&mut figures) {
            let outcome =
                run(cell, cluster).with_context(|| format!("{} against {system}", name(cell)))?;
            eprintln!(
                "{:<45} {:<11} {:>8.0}/s  p50 {:>8.3} ms  p99 {:>8.3} ms  {:>6.1} us CPU",
                name(cell),
                system.to_string(),
                outcome.per_second(),
                load::quantile(&outcome.latency, 0.5),
                load::quantile(&outcome.latency, 0.99),
                outcome.server_cpu_per_operation()
            );
            match figures {
                None => *figures = Some(Figures::new(outcome)),
                Some(figures) => figures.add(&outcome)?,
            }
        }
    }
    let figures = figures.into_iter().collect::<Option<Vec<_>>>().context("no rounds")?;
    Ok(report::Row { name: name(cell), figures })
}

fn run(cell: &Cell, cluster: &Cluster) -> Result<Outcome> {
    let (endpoints, processes) = (cluster.endpoints_from_leader()?, cluster.processes());
    match cell {
        Cell::Requests(load) => load::run(load, &endpoints, &processes),
        Cell::Watch(load) => watch::run(load, &endpoints, &processes),
    }
}

fn name(cell: &Cell) -> String {
    match cell {
        Cell::Requests(load) => {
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
        Cell::Watch(load) => format!(
            "events, {} watchers, {} streams, {} puts/s",
            load.watchers, load.streams, load.rate
        ),
    }
}

fn cells(options: &Options) -> Vec<Cell> {
    let mut cells = Vec::new();
    for operation in [Operation::Put, Operation::Range, Operation::SerializableRange] {
        for clients in &options.clients {
            cells.push(Cell::Requests(requests(options, operation, *clients)));
        }
    }
    let open = requests(options, Operation::Put, 100);
    cells.push(Cell::Requests(Load { rate: Some(options.rate), ..open }));
    cells.push(Cell::Watch(WatchLoad {
        connections: 10,
        streams: 100,
        watchers: 1000,
        rate: 50.0,
        length: Duration::from_secs_f64(options.seconds),
        value_size: options.value_size,
    }));
    cells
}

fn requests(options: &Options, operation: Operation, clients: usize) -> Load {
    Load {
        operation,
        clients,
        // etcd's published benchmarks use ten clients per connection.
        connections: clients.div_ceil(10),
        rate: None,
        warmup: Duration::from_secs(1),
        length: Duration::from_secs_f64(options.seconds),
        keys: options.keys,
        value_size: options.value_size,
    }
}
