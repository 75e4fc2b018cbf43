//! Tests that `diagnose` reports operator errors with backups. The backup writer's own tests cover
//! the individual cases, in virtual time.

use super::*;

fn expect_finding(cluster: &Cluster, text: &str) -> Result<()> {
    eventually(text, || Ok(diagnose(cluster)?.contains(text))).with_context(|| cluster.log_tails())
}

#[test]
fn the_writer_uses_the_longest_retention_of_any_member() -> Result<()> {
    let backup = Backup::new()?;
    let mut cluster = backup.start_cluster(3, &["--backup-retention=1h"])?;
    let writer = member_with_metric(&cluster, "coracle_backup_is_writer")?;
    let other = (writer + 1) % 3;
    cluster.kill(other)?;
    cluster.add_flags(&["--backup-retention=2h"]);
    cluster.restart(other)?;
    expect_finding(&cluster, &format!("2h0m0s on {}", cluster.name(other)))?;
    let has_it = |file: &PathBuf| {
        fs::read_to_string(file).is_ok_and(|text| text.contains(r#""retention_millis":7200000"#))
    };
    eventually("the marker", || Ok(files_in(&backup.files_dir())?.iter().any(has_it)))
}

#[test]
fn diagnose_reports_a_lost_file_and_an_empty_encryption_key_stops_the_start() -> Result<()> {
    let mut backup = Backup::new()?;
    let mut cluster = backup.start_cluster(1, &["--backup-snapshot-interval=1s"])?;
    let snapshots = || {
        let files = files_in(&backup.files_dir())?.into_iter();
        anyhow::Ok(Vec::from_iter(files.filter(|file| file.extension() == Some("db".as_ref()))))
    };
    eventually("snapshots", || Ok(ctl(&cluster, "put k v").and_then(|_| snapshots())?.len() >= 3))?;
    cluster.stop(0)?;
    fs::remove_file(&snapshots()?[0])?;
    let mut cluster = backup.attach_and_start(cluster)?;
    expect_finding(&cluster, "has lost files")?;
    assert_eq!(metric(&cluster, 0, "coracle_backup_lost_files")?, 1.0);

    cluster.stop(0)?;
    backup.env_vars.push("ETCD_BACKUP_ENCRYPT_TO=".to_owned());
    backup.attach(&mut cluster);
    let cluster = cluster.spawn_members()?;
    eventually("the error", || Ok(cluster.log(0).contains("ETCD_BACKUP_ENCRYPT_TO is empty")))
}
