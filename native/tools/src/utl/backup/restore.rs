//! `backup restore`. The output is renamed into place only when it is complete.

use std::fs::{self, DirBuilder};
use std::io::Write;
use std::os::unix::fs::DirBuilderExt;
use std::path::{self, Path};

use anyhow::{Context, Result, ensure};
use coracle_backup::time;
use coracle_core::backend::Backend;
use coracle_core::recovery::{RecoveryMark, RevisionChoice};
use coracle_core::snapshot::{Export, ExportStep, NewCluster};
use coracle_ctl::args::ParsedArgs;
use coracle_native::disk::NativeDisk;

use super::restoration::{RestoredBackup, Restorer};
use super::{Backup, Progress, RestoreTarget};
use crate::utl::data_dir::{rename, write_file};
use crate::utl::restore::{cluster_from_flags, output_dirs, placeholder_cluster};
use crate::utl::revision_flags::{check_choice, choice_flag, describe_choice, revision_choice};
use crate::utl::source::count_keys;
use crate::utl::{DataDir, Failure};

pub(in crate::utl) fn restore(parsed: &ParsedArgs) -> Result<String, Failure> {
    RestoreTarget::check_time_is_quoted(parsed).map_err(Failure::arguments)?;
    let target = RestoreTarget::from_flags(parsed).map_err(Failure::arguments)?;
    let choice = revision_choice(parsed).map_err(Failure::arguments)?;
    let run = match (parsed.text("data-dir"), parsed.text("snapshot")) {
        (dir, "") if !dir.is_empty() => restore_to_data_dir,
        ("", file) if !file.is_empty() => restore_to_snapshot,
        _ => {
            return Err(Failure::arguments(
                "specify either --data-dir=DIRECTORY or --snapshot=FILE",
            ));
        }
    };
    let member_flags = [
        "initial-advertise-peer-urls",
        "initial-cluster",
        "initial-cluster-token",
        "name",
        "wal-dir",
    ];
    if let Some(flag) = member_flags.iter().find(|flag| parsed.is_set(flag))
        && parsed.text("data-dir").is_empty()
    {
        return Err(Failure::arguments(format!("--{flag} has no effect with --snapshot; omit it")));
    }
    Ok(run(parsed, &RestoreRequest { backup: Backup::from_args(parsed)?, target, choice })?)
}

struct RestoreRequest {
    backup: Backup,
    target: RestoreTarget,
    choice: Option<RevisionChoice>,
}

/// A state in a temporary data directory, which has no cluster ID yet.
struct Replayed {
    restored: RestoredBackup,
    mark: RecoveryMark,
    term: u64,
    /// The first line of the command's output.
    summary: String,
    /// The flags that reproduce this restore.
    flags: String,
}

impl RestoreRequest {
    fn replay(&self, cluster: &NewCluster, scratch: &Path) -> Result<Replayed> {
        let RestoreRequest { backup, target, choice } = self;
        let catalog = backup.choose_generation(*target)?;
        let restored = Restorer::new(backup, catalog, cluster, scratch).restore(*target)?;
        let (generation, position) = (catalog.generation, restored.position);
        let mark = backup.recovery_mark(catalog, *choice);
        check_choice(mark, position.revision)?;
        let keys = count_keys(restored.replay.store());
        let chosen = choice.map(|it| format!(" {}", choice_flag(it))).unwrap_or_default();
        Ok(Replayed {
            restored,
            mark,
            term: catalog.end_marker.as_ref().map_or(0, |end| end.term),
            summary: format!("Restored {position} of generation {generation} (keys: {keys})."),
            flags: format!("--history={generation} --index={}{chosen}", position.index),
        })
    }
}

fn restore_to_data_dir(parsed: &ParsedArgs, request: &RestoreRequest) -> Result<String> {
    DataDir::new(Path::new(parsed.text("data-dir")), None).remove_if_unused();
    let (cluster, (data_dir, wal_dir)) = (cluster_from_flags(parsed)?, output_dirs(parsed)?);
    // Two restores of the same restore point get the same cluster ID unless their cluster tokens
    // differ.
    ensure!(
        cluster.members().len() == 1 || parsed.is_set("initial-cluster-token"),
        "give all members the same new token, such as --initial-cluster-token=restored-{}, so that \
         they reject members from an earlier restore",
        time::now() / 1_000
    );
    let root = Path::new(&data_dir);
    let existed = root.exists();
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(root)
        .with_context(|| format!("cannot create {data_dir}"))?;
    let install = |Replayed { restored, mark, term, summary, flags }| -> Result<String> {
        let RestoredBackup { replay, position, temp_dir, .. } = restored;
        replay.finish(position.command, Some(mark), term)?.close()?;
        rename(&temp_dir.path().join("member"), &root.join("member"))?;
        let effect = describe_choice(mark, position.revision);
        let mut text = format!("{summary}\nThe revision is {effect}.\n");
        if cluster.members().len() > 1 {
            text += &format!("The other members need the same token and restore point: {flags}\n");
        }
        Ok(text)
    };
    let installed = request.replay(&cluster, root).and_then(install);
    // If the directory cannot be removed, it is empty and does not block the next attempt.
    let text = installed.inspect_err(|_| _ = (!existed).then(|| fs::remove_dir(root)))?;
    let _lock = NativeDisk::open_with_wal(root, &wal_dir, true)?;
    DataDir::new(root, Some(&wal_dir)).lock_out_etcd()?;
    Ok(text)
}

fn restore_to_snapshot(parsed: &ParsedArgs, request: &RestoreRequest) -> Result<String> {
    let path = path::absolute(parsed.text("snapshot"))?;
    ensure!(!path.exists(), "{} exists; choose another name", path.display());
    let parent = path
        .parent()
        .filter(|it| it.is_dir())
        .context("the directory for --snapshot does not exist")?;
    let Replayed { restored, mark, term, summary, .. } =
        request.replay(&placeholder_cluster()?, parent)?;
    let RestoredBackup { mut replay, position, temp_dir, .. } = restored;
    // etcd may restore the file, and knows no marks.
    let effect = match mark.choice {
        Some(RevisionChoice::BumpRevision(0)) => "unchanged".to_owned(),
        _ => {
            replay.raise_revision(mark, time::now())?;
            format!("now {}; earlier ones are compacted", replay.store().current_revision())
        }
    };
    let file = temp_dir.path().join("db");
    write_snapshot(&*replay.finish(position.command, None, term)?, &file)?;
    rename(&file, &path)?;
    Ok(format!("{summary}\nThe revision is {effect}.\n"))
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
