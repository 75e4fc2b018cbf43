//! The work that may take long while commands are uploaded: snapshots, deletions, hashes, and
//! asking the other members for their retentions.
//!
//! One job runs at a time, on its own thread. Its result changes the next end marker.

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};

use super::schedule::IDLE_PERIODS;
use super::turn::Turn;
use super::{Options, OtherRetention, Writer, retention};
use crate::catalog::{Catalog, is_before};
use crate::format::{End, Hash, History, Snapshot};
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
    Retentions(Vec<OtherRetention>),
}

struct Audit {
    is_restorable: bool,
    /// See [`retention::expired_before`].
    expired_before: Option<u64>,
    losses: Vec<String>,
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
    next_survey: Duration,
    /// The cluster's retention, once the members have told theirs in this turn.
    retention_millis: Option<u64>,
    /// The retention of the last message in the log, which may have been that it is unknown.
    announced: Option<Option<u64>>,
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
            next_survey: now,
            retention_millis: None,
            announced: None,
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
        self.next_survey = Duration::ZERO;
        self.retention_millis = None;
        let mut state = self.writer.state();
        state.errors.snapshot = None;
        state.errors.audit = None;
        state.losses.clear();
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
            && let Some(needed) = retention::oldest_needed(snapshots, now, self.options())
        {
            assert!(
                snapshots.len() - needed >= retention::KEPT_SNAPSHOTS,
                "too few snapshots stay"
            );
            snapshots.drain(..needed);
            self.oldest = snapshots[0].position.index;
        }
    }

    /// With the cluster's retention. While that is unknown, everything is kept.
    fn options(&self) -> Options {
        let retention = Duration::from_millis(self.retention_millis.unwrap_or(0));
        Options { retention, ..self.writer.options }
    }

    fn adopt(&mut self, others: &[OtherRetention], turn: &mut Turn) {
        let own = self.writer.options.retention_millis();
        let agreed = retention::agree(turn.end.retention_millis, own, others);
        if agreed != self.retention_millis {
            // Files that have not been deleted yet may be needed again.
            self.oldest = 0;
        }
        self.retention_millis = agreed;
        turn.end.retention_millis = agreed;
        if self.announced.replace(agreed) == Some(agreed) {
            return;
        }
        match agreed.map(retention::describe) {
            Some(retention) if agreed == Some(own) => {
                tracing::info!(retention, "the backup keeps this retention");
            }
            Some(retention) => tracing::warn!(
                retention,
                own = retention::describe(own),
                "another member has a longer --backup-retention, which counts"
            ),
            None => tracing::info!(
                "no files of the backup expire until all members run this release, and have told \
                 their --backup-retention"
            ),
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
            Done::Retentions(others) => self.adopt(&others, turn),
            Done::Audit(Ok(Audit { is_restorable, expired_before, losses, deletion })) => {
                writer.state().losses = losses;
                self.expired_before = expired_before.unwrap_or(0);
                let error = deletion.err().map(|error| writer.failed(&error));
                writer.state().errors.audit = error;
                if !is_restorable && !turn.is_broken {
                    let lost = anyhow!("files needed for the newest writes are lost");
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
        let options = self.options();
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
        if now >= self.next_survey {
            self.next_survey = now + options.period() * IDLE_PERIODS;
            self.spawn(|writer| Done::Retentions(writer.source.retentions()));
        } else if now >= self.next_audit || oldest > self.deleted_before {
            self.next_audit = now + options.period() * AUDIT_PERIODS;
            self.deleted_before = oldest;
            let end = turn.end.clone();
            self.spawn(move |writer| Done::Audit(audit(writer, history, &end, oldest, options)));
        } else if needs_snapshot && now >= self.next_snapshot {
            let encoding = turn.end.encoding.clone();
            self.spawn(move |writer| {
                let put = |(at, export)| writer.put_snapshot(history, &encoding, at, export);
                Done::Snapshot(writer.source.snapshot().and_then(put))
            });
        } else if now >= self.next_hash
            && turn.end.hash.is_none_or(|it| it.revision < position.revision)
        {
            // A compaction may have removed that revision; a later job hashes another one.
            self.spawn(move |writer| Done::Hash(writer.source.hash(position.revision).ok()));
        }
    }

    fn spawn(&mut self, job: impl FnOnce(&Writer) -> Done + Send + 'static) {
        assert!(self.job.is_none(), "only one job runs at a time");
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

/// Checks that `end` can be restored, and only then deletes what is before the entry `oldest`.
fn audit(
    writer: &Writer,
    history: History,
    end: &End,
    oldest: u64,
    options: Options,
) -> Result<Audit> {
    let catalog = Catalog::read(&*writer.destination, history)?;
    let now = writer.source.trusted_time();
    // While the cluster's retention is unknown, an older release may have deleted by its own.
    let judged = if end.retention_millis.is_some() { options } else { writer.options };
    let expired_before = now.and_then(|now| retention::expired_before(&catalog, now, judged));
    let has_expired = |problem: &Problem| {
        let file = problem.missing_file().zip(expired_before);
        file.is_some_and(|(path, index)| is_before(path, index))
    };
    let mut problems = catalog.problems();
    problems.retain(|problem| !has_expired(problem));
    let lost = problems.iter().filter(|problem| problem.missing_file().is_some());
    let emptied = emptied(&catalog, end, now, judged);
    let losses = lost.map(Problem::to_string).chain(emptied.clone()).collect();
    for problem in problems.iter().map(Problem::to_string).chain(emptied) {
        tracing::warn!(problem, "the backup has lost a file");
    }
    let is_restorable = catalog.periods().iter().any(|it| it.to.index >= end.position.index);
    let retention = options.retention_millis();
    let deletion = match is_restorable {
        true => retention::delete_before(&*writer.destination, &catalog, oldest, retention)
            .context(
                "expired files cannot be deleted; permit deletions, or set --backup-retention=0",
            ),
        false => Ok(()),
    };
    Ok(Audit { is_restorable, expired_before, losses, deletion })
}

/// The loss of the marker, unless the files that it listed would have expired.
fn emptied(catalog: &Catalog, end: &End, now: Option<u64>, options: Options) -> Option<String> {
    let last = end.emptied_at?;
    let age = now.map_or(0, |now| now.saturating_sub(last.unix_millis));
    let has_expired = !options.retention.is_zero() && age > options.retention_millis();
    (!has_expired).then(|| match catalog.snapshots.first() {
        Some(first) if first.index < last.index => {
            format!("the end marker was lost, and files before {first} may be lost too")
        }
        _ => format!("all files up to {last} have disappeared"),
    })
}
