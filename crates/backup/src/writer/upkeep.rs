//! The work that may take long while commands are uploaded: snapshots, deletions and hashes.
//!
//! One job runs at a time, on its own thread. Its result changes the next end marker.

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};

use super::schedule::IDLE_PERIODS;
use super::turn::Turn;
use super::{Writer, retention};
use crate::catalog::{Catalog, is_before};
use crate::format::{Hash, History, Position, Snapshot};
use crate::problem::Problem;

/// A new process deletes nothing for so many [periods](super::Options::period). If its disk is a
/// copy, the original cluster has noticed that by then.
const PROBATION_PERIODS: u32 = 3 * IDLE_PERIODS;
/// All files are listed this often, to notice missing ones.
const AUDIT_PERIODS: u32 = 150;
/// The pause after a hash is this many times as long as the hash took.
const HASH_PAUSE: u32 = 200;

enum Done {
    Snapshot(Result<Snapshot>),
    Hash(Option<Hash>),
    Audit(Result<Audit>),
}

struct Audit {
    is_restorable: bool,
    /// See [`retention::expired_before`].
    expired_before: Option<u64>,
    deletion: Result<()>,
}

/// A job measures its own time, because the uploader may collect its result much later.
struct Finished {
    done: Done,
    took: Duration,
}

pub(super) struct Upkeep {
    writer: Arc<Writer>,
    job: Option<JoinHandle<Finished>>,
    /// Whether another member has written the backup since the job began.
    is_outdated: bool,
    /// The index of the oldest snapshot that the retention keeps.
    oldest: u64,
    /// The index before which the last audit was to delete files.
    deleted_before: u64,
    /// The index before which the last audit has found all files deleted by the retention.
    expired_before: u64,
    deletes_from: Duration,
    next_snapshot: Duration,
    next_audit: Duration,
    next_hash: Duration,
}

/// The end of the pause after a failed attempt that `took` so long. A destination that refuses
/// every snapshot must not keep the member's disk busy.
pub(super) fn backoff(writer: &Writer, took: Duration) -> Duration {
    writer.source.monotonic() + (took * 5).min(Duration::from_secs(600)) + writer.options.period()
}

impl Upkeep {
    pub(super) fn new(writer: Arc<Writer>) -> Upkeep {
        let now = writer.source.monotonic();
        Upkeep {
            deletes_from: now + writer.options.period() * PROBATION_PERIODS,
            writer,
            job: None,
            is_outdated: false,
            oldest: 0,
            deleted_before: 0,
            expired_before: 0,
            next_snapshot: now,
            next_audit: now,
            next_hash: now,
        }
    }

    /// This member no longer writes the history for which the current job works, or the destination
    /// is not as it has left it. Its next turn begins with an audit.
    pub(super) fn abandon(&mut self) {
        self.is_outdated = true;
        self.oldest = 0;
        self.deleted_before = 0;
        self.expired_before = 0;
        self.next_audit = Duration::ZERO;
        let errors = &mut self.writer.state().errors;
        errors.snapshot = None;
        errors.audit = None;
    }

    /// Adds the result of a finished job to the next marker, and removes expired snapshots from it.
    pub(super) fn update(&mut self, turn: &mut Turn) {
        if let Some(job) = self.job.take_if(|job| job.is_finished())
            && !self.is_outdated
        {
            let done = Done::Snapshot(Err(anyhow!("a job has panicked")));
            self.finish(job.join().unwrap_or(Finished { done, took: Duration::ZERO }), turn);
        }
        let source = &self.writer.source;
        let snapshots = &mut turn.end.snapshots;
        // An earlier writer may have deleted these without being able to replace its marker.
        let expired = snapshots.partition_point(|it| it.position.index < self.expired_before);
        snapshots.drain(..expired.min(snapshots.len().saturating_sub(1)));
        if source.monotonic() >= self.deletes_from
            && let Some(now) = source.trusted_time()
            && let Some(needed) = retention::oldest_needed(snapshots, now, self.writer.options)
        {
            snapshots.drain(..needed);
            self.oldest = snapshots[0].position.index;
        }
    }

