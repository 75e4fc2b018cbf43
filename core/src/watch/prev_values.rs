//! Reads and caches the previous values of events (`prev_kv`, WATCH-06), which several watchers may
//! need.

use std::collections::BTreeMap;

use super::EVENT_OVERHEAD_BYTES;
use super::batch::EventLocation;
use super::hub::Hub;
use super::watcher::Watcher;
use crate::api::mvccpb::event::EventType;
use crate::api::mvccpb::{Event, KeyValue};
use crate::error::Fatal;
use crate::limits::WATCH_BATCH_BYTES;
use crate::sync::Mutex;

/// The memory limit of [`RecentPrevValues`] is the byte limit of the hub's ring divided by this
/// number.
const CACHE_SIZE_DIVISOR: usize = 16;

/// The cache of previous values that all streams share.
#[derive(Default)]
pub(super) struct SharedPrevCache {
    recent: Mutex<RecentPrevValues>,
}

/// The previous values that streams have read for the newest events. Streams that keep up need the
/// same values at almost the same time.
#[derive(Default)]
struct RecentPrevValues {
    /// The previous values by event revision. Only one per revision, because most revisions have
    /// one event.
    values: BTreeMap<i64, KeyValue>,
    bytes: usize,
}

impl RecentPrevValues {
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

impl SharedPrevCache {
    /// The value that `kv` replaced; `None` if a compaction has removed it.
    fn prev_value(&self, kv: &KeyValue, hub: &Hub) -> Result<Option<KeyValue>, Fatal> {
        let revision = kv.mod_revision;
        if revision > hub.history.compact_revision()
            && let Some(cached) = self.recent.lock().values.get(&revision)
            && cached.key == kv.key
        {
            return Ok(Some(cached.clone()));
        }
        let value = hub.history.value_at(&kv.key, revision - 1)?;
        if value.is_none() && revision <= hub.history.compact_revision() {
            return hub.history.retained_value_at(&kv.key, revision - 1);
        }
        if let Some(value) = &value {
            self.recent.lock().insert(revision, value, hub.options.ring_bytes / CACHE_SIZE_DIVISOR);
        }
        Ok(value)
    }

    /// Clears the cache, after a raft snapshot has replaced the store's contents.
    pub(super) fn clear(&self) {
        *self.recent.lock() = RecentPrevValues::default();
    }
}

/// Where an event was read.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum EventSource {
    Batch(EventLocation),
    History,
}

/// The cache of previous values for one batch of a stream.
#[derive(Default)]
pub(super) struct BatchPrevCache {
    /// The previous values by the event's location in the batch. Their total size is limited.
    values: BTreeMap<EventLocation, Option<KeyValue>>,
    bytes: usize,
}

impl BatchPrevCache {
    /// The previous key-value of `event`'s key; `None` if the key was created by the event, or if
    /// the value is removed, or was compacted before `watcher` was created.
    pub(super) fn read(
        &mut self,
        event: &Event,
        source: EventSource,
        watcher: &Watcher,
        hub: &Hub,
    ) -> Result<Option<KeyValue>, Fatal> {
        let Some(kv) = &event.kv else { return Ok(None) };
        let is_created = event.r#type() == EventType::Put && kv.create_revision == kv.mod_revision;
        if is_created || kv.mod_revision <= watcher.compacted {
            return Ok(None);
        }
        let EventSource::Batch(location) = source else {
            return hub.history.retained_value_at(&kv.key, kv.mod_revision - 1);
        };
        if let Some(cached) = self.values.get(&location) {
            return Ok(cached.clone());
        }
        let value = hub.prev_cache.prev_value(kv, hub)?;
        let bytes = value.as_ref().map_or(0, |kv| kv.key.len() + kv.value.len());
        if self.bytes + bytes <= WATCH_BATCH_BYTES {
            self.bytes += bytes;
            self.values.insert(location, value.clone());
        }
        Ok(value)
    }
}
