//! All goals in one table, and the comparison under our own loads below it.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;

use crate::cluster::Programs;
use crate::report::{self, Comparison, Figures, Section, Unit};
use crate::{compare, distance, h2load, kubernetes, large, machine, patterns};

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
    /// The file that receives the report; its tables are also printed.
    #[arg(long, default_value = "docs/results/benchmarks.md")]
    output: PathBuf,
}

/// Measures everything and writes the parts of the report that compare both systems.
pub(crate) fn main(options: &Options) -> Result<()> {
    let Options { programs, h2load, patience, output } = options;
    programs.prepare()?;
    machine::wait_until_quiet(Duration::from_secs(60 * patience));
    kubernetes::main(&kubernetes::Options::all(programs, h2load, output))?;
    patterns::main(&patterns::Options::all(programs, output))?;
    distance::main(&distance::Options::all(programs, output))?;
    let runs = h2load::Runs {
        h2load: h2load.clone(),
        requests: 100_000,
        rounds: 3,
        value_size: 256,
        members: 1,
        unpinned: false,
    };
    let mut rows = h2load::measure(programs, &runs)?;
    let size = large::Size { keys: 1_000_000, value_size: 256, restarts: 3 };
    rows.extend(large::measure(programs, &size)?);
    let sections = compare::main(&compare::Options {
        programs: programs.clone(),
        rounds: 2,
        seconds: 3.0,
        members: vec![1, 3],
        clients: vec![1, 100, 1000],
        rate: 1000.0,
        keys: 100_000,
        value_size: 256,
        patience: 0,
        output: output.clone(),
    })?;
    for section in &sections {
        rows.extend(highlights(section));
    }
    let text = format!("- Machine: {}.\n\n{}", machine::description(), report::comparisons(&rows));
    println!("\n{text}");
    report::write(output, report::SUMMARY, &text)
}

/// What the summary takes from a comparison: puts of one client and of many, and the latency at a
/// fixed rate.
fn highlights(section: &Section) -> Vec<Comparison> {
    let members = match section.members {
        1 => "1 member".to_owned(),
        members => format!("{members} members"),
    };
    let mut rows = Vec::new();
    for row in section.rows.iter().filter(|row| row.name.starts_with("put")) {
        let [etcd, coracle] = row.figures.as_slice() else { continue };
        let mut add = |what: &str, unit, figure: fn(&Figures) -> f64| {
            rows.push(Comparison {
                name: format!("{members}: {what}, {}", row.name),
                unit,
                figures: [figure(etcd), figure(coracle)],
                load: row.load.clone(),
            });
        };
        if row.name.contains("open loop") {
            add("latency p99", Unit::Time, |figures| figures.quantile(0.99) * 1e-3);
        } else {
            add("rate", Unit::Rate, Figures::per_second);
            add("CPU per request", Unit::Time, |figures| figures.cpu() * 1e-6);
        }
    }
    rows
}
