//! Recognises locks by the requests that use them, and finds their holders.
//!
//! A key of the form `NAME/LEASE` is not enough evidence, because service registrations look the
//! same.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use coracle_api::etcdserverpb::compare::TargetUnion;
use coracle_api::etcdserverpb::range_request::SortTarget;
use coracle_api::v3lockpb::LockRequest;

use super::{Change, History, Lease, RunId};
use crate::keys::{KeyRange, directory, format_key};
use crate::operations::{RequestedOps, decode};

/// How many keys of a candidate range are examined after each request.
const MAX_EXAMINED_KEYS: usize = 32;

#[derive(Default)]
pub(crate) struct Locks {
    /// Key ranges used as lock queues, in which the oldest leased key holds the lock.
    queues: BTreeSet<KeyRange>,
    /// Candidate single-key locks: for each leased key, the program copies that tried to create it
    /// in a transaction that compares it.
    contenders: BTreeMap<Bytes, BTreeSet<usize>>,
    /// Ranges that were read in the order of creation, as job queues and registries are too.
    candidates: BTreeMap<KeyRange, Listing>,
    /// The lease of each key that was put with one.
    leased_keys: BTreeMap<Bytes, i64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Listing {
    Whole,
    /// Only the oldest key, or the predecessor of one.
    Limited,
}

/// The period during which one key held a lock.
pub(crate) struct LockTenure<'a> {
    pub(crate) lock: KeyRange,
    pub(crate) run: RunId,
    /// The put of the holder's lock key.
    pub(crate) key_put: &'a Change,
    /// The change with which the key acquired the lock. `until` is the change with which it lost
    /// the lock.
    pub(crate) from: &'a Change,
    pub(crate) until: Option<&'a Change>,
}

impl LockTenure<'_> {
    pub(crate) fn name(&self) -> String {
        format_key(self.lock.start.strip_suffix(b"/").unwrap_or(&self.lock.start))
    }

    pub(crate) fn includes_revision(&self, revision: i64) -> bool {
        self.from.revision <= revision && self.until.is_none_or(|end| revision < end.revision)
    }
}

impl Locks {
    pub(super) fn record_call(&mut self, method: &str, request: &Bytes) {
        // `LockRequest` and `CampaignRequest` begin with the same fields.
        if let Some(LockRequest { name, .. }) =
            matches!(method, "Lock" | "Campaign").then(|| decode(request)).flatten()
        {
            self.queues.insert(KeyRange::prefix(&[&name[..], b"/"].concat()));
        }
    }

    /// Detects locks from the operations of a request.
    pub(super) fn record_operations(
        &mut self,
        copy: usize,
        requested: &RequestedOps,
        leases: &HashMap<i64, Lease>,
    ) {
        for read in requested.reads.iter().filter(|it| it.sort_target() == SortTarget::Create) {
            let range = KeyRange::new(&read.key, &read.range_end);
            if !range.is_single() && range.end.is_some() && !self.queues.contains(&range) {
                let is_limited = read.limit > 0 || read.max_create_revision > 0;
                let listing = self.candidates.entry(range).or_insert(Listing::Whole);
                *listing = if is_limited { Listing::Limited } else { *listing };
            }
        }
        let leased = requested.puts.iter().filter(|put| put.lease != 0);
        self.leased_keys.extend(leased.map(|put| (put.key.clone(), put.lease)));
        let confirmed = self.candidates.extract_if(.., |range, listing| {
            let keys = self.leased_keys.range::<Bytes, _>(range.bounds());
            keys.take(MAX_EXAMINED_KEYS).any(|(key, lease)| {
                let is_renewed = leases.get(lease).is_some_and(|it| it.renewed_at.is_some());
                named_lease(key) == Some(*lease) || (*listing == Listing::Limited && is_renewed)
            })
        });
        self.queues.extend(confirmed.map(|(range, _)| range));
        for comparison in &requested.comparisons {
            let key = &comparison.key;
            if requested.puts.iter().any(|put| put.key == key && put.lease != 0) {
                self.contenders.entry(key.clone()).or_default().insert(copy);
            }
            // An ownership check compares the create revision of a key named after its lease, which
            // reveals a lock queue.
            if matches!(comparison.target_union, Some(TargetUnion::CreateRevision(1..)))
                && named_lease(key).is_some_and(|lease| leases.contains_key(&lease))
            {
                self.queues.insert(KeyRange::prefix(directory(key)));
            }
        }
    }

