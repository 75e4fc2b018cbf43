//! Tests `--start-from-backup`: all disks are lost, and the members restart with their usual
//! command lines.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{copy_dir, http_get};
use coracle_tests::wait::eventually;
use serde_json::Value;

use super::machines::Machines;

pub(super) const BACKUP_FLAGS: &str =
    "--backup-to=$D/backup --backup-max-lag=1s --start-from-backup";
const PUBLIC_KEY: &str = "age1yudcqka49klralwygfhl93glsktzwtm57u4hzt5l79am0mjked5q4d7p87";

pub(super) fn mount_backup_dir(machines: &Machines) -> Result<()> {
    fs::create_dir(machines.path("backup"))?;
    Ok(fs::write(machines.path("backup/mounted"), "")?)
}

/// Puts `key`, and waits until the backup has it. Returns its revision.
pub(super) fn put_and_back_up(machines: &Machines, key: &str) -> Result<f64> {
    let put: Value = serde_json::from_str(&machines.ctl(&format!("put {key} 1 -w=json"))?)?;
    let revision = put["header"]["revision"].as_f64().context("a revision")?;
    eventually("the backup", || {
        let page = http_get(&machines.members[0].health_address, "/metrics")?;
        let saved = page.lines().find_map(|line| line.strip_prefix("coracle_backup_revision "));
        Ok(saved.context("the metric")?.parse::<f64>()? >= revision)
    })?;
    Ok(revision)
}

/// Returns a single member that has backed up the key `a` and then lost its disk.
pub(super) fn member_after_disk_loss(flags: &str) -> Result<Machines> {
    let mut machines = Machines::new(1, 1, &format!("{BACKUP_FLAGS} {flags}"))?;
    machines.members[0].flags.retain(|flag| !flag.starts_with("--join"));
    mount_backup_dir(&machines)?;
    machines.start(&[0])?;
    machines.expect_voters(&[0])?;
    put_and_back_up(&machines, "first")?;
    put_and_back_up(&machines, "a")?;
    machines.wipe(&[0])?;
    Ok(machines)
}

pub(super) fn expect_restored(machines: &mut Machines) -> Result<()> {
    machines.expect_voters(&[0])?;
    ensure!(machines.ctl("get a")? == "a\n1\n");
    Ok(())
}

pub(super) fn generation_dirs(backup: &Path) -> Result<Vec<std::path::PathBuf>> {
    Ok(fs::read_dir(backup)?.flatten().map(|it| it.path()).filter(|it| it.is_dir()).collect())
}

#[test]
fn scaled_up_cluster_is_restored_each_time_all_members_are_wiped() -> Result<()> {
    let all = [0, 1, 2, 3];
    let mut machines = Machines::new(4, 3, &format!("{BACKUP_FLAGS} --former-peers-wait=0s"))?;
    mount_backup_dir(&machines)?;
    machines.start(&all)?;
    machines.expect_voters(&all)?;
    let mut former_revision = -1e9;
    for key in ["a", "b"] {
        let revision = put_and_back_up(&machines, key)?;
        ensure!(revision > former_revision + 1e9);
        former_revision = revision;
        machines.wipe(&all)?;
        machines.start(&all[..3])?;
        machines.expect_waiting(0, "may have newer data: n3")?;
        machines.members[0].kill();
        machines.start(&[0, 3])?;
        machines.expect_voters(&all)?;
    }
    ensure!(machines.ctl("get a c")? == "a\n1\nb\n1\n");
    ensure!(machines.members.iter().all(|member| !member.log().contains("an earlier backup")));
    Ok(())
}

#[test]
fn a_member_that_follows_a_restore_restarts_before_its_first_entry() -> Result<()> {
    let all = [0, 1, 2];
    let mut machines = Machines::new(3, 3, &format!("{BACKUP_FLAGS} --former-peers-wait=0s"))?;
    mount_backup_dir(&machines)?;
    machines.start(&all)?;
    machines.expect_voters(&all)?;
    put_and_back_up(&machines, "a")?;
    machines.wipe(&all)?;
    // The restored member must not campaign yet, or it would send its state.
    machines.restart_with(0, "--election-timeout=20000")?;
    machines.start(&[1, 2])?;
    machines.wait_for_any_log(1, &["serving peer traffic"])?;
    machines.members[1].kill();
    machines.start(&[1])?;
    machines.wait_for_any_log(1, &["serving peer traffic", "has a backup"])?;
    ensure!(!machines.has_logged(1, "has a backup"), machines.members[1].log_tail());
    machines.restart_with(0, "--election-timeout=1000")?;
    machines.expect_voters(&all)?;
    ensure!(machines.ctl("get a")? == "a\n1\n");
    Ok(())
}

