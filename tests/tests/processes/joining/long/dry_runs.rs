//! Tests that a running member reports settings that would make recovery from data loss fail, until
//! they are corrected.

use std::fs;

use anyhow::{Result, ensure};
use coracle_tests::cluster::{copy_dir, http_get};
use coracle_tests::wait::eventually;

use crate::joining::from_backup::{
    BACKUP_FLAGS, generation_dirs, member_after_disk_loss, mount_backup_dir, put_and_back_up,
};
use crate::joining::machines::Machines;

fn expect_finding(machines: &Machines, text: &str, is_reported: bool) -> Result<()> {
    eventually(text, || {
        let report = String::from_utf8(machines.admin().command("diagnose")?.output()?.stdout)?;
        Ok(report.contains(" for 2 members") && report.contains(text) == is_reported)
    })
}

fn has_metric(machines: &Machines, index: usize, line: &str) -> Result<bool> {
    Ok(http_get(&machines.members[index].health_address, "/metrics")?.contains(line))
}

#[test]
fn a_changed_password_is_reported_before_a_member_needs_it() -> Result<()> {
    let mut machines = Machines::new(2, 2, "--former-peers-wait=0s")?;
    machines.start(&[0, 1])?;
    machines.expect_voters(&[0, 1])?;
    machines.restart_with(1, "--join-user=root:outdated")?;
    expect_finding(&machines, "n1 could not rejoin", true)?;
    ensure!(has_metric(&machines, 1, "coracle_dry_run_failing{check=\"join\"} 1")?);
    ensure!(has_metric(&machines, 0, "coracle_dry_run_failing{check=\"join\"} 0")?);
    Ok(())
}

#[test]
fn mismatched_flags_and_a_second_generation_are_reported() -> Result<()> {
    let mut machines = Machines::new(2, 2, &format!("{BACKUP_FLAGS} --former-peers-wait=0s"))?;
    mount_backup_dir(&machines)?;
    machines.start(&[0, 1])?;
    machines.expect_voters(&[0, 1])?;
    put_and_back_up(&machines, "a")?;
    machines.restart_with(1, "--start-from-backup=false")?;
    expect_finding(&machines, "disagree on --start-from-backup", true)?;

    let other = member_after_disk_loss("")?;
    let foreign = generation_dirs(&other.path("backup"))?.remove(0);
    let copy = machines.path("backup").join(foreign.file_name().unwrap_or_default());
    copy_dir(&foreign, &copy)?;
    expect_finding(&machines, "none continues the others", true)?;
    ensure!(has_metric(&machines, 0, "coracle_dry_run_failing{check=\"backup\"} 1")?);
    fs::remove_dir_all(copy)?;
    expect_finding(&machines, "none continues the others", false)
}

#[test]
fn a_leftover_force_new_cluster_is_reported() -> Result<()> {
    let mut machines = Machines::new(2, 1, "--former-peers-wait=0s")?;
    machines.start(&[0])?;
    machines.expect_voters(&[0])?;
    machines.restart_with(0, "--force-new-cluster")?;
    machines.start(&[1])?;
    expect_finding(&machines, "because of --force-new-cluster", true)?;
    machines.restart_with(0, "--force-new-cluster=false")?;
    expect_finding(&machines, "because of --force-new-cluster", false)
}
