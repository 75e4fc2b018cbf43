//! Tests that `diagnose` reports operator errors with backups. The backup writer's own tests cover
//! the individual cases, in virtual time.

use super::*;

fn expect_finding(cluster: &Cluster, text: &str) -> Result<()> {
    eventually(text, || Ok(diagnose(cluster)?.contains(text))).with_context(|| cluster.log_tails())
}

#[test]
fn the_writer_takes_the_longer_retention_of_another_member() -> Result<()> {
    let backup = Backup::new()?;
    let mut cluster = backup.start(3, &["--backup-retention=1h"])?;
    let writer = member_with_metric(&cluster, "coracle_backup_is_writer")?;
    let other = (writer + 1) % 3;
    cluster.kill(other)?;
    cluster.add_flags(&["--backup-retention=2h"]);
    cluster.restart(other)?;
    expect_finding(&cluster, &format!("2h0m0s on {}", cluster.name(other)))?;
    let has_it = |file: &PathBuf| {
        fs::read_to_string(file).is_ok_and(|text| text.contains(r#""retention_millis":7200000"#))
    };
    eventually("the marker", || Ok(files_in(&backup.files())?.iter().any(has_it)))
}

#[test]
fn a_lost_file_and_an_empty_encryption_key_are_findings() -> Result<()> {
    let mut backup = Backup::new()?;
    let mut cluster = backup.start(1, &["--backup-snapshot-interval=1s"])?;
    let snapshots = || {
        let files = files_in(&backup.files())?.into_iter();
        anyhow::Ok(Vec::from_iter(files.filter(|file| file.extension() == Some("db".as_ref()))))
    };
    eventually("snapshots", || Ok(ctl(&cluster, "put k v").and_then(|_| snapshots())?.len() >= 3))?;
    cluster.stop(0)?;
    fs::remove_file(&snapshots()?[0])?;
    backup.variables.push("ETCD_BACKUP_ENCRYPT_TO=".to_owned());
    let cluster = backup.run(cluster)?;
    expect_finding(&cluster, "has lost files")?;
    assert_eq!(metric(&cluster, 0, "coracle_backup_lost_files")?, 1.0);
    expect_finding(&cluster, "names no key, so the backup continues unencrypted")?;

    let mut other = Backup::new()?;
    other.variables = backup.variables.clone();
    let mut new = Cluster::new(ServerKind::Coracle, 1, "http", &[])?;
    other.attach(&mut new);
    let new = new.started()?;
    ctl(&new, "put k v")?;
    expect_finding(&new, "names no key, so no backup is started")?;
    assert_eq!(files_in(&other.files())?, [] as [PathBuf; 0]);
    Ok(())
}
