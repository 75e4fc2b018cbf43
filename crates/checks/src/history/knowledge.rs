//! What reads and events have shown to one run of a copy.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use coracle_api::etcdserverpb::range_request::{SortOrder, SortTarget};
use coracle_api::etcdserverpb::{RangeRequest, RangeResponse};

use crate::keys::KeyRange;
use crate::record::{CallId, Micros};

/// A message that has shown the state of keys at a revision.
#[derive(Clone, Copy)]
pub(crate) struct Sighting {
    pub(crate) at: Micros,
    pub(crate) revision: i64,
    pub(crate) call: CallId,
}

pub(crate) struct Read {
    pub(crate) range: KeyRange,
    pub(crate) member: usize,
    pub(crate) sighting: Sighting,
}

#[derive(Default)]
pub(crate) struct Knowledge {
    /// All reads with their requested ranges, by time.
    pub(crate) reads: Vec<Read>,
    /// For each range of several keys that was shown completely, those reads by time.
    ranges: BTreeMap<KeyRange, Vec<Sighting>>,
    /// The reads of single keys.
    keys: HashMap<Bytes, Vec<Sighting>>,
    /// The keys in the responses of reads that hide other keys, or the values.
    samples: HashMap<Bytes, Vec<Sighting>>,
    events: HashMap<Bytes, Vec<Sighting>>,
}

impl Knowledge {
    pub(super) fn read(
        &mut self,
        request: &RangeRequest,
        response: &RangeResponse,
        member: usize,
        sighting: Sighting,
    ) {
        let range = KeyRange::new(&request.key, &request.range_end);
        match shown_range(&range, request, response) {
            Some(shown) if shown.is_single() => {
                self.keys.entry(shown.start).or_default().push(sighting);
            }
            Some(shown) => self.ranges.entry(shown).or_default().push(sighting),
            None => {
                for kv in &response.kvs {
                    self.samples.entry(kv.key.clone()).or_default().push(sighting);
                }
            }
        }
        self.reads.push(Read { range, member, sighting });
    }

    pub(super) fn event(&mut self, key: Bytes, sighting: Sighting) {
        self.events.entry(key).or_default().push(sighting);
    }

    /// The reads that have shown `key`, or that it does not exist. They are in no order.
    pub(crate) fn reads_of(&self, key: &[u8]) -> impl Iterator<Item = &Sighting> {
        let ranges = self.ranges.iter().filter(move |(range, _)| range.contains(key));
        let lists = [self.keys.get(key), self.samples.get(key)].into_iter().flatten();
        lists.chain(ranges.map(|(_, reads)| reads)).flat_map(|reads| reads.iter().rev())
    }

    /// The events of `key`, the latest first.
    pub(crate) fn events_of(&self, key: &[u8]) -> impl Iterator<Item = &Sighting> {
        self.events.get(key).into_iter().flatten().rev()
    }

    /// The reads from `time` on.
    pub(crate) fn reads_since(&self, time: Micros) -> &[Read] {
        &self.reads[self.reads.partition_point(|read| read.sighting.at < time)..]
    }

    /// If the latest reads, such as the pages of a list, have together shown all of `range`: the
    /// one with the lowest revision.
    pub(super) fn whole_read(&self, range: &KeyRange) -> Option<Sighting> {
        let (mut next, mut oldest) = (range.start.clone(), None::<Sighting>);
        loop {
            let single = KeyRange::single(&next);
            let own = self.keys.get(&next).map(|reads| (&single, reads));
            let around = self.ranges.iter().filter(|(range, _)| range.contains(&next)).chain(own);
            let latest = around.filter_map(|(range, reads)| Some((range, *reads.last()?)));
            // A read of only its first key must not interrupt the chain of a larger range.
            let latest = latest.filter(|(shown, _)| range.is_single() || !shown.is_single());
            let (shown, read) = latest.max_by_key(|(_, read)| (read.revision, read.at))?;
            oldest = Some(oldest.filter(|it| it.revision <= read.revision).unwrap_or(read));
            match shown.end.as_ref().filter(|end| range.contains(end)) {
                Some(end) => next = end.clone(),
                None => return oldest,
            }
        }
    }
}

/// The part of `range` of which a read has shown every key and value.
fn shown_range(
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
    // A request for the first or last key is no list, even if there is only one key.
    let is_choice = request.limit > 0 && !is_by_key && !range.is_single();
    match response.kvs.last() {
        _ if request.count_only || request.keys_only || is_filtered || is_choice => None,
        Some(last) if response.more => {
            Some(KeyRange { start: range.start.clone(), end: KeyRange::single(&last.key).end })
        }
        _ => Some(range.clone()),
    }
}
