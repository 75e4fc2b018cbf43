//! `cargo xtask sim`: deterministic simulation of whole clusters with seeded fault injection.
//!
//! This builds the simulator `coracle-sim` (`tests/sim/`) and runs it with the given options.

mod bugs;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::build::{bindgen, simulator};
use crate::run::{capture, cargo, run};
use crate::runner::{Load, Test};
use crate::{paths, wasm};

/// The simulator's profile in `Cargo.toml`.
const PROFILE: &str = "sim";
/// The number of seeds that each test from [`tests`] runs.
const SEEDS_PER_TEST: u64 = 5;

#[derive(clap::Args, Default)]
pub(crate) struct Options {
    /// The first seed [default: a new one].
    #[arg(long)]
    seed: Option<u64>,
    /// The number of seeds to run, not counting those that --with skips. [default: 1 with --seed,
    /// else 100]
    #[arg(long)]
    seeds: Option<u64>,
    /// The length of each run in virtual minutes. [default: 1]
    #[arg(long)]
    minutes: Option<f64>,
    /// The number of nodes in each cluster [default: determined by the seed].
    #[arg(long)]
    nodes: Option<u8>,
    /// The number of concurrent runs. [default: one per CPU]
    #[arg(long)]
    jobs: Option<usize>,
    /// Report failures without shrinking them to a minimal set of faults.
    #[arg(long)]
    no_shrink: bool,
    /// Skip the seeds whose plans lack one of these kinds of faults or situations, such as
    /// `power-loss` or `torn-logs`. With `recoveries` or the name of an episode, only the seeds'
    /// recovery runs are made. Standby runs are made only with `standby` or the name of one of
    /// their episodes.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    with: Vec<String>,
    /// The same as `--with losses`: members are wiped or rolled back in addition to other faults.
    #[arg(long)]
    only_losses: bool,
    /// Write the trace and the experiment of every run, not only of failures.
    #[arg(long)]
    write: bool,
    /// Inject a deliberate bug, and run only seeds with the faults that it needs;
    /// tests/sim/bugs/README.md lists the bugs.
    #[arg(long)]
    bug: Option<String>,
    /// Search for each deliberate bug, or only that of --bug, in --seeds runs [default: 500], and
    /// write the results to tests/sim/bugs/README.md.
    #[arg(long, conflicts_with_all = ["seed", "with", "only_losses", "nodes", "minutes"])]
    bugs: bool,
}

/// Builds the simulator and runs it. If it fails, exits with status 1 and no further message,
/// because the simulator has already printed the cause.
pub(crate) fn sim(options: &Options) -> Result<()> {
    if options.bugs {
        return bugs::score(options, bugs::ScoreTable::Update);
    }
    let mut command = match &options.bug {
        Some(name) => bugs::simulator_with_bug(name)?,
        None => Command::new(build(&mut cargo(), &paths::target())?),
    };
    command.current_dir(paths::root());
    command.args(options.seed.map(|seed| format!("--seed={seed}")));
    command.args(options.seeds.map(|seeds| format!("--seeds={seeds}")));
    command.args(options.minutes.map(|minutes| format!("--minutes={minutes}")));
    command.args(options.nodes.map(|nodes| format!("--nodes={nodes}")));
    command.args(options.jobs.map(|jobs| format!("--jobs={jobs}")));
    command.args(options.no_shrink.then_some("--no-shrink"));
    command.args(options.with.iter().map(|name| format!("--with={name}")));
    command.args(options.only_losses.then_some("--with=losses"));
    command.args(options.write.then_some("--write"));
    let status = command.status().context("the simulator does not start")?;
    match status.success() {
        true => Ok(()),
        false => std::process::exit(1),
    }
}

/// Fails unless the simulator finds each deliberate bug. Modifies no source file.
pub(crate) fn find_bugs() -> Result<()> {
    bugs::score(&Options::default(), bugs::ScoreTable::Keep)
}

