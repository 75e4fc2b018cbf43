//! Imports a backup's snapshot into a temporary directory, and replays the logs after it.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, bail, ensure};
use base16ct::lower::encode_string as hex;
use coracle_api::moment::check_next_write;
use coracle_backup::catalog::{Catalog, last_restore_point_advice};
use coracle_backup::destination::{Destination, Reader};
use coracle_backup::encoding::EncodingLayers;
use coracle_backup::format::{Position, Span};
use coracle_backup::log_file::Decoder;
use coracle_backup::problem::Problem;
use coracle_backup::time;
use coracle_core::snapshot::{BackupReplay, NewCluster, Sha256};
use coracle_native::disk::NativeDisk;
use tempfile::TempDir;

use super::former_members::FormerMembers;
use super::prefetch::Prefetcher;
use super::progress::{Progress, catch_signals, is_interrupted, warn};
use super::{Backup, RestoreTarget};
use crate::utl::data_dir::create_restore_dir;
use crate::utl::{restore, snapshot_file};

const HASH_BYTES: usize = 32;
const CANNOT_BE_READ: &str = "cannot be read";

/// An error caused by one unusable file of the backup. Unlike other errors, it may be avoided by
/// using another file.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct BadFile(pub(super) Problem);

/// The restored state at one position of the backup.
pub(crate) struct RestoredBackup {
    pub(crate) replay: BackupReplay,
    pub(crate) position: Position,
    /// Whether the last applied command had a timestamp.
    has_timestamp: bool,
    pub(in crate::utl) members: FormerMembers,
    /// The temporary data directory. It is the last field, so that its files are closed before it
    /// is removed.
    pub(in crate::utl) temp_dir: TempDir,
}

/// A callback that runs after each applied command.
pub(super) type CommandHook<'a> = &'a mut dyn FnMut(&RestoredBackup) -> Result<()>;

pub(in crate::utl) struct Restorer<'a> {
    backup: &'a Backup,
    catalog: &'a Catalog,
    cluster: &'a NewCluster,
    scratch: &'a Path,
    progress: Progress,
    prefetcher: Prefetcher,
    /// The logs that were read to their end, and so are intact.
    pub(super) intact_logs: BTreeSet<Span>,
}

impl<'a> Restorer<'a> {
    pub(in crate::utl) fn new(
        backup: &'a Backup,
        catalog: &'a Catalog,
        cluster: &'a NewCluster,
        scratch: &'a Path,
    ) -> Self {
        catch_signals();
        Restorer {
            backup,
            catalog,
            cluster,
            scratch,
            progress: Progress::new(),
            prefetcher: Prefetcher::new(Arc::new(backup.destination.clone())),
            intact_logs: BTreeSet::new(),
        }
    }

    /// Attributes `cause` to the file `name`, unless the user or an outage interrupted its
    /// download.
    fn read_error(&self, name: &str, cause: impl Into<anyhow::Error>) -> anyhow::Error {
        let cause = cause.into();
        let from_system = cause.downcast_ref().and_then(std::io::Error::raw_os_error).is_some();
        self.file_error(name, if from_system { CANNOT_BE_READ } else { "is corrupt" }, &cause)
    }

    fn file_error(&self, name: &str, fault: &str, cause: &anyhow::Error) -> anyhow::Error {
        if is_interrupted() {
            return anyhow!("interrupted");
        }
        if let Err(outage) = self.backup.destination.check() {
            return outage.context(format!("cannot read {name}"));
        }
        BadFile(Problem::in_file(name, &format!("{fault} ({cause:#})"))).into()
    }

    pub(in crate::utl) fn restore(&mut self, target: RestoreTarget) -> Result<RestoredBackup> {
        let catalog = self.catalog;
        self.backup.check_key(catalog)?;
        let period = target
            .containing_span(catalog)
            .context("the backup does not cover that point in time")?;
        let forked = catalog.is_forked.then(|| super::list::FORKED_NOTICE.to_owned());
        for problem in catalog.problems().iter().map(Problem::to_string).chain(forked) {
            warn(&problem);
        }
        let mut restored = self.import_before(period.from, target.resolve(catalog))?;
        self.replay_to(&mut restored, target.resolve(catalog), period.to, &mut |_| Ok(()))?;
        ensure!(
            restored.has_timestamp || !matches!(target, RestoreTarget::Time(_)),
            "the writes around {target} have no timestamps, because the clock had just jumped or \
             the leader ran a release before 0.3.0; use --rev"
        );
        if let RestoreTarget::Revision(revision) = target {
            let reached = restored.position.revision;
            ensure!(
                reached == revision,
                "cannot restore {target}: a recovery or a reseed raised the revision past it, to \
                 {reached}"
            );
        }
        Ok(restored)
    }

