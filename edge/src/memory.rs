//! Decides which requests fit into a member's memory.
//!
//! The platform ends an isolate that needs more than 128 MB, and WebAssembly never returns memory.
//! So no moment may need more than the member's share, which is divided like this:
//!
//! | part | limited by |
//! |---|---|
//! | caches and unwritten state | [`Plan::limit`] |
//! | keys and leases, and the tombstones that deleting them takes | [`Memory::is_full`] |
//! | requests and responses in progress | the budgets, and [`Memory::admit`] |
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

use crate::budget::{Budget, Hold, SMALL_BYTES};
use crate::isolate::{Isolate, crowded};
use crate::member::EdgeNode;
use crate::rpc::decode;

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;
/// What the members of a store may take together, if they share an isolate. The rest of the 128 MB
/// is for JavaScript.
const ISOLATE_BYTES: usize = 104 * MIB;
/// A module's stack and constants.
const MODULE_BYTES: usize = 3 * MIB;

/// Memory for each key besides its bytes: in the index, more when it is deleted, for the time of
/// its deletion, for its event, and in a response.
const INDEX_BYTES: usize = 72;
const TOMBSTONE_BYTES: usize = 64;
const DELETION_BYTES: usize = 220;
const EVENT_BYTES: usize = 300;
const RESPONSE_BYTES: usize = 160;
/// Memory for a further change of a key, and for a lease with its deadline.
const CHANGE_BYTES: usize = 32;
const LEASE_BYTES: usize = 384;
/// While a message is converted, it takes this many times its size.
pub(crate) const COPIES: usize = 3;
/// A deletion that takes no more than this need not be split, so that a full store can be emptied.
const SMALL_DELETION_BYTES: usize = 2 * MIB;
/// Requests may take this much together in a crowded isolate, so that long keys can be deleted.
const CROWDED_REQUESTS_BYTES: usize = 256 * KIB;
/// Values of a read are measured up to this size. A larger read is sent in pieces.
const MEASURED_BYTES: usize = 64 * KIB;

/// The host's measurements of the module's memory, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Gauge {
    /// What is allocated now.
    pub live: fn() -> usize,
    /// What the module has taken from the host.
    pub size: fn() -> usize,
}

/// Sizes for a store with some number of members, in bytes.
pub(crate) struct Plan {
    share: usize,
    /// Each of the caches, and the writes that wait for a flush.
    cache: usize,
    /// Kept free for requests and responses.
    reserve: usize,
    /// The budget of requests, and that of responses.
    budget: usize,
    /// The largest response that is not sent from the disk.
    response: usize,
    /// The events of one revision that watchers get.
    events: usize,
}

impl Plan {
    pub(crate) fn of(members: u32) -> Plan {
        let share = ISOLATE_BYTES / members.max(1) as usize;
        let (cache, reserve, budget, response, events) = match members {
            1 => (2 * MIB, 32 * MIB, 4 * MIB, 10 * MIB, 64 * KIB),
            _ => (MIB / 2, 19 * MIB, MIB, 4 * MIB, 16 * KIB),
        };
        Plan { share, cache, reserve, budget, response, events }
    }

    /// Sets the node's limits of memory.
    pub(crate) fn limit(&self, config: &mut NodeConfig) {
        config.backend_cache_bytes = self.cache;
        let limits = &mut config.limits;
        (limits.log_cache_bytes, limits.pending_bytes) = (self.cache, self.cache);
        // The host keeps copies of each unanswered message.
        limits.replication_window_bytes = 256 * 1024;
        limits.overlapping_renewals = 128;
        (limits.watch_ring_bytes, limits.watch_batch_bytes) = (self.cache / 2, 64 * KIB);
        (limits.response_budget_bytes, limits.snapshot_chunk_bytes) = (self.budget, 256 * KIB);
        limits.largest_response_bytes = self.response;
        limits.largest_revision_events = self.events;
        limits.largest_lease_weight = Some(self.largest_lease());
    }

    /// The weight of a lease that can end in one revision. Puts leave a margin below it, but a
    /// snapshot or an earlier release can bring a larger lease.
    fn largest_lease(&self) -> usize {
        self.reserve / 3 * 2
    }