#[test]
fn first_member_waits_if_it_lacks_backup_files_that_a_peer_sees() -> Result<()> {
    let all = [0, 1, 2];
    let mut machines = Machines::new(3, 3, &format!("{BACKUP_FLAGS} --former-peers-wait=0s"))?;
    let [backup, empty, older] = ["backup", "empty", "older"].map(|name| machines.path(name));
    mount_backup_dir(&machines)?;
    copy_dir(&backup, &empty)?;
    machines.start(&all)?;
    machines.expect_voters(&all)?;
    put_and_back_up(&machines, "a")?;
    machines.members.iter_mut().for_each(|member| member.kill());
    copy_dir(&backup, &older)?;
    machines.start(&all)?;
    machines.expect_voters(&all)?;
    put_and_back_up(&machines, "b")?;
    machines.wipe(&all)?;
    machines.start(&[1, 2])?;
    for dir in [&empty, &older] {
        machines.members[0].flags.push(format!("--backup-to={}", dir.display()));
        machines.start(&[0])?;
        machines.expect_waiting(0, "n1 sees backup files that this member lacks")?;
        machines.members[0].kill();
        machines.members[0].flags.pop();
    }
    machines.members[1].kill();
    machines.members[1].flags.push(format!("--backup-to={}", older.display()));
    machines.start(&[0, 1])?;
    machines.expect_voters(&all)?;
    ensure!(machines.ctl("get a c")? == "a\n1\nb\n1\n");
    Ok(())
}

#[test]
fn restore_waits_for_backup_mount_decryption_key_and_log_files() -> Result<()> {
    let flags = format!("--backup-encrypt-to={PUBLIC_KEY} --backup-identity=$D/age.key");
    let mut machines = member_after_disk_loss(&flags)?;
    let backup = machines.path("backup");
    let logs = generation_dirs(&backup)?[0].join("log");
    fs::rename(&logs, machines.path("logs"))?;
    fs::rename(&backup, machines.path("unmounted"))?;
    fs::create_dir(&backup)?;
    machines.start(&[0])?;
    machines.expect_waiting(0, "may not be mounted")?;
    fs::rename(machines.path("unmounted"), &backup)?;
    machines.expect_waiting(0, "pass that key with --backup-identity")?;
    fs::copy("data/backups/format-2.key", machines.path("age.key"))?;
    machines.expect_waiting(0, "cannot restore the end")?;
    fs::rename(machines.path("logs"), &logs)?;
    expect_restored(&mut machines)
}

#[test]
fn bootstrap_without_restore_warns_and_keeps_the_earlier_generation() -> Result<()> {
    let mut machines = member_after_disk_loss("")?;
    let earlier = generation_dirs(&machines.path("backup"))?;
    let overrides = ["--start-from-backup=false", "--force-bootstrap"];
    machines.members[0].flags.extend(overrides.map(str::to_owned));
    machines.start(&[0])?;
    machines.expect_voters(&[0])?;
    ensure!(machines.ctl("get a")?.is_empty());
    put_and_back_up(&machines, "b")?;
    machines.members[0].stop()?;
    machines.start(&[0])?;
    machines.wait_for_any_log(0, &["the destination has an earlier backup"])?;
    let report = String::from_utf8(machines.admin().command("diagnose")?.output()?.stdout)?;
    ensure!(report.contains("without the data of an earlier backup"), "{report}");

    machines.wipe(&[0])?;
    machines.members[0].flags.retain(|flag| !overrides.contains(&flag.as_str()));
    machines.start(&[0])?;
    machines.expect_waiting(0, "none continues the others")?;
    let right = earlier[0].file_name().unwrap_or_default().to_string_lossy();
    machines.run_suggested_command(0, "--history=GENERATION", &[("GENERATION", &right)])?;
    expect_restored(&mut machines)
}

#[test]
fn the_generation_started_by_a_flag_change_is_restored() -> Result<()> {
    let mut machines = member_after_disk_loss("")?;
    machines.start(&[0])?;
    expect_restored(&mut machines)?;
    put_and_back_up(&machines, "b")?;
    machines.members[0].stop()?;
    machines.members[0].flags.push("--backup-compress".to_owned());
    machines.start(&[0])?;
    put_and_back_up(&machines, "c")?;
    ensure!(generation_dirs(&machines.path("backup"))?.len() == 3);
    machines.wipe(&[0])?;
    machines.start(&[0])?;
    ensure!(machines.ctl("get a d")? == "a\n1\nb\n1\nc\n1\n");
    Ok(())
}
