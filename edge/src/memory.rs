//! Memory accounting and admission control for a member's requests.
//!
//! The platform terminates an isolate that needs more than 128 MB, and WebAssembly never returns
//! memory. So peak usage must never exceed the member's share, which is divided as follows:
//!
//! | part | limited by |
//! |---|---|
//! | caches and unwritten state | [`MemoryPlan::apply_limits`] |
//! | keys and leases, and the tombstones that deleting them takes | [`MemoryTracker::is_full`] |
//! | requests and responses in progress | the budgets, and [`MemoryTracker::admit`] |
//!
//! If other stores are in the isolate, the member gets less ([`crate::isolate`]).

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_core::api::etcdserverpb::range_request::SortTarget;
use coracle_core::api::etcdserverpb::request_op::Request as Op;
use coracle_core::api::etcdserverpb::{
    DeleteRangeRequest, LeaseRevokeRequest, PutRequest, RangeRequest, TxnRequest,
};
use coracle_core::api::mvccpb::KeyValue;
use coracle_core::error::{Code, Error};
use coracle_core::lease::key_weight;
use coracle_core::limits::MAX_TXN_OPS;
use coracle_core::node::NodeConfig;
use coracle_core::rpcs::{self, Effect};
use prost::Message;

use crate::budget::{MemoryBudget, Reservation, SMALL_BYTES};
use crate::isolate::{IsolateMemory, isolate_full_error};
use crate::node::EdgeNode;
use crate::rpc::decode;

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;
/// The total memory for the members of a store, if they share an isolate. The rest of the 128 MB is
/// for JavaScript.
const ISOLATE_BYTES: usize = 104 * MIB;
/// A module's stack and constants.
const MODULE_BYTES: usize = 3 * MIB;

/// Overhead per key, in addition to its bytes: in the index, as a tombstone, temporarily during its
/// deletion, for its event, and in a response.
const INDEX_BYTES: usize = 72;
const TOMBSTONE_BYTES: usize = 64;
const DELETION_BYTES: usize = 220;
const EVENT_BYTES: usize = 300;
const RESPONSE_BYTES: usize = 160;
/// Memory for each further revision of a key, and for a lease with its deadline.
const CHANGE_BYTES: usize = 32;
const LEASE_BYTES: usize = 384;
/// While a message is converted, it takes this many times its size.
pub(crate) const CONVERSION_FACTOR: usize = 3;
/// A deletion that needs no more memory than this is never rejected as too large, so that a full
/// store can be emptied.
const SMALL_DELETION_BYTES: usize = 2 * MIB;
/// Memory that requests may use in total even when the isolate is full, so that long keys can be
/// deleted.
const GUARANTEED_REQUESTS_BYTES: usize = 256 * KIB;
/// The values of a read are measured up to this size. A larger read is sent in chunks.
const MAX_MEASURED_BYTES: usize = 64 * KIB;

/// Functions that measure the module's memory, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct MemoryGauge {
    /// Bytes currently allocated.
    pub live: fn() -> usize,
    /// The size of the module's memory, as obtained from the host.
    pub size: fn() -> usize,
}

/// How a member's memory is divided, which depends on the number of members. Sizes are in bytes.
pub(crate) struct MemoryPlan {
    total_bytes: usize,
    /// The size of each cache, and of the writes that wait for a flush.
    cache_bytes: usize,
    /// Memory kept free for requests and responses.
    reserve_bytes: usize,
    /// The size of each of the two budgets, for requests and for responses.
    budget_bytes: usize,
    /// The largest response that is built in memory rather than streamed from disk.
    max_response: usize,
    /// The maximum number of events in one revision that watchers receive.
    max_events: usize,
}

impl MemoryPlan {
    pub(crate) fn for_members(members: u32) -> MemoryPlan {
        let total_bytes = ISOLATE_BYTES / members.max(1) as usize;
        let (cache_bytes, reserve_bytes, budget_bytes, max_response, max_events) = match members {
            1 => (2 * MIB, 32 * MIB, 4 * MIB, 10 * MIB, 64 * KIB),
            _ => (MIB / 2, 19 * MIB, MIB, 4 * MIB, 16 * KIB),
        };
        MemoryPlan {
            total_bytes,
            cache_bytes,
            reserve_bytes,
            budget_bytes,
            max_response,
            max_events,
        }
    }

