//! The events that one pass over some revisions found for a stream's watchers.
//!
//! A batch contains the revisions once and, for each watcher, the positions of its events in them.
//! Each response is made only when the consumer asks for it. Previous values are read then, and
//! nothing is copied in advance.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::Poll;

use super::RevisionEvents;
use super::hub::Hub;
use super::previous::PreviousValues;
use super::watcher::Watcher;
use crate::api::etcdserverpb::{ResponseHeader, WatchResponse};
use crate::api::mvccpb::Event;
use crate::error::{Error, Fatal};
use crate::limits::{GRPC_OVERHEAD_BYTES, RANGE_STEP_BYTES, WATCH_RESPONSE_EVENTS};
use crate::mvcc::encoded::field_length;
use prost::Message;

/// What protobuf adds to a message in a list, in bytes: a tag and a length.
const FRAMING_BYTES: usize = 6;
/// The number of `events` in `WatchResponse`, its last field.
const EVENTS_FIELD: u32 = 11;
/// The maximum size of a response without events, in bytes.
const EMPTY_RESPONSE_BYTES: usize = 64;
/// The work of one step, as bytes that are read; and what an event and a lookup of its previous
/// value count.
const STEP_BYTES: usize = 1 << 20;
const EVENT_WORK: usize = 64;
const LOOKUP_WORK: usize = 512;

/// Events of some revisions for some watchers.
#[derive(Default)]
pub(super) struct Batch {
    entries: Vec<Arc<RevisionEvents>>,
    deliveries: VecDeque<Delivery>,
    /// Whether some fragments of the first delivery were sent, and more follow.
    fragmented: bool,
    /// The beginning of the first delivery's next response.
    draft: Draft,
    /// The rest of the last response, if it was returned without all of its events.
    unsent: Unsent,
    previous: PreviousValues,
    /// The last response, if the next delivery has the same events.
    repeatable: Option<Repeatable>,
}

/// The options of the watcher for which a response was made.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Repeatable {
    prev_kv: bool,
    fragment: bool,
}

impl Repeatable {
    fn of(watcher: &Watcher) -> Repeatable {
        Repeatable { prev_kv: watcher.prev_kv, fragment: watcher.fragment }
    }
}

/// The events for one watcher, in one response or, if that would be too large, several.
struct Delivery {
    /// The stream's own number for the watcher, because IDs may be reused.
    serial: u64,
    events: VecDeque<Place>,
    /// With the last of these events, the watcher has everything up to this revision.
    revision: i64,
}

/// The position of an event: the index of its revision, and its index within that.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place(u32, u32);

impl Place {
    pub(super) fn new(revision: usize, event: usize) -> Place {
        // A revision has fewer than 2^31 changes.
        Place(revision as u32, event as u32)
    }
}

/// The events of a response that is not complete yet.
#[derive(Default)]
struct Draft {
    events: Vec<Event>,
    /// Their encoded size.
    bytes: usize,
    /// The number of events at the last place where the response may be cut.
    cut: usize,
    /// The number of further events that were only measured, and the length of their fields.
    measured: (usize, usize),
}

#[derive(Default)]
struct Unsent {
    events: VecDeque<Place>,
    /// The length of their fields in the response.
    bytes: usize,
    prev_kv: bool,
}

impl Batch {
    pub(super) fn new(entries: Vec<Arc<RevisionEvents>>) -> Batch {
        Batch { entries, ..Batch::default() }
    }

    /// Adds the events of each watcher from one pass, which covers everything up to `revision`.
    pub(super) fn deliver(&mut self, found: BTreeMap<u64, VecDeque<Place>>, revision: i64) {
        let deliveries = found.into_iter();
        self.deliveries.extend(deliveries.map(|(serial, events)| Delivery {
            serial,
            events,
            revision,
        }));
    }

    /// The watcher that gets the next response.
    pub(super) fn next_serial(&self) -> Option<u64> {
        self.deliveries.front().map(|delivery| delivery.serial)
    }

    /// Whether the next response must be another fragment: clients join consecutive fragments, and
    /// Go's client drops them if another watcher's response comes in between.
    pub(super) fn is_fragmented(&self) -> bool {
        self.fragmented
    }

    /// Drops the next delivery, because its watcher is gone.
    pub(super) fn skip(&mut self) {
        self.deliveries.pop_front();
        (self.fragmented, self.draft, self.repeatable) = Default::default();
        self.release();
    }

    /// Takes the next delivery, which is for `watcher`, if its response would be the last one with
    /// another ID. Returns whether it did.
    pub(super) fn repeat(&mut self, watcher: &Watcher, hub: &Hub) -> bool {
        let is_alike = self.repeatable == Some(Repeatable::of(watcher));
        let Some(delivery) = self.deliveries.pop_front_if(|_| is_alike) else { return false };
        hub.count_events(delivery.events.len());
        self.note_whole(&delivery, watcher);
        self.release();
        true
    }

    /// Notes that the last response had all of `delivery`.
    fn note_whole(&mut self, delivery: &Delivery, watcher: &Watcher) {
        let next = self.deliveries.front();
        let alike =
            next.filter(|it| it.revision == delivery.revision && it.events == delivery.events);
        self.repeatable = alike.map(|_| Repeatable::of(watcher));
    }

