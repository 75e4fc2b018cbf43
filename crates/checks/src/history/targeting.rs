//! Queries with which the supervisor picks the targets of its faults and races.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{Change, History, RunId};
use crate::keys::KeyRange;
use crate::operations::RequestedOps;
use crate::record::{CallId, Micros};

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

/// Selects which of a lock holder's writes to delay.
pub enum WriteFilter {
    Any,
    /// A write that follows a read of its key. Only such a write can prove a lost update.
    AfterRead,
    /// A write of this key without a comparison.
    Unguarded(Bytes),
}

impl WriteFilter {
    pub fn accepts(&self, write: &ProtectedWrite) -> bool {
        match self {
            WriteFilter::Any => true,
            WriteFilter::AfterRead => write.follows_read,
            WriteFilter::Unguarded(key) => write.key == key && !write.has_comparison,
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
                if change.lease == 0
                    && RequestedOps::from_request(&call.method, &call.request)
                        .comparisons
                        .is_empty()
                {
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

    /// The program copy that holds a lock, or else the one with the oldest leased key.
    pub fn lock_holder_copy(&self) -> Option<usize> {
        let oldest = || {
            let everything = KeyRange { start: Bytes::new(), end: None };
            let leased =
                self.store.live(&everything).filter(|it| self.leases.contains_key(&it.lease));
            Some(self.leases[&leased.min_by_key(|key| key.create_revision)?.lease].run)
        };
        Some(self.runs[self.holders().map(|(run, _)| run).next().or_else(oldest)?].copy)
    }

    /// The write that the call requests, if its run holds a lock.
    pub fn write_under_lock(&self, id: CallId) -> Option<ProtectedWrite> {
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
        let RequestedOps { puts, deletions, comparisons, .. } =
            RequestedOps::from_request(&call.method, &call.request);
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

    /// The ranges of the open watches.
    pub fn watched_ranges(&self) -> Vec<KeyRange> {
        let open =
            self.watches.iter().filter(|watch| watch.end.is_none() && watch.passes_filters(true));
        let mut ranges = Vec::from_iter(open.map(|watch| watch.range.clone()));
        ranges.sort();
        ranges.dedup();
        ranges
    }
}
