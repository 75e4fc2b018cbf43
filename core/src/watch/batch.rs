//! A batch of revisions, and the events in them that match a stream's watchers.
//!
//! A batch holds each revision once and, for each watcher, the locations of its events in them.
//! Responses are built lazily, when the consumer polls for them. Previous values are read then, and
//! nothing is copied in advance.
//!
//! A gRPC message is length-prefixed, and a watcher without fragments must get a revision in one
//! message. So the events of a long response are read twice: first to compute its length, and then
//! to send it in chunks. If a compaction in between removes some of the data, the response cannot
//! be completed.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::Poll;

use super::RevisionEvents;
use super::hub::Hub;
use super::oversized::{OversizedReader, ReadOutcome};
use super::prev_values::{BatchPrevCache, EventSource};
use super::watcher::Watcher;
use crate::api::etcdserverpb::{ResponseHeader, WatchResponse};
use crate::api::mvccpb::Event;
use crate::error::{ApplyResult, Code, Error, Fatal};
use crate::limits::{GRPC_OVERHEAD_BYTES, RANGE_STEP_BYTES, WATCH_RESPONSE_EVENTS};
use crate::mvcc::encoded::field_length;
use prost::Message;

/// The protobuf overhead of one element of a repeated field, in bytes: a tag and a length.
const FRAMING_BYTES: usize = 6;
/// The protobuf field number of `events` in `WatchResponse`, its last field.
const EVENTS_FIELD: u32 = 11;
/// The maximum size of a response without events, in bytes.
const EMPTY_RESPONSE_BYTES: usize = 64;
/// The work budget of one step, in bytes read. Each event and each lookup of a previous value also
/// has a fixed cost in the same unit.
const STEP_BUDGET_BYTES: usize = 1 << 20;
const EVENT_COST_BYTES: usize = 64;
const LOOKUP_COST_BYTES: usize = 512;

/// The events of some revisions, and their pending deliveries to a stream's watchers.
#[derive(Default)]
pub(super) struct Batch {
    entries: Vec<Arc<RevisionEvents>>,
    deliveries: VecDeque<Delivery>,
    /// Whether some fragments of the first delivery were sent, and more follow.
    fragmented: bool,
    /// The partly built next response of the first delivery.
    draft: Option<DraftResponse>,
    /// The rest of the last response, if it was returned without all of its events.
    unsent: Option<Box<UnsentTail>>,
    /// The work done since the last response, chunk or yield.
    work: usize,
    prev_cache: BatchPrevCache,
    /// Set if the next delivery has the same events as the last response, which may then be reused.
    reuse_key: Option<ReuseKey>,
}

/// The watcher options that a response was built with. It can be reused for a watcher with equal
/// options.
#[derive(Clone, Copy, PartialEq, Eq)]
struct ReuseKey {
    prev_kv: bool,
    fragment: bool,
    compact_revision: i64,
}

impl ReuseKey {
    fn for_watcher(watcher: &Watcher) -> ReuseKey {
        ReuseKey {
            prev_kv: watcher.prev_kv,
            fragment: watcher.fragment,
            compact_revision: watcher.compacted,
        }
    }
}

/// The events to send to one watcher, in one response or, if that would be too large, in several.
#[derive(Clone)]
struct Delivery {
    /// The watcher's serial number within the stream. Unlike watch IDs, serials are never reused.
    serial: u64,
    events: DeliveryEvents,
    /// The position in `events` at which the next response begins.
    next: u32,
    /// The watcher has received all events up to this revision once this delivery is sent.
    revision: i64,
}

#[derive(Clone)]
enum DeliveryEvents {
    /// Events of the batch's revisions that have already been matched. A position is an index into
    /// this list.
    Matched(VecDeque<EventLocation>),
    /// The events of the batch's revision at this index, which are matched against the watcher
    /// lazily. A position is an index into that revision's events.
    Unmatched(usize),
    /// The events of an oversized revision, which are read from the history. A position is a
    /// sub-revision.
    Oversized(Box<OversizedReader>),
}

impl Delivery {
    fn locations(&self) -> Option<&VecDeque<EventLocation>> {
        match &self.events {
            DeliveryEvents::Matched(locations) => Some(locations),
            DeliveryEvents::Unmatched(_) | DeliveryEvents::Oversized(_) => None,
        }
    }

