//! Checks a command's system prerequisites, and installs all missing ones at once.
//!
//! `demo` and `test` pass all their prerequisites to [`require`] before they build. Code that uses
//! a program calls [`require`] again, which covers the other commands. Results are cached, so the
//! second check is free.

use std::path::Path;
use std::sync::{Mutex, PoisonError};

use anyhow::{Result, bail, ensure};

use super::apt::{self, Distribution};
use super::{chromium, npm, pypi};
use crate::paths;
use crate::wasm::{self, Build};

/// A system prerequisite: something that xtask cannot download into `.cache`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Prerequisite {
    /// A program on `PATH`, in any version.
    Program {
        name: &'static str,
        package: &'static str,
    },
    /// A file at its Debian path. It is not checked on other distributions, which install it
    /// elsewhere.
    File {
        path: &'static str,
        package: &'static str,
    },
    /// Any npm, which then installs the pinned Node.
    Npm,
    Python,
    /// A Rust compiler for WebAssembly.
    Wasm,
    Chromium(Build),
    /// promtool on `PATH`, or a package to unpack it from.
    Promtool,
}

/// A prerequisite that the system lacks.
pub(crate) struct MissingPrerequisite {
    /// What to install, for a user of any distribution.
    pub(crate) description: String,
    /// The Debian packages that provide the prerequisite. Empty if there are none.
    pub(crate) packages: Vec<&'static str>,
    /// Whether Ubuntu has the same packages.
    pub(crate) is_in_ubuntu: bool,
}

/// On success, describes the program that was found, with its version if that matters.
pub(crate) type CheckResult = Result<String, MissingPrerequisite>;

impl MissingPrerequisite {
    pub(super) fn new(
        description: impl Into<String>,
        packages: &[&'static str],
    ) -> MissingPrerequisite {
        MissingPrerequisite {
            description: description.into(),
            packages: packages.to_vec(),
            is_in_ubuntu: true,
        }
    }

    /// Whether `packages` can be suggested on `distribution`. On distributions not based on Debian,
    /// the Debian names are only a hint.
    fn has_packages(&self, distribution: Distribution) -> bool {
        !self.packages.is_empty() && (self.is_in_ubuntu || distribution != Distribution::Ubuntu)
    }
}

impl Prerequisite {
    pub(crate) const fn program(name: &'static str, package: &'static str) -> Prerequisite {
        Prerequisite::Program { name, package }
    }

    fn check(self) -> CheckResult {
        let has_apt = || Distribution::current() != Distribution::Other;
        match self {
            Prerequisite::Program { name, package } => match paths::program(name) {
                Some(path) => Ok(path.display().to_string()),
                None => Err(MissingPrerequisite::new(name, &[package])),
            },
            Prerequisite::File { path, .. } if Path::new(path).exists() => Ok(path.to_owned()),
            Prerequisite::File { package, .. } if !has_apt() => {
                Ok(format!("{package} is not checked"))
            }
            Prerequisite::File { path, package } => Err(MissingPrerequisite::new(path, &[package])),
            Prerequisite::Npm => npm::check(),
            Prerequisite::Python => pypi::check(),
            Prerequisite::Wasm => wasm::check(),
            Prerequisite::Chromium(build) => chromium::check(build),
            Prerequisite::Promtool if has_apt() => Ok("promtool can be unpacked".to_owned()),
            Prerequisite::Promtool => Prerequisite::program("promtool", "prometheus").check(),
        }
    }
}

/// The prerequisites that this process has already checked.
struct CheckCache {
    satisfied: Vec<Prerequisite>,
    /// The prerequisites already reported as missing. Their installation is not retried: the demo
    /// continues without them.
    unsatisfied: Vec<Prerequisite>,
}

static CHECK_CACHE: Mutex<CheckCache> =
    Mutex::new(CheckCache { satisfied: Vec::new(), unsatisfied: Vec::new() });

/// Installs the missing prerequisites. If it cannot, the error lists all of them.
pub(crate) fn require(needs: &[Prerequisite]) -> Result<()> {
    let mut checked = CHECK_CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    ensure!(
        !needs.iter().any(|need| checked.unsatisfied.contains(need)),
        "a prerequisite is missing; see the list above"
    );
    let missing = checked.check(needs);
    if missing.is_empty() {
        return Ok(());
    }
    let distribution = Distribution::current();
    ensure!(
        missing.iter().all(|it| it.has_packages(distribution)),
        report("some prerequisites cannot be installed automatically", &missing, distribution)
    );
    if let Err(error) = apt::install(&packages(&missing, distribution)) {
        bail!(report(&format!("{error:#}"), &missing, distribution));
    }
    checked.unsatisfied.retain(|need| !needs.contains(need));
    let missing = checked.check(needs);
    ensure!(
        missing.is_empty(),
        report(
            "the installed packages are too old, or others precede them on PATH",
            &missing,
            distribution
        )
    );
    Ok(())
}

impl CheckCache {
    /// Checks the prerequisites not yet checked, prints those found, and returns the missing ones.
    fn check(&mut self, needs: &[Prerequisite]) -> Vec<MissingPrerequisite> {
        let mut all_missing = Vec::new();
        for &need in needs {
            if self.satisfied.contains(&need) || self.unsatisfied.contains(&need) {
                continue;
            }
            match need.check() {
                Ok(found) => {
                    println!("    {found}");
                    self.satisfied.push(need);
                }
                Err(missing) => {
                    all_missing.push(missing);
                    self.unsatisfied.push(need);
                }
            }
        }
        all_missing
    }
}

fn packages(missing: &[MissingPrerequisite], distribution: Distribution) -> Vec<&'static str> {
    let available = missing.iter().filter(|it| it.has_packages(distribution));
    let mut packages = Vec::from_iter(available.flat_map(|it| it.packages.iter().copied()));
    packages.sort_unstable();
    packages.dedup();
    packages
}

fn report(cause: &str, missing: &[MissingPrerequisite], distribution: Distribution) -> String {
    let mut text = format!("{cause}. Install the following, and run this command again:");
    for MissingPrerequisite { description, .. } in missing {
        text += &format!("\n  - {description}");
    }
    let packages = packages(missing, distribution).join(" ");
    match distribution {
        _ if packages.is_empty() => text,
        Distribution::Other => format!("{text}\nDebian's names for the packages: {packages}"),
        _ => format!("{text}\nAs root: apt-get update && apt-get install {packages}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_report_lists_all_missing_prerequisites_and_their_packages() {
        let mut checked = CheckCache { satisfied: Vec::new(), unsatisfied: Vec::new() };
        let [one, two] = ["absent-1", "absent-2"].map(|name| Prerequisite::program(name, "absent"));
        let mut missing = checked.check(&[one, Prerequisite::program("sh", "dash"), two, one]);
        missing.push(MissingPrerequisite {
            is_in_ubuntu: false,
            ..MissingPrerequisite::new("a browser", &["chromium"])
        });
        let list = "why. Install the following, and run this command again:\n  \
                    - absent-1\n  - absent-2\n  - a browser\n";
        for (distribution, advice) in [
            (Distribution::Debian, "As root: apt-get update && apt-get install absent chromium"),
            (Distribution::Ubuntu, "As root: apt-get update && apt-get install absent"),
            (Distribution::Other, "Debian's names for the packages: absent chromium"),
        ] {
            assert_eq!(report("why", &missing, distribution), format!("{list}{advice}"));
        }
    }
}
