//! Tests bootstrapping a new cluster from a snapshot. `tests/containers` does the same with a
//! snapshot of a running etcd.

use std::fs::{self, File};
use std::process::Command;

use anyhow::{Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::commands::run;
use coracle_tests::programs;
use coracle_tests::released::archive::read;

use super::from_backup::{BACKUP_FLAGS, mount_backup_dir, put_and_back_up};
use super::machines::Machines;
use crate::backup::{ctl, expect_error, expect_raised};

/// A stored snapshot, whose root user has the password that [`Machines`] uses.
const SNAPSHOT: &str = "data/released/57013dc0/snapshot.db.gz";
const FLAGS: &str = "--start-from-snapshot --former-peers-wait=0s";
const WAIT_REASON: &str = "--start-from-snapshot needs a snapshot";

fn snapshot() -> Result<Vec<u8>> {
    read(SNAPSHOT.as_ref())
}

fn send_snapshot(machines: &Machines, bytes: &[u8]) -> Result<String> {
    let file = machines.path("sent.db");
    fs::write(&file, bytes)?;
    let mut command = Command::new(programs::coracle()?);
    command.args(["utl", "snapshot", "receive", "--data-dir"]).arg(&machines.members[0].data_dir);
    run(command.stdin(File::open(file)?))
}

fn has_key_from_snapshot(machines: &Machines) -> Result<bool> {
    Ok(machines.ctl("get a/2")? == "a/2\nzwei\n")
}

#[test]
fn members_wait_for_a_complete_snapshot_and_restore_it_only_once() -> Result<()> {
    let all = [0, 1, 2];
    let mut machines = Machines::new(3, 3, FLAGS)?;
    machines.start(&all)?;
    machines.expect_waiting(0, WAIT_REASON)?;
    let whole = snapshot()?;
    for (length, error) in [(0, "is empty"), (whole.len() - 512, "not a complete file")] {
        expect_error(send_snapshot(&machines, &whole[..length]), error)?;
    }
    let mut restore = Command::new(programs::coracle()?);
    restore.args(["restore", "-", "--data-dir"]).arg(&machines.members[0].data_dir);
    fs::write(machines.path("sent.db"), &whole)?;
    run(restore.stdin(File::open(machines.path("sent.db"))?))?;
    machines.expect_voters(&all)?;
    expect_error(send_snapshot(&machines, &whole), "has data")?;

    machines.wipe(&[0])?;
    machines.start(&[0])?;
    machines.expect_voters(&all)?;
    ensure!(has_key_from_snapshot(&machines)?);

    machines.members.iter_mut().for_each(|member| member.kill());
    for member in &machines.members {
        fs::remove_dir_all(member.data_dir.join("member"))?;
    }
    machines.start(&all)?;
    machines.expect_waiting(0, WAIT_REASON)
}

#[test]
fn each_start_from_a_snapshot_raises_the_revision() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
    ctl(&cluster, "put a old; snapshot save saved.db; put a new")?;
    cluster.add_flags(&Vec::from_iter(FLAGS.split(' ')));
    let mut seen = 3;
    for _ in 0..2 {
        cluster.kill(0)?;
        fs::remove_dir_all(cluster.data_dir(0).join("member"))?;
        let mut receive = Command::new(programs::coracle()?);
        receive.args(["utl", "snapshot", "receive", "--data-dir"]).arg(cluster.data_dir(0));
        run(receive.stdin(File::open(cluster.dir().join("saved.db"))?))?;
        cluster.restart(0)?;
        cluster.wait_healthy()?;
        seen = expect_raised(&cluster, seen)? + 1;
        ensure!(ctl(&cluster, "get a; put a new")? == "a\nold\nOK\n");
    }
    Ok(())
}

#[test]
fn a_backup_takes_precedence_over_the_snapshot() -> Result<()> {
    let mut machines = Machines::new(1, 1, &format!("{FLAGS} {BACKUP_FLAGS}"))?;
    mount_backup_dir(&machines)?;
    for keys in ["", "later\n1\n"] {
        fs::create_dir(&machines.members[0].data_dir)?;
        send_snapshot(&machines, &snapshot()?)?;
        machines.start(&[0])?;
        machines.expect_voters(&[0])?;
        ensure!(has_key_from_snapshot(&machines)? && machines.ctl("get later")? == keys);
        ensure!(machines.has_logged(0, "has no use for") != keys.is_empty());
        put_and_back_up(&machines, "later")?;
        machines.wipe(&[0])?;
    }
    Ok(())
}

#[test]
fn an_empty_member_reports_nested_etcd_data_and_does_not_bootstrap() -> Result<()> {
    let mut machines = Machines::new(1, 1, &format!("{BACKUP_FLAGS} --former-peers-wait=0s"))?;
    mount_backup_dir(&machines)?;
    fs::write(machines.path("backup/saved.db"), snapshot()?)?;
    let former = machines.members[0].data_dir.join("data");
    fs::create_dir_all(former.join("member/snap"))?;
    fs::write(former.join("member/snap/db"), snapshot()?)?;
    machines.start(&[0])?;
    machines.expect_waiting(0, &format!("{} has the data of etcd", former.display()))?;
    ensure!(machines.has_logged(0, "backup/saved.db"));

    machines.members[0].kill();
    fs::rename(former, machines.path("beside"))?;
    machines.start(&[0])?;
    machines.expect_voters(&[0])?;
    ensure!(machines.has_logged(0, &machines.path("beside").display().to_string()));
    Ok(())
}
