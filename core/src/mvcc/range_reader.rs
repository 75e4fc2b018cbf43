//! Reads a range at one revision, in steps of limited length.
//!
//! A sorted or filtered range first selects its keys by the index, and then reads only their
//! values. Only a range that is sorted by value needs all values in memory.

use std::collections::VecDeque;

use super::encoded::EncodedKvs;
use super::index::Found;
use super::key_index::Generation;
use super::range::{View, drop_value, of_index};
use super::store::Store;
use crate::api::etcdserverpb::range_request::{SortOrder, SortTarget};
use crate::api::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
use crate::api::mvccpb::KeyValue;
use crate::backend::BackendView;
use crate::error::{Answer, Error};
use crate::key_range::KeyRange;
use crate::limits::{RANGE_SLICE_KEYS, RANGE_SLICE_VALUES, RANGE_STEP_BYTES};

/// What visiting a key in the index or in the backend costs, as bytes of a step.
const INDEX_COST: usize = 32;
const LOOKUP_COST: usize = 128;
/// The memory for a key-value besides its key and value, in bytes.
pub(crate) const KEY_VALUE_OVERHEAD: usize = 160;

/// A range request that is being answered. Each method must get the same request.
pub struct RangeReader {
    /// The store's revision for the header, which may be newer than the requested one (HDR-01).
    current: i64,
    revision: i64,
    /// The last key that was visited in the index.
    after: Option<Box<[u8]>>,
    /// Whether all keys of the range were visited.
    is_listed: bool,
    /// Changes from the index whose key-values are not read yet.
    found: VecDeque<Found>,
    /// While keys are being selected: those that have passed the filters.
    selected: Option<Vec<Found>>,
    /// After the selection: whether the limit has left keys out.
    has_more: Option<bool>,
    /// How many more key-values are needed.
    wanted: usize,
    count: i64,
    kvs: Vec<KeyValue>,
    /// The approximate memory of `kvs`, or of `selected`.
    bytes: usize,
    /// The key-values after `kvs`, and the view in which their values are located.
    rest: Option<(EncodedKvs, BackendView)>,
    /// Whether small values stay in that view too, and are read a second time.
    rereads: bool,
    /// The cost of all steps so far.
    pub(crate) work: usize,
}

impl RangeReader {
    /// Begins a validated request at its own revision, or at the view's if it names none.
    pub fn new(view: View<'_>, request: &RangeRequest) -> Result<RangeReader, Error> {
        let revision = if request.revision <= 0 { view.revision } else { request.revision };
        if revision > view.revision {
            return Err(Error::FutureRev);
        }
        Ok(RangeReader {
            current: view.revision,
            revision,
            after: None,
            is_listed: false,
            found: VecDeque::new(),
            selected: selects_first(request).then(Vec::new),
            has_more: None,
            wanted: wanted(request),
            count: 0,
            kvs: Vec::new(),
            bytes: 0,
            rest: None,
            rereads: false,
            work: 0,
        })
    }

    /// Keeps further key-values encoded, and leaves their large values in `view`. Has no effect if
    /// the request needs to look at them.
    pub fn encode_rest(&mut self, request: &RangeRequest, view: impl FnOnce() -> BackendView) {
        let is_unchanged = !request.keys_only && target(request) != SortTarget::Value;
        if is_unchanged && self.selected.is_none() && self.wanted > 0 {
            self.rest.get_or_insert_with(|| (EncodedKvs::default(), view()));
        }
    }

    /// After [`RangeReader::encode_rest`], leaves small values in the view too, so that further
    /// key-values take hardly any memory. Returns false if they are not encoded.
    pub fn save_memory(&mut self) -> bool {
        self.rereads = true;
        self.rest.is_some()
    }