    /// The next response for `watcher`. It is cut before it exceeds the largest request plus the
    /// transport's overhead: between two revisions or, for a watcher that accepts fragments,
    /// between any two events.
    ///
    /// `Pending` if a step was not enough for it; the next call continues. With `in_pieces`, the
    /// later events of a large revision are left to [`Batch::next_piece`].
    pub(super) fn respond(
        &mut self,
        watcher: &Watcher,
        hub: &Hub,
        in_pieces: bool,
    ) -> Result<Poll<Option<WatchResponse>>, Fatal> {
        let Some(mut delivery) = self.deliveries.pop_front() else { return Ok(Poll::Ready(None)) };
        let limit = hub.options.max_request_bytes + GRPC_OVERHEAD_BYTES - EMPTY_RESPONSE_BYTES;
        let Draft { mut events, mut bytes, mut cut, mut measured } =
            std::mem::take(&mut self.draft);
        self.repeatable = None;
        let mut work = 0;
        while let Some(&place) = delivery.events.get(events.len() + measured.0) {
            if work >= STEP_BYTES {
                self.draft = Draft { events, bytes, cut, measured };
                self.deliveries.push_front(delivery);
                return Ok(Poll::Pending);
            }
            let is_large = bytes >= limit || events.len() >= WATCH_RESPONSE_EVENTS;
            let next_revision = self.entries[place.0 as usize].revision;
            if watcher.fragment || events.last().is_some_and(|last| revision(last) != next_revision)
            {
                cut = events.len();
            }
            if is_large && cut > 0 {
                events.truncate(cut);
                break;
            }
            let event = self.event(place, watcher.prev_kv, hub, is_large)?;
            let length = event.encoded_len();
            bytes += length + FRAMING_BYTES;
            work += EVENT_WORK + event.prev_kv.as_ref().map_or(0, |_| LOOKUP_WORK + length);
            if bytes >= limit && cut > 0 {
                events.truncate(cut);
                break;
            }
            if bytes > hub.options.largest_response_bytes {
                self.deliveries.push_front(delivery);
                return Ok(Poll::Ready(Some(too_large(watcher.id, next_revision))));
            }
            match is_large && in_pieces {
                true => measured = (measured.0 + 1, measured.1 + field_length(length)),
                false => events.push(event),
            }
        }
        hub.count_events(events.len() + measured.0);
        if events.len() == delivery.events.len() {
            self.note_whole(&delivery, watcher);
        }
        delivery.events.drain(..events.len());
        let unsent = delivery.events.drain(..measured.0).collect();
        self.unsent = Unsent { events: unsent, bytes: measured.1, prev_kv: watcher.prev_kv };
        let more = !delivery.events.is_empty();
        let covered = match events.last() {
            Some(last) if more && !watcher.fragment => revision(last),
            _ => delivery.revision,
        };
        if more {
            self.deliveries.push_front(delivery);
        }
        self.fragmented = more && watcher.fragment;
        let fragment = self.fragmented;
        self.release();
        Ok(Poll::Ready(Some(WatchResponse {
            header: Some(ResponseHeader { revision: covered, ..ResponseHeader::default() }),
            watch_id: watcher.id,
            fragment,
            events,
            ..WatchResponse::default()
        })))
    }

    /// The encoded length of the events that the last response lacks.
    pub(super) fn unsent_bytes(&self) -> usize {
        self.unsent.bytes
    }

    /// The next of those events, encoded as fields of a `WatchResponse`.
    pub(super) fn next_piece(&mut self, hub: &Hub) -> Result<Vec<u8>, Fatal> {
        let mut piece = Vec::with_capacity(self.unsent.bytes.min(RANGE_STEP_BYTES * 5 / 4));
        while piece.len() < RANGE_STEP_BYTES
            && let Some(place) = self.unsent.events.pop_front()
        {
            // The previous value is the one that was measured, because the batch still shares it.
            let event = self.event(place, self.unsent.prev_kv, hub, true)?;
            prost::encoding::message::encode(EVENTS_FIELD, &event, &mut piece);
        }
        self.unsent.bytes -= piece.len();
        self.release();
        Ok(piece)
    }

    fn event(
        &mut self,
        place: Place,
        with_prev_kv: bool,
        hub: &Hub,
        is_large: bool,
    ) -> Result<Event, Fatal> {
        let event = &self.entries[place.0 as usize].events[place.1 as usize];
        let prev_kv = match with_prev_kv {
            true => self.previous.read((place, event), hub, is_large)?,
            false => None,
        };
        Ok(Event { prev_kv, ..event.clone() })
    }

    /// Frees the revisions after the last delivery.
    fn release(&mut self) {
        if self.deliveries.is_empty() && self.unsent.events.is_empty() {
            *self = Batch::default();
        }
    }
}

/// Ends watcher `id` at `revision`. Clients handle it like a compaction, and read the keys again.
pub(super) fn too_large(id: i64, revision: i64) -> WatchResponse {
    WatchResponse {
        header: Some(ResponseHeader { revision: revision - 1, ..ResponseHeader::default() }),
        watch_id: id,
        canceled: true,
        compact_revision: revision + 1,
        cancel_reason: Error::revision_too_large(revision).message().to_owned(),
        ..WatchResponse::default()
    }
}

fn revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}
