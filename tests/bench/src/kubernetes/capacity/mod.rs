//! The command `capacity`: compaction and catch-up in large Kubernetes clusters.
//!
//! By default it compares both with etcd. With `--goal`, it instead checks that Coracle sustains
//! the load of the largest published clusters.

mod catch_up;
mod compaction;
mod steady;
mod writer;

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use super::table::Table;
use crate::cluster::{Programs, Setup};
use crate::{document, report};

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    programs: Programs,
    /// Check this goal with Coracle alone, instead of comparing with etcd.
    #[arg(long, value_enum)]
    goal: Option<Goal>,
    /// Reduces the store and the durations of a goal to this fraction. The rates stay the same.
    #[arg(long, default_value_t = 1.0, requires = "goal")]
    fraction: f64,
    /// The file to which the report is written of a full-size run.
    #[arg(long, default_value = "docs/results/benchmarks.md")]
    output: PathBuf,
}

impl Options {
    /// The options for the comparison with etcd.
    pub(crate) fn comparison(programs: &Programs, output: &Path) -> Options {
        Options { programs: programs.clone(), goal: None, fraction: 1.0, output: output.into() }
    }
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Goal {
    /// One member with 10 million objects in 32 GB takes 13,000 lease updates/s for 30 minutes.
    Leases,
    /// Three members take 13,000 lease updates/s for 10 minutes.
    ReplicatedLeases,
    /// Members rejoin a cluster that stores 5 GB and takes 50 MB/s.
    CatchUp,
}

/// One metric of a `--goal` run, and the threshold that it must meet.
struct Check {
    name: String,
    measured: String,
    /// `None` for a value that is only informational.
    threshold: Option<Threshold>,
}

struct Threshold {
    text: String,
    is_met: bool,
}

impl Check {
    fn new(name: &str, measured: impl ToString) -> Check {
        let check = Check { name: name.into(), measured: measured.to_string(), threshold: None };
        eprintln!("{name}: {}", check.measured);
        check
    }

    fn with_threshold(self, text: impl ToString, is_met: bool) -> Check {
        Check { threshold: Some(Threshold { text: text.to_string(), is_met }), ..self }
    }

    fn is_missed(&self) -> bool {
        self.threshold.as_ref().is_some_and(|threshold| !threshold.is_met)
    }

    fn row(&self) -> String {
        let threshold = self.threshold.as_ref().map_or("", |threshold| &threshold.text);
        let missed = if self.is_missed() { " (missed)" } else { "" };
        format!("| {} | {} | {threshold}{missed} |\n", self.name, self.measured)
    }
}

/// Prints the table, and writes it after a full-size run. Fails if a goal is missed.
pub(crate) fn main(options: &Options) -> Result<()> {
    let Options { programs, goal, fraction, output } = options;
    ensure!((0.02..=1.0).contains(fraction), "--fraction must be between 0.02 and 1");
    programs.prepare()?;
    let mut text = String::new();
    let Some(goal) = goal else {
        let mut table = Table::default();
        for nodes in [5_000, 50_000] {
            compaction::compare(programs, nodes, &mut table)?;
        }
        catch_up::compare(programs, &mut table)?;
        text += &table.to_string();
        document::print(&text);
        return document::write(output, report::CAPACITY_SECTION, &text);
    };
    let (part, checks) = match goal {
        Goal::Leases => (report::LEASES_GOAL_SECTION, compaction::check_goal(programs, *fraction)?),
        Goal::ReplicatedLeases => {
            (report::REPLICATED_GOAL_SECTION, steady::check_goal(programs, *fraction)?)
        }
        Goal::CatchUp => {
            (report::CATCH_UP_GOAL_SECTION, catch_up::check_goal(programs, *fraction)?)
        }
    };
    text += "\n| | measured | goal |\n|---|--:|--:|\n";
    text.extend(checks.iter().map(Check::row));
    document::print(&text);
    if *fraction == 1.0 {
        document::write(output, part, &text)?;
    }
    ensure!(!checks.iter().any(Check::is_missed), "a goal was missed");
    Ok(())
}

/// Compares three members under steady loads, and writes the table.
pub(crate) fn compare_steady(Options { programs, output, .. }: &Options) -> Result<()> {
    programs.prepare()?;
    let mut table = Table::default();
    steady::compare(programs, &mut table)?;
    document::print(&table.to_string());
    document::write(output, report::STEADY_SECTION, &table.to_string())
}

/// Fails unless the file system of the data directories has this many free bytes.
fn require_disk(programs: &Programs, needed: f64) -> Result<()> {
    let disk = rustix::fs::statvfs(programs.dir())?;
    let (free, needed) = (disk.f_bavail as f64 * disk.f_frsize as f64 / 1e9, needed / 1e9);
    ensure!(needed < free, "this goal needs {needed:.0} GB of disk, and {free:.0} GB are free");
    Ok(())
}

fn with_quota(quota: u64) -> Setup {
    Setup { quota, ..super::store::setup() }
}
