//! Finds a Chromium or Chrome that the tests can control.

use std::env;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::system::{CheckResult, MissingPrerequisite};
use super::version::Version;
use crate::paths;
use crate::wasm::Build;

/// The variable with which the user selects a browser. It also passes the browser to the tests.
pub(super) const CHROMIUM_ENV_VAR: &str = "CORACLE_CHROMIUM";
/// The first release with `Array.fromAsync`, which the tests use.
const MIN_VERSION: &str = "121";
/// Headless Chromium, which needs a third less CPU time.
const HEADLESS_SHELL: &str = "chromium-headless-shell";
const BROWSERS: [&str; 5] = [
    "chromium",
    "chromium-browser",
    "google-chrome",
    "google-chrome-stable",
    "/Applications/Google Chrome.app/Contents/MacOS/Google Chrome",
];

pub(super) struct Chromium {
    pub(super) path: PathBuf,
    version: Version,
}

impl Chromium {
    fn probe(name: &Path) -> Result<Chromium> {
        let path = match name.to_str() {
            Some(name) if !name.contains('/') => paths::program(name),
            _ => Some(std::path::absolute(name)?).filter(|path| paths::is_program(path)),
        };
        let path = path.context("there is no such program")?;
        ensure!(!is_snap(&path), "a snap cannot read the tests' files");
        let version = Version::from_command(Command::new(&path).arg("--version"));
        let version = version.context("it does not print its version")?;
        ensure!(version.is_at_least(MIN_VERSION), "its version is {version}");
        Ok(Chromium { path, version })
    }

    pub(super) fn find(build: Build) -> Result<Chromium> {
        if let Some(name) = from_environment() {
            return Chromium::probe(&name)
                .with_context(|| format!("{CHROMIUM_ENV_VAR} is {}", name.display()));
        }
        let names = (build == Build::Quick).then_some(HEADLESS_SHELL).into_iter().chain(BROWSERS);
        let mut usable = names.filter_map(|name| Chromium::probe(Path::new(name)).ok());
        usable.next().with_context(|| format!("set {CHROMIUM_ENV_VAR} if it is not on PATH"))
    }
}

fn from_environment() -> Option<PathBuf> {
    env::var_os(CHROMIUM_ENV_VAR).filter(|name| !name.is_empty()).map(PathBuf::from)
}

/// Whether `program` is a snap: a symlink to `snap`, or a short script that runs one. Snaps are
/// unusable here, because they have a private `/tmp` and cannot read hidden directories in the home
/// directory.
fn is_snap(program: &Path) -> bool {
    let mut start = Vec::new();
    _ = File::open(program).and_then(|file| file.take(8192).read_to_end(&mut start));
    program.canonicalize().is_ok_and(|target| target.ends_with("snap"))
        || (start.starts_with(b"#!") && String::from_utf8_lossy(&start).contains("/snap/bin/"))
}

pub(super) fn check(build: Build) -> CheckResult {
    match Chromium::find(build) {
        Ok(Chromium { path, version }) => Ok(format!("{} {version}", path.display())),
        Err(error) => {
            let description =
                format!("Chromium or Chrome {MIN_VERSION} or later, not as a snap ({error:#})");
            let package = if build == Build::Quick { HEADLESS_SHELL } else { "chromium" };
            Err(match from_environment() {
                Some(_) => MissingPrerequisite::new(description, &[]),
                None => MissingPrerequisite {
                    is_in_ubuntu: false,
                    ..MissingPrerequisite::new(description, &[package])
                },
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_snap_is_detected_behind_a_symlink_or_a_wrapper_script() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let [snap, link, wrapper, other] =
            ["snap", "chromium", "chromium-browser", "chrome"].map(|it| directory.path().join(it));
        fs::write(&snap, "")?;
        symlink(&snap, &link)?;
        fs::write(&wrapper, "#!/bin/sh\nexec /snap/bin/chromium \"$@\"\n")?;
        fs::write(&other, "#!/bin/sh\nexec /opt/chrome \"$@\"\n")?;
        assert_eq!([link, wrapper, other].map(|path| is_snap(&path)), [true, true, false]);
        Ok(())
    }
}
