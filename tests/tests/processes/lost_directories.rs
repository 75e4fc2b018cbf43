//! Tests members that start with the wrong directory: a stale copy, an empty mount point, or
//! another member's WAL. Where etcd handles the case, the tests also run against etcd.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::commands;
use coracle_tests::programs::{self, EtcdctlRelease};
use coracle_tests::wait::eventually;

fn etcdctl(cluster: &Cluster, member: usize, words: &[&str]) -> Result<String> {
    let mut command = commands::etcdctl(EtcdctlRelease::V35)?;
    let output = command.args(["--endpoints", &cluster.endpoint(member)]).args(words).output()?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{words:?}: {error}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    let copied = Command::new("cp").arg("-a").arg(from).arg(to).status()?;
    ensure!(copied.success(), "cannot copy {}", from.display());
    Ok(())
}

#[test]
#[ignore = "needs etcd"]
fn member_with_a_rolled_back_data_dir_exits_like_etcd() -> Result<()> {
    for kind in [ServerKind::Etcd, ServerKind::Coracle] {
        let mut cluster = Cluster::start_with(kind, 3, kind.no_self_healing_flags())?;
        etcdctl(&cluster, 0, &["put", "a", "old"])?;
        // Stopping member 1 ensures that another member is the leader. That leader tracks which
        // entries member 1 acknowledges, and so can detect the rollback.
        cluster.stop(1)?;
        let (data, old) = (cluster.data_dir(1), cluster.dir().join("old"));
        copy(&data, &old)?;
        cluster.restart(1)?;
        cluster.wait_healthy()?;
        for _ in 0..10 {
            etcdctl(&cluster, 1, &["put", "a", "new"])?;
        }
        cluster.kill(1)?;
        fs::remove_dir_all(&data)?;
        fs::rename(&old, &data)?;
        cluster.restart(1)?;
        cluster.wait_for_exit(1)?;
        let logs = cluster.logs();
        let message = logs.lines().find(|line| line.contains("corrupted, truncated, or lost?"));
        println!("{kind:?}: {}", message.with_context(|| format!("it does not say why:\n{logs}"))?);
        ensure!(etcdctl(&cluster, 0, &["get", "a", "--print-value-only"])? == "new\n");
    }
    Ok(())
}

#[test]
#[ignore = "needs etcd's tools"]
fn a_member_whose_wal_directory_is_not_mounted_does_not_start() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (wal, elsewhere) = (dir.path().join("wal"), dir.path().join("elsewhere"));
    let mut cluster =
        Cluster::start_with(ServerKind::Coracle, 1, &[&format!("--wal-dir={}", wal.display())])?;
    etcdctl(&cluster, 0, &["put", "a", "1"])?;
    // Stop the member cleanly, so that the put is flushed to its database.
    cluster.stop(0)?;
    fs::rename(&wal, &elsewhere)?;
    fs::create_dir(&wal)?;
    cluster.restart(0)?;
    cluster.wait_for_exit(0)?;
    let logs = cluster.logs();
    let text = format!("there is no log in {}", wal.display());
    ensure!(logs.contains(&text), "it does not say why:\n{logs}");
    ensure!(fs::read_dir(&wal)?.next().is_none(), "it has written into the empty folder");
    fs::remove_dir(&wal)?;
    fs::rename(&elsewhere, &wal)?;
    cluster.kill(0)?;
    cluster.restart(0)?;
    cluster.wait_healthy()?;
    ensure!(etcdctl(&cluster, 0, &["get", "a", "--print-value-only"])? == "1\n");
    Ok(())
}

#[test]
fn two_members_cannot_share_a_wal_directory() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let flag = format!("--wal-dir={}", dir.path().display());
    let mut cluster = Cluster::new(ServerKind::Coracle, 2, "http", &[&flag])?.spawn_members()?;
    eventually("the exit of a member", || Ok(cluster.has_exited(0)? || cluster.has_exited(1)?))?;
    let logs = cluster.logs();
    let text = format!("the WAL directory {} is in use by another process", dir.path().display());
    ensure!(logs.contains(&text), "it does not say why:\n{logs}");
    Ok(())
}

#[test]
#[ignore = "needs etcd's tools"]
fn suggested_command_salvages_a_corrupt_database() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
    for number in 1..=9 {
        etcdctl(&cluster, 0, &["put", &format!("key-{number}"), &format!("value-{number}")])?;
    }
    cluster.stop(0)?;
    let data = cluster.data_dir(0);
    let database = data.join("member/snap/db-0000000000000001");
    let mut bytes = fs::read(&database)?;
    let found = |bytes: &[u8]| bytes.windows(7).position(|window| window == b"value-5");
    ensure!(found(&bytes).is_some(), "the value is not in {}", database.display());
    while let Some(at) = found(&bytes) {
        bytes[at] ^= 1;
    }
    fs::write(&database, bytes)?;
    cluster.restart(0)?;
    cluster.wait_for_exit(0)?;
    cluster.kill(0)?;
    let logs = cluster.logs();
    let command = logs.split('`').find(|text| text.starts_with("coracle utl snapshot restore"));
    let command = command.with_context(|| format!("it does not say what to do:\n{logs}"))?;
    let output =
        Command::new(programs::coracle()?).args(command.split_whitespace().skip(1)).output()?;
    let message = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.code() == Some(3), "{command}: {message}");
    ensure!(message.contains("\"revision\": 6"), "{command}: {message}");
    fs::remove_dir_all(&data)?;
    fs::rename(data.with_extension("data.restored"), &data)?;
    cluster.restart(0)?;
    cluster.wait_healthy()?;
    let kept = etcdctl(&cluster, 0, &["get", "key", "--prefix", "--print-value-only"])?;
    let expected: Vec<_> = (1..=9).filter(|number| *number != 5).collect();
    let expected: String = expected.iter().map(|number| format!("value-{number}\n")).collect();
    ensure!(kept == expected, "{kept}");
    Ok(())
}
