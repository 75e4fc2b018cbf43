//! Reads entries from the cache or from their segments.
//!
//! Entries are located under the state lock, but read without it. Entries that are purged or
//! truncated in between are still returned.

use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;
use std::vec;

use bytes::Bytes;
use futures_util::stream::{self, Stream, StreamExt};
use openraft::EntryPayload;
use openraft::errors::LeaderChanged;
use openraft::storage::{LeaderBoundedStreamError, LeaderBoundedStreamResult};

use super::record::{decode_entry, entry_bytes};
use super::{LogShared, LogStore, State};
use crate::api::coraclepb as pb;
use crate::error::Fatal;
use crate::platform::run_on_worker;
use crate::raft::storage::state_machine::describe;
use crate::raft::types::{AsyncRuntime, Entry, LeaderId, LogId, TypeConfig, Vote};
use crate::trace::{Change, first_write_of_txn};
use crate::wal::{LocatedRecord, Segments};

/// A callback for [`LogReader::read`], through which the state machine reads entries.
pub type EntryReader = Arc<dyn Fn(Range<u64>, usize) -> io::Result<Vec<Entry>> + Send + Sync>;

/// Where an entry is read from.
enum EntrySource {
    Cache(Entry),
    Segment(LogId, LocatedRecord),
}

impl EntrySource {
    fn read(self) -> Result<Entry, Fatal> {
        let (log_id, located) = match self {
            EntrySource::Cache(entry) => return Ok(entry),
            EntrySource::Segment(log_id, located) => (log_id, located),
        };
        let entry = decode_entry(located.read()?);
        let entry = entry.map_err(|malformed| located.corruption_error(malformed.to_string()))?;
        if entry.log_id != log_id {
            return Err(
                located.corruption_error(format!("entry {} in place of {log_id}", entry.log_id))
            );
        }
        Ok(entry)
    }
}

impl State {
    /// Finds the entries in `range`. Stops once they have `limit` bytes, but returns at least one
    /// if there is one.
    fn locate(
        &self,
        segments: &Segments,
        range: Range<u64>,
        limit: usize,
    ) -> Result<Vec<EntrySource>, Fatal> {
        let mut sources = Vec::new();
        let mut bytes = 0;
        for index in
            range.start.max(self.index.first_index())..range.end.min(self.index.next_index())
        {
            if bytes >= limit {
                break;
            }
            if let Some(entry) = self.cache.get(index) {
                bytes += entry_bytes(entry);
                sources.push(EntrySource::Cache(entry.clone()));
                continue;
            }
            let found = self.index.get(index).zip(self.index.log_id(index));
            let Some((slot, log_id)) = found else { break };
            let position = slot.position.ok_or_else(|| {
                Fatal::Invariant(format!("entry {index} is neither in memory nor on disk"))
            })?;
            bytes += position.length as usize;
            sources.push(EntrySource::Segment(log_id, segments.locate(position)?));
        }
        Ok(sources)
    }
}

/// Reads the entries of a log.
pub struct LogReader<'a> {
    pub(super) shared: &'a Arc<LogShared>,
}

