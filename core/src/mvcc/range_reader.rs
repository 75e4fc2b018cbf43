//! Reads a range at one revision, in steps that each do a bounded amount of work.
//!
//! A sorted or filtered range first selects its keys by the index, and then reads only their
//! values. Only a range that is sorted by value needs all values in memory.

use std::collections::VecDeque;

use super::encoded::EncodedKvs;
use super::index::VisibleChange;
use super::key_index::Generation;
use super::range::{View, drop_value, kv_from_index};
use super::store::Store;
use crate::api::etcdserverpb::range_request::{SortOrder, SortTarget};
use crate::api::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
use crate::api::mvccpb::KeyValue;
use crate::backend::BackendView;
use crate::error::{ApplyResult, Error};
use crate::key_range::KeyRange;
use crate::limits::{RANGE_SLICE_KEYS, RANGE_SLICE_VALUES, RANGE_STEP_BYTES};

/// The cost of visiting a key in the index and of looking it up in the backend, in bytes charged
/// against a step's budget.
const INDEX_COST: usize = 32;
const LOOKUP_COST: usize = 128;
/// The memory for a key-value besides its key and value, in bytes.
pub(crate) const KEY_VALUE_OVERHEAD: usize = 160;

/// The state of a range request that is being executed. Each method must be given the same request.
pub struct RangeReader {
    /// The store's revision for the header, which may be newer than the requested one (HDR-01).
    header_revision: i64,
    revision: i64,
    /// The last key that was visited in the index.
    last_key: Option<Box<[u8]>>,
    /// Whether all keys of the range were visited.
    is_index_done: bool,
    /// Changes from the index whose key-values are not read yet.
    visible: VecDeque<VisibleChange>,
    /// During the selection phase, the keys that have passed the filters.
    selected: Option<Vec<VisibleChange>>,
    /// After the selection phase, whether the limit has excluded any keys.
    has_more: Option<bool>,
    /// How many more key-values are needed.
    remaining: usize,
    count: i64,
    kvs: Vec<KeyValue>,
    /// The approximate memory of `kvs`, or of `selected`.
    bytes: usize,
    /// The encoded key-values that follow `kvs`, and the view that their locators point into.
    encoded_rest: Option<(EncodedKvs, BackendView)>,
    /// Whether small values are also left in the backend view, to be re-read when they are sent.
    rereads_small_values: bool,
    /// The cost of all steps so far.
    pub(crate) total_cost: usize,
}

impl RangeReader {
    /// Begins a validated request at its own revision, or at the view's if it specifies none.
    pub fn new(view: View<'_>, request: &RangeRequest) -> Result<RangeReader, Error> {
        let revision = if request.revision <= 0 { view.revision } else { request.revision };
        if revision > view.revision {
            return Err(Error::FutureRev);
        }
        Ok(RangeReader {
            header_revision: view.revision,
            revision,
            last_key: None,
            is_index_done: false,
            visible: VecDeque::new(),
            selected: selects_before_reading(request).then(Vec::new),
            has_more: None,
            remaining: read_limit(request),
            count: 0,
            kvs: Vec::new(),
            bytes: 0,
            encoded_rest: None,
            rereads_small_values: false,
            total_cost: 0,
        })
    }

    /// Keeps the remaining key-values encoded instead of decoding them, and leaves their large
    /// values in `view`. Has no effect if the request needs them decoded.
    pub fn encode_rest(&mut self, request: &RangeRequest, view: impl FnOnce() -> BackendView) {
        let is_unchanged = !request.keys_only && sort_target(request) != SortTarget::Value;
        if is_unchanged && self.selected.is_none() && self.remaining > 0 {
            self.encoded_rest.get_or_insert_with(|| (EncodedKvs::default(), view()));
        }
    }

    /// After [`RangeReader::encode_rest`], leaves small values in the view too, so that further
    /// key-values take hardly any memory. Returns false if they are not encoded.
    pub fn reread_small_values(&mut self) -> bool {
        self.rereads_small_values = true;
        self.encoded_rest.is_some()
    }

