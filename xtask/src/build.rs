//! Builds the workspace's native programs so that cargo compiles as little as possible twice.
//!
//! The features of a dependency follow from the selected packages, and each set of features is
//! compiled separately. So the commands here select the whole workspace, as the tests do.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use crate::paths;
use crate::run::{cargo, run};

/// The command that builds the program `name` without optimisation, and the program's path.
pub(crate) fn command(name: &str) -> (Command, PathBuf) {
    let mut command = cargo();
    command.args(["build", "--workspace", "--bin", name]);
    (command, paths::target().join("debug").join(name))
}

/// Builds the program `name`; returns its path.
fn binary(name: &str) -> Result<PathBuf> {
    let (mut command, path) = command(name);
    run(&mut command)?;
    Ok(path)
}

/// Builds the program `name` with the profile of the tests; returns its path.
pub(crate) fn tested(name: &str) -> Result<PathBuf> {
    let (mut command, path) = command(name);
    run(command.arg("--profile=test"))?;
    Ok(path)
}

/// Builds the generator of the JavaScript that loads WebAssembly; returns its command.
pub(crate) fn bindgen() -> Result<Command> {
    binary("coracle-bindgen").map(Command::new)
}

/// Builds the generator of the protobuf code; returns its command.
pub(crate) fn codegen() -> Result<Command> {
    let mut command = Command::new(binary("coracle-codegen")?);
    command.env("CARGO_MANIFEST_DIR", paths::root().join("xtask/generate"));
    Ok(command)
}
