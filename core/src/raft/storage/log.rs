//! The raft log and the vote, stored in the [WAL](crate::wal).
//!
//! openraft's main task appends, votes, truncates and purges; its readers replicate and apply. Each
//! request first updates the in-memory state that readers see, immediately and under one lock. It
//! is then queued in the same order, and starts a drain job on the [`Worker`] if none is running.
//! The job takes all queued requests, writes them as one batch, syncs once, and completes each
//! request. This gives group commit without a timer.
//!
//! ```text
//!   append, vote ... ──▶ State { index, cache, vote, queue }      readers ◀── cache, segments
//!                               │ all that queued                  ▲
//!                               ▼                                  │ positions, then callbacks
//!                        drain: encode ▶ Wal::write ▶ Wal::sync ───┘
//! ```
//!
//! Invariants:
//!
//! * When a request is completed, it and all earlier ones are durable.
//! * The log has no gaps: after entry `n`, or a purge up to it, only entry `n + 1` is accepted.
//! * An entry is in the cache at least until it is durable. Entries that have left the cache are
//!   read from their segments, with their checksums.
//! * A segment is removed only when the purge of its entries is durable in a later segment.
//! * After the first error all requests fail with it: openraft stops, and [`LogHost::on_fatal`] has
//!   reported the reason. Nothing is retried.
//!
//! openraft reports the committed log ID with every commit, which is not worth a sync: the newest
//! one is written with the next batch. After a crash it may be stale; openraft then applies entries
//! up to it and learns the rest from the leader.

mod adapter;
mod cache;
mod check;
mod drain;
mod end_file;
mod end_file_updater;
mod index;
pub mod inherited;
mod metrics;
mod read;
mod record;
mod repair;
mod replay;
#[cfg(test)]
mod tests;
mod trace_events;
mod writer;

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_channel::oneshot;

use crate::api::coraclepb as pb;
use crate::backend::Backend;
use crate::error::Fatal;
use crate::platform::{Clock, Disk, Worker};
use crate::raft::replication::only_voter::OnlyVoter;
use crate::raft::types::{Entry, LogId, NO_MEMBER, Vote};
use crate::sync::Mutex;
use crate::trace::{Event, Trace};
use crate::wal::{Segments, WalOptions};
pub use adapter::RaftLog;
use cache::EntryCache;
pub(crate) use check::is_blank_log;
pub use check::{CheckedLog, DurableEnd, check_database};
pub use end_file::LOG_END_FILE;
pub(crate) use end_file::is_copied_log;
use end_file_updater::EndFileUpdater;
use index::EntryIndex;
use metrics::LogCounters;
pub use metrics::LogMetrics;
pub use read::{EntryReader, LogReader};
pub use record::LogOwner;
pub(in crate::raft) use record::entry_bytes;
pub(crate) use repair::{IntactLog, StoppedLog};
use trace_events::LogTracer;
use writer::{LogRequest, LogWriter};

/// The configuration of the raft log. Sizes are in bytes.
#[derive(Clone, Debug)]
pub struct LogOptions {
    pub wal: WalOptions,
    /// The size of the entry cache, in addition to the entries that are not durable yet.
    pub cache_bytes: usize,
    /// The batch size at which no further request is added to the batch.
    pub batch_bytes: usize,
    /// The approximate maximum size of one read, for a reader that accepts a partial result.
    pub read_bytes: usize,
    pub owner: LogOwner,
    /// A cluster ID that the log may have instead of the owner's, which a recovery is changing.
    pub former_cluster_id: Option<u64>,
    /// Whether to leave written entries in the page cache because they are read again soon, for
    /// example by a continuous backup.
    pub keeps_page_cache: bool,
}

impl Default for LogOptions {
    fn default() -> Self {
        LogOptions {
            wal: WalOptions::default(),
            cache_bytes: crate::limits::LOG_CACHE_BYTES,
            batch_bytes: 8 * 1024 * 1024,
            read_bytes: 1024 * 1024,
            owner: LogOwner::default(),
            former_cluster_id: None,
            keeps_page_cache: false,
        }
    }
}

/// What the log needs from its host.
#[derive(Clone)]
pub struct LogHost {
    pub disk: Arc<dyn Disk>,
    /// Runs writes and syncs.
    pub worker: Arc<dyn Worker>,
    /// Reads old entries for lagging members. Without it, they are read on the caller's thread.
    pub reader: Option<Arc<dyn Worker>>,
    pub clock: Clock,
    /// Called once if the log can no longer be trusted: the member must stop.
    pub on_fatal: Arc<dyn Fn(Fatal) + Send + Sync>,
    pub trace: Trace,
}

