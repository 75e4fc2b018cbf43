//! The events of past revisions, for watchers.

use std::ops::Range;

use bytes::Bytes;

use super::revision::Revision;
use super::store::{Store, decode, decode_revision};
use crate::api::mvccpb::event::EventType;
use crate::api::mvccpb::{Event, KeyValue};
use crate::backend::{Bucket, Contents, Pager};
use crate::error::{ApplyResult, Error, Fatal};
use crate::key_range::{Interval, KeyRange};
use crate::limits::{
    RANGE_SLICE_KEYS, RANGE_STEP_BYTES, WATCH_BATCH_BYTES, WATCH_FRAGMENTED_BATCH_BYTES,
    WATCH_INDEX_MAX_VISITS,
};

const ALL_KEYS: Interval = (Bytes::new(), None);

/// All changes of one revision, in order.
#[derive(Clone, Debug, PartialEq)]
pub struct RevisionEvents {
    pub revision: i64,
    /// Puts and deletes without their previous key-values.
    pub events: Vec<Event>,
    /// Set if the revision is too large to hold in memory: an interval that contains all its keys.
    /// `events` is then empty, and [`Store::events_of`] reads them.
    pub oversized: Option<Interval>,
}

impl RevisionEvents {
    pub fn inline(revision: i64, events: Vec<Event>) -> RevisionEvents {
        RevisionEvents { revision, events, oversized: None }
    }

    pub fn oversized(revision: i64, keys: Interval) -> RevisionEvents {
        RevisionEvents { revision, events: Vec::new(), oversized: Some(keys) }
    }
}

/// An event and its sub-revision.
#[derive(Clone, Debug, PartialEq)]
pub struct NumberedEvent {
    pub sub: u32,
    pub event: Event,
}

/// The progress of an incremental search with [`Store::search_changes`].
#[derive(Clone, Debug, Default)]
pub struct ChangeSearch {
    /// The last key that was visited.
    last_key: Option<Box<[u8]>>,
    /// The smallest range that contains the sub-revisions of all changes found so far.
    pub sub_revisions: Range<u32>,
    pub count: usize,
    pub is_complete: bool,
}

impl ChangeSearch {
    /// Records a matching change at sub-revision `sub`.
    pub fn record(&mut self, sub: u32) {
        let start = if self.count == 0 { sub } else { self.sub_revisions.start.min(sub) };
        self.sub_revisions = start..self.sub_revisions.end.max(sub + 1);
        self.count += 1;
    }
}

/// The most recent events in a range of revisions.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LatestEvents {
    /// The last revision that was searched.
    pub revision: i64,
    /// The events, oldest first.
    pub events: Vec<Event>,
    /// Whether earlier events may be missing.
    pub has_gap: bool,
}

