//! The events that one pass over some revisions found for a stream's watchers.
//!
//! A batch contains the revisions once and, for each watcher, the positions of its events in them.
//! Each response is made only when the consumer asks for it. Previous values are read then, and
//! nothing is copied in advance.
//!
//! A message begins with its length, and a watcher without fragments must get a revision in one
//! message. So the events of a long response are read twice: to measure it, and to send it in
//! pieces. A compaction in between can shorten them, and the response then cannot be completed.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::Poll;

use super::RevisionEvents;
use super::hub::Hub;
use super::previous::{PreviousValues, Source};
use super::stored::{Read, StoredEvents};
use super::watcher::Watcher;
use crate::api::etcdserverpb::{ResponseHeader, WatchResponse};
use crate::api::mvccpb::Event;
use crate::error::{Answer, Code, Error, Fatal};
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
    draft: Option<Draft>,
    /// The rest of the last response, if it was returned without all of its events.
    unsent: Option<Box<Unsent>>,
    /// The work since the last response, piece or pause.
    work: usize,
    previous: PreviousValues,
    /// The last response, if the next delivery has the same events.
    repeatable: Option<Repeatable>,
}

/// The options of the watcher for which a response was made.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Repeatable {
    prev_kv: bool,
    fragment: bool,
    compacted: i64,
}

impl Repeatable {
    fn of(watcher: &Watcher) -> Repeatable {
        Repeatable {
            prev_kv: watcher.prev_kv,
            fragment: watcher.fragment,
            compacted: watcher.compacted,
        }
    }
}

/// The events for one watcher, in one response or, if that would be too large, several.
#[derive(Clone)]
struct Delivery {
    /// The stream's own number for the watcher, because IDs may be reused.
    serial: u64,
    events: Events,
    /// The position in `events` at which the next response begins.
    next: u32,
    /// With the last of these events, the watcher has everything up to this revision.
    revision: i64,
}

#[derive(Clone)]
enum Events {
    /// Events of the batch's revisions. A position is an index.
    Held(VecDeque<Place>),
    /// Those of the batch's revision with this index that the watcher wants. A position is an index
    /// in that revision.
    Unmatched(usize),
    /// Those of the delivery's revision, which is unlisted. A position is a sub-revision.
    Stored(Box<StoredEvents>),
}

impl Delivery {
    fn places(&self) -> Option<&VecDeque<Place>> {
        match &self.events {
            Events::Held(places) => Some(places),
            Events::Unmatched(_) | Events::Stored(_) => None,
        }
    }

    /// `position` must be that of an event.
    fn source(&self, position: u32) -> Source {
        match &self.events {
            Events::Held(places) => Source::Batch(places[position as usize]),
            Events::Unmatched(index) => Source::Batch(Place::new(*index, position as usize)),
            Events::Stored(_) => Source::History,
        }
    }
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
    /// The position of the next event.
    position: u32,
    /// The encoded size of the events, including those that were only measured.
    bytes: usize,
    /// The last place where the response may be cut.
    cut: Option<Cut>,
    measured: Option<Measured>,
    /// The removed revision when the draft began. Events up to it get no previous values.
    removed: i64,
}

#[derive(Clone, Copy)]
struct Cut {
    /// The number of events before it.
    events: usize,
    position: u32,
}

/// The further events of a response, which are not kept.
struct Measured {
    /// The position of the first.
    from: u32,
    revision: i64,
    count: usize,
    /// The length of their fields in the response.
    bytes: usize,
}

/// Why [`Batch::fill`] has returned.
enum Filled {
    /// A step's work is done.
    Partly,
    UpTo(Cut),
    /// The draft has the rest of the delivery.
    Wholly,
    /// The watcher ends with this response.
    Cancelled(WatchResponse),
}

struct Unsent {
    /// Its `next` is the first event that is not sent.
    delivery: Delivery,
    /// The position at which the response ends.
    until: u32,
    bytes: usize,
    /// A copy, because the client may cancel the watcher meanwhile.
    watcher: Watcher,
}

impl Batch {
    pub(super) fn new(entries: Vec<Arc<RevisionEvents>>) -> Batch {
        Batch { entries, ..Batch::default() }
    }

