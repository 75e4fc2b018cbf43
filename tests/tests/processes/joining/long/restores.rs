//! Tests `coracle restore` on a cluster's stopped members, and on members waiting to start.

use std::fs;

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{copy_dir, initial_cluster};
use coracle_tests::commands::run;

use crate::backup::expect_error;
use crate::joining::from_backup::{
    BACKUP_FLAGS, generation_dirs, mount_backup_dir, put_and_back_up,
};
use crate::joining::machines::{Machines, SERVING_LOG_LINE};
use crate::joining::restore::{printed_arguments, restore};

const ALL_MEMBERS: [usize; 3] = [0, 1, 2];

/// Returns the member-specific flags of `coracle restore`: name, data directory and WAL directory.
fn member_flags(machines: &Machines, index: usize) -> String {
    let member = &machines.members[index];
    let wal_dir = member.flags.iter().find(|flag| flag.starts_with("--wal-dir"));
    let wal_dir = wal_dir.map_or("", String::as_str);
    format!("--name={} --data-dir={} {wal_dir}", member.name, member.data_dir.display())
}

/// Starts a cluster whose backup has the keys `a` and `b`; returns it with the revision of `a`.
fn production_cluster(size: usize) -> Result<(Machines, f64)> {
    let mut machines =
        Machines::new(size, size, &format!("{BACKUP_FLAGS} --former-peers-wait=0s"))?;
    let wal_dir = format!("--wal-dir={}", machines.path("log").display());
    machines.members[0].flags.push(wal_dir);
    mount_backup_dir(&machines)?;
    machines.start(&ALL_MEMBERS[..size])?;
    machines.expect_voters(&ALL_MEMBERS[..size])?;
    let revision = put_and_back_up(&machines, "a")?;
    put_and_back_up(&machines, "b")?;
    Ok((machines, revision))
}

#[test]
fn printed_command_restores_all_members_to_the_same_point_in_time() -> Result<()> {
    let (mut machines, revision) = production_cluster(3)?;
    machines.members.iter_mut().try_for_each(|member| member.stop().map(drop))?;
    machines.wipe(&[1])?;
    fs::write(machines.members[2].data_dir.join("member/snap/db-0000000000000001"), "corrupt")?;
    let (backup, list) = (machines.path("backup"), initial_cluster(&machines.members));
    let first = format!("{} --rev={revision} --initial-cluster={list}", backup.display());
    let output = restore(&format!("{first} {}", member_flags(&machines, 0)))?;
    for index in [1, 2] {
        restore(&format!("{} {}", printed_arguments(&output)?, member_flags(&machines, index)))?;
    }
    machines.start(&ALL_MEMBERS)?;
    machines.expect_voters(&ALL_MEMBERS)?;
    ensure!(machines.ctl("get a c")? == "a\n1\n");

    // The restored cluster continues the backup.
    put_and_back_up(&machines, "c")?;
    ensure!(restore(&format!("{} --dry-run", backup.display()))?.contains("(keys: 2)"));
    machines.wipe(&ALL_MEMBERS)?;
    fs::remove_dir_all(machines.path("log"))?;
    machines.start(&ALL_MEMBERS)?;
    machines.expect_voters(&ALL_MEMBERS)?;
    ensure!(machines.ctl("get a d")? == "a\n1\nc\n1\n");
    Ok(())
}

