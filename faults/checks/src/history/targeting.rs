//! Queries with which the supervisor picks the targets of its faults and races.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use coracle_api::etcdserverpb::watch_request::RequestUnion;
use coracle_api::etcdserverpb::{RangeRequest, WatchRequest};

use super::{Change, History, LockTenure, MAX_TTL, RunId};
use crate::keys::KeyRange;
use crate::operations::{RequestedOps, decode};
use crate::record::{CallId, Micros};

/// How many other reads may lie between two pages of a list.
const MAX_INTERLEAVED_READS: usize = 16;

/// A lock holder's write to a key that the lock may protect.
#[derive(Clone)]
pub struct ProtectedWrite {
    pub call: CallId,
    pub copy: usize,
    /// Whether the program copy has read the key since it requested the lock.
    follows_read: bool,
    has_comparison: bool,
    pub(crate) key: Bytes,
    /// The value to write; `None` for a deletion.
    pub(crate) value: Option<Bytes>,
}

/// Selects which write to delay. Unless stated otherwise, it is a lock holder's.
pub enum WriteFilter {
    Any,
    /// A write that follows a read of its key. Only such a write can prove a lost update.
    AfterRead,
    /// A write of this key without a comparison.
    Unguarded(Bytes),
    /// Like `Unguarded`, but the writer need not hold a lock.
    Unlocked(Bytes),
}

impl WriteFilter {
    fn accepts(&self, write: &ProtectedWrite) -> bool {
        match self {
            WriteFilter::Any => true,
            WriteFilter::AfterRead => write.follows_read,
            WriteFilter::Unguarded(key) | WriteFilter::Unlocked(key) => {
                write.key == key && !write.has_comparison
            }
        }
    }
}

impl History {
    /// Picks the key for the next provoked race: one that several lock holders have written without
    /// a comparison, and for which no write has been delayed yet. Prefers a key that is also read.
    pub fn next_race_key(&self) -> Option<Bytes> {
        let tenures = self.tenures();
        let mut writers = BTreeMap::<(&Bytes, &KeyRange), BTreeSet<RunId>>::new();
        for tenure in &tenures {
            let changes = self.store.changes_after(tenure.from.revision).iter();
            for change in changes.take_while(|change| tenure.includes_revision(change.revision)) {
                let Some(call) = self.writer_of(change).filter(|it| it.run == tenure.run) else {
                    continue;
                };
                if change.lease == 0 && call.requested().comparisons.is_empty() {
                    writers.entry((&change.key, &tenure.lock)).or_default().insert(call.run);
                }
            }
        }
        let raced = self.delays.iter().filter_map(|hold| self.protected_write(hold.call));
        let raced = Vec::from_iter(raced.filter(|it| !it.has_comparison).map(|it| it.key));
        writers.retain(|(key, lock), runs| {
            runs.len() > 1
                && !raced.contains(key)
                && !self.locks.covers(&KeyRange::single(key))
                && !self.is_heartbeat(&tenures, lock, key)
        });
        let is_read = |key: &Bytes| {
            self.runs.iter().any(|run| run.observations.reads_of(key).next().is_some())
        };
        writers.into_keys().map(|(key, _)| key).min_by_key(|key| !is_read(key)).cloned()
    }

    /// The program copy that holds a declared name or a lock, or else the one with the oldest
    /// leased key.
    pub fn lock_holder_copy(&self) -> Option<usize> {
        let oldest = || {
            let everything = KeyRange { start: Bytes::new(), end: None };
            let leased =
                self.store.live(&everything).filter(|it| self.leases.contains_key(&it.lease));
            Some(self.leases[&leased.min_by_key(|key| key.create_revision)?.lease].run)
        };
        let holder = self.holders().map(|(run, _)| run).next();
        Some(self.runs[self.declared_holder().or(holder).or_else(oldest)?].copy)
    }

    /// Whether a copy other than `copy` holds a lock.
    pub fn has_other_holder(&self, copy: usize) -> bool {
        self.holders().any(|(run, _)| self.runs[run].copy != copy)
    }

    /// The write that the call requests, if `filter` selects it.
    pub fn selected_write(&self, id: CallId, filter: &WriteFilter) -> Option<ProtectedWrite> {
        let write = match filter {
            WriteFilter::Unlocked(_) => self.protected_write(id),
            _ => self.write_under_lock(id),
        };
        write.filter(|write| filter.accepts(write))
    }

