//! Slow background jobs that run while commands are uploaded: snapshots, deletions, hashes, and
//! querying the peers' retentions.
//!
//! One job runs at a time, on its own thread. Its result changes the next end marker.

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};

use super::schedule::IDLE_INTERVALS;
use super::session::WriterSession;
use super::{Options, PeerRetention, Writer, retention};
use crate::catalog::{Catalog, is_before};
use crate::format::{EndMarker, Generation, KvHash, Snapshot};
use crate::problem::Problem;

/// A new process deletes no files for this many [upload
/// intervals](super::Options::upload_interval). If it runs on a copied disk, the original cluster
/// detects the fork within that time.
const DELETION_DELAY_INTERVALS: u32 = 3 * IDLE_INTERVALS;
/// Upload intervals between audits, which list all files to detect missing ones.
const AUDIT_INTERVALS: u32 = 150;
/// The pause after a hash is this many times as long as the hash took.
const HASH_PAUSE_FACTOR: u32 = 200;

enum JobResult {
    Snapshot(Result<Snapshot>),
    Hash(Option<KvHash>),
    Audit(Result<AuditResult>),
    Retentions(Vec<PeerRetention>),
}

struct AuditResult {
    is_restorable: bool,
    /// See [`retention::expired_before`].
    expired_before: Option<u64>,
    lost_files: Vec<String>,
    deletion_result: Result<()>,
}

/// A job's result and duration. The job measures its own time, because the uploader may collect the
/// result much later.
struct FinishedJob {
    result: JobResult,
    elapsed: Duration,
}

pub(super) struct Maintenance {
    writer: Arc<Writer>,
    job: Option<JoinHandle<FinishedJob>>,
    /// Whether the running job's result must be discarded, because another member has written the
    /// backup since the job began.
    is_outdated: bool,
    /// The index of the oldest snapshot that the retention keeps.
    oldest_retained: u64,
    /// The deletion cutoff that was passed to the last audit: files before this log index were to
    /// be deleted.
    deleted_before: u64,
    /// The last audit found that all files before this log index have expired and been deleted.
    expired_before: u64,
    deletions_allowed_at: Duration,
    next_snapshot: Duration,
    next_audit: Duration,
    next_hash: Duration,
    next_retention_query: Duration,
    /// The cluster's retention, once the peers have reported theirs in this writer session.
    retention_millis: Option<u64>,
    /// The retention that was last logged; `Some(None)` if it was logged as unknown.
    logged_retention: Option<Option<u64>>,
}

/// The earliest time to retry after a failed attempt that lasted `elapsed`. The backoff keeps the
/// member's disk from being constantly busy if the destination rejects every snapshot.
pub(super) fn backoff_deadline(writer: &Writer, elapsed: Duration) -> Duration {
    writer.source.monotonic_now()
        + (elapsed * 5).min(Duration::from_secs(600))
        + writer.options.upload_interval()
}

impl Maintenance {
    pub(super) fn new(writer: Arc<Writer>) -> Maintenance {
        let now = writer.source.monotonic_now();
        Maintenance {
            deletions_allowed_at: now + writer.options.upload_interval() * DELETION_DELAY_INTERVALS,
            writer,
            job: None,
            is_outdated: false,
            oldest_retained: 0,
            deleted_before: 0,
            expired_before: 0,
            next_snapshot: now,
            next_audit: now,
            next_hash: now,
            next_retention_query: now,
            retention_millis: None,
            logged_retention: None,
        }
    }

    /// Discards the current job's result and resets the schedule, because this member no longer
    /// writes the job's generation, or something else has changed the destination. The next writer
    /// session starts with an audit.
    pub(super) fn abandon(&mut self) {
        self.is_outdated = true;
        self.oldest_retained = 0;
        self.deleted_before = 0;
        self.expired_before = 0;
        self.next_audit = Duration::ZERO;
        self.next_retention_query = Duration::ZERO;
        self.retention_millis = None;
        let mut state = self.writer.state();
        state.errors.snapshot = None;
        state.errors.audit = None;
        state.lost_files.clear();
    }

