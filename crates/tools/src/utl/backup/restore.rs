//! `backup restore`. The output is renamed into place only when it is complete.

use std::fs::{self, DirBuilder};
use std::io::Write;
use std::os::unix::fs::DirBuilderExt;
use std::path::{self, Path};

use anyhow::{Context, Result, bail, ensure};
use coracle_backup::succession::bumped_revision;
use coracle_core::backend::Backend;
use coracle_core::recovery::{RecoveryMark, RevisionChoice};
use coracle_core::snapshot::{Export, ExportStep, NewCluster};
use coracle_ctl::args::ParsedArgs;
use coracle_native::disk::NativeDisk;

use super::restoration::{RestoredBackup, Restorer};
use super::{Backup, Progress, RestoreTarget};
use crate::utl::data_dir::{rename, write_file};
use crate::utl::restore::{cluster_from_flags, output_dirs, placeholder_cluster};
use crate::utl::source::count_keys;
use crate::utl::{DataDir, Failure};

pub(in crate::utl) fn restore(parsed: &ParsedArgs) -> Result<String, Failure> {
    RestoreTarget::check_time_is_quoted(parsed).map_err(Failure::arguments)?;
    let target = RestoreTarget::from_flags(parsed).map_err(Failure::arguments)?;
    if parsed.is_enabled("keep-revisions") && parsed.is_set("new-revision") {
        return Err(Failure::arguments("specify only one of --keep-revisions and --new-revision"));
    }
    match (parsed.text("data-dir"), parsed.text("snapshot")) {
        (dir, "") if !dir.is_empty() => {
            Ok(restore_to_data_dir(parsed, &Backup::from_args(parsed)?, target)?)
        }
        ("", file) if !file.is_empty() => {
            Ok(restore_to_snapshot(parsed, &Backup::from_args(parsed)?, target)?)
        }
        _ => Err(Failure::arguments("specify either --data-dir=DIRECTORY or --snapshot=FILE")),
    }
}

fn restore_to_data_dir(
    parsed: &ParsedArgs,
    backup: &Backup,
    target: RestoreTarget,
) -> Result<String> {
    DataDir::new(Path::new(parsed.text("data-dir")), None).remove_if_unused();
    let (cluster, (data_dir, wal_dir)) = (cluster_from_flags(parsed)?, output_dirs(parsed)?);
    // Two restores of the same restore point get the same cluster ID unless their cluster tokens
    // differ.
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
    let restored =
        restore_via_temp_dir(parsed, backup, target, (&cluster, root), |backend, dir| {
            backend.close()?;
            Ok(rename(&dir.join("member"), &root.join("member"))?)
        });
    // If the directory cannot be removed, it is empty and does not block the next attempt.
    let (mut text, flags) =
        restored.inspect_err(|_| _ = (!existed).then(|| fs::remove_dir(root)))?;
    let _lock = NativeDisk::open_with_wal(root, &wal_dir, true)?;
    DataDir::new(root, Some(&wal_dir)).lock_out_etcd()?;
    if cluster.members().len() > 1 {
        text += &format!("The other members need the same token and restore point: {flags}\n");
    }
    Ok(text)
}

fn restore_to_snapshot(
    parsed: &ParsedArgs,
    backup: &Backup,
    target: RestoreTarget,
) -> Result<String> {
    let path = path::absolute(parsed.text("snapshot"))?;
    ensure!(!path.exists(), "{} exists; choose another name", path.display());
    let parent = path
        .parent()
        .filter(|it| it.is_dir())
        .context("the directory for --snapshot does not exist")?;
    let export = |backend: &Backend, dir: &Path| {
        write_snapshot(backend, &dir.join("db"))?;
        Ok(rename(&dir.join("db"), &path)?)
    };
    Ok(restore_via_temp_dir(parsed, backup, target, (&placeholder_cluster()?, parent), export)?.0)
}

/// Saves the state in etcd's format.
pub(in crate::utl) fn write_snapshot(backend: &Backend, path: &Path) -> Result<()> {
    let (mut export, mut progress) = (Export::new(backend.view()?)?, Progress::new());
    let mut fill = |file: &mut fs::File| -> Result<()> {
        let mut total = None;
        loop {
            match export.step()? {
                ExportStep::Measuring => {}
                ExportStep::Bytes { bytes, remaining } => {
                    let total = *total.get_or_insert(remaining + bytes.len() as u64);
                    progress.add("writing the snapshot", bytes.len(), total)?;
                    file.write_all(&bytes)?;
                }
                ExportStep::Checksum(checksum) => return Ok(file.write_all(&checksum)?),
            }
        }
    };
    Ok(write_file(path, |file| fill(file).map_err(std::io::Error::other))?)
}

/// Restores `target` into a temporary data directory within `scratch`, and passes the directory to
/// the callback `keep`. Returns a report, and the flags that reproduce this restore.
fn restore_via_temp_dir(
    parsed: &ParsedArgs,
    backup: &Backup,
    target: RestoreTarget,
    (cluster, scratch): (&NewCluster, &Path),
    keep: impl FnOnce(&Backend, &Path) -> Result<()>,
) -> Result<(String, String)> {
    let catalog = backup.choose_generation(target)?;
    let RestoredBackup { replay, position, temp_dir, .. } =
        Restorer::new(backup, catalog, cluster, scratch).restore(target)?;
    let revision = match parsed.int64("new-revision") {
        _ if parsed.is_enabled("keep-revisions") => None,
        0 => Some(bumped_revision(backup.highest_revision())),
        given if (position.revision + 1..i64::MAX / 2).contains(&given) => Some(given),
        _ => bail!("--new-revision must be above {} and below 2^62", position.revision),
    };
    let (generation, keys) = (catalog.generation, count_keys(replay.store()));
    let term = catalog.end_marker.as_ref().map_or(0, |end| end.term);
    keep(
        &*replay.finish(
            position.command,
            Some(RecoveryMark::restore(Some(
                revision.map_or(RevisionChoice::BumpRevision(0), RevisionChoice::NewRevision),
            ))),
            term,
        )?,
        temp_dir.path(),
    )?;
    let (effect, flag) = match revision {
        Some(new) => (
            format!("The revision is now {new}; earlier ones are compacted."),
            format!("--new-revision={new}"),
        ),
        None => ("The revisions are unchanged.".to_owned(), "--keep-revisions".to_owned()),
    };
    Ok((
        format!("Restored {position} of generation {generation} (keys: {keys}).\n{effect}\n"),
        format!("--history={generation} --index={} {flag}", position.index),
    ))
}
