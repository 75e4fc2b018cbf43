//! The command `distance`: both systems with a round trip between their members.
//!
//! Members reach each other through a [`crate::relay`] each; clients reach them directly. [`waits`]
//! measures how long requests take, and [`failover`] how long writes pause when the leader ends.
//! Only one cluster runs at a time.

mod failover;
mod waits;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use clap::ValueEnum;
use coracle_api::etcdserverpb::PutRequest;

use crate::client::framed;
use crate::cluster::{Cluster, Programs, SYSTEMS, System};
use crate::{machine, report};

const ROUND_TRIPS: [u64; 2] = [2, 40];
const MEMBERS: usize = 3;
const REPETITIONS: usize = 3;
const SECONDS: u64 = 3;
/// A cluster that answers nothing for this time is taken for broken.
const ANSWER_LIMIT: Duration = Duration::from_secs(30);

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    programs: Programs,
    #[command(flatten)]
    plan: Plan,
    /// The file that receives the report if all other options have their defaults.
    #[arg(long, default_value = "docs/results/benchmarks.md")]
    output: PathBuf,
}

#[derive(PartialEq, Eq, clap::Args)]
struct Plan {
    /// Round trips between the members, in milliseconds.
    #[arg(long, value_delimiter = ',', default_values_t = ROUND_TRIPS)]
    round_trips: Vec<u64>,
    /// Measure only this table.
    #[arg(long, value_enum)]
    only: Option<Part>,
    /// Measure only this system.
    #[arg(long, value_enum)]
    system: Option<System>,
    /// Members of each cluster.
    #[arg(long, default_value_t = MEMBERS)]
    members: usize,
    /// Failovers: how often each fault happens.
    #[arg(long, default_value_t = REPETITIONS)]
    repetitions: usize,
    /// Waits: how long each load runs.
    #[arg(long, default_value_t = SECONDS)]
    seconds: u64,
}

impl Default for Plan {
    fn default() -> Plan {
        Plan {
            round_trips: ROUND_TRIPS.into(),
            only: None,
            system: None,
            members: MEMBERS,
            repetitions: REPETITIONS,
            seconds: SECONDS,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// How many round trips requests take.
    Waits,
    /// The time without writes when the leader ends.
    Failovers,
}

impl Options {
    /// Both tables, for both systems and all round trips.
    pub(crate) fn all(programs: &Programs, output: &Path) -> Options {
        Options { programs: programs.clone(), plan: Plan::default(), output: output.into() }
    }
}

/// Measures and prints the tables; writes them if the run was complete.
pub(crate) fn main(options: &Options) -> Result<()> {
    let Options { programs, plan, output } = options;
    ensure!(plan.members >= 3, "--members must be at least 3");
    ensure!(plan.repetitions > 0, "--repetitions must be at least 1");
    ensure!(plan.seconds > 0, "--seconds must be at least 1");
    ensure!(!plan.round_trips.contains(&0), "--round-trips must be at least 1");
    let (sync, _) = machine::sync_latency(programs.prepare()?)?;
    let load_before = machine::load_average();
    let systems = plan.system.map_or(SYSTEMS.into(), |system| vec![system]);
    let mut waits = header("wait, in round trips", &systems, "p99");
    let mut failovers = header("failover time after", &systems, "worst");
    for millis in &plan.round_trips {
        let mut columns = (Vec::new(), Vec::new());
        for system in &systems {
            let name = format!("{system} with a round trip of {millis} ms");
            eprintln!("{name}");
            let round_trip = Duration::from_millis(*millis);
            columns.extend([measure(options, *system, round_trip).context(name)?]);
        }
        waits += &rows(*millis, &columns.0);
        failovers += &rows(*millis, &columns.1);
    }
    let tables = match plan.only {
        Some(Part::Waits) => waits,
        Some(Part::Failovers) => failovers,
        None => waits + &failovers,
    };
    let text = format!(
        "- Machine: {}; clients, relays and servers share it.\n\
         - Load average before: {load_before}; after: {}.\n\
         - Disk: an append of 2 KiB with its fdatasync takes {} ms (p50).\n{tables}",
        machine::description(),
        machine::load_average(),
        report::two_digits(sync)
    );
    println!("\n{text}");
    if *plan != Plan::default() {
        println!("not written to {}: these are not the default loads", output.display());
        return Ok(());
    }
    report::write(output, report::DISTANCE, &text)
}

/// One system's part of a table: the name of each row, with the median and a higher figure.
type Column = Vec<(&'static str, [String; 2])>;

/// The waits and the failovers of one cluster.
fn measure(options: &Options, system: System, round_trip: Duration) -> Result<(Column, Column)> {
    let Options { programs, plan, .. } = options;
    let mut cluster = Cluster::start_apart(programs, system, plan.members, round_trip)?;
    let waits = match plan.only {
        Some(Part::Failovers) => Column::new(),
        _ => waits::measure(&cluster, round_trip, Duration::from_secs(plan.seconds))?,
    };
    let failovers = match plan.only {
        Some(Part::Waits) => Column::new(),
        _ => failover::measure(&mut cluster, plan.repetitions)?,
    };
    Ok((waits, failovers))
}

fn header(subject: &str, systems: &[System], higher: &str) -> String {
    let mut text = format!("\n| round trip | {subject} |");
    for system in systems {
        text += &format!(" {system}, median | {higher} |");
    }
    format!("{text}\n|--:|---|{}\n", "--:|--:|".repeat(systems.len()))
}

fn rows(millis: u64, columns: &[Column]) -> String {
    let mut text = String::new();
    for (row, (name, _)) in columns[0].iter().enumerate() {
        let cells: Vec<_> = columns.iter().map(|column| column[row].1.join(" | ")).collect();
        text += &format!("| {millis} ms | {name} | {} |\n", cells.join(" | "));
    }
    text
}

/// A framed put of a value with so many bytes.
fn put(bytes: usize) -> Bytes {
    framed(&PutRequest { key: "key".into(), value: vec![b'v'; bytes].into(), ..Default::default() })
}
