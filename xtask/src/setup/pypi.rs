//! Installs packages from PyPI into virtual environments.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use super::system::{CheckResult, MissingPrerequisite, Prerequisite, require};
use super::version::Version;
use crate::{paths, run};

/// The oldest Python that `etcd3gw` and `oslotest` support.
const MIN_PYTHON_VERSION: &str = "3.10";
/// A Python script that fails unless all its arguments, each `name==version` or
/// `name[extras]==version`, are installed.
const VERSION_CHECK_SCRIPT: &str = "\
import sys
from importlib.metadata import version
pins = (argument.split('==') for argument in sys.argv[1:])
sys.exit(any(version(name.split('[')[0]) != wanted for name, wanted in pins))";

pub(super) fn check() -> CheckResult {
    // Debian has `ensurepip`, which `venv` needs, in a separate package.
    let script = "import ensurepip, platform, venv; print(platform.python_version())";
    match Version::from_command(Command::new("python3").args(["-c", script])) {
        Some(version) if version.is_at_least(MIN_PYTHON_VERSION) => Ok(format!("Python {version}")),
        _ => Err(MissingPrerequisite::new(
            format!("Python {MIN_PYTHON_VERSION} or later, with its module venv"),
            &["python3", "python3-venv"],
        )),
    }
}

/// Installs exactly these versions into the environment `.cache/NAME`; returns its interpreter.
pub(super) fn install(name: &str, packages: &[&str]) -> Result<PathBuf> {
    let environment = paths::cache().join(name);
    let python = environment.join("bin/python");
    let succeeds = |arguments: &[&str]| run::capture(Command::new(&python).args(arguments)).is_ok();
    let _lock = super::lock(&environment)?;
    if succeeds(&[&["-c", VERSION_CHECK_SCRIPT], packages].concat()) {
        return Ok(python);
    }
    require(&[Prerequisite::Python])?;
    // Create the virtual environment if pip does not run in it. This also replaces one whose Python
    // has been upgraded or removed.
    if !succeeds(&["-m", "pip", "--version"]) {
        run::run(Command::new("python3").args(["-m", "venv", "--clear"]).arg(&environment))?;
    }
    let mut pip = Command::new(&python);
    pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check"]).args(packages);
    run::run(&mut pip).context("cannot install packages from PyPI")?;
    Ok(python)
}
