//! Tests when a repeated `--force-new-cluster` takes effect, as two-node cluster managers require.

use std::os::unix::net::UnixDatagram;

use anyhow::{Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::commands;
use coracle_tests::member::DEFAULT_ELECTION_TIMEOUT;
use coracle_tests::wait::{DEADLINE, eventually};

const FLAG_IGNORED_MESSAGE: &str = "ignoring --force-new-cluster";
const NO_QUORUM_STATUS: &str = "no quorum, and --force-new-cluster was ignored";

fn ctl(cluster: &Cluster, member: usize, line: &str) -> Result<String> {
    let mut command = commands::coracle_ctl()?;
    let output =
        command.args(["--endpoints", &cluster.endpoint(member)]).args(line.split(' ')).output()?;
    Ok(String::from_utf8(output.stdout)?)
}

/// Starts a cluster in which every member has already used `--force-new-cluster` once and still has
/// the flag set.
fn start_with_leftover_flag(size: usize) -> Result<Cluster> {
    let flags = [DEFAULT_ELECTION_TIMEOUT, "--wait-cluster-ready-timeout=100ms"];
    let mut cluster = Cluster::start_with(ServerKind::Coracle, size, &flags)?;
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

fn voter_count(cluster: &Cluster, member: usize) -> Result<usize> {
    Ok(ctl(cluster, member, "member list")?.lines().count())
}

#[test]
fn flag_is_ignored_after_a_crash_but_not_after_a_clean_stop() -> Result<()> {
    let mut cluster = start_with_leftover_flag(2)?;
    cluster.kill(1)?;
    wait_until_leaderless(&cluster, 0)?;
    cluster.kill(0)?;
    let path = cluster.dir().join("notify");
    let systemd = UnixDatagram::bind(&path)?;
    systemd.set_read_timeout(Some(DEADLINE))?;
    cluster.set_wrapper(&["env", &format!("NOTIFY_SOCKET={}", path.display())]);
    cluster.restart(0)?;
    let mut buffer = [0; 1024];
    eventually("the status", || {
        let length = systemd.recv(&mut buffer)?;
        Ok(buffer[..length].starts_with(format!("STATUS={NO_QUORUM_STATUS}").as_bytes()))
    })?;
    wait_for_log(&cluster, 0, "restart this member cleanly")?;
    eventually(
        "the finding",
        || Ok(ctl(&cluster, 0, "diagnose")?.contains("ignored --force-new")),
    )?;

    cluster.stop(0)?;
    cluster.restart(0)?;
    ensure!(ctl(&cluster, 0, "get a")? == "a\nsaved\n");
    eventually("a single voter", || Ok(voter_count(&cluster, 0)? == 1))
}

#[test]
fn flag_is_ignored_if_stopped_with_a_leader_or_with_three_voters() -> Result<()> {
    for size in [2, 3] {
        let mut cluster = start_with_leftover_flag(size)?;
        if size == 3 {
            (1..3).try_for_each(|member| cluster.kill(member))?;
            wait_until_leaderless(&cluster, 0)?;
        }
        cluster.stop(0)?;
        cluster.kill(1)?;
        cluster.restart(0)?;
        wait_for_log(&cluster, 0, FLAG_IGNORED_MESSAGE)?;
    }
    Ok(())
}

mod long {
    use super::*;

    #[test]
    #[ignore = "needs --long"]
    fn two_members_that_both_stopped_leaderless_do_not_force_a_new_cluster() -> Result<()> {
        let mut cluster = start_with_leftover_flag(2)?;
        // Each member sees the other fail, as in a network partition.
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
        // Each member probes its peer for one election timeout. A long timeout makes the two probes
        // overlap even on a busy machine.
        cluster.add_flags(&["--election-timeout=15000"]);
        (0..2).try_for_each(|member| cluster.restart(member))?;
        cluster.wait_healthy()?;
        for member in 0..2 {
            ensure!(
                cluster.log(member).contains(FLAG_IGNORED_MESSAGE) && !is_rearmed(&cluster, member)
            );
            ensure!(voter_count(&cluster, member)? == 2);
        }
        Ok(())
    }
}