    /// A key that several runs read, and write without a lock.
    pub fn shared_key(&self) -> Option<Bytes> {
        let tenures = self.tenures();
        let mut first_writers = BTreeMap::new();
        let mut changes = self.store.changes_after(0).iter().rev().filter(|it| it.lease == 0);
        let shared = changes.find(|change| {
            self.writer_of(change).is_some_and(|call| {
                let is_own = |it: &&LockTenure<'_>| it.run == call.run;
                self.runs[call.run].observations.reads_of(&change.key).next().is_some()
                    && !tenures
                        .iter()
                        .filter(is_own)
                        .any(|it| it.includes_revision(change.revision))
                    && call.requested().comparisons.iter().all(|it| it.key != change.key)
                    && *first_writers.entry(&change.key).or_insert(call.run) != call.run
            })
        });
        shared.map(|change| change.key.clone())
    }

    /// Up to `limit` key prefixes under which the program has written repeatedly during
    /// the last `period`.
    pub fn busy_prefixes(&self, period: Micros, limit: usize) -> Vec<Bytes> {
        let recent = self.calls.iter().rev().take_while(|it| it.began_at + period > self.now);
        let writes =
            recent.filter(|call| call.has_succeeded()).filter_map(|it| it.activity.as_ref());
        let mut counts = BTreeMap::<&[u8], usize>::new();
        for activity in writes.filter(|activity| activity.is_write) {
            let stem = activity.family.split(|byte| *byte == b'#').next().unwrap_or_default();
            *counts.entry(stem).or_default() += 1;
        }
        counts.retain(|_, count| *count > 1);
        counts.into_keys().take(limit).map(Bytes::copy_from_slice).collect()
    }

    /// The range in which a change just before this request would be lost to the client: that of
    /// a watch from the current revision which follows a read or a failed watch, or the earlier
    /// pages of a list that is not pinned to a revision.
    pub fn vulnerable_range(&self, id: CallId, request: &Bytes) -> Option<KeyRange> {
        let call = self.calls.get(id)?;
        let run = &self.runs[call.run];
        match call.method.as_str() {
            "Watch" => {
                let Some(RequestUnion::CreateRequest(create)) =
                    decode::<WatchRequest>(request)?.request_union
                else {
                    return None;
                };
                let range = KeyRange::new(&create.key, &create.range_end);
                let previous = run.latest_watches.get(&range).map(|it| &self.watches[*it]);
                let has_view = run.observations.covering_read(&range).is_some()
                    || previous.is_some_and(|watch| watch.failure().is_some());
                (create.start_revision == 0 && has_view).then_some(range)
            }
            "Range" => {
                let page = decode::<RangeRequest>(request).filter(|it| it.revision == 0)?;
                let range = KeyRange::new(&page.key, &page.range_end);
                let mut recent = run.observations.reads.iter().rev().take(MAX_INTERLEAVED_READS);
                let earlier = recent.find(|read| read.range.end == range.end)?;
                (earlier.has_more && earlier.range.start < range.start).then(|| KeyRange {
                    start: earlier.range.start.clone(),
                    end: Some(range.start),
                })
            }
            _ => None,
        }
    }

    /// The time since a run first used an RPC on a family of keys; zero before any response.
    pub fn since_new_work(&self) -> Micros {
        let mut seen = BTreeSet::new();
        let first_responses = self.calls.iter().filter_map(|call| {
            let kind = (call.run, &call.method, call.activity.as_ref().map(|it| &it.family));
            call.response.as_ref().filter(|_| seen.insert(kind)).map(|response| response.at)
        });
        let latest = first_responses.max();
        latest.map_or(0, |at| self.now - at)
    }

    pub fn has_authenticated(&self) -> bool {
        self.calls.iter().any(|call| call.method == "Authenticate" && call.has_succeeded())
    }

    /// Whether a copy renews a lease that outlasts every fault.
    pub fn renews_long_lease(&self) -> bool {
        let mut held = self.holders().filter_map(|(_, key)| self.leases.get(&key.lease));
        held.any(|lease| lease.duration() > MAX_TTL)
            || self.leases.values().any(|it| it.duration() > MAX_TTL && it.renewed_at.is_some())
    }