    /// The memory for keys and leases.
    fn for_keys(&self) -> usize {
        self.share - self.reserve - 5 * self.cache
    }
}

pub(crate) struct Memory {
    pub(crate) gauge: Gauge,
    plan: Plan,
    pub(crate) isolate: Isolate,
    pub(crate) requests: Arc<Budget>,
    pub(crate) responses: Arc<Budget>,
}

/// What a request may take.
#[derive(Default)]
struct Need {
    grows: bool,
    writes: bool,
    /// Whether it reads keys that must all be in memory to be sorted.
    sorts: bool,
    deleted_keys: usize,
    deleted_bytes: usize,
    response: usize,
}

fn exhausted(text: impl Into<String>) -> Error {
    Error::Other(Code::ResourceExhausted, text.into())
}

impl Memory {
    pub(crate) fn new(gauge: Gauge, members: u32) -> Memory {
        let plan = Plan::of(members);
        let (requests, responses) = (Budget::new(plan.budget), Budget::new(plan.budget));
        Memory { gauge, plan, isolate: Isolate::new(), requests, responses }
    }

    /// The memory that is in use, apart from requests and responses.
    fn lasting(&self) -> usize {
        (self.gauge.live)().saturating_sub(self.requests.used() + self.responses.used())
    }

    /// What the member's data needs: its memory, a quarter for gaps, and the memory for the end of
    /// a lease with all keys.
    pub(crate) fn for_data(&self) -> usize {
        self.for_lasting(self.lasting(), self.isolate.keys())
    }

    fn for_lasting(&self, bytes: usize, keys: usize) -> usize {
        let each = TOMBSTONE_BYTES + DELETION_BYTES + EVENT_BYTES;
        bytes / 4 * 5 + keys.saturating_mul(each).min(self.plan.reserve / 2)
    }

    /// The claim of a member whose data and requests need `bytes`.
    pub(crate) fn claim_for(&self, bytes: usize) -> usize {
        MODULE_BYTES.saturating_add(bytes).min(self.plan.share)
    }

    /// What other stores must leave to this member if its requests take `more` bytes than now.
    pub(crate) fn claim(&self, more: usize) -> usize {
        let passing = self.requests.used() + self.responses.used() + more;
        self.claim_for(self.for_data() + passing).max((self.gauge.size)())
    }

    /// Refuses a request that takes `bytes` if other stores do not leave so much.
    pub(crate) fn check_isolate(&self, bytes: usize) -> Result<(), Error> {
        let claim = self.claim(bytes);
        match claim <= self.isolate.allowance().max((self.gauge.size)()) {
            true => Ok(()),
            false => Err(crowded()),
        }
    }

    /// Refuses a request that has got its part of the budget, if other stores leave too little.
    pub(crate) fn check_requests(&self) -> Result<(), Error> {
        if self.requests.used() <= CROWDED_REQUESTS_BYTES { Ok(()) } else { self.check_isolate(0) }
    }

    /// Whether the store takes no further keys.
    pub(crate) fn is_full(&self, node: &EdgeNode) -> bool {
        // The last revision stays in memory until a later one exists. Without keys, no deletion
        // can make one.
        if node.reporter().key_count() == 0 {
            let info = node.info();
            if info.compact_revision == info.revision {
                return false;
            }
        }
        self.lasting() + node.reporter().key_count() * TOMBSTONE_BYTES
            > self.plan.share - self.plan.reserve
    }

