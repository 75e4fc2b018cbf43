//! Writes a member's continuous backup, on threads of its own.
//!
//! A replicated [`BackupMark`] names the one member that writes; it need not be the leader. With
//! *L* as `--backup-max-lag`, and counted from the oldest write that is not backed up:
//!
//! | after | this happens |
//! |---|---|
//! | 0.4 *L* | The writer uploads the new commands and an end marker, and replicates a new mark. |
//! | 0.5 *L* | A writer that is still uploading, without errors, renews its mark. |
//! | 0.65 *L* | Without a new mark, the other members claim the backup; one claim succeeds. |
//!
//! The mark only avoids double work. Two writers upload only applied commands, so their files
//! agree wherever they overlap.

mod files;
mod lag;
mod retention;
mod upkeep;
mod uploader;

use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use coracle_api::console::Backup;
use coracle_core::api::coraclepb::BackupMark;
use coracle_core::snapshot::Export;

use self::lag::Lag;
use self::uploader::Uploader;
use crate::destination::Destination;
use crate::format::{End, Hash, Position};

/// How often the threads look for work.
const TICK: Duration = Duration::from_millis(100);
/// A writer that has made no progress for so long lets another member try.
const STALL: Duration = Duration::from_secs(60);
/// The pause between two equal warnings.
const WARNING_PAUSE: Duration = Duration::from_secs(60);
/// The ticks before a warning. A member that starts or resumes must first receive the newest mark.
const WARNING_TICKS: u32 = 20;

/// The member that is backed up. The methods are those of its node, and block.
pub trait Source: Send + Sync {
    fn member_id(&self) -> u64;
    fn is_leader(&self) -> bool;
    fn cluster_time(&self) -> u64;
    fn time_of(&self, revision: i64) -> Option<u64>;
    fn position(&self) -> Option<Position>;
    fn mark(&self) -> Option<BackupMark>;
    fn propose(&self, mark: BackupMark) -> Result<()>;
    fn commands(&self, range: Range<u64>) -> Vec<Bytes>;
    fn snapshot(&self) -> Result<(Position, Export)>;
    fn hash(&self, revision: i64) -> Result<Hash>;
    /// Sets the fields of `end` that describe the member and its cluster.
    fn describe(&self, end: &mut End);
    /// Adds a sentence without its subject to the member's journal.
    fn record(&self, text: String);
}

/// The flags `--backup-…`.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    pub max_lag: Duration,
    pub snapshot_interval: Duration,
    /// Zero keeps everything.
    pub retention: Duration,
}

impl Options {
    /// For how long commands are collected for one file.
    fn period(self) -> Duration {
        self.max_lag * 2 / 5
    }
}

/// What this process has done.
#[derive(Clone, Copy, Default)]
pub struct Counts {
    pub failures: u64,
    pub gaps: u64,
    pub snapshots: u64,
    pub bytes: u64,
}

pub struct Writer {
    source: Box<dyn Source>,
    destination: Arc<dyn Destination>,
    options: Options,
    /// The folder in which a snapshot waits for its upload.
    spool: PathBuf,
    state: Mutex<State>,
    /// Locked while a mark is proposed, because two would get the same number.
    proposing: Mutex<()>,
    is_stopping: AtomicBool,
}

struct State {
    lag: Lag,
    counts: Counts,
    upload_error: Option<String>,
    upkeep_error: Option<String>,
    progressed: Instant,
    warned: Option<Instant>,
}

/// The threads of a [`Writer`]. They end after this is dropped or stopped.
pub struct Threads {
    writer: Arc<Writer>,
    handles: Vec<JoinHandle<()>>,
}

impl Threads {
    pub fn start(
        source: Box<dyn Source>,
        destination: Arc<dyn Destination>,
        options: Options,
        spool: PathBuf,
    ) -> Result<Threads> {
        let (counts, upload_error, upkeep_error, warned) = Default::default();
        let (lag, progressed) = (Lag::new(), Instant::now());
        let state =
            Mutex::new(State { lag, counts, upload_error, upkeep_error, progressed, warned });
        let (proposing, is_stopping) = Default::default();
        let writer =
            Arc::new(Writer { source, destination, options, spool, state, proposing, is_stopping });
        let (watched, uploader) = (writer.clone(), Uploader::new(writer.clone()));
        let mut threads = Threads { writer, handles: Vec::new() };
        let named = |name: &str| thread::Builder::new().name(name.to_owned());
        threads.handles.push(named("backup-lag").spawn(move || watched.watch())?);
        threads.handles.push(named("backup").spawn(move || uploader.run())?);
        Ok(threads)
    }