    /// Sets the node's memory limits in `config`.
    pub(crate) fn apply_limits(&self, config: &mut NodeConfig) {
        config.backend_cache_bytes = self.cache_bytes;
        let limits = &mut config.limits;
        (limits.log_cache_bytes, limits.pending_bytes) = (self.cache_bytes, self.cache_bytes);
        // The host keeps copies of each message in flight.
        limits.replication_window_bytes = 256 * 1024;
        limits.max_in_flight_renewals = 128;
        (limits.watch_ring_bytes, limits.watch_batch_bytes) = (self.cache_bytes / 2, 64 * KIB);
        (limits.response_budget_bytes, limits.snapshot_chunk_bytes) =
            (self.budget_bytes, 256 * KIB);
        limits.max_response_bytes = self.max_response;
        limits.max_revision_events = self.max_events;
        limits.max_lease_weight = Some(self.max_lease_weight());
    }

    /// The maximum weight (the memory needed to delete its keys) of a lease that can be revoked in
    /// one revision. Puts keep a lease well below it, but a snapshot or data written before 0.2.0
    /// may contain a larger one.
    fn max_lease_weight(&self) -> usize {
        self.reserve_bytes / 3 * 2
    }

    /// The memory for keys and leases.
    fn key_capacity(&self) -> usize {
        self.total_bytes - self.reserve_bytes - 5 * self.cache_bytes
    }
}

pub(crate) struct MemoryTracker {
    pub(crate) gauge: MemoryGauge,
    plan: MemoryPlan,
    pub(crate) isolate: IsolateMemory,
    pub(crate) requests: Arc<MemoryBudget>,
    pub(crate) responses: Arc<MemoryBudget>,
}

/// The estimated memory cost of a request.
#[derive(Default)]
struct RequestCost {
    adds_data: bool,
    is_write: bool,
    /// Whether the request reads keys that must all be in memory to be sorted.
    needs_sort: bool,
    deleted_keys: usize,
    deleted_bytes: usize,
    response_bytes: usize,
}

fn resource_exhausted(text: impl Into<String>) -> Error {
    Error::Other(Code::ResourceExhausted, text.into())
}

impl MemoryTracker {
    pub(crate) fn new(gauge: MemoryGauge, members: u32) -> MemoryTracker {
        let plan = MemoryPlan::for_members(members);
        let (requests, responses) =
            (MemoryBudget::new(plan.budget_bytes), MemoryBudget::new(plan.budget_bytes));
        MemoryTracker { gauge, plan, isolate: IsolateMemory::new(), requests, responses }
    }

    /// The memory that is in use, apart from requests and responses.
    fn baseline_bytes(&self) -> usize {
        (self.gauge.live)().saturating_sub(self.requests.used() + self.responses.used())
    }

    /// The memory that the member's data needs: its current usage, a quarter more for
    /// fragmentation, and enough to revoke a lease that holds all keys.
    pub(crate) fn data_bytes(&self) -> usize {
        self.with_overhead(self.baseline_bytes(), self.isolate.key_count())
    }

    fn with_overhead(&self, bytes: usize, keys: usize) -> usize {
        let each = TOMBSTONE_BYTES + DELETION_BYTES + EVENT_BYTES;
        bytes / 4 * 5 + keys.saturating_mul(each).min(self.plan.reserve_bytes / 2)
    }

    /// The claim of a member whose data and requests need `bytes`.
    pub(crate) fn claim_for(&self, bytes: usize) -> usize {
        MODULE_BYTES.saturating_add(bytes).min(self.plan.total_bytes)
    }

    /// The member's claim on the isolate's memory if its requests allocate `more` additional bytes.
    pub(crate) fn claim(&self, more: usize) -> usize {
        let in_flight = self.requests.used() + self.responses.used() + more;
        self.claim_for(self.data_bytes() + in_flight).max((self.gauge.size)())
    }