/// Tests for the seeds 1 to 30, and for the standby runs of the first five. A long run instead uses
/// 200 and 100 seeds derived from the last commit's tree hash, so each change is tested with new
/// seeds and failures are reproducible.
pub(crate) fn tests(is_long: bool) -> Result<Vec<Test>> {
    let simulator = simulator()?;
    let (first, count, standby_count) = if is_long { (first_seed(), 200, 100) } else { (1, 30, 5) };
    let test = |seed: u64, feature: Option<&str>| {
        let mut command = Command::new(&simulator);
        command.current_dir(paths::root()).arg("--jobs=1");
        command.args([format!("--seed={seed}"), format!("--seeds={SEEDS_PER_TEST}")]);
        command.args(feature.map(|name| format!("--with={name}")));
        let prefix = feature.map(|name| format!("{name}_")).unwrap_or_default();
        let name = format!("sim::{prefix}seeds_{seed}_to_{}", seed + SEEDS_PER_TEST - 1);
        Test::plain(name, command, Load::CpuBound)
    };
    let batches = |count: u64| (first..first + count).step_by(SEEDS_PER_TEST as usize);
    let standby = batches(standby_count).map(|seed| test(seed, Some("standby")));
    Ok(batches(count).map(|seed| test(seed, None)).chain(standby).collect())
}

fn first_seed() -> u64 {
    let tree = capture(Command::new("git").current_dir(paths::root()).args([
        "rev-parse",
        "--short=8",
        "HEAD^{tree}",
    ]));
    // The fallback when there is no Git repository, for example in a source archive.
    const DEFAULT_SEED: u64 = 1;
    tree.ok().and_then(|hash| u64::from_str_radix(hash.get(..8)?, 16).ok()).unwrap_or(DEFAULT_SEED)
}

/// Runs some seeds natively and as WebAssembly, and compares their traces.
pub(crate) fn compare_with_wasm() -> Result<()> {
    const FIRST_SEED: &str = "1";
    const SEED_COUNT: &str = "8";
    const MINUTES: &str = "0.5";
    let compiled = wasm::compile_quick(&["--lib"])?.join("coracle_sim.wasm");
    let work = paths::target().join("sim-wasm");
    fs::create_dir_all(&work)?;
    run(bindgen()?.arg(&compiled).arg(&work).arg("simulator"))?;
    // Node loads the file as an ES module only with the extension `.mjs`.
    fs::rename(work.join("simulator.js"), work.join("simulator.mjs"))?;
    crate::setup::node()?;
    let mut as_wasm = Command::new("node");
    as_wasm.arg(paths::root().join("tests/sim/js/traces.mjs"));
    as_wasm.arg(work.join("simulator.mjs")).arg(work.join("simulator_bg.wasm"));
    let as_wasm = capture(as_wasm.args([FIRST_SEED, SEED_COUNT, MINUTES]))?;
    let mut natively = Command::new(simulator()?);
    natively.args([
        "--traces",
        "--jobs",
        "1",
        "--no-shrink",
        "--seed",
        FIRST_SEED,
        "--seeds",
        SEED_COUNT,
    ]);
    let natively = capture(natively.args(["--minutes", MINUTES]))?;
    let traces = |text: &str| -> Vec<String> {
        text.lines().filter(|line| line.starts_with("seed ")).map(str::to_owned).collect()
    };
    let (as_wasm, natively) = (traces(&as_wasm), traces(&natively));
    ensure!(!natively.is_empty() && as_wasm == natively, "{natively:#?}, and as wasm {as_wasm:#?}");
    println!("    {} runs had the same traces natively and as wasm", natively.len());
    Ok(())
}

/// Builds the simulator with the command `cargo`, and returns the program's path.
fn build(cargo: &mut Command, target: &Path) -> Result<PathBuf> {
    cargo.args(["build", "--package", "coracle-sim", "--profile", PROFILE]);
    run(cargo.arg("--target-dir").arg(target))?;
    Ok(target.join(PROFILE).join("coracle-sim"))
}
