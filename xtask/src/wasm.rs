//! Compiles for `wasm32-unknown-unknown`, the browser's target.
//!
//! Two toolchains are supported. rustup adds the target to the toolchain that `rust-toolchain.toml`
//! pins. Where rustup is missing or cannot download, Debian's compiler is used: it ships the
//! standard library as source code, which Cargo builds (`-Z build-std`, which `RUSTC_BOOTSTRAP`
//! permits on a stable compiler) and lld links. Debian's Cargo must not inherit the outer Cargo's
//! environment variables, or it would run the outer compiler. `CORACLE_WASM=debian` selects
//! Debian's toolchain.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Result;

use crate::setup::{CheckResult, MissingPrerequisite, Prerequisite, Version};
use crate::{build, paths, run, setup};

/// The target of all commands in this module.
const TARGET: &str = "wasm32-unknown-unknown";
/// The compiler that the workspace requires.
const RUST_VERSION: &str = env!("CARGO_PKG_RUST_VERSION");
/// The oldest of Debian's compilers that builds the WebAssembly. Debian lags behind
/// [`RUST_VERSION`], so code for this target must not use newer features.
const MIN_DEBIAN_VERSION: &str = "1.96";

/// Builds the standard library from its source code, without backtraces, which this target lacks.
const BUILD_STD: [&str; 2] = ["-Zbuild-std=std,panic_abort", "-Zbuild-std-features="];

const DEBIAN_PACKAGES: [&str; 4] = ["rustc-web", "cargo-web", "rust-web-src", "lld-19"];
const DEBIAN_CARGO: &str = "/usr/bin/cargo";
const DEBIAN_RUSTC: &str = "/usr/bin/rustc";
const DEBIAN_LINKER: &str = "wasm-ld-19";
/// The subdirectory of the target and build directories that Debian's Cargo uses.
const DEBIAN_DIRECTORY: &str = "wasm";

const QUICK_PROFILE: &str = "wasm-dev";
/// Quick builds select all packages with WebAssembly, so that cargo gives their dependencies the
/// same features and compiles them once.
const PACKAGES: [&str; 8] = [
    "coracle-laboratory",
    "coracle-class",
    "coracle-console",
    "coracle-yaml",
    "coracle-lessons",
    "coracle-exercises",
    "coracle-edge",
    "coracle-sim",
];

/// How much time a build spends on optimisation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Build {
    /// For the demo, tests and development.
    Quick,
    Published,
}

/// Compiles `targets` (cargo's flags) for [`Build::Quick`]; returns the directory with the modules.
pub(crate) fn compile_quick(targets: &[&str]) -> Result<PathBuf> {
    compile(QUICK_PROFILE, &PACKAGES, targets)
}

/// The command that [`compile_quick`] runs.
pub(crate) fn quick_command(targets: &[&str]) -> Result<Command> {
    Ok(ensure_toolchain()?.build(QUICK_PROFILE, &PACKAGES, targets))
}

/// Compiles `targets` (cargo's flags) of the packages; returns the directory with the modules.
pub(crate) fn compile(profile: &str, packages: &[&str], targets: &[&str]) -> Result<PathBuf> {
    let toolchain = ensure_toolchain()?;
    let mut command = toolchain.build(profile, packages, targets);
    // Build the site's tools, which post-process every module, in parallel: the workspace's crates
    // compile sequentially and leave a core idle.
    build::with_site_tools(|| run::run(&mut command))?;
    Ok(toolchain.target_dir().join(TARGET).join(profile))
}

/// A toolchain that can compile for the browser.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Toolchain {
    Rustup,
    Debian,
}

/// Finds a toolchain, or installs one.
fn ensure_toolchain() -> Result<Toolchain> {
    setup::require(&[Prerequisite::Wasm])?;
    Ok(if !wants_debian() && rustup_has_target() { Toolchain::Rustup } else { Toolchain::Debian })
}

