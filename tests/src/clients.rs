//! Runs the test programs for third-party clients against one member.
//!
//! With `CORACLE_SUBJECT=etcd` the programs run against etcd, which tests the programs themselves.

use std::env;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::cluster::{Cluster, ServerKind};
use crate::member::DEFAULT_ELECTION_TIMEOUT;

/// Starts the member.
pub fn start() -> Result<Cluster> {
    let kind = match env::var("CORACLE_SUBJECT").as_deref() {
        Ok("etcd") => ServerKind::Etcd,
        _ => ServerKind::Coracle,
    };
    // The clients' tests expect the default minimum lease TTL.
    Cluster::start_with(kind, 1, &[DEFAULT_ELECTION_TIMEOUT])
}

/// Runs a client's test program, which must print `ok`.
pub fn run(command: &mut Command, cluster: &Cluster) -> Result<()> {
    let output = command.output().with_context(|| format!("cannot start {command:?}"))?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    ensure!(
        output.status.success() && stdout.trim_end().ends_with("ok"),
        "{}\n{stdout}\n{}\n{}",
        output.status,
        String::from_utf8_lossy(&output.stderr),
        cluster.log_tails()
    );
    Ok(())
}
