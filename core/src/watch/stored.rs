//! Reads one watcher's events of an unlisted revision from the history.
//!
//! The key index first tells between which sub-revisions they lie, so that a watcher of a few keys
//! does not read the whole revision. Only one page of events is in memory.

use std::ops::Range;

use super::hub::Hub;
use super::watcher::Watcher;
use crate::api::mvccpb::Event;
use crate::error::Fatal;
use crate::mvcc::{ChangeSearch, NumberedEvent};

/// What a step of the search, a visited key and a decoded event count, as bytes that are read.
const SEARCH_WORK: usize = 512;
const KEY_WORK: usize = 16;
const DECODE_WORK: usize = 192;

#[derive(Clone, Default)]
pub(super) struct StoredEvents {
    search: ChangeSearch,
    /// The watcher's events with the sub-revisions `covered`.
    page: Vec<NumberedEvent>,
    covered: Range<u32>,
}

/// The result of asking for the next event.
pub(super) enum Read {
    Event(Event),
    /// This much work was done, and the caller must ask again.
    Later {
        work: usize,
    },
    End,
    Compacted,
    /// See [`WatchOptions::largest_revision_events`](super::WatchOptions).
    TooMany,
}

impl StoredEvents {
    /// Looks for the first event from the sub-revision `position` on, and moves `position` to it.
    pub(super) fn read(
        &mut self,
        revision: i64,
        position: &mut u32,
        watcher: &Watcher,
        hub: &Hub,
    ) -> Result<Read, Fatal> {
        if !self.search.is_complete {
            let range = watcher.range.borrowed();
            return Ok(match hub.history.search_changes(&range, revision, &mut self.search) {
                Ok(keys) => Read::Later { work: SEARCH_WORK + keys * KEY_WORK },
                Err(_) => Read::Compacted,
            });
        }
        if self.search.count > hub.options.largest_revision_events {
            return Ok(Read::TooMany);
        }
        *position = self.search.subs.start.max(*position);
        if *position >= self.search.subs.end {
            return Ok(Read::End);
        }
        if !self.covered.contains(position) {
            return self.read_page(revision, *position, watcher, hub);
        }
        let next = self.page.get(self.page.partition_point(|it| it.sub < *position));
        *position = next.map_or(self.covered.end, |next| next.sub);
        Ok(next.map_or(Read::Later { work: 0 }, |next| Read::Event(next.event.clone())))
    }

    fn read_page(
        &mut self,
        revision: i64,
        from: u32,
        watcher: &Watcher,
        hub: &Hub,
    ) -> Result<Read, Fatal> {
        let end = self.search.subs.end;
        let Ok(page) = hub.history.events_of(revision, from..end)? else {
            return Ok(Read::Compacted);
        };
        self.page = page;
        self.covered = from..self.page.last().map_or(end, |last| last.sub + 1);
        let mut work = SEARCH_WORK;
        self.page.retain(|NumberedEvent { event, .. }| {
            work += DECODE_WORK + event.kv.as_ref().map_or(0, |kv| kv.key.len() + kv.value.len());
            watcher.wants(event)
        });
        Ok(Read::Later { work })
    }
}
