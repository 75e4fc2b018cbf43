//! The command `patterns`: the loads of etcd's own benchmark tool, memory after many puts, and the
//! bytes that reach a disk.

mod calls;
mod past;
mod wear;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use clap::ValueEnum;

use crate::cluster::{Cluster, Cores, Programs, SYSTEMS, System};
use crate::kubernetes::table::{Figure, Table};
use crate::load::{Outcome, quantile};
use crate::report::{self, Unit};
use crate::watch::{self, WatchLoad};
use crate::{machine, process};
use calls::{Call, Calls};

const STEADY_EVENTS: WatchLoad = WatchLoad {
    connections: 10,
    streams: 10,
    watchers: 500,
    rate: 200.0,
    length: Duration::from_secs(3),
    value_size: 32,
};
const BURST_OF_EVENTS: WatchLoad = WatchLoad {
    watchers: 1_000,
    rate: 2_000.0,
    length: Duration::from_millis(250),
    ..STEADY_EVENTS
};
const MANY_PUTS: Calls = Calls { call: Call::Put, clients: 1_000, connections: 100, total: 40_000 };
/// In their order: the reads need the keys that the first load puts.
const CALLS: [Calls; 6] = [
    MANY_PUTS,
    Calls { call: Call::Put, clients: 300, connections: 300, total: 15_000 },
    Calls { call: Call::Range, clients: 300, connections: 300, total: 15_000 },
    Calls { call: Call::KeepAlive, clients: 100, connections: 10, total: 15_000 },
    Calls { call: Call::Stm, clients: 100, connections: 10, total: 8_000 },
    Calls { call: Call::MixedTxn, clients: 100, connections: 10, total: 8_000 },
];
/// How long a member has no requests before its memory is read again.
const REST: Duration = Duration::from_secs(8);

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    programs: Programs,
    /// Run only these groups of loads.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Group>,
    /// The file that receives the report if all groups run.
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
    /// Bytes that reach a block device.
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
    let mut notes = format!(
        "- Machine: {}; clients and servers share it.\n- Load average before: {}.\n",
        machine::description(),
        machine::load_average()
    );
    let mut table = Table::default();
    for group in Group::value_variants() {
        match group {
            _ if !only.is_empty() && !only.contains(group) => {}
            Group::Watches => {
                watches(&mut Pair::start(programs, 1, &mut table)?)?;
                watches(&mut Pair::start(programs, 3, &mut table)?)?;
            }
            Group::Calls => many_clients(&mut Pair::start(programs, 3, &mut table)?)?,
            Group::Memory => memory(programs, &mut table)?,
            Group::Wear => match on_both(|system| wear::Volume::mount(programs, system)) {
                Ok(volumes) => wear::measure(&volumes, &mut table)?,
                Err(error) => {
                    notes += &format!("- Bytes to the disk were not counted: {error:#}.\n")
                }
            },
        }
    }
    let text = format!("{notes}{table}");
    println!("\n{text}");
    if !only.is_empty() {
        println!("not written to {}: these are not all loads", output.display());
        return Ok(());
    }
    report::write(output, report::PATTERNS, &text)
}

/// Does `work` for each of [`SYSTEMS`].
fn on_both<T>(mut work: impl FnMut(System) -> Result<T>) -> Result<[T; 2]> {
    let [etcd, coracle] = SYSTEMS.map(|it| work(it).with_context(|| format!("with {it}")));
    Ok([etcd?, coracle?])
}

/// A cluster of each system, with the same number of members.
struct Pair<'a> {
    clusters: [Cluster; 2],
    members: usize,
    table: &'a mut Table,
}

impl<'a> Pair<'a> {
    fn start(programs: &Programs, members: usize, table: &'a mut Table) -> Result<Pair<'a>> {
        let clusters = on_both(|system| Cluster::start(programs, system, members, Cores::All))?;
        Ok(Pair { clusters, members, table })
    }

    /// Adds the processor time for one operation of a load, and its p99.
    fn measure(
        &mut self,
        name: &str,
        mut load: impl FnMut(&Cluster) -> Result<Outcome>,
    ) -> Result<()> {
        let name = match self.members {
            1 => format!("1 member, {name}"),
            members => format!("{members} members, {name}"),
        };
        let outcomes = on_both(|it| load(&self.clusters[it as usize])).context(name.clone())?;
        let times = |seconds: fn(&Outcome) -> f64| {
            outcomes.each_ref().map(|outcome| Figure::new(Unit::Time, seconds(outcome)))
        };
        let cpu = times(|outcome| outcome.server_cpu_per_operation() / 1e6);
        let p99 = times(|outcome| quantile(&outcome.latency, 0.99) / 1e3);
        self.table.add_operation(&name, cpu, p99);
        Ok(())
    }
}

fn watches(pair: &mut Pair) -> Result<()> {
    let run = |load, cluster: &Cluster| {
        watch::run(load, &cluster.endpoints_from_leader()?, &cluster.processes())
    };
    pair.measure("`watch-latency`", |cluster| run(&STEADY_EVENTS, cluster))?;
    pair.measure("`watch`", |cluster| run(&BURST_OF_EVENTS, cluster))?;
    pair.measure("`watch-get`", past::run)
}

fn many_clients(pair: &mut Pair) -> Result<()> {
    CALLS.iter().try_for_each(|load| pair.measure(&load.name(), |it| load.run(it)))
}

fn memory(programs: &Programs, table: &mut Table) -> Result<()> {
    let read = |cluster: &Cluster| {
        let bytes = cluster.processes().into_iter().map(process::anonymous_memory);
        Ok(Figure::new(Unit::Bytes, bytes.sum::<Result<u64>>()? as f64))
    };
    let clusters = on_both(|system| Cluster::start(programs, system, 1, Cores::All))?;
    let at_once = on_both(|system| {
        let cluster = &clusters[system as usize];
        Calls { total: 160_000, ..MANY_PUTS }.run(cluster)?;
        read(cluster)
    })?;
    table.add_figure("anonymous memory after 160,000 puts of 256 bytes".into(), at_once);
    std::thread::sleep(REST);
    let later = on_both(|system| read(&clusters[system as usize]))?;
    table.add_figure(format!("the same, {} s later", REST.as_secs()), later);
    Ok(())
}