/// The raft log and vote. Clones share one log. openraft uses it through a [`RaftLog`].
#[derive(Clone)]
pub struct LogStore {
    shared: Arc<LogShared>,
}

struct LogShared {
    state: Mutex<State>,
    /// The WAL writer. Locked only at startup, and on the log's worker.
    writer: Mutex<LogWriter>,
    segments: Segments,
    counters: LogCounters,
    durable: DurableEnd,
    only_voter: OnlyVoter,
    host: LogHost,
    options: LogOptions,
}

/// The in-memory log state that readers see, and the queue of requests to write.
struct State {
    owner: LogOwner,
    index: EntryIndex,
    cache: EntryCache,
    vote: Option<Vote>,
    vote_write: VoteWrite,
    committed: Option<LogId>,
    /// Whether `committed` has changed since it was last written.
    is_committed_dirty: bool,
    queue: VecDeque<QueuedRequest>,
    /// Whether a drain job is submitted or running.
    draining: bool,
    /// When the drain job was submitted, or last finished a write.
    progress_at: Duration,
    failure: Option<LogFailure>,
}

/// The status of the last vote write that Raft waited for. Times are on the host's clock.
#[derive(Clone, Copy, Default)]
pub(in crate::raft) enum VoteWrite {
    #[default]
    None,
    Pending,
    Durable {
        at: Duration,
        took: Duration,
    },
}

/// Receives the result of a request, once that is durable or has failed.
type Completion = Box<dyn FnOnce(io::Result<()>) + Send>;

struct QueuedRequest {
    request: LogRequest,
    bytes: usize,
    done: Completion,
}

/// The first error, with which all later requests fail.
#[derive(Clone)]
struct LogFailure {
    kind: io::ErrorKind,
    message: String,
}

impl LogFailure {
    fn new(fatal: &Fatal) -> LogFailure {
        let kind = match fatal {
            Fatal::Io { source, .. } => source.kind(),
            Fatal::Corrupt { .. } => io::ErrorKind::InvalidData,
            _ => io::ErrorKind::Other,
        };
        LogFailure { kind, message: fatal.to_string() }
    }

    fn error(&self) -> io::Error {
        io::Error::new(self.kind, self.message.clone())
    }
}

impl LogStore {
    /// Opens the log on the host's disk, or creates it; blocks while it reads the whole log.
    ///
    /// Fails with [`Fatal::Corrupt`] if anything that may have been acknowledged is corrupt or
    /// missing. A torn tail that cannot have been acknowledged is dropped with a warning.
    pub fn open(host: LogHost, options: LogOptions) -> Result<LogStore, Fatal> {
        let (wal, replay) = replay::open(host.disk.clone(), options.wal.clone(), options.owner)?;
        let replay::LogReplay { mut base, index, max_index_by_segment, .. } = replay;
        base.owner = base.owner.or(options.owner);
        let segments = wal.segments();
        let mut writer = LogWriter::new(wal, base, max_index_by_segment);
        // Remove segments left behind by a crash between a purge and their removal.
        writer.remove_purged()?;
        let state = State {
            owner: base.owner,
            index,
            cache: EntryCache::default(),
            vote: base.vote,
            vote_write: VoteWrite::default(),
            committed: base.committed,
            is_committed_dirty: false,
            queue: VecDeque::new(),
            draining: false,
            progress_at: Duration::ZERO,
            failure: None,
        };
        let shared = LogShared {
            durable: DurableEnd::new(options.owner.member_id, base.last),
            state: Mutex::new(state),
            writer: Mutex::new(writer),
            segments,
            counters: LogCounters::default(),
            only_voter: OnlyVoter::default(),
            host,
            options,
        };
        Ok(LogStore { shared: Arc::new(shared) })
    }

