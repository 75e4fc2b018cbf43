//! The command `scale`: how the CPU time per request of one Coracle member scales with the number
//! of keys, leases and watchers.

use std::cell::RefCell;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use anyhow::Result;
use coracle_api::etcdserverpb::LeaseGrantRequest;

use crate::client::{Rpc, framed};
use crate::cluster::{Cluster, Cores, Programs, System};
use crate::load::{self, Operation, Workload, block_on, connect};
use crate::report::{self, Unit};
use crate::watch::{self, WatchWorkload};
use crate::{document, process};

const VALUE_SIZE: usize = 256;
/// In seconds; long enough that the leases outlive the benchmark.
const TTL: i64 = 100_000;
/// The number of clients that grant leases concurrently.
const GRANT_CLIENTS: usize = 64;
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
        grant(&cluster, leases - granted)?;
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

fn grant(cluster: &Cluster, leases: u64) -> Result<()> {
    let endpoints = cluster.endpoints();
    block_on(async {
        let connections = connect(&endpoints, 8).await?;
        let remaining = Rc::new(RefCell::new(0..leases));
        let mut clients = Vec::new();
        for number in 0..GRANT_CLIENTS {
            let mut rpc_client =
                connections[number % connections.len()].unary_client(Rpc::LeaseGrant)?;
            let remaining = remaining.clone();
            clients.push(tokio::task::spawn_local(async move {
                while remaining.borrow_mut().next().is_some() {
                    rpc_client.call(framed(&LeaseGrantRequest { ttl: TTL, id: 0 })).await?;
                }
                anyhow::Ok(())
            }));
        }
        for client in clients {
            client.await??;
        }
        Ok(())
    })
}
