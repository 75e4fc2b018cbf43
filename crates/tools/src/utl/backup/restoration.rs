//! Imports a snapshot of a backup into a temporary folder, and applies the logs after it.

use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, bail, ensure};
use coracle_api::moment::check_next_write;
use coracle_backup::catalog::{Catalog, last_moment};
use coracle_backup::destination::Destination;
use coracle_backup::format::{Position, Span, hex};
use coracle_backup::log_file::Decoder;
use coracle_backup::time;
use coracle_core::snapshot::{NewCluster, Replay, Sha256};
use coracle_native::disk::NativeDisk;
use tempfile::TempDir;

use super::progress::{Progress, catch_signals, is_interrupted};
use super::{Backup, Target};
use crate::utl::data_dir::restore_folder;
use crate::utl::{print_error, restore, snapshot_file};

const HASH_BYTES: usize = 32;

/// A file of the backup cannot be used. Unlike after other errors, another file may help.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct BadFile(pub(super) String);

fn unreadable(name: &str, cause: impl Into<anyhow::Error>) -> anyhow::Error {
    let cause = cause.into();
    let kind = if cause.is::<std::io::Error>() { "cannot be read" } else { "is damaged" };
    if is_interrupted() {
        anyhow!("interrupted")
    } else {
        BadFile(format!("{name} {kind} ({cause:#})")).into()
    }
}

/// The state at one position.
pub(crate) struct Restoration {
    pub(crate) replay: Replay,
    pub(crate) position: Position,
    /// Whether the last command had a time.
    is_timed: bool,
    /// A data directory. It is the last field, so that its files are closed before it is removed.
    pub(super) folder: TempDir,
}

/// Called after each command.
pub(super) type Inspect<'a> = &'a mut dyn FnMut(&Restoration) -> Result<()>;

pub(super) struct Restorer<'a> {
    destination: &'a dyn Destination,
    catalog: &'a Catalog,
    cluster: &'a NewCluster,
    scratch: &'a Path,
    progress: Progress,
}

impl<'a> Restorer<'a> {
    pub(super) fn new(
        backup: &'a Backup,
        catalog: &'a Catalog,
        cluster: &'a NewCluster,
        scratch: &'a Path,
    ) -> Self {
        catch_signals();
        Restorer {
            destination: &*backup.destination,
            catalog,
            cluster,
            scratch,
            progress: Progress::new(),
        }
    }

    pub(super) fn restore(&mut self, target: Target) -> Result<Restoration> {
        let catalog = self.catalog;
        let period = target.period(catalog).context("the backup does not have that moment")?;
        let forked = catalog.is_forked.then(|| super::list::FORKED.to_owned());
        for problem in catalog.problems().into_iter().chain(forked) {
            print_error(&format!("Warning: {problem}"));
        }
        let mut restoration = self.import_before(period.from, target.resolve(catalog))?;
        self.advance(&mut restoration, target.resolve(catalog), period.to, &mut |_| Ok(()))?;
        ensure!(
            restoration.is_timed || !matches!(target, Target::Time(_)),
            "the writes around {target} have no times, because the leader ran an older release; \
             use --rev"
        );
        Ok(restoration)
    }

