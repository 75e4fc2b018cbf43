//! `cargo xtask test`: runs all checks and tests that a change must pass, also in a new clone.
//!
//! Each [`Part`] installs and builds what it needs, so it can run alone. The first part that fails
//! ends the run. Tests that need other programs are marked as ignored for `cargo test`; they run
//! here, and find the programs through environment variables:
//!
//! | variable | content |
//! |---|---|
//! | `CORACLE_BIN` | Coracle's binary, built like the tests |
//! | `ETCD_BIN`, `ETCDCTL35_BIN` | etcd 3.5.1 and its etcdctl |
//! | `ETCDUTL_BIN` | its etcdutl |
//! | `ETCDCTL34_BIN`, `ETCD34_BIN` | the distribution's etcdctl and etcd (3.4) |
//! | `CORACLE_PYTHON` | a Python with the `etcd3` client |
//! | `CORACLE_NODE_MODULES` | a `node_modules` with the `etcd3` client and `playwright-core` |
//! | `CORACLE_PROTOC` | Google's protobuf compiler |
//! | `CORACLE_URL`, `CORACLE_CHROMIUM` | the address of the laboratory, and the browser |
//! | `CORACLE_PAGE_DIR` | the built page, which `CORACLE_BIN` serves as its console |
//! | `CORACLE_EDGE_APP`, `CORACLE_WORKERD` | the store for Durable Objects, and its runtime |
//! | `CORACLE_PACKAGE` | the archive of the npm package |
//! | `CORACLE_LONG` | set by `--long`: more seeds, longer runs |
//! | `CORACLE_RELEASED_BIN` | a released version, see [`crate::released`] |

use std::process::Command;

use anyhow::{Context, Result};
use clap::ValueEnum;
use serde_json::Value;

use crate::browser::Visit;
use crate::run::{Beside, Steps, capture, cargo, run};
use crate::wasm::Build;
use crate::{build, dist, edge, fuzz, paths, released, scripts, setup, sim, www};

#[derive(clap::Args)]
pub(crate) struct Options {
    /// The parts to run [default: from source to sim, in this order].
    #[arg(value_name = "PART")]
    parts: Vec<Part>,
    /// Also run what takes long: more seeds, longer chaos, Firefox, Rust clients, the packages.
    #[arg(long)]
    long: bool,
    /// Run only the tests in tests/tests/processes whose names contain one of these texts.
    #[arg(long, value_name = "NAME", num_args = 1.., conflicts_with = "parts")]
    processes: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Formatting, rules for the source text, generated pages and code
    Source,
    /// Clippy, and the types and lints of JavaScript and Python
    Lint,
    /// The tests of all crates, with real processes, etcd and its clients
    Native,
    /// Clusters with members of a released version and of this one
    Upgrade,
    /// A store in Durable Objects
    Edge,
    /// Simulated clusters run the same way natively and as WebAssembly
    Traces,
    /// The laboratory and the console in a browser
    Browser,
    /// A hundred simulated clusters with faults
    Sim,
    /// A minute of fuzzing the HTTP/2 server; only by name or with --long
    Fuzz,
    /// Real members of Coracle and etcd under lasting faults; only by name or with --long
    Lasting,
    /// Patroni and Kubernetes through a move from etcd and back; only by name or with --long
    Applications,
    /// The packages, installed and used; only by name or with --long
    Dist,
}

/// The parts that run only by name or with `--long`.
const LONG_PARTS: [Part; 4] = [Part::Fuzz, Part::Lasting, Part::Applications, Part::Dist];
/// Test binaries that have their own command below. The part `native` runs all others.
const SEPARATE_TESTS: [&str; 6] = ["source", "processes", "long", "rolling", "edge", "page"];
/// The modules of the test binary `long` that are parts of their own.
const APPLICATIONS: &str = "applications";
const LASTING: &str = "lasting_faults";
/// With `--long`, these tests measure how soon a cluster recovers, which other tests would disturb.
const CHAOS: &str = "chaos::";
/// These tests at the edge fill a store, and keep a core busy. They run one at a time: beside other
/// tests, their requests would pass the store's own limit of 30 seconds for a wait.
const HEAVY_EDGE: [&str; 3] = ["memory::", "isolate::", "with_too_many_keys"];
/// Tests with processes wait more than they compute, so this many run on each core.
const TESTS_PER_CORE: usize = 3;

