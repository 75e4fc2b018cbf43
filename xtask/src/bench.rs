//! `cargo xtask bench`: builds Coracle and the load generator, installs etcd, and compares the two.
//!
//! `coracle-bench` (`tests/bench/`) runs the benchmarks. With `--www`, the laboratory is
//! benchmarked in a browser instead.

use std::path::{self, Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::json;

use crate::browser::BrowserFixture;
use crate::run::{Steps, cargo, run};
use crate::wasm::Build;
use crate::{dist, paths, released, setup, www};

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Compare only the workloads with Kubernetes-sized objects.
    #[arg(long, group = "part")]
    kubernetes: bool,
    /// Compare only the workloads of etcd's benchmark tool, memory use, and bytes written to disk.
    #[arg(long, group = "part")]
    patterns: bool,
    /// Compare only the performance of small requests during large lists; write no report.
    #[arg(long, group = "part")]
    fairness: bool,
    /// Compare only request latency and failover time with 2 and 40 ms of network latency.
    #[arg(long, group = "part")]
    distance: bool,
    /// Compare only compaction under Kubernetes' node leases, and snapshot transfer over a
    /// high-latency link. With `-- --goal leases` (45 minutes), `replicated-leases` or `catch-up`
    /// (10 minutes each), test only Coracle at full scale instead, which needs 55 GB of disk space.
    #[arg(long, group = "part")]
    capacity: bool,
    /// Compare only three members at 500, 2,000 and 5,000 updates per second.
    #[arg(long, group = "part")]
    steady: bool,
    /// Compare only a light client's performance while another floods; measure the rate limits.
    #[arg(long, group = "part")]
    floods: bool,
    /// Compare only the performance of small requests during bulk deletions and lease expiry.
    #[arg(long, group = "part")]
    work: bool,
    /// Compare only how many requests succeed under slow fsyncs, slow links, CPU starvation and
    /// dropped large packets. Needs root, `ip` and `strace`, and takes 15 minutes.
    #[arg(long, group = "part")]
    faults: bool,
    /// Measure Coracle with stores of 1 GB and 10 GB instead. Needs 35 GB of disk space.
    #[arg(long, group = "part")]
    growth: bool,
    /// Measure backup overhead and size, restores of up to 10 GB, and restores from S3 instead.
    /// Needs 30 GB of disk space.
    #[arg(long, group = "part")]
    backup: bool,
    /// Measure the overhead of the audit log instead.
    #[arg(long, group = "part")]
    audit: bool,
    /// Measure latency while 100,000 watchers are rechecked after a role change instead.
    #[arg(long, group = "part")]
    recheck: bool,
    /// Measure a standby of etcd, and a switchover to it, instead. Takes ten minutes.
    #[arg(long, group = "part")]
    standby: bool,
    /// Compare only the server's CPU time per operation under h2load; write no report.
    #[arg(long, group = "part")]
    h2load: bool,
    /// Measure how one Coracle member scales with keys, leases and watchers instead, up to ten
    /// million keys. Takes ten minutes and needs 8 GB of disk space.
    #[arg(long, group = "part")]
    scale: bool,
    /// Measure the laboratory in a browser instead, and write
    /// docs/results/laboratory-benchmarks.md.
    #[arg(long, group = "part")]
    www: bool,
    /// With --www: comma-separated commits whose sites are measured for comparison. Each is built
    /// once.
    #[arg(long, value_name = "COMMITS", requires = "www", num_args = 0.., value_delimiter = ',')]
    beside: Vec<String>,
    /// The etcd binary to compare with, 3.4 to 3.7, with its etcdutl or etcdctl in the same
    /// directory. By default, 3.5.1 is installed.
    #[arg(long, value_name = "PATH", conflicts_with = "www")]
    etcd: Option<PathBuf>,
    /// The Coracle binary to measure. By default, the release binary of `dist` is built.
    #[arg(long, value_name = "PATH", conflicts_with = "www")]
    coracle: Option<PathBuf>,
    /// Arguments for the selected benchmark. If none is selected, they go to the comparison under
    /// Coracle's own workloads, and only that runs; see `cargo xtask bench -- --help`.
    #[arg(last = true)]
    rest: Vec<String>,
}

