//! The command `scale`: how the CPU time per request of one Coracle member scales with the number
//! of keys, leases and watchers.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use coracle_api::etcdserverpb::LeaseGrantRequest;

use crate::client::{Rpc, framed};
use crate::cluster::{Cluster, Cores, Programs, System};
use crate::load::{self, Operation, Workload};
use crate::report::{self, Unit};
use crate::watch::{self, WatchWorkload};
use crate::{document, process};

const VALUE_SIZE: usize = 256;
/// In seconds; long enough that the leases outlive the benchmark.
const TTL: i64 = 100_000;
/// The approximate number of events per second, over all watchers.
const EVENTS_PER_SECOND: f64 = 50_000.0;

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    programs: Programs,
    /// Numbers of keys, ascending.
    #[arg(long, value_delimiter = ',', default_value = "10000,1000000,10000000")]
    keys: Vec<u64>,
    /// Numbers of leases, ascending.
    #[arg(long, value_delimiter = ',', default_value = "1000,100000,1000000")]
    leases: Vec<u64>,
    /// Numbers of watchers of one key.
    #[arg(long, value_delimiter = ',', default_value = "1000,10000,100000")]
    watchers: Vec<usize>,
    /// The file to which the report is written; its table is also printed.
    #[arg(long, default_value = "docs/results/benchmarks.md")]
    output: PathBuf,
}

/// Measures one member and writes the table.
pub(crate) fn main(options: &Options) -> Result<()> {
    options.programs.prepare()?;
    let mut text = String::new();
    text += "| one member with | CPU per put | CPU per range | CPU per event | memory |\n";
    text += "|---|--:|--:|--:|--:|\n";
    let mut add = |name: String, cells: [Option<f64>; 3], cluster: &Cluster| {
        let cells =
            cells.map(|cell| cell.map_or(String::new(), |cost| Unit::Time.format(cost / 1e6)));
        let memory = Unit::Bytes.format(process::memory(&cluster.process_ids())? as f64);
        let row = format!("| {name} | {} | {memory} |", cells.join(" | "));
        eprintln!("{row}");
        writeln!(text, "{row}")?;
        anyhow::Ok(())
    };
    let start = || Cluster::start(&options.programs, System::Coracle, 1, Cores::All);

    let cluster = start()?;
    for keys in &options.keys {
        load::preload(&workload(Operation::Put, *keys), &cluster.endpoints())?;
        let costs = [Operation::Put, Operation::Range]
            .map(|operation| cpu_per_request(&cluster, operation, *keys));
        let [put, range] = costs;
        add(format!("{keys} keys"), [Some(put?), Some(range?), None], &cluster)?;
    }
    drop(cluster);

    let (cluster, mut granted) = (start()?, 0);
    for leases in &options.leases {
        let grants = (granted..*leases).map(|_| framed(&LeaseGrantRequest { ttl: TTL, id: 0 }));
        load::call_all(&cluster.endpoints(), Rpc::LeaseGrant, grants)?;
        granted = *leases;
        let put = cpu_per_request(&cluster, Operation::Put, options.keys[0])?;
        add(format!("{leases} leases"), [Some(put), None, None], &cluster)?;
    }
    drop(cluster);

    let cluster = start()?;
    for watchers in &options.watchers {
        let load = WatchWorkload {
            connections: 10,
            streams: 100,
            watchers: *watchers,
            rate: EVENTS_PER_SECOND / *watchers as f64,
            duration: Duration::from_secs(10),
            value_size: VALUE_SIZE,
        };
        let outcome = watch::run(&load, &cluster.endpoints(), &cluster.process_ids())?;
        let event = Some(outcome.server_cpu_per_operation());
        add(format!("{watchers} watchers of a key"), [None, None, event], &cluster)?;
    }
    document::print(&text);
    document::write(&options.output, report::SCALE_SECTION, &text)
}

/// The member's CPU time per request, in microseconds, for keys chosen randomly among `keys`.
fn cpu_per_request(cluster: &Cluster, operation: Operation, keys: u64) -> Result<f64> {
    let load = workload(operation, keys);
    let outcome = load::run(&load, &cluster.endpoints(), &cluster.process_ids())?;
    Ok(outcome.server_cpu_per_operation())
}

fn workload(operation: Operation, keys: u64) -> Workload {
    Workload {
        operation,
        clients: 100,
        connections: 10,
        rate: None,
        warmup: Duration::from_secs(1),
        duration: Duration::from_secs(5),
        keys,
        value_size: VALUE_SIZE,
    }
}