impl Store {
    /// Reads the events of the revisions from `from` on, oldest first: at most `max_revisions`
    /// revisions, and about [`WATCH_BATCH_BYTES`].
    ///
    /// Fails with [`Error::Compacted`] if `from` is older than [`Store::removed_revision`], or
    /// becomes so during the read.
    pub fn events(&self, from: i64, max_revisions: usize) -> ApplyResult<Vec<RevisionEvents>> {
        let current = self.current_revision();
        let mut revisions: Vec<RevisionEvents> = Vec::new();
        let (mut bytes, mut earlier_bytes) = (0, 0);
        let mut pages = Pager::new(Bucket::Key, Revision::put(from.max(0), 0).stored_key());
        'pages: loop {
            let page = pages.next(&*self.backend)?;
            if page.is_empty() {
                break;
            }
            for (key, stored) in page {
                let change = decode_revision(&key)?;
                // Changes of an unfinished transaction are not part of the history yet.
                if change.main > current {
                    break 'pages;
                }
                let length = stored.len();
                let event = to_event(change, decode(change, stored)?);
                let full = revisions.len() >= max_revisions || bytes >= WATCH_BATCH_BYTES;
                match revisions.last_mut().filter(|last| last.revision == change.main) {
                    Some(last)
                        if !self.fits_in_memory(last.events.len() + 1, bytes - earlier_bytes) =>
                    {
                        *last = RevisionEvents::oversized(change.main, ALL_KEYS);
                        break 'pages;
                    }
                    Some(last) => last.events.push(event),
                    None if full => break 'pages,
                    None => {
                        revisions.push(RevisionEvents::inline(change.main, vec![event]));
                        earlier_bytes = bytes;
                    }
                }
                bytes += length;
            }
        }
        // Check last, because a compaction may have removed changes during the read.
        if from < self.removed_revision() {
            return Ok(Err(Error::Compacted));
        }
        Ok(Ok(revisions))
    }

    /// Uses the key index to read the events in `ranges` for a prefix of `revisions`: at most
    /// `max_revisions` revisions, and about `max_bytes`. Also returns the first revision that is
    /// not covered.
    ///
    /// Returns `None` if [`Store::events`] is cheaper, because most revisions have a matching event
    /// or very many keys in the ranges have changed. Fails in the same cases as that method.
    pub fn events_in(
        &self,
        ranges: &[KeyRange<&[u8]>],
        revisions: Range<i64>,
        max_revisions: usize,
        max_bytes: usize,
    ) -> ApplyResult<Option<(Vec<RevisionEvents>, i64)>> {
        let Range { start: from, end: mut next } = revisions;
        let changes = self.index().changes_in(ranges, revisions, WATCH_INDEX_MAX_VISITS);
        let Some(mut changes) = changes else { return Ok(Ok(None)) };
        changes.sort_unstable();
        changes.dedup();
        let mut by_revision = changes.chunk_by(|one, other| one.main == other.main);
        let first: Vec<_> = by_revision.by_ref().take(max_revisions).collect();
        next = by_revision.next().map_or(next, |beyond| beyond[0].main);
        if first.len() as i64 * 2 > next - from {
            return Ok(Ok(None));
        }
        let (mut found, mut bytes) = (Vec::new(), 0);
        for changes in first {
            let revision = changes[0].main;
            if bytes >= max_bytes {
                next = revision;
                break;
            }
            let mut entry = RevisionEvents::inline(revision, Vec::new());
            let earlier_bytes = bytes;
            for &change in changes {
                if !self.fits_in_memory(changes.len(), bytes - earlier_bytes) {
                    entry = RevisionEvents::oversized(revision, ALL_KEYS);
                    break;
                }
                let stored = self.backend.get(Bucket::Key, change.stored_key().as_ref())?;
                let stored = match stored {
                    Some(stored) => stored,
                    // At the compact revision itself, compaction keeps only each key's last change.
                    None if change.main == self.removed_revision() => continue,
                    None => return self.missing_value_error(change, from),
                };
                bytes += stored.len();
                entry.events.push(to_event(change, decode(change, stored)?));
            }
            found.push(entry);
        }
        if from < self.removed_revision() {
            return Ok(Err(Error::Compacted));
        }
        Ok(Ok(Some((found, next))))
    }

    /// Whether a revision with this many events and bytes is small enough to hold in memory.
    fn fits_in_memory(&self, events: usize, bytes: usize) -> bool {
        events <= self.step_keys && bytes <= WATCH_FRAGMENTED_BATCH_BYTES
    }

    /// Takes one step of the search for the changes that `revision` has made in `range`. Returns
    /// the number of keys that it has visited. Fails below [`Store::removed_revision`].
    pub fn search_changes(
        &self,
        range: &KeyRange<&[u8]>,
        revision: i64,
        search: &mut ChangeSearch,
    ) -> Result<usize, Error> {
        let (index, after) = (self.index(), search.last_key.take());
        let limit = self.step_keys.min(RANGE_SLICE_KEYS);
        let bounds = range.bounds(after.as_deref());
        let keys = bounds.into_iter().flat_map(|bounds| index.changed_since(bounds, revision));
        let mut visited = 0;
        for (key, changes) in keys.take(limit) {
            changes.changes(revision..revision + 1).for_each(|change| search.record(change.sub()));
            visited += 1;
            search.last_key = (visited == limit).then(|| key.into());
        }
        search.is_complete = search.last_key.is_none();
        if revision < self.removed_revision() { Err(Error::Compacted) } else { Ok(visited) }
    }

    /// Reads a page of the events of `revision` whose sub-revisions are in `subs`. Empty only if
    /// there are none. Fails below [`Store::removed_revision`].
    pub fn events_of(&self, revision: i64, subs: Range<u32>) -> ApplyResult<Vec<NumberedEvent>> {
        let from = Revision::put(revision, subs.start).stored_key();
        let limit = subs.len().min(self.step_keys).min(RANGE_SLICE_KEYS);
        let mut events = Vec::new();
        for (key, stored) in
            self.backend.scan(Bucket::Key, from.as_ref(), limit, RANGE_STEP_BYTES)?
        {
            let change = decode_revision(&key)?;
            if change.main == revision && subs.contains(&change.sub()) {
                let event = to_event(change, decode(change, stored)?);
                events.push(NumberedEvent { sub: change.sub(), event });
            }
        }
        Ok(if revision < self.removed_revision() { Err(Error::Compacted) } else { Ok(events) })
    }

    /// The most recent events in `ranges` after the revision `after`: at most `limit`, and about
    /// [`WATCH_BATCH_BYTES`]. The cost does not depend on the number of earlier events.
    pub fn latest_events(
        &self,
        ranges: &[Interval],
        after: i64,
        limit: usize,
    ) -> Result<LatestEvents, Fatal> {
        let ranges: Vec<_> = ranges.iter().map(KeyRange::from_interval).collect();
        let revision = self.current_revision();
        let after = after.clamp(0, revision);
        let mut before = after.max(self.compact_revision() - 1);
        let mut changes = loop {
            match self.index().changes_in(&ranges, before + 1..revision + 1, WATCH_INDEX_MAX_VISITS)
            {
                Some(changes) => break changes,
                None if before >= revision => break Vec::new(),
                None => before = revision - (revision - before) / 8,
            }
        };
        changes.sort_unstable();
        let (mut events, mut bytes) = (Vec::new(), 0);
        for &change in changes.iter().rev().take(limit) {
            // A compaction may have removed the change.
            let stored = self.backend.get(Bucket::Key, change.stored_key().as_ref())?;
            let Some(stored) = stored.filter(|_| bytes < WATCH_BATCH_BYTES) else { break };
            bytes += stored.len();
            events.push(to_event(change, decode(change, stored)?));
        }
        events.reverse();
        let has_gap = before > after || events.len() < changes.len();
        Ok(LatestEvents { revision, events, has_gap })
    }

    /// At most `limit` changes of `key` before the revision `before`, the newest first.
    pub fn changes_of_key(&self, key: &[u8], before: i64, limit: usize) -> Vec<Revision> {
        let before = before.min(self.current_revision() + 1);
        let index = self.index();
        let Some(changes) = index.get(key) else { return Vec::new() };
        let count = changes.count_since(i64::MIN) - changes.count_since(before);
        (0..count).rev().take(limit).map(|position| changes.nth(position)).collect()
    }
}

fn to_event(change: Revision, kv: KeyValue) -> Event {
    let (r#type, kv) = if change.is_tombstone() {
        (EventType::Delete, KeyValue { mod_revision: change.main, ..kv })
    } else {
        (EventType::Put, kv)
    };
    Event { r#type: r#type as i32, kv: Some(kv), prev_kv: None }
}