    /// Waits until the memory for a request is free, and returns it; or refuses the request. `name`
    /// is that of its RPC.
    pub(crate) async fn admit(
        &self,
        node: &EdgeNode,
        name: &str,
        request: &Bytes,
        now: Duration,
    ) -> Result<Option<Hold>, Error> {
        let need = self.measure(node, name, request.clone())?;
        if need.grows && self.is_full(node) {
            return Err(exhausted(
                "the store has no memory left for more keys: delete some, and compact; \
                 CORACLE_AUTO_COMPACTION_RETENTION compacts automatically",
            ));
        }
        if need.grows {
            self.check_isolate(0)?;
            self.isolate.check_peers(now)?;
        }
        if need.writes && need.response > self.plan.response {
            return Err(exhausted(format!(
                "the response to this write would have more than {} MiB: read the keys in pages \
                 beforehand, and write without prev_kv and ranges",
                self.plan.response / MIB
            )));
        }
        if need.deleted_keys > 0 {
            self.check_tombstones(node)?;
        }
        let deletion = self.deletion_bytes(need.deleted_keys, need.deleted_bytes);
        let response = match need.response {
            ..=MEASURED_BYTES => need.response * COPIES,
            _ if need.writes => need.response * 2,
            _ => self.plan.budget / 2,
        };
        if deletion + response <= SMALL_BYTES {
            return Ok(None);
        }
        let hold = self.responses.acquire(deletion + response).await?;
        // A part of the memory is always in gaps that are too small.
        let size = self.isolate.allowance().max((self.gauge.size)()).min(self.plan.share);
        let free = (size / 8 * 7).saturating_sub((self.gauge.live)());
        let can_be_split = need.deleted_keys > 1 && name != "LeaseRevoke";
        if can_be_split && deletion > SMALL_DELETION_BYTES && deletion + response > free {
            let each = DELETION_BYTES + EVENT_BYTES + 2 * need.deleted_bytes / need.deleted_keys;
            return Err(exhausted(format!(
                "the store has too little memory to delete so many keys in one request: delete up \
                 to {} at a time, and compact",
                (SMALL_DELETION_BYTES.max(free / 4) / each).max(1)
            )));
        }
        let sorted =
            if need.sorts && need.response > MEASURED_BYTES { self.plan.response } else { 0 };
        // A deletion with a short response is admitted, so that a store can always be emptied.
        if response > SMALL_BYTES {
            self.check_isolate(2 * sorted)?;
        }
        Ok(Some(hold))
    }

    /// Refuses a deletion while the tombstones of earlier ones take the memory for it. A store
    /// keeps room for all its tombstones, so this happens only if an earlier release has filled it.
    fn check_tombstones(&self, node: &EdgeNode) -> Result<(), Error> {
        // The rest is for the deletion, the compaction, and gaps.
        if self.lasting() <= self.plan.share - self.plan.reserve / 3 * 2 {
            return Ok(());
        }
        let info = node.info();
        if info.compact_revision == info.revision {
            return Ok(());
        }
        Err(exhausted(format!(
            "the store's history leaves no memory for a deletion: compact to revision {}, and try \
             again",
            info.revision
        )))
    }

    /// The memory for the time of a deletion of so many keys, which have `bytes` together.
    fn deletion_bytes(&self, keys: usize, bytes: usize) -> usize {
        let events = if keys <= self.plan.events { keys } else { 0 };
        keys * DELETION_BYTES + events * EVENT_BYTES + 2 * bytes
    }

    fn measure(&self, node: &EdgeNode, name: &str, request: Bytes) -> Result<Need, Error> {
        let grows = rpcs::find(name).is_some_and(|rpc| rpc.properties.effect == Effect::Grow);
        let mut need = Need { grows, ..Need::default() };
        let op = match name {
            "Range" => Op::RequestRange(decode(request)?),
            "Put" => Op::RequestPut(decode(request)?),
            "DeleteRange" => Op::RequestDeleteRange(decode(request)?),
            "Txn" => Op::RequestTxn(decode(request)?),
            "LeaseRevoke" => {
                let LeaseRevokeRequest { id } = decode(request)?;
                if node.lessor().outweighs(id, self.plan.largest_lease()) {
                    return Err(exhausted(
                        "this lease has too many keys to delete them in one request: let it \
                         expire, or delete its keys in parts first",
                    ));
                }
                return Ok(Need { deleted_keys: node.lessor().key_count(id), ..need });
            }
            _ => return Ok(need),
        };
        need.writes = match &op {
            Op::RequestRange(_) => false,
            Op::RequestTxn(txn) => !coracle_core::apply::is_read_only(txn),
            _ => true,
        };
        self.add(node, &op, &mut need)?;
        Ok(need)
    }

