//! The time of each lease's last renewal, which every member tracks if its host persists these
//! times. A new leader then resumes the leases instead of restarting their TTLs.
//!
//! The leader *marks* each lease with a checkpoint that holds its full TTL: a *renewal mark*. A
//! member records the time at which it applies the mark. The leader acknowledges the renewal of a
//! marked lease only after all members have recorded it, or after a checkpoint of 0 has removed the
//! mark. So a lease that is marked in the log was not renewed after the time that any member has
//! recorded for it.
//!
//! Each member only compares times from its own clock. A member that tracks no renewals gives a
//! marked lease its full TTL, and removes the mark when it renews the lease, so the invariant still
//! holds.

use std::collections::{BTreeMap, BTreeSet};

/// The persisted record of a lease's last renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RenewalRecord {
    /// An upper bound on the time of the last renewal, in Unix milliseconds.
    pub renewed_millis: u64,
    /// The log index of the last renewal mark that `renewed_millis` covers. After a restart, that
    /// entry may be replayed.
    pub mark_index: u64,
}

pub(super) struct Renewals {
    times: BTreeMap<i64, RenewalRecord>,
    /// Leases that were renewed, marked or removed since the host last persisted their times.
    unpersisted: BTreeSet<i64>,
}

impl Renewals {
    pub(super) fn new(times: BTreeMap<i64, RenewalRecord>) -> Renewals {
        Renewals { times, unpersisted: BTreeSet::new() }
    }

    /// Records the renewal mark in entry `index`, unless it was applied before.
    pub(super) fn record_mark(&mut self, id: i64, index: u64) {
        if self.times.get(&id).is_none_or(|known| known.mark_index < index) {
            self.times
                .entry(id)
                .or_insert(RenewalRecord { renewed_millis: 0, mark_index: 0 })
                .mark_index = index;
            self.unpersisted.insert(id);
        }
    }

    /// Records a renewal. An untracked lease is skipped: it gets a later time when its mark is
    /// applied.
    pub(super) fn renew(&mut self, id: i64) {
        if self.times.contains_key(&id) {
            self.unpersisted.insert(id);
        }
    }

    pub(super) fn remove(&mut self, id: i64) {
        if self.times.remove(&id).is_some() {
            self.unpersisted.insert(id);
        }
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(i64) -> bool) {
        self.unpersisted.extend(self.times.extract_if(.., |id, _| !keeps(*id)).map(|(id, _)| id));
    }

    /// The time of the last renewal; `None` if it is unknown or not stored yet.
    pub(super) fn last_renewal_millis(&self, id: i64) -> Option<u64> {
        Some(self.times.get(&id).filter(|_| !self.unpersisted.contains(&id))?.renewed_millis)
    }

    /// Stamps the records that changed since the last call with `now_millis`, and returns them.
    pub(super) fn take_unpersisted(
        &mut self,
        now_millis: u64,
    ) -> Vec<(i64, Option<RenewalRecord>)> {
        let stamp = |renewed: &mut RenewalRecord| {
            renewed.renewed_millis = renewed.renewed_millis.max(now_millis);
            *renewed
        };
        let unpersisted = std::mem::take(&mut self.unpersisted).into_iter();
        unpersisted.map(|id| (id, self.times.get_mut(&id).map(stamp))).collect()
    }
}
