//! Tracks what one run of the tested program has observed through reads and watch events.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use coracle_api::etcdserverpb::range_request::{SortOrder, SortTarget};
use coracle_api::etcdserverpb::{RangeRequest, RangeResponse};

use crate::keys::KeyRange;
use crate::record::{CallId, Micros};

/// A read response or watch event that revealed the state of keys at a revision.
#[derive(Clone, Copy)]
pub(crate) struct Observation {
    pub(crate) at: Micros,
    pub(crate) revision: i64,
    pub(crate) call: CallId,
    /// False for a read of only keys, or of their number.
    pub(crate) has_values: bool,
}

pub(crate) struct Read {
    pub(crate) range: KeyRange,
    pub(crate) member: usize,
    /// Whether the limit cut the response short.
    pub(crate) has_more: bool,
    /// Whether the member may have returned its own, older state as the current one.
    pub(crate) is_serializable: bool,
    pub(crate) observation: Observation,
}

#[derive(Default)]
pub(crate) struct Observations {
    /// All reads with their requested ranges, in chronological order.
    pub(crate) reads: Vec<Read>,
    /// For each multi-key range that reads returned in full, those reads in chronological order.
    ranges: BTreeMap<KeyRange, Vec<Observation>>,
    /// The reads of single keys.
    keys: HashMap<Bytes, Vec<Observation>>,
    /// The keys returned by partial reads, which omit other keys.
    partial_reads: HashMap<Bytes, Vec<Observation>>,
    events: HashMap<Bytes, Vec<Observation>>,
}

impl Observations {
    pub(super) fn record_read(
        &mut self,
        request: &RangeRequest,
        response: &RangeResponse,
        member: usize,
        observation: Observation,
    ) {
        let range = KeyRange::new(&request.key, &request.range_end);
        match observed_range(&range, request, response) {
            Some(observed) if observed.is_single() => {
                self.keys.entry(observed.start).or_default().push(observation);
            }
            Some(observed) => self.ranges.entry(observed).or_default().push(observation),
            None => {
                for kv in &response.kvs {
                    self.partial_reads.entry(kv.key.clone()).or_default().push(observation);
                }
            }
        }
        self.reads.push(Read {
            range,
            member,
            has_more: response.more,
            is_serializable: request.serializable && request.revision == 0,
            observation,
        });
    }

    pub(super) fn record_event(&mut self, key: Bytes, observation: Observation) {
        self.events.entry(key).or_default().push(observation);
    }

    /// The reads that observed `key` or its absence, in no particular order.
    pub(crate) fn reads_of(&self, key: &[u8]) -> impl Iterator<Item = &Observation> {
        self.read_lists(key).flat_map(|reads| reads.iter().rev())
    }

    /// The last read of the value of `key` up to `time`, unless a newer event has followed it.
    pub(crate) fn basis(&self, key: &[u8], time: Micros) -> Option<Observation> {
        let last = |list: &Vec<Observation>| {
            let earlier = &list[..list.partition_point(|it| it.at <= time)];
            earlier.iter().rfind(|it| it.has_values).copied()
        };
        let read = self.read_lists(key).filter_map(last).max_by_key(|read| read.at)?;
        let event = self.events.get(key).and_then(last);
        event.is_none_or(|event| event.revision <= read.revision).then_some(read)
    }

    fn read_lists(&self, key: &[u8]) -> impl Iterator<Item = &Vec<Observation>> {
        let ranges = self.ranges.iter().filter(move |(range, _)| range.contains(key));
        let lists = [self.keys.get(key), self.partial_reads.get(key)].into_iter().flatten();
        lists.chain(ranges.map(|(_, reads)| reads))
    }

    /// The watch events for `key`, latest first.
    pub(crate) fn events_of(&self, key: &[u8]) -> impl Iterator<Item = &Observation> {
        self.events.get(key).into_iter().flatten().rev()
    }

    /// The reads from `time` on.
    pub(crate) fn reads_since(&self, time: Micros) -> &[Read] {
        &self.reads[self.reads.partition_point(|read| read.observation.at < time)..]
    }

    /// If the latest reads, such as the pages of a paginated list, together cover all of `range`,
    /// returns the one with the lowest revision.
    pub(super) fn covering_read(&self, range: &KeyRange) -> Option<Observation> {
        let (mut next, mut oldest) = (range.start.clone(), None::<Observation>);
        loop {
            let single = KeyRange::single(&next);
            let own = self.keys.get(&next).map(|reads| (&single, reads));
            let around = self.ranges.iter().filter(|(range, _)| range.contains(&next)).chain(own);
            let latest = around.filter_map(|(range, reads)| Some((range, *reads.last()?)));
            // Ignore single-key reads when covering a multi-key range, so that they do not hide the
            // list pages that cover it.
            let latest = latest.filter(|(observed, _)| range.is_single() || !observed.is_single());
            let (observed, read) = latest.max_by_key(|(_, read)| (read.revision, read.at))?;
            oldest = Some(oldest.filter(|it| it.revision <= read.revision).unwrap_or(read));
            match observed.end.as_ref().filter(|end| range.contains(end)) {
                Some(end) => next = end.clone(),
                None => return oldest,
            }
        }
    }
}

/// The part of `range` for which a read proved which keys exist.
fn observed_range(
    range: &KeyRange,
    request: &RangeRequest,
    response: &RangeResponse,
) -> Option<KeyRange> {
    let RangeRequest { min_mod_revision, max_mod_revision, .. } = *request;
    let RangeRequest { min_create_revision, max_create_revision, .. } = *request;
    let is_filtered =
        [min_mod_revision, max_mod_revision, min_create_revision, max_create_revision] != [0; 4];
    let is_by_key =
        request.sort_target() == SortTarget::Key && request.sort_order() != SortOrder::Descend;
    match response.kvs.last() {
        _ if is_filtered || (response.more && !is_by_key) => None,
        Some(last) if response.more => {
            Some(KeyRange { start: range.start.clone(), end: KeyRange::single(&last.key).end })
        }
        _ => Some(range.clone()),
    }
}
