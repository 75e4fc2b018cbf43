//! Builds the workspace's native binaries in a way that avoids compiling crates twice.
//!
//! A dependency's features depend on the selected packages, and each feature set is compiled
//! separately. The commands here therefore select the whole workspace, as the tests do.

use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, ensure};

use crate::run::{cargo, run, with_background_job};
use crate::{lessons, paths};

const BINDGEN: &str = "coracle-bindgen";
const FILE_SERVER: &str = "coracle-serve";

static SITE_TOOLS_BUILT: AtomicBool = AtomicBool::new(false);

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

/// The flags that make `cargo build` compile the server as `cargo test` does. `--examples` makes
/// Cargo apply the features that dev-dependencies enable; without it, the affected crates and the
/// server would be recompiled.
pub(crate) const TEST_BUILD_FLAGS: [&str; 2] = ["--profile=test", "--examples"];

/// Builds the server-dependent binary `name` with the tests' profile and features; returns its
/// path.
pub(crate) fn test_binary(name: &str) -> Result<PathBuf> {
    binary(name, &TEST_BUILD_FLAGS)
}

/// Builds the simulator with the test profile; returns its path. [`TEST_BUILD_FLAGS`] is not used,
/// because it would also build the server, and it does not affect the features of the simulator's
/// dependencies.
pub(crate) fn simulator() -> Result<PathBuf> {
    binary("coracle-sim", &["--profile=test"])
}

/// Runs `work` while building the site's native tools in the background, on otherwise idle CPU
/// time. They are built only once per process: the demo uses them during the server's build, when a
/// second Cargo command would block on the build lock.
pub(crate) fn with_site_tools(work: impl FnOnce() -> Result<()>) -> Result<()> {
    if SITE_TOOLS_BUILT.load(Ordering::Relaxed) {
        return work();
    }
    let (mut command, _) = command(BINDGEN);
    command.args(["--bin", lessons::PACKAGE, "--bin", FILE_SERVER]);
    // Exclude the packages that enable the `play` feature, which would make the lesson reader
    // depend on a native build of core.
    for package in ["coracle-web", "coracle-laboratory", "coracle-class", "coracle-console"] {
        command.args(["--exclude", package]);
    }
    with_background_job(&command, &paths::target().join("page-tools.log"), work)?;
    run(&mut command)?;
    SITE_TOOLS_BUILT.store(true, Ordering::Relaxed);
    Ok(())
}

/// The command that generates the JavaScript glue for a WebAssembly module.
pub(crate) fn bindgen() -> Result<Command> {
    site_tool(BINDGEN)
}

/// The command that parses and validates lessons.
pub(crate) fn lesson_reader() -> Result<Command> {
    site_tool(lessons::PACKAGE)
}

/// The command that serves a directory. It is built here unless the site has been.
pub(crate) fn file_server() -> Result<Command> {
    site_tool(FILE_SERVER).or_else(|_| Ok(Command::new(binary(FILE_SERVER, &[])?)))
}

fn site_tool(name: &str) -> Result<Command> {
    ensure!(SITE_TOOLS_BUILT.load(Ordering::Relaxed), "{name} is built with the WebAssembly");
    Ok(Command::new(paths::target().join("debug").join(name)))
}

/// Builds the generator of the protobuf code; returns its command.
pub(crate) fn codegen() -> Result<Command> {
    let mut command = Command::new(binary("coracle-codegen", &[])?);
    command.env("CARGO_MANIFEST_DIR", paths::root().join("xtask/generate"));
    Ok(command)
}
