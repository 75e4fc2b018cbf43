//! Reads one watcher's events of an oversized revision from the history.
//!
//! A search of the key index first narrows down the range of sub-revisions, so that a watcher of a
//! few keys does not read the whole revision. Only one page of events is in memory.

use std::ops::Range;

use super::hub::Hub;
use super::watcher::Watcher;
use crate::api::mvccpb::Event;
use crate::error::Fatal;
use crate::mvcc::{ChangeSearch, NumberedEvent};

/// The cost of a search step, a visited key and a decoded event, counted against the work budget in
/// bytes read.
const SEARCH_COST_BYTES: usize = 512;
const KEY_COST_BYTES: usize = 16;
const DECODE_COST_BYTES: usize = 192;

#[derive(Clone, Default)]
pub(super) struct OversizedReader {
    search: ChangeSearch,
    /// The watcher's events whose sub-revisions are in `covered`.
    page: Vec<NumberedEvent>,
    covered: Range<u32>,
}

/// The result of reading the next event.
pub(super) enum ReadOutcome {
    Event(Event),
    /// No event was found yet. `work` is the cost so far, and the caller must call again.
    Pending {
        work: usize,
    },
    End,
    Compacted,
    /// See [`WatchOptions::largest_revision_events`](super::WatchOptions).
    TooManyEvents,
}

impl OversizedReader {
    /// Seeks the first event at or after the sub-revision `position`, and advances `position` to
    /// it.
    pub(super) fn read(
        &mut self,
        revision: i64,
        position: &mut u32,
        watcher: &Watcher,
        hub: &Hub,
    ) -> Result<ReadOutcome, Fatal> {
        if !self.search.is_complete {
            let range = watcher.range.borrowed();
            return Ok(match hub.history.search_changes(&range, revision, &mut self.search) {
                Ok(keys) => {
                    ReadOutcome::Pending { work: SEARCH_COST_BYTES + keys * KEY_COST_BYTES }
                }
                Err(_) => ReadOutcome::Compacted,
            });
        }
        if self.search.count > hub.options.largest_revision_events {
            return Ok(ReadOutcome::TooManyEvents);
        }
        *position = self.search.sub_revisions.start.max(*position);
        if *position >= self.search.sub_revisions.end {
            return Ok(ReadOutcome::End);
        }
        if !self.covered.contains(position) {
            return self.read_page(revision, *position, watcher, hub);
        }
        let next = self.page.get(self.page.partition_point(|it| it.sub < *position));
        *position = next.map_or(self.covered.end, |next| next.sub);
        Ok(next.map_or(ReadOutcome::Pending { work: 0 }, |next| {
            ReadOutcome::Event(next.event.clone())
        }))
    }

    fn read_page(
        &mut self,
        revision: i64,
        from: u32,
        watcher: &Watcher,
        hub: &Hub,
    ) -> Result<ReadOutcome, Fatal> {
        let end = self.search.sub_revisions.end;
        let Ok(page) = hub.history.revision_events_page(revision, from..end)? else {
            return Ok(ReadOutcome::Compacted);
        };
        self.page = page;
        self.covered = from..self.page.last().map_or(end, |last| last.sub + 1);
        let mut work = SEARCH_COST_BYTES;
        self.page.retain(|NumberedEvent { event, .. }| {
            work +=
                DECODE_COST_BYTES + event.kv.as_ref().map_or(0, |kv| kv.key.len() + kv.value.len());
            watcher.matches(event)
        });
        Ok(ReadOutcome::Pending { work })
    }
}