/// Runs the parts; prints their durations and what did not run, also after a failure.
pub(crate) fn test(options: &Options) -> Result<()> {
    if !options.processes.is_empty() {
        return run(tests_with_processes("processes", options.long)?.args(&options.processes));
    }
    let is_wanted = |part: &Part| match options.parts.is_empty() {
        true => options.long || !LONG_PARTS.contains(part),
        false => options.parts.contains(part),
    };
    let (mut steps, mut outcome, mut not_run) = (Steps::default(), Ok(()), Vec::new());
    let is_default = options.parts.is_empty() && !options.long;
    let skips_upgrade = is_default && !released::contains(paths::root(), released::COMMITS[0]);
    let mut simulator = None;
    for part in Part::value_variants() {
        let value = part.to_possible_value().context("every part has a name")?;
        if *part == Part::Upgrade && skips_upgrade {
            not_run.push("upgrade (it needs the history: `git fetch --unshallow`)".to_owned());
        } else if outcome.is_ok() && is_wanted(part) {
            let purpose = value.get_help().map(ToString::to_string).unwrap_or_default();
            outcome = steps.step(value.get_name(), &purpose, || {
                part.run(options.long, &mut simulator)?;
                // The next parts often leave a core idle.
                if *part == Part::Native && is_wanted(&Part::Sim) {
                    simulator = Some(sim::start_test()?);
                }
                Ok(())
            });
        } else {
            not_run.push(value.get_name().to_owned());
        }
    }
    steps.print();
    if !options.long {
        not_run.push("the tests that need --long".to_owned());
    }
    if !not_run.is_empty() {
        println!("Not run: {}.", not_run.join(", "));
    }
    outcome
}

impl Part {
    /// `simulator` is the run of [`Part::Sim`], if that was started in advance.
    fn run(self, is_long: bool, simulator: &mut Option<Beside>) -> Result<()> {
        // A long run tests the WebAssembly that is published.
        let build = if is_long { Build::Published } else { Build::Quick };
        match self {
            Part::Source => {
                run(cargo().args(["fmt", "--all", "--check"]))?;
                run(cargo().args(["test", "--workspace", "--test", "source"]))?;
                run(build::codegen()?.arg("--check"))
            }
            Part::Lint => {
                scripts::check()?;
                run(cargo().args(["clippy", "--workspace", "--all-targets", "--", "-Dwarnings"]))
            }
            Part::Native => native(is_long),
            Part::Upgrade => {
                let mut tests = tests_with_processes("rolling", is_long)?;
                let count = if is_long { released::COMMITS.len() } else { 1 };
                released::COMMITS[..count].iter().try_for_each(|commit| {
                    run(tests.env("CORACLE_RELEASED_BIN", released::binary(commit)?))
                })
            }
            Part::Sim => sim::finish_test(simulator.take().map_or_else(sim::start_test, Ok)?),
            Part::Edge => edge_tests(build, is_long),
            Part::Traces => sim::compare_with_wasm(),
            Part::Browser => {
                let visit = Visit::prepare(&www::build(build)?, build)?;
                visit.test(None, is_long)?;
                let mut tests = cargo_test(is_long);
                visit.set_environment(&mut tests);
                run(tests.args(["--test", "page", "--", "--include-ignored"]))
            }
            Part::Fuzz => fuzz::fuzz(&fuzz::Options::default()),
            Part::Lasting => {
                run(tests_with_processes("long", is_long)?.args([LASTING, "--nocapture"]))
            }
            Part::Applications => run(tests_with_processes("long", is_long)?
                .arg(APPLICATIONS)
                .env("CORACLE_APPLICATIONS", setup::applications()?)),
            Part::Dist => {
                // The release workflow also compiles the archives, which takes minutes.
                let package = ["package", "--locked", "--no-verify", "--allow-dirty", "--quiet"];
                run(cargo().args(package))?;
                run(cargo().args(package).arg("--workspace"))?;
                dist::dist(&dist::Options { try_out: true, ..dist::Options::default() })?;
                install()
            }
        }
    }
}

