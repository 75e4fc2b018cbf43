//! `cargo xtask test`: runs checks and tests, even in a fresh clone. A change must pass `--all`;
//! without a flag, only [`Subset::Default`] runs.
//!
//! A run first installs the prerequisites of all its parts. Each [`Part`] then builds what it
//! needs, so it can run alone, and the tests of all parts run together ([`crate::runner`]); a
//! failure does not abort the run. Tests that need external programs are marked as ignored for
//! `cargo test`. They run here, and find the programs through environment variables:
//!
//! | variable | content |
//! |---|---|
//! | `CORACLE_BIN` | Coracle's binary, built like the tests |
//! | `ETCD_BIN`, `ETCDCTL35_BIN` | etcd 3.5.1 and its etcdctl |
//! | `ETCDUTL_BIN` | its etcdutl |
//! | `ETCDCTL34_BIN`, `ETCD34_BIN` | etcdctl and etcd 3.4, unless `CORACLE_WITHOUT_ETCD34` is set |
//! | `CORACLE_PYTHON` | a Python with the `etcd3` client |
//! | `CORACLE_RECIPES_PYTHON` | a Python with the client of the recipes in docs/clients.md |
//! | `CORACLE_NODE_MODULES` | a `node_modules` with the `etcd3` client and `playwright-core` |
//! | `CORACLE_PROTOC` | Google's protobuf compiler |
//! | `CORACLE_URL`, `CORACLE_CHROMIUM` | the URL of the laboratory, and the browser |
//! | `CORACLE_PAGE_DIR` | the built site, which `CORACLE_BIN` serves as its console |
//! | `CORACLE_EDGE_APP`, `CORACLE_WORKERD` | the store for Durable Objects, and its runtime |
//! | `CORACLE_PACKAGE` | the archive of the npm package |
//! | `CORACLE_WHEEL` | the Python wheel |
//! | `CORACLE_WRANGLER` | a `node_modules` with wrangler and Vitest |
//! | `CORACLE_DEB`, `CORACLE_SYSTEM` | the Debian package, and a system of [`crate::machines`] |
//! | `CORACLE_LONG` | set by `--long`: more seeds, longer runs |
//! | `CORACLE_RELEASED_BIN` | the previous release, see [`crate::released`] |

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use clap::ValueEnum;
use clap::builder::PossibleValue;

use crate::browser::BrowserFixture;
use crate::prerequisites::{self, OptionalPrerequisites};
use crate::run::{Steps, cargo, run};
use crate::runner::{Load, Runner, Test};
use crate::setup::Prerequisite;
use crate::subset::{SMOKE_TESTS, Subset};
use crate::wasm::Build;
use crate::{
    browser, build, dist, edge, fuzz, library, libtest, machines, package, paths, released,
    scripts, setup, sim, stock_debian, wheel, www,
};

#[derive(clap::Args)]
pub(crate) struct Options {
    /// The parts to run in full [default: the tests that need only Rust, and a smoke test per
    /// host].
    #[arg(value_name = "PART")]
    parts: Vec<Part>,
    /// Run the tests and checks that the default skips, in the parts from source to sim.
    #[arg(long, conflicts_with_all = ["parts", "all", "long", "only", "processes"])]
    rest: bool,
    /// Run the default and then --rest, as CI does.
    #[arg(long)]
    all: bool,
    /// Run all parts and the slow tests: more seeds, longer chaos runs, Firefox.
    #[arg(long)]
    long: bool,
    /// Run only the test with this name, or else those whose names contain this text.
    #[arg(long, value_name = "NAME", num_args = 1..)]
    only: Vec<String>,
    /// The same as `processes --only NAME`.
    #[arg(long, value_name = "NAME", num_args = 1.., conflicts_with_all = ["parts", "only"])]
    processes: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, ValueEnum)]