    /// Rejects a request that needs `bytes` if the member's claim would then exceed its allowance.
    pub(crate) fn check_isolate(&self, bytes: usize) -> Result<(), Error> {
        let claim = self.claim(bytes);
        match claim <= self.isolate.allowance().max((self.gauge.size)()) {
            true => Ok(()),
            false => Err(isolate_full_error()),
        }
    }

    /// Rejects a request that has already acquired its reservation, if the member's claim exceeds
    /// its allowance.
    pub(crate) fn check_requests(&self) -> Result<(), Error> {
        if self.requests.used() <= GUARANTEED_REQUESTS_BYTES {
            Ok(())
        } else {
            self.check_isolate(0)
        }
    }

    /// Whether the store has no memory for further keys.
    pub(crate) fn is_full(&self, node: &EdgeNode) -> bool {
        // An empty, fully compacted store is never full. Its last revision stays in memory until
        // there is a later one, which no deletion could create.
        if node.reporter().key_count() == 0 {
            let info = node.info();
            if info.compact_revision == info.revision {
                return false;
            }
        }
        self.baseline_bytes() + node.reporter().key_count() * TOMBSTONE_BYTES
            > self.plan.total_bytes - self.plan.reserve_bytes
    }

    /// Admission control: waits for the memory that a request needs and reserves it, or rejects the
    /// request. `name` is the RPC's name.
    pub(crate) async fn admit(
        &self,
        node: &EdgeNode,
        name: &str,
        request: &Bytes,
        now: Duration,
    ) -> Result<Option<Reservation>, Error> {
        let cost = self.estimate_cost(node, name, request.clone())?;
        if cost.adds_data && self.is_full(node) {
            return Err(resource_exhausted(
                "the store has no memory left for more keys: delete some, and compact; \
                 CORACLE_AUTO_COMPACTION_RETENTION compacts automatically",
            ));
        }
        if cost.adds_data {
            self.check_isolate(0)?;
            self.isolate.check_peers(now)?;
        }
        if cost.is_write && cost.response_bytes > self.plan.max_response {
            return Err(resource_exhausted(format!(
                "the response to this write would have more than {} MiB: read the keys in pages \
                 beforehand, and write without prev_kv and ranges",
                self.plan.max_response / MIB
            )));
        }
        if cost.deleted_keys > 0 {
            self.check_tombstones(node)?;
        }
        let deletion = self.deletion_bytes(cost.deleted_keys, cost.deleted_bytes);
        let response = match cost.response_bytes {
            ..=MAX_MEASURED_BYTES => cost.response_bytes * CONVERSION_FACTOR,
            _ if cost.is_write => cost.response_bytes * 2,
            _ => self.plan.budget_bytes / 2,
        };
        if deletion + response <= SMALL_BYTES {
            return Ok(None);
        }
        let reservation = self.responses.acquire(deletion + response).await?;
        // Some of the memory is always lost to fragmentation.
        let size = self.isolate.allowance().max((self.gauge.size)()).min(self.plan.total_bytes);
        let free = (size / 8 * 7).saturating_sub((self.gauge.live)());
        let can_be_split = cost.deleted_keys > 1 && name != "LeaseRevoke";
        if can_be_split && deletion > SMALL_DELETION_BYTES && deletion + response > free {
            let each = DELETION_BYTES + EVENT_BYTES + 2 * cost.deleted_bytes / cost.deleted_keys;
            return Err(resource_exhausted(format!(
                "the store has too little memory to delete so many keys in one request: delete up \
                 to {} at a time, and compact",
                (SMALL_DELETION_BYTES.max(free / 4) / each).max(1)
            )));
        }
        let sorted = if cost.needs_sort && cost.response_bytes > MAX_MEASURED_BYTES {
            self.plan.max_response
        } else {
            0
        };
        // A deletion with a short response is admitted, so that a store can always be emptied.
        if response > SMALL_BYTES {
            self.check_isolate(2 * sorted)?;
        }
        Ok(Some(reservation))
    }

