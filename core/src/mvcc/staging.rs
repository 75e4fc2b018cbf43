//! Changes that are stored over many log entries, and then become visible at once. A standby
//! receives its seed, and revisions that fit no single entry, in this way.
//!
//! Staged changes are in the key bucket, above the current revision, but not in the index. A record
//! in the bucket `meta` hides them from a store that is opened, and from an export.

use std::ops::Bound;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::compaction::{FINISHED_COMPACTION_KEY, SCHEDULED_COMPACTION_KEY, load_meta_revision};
use super::index::Index;
use super::load::IndexedFields;
use super::revision::Revision;
use super::store::{FIRST_REVISION, LoadedKeySpace, NEVER_COMPACTED, Store, decode_revision};
use crate::backend::{Bucket, Contents, Entries, Pager};
use crate::error::Fatal;
use crate::limits::RANGE_SLICE_KEYS;

const STAGED_AFTER_KEY: &[u8] = b"staged after";

/// The change from which a key has its current value.
#[derive(Clone, Copy)]
pub(crate) struct LiveChange {
    pub change: Revision,
    pub create_revision: i64,
    pub version: i64,
}

/// A published change of a key whose lease differs from the one that it had. 0 is no lease.
pub(crate) struct LeaseMove<'a> {
    pub key: &'a [u8],
    pub from: i64,
    pub to: i64,
}

/// The revision above which the changes in `contents` are staged; `None` if none are.
pub(crate) fn staged_after(contents: &dyn Contents) -> Result<Option<i64>, Fatal> {
    load_meta_revision(contents, STAGED_AFTER_KEY)
}

impl Store {
    /// Stores `changes`, which must be valid entries of the key bucket above the current revision.
    /// No transaction may write until they are published or discarded.
    pub(crate) fn stage(&self, changes: Entries) {
        self.store_meta_revision(STAGED_AFTER_KEY, self.current_revision());
        self.backend.put_all(Bucket::Key, changes);
    }

    pub(crate) fn discard_staged(&self) -> Result<(), Fatal> {
        if let Some(after) = staged_after(&*self.backend)? {
            self.delete_changes_after(after)?;
            self.backend.delete(Bucket::Meta, Bytes::from_static(STAGED_AFTER_KEY));
        }
        Ok(())
    }

    /// Makes the staged changes visible as the history up to `revision`, which may have gaps below
    /// `compact_revision`.
    pub(crate) fn publish_staged(
        &self,
        revision: i64,
        compact_revision: i64,
        on_lease_move: &mut dyn FnMut(LeaseMove<'_>),
    ) -> Result<(), Fatal> {
        let _writer = self.writer.lock();
        let former = self.current_revision();
        let mut pages = Pager::new(Bucket::Key, Revision::put(former + 1, 0).stored_key());
        let mut fields = IndexedFields::default();
        while let page = pages.next(&*self.backend)?
            && !page.is_empty()
        {
            for (stored_key, stored) in page {
                let change = decode_revision(&stored_key)?;
                let generation = fields.read(change, &stored)?;
                let mut index = self.index_mut();
                let live = index.get(&fields.key).and_then(|changes| changes.live_change());
                index.push(&fields.key, change, generation);
                drop(index);
                let (from, to) = (live.map_or(0, |(_, former)| former.lease), generation.lease);
                if from != to {
                    on_lease_move(LeaseMove { key: &fields.key, from, to });
                }
            }
        }
        self.backend.delete(Bucket::Meta, Bytes::from_static(STAGED_AFTER_KEY));
        if compact_revision > self.compact_revision().max(0) {
            // Compacted history is normally kept for the watchers that are reading it. They must
            // not read across a gap.
            if compact_revision > former {
                self.removed_revision.fetch_max(compact_revision, Ordering::AcqRel);
            }
            self.schedule_compaction(compact_revision);
        }
        self.current_revision.store(revision, Ordering::Release);
        Ok(())
    }

    /// Deletes all keys with their history, and returns to the first revision.
    pub(crate) fn clear(&self) -> Result<(), Fatal> {
        let empty = LoadedKeySpace {
            index: Index::default(),
            current_revision: FIRST_REVISION,
            compact_revision: NEVER_COMPACTED,
            compaction: None,
        };
        self.replace(empty, || ());
        for key in [STAGED_AFTER_KEY, SCHEDULED_COMPACTION_KEY, FINISHED_COMPACTION_KEY] {
            self.backend.delete(Bucket::Meta, Bytes::from_static(key));
        }
        self.delete_changes_after(0)
    }

    fn delete_changes_after(&self, revision: i64) -> Result<(), Fatal> {
        let mut pages = Pager::new(Bucket::Key, Revision::put(revision + 1, 0).stored_key());
        while let page = pages.next(&*self.backend)?
            && !page.is_empty()
        {
            // Copy the keys, so that they do not keep their pages in memory until the flush.
            let keys = page.iter().map(|(key, _)| Bytes::copy_from_slice(key));
            self.backend.delete_all(Bucket::Key, keys.collect());
        }
        Ok(())
    }

    pub(crate) fn live_change(&self, key: &[u8]) -> Option<LiveChange> {
        let (change, generation) = self.index().get(key)?.live_change()?;
        Some(LiveChange {
            change,
            create_revision: generation.created,
            version: generation.version,
        })
    }

    /// Calls `visit` for the live keys in one slice of the index, which begins after the key
    /// `after`. Returns the slice's last key; `None` at the end.
    pub(crate) fn visit_live_keys(
        &self,
        after: Option<&[u8]>,
        visit: &mut dyn FnMut(&[u8], Revision),
    ) -> Option<Bytes> {
        let index = self.index();
        let bounds = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let slice = index.changed_since(bounds, 0).take(RANGE_SLICE_KEYS);
        let visited = slice.inspect(|(key, changes)| {
            changes.live_change().into_iter().for_each(|(change, _)| visit(key, change));
        });
        visited.last().map(|(key, _)| Bytes::copy_from_slice(key))
    }

    /// The leases of all keys that have one, in key order.
    pub(crate) fn attachments(&self) -> Vec<(i64, Bytes)> {
        let index = self.index();
        index.attachments().map(|(lease, key)| (lease, Bytes::copy_from_slice(key))).collect()
    }
}