enum Part {
    /// Formatting, source rules, and whether generated pages and code are up to date
    Source,
    /// Clippy, and type checks and lints for JavaScript and Python
    Lint,
    /// Each crate's tests, and tests of in-process clusters
    Unit,
    /// The Debian package and the manual's commands, under real systemd; needs root
    Machines,
    /// Real member processes, compared with etcd and driven by its clients
    Processes,
    /// Rolling upgrades from the previous release, and rollbacks to it
    Upgrade,
    /// A store in Durable Objects
    Edge,
    /// Simulations produce the same traces natively and as WebAssembly
    Traces,
    /// The laboratory and the console in a browser
    Browser,
    /// Deterministic simulation with fault injection
    Sim,
    /// The first quarter of a million random requests, compared with etcd
    Conformance1,
    /// The second quarter
    Conformance2,
    /// The third quarter
    Conformance3,
    /// The last quarter
    Conformance4,
    /// A minute of fuzzing the HTTP/2 server
    Fuzz,
    /// The simulator finds each deliberate bug
    Bugs,
    /// Rustdoc's warnings
    Library,
    /// Real members of Coracle and etcd under permanent faults
    Lasting,
    /// Self-healing: real members repair 200 corrupt files of each kind
    Healing,
    /// Backups to a directory and to an S3 server, under faults
    Backups,
    /// The largest requests, on members with limited memory
    Limits,
    /// Patroni and Kubernetes during a migration from etcd and a rollback
    Applications,
    /// The image, the Helm chart and the Compose file, with real members; needs root
    Containers,
    /// Power loss of a member in a virtual machine; needs root
    PowerCuts,
    /// The README's commands as an unprivileged user on fresh Debian 12 and 13; needs root
    Debian,
    /// Builds, installs and tests the release packages; needs root
    Dist,
    /// The parts unit and processes
    Native,
}

/// The last part that runs by default. Later parts run only if named, or with `--long`.
const LAST_DEFAULT: Part = Part::Sim;
/// Maps a Rust test to its part by the first matching name prefix. All other tests are in `unit`.
const TEST_NAME_PREFIXES: [(&str, Part); 18] = [
    ("source::", Part::Source),
    ("processes::rolling::", Part::Upgrade),
    ("processes::root_password::an_upgrade_", Part::Upgrade),
    ("processes::conformance::long::sequences_1", Part::Conformance1),
    ("processes::conformance::long::sequences_2", Part::Conformance2),
    ("processes::conformance::long::sequences_3", Part::Conformance3),
    ("processes::conformance::long::sequences_4", Part::Conformance4),
    ("processes::long::lasting_faults::", Part::Lasting),
    ("processes::healing::long::", Part::Healing),
    ("processes::backup::long::image::", Part::Dist),
    ("processes::backup::long::kubernetes::", Part::Applications),
    ("processes::backup::long::", Part::Backups),
    ("processes::long::largest_requests::", Part::Limits),
    ("processes::long::applications::", Part::Applications),
    ("processes::migration::load::long::", Part::Dist),
    ("processes::", Part::Processes),
    ("edge::", Part::Edge),
    ("page::", Part::Browser),
];
/// The tests in `tests/clients/testing`: each name, and its file.
const WHEEL_TESTS: [(&str, &str); 3] = [
    ("pytest_plugin", "test_plugin.py"),
    ("testing_examples", "test_examples.py"),
    ("long::testing_example_in_go", "test_go_example.py"),
];
/// Tests in a module with this name need `--long`.
const LONG_MODULE: &str = "::long::";
const SKIPPED_PARTS_NOTICE: &str = "\
Left out, and run by `cargo xtask test --rest`: the lints, the upgrades, the traces in WebAssembly,
the comparisons with etcd and its clients, the tests under systemd, and the other tests of the edge,
browser and simulator.";

impl Part {
    fn value(self) -> PossibleValue {
        self.to_possible_value().expect("no part is skipped")
    }

    /// Whether any of this part's tests or checks belong to `subset`.
    fn is_in(self, subset: Subset) -> bool {
        match self {
            Part::Lint | Part::Machines | Part::Upgrade | Part::Traces => subset != Subset::Default,
            _ => true,
        }
    }

