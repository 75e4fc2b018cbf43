//! Imports a snapshot of a backup into a temporary folder, and applies the logs after it.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, bail, ensure};
use coracle_api::moment::check_next_write;
use coracle_backup::catalog::{Catalog, last_moment};
use coracle_backup::destination::{Destination, Reader};
use coracle_backup::encoding::Layers;
use coracle_backup::format::{Position, Span, hex};
use coracle_backup::log_file::Decoder;
use coracle_backup::problem::Problem;
use coracle_backup::time;
use coracle_core::snapshot::{NewCluster, Replay, Sha256};
use coracle_native::disk::NativeDisk;
use tempfile::TempDir;

use super::ahead::Ahead;
use super::former_members::FormerMembers;
use super::progress::{Progress, catch_signals, is_interrupted, warn};
use super::{Backup, Target};
use crate::utl::data_dir::restore_folder;
use crate::utl::{restore, snapshot_file};

const HASH_BYTES: usize = 32;
const CANNOT_BE_READ: &str = "cannot be read";

/// A file of the backup cannot be used. Unlike after other errors, another file may help.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct BadFile(pub(super) Problem);

/// The state at one position.
pub(crate) struct Restoration {
    pub(crate) replay: Replay,
    pub(crate) position: Position,
    /// Whether the last command had a time.
    is_timed: bool,
    pub(in crate::utl) members: FormerMembers,
    /// A data directory. It is the last field, so that its files are closed before it is removed.
    pub(in crate::utl) folder: TempDir,
}

/// Called after each command.
pub(super) type Inspect<'a> = &'a mut dyn FnMut(&Restoration) -> Result<()>;

