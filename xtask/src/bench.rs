//! `cargo xtask bench`: builds Coracle and the load generator, installs etcd, and compares both.
//!
//! The program `coracle-bench` (`tests/bench/`) makes the measurements. With `--www`, the
//! laboratory is measured in a browser instead.

use std::path::{self, Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::json;

use crate::browser::Visit;
use crate::run::{Steps, cargo, run};
use crate::wasm::Build;
use crate::{dist, paths, released, setup, www};

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Compare only the loads with objects of Kubernetes' sizes.
    #[arg(long, group = "part")]
    kubernetes: bool,
    /// Compare only the loads of etcd's own benchmark, memory, and the bytes that reach the disk.
    #[arg(long, group = "part")]
    patterns: bool,
    /// Compare only how small requests fare beside large lists, and write nothing.
    #[arg(long, group = "part")]
    fairness: bool,
    /// Compare only waits and failovers with 2 and 40 ms between the members.
    #[arg(long, group = "part")]
    distance: bool,
    /// Compare only the compaction of node leases, and a snapshot over a long link. With
    /// `-- --goal leases` (45 minutes) or `-- --goal catch-up` (10 minutes), check Coracle alone at
    /// full size instead, which takes 55 GB of disk.
    #[arg(long, group = "part")]
    capacity: bool,
    /// Compare only how a quiet client fares beside one that floods, and measure the limits.
    #[arg(long, group = "part")]
    floods: bool,
    /// Compare only how small requests fare beside huge deletions and many leases.
    #[arg(long, group = "part")]
    work: bool,
    /// Compare only how many requests succeed under slow syncs, slow links, CPU starvation and
    /// dropped large packets. It needs root, `ip` and `strace`, and takes 15 minutes.
    #[arg(long, group = "part")]
    faults: bool,
    /// Measure Coracle with stores of 1 GB and 10 GB instead. It takes 35 GB of disk.
    #[arg(long, group = "part")]
    growth: bool,
    /// Measure a backup's cost and size, and restores of up to 10 GB and from S3, instead. It takes
    /// 30 GB of disk.
    #[arg(long, group = "part")]
    backup: bool,
    /// Measure the overhead of the audit log instead.
    #[arg(long, group = "part")]
    audit: bool,
    /// Compare only the server CPU per operation under h2load, and write nothing.
    #[arg(long, group = "part")]
    h2load: bool,
    /// Measure one member of Coracle with more and more keys, leases and watchers instead, up to
    /// ten million keys. It takes ten minutes and 8 GB of disk.
    #[arg(long, group = "part")]
    scale: bool,
    /// Measure the laboratory in a browser instead, and write
    /// docs/results/laboratory-benchmarks.md.
    #[arg(long, group = "part")]
    www: bool,
    /// With --www: the commits whose pages are measured too, separated by commas. Each is built
    /// once.
    #[arg(long, value_name = "COMMITS", requires = "www", num_args = 0.., value_delimiter = ',')]
    beside: Vec<String>,
    /// The etcd to compare with, 3.4 to 3.7, with its etcdutl or etcdctl in the same folder. By
    /// default, 3.5.1 is installed.
    #[arg(long, value_name = "PATH", conflicts_with = "www")]
    etcd: Option<PathBuf>,
    /// The binary to measure. By default, that of the packages is built.
    #[arg(long, value_name = "PATH", conflicts_with = "www")]
    coracle: Option<PathBuf>,
    /// Arguments for the chosen part, or else for the comparison under our own loads, which is
    /// then the only one; see `cargo xtask bench -- --help`.
    #[arg(last = true)]
    rest: Vec<String>,
}

