//! The paths of the programs under test, from the environment variables that `cargo xtask test`
//! sets.
//!
//! | variable | program |
//! |---|---|
//! | `CORACLE_BIN` | Coracle; by default `coracle` in the running test's target directory |
//! | `CORACLE_RELEASED_BIN` | Coracle as of a released commit |
//! | `ETCD_BIN`, `ETCDUTL_BIN` | etcd 3.5 and its `etcdutl` |
//! | `ETCD34_BIN` | etcd 3.4 |
//! | `ETCDCTL35_BIN`, `ETCDCTL34_BIN` | `etcdctl` of 3.5 and of 3.4 |
//! | `CORACLE_WITHOUT_ETCD34` | set if this machine has neither etcd 3.4 nor its `etcdctl` |
//! | `CORACLE_PYTHON` | a Python that can import `etcd3` |
//! | `CORACLE_NODE_MODULES` | a `node_modules` directory that contains `etcd3` |
//! | `CORACLE_PROTOC` | the protobuf compiler for building the crate `etcd-client` |
//!
//! Tests that need a program other than Coracle are marked as ignored, with a reason. If such a
//! test is run without the program, it fails with an error that names the program.

use std::path::PathBuf;
use std::{env, fs};

use anyhow::{Context, Result, ensure};

/// The path in the variable `name`, which must exist.
///
/// # Errors
/// If the variable is not set or the path does not exist. The error names the missing program.
pub fn from_environment(name: &str, what: &str) -> Result<PathBuf> {
    let path = env::var_os(name)
        .map(PathBuf::from)
        .with_context(|| format!("{name} is not set: `cargo xtask test` provides {what}"))?;
    ensure!(path.exists(), "{name} should name {what}, but {} does not exist", path.display());
    Ok(path)
}

/// etcd 3.5, to which Coracle is compared.
pub fn etcd() -> Result<PathBuf> {
    from_environment("ETCD_BIN", "the etcd server 3.5")
}

/// etcd 3.4, whose snapshots must be readable too.
pub fn etcd34() -> Result<PathBuf> {
    from_environment("ETCD34_BIN", "the etcd server 3.4")
}

/// Whether tests run their etcd 3.4 cases. If they are skipped, `cargo xtask test` reports it.
pub fn has_etcd34() -> bool {
    env::var_os("CORACLE_WITHOUT_ETCD34").is_none()
}

/// `etcdutl`, etcd's offline tool for data directories and snapshots.
pub fn etcdutl() -> Result<PathBuf> {
    from_environment("ETCDUTL_BIN", "etcdutl 3.5")
}

/// Coracle's binary: `CORACLE_BIN`, or the binary in the target directory of the running test.
pub fn coracle() -> Result<PathBuf> {
    if env::var_os("CORACLE_BIN").is_some() {
        return from_environment("CORACLE_BIN", "the coracle binary");
    }
    let built = profile_dir()?.join("coracle");
    ensure!(built.exists(), "no coracle binary: run `cargo build`, or set CORACLE_BIN");
    Ok(built)
}

/// The running test's `target/PROFILE`. It is found at run time, because a checkout can be copied
/// after the test was compiled.
fn profile_dir() -> Result<PathBuf> {
    // The test is `build/PACKAGE/HASH/out/NAME` in that directory.
    let test = env::current_exe().context("the path of the running test")?;
    Ok(test.ancestors().nth(5).context("the running test is not in a target directory")?.into())
}

/// The binary of the last released Coracle version, for mixed-version clusters with the current
/// build.
pub fn released_coracle() -> Result<PathBuf> {
    from_environment("CORACLE_RELEASED_BIN", "the released coracle binary")
}

/// `etcdctl` of the given release line.
pub fn etcdctl(release: EtcdctlRelease) -> Result<PathBuf> {
    match release {
        EtcdctlRelease::V34 => from_environment("ETCDCTL34_BIN", "etcdctl 3.4"),
        EtcdctlRelease::V35 => from_environment("ETCDCTL35_BIN", "etcdctl 3.5"),
    }
}

/// A scratch directory for test output, in the target directory of the running test.
pub fn scratch_dir() -> Result<PathBuf> {
    let dir = profile_dir()?.with_file_name("tmp");
    fs::create_dir_all(&dir)?;
    Ok(dir)
}

/// The release lines of `etcdctl` whose output is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EtcdctlRelease {
    V34,
    V35,
}

impl EtcdctlRelease {
    /// Both release lines, in the order in which transcripts list them.
    pub const ALL: [EtcdctlRelease; 2] = [EtcdctlRelease::V34, EtcdctlRelease::V35];

    /// The release lines in [`Self::ALL`] that are available on this machine.
    pub fn available() -> &'static [EtcdctlRelease] {
        if has_etcd34() { &Self::ALL } else { &[EtcdctlRelease::V35] }
    }

    /// The name in a transcript's section header.
    pub fn name(self) -> &'static str {
        match self {
            EtcdctlRelease::V34 => "3.4",
            EtcdctlRelease::V35 => "3.5",
        }
    }
}
