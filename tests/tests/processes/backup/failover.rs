//! The backup continues when its writer or its destination fails.

use std::fs::File;

use coracle_core::api::etcdserverpb::PutRequest;
use coracle_tests::visible_state::Member;
use futures_util::future::try_join_all;
use rustix::fs::{CWD, Mode, mkfifoat};

use super::*;

pub(super) const IS_WRITER_METRIC: &str = "coracle_backup_is_writer";

/// Puts 400 values of 1 kB: eight times as many entries as a log with [`SHORT_LOG_FLAGS`] retains.
#[tokio::main(flavor = "current_thread")]
async fn write_many(cluster: &Cluster, member: usize) -> Result<()> {
    let kv = Member::connect(cluster.endpoint(member)).await?.kv;
    for round in 0..20 {
        let put = |key| PutRequest {
            key: format!("k{key}").into(),
            value: vec![b'a' + round; 1_000].into(),
            ..<_>::default()
        };
        try_join_all((0..20).map(async |key| kv.clone().put(put(key)).await)).await?;
    }
    Ok(())
}

fn check_restore_matches_cluster(backup: &Backup, cluster: &Cluster) -> Result<()> {
    let restored = backup.restore(ServerKind::Coracle, 1, "")?.start_and_wait()?;
    ensure!(
        ctl(&restored, "get --prefix k")? == ctl(cluster, "get --prefix k")?,
        "the keys differ"
    );
    backup.utl("verify").map(drop)
}

/// A guard that blocks backup writers with a named pipe among the end markers. Members that open
/// the pipe hang until the guard is dropped.
pub(super) struct DestinationHang(PathBuf);

impl DestinationHang {
    pub(super) fn new(backup: &Backup) -> Result<DestinationHang> {
        let generation = fs::read_dir(backup.files_dir())?.next().context("a generation")??.path();
        let pipe = generation.join("end/0000000000000000");
        mkfifoat(CWD, &pipe, Mode::RWXU)?;
        Ok(DestinationHang(pipe))
    }
}

impl Drop for DestinationHang {
    fn drop(&mut self) {
        let _other_end = File::options().read(true).write(true).open(&self.0);
        _ = fs::remove_file(&self.0);
    }
}

#[test]
fn another_member_takes_over_the_backup_without_a_gap() -> Result<()> {
    let backup = Backup::new()?;
    let mut cluster = backup.start_cluster(3, &SHORT_LOG_FLAGS)?;
    let hang = DestinationHang::new(&backup)?;
    // The writes below are sent in batches that each member applies before the next one, so no
    // member needs a Raft snapshot.
    let writer = member_with_metric(&cluster, IS_WRITER_METRIC)?;
    cluster.kill(writer)?;
    cluster.wait_healthy()?;
    let other = (writer + 1) % 3;
    write_many(&cluster, other)?;
    eventually("a warning", || Ok(cluster.log(other).contains("the backup is behind")))?;
    assert!(metric(&cluster, other, "coracle_backup_lag_seconds")? > 0.0);
    drop(hang);
    wait_for_backup(&cluster, other)?;
    assert_eq!(backup.restorable_ranges()?, [[1, 401]]);
    check_restore_matches_cluster(&backup, &cluster)
}

#[test]
fn a_paused_writer_does_not_corrupt_the_backup_on_resuming() -> Result<()> {
    let backup = Backup::new()?;
    let mut cluster = backup.start_cluster(3, &[])?;
    let writer = member_with_metric(&cluster, IS_WRITER_METRIC)?;
    let other = (writer + 1) % 3;
    write_many(&cluster, writer)?;
    cluster.pause(writer)?;
    eventually("a write", || Ok(ctl_at(&cluster, other, "put k later")))?;
    wait_for_backup(&cluster, other)?;
    cluster.resume(writer)?;
    cluster.wait_healthy()?;
    eventually("a write", || Ok(ctl_at(&cluster, writer, "put k last")))?;
    wait_for_backup(&cluster, writer)?;
    assert_eq!(backup.restorable_ranges()?, [[1, revision(&cluster)?]]);
    check_restore_matches_cluster(&backup, &cluster)
}