    /// Why this machine cannot run the part, if it cannot.
    fn skip_reason(self) -> Option<String> {
        match self {
            Part::PowerCuts if !cfg!(target_arch = "x86_64") => Some("it needs x86-64".to_owned()),
            Part::Machines | Part::Containers | Part::PowerCuts | Part::Debian | Part::Dist
                if !setup::is_root() =>
            {
                Some("it needs root".to_owned())
            }
            Part::Machines | Part::PowerCuts | Part::Debian => machines::skip_reason()
                .map(|reason| format!("containers are not allowed: {reason}")),
            _ => None,
        }
    }

    /// Whether this part runs tests from the `processes` test binary.
    fn has_process_tests(self) -> bool {
        TEST_NAME_PREFIXES
            .iter()
            .any(|(prefix, part)| *part == self && prefix.starts_with("processes::"))
    }

    /// The part's system prerequisites. Parts that run as root install more later, without sudo.
    fn prerequisites(self, subset: Subset, is_long: bool) -> Vec<Prerequisite> {
        let mut needs = Vec::from(setup::PROCESS_TOOLS);
        if self.has_process_tests() || matches!(self, Part::Edge | Part::Browser) {
            needs.extend([Prerequisite::Npm, Prerequisite::Python]);
            needs.extend(setup::TEST_PROGRAMS.iter().filter(|_| subset != Subset::Default));
        }
        if self.has_process_tests() && is_long {
            needs.extend(setup::PROTOC);
        }
        let in_browser = [Prerequisite::Wasm, Prerequisite::Chromium(tested_build(is_long))];
        match self {
            Part::Source | Part::Unit | Part::Bugs => {
                needs.push(Prerequisite::program("git", "git"))
            }
            Part::Lint => {
                needs.extend([Prerequisite::Npm, Prerequisite::Python, Prerequisite::Promtool]);
                needs.extend(setup::PROTOC);
            }
            Part::Machines | Part::PowerCuts | Part::Debian => {
                needs.extend(machines::PREREQUISITES)
            }
            Part::Processes if is_long => needs.extend(setup::GO),
            Part::Browser if is_long => {
                needs.extend(in_browser.iter().chain(&setup::OTHER_BROWSERS))
            }
            Part::Upgrade | Part::Edge | Part::Browser => needs.extend(in_browser),
            Part::Traces => needs.extend([Prerequisite::Wasm, Prerequisite::Npm]),
            Part::Fuzz => needs.push(setup::CPP_COMPILER),
            _ => {}
        }
        needs
    }

    fn for_test(test: &str) -> Part {
        let found = TEST_NAME_PREFIXES.iter().find(|(prefix, _)| test.starts_with(prefix));
        found.map_or(Part::Unit, |(_, part)| *part)
    }
}

impl Options {
    /// The subsets to run, in order.
    fn subsets(&self) -> &'static [Subset] {
        let is_named =
            !(self.parts.is_empty() && self.only.is_empty() && self.processes.is_empty());
        if is_named || self.long {
            &[Subset::All]
        } else if self.all {
            &[Subset::Default, Subset::Rest]
        } else if self.rest {
            &[Subset::Rest]
        } else {
            &[Subset::Default]
        }
    }

    fn selects(&self, part: Part) -> bool {
        match part {
            _ if !self.processes.is_empty() => part == Part::Processes,
            _ if self.parts.is_empty() => self.long || part <= LAST_DEFAULT,
            Part::Unit | Part::Processes if self.parts.contains(&Part::Native) => true,
            _ => self.parts.contains(&part),
        }
    }
}

