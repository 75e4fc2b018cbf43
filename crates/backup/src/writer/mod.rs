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
//! A member whose log no longer has the next entries gives the others time to claim the backup.
//! `schedule` has these rules, and `tests` runs the writers of a cluster in virtual time.
//!
//! The mark only avoids double work. Two writers upload only applied commands, so their files
//! agree wherever they overlap. A stopping member therefore [uploads](flush) without a claim.

mod claim;
mod files;
mod flush;
mod lag;
mod onlooker;
mod others;
mod place;
mod retention;
mod schedule;
#[cfg(test)]
mod tests;
mod turn;
mod upkeep;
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
use coracle_core::snapshot::Piece;
use coracle_core::sync::Mutex;
use coracle_native::directory::Directory;

use self::lag::{Lag, Meter};
pub use self::onlooker::Onlooker;
use self::others::Reported;
pub use self::retention::OtherRetention;
use self::uploader::Uploader;
use crate::destination::Destination;
use crate::encoding::EncodingFlags;
use crate::format::{End, Hash, Position};

/// How often the threads look for work.
const TICK: Duration = Duration::from_millis(100);
/// The pause between two equal warnings.
const WARNING_PAUSE: Duration = Duration::from_secs(60);
/// The ticks before a warning. A member that starts or resumes must first receive the newest mark.
const WARNING_TICKS: u32 = 20;

/// Returns the next piece of a snapshot.
pub type Export = Box<dyn FnMut() -> Result<Piece>>;

/// The member that is backed up. The methods are those of its node, and block.
pub trait Source: Send + Sync {
    fn member_id(&self) -> u64;
    fn is_leader(&self) -> bool;
    fn has_peers(&self) -> bool;
    /// Whether it rejects clients, because no majority agrees with its data.
    fn may_have_diverged(&self) -> bool;
    fn monotonic(&self) -> Duration;
    /// Milliseconds since 1970; `None` for some minutes after the clock has jumped.
    fn trusted_time(&self) -> Option<u64>;
    /// The lag of the backup, judged by the times of revisions.
    fn lag_by_times(&self) -> Duration;
    fn position(&self) -> Option<Position>;
    fn mark(&self) -> Option<BackupMark>;
    fn propose(&self, mark: BackupMark) -> Result<()>;
    fn commands(&self, range: Range<u64>) -> Vec<Bytes>;
    fn snapshot(&self) -> Result<(Position, Export)>;
    fn hash(&self, revision: i64) -> Result<Hash>;
    /// Asks each other member for its retention.
    fn retentions(&self) -> Vec<OtherRetention>;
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