impl LogReader<'_> {
    /// The entries in `range` that the log has. Stops once they have `limit` bytes, but returns at
    /// least one if there is one.
    pub(in crate::raft) fn read(
        &self,
        range: impl RangeBounds<u64>,
        limit: usize,
    ) -> io::Result<Vec<Entry>> {
        self.read_with_vote(bounds(&range), limit).map(|(_, entries)| entries)
    }

    /// Reads the first entries in `range` for one replication message, on the reader worker unless
    /// they are cached. Reading gigabytes for a member that catches up would otherwise block the
    /// node's thread on the disk.
    pub(super) async fn read_for_replication(&self, range: Range<u64>) -> io::Result<Vec<Entry>> {
        let shared = self.shared;
        let sources =
            shared.state.lock().locate(&shared.segments, range, shared.options.read_bytes);
        let sources = sources.map_err(|fatal| shared.fail(fatal))?;
        let is_cached = sources.iter().all(|source| matches!(source, EntrySource::Cache(_)));
        let read = move || sources.into_iter().map(EntrySource::read).collect();
        let entries = match &shared.host.reader {
            Some(reader) if !is_cached => run_on_worker(reader, read).await,
            _ => read(),
        };
        entries.map_err(|fatal| shared.fail(fatal))
    }

    /// The function with which the state machine reads the entries that it applies.
    pub fn entry_reader(&self) -> EntryReader {
        let shared = self.shared.clone();
        Arc::new(move |range, limit| LogReader { shared: &shared }.read(range, limit))
    }

    /// Returns the encoded command of each of the first entries in `range`, or empty bytes for an
    /// entry without one. Returns nothing if the log lacks the first entry.
    pub(crate) fn commands(&self, range: Range<u64>, limit: usize) -> Vec<Bytes> {
        // The error can be ignored, because the log has already reported it to the node.
        let entries = self.read(range.clone(), limit).unwrap_or_default();
        let wanted = entries.into_iter().zip(range).take_while(|(it, at)| it.log_id.index == *at);
        let command = |(entry, _): (Entry, u64)| match entry.payload {
            EntryPayload::Normal(command) => command.0,
            _ => Bytes::new(),
        };
        wanted.map(command).collect()
    }

    /// Passes each entry from the index `first` on to `visit`. Blocks, so it is only for startup.
    pub(in crate::raft) fn visit_from(
        &self,
        mut first: u64,
        visit: &mut dyn FnMut(Entry),
    ) -> Result<(), Fatal> {
        let failed = |source| Fatal::Io { action: "read", file: "the log".to_owned(), source };
        loop {
            let entries = self.read(first.., self.shared.options.read_bytes).map_err(failed)?;
            let Some(last) = entries.last() else { return Ok(()) };
            first = last.log_id.index + 1;
            entries.into_iter().for_each(&mut *visit);
        }
    }

    /// Passes each command from the index `first` on to `visit`, encoded and with its log ID.
    pub(crate) fn visit_commands_from(
        &self,
        first: u64,
        visit: &mut dyn FnMut(pb::LogId, Bytes),
    ) -> Result<(), Fatal> {
        self.visit_from(first, &mut |entry| {
            if let EntryPayload::Normal(command) = entry.payload {
                visit(entry.log_id.into(), command.0);
            }
        })
    }

    /// Returns the log id at `index`, and one message's worth of entries after it. `None` unless
    /// this member's vote is still `vote`.
    pub(in crate::raft) fn read_after(
        &self,
        vote: Vote,
        index: u64,
        count: u64,
    ) -> Option<(LogId, Vec<Entry>)> {
        let previous = self.shared.state.lock().index.log_id(index)?;
        let range = index + 1..index + 1 + count;
        let (current, entries) = self.read_with_vote(range, self.shared.options.read_bytes).ok()?;
        let follows = entries.first()?.log_id.index == index + 1;
        (current == Some(vote) && follows).then_some((previous, entries))
    }

    /// As [`LogReader::read`]; also returns the vote at that time.
    fn read_with_vote(
        &self,
        range: Range<u64>,
        limit: usize,
    ) -> io::Result<(Option<Vote>, Vec<Entry>)> {
        let state = self.shared.state.lock();
        let vote = state.vote;
        let sources = state.locate(&self.shared.segments, range, limit);
        drop(state);
        let entries =
            sources.and_then(|sources| sources.into_iter().map(EntrySource::read).collect());
        entries.map(|entries| (vote, entries)).map_err(|fatal| self.shared.fail(fatal))
    }

    /// Returns the readable entries in `range`, for display. Unlike a normal read, this does not
    /// stop the member if an entry is corrupt.
    pub(super) fn peek(&self, range: Range<u64>) -> Vec<Entry> {
        let sources = self.shared.state.lock().locate(&self.shared.segments, range, usize::MAX);
        sources.into_iter().flatten().map_while(|source| source.read().ok()).collect()
    }

    /// Describes the last `count` entries: the index, term and content of each and, for a
    /// transaction, its first write.
    pub(crate) fn tail(&self, count: u64) -> Vec<(u64, u64, Change, Option<Change>)> {
        let next = self.shared.state.lock().index.next_index();
        let described = |entry: Entry| {
            let write = match &entry.payload {
                EntryPayload::Normal(command) => first_write_of_txn(command.0.clone()),
                _ => None,
            };
            (entry.log_id.index, entry.log_id.leader_id.term, describe(&entry.payload).0, write)
        };
        self.peek(next.saturating_sub(count)..next).into_iter().map(described).collect()
    }
}