    /// Where the event at `position`, which must exist, is read from.
    fn source(&self, position: u32) -> EventSource {
        match &self.events {
            DeliveryEvents::Matched(locations) => EventSource::Batch(locations[position as usize]),
            DeliveryEvents::Unmatched(index) => {
                EventSource::Batch(EventLocation::new(*index, position as usize))
            }
            DeliveryEvents::Oversized(_) => EventSource::History,
        }
    }
}

/// The location of an event in a batch: the index of its revision, and its index within that
/// revision.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EventLocation(u32, u32);

impl EventLocation {
    pub(super) fn new(revision: usize, event: usize) -> EventLocation {
        // A revision has fewer than 2^31 changes.
        EventLocation(revision as u32, event as u32)
    }
}

/// A response that is still being built.
#[derive(Default)]
struct DraftResponse {
    events: Vec<Event>,
    /// The position of the next event.
    position: u32,
    /// The encoded size of the events, including those that were only measured.
    bytes: usize,
    /// The last point at which the response may be split.
    split_point: Option<SplitPoint>,
    measured: Option<MeasuredTail>,
    /// The value of `History::removed_revision` when the draft began. Events up to that revision
    /// get no previous values.
    removed_revision: i64,
}

#[derive(Clone, Copy)]
struct SplitPoint {
    /// The number of events before the split point.
    events: usize,
    position: u32,
}

/// The trailing events of a long response, whose size is counted but which are not kept in memory.
struct MeasuredTail {
    /// The position of the first measured event.
    from: u32,
    revision: i64,
    count: usize,
    /// The total encoded length of the measured events in the response.
    bytes: usize,
}

/// The reason why [`Batch::fill`] returned.
enum FillOutcome {
    /// The step's work budget is used up.
    Yielded,
    SplitAt(SplitPoint),
    /// The draft holds all remaining events of the delivery.
    Complete,
    /// The watcher is cancelled with this response.
    Cancelled(WatchResponse),
}

struct UnsentTail {
    /// The delivery, whose `next` is the first unsent event.
    delivery: Delivery,
    /// The position at which the response ends.
    until: u32,
    bytes: usize,
    /// A copy of the watcher, because the client may cancel it while the response is being sent.
    watcher: Watcher,
}

impl Batch {
    pub(super) fn new(entries: Vec<Arc<RevisionEvents>>) -> Batch {
        Batch { entries, ..Batch::default() }
    }

    /// Queues a delivery for each watcher in `found`, the matches of a pass that covers all
    /// revisions up to `revision`.
    pub(super) fn queue_deliveries(
        &mut self,
        found: BTreeMap<u64, VecDeque<EventLocation>>,
        revision: i64,
    ) {
        let deliveries = found.into_iter();
        self.deliveries.extend(deliveries.map(|(serial, locations)| Delivery {
            serial,
            events: DeliveryEvents::Matched(locations),
            next: 0,
            revision,
        }));
    }