pub(in crate::utl) struct Restorer<'a> {
    backup: &'a Backup,
    catalog: &'a Catalog,
    cluster: &'a NewCluster,
    scratch: &'a Path,
    progress: Progress,
    ahead: Ahead,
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
            ahead: Ahead::new(Arc::new(backup.destination.clone())),
            intact_logs: BTreeSet::new(),
        }
    }

    /// Blames the file `name` for `cause`, unless the user or an outage has ended its download.
    fn unreadable(&self, name: &str, cause: impl Into<anyhow::Error>) -> anyhow::Error {
        let cause = cause.into();
        let from_system = cause.downcast_ref().and_then(std::io::Error::raw_os_error).is_some();
        self.blame(name, if from_system { CANNOT_BE_READ } else { "is corrupt" }, &cause)
    }

    fn blame(&self, name: &str, fault: &str, cause: &anyhow::Error) -> anyhow::Error {
        if is_interrupted() {
            return anyhow!("interrupted");
        }
        if let Err(outage) = self.backup.destination.check() {
            return outage.context(format!("cannot read {name}"));
        }
        BadFile(Problem::of_file(name, &format!("{fault} ({cause:#})"))).into()
    }

    pub(in crate::utl) fn restore(&mut self, target: Target) -> Result<Restoration> {
        let catalog = self.catalog;
        self.backup.check_key(catalog)?;
        let period =
            target.period(catalog).context("the backup does not cover that point in time")?;
        let forked = catalog.is_forked.then(|| super::list::FORKED.to_owned());
        for problem in catalog.problems().iter().map(Problem::to_string).chain(forked) {
            warn(&problem);
        }
        let mut restoration = self.import_before(period.from, target.resolve(catalog))?;
        self.advance(&mut restoration, target.resolve(catalog), period.to, &mut |_| Ok(()))?;
        ensure!(
            restoration.is_timed || !matches!(target, Target::Time(_)),
            "the writes around {target} have no timestamps, because the clock had just jumped or \
             the leader ran an older release; use --rev"
        );
        Ok(restoration)
    }

    /// Imports the newest intact snapshot before `target`, in the period that begins at `first`.
    fn import_before(&mut self, first: Position, target: Target) -> Result<Restoration> {
        let snapshots = self.catalog.snapshots.iter().rev();
        for &snapshot in snapshots.filter(|it| **it > first && target.follows(**it)) {
            match self.import(snapshot) {
                Err(error) if error.is::<BadFile>() => {
                    warn(&format!("{error}; trying an older snapshot"))
                }
                imported => return imported,
            }
        }
        let before = self.catalog.periods().iter().map(|period| period.to).rfind(|to| *to < first);
        self.import(first).map_err(|error| with_last_moment(error, before))
    }

    pub(super) fn import(&mut self, position: Position) -> Result<Restoration> {
        let folder = restore_folder(self.scratch)?;
        let path = self.fetch(position, folder.path())?;
        let database = snapshot_file::open(&path.to_string_lossy())?;
        let members = FormerMembers::of(&database)?;
        let (disk, mut progress) =
            (Arc::new(NativeDisk::open(folder.path(), true)?), Progress::new());
        restore::import(&database, disk.clone(), self.cluster, &mut |_, entry| {
            let bytes = entry.key.len() + entry.value.len();
            progress.add("importing the snapshot", bytes, database.size())
        })?;
        if path.starts_with(folder.path()) {
            std::fs::remove_file(path)?;
        }
        let replay = Replay::open(disk)?;
        if replay.store().current_revision() != position.revision {
            let name = self.catalog.snapshot_name(position);
            return Err(self.unreadable(&name, anyhow!("its revision does not match its name")));
        }
        Ok(Restoration { replay, position, is_timed: position.unix_millis != 0, members, folder })
    }

    /// Checks a snapshot, and returns its path. One that is remote or encoded goes to `folder`,
    /// which only this user can read.
    fn fetch(&mut self, position: Position, folder: &Path) -> Result<PathBuf> {
        let name = &self.catalog.snapshot_name(position);
        let mut file = self.decode(name, self.backup.destination.open(name))?;
        let is_plain = self.catalog.layers == Layers::default();
        let local = self.backup.destination.path(name).filter(|_| is_plain);
        let download = folder.join("download");
        let mut copy = local.is_none().then(|| std::fs::File::create(&download)).transpose()?;
        let (mut hash, mut buffer, mut bytes) = (Sha256::default(), Vec::new(), 0);
        while (&mut file)
            .take(1 << 20)
            .read_to_end(&mut buffer)
            .map_err(|it| self.unreadable(name, it))?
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
        let mut listed = self.catalog.end.iter().flat_map(|end| &end.snapshots);
        if hash.finish() != buffer
            || listed.any(|it| it.position == position && it.sha256 != hex(&buffer))
        {
            return Err(self.unreadable(name, anyhow!("checksum mismatch")));
        }
        Ok(local.unwrap_or(download))
    }

    /// The plain content of the file `name`, after it was `opened`.
    fn decode(&self, name: &str, opened: Result<Option<Reader>>) -> Result<Reader> {
        let file = opened.map_err(|cause| self.blame(name, CANNOT_BE_READ, &cause))?;
        let file = file.ok_or_else(|| BadFile(Problem::missing(name)))?;
        let decoded = self.catalog.layers.decode(file, self.backup.identity.as_ref());
        decoded.map_err(|it| self.unreadable(name, it))
    }

    /// Opens `log`, and begins to download those that will probably follow.
    fn open_log(&mut self, log: Span, following: &[Span]) -> Result<Decoder> {
        let catalog = self.catalog;
        let name = &catalog.log_name(log);
        let opened = self.ahead.open(name, following.iter().map(|it| catalog.log_name(*it)));
        Decoder::new(log, self.decode(name, opened)?).map_err(|it| self.unreadable(name, it))
    }

    /// Applies commands until `target`, but not beyond `last`, up to which there are logs.
    pub(super) fn advance(
        &mut self,
        state: &mut Restoration,
        target: Target,
        last: Position,
        inspect: Inspect<'_>,
    ) -> Result<()> {
        let mut failure = None;
        let all = &self.catalog.logs;
        let mut logs = all[..all.partition_point(|log| log.from.index < last.index)].iter();
        while !target.is_reached(state.position) && state.position.index < last.index {
            let at = state.position;
            // An overlapping file may replace a damaged one.
            let Some(log) = logs.find(|log| (log.from.index..log.to.index).contains(&at.index))
            else {
                return Err(with_last_moment(failure.context("the logs end too early")?, Some(at)));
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
        state: &mut Restoration,
        log: Span,
        mut decoder: Decoder,
        (target, last): (Target, Position),
        inspect: Inspect<'_>,
    ) -> Result<bool> {
        let name = &self.catalog.log_name(log);
        let mut previous = (log.from.index, log.from.command);
        while let Some((index, command)) =
            decoder.command().map_err(|it| self.unreadable(name, it))?
        {
            let (at, before) =
                (state.position, std::mem::replace(&mut previous, (index, command.id)));
            if index <= at.index {
                continue;
            }
            if before != (at.index, at.command) {
                bail!(BadFile(Problem::of_file(name, "is from a copy of the cluster")));
            }
            if target.precedes(index, command.unix_millis) {
                if let Target::Time(asked) = target {
                    check_next_write(asked, command.unix_millis, time::now())?;
                }
                return Ok(true);
            }
            let (id, unix_millis) = (command.id, at.unix_millis.max(command.unix_millis));
            state.is_timed = command.unix_millis != 0;
            state.members.apply(&command);
            state.replay.apply(index, command)?;
            let revision = state.replay.store().current_revision();
            state.position = Position { index, command: id, revision, unix_millis };
            ensure!(
                index != log.to.index || revision == log.to.revision,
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
        while decoder.command().map_err(|it| self.unreadable(name, it))?.is_some() {
            self.progress.report(|| format!("checking the log: revision {}", log.from.revision))?;
        }
        Ok(())
    }
}

pub(super) fn with_last_moment(error: anyhow::Error, last: Option<Position>) -> anyhow::Error {
    match error.downcast() {
        Ok(BadFile(problem)) => BadFile(problem.with_advice(&last_moment(last))).into(),
        Err(other) => other,
    }
}