    /// Adds the result of a finished job to the next marker, and removes expired snapshots from it.
    pub(super) fn update(&mut self, session: &mut WriterSession) {
        if let Some(job) = self.job.take_if(|job| job.is_finished())
            && !self.is_outdated
        {
            let result = JobResult::Snapshot(Err(anyhow!("a job has panicked")));
            self.apply_job_result(
                job.join().unwrap_or(FinishedJob { result, elapsed: Duration::ZERO }),
                session,
            );
        }
        let source = &self.writer.source;
        let snapshots = &mut session.end_marker.snapshots;
        // An earlier writer may have deleted expired snapshots without being able to replace its
        // marker.
        let expired = snapshots.partition_point(|it| it.position.index < self.expired_before);
        snapshots.drain(..expired.min(snapshots.len().saturating_sub(1)));
        if source.monotonic_now() >= self.deletions_allowed_at
            && let Some(now) = source.trusted_time()
            && let Some(needed) = retention::oldest_needed(snapshots, now, self.options())
        {
            assert!(
                snapshots.len() - needed >= retention::KEPT_SNAPSHOTS_MIN,
                "too few snapshots stay"
            );
            snapshots.drain(..needed);
            self.oldest_retained = snapshots[0].position.index;
        }
    }

    /// The writer's options with the cluster-wide retention, or with unlimited retention while that
    /// is unknown.
    fn options(&self) -> Options {
        let retention = Duration::from_millis(self.retention_millis.unwrap_or(0));
        Options { retention, ..self.writer.options }
    }

    fn adopt_retention(&mut self, others: &[PeerRetention], session: &mut WriterSession) {
        let own = self.writer.options.retention_millis();
        let agreed = retention::cluster_retention(session.end_marker.retention_millis, own, others);
        if agreed != self.retention_millis {
            // The retention has changed, so cancel pending deletions: those files may be needed
            // again.
            self.oldest_retained = 0;
        }
        self.retention_millis = agreed;
        session.end_marker.retention_millis = agreed;
        if self.logged_retention.replace(agreed) == Some(agreed) {
            return;
        }
        match agreed.map(retention::format_retention) {
            Some(retention) if agreed == Some(own) => {
                tracing::info!(retention, "the backup keeps this retention");
            }
            Some(retention) => tracing::warn!(
                retention,
                own = retention::format_retention(own),
                "another member has a longer --backup-retention, which counts"
            ),
            None => tracing::info!(
                "no files of the backup expire until all members run this release, and have told \
                 their --backup-retention"
            ),
        }
    }

    fn apply_job_result(
        &mut self,
        FinishedJob { result, elapsed }: FinishedJob,
        session: &mut WriterSession,
    ) {
        let writer = self.writer.clone();
        match result {
            JobResult::Snapshot(Ok(snapshot)) => {
                session.end_marker.snapshots.push(snapshot);
                session.end_marker.snapshots.sort_by_key(|snapshot| snapshot.position);
                session.is_broken = false;
                session.needs_space = false;
                writer.state().errors.snapshot = None;
            }
            JobResult::Snapshot(Err(error)) => {
                self.next_snapshot = backoff_deadline(&writer, elapsed);
                session.needs_space = true;
                let error = writer.record_failure(&error.context("cannot save a snapshot"));
                writer.state().errors.snapshot = Some(error);
            }
            JobResult::Hash(hash) => {
                session.end_marker.hash = hash.or(session.end_marker.hash);
                let pause = (elapsed * HASH_PAUSE_FACTOR).max(writer.options.upload_interval());
                self.next_hash = writer.source.monotonic_now() + pause;
            }
            JobResult::Retentions(others) => self.adopt_retention(&others, session),
            JobResult::Audit(Ok(AuditResult {
                is_restorable,
                expired_before,
                lost_files,
                deletion_result,
            })) => {
                writer.state().lost_files = lost_files;
                self.expired_before = expired_before.unwrap_or(0);
                let error = deletion_result.err().map(|error| writer.record_failure(&error));
                writer.state().errors.audit = error;
                if !is_restorable && !session.is_broken {
                    let lost = anyhow!("files needed for the newest writes are lost");
                    let error = writer.record_failure(&lost);
                    writer.state().errors.snapshot = Some(error);
                    session.is_broken = true;
                }
            }
            JobResult::Audit(Err(error)) => {
                self.next_audit =
                    backoff_deadline(&writer, elapsed) + writer.options.upload_interval();
                let error = writer.record_failure(&error);
                writer.state().errors.audit = Some(error);
            }
        }
    }

