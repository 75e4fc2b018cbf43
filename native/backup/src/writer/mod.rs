//! Writes a member's continuous backup, on dedicated threads.
//!
//! A replicated [`BackupMark`] names the one member that writes the backup; it need not be the
//! leader. In this schedule, *L* is `--backup-max-lag`, and times count from the oldest write that
//! is not backed up:
//!
//! | after | this happens |
//! |---|---|
//! | 0.4 *L* | The writer uploads the new commands and an end marker, and replicates a new mark. |
//! | 0.5 *L* | A writer that is still uploading, without errors, renews its mark. |
//! | 0.65 *L* | Without a new mark, the other members claim the backup; one claim succeeds. |
//!
//! A member that has purged the log entries that the backup needs next waits, so that a peer can
//! claim the backup. `schedule` implements these rules, and `tests` runs the writers of a cluster
//! in virtual time.
//!
//! The mark only avoids duplicate work; it is not needed for safety. Concurrent writers upload only
//! applied commands, so their files agree wherever they overlap. A stopping member therefore
//! [uploads](flush) without a claim.

mod claim;
mod files;
mod flush;
mod lag;
mod maintenance;
mod monitor;
mod mount_guard;
mod other_generations;
mod retention;
mod schedule;
mod session;
#[cfg(test)]
mod tests;
mod uploader;

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Result, anyhow};
use bytes::Bytes;
use coracle_api::console::Backup;
use coracle_core::api::coraclepb::BackupMark;
use coracle_core::apply::decode;
use coracle_core::recovery::RevisionRaise;
use coracle_core::snapshot::ExportStep;
use coracle_core::sync::Mutex;
use coracle_native::directory::Directory;

use self::lag::{Lag, LagMeter};
pub use self::monitor::BackupMonitor;
use self::other_generations::ReportedGenerations;
pub use self::retention::PeerRetention;
use self::uploader::Uploader;
use crate::destination::Destination;
use crate::encoding::Encoding;
use crate::format::{EndMarker, KvHash, Position};

/// The polling interval of the backup threads.
const TICK_INTERVAL: Duration = Duration::from_millis(100);
/// Minimum interval between identical warnings.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// Ticks to wait before warning about the lag. A member that starts or resumes must first receive
/// the newest backup mark.
const WARNING_TICKS: u32 = 20;

/// A snapshot export in progress. Each call returns the next chunk.
pub type Export = Box<dyn FnMut() -> Result<ExportStep>>;

/// The member that is backed up. The methods are blocking calls to its node.
pub trait BackupSource: Send + Sync {
    fn member_id(&self) -> u64;
    fn is_leader(&self) -> bool;
    fn has_peers(&self) -> bool;
    /// Whether the member rejects clients because no majority has confirmed that its data has not
    /// diverged.
    fn may_have_diverged(&self) -> bool;
    /// Whether the member serves no keys yet, as before the revision of a recovery is raised.
    fn is_recovering(&self) -> bool;
    fn last_recovery(&self) -> Option<RevisionRaise>;
    fn monotonic_now(&self) -> Duration;
    /// The Unix time in milliseconds, or `None` for some minutes after a clock jump.
    fn trusted_time(&self) -> Option<u64>;
    /// The backup's lag, estimated from the timestamps of revisions.
    fn lag_from_revision_times(&self) -> Duration;
    fn position(&self) -> Option<Position>;
    fn mark(&self) -> Option<BackupMark>;
    fn propose(&self, mark: BackupMark) -> Result<()>;
    /// Commits a command that only advances the position.
    fn write_no_op(&self) -> Result<()>;
    fn commands(&self, range: Range<u64>) -> Vec<Bytes>;
    fn snapshot(&self) -> Result<(Position, Export)>;
    fn hash(&self, revision: i64) -> Result<KvHash>;
    /// Queries each peer for its retention.
    fn peer_retentions(&self) -> Vec<PeerRetention>;
    /// Sets the fields of `end` that describe the member and its cluster.
    fn fill_end_marker(&self, end: &mut EndMarker);
    /// Adds an entry to the member's journal. `text` is a sentence without its subject.
    fn record_in_journal(&self, text: String);
}

/// The values of the `--backup-…` flags.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    pub max_lag: Duration,
    pub snapshot_interval: Duration,
    /// How long files are kept. Zero keeps everything.
    pub retention: Duration,
}

impl Options {
    /// How long commands are batched into one log file.
    fn upload_interval(self) -> Duration {
        self.max_lag * 2 / 5
    }

    fn retention_millis(self) -> u64 {
        self.retention.as_millis() as u64
    }
}