    /// Adds a lazily matched delivery for each of `watchers`, for the revision at `index`, which is
    /// oversized or has too many events to match for all watchers at once. The events `found` in
    /// earlier revisions are delivered first.
    pub(super) fn queue_unmatched_deliveries<'a>(
        &mut self,
        mut found: BTreeMap<u64, VecDeque<EventLocation>>,
        index: usize,
        watchers: impl Iterator<Item = (&'a u64, &'a Watcher)>,
    ) {
        let entry = self.entries[index].clone();
        let revision = entry.revision;
        found.retain(|_, locations| {
            locations.truncate(
                locations.partition_point(|location| *location < EventLocation::new(index, 0)),
            );
            !locations.is_empty()
        });
        self.queue_deliveries(found, revision - 1);
        for (&serial, watcher) in watchers {
            let events = match &entry.oversized {
                Some(keys) if watcher.range.may_overlap(keys) => {
                    DeliveryEvents::Oversized(Box::default())
                }
                Some(_) => continue,
                None => DeliveryEvents::Unmatched(index),
            };
            self.deliveries.push_back(Delivery { serial, events, next: 0, revision });
        }
    }

    /// The oldest revision for which the batch may still read the history.
    pub(super) fn oldest_revision(&self) -> Option<i64> {
        let is_open = !self.deliveries.is_empty() || self.unsent.is_some();
        self.entries.first().filter(|_| is_open).map(|entry| entry.revision)
    }

    /// The serial of the watcher that gets the next response.
    pub(super) fn next_serial(&self) -> Option<u64> {
        self.deliveries.front().map(|delivery| delivery.serial)
    }

    /// Whether the next response must be another fragment: clients join consecutive fragments, and
    /// Go's client drops them if another watcher's response comes in between.
    pub(super) fn is_fragmented(&self) -> bool {
        self.fragmented
    }

    /// Drops the next delivery, because its watcher was removed.
    pub(super) fn skip(&mut self) {
        self.deliveries.pop_front();
        (self.fragmented, self.draft, self.reuse_key) = Default::default();
        self.release_if_done();
    }

    /// Consumes the next delivery, which is for `watcher`, if its response would equal the last one
    /// except for the watch ID. Returns whether it did.
    pub(super) fn reuse_response(&mut self, watcher: &Watcher, hub: &Hub) -> bool {
        let is_reusable = self.reuse_key == Some(ReuseKey::for_watcher(watcher));
        let Some(delivery) = self.deliveries.pop_front_if(|_| is_reusable) else { return false };
        hub.count_events(delivery.locations().map_or(0, VecDeque::len));
        self.update_reuse_key(&delivery, watcher);
        self.release_if_done();
        true
    }

    /// Records whether the last response, which held all of `delivery`, can be reused for the next
    /// delivery.
    fn update_reuse_key(&mut self, delivery: &Delivery, watcher: &Watcher) {
        let next = self.deliveries.front().filter(|it| it.revision == delivery.revision);
        let identical =
            next.and_then(Delivery::locations).filter(|it| Some(*it) == delivery.locations());
        self.reuse_key = identical.map(|_| ReuseKey::for_watcher(watcher));
    }

    /// Builds the next response for `watcher`. The response is split before it exceeds the maximum
    /// request size plus the transport's overhead: between two revisions or, for a watcher that
    /// accepts fragments, between any two events.
    ///
    /// Returns `Pending` if the step's work budget ran out; the next call continues. Returns `None`
    /// if a lazily matched revision has no events for the watcher. With `in_chunks`, the later
    /// events of a large revision are left to [`Batch::next_chunk`].
    pub(super) fn respond(
        &mut self,
        watcher: &Watcher,
        hub: &Hub,
        in_chunks: bool,
    ) -> Result<Poll<Option<WatchResponse>>, Fatal> {
        let Some(mut delivery) = self.deliveries.pop_front() else { return Ok(Poll::Ready(None)) };
        self.reuse_key = None;
        let mut draft = self.draft.take().unwrap_or_else(|| {
            let removed_revision = hub.history.removed_revision();
            DraftResponse { position: delivery.next, removed_revision, ..DraftResponse::default() }
        });
        let filled = self.fill(&mut draft, &mut delivery, watcher, hub, in_chunks)?;
        let is_valid = !draft.is_stale(hub.history.removed_revision());
        let cut = match filled {
            FillOutcome::Cancelled(response) => {
                self.deliveries.push_front(delivery);
                return Ok(Poll::Ready(Some(response)));
            }
            FillOutcome::SplitAt(cut) if is_valid => Some(cut),
            FillOutcome::Complete if is_valid => None,
            _ => {
                self.draft = is_valid.then_some(draft);
                self.deliveries.push_front(delivery);
                self.work = 0;
                return Ok(Poll::Pending);
            }
        };
        let response = self.finish(draft, cut, delivery, watcher, hub);
        self.release_if_done();
        Ok(Poll::Ready(response))
    }

    /// Adds events to `draft` until it is complete or the step's work budget runs out.
    fn fill(
        &mut self,
        draft: &mut DraftResponse,
        delivery: &mut Delivery,
        watcher: &Watcher,
        hub: &Hub,
        in_chunks: bool,
    ) -> Result<FillOutcome, Fatal> {
        let limit = hub.options.max_request_bytes + GRPC_OVERHEAD_BYTES - EMPTY_RESPONSE_BYTES;
        while self.work < STEP_BUDGET_BYTES {
            let mut event = match self.read(delivery, &mut draft.position, watcher, hub)? {
                ReadOutcome::Event(event) => event,
                ReadOutcome::Pending { .. } => continue,
                ReadOutcome::End => return Ok(FillOutcome::Complete),
                ReadOutcome::Compacted => {
                    let compacted = compacted_response(watcher.id, hub.history.compact_revision());
                    return Ok(FillOutcome::Cancelled(compacted));
                }
                ReadOutcome::TooManyEvents => {
                    return Ok(FillOutcome::Cancelled(too_large_response(
                        watcher.id,
                        delivery.revision,
                    )));
                }
            };
            let is_large = draft.bytes >= limit || draft.events.len() >= WATCH_RESPONSE_EVENTS;
            let next_revision = event_revision(&event);
            let last = draft.events.last();
            if last.is_some_and(|last| watcher.fragment || event_revision(last) != next_revision) {
                draft.split_point =
                    Some(SplitPoint { events: draft.events.len(), position: draft.position });
            }
            if let Some(cut) = draft.split_point.filter(|_| is_large) {
                return Ok(FillOutcome::SplitAt(cut));
            }
            let length =
                self.attach_prev_kv(&mut event, delivery.source(draft.position), watcher, hub)?;
            draft.bytes += length + FRAMING_BYTES;
            if let Some(cut) = draft.split_point.filter(|_| draft.bytes >= limit) {
                return Ok(FillOutcome::SplitAt(cut));
            }
            if draft.bytes > hub.options.largest_response_bytes {
                return Ok(FillOutcome::Cancelled(too_large_response(watcher.id, next_revision)));
            }
            match is_large && in_chunks {
                true => draft.measure(next_revision, length),
                false => draft.events.push(event),
            }
            draft.position += 1;
        }
        Ok(FillOutcome::Yielded)
    }

    /// Builds the response from `draft`. It ends at `cut` or, without one, at the end of the
    /// delivery.
    fn finish(
        &mut self,
        draft: DraftResponse,
        cut: Option<SplitPoint>,
        mut delivery: Delivery,
        watcher: &Watcher,
        hub: &Hub,
    ) -> Option<WatchResponse> {
        let DraftResponse { mut events, position, measured, .. } = draft;
        if events.is_empty() && !self.fragmented {
            return None;
        }
        events.truncate(cut.map_or(usize::MAX, |cut| cut.events));
        let until = cut.map_or(position, |cut| cut.position);
        hub.count_events(events.len() + measured.as_ref().map_or(0, |measured| measured.count));
        if let Some(MeasuredTail { from, bytes, .. }) = measured {
            let delivery = Delivery { next: from, ..delivery.clone() };
            let watcher = watcher.clone();
            self.unsent = Some(Box::new(UnsentTail { delivery, until, bytes, watcher }));
        } else if cut.is_none() && delivery.next == 0 {
            self.update_reuse_key(&delivery, watcher);
        }
        let covered = match events.last() {
            Some(last) if cut.is_some() && !watcher.fragment => event_revision(last),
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

    /// The encoded length of the last response's events that have not been sent yet.
    pub(super) fn unsent_bytes(&self) -> usize {
        self.unsent.as_ref().map_or(0, |unsent| unsent.bytes)
    }

    /// The next chunk of the last response's unsent events, encoded as fields of a `WatchResponse`.
    /// Empty if this step found none. Fails if the events no longer have their measured length.
    pub(super) fn next_chunk(&mut self, hub: &Hub) -> ApplyResult<Vec<u8>> {
        let Some(mut unsent) = self.unsent.take() else { return Ok(Ok(Vec::new())) };
        let UnsentTail { delivery, until, bytes, watcher } = &mut *unsent;
        let mut chunk = Vec::with_capacity((RANGE_STEP_BYTES * 5 / 4).min(*bytes));
        let mut position = delivery.next;
        while chunk.len() < RANGE_STEP_BYTES.min(*bytes) && self.work < STEP_BUDGET_BYTES {
            let mut event = match self.read(delivery, &mut position, watcher, hub)? {
                ReadOutcome::Event(event) if position < *until => event,
                ReadOutcome::Pending { .. } => continue,
                _ => return Ok(Err(tail_compacted_error())),
            };
            self.attach_prev_kv(&mut event, delivery.source(position), watcher, hub)?;
            prost::encoding::message::encode(EVENTS_FIELD, &event, &mut chunk);
            position += 1;
        }
        let Some(left) = bytes.checked_sub(chunk.len()) else {
            return Ok(Err(tail_compacted_error()));
        };
        (*bytes, delivery.next, self.work) = (left, position, 0);
        self.unsent = (left > 0).then_some(unsent);
        self.release_if_done();
        Ok(Ok(chunk))
    }

    /// Seeks the first event of `delivery` at or after `position`, and advances `position` to it.
    fn read(
        &mut self,
        delivery: &mut Delivery,
        position: &mut u32,
        watcher: &Watcher,
        hub: &Hub,
    ) -> Result<ReadOutcome, Fatal> {
        let read = match &mut delivery.events {
            DeliveryEvents::Oversized(stored) => {
                stored.read(delivery.revision, position, watcher, hub)?
            }
            DeliveryEvents::Unmatched(index) => {
                let rest = &self.entries[*index].events[*position as usize..];
                let skipped = rest.iter().take_while(|event| !watcher.matches(event)).count();
                *position += skipped as u32;
                self.work += skipped * EVENT_COST_BYTES / 4;
                rest.get(skipped).cloned().map_or(ReadOutcome::End, ReadOutcome::Event)
            }
            DeliveryEvents::Matched(locations) => {
                locations.get(*position as usize).map_or(ReadOutcome::End, |location| {
                    ReadOutcome::Event(
                        self.entries[location.0 as usize].events[location.1 as usize].clone(),
                    )
                })
            }
        };
        if let ReadOutcome::Pending { work } = read {
            self.work += work;
        }
        Ok(read)
    }

    /// Adds the previous value to `event` if the watcher wants it. Returns the encoded length.
    fn attach_prev_kv(
        &mut self,
        event: &mut Event,
        source: EventSource,
        watcher: &Watcher,
        hub: &Hub,
    ) -> Result<usize, Fatal> {
        if watcher.prev_kv {
            event.prev_kv = self.prev_cache.read(event, source, watcher, hub)?;
        }
        let length = event.encoded_len();
        self.work +=
            EVENT_COST_BYTES + event.prev_kv.as_ref().map_or(0, |_| LOOKUP_COST_BYTES + length);
        Ok(length)
    }

    /// Frees the revisions after the last delivery.
    fn release_if_done(&mut self) {
        if self.deliveries.is_empty() && self.unsent.is_none() {
            *self = Batch::default();
        }
    }
}

impl DraftResponse {
    /// Adds the encoded `length` of the event at `position` to the measured tail.
    fn measure(&mut self, revision: i64, length: usize) {
        let first = MeasuredTail { from: self.position, revision, count: 0, bytes: 0 };
        let measured = self.measured.get_or_insert(first);
        measured.count += 1;
        measured.bytes += field_length(length);
    }

    /// Whether a compaction has removed previous values that may be included in the measured
    /// length.
    fn is_stale(&self, removed: i64) -> bool {
        self.measured.as_ref().is_some_and(|MeasuredTail { revision, .. }| {
            self.removed_revision < *revision && *revision <= removed
        })
    }
}

fn tail_compacted_error() -> Error {
    let text = "a compaction has removed the rest of a long watch response; watch again";
    Error::Other(Code::Unavailable, text.to_owned())
}

/// The response that cancels watcher `id`, whose next revision is compacted (WATCH-09). As in etcd,
/// it has no reason and no revision in its header, only the revision from which the client can
/// watch again.
pub(super) fn compacted_response(id: i64, compact_revision: i64) -> WatchResponse {
    let header = Some(ResponseHeader::default());
    WatchResponse { header, watch_id: id, canceled: true, compact_revision, ..Default::default() }
}

/// The response that cancels watcher `id` because `revision` is too large. Clients handle it like a
/// compaction, and read the keys again.
fn too_large_response(id: i64, revision: i64) -> WatchResponse {
    WatchResponse {
        header: Some(ResponseHeader { revision: revision - 1, ..ResponseHeader::default() }),
        watch_id: id,
        canceled: true,
        compact_revision: revision + 1,
        cancel_reason: Error::revision_too_large(revision).message().to_owned(),
        ..WatchResponse::default()
    }
}

fn event_revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}