#[test]
fn exceeding_the_backlog_limit_leaves_a_listed_gap() -> Result<()> {
    let backup = Backup::new()?;
    let cluster = backup
        .start_cluster(1, &[SHORT_LOG_FLAGS[0], SHORT_LOG_FLAGS[1], "--backup-log-bytes=10000"])?;
    backup.set_reachable(false)?;
    write_many(&cluster, 0)?;
    eventually("a warning", || Ok(cluster.log(0).contains("Not a directory")))?;
    eventually("a finding", || {
        let mut diagnose = commands::coracle_ctl()?;
        let found = diagnose.args(["diagnose", "--endpoints", &cluster.endpoints()]).output()?;
        let text = String::from_utf8(found.stdout)?;
        Ok(!found.status.success()
            && text.contains("The backup")
            && text.contains("Not a directory"))
    })?;
    backup.set_reachable(true)?;
    wait_for_backup(&cluster, 0)?;
    ctl(&cluster, "put k after")?;
    wait_for_backup(&cluster, 0)?;
    assert_eq!(backup.restorable_ranges()?, [[1, 1], [401, 402]]);
    assert_eq!(metric(&cluster, 0, "coracle_backup_gaps_total")?, 1.0);
    expect_error(backup.utl("restore --rev=200 --snapshot=s"), "gap:")?;
    check_restore_matches_cluster(&backup, &cluster)
}

#[test]
fn a_member_with_a_new_destination_starts_with_a_snapshot() -> Result<()> {
    let (first, second) = (Backup::new()?, Backup::new()?);
    let mut cluster = first.start_cluster(1, &[])?;
    ctl(&cluster, "put k 1")?;
    wait_for_backup(&cluster, 0)?;
    cluster.stop(0)?;
    let cluster = second.attach_and_start(cluster)?;
    assert_eq!([first.restorable_ranges()?, second.restorable_ranges()?], [[[1, 2]], [[2, 2]]]);
    check_restore_matches_cluster(&second, &cluster)
}

#[test]
fn the_retention_deletes_old_files_and_keeps_three_snapshots() -> Result<()> {
    let backup = Backup::new()?;
    let mut cluster =
        backup.start_cluster(1, &["--backup-snapshot-interval=1s", "--backup-retention=1s"])?;
    let first = files_in(&backup.files_dir())?.pop().context("the first snapshot")?;
    eventually("the deletion", || ctl(&cluster, "put k v").map(|_| !first.exists()))?;
    wait_for_backup(&cluster, 0)?;
    let last = revision(&cluster)?;
    cluster.stop(0)?;
    assert!(matches!(backup.restorable_ranges()?[..], [[from, to]] if from > 1 && to == last));
    assert!(backup.utl("verify")?.matches("have equal hashes").count() >= 2);
    Ok(())
}

#[test]
fn removing_the_destination_warns_until_the_backup_is_ended() -> Result<()> {
    const LAG_METRIC: &str = "coracle_backup_lag_seconds";
    let backup = Backup::new()?;
    let mut cluster = backup.start_cluster(1, &[])?;
    cluster.stop(0)?;
    cluster.set_wrapper(&[]);
    let mut cluster = cluster.start_and_wait()?;
    ctl(&cluster, "put k v; user add root:r; user grant-role root root; user add ann:a")?;
    eventually("the lag", || Ok(metric(&cluster, 0, LAG_METRIC)? > 0.0))?;
    assert!(diagnose(&cluster)?.contains("No member is running the backup"));
    assert!(cluster.log(0).contains("no member continues the backup"));
    expect_error(ctl(&cluster, "auth enable; --user=ann:a backup end"), "permission denied")?;
    assert!(ctl(&cluster, "--user=root:r backup end")?.contains("has ended"));
    ctl(&cluster, "--user=root:r auth disable")?;
    cluster.stop(0)?;
    let mut cluster = cluster.start_and_wait()?;
    assert!(
        metric(&cluster, 0, LAG_METRIC).is_err() && !diagnose(&cluster)?.contains("the backup")
    );
    cluster.stop(0)?;
    let _cluster = backup.attach_and_start(cluster)?;
    assert_eq!(backup.generations()?.len(), 2);
    Ok(())
}