#[test]
fn restore_rehearsal_neither_joins_production_nor_writes_to_its_backup() -> Result<()> {
    let (production, revision) = production_cluster(1)?;
    let (backup, members) = (production.path("backup"), production.ctl("member list")?);
    let mut trial = Machines::new(2, 2, "--start-from-snapshot --former-peers-wait=0s")?;
    trial
        .members
        .iter_mut()
        .for_each(|it| it.flags.push(format!("--backup-to={}", backup.display())));
    trial.start(&[0, 1])?;
    trial.wait_for_reason(0, "needs a snapshot")?;
    let source = format!("{} --rev={revision}", backup.display());
    let restore_member =
        |trial: &Machines, index| restore(&format!("{source} {}", member_flags(trial, index)));
    expect_error(restore_member(&trial, 0), "remove --backup-to for a rehearsal")?;
    let file = production.path("saved.db").display().to_string();
    production.ctl(&format!("snapshot save {file}"))?;
    expect_error(restore(&format!("{file} {}", member_flags(&trial, 0))), "may be its backup")?;
    for index in [0, 1] {
        trial.members[index].kill();
        trial.members[index].flags.retain(|flag| !flag.starts_with("--backup-to="));
        trial.start(&[index])?;
    }
    trial.wait_for_reason(1, "n0 (")?;
    expect_error(restore_member(&trial, 1), "on n0 only")?;
    trial.run_suggested_command(0, "needs a snapshot", &[("SOURCE", &source)])?;
    trial.expect_voters(&[0, 1])?;
    ensure!(trial.ctl("get a c")? == "a\n1\n");
    ensure!(generation_dirs(&backup)?.len() == 1 && production.ctl("member list")? == members);

    // The handover file is consumed, so it cannot be used twice.
    trial.members.iter_mut().for_each(|member| member.kill());
    ensure!(!trial.members[0].data_dir.join("member/handover.db").exists());
    Ok(())
}

#[test]
fn suggested_command_restores_a_lost_cluster_onto_new_members() -> Result<()> {
    let (mut lost, _) = production_cluster(1)?;
    let backup = lost.path("backup");
    let flags = format!("{BACKUP_FLAGS} --former-peers-wait=0s --backup-to={}", backup.display());
    let mut new = Machines::new(3, 3, &flags)?;
    lost.wipe(&[0])?;
    new.start(&ALL_MEMBERS)?;
    new.wait_for_reason(0, "may have newer data")?;
    let (generation, aside) = (generation_dirs(&backup)?.remove(0), lost.path("aside"));
    fs::rename(&generation, &aside)?;
    new.wait_for_reason(0, "the backup has disappeared")?;
    fs::rename(&aside, &generation)?;
    new.run_suggested_command(0, "may have newer data", &[])?;
    new.expect_voters(&ALL_MEMBERS)?;
    ensure!(new.ctl("get a c")? == "a\n1\nb\n1\n");
    Ok(())
}

#[test]
fn unrestored_member_suggests_running_the_same_restore() -> Result<()> {
    let (mut machines, _) = production_cluster(2)?;
    machines.wipe(&[0, 1])?;
    fs::remove_dir_all(machines.path("log"))?;
    let (backup, list) = (machines.path("backup"), initial_cluster(&machines.members));
    let second = format!("{} --initial-cluster={list}", backup.display());
    let output = restore(&format!("{second} {}", member_flags(&machines, 1)))?;
    machines.start(&[0, 1])?;
    machines.wait_for_reason(0, "run the same `coracle restore`")?;
    machines.members[0].kill();
    restore(&format!("{} {}", printed_arguments(&output)?, member_flags(&machines, 0)))?;
    machines.start(&[0])?;
    machines.expect_voters(&[0, 1])?;
    ensure!(machines.ctl("get a c")? == "a\n1\nb\n1\n");
    Ok(())
}

#[test]
fn an_incomplete_restore_is_not_reported_as_quorum_loss() -> Result<()> {
    let (mut machines, revision) = production_cluster(3)?;
    machines.members.iter_mut().try_for_each(|member| member.stop().map(drop))?;
    machines.wipe(&[1])?;
    let (backup, list) = (machines.path("backup"), initial_cluster(&machines.members));
    let first = format!("{} --rev={revision} --initial-cluster={list}", backup.display());
    let output = restore(&format!("{first} {}", member_flags(&machines, 0)))?;
    machines.start(&[0, 2])?;
    machines.start(&[1])?;
    machines.wait_for_reason(1, "the data of different clusters")?;
    for index in [1, 2] {
        machines.members[index].kill();
        restore(&format!("{} {}", printed_arguments(&output)?, member_flags(&machines, index)))?;
    }
    machines.start(&[1, 2])?;
    machines.expect_voters(&ALL_MEMBERS)?;
    ensure!(machines.ctl("get a c")? == "a\n1\n");
    Ok(())
}