/// Counters of this process's backup activity.
#[derive(Clone, Copy, Default)]
pub struct BackupCounters {
    pub failures: u64,
    pub gaps: u64,
    pub snapshots: u64,
    pub bytes: u64,
}

pub struct Writer {
    source: Box<dyn BackupSource>,
    destination: Arc<dyn Destination>,
    options: Options,
    encoding: Encoding,
    /// The member's local directory in which a snapshot is spooled before its upload.
    dir: Arc<Directory>,
    state: Mutex<WriterState>,
    /// Held while a mark is proposed, because concurrent proposals would get the same sequence
    /// number.
    proposing: Mutex<()>,
    is_stopping: AtomicBool,
}

#[derive(Default)]
struct WriterState {
    meter: LagMeter,
    counts: BackupCounters,
    errors: LastErrors,
    other_generations: ReportedGenerations,
    /// Files within the retention that the last audit found missing.
    lost_files: Vec<String>,
    /// When an upload last started or made progress. `None` before the first upload, and while the
    /// member waits for a peer to take over.
    last_progress_at: Option<Duration>,
    warned_at: Option<Duration>,
    /// The last backed-up revision that the final flush found in the destination.
    flushed_revision: i64,
    /// Whether the result of the final flush has been recorded, and logged if it was a failure.
    is_flush_finished: bool,
}

/// The last error of each operation. Only a success of the same operation clears it.
#[derive(Default)]
struct LastErrors {
    upload: Option<String>,
    snapshot: Option<String>,
    audit: Option<String>,
}

/// The state of the thread that [watches](Writer::check_lag) the lag.
#[derive(Default)]
struct LagWatchState {
    warned_at: Option<Duration>,
    lagging_ticks: u32,
}

/// The threads of a [`Writer`]. They exit after this is dropped or stopped.
pub struct WriterThreads {
    writer: Arc<Writer>,
    handles: Vec<JoinHandle<()>>,
}

impl WriterThreads {
    pub fn start(writer: Writer) -> Result<WriterThreads> {
        let writer = Arc::new(writer);
        let watched = writer.clone();
        let uploader = Uploader::new(writer.clone());
        let watch = move || {
            let mut watch = LagWatchState::default();
            while !watched.is_stopping() {
                watched.check_lag(&mut watch);
                thread::sleep(TICK_INTERVAL);
            }
        };
        let mut threads = WriterThreads { writer, handles: Vec::new() };
        let named = |name: &str| thread::Builder::new().name(name.to_owned());
        threads.handles.push(named("backup-lag").spawn(watch)?);
        threads.handles.push(named("backup").spawn(move || uploader.run())?);
        Ok(threads)
    }

    pub fn writer(&self) -> &Arc<Writer> {
        &self.writer
    }

    /// Signals the threads to upload the last commands and exit. Returns whether they have exited,
    /// without blocking.
    pub fn stop(&self) -> bool {
        self.writer.is_stopping.store(true, Ordering::Relaxed);
        self.handles.iter().all(JoinHandle::is_finished)
    }

    /// Detaches the threads, and logs what they have not uploaded.
    pub fn abandon(self) {
        self.writer.finish_flush(Err(anyhow!("the destination did not respond in time")));
    }
}

impl Drop for WriterThreads {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Writer {
    pub fn new(
        source: Box<dyn BackupSource>,
        destination: Arc<dyn Destination>,
        options: Options,
        encoding: Encoding,
        dir: Arc<Directory>,
    ) -> Writer {
        Writer {
            source,
            destination,
            options,
            encoding,
            dir,
            state: Mutex::default(),
            proposing: Mutex::default(),
            is_stopping: AtomicBool::new(false),
        }
    }

    pub fn status(&self) -> (Backup, BackupCounters) {
        let saved = self.source.mark().and_then(|mark| mark.saved);
        let is_writer = self.is_writer();
        let lag = self.observe_lag();
        let state = self.state();
        let ReportedGenerations { orphans, rivals, sharing_destination, forked } =
            state.other_generations.clone();
        let LastErrors { upload, snapshot, audit } = &state.errors;
        let backup = Backup {
            lag_ms: lag.millis(),
            max_lag_ms: self.options.max_lag.as_millis() as u64,
            revision: saved.map_or(0, |saved| saved.revision),
            is_writer,
            lacks_flag: false,
            orphans,
            rivals,
            sharers: sharing_destination,
            forked,
            lost_files: state.lost_files.len() as u64,
            loss: state.lost_files.first().cloned(),
            retention_ms: Some(self.options.retention_millis()),
            error: [upload, snapshot, audit].into_iter().find_map(Option::clone),
        };
        (backup, state.counts)
    }

