//! Tests that every kind of restore raises the revision, and that a backup spans a raise.

use super::*;
use crate::joining::restore::{member_flags, restore};
use crate::snapshots::coracle_utl;

/// A stopped member whose key `a` is `old` at revision 2, which `saved.db` has, and then `new`.
fn backed_up_member() -> Result<(Backup, Cluster)> {
    let backup = Backup::new()?;
    let mut cluster = backup.start_cluster(1, &[])?;
    ctl(&cluster, "put a old; snapshot save saved.db; put a new")?;
    wait_for_backup(&cluster, 0)?;
    cluster.stop(0)?;
    Ok((backup, cluster))
}

fn start(cluster: &mut Cluster) -> Result<()> {
    cluster.restart(0)?;
    cluster.wait_healthy()
}

fn head_count(backup: &Backup) -> Result<usize> {
    Ok(backup.generations()?.iter().filter(|it| it["continued_by"][0].is_null()).count())
}

/// Each restore starts on an empty disk and without a backup, so it knows nothing of the others.
#[test]
fn each_restore_command_rises_above_all_earlier_restores() -> Result<()> {
    let (backup, mut cluster) = backed_up_member()?;
    cluster.set_wrapper(&[]);
    let (file, data_dir) = (cluster.dir().join("saved.db"), cluster.data_dir(0));
    let peer = format!("--initial-advertise-peer-urls=http://{}", cluster.peer_address(0));
    let own = format!("{} {peer}", member_flags(&cluster, 0, cluster.initial_cluster()));
    let mut seen = 3;
    for command in [
        format!("utl snapshot restore {}", file.display()),
        format!("ctl snapshot restore {}", file.display()),
        format!("restore --unit= {}", file.display()),
        format!("restore --unit= {}", file.display()),
        format!("restore --unit= --rev=2 {}", backup.address),
        format!("utl backup restore --rev=2 {}", backup.address),
    ] {
        fs::remove_dir_all(&data_dir)?;
        let line = format!("{command} {own}");
        run(commands::isolated(programs::coracle()?).args(line.split(' ')))?;
        let report = run(coracle_utl()?.arg("inspect").arg(&data_dir))?;
        ensure!(report.contains("2 (recovered; no leader has raised it yet)"), report);
        start(&mut cluster)?;
        seen = expect_raised(&cluster, seen).context(command)? + 1;
        assert_eq!(ctl(&cluster, "get a; put a new")?, "a\nold\nOK\n");
        cluster.stop(0)?;
    }
    Ok(())
}

#[test]
fn each_start_from_the_backup_raises_the_revision() -> Result<()> {
    let (backup, mut cluster) = backed_up_member()?;
    cluster.add_flags(&["--start-from-backup", "--former-peers-wait=0s"]);
    let mut seen = 3;
    for generations in [2, 3] {
        fs::remove_dir_all(cluster.data_dir(0))?;
        start(&mut cluster)?;
        seen = expect_raised(&cluster, seen)?;
        wait_for_backup(&cluster, 0)?;
        cluster.stop(0)?;
        let all = backup.generations()?;
        assert_eq!((all.len(), head_count(&backup)?), (generations, 1));
        assert!(all.iter().any(|it| it["snapshots"][0]["revision"] == seen), "{all:?}");
    }
    Ok(())
}

#[test]
fn explicit_flags_choose_the_revision() -> Result<()> {
    let (backup, _cluster) = backed_up_member()?;
    for (flag, expected) in [
        ("--bump-revision=0", 3),
        ("--keep-revisions", 3),
        ("--bump-revision=100", 103),
        ("--new-revision=500", 500),
    ] {
        let restored = backup.restore(ServerKind::Coracle, 1, flag)?.start_and_wait()?;
        assert_eq!(revision(&restored)?, expected, "{flag}");
        assert_eq!(ctl(&restored, "get a --rev=2").is_ok(), expected == 3, "{flag}");
    }
    for (flags, error) in [
        ("--bump-revision=1 --keep-revisions", "only one of"),
        ("--bump-revision=0 --new-revision=9", "only one of"),
        ("--new-revision=3", "must be above 3"),
        ("--bump-revision=18446744073709551615", "below 2^62"),
    ] {
        expect_error(backup.utl(&format!("restore --snapshot=s {flags}")), error)?;
    }
    Ok(())
}

