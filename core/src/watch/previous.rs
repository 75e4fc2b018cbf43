//! The previous values of events (WATCH-06), which several watchers may need.

use std::collections::BTreeMap;

use super::EVENT_OVERHEAD_BYTES;
use super::batch::Place;
use super::hub::Hub;
use super::watcher::Watcher;
use crate::api::mvccpb::event::EventType;
use crate::api::mvccpb::{Event, KeyValue};
use crate::error::Fatal;
use crate::limits::WATCH_BATCH_BYTES;
use crate::sync::Mutex;

/// [`Newest`] has this part of the memory of the hub's ring.
const NEWEST_PART: usize = 16;

/// The previous values that all streams share.
#[derive(Default)]
pub(super) struct SharedPrevious {
    newest: Mutex<Newest>,
}

/// The previous values of the newest events for which a stream has read them. Streams that keep up
/// need the same ones within moments.
#[derive(Default)]
struct Newest {
    /// By the event's revision; one for each, because most revisions have one event.
    values: BTreeMap<i64, KeyValue>,
    bytes: usize,
}

impl Newest {
    fn insert(&mut self, revision: i64, value: &KeyValue, limit: usize) {
        let bytes = |kv: &KeyValue| EVENT_OVERHEAD_BYTES + kv.key.len() + kv.value.len();
        self.bytes += bytes(value);
        self.bytes -= self.values.insert(revision, value.clone()).as_ref().map_or(0, bytes);
        while self.bytes > limit
            && let Some((_, oldest)) = self.values.pop_first()
        {
            self.bytes -= bytes(&oldest);
        }
    }
}

impl SharedPrevious {
    /// The value that `kv` has replaced, unless it is removed.
    fn before(&self, kv: &KeyValue, hub: &Hub) -> Result<Option<KeyValue>, Fatal> {
        let revision = kv.mod_revision;
        if revision > hub.history.compact_revision()
            && let Some(known) = self.newest.lock().values.get(&revision)
            && known.key == kv.key
        {
            return Ok(Some(known.clone()));
        }
        let value = hub.history.value_at(&kv.key, revision - 1)?;
        if value.is_none() && revision <= hub.history.compact_revision() {
            return hub.history.unremoved_value_at(&kv.key, revision - 1);
        }
        if let Some(value) = &value {
            self.newest.lock().insert(revision, value, hub.options.ring_bytes / NEWEST_PART);
        }
        Ok(value)
    }

    /// For a store whose content is replaced.
    pub(super) fn forget(&self) {
        *self.newest.lock() = Newest::default();
    }
}

/// Where an event was read.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Source {
    Batch(Place),
    History,
}

/// The previous values for one batch of a stream.
#[derive(Default)]
pub(super) struct PreviousValues {
    /// By the event's place in the batch. Their total size is limited.
    values: BTreeMap<Place, Option<KeyValue>>,
    bytes: usize,
}

impl PreviousValues {
    /// The previous key-value of `event`'s key; `None` if the key was created by the event, or if
    /// the value is removed, or was compacted before `watcher` was created.
    pub(super) fn read(
        &mut self,
        event: &Event,
        source: Source,
        watcher: &Watcher,
        hub: &Hub,
    ) -> Result<Option<KeyValue>, Fatal> {
        let Some(kv) = &event.kv else { return Ok(None) };
        let is_created = event.r#type() == EventType::Put && kv.create_revision == kv.mod_revision;
        if is_created || kv.mod_revision <= watcher.compacted {
            return Ok(None);
        }
        let Source::Batch(place) = source else {
            return hub.history.unremoved_value_at(&kv.key, kv.mod_revision - 1);
        };
        if let Some(known) = self.values.get(&place) {
            return Ok(known.clone());
        }
        let value = hub.previous.before(kv, hub)?;
        let bytes = value.as_ref().map_or(0, |kv| kv.key.len() + kv.value.len());
        if self.bytes + bytes <= WATCH_BATCH_BYTES {
            self.bytes += bytes;
            self.values.insert(place, value.clone());
        }
        Ok(value)
    }
}
