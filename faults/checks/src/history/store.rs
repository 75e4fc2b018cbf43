//! All changes to the store, as seen by the supervisor's own watch.

use std::collections::BTreeMap;

use bytes::Bytes;
use coracle_api::mvccpb::Event;
use coracle_api::mvccpb::event::EventType;

use crate::keys::KeyRange;
use crate::record::Micros;

pub(crate) struct Change {
    pub(crate) at: Micros,
    pub(crate) revision: i64,
    pub(crate) key: Bytes,
    /// The new value; `None` for a deletion.
    pub(crate) value: Option<Bytes>,
    pub(crate) lease: i64,
    pub(crate) create_revision: i64,
}

pub(crate) struct Store {
    /// All changes, sorted by revision. The maps below hold indexes into this list.
    changes: Vec<Change>,
    by_key: BTreeMap<Bytes, Vec<usize>>,
    live: BTreeMap<Bytes, usize>,
    pub(crate) revision: i64,
    /// Whether a revision is missing.
    pub(crate) has_gap: bool,
}

impl Default for Store {
    fn default() -> Store {
        let (changes, by_key, live) = Default::default();
        Store { changes, by_key, live, revision: 1, has_gap: false }
    }
}

impl Store {
    /// Records watch events. Every member reports each revision, so duplicates are skipped.
    pub(super) fn apply(&mut self, at: Micros, events: Vec<Event>) {
        let known = self.revision;
        for event in events {
            let is_put = event.r#type() == EventType::Put;
            let Some(kv) = event.kv.filter(|kv| kv.mod_revision > known) else { continue };
            self.has_gap |= kv.mod_revision > self.revision + 1;
            self.revision = kv.mod_revision;
            self.by_key.entry(kv.key.clone()).or_default().push(self.changes.len());
            match is_put {
                true => self.live.insert(kv.key.clone(), self.changes.len()),
                false => self.live.remove(&kv.key),
            };
            self.changes.push(Change {
                at,
                revision: kv.mod_revision,
                key: kv.key,
                value: is_put.then_some(kv.value),
                lease: kv.lease,
                create_revision: kv.create_revision,
            });
        }
    }

    /// All keys that have ever existed.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.by_key.keys()
    }

    /// The changes after `revision`, in revision order.
    pub(crate) fn changes_after(&self, revision: i64) -> &[Change] {
        &self.changes[self.changes.partition_point(|change| change.revision <= revision)..]
    }

    /// The last change of `key` up to `revision`.
    pub(crate) fn last_change_at(&self, key: &[u8], revision: i64) -> Option<&Change> {
        let indexes = self.by_key.get(key)?;
        let count = indexes.partition_point(|index| self.changes[*index].revision <= revision);
        Some(&self.changes[*indexes[..count].last()?])
    }

    /// The changes of `key` from `revision` on.
    pub(crate) fn key_changes(&self, key: &[u8], revision: i64) -> impl Iterator<Item = &Change> {
        let indexes = self.by_key.get(key).map_or(&[][..], Vec::as_slice);
        let first = indexes.partition_point(|index| self.changes[*index].revision < revision);
        indexes[first..].iter().map(|index| &self.changes[*index])
    }

    /// All changes in `range`, by revision.
    pub(crate) fn changes_in_range(&self, range: &KeyRange) -> Vec<&Change> {
        let all = self.by_key.range::<Bytes, _>(range.bounds()).flat_map(|(_, indexes)| indexes);
        let mut indexes = Vec::from_iter(all);
        indexes.sort_unstable();
        indexes.into_iter().map(|index| &self.changes[*index]).collect()
    }

    /// The last puts of the keys that exist in `range`.
    pub(crate) fn live(&self, range: &KeyRange) -> impl Iterator<Item = &Change> {
        self.live.range::<Bytes, _>(range.bounds()).map(|(_, index)| &self.changes[*index])
    }
}