    fn finish(&mut self, Finished { done, took }: Finished, turn: &mut Turn) {
        let writer = self.writer.clone();
        match done {
            Done::Snapshot(Ok(snapshot)) => {
                turn.end.snapshots.push(snapshot);
                turn.end.snapshots.sort_by_key(|snapshot| snapshot.position);
                turn.is_broken = false;
                turn.needs_room = false;
                writer.state().errors.snapshot = None;
            }
            Done::Snapshot(Err(error)) => {
                self.next_snapshot = backoff(&writer, took);
                turn.needs_room = true;
                let error = writer.failed(&error.context("cannot save a snapshot"));
                writer.state().errors.snapshot = Some(error);
            }
            Done::Hash(hash) => {
                turn.end.hash = hash.or(turn.end.hash);
                let pause = (took * HASH_PAUSE).max(writer.options.period());
                self.next_hash = writer.source.monotonic() + pause;
            }
            Done::Audit(Ok(Audit { is_restorable, expired_before, deletion })) => {
                self.expired_before = expired_before.unwrap_or(0);
                let error = deletion.err().map(|error| writer.failed(&error));
                writer.state().errors.audit = error;
                if !is_restorable && !turn.is_broken {
                    let lost = anyhow!("files are lost that the newest writes need");
                    let error = writer.failed(&lost);
                    writer.state().errors.snapshot = Some(error);
                    turn.is_broken = true;
                }
            }
            Done::Audit(Err(error)) => {
                self.next_audit = backoff(&writer, took) + writer.options.period();
                let error = writer.failed(&error);
                writer.state().errors.audit = Some(error);
            }
        }
    }

    /// Starts the most urgent job, if one is due and none runs.
    pub(super) fn start(&mut self, turn: &Turn) {
        if self.job.is_some() {
            return;
        }
        let now = self.writer.source.monotonic();
        let options = self.writer.options;
        let history = turn.history;
        let position = turn.end.position;
        let is_old = |last: &Snapshot| {
            let age = self.writer.source.trusted_time().map(|it| it.abs_diff(last.taken_millis));
            last.position.index < position.index
                && age.is_some_and(|age| Duration::from_millis(age) >= options.snapshot_interval)
        };
        let needs_snapshot = turn.is_broken || turn.end.snapshots.last().is_none_or(is_old);
        if !needs_snapshot {
            self.writer.state().errors.snapshot = None;
        }
        let oldest = turn.deletable_before(self.oldest);
        if now >= self.next_audit || oldest > self.deleted_before {
            self.next_audit = now + options.period() * AUDIT_PERIODS;
            self.deleted_before = oldest;
            self.spawn(move |writer| Done::Audit(audit(writer, history, position, oldest)));
        } else if needs_snapshot && now >= self.next_snapshot {
            self.spawn(move |writer| {
                let begun = writer.source.snapshot();
                Done::Snapshot(
                    begun.and_then(|(at, export)| writer.put_snapshot(history, at, export)),
                )
            });
        } else if now >= self.next_hash
            && turn.end.hash.is_none_or(|it| it.revision < position.revision)
        {
            // A compaction may have removed that revision; a later job hashes another one.
            self.spawn(move |writer| Done::Hash(writer.source.hash(position.revision).ok()));
        }
    }

    fn spawn(&mut self, job: impl FnOnce(&Writer) -> Done + Send + 'static) {
        let writer = self.writer.clone();
        let timed = move || {
            let began = writer.source.monotonic();
            Finished { done: job(&writer), took: writer.source.monotonic() - began }
        };
        match thread::Builder::new().name("backup-upkeep".to_owned()).spawn(timed) {
            Ok(job) => {
                self.job = Some(job);
                self.is_outdated = false;
            }
            Err(error) => _ = self.writer.failed(&error.into()),
        }
    }

    #[cfg(test)]
    pub(super) fn is_working(&self) -> bool {
        self.job.as_ref().is_some_and(|job| !job.is_finished())
    }

    /// Waits for the current job.
    pub(super) fn join(self) {
        // The next writer repeats it.
        _ = self.job.map(JoinHandle::join);
    }
}

/// Checks that `position` can be restored, and only then deletes what is before the entry `oldest`.
fn audit(writer: &Writer, history: History, position: Position, oldest: u64) -> Result<Audit> {
    let catalog = Catalog::read(&*writer.destination, history)?;
    let now = writer.source.trusted_time();
    let expired_before =
        now.and_then(|now| retention::expired_before(&catalog, now, writer.options));
    let has_expired = |problem: &Problem| {
        let file = problem.missing_file().zip(expired_before);
        file.is_some_and(|(path, index)| is_before(path, index))
    };
    for problem in catalog.problems().iter().filter(|problem| !has_expired(problem)) {
        tracing::warn!(problem = problem.to_string(), "the backup has lost a file");
    }
    let is_restorable = catalog.periods().iter().any(|it| it.to.index >= position.index);
    let deletion = match is_restorable {
        true => retention::delete_before(&*writer.destination, &catalog, oldest)
            .context("expired files stay; permit deletions, or set --backup-retention=0"),
        false => Ok(()),
    };
    Ok(Audit { is_restorable, expired_before, deletion })
}
