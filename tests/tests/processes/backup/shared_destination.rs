//! Tests the backup generations of restored clusters, and of several clusters that share one
//! destination.

use std::os::unix::fs::PermissionsExt;

use coracle_tests::cluster::copy_dir;
use coracle_tests::http::HttpClient;

use super::*;

#[test]
fn each_restore_has_new_revisions_and_its_own_generation() -> Result<()> {
    let backup = Backup::new()?;
    let original = backup.start_cluster(1, &[])?;
    ctl(&original, "put k 1; put k 2")?;
    wait_for_backup(&original, 0)?;
    let (time, first) = (undo::revision_timestamp(&original, 2)?, backup.generations()?.remove(0));
    let restore_point =
        format!("--time={time} --history={}", first["history"].as_str().context("an ID")?);
    let mut seen = revision(&original)?;
    for size in [3, 1] {
        let restored = backup.attach_and_start(backup.restore(
            ServerKind::Coracle,
            size,
            &restore_point,
        )?)?;
        assert_eq!(ctl(&restored, "get k")?, "k\n1\n");
        seen = expect_raised(&restored, seen)? + 1;
        expect_error(ctl(&restored, "get k --rev=2"), "compacted")?;
        ctl(&restored, "put k 3")?;
        wait_for_backup(&restored, 0)?;
    }
    assert_eq!(backup.generations()?.len(), 3);
    expect_error(backup.utl("restore --snapshot=s"), "choose one with --history")?;
    backup.utl("verify").map(drop)
}

#[test]
fn a_generation_behind_a_dangling_symlink_is_reported_as_unreadable() -> Result<()> {
    let backup = files::stored_backup("57013dc0")?;
    std::os::unix::fs::symlink("absent", backup.files_dir().join("00000000000000aa"))?;
    expect_error(backup.utl("restore --snapshot=s"), "00000000000000aa cannot be read").map(drop)
}

#[test]
fn a_cloned_disk_forks_the_generation() -> Result<()> {
    let backup = Backup::new()?;
    let mut original = backup.start_cluster(1, &[])?;
    original.stop(0)?;
    let copy = Cluster::new(ServerKind::Coracle, 1, "http", &[])?;
    copy_dir(&original.data_dir(0), &copy.data_dir(0))?;
    let clusters = [backup.attach_and_start(original)?, backup.attach_and_start(copy)?];
    for (cluster, value) in clusters.iter().zip(["original", "copy"]) {
        ctl(cluster, &format!("put k {value}"))?;
        wait_for_backup(cluster, 0)?;
    }
    for cluster in &clusters {
        eventually("the finding", || Ok(diagnose(cluster)?.contains("A copy of this cluster")))?;
    }
    let mut found = Vec::new();
    for generation in backup.generations()? {
        let flag = format!("--history={}", generation["history"].as_str().context("an ID")?);
        let restored = backup.restore(ServerKind::Coracle, 1, &flag)?.start_and_wait()?;
        found.push(format!(
            "{} {}",
            generation["is_forked"],
            ctl(&restored, "get k --print-value-only")?
        ));
    }
    found.sort();
    assert_eq!(found, ["false copy\n", "false original\n", "true "]);
    Ok(())
}

#[test]
fn a_forced_copy_starts_its_own_generation_and_does_not_replace_an_idle_original() -> Result<()> {
    let backup = Backup::new()?;
    let mut original = backup.start_cluster(1, &[])?;
    original.stop(0)?;
    let copy = Cluster::new(ServerKind::Coracle, 1, "http", &["--force-new-cluster"])?;
    copy_dir(&original.data_dir(0), &copy.data_dir(0))?;
    original.restart(0)?;
    original.wait_healthy()?;
    wait_for_backup(&original, 0)?;
    let _copy = backup.attach_and_start(copy)?;
    eventually("the finding", || Ok(diagnose(&original)?.contains("this cluster lacks")))?;
    eventually("two independent generations", || {
        let all = backup.generations()?;
        let is_head = |it: &Value| it["continued_by"][0].is_null() && it["is_forked"] == false;
        Ok(all.len() == 2 && all.iter().all(is_head))
    })
}

#[tokio::test]
async fn backup_files_are_private_and_tokens_and_alarms_are_not_restored() -> Result<()> {
    let backup = Backup::new()?;
    // Otherwise the member would disarm the alarm, because it has space.
    let cluster = backup.start_cluster(1, ServerKind::Coracle.no_self_healing_flags())?;
    let post =
        async |path, body| HttpClient::new(&cluster.client_address(0)).post(path, body).await;
    post("/v3/maintenance/alarm", r#"{"action":"ACTIVATE","alarm":"NOSPACE"}"#).await?;
    expect_error(ctl(&cluster, "put refused v"), "space exceeded")?;
    ctl(&cluster, "user add root:open-sesame; user grant-role root root; auth enable")?;
    let login =
        post("/v3/auth/authenticate", r#"{"name":"root","password":"open-sesame"}"#).await?.json();
    let (token, _) =
        login["token"].as_str().and_then(|it| it.split_once('.')).context("a token")?;
    expect_error(ctl(&cluster, "revision"), "user name is empty")?;
    ctl(&cluster, "--user=root:open-sesame role add last")?;
    wait_for_backup(&cluster, 0)?;
    drop(cluster);
    for file in files_in(&backup.files_dir())? {
        let text = String::from_utf8_lossy(&fs::read(&file)?).into_owned();
        assert!(!text.contains(token) && !text.contains("open-sesame"), "{file:?}");
        for path in file.ancestors().take(3) {
            assert_eq!(path.metadata()?.permissions().mode() & 0o077, 0, "{path:?}");
        }
    }
    let restored = backup.restore(ServerKind::Coracle, 1, "")?.start_and_wait()?;
    let lines = ["put k v", "get refused", "role get last"]
        .map(|it| format!("--user=root:open-sesame {it}"));
    assert!(ctl(&restored, &lines.join(";"))?.starts_with("OK\nRole last"));
    Ok(())
}

#[test]
fn a_restore_point_never_selects_another_clusters_generation() -> Result<()> {
    let backup = Backup::new()?;
    let idle = backup.start_cluster(1, &[])?;
    let busy = backup.start_cluster(1, &["--force-bootstrap"])?;
    ctl(&busy, "put k 2; put k 3")?;
    wait_for_backup(&busy, 0)?;
    for restore_point in
        ["--rev=2".to_owned(), format!("--time={}", undo::revision_timestamp(&busy, 2)?)]
    {
        expect_error(
            backup.utl(&format!("restore --snapshot=s {restore_point}")),
            "with --history",
        )?;
        let undo = format!("undo k {restore_point} --from-backup={}", backup.address);
        expect_error(ctl(&idle, &undo), "cannot restore")?;
        assert!(ctl(&busy, &undo)?.contains("1 to change"));
    }
    let members = "--initial-cluster=default=http://localhost:2380,b=http://localhost:2";
    expect_error(backup.utl(&format!("restore --data-dir=d {members}")), "--initial-cluster-token")
        .map(drop)
}
