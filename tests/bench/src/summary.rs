//! The command `summary`: the main comparisons with etcd, one after the other.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;

use crate::cluster::Programs;
use crate::{compare, distance, document, kubernetes, large, machine, patterns, report};

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    programs: Programs,
    /// The h2load binary.
    #[arg(long)]
    h2load: PathBuf,
    /// Minutes to wait at the start for the machine's load to fall.
    #[arg(long, default_value_t = 5)]
    patience: u64,
    /// The file to which the report is written; its tables are also printed.
    #[arg(long, default_value = "docs/results/benchmarks.md")]
    output: PathBuf,
}

/// Measures both systems and writes the corresponding sections of the report.
pub(crate) fn main(options: &Options) -> Result<()> {
    let Options { programs, h2load, patience, output } = options;
    programs.prepare()?;
    machine::wait_until_idle(Duration::from_secs(60 * patience));
    kubernetes::main(&kubernetes::Options::all(programs, h2load, output))?;
    patterns::main(&patterns::Options::all(programs, output))?;
    distance::main(&distance::Options::all(programs, output))?;
    kubernetes::capacity::main(&kubernetes::capacity::Options::comparison(programs, output))?;
    let size = large::Size { keys: 1_000_000, value_size: 256, restarts: 3 };
    let rows = large::measure(programs, &size)?;
    let text = report::comparisons(&rows);
    document::print(&text);
    document::write(output, report::LARGE_STORE_SECTION, &text)?;
    compare::main(&compare::Options {
        programs: programs.clone(),
        rounds: 2,
        seconds: 3.0,
        members: vec![1, 3],
        clients: vec![1, 100],
        rate: 1000.0,
        keys: 100_000,
        value_size: 256,
        patience: 0,
        output: output.clone(),
    })
}