/// Runs the parts; prints their durations, what did not run, and all failures.
pub(crate) fn test(options: &Options) -> Result<()> {
    let is_long = options.long
        || options.parts.iter().any(|it| (Part::Conformance1..Part::Native).contains(it));
    let timeout = Duration::from_mins(match is_long {
        // Each Debian test builds everything twice: once for the demo, and once for the tests.
        true if options.selects(Part::Debian) => 120,
        true => 60,
        false => 15,
    });
    let mut runner = Runner::new(paths::target().join("test-logs"), timeout);
    let is_default = options.parts.is_empty() && !options.long;
    let skips_upgrade = is_default && !released::has_commit(paths::root(), released::PREVIOUS);
    let mut parts = Vec::new();
    let mut not_run = Vec::new();
    for &part in Part::value_variants().iter().filter(|part| **part != Part::Native) {
        if !options.selects(part) {
            not_run.push(part.value().get_name().to_owned());
        } else if part == Part::Upgrade && skips_upgrade {
            not_run.push("upgrade (it needs the history: `git fetch --unshallow`)".to_owned());
        } else if let Some(skip_reason) = part.skip_reason() {
            not_run.push(format!("{} ({skip_reason})", part.value().get_name()));
        } else {
            parts.push(part);
        }
    }
    let start = Instant::now();
    let optional = check_prerequisites(options, &parts)?;
    not_run.extend(optional.omitted_cases());
    let mut finish_times = Vec::new();
    for &subset in options.subsets() {
        run_subset(options, subset, &parts, &optional, &mut runner)?;
        finish_times.push(start.elapsed().as_secs());
    }
    let result = runner.finish();
    if let [first, all] = finish_times[..] {
        println!("\n`cargo xtask test` took {first} s of the {all} s of `--all`.");
    }
    if options.subsets() == [Subset::Default] {
        println!("\n{SKIPPED_PARTS_NOTICE}");
    }
    if !options.long {
        not_run.push("the tests that need --long".to_owned());
    }
    if !not_run.is_empty() {
        println!("Not run: {}.", not_run.join(", "));
    }
    result
}

/// Installs the system prerequisites of all subsets up front, so that sudo prompts only here.
fn check_prerequisites(options: &Options, parts: &[Part]) -> Result<OptionalPrerequisites> {
    println!("==> Checking the prerequisites");
    let (mut needs, mut has_optional) = (Vec::new(), false);
    for &subset in options.subsets() {
        for part in parts.iter().filter(|part| part.is_in(subset)) {
            needs.extend(part.prerequisites(subset, options.long));
            has_optional |= subset != Subset::Default && part.has_process_tests();
        }
    }
    prerequisites::install(&needs)?;
    if has_optional { OptionalPrerequisites::find() } else { Ok(OptionalPrerequisites::default()) }
}

/// A long run tests the optimised WebAssembly build that is published.
fn tested_build(is_long: bool) -> Build {
    if is_long { Build::Published } else { Build::Quick }
}

fn run_subset(
    options: &Options,
    subset: Subset,
    parts: &[Part],
    optional: &OptionalPrerequisites,
    runner: &mut Runner,
) -> Result<()> {
    let mut steps = Steps::default();
    let only = [&options.only[..], &options.processes].concat();
    let mut site = None;
    for &part in parts.iter().filter(|part| part.is_in(subset)) {
        let value = part.value();
        let name = value.get_name();
        let purpose = value.get_help().cloned().unwrap_or_default().to_string();
        let is_long = options.long;
        let command = format!("cargo xtask test {name}{}", if is_long { " --long" } else { "" });
        let mut context = PartContext {
            part,
            subset,
            is_long,
            only: &only,
            command: &command,
            optional,
            runner,
            site: &mut site,
        };
        if let Err(error) = steps.step(name, &purpose, || context.prepare()) {
            runner.record(Err(error), command);
        }
    }
    for name in SMOKE_TESTS {
        if subset == Subset::Default && !runner.is_queued(name) {
            let error = anyhow!("{name} was not built, or has another name in xtask/src/subset.rs");
            runner.record(Err(error), "cargo xtask test".to_owned());
        }
    }
    steps.step("run", "the tests of these parts", || runner.run())?;
    steps.print();
    Ok(())
}

/// The context in which one part runs its checks and queues its tests.
struct PartContext<'a> {
    part: Part,
    subset: Subset,
    is_long: bool,
    only: &'a [String],
    /// The command that runs this part alone.
    command: &'a str,
    optional: &'a OptionalPrerequisites,
    runner: &'a mut Runner,
    /// Serves the site until the queued tests have run.
    site: &'a mut Option<BrowserFixture>,
}

