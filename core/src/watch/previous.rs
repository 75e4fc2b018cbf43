//! The previous values of events (WATCH-06), which several watchers may need.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};

use bytes::Bytes;

use super::batch::Place;
use super::hub::Hub;
use crate::api::mvccpb::event::EventType;
use crate::api::mvccpb::{Event, KeyValue};
use crate::error::Fatal;
use crate::limits::WATCH_BATCH_BYTES;
use crate::sync::Mutex;

/// The previous values of one revision, by key.
type OfRevision = Mutex<HashMap<Bytes, Option<KeyValue>>>;

/// The previous values of large revisions, for all streams. A response has its revision whole, so
/// each stream would otherwise read and hold a copy of the same values.
#[derive(Default)]
pub(super) struct SharedPrevious(Mutex<BTreeMap<i64, Weak<OfRevision>>>);

impl SharedPrevious {
    fn of(&self, revision: i64) -> Arc<OfRevision> {
        let mut revisions = self.0.lock();
        revisions.retain(|_, values| values.strong_count() > 0);
        let values = revisions.get(&revision).and_then(Weak::upgrade).unwrap_or_default();
        revisions.insert(revision, Arc::downgrade(&values));
        values
    }
}

/// The previous values for one batch of a stream.
#[derive(Default)]
pub(super) struct PreviousValues {
    /// By the event's place in the batch. Their total size is limited.
    values: BTreeMap<Place, Option<KeyValue>>,
    bytes: usize,
    /// The last large revision.
    shared: Option<(i64, Arc<OfRevision>)>,
}

impl PreviousValues {
    /// The previous key-value of `event`'s key; `None` if the key was created by the event, or if
    /// the value is compacted. With `is_large`, other streams get the value too.
    pub(super) fn read(
        &mut self,
        (place, event): (Place, &Event),
        hub: &Hub,
        is_large: bool,
    ) -> Result<Option<KeyValue>, Fatal> {
        let Some(kv) = &event.kv else { return Ok(None) };
        if event.r#type() == EventType::Put && kv.create_revision == kv.mod_revision {
            return Ok(None);
        }
        if let Some(known) = self.values.get(&place) {
            return Ok(known.clone());
        }
        if is_large {
            return self.read_shared(kv, hub);
        }
        let value = hub.history.value_at(&kv.key, kv.mod_revision - 1)?;
        let bytes = value.as_ref().map_or(0, |kv| kv.key.len() + kv.value.len());
        if self.bytes + bytes <= WATCH_BATCH_BYTES {
            self.bytes += bytes;
            self.values.insert(place, value.clone());
        }
        Ok(value)
    }

    fn read_shared(&mut self, kv: &KeyValue, hub: &Hub) -> Result<Option<KeyValue>, Fatal> {
        let revision = kv.mod_revision;
        self.shared.take_if(|(shared, _)| *shared != revision);
        let (_, values) = self.shared.get_or_insert_with(|| (revision, hub.previous.of(revision)));
        let mut values = values.lock();
        if let Some(known) = values.get(&kv.key) {
            return Ok(known.clone());
        }
        let value = hub.history.value_at(&kv.key, revision - 1)?;
        values.insert(kv.key.clone(), value.clone());
        Ok(value)
    }
}
