//! The command `patterns`: the workloads of etcd's own benchmark tool, memory after many puts, and
//! the bytes written to disk.

mod requests;
mod watch_get;
mod wear;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use clap::ValueEnum;

use crate::cluster::{Cluster, Cores, Programs, SYSTEMS, System};
use crate::kubernetes::table::{Metric, Table};
use crate::load::{RunResult, quantile};
use crate::report::{self, Unit};
use crate::watch::{self, WatchWorkload};
use crate::{document, machine, process};
use requests::{RequestType, RequestWorkload};

const STEADY_EVENTS: WatchWorkload = WatchWorkload {
    connections: 10,
    streams: 10,
    watchers: 500,
    rate: 200.0,
    duration: Duration::from_secs(3),
    value_size: 32,
};
const BURST_OF_EVENTS: WatchWorkload = WatchWorkload {
    watchers: 1_000,
    rate: 2_000.0,
    duration: Duration::from_millis(250),
    ..STEADY_EVENTS
};
const CONCURRENT_PUTS: RequestWorkload = RequestWorkload {
    request_type: RequestType::Put,
    clients: 1_000,
    connections: 100,
    total: 40_000,
};
/// The order matters: the reads need the keys that the first workload puts.
const REQUEST_WORKLOADS: [RequestWorkload; 6] = [
    CONCURRENT_PUTS,
    RequestWorkload {
        request_type: RequestType::Put,
        clients: 300,
        connections: 300,
        total: 15_000,
    },
    RequestWorkload {
        request_type: RequestType::Range,
        clients: 300,
        connections: 300,
        total: 15_000,
    },
    RequestWorkload {
        request_type: RequestType::KeepAlive,
        clients: 100,
        connections: 10,
        total: 15_000,
    },
    RequestWorkload { request_type: RequestType::Stm, clients: 100, connections: 10, total: 8_000 },
    RequestWorkload {
        request_type: RequestType::MixedTxn,
        clients: 100,
        connections: 10,
        total: 8_000,
    },
];
/// How long a member is idle before its memory is read again.
const IDLE_TIME: Duration = Duration::from_secs(8);

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    programs: Programs,
    /// Run only these groups of workloads.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Group>,
    /// The file to which the report is written if all groups run.
    #[arg(long, default_value = "docs/results/benchmarks.md")]
    output: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Group {
    /// Many watchers of one key.
    Watches,
    /// Puts, ranges, renewals and transactions of many clients.
    Calls,
    /// Memory after 160,000 puts.
    Memory,
    /// Bytes written to a block device.
    Wear,
}

impl Options {
    pub(crate) fn all(programs: &Programs, output: &Path) -> Options {
        Options { programs: programs.clone(), only: Vec::new(), output: output.into() }
    }
}

/// Measures both systems and prints the tables; writes them if the run was complete.
pub(crate) fn main(options: &Options) -> Result<()> {
    let Options { programs, only, output } = options;
    programs.prepare()?;
    let mut notes = format!("- Load average before: {}.\n", machine::load_average());
    let mut table = Table::default();
    for group in Group::value_variants() {
        match group {
            _ if !only.is_empty() && !only.contains(group) => {}
            Group::Watches => {
                watches(&mut ClusterPair::start(programs, 1, &mut table)?)?;
                watches(&mut ClusterPair::start(programs, 3, &mut table)?)?;
            }
            Group::Calls => many_clients(&mut ClusterPair::start(programs, 3, &mut table)?)?,
            Group::Memory => measure_memory(programs, &mut table)?,
            Group::Wear => match for_each_system(|system| wear::Volume::mount(programs, system)) {
                Ok(volumes) => wear::measure(&volumes, &mut table)?,
                Err(error) => {
                    notes += &format!("- Bytes to the disk were not counted: {error:#}.\n")
                }
            },
        }
    }
    let text = format!("{notes}{table}");
    document::print(&text);
    if !only.is_empty() {
        println!("not written to {}: these are not all loads", output.display());
        return Ok(());
    }
    document::write(output, report::PATTERNS_SECTION, &text)
}

/// Calls `work` for each of [`SYSTEMS`].
fn for_each_system<T>(mut work: impl FnMut(System) -> Result<T>) -> Result<[T; 2]> {
    let [etcd, coracle] = SYSTEMS.map(|it| work(it).with_context(|| format!("with {it}")));
    Ok([etcd?, coracle?])
}

/// A cluster of each system, with the same number of members.
struct ClusterPair<'a> {
    clusters: [Cluster; 2],
    members: usize,
    table: &'a mut Table,
}

impl<'a> ClusterPair<'a> {
    fn start(programs: &Programs, members: usize, table: &'a mut Table) -> Result<ClusterPair<'a>> {
        let clusters =
            for_each_system(|system| Cluster::start(programs, system, members, Cores::All))?;
        Ok(ClusterPair { clusters, members, table })
    }

    /// Runs a workload on both clusters, and adds its CPU time per operation and p99 latency to the
    /// table.
    fn measure(
        &mut self,
        name: &str,
        mut load: impl FnMut(&Cluster) -> Result<RunResult>,
    ) -> Result<()> {
        let name = match self.members {
            1 => format!("1 member, {name}"),
            members => format!("{members} members, {name}"),
        };
        let outcomes =
            for_each_system(|it| load(&self.clusters[it as usize])).context(name.clone())?;
        let times = |seconds: fn(&RunResult) -> f64| {
            outcomes.each_ref().map(|outcome| Metric::new(Unit::Time, seconds(outcome)))
        };
        let cpu = times(|outcome| outcome.server_cpu_per_operation() / 1e6);
        let p99 = times(|outcome| quantile(&outcome.latency, 0.99) / 1e3);
        self.table.add_operation(&name, cpu, p99);
        Ok(())
    }
}

fn watches(pair: &mut ClusterPair) -> Result<()> {
    let run = |load, cluster: &Cluster| {
        watch::run(load, &cluster.endpoints_leader_first()?, &cluster.process_ids())
    };
    pair.measure("`watch-latency`", |cluster| run(&STEADY_EVENTS, cluster))?;
    pair.measure("`watch`", |cluster| run(&BURST_OF_EVENTS, cluster))?;
    pair.measure("`watch-get`", watch_get::run)
}

fn many_clients(pair: &mut ClusterPair) -> Result<()> {
    REQUEST_WORKLOADS.iter().try_for_each(|load| pair.measure(&load.name(), |it| load.run(it)))
}

fn measure_memory(programs: &Programs, table: &mut Table) -> Result<()> {
    let read = |cluster: &Cluster| {
        let bytes = cluster.process_ids().into_iter().map(process::anonymous_memory);
        Ok(Metric::new(Unit::Bytes, bytes.sum::<Result<u64>>()? as f64))
    };
    let clusters = for_each_system(|system| Cluster::start(programs, system, 1, Cores::All))?;
    let after_puts = for_each_system(|system| {
        let cluster = &clusters[system as usize];
        RequestWorkload { total: 160_000, ..CONCURRENT_PUTS }.run(cluster)?;
        read(cluster)
    })?;
    table.add_metric("anonymous memory after 160,000 puts of 256 bytes".into(), after_puts);
    std::thread::sleep(IDLE_TIME);
    let later = for_each_system(|system| read(&clusters[system as usize]))?;
    table.add_metric(format!("the same, {} s later", IDLE_TIME.as_secs()), later);
    Ok(())
}
