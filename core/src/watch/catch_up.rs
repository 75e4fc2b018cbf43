//! Unsynced watchers: their positions, and reading the revisions that they missed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::hub::Hub;
use super::{RevisionEvents, revision_bytes};
use crate::error::Fatal;
use crate::key_range::KeyRange;
use crate::limits::{WATCH_BATCH_REVISIONS, WATCH_FIRST_READ_REVISIONS};

/// The unsynced watchers of a stream, grouped by the next revision that they need.
///
/// One read serves a whole group. The groups are served round-robin, so that a group that is far
/// behind does not starve the others. A group never advances past the next group, so the two merge
/// when they reach the same revision.
#[derive(Default)]
pub(super) struct CatchUp {
    groups: BTreeMap<i64, BTreeSet<u64>>,
    /// The round-robin cursor: the new position of the group that was served last.
    last_served: i64,
}

/// The revisions that were read for a group.
pub(super) enum CatchUpRead {
    /// The revisions that the group needs, from its position up to but excluding `next`.
    Slice { entries: Vec<Arc<RevisionEvents>>, next: i64 },
    /// The group's position is compacted. Holds the compact revision.
    Compacted(i64),
}

impl CatchUp {
    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// The oldest revision that a watcher needs.
    pub(super) fn oldest_revision(&self) -> Option<i64> {
        self.groups.first_key_value().map(|(next, _)| *next)
    }

    /// Adds a watcher that needs `next` as its next revision.
    pub(super) fn insert(&mut self, next: i64, serial: u64) {
        self.groups.entry(next).or_default().insert(serial);
    }

    pub(super) fn remove(&mut self, next: i64, serial: u64) {
        if let Some(group) = self.groups.get_mut(&next) {
            group.remove(&serial);
            if group.is_empty() {
                self.groups.remove(&next);
            }
        }
    }

    /// Removes and returns the next group in round-robin order, with its position and the position
    /// of the following group (or `until`, if there is none). The caller reinserts its watchers at
    /// their new position.
    pub(super) fn pop_next_group(&mut self, until: i64) -> Option<(i64, i64, BTreeSet<u64>)> {
        let after = self.groups.range(self.last_served + 1..).next();
        let (&from, _) = after.or_else(|| self.groups.first_key_value())?;
        let group = self.groups.remove(&from)?;
        let next_group = self.groups.range(from + 1..).next().map(|(&next, _)| next);
        Some((from, next_group.map_or(until, |next| next.min(until)), group))
    }

    /// Records the new position of the group that was just served.
    pub(super) fn mark_served(&mut self, next: i64) {
        self.last_served = next;
    }
}

/// Reads the revisions in `from..until`: at most [`WATCH_BATCH_REVISIONS`] and, after the first
/// one, at most `max_bytes`. They come from the ring if it still has them, otherwise from the
/// history. Events outside `ranges` may be omitted. `is_dense` means that most events are in
/// `ranges`, so a sequential scan is cheaper than the key index.
pub(super) fn read_missed_revisions(
    hub: &Hub,
    (from, until): (i64, i64),
    (ranges, is_dense): (&[KeyRange<&[u8]>], bool),
    max_bytes: usize,
) -> Result<CatchUpRead, Fatal> {
    if from < hub.history.removed_revision() {
        return Ok(CatchUpRead::Compacted(hub.history.compact_revision()));
    }
    if let Some(entries) = hub.read_ring(from, until, WATCH_BATCH_REVISIONS, max_bytes) {
        let next = entries.last().map_or(until, |entry| entry.revision + 1);
        return Ok(CatchUpRead::Slice { entries, next });
    }
    if !is_dense {
        match hub.history.events_in_ranges(ranges, from..until, WATCH_BATCH_REVISIONS, max_bytes)? {
            Ok(Some((entries, next))) => {
                let entries = entries.into_iter().map(Arc::new).collect();
                return Ok(CatchUpRead::Slice { entries, next });
            }
            Ok(None) => {}
            Err(_) => return Ok(CatchUpRead::Compacted(hub.history.compact_revision())),
        }
    }
    let (mut entries, mut next, mut bytes) = (Vec::new(), from, 0);
    let mut count = WATCH_FIRST_READ_REVISIONS;
    while next < until && entries.len() < WATCH_BATCH_REVISIONS && bytes < max_bytes {
        count = count.min(WATCH_BATCH_REVISIONS - entries.len()).min((until - next) as usize);
        let read = match hub.history.events(next, count)? {
            Ok(read) => read,
            // A compaction overtook the read, but the revisions that were already read are valid.
            Err(_) if next > from => break,
            Err(_) => return Ok(CatchUpRead::Compacted(hub.history.compact_revision())),
        };
        // A read may stop early at its size limit, so it is complete only if it is empty or reaches
        // `until`.
        let complete = read.last().is_none_or(|last| last.revision + 1 >= until);
        let mut is_truncated = false;
        for entry in read.into_iter().take_while(|entry| entry.revision < until) {
            bytes += revision_bytes(&entry);
            if bytes > max_bytes && !entries.is_empty() {
                is_truncated = true;
                break;
            }
            next = entry.revision + 1;
            entries.push(Arc::new(entry));
        }
        if complete && !is_truncated {
            next = until;
        }
        // The revisions are small so far, so read more of them at once.
        count *= 2;
    }
    Ok(CatchUpRead::Slice { entries, next })
}
