//! Tests disaster recovery procedures, including mistakes and failures along the way.

use std::fs;

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind, copy_dir};
use coracle_tests::commands::{self, run};
use coracle_tests::subprocess::free_port;
use coracle_tests::wait::eventually;

use crate::joining::restore::member_flags;
use crate::snapshots::coracle_utl;

fn ctl(cluster: &Cluster, member: usize, words: &[&str]) -> Result<String> {
    run(commands::coracle_ctl()?.args(["--endpoints", &cluster.endpoint(member)]).args(words))
}

#[test]
fn a_member_serves_after_a_defragmentation_has_failed() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
    // Make the defragmentation fail: a directory occupies the path of the new database file.
    let copy = cluster.data_dir(0).join("member/snap/db-0000000000000002");
    fs::create_dir(&copy)?;
    let error = ctl(&cluster, 0, &["defrag"]).expect_err("there is no copy").to_string();
    ensure!(error.contains("db-0000000000000002") && error.contains("is intact"), "{error}");
    ctl(&cluster, 0, &["put", "a", "1"])?;
    fs::remove_dir(&copy)?;
    ctl(&cluster, 0, &["defrag"])?;
    ensure!(copy.is_file() && !cluster.has_exited(0)?);
    Ok(())
}

fn snapshot_path(cluster: &Cluster) -> String {
    cluster.dir().join("backup.db").display().to_string()
}

/// Starts three members, saves a snapshot in which the key `a` is `saved`, and then overwrites that
/// key.
fn cluster_changed_after_snapshot() -> Result<Cluster> {
    let cluster = Cluster::start(ServerKind::Coracle, 3)?;
    ctl(&cluster, 0, &["put", "a", "saved"])?;
    ctl(&cluster, 0, &["snapshot", "save", &snapshot_path(&cluster)])?;
    ctl(&cluster, 2, &["put", "a", "later"])?;
    Ok(cluster)
}

/// Restores the snapshot for `member`, and starts it.
fn restore(cluster: &mut Cluster, member: usize) -> Result<()> {
    cluster.kill(member)?;
    fs::remove_dir_all(cluster.data_dir(member))?;
    run(coracle_utl()?.args([
        "snapshot",
        "restore",
        &snapshot_path(cluster),
        &format!("--name={}", cluster.name(member)),
        &format!("--data-dir={}", cluster.data_dir(member).display()),
        &format!("--initial-cluster={}", cluster.initial_cluster()),
        &format!("--initial-advertise-peer-urls=http://{}", cluster.peer_address(member)),
    ]))?;
    cluster.restart(member)
}

fn check_snapshot_value_restored(cluster: &mut Cluster) -> Result<()> {
    cluster.wait_healthy()?;
    for member in 0..cluster.size() {
        assert_eq!(ctl(cluster, member, &["get", "a"])?, "a\nsaved\n");
    }
    Ok(())
}

#[test]
fn a_member_left_out_of_a_restore_stops_and_logs_the_fix() -> Result<()> {
    let mut cluster = cluster_changed_after_snapshot()?;
    cluster.stop(2)?;
    restore(&mut cluster, 0)?;
    restore(&mut cluster, 1)?;
    cluster.restart(2)?;
    cluster.wait_for_exit(2)?;
    let log = cluster.log(2);
    let reason = log.lines().find(|line| line.contains("the member must stop"));
    ensure!(reason.is_some_and(|line| line.contains("restore the same snapshot")), "{log}");
    restore(&mut cluster, 2)?;
    check_snapshot_value_restored(&mut cluster)
}

#[test]
fn members_of_the_old_cluster_do_not_undo_a_restore() -> Result<()> {
    let mut cluster = cluster_changed_after_snapshot()?;
    restore(&mut cluster, 0)?;
    eventually("a refusal", || Ok(cluster.log(0).contains("restore the same snapshot")))?;
    restore(&mut cluster, 1)?;
    cluster.wait_for_exit(2)?;
    cluster.wait_healthy()?;
    // Once wiped, the third member gets the restored data from its peers.
    fs::remove_dir_all(cluster.data_dir(2))?;
    cluster.restart(2)?;
    check_snapshot_value_restored(&mut cluster)
}

