//! Finds a Chromium or Chrome that the tests can control.

use std::env;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::needs::{Finding, Missing};
use super::version::Version;
use crate::paths;
use crate::wasm::Build;

/// The user's choice of a browser. The tests receive the browser in the same variable.
pub(super) const VARIABLE: &str = "CORACLE_CHROMIUM";
/// The first release with `Array.fromAsync`, which the tests use.
const MINIMUM: &str = "121";
/// Chromium without its user interface, which needs a third less CPU time.
const SHELL: &str = "chromium-headless-shell";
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
    fn at(name: &Path) -> Result<Chromium> {
        let path = match name.to_str() {
            Some(name) if !name.contains('/') => paths::program(name),
            _ => Some(std::path::absolute(name)?).filter(|path| paths::is_program(path)),
        };
        let path = path.context("there is no such program")?;
        ensure!(!is_snap(&path), "a snap cannot read the tests' files");
        let version = Version::of(Command::new(&path).arg("--version"));
        let version = version.context("it does not print its version")?;
        ensure!(version.is_at_least(MINIMUM), "its version is {version}");
        Ok(Chromium { path, version })
    }

    pub(super) fn find(build: Build) -> Result<Chromium> {
        if let Some(name) = chosen() {
            return Chromium::at(&name)
                .with_context(|| format!("{VARIABLE} is {}", name.display()));
        }
        let names = (build == Build::Quick).then_some(SHELL).into_iter().chain(BROWSERS);
        let mut usable = names.filter_map(|name| Chromium::at(Path::new(name)).ok());
        usable.next().with_context(|| format!("set {VARIABLE} if it is not on PATH"))
    }
}

fn chosen() -> Option<PathBuf> {
    env::var_os(VARIABLE).filter(|name| !name.is_empty()).map(PathBuf::from)
}

/// A snap has a private `/tmp`, and cannot read hidden directories in the home directory. Its
/// command is a link to `snap`, or a short script that runs such a link.
fn is_snap(program: &Path) -> bool {
    let mut start = Vec::new();
    _ = File::open(program).and_then(|file| file.take(8192).read_to_end(&mut start));
    program.canonicalize().is_ok_and(|target| target.ends_with("snap"))
        || (start.starts_with(b"#!") && String::from_utf8_lossy(&start).contains("/snap/bin/"))
}

pub(super) fn check(build: Build) -> Finding {
    match Chromium::find(build) {
        Ok(Chromium { path, version }) => Ok(format!("{} {version}", path.display())),
        Err(error) => {
            let what = format!("Chromium or Chrome {MINIMUM} or later, not as a snap ({error:#})");
            let package = if build == Build::Quick { SHELL } else { "chromium" };
            Err(match chosen() {
                Some(_) => Missing::new(what, &[]),
                None => Missing { is_in_ubuntu: false, ..Missing::new(what, &[package]) },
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
    fn both_commands_of_ubuntus_snap_are_recognised() -> Result<()> {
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