    /// Rejects a deletion while the tombstones of earlier deletions occupy the memory that it
    /// needs. A store reserves memory for all its tombstones, so this happens only if the store was
    /// filled before 0.2.0.
    fn check_tombstones(&self, node: &EdgeNode) -> Result<(), Error> {
        // The remaining memory is for the deletion, the compaction and fragmentation.
        if self.baseline_bytes() <= self.plan.total_bytes - self.plan.reserve_bytes / 3 * 2 {
            return Ok(());
        }
        let info = node.info();
        if info.compact_revision == info.revision {
            return Ok(());
        }
        Err(resource_exhausted(format!(
            "the store's history leaves no memory for a deletion: compact to revision {}, and try \
             again",
            info.revision
        )))
    }

    /// The temporary memory needed to delete `keys` keys with a total size of `bytes`.
    fn deletion_bytes(&self, keys: usize, bytes: usize) -> usize {
        let events = if keys <= self.plan.max_events { keys } else { 0 };
        keys * DELETION_BYTES + events * EVENT_BYTES + 2 * bytes
    }

    fn estimate_cost(
        &self,
        node: &EdgeNode,
        name: &str,
        request: Bytes,
    ) -> Result<RequestCost, Error> {
        let adds_data = rpcs::find(name).is_some_and(|rpc| rpc.properties.effect == Effect::Grow);
        let mut cost = RequestCost { adds_data, ..RequestCost::default() };
        let op = match name {
            "Range" => Op::RequestRange(decode(request)?),
            "Put" => Op::RequestPut(decode(request)?),
            "DeleteRange" => Op::RequestDeleteRange(decode(request)?),
            "Txn" => Op::RequestTxn(decode(request)?),
            "LeaseRevoke" => {
                let LeaseRevokeRequest { id } = decode(request)?;
                if node.lessor().key_weight_exceeds(id, self.plan.max_lease_weight()) {
                    return Err(resource_exhausted(
                        "this lease has too many keys to delete them in one request: let it \
                         expire, or delete its keys in parts first",
                    ));
                }
                return Ok(RequestCost { deleted_keys: node.lessor().key_count(id), ..cost });
            }
            _ => return Ok(cost),
        };
        cost.is_write = match &op {
            Op::RequestRange(_) => false,
            Op::RequestTxn(txn) => !coracle_core::apply::is_read_only(txn),
            _ => true,
        };
        self.add_op_cost(node, &op, &mut cost)?;
        Ok(cost)
    }