    pub fn writer(&self) -> &Arc<Writer> {
        &self.writer
    }

    /// Has the last commands uploaded. Returns whether the threads have ended, without waiting.
    pub fn stop(&self) -> bool {
        self.writer.is_stopping.store(true, Ordering::Relaxed);
        self.handles.iter().all(JoinHandle::is_finished)
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Writer {
    pub fn status(&self) -> (Backup, Counts) {
        let (mark, is_writer) = (self.source.mark(), self.is_writer());
        let state = self.observe();
        let backup = Backup {
            lag_ms: state.lag.age().as_nanos().div_ceil(1_000_000) as u64,
            max_lag_ms: self.options.max_lag.as_millis() as u64,
            revision: mark.and_then(|mark| mark.saved).map_or(0, |saved| saved.revision),
            is_writer,
            error: state.upload_error.clone().or_else(|| state.upkeep_error.clone()),
        };
        (backup, state.counts)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn observe(&self) -> MutexGuard<'_, State> {
        let mut state = self.state();
        state.lag.observe(&*self.source);
        state
    }

    fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    fn has_log_after(&self, index: u64) -> bool {
        !self.source.commands(index + 1..index + 2).is_empty()
    }

    fn is_writer(&self) -> bool {
        self.source.mark().is_some_and(|mark| mark.member == self.source.member_id())
    }

    /// Replicates a mark of this member, if `change` makes one of the current mark. Returns whether
    /// it has taken effect; this member has then applied all that was committed before the call.
    fn propose(&self, change: impl FnOnce(BackupMark) -> Option<BackupMark>) -> bool {
        let _proposing = self.proposing.lock();
        let Some(mark) = change(self.source.mark().unwrap_or_default()) else { return false };
        let mark =
            BackupMark { sequence: mark.sequence + 1, member: self.source.member_id(), ..mark };
        self.source.propose(mark).is_ok() && self.source.mark() == Some(mark)
    }

    /// As [`Writer::propose`], if this member is the writer.
    fn renew(&self, change: impl FnOnce(BackupMark) -> BackupMark) -> bool {
        self.propose(|mark| (mark.member == self.source.member_id()).then(|| change(mark)))
    }

    /// Counts and logs a failure, and returns its text.
    fn failed(&self, error: &anyhow::Error) -> String {
        let (mut state, error) = (self.state(), format!("{error:#}"));
        state.counts.failures += 1;
        if state.warned.is_none_or(|at| at.elapsed() >= WARNING_PAUSE) && !self.is_stopping() {
            state.warned = Some(Instant::now());
            tracing::warn!(error, "the backup has failed; trying again");
        }
        error
    }

    /// Measures the lag, warns about it, and renews the mark. Unlike the uploader, this thread
    /// never waits for the destination.
    fn watch(&self) {
        let mut warned: Option<Instant> = None;
        let mut late_ticks = 0;
        while !self.is_stopping() {
            let state = self.observe();
            let (lag, silence) = (state.lag.age(), state.lag.silence());
            let works = state.upload_error.is_none() && state.progressed.elapsed() < STALL;
            drop(state);
            if lag <= self.options.max_lag {
                late_ticks = 0;
                if warned.take().is_some() {
                    tracing::info!("the backup has caught up");
                }
            } else if late_ticks < WARNING_TICKS {
                late_ticks += 1;
            } else if warned.is_none_or(|at| at.elapsed() >= WARNING_PAUSE) {
                warned = Some(Instant::now());
                let (lag_seconds, destination) = (lag.as_secs(), self.destination.to_string());
                tracing::warn!(lag_seconds, destination, "the backup is behind");
            }
            if works && silence >= self.options.max_lag / 2 {
                self.renew(|mark| mark);
            }
            thread::sleep(TICK);
        }
    }
}