impl PartContext<'_> {
    /// Installs and builds what the part needs, runs its checks, and queues its tests.
    fn prepare(&mut self) -> Result<()> {
        match self.part {
            Part::Source => {
                self.check("rustfmt", || run(cargo().args(["fmt", "--all", "--check"])));
                self.check("codegen", || run(build::codegen()?.arg("--check")));
                self.queue(self.rust_tests(Some("source"))?, &[]);
                // These tests take seconds, so run them before the long builds.
                self.runner.run()?;
            }
            Part::Lint => self.lint()?,
            Part::Unit => {
                self.queue(self.rust_tests(None)?, &[]);
                let is_long = self.is_long;
                self.check("doctests", || libtest::run_doctests(is_long));
            }
            Part::Processes
            | Part::Lasting
            | Part::Healing
            | Part::Limits
            | Part::Conformance1
            | Part::Conformance2
            | Part::Conformance3
            | Part::Conformance4 => self.queue_process_tests()?,
            Part::Machines => self.queue_machine_tests()?,
            Part::PowerCuts => self.queue_power_loss_tests()?,
            Part::Debian => self.queue_stock_debian_tests()?,
            Part::Upgrade => self.queue_upgrade_tests()?,
            Part::Edge => self.queue_npm_tests(self.process_tests("edge")?)?,
            Part::Traces => self.check("traces", sim::compare_with_wasm),
            Part::Browser => self.queue_browser_tests()?,
            Part::Sim => self.queue(self.filter_selected(sim::tests(self.is_long)?), &[]),
            Part::Fuzz => self.check("fuzz", || fuzz::fuzz(&fuzz::Options::default())),
            Part::Bugs => self.check("bugs", sim::find_bugs),
            Part::Library => self.check("rustdoc", library::check_documentation),
            Part::Backups => {
                let variables = [("CORACLE_SEAWEEDFS", setup::seaweedfs()?.into())];
                self.queue(self.process_tests("processes")?, &variables);
            }
            Part::Applications => {
                let variables = [("CORACLE_APPLICATIONS", setup::applications()?.into())];
                self.queue(self.process_tests("processes")?, &variables);
            }
            Part::Containers => {
                let directory = dist::pack_test_containers(&build::test_binary("coracle")?)?;
                self.queue_container_tests(
                    &directory,
                    &["image", "values", "changes", "members", "manual"],
                )?;
                self.queue_container_tests(&directory, &["snapshot", "takeover", "upgrade"])?;
            }
            Part::Dist => {
                // Run the queued tests first, because this part replaces the binary and the site
                // that they use.
                self.runner.run()?;
                // The release workflow also compiles the archives, which takes minutes.
                let package = ["package", "--locked", "--no-verify", "--allow-dirty", "--quiet"];
                self.check("default-crates", || run(cargo().args(package)));
                self.check("all-crates", || run(cargo().args(package).arg("--workspace")));
                self.check("packages", || {
                    dist::dist(&dist::Options { try_out: true, ..dist::Options::default() })
                });
                self.check("install", install);
                self.packaged_binary_tests()?;
                self.queue_wheel_tests(|| Ok(wheel::path(&paths::target().join("dist"))))?;
                // The packaged binary resolves host names with a different C library.
                self.queue_container_tests(&paths::target().join("dist"), &["image", "manual"])?;
            }
            Part::Native => unreachable!("it only selects other parts"),
        }
        Ok(())
    }

    fn lint(&mut self) -> Result<()> {
        const CLIPPY: [&str; 4] = ["--all-targets", "--keep-going", "--", "-Dwarnings"];
        // Clippy also checks the WebAssembly-only code, which is marked with `cfg(any(…, clippy))`.
        self.check("clippy", || {
            let mut clippy = cargo();
            clippy.args(["clippy", "--workspace", "--features=coracle-concurrency-lint/protoc"]);
            run(clippy.args(CLIPPY).env("PROTOC", setup::protoc()?))
        });
        self.check("prometheus-rules", || {
            let tests = paths::root().join("deploy/prometheus/rules.test.yaml");
            run(Command::new(setup::promtool()?).args(["test", "rules"]).arg(tests))
        });
        for (name, mut command) in scripts::checks()? {
            self.check(name, || run(&mut command));
        }
        Ok(())
    }

    fn queue_process_tests(&mut self) -> Result<()> {
        let protoc = self.is_long.then(setup::protoc).transpose()?;
        let variables = Vec::from_iter(protoc.map(|path| ("CORACLE_PROTOC", path.into())));
        self.queue(self.process_tests("processes")?, &variables);
        if self.part == Part::Processes {
            self.queue_wheel_tests(|| wheel::pack_for_tests(&build::test_binary("coracle")?))?;
            if self.is_long {
                self.queue_go_client_tests()?;
            }
        }
        Ok(())
    }

    /// Queues the tests of the Python wheel, and of the examples in docs/testing.md.
    fn queue_wheel_tests(&mut self, wheel: impl FnOnce() -> Result<PathBuf>) -> Result<()> {
        let part = self.part.value();
        let directory = paths::root().join("tests/clients/testing");
        let mut tests = Vec::from(WHEEL_TESTS.map(|(name, file)| {
            let mut command = Command::new(directory.join("run"));
            command.arg(file);
            let name = format!("{}::{name}", part.get_name());
            Test::plain(name, command, Load::IoBound)
        }));
        let has_go = self.is_long && self.part == Part::Processes;
        tests.retain(|test| has_go || !test.name.contains(LONG_MODULE));
        let tests = self.filter_selected(tests);
        if tests.is_empty() {
            return Ok(());
        }
        setup::pytest()?;
        let variables = [("CORACLE_WHEEL", wheel()?.into())];
        self.queue(self.with_binaries(tests)?, &variables);
        Ok(())
    }

    /// Queues the tests that use etcd's Go client: the recipes of docs/clients.md,
    /// `tests/clients/faults` and `tests/clients/findings`.
    fn queue_go_client_tests(&mut self) -> Result<()> {
        let directory = paths::root().join("tests/clients");
        let node = |file: &str| {
            let mut command = Command::new("node");
            command.arg(directory.join(file));
            command
        };
        let commands = [
            ("recipes", node("recipes.mjs")),
            ("recipes_with_faults", node("recipes-with-faults.mjs")),
            ("recipes_with_a_bad_member", node("recipes-with-a-bad-member.mjs")),
            ("faults_in_go", Command::new(directory.join("faults/run"))),
            ("findings", Command::new(directory.join("findings/run.py"))),
        ];
        let tests = commands.map(|(name, command)| {
            let name = format!("processes::long::{name}");
            Test::plain(name, command, Load::IoBound)
        });
        let tests = self.with_binaries(self.filter_selected(tests.into()))?;
        if !tests.is_empty() {
            self.queue(tests, &[("CORACLE_RECIPES_PYTHON", setup::recipes_python()?.into())]);
        }
        Ok(())
    }

    /// Queues the tests whose results depend on the C library or on optimisation.
    fn packaged_binary_tests(&mut self) -> Result<()> {
        let mut tests = libtest::tests(Some("processes"))?;
        tests.retain(|Test { name, .. }| {
            Part::for_test(name) == Part::Dist || name.starts_with("processes::name_resolution::")
        });
        tests.iter_mut().for_each(|test| test.name += "::packaged");
        let binary = paths::target().join("dist/root/usr/local/bin/coracle");
        let variables = [
            ("CORACLE_BIN", binary.into()),
            ("CORACLE_SEAWEEDFS", setup::seaweedfs()?.into()),
            ("CORACLE_DECODERS", setup::backup_decoders()?.into()),
        ];
        self.queue(self.with_binaries(self.filter_selected(tests))?, &variables);
        Ok(())
    }

    /// Queues the test `files` in `tests/containers`, to run against the image and the chart in
    /// `directory`.
    fn queue_container_tests(&mut self, directory: &Path, files: &[&str]) -> Result<()> {
        let mut tests = Vec::new();
        for file in files {
            let mut command = Command::new(paths::root().join("tests/containers/run"));
            command.arg(directory).arg(format!("test_{file}"));
            let name = format!("{}::{file}", self.part.value().get_name());
            tests.push(Test::plain(name, command, Load::Exclusive));
        }
        for test in self.filter_selected(tests) {
            let mut variables = vec![("PATH", setup::container_tools()?)];
            if test.name.ends_with("upgrade") {
                variables.push(("CORACLE_RELEASED_BIN", released::binary()?.into()));
            } else if test.name.ends_with("snapshot") {
                variables.push(("ETCD_BIN", setup::etcd()?.into()));
            }
            self.queue(vec![test], &variables);
        }
        Ok(())
    }

    fn queue_machine_tests(&mut self) -> Result<()> {
        let mut tests = machines::tests();
        tests.retain(|test| self.is_long || !test.name.contains(LONG_MODULE));
        let mut tests = self.filter_selected(tests);
        if tests.is_empty() {
            return Ok(());
        }
        for test in tests.iter_mut().filter(|test| test.name == machines::UPGRADE_TEST) {
            test.command.env("CORACLE_RELEASED_BIN", released::binary()?);
        }
        let directory = paths::target().join("machines");
        let variables = [
            (
                "CORACLE_DEB",
                package::debian_for_tests(&build::test_binary("coracle")?, &directory)?.into(),
            ),
            ("CORACLE_SYSTEM", machines::root_file_system()?.into()),
        ];
        self.queue(tests, &variables);
        Ok(())
    }

    fn queue_stock_debian_tests(&mut self) -> Result<()> {
        let mut tests = self.filter_selected(stock_debian::tests());
        tests.iter_mut().try_for_each(stock_debian::provision)?;
        self.queue(tests, &[]);
        Ok(())
    }

    fn queue_power_loss_tests(&mut self) -> Result<()> {
        let tests = self.filter_selected(machines::power_loss_tests());
        if !tests.is_empty() {
            let variables = [
                ("CORACLE_BIN", build::test_binary("coracle")?.into()),
                ("CORACLE_SYSTEM", machines::emulator()?.into()),
            ];
            self.queue(tests, &variables);
        }
        Ok(())
    }

    fn queue_upgrade_tests(&mut self) -> Result<()> {
        let tests = self.process_tests("processes")?;
        if !tests.is_empty() {
            self.queue(tests, &[("CORACLE_RELEASED_BIN", released::binary()?.into())]);
        }
        Ok(())
    }

    fn queue_npm_tests(&mut self, mut tests: Vec<Test>) -> Result<()> {
        if tests.is_empty() {
            return Ok(());
        }
        let browser = setup::browser(self.wasm_build())?;
        tests.iter_mut().for_each(|test| browser.set_environment(&mut test.command));
        setup::npm_test_environments(self.is_long)?;
        for test in tests.iter_mut().filter(|test| test.name.contains("wrangler")) {
            test.command.env("CORACLE_WRANGLER", setup::wrangler()?);
        }
        let app = edge::build(self.wasm_build())?;
        let variables = [
            ("CORACLE_PACKAGE", edge::package(&app)?.into()),
            ("CORACLE_EDGE_APP", app.into()),
            ("CORACLE_WORKERD", setup::workerd()?.into()),
        ];
        self.queue(tests, &variables);
        Ok(())
    }

    fn queue_browser_tests(&mut self) -> Result<()> {
        let mut tests = browser::tests(self.only)?;
        tests.retain(|test| self.subset.contains(&test.name, test.needs_only_rust));
        // Run the long `browser::activity` test exclusively: it expects no warnings, and the
        // console warns about high CPU load.
        for test in tests.iter_mut().filter(|it| self.is_long && it.name == "browser::activity") {
            test.load = Load::Exclusive;
        }
        tests.extend(self.rust_tests(Some("page"))?);
        if !tests.is_empty() {
            let fixture =
                BrowserFixture::prepare(&www::build(self.wasm_build())?, self.wasm_build())?;
            fixture.provision(tests.iter_mut().map(|test| &mut test.command), self.is_long)?;
            *self.site = Some(fixture);
        }
        self.queue(tests, &[]);
        Ok(())
    }

    fn wasm_build(&self) -> Build {
        tested_build(self.is_long)
    }

    /// Runs a check immediately, unless the subset or `--only` excludes it.
    fn check(&mut self, name: &str, work: impl FnOnce() -> Result<()>) {
        let is_selected = self.only.is_empty() || self.only.iter().any(|text| name.contains(text));
        if is_selected && self.subset.contains(name, matches!(self.part, Part::Source | Part::Unit))
        {
            self.runner.record(work(), format!("{} --only {name}", self.command));
        }
    }

    fn queue(&mut self, tests: Vec<Test>, variables: &[(&str, OsString)]) {
        for mut test in tests {
            test.command.envs(variables.iter().cloned());
            test.command.envs(self.is_long.then_some(("CORACLE_LONG", "1")));
            self.optional.set_environment(&mut test.command);
            match self.optional.skip_reason(&test.name) {
                Some(reason) => self.runner.skip(&test, reason),
                None => self.runner.add(test, self.command),
            }
        }
    }

    /// Keeps the tests that the subset and `--only` select.
    fn filter_selected(&self, mut tests: Vec<Test>) -> Vec<Test> {
        tests.retain(|test| self.subset.contains(&test.name, test.needs_only_rust));
        let is_name = |text: &&String| tests.iter().any(|test| test.name == **text);
        let (names, texts): (Vec<_>, Vec<_>) = self.only.iter().partition(is_name);
        tests.retain(|Test { name, .. }| {
            self.only.is_empty()
                || names.contains(&name)
                || texts.iter().any(|it| name.contains(*it))
        });
        tests
    }

    /// This part's tests in the test binary `binary`, or in all binaries if it is `None`.
    fn all_rust_tests(&self, binary: Option<&str>) -> Result<Vec<Test>> {
        let mut tests = libtest::tests(binary)?;
        let is_long = self.is_long || self.part > LAST_DEFAULT;
        tests.retain(|Test { name, .. }| {
            Part::for_test(name) == self.part && (is_long || !name.contains(LONG_MODULE))
        });
        ensure!(!tests.is_empty(), "no test has this part's prefix in xtask/src/check.rs");
        Ok(tests)
    }

    fn rust_tests(&self, binary: Option<&str>) -> Result<Vec<Test>> {
        Ok(self.filter_selected(self.all_rust_tests(binary)?))
    }

    fn process_tests(&self, binary: &str) -> Result<Vec<Test>> {
        self.with_binaries(self.rust_tests(Some(binary))?)
    }

    /// Installs etcd and its clients, builds Coracle, and passes their paths to `tests`.
    fn with_binaries(&self, mut tests: Vec<Test>) -> Result<Vec<Test>> {
        if tests.is_empty() {
            return Ok(tests);
        }
        let (tools, coracle) = (setup::test_tools()?, build::test_binary("coracle")?);
        for test in &mut tests {
            tools.set_environment(test.command.env("CORACLE_BIN", &coracle));
            let is_timing_sensitive = matches!(
                self.part,
                Part::Lasting | Part::Backups | Part::Limits | Part::Applications | Part::Dist
            ) || (self.is_long
                && test.name.starts_with("processes::chaos::"));
            // Each conformance part saturates 2 cores, so running all four at once would exceed the
            // timeout.
            let is_heavy = (Part::Conformance1..=Part::Conformance4).contains(&self.part);
            // This test's 60 members would be starved of CPU alongside other tests, and lose their
            // leaders.
            let is_heavy = is_heavy || test.name.contains("::twenty_parallel_runs_");
            // The recipe tests run several clusters, and their clients lose their leases if starved
            // of CPU.
            let is_heavy = is_heavy || test.name.contains("::recipes_with_");
            test.load =
                if is_timing_sensitive || is_heavy { Load::Exclusive } else { Load::IoBound };
        }
        Ok(tests)
    }
}

/// Installs Coracle as docs/operations/install.md describes it, but without optimisation.
fn install() -> Result<()> {
    let directory = paths::target().join("installed");
    crate::install::install(&crate::install::Options {
        root: Some(directory.clone()),
        debug: true,
    })?;
    let binary = directory.join("bin/coracle");
    run(Command::new("grep").args(["-qi", "<!doctype html>"]).arg(&binary))?;
    run(Command::new(binary).arg("--version"))
}
