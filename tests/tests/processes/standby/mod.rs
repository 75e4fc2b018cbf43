//! Tests standby clusters of real etcd and of Coracle.

mod access;
mod backups;
mod chaos;
mod clients;
mod failover;
mod following;
mod replaced;
mod switchover;
mod workload;

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::member::DEFAULT_ELECTION_TIMEOUT;
use coracle_tests::standby::{self, Link, ctl, ctl_at, wait_for, wait_for_problem};
use coracle_tests::wait::eventually;
use serde_json::Value;

use crate::backup::expect_error;

/// A switchover that looks only briefly for clients of the primary.
const SWITCHOVER: &str = "standby switchover --observe=100ms";

/// One member of `kind` with three revisions, and a standby of one member.
fn start_pair(kind: ServerKind) -> Result<[Cluster; 2]> {
    let primary = Cluster::start(kind, 1)?;
    ctl(&primary, "put a 1; put b 1; put a 2")?;
    let standby = standby::start(&primary.endpoints(), 1, &[DEFAULT_ELECTION_TIMEOUT])?;
    Ok([primary, standby])
}

/// The revision of a member's own state.
fn revision(cluster: &Cluster) -> Result<i64> {
    let response: Value = serde_json::from_str(&ctl(cluster, "get x --consistency=s -w json")?)?;
    response["header"]["revision"].as_i64().context("a revision")
}

/// The value of `key` in a member's own state; empty if there is none.
fn value(cluster: &Cluster, key: &str) -> Result<String> {
    Ok(ctl(cluster, &format!("get {key} --consistency=s --print-value-only"))?.trim().to_owned())
}

fn wait_for_role(cluster: &Cluster, role: &str) -> Result<Value> {
    wait_for(cluster, role, |status| status["role"] == role)
}

/// Grants a lease, and returns its ID.
fn grant(cluster: &Cluster, ttl: u32) -> Result<String> {
    let granted = ctl(cluster, &format!("lease grant {ttl}"))?;
    Ok(granted.split(' ').nth(1).context("a lease ID")?.to_owned())
}

/// Waits until `cluster` rejects writes because of a fence.
fn wait_until_fenced(cluster: &Cluster) -> Result<()> {
    let txn = "del nothing";
    eventually("the fence", || Ok(expect_error(ctl(cluster, txn), "corrupt"))).map(drop)
}

/// The flag for a file in the directory of `cluster` that has `password`.
fn password_flag(cluster: &Cluster, password: &str) -> Result<String> {
    let file = cluster.dir().join(format!("{password}.password"));
    fs::write(&file, format!("{password}\n"))?;
    Ok(format!("--standby-password-file={}", file.display()))
}

/// Restarts all members of `cluster` with more `flags`.
fn restart_with(cluster: &mut Cluster, flags: &[&str]) -> Result<()> {
    (0..cluster.size()).try_for_each(|member| cluster.kill(member))?;
    cluster.add_flags(flags);
    (0..cluster.size()).try_for_each(|member| cluster.restart(member))
}
