//! Reads the stored backups, both intact and with each file in turn missing or corrupt.

use coracle_tests::released::archive::unpack;

use super::*;

/// Commands to run against a restored backup. `tests/data/backups/README.md` lists the commands
/// that created the data.
const QUERIES: &str = "get --prefix app/; user get ann; role get reader";
const EXPECTED_OUTPUT: &str = "app/a\n3\napp/lock\nheld\nUser: ann\nRoles: reader\nRole reader\nKV \
                       Read:\n\tapp/a\nKV Write:\n";

pub(super) fn stored_backup(name: &str) -> Result<Backup> {
    let backup = Backup::new()?;
    unpack(&Path::new("data/backups").join(name), &backup.files_dir()).map(|()| backup)
}

/// Restores the backup to a snapshot file; returns its `hashkv` output (hash and revisions).
fn restored_hash(backup: &Backup, flags: &str) -> Result<String> {
    let dir = TempDir::new()?;
    let file = dir.path().join("db");
    let restored =
        backup.utl(&format!("restore --keep-revisions {flags} --snapshot={}", file.display()));
    assert_eq!(fs::read_dir(&dir)?.count(), usize::from(restored.is_ok()));
    restored.and_then(|_| run(Command::new(programs::coracle()?).args(["utl", "hashkv"]).arg(file)))
}

#[test]
#[ignore = "needs etcd"]
fn a_format_1_backup_restores_to_coracle_and_etcd() -> Result<()> {
    expect_stored_content(&stored_backup("format-1")?, "")
}

#[test]
#[ignore = "needs etcd"]
fn a_backup_from_release_4d8cd792_restores_to_coracle_and_etcd() -> Result<()> {
    expect_stored_content(&stored_backup("4d8cd792")?, "")
}

#[test]
#[ignore = "needs etcd"]
fn a_backup_from_release_57013dc0_restores_to_coracle_and_etcd() -> Result<()> {
    expect_stored_content(&stored_backup("57013dc0")?, "")
}

#[test]
#[ignore = "needs etcd"]
fn a_format_2_backup_restores_to_coracle_and_etcd() -> Result<()> {
    expect_stored_content(&stored_backup("format-2")?, &encrypted::identity_flag()?)
}

#[test]
#[ignore = "needs etcd"]
fn an_encrypted_backup_from_release_57013dc0_restores() -> Result<()> {
    expect_stored_content(&stored_backup("57013dc0-encrypted")?, &encrypted::identity_flag()?)
}

#[test]
#[ignore = "needs etcd"]
fn a_backup_from_release_eca9a973_restores_to_coracle_and_etcd() -> Result<()> {
    expect_stored_content(&stored_backup("eca9a973")?, "")
}

#[test]
#[ignore = "needs etcd"]
fn an_encrypted_backup_from_release_eca9a973_restores() -> Result<()> {
    expect_stored_content(&stored_backup("eca9a973-encrypted")?, &encrypted::identity_flag()?)
}

#[test]
#[ignore = "needs etcd"]
fn a_backup_from_release_69dfca8d_restores_to_coracle_and_etcd() -> Result<()> {
    expect_stored_content(&stored_backup("69dfca8d")?, "")
}

#[test]
#[ignore = "needs etcd"]
fn an_encrypted_backup_from_release_69dfca8d_restores() -> Result<()> {
    expect_stored_content(&stored_backup("69dfca8d-encrypted")?, &encrypted::identity_flag()?)
}

#[test]
#[ignore = "needs etcd"]
fn a_backup_from_release_23eddb99_restores_to_coracle_and_etcd() -> Result<()> {
    expect_stored_content(&stored_backup("23eddb99")?, "")
}

#[test]
#[ignore = "needs etcd"]
fn an_encrypted_backup_from_release_23eddb99_restores() -> Result<()> {
    expect_stored_content(&stored_backup("23eddb99-encrypted")?, &encrypted::identity_flag()?)
}

fn expect_stored_content(backup: &Backup, flags: &str) -> Result<()> {
    let verified = backup.utl(&format!("verify {flags}"))?;
    assert!(verified.contains("have equal hashes") && verified.contains("matches the cluster's"));
    for kind in [ServerKind::Coracle, ServerKind::Etcd] {
        let restored = backup.restore(kind, 1, flags)?.start_and_wait()?;
        assert_eq!(ctl(&restored, QUERIES)?, EXPECTED_OUTPUT, "{kind:?}");
        assert!(ctl(&restored, "lease list")?.starts_with("found 1 leases"));
        assert!(expect_raised(&restored, 7)? > 1_000_000_000, "{kind:?}");
        expect_error(ctl(&restored, "get app/a --rev=7"), "compacted")?;
    }
    let earlier = backup
        .restore(ServerKind::Coracle, 1, &format!("--rev=6 --keep-revisions {flags}"))?
        .start_and_wait()?;
    let time = undo::revision_timestamp(&earlier, 3)?;
    assert_eq!(
        ctl(&earlier, &format!("get app/a; get app/a --time={time}"))?,
        "app/a\n2\napp/a\n1\n"
    );
    Ok(())
}

#[test]
fn each_missing_or_corrupt_file_is_reported_and_yields_no_wrong_data() -> Result<()> {
    let backup = stored_backup("format-1")?;
    let (files, intact) = (files_in(&backup.files_dir())?, restored_hash(&backup, "")?);
    assert!(files.len() >= 6, "{files:?}");
    for (file, other) in files.iter().zip(files.iter().cycle().skip(1)) {
        let (bytes, name) =
            (fs::read(file)?, file.strip_prefix(backup.files_dir())?.display().to_string());
        let mut flipped = bytes.clone();
        flipped[bytes.len() / 2] ^= 1;
        for corrupt in
            [None, Some(flipped), Some(bytes[..bytes.len() - 1].to_vec()), Some(fs::read(other)?)]
        {
            let named =
                if corrupt.is_none() && name.contains("/end/") { "the end marker" } else { &name };
            corrupt.map_or_else(|| fs::remove_file(file), |bytes| fs::write(file, bytes))?;
            expect_error(backup.utl("verify"), named)?;
            match restored_hash(&backup, "") {
                Ok(hash) => assert_eq!(hash, intact, "{name}"),
                failed => {
                    let error = expect_error(failed, named)?;
                    let suggested_flag = error.split(' ').find(|word| word.starts_with("--index="));
                    restored_hash(&backup, suggested_flag.with_context(|| error.clone())?)?;
                }
            }
        }
        fs::write(file, bytes)?;
    }
    Ok(())
}

#[test]
fn a_member_does_not_start_empty_after_a_killed_restore() -> Result<()> {
    let backup = stored_backup("format-1")?;
    // Replace the snapshots with named pipes, so that the restore hangs when it opens one.
    for file in
        files_in(&backup.files_dir())?.iter().filter(|it| it.extension() == Some("db".as_ref()))
    {
        fs::remove_file(file)?;
        run(Command::new("mkfifo").arg(file))?;
    }
    let dir = backup.dir.path().join("data");
    let flag = format!("--data-dir={}", dir.display());
    let mut restore = Command::new(programs::coracle()?)
        .args(["utl", "backup", "restore", &backup.address, &flag])
        .spawn()?;
    let begun = eventually("the restore", || Ok(fs::read_dir(&dir).is_ok_and(|it| it.count() > 0)));
    restore.kill()?;
    restore.wait()?;
    begun?;
    expect_error(run(Command::new(programs::coracle()?).args(["serve", &flag])), "is unfinished")?;
    expect_error(backup.utl(&format!("restore {flag}")), "is unfinished").map(drop)
}
