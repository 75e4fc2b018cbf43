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
use crate::bugs::{Bug, is_on};
use crate::error::Fatal;
use crate::limits::GRPC_OVERHEAD_BYTES;
use prost::Message;

/// What protobuf adds to a message in a list, in bytes: a tag and a length.
const FRAMING_BYTES: usize = 6;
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
    previous: PreviousValues,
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
type Place = (usize, usize);

/// The events of a response that is not complete yet.
#[derive(Default)]
struct Draft {
    events: Vec<Event>,
    /// Their encoded size.
    bytes: usize,
    /// The number of events at the last place where the response may be cut.
    cut: usize,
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
        (self.fragmented, self.draft) = Default::default();
        self.release();
    }

    /// The next response for `watcher`. It is cut before it exceeds the largest request plus the
    /// transport's overhead: between two revisions or, for a watcher that accepts fragments,
    /// between any two events.
    ///
    /// `Pending` if a step was not enough for it; the next call continues.
    pub(super) fn respond(
        &mut self,
        watcher: &Watcher,
        hub: &Hub,
    ) -> Result<Poll<Option<WatchResponse>>, Fatal> {
        let Some(mut delivery) = self.deliveries.pop_front() else { return Ok(Poll::Ready(None)) };
        let limit = hub.options.max_request_bytes + GRPC_OVERHEAD_BYTES - EMPTY_RESPONSE_BYTES;
        let Draft { mut events, mut bytes, mut cut } = std::mem::take(&mut self.draft);
        let mut work = 0;
        while let Some(&place) = delivery.events.get(events.len()) {
            if work >= STEP_BYTES {
                self.draft = Draft { events, bytes, cut };
                self.deliveries.push_front(delivery);
                return Ok(Poll::Pending);
            }
            let event = self.event(place, watcher, hub, bytes >= limit)?;
            if is_on(Bug::SplitRevision) && !events.is_empty() {
                break;
            }
            let length = event.encoded_len() + FRAMING_BYTES;
            bytes += length;
            work += EVENT_WORK + event.prev_kv.as_ref().map_or(0, |_| LOOKUP_WORK + length);
            let new_revision = events.last().is_some_and(|last| revision(last) != revision(&event));
            if watcher.fragment || new_revision {
                cut = events.len();
            }
            if bytes >= limit && cut > 0 {
                events.truncate(cut);
                break;
            }
            events.push(event);
        }
        delivery.events.drain(..events.len());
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

    fn event(
        &mut self,
        place: Place,
        watcher: &Watcher,
        hub: &Hub,
        is_large: bool,
    ) -> Result<Event, Fatal> {
        let event = &self.entries[place.0].events[place.1];
        let prev_kv = match watcher.prev_kv {
            true => self.previous.read((place, event), hub, is_large)?,
            false => None,
        };
        Ok(Event { prev_kv, ..event.clone() })
    }

    /// Frees the revisions after the last delivery.
    fn release(&mut self) {
        if self.deliveries.is_empty() {
            *self = Batch::default();
        }
    }
}

fn revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}
