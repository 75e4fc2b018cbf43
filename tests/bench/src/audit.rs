//! The `audit` benchmark: the audit log's overhead in its worst case, small puts on one member.

use std::fs;
use std::path::{self, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::cluster::{Cluster, Cores, Programs, QUOTA_BYTES, Setup, System};
use crate::load::{self, Operation, RunResult, Workload};
use crate::overhead::{self, Variant};
use crate::{document, report};

const SATURATING: Workload = Workload {
    operation: Operation::Put,
    clients: 100,
    connections: 10,
    rate: None,
    warmup: Duration::from_millis(500),
    duration: Duration::from_secs(2),
    keys: 100_000,
    value_size: 256,
};

/// A single client shares no write of the log with another.
const SEQUENTIAL: Workload = Workload { clients: 1, connections: 1, ..SATURATING };

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    programs: Programs,
    /// Compare with the audit log of this Coracle binary instead; write no report.
    #[arg(long, value_name = "PATH")]
    baseline: Option<PathBuf>,
    /// The number of rounds, each with a new member per variant.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u8).range(2..))]
    rounds: u8,
    /// The file to which the report is written.
    #[arg(long, default_value = "docs/results/benchmarks.md")]
    output: PathBuf,
}

#[derive(Clone)]
struct Settings {
    programs: Programs,
    has_log: bool,
}

pub(crate) fn main(options: &Options) -> Result<()> {
    let own = |has_log| Settings { programs: options.programs.clone(), has_log };
    let base = match &options.baseline {
        None => Variant { name: "disabled", settings: own(false) },
        Some(path) => {
            let programs = options.programs.with_coracle(path::absolute(path)?);
            Variant { name: "baseline", settings: Settings { programs, has_log: true } }
        }
    };
    let variants = [base, Variant { name: "to a file", settings: own(true) }];
    let table = |title, workload: &Workload| {
        overhead::table(title, &variants, options.rounds, |settings| measure(&settings, workload))
    };
    let tables =
        [table("audit log, 100 clients", &SATURATING)?, table("audit log, 1 client", &SEQUENTIAL)?]
            .join("\n");
    document::print(&tables);
    if options.baseline.is_none() {
        document::write(&options.output, report::AUDIT_SECTION, &tables)?;
    }
    options.programs.prepare().map(drop)
}

fn measure(Settings { programs, has_log }: &Settings, workload: &Workload) -> Result<RunResult> {
    let log = programs.prepare()?.join("audit.log");
    let flags = Vec::from_iter(has_log.then(|| format!("--audit-log={}", log.display())));
    let setup = Setup { cores: Cores::All, quota: QUOTA_BYTES, tls: false, flags };
    let cluster = Cluster::start_with(programs, System::Coracle, 1, setup)?;
    let outcome = load::run(workload, &cluster.endpoints(), &cluster.process_ids())?;
    if *has_log {
        let lines = fs::read_to_string(&log)?.lines().count() as u64;
        ensure!(lines >= outcome.operations, "the log has only {lines} lines");
    }
    Ok(outcome)
}