/// A waiting member gets the operator's choice and the source with the state.
#[test]
fn a_handover_carries_the_chosen_revision_and_its_source() -> Result<()> {
    let (backup, mut cluster) = backed_up_member()?;
    let (file, data_dir) = (cluster.dir().join("saved.db"), cluster.data_dir(0));
    cluster.add_flags(&["--start-from-snapshot", "--former-peers-wait=0s"]);
    let mut seen = 3;
    for (flag, expected) in [("--bump-revision=50", Some(52)), ("", None), ("", None)] {
        fs::remove_dir_all(&data_dir)?;
        cluster.restart(0)?;
        let line = format!("{} --data-dir={} {flag}", file.display(), data_dir.display());
        eventually("the wait", || Ok(data_dir.join("member/waiting").exists()))?;
        ensure!(restore(&line)?.contains("Handed the state"));
        cluster.wait_healthy()?;
        seen = expect_raised(&cluster, seen)?;
        ensure!(expected.is_none_or(|it| it == seen), "{seen}");
        wait_for_backup(&cluster, 0)?;
        assert_eq!(head_count(&backup)?, 1);
        cluster.stop(0)?;
    }
    Ok(())
}

/// Release 0.7.0 handed over a plain snapshot, which already had the chosen revision.
#[test]
fn a_handover_in_format_1_keeps_its_revision() -> Result<()> {
    let (backup, mut cluster) = backed_up_member()?;
    let member = cluster.data_dir(0).join("member");
    fs::remove_dir_all(&member)?;
    fs::create_dir(&member)?;
    let file = member.join("handover.db");
    backup.utl(&format!("restore --new-revision=2000000000 --snapshot={}", file.display()))?;
    cluster.add_flags(&["--start-from-snapshot", "--former-peers-wait=0s"]);
    start(&mut cluster)?;
    assert_eq!(expect_raised(&cluster, 3)?, 2_000_000_000);
    wait_for_backup(&cluster, 0)?;
    assert_eq!((backup.generations()?.len(), head_count(&backup)?), (2, 1));
    Ok(())
}

#[test]
fn a_forced_member_continues_its_generation_and_restores_across_the_raise() -> Result<()> {
    let backup = Backup::new()?;
    let mut cluster = backup.start_cluster(3, &[])?;
    ctl(&cluster, "put a old")?;
    (0..3).try_for_each(|member| wait_for_backup(&cluster, member))?;
    (0..3).try_for_each(|member| cluster.kill(member))?;
    cluster.add_flags(&["--force-new-cluster"]);
    cluster.restart(0)?;
    eventually("a write", || Ok(ctl(&cluster, "put a new")))?;
    let last = expect_raised(&cluster, 2)?;
    wait_for_backup(&cluster, 0)?;
    assert_eq!(backup.restorable_ranges()?, [[1, last]]);
    backup.utl("verify")?;
    for file in files_in(&backup.files_dir())? {
        let is_marker = file.parent().is_some_and(|dir| dir.ends_with("end"));
        // The writer may have deleted its predecessor's marker meanwhile.
        let Ok(content) = fs::read(&file) else { continue };
        ensure!(!is_marker || content.starts_with(b"coracle backup 3\n"), "{file:?}");
    }
    for (point, value) in [(2, "old"), (last - 1, "old"), (last, "new")] {
        let flag = format!("--rev={point}");
        let restored = backup.restore(ServerKind::Coracle, 1, &flag)?.start_and_wait()?;
        assert_eq!(ctl(&restored, "get a")?, format!("a\n{value}\n"), "{point}");
        expect_raised(&restored, last)?;
    }
    expect_error(backup.utl("restore --rev=100 --snapshot=s"), "raised the revision past").map(drop)
}

#[test]
#[ignore = "needs etcd"]
fn a_restored_member_returns_to_etcd_only_at_the_raised_revision() -> Result<()> {
    let (backup, _cluster) = backed_up_member()?;
    let mut incomplete = backup.restore(ServerKind::Coracle, 2, "")?;
    incomplete.restart(0)?;
    eventually("the wait", || Ok(incomplete.log(0).contains("waits for a leader")))?;
    incomplete.stop(0)?;
    let converted = incomplete.convert_to_etcd(0).map(|()| String::new());
    expect_error(converted.map_err(|it| anyhow!("{it:#}")), "has not been raised")?;

    let mut restored = backup.restore(ServerKind::Coracle, 1, "")?.start_and_wait()?;
    let raised = expect_raised(&restored, 3)?;
    ctl(&restored, "snapshot save raised.db")?;
    let status =
        run(coracle_utl()?.args(["snapshot", "status", "raised.db"]).current_dir(restored.dir()))?;
    ensure!(status.contains(&format!(", {raised}, ")), status);
    restored.kill(0)?;
    restored.migrate_to(ServerKind::Etcd)?;
    assert_eq!(expect_raised(&restored, 3)?, raised);
    Ok(())
}
