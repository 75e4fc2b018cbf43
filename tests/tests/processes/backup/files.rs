//! Reads the stored backups, intact and with each file missing or damaged.

use coracle_tests::released::archive::unpack;

use super::*;

/// `tests/data/backups/README.md` has the commands whose results these are.
const QUESTIONS: &str = "get --prefix app/; user get ann; role get reader";
const ANSWERS: &str = "app/a\n3\napp/lock\nheld\nUser: ann\nRoles: reader\nRole reader\nKV \
                       Read:\n\tapp/a\nKV Write:\n";

pub(super) fn stored(name: &str) -> Result<Backup> {
    let backup = Backup::new()?;
    unpack(&Path::new("data/backups").join(name), &backup.files()).map(|()| backup)
}

/// Restores a snapshot; returns its hash and revisions.
fn restored_hash(backup: &Backup, flags: &str) -> Result<String> {
    let folder = TempDir::new()?;
    let file = folder.path().join("db");
    let restored =
        backup.utl(&format!("restore --keep-revisions {flags} --snapshot={}", file.display()));
    assert_eq!(fs::read_dir(&folder)?.count(), usize::from(restored.is_ok()));
    restored.and_then(|_| run(Command::new(programs::coracle()?).args(["utl", "hashkv"]).arg(file)))
}

#[test]
#[ignore = "needs etcd"]
fn coracle_and_etcd_serve_a_backup_of_format_1() -> Result<()> {
    expect_stored_content(&stored("format-1")?, "")
}

#[test]
#[ignore = "needs etcd"]
fn coracle_and_etcd_serve_a_backup_of_4d8cd792() -> Result<()> {
    expect_stored_content(&stored("4d8cd792")?, "")
}

#[test]
#[ignore = "needs etcd"]
fn coracle_and_etcd_serve_a_backup_of_57013dc0() -> Result<()> {
    expect_stored_content(&stored("57013dc0")?, "")
}

#[test]
#[ignore = "needs etcd"]
fn coracle_and_etcd_serve_a_backup_of_format_2() -> Result<()> {
    expect_stored_content(&stored("format-2")?, &encrypted::identity()?)
}

#[test]
#[ignore = "needs etcd"]
fn coracle_and_etcd_serve_an_encrypted_backup_of_57013dc0() -> Result<()> {
    expect_stored_content(&stored("57013dc0-encrypted")?, &encrypted::identity()?)
}

#[test]
#[ignore = "needs etcd"]
fn coracle_and_etcd_serve_a_backup_of_eca9a973() -> Result<()> {
    expect_stored_content(&stored("eca9a973")?, "")
}

#[test]
#[ignore = "needs etcd"]
fn coracle_and_etcd_serve_an_encrypted_backup_of_eca9a973() -> Result<()> {
    expect_stored_content(&stored("eca9a973-encrypted")?, &encrypted::identity()?)
}

#[test]
#[ignore = "needs etcd"]
fn coracle_and_etcd_serve_a_backup_of_69dfca8d() -> Result<()> {
    expect_stored_content(&stored("69dfca8d")?, "")
}

#[test]
#[ignore = "needs etcd"]
fn coracle_and_etcd_serve_an_encrypted_backup_of_69dfca8d() -> Result<()> {
    expect_stored_content(&stored("69dfca8d-encrypted")?, &encrypted::identity()?)
}

fn expect_stored_content(backup: &Backup, flags: &str) -> Result<()> {
    let verified = backup.utl(&format!("verify {flags}"))?;
    assert!(verified.contains("have equal hashes") && verified.contains("matches the cluster's"));
    for kind in [Kind::Coracle, Kind::Etcd] {
        let restored = backup.restore(kind, 1, flags)?.started()?;
        assert_eq!(ctl(&restored, QUESTIONS)?, ANSWERS, "{kind:?}");
        assert!(ctl(&restored, "lease list")?.starts_with("found 1 leases"));
        assert_eq!(revision(&restored)?, 2_000_000_000);
        refused(ctl(&restored, "get app/a --rev=7"), "compacted")?;
    }
    let earlier = backup
        .restore(Kind::Coracle, 1, &format!("--rev=6 --keep-revisions {flags}"))?
        .started()?;
    let time = undo::time_of(&earlier, 3)?;
    assert_eq!(
        ctl(&earlier, &format!("get app/a; get app/a --time={time}"))?,
        "app/a\n2\napp/a\n1\n"
    );
    Ok(())
}

#[test]
fn each_missing_or_damaged_file_is_named_and_gives_no_wrong_data() -> Result<()> {
    let backup = stored("format-1")?;
    let (files, intact) = (files_in(&backup.files())?, restored_hash(&backup, "")?);
    assert!(files.len() >= 6, "{files:?}");
    for (file, other) in files.iter().zip(files.iter().cycle().skip(1)) {
        let (bytes, name) =
            (fs::read(file)?, file.strip_prefix(backup.files())?.display().to_string());
        let mut flipped = bytes.clone();
        flipped[bytes.len() / 2] ^= 1;
        for damaged in
            [None, Some(flipped), Some(bytes[..bytes.len() - 1].to_vec()), Some(fs::read(other)?)]
        {
            let named =
                if damaged.is_none() && name.contains("/end/") { "the end marker" } else { &name };
            damaged.map_or_else(|| fs::remove_file(file), |bytes| fs::write(file, bytes))?;
            refused(backup.utl("verify"), named)?;
            match restored_hash(&backup, "") {
                Ok(hash) => assert_eq!(hash, intact, "{name}"),
                failed => {
                    let error = refused(failed, named)?;
                    let way_out = error.split(' ').find(|word| word.starts_with("--index="));
                    restored_hash(&backup, way_out.with_context(|| error.clone())?)?;
                }
            }
        }
        fs::write(file, bytes)?;
    }
    Ok(())
}

#[test]
fn a_member_does_not_start_empty_after_a_killed_restore() -> Result<()> {
    let backup = stored("format-1")?;
    // The restore hangs when it opens a snapshot.
    for file in files_in(&backup.files())?.iter().filter(|it| it.extension() == Some("db".as_ref()))
    {
        fs::remove_file(file)?;
        run(Command::new("mkfifo").arg(file))?;
    }
    let folder = backup.folder.path().join("data");
    let flag = format!("--data-dir={}", folder.display());
    let mut restore = Command::new(programs::coracle()?)
        .args(["utl", "backup", "restore", &backup.address, &flag])
        .spawn()?;
    let begun =
        eventually("the restore", || Ok(fs::read_dir(&folder).is_ok_and(|it| it.count() > 0)));
    restore.kill()?;
    restore.wait()?;
    begun?;
    refused(run(Command::new(programs::coracle()?).args(["serve", &flag])), "is unfinished")?;
    refused(backup.utl(&format!("restore {flag}")), "is unfinished").map(drop)
}
