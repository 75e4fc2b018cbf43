//! When each lease was last renewed, as every member of a cluster records it if its host stores
//! these times. A new leader then continues the leases instead of starting them again.
//!
//! The leader *marks* each lease by a checkpoint with its full TTL. A member records the time at
//! which it applies the mark. The leader acknowledges the renewal of a marked lease only after all
//! members have recorded it, or after a checkpoint of 0 has removed the mark. So a lease that is
//! marked in the log was not renewed after the time that any member has for it.
//!
//! Each member compares only times of its own clock. A release without this file gives a marked
//! lease its full TTL, and removes the mark when it renews the lease, so the rule still holds.

use std::collections::{BTreeMap, BTreeSet};

/// What a member stores about a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Renewed {
    /// The lease was not renewed after this time, in Unix milliseconds.
    pub millis: u64,
    /// The log index of the last mark that `millis` includes. A restart may apply it again.
    pub mark: u64,
}

pub(super) struct Renewals {
    times: BTreeMap<i64, Renewed>,
    /// Leases that were renewed, marked or removed since the host has last stored their times.
    unstored: BTreeSet<i64>,
}

impl Renewals {
    pub(super) fn new(times: BTreeMap<i64, Renewed>) -> Renewals {
        Renewals { times, unstored: BTreeSet::new() }
    }

    /// Records the mark in entry `index`, unless it was applied before.
    pub(super) fn mark(&mut self, id: i64, index: u64) {
        if self.times.get(&id).is_none_or(|known| known.mark < index) {
            self.times.entry(id).or_insert(Renewed { millis: 0, mark: 0 }).mark = index;
            self.unstored.insert(id);
        }
    }

    /// Records a renewal. A lease without a time gets a later one when its mark is applied.
    pub(super) fn renew(&mut self, id: i64) {
        if self.times.contains_key(&id) {
            self.unstored.insert(id);
        }
    }

    pub(super) fn remove(&mut self, id: i64) {
        if self.times.remove(&id).is_some() {
            self.unstored.insert(id);
        }
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(i64) -> bool) {
        self.unstored.extend(self.times.extract_if(.., |id, _| !keeps(*id)).map(|(id, _)| id));
    }

    /// The time of the last renewal; `None` if it is unknown or not stored yet.
    pub(super) fn millis(&self, id: i64) -> Option<u64> {
        Some(self.times.get(&id).filter(|_| !self.unstored.contains(&id))?.millis)
    }

    /// Gives the time `now_millis` to the changes since the last call, and returns them.
    pub(super) fn take_unstored(&mut self, now_millis: u64) -> Vec<(i64, Option<Renewed>)> {
        let date = |renewed: &mut Renewed| {
            renewed.millis = renewed.millis.max(now_millis);
            *renewed
        };
        let unstored = std::mem::take(&mut self.unstored).into_iter();
        unstored.map(|id| (id, self.times.get_mut(&id).map(date))).collect()
    }
}