fn native(is_long: bool) -> Result<()> {
    // One build of all test binaries keeps all cores busy.
    run(cargo_test(is_long).arg("--no-run"))?;
    let mut tests = cargo_test(is_long);
    tests.args(["--lib", "--bins"]);
    for name in test_binaries()?.iter().filter(|name| !SEPARATE_TESTS.contains(&name.as_str())) {
        tests.args(["--test", name]);
    }
    run(tests.args(["--", "--include-ignored"]))?;
    run(cargo_test(is_long).arg("--doc"))?;
    if !is_long {
        run(&mut tests_with_processes("processes", is_long)?)?;
        // Lists them as ignored.
        return run(cargo_test(is_long).args(["--test", "long"]));
    }
    run(tests_with_processes("processes", is_long)?.args(["--skip", CHAOS]))?;
    run(tests_with_processes("processes", is_long)?.arg(CHAOS))?;
    run(tests_with_processes("long", is_long)?
        .args(["--skip", LASTING, "--skip", APPLICATIONS])
        .env("CORACLE_PROTOC", setup::protoc()?))
}

fn edge_tests(build: Build, is_long: bool) -> Result<()> {
    let browser = setup::browser(build)?;
    let paths = [
        ("CORACLE_EDGE_APP", edge::build(build)?),
        ("CORACLE_PACKAGE", edge::package(build)?),
        ("CORACLE_WORKERD", setup::workerd()?),
    ];
    let mut light = tests_with_processes("edge", is_long)?;
    light.args(HEAVY_EDGE.iter().flat_map(|name| ["--skip", name]));
    let mut heavy = tests_on_threads("edge", is_long, 1)?;
    heavy.args(HEAVY_EDGE);
    [light, heavy].iter_mut().try_for_each(|tests| {
        browser.set_environment(tests);
        run(tests.envs(paths.clone()))
    })
}

/// The names of the workspace's integration tests.
fn test_binaries() -> Result<Vec<String>> {
    let metadata = capture(cargo().args(["metadata", "--no-deps", "--format-version=1"]))?;
    let metadata: Value = serde_json::from_str(&metadata)?;
    let mut names = Vec::new();
    for package in metadata["packages"].as_array().context("cargo lists no packages")? {
        for target in package["targets"].as_array().context("cargo lists no targets")? {
            if target["kind"][0] == "test" {
                names.push(target["name"].as_str().context("a test has no name")?.to_owned());
            }
        }
    }
    Ok(names)
}

fn cargo_test(is_long: bool) -> Command {
    let mut command = cargo();
    command.args(["test", "--workspace"]).envs(is_long.then_some(("CORACLE_LONG", "1")));
    command
}

/// Installs etcd and its clients and builds Coracle. Returns the command that runs all tests of the
/// test binary `name` with them.
fn tests_with_processes(name: &str, is_long: bool) -> Result<Command> {
    let cores = std::thread::available_parallelism()?.get();
    tests_on_threads(name, is_long, if name == "long" { 1 } else { cores * TESTS_PER_CORE })
}

/// Like [`tests_with_processes`], with this many tests at a time.
fn tests_on_threads(name: &str, is_long: bool, threads: usize) -> Result<Command> {
    let mut command = cargo_test(is_long);
    setup::test_tools()?.set_environment(&mut command);
    command.env("CORACLE_BIN", build::binary("coracle")?);
    command.args(["--test", name, "--", "--include-ignored", &format!("--test-threads={threads}")]);
    Ok(command)
}

/// Installs the last commit as docs/operations.md describes it, but without optimisation.
fn install() -> Result<()> {
    let (source, folder) = (paths::root().display(), paths::target().join("installed"));
    let mut install = cargo();
    install.args(["install", "--locked", "--debug", "--force", "--git"]);
    install.arg(format!("file://{source}")).arg("--root").arg(&folder).arg("coracle-server");
    run(install.env("CARGO_TARGET_DIR", paths::target()))?;
    run(Command::new(folder.join("bin/coracle")).arg("--version"))
}