    /// Imports the newest intact snapshot before `target`, in the restorable span that starts at
    /// `first`.
    fn import_before(&mut self, first: Position, target: RestoreTarget) -> Result<RestoredBackup> {
        let snapshots = self.catalog.snapshots.iter().rev();
        for &snapshot in snapshots.filter(|it| **it > first && target.can_start_from(**it)) {
            match self.import(snapshot) {
                Err(error) if error.is::<BadFile>() => {
                    warn(&format!("{error}; trying an older snapshot"))
                }
                imported => return imported,
            }
        }
        let before =
            self.catalog.restorable_spans().iter().map(|period| period.to).rfind(|to| *to < first);
        self.import(first).map_err(|error| with_last_restore_point(error, before))
    }

    pub(super) fn import(&mut self, position: Position) -> Result<RestoredBackup> {
        let temp_dir = create_restore_dir(self.scratch)?;
        let path = self.fetch(position, temp_dir.path())?;
        let database = snapshot_file::open(&path.to_string_lossy())?;
        let members = FormerMembers::from_snapshot(&database)?;
        let (disk, mut progress) =
            (Arc::new(NativeDisk::open(temp_dir.path(), true)?), Progress::new());
        restore::import(&database, disk.clone(), self.cluster, &mut |_, entry| {
            let bytes = entry.key.len() + entry.value.len();
            progress.add("importing the snapshot", bytes, database.size())
        })?;
        if path.starts_with(temp_dir.path()) {
            std::fs::remove_file(path)?;
        }
        let replay = BackupReplay::open(disk)?;
        if replay.store().current_revision() != position.revision {
            let name = self.catalog.snapshot_name(position);
            return Err(self.read_error(&name, anyhow!("its revision does not match its name")));
        }
        Ok(RestoredBackup {
            replay,
            position,
            has_timestamp: position.unix_millis != 0,
            members,
            temp_dir,
        })
    }

    /// Verifies a snapshot, and returns its path. A remote or encoded one is first written to
    /// `temp_dir`, which only this user can read.
    fn fetch(&mut self, position: Position, temp_dir: &Path) -> Result<PathBuf> {
        let name = &self.catalog.snapshot_name(position);
        let mut file = self.decode(name, self.backup.destination.open(name))?;
        let is_plain = self.catalog.layers == EncodingLayers::default();
        let local = self.backup.destination.path(name).filter(|_| is_plain);
        let download = temp_dir.join("download");
        let mut copy = local.is_none().then(|| std::fs::File::create(&download)).transpose()?;
        let (mut hash, mut buffer, mut bytes) = (Sha256::default(), Vec::new(), 0);
        while (&mut file)
            .take(1 << 20)
            .read_to_end(&mut buffer)
            .map_err(|it| self.read_error(name, it))?
            > 0
        {
            // The last bytes that were read may be the checksum.
            let content = buffer.drain(..buffer.len().saturating_sub(HASH_BYTES));
            hash.update(content.as_slice());
            copy.iter_mut().try_for_each(|copy| copy.write_all(content.as_slice()))?;
            bytes += content.len() as u64;
            self.progress.report(|| {
                format!("reading the snapshot: {}", coracle_api::humanize::humanize_bytes(bytes))
            })?;
        }
        let mut listed = self.catalog.end_marker.iter().flat_map(|end| &end.snapshots);
        if hash.finish() != buffer
            || listed.any(|it| it.position == position && it.sha256 != hex(&buffer))
        {
            return Err(self.read_error(name, anyhow!("checksum mismatch")));
        }
        Ok(local.unwrap_or(download))
    }

    /// Returns a reader for the decoded content of the file `name`, given the result of opening it.
    fn decode(&self, name: &str, opened: Result<Option<Reader>>) -> Result<Reader> {
        let file = opened.map_err(|cause| self.file_error(name, CANNOT_BE_READ, &cause))?;
        let file = file.ok_or_else(|| BadFile(Problem::missing(name)))?;
        let decoded = self.catalog.layers.decode(file, self.backup.identity.as_ref());
        decoded.map_err(|it| self.read_error(name, it))
    }