    /// The approximate memory of what was read so far, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes + self.rest.as_ref().map_or(0, |(rest, _)| rest.memory())
    }

    /// What [`RangeReader::bytes`] would be without [`RangeReader::encode_rest`].
    pub fn decoded_bytes(&self) -> usize {
        let decoded = |rest: &EncodedKvs| rest.encoded_len() + rest.count() * KEY_VALUE_OVERHEAD;
        self.bytes + self.rest.as_ref().map_or(0, |(rest, _)| decoded(rest))
    }

    /// Does a limited amount of work; returns true when the range is read. Fails with
    /// [`Error::Compacted`] if a compaction has overtaken it.
    pub fn step(&mut self, store: &Store, request: &RangeRequest) -> Answer<bool> {
        let view = View { store, revision: self.revision };
        let mut cost = 0;
        while cost < RANGE_STEP_BYTES {
            let done = if self.wanted > 0 && !self.found.is_empty() {
                match self.selected {
                    Some(_) => self.select(store, request)?,
                    None => self.read_values(store, request)?,
                }
            } else if !self.is_listed {
                self.visit_index(view, request).map(|()| RANGE_SLICE_KEYS * INDEX_COST)
            } else if let Some(mut selected) = self.selected.take() {
                self.has_more = Some(keep_first(&mut selected, request, 0));
                (self.found, self.wanted, self.bytes) = (selected.into(), usize::MAX, 0);
                Ok(0)
            } else {
                return Ok(Ok(true));
            };
            match done {
                Ok(done) => (cost, self.work) = (cost + done, self.work.saturating_add(done)),
                Err(error) => return Ok(Err(error)),
            }
        }
        let is_read = self.selected.is_none() && (self.wanted == 0 || self.found.is_empty());
        Ok(Ok(self.is_listed && is_read))
    }

    /// Finds the next keys or, if no more key-values are needed, counts them.
    fn visit_index(&mut self, view: View<'_>, request: &RangeRequest) -> Result<(), Error> {
        let range = KeyRange::new(&request.key, &request.range_end);
        let after = self.after.as_deref();
        if self.wanted == 0 {
            let part = view.count_part(&range, after)?;
            self.count += part.keys as i64;
            self.after = part.last;
        } else {
            let filters = has_filters(request);
            let candidates = if filters { usize::MAX } else { self.wanted };
            let mut slice = view.slice(&range, after, candidates, !needs_values(request))?;
            self.count += slice.found.len() as i64;
            if filters {
                slice.found.retain(|found| of_index(found).is_none_or(|kv| passes(request, &kv)));
            }
            (self.found, self.after) = (slice.found.into(), slice.last);
        }
        self.is_listed = self.after.is_none();
        Ok(())
    }

    /// Selects the next found key if it passes the filters; returns the cost.
    fn select(&mut self, store: &Store, request: &RangeRequest) -> Answer<usize> {
        let (Some(selected), Some(mut found)) = (&mut self.selected, self.found.pop_front()) else {
            return Ok(Ok(0));
        };
        let mut cost = 0;
        if found.generation.is_none() {
            let read = store.key_values(std::slice::from_ref(&found), self.revision, false)?;
            let (kvs, bytes) = match read {
                Ok(read) => read,
                Err(error) => return Ok(Err(error)),
            };
            let KeyValue { create_revision: created, version, lease, .. } = kvs[0];
            found.generation = Some(Generation { created, version, lease });
            cost = bytes + LOOKUP_COST;
        }
        if of_index(&found).is_some_and(|kv| passes(request, &kv)) {
            let memory = |found: &Found| size_of::<Found>() + found.key.len();
            self.bytes += memory(&found);
            self.wanted -= 1;
            selected.push(found);
            if has_surplus(selected.len(), request) {
                keep_first(selected, request, 1);
                // Back in key order, in which later keys follow.
                if target(request) == SortTarget::Key {
                    selected.reverse();
                }
                self.bytes = selected.iter().map(memory).sum();
            }
        }
        Ok(Ok(cost))
    }

    /// Reads some of the found key-values; returns the cost.
    fn read_values(&mut self, store: &Store, request: &RangeRequest) -> Answer<usize> {
        let found = self.found.make_contiguous();
        let found = &found[..found.len().min(RANGE_SLICE_VALUES)];
        let (taken, bytes) = if let Some((rest, view)) = &mut self.rest {
            let stored = match store.locate(view, found, self.revision)? {
                Ok(stored) => stored,
                Err(error) => return Ok(Err(error)),
            };
            let (taken, before) = (stored.len(), rest.memory());
            // The key-value after the limit only shows that there are more.
            let room = self.wanted - usize::from(request.limit > 0);
            for ((stored, is_in_view), found) in stored.into_iter().zip(found).take(room) {
                rest.push(stored, (is_in_view && self.rereads).then_some(found.change));
            }
            self.wanted = self.wanted.saturating_sub(taken);
            (taken, rest.memory() - before)
        } else {
            let (mut kvs, bytes) =
                match store.key_values(found, self.revision, needs_values(request))? {
                    Ok(read) => read,
                    Err(error) => return Ok(Err(error)),
                };
            let taken = kvs.len();
            kvs.retain(|kv| passes(request, kv));
            self.wanted = self.wanted.saturating_sub(kvs.len());
            self.bytes += kvs.iter().map(memory).sum::<usize>();
            match self.kvs.is_empty() {
                true => self.kvs = kvs,
                false => self.kvs.append(&mut kvs),
            }
            if target(request) == SortTarget::Value && has_surplus(self.kvs.len(), request) {
                // Equal ones stay in key order, because all later keys are greater.
                sort_by_value(&mut self.kvs, request);
                self.kvs.truncate(limit(request) + 1);
                self.bytes = self.kvs.iter().map(memory).sum();
            }
            (taken, bytes)
        };
        self.found.drain(..taken);
        Ok(Ok(bytes + taken * LOOKUP_COST))
    }

    /// The response after the last step, and the key-values that follow its own after
    /// [`RangeReader::encode_rest`]. The header contains only the revision.
    pub fn finish(
        self,
        request: &RangeRequest,
    ) -> (RangeResponse, Option<(EncodedKvs, BackendView)>) {
        let RangeReader { current, mut kvs, count, rest, has_more, .. } = self;
        if target(request) == SortTarget::Value {
            sort_by_value(&mut kvs, request);
        }
        let limit = limit(request);
        let found = if rest.is_some() { count as usize } else { kvs.len() };
        let more = has_more.unwrap_or(limit > 0 && found > limit);
        if more {
            kvs.truncate(limit);
        }
        if request.keys_only && needs_values(request) {
            kvs.iter_mut().for_each(drop_value);
        }
        let header = ResponseHeader { revision: current, ..Default::default() };
        (RangeResponse { header: Some(header), kvs, more, count }, rest)
    }
}

