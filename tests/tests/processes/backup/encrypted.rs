//! Tests compressed and encrypted backups.

use super::*;

/// The age key file of the stored format-2 backup.
pub(super) const KEY_FILE: &str = "data/backups/format-2.key";
const WRONG_PRIVATE_KEY: &str =
    "AGE-SECRET-KEY-1RAQ5R70HYV5U967ZVF75PFECUUV9VK84K8SYCNA54HDFMX0CNDTSV6FLNF";

pub(super) fn public_key() -> Result<String> {
    let text = fs::read_to_string(KEY_FILE)?;
    let key = text.lines().find_map(|line| line.strip_prefix("# public key: "));
    Ok(key.context("a public key")?.to_owned())
}

pub(super) fn identity_flag() -> Result<String> {
    Ok(format!("--identity={}", fs::canonicalize(KEY_FILE)?.display()))
}

#[test]
fn only_the_matching_private_key_decrypts_a_backup() -> Result<()> {
    let backup = Backup::new()?;
    let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
    ctl(&cluster, "put early open-sesame")?;
    cluster.stop(0)?;
    cluster
        .add_flags(&[&format!("--backup-encrypt-to={}", public_key()?), "--backup-retention=7d"]);
    let cluster = backup.attach_and_start(cluster)?;
    ctl(&cluster, "put late open-sesame; del late; compaction 4")?;
    wait_for_backup(&cluster, 0)?;
    let identity = identity_flag()?;
    let undo = format!("undo late --rev=3 --from-backup={}", backup.address);
    expect_error(ctl(&cluster, &undo), "--identity=FILE")?;
    assert!(ctl(&cluster, &format!("{undo} {identity}"))?.contains("1 to create"));
    drop(cluster);

    assert!(backup.utl("list")?.contains(&public_key()?));
    expect_error(backup.utl("verify"), "--identity=FILE")?;
    fs::write(backup.dir.path().join("other"), WRONG_PRIVATE_KEY)?;
    expect_error(backup.utl("verify --identity=other"), "--identity has a different key")?;
    backup.utl(&format!("verify {identity}"))?;
    let restored =
        backup.restore(ServerKind::Coracle, 1, &format!("--rev=3 {identity}"))?.start_and_wait()?;
    assert_eq!(ctl(&restored, "get --from-key a")?, "early\nopen-sesame\nlate\nopen-sesame\n");
    for file in files_in(&backup.files_dir())? {
        assert!(!String::from_utf8_lossy(&fs::read(&file)?).contains("sesame"), "{file:?}");
    }
    Ok(())
}

#[test]
fn a_corrupt_or_plaintext_file_in_an_encrypted_generation_is_reported() -> Result<()> {
    let backup = files::stored_backup("format-2")?;
    let verify = format!("verify {}", identity_flag()?);
    let all = files_in(&backup.files_dir())?;
    for kind in [".log.zst.age", ".db.zst.age"] {
        let file = all.iter().rfind(|it| it.to_string_lossy().ends_with(kind)).context(kind)?;
        let name = file.strip_prefix(backup.files_dir())?.display().to_string();
        let bytes = fs::read(file)?;
        // Offset 50 is in the header, where corruption looks like a wrong key.
        for offset in [50, bytes.len() - 1] {
            let mut flipped = bytes.clone();
            flipped[offset] ^= 1;
            fs::write(file, flipped)?;
            expect_error(backup.utl(&verify), &format!("{name} is corrupt"))?;
        }
        fs::write(file, bytes)?;
    }
    let log = all.iter().find(|it| it.to_string_lossy().contains("/log/")).context("a log")?;
    fs::write(log.with_extension("").with_extension(""), "")?;
    expect_error(backup.utl(&verify), "is not compressed and encrypted like its generation")
        .map(drop)
}