    /// Opens `log`, and starts prefetching the logs in `following`.
    fn open_log(&mut self, log: Span, following: &[Span]) -> Result<Decoder> {
        let catalog = self.catalog;
        let name = &catalog.log_name(log);
        let opened = self.prefetcher.open(name, following.iter().map(|it| catalog.log_name(*it)));
        Decoder::new(log, self.decode(name, opened)?).map_err(|it| self.read_error(name, it))
    }

    /// Applies commands until `target`, but not beyond `last`, where the logs end.
    pub(super) fn replay_to(
        &mut self,
        state: &mut RestoredBackup,
        target: RestoreTarget,
        last: Position,
        inspect: CommandHook<'_>,
    ) -> Result<()> {
        let mut failure = None;
        let all = &self.catalog.logs;
        let mut logs = all[..all.partition_point(|log| log.from.index < last.index)].iter();
        while !target.is_reached(state.position) && state.position.index < last.index {
            let at = state.position;
            // An overlapping file may replace a corrupt one.
            let Some(log) = logs.find(|log| (log.from.index..log.to.index).contains(&at.index))
            else {
                return Err(with_last_restore_point(
                    failure.context("the logs end too early")?,
                    Some(at),
                ));
            };
            let opened = self.open_log(*log, logs.as_slice());
            match opened.and_then(|it| self.apply(state, *log, it, (target, last), inspect)) {
                Ok(true) => break,
                Ok(false) => {}
                Err(error) if error.is::<BadFile>() => failure = Some(error),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Applies the new commands of one file. Returns whether it has reached `target`.
    fn apply(
        &mut self,
        state: &mut RestoredBackup,
        log: Span,
        mut decoder: Decoder,
        (target, last): (RestoreTarget, Position),
        inspect: CommandHook<'_>,
    ) -> Result<bool> {
        let name = &self.catalog.log_name(log);
        let mut previous = (log.from.index, log.from.command);
        while let Some((index, mut command)) =
            decoder.next_command().map_err(|it| self.read_error(name, it))?
        {
            let (at, before) =
                (state.position, std::mem::replace(&mut previous, (index, command.id)));
            if index <= at.index {
                continue;
            }
            if before != (at.index, at.command) {
                bail!(BadFile(Problem::in_file(name, "is from a copy of the cluster")));
            }
            if target.precedes(index, command.unix_millis) {
                if let RestoreTarget::Time(requested) = target {
                    check_next_write(requested, command.unix_millis, time::now())?;
                }
                return Ok(true);
            }
            let (id, unix_millis) = (command.id, at.unix_millis.max(command.unix_millis));
            state.has_timestamp = command.unix_millis != 0;
            state.members.apply(&command);
            let mut last_revision = log.to.revision;
            if let RestoreTarget::Revision(revision) = target {
                BackupReplay::truncate(&mut command, revision);
                last_revision = last_revision.min(revision);
            }
            state.replay.apply(index, command)?;
            let revision = state.replay.store().current_revision();
            state.position = Position { index, command: id, revision, unix_millis };
            ensure!(
                index != log.to.index || [last_revision, log.to.revision].contains(&revision),
                "{name} produced revision {revision}, which does not match its name"
            );
            inspect(state)?;
            if target.is_reached(state.position) {
                return Ok(true);
            }
            self.progress
                .report(|| format!("applying the log: revision {revision} of {}", last.revision))?;
        }
        self.intact_logs.insert(log);
        Ok(false)
    }

    /// Reads a whole log without applying it.
    pub(super) fn check_log(&mut self, log: Span, following: &[Span]) -> Result<()> {
        let name = &self.catalog.log_name(log);
        let mut decoder = self.open_log(log, following)?;
        while decoder.next_command().map_err(|it| self.read_error(name, it))?.is_some() {
            self.progress.report(|| format!("checking the log: revision {}", log.from.revision))?;
        }
        Ok(())
    }
}

pub(super) fn with_last_restore_point(
    error: anyhow::Error,
    last: Option<Position>,
) -> anyhow::Error {
    match error.downcast() {
        Ok(BadFile(problem)) => {
            BadFile(problem.with_advice(&last_restore_point_advice(last))).into()
        }
        Err(other) => other,
    }
}