    /// The key ranges of all detected locks. A single key counts as a lock if at least `claimants`
    /// program copies have tried to create it.
    pub(super) fn lock_ranges(&self, claimants: usize) -> impl Iterator<Item = KeyRange> {
        let keys = self.contenders.iter().filter(move |(key, copies)| {
            copies.len() >= claimants && !self.queues.iter().any(|queue| queue.contains(key))
        });
        self.queues.iter().cloned().chain(keys.map(|(key, _)| KeyRange::single(key)))
    }

    /// Whether all of `range` belongs to a lock.
    pub(crate) fn covers(&self, range: &KeyRange) -> bool {
        self.queues.iter().any(|queue| queue.covers(range))
            || (range.is_single() && self.is_contested(&range.start))
    }

    /// Whether several copies have tried to create `key` under a lease.
    pub(crate) fn is_contested(&self, key: &[u8]) -> bool {
        self.contenders.get(key).is_some_and(|copies| copies.len() > 1)
    }
}

/// The lease ID in a key of the form `NAME/LEASE`.
fn named_lease(key: &[u8]) -> Option<i64> {
    i64::from_str_radix(str::from_utf8(&key[directory(key).len()..]).ok()?, 16).ok()
}

impl History {
    /// The key ranges of everything that may be a lock, even with one contender.
    pub(crate) fn lock_ranges(&self) -> impl Iterator<Item = KeyRange> {
        self.locks.lock_ranges(1)
    }

    /// All lock tenures, sorted by lock and then by time.
    pub(crate) fn tenures(&self) -> Vec<LockTenure<'_>> {
        let mut tenures = Vec::new();
        for lock in self.locks.lock_ranges(2) {
            let mut queue: BTreeMap<(i64, &Bytes), &Change> = BTreeMap::new();
            let mut current: Option<LockTenure<'_>> = None;
            for change in self.store.changes_in_range(&lock) {
                if let Some(before) = self.store.last_change_at(&change.key, change.revision - 1) {
                    queue.remove(&(before.create_revision, &before.key));
                }
                if change.value.is_some() && change.lease != 0 {
                    queue.insert((change.create_revision, &change.key), change);
                }
                let first = queue.values().next().copied();
                let identity = |key: &Change| (key.create_revision, key.lease);
                if first.map(identity) == current.as_ref().map(|it| identity(it.key_put)) {
                    continue;
                }
                tenures.extend(current.take().map(|it| LockTenure { until: Some(change), ..it }));
                current = first.and_then(|key_put| {
                    let run = self.leases.get(&key_put.lease)?.run;
                    Some(LockTenure { lock: lock.clone(), run, key_put, from: change, until: None })
                });
            }
            tenures.extend(current);
        }
        tenures
    }

    /// Whether `key` is a heartbeat key, which `lock` does not protect: a program copy writes it
    /// repeatedly while it neither holds the lock nor has lost it to a lease expiry. One such write
    /// is not enough, as it may be an initialisation.
    pub(crate) fn is_heartbeat(
        &self,
        tenures: &[LockTenure<'_>],
        lock: &KeyRange,
        key: &Bytes,
    ) -> bool {
        let mut writers = Vec::new();
        self.store.key_changes(key, 0).any(|change| {
            let Some(run) = self.writer_of(change).map(|call| call.run) else { return false };
            let mut own = tenures.iter().filter(|it| it.run == run && it.lock == *lock);
            let latest = own.rfind(|tenure| tenure.from.revision <= change.revision);
            let is_outside = latest.is_none_or(|tenure| {
                !tenure.includes_revision(change.revision)
                    && tenure.until.and_then(|end| self.expired_put(end)).is_none()
            });
            let is_repeated = writers.contains(&run);
            writers.extend((is_outside && !is_repeated).then_some(run));
            is_outside && is_repeated
        })
    }

    /// The keys that currently hold locks, with their runs. One contender is enough to identify a
    /// lock here, because other program copies may try to create the key only once it is free.
    pub(crate) fn holders(&self) -> impl Iterator<Item = (RunId, &Change)> {
        self.locks.lock_ranges(1).filter_map(|lock| {
            let leased = self.store.live(&lock).filter(|key| key.lease != 0);
            let key = leased.min_by_key(|key| key.create_revision)?;
            Some((self.leases.get(&key.lease)?.run, key))
        })
    }
}