/// Installs and builds what is needed, and runs `coracle-bench`.
pub(crate) fn bench(options: &Options) -> Result<()> {
    if options.www {
        return bench_laboratory(&options.beside);
    }
    println!("Measures Coracle and etcd under the same loads on this machine.");
    let mut steps = Steps::default();
    let etcd = match &options.etcd {
        Some(path) => absolute_executable(path)?,
        None => steps.step("tools", "a real etcd to compare with", setup::etcd)?,
    };
    let subcommand = match options.rest.is_empty() {
        _ if options.kubernetes || options.fairness => "kubernetes",
        _ if options.patterns => "patterns",
        _ if options.distance => "distance",
        _ if options.capacity => "capacity",
        _ if options.steady => "steady",
        _ if options.floods => "floods",
        _ if options.faults => "faults",
        _ if options.work => "work",
        _ if options.growth => "growth",
        _ if options.backup => "backup",
        _ if options.audit => "audit",
        _ if options.recheck => "recheck",
        _ if options.standby => "standby",
        _ if options.h2load => "h2load",
        _ if options.scale => "scale",
        true => "summary",
        false => "compare",
    };
    let h2load = match subcommand {
        "h2load" | "kubernetes" | "summary" => {
            Some(steps.step("h2load", "the HTTP/2 load generator", setup::h2load)?)
        }
        _ => None,
    };
    let coracle = match &options.coracle {
        Some(path) => absolute_executable(path)?,
        None => steps.step("server", "the binary of the packages", dist::binary)?,
    };
    let mut command;
    if options.faults {
        command = Command::new("python3");
        command.args(["-B", "tests/bench/faults/compare.py"]);
    } else {
        command = Command::new(steps.step("build", "the load generator", load_generator)?);
        command.arg(subcommand);
    }
    command.current_dir(paths::root());
    command.arg("--etcd").arg(etcd).arg("--coracle").arg(coracle);
    command.arg("--folder").arg(scratch_dir());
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
pub(crate) fn load_generator() -> Result<PathBuf> {
    run(cargo().args(["build", "--release", "-p", "coracle-bench"]))?;
    Ok(paths::target().join("release/coracle-bench"))
}

/// Checks that `program` is executable and returns its absolute path, because the benchmark runs in
/// another directory.
fn absolute_executable(program: &Path) -> Result<PathBuf> {
    ensure!(paths::is_program(program), "{} is not a program", program.display());
    Ok(path::absolute(program)?)
}

/// Benchmarks the current site and those of `revisions` in a browser (`tests/browser/bench.mjs`).
fn bench_laboratory(revisions: &[String]) -> Result<()> {
    println!("Measures the published form of the laboratory in a browser on this machine.");
    let mut steps = Steps::default();
    let commits = revisions.iter().map(|revision| released::short_hash(revision));
    let commits = commits.collect::<Result<Vec<_>>>()?;
    let site = steps.step("www", "page and workers", || www::build(Build::Published))?;
    let mut sites =
        vec![json!({ "name": concat!("Coracle ", env!("CARGO_PKG_VERSION")), "folder": site })];
    for commit in commits {
        let directory =
            steps.step(&commit, "the page of that commit", || released::site(&commit))?;
        sites.push(json!({ "name": format!("`{commit}`"), "folder": directory }));
    }
    steps.step("measure", "the page, with a fresh profile for each figure", || {
        let fixture = BrowserFixture::prepare(&site, Build::Published)?;
        let mut command = Command::new("node");
        fixture.set_environment(&mut command);
        command
            .current_dir(paths::root())
            .env("CORACLE_SITES", json!(sites).to_string())
            .env("CORACLE_REPORT", "docs/results/laboratory-benchmarks.md");
        run(command.arg("tests/browser/bench.mjs"))
    })?;
    steps.print();
    Ok(())
}

/// The directory for the members' data, so that Coracle and etcd use the same disk.
pub(crate) fn scratch_dir() -> PathBuf {
    paths::target().join("bench")
}
