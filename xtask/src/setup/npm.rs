//! Installs the pinned Node, and packages from npm.
//!
//! Distributions ship versions of Node that are too old for the tests. The system's npm only
//! installs the pinned Node and npm, which come first on `PATH` and do everything else.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::system::{CheckResult, MissingPrerequisite, Prerequisite, require};
use super::version::Version;
use super::{NODE, NPM};
use crate::{paths, run};

/// The minimum npm version. Older releases use a different lock file format.
const MIN_NPM_VERSION: &str = "7";

fn runtime_dir() -> PathBuf {
    paths::cache().join("nodejs")
}

fn runtime_bin_dir() -> PathBuf {
    runtime_dir().join("node_modules/.bin")
}

/// The platform-specific npm package for the pinned Node. The generic `node` package is avoided,
/// because it needs an install script, which npm's settings can disable.
fn node_package() -> String {
    let platform = match (env::consts::OS, env::consts::ARCH) {
        ("macos", "aarch64") => "bin-darwin-arm64",
        ("macos", _) => "darwin-x64",
        (_, "aarch64") => "linux-arm64",
        _ => "linux-x64",
    };
    format!("node-{platform}@{NODE}")
}

/// The packages of the pinned Node and npm. npm must be pinned too, because Debian's npm runs only
/// with Debian's Node.
fn runtime_packages() -> [String; 2] {
    [node_package(), NPM.to_owned()]
}

/// The `PATH` for xtask and its children: the pinned Node, the user's `PATH`, and the `sbin`
/// directories, which an unprivileged user's `PATH` lacks.
pub(crate) fn search_path() -> Result<OsString> {
    let given = env::var_os("PATH").unwrap_or_default();
    let directories = [runtime_bin_dir()].into_iter().chain(env::split_paths(&given));
    let directories = directories.chain(["/usr/sbin", "/sbin"].map(PathBuf::from));
    env::join_paths(directories).context("the path of this clone must not contain a colon")
}

/// The system's npm, with the system's Node.
fn system_npm() -> Command {
    let (path, ours) = (env::var_os("PATH").unwrap_or_default(), runtime_bin_dir());
    let others = env::split_paths(&path).filter(|directory| *directory != ours);
    let mut npm = Command::new("npm");
    npm.env("PATH", env::join_paths(others).unwrap_or_default());
    npm
}

pub(super) fn check() -> CheckResult {
    if runtime_packages().iter().all(|package| is_installed(&runtime_dir(), package)) {
        return Ok(format!("Node {NODE} in {}", paths::display(&runtime_dir())));
    }
    match Version::from_command(system_npm().arg("--version")) {
        Some(version) if version.is_at_least(MIN_NPM_VERSION) => Ok(format!("npm {version}")),
        _ => Err(MissingPrerequisite::new(format!("npm {MIN_NPM_VERSION} or later"), &["npm"])),
    }
}

/// Installs the pinned Node.
pub(crate) fn node() -> Result<()> {
    require(&[Prerequisite::Npm])?;
    install_with(system_npm(), &runtime_dir(), &runtime_packages().each_ref().map(String::as_str))?;
    let version = run::capture(Command::new("node").arg("--version"))
        .with_context(|| format!("Node {NODE} does not run here; it needs glibc 2.28 or macOS"))?;
    ensure!(
        version == format!("v{NODE}"),
        "`node` is {version} instead of v{NODE}; delete {}",
        paths::display(&runtime_dir())
    );
    Ok(())
}

/// Installs `packages` (each `name@version`) into `.cache/NAME`; returns their `node_modules`.
pub(super) fn install(name: &str, packages: &[&str]) -> Result<PathBuf> {
    node()?;
    let directory = paths::cache().join(name);
    install_with(Command::new("npm"), &directory, packages)?;
    Ok(directory.join("node_modules"))
}

fn install_with(mut npm: Command, directory: &Path, packages: &[&str]) -> Result<()> {
    // npm takes no lock, and concurrent installations delete each other's packages.
    let _lock = super::lock(directory)?;
    if packages.iter().all(|package| is_installed(directory, package)) {
        return Ok(());
    }
    npm.args(["install", "--save", "--save-exact", "--loglevel=error", "--no-audit", "--no-fund"]);
    run::run(npm.arg("--prefix").arg(directory).args(packages))
        .context("cannot install packages from npm")
}

/// Whether exactly this version is installed. npm records a dependency last, so an interrupted
/// installation does not count.
fn is_installed(directory: &Path, package: &str) -> bool {
    let manifest = |directory: &Path| {
        let text = fs::read(directory.join("package.json")).unwrap_or_default();
        serde_json::from_slice::<Value>(&text).unwrap_or_default()
    };
    package.rsplit_once('@').is_some_and(|(name, version)| {
        let recorded = &manifest(directory)["dependencies"][name];
        recorded.as_str().is_some_and(|range| range.trim_start_matches('^') == version)
            && manifest(&directory.join("node_modules").join(name))["version"] == version
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_version_pin_or_an_interrupted_installation_is_detected() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let (directory, package) = (directory.path(), directory.path().join("node_modules/@a/b"));
        fs::create_dir_all(&package)?;
        fs::write(package.join("package.json"), r#"{"version": "1.0.0"}"#)?;
        assert!(!is_installed(directory, "@a/b@1.0.0"));
        fs::write(directory.join("package.json"), r#"{"dependencies": {"@a/b": "1.0.0"}}"#)?;
        assert!(is_installed(directory, "@a/b@1.0.0") && !is_installed(directory, "@a/b@1.0.1"));
        fs::write(package.join("package.json"), r#"{"version": "1.0.1"}"#)?;
        assert!(!is_installed(directory, "@a/b@1.0.0"));
        Ok(())
    }
}
