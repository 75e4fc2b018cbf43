//! The log's writer: turns requests into records, in order, with one sync for all.

use std::collections::BTreeMap;

use super::end_file::{EndFile, WalEnd};
use super::metrics::LogCounters;
use super::record::{
    LogBase, LogChange, LogOwner, entry_bytes, push_committed, push_entry, push_purge,
    push_truncate, push_vote,
};
use crate::error::Fatal;
use crate::platform::Clock;
use crate::raft::types::{Entry, LogId, Vote};
use crate::wal::{Batch, RecordKind, RecordPosition, Wal};

/// How much of the encoding buffer is kept for the next batch, in bytes.
const RETAINED_BUFFER_BYTES: usize = 1024 * 1024;

/// A queued write request to the log.
pub(super) enum LogRequest {
    Vote(Vote),
    Append(Vec<Entry>),
    Truncate(Option<LogId>),
    Purge(LogId),
    /// Only syncs all earlier requests.
    Flush,
    /// Begins a new segment.
    Rotate,
}

/// The log's writer: owns the WAL, and tracks the log state after the written records.
pub(super) struct LogWriter {
    wal: Wal,
    pub(super) end_file: Option<EndFile>,
    base: LogBase,
    /// The highest entry index in each segment, including truncated entries. A segment is needed
    /// until that entry is purged.
    max_index_by_segment: BTreeMap<u64, u64>,
    batch: Batch,
}

impl LogWriter {
    pub(super) fn new(
        wal: Wal,
        base: LogBase,
        max_index_by_segment: BTreeMap<u64, u64>,
    ) -> LogWriter {
        LogWriter { wal, end_file: None, base, max_index_by_segment, batch: Batch::default() }
    }

    /// The last written entry.
    pub(super) fn last(&self) -> Option<LogId> {
        self.base.last
    }

    /// Makes `requests` durable, and records `committed` with them. Returns the positions of the
    /// entries.
    pub(super) fn write<'a>(
        &mut self,
        requests: impl Iterator<Item = &'a LogRequest> + Clone,
        committed: Option<LogId>,
        clock: &Clock,
        counters: &LogCounters,
    ) -> Result<Vec<(LogId, RecordPosition)>, Fatal> {
        // If this batch begins a segment, the segment starts with the state before the batch.
        let before = self.base;
        let mut ids = Vec::new();
        let mut count = 0;
        self.batch.clear(RETAINED_BUFFER_BYTES);
        // Reserve up front, or a growing buffer would copy large entries several times.
        let entries = requests.clone().flat_map(|request| match request {
            LogRequest::Append(entries) => &entries[..],
            _ => &[],
        });
        self.batch.reserve(entries.map(entry_bytes).sum());
        for request in requests {
            self.push(request, &mut ids);
            count += 1;
        }
        if let Some(committed) = committed {
            push_committed(&mut self.batch, committed);
            self.base.apply(&LogChange::Committed(committed));
        }
        if self.batch.is_empty() {
            return Ok(Vec::new());
        }
        let start = clock.now();
        self.wal.write(&mut self.batch, || before.encode())?;
        counters.count_written(self.batch.len(), clock.since(start));
        let start = clock.now();
        self.wal.sync()?;
        let candidate = |base: LogBase| base.vote.map(|vote| vote.leader_id);
        self.record_end(candidate(before) != candidate(self.base))?;
        let took = clock.since(start);
        counters.count_sync(took, count);
        crate::logging::log_slow_sync(took);
        let entries = self.batch.positions().filter(|(kind, _)| *kind == RecordKind::Entry);
        let appended = ids.len();
        let placed: Vec<_> = ids.into_iter().zip(entries.map(|(_, position)| position)).collect();
        assert_eq!(placed.len(), appended, "each appended entry has a record");
        for (id, position) in &placed {
            let highest = self.max_index_by_segment.entry(position.segment).or_default();
            *highest = id.index.max(*highest);
        }
        Ok(placed)
    }

    pub(super) fn record_end(&mut self, syncs: bool) -> Result<(), Fatal> {
        let end = self.end();
        self.end_file.as_mut().map_or(Ok(()), |file| file.record(end, syncs))
    }

    /// Gives the end file a new identity.
    pub(super) fn renew_end_file(&mut self) -> Result<(), Fatal> {
        let end = self.end();
        self.end_file.as_mut().map_or(Ok(()), |file| file.renew(end))
    }

    /// Makes the next segment name `owner`.
    pub(super) fn set_owner(&mut self, owner: LogOwner) {
        self.base.owner = owner;
    }

    pub(super) fn drop_cache(&mut self) {
        self.wal.drop_cache();
    }

    pub(super) fn end(&self) -> WalEnd {
        WalEnd::from_wal(&self.wal, &self.base)
    }

    fn push(&mut self, request: &LogRequest, ids: &mut Vec<LogId>) {
        match request {
            LogRequest::Vote(vote) => {
                push_vote(&mut self.batch, *vote);
                self.base.apply(&LogChange::Vote(*vote));
            }
            LogRequest::Append(entries) => {
                for entry in entries {
                    push_entry(&mut self.batch, entry);
                    self.base.apply(&LogChange::Appended(entry.log_id));
                    ids.push(entry.log_id);
                }
            }
            LogRequest::Truncate(after) => {
                push_truncate(&mut self.batch, *after);
                self.base.apply(&LogChange::Truncate(*after));
            }
            LogRequest::Purge(upto) => {
                push_purge(&mut self.batch, *upto);
                self.base.apply(&LogChange::Purge(*upto));
            }
            LogRequest::Rotate => {
                self.wal.request_rotation();
                self.batch.push(RecordKind::SyncMarker, |_| {});
            }
            LogRequest::Flush => self.batch.push(RecordKind::SyncMarker, |_| {}),
        }
    }

    /// Removes the segments whose entries are all purged, durably.
    pub(super) fn remove_purged(&mut self) -> Result<(), Fatal> {
        let Some(purged) = self.base.purged else { return Ok(()) };
        let needed = self.max_index_by_segment.iter().find(|(_, highest)| **highest > purged.index);
        // Segments without entries are removed together with the ones before them.
        let needed = needed.map_or(u64::MAX, |(segment, _)| *segment);
        self.max_index_by_segment.retain(|segment, _| *segment >= needed);
        self.wal.remove_before(needed)
    }

    /// Writes a sync marker, which confirms that all earlier records are durable, or `committed` in
    /// its place. It is not synced, and losing it in a crash does no harm. With it, recovery can
    /// tell a corrupt last record from a torn one.
    pub(super) fn write_sync_marker(&mut self, committed: Option<LogId>) -> Result<(), Fatal> {
        self.batch.clear(RETAINED_BUFFER_BYTES);
        match committed {
            Some(committed) => push_committed(&mut self.batch, committed),
            None => self.batch.push(RecordKind::SyncMarker, |_| {}),
        }
        let written = self.wal.write_if_preallocated(&mut self.batch)?;
        if let (true, Some(committed)) = (written, committed) {
            self.base.apply(&LogChange::Committed(committed));
        }
        Ok(())
    }
}