    /// Adds the estimated cost of `op` to `cost`. Both branches of a transaction count.
    fn add_op_cost(&self, node: &EdgeNode, op: &Op, cost: &mut RequestCost) -> Result<(), Error> {
        let max_bytes = if cost.is_write { self.plan.max_response } else { MAX_MEASURED_BYTES };
        let mut read = |key: &[u8], end: &[u8], with_values: bool, limit: i64| {
            if cost.response_bytes <= max_bytes {
                let weight = node.inspector().measure_range(
                    key,
                    end,
                    if with_values { max_bytes } else { 0 },
                )?;
                let limit = usize::try_from(limit).ok().filter(|limit| *limit > 0);
                let keys = limit.map_or(weight.keys, |limit| limit.min(weight.keys));
                let bytes =
                    (weight.key_bytes + weight.value_bytes).min(keys.saturating_mul(2 * MIB));
                cost.response_bytes += keys * RESPONSE_BYTES + bytes;
            }
            Ok::<_, Error>(())
        };
        match op {
            Op::RequestRange(RangeRequest { count_only: true, .. }) => {}
            Op::RequestRange(range) => {
                read(&range.key, &range.range_end, !range.keys_only, range.limit)?;
                cost.needs_sort |= range.sort_target != SortTarget::Key as i32;
            }
            Op::RequestPut(put) => {
                if put.prev_kv {
                    read(&put.key, &[], true, 0)?;
                }
                cost.adds_data = true;
                self.check_lease(node, put)?;
            }
            Op::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv }) => {
                if *prev_kv {
                    read(key, range_end, true, 0)?;
                }
                let weight = node.inspector().measure_range(key, range_end, 0)?;
                cost.deleted_keys += weight.keys;
                cost.deleted_bytes += weight.key_bytes;
            }
            Op::RequestTxn(TxnRequest { success, failure, .. }) => {
                for op in success.iter().chain(failure).filter_map(|op| op.request.as_ref()) {
                    self.add_op_cost(node, op, cost)?;
                }
            }
        }
        Ok(())
    }

    /// Limits the number of keys attached to a lease, so that its revocation fits in one revision
    /// whose events can be delivered to watchers.
    fn check_lease(&self, node: &EdgeNode, put: &PutRequest) -> Result<(), Error> {
        let keys = node.lessor().key_count(put.lease);
        // Leave a margin for this transaction's other puts, which are not counted yet.
        let has_most_events = keys + MAX_TXN_OPS > self.plan.max_events;
        match has_most_events
            || keys.saturating_mul(key_weight(&put.key)) > self.plan.reserve_bytes / 2
        {
            true => Err(resource_exhausted(format!(
                "this lease has {keys} keys, and the store could not delete more at once when it \
                 ends: use another lease"
            ))),
            false => Ok(()),
        }
    }

    /// Like [`MemoryTracker::data_bytes`], for a member that has restored a snapshot.
    pub(crate) fn snapshot_data_bytes(&self, estimate: &IndexEstimate) -> usize {
        let index = estimate.bytes.min(self.plan.total_bytes as u64) as usize;
        let caches = estimate.stored_bytes.min(5 * self.plan.cache_bytes as u64) as usize;
        self.with_overhead(index + caches, estimate.keys)
    }

    /// Rejects a snapshot whose keys do not fit.
    pub(crate) fn check_snapshot(&self, estimate: &IndexEstimate) -> Result<(), String> {
        match estimate.bytes > self.plan.key_capacity() as u64 {
            true => Err(format!(
                "its keys and their history need about {} MiB of memory, and a member has {} MiB \
                 for them: delete keys or compact before saving the snapshot",
                estimate.bytes.div_ceil(MIB as u64),
                self.plan.key_capacity() / MIB
            )),
            false => Ok(()),
        }
    }
}

/// An estimate of the memory that a snapshot's entries need once it is restored.
pub(crate) struct IndexEstimate {
    bytes: u64,
    keys: usize,
    /// The size of the entries on disk, which limits what the caches can hold.
    stored_bytes: u64,
    /// A bitmap of the hashes of the keys seen so far. Colliding keys count once, which makes the
    /// estimate a few percent too low.
    key_bitmap: Vec<u64>,
}

impl Default for IndexEstimate {
    fn default() -> IndexEstimate {
        IndexEstimate { bytes: 0, keys: 0, stored_bytes: 0, key_bitmap: vec![0; 2 * MIB / 8] }
    }
}

impl IndexEstimate {
    pub(crate) fn add(&mut self, bucket: &str, value: Bytes) {
        self.stored_bytes += value.len() as u64;
        self.bytes += match bucket {
            "key" => KeyValue::decode(value).map_or(0, |kv| self.add_change(&kv)),
            "lease" => LEASE_BYTES,
            _ => 2 * value.len(),
        } as u64;
    }

    fn add_change(&mut self, kv: &KeyValue) -> usize {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(&kv.key);
        let (index, bit) = ((hash / 64) as usize % self.key_bitmap.len(), 1 << (hash % 64));
        let is_new = self.key_bitmap[index] & bit == 0;
        self.key_bitmap[index] |= bit;
        self.keys += usize::from(is_new);
        let attached = if kv.lease == 0 { 0 } else { TOMBSTONE_BYTES + kv.key.len() };
        match is_new {
            true => INDEX_BYTES + kv.key.len() + attached,
            false if kv.version <= 2 => TOMBSTONE_BYTES,
            false => CHANGE_BYTES,
        }
    }
}