/// Whether the keys are sorted or filtered before their values are read.
fn selects_first(request: &RangeRequest) -> bool {
    match target(request) {
        SortTarget::Value => false,
        SortTarget::Key => is_descending(request) || has_filters(request),
        _ => true,
    }
}

fn is_descending(request: &RangeRequest) -> bool {
    request.sort_order == SortOrder::Descend as i32
}

/// The request's limit; 0 if it has none.
fn limit(request: &RangeRequest) -> usize {
    usize::try_from(request.limit).unwrap_or(0)
}

/// Whether most of so many keys of a sorted range can no longer be within its limit.
fn has_surplus(keys: usize, request: &RangeRequest) -> bool {
    limit(request) > 0 && keys / 2 > limit(request) && sorts_before_cutting(request)
}

fn memory(kv: &KeyValue) -> usize {
    kv.key.len() + kv.value.len() + KEY_VALUE_OVERHEAD
}

fn needs_values(request: &RangeRequest) -> bool {
    !request.keys_only || target(request) == SortTarget::Value
}

/// How many key-values must be read: one more than the limit, to know whether there are more.
fn wanted(request: &RangeRequest) -> usize {
    if request.count_only {
        return 0;
    }
    match usize::try_from(request.limit) {
        Ok(limit) if limit > 0 && !sorts_before_cutting(request) => limit.saturating_add(1),
        _ => usize::MAX,
    }
}

/// Whether the result is sorted before the limit is applied. As in etcd, without a sort *order* the
/// limit is applied first, even if there is a sort target (KV-05). Ascending keys need no sorting.
fn sorts_before_cutting(request: &RangeRequest) -> bool {
    let order = SortOrder::try_from(request.sort_order).unwrap_or(SortOrder::None);
    match order {
        SortOrder::None => target(request) != SortTarget::Key && has_filters(request),
        SortOrder::Ascend => target(request) != SortTarget::Key,
        SortOrder::Descend => true,
    }
}

fn target(request: &RangeRequest) -> SortTarget {
    SortTarget::try_from(request.sort_target).unwrap_or(SortTarget::Key)
}

fn has_filters(request: &RangeRequest) -> bool {
    let bounds = [
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    ];
    bounds.iter().any(|bound| *bound != 0)
}

/// Whether `kv` passes the revision filters; 0 means no filter (KV-06).
fn passes(request: &RangeRequest, kv: &KeyValue) -> bool {
    let within =
        |revision, min, max| (min == 0 || revision >= min) && (max == 0 || revision <= max);
    within(kv.mod_revision, request.min_mod_revision, request.max_mod_revision)
        && within(kv.create_revision, request.min_create_revision, request.max_create_revision)
}

/// Sorts `selected`, and keeps `spare` more than the limit; returns whether it has dropped any. The
/// sort is stable, so equal elements stay in key order in both directions.
fn keep_first(selected: &mut Vec<Found>, request: &RangeRequest, spare: usize) -> bool {
    let (target, sign) = (target(request), if is_descending(request) { -1 } else { 1 });
    let number = |found: &Found| match (target, found.generation) {
        (SortTarget::Version, Some(generation)) => generation.version,
        (SortTarget::Create, Some(generation)) => generation.created,
        _ => found.change.main,
    };
    match target {
        SortTarget::Key if is_descending(request) => selected.reverse(),
        SortTarget::Key => {}
        _ => selected.sort_by_key(|found| sign * number(found)),
    }
    let has_more = limit(request) > 0 && selected.len() - spare > limit(request);
    if has_more {
        selected.truncate(limit(request) + spare);
    }
    has_more
}

/// As stable as [`keep_first`].
fn sort_by_value(kvs: &mut [KeyValue], request: &RangeRequest) {
    match is_descending(request) {
        true => kvs.sort_by(|one, other| other.value.cmp(&one.value)),
        false => kvs.sort_by(|one, other| one.value.cmp(&other.value)),
    }
}