    fn retention_millis(self) -> u64 {
        self.retention.as_millis() as u64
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
    encoding: EncodingFlags,
    /// A folder of the member, in which a snapshot waits for its upload.
    folder: Arc<Directory>,
    state: Mutex<State>,
    /// Locked while a mark is proposed, because two would get the same number.
    proposing: Mutex<()>,
    is_stopping: AtomicBool,
}

#[derive(Default)]
struct State {
    meter: Meter,
    counts: Counts,
    errors: Errors,
    others: Reported,
    /// What the last audit has found missing, although the retention needs it.
    losses: Vec<String>,
    /// When an upload last began or advanced. `None` until then, and while the member gives way.
    progressed: Option<Duration>,
    warned: Option<Duration>,
    /// Where the final flush has found the end of the backup.
    flushed_revision: i64,
    /// Whether the outcome of the final flush is settled, and logged if it has failed.
    is_flush_over: bool,
}

/// Why the last attempt of each kind has failed. The success of another kind does not clear it.
#[derive(Default)]
struct Errors {
    upload: Option<String>,
    snapshot: Option<String>,
    audit: Option<String>,
}

/// The state of the thread that [watches](Writer::watch) the lag.
#[derive(Default)]
struct Watch {
    warned: Option<Duration>,
    late_ticks: u32,
    /// The last warning about the keys.
    unused_keys: Option<String>,
}

/// The threads of a [`Writer`]. They end after this is dropped or stopped.
pub struct Threads {
    writer: Arc<Writer>,
    handles: Vec<JoinHandle<()>>,
}

impl Threads {
    pub fn start(writer: Writer) -> Result<Threads> {
        let writer = Arc::new(writer);
        let watched = writer.clone();
        let uploader = Uploader::new(writer.clone());
        let watch = move || {
            let mut watch = Watch::default();
            while !watched.is_stopping() {
                watched.watch(&mut watch);
                thread::sleep(TICK);
            }
        };
        let mut threads = Threads { writer, handles: Vec::new() };
        let named = |name: &str| thread::Builder::new().name(name.to_owned());
        threads.handles.push(named("backup-lag").spawn(watch)?);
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

    /// Leaves the threads behind, and logs what they have not uploaded.
    pub fn abandon(self) {
        self.writer.end_flush(Err(anyhow!("the destination did not respond in time")));
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Writer {
    pub fn new(
        source: Box<dyn Source>,
        destination: Arc<dyn Destination>,
        options: Options,
        encoding: EncodingFlags,
        folder: Arc<Directory>,
    ) -> Writer {
        Writer {
            source,
            destination,
            options,
            encoding,
            folder,
            state: Mutex::default(),
            proposing: Mutex::default(),
            is_stopping: AtomicBool::new(false),
        }
    }

    pub fn status(&self) -> (Backup, Counts) {
        let saved = self.source.mark().and_then(|mark| mark.saved);
        let is_writer = self.is_writer();
        let lag = self.observe();
        let unused_keys = self.unused_keys();
        let state = self.state();
        let Reported { orphans, rivals, sharers, forked } = state.others.clone();
        let Errors { upload, snapshot, audit } = &state.errors;
        let backup = Backup {
            lag_ms: lag.millis(),
            max_lag_ms: self.options.max_lag.as_millis() as u64,
            revision: saved.map_or(0, |saved| saved.revision),
            is_writer,
            lacks_flag: false,
            orphans,
            rivals,
            sharers,
            forked,
            lost_files: state.losses.len() as u64,
            loss: state.losses.first().cloned(),
            retention_ms: Some(self.options.retention_millis()),
            unused_keys,
            error: [upload, snapshot, audit].into_iter().find_map(Option::clone),
        };
        (backup, state.counts)
    }

    /// See [`Backup::unused_keys`].
    fn unused_keys(&self) -> Option<String> {
        let used = schedule::continued_encoding(self.source.mark()?, &self.encoding)?;
        if self.encoding.names_no_key {
            let text = "--backup-encrypt-to is given but names no key, so the backup continues \
                        unencrypted; set it to the output of `age-keygen -y`, or remove it";
            return Some(text.to_owned());
        }
        let (used, wanted) = (used.public_keys.len(), self.encoding.wanted.public_keys.len());
        let unusable = self.encoding.unusable;
        if used < wanted {
            return Some(format!(
                "the backup's generation started with {used} of the {wanted} keys that the \
                 settings for --backup-encrypt-to now name together; to start one with all, give \
                 all members these settings and this release, and run `coracle ctl backup end`"
            ));
        }
        (unusable > 0).then(|| {
            format!(
                "an overridden setting for --backup-encrypt-to has entries that are not keys, or \
                 that age cannot combine with the others (entries: {unusable}); correct it"
            )
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn observe(&self) -> Lag {
        self.state().meter.observe(&*self.source)
    }

    fn note_progress(&self) {
        if let Some(progressed) = &mut self.state().progressed {
            *progressed = self.source.monotonic();
        }
    }

    fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    /// Only the first call counts.
    fn end_flush(&self, result: Result<()>) {
        let was_over = std::mem::replace(&mut self.state().is_flush_over, true);
        if let (Err(error), false) = (result, was_over) {
            flush::warn_of_missing(self, &format!("{error:#}"));
        }
    }

    /// Whether this member has applied commands after `index`, but no longer has the first one.
    fn lacks_log_after(&self, index: u64) -> bool {
        self.source.position().is_some_and(|own| own.index > index)
            && self.source.commands(index + 1..index + 2).is_empty()
    }

    /// Whether this cluster's log certainly never had `position`. Of two clusters that continue one
    /// history, the one that is behind always finds that.
    fn is_foreign(&self, position: Position) -> bool {
        let source = &self.source;
        match source.commands(position.index..position.index.saturating_add(1)).pop() {
            _ if position == Position::default() => false,
            Some(command) => !decode(command).is_ok_and(|command| command.id == position.command),
            None => source.position().is_some_and(|own| own.index < position.index),
        }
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
        let error = format!("{error:#}");
        let mut state = self.state();
        let now = self.source.monotonic();
        state.counts.failures += 1;
        if state.warned.is_none_or(|at| now - at >= WARNING_PAUSE) && !self.is_stopping() {
            state.warned = Some(now);
            tracing::warn!(error, "the backup has failed; trying again");
        }
        error
    }

    /// Measures the lag, warns about it, and renews the mark. Unlike the uploader, this never
    /// waits for the destination.
    fn watch(&self, watch: &mut Watch) {
        let unused_keys = self.unused_keys();
        if unused_keys != watch.unused_keys {
            unused_keys.iter().for_each(|text| tracing::warn!("{text}"));
            watch.unused_keys = unused_keys;
        }
        let lag = self.observe();
        let state = self.state();
        let progressed = state.progressed.filter(|_| state.errors.upload.is_none());
        drop(state);
        let now = self.source.monotonic();
        if lag.age <= self.options.max_lag {
            watch.late_ticks = 0;
            if watch.warned.take().is_some() {
                tracing::info!("the backup has caught up");
            }
        } else if watch.late_ticks < WARNING_TICKS {
            watch.late_ticks += 1;
        } else if watch.warned.is_none_or(|at| now - at >= WARNING_PAUSE) {
            watch.warned = Some(now);
            let destination = self.destination.to_string();
            tracing::warn!(lag_seconds = lag.age.as_secs(), destination, "the backup is behind");
        }
        if progressed.is_some_and(|at| schedule::renews(self.options, lag.silence, now - at)) {
            self.renew(|mark| mark);
        }
    }
}
