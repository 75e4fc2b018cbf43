//! Tests backups, restores and `undo` on a standby.

use super::*;
use crate::backup::{self, Backup};

#[test]
#[ignore = "needs etcd"]
fn a_standby_gives_etcd_point_in_time_recovery_and_undo() -> Result<()> {
    let (primary, backup) = (Cluster::start(ServerKind::Etcd, 1)?, Backup::new()?);
    ctl(&primary, "put a 1")?;
    let flag = format!("--standby-of={}", primary.endpoints());
    let mut standby = Cluster::new(ServerKind::Coracle, 1, "http", &[&flag])?;
    backup.attach(&mut standby);
    let mut standby = standby.start_and_wait()?;
    backup::wait_for_backup(&standby, 0)?;
    // These revisions arrive together, and so share a log entry.
    standby.stop(0)?;
    ctl(&primary, "put a 2; put a 3; del a")?;
    standby.restart(0)?;
    standby::wait_until_equal(&primary, &standby)?;
    backup::wait_for_backup(&standby, 0)?;
    for kind in [ServerKind::Coracle, ServerKind::Etcd] {
        let restored = backup.restore(kind, 1, "--rev=3")?.start_and_wait()?;
        ensure!(value(&restored, "a")? == "2" && revision(&restored)? > 5, "{kind:?}");
        ctl(&restored, "put a 4")?;
    }

    backup::ctl(&standby, "undo a --rev=4; undo --apply")?;
    ensure!(value(&primary, "a")? == "3");
    Ok(())
}

#[test]
fn a_restored_or_forced_standby_keeps_its_revision_and_follows_again() -> Result<()> {
    let (primary, backup) = (Cluster::start(ServerKind::Coracle, 1)?, Backup::new()?);
    let flag = format!("--standby-of={}", primary.endpoints());
    let mut standby = Cluster::new(ServerKind::Coracle, 3, "http", &[&flag])?;
    backup.attach(&mut standby);
    let mut standby = standby.start_and_wait()?;
    ctl(&standby, "put a 1; put a 2")?;
    backup::wait_for_backup(&standby, 0)?;
    standby.kill(1)?;
    standby.kill(2)?;
    standby.kill(0)?;
    ctl(&primary, "put a 3")?;

    let mut restored = backup.restore(ServerKind::Coracle, 1, "")?;
    restart_with(&mut restored, &[&flag])?;
    standby.add_flags(&["--force-new-cluster"]);
    standby.restart(0)?;
    for cluster in [&restored, &standby] {
        standby::wait_until_equal(&primary, cluster)?;
        ensure!(ctl(cluster, "get a --rev=2")? == "a\n1\n");
    }
    Ok(())
}
