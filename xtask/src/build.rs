//! Builds the workspace's native programs so that cargo compiles as little as possible twice.
//!
//! The features of a dependency follow from the selected packages, and each set of features is
//! compiled separately. So the commands here select the whole workspace, as the tests do.

use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, ensure};

use crate::run::{cargo, run, with_idle_time};
use crate::{lessons, paths};

const BINDGEN: &str = "coracle-bindgen";

static HAS_PAGE_TOOLS: AtomicBool = AtomicBool::new(false);

/// The command that builds the program `name` without optimisation, and the program's path.
pub(crate) fn command(name: &str) -> (Command, PathBuf) {
    let mut command = cargo();
    command.args(["build", "--workspace", "--bin", name]);
    (command, paths::target().join("debug").join(name))
}

/// Builds the program `name`; returns its path.
fn binary(name: &str, flags: &[&str]) -> Result<PathBuf> {
    let (mut command, path) = command(name);
    run(command.args(flags))?;
    Ok(path)
}

/// The flags with which `cargo build` compiles the server as `cargo test` does. With examples,
/// Cargo also applies the features that dev-dependencies enable. Otherwise it would compile the
/// crates that these affect again, and with them the server.
pub(crate) const AS_TESTED: [&str; 2] = ["--profile=test", "--examples"];

/// Builds the program `name`, which needs the server's library, as the tests do; returns its path.
pub(crate) fn tested(name: &str) -> Result<PathBuf> {
    binary(name, &AS_TESTED)
}

/// Builds the simulator with the profile of the tests; returns its path. It shares no dependency
/// whose features differ, and [`AS_TESTED`] would also build the server.
pub(crate) fn simulator() -> Result<PathBuf> {
    binary("coracle-sim", &["--profile=test"])
}

/// Builds the two native programs that process the site's files, as far as possible in the CPU time
/// that `work` leaves idle. It does so once per process: the demo uses them while it builds the
/// server, when another Cargo command would wait for that build's lock.
pub(crate) fn page_tools_during(work: impl FnOnce() -> Result<()>) -> Result<()> {
    if HAS_PAGE_TOOLS.load(Ordering::Relaxed) {
        return work();
    }
    let (mut command, _) = command(BINDGEN);
    command.args(["--bin", lessons::PACKAGE]);
    // These enable the feature `play`, with which the lesson reader would need a native core.
    for package in ["coracle-web", "coracle-laboratory", "coracle-class", "coracle-console"] {
        command.args(["--exclude", package]);
    }
    with_idle_time(&command, &paths::target().join("page-tools.log"), work)?;
    run(&mut command)?;
    HAS_PAGE_TOOLS.store(true, Ordering::Relaxed);
    Ok(())
}

/// The command of the generator of the JavaScript that loads WebAssembly.
pub(crate) fn bindgen() -> Result<Command> {
    page_tool(BINDGEN)
}

/// The command of the program that reads and checks lessons.
pub(crate) fn lesson_reader() -> Result<Command> {
    page_tool(lessons::PACKAGE)
}

fn page_tool(name: &str) -> Result<Command> {
    ensure!(HAS_PAGE_TOOLS.load(Ordering::Relaxed), "{name} is built with the WebAssembly");
    Ok(Command::new(paths::target().join("debug").join(name)))
}

/// Builds the generator of the protobuf code; returns its command.
pub(crate) fn codegen() -> Result<Command> {
    let mut command = Command::new(binary("coracle-codegen", &[])?);
    command.env("CARGO_MANIFEST_DIR", paths::root().join("xtask/generate"));
    Ok(command)
}
