//! The work that may take long while commands are uploaded: snapshots, deletions and hashes.
//!
//! One job runs at a time, on its own thread. Its result changes the next end marker.

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};

use super::{Writer, retention};
use crate::catalog::Catalog;
use crate::format::{End, Hash, History, Snapshot};

/// The following three are multiples of [`Options::period`](super::Options). An idle writer looks
/// at the end markers this often.
pub(super) const IDLE_PERIODS: u32 = 8;
/// A new process deletes nothing for so long. If its disk is a copy, the original cluster has
/// noticed that by then.
const PROBATION_PERIODS: u32 = 3 * IDLE_PERIODS;
/// All files are listed this often, to notice missing ones.
const AUDIT_PERIODS: u32 = 150;
/// The pause after a hash is this many times as long as the hash took.
const HASH_PAUSE: u32 = 200;

enum Done {
    Snapshot(Snapshot),
    Hash(Option<Hash>, Duration),
    Audit { is_restorable: bool },
}

pub(super) struct Upkeep {
    writer: Arc<Writer>,
    job: Option<(JoinHandle<Result<Done>>, Instant)>,
    /// Whether another member has written the backup since the job began.
    is_outdated: bool,
    needs_snapshot: bool,
    /// The index of the oldest snapshot that the retention keeps.
    oldest: u64,
    deletes_from: Instant,
    next_job: Instant,
    next_audit: Instant,
    next_hash: Instant,
}

/// The pause after a failed attempt that began at `began`. A destination that refuses every
/// snapshot must not keep the member's disk busy.
pub(super) fn backoff(writer: &Writer, began: Instant) -> Duration {
    (began.elapsed() * 5).min(Duration::from_secs(600)) + writer.options.period()
}

impl Upkeep {
    pub(super) fn new(writer: Arc<Writer>) -> Upkeep {
        let now = Instant::now();
        Upkeep {
            deletes_from: now + writer.options.period() * PROBATION_PERIODS,
            writer,
            job: None,
            is_outdated: false,
            needs_snapshot: false,
            oldest: 0,
            next_job: now,
            next_audit: now,
            next_hash: now,
        }
    }

    /// This member no longer writes the history for which the current job works.
    pub(super) fn abandon(&mut self) {
        (self.is_outdated, self.needs_snapshot, self.oldest) = (true, false, 0);
        self.writer.state().upkeep_error = None;
    }

    /// Adds the result of a finished job to `end`, and removes expired snapshots from it.
    pub(super) fn update(&mut self, end: &mut End) {
        if let Some((job, began)) = self.job.take_if(|(job, _)| job.is_finished())
            && !self.is_outdated
        {
            let done = job.join().unwrap_or_else(|_| Err(anyhow!("a job has panicked")));
            let error = done.as_ref().err().map(|error| self.writer.failed(error));
            self.writer.state().upkeep_error = error;
            match done {
                Ok(Done::Snapshot(snapshot)) => {
                    end.snapshots.push(snapshot);
                    end.snapshots.sort_by_key(|snapshot| snapshot.position);
                    self.needs_snapshot = false;
                }
                Ok(Done::Hash(hash, took)) => {
                    end.hash = hash.or(end.hash);
                    self.next_hash = began + (took * HASH_PAUSE).max(self.writer.options.period());
                }
                Ok(Done::Audit { is_restorable }) => self.needs_snapshot = !is_restorable,
                Err(_) => self.next_job = Instant::now() + backoff(&self.writer, began),
            }
        }
        let (now, retention) = (self.writer.source.cluster_time(), self.writer.options.retention);
        if Instant::now() >= self.deletes_from
            && let Some(needed) = retention::oldest_needed(&end.snapshots, now, retention)
        {
            end.snapshots.drain(..needed);
            let oldest = end.snapshots[0].position.index;
            if std::mem::replace(&mut self.oldest, oldest) != oldest {
                self.next_audit = Instant::now();
            }
        }
    }

    /// Starts the most urgent job, if one is due and none runs.
    pub(super) fn start(&mut self, history: History, end: &End) {
        let (now, options, position) = (Instant::now(), self.writer.options, end.position);
        if self.job.is_some() || now < self.next_job {
            return;
        }
        let is_old = |last: &Snapshot| {
            let age = self.writer.source.cluster_time().abs_diff(last.taken_millis);
            last.position.index < position.index
                && Duration::from_millis(age) >= options.snapshot_interval
        };
        if now >= self.next_audit {
            self.next_audit = now + options.period() * AUDIT_PERIODS;
            let oldest = self.oldest;
            self.spawn(move |writer| {
                let catalog = Catalog::read(&*writer.destination, history)?;
                for problem in catalog.problems() {
                    tracing::warn!(problem, "the backup has lost a file");
                }
                let is_restorable =
                    catalog.periods().iter().any(|it| it.to.index >= position.index);
                if is_restorable {
                    retention::delete_before(&*writer.destination, &catalog, oldest)?;
                }
                Ok(Done::Audit { is_restorable })
            });
        } else if self.needs_snapshot || end.snapshots.last().is_none_or(is_old) {
            self.spawn(move |writer| {
                let (position, export) = writer.source.snapshot()?;
                writer.put_snapshot(history, position, export).map(Done::Snapshot)
            });
        } else if now >= self.next_hash && end.hash.is_none_or(|it| it.revision < position.revision)
        {
            // A compaction may have removed that revision; a later job hashes another one.
            self.spawn(move |writer| {
                Ok(Done::Hash(writer.source.hash(position.revision).ok(), now.elapsed()))
            });
        }
    }

    fn spawn(&mut self, job: impl FnOnce(&Writer) -> Result<Done> + Send + 'static) {
        let (writer, thread) =
            (self.writer.clone(), thread::Builder::new().name("backup-upkeep".to_owned()));
        match thread.spawn(move || job(&writer)) {
            Ok(job) => (self.job, self.is_outdated) = (Some((job, Instant::now())), false),
            Err(error) => _ = self.writer.failed(&error.into()),
        }
    }

    /// Waits for the current job.
    pub(super) fn join(self) {
        // The next writer repeats it.
        _ = self.job.map(|(job, _)| job.join());
    }
}