    /// The write that the call requests, if its run holds a lock.
    fn write_under_lock(&self, id: CallId) -> Option<ProtectedWrite> {
        let call = self.calls.get(id)?;
        let write = self.protected_write(id)?;
        let (_, lock_key) = self.holders().find(|(run, _)| *run == call.run)?;
        let observations = &self.runs[call.run].observations;
        let follows_read =
            observations.reads_of(&write.key).any(|it| it.revision >= lock_key.create_revision);
        Some(ProtectedWrite { follows_read, ..write })
    }

    /// The call's first write that is neither to a lock key nor a leased heartbeat.
    pub(crate) fn protected_write(&self, id: CallId) -> Option<ProtectedWrite> {
        let call = self.calls.get(id)?;
        let RequestedOps { puts, deletions, comparisons, .. } = call.requested();
        let puts = puts.into_iter().filter(|put| put.lease == 0 && !put.ignore_value);
        let deletions = deletions.into_iter().filter(KeyRange::is_single);
        let mut writes =
            puts.map(|put| (put.key, Some(put.value))).chain(deletions.map(|it| (it.start, None)));
        let (key, value) = writes.find(|(key, _)| !self.locks.covers(&KeyRange::single(key)))?;
        Some(ProtectedWrite {
            call: id,
            copy: self.runs[call.run].copy,
            follows_read: false,
            has_comparison: !comparisons.is_empty(),
            key,
            value,
        })
    }

    /// Whether another run has written a different value to the key since `write` was sent.
    pub fn is_overwritten(&self, write: &ProtectedWrite) -> bool {
        self.intervening_change(write, self.now).is_some_and(|change| change.value != write.value)
    }

    /// Whether another run has written the key since `write` was sent.
    pub fn is_overtaken(&self, write: &ProtectedWrite) -> bool {
        self.intervening_change(write, self.now).is_some()
    }

    /// The last change to the key of `write` between when the write was sent and `time`, if another
    /// run made that change.
    pub(crate) fn intervening_change(
        &self,
        write: &ProtectedWrite,
        time: Micros,
    ) -> Option<&Change> {
        let held = self.calls.get(write.call)?;
        let changes = self.store.key_changes(&write.key, 0).filter(|change| {
            (held.began_at..=time).contains(&change.at) && !self.rewrites.contains(&change.revision)
        });
        changes.last().filter(|it| self.writer_of(it).is_some_and(|call| call.run != held.run))
    }

    pub fn is_in_flight(&self, call: CallId) -> bool {
        self.calls.get(call).is_some_and(|call| call.end.is_none())
    }

    /// Whether a program copy has exited, and its restarted process has not made a call yet.
    pub fn is_any_copy_starting(&self) -> bool {
        self.runs.iter().enumerate().any(|(index, run)| {
            let is_latest = self.runs[index + 1..].iter().all(|later| later.copy != run.copy);
            is_latest && (run.exit.is_some() || !self.calls.iter().rev().any(|it| it.run == index))
        })
    }

    /// The time since the last write by any program copy.
    pub fn since_last_write(&self) -> Option<Micros> {
        let latest =
            self.store.changes_after(0).iter().rfind(|change| self.writer_of(change).is_some());
        latest.map(|change| self.now - change.at)
    }

    pub fn has_locks(&self) -> bool {
        self.locks.lock_ranges(1).next().is_some()
    }

    /// Whether a lock holder has ever written a key other than a lock key.
    pub fn has_writes_under_locks(&self) -> bool {
        let tenures = self.tenures();
        self.store.changes_after(0).iter().any(|change| {
            let writer = self.writer_of(change).map(|call| call.run);
            change.lease == 0
                && !self.locks.covers(&KeyRange::single(&change.key))
                && tenures
                    .iter()
                    .any(|it| Some(it.run) == writer && it.includes_revision(change.revision))
        })
    }

    /// Picks the key in `range` that the supervisor should rewrite: the one that a later client
    /// write is least likely to overwrite. Lock keys are excluded, because a holder may use the mod
    /// revision as a fencing token.
    pub fn least_active_key(&self, range: &KeyRange) -> Option<Bytes> {
        let keys =
            self.store.live(range).filter(|it| !self.locks.covers(&KeyRange::single(&it.key)));
        let quietest = keys.min_by_key(|key| {
            let changes = self.store.key_changes(&key.key, key.create_revision);
            let own = changes.filter(|it| !self.rewrites.contains(&it.revision));
            (key.lease != 0, own.last().map(|change| change.revision))
        });
        quietest.map(|key| key.key.clone())
    }
}
