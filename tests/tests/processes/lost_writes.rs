//! Tests that real members recognise older data, with the files, flags and messages that an
//! operator meets. `core/src/node/tests/recovery.rs` has the rules' other cases.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::commands::{self, run};
use coracle_tests::member::DEFAULT_ELECTION_TIMEOUT;
use coracle_tests::wait::eventually;
use serde_json::Value;

use crate::joining::restore::{member_flags, restore};

/// Every raise goes above this, whatever the clock says.
const RAISED: i64 = 1_000_000_000;

fn start(size: usize) -> Result<Cluster> {
    let flags = [DEFAULT_ELECTION_TIMEOUT, "--wait-cluster-ready-timeout=100ms"];
    Cluster::start_with(ServerKind::Coracle, size, &flags)
}

fn ctl(cluster: &Cluster, member: usize, line: &str) -> Result<Command> {
    let mut command = commands::coracle_ctl()?;
    command.args(["--endpoints", &cluster.endpoint(member)]).args(line.split(' '));
    Ok(command)
}

/// Waits until the member serves, and returns the header of a read.
fn header(cluster: &Cluster, member: usize) -> Result<Value> {
    let read = eventually("a read", || Ok(run(&mut ctl(cluster, member, "get a -wjson")?).ok()))?;
    Ok(serde_json::from_str::<Value>(&read)?["header"].take())
}

fn revision(cluster: &Cluster, member: usize) -> Result<i64> {
    header(cluster, member)?["revision"].as_i64().context("a revision")
}

fn put(cluster: &Cluster, member: usize, value: &str) -> Result<()> {
    header(cluster, member)?;
    run(&mut ctl(cluster, member, &format!("put a {value}"))?).map(drop)
}

fn value(cluster: &Cluster, member: usize) -> Result<String> {
    header(cluster, member)?;
    Ok(run(&mut ctl(cluster, member, "get a --print-value-only")?)?.trim().to_owned())
}

fn wait_for_log(cluster: &Cluster, member: usize, text: &str) -> Result<()> {
    eventually(text, || Ok(cluster.log(member).contains(text)))
}

fn wait_for_finding(cluster: &Cluster, member: usize, kind: &str) -> Result<()> {
    eventually(kind, || {
        let output = ctl(cluster, member, "diagnose -wjson")?.output()?;
        Ok(String::from_utf8(output.stdout)?.contains(&format!("\"{kind}\"")))
    })
}

/// Copies the contents of `from` into `to`, and overwrites existing files in place.
fn copy(from: &Path, to: &Path) -> Result<()> {
    run(Command::new("cp").arg("-a").arg(from.join(".")).arg(to)).map(drop)
}

/// Three stopped members. Only the first has the value `new`, because the third lags and the second
/// has an older copy of its directory.
fn cluster_with_copied_member() -> Result<Cluster> {
    let mut cluster = start(3)?;
    put(&cluster, 1, "old")?;
    cluster.stop(1)?;
    let (data, saved) = (cluster.data_dir(1), cluster.dir().join("saved"));
    copy(&data, &saved)?;
    cluster.restart(1)?;
    cluster.wait_healthy()?;
    cluster.stop(2)?;
    put(&cluster, 0, "new")?;
    (0..2).try_for_each(|member| cluster.kill(member))?;
    fs::remove_dir_all(&data)?;
    fs::rename(&saved, &data)?;
    Ok(cluster)
}

#[test]
fn a_copied_member_names_the_voter_that_it_waits_for() -> Result<()> {
    let mut cluster = cluster_with_copied_member()?;
    (1..3).try_for_each(|member| cluster.restart(member))?;
    wait_for_log(&cluster, 1, "may have newer writes: n1\"")?;
    ensure!(cluster.log(1).contains("--accept-data-loss"));
    wait_for_finding(&cluster, 2, "startup-wait")?;
    cluster.restart(0)?;
    ensure!(value(&cluster, 2)? == "new" && revision(&cluster, 2)? < RAISED);
    Ok(())
}

#[test]
fn accept_data_loss_ends_the_wait_with_a_raised_revision() -> Result<()> {
    let mut cluster = cluster_with_copied_member()?;
    cluster.restart(2)?;
    cluster.add_flags(&["--accept-data-loss"]);
    cluster.restart(1)?;
    ensure!(revision(&cluster, 2)? > RAISED && value(&cluster, 2)? == "old");
    wait_for_finding(&cluster, 2, "recovery")
}