    pub fn reader(&self) -> LogReader<'_> {
        LogReader { shared: &self.shared }
    }

    pub(crate) fn end_file(&self) -> EndFileUpdater<'_> {
        EndFileUpdater { shared: &self.shared }
    }

    pub(crate) fn tracer(&self) -> LogTracer<'_> {
        LogTracer { shared: &self.shared }
    }

    /// Whether the log never had an entry.
    pub fn is_new(&self) -> bool {
        self.shared.state.lock().index.last().is_none()
    }

    /// Whether the member has never voted for a member, or followed one.
    pub(crate) fn is_unused(&self) -> bool {
        self.is_new() && self.hard_state().0.is_none_or(|it| it.leader_id.voted_for == NO_MEMBER)
    }

    /// Stores a vote for no member in the first term of the restored `backend`, unless the log
    /// already has a vote.
    pub async fn enter_first_term(&self, backend: &Backend) -> Result<(), Fatal> {
        let term = super::snapshot::load_first_term(backend)?;
        if term == 0 || self.hard_state().0.is_some() {
            return Ok(());
        }
        let saved = self.store_vote(Vote::new(term, NO_MEMBER)).await;
        saved.map_err(|source| Fatal::Io { action: "append to", file: "the log".into(), source })
    }

    async fn store_vote(&self, vote: Vote) -> io::Result<()> {
        if vote.leader_id.voted_for != NO_MEMBER {
            self.shared.host.trace.emit(|| Event::Voted {
                term: vote.leader_id.term,
                candidate: vote.leader_id.voted_for,
                committed: vote.committed,
            });
        }
        // A vote that only records an election win need not survive a crash, so do not wait for its
        // sync. The term and the candidate are already durable, and so are all entries, because
        // none is appended between a vote and the win.
        let is_won =
            vote.committed && self.hard_state().0 == Some(Vote { committed: false, ..vote });
        let change = |state: &mut State| {
            state.vote = Some(vote);
            Ok(LogRequest::Vote(vote))
        };
        if is_won {
            return self.submit(Box::new(drop), change);
        }
        let (clock, state) = (&self.shared.host.clock, &self.shared.state);
        let begun = clock.now();
        state.lock().vote_write = VoteWrite::Pending;
        let stored = self.submit_and_wait(change).await;
        state.lock().vote_write = VoteWrite::Durable { at: clock.now(), took: clock.since(begun) };
        stored
    }

    pub(in crate::raft) fn vote_write(&self) -> VoteWrite {
        self.shared.state.lock().vote_write
    }

    /// Clears the recorded timing of the last vote write, if that write has completed.
    pub(in crate::raft) fn reset_vote_write(&self) {
        let mut state = self.shared.state.lock();
        if matches!(state.vote_write, VoteWrite::Durable { .. }) {
            state.vote_write = VoteWrite::None;
        }
    }

    /// The vote, and the last entry that is known to be committed.
    pub(in crate::raft) fn hard_state(&self) -> (Option<Vote>, Option<LogId>) {
        let state = self.shared.state.lock();
        (state.vote, state.committed)
    }

    /// The term of the vote.
    pub(crate) fn term(&self) -> u64 {
        self.hard_state().0.map_or(0, |vote| vote.leader_id.term)
    }

    /// The last entry in the log that is known to be committed.
    pub(crate) fn last_committed(&self) -> Option<pb::LogId> {
        let state = self.shared.state.lock();
        state.committed.filter(|_| !state.lacks_entries()).map(Into::into)
    }

    /// The term of the entry `index`, if the log has it.
    pub(crate) fn term_at(&self, index: u64) -> Option<u64> {
        self.shared.state.lock().index.log_id(index).map(|entry| entry.leader_id.term)
    }

    /// Evicts the durable entries up to `last` from the cache.
    pub(crate) fn release_cached(&self, last: u64) {
        let State { index, cache, .. } = &mut *self.shared.state.lock();
        cache.shrink(0, |at| at <= last && index.get(at).is_some_and(|it| it.position.is_some()));
        cache.shrink_capacity();
    }

    pub(in crate::raft) fn last_log_id(&self) -> Option<LogId> {
        self.shared.state.lock().index.last()
    }

    /// The last entry, or the last purged one.
    pub(crate) fn last_entry(&self) -> Option<pb::LogId> {
        self.last_log_id().map(Into::into)
    }

    /// The last durable entry, unless it is purged.
    pub(in crate::raft) fn last_durable(&self) -> Option<LogId> {
        self.shared.state.lock().index.last_durable()
    }

    /// The index after the last purged entry.
    pub(in crate::raft) fn first_index(&self) -> u64 {
        self.shared.state.lock().index.first_index()
    }

    /// The first index of the longest run of entries before `end` that takes at most `bytes`;
    /// `None` if all entries fit.
    pub(in crate::raft) fn first_index_within(&self, end: u64, bytes: u64) -> Option<u64> {
        self.shared.state.lock().index.first_index_within(end, bytes)
    }

    /// The total size of the durable entries before `end`.
    pub(in crate::raft) fn bytes_before(&self, end: u64) -> u64 {
        self.shared.state.lock().index.bytes_before(end)
    }

    /// The index of the last entry with a term below `term`, unless later entries are purged too.
    pub(in crate::raft) fn last_before_term(&self, term: u64) -> Option<u64> {
        self.shared.state.lock().index.last_before_term(term)
    }

    /// How long the current write has been waiting for the disk; zero if the log is idle.
    pub(crate) fn stalled_for(&self) -> Duration {
        let state = self.shared.state.lock();
        match state.draining {
            true => self.shared.host.clock.since(state.progress_at),
            false => Duration::ZERO,
        }
    }

    /// A shared handle that tracks the log's last durable index.
    pub fn durable_end(&self) -> DurableEnd {
        self.shared.durable.clone()
    }

    /// The tracker that decides from the log's memberships whether reads need quorum confirmation.
    pub(in crate::raft) fn only_voter(&self) -> &OnlyVoter {
        &self.shared.only_voter
    }

    /// Counters for `/metrics`.
    pub fn metrics(&self) -> LogMetrics {
        self.shared.counters.get()
    }

    /// The number of segment files and their total size in bytes.
    pub fn size(&self) -> Result<(usize, u64), Fatal> {
        self.shared.segments.size()
    }

    /// Makes all earlier requests durable, including the committed log ID. Called at shutdown.
    ///
    /// The second record confirms that the first sync completed, like the sync marker of an idle
    /// log. Without it, corruption of the records in the first sync would look like a torn tail.
    pub async fn flush(&self) -> io::Result<()> {
        for _ in 0..2 {
            self.submit_and_wait(|_| Ok(LogRequest::Flush)).await?;
        }
        Ok(())
    }

    async fn submit_and_wait(
        &self,
        change: impl FnOnce(&mut State) -> io::Result<LogRequest>,
    ) -> io::Result<()> {
        let (done, durable) = oneshot::channel();
        // Sending fails if the caller was cancelled.
        self.submit(Box::new(|result| _ = done.send(result)), change)?;
        durable.await.map_err(|_| io::Error::other("the log's worker is gone"))?
    }

    /// Applies `change` to the in-memory state, and queues the request that it returns. `done` is
    /// called once the request is durable. An error is both returned and passed to `done`.
    fn submit(
        &self,
        done: Completion,
        change: impl FnOnce(&mut State) -> io::Result<LogRequest>,
    ) -> io::Result<()> {
        let mut state = self.shared.state.lock();
        let changed = match &state.failure {
            Some(failure) => Err(failure.error()),
            None => change(&mut state),
        };
        let request = match changed {
            Ok(request) => request,
            Err(error) => {
                drop(state);
                done(Err(io::Error::new(error.kind(), error.to_string())));
                return Err(error);
            }
        };
        let bytes = match &request {
            LogRequest::Append(entries) => entries.iter().map(entry_bytes).sum(),
            _ => 0,
        };
        state.queue.push_back(QueuedRequest { request, bytes, done });
        self.begin_draining(state);
        Ok(())
    }

    /// Writes the committed log ID now, without a sync. Otherwise it is written with the next
    /// batch.
    pub(crate) fn write_committed(&self) {
        let state = self.shared.state.lock();
        if state.is_committed_dirty {
            self.begin_draining(state);
        }
    }

    fn begin_draining(&self, mut state: std::sync::MutexGuard<'_, State>) {
        if !std::mem::replace(&mut state.draining, true) {
            state.progress_at = self.shared.host.clock.now();
            drop(state);
            let shared = self.shared.clone();
            self.shared.host.worker.submit(Box::new(move || shared.drain()));
        }
    }
}

impl State {
    /// Whether acknowledged entries are known to be missing from the end of the log; see
    /// [`LogStore::record_missing_entry`].
    fn lacks_entries(&self) -> bool {
        let index = |id: Option<LogId>| id.map(|id| id.index);
        index(self.committed) > index(self.index.last())
    }

    fn append(&mut self, entries: Vec<Entry>) -> io::Result<LogRequest> {
        for entry in &entries {
            if !self.index.accepts(entry.log_id.index) {
                let text = format!("entry {} would leave a hole", entry.log_id.index);
                return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
            }
            self.index.append(entry.log_id, None);
            self.cache.push(entry.clone());
        }
        Ok(LogRequest::Append(entries))
    }

    fn truncate(&mut self, after: Option<LogId>) -> LogRequest {
        self.index.truncate(after);
        self.cache.drop_from(self.index.next_index());
        LogRequest::Truncate(after)
    }

    fn purge(&mut self, upto: LogId) -> LogRequest {
        self.index.purge(upto);
        self.cache.drop_before(self.index.first_index());
        LogRequest::Purge(upto)
    }
}
