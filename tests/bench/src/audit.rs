//! The `audit` benchmark: the audit log's overhead in its worst case, small puts on one member.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::cluster::{Cluster, Cores, Programs, QUOTA_BYTES, Setup, System};
use crate::load::{self, Operation, Workload};
use crate::overhead::{self, Variant};
use crate::{document, report};

const WORKLOAD: Workload = Workload {
    operation: Operation::Put,
    clients: 100,
    connections: 10,
    rate: None,
    warmup: Duration::from_millis(500),
    duration: Duration::from_secs(2),
    keys: 100_000,
    value_size: 256,
};

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    programs: Programs,
    /// The number of rounds, each with a new member per variant.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u8).range(2..))]
    rounds: u8,
    /// The file to which the report is written.
    #[arg(long, default_value = "docs/results/benchmarks.md")]
    output: PathBuf,
}

pub(crate) fn main(options: &Options) -> Result<()> {
    let log = options.programs.dir().join("audit.log");
    let variants = [
        Variant { name: "disabled", flags: Vec::new() },
        Variant { name: "to a file", flags: vec![format!("--audit-log={}", log.display())] },
    ];
    let table = overhead::table("audit log", &variants, options.rounds, |flags| {
        options.programs.prepare()?;
        let is_enabled = !flags.is_empty();
        let setup = Setup { cores: Cores::All, quota: QUOTA_BYTES, tls: false, flags };
        let cluster = Cluster::start_with(&options.programs, System::Coracle, 1, setup)?;
        let outcome = load::run(&WORKLOAD, &cluster.endpoints(), &cluster.process_ids())?;
        if is_enabled {
            let lines = fs::read_to_string(&log)?.lines().count() as u64;
            ensure!(lines >= outcome.operations, "the log has only {lines} lines");
        }
        Ok(outcome)
    })?;
    document::print(&table);
    document::write(&options.output, report::AUDIT_SECTION, &table)?;
    options.programs.prepare().map(drop)
}
