//! Tests that Patroni and the Kubernetes API server keep running while their store is migrated from
//! etcd to Coracle and back, while a standby takes over, and while it is recovered.

mod kubernetes;
mod patroni;
mod recoveries;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use coracle_tests::programs;
use coracle_tests::subprocess::ChildGuard;

fn applications_dir() -> Result<PathBuf> {
    programs::from_environment("CORACLE_APPLICATIONS", "a directory with the applications")
}

fn spawn(command: &mut Command, log: &Path) -> Result<ChildGuard> {
    let log = File::create(log)?;
    Ok(ChildGuard(command.stdout(log.try_clone()?).stderr(log).spawn()?))
}

fn read_log(log: &Path) -> String {
    fs::read_to_string(log).unwrap_or_default()
}
