//! The `distance` benchmark: etcd and Coracle with network latency between their members.
//!
//! Members reach each other through one [`coracle_harness::relay`] per member; clients reach them
//! directly. [`latency`] measures how long requests take, and [`failover`] how long writes are
//! unavailable when the leader fails or stops. Only one cluster runs at a time.

mod failover;
mod latency;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use clap::ValueEnum;
use coracle_api::etcdserverpb::PutRequest;

use crate::client::framed;
use crate::cluster::{Cluster, Programs, SYSTEMS, System};
use crate::{document, machine, report};

const DEFAULT_ROUND_TRIPS_MS: [u64; 2] = [2, 40];
const DEFAULT_MEMBERS: usize = 3;
const DEFAULT_REPETITIONS: usize = 3;
const DEFAULT_SECONDS: u64 = 3;
/// A cluster that does not respond for this long is considered broken.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    programs: Programs,
    #[command(flatten)]
    run_options: RunOptions,
    /// The file to which the report is written if all other options have their defaults.
    #[arg(long, default_value = "docs/results/benchmarks.md")]
    output: PathBuf,
}

#[derive(PartialEq, Eq, clap::Args)]
struct RunOptions {
    /// Round trips between the members, in milliseconds.
    #[arg(long, value_delimiter = ',', default_values_t = DEFAULT_ROUND_TRIPS_MS)]
    round_trips: Vec<u64>,
    /// Measure only this table.
    #[arg(long, value_enum)]
    only: Option<Part>,
    /// Measure only this system.
    #[arg(long, value_enum)]
    system: Option<System>,
    /// Members of each cluster.
    #[arg(long, default_value_t = DEFAULT_MEMBERS)]
    members: usize,
    /// Failovers: how often each fault happens.
    #[arg(long, default_value_t = DEFAULT_REPETITIONS)]
    repetitions: usize,
    /// Latency: how long each workload runs.
    #[arg(long, default_value_t = DEFAULT_SECONDS)]
    seconds: u64,
}

impl Default for RunOptions {
    fn default() -> RunOptions {
        RunOptions {
            round_trips: DEFAULT_ROUND_TRIPS_MS.into(),
            only: None,
            system: None,
            members: DEFAULT_MEMBERS,
            repetitions: DEFAULT_REPETITIONS,
            seconds: DEFAULT_SECONDS,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// How many round trips requests take.
    Waits,
    /// The failover time when the leader fails or stops.
    Failovers,
}

impl Options {
    /// The options for a full run: the latency and failover tables, for both systems and all
    /// round-trip times.
    pub(crate) fn all(programs: &Programs, output: &Path) -> Options {
        Options {
            programs: programs.clone(),
            run_options: RunOptions::default(),
            output: output.into(),
        }
    }
}

/// Measures and prints the tables; writes them to the output document only after a full run.
pub(crate) fn main(options: &Options) -> Result<()> {
    let Options { programs, run_options, output } = options;
    ensure!(run_options.members >= 3, "--members must be at least 3");
    ensure!(run_options.repetitions > 0, "--repetitions must be at least 1");
    ensure!(run_options.seconds > 0, "--seconds must be at least 1");
    ensure!(!run_options.round_trips.contains(&0), "--round-trips must be at least 1");
    let (sync, _) = machine::sync_latency(programs.prepare()?)?;
    let load_before = machine::load_average();
    let systems = run_options.system.map_or(SYSTEMS.into(), |system| vec![system]);
    let mut latencies = table_header("wait, in round trips", &systems, "p99");
    let mut failovers = table_header("failover time after", &systems, "worst");
    for millis in &run_options.round_trips {
        let mut columns = (Vec::new(), Vec::new());
        for system in &systems {
            let name = format!("{system} with a round trip of {millis} ms");
            eprintln!("{name}");
            let round_trip = Duration::from_millis(*millis);
            columns.extend([measure(options, *system, round_trip).context(name)?]);
        }
        latencies += &table_rows(*millis, &columns.0);
        failovers += &table_rows(*millis, &columns.1);
    }
    let tables = match run_options.only {
        Some(Part::Waits) => latencies,
        Some(Part::Failovers) => failovers,
        None => latencies + &failovers,
    };
    let text = format!(
        "- Load average before: {load_before}; after: {}.\n\
         - Disk: an append of 2 KiB with its fdatasync takes {} ms (p50).\n{tables}",
        machine::load_average(),
        report::two_digits(sync)
    );
    document::print(&text);
    if *run_options != RunOptions::default() {
        println!("not written to {}: these are not the default loads", output.display());
        return Ok(());
    }
    document::write(output, report::DISTANCE_SECTION, &text)
}

/// One system's columns of a table: the name of each row, with the median and the p99 or maximum.
type Column = Vec<(&'static str, [String; 2])>;

/// The latencies and failover times of one cluster.
fn measure(options: &Options, system: System, round_trip: Duration) -> Result<(Column, Column)> {
    let Options { programs, run_options, .. } = options;
    let mut cluster =
        Cluster::start_with_latency(programs, system, run_options.members, round_trip)?;
    let latencies = match run_options.only {
        Some(Part::Failovers) => Column::new(),
        _ => latency::measure(&cluster, round_trip, Duration::from_secs(run_options.seconds))?,
    };
    let failovers = match run_options.only {
        Some(Part::Waits) => Column::new(),
        _ => failover::measure(&mut cluster, run_options.repetitions)?,
    };
    Ok((latencies, failovers))
}

fn table_header(subject: &str, systems: &[System], tail_label: &str) -> String {
    let mut text = format!("\n| round trip | {subject} |");
    for system in systems {
        text += &format!(" {system}, median | {tail_label} |");
    }
    format!("{text}\n|--:|---|{}\n", "--:|--:|".repeat(systems.len()))
}

fn table_rows(millis: u64, columns: &[Column]) -> String {
    let mut text = String::new();
    for (row, (name, _)) in columns[0].iter().enumerate() {
        let cells: Vec<_> = columns.iter().map(|column| column[row].1.join(" | ")).collect();
        text += &format!("| {millis} ms | {name} | {} |\n", cells.join(" | "));
    }
    text
}

/// A framed put of a value of `bytes` bytes.
fn put_frame(bytes: usize) -> Bytes {
    framed(&PutRequest { key: "key".into(), value: vec![b'v'; bytes].into(), ..Default::default() })
}