    /// Imports the newest intact snapshot before `target`, in the period that begins at `first`.
    fn import_before(&mut self, first: Position, target: Target) -> Result<Restoration> {
        let snapshots = self.catalog.snapshots.iter().rev();
        for &snapshot in snapshots.filter(|it| **it > first && target.follows(**it)) {
            match self.import(snapshot) {
                Err(error) if error.is::<BadFile>() => {
                    print_error(&format!("Warning: {error}; trying an older snapshot"))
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
        let (disk, mut progress) =
            (Arc::new(NativeDisk::open(folder.path(), true)?), Progress::new());
        let mut report = |bytes| progress.add("importing the snapshot", bytes, database.size());
        restore::import(&database, disk.clone(), self.cluster, &mut report)?;
        if path.starts_with(folder.path()) {
            std::fs::remove_file(path)?;
        }
        let replay = Replay::open(disk)?;
        if replay.store().current_revision() != position.revision {
            let name = self.catalog.history.snapshot(position);
            return Err(unreadable(&name, anyhow!("it has another revision than its name")));
        }
        Ok(Restoration { replay, position, is_timed: position.unix_millis != 0, folder })
    }

    /// Checks a snapshot, and returns its path. A remote one is downloaded to `folder`.
    fn fetch(&mut self, position: Position, folder: &Path) -> Result<PathBuf> {
        let name = &self.catalog.history.snapshot(position);
        let (mut file, local, download) =
            (self.open(name)?, self.destination.path(name), folder.join("download"));
        let mut copy = local.is_none().then(|| std::fs::File::create(&download)).transpose()?;
        let (mut hash, mut buffer, mut bytes) = (Sha256::default(), Vec::new(), 0);
        while (&mut file)
            .take(1 << 20)
            .read_to_end(&mut buffer)
            .map_err(|it| unreadable(name, it))?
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
            return Err(unreadable(name, anyhow!("its checksum is wrong")));
        }
        Ok(local.unwrap_or(download))
    }

    fn open(&self, name: &str) -> Result<Box<dyn Read>> {
        let file = self.destination.open(name).with_context(|| format!("cannot read {name}"))?;
        Ok(file.ok_or_else(|| BadFile(format!("{name} is missing")))?)
    }

    /// Applies commands until `target`, but not beyond `last`, up to which there are logs.
    pub(super) fn advance(
        &mut self,
        state: &mut Restoration,
        target: Target,
        last: Position,
        inspect: Inspect<'_>,
    ) -> Result<()> {
        let (mut failure, mut logs) = (None, self.catalog.logs.iter());
        while !target.is_reached(state.position) && state.position.index < last.index {
            let at = state.position;
            // An overlapping file may replace a damaged one.
            let Some(log) = logs.find(|log| (log.from.index..log.to.index).contains(&at.index))
            else {
                return Err(with_last_moment(failure.context("the logs end too early")?, Some(at)));
            };
            match self.apply(state, *log, target, last, inspect) {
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
        target: Target,
        last: Position,
        inspect: Inspect<'_>,
    ) -> Result<bool> {
        let name = &self.catalog.history.log(log);
        let mut decoder = Decoder::new(log, self.open(name)?).map_err(|it| unreadable(name, it))?;
        let mut previous = (log.from.index, log.from.command);
        while let Some((index, command)) = decoder.command().map_err(|it| unreadable(name, it))? {
            let (at, before) =
                (state.position, std::mem::replace(&mut previous, (index, command.id)));
            if index <= at.index {
                continue;
            }
            if before != (at.index, at.command) {
                bail!(BadFile(format!("{name} is from a copy of the cluster")));
            }
            if target.precedes(index, command.unix_millis) {
                if let Target::Time(asked) = target {
                    check_next_write(asked, command.unix_millis, time::now())?;
                }
                return Ok(true);
            }
            let (id, unix_millis) = (command.id, at.unix_millis.max(command.unix_millis));
            state.is_timed = command.unix_millis != 0;
            state.replay.apply(index, command)?;
            let revision = state.replay.store().current_revision();
            state.position = Position { index, command: id, revision, unix_millis };
            ensure!(
                index != log.to.index || revision == log.to.revision,
                "{name} has led to revision {revision}, not to that in its name"
            );
            inspect(state)?;
            if target.is_reached(state.position) {
                return Ok(true);
            }
            self.progress
                .report(|| format!("applying the log: revision {revision} of {}", last.revision))?;
        }
        Ok(false)
    }

    /// Reads a whole log without applying it.
    pub(super) fn check_log(&mut self, log: Span) -> Result<()> {
        let name = &self.catalog.history.log(log);
        let mut decoder = Decoder::new(log, self.open(name)?).map_err(|it| unreadable(name, it))?;
        while decoder.command().map_err(|it| unreadable(name, it))?.is_some() {
            self.progress.report(|| format!("checking the log: revision {}", log.from.revision))?;
        }
        Ok(())
    }
}

pub(super) fn with_last_moment(error: anyhow::Error, last: Option<Position>) -> anyhow::Error {
    match error.downcast() {
        Ok(BadFile(text)) => BadFile(format!("{text}; {}", last_moment(last))).into(),
        Err(other) => other,
    }
}