/// Checks [`Prerequisite::Wasm`]. It tries to add rustup's target first, which needs no root.
pub(crate) fn check() -> CheckResult {
    let found_rustup = || Ok(format!("rustup's target {TARGET}"));
    if !wants_debian() && rustup_has_target() {
        return found_rustup();
    }
    if let Some(version) = debian_version() {
        return Ok(format!("Debian's rustc {version}, for {TARGET}"));
    }
    if !wants_debian() {
        let mut add = Command::new("rustup");
        add.current_dir(paths::root()).args(["target", "add", TARGET]);
        match run::run_with_timeout(&mut add, Duration::from_secs(180)) {
            Ok(()) => return found_rustup(),
            Err(error) => println!("    {error:#}; Debian's compiler can replace it"),
        }
    }
    Err(MissingPrerequisite {
        description: format!("Rust {RUST_VERSION} for WebAssembly (`rustup target add {TARGET}`)"),
        packages: DEBIAN_PACKAGES.to_vec(),
        is_in_ubuntu: false,
    })
}

fn wants_debian() -> bool {
    env::var_os("CORACLE_WASM").is_some_and(|name| name == "debian")
}

fn rustup_has_target() -> bool {
    let mut list = Command::new("rustup");
    list.current_dir(paths::root()).args(["target", "list", "--installed"]);
    run::capture(&mut list).is_ok_and(|targets| targets.lines().any(|line| line.trim() == TARGET))
}

/// The version of Debian's compiler, if it is complete and new enough.
fn debian_version() -> Option<Version> {
    let source = Path::new("/usr/lib/rustlib/src/rust/library/std/Cargo.toml");
    let alternative = Path::new("/usr/share/rustlib-src/library/std/Cargo.toml");
    let is_complete = paths::is_program(Path::new(DEBIAN_CARGO))
        && paths::program(DEBIAN_LINKER).is_some()
        && (source.exists() || alternative.exists());
    let version =
        is_complete.then(|| Version::from_command(Command::new(DEBIAN_RUSTC).arg("--version")));
    version.flatten().filter(|version| version.is_at_least(MIN_DEBIAN_VERSION))
}

impl Toolchain {
    /// The toolchain's target directory. In a shared one, the two compilers would overwrite each
    /// other's output.
    fn target_dir(self) -> PathBuf {
        match self {
            Toolchain::Rustup => paths::target(),
            Toolchain::Debian => paths::target().join(DEBIAN_DIRECTORY),
        }
    }

    fn build(self, profile: &str, packages: &[&str], targets: &[&str]) -> Command {
        let mut command = self.cargo("build");
        command.args(["--profile", profile]).args(packages.iter().flat_map(|name| ["-p", name]));
        command.args(targets);
        command
    }

    /// The command `cargo SUBCOMMAND --target wasm32-unknown-unknown`, to which arguments can be
    /// added.
    fn cargo(self, subcommand: &str) -> Command {
        match self {
            Toolchain::Rustup => {
                let mut command = run::cargo();
                command.args([subcommand, "--target", TARGET]);
                command
            }
            Toolchain::Debian => {
                let mut command = Command::new(DEBIAN_CARGO);
                command.current_dir(paths::root());
                for (name, _) in env::vars_os() {
                    let text = name.to_string_lossy();
                    // Remove the variables with which the outer Cargo and rustup specify their
                    // compiler, its libraries and this package. Registry settings must be kept.
                    let leftover = text.starts_with("CARGO_PKG_")
                        || text.starts_with("CARGO_MANIFEST_")
                        || text.starts_with("RUST");
                    if leftover || text == "CARGO" || text == "LD_LIBRARY_PATH" {
                        command.env_remove(&name);
                    }
                }
                command
                    .env("RUSTC", DEBIAN_RUSTC)
                    .env("RUSTC_BOOTSTRAP", "1")
                    .env("CARGO_TARGET_WASM32_UNKNOWN_UNKNOWN_LINKER", DEBIAN_LINKER)
                    .env("CARGO_TARGET_DIR", self.target_dir())
                    .env("CARGO_BUILD_BUILD_DIR", paths::build().join(DEBIAN_DIRECTORY))
                    .args([subcommand, "--target", TARGET, "--ignore-rust-version"])
                    .args(BUILD_STD);
                command
            }
        }
    }
}