/// Installs and builds what is needed, and runs `coracle-bench`.
pub(crate) fn bench(options: &Options) -> Result<()> {
    if options.www {
        return laboratory(&options.beside);
    }
    println!("Measures Coracle and etcd under the same loads on this machine.");
    let mut steps = Steps::default();
    let etcd = match &options.etcd {
        Some(path) => given(path)?,
        None => steps.step("tools", "a real etcd to compare with", setup::etcd)?,
    };
    let kind = match options.rest.is_empty() {
        _ if options.kubernetes || options.fairness => "kubernetes",
        _ if options.patterns => "patterns",
        _ if options.distance => "distance",
        _ if options.capacity => "capacity",
        _ if options.floods => "floods",
        _ if options.faults => "faults",
        _ if options.work => "work",
        _ if options.growth => "growth",
        _ if options.backup => "backup",
        _ if options.audit => "audit",
        _ if options.h2load => "h2load",
        _ if options.scale => "scale",
        true => "summary",
        false => "compare",
    };
    let h2load = match kind {
        "h2load" | "kubernetes" | "summary" => {
            Some(steps.step("h2load", "the HTTP/2 load generator", setup::h2load)?)
        }
        _ => None,
    };
    let coracle = match &options.coracle {
        Some(path) => given(path)?,
        None => steps.step("server", "the binary of the packages", dist::binary)?,
    };
    let mut command;
    if options.faults {
        command = Command::new("python3");
        command.args(["-B", "tests/bench/faults/compare.py"]);
    } else {
        command = Command::new(steps.step("build", "the load generator", generator)?);
        command.arg(kind);
    }
    command.current_dir(paths::root());
    command.arg("--etcd").arg(etcd).arg("--coracle").arg(coracle);
    command.arg("--folder").arg(scratch());
    if let Some(program) = h2load {
        command.arg("--h2load").arg(program);
    }
    if options.backup {
        let seaweedfs = steps.step("s3", "an S3 server", setup::seaweedfs)?;
        let kubernetes = steps.step("kubernetes", "its API server", setup::kubernetes)?;
        command.arg("--seaweedfs").arg(seaweedfs).arg("--kubernetes").arg(kubernetes);
    }
    if options.fairness {
        command.arg("--only=fairness");
    }
    steps.step("measure", "both alternately, because the speed of the disk varies", || {
        run(command.args(&options.rest))
    })?;
    steps.print();
    Ok(())
}

/// Builds `coracle-bench`, and returns its path.
pub(crate) fn generator() -> Result<PathBuf> {
    run(cargo().args(["build", "--release", "-p", "coracle-bench"]))?;
    Ok(paths::target().join("release/coracle-bench"))
}

/// The absolute path of a program that an option names; the benchmark runs in another folder.
fn given(program: &Path) -> Result<PathBuf> {
    ensure!(paths::is_program(program), "{} is not a program", program.display());
    Ok(path::absolute(program)?)
}

/// Measures the page and those of other commits in a browser (`tests/browser/bench.mjs`).
fn laboratory(revisions: &[String]) -> Result<()> {
    println!("Measures the published form of the laboratory in a browser on this machine.");
    let mut steps = Steps::default();
    let commits = revisions.iter().map(|revision| released::short_hash(revision));
    let commits = commits.collect::<Result<Vec<_>>>()?;
    let site = steps.step("www", "page and workers", || www::build(Build::Published))?;
    let mut sites =
        vec![json!({ "name": concat!("Coracle ", env!("CARGO_PKG_VERSION")), "folder": site })];
    for commit in commits {
        let folder = steps.step(&commit, "the page of that commit", || released::site(&commit))?;
        sites.push(json!({ "name": format!("`{commit}`"), "folder": folder }));
    }
    steps.step("measure", "the page, with a fresh profile for each figure", || {
        let visit = Visit::prepare(&site, Build::Published)?;
        let mut command = Command::new("node");
        visit.set_environment(&mut command);
        command
            .current_dir(paths::root())
            .env("CORACLE_SITES", json!(sites).to_string())
            .env("CORACLE_REPORT", "docs/results/laboratory-benchmarks.md");
        run(command.arg("tests/browser/bench.mjs"))
    })?;
    steps.print();
    Ok(())
}

/// The folder for the members' data, on the same disk for both systems.
pub(crate) fn scratch() -> PathBuf {
    paths::target().join("bench")
}