    /// Adds the events of each watcher from one pass, which covers everything up to `revision`.
    pub(super) fn deliver(&mut self, found: BTreeMap<u64, VecDeque<Place>>, revision: i64) {
        let deliveries = found.into_iter();
        self.deliveries.extend(deliveries.map(|(serial, places)| Delivery {
            serial,
            events: Events::Held(places),
            next: 0,
            revision,
        }));
    }

    /// Lets each of `watchers` find its own events in the revision with this `index`, which is
    /// unlisted or has too many for them all. Those that were `found` before it come first.
    pub(super) fn deliver_unmatched<'a>(
        &mut self,
        mut found: BTreeMap<u64, VecDeque<Place>>,
        index: usize,
        watchers: impl Iterator<Item = (&'a u64, &'a Watcher)>,
    ) {
        let entry = self.entries[index].clone();
        let revision = entry.revision;
        found.retain(|_, places| {
            places.truncate(places.partition_point(|place| *place < Place::new(index, 0)));
            !places.is_empty()
        });
        self.deliver(found, revision - 1);
        for (&serial, watcher) in watchers {
            let events = match &entry.unlisted {
                Some(keys) if watcher.range.touches(keys) => Events::Stored(Box::default()),
                Some(_) => continue,
                None => Events::Unmatched(index),
            };
            self.deliveries.push_back(Delivery { serial, events, next: 0, revision });
        }
    }

    /// The oldest revision for which the batch may still read the history.
    pub(super) fn oldest(&self) -> Option<i64> {
        let is_open = !self.deliveries.is_empty() || self.unsent.is_some();
        self.entries.first().filter(|_| is_open).map(|entry| entry.revision)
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
        hub.count_events(delivery.places().map_or(0, VecDeque::len));
        self.note_whole(&delivery, watcher);
        self.release();
        true
    }

    /// Notes that the last response had all of `delivery`.
    fn note_whole(&mut self, delivery: &Delivery, watcher: &Watcher) {
        let next = self.deliveries.front().filter(|it| it.revision == delivery.revision);
        let alike = next.and_then(Delivery::places).filter(|it| Some(*it) == delivery.places());
        self.repeatable = alike.map(|_| Repeatable::of(watcher));
    }

    /// The next response for `watcher`. It is cut before it exceeds the largest request plus the
    /// transport's overhead: between two revisions or, for a watcher that accepts fragments,
    /// between any two events.
    ///
    /// `Pending` if a step was not enough for it; the next call continues. `None` if an unmatched
    /// revision has nothing for the watcher. With `in_pieces`, the later events of a large revision
    /// are left to [`Batch::next_piece`].
    pub(super) fn respond(
        &mut self,
        watcher: &Watcher,
        hub: &Hub,
        in_pieces: bool,
    ) -> Result<Poll<Option<WatchResponse>>, Fatal> {
        let Some(mut delivery) = self.deliveries.pop_front() else { return Ok(Poll::Ready(None)) };
        self.repeatable = None;
        let mut draft = self.draft.take().unwrap_or_else(|| {
            let removed = hub.history.removed_revision();
            Draft { position: delivery.next, removed, ..Draft::default() }
        });
        let filled = self.fill(&mut draft, &mut delivery, watcher, hub, in_pieces)?;
        let is_valid = !draft.is_outdated(hub.history.removed_revision());
        let cut = match filled {
            Filled::Cancelled(response) => {
                self.deliveries.push_front(delivery);
                return Ok(Poll::Ready(Some(response)));
            }
            Filled::UpTo(cut) if is_valid => Some(cut),
            Filled::Wholly if is_valid => None,
            _ => {
                self.draft = is_valid.then_some(draft);
                self.deliveries.push_front(delivery);
                self.work = 0;
                return Ok(Poll::Pending);
            }
        };
        let response = self.finish(draft, cut, delivery, watcher, hub);
        self.release();
        Ok(Poll::Ready(response))
    }

    /// Adds events to `draft`, for at most the rest of a step.
    fn fill(
        &mut self,
        draft: &mut Draft,
        delivery: &mut Delivery,
        watcher: &Watcher,
        hub: &Hub,
        in_pieces: bool,
    ) -> Result<Filled, Fatal> {
        let limit = hub.options.max_request_bytes + GRPC_OVERHEAD_BYTES - EMPTY_RESPONSE_BYTES;
        while self.work < STEP_BYTES {
            let mut event = match self.read(delivery, &mut draft.position, watcher, hub)? {
                Read::Event(event) => event,
                Read::Later { .. } => continue,
                Read::End => return Ok(Filled::Wholly),
                Read::Compacted => {
                    let compacted = compacted(watcher.id, hub.history.compact_revision());
                    return Ok(Filled::Cancelled(compacted));
                }
                Read::TooMany => {
                    return Ok(Filled::Cancelled(too_large(watcher.id, delivery.revision)));
                }
            };
            let is_large = draft.bytes >= limit || draft.events.len() >= WATCH_RESPONSE_EVENTS;
            let next_revision = revision(&event);
            let last = draft.events.last();
            if last.is_some_and(|last| watcher.fragment || revision(last) != next_revision) {
                draft.cut = Some(Cut { events: draft.events.len(), position: draft.position });
            }
            if let Some(cut) = draft.cut.filter(|_| is_large) {
                return Ok(Filled::UpTo(cut));
            }
            let length =
                self.complete(&mut event, delivery.source(draft.position), watcher, hub)?;
            draft.bytes += length + FRAMING_BYTES;
            if let Some(cut) = draft.cut.filter(|_| draft.bytes >= limit) {
                return Ok(Filled::UpTo(cut));
            }
            if draft.bytes > hub.options.largest_response_bytes {
                return Ok(Filled::Cancelled(too_large(watcher.id, next_revision)));
            }
            match is_large && in_pieces {
                true => draft.measure(next_revision, length),
                false => draft.events.push(event),
            }
            draft.position += 1;
        }
        Ok(Filled::Partly)
    }

    /// Makes the response from `draft`, which ends at `cut` or else with the delivery.
    fn finish(
        &mut self,
        draft: Draft,
        cut: Option<Cut>,
        mut delivery: Delivery,
        watcher: &Watcher,
        hub: &Hub,
    ) -> Option<WatchResponse> {
        let Draft { mut events, position, measured, .. } = draft;
        if events.is_empty() && !self.fragmented {
            return None;
        }
        events.truncate(cut.map_or(usize::MAX, |cut| cut.events));
        let until = cut.map_or(position, |cut| cut.position);
        hub.count_events(events.len() + measured.as_ref().map_or(0, |measured| measured.count));
        if let Some(Measured { from, bytes, .. }) = measured {
            let delivery = Delivery { next: from, ..delivery.clone() };
            let watcher = watcher.clone();
            self.unsent = Some(Box::new(Unsent { delivery, until, bytes, watcher }));
        } else if cut.is_none() && delivery.next == 0 {
            self.note_whole(&delivery, watcher);
        }
        let covered = match events.last() {
            Some(last) if cut.is_some() && !watcher.fragment => revision(last),
            _ => delivery.revision,
        };
        if cut.is_some() {
            delivery.next = until;
            self.deliveries.push_front(delivery);
        }
        self.fragmented = cut.is_some() && watcher.fragment;
        self.work = 0;
        Some(WatchResponse {
            header: Some(ResponseHeader { revision: covered, ..ResponseHeader::default() }),
            watch_id: watcher.id,
            fragment: self.fragmented,
            events,
            ..WatchResponse::default()
        })
    }

    /// The encoded length of the events that the last response lacks.
    pub(super) fn unsent_bytes(&self) -> usize {
        self.unsent.as_ref().map_or(0, |unsent| unsent.bytes)
    }

    /// The next of those events, encoded as fields of a `WatchResponse`; none if a step has found
    /// none. Fails if the events are no longer as long as they were measured.
    pub(super) fn next_piece(&mut self, hub: &Hub) -> Answer<Vec<u8>> {
        let Some(mut unsent) = self.unsent.take() else { return Ok(Ok(Vec::new())) };
        let Unsent { delivery, until, bytes, watcher } = &mut *unsent;
        let mut piece = Vec::with_capacity((RANGE_STEP_BYTES * 5 / 4).min(*bytes));
        let mut position = delivery.next;
        while piece.len() < RANGE_STEP_BYTES.min(*bytes) && self.work < STEP_BYTES {
            let mut event = match self.read(delivery, &mut position, watcher, hub)? {
                Read::Event(event) if position < *until => event,
                Read::Later { .. } => continue,
                _ => return Ok(Err(lost_rest())),
            };
            self.complete(&mut event, delivery.source(position), watcher, hub)?;
            prost::encoding::message::encode(EVENTS_FIELD, &event, &mut piece);
            position += 1;
        }
        let Some(left) = bytes.checked_sub(piece.len()) else { return Ok(Err(lost_rest())) };
        (*bytes, delivery.next, self.work) = (left, position, 0);
        self.unsent = Some(unsent).filter(|_| left > 0);
        self.release();
        Ok(Ok(piece))
    }

    /// Looks for the first event of `delivery` from `position` on, and moves `position` to it.
    fn read(
        &mut self,
        delivery: &mut Delivery,
        position: &mut u32,
        watcher: &Watcher,
        hub: &Hub,
    ) -> Result<Read, Fatal> {
        let read = match &mut delivery.events {
            Events::Stored(stored) => stored.read(delivery.revision, position, watcher, hub)?,
            Events::Unmatched(index) => {
                let rest = &self.entries[*index].events[*position as usize..];
                let skipped = rest.iter().take_while(|event| !watcher.wants(event)).count();
                *position += skipped as u32;
                self.work += skipped * EVENT_WORK / 4;
                rest.get(skipped).cloned().map_or(Read::End, Read::Event)
            }
            Events::Held(places) => places.get(*position as usize).map_or(Read::End, |place| {
                Read::Event(self.entries[place.0 as usize].events[place.1 as usize].clone())
            }),
        };
        if let Read::Later { work } = read {
            self.work += work;
        }
        Ok(read)
    }

    /// Adds the previous value to `event` if the watcher wants it. Returns the encoded length.
    fn complete(
        &mut self,
        event: &mut Event,
        source: Source,
        watcher: &Watcher,
        hub: &Hub,
    ) -> Result<usize, Fatal> {
        if watcher.prev_kv {
            event.prev_kv = self.previous.read(event, source, watcher, hub)?;
        }
        let length = event.encoded_len();
        self.work += EVENT_WORK + event.prev_kv.as_ref().map_or(0, |_| LOOKUP_WORK + length);
        Ok(length)
    }

    /// Frees the revisions after the last delivery.
    fn release(&mut self) {
        if self.deliveries.is_empty() && self.unsent.is_none() {
            *self = Batch::default();
        }
    }
}