    /// Starts the most urgent job, if one is due and none runs.
    pub(super) fn start_next_job(&mut self, session: &WriterSession) {
        if self.job.is_some() {
            return;
        }
        let now = self.writer.source.monotonic_now();
        let options = self.options();
        let generation = session.generation;
        let position = session.end_marker.position;
        let is_old = |last: &Snapshot| {
            let age = self.writer.source.trusted_time().map(|it| it.abs_diff(last.taken_millis));
            last.position.index < position.index
                && age.is_some_and(|age| Duration::from_millis(age) >= options.snapshot_interval)
        };
        let needs_snapshot =
            session.is_broken || session.end_marker.snapshots.last().is_none_or(is_old);
        if !needs_snapshot {
            self.writer.state().errors.snapshot = None;
        }
        let oldest = session.deletable_before(self.oldest_retained);
        if now >= self.next_retention_query {
            self.next_retention_query = now + options.upload_interval() * IDLE_INTERVALS;
            self.spawn(|writer| JobResult::Retentions(writer.source.peer_retentions()));
        } else if now >= self.next_audit || oldest > self.deleted_before {
            self.next_audit = now + options.upload_interval() * AUDIT_INTERVALS;
            self.deleted_before = oldest;
            let end = session.end_marker.clone();
            self.spawn(move |writer| {
                JobResult::Audit(audit(writer, generation, &end, oldest, options))
            });
        } else if needs_snapshot && now >= self.next_snapshot {
            let encoding = session.end_marker.encoding.clone();
            self.spawn(move |writer| {
                let put = |(at, export)| writer.put_snapshot(generation, &encoding, at, export);
                JobResult::Snapshot(writer.source.snapshot().and_then(put))
            });
        } else if now >= self.next_hash
            && session.end_marker.hash.is_none_or(|it| it.revision < position.revision)
        {
            // A compaction may have removed that revision; a later job hashes another one.
            self.spawn(move |writer| JobResult::Hash(writer.source.hash(position.revision).ok()));
        }
    }

    fn spawn(&mut self, job: impl FnOnce(&Writer) -> JobResult + Send + 'static) {
        assert!(self.job.is_none(), "only one job runs at a time");
        let writer = self.writer.clone();
        let timed = move || {
            let began = writer.source.monotonic_now();
            FinishedJob { result: job(&writer), elapsed: writer.source.monotonic_now() - began }
        };
        match thread::Builder::new().name("backup-upkeep".to_owned()).spawn(timed) {
            Ok(job) => {
                self.job = Some(job);
                self.is_outdated = false;
            }
            Err(error) => _ = self.writer.record_failure(&error.into()),
        }
    }

    #[cfg(test)]
    pub(super) fn is_job_running(&self) -> bool {
        self.job.as_ref().is_some_and(|job| !job.is_finished())
    }

    /// Waits for the current job.
    pub(super) fn join(self) {
        // Discard the result: the next writer repeats the job.
        _ = self.job.map(JoinHandle::join);
    }
}

/// Checks that the position of `end` can be restored, and only then deletes the files before log
/// index `oldest`.
fn audit(
    writer: &Writer,
    generation: Generation,
    end: &EndMarker,
    oldest: u64,
    options: Options,
) -> Result<AuditResult> {
    let catalog = Catalog::read(&*writer.destination, generation)?;
    let now = writer.source.trusted_time();
    // A marker written before 0.5.0 records no retention, and its writer may have deleted files
    // according to the local one.
    let judged = if end.retention_millis.is_some() { options } else { writer.options };
    let expired_before = now.and_then(|now| retention::expired_before(&catalog, now, judged));
    let has_expired = |problem: &Problem| {
        let file = problem.missing_file().zip(expired_before);
        file.is_some_and(|(path, index)| is_before(path, index))
    };
    let mut problems = catalog.problems();
    problems.retain(|problem| !has_expired(problem));
    let lost = problems.iter().filter(|problem| problem.missing_file().is_some());
    let emptied = describe_marker_loss(&catalog, end, now, judged);
    let lost_files = lost.map(Problem::to_string).chain(emptied.clone()).collect();
    for problem in problems.iter().map(Problem::to_string).chain(emptied) {
        tracing::warn!(problem, "the backup has lost a file");
    }
    let is_restorable =
        catalog.restorable_spans().iter().any(|it| it.to.index >= end.position.index);
    let retention = options.retention_millis();
    let deletion_result = match is_restorable {
        true => retention::delete_before(&*writer.destination, &catalog, oldest, retention)
            .context(
                "expired files cannot be deleted; permit deletions, or set --backup-retention=0",
            ),
        false => Ok(()),
    };
    Ok(AuditResult { is_restorable, expired_before, lost_files, deletion_result })
}

/// Describes an earlier loss of the end marker, unless the files that it listed would have expired
/// by now.
fn describe_marker_loss(
    catalog: &Catalog,
    end: &EndMarker,
    now: Option<u64>,
    options: Options,
) -> Option<String> {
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