    /// The approximate memory of what was read so far, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes + self.encoded_rest.as_ref().map_or(0, |(rest, _)| rest.memory_bytes())
    }

    /// What [`RangeReader::bytes`] would be without [`RangeReader::encode_rest`].
    pub fn decoded_bytes(&self) -> usize {
        let decoded = |rest: &EncodedKvs| rest.encoded_len() + rest.count() * KEY_VALUE_OVERHEAD;
        self.bytes + self.encoded_rest.as_ref().map_or(0, |(rest, _)| decoded(rest))
    }

    /// Does a bounded amount of work. Returns true when the whole range is read. Fails with
    /// [`Error::Compacted`] if its revision has been compacted in the meantime.
    pub fn step(&mut self, store: &Store, request: &RangeRequest) -> ApplyResult<bool> {
        let view = View { store, revision: self.revision };
        let mut cost = 0;
        while cost < RANGE_STEP_BYTES {
            let done = if self.remaining > 0 && !self.visible.is_empty() {
                match self.selected {
                    Some(_) => self.select(store, request)?,
                    None => self.read_values(store, request)?,
                }
            } else if !self.is_index_done {
                self.visit_index(view, request).map(|()| RANGE_SLICE_KEYS * INDEX_COST)
            } else if let Some(mut selected) = self.selected.take() {
                self.has_more = Some(sort_and_truncate(&mut selected, request, 0));
                (self.visible, self.remaining, self.bytes) = (selected.into(), usize::MAX, 0);
                Ok(0)
            } else {
                return Ok(Ok(true));
            };
            match done {
                Ok(done) => {
                    (cost, self.total_cost) = (cost + done, self.total_cost.saturating_add(done))
                }
                Err(error) => return Ok(Err(error)),
            }
        }
        let is_read = self.selected.is_none() && (self.remaining == 0 || self.visible.is_empty());
        Ok(Ok(self.is_index_done && is_read))
    }

    /// Finds the next keys or, if no more key-values are needed, counts them.
    fn visit_index(&mut self, view: View<'_>, request: &RangeRequest) -> Result<(), Error> {
        let range = KeyRange::new(&request.key, &request.range_end);
        let after = self.last_key.as_deref();
        if self.remaining == 0 {
            let part = view.count_part(&range, after)?;
            self.count += part.keys as i64;
            self.last_key = part.last_key;
        } else {
            let filters = has_filters(request);
            let candidates = if filters { usize::MAX } else { self.remaining };
            let mut slice = view.slice(&range, after, candidates, !needs_values(request))?;
            self.count += slice.visible.len() as i64;
            if filters {
                slice.visible.retain(|visible| {
                    kv_from_index(visible).is_none_or(|kv| passes_filters(request, &kv))
                });
            }
            (self.visible, self.last_key) = (slice.visible.into(), slice.last_key);
        }
        self.is_index_done = self.last_key.is_none();
        Ok(())
    }

    /// Adds the next unread key to the selection if it passes the filters. Returns the cost in
    /// bytes.
    fn select(&mut self, store: &Store, request: &RangeRequest) -> ApplyResult<usize> {
        let (Some(selected), Some(mut visible)) = (&mut self.selected, self.visible.pop_front())
        else {
            return Ok(Ok(0));
        };
        let mut cost = 0;
        if visible.generation.is_none() {
            let read = store.key_values(std::slice::from_ref(&visible), self.revision, false)?;
            let (kvs, bytes) = match read {
                Ok(read) => read,
                Err(error) => return Ok(Err(error)),
            };
            let KeyValue { create_revision: created, version, lease, .. } = kvs[0];
            visible.generation = Some(Generation { created, version, lease });
            cost = bytes + LOOKUP_COST;
        }
        if kv_from_index(&visible).is_some_and(|kv| passes_filters(request, &kv)) {
            let memory = |visible: &VisibleChange| size_of::<VisibleChange>() + visible.key.len();
            self.bytes += memory(&visible);
            self.remaining -= 1;
            selected.push(visible);
            if has_surplus(selected.len(), request) {
                sort_and_truncate(selected, request, 1);
                // Restore ascending key order, in which further keys are appended.
                if sort_target(request) == SortTarget::Key {
                    selected.reverse();
                }
                self.bytes = selected.iter().map(memory).sum();
            }
        }
        Ok(Ok(cost))
    }

    /// Reads the next batch of unread key-values. Returns the cost.
    fn read_values(&mut self, store: &Store, request: &RangeRequest) -> ApplyResult<usize> {
        let visible = self.visible.make_contiguous();
        let visible = &visible[..visible.len().min(RANGE_SLICE_VALUES)];
        let (taken, bytes) = if let Some((rest, view)) = &mut self.encoded_rest {
            let stored = match store.locate(view, visible, self.revision)? {
                Ok(stored) => stored,
                Err(error) => return Ok(Err(error)),
            };
            let (taken, before) = (stored.len(), rest.memory_bytes());
            // The extra key-value beyond the limit is only needed to set `more`.
            let room = self.remaining - usize::from(request.limit > 0);
            for ((stored, is_in_view), visible) in stored.into_iter().zip(visible).take(room) {
                rest.push(
                    stored,
                    (is_in_view && self.rereads_small_values).then_some(visible.change),
                );
            }
            self.remaining = self.remaining.saturating_sub(taken);
            (taken, rest.memory_bytes() - before)
        } else {
            let (mut kvs, bytes) =
                match store.key_values(visible, self.revision, needs_values(request))? {
                    Ok(read) => read,
                    Err(error) => return Ok(Err(error)),
                };
            let taken = kvs.len();
            kvs.retain(|kv| passes_filters(request, kv));
            self.remaining = self.remaining.saturating_sub(kvs.len());
            self.bytes += kvs.iter().map(kv_memory_bytes).sum::<usize>();
            match self.kvs.is_empty() {
                true => self.kvs = kvs,
                false => self.kvs.append(&mut kvs),
            }
            if sort_target(request) == SortTarget::Value && has_surplus(self.kvs.len(), request) {
                // Ties stay in key order, because all later keys are greater.
                sort_by_value(&mut self.kvs, request);
                self.kvs.truncate(limit(request) + 1);
                self.bytes = self.kvs.iter().map(kv_memory_bytes).sum();
            }
            (taken, bytes)
        };
        self.visible.drain(..taken);
        Ok(Ok(bytes + taken * LOOKUP_COST))
    }

    /// Builds the response after the last step. Also returns the encoded key-values that follow it,
    /// if [`RangeReader::encode_rest`] was used. The header contains only the revision.
    pub fn finish(
        self,
        request: &RangeRequest,
    ) -> (RangeResponse, Option<(EncodedKvs, BackendView)>) {
        let RangeReader { header_revision, mut kvs, count, encoded_rest, has_more, .. } = self;
        if sort_target(request) == SortTarget::Value {
            sort_by_value(&mut kvs, request);
        }
        let limit = limit(request);
        let visible = if encoded_rest.is_some() { count as usize } else { kvs.len() };
        let more = has_more.unwrap_or(limit > 0 && visible > limit);
        if more {
            kvs.truncate(limit);
        }
        if request.keys_only && needs_values(request) {
            kvs.iter_mut().for_each(drop_value);
        }
        let header = ResponseHeader { revision: header_revision, ..Default::default() };
        (RangeResponse { header: Some(header), kvs, more, count }, encoded_rest)
    }
}

