//! Tests what the backup contains after a clean shutdown of all members.

use anyhow::{Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::wait::eventually;

use super::{Backup, ctl, member_with_metric, metric, revision, wait_for_backup};

/// Starts a cluster whose backup lags: its writer uploads nothing after the first snapshot.
fn lagging_cluster(backup: &Backup, size: usize) -> Result<Cluster> {
    let to = format!("--backup-to={}", backup.address);
    let cluster = Cluster::start_with(ServerKind::Coracle, size, &[&to, "--backup-max-lag=1h"])?;
    eventually("a snapshot", || Ok(metric(&cluster, 0, "coracle_backup_revision")? > 0.0))?;
    Ok(cluster)
}

#[test]
fn other_members_upload_writes_committed_after_the_writer_stopped() -> Result<()> {
    let backup = Backup::new()?;
    let mut cluster = lagging_cluster(&backup, 3)?;
    let writer = member_with_metric(&cluster, "coracle_backup_is_writer")?;
    ctl(&cluster, "put a 1")?;
    cluster.stop(writer)?;
    cluster.wait_healthy()?;
    ctl(&cluster, "put b 1; put c 1")?;
    let last = revision(&cluster)?;
    (1..3).try_for_each(|step| cluster.stop((writer + step) % 3).map(drop))?;
    ensure!(backup.restorable_ranges()? == [[1, last]]);
    ensure!(backup.utl("verify")?.contains("intact"));
    ensure!(!cluster.logs().contains("could not back up"), cluster.log_tails());

    // The next writer continues the generation.
    cluster.add_flags(&["--backup-max-lag=1s"]);
    (0..3).try_for_each(|index| cluster.restart(index))?;
    cluster.wait_healthy()?;
    ctl(&cluster, "put d 1")?;
    wait_for_backup(&cluster, 0)?;
    ensure!(backup.restorable_ranges()? == [[1, last + 1]]);
    Ok(())
}

#[test]
fn a_member_that_cannot_upload_logs_the_missing_revisions() -> Result<()> {
    let backup = Backup::new()?;
    let mut cluster = lagging_cluster(&backup, 1)?;
    ctl(&cluster, "put a 1; put b 1")?;
    backup.set_reachable(false)?;
    cluster.stop(0)?;
    let log = cluster.log(0);
    let line = log.lines().find(|line| line.contains("could not back up the last writes"));
    ensure!(line.is_some_and(|it| it.contains(r#""saved-revision":1,"last-revision":3"#)), log);
    Ok(())
}