impl Draft {
    /// Counts the event at `position`, whose encoding has this `length`.
    fn measure(&mut self, revision: i64, length: usize) {
        let first = Measured { from: self.position, revision, count: 0, bytes: 0 };
        let measured = self.measured.get_or_insert(first);
        measured.count += 1;
        measured.bytes += field_length(length);
    }

    /// Whether a compaction has removed previous values that may have been measured.
    fn is_outdated(&self, removed: i64) -> bool {
        self.measured.as_ref().is_some_and(|Measured { revision, .. }| {
            self.removed < *revision && *revision <= removed
        })
    }
}

fn lost_rest() -> Error {
    let text = "a compaction has removed the rest of a long watch response; watch again";
    Error::Other(Code::Unavailable, text.to_owned())
}

/// Ends watcher `id`, whose next revision is compacted (WATCH-09). As in etcd, the response has no
/// reason and no revision in its header, only the revision from which the client can watch again.
pub(super) fn compacted(id: i64, compact_revision: i64) -> WatchResponse {
    let header = Some(ResponseHeader::default());
    WatchResponse { header, watch_id: id, canceled: true, compact_revision, ..Default::default() }
}

/// Ends watcher `id` at `revision`. Clients handle it like a compaction, and read the keys again.
fn too_large(id: i64, revision: i64) -> WatchResponse {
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