/// Whether the keys are sorted or filtered before their values are read.
fn selects_before_reading(request: &RangeRequest) -> bool {
    match sort_target(request) {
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

/// Whether a sorted range has collected more than twice its limit in `keys`, so that it is worth
/// truncating.
fn has_surplus(keys: usize, request: &RangeRequest) -> bool {
    limit(request) > 0 && keys / 2 > limit(request) && sorts_before_limit(request)
}

fn kv_memory_bytes(kv: &KeyValue) -> usize {
    kv.key.len() + kv.value.len() + KEY_VALUE_OVERHEAD
}

fn needs_values(request: &RangeRequest) -> bool {
    !request.keys_only || sort_target(request) == SortTarget::Value
}

/// How many key-values must be read: one more than the limit, to know whether there are more.
fn read_limit(request: &RangeRequest) -> usize {
    if request.count_only {
        return 0;
    }
    match usize::try_from(request.limit) {
        Ok(limit) if limit > 0 && !sorts_before_limit(request) => limit.saturating_add(1),
        _ => usize::MAX,
    }
}

/// Whether the result is sorted before the limit is applied. As in etcd, without a sort *order* the
/// limit is applied first, even if there is a sort target (KV-05). Ascending keys need no sorting.
fn sorts_before_limit(request: &RangeRequest) -> bool {
    let order = SortOrder::try_from(request.sort_order).unwrap_or(SortOrder::None);
    match order {
        SortOrder::None => sort_target(request) != SortTarget::Key && has_filters(request),
        SortOrder::Ascend => sort_target(request) != SortTarget::Key,
        SortOrder::Descend => true,
    }
}

fn sort_target(request: &RangeRequest) -> SortTarget {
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
fn passes_filters(request: &RangeRequest, kv: &KeyValue) -> bool {
    let within =
        |revision, min, max| (min == 0 || revision >= min) && (max == 0 || revision <= max);
    within(kv.mod_revision, request.min_mod_revision, request.max_mod_revision)
        && within(kv.create_revision, request.min_create_revision, request.max_create_revision)
}

/// Sorts `selected` and truncates it to the limit plus `spare`; returns whether any were dropped.
/// The sort is stable, so equal elements stay in key order in both directions.
fn sort_and_truncate(
    selected: &mut Vec<VisibleChange>,
    request: &RangeRequest,
    spare: usize,
) -> bool {
    let (target, sign) = (sort_target(request), if is_descending(request) { -1 } else { 1 });
    let number = |visible: &VisibleChange| match (target, visible.generation) {
        (SortTarget::Version, Some(generation)) => generation.version,
        (SortTarget::Create, Some(generation)) => generation.created,
        _ => visible.change.main,
    };
    match target {
        SortTarget::Key if is_descending(request) => selected.reverse(),
        SortTarget::Key => {}
        _ => selected.sort_by_key(|visible| sign * number(visible)),
    }
    let has_more = limit(request) > 0 && selected.len() - spare > limit(request);
    if has_more {
        selected.truncate(limit(request) + spare);
    }
    has_more
}

/// Sorts by value. Like [`sort_and_truncate`], the sort is stable in both directions.
fn sort_by_value(kvs: &mut [KeyValue], request: &RangeRequest) {
    match is_descending(request) {
        true => kvs.sort_by(|one, other| other.value.cmp(&one.value)),
        false => kvs.sort_by(|one, other| one.value.cmp(&other.value)),
    }
}