#[test]
fn a_second_restore_raises_the_revision_above_the_members_backup() -> Result<()> {
    let (mut machines, mut seen) = production_cluster(1)?;
    let file = machines.path("saved.db").display().to_string();
    machines.ctl(&format!("snapshot save {file}"))?;
    machines.members[0].flags.retain(|flag| flag != "--start-from-backup");
    machines.members[0].flags.push("--start-from-snapshot".to_owned());
    for _ in 0..2 {
        machines.wipe(&[0])?;
        fs::remove_dir_all(machines.path("log"))?;
        machines.start(&[0])?;
        machines.run_suggested_command(0, "needs a snapshot", &[("SOURCE", &file)])?;
        machines.expect_voters(&[0])?;
        let revision = put_and_back_up(&machines, "c")?;
        ensure!(revision > seen + 1_000.0, "{revision} after {seen}");
        seen = revision;
    }
    Ok(())
}

#[test]
fn member_restored_to_a_different_point_rejects_clients() -> Result<()> {
    for size in [2, 3] {
        let (mut machines, revision) = production_cluster(size)?;
        machines.members.iter_mut().try_for_each(|member| member.stop().map(drop))?;
        let (backup, list) = (machines.path("backup"), initial_cluster(&machines.members));
        let latest = format!("{} --initial-cluster={list}", backup.display());
        let output = restore(&format!("{latest} --rev={revision} {}", member_flags(&machines, 0)))?;
        for index in 1..size {
            restore(&format!("{latest} {}", member_flags(&machines, index)))?;
        }
        let alone = machines.admin().without_password(&machines.members[0]);
        machines.start(&ALL_MEMBERS[..size])?;
        machines.wait_for_any_log(0, &["rejects clients while its peers belong to another"])?;
        machines.wait_for_any_log(0, &[SERVING_LOG_LINE])?;
        expect_error(run(&mut alone.command("get a --consistency=s")?), "no majority agrees")?;
        machines.members[1..].iter_mut().for_each(|member| member.kill());
        expect_error(run(&mut alone.command("get a --consistency=s")?), "no majority agrees")?;

        // Member 0 was restored first, and keeps running until its peers are restored to the same
        // point.
        for index in 1..size {
            restore(&format!(
                "{} {}",
                printed_arguments(&output)?,
                member_flags(&machines, index)
            ))?;
        }
        machines.start(&ALL_MEMBERS[1..size])?;
        machines.expect_voters(&ALL_MEMBERS[..size])?;
        ensure!(machines.ctl("get a c")? == "a\n1\n");
    }
    Ok(())
}

#[test]
fn a_restore_is_undone_from_the_old_data_of_one_member() -> Result<()> {
    let (mut machines, revision) = production_cluster(3)?;
    let (backup, list) = (machines.path("backup"), initial_cluster(&machines.members));
    let restore_all = |machines: &mut Machines, source: String| {
        machines.members.iter_mut().for_each(|member| member.kill());
        let first = format!("{source} --initial-cluster={list} {}", member_flags(machines, 0));
        let output = restore(&first)?;
        for index in [1, 2] {
            restore(&format!("{} {}", printed_arguments(&output)?, member_flags(machines, index)))?;
        }
        machines.start(&ALL_MEMBERS)?;
        machines.expect_voters(&ALL_MEMBERS)
    };
    restore_all(&mut machines, format!("{} --rev={revision}", backup.display()))?;
    let seen = put_and_back_up(&machines, "c")?;

    let kept = fs::read_dir(&machines.members[0].data_dir)?.flatten().map(|entry| entry.path());
    let (kept, copy) = (kept.max().context("old data")?, machines.path("before"));
    copy_dir(&kept, &copy)?;
    fs::rename(copy.join("member/wal"), machines.path("elsewhere"))?;
    expect_error(restore(&format!("{} --dry-run", copy.display())), "has no WAL")?;
    fs::rename(machines.path("elsewhere"), copy.join("member/wal"))?;
    restore_all(&mut machines, copy.display().to_string())?;
    ensure!(machines.ctl("get a d")? == "a\n1\nb\n1\n");
    ensure!(put_and_back_up(&machines, "d")? > seen);
    Ok(())
}