#[test]
fn force_new_cluster_works_with_a_new_name_and_address() -> Result<()> {
    let mut lost = Cluster::start(ServerKind::Coracle, 3)?;
    ctl(&lost, 2, &["put", "a", "saved"])?;
    lost.stop(2)?;
    (0..2).try_for_each(|member| lost.kill(member))?;
    let copy = |new: &Cluster, member| copy_dir(&lost.data_dir(2), &new.data_dir(member));

    let rejected = Cluster::start_prepared(ServerKind::Coracle, 1, &["--name=rescue"], copy).err();
    let rejected = format!("{rejected:?}");
    ensure!(rejected.contains("once with --force-new-cluster"), "{rejected}");
    ensure!(!rejected.contains("delete"), "{rejected}");

    // `n1` is the name of another lost member.
    for name in ["rescue", "n1"] {
        let flags = ["--force-new-cluster", &format!("--name={name}")];
        let mut rescued = Cluster::start_prepared(ServerKind::Coracle, 1, &flags, copy)?;
        let listed = format!(", {name}, http://{}, ", rescued.peer_address(0));
        eventually("a list with the new name and address alone", || {
            let list = ctl(&rescued, 0, &["member", "list"]).unwrap_or_default();
            Ok(list.lines().count() == 1 && list.contains(&listed))
        })?;
        check_snapshot_value_restored(&mut rescued)?;
    }
    Ok(())
}

#[test]
fn removed_member_rejects_force_new_cluster_but_can_be_restored() -> Result<()> {
    let mut lost = Cluster::start_with(ServerKind::Coracle, 3, &["--strict-reconfig-check=false"])?;
    // Stop the third member, so that the removal can commit only after it has been replicated to
    // the member being removed.
    lost.stop(2)?;
    lost.wait_healthy()?;
    ctl(&lost, 1, &["put", "a", "saved"])?;
    // A clean stop flushes the key to the database.
    lost.stop(1)?;
    lost.restart(1)?;
    lost.wait_healthy()?;
    let list = ctl(&lost, 0, &["member", "list"])?;
    let id = list.lines().find(|line| line.contains(", n2, ")).and_then(|it| it.split(',').next());
    // The removal breaks the quorum, so its response may never arrive.
    _ = ctl(&lost, 0, &["member", "remove", id.context("n2 is listed")?]);
    lost.wait_for_exit(1)?;

    let forced = Cluster::new(ServerKind::Coracle, 1, "http", &["--force-new-cluster"])?;
    copy_dir(&lost.data_dir(1), &forced.data_dir(0))?;
    // A removed member keeps running for one election timeout, and may report healthy meanwhile.
    let mut forced = forced.spawn_members()?;
    ensure!(forced.wait_for_exit(0)?.code() == Some(1), "{}", forced.log_tails());
    ensure!(forced.log(0).contains("coracle restore"), "{}", forced.log_tails());
    let mut rescued = Cluster::start_prepared(ServerKind::Coracle, 1, &[], |new, member| {
        let flags = member_flags(new, member, new.initial_cluster());
        crate::joining::restore::restore(&format!("{} {flags}", lost.data_dir(1).display()))?;
        Ok(())
    })?;
    check_snapshot_value_restored(&mut rescued)
}

#[test]
fn majority_keeps_serving_while_a_peer_url_is_mistyped() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 2)?;
    let list = ctl(&cluster, 0, &["member", "list"])?;
    let id = list.lines().find(|line| line.contains(", n2, ")).and_then(|it| it.split(',').next());
    let id = id.context("n2 is listed")?;
    for address in [format!("127.0.0.1:{}", free_port()?), cluster.peer_address(1)] {
        ctl(&cluster, 0, &["member", "update", id, &format!("--peer-urls=http://{address}")])?;
        // Restart all members to close the connections to the old URL.
        cluster.migrate_to(ServerKind::Coracle)?;
        ctl(&cluster, 0, &["put", "a", &address])?;
        ensure!(ctl(&cluster, 1, &["get", "a", "--print-value-only"])?.trim() == address);
    }
    Ok(())
}
