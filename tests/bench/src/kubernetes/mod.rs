//! The command `kubernetes`: both systems with objects of the sizes that Kubernetes stores.
//!
//! A [`store::Store`] is a cluster and a model of what it must contain, against which responses are
//! checked. [`loads`] and [`front`] list the workloads, [`store_pair`] runs each on etcd and then
//! on Coracle, and [`table`] formats the results. [`fairness`] measures small requests during large
//! ones. [`growth`] and [`capacity`] are separate commands.

pub(crate) mod backup;
mod bystanders;
pub(crate) mod capacity;
mod fairness;
mod front;
pub(crate) mod growth;
mod loads;
mod maintenance;
pub(crate) mod objects;
mod store;
mod store_pair;
pub(crate) mod table;
mod watchers;

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::ValueEnum;

use crate::cluster::Programs;
use crate::{document, machine, report};
pub(crate) use store::{guarded_put, puts};
use table::Table;

/// The default workload sizes. The report is only written for these.
const DEFAULT_SIZES: Sizes =
    Sizes { objects: 20_000, list_megabytes: 300, list_seconds: 15, cap_megabytes: 1_500 };

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    programs: Programs,
    /// The h2load binary.
    #[arg(long, default_value = "h2load")]
    h2load: PathBuf,
    /// Run only these groups of workloads.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Group>,
    #[command(flatten)]
    sizes: Sizes,
    /// The file to which the report is written if all groups run with the default sizes.
    #[arg(long, default_value = "docs/results/benchmarks.md")]
    output: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::Args)]
struct Sizes {
    /// Objects in the store. With fewer than the default, the numbers of requests shrink too.
    #[arg(long, default_value_t = DEFAULT_SIZES.objects)]
    objects: usize,
    /// Fairness: the size of the values that each client lists.
    #[arg(long, default_value_t = DEFAULT_SIZES.list_megabytes)]
    list_megabytes: u64,
    /// Fairness: for how many seconds the clients start new lists.
    #[arg(long, default_value_t = DEFAULT_SIZES.list_seconds)]
    list_seconds: u64,
    /// Fairness: the member that serves the lists is killed when it has more memory than this.
    #[arg(long, default_value_t = DEFAULT_SIZES.cap_megabytes)]
    cap_megabytes: u64,
}

impl Sizes {
    /// A number of requests or objects, reduced in proportion if the store is smaller than usual.
    fn scaled(&self, number: usize) -> usize {
        (number * self.objects.min(DEFAULT_SIZES.objects)).div_ceil(DEFAULT_SIZES.objects)
    }
}

/// A group of workloads. Each group starts new clusters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Group {
    /// One member: writes, watches, lists and maintenance.
    Objects,
    /// Values of 100 kB and 1 MB.
    Large,
    /// Three members.
    Three,
    /// JSON, TLS and tokens.
    Front,
    /// Small requests during large lists.
    Fairness,
}

impl Options {
    /// All groups with the default sizes.
    pub(crate) fn all(programs: &Programs, h2load: &Path, output: &Path) -> Options {
        Options {
            programs: programs.clone(),
            h2load: h2load.into(),
            only: Vec::new(),
            sizes: DEFAULT_SIZES,
            output: output.into(),
        }
    }
}

/// Measures both systems and prints the tables; writes them if the run was complete.
pub(crate) fn main(options: &Options) -> Result<()> {
    let Options { programs, h2load, only, sizes, output } = options;
    anyhow::ensure!(sizes.objects > 0, "--objects must be at least 1");
    programs.prepare()?;
    let load_before = machine::load_average();
    let (mut table, mut fairness) = (Table::default(), String::new());
    for group in Group::value_variants() {
        match group {
            _ if !only.is_empty() && !only.contains(group) => {}
            Group::Objects => loads::objects(programs, sizes, &mut table)?,
            Group::Large => loads::large_values(programs, sizes, &mut table)?,
            Group::Three => loads::three_members(programs, sizes, &mut table)?,
            Group::Front => {
                front::json(programs, h2load, sizes, &mut table)?;
                front::tls(programs, sizes, &mut table)?;
            }
            Group::Fairness => fairness = fairness::measure(programs, sizes)?,
        }
    }
    let text = format!(
        "- Load average before: {load_before}; after: {}.\n{table}{fairness}",
        machine::load_average()
    );
    document::print(&text);
    if !only.is_empty() || *sizes != DEFAULT_SIZES {
        println!("not written to {}: these are not the default loads", output.display());
        return Ok(());
    }
    document::write(output, report::KUBERNETES_SECTION, &text)
}