    /// Adds what `op` may take to `need`. Both branches of a transaction count.
    fn add(&self, node: &EdgeNode, op: &Op, need: &mut Need) -> Result<(), Error> {
        let most = if need.writes { self.plan.response } else { MEASURED_BYTES };
        let mut read = |key: &[u8], end: &[u8], with_values: bool, limit: i64| {
            if need.response <= most {
                let weight =
                    node.inspector().weigh(key, end, if with_values { most } else { 0 })?;
                let limit = usize::try_from(limit).ok().filter(|limit| *limit > 0);
                let keys = limit.map_or(weight.keys, |limit| limit.min(weight.keys));
                let bytes =
                    (weight.key_bytes + weight.value_bytes).min(keys.saturating_mul(2 * MIB));
                need.response += keys * RESPONSE_BYTES + bytes;
            }
            Ok::<_, Error>(())
        };
        match op {
            Op::RequestRange(RangeRequest { count_only: true, .. }) => {}
            Op::RequestRange(range) => {
                read(&range.key, &range.range_end, !range.keys_only, range.limit)?;
                need.sorts |= range.sort_target != SortTarget::Key as i32;
            }
            Op::RequestPut(put) => {
                if put.prev_kv {
                    read(&put.key, &[], true, 0)?;
                }
                need.grows = true;
                self.check_lease(node, put)?;
            }
            Op::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv }) => {
                if *prev_kv {
                    read(key, range_end, true, 0)?;
                }
                let weight = node.inspector().weigh(key, range_end, 0)?;
                need.deleted_keys += weight.keys;
                need.deleted_bytes += weight.key_bytes;
            }
            Op::RequestTxn(TxnRequest { success, failure, .. }) => {
                for op in success.iter().chain(failure).filter_map(|op| op.request.as_ref()) {
                    self.add(node, op, need)?;
                }
            }
        }
        Ok(())
    }

    /// Limits the keys of a lease, so that it ends in one revision, which watchers can get.
    fn check_lease(&self, node: &EdgeNode, put: &PutRequest) -> Result<(), Error> {
        let keys = node.lessor().key_count(put.lease);
        // The other puts of this transaction do not count yet.
        let has_most_events = keys + MAX_TXN_OPS > self.plan.events;
        match has_most_events || keys.saturating_mul(key_weight(&put.key)) > self.plan.reserve / 2 {
            true => Err(exhausted(format!(
                "this lease has {keys} keys, and the store could not delete more at once when it \
                 ends: use another lease"
            ))),
            false => Ok(()),
        }
    }

    /// Like [`Memory::for_data`], for a member that has restored a snapshot.
    pub(crate) fn for_snapshot(&self, estimate: &IndexEstimate) -> usize {
        let index = estimate.bytes.min(self.plan.share as u64) as usize;
        let caches = estimate.stored_bytes.min(5 * self.plan.cache as u64) as usize;
        self.for_lasting(index + caches, estimate.keys)
    }

    /// Rejects a snapshot whose keys do not fit.
    pub(crate) fn check_snapshot(&self, estimate: &IndexEstimate) -> Result<(), String> {
        match estimate.bytes > self.plan.for_keys() as u64 {
            true => Err(format!(
                "its keys and their history need about {} MiB of memory, and a member has {} MiB \
                 for them: delete keys or compact before saving the snapshot",
                estimate.bytes.div_ceil(MIB as u64),
                self.plan.for_keys() / MIB
            )),
            false => Ok(()),
        }
    }
}

/// The memory that the entries of a snapshot take when it is open.
pub(crate) struct IndexEstimate {
    bytes: u64,
    keys: usize,
    /// The size of the entries on disk, which limits what the caches can hold.
    stored_bytes: u64,
    /// One bit for the hash of each key so far. Keys with equal bits count once, which makes the
    /// estimate a few percent too low.
    seen: Vec<u64>,
}

impl Default for IndexEstimate {
    fn default() -> IndexEstimate {
        IndexEstimate { bytes: 0, keys: 0, stored_bytes: 0, seen: vec![0; 2 * MIB / 8] }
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
        let (place, bit) = ((hash / 64) as usize % self.seen.len(), 1 << (hash % 64));
        let is_new = self.seen[place] & bit == 0;
        self.seen[place] |= bit;
        self.keys += usize::from(is_new);
        let attached = if kv.lease == 0 { 0 } else { TOMBSTONE_BYTES + kv.key.len() };
        match is_new {
            true => INDEX_BYTES + kv.key.len() + attached,
            false if kv.version <= 2 => TOMBSTONE_BYTES,
            false => CHANGE_BYTES,
        }
    }
}