/// The log IDs in `range`, each as an entry without a payload.
///
/// openraft calls this only for committed entries. It buffers the whole range, and up to 1,024
/// further entries, before the state machine applies them, with no limit on bytes. With payloads,
/// that buffer could take gigabytes on a member whose apply lags. So the state machine reads the
/// payloads itself, with [`LogReader::entry_reader`].
pub(super) fn entries_stream(
    log: &LogStore,
    range: Range<u64>,
) -> impl Stream<Item = io::Result<Entry>> + Send + use<> {
    let index = &log.shared.state.lock().index;
    let stored = range.start.max(index.first_index())..range.end.min(index.next_index());
    let log_ids: Vec<LogId> = stored.map_while(|at| index.log_id(at)).collect();
    stream::iter(log_ids).map(|log_id| Ok(Entry { log_id, payload: EntryPayload::Blank }))
}

/// Streams the entries in `range` for as long as the stored vote is a committed vote for `leader`.
pub(super) fn leader_bounded_stream<R: AsyncRuntime>(
    log: LogStore,
    leader: LeaderId,
    range: impl RangeBounds<u64>,
) -> impl Stream<Item = LeaderBoundedStreamResult<TypeConfig<R>>> + Send {
    let limit = log.shared.options.read_bytes;
    stream::iter(ChunkedEntries::new(&range, move |range| {
        let (vote, entries) = log.reader().read_with_vote(range, limit)?;
        match vote {
            Some(vote) if vote.committed && vote.leader_id == leader => Ok(entries),
            _ => Err(LeaderBoundedStreamError::from(LeaderChanged::new(leader, vote))),
        }
    }))
}

/// Iterates over entries that `read` returns in chunks. Ends after an error.
struct ChunkedEntries<F> {
    read: F,
    /// The range that is still to be read.
    range: Range<u64>,
    chunk: vec::IntoIter<Entry>,
    /// Whether a read was made. Even an empty range is read once, because that may return an error.
    has_read: bool,
}

impl<F> ChunkedEntries<F> {
    fn new(range: &impl RangeBounds<u64>, read: F) -> Self {
        ChunkedEntries {
            read,
            range: bounds(range),
            chunk: Vec::new().into_iter(),
            has_read: false,
        }
    }
}

impl<E, F: FnMut(Range<u64>) -> Result<Vec<Entry>, E>> Iterator for ChunkedEntries<F> {
    type Item = Result<Entry, E>;

    fn next(&mut self) -> Option<Result<Entry, E>> {
        if let Some(entry) = self.chunk.next() {
            return Some(Ok(entry));
        }
        if self.has_read && self.range.is_empty() {
            return None;
        }
        self.has_read = true;
        match (self.read)(self.range.clone()) {
            Ok(entries) => {
                let next = entries.last().map_or(self.range.end, |last| last.log_id.index + 1);
                self.range.start = next;
                self.chunk = entries.into_iter();
                self.chunk.next().map(Ok)
            }
            Err(error) => {
                self.range.start = self.range.end;
                Some(Err(error))
            }
        }
    }
}

pub(super) fn bounds(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}