#[test]
fn a_single_member_recognises_files_that_were_copied_over_its_own() -> Result<()> {
    let mut cluster = start(1)?;
    put(&cluster, 0, "old")?;
    cluster.stop(0)?;
    let saved = cluster.dir().join("saved");
    copy(&cluster.data_dir(0), &saved)?;
    // Moving a directory within its file system makes no copy.
    let moved = cluster.dir().join("moved");
    fs::rename(cluster.data_dir(0), &moved)?;
    fs::rename(&moved, cluster.data_dir(0))?;
    cluster.restart(0)?;
    put(&cluster, 0, "new")?;
    ensure!(revision(&cluster, 0)? == 3);
    cluster.kill(0)?;
    copy(&saved, &cluster.data_dir(0))?;
    cluster.restart(0)?;
    ensure!(revision(&cluster, 0)? > RAISED && value(&cluster, 0)? == "old");
    wait_for_finding(&cluster, 0, "recovery")
}

#[test]
fn force_new_cluster_is_refused_beside_a_healthy_majority() -> Result<()> {
    let mut cluster = start(3)?;
    cluster.stop(2)?;
    put(&cluster, 0, "new")?;
    cluster.add_flags(&["--force-new-cluster"]);
    cluster.restart(2)?;
    ensure!(cluster.wait_for_exit(2)?.code() == Some(1));
    ensure!(cluster.log(2).contains("has not lost its quorum"), "{}", cluster.log_tails());
    ensure!(value(&cluster, 1)? == "new");

    (0..2).try_for_each(|member| cluster.kill(member))?;
    cluster.restart(2)?;
    ensure!(revision(&cluster, 2)? > RAISED);
    Ok(())
}

#[test]
fn a_majority_reports_a_member_that_was_forced_while_it_was_unreachable() -> Result<()> {
    let mut cluster = start(3)?;
    cluster.stop(2)?;
    put(&cluster, 0, "new")?;
    // The member is forced while its peers are down, and they return while it is.
    (0..2).try_for_each(|member| cluster.kill(member))?;
    cluster.set_wrapper(&["env", "ETCD_FORCE_NEW_CLUSTER=true"]);
    cluster.restart(2)?;
    header(&cluster, 2)?;
    cluster.stop(2)?;
    cluster.set_wrapper(&[]);
    (0..2).try_for_each(|member| cluster.restart(member))?;
    header(&cluster, 0)?;
    cluster.restart(2)?;
    wait_for_finding(&cluster, 0, "split-cluster")?;
    ensure!(value(&cluster, 0)? == "new" && value(&cluster, 1)? == "new");
    Ok(())
}

#[test]
fn emptied_members_wait_for_the_third_unless_bootstrapping_is_forced() -> Result<()> {
    let mut cluster = start(3)?;
    put(&cluster, 0, "old")?;
    (0..3).try_for_each(|member| cluster.kill(member))?;
    for member in 1..3 {
        fs::remove_dir_all(cluster.data_dir(member))?;
        cluster.restart(member)?;
    }
    wait_for_log(&cluster, 1, "may have the cluster's data: n1\"")?;
    ensure!(cluster.log(1).contains("--force-bootstrap"));
    let read = run(&mut ctl(&cluster, 1, "get a --consistency=s --command-timeout=5s")?);
    ensure!(read.is_err(), "{read:?}");
    cluster.kill(2)?;
    cluster.add_flags(&["--force-bootstrap"]);
    cluster.restart(2)?;
    ensure!(value(&cluster, 1)?.is_empty());
    Ok(())
}

#[test]
fn force_new_cluster_does_not_act_again_after_a_restore() -> Result<()> {
    let mut cluster = start(1)?;
    put(&cluster, 0, "old")?;
    cluster.stop(0)?;
    cluster.add_flags(&["--force-new-cluster"]);
    cluster.restart(0)?;
    eventually("the marker", || Ok(cluster.data_dir(0).join("member/forced").exists()))?;
    cluster.stop(0)?;
    let flags = member_flags(&cluster, 0, cluster.initial_cluster());
    restore(&format!("{} {flags}", cluster.data_dir(0).display()))?;
    cluster.restart(0)?;
    wait_for_log(&cluster, 0, "ignoring --force-new-cluster")?;
    ensure!(value(&cluster, 0)? == "old");
    Ok(())
}

#[test]
fn a_survivor_that_was_restored_twice_reports_its_former_members() -> Result<()> {
    let mut cluster = start(3)?;
    put(&cluster, 0, "old")?;
    (0..3).try_for_each(|member| cluster.kill(member))?;
    let flags = member_flags(&cluster, 0, &format!("n1=http://{}", cluster.peer_address(0)));
    for _ in 0..2 {
        restore(&format!("{} {flags}", cluster.data_dir(0).display()))?;
    }
    (0..3).try_for_each(|member| cluster.restart(member))?;
    wait_for_finding(&cluster, 0, "split-cluster")
}
