//! Recognises locks by the requests that use them, and finds their holders.
//!
//! A key of the form `NAME/LEASE` is not enough evidence, because service registrations look the
//! same.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use coracle_api::etcdserverpb::compare::TargetUnion;
use coracle_api::etcdserverpb::range_request::SortTarget;
use coracle_api::v3lockpb::LockRequest;

use super::{Change, History, RunId};
use crate::keys::{KeyRange, directory};
use crate::operations::{RequestedOps, decode};

#[derive(Default)]
pub(crate) struct Locks {
    /// Ranges in which the oldest leased key holds a lock.
    queues: BTreeSet<KeyRange>,
    /// The copies that have tried to create each leased key under a comparison.
    claims: BTreeMap<Bytes, BTreeSet<usize>>,
}

/// The period during which one key held a lock.
pub(crate) struct LockTenure<'a> {
    pub(crate) lock: KeyRange,
    pub(crate) run: RunId,
    /// The put of the holder's lock key.
    pub(crate) key: &'a Change,
    /// The changes that began and ended the tenure.
    pub(crate) from: &'a Change,
    pub(crate) until: Option<&'a Change>,
}

impl LockTenure<'_> {
    pub(crate) fn includes(&self, revision: i64) -> bool {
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

    /// Detects locks from the operations of a KV request. `is_lease` says whether a lease ID
    /// exists.
    pub(super) fn record_operations(
        &mut self,
        copy: usize,
        requested: &RequestedOps,
        is_lease: impl Fn(i64) -> bool,
    ) {
        for read in requested.reads.iter().filter(|it| it.sort_target() == SortTarget::Create) {
            let range = KeyRange::new(&read.key, &read.range_end);
            self.queues.extend(Some(range).filter(|it| !it.is_single() && it.end.is_some()));
        }
        for comparison in &requested.comparisons {
            let key = &comparison.key;
            if requested.puts.iter().any(|put| put.key == key && put.lease != 0) {
                self.claims.entry(key.clone()).or_default().insert(copy);
            }
            // A guard compares the create revision of a key that is named after its lease.
            let name = str::from_utf8(&key[directory(key).len()..]).unwrap_or_default();
            if matches!(comparison.target_union, Some(TargetUnion::CreateRevision(1..)))
                && i64::from_str_radix(name, 16).is_ok_and(&is_lease)
            {
                self.queues.insert(KeyRange::prefix(directory(key)));
            }
        }
    }

    /// The key ranges of all locks. A single key counts if at least `claimants` copies have tried
    /// to create it.
    pub(super) fn all(&self, claimants: usize) -> impl Iterator<Item = KeyRange> {
        let keys = self.claims.iter().filter(move |(key, copies)| {
            copies.len() >= claimants && !self.queues.iter().any(|queue| queue.contains(key))
        });
        self.queues.iter().cloned().chain(keys.map(|(key, _)| KeyRange::single(key)))
    }

    /// Whether all of `range` belongs to a lock.
    pub(crate) fn covers(&self, range: &KeyRange) -> bool {
        let is_contested = || self.claims.get(&range.start).is_some_and(|copies| copies.len() > 1);
        self.queues.iter().any(|queue| queue.covers(range)) || (range.is_single() && is_contested())
    }
}

impl History {
    /// All lock tenures, sorted by lock and then by time.
    pub(crate) fn tenures(&self) -> Vec<LockTenure<'_>> {
        let mut tenures = Vec::new();
        for lock in self.locks.all(2) {
            let mut queue: BTreeMap<(i64, &Bytes), &Change> = BTreeMap::new();
            let mut current: Option<LockTenure<'_>> = None;
            for change in self.store.within(&lock) {
                if let Some(before) = self.store.at(&change.key, change.revision - 1) {
                    queue.remove(&(before.create_revision, &before.key));
                }
                if change.value.is_some() && change.lease != 0 {
                    queue.insert((change.create_revision, &change.key), change);
                }
                let first = queue.values().next().copied();
                let identity = |key: &Change| (key.create_revision, key.lease);
                if first.map(identity) == current.as_ref().map(|it| identity(it.key)) {
                    continue;
                }
                tenures.extend(current.take().map(|it| LockTenure { until: Some(change), ..it }));
                current = first.and_then(|key| {
                    let run = self.leases.get(&key.lease)?.run;
                    Some(LockTenure { lock: lock.clone(), run, key, from: change, until: None })
                });
            }
            tenures.extend(current);
        }
        tenures
    }

    /// Whether `key` is a heartbeat: a copy writes it repeatedly without holding `lock`, and
    /// without having lost it to an expiry. A single such write may be an initialisation.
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
                !tenure.includes(change.revision)
                    && tenure.until.and_then(|end| self.expired_put(end)).is_none()
            });
            let is_repeated = writers.contains(&run);
            writers.extend((is_outside && !is_repeated).then_some(run));
            is_outside && is_repeated
        })
    }

    /// The keys that currently hold locks, with their runs. A single claimant is enough here,
    /// because other copies may try to create the key only once it is free.
    pub(crate) fn holders(&self) -> impl Iterator<Item = (RunId, &Change)> {
        self.locks.all(1).filter_map(|lock| {
            let leased = self.store.live(&lock).filter(|key| key.lease != 0);
            let key = leased.min_by_key(|key| key.create_revision)?;
            Some((self.leases.get(&key.lease)?.run, key))
        })
    }
}
