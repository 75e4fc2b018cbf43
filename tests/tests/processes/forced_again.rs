//! Tests when `--force-new-cluster` acts a second time, as cluster managers for two machines need.

use std::os::unix::net::UnixDatagram;

use anyhow::{Result, ensure};
use coracle_tests::cluster::{Cluster, Kind};
use coracle_tests::commands;
use coracle_tests::member::DEFAULT_ELECTIONS;
use coracle_tests::wait::{DEADLINE, eventually};

const IGNORED: &str = "ignoring --force-new-cluster";
const NO_QUORUM: &str = "no quorum, and --force-new-cluster was ignored";

fn ctl(cluster: &Cluster, member: usize, line: &str) -> Result<String> {
    let mut command = commands::coracle_ctl()?;
    let output =
        command.args(["--endpoints", &cluster.endpoint(member)]).args(line.split(' ')).output()?;
    Ok(String::from_utf8(output.stdout)?)
}

/// A cluster in which every member was forced once, and has kept the flag.
fn with_leftover_flags(size: usize) -> Result<Cluster> {
    let flags = [DEFAULT_ELECTIONS, "--wait-cluster-ready-timeout=100ms"];
    let mut cluster = Cluster::start_with(Kind::Coracle, size, &flags)?;
    ensure!(ctl(&cluster, 0, "put a saved")? == "OK\n");
    for member in 0..size {
        let marker = format!("http://{}\n", cluster.peer_address(member));
        std::fs::write(cluster.data_dir(member).join("member/forced"), marker)?;
    }
    cluster.add_flags(&["--force-new-cluster"]);
    Ok(cluster)
}

fn wait_until_leaderless(cluster: &Cluster, member: usize) -> Result<()> {
    eventually("no leader", || Ok(ctl(cluster, member, "endpoint status")?.contains("no leader")))
}

fn wait_for_log(cluster: &Cluster, member: usize, text: &str) -> Result<()> {
    eventually(text, || Ok(cluster.log(member).contains(text)))
}

fn voters(cluster: &Cluster, member: usize) -> Result<usize> {
    Ok(ctl(cluster, member, "member list")?.lines().count())
}

#[test]
fn after_a_crash_the_flag_is_reported_as_ignored_and_a_clean_restart_makes_it_act() -> Result<()> {
    let mut cluster = with_leftover_flags(2)?;
    cluster.kill(1)?;
    wait_until_leaderless(&cluster, 0)?;
    cluster.kill(0)?;
    let path = cluster.folder().join("notify");
    let systemd = UnixDatagram::bind(&path)?;
    systemd.set_read_timeout(Some(DEADLINE))?;
    cluster.wrap(&["env", &format!("NOTIFY_SOCKET={}", path.display())]);
    cluster.restart(0)?;
    let mut buffer = [0; 1024];
    eventually("the status", || {
        let length = systemd.recv(&mut buffer)?;
        Ok(buffer[..length].starts_with(format!("STATUS={NO_QUORUM}").as_bytes()))
    })?;
    wait_for_log(&cluster, 0, "restart this member cleanly")?;
    eventually(
        "the finding",
        || Ok(ctl(&cluster, 0, "diagnose")?.contains("ignored --force-new")),
    )?;

    cluster.stop(0)?;
    cluster.restart(0)?;
    ensure!(ctl(&cluster, 0, "get a")? == "a\nsaved\n");
    eventually("a single voter", || Ok(voters(&cluster, 0)? == 1))
}

#[test]
fn the_flag_stays_ignored_after_a_stop_with_a_leader_or_with_three_voters() -> Result<()> {
    for size in [2, 3] {
        let mut cluster = with_leftover_flags(size)?;
        if size == 3 {
            (1..3).try_for_each(|member| cluster.kill(member))?;
            wait_until_leaderless(&cluster, 0)?;
        }
        cluster.stop(0)?;
        cluster.kill(1)?;
        cluster.restart(0)?;
        wait_for_log(&cluster, 0, IGNORED)?;
    }
    Ok(())
}

mod long {
    use super::*;

    #[test]
    #[ignore = "needs --long"]
    fn two_members_that_have_both_stopped_without_a_leader_do_not_force_each_other() -> Result<()> {
        let mut cluster = with_leftover_flags(2)?;
        // Each sees the other one fail, as in a network partition.
        cluster.pause(1)?;
        wait_until_leaderless(&cluster, 0)?;
        cluster.stop(0)?;
        cluster.resume(1)?;
        wait_until_leaderless(&cluster, 1)?;
        cluster.stop(1)?;
        let is_rearmed = |cluster: &Cluster, member| {
            cluster.data_dir(member).join("member/force-again").exists()
        };
        ensure!(is_rearmed(&cluster, 0) && is_rearmed(&cluster, 1));
        // Each asks for this long, so their attempts overlap on a busy machine too.
        cluster.add_flags(&["--election-timeout=15000"]);
        (0..2).try_for_each(|member| cluster.restart(member))?;
        cluster.wait_healthy()?;
        for member in 0..2 {
            ensure!(cluster.log(member).contains(IGNORED) && !is_rearmed(&cluster, member));
            ensure!(voters(&cluster, member)? == 2);
        }
        Ok(())
    }
}