    fn state(&self) -> MutexGuard<'_, WriterState> {
        self.state.lock()
    }

    fn observe_lag(&self) -> Lag {
        self.state().meter.observe(&*self.source)
    }

    fn record_progress(&self) {
        if let Some(progressed) = &mut self.state().last_progress_at {
            *progressed = self.source.monotonic_now();
        }
    }

    fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    /// Records the result of the final flush. Calls after the first are ignored.
    fn finish_flush(&self, result: Result<()>) {
        let was_over = std::mem::replace(&mut self.state().is_flush_finished, true);
        if let (Err(error), false) = (result, was_over) {
            flush::warn_unsaved_revisions(self, &format!("{error:#}"));
        }
    }

    /// Whether this member has applied the entry after `index`, but has purged it from its log.
    fn lacks_log_after(&self, index: u64) -> bool {
        self.source.position().is_some_and(|own| own.index > index)
            && self.source.commands(index + 1..index + 2).is_empty()
    }

    /// Whether `position` is provably not from this cluster's log. If two clusters write to the
    /// same generation, the one with the shorter log always detects the fork through this check.
    fn is_foreign_position(&self, position: Position) -> bool {
        let source = &self.source;
        match source.commands(position.index..position.index.saturating_add(1)).pop() {
            _ if position == Position::default() => false,
            Some(command) => !decode(command).is_ok_and(|command| command.id == position.command),
            None => source.position().is_some_and(|own| own.index < position.index),
        }
    }

    /// Whether this cluster is a recovered copy, under a new ID, of the one that wrote `markers`.
    fn is_copy_of(&self, markers: &[EndMarker]) -> bool {
        let mut own = EndMarker::default();
        self.source.fill_end_marker(&mut own);
        markers.iter().any(|end| end.position.index > 0 && end.cluster_id != own.cluster_id)
    }

    fn is_writer(&self) -> bool {
        self.source.mark().is_some_and(|mark| mark.member == self.source.member_id())
    }

    /// Proposes the backup mark that `change` derives from the current one, if any, with this
    /// member as the writer. Returns whether it took effect, in which case this member has applied
    /// everything committed before the call.
    fn propose_mark(&self, change: impl FnOnce(BackupMark) -> Option<BackupMark>) -> bool {
        let _proposing = self.proposing.lock();
        let Some(mark) = change(self.source.mark().unwrap_or_default()) else { return false };
        let mark =
            BackupMark { sequence: mark.sequence + 1, member: self.source.member_id(), ..mark };
        self.source.propose(mark).is_ok() && self.source.mark() == Some(mark)
    }

    /// Like [`Writer::propose_mark`], but only if this member is already the writer.
    fn renew_mark(&self, change: impl FnOnce(BackupMark) -> BackupMark) -> bool {
        self.propose_mark(|mark| (mark.member == self.source.member_id()).then(|| change(mark)))
    }

    /// Counts and logs a failure, and returns its text.
    fn record_failure(&self, error: &anyhow::Error) -> String {
        let error = format!("{error:#}");
        let mut state = self.state();
        let now = self.source.monotonic_now();
        state.counts.failures += 1;
        if state.warned_at.is_none_or(|at| now - at >= WARNING_INTERVAL) && !self.is_stopping() {
            state.warned_at = Some(now);
            tracing::warn!(error, "the backup has failed; trying again");
        }
        error
    }

    /// Measures the lag, warns about it, and renews the mark. Unlike the uploader, this never
    /// waits for the destination.
    fn check_lag(&self, watch: &mut LagWatchState) {
        let lag = self.observe_lag();
        let state = self.state();
        let progressed = state.last_progress_at.filter(|_| state.errors.upload.is_none());
        drop(state);
        let now = self.source.monotonic_now();
        if lag.age <= self.options.max_lag {
            watch.lagging_ticks = 0;
            if watch.warned_at.take().is_some() {
                tracing::info!("the backup has caught up");
            }
        } else if watch.lagging_ticks < WARNING_TICKS {
            watch.lagging_ticks += 1;
        } else if watch.warned_at.is_none_or(|at| now - at >= WARNING_INTERVAL) {
            watch.warned_at = Some(now);
            let destination = self.destination.to_string();
            tracing::warn!(lag_seconds = lag.age.as_secs(), destination, "the backup is behind");
        }
        if progressed.is_some_and(|at| {
            schedule::should_renew_mark(self.options, lag.since_last_mark, now - at)
        }) {
            self.renew_mark(|mark| mark);
        }
    }
}
