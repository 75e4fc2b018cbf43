//! Profile-guided optimisation for `cargo xtask dist --pgo`: records a profile of an instrumented
//! binary under the benchmark's workloads.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::files::remove_dir;
use crate::run::{capture, run};
use crate::{bench, paths, setup};

/// The arguments of `coracle-bench` for each training run.
const WORKLOADS: [&[&str]; 2] = [
    &["compare", "--rounds=1", "--seconds=2", "--keys=20000"],
    &["kubernetes", "--objects=5000", "--only=objects,large,three,front"],
];
/// The mangled name of `replication::pipeline`, a module that only a running leader executes. A
/// module is matched rather than a function, which could be inlined before instrumentation.
const SERVER_MODULE: &str = "11replication8pipeline";
/// Disables value profiling, which continuous mode (`%c`) does not support. The instrumented and
/// the optimised build must both use this flag.
const NO_VALUE_PROFILE: &str = "-Cllvm-args=-disable-vp";

/// Returns the compiler flags that apply the profile. `build` compiles the binary with more flags.
pub(crate) fn train(build: impl FnOnce(&[String]) -> Result<PathBuf>) -> Result<Vec<String>> {
    let profdata = llvm_profdata()?;
    let (etcd, h2load, generator) = (setup::etcd()?, setup::h2load()?, bench::load_generator()?);
    let directory = paths::target().join("pgo");
    remove_dir(&directory)?;
    let counters = directory.join("counters");
    fs::create_dir_all(&counters)?;
    // Copy the results document, because the benchmark only updates the tables of an existing one.
    let report = directory.join("report.md");
    fs::copy(paths::root().join("docs/results/benchmarks.md"), &report)?;
    // A member is terminated by a signal, so it would never write its counters at exit. With this
    // option and `%c` below, they are memory-mapped to the file instead.
    let flags = ["-Cprofile-generate", "-Cllvm-args=-runtime-counter-relocation", NO_VALUE_PROFILE];
    let instrumented = build(&flags.map(str::to_owned))?;
    for arguments in WORKLOADS {
        let mut command = Command::new(&generator);
        command.args(arguments).env("LLVM_PROFILE_FILE", counters.join("%m%c.profraw"));
        command.arg("--etcd").arg(&etcd).arg("--coracle").arg(&instrumented);
        command.arg("--folder").arg(bench::scratch_dir());
        command.arg("--output").arg(&report);
        if arguments[0] == "kubernetes" {
            command.arg("--h2load").arg(&h2load);
        }
        run(&mut command)?;
    }
    let profile = directory.join("coracle.profdata");
    run(Command::new(&profdata).arg("merge").arg(&counters).arg("--output").arg(&profile))?;
    check_server_ran(&profdata, &profile)?;
    Ok(vec![format!("-Cprofile-use={}", profile.display()), NO_VALUE_PROFILE.to_owned()])
}

/// Checks that the profile has counts for the server's code. Otherwise the compiler would treat it
/// as cold and optimise it for size.
fn check_server_ran(profdata: &Path, profile: &Path) -> Result<()> {
    let covered = capture(Command::new(profdata).args(["show", "--covered"]).arg(profile))?;
    ensure!(
        covered.contains(SERVER_MODULE),
        "{} has no counts for Raft's replication; build without --pgo",
        paths::display(profile)
    );
    Ok(())
}

/// Installs the `llvm-profdata` that matches the compiler's LLVM, and returns its path.
fn llvm_profdata() -> Result<PathBuf> {
    let in_root = |program: &str| {
        let mut command = Command::new(program);
        command.current_dir(paths::root());
        command
    };
    run(in_root("rustup").args(["component", "add", "llvm-tools"]))
        .context("--pgo needs rustup's component llvm-tools")?;
    let libraries = capture(in_root("rustc").arg("--print=target-libdir"))?;
    Ok(Path::new(&libraries).with_file_name("bin").join("llvm-profdata"))
}
