//! `backup restore`. The result gets its name only when it is complete.

use std::fs::{self, DirBuilder};
use std::io::Write;
use std::os::unix::fs::DirBuilderExt;
use std::path::{self, Path};

use anyhow::{Context, Result, bail, ensure};
use coracle_backup::succession::raised_revision;
use coracle_core::backend::Backend;
use coracle_core::snapshot::{Export, NewCluster, Piece};
use coracle_ctl::args::Parsed;
use coracle_native::disk::NativeDisk;

use super::restoration::{Restoration, Restorer};
use super::{Backup, Progress, Target};
use crate::utl::data_dir::{rename, write_file};
use crate::utl::restore::{any_cluster, cluster, new_folders};
use crate::utl::source::count_keys;
use crate::utl::{DataDir, Failure};

pub(in crate::utl) fn restore(parsed: &Parsed) -> Result<String, Failure> {
    Target::check_quotes(parsed).map_err(Failure::arguments)?;
    let target = Target::of(parsed).map_err(Failure::arguments)?;
    if parsed.is_on("keep-revisions") && parsed.is_set("new-revision") {
        return Err(Failure::arguments("specify only one of --keep-revisions and --new-revision"));
    }
    match (parsed.text("data-dir"), parsed.text("snapshot")) {
        (folder, "") if !folder.is_empty() => {
            Ok(to_data_dir(parsed, &Backup::of(parsed)?, target)?)
        }
        ("", file) if !file.is_empty() => Ok(to_snapshot(parsed, &Backup::of(parsed)?, target)?),
        _ => Err(Failure::arguments("specify either --data-dir=DIRECTORY or --snapshot=FILE")),
    }
}

fn to_data_dir(parsed: &Parsed, backup: &Backup, target: Target) -> Result<String> {
    DataDir::new(Path::new(parsed.text("data-dir")), None).remove_if_unused();
    let (cluster, (data_dir, wal_dir)) = (cluster(parsed, None)?, new_folders(parsed)?);
    // Nothing else distinguishes two restores of one moment.
    ensure!(
        cluster.members().len() == 1 || parsed.is_set("initial-cluster-token"),
        "give all members the same new token, such as --initial-cluster-token=restored-{}, so that \
         they reject members from an earlier restore",
        coracle_backup::time::now() / 1_000
    );
    let root = Path::new(&data_dir);
    let existed = root.exists();
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(root)
        .with_context(|| format!("cannot create {data_dir}"))?;
    let restored = restore_in(parsed, backup, target, (&cluster, root), |backend, folder| {
        backend.close()?;
        Ok(rename(&folder.join("member"), &root.join("member"))?)
    });
    // A folder that stays is empty, and does not hinder the next attempt.
    let (mut text, flags) =
        restored.inspect_err(|_| _ = (!existed).then(|| fs::remove_dir(root)))?;
    let _lock = NativeDisk::open_with_wal(root, &wal_dir, true)?;
    DataDir::new(root, Some(&wal_dir)).claim()?;
    if cluster.members().len() > 1 {
        text += &format!("The other members need the same token and restore point: {flags}\n");
    }
    Ok(text)
}

fn to_snapshot(parsed: &Parsed, backup: &Backup, target: Target) -> Result<String> {
    let path = path::absolute(parsed.text("snapshot"))?;
    ensure!(!path.exists(), "{} exists; choose another name", path.display());
    let parent = path
        .parent()
        .filter(|it| it.is_dir())
        .context("the directory for --snapshot does not exist")?;
    let export = |backend: &Backend, folder: &Path| {
        write_snapshot(backend, &folder.join("db"))?;
        Ok(rename(&folder.join("db"), &path)?)
    };
    Ok(restore_in(parsed, backup, target, (&any_cluster()?, parent), export)?.0)
}

/// Saves the state in etcd's format.
pub(in crate::utl) fn write_snapshot(backend: &Backend, path: &Path) -> Result<()> {
    let (mut export, mut progress) = (Export::new(backend.view()?)?, Progress::new());
    let mut fill = |file: &mut fs::File| -> Result<()> {
        let mut total = None;
        loop {
            match export.step()? {
                Piece::Measuring => {}
                Piece::Bytes { bytes, remaining } => {
                    let total = *total.get_or_insert(remaining + bytes.len() as u64);
                    progress.add("writing the snapshot", bytes.len(), total)?;
                    file.write_all(&bytes)?;
                }
                Piece::Checksum(checksum) => return Ok(file.write_all(&checksum)?),
            }
        }
    };
    Ok(write_file(path, |file| fill(file).map_err(std::io::Error::other))?)
}

/// Restores `target` in a temporary data directory within `scratch`, and passes that to `keep`.
/// Returns a report, and the flags that give the same result again.
fn restore_in(
    parsed: &Parsed,
    backup: &Backup,
    target: Target,
    (cluster, scratch): (&NewCluster, &Path),
    keep: impl FnOnce(&Backend, &Path) -> Result<()>,
) -> Result<(String, String)> {
    let catalog = backup.choose(target)?;
    let Restoration { replay, position, folder, .. } =
        Restorer::new(backup, catalog, cluster, scratch).restore(target)?;
    let revision = match parsed.int64("new-revision") {
        _ if parsed.is_on("keep-revisions") => None,
        0 => Some(raised_revision(backup.highest_revision())),
        given if (position.revision + 1..i64::MAX / 2).contains(&given) => Some(given),
        _ => bail!("--new-revision must be above {} and below 2^62", position.revision),
    };
    let (history, keys) = (catalog.history, count_keys(replay.store()));
    let term = catalog.end.as_ref().map_or(0, |end| end.term);
    keep(&*replay.finish(position.command, revision, term)?, folder.path())?;
    let (effect, flag) = match revision {
        Some(new) => (
            format!("The revision is now {new}; earlier ones are compacted."),
            format!("--new-revision={new}"),
        ),
        None => ("The revisions are unchanged.".to_owned(), "--keep-revisions".to_owned()),
    };
    Ok((
        format!("Restored {position} of generation {history} (keys: {keys}).\n{effect}\n"),
        format!("--history={history} --index={} {flag}", position.index),
    ))
}
