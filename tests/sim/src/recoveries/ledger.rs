//! What the clients of a recovery run have seen and the members have reported, and its checks.

use std::collections::{BTreeMap, BTreeSet};

use coracle_core::api::etcdserverpb::RangeResponse;
use coracle_core::api::mvccpb::KeyValue;
use coracle_core::recovery::RevisionRaise;

use crate::violation::{Property, Violation};

/// The number of keys that all writes contend for.
const SHARED_KEYS: u64 = 4;
/// The name prefix of the keys that one write each creates, and that are never deleted.
pub(super) const OWN_PREFIX: &str = "own";
/// The name prefix of the shared keys, and of [`FIRST_KEY`].
pub(super) const SHARED_PREFIX: &str = "shared";
/// The key that every member has before the first episode.
pub(super) const FIRST_KEY: &str = "shared-first";

/// A transaction that creates its own key, and puts or deletes a shared one. Its number is the
/// value of both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Write(pub u64);

impl Write {
    pub(super) fn own_key(self) -> String {
        format!("{OWN_PREFIX}{:06}", self.0)
    }

    pub(super) fn shared_key(self) -> String {
        format!("{SHARED_PREFIX}{}", self.0 % SHARED_KEYS)
    }

    pub(super) fn deletes(self) -> bool {
        self.0.is_multiple_of(5)
    }

    fn of(kv: &KeyValue) -> Option<Write> {
        str::from_utf8(&kv.value).ok()?.parse().ok().map(Write)
    }
}

/// What the members have reported during an episode.
#[derive(Debug, Default)]
pub(super) struct Reports {
    pub raises: Vec<RevisionRaise>,
    /// The contents of the files with overwritten entries, by path.
    pub overwritten: BTreeMap<String, String>,
    /// Whether a member has reported a divergence or an outsider, or has refused to start. None of
    /// these says which writes are affected.
    pub has_alarm: bool,
}

#[derive(Default)]
pub(super) struct Ledger {
    /// The write that each revision was seen to contain.
    writes: BTreeMap<i64, Write>,
    /// The shared key that each revision was seen to change or create.
    shared_keys: BTreeMap<i64, String>,
    /// The shared keys that were read at each revision.
    states: BTreeMap<i64, Vec<KeyValue>>,
    /// The revisions of the acknowledged writes, except those whose loss was reported.
    pub acknowledged: BTreeMap<Write, i64>,
    pub acknowledged_count: usize,
    pub reports: Reports,
    /// The raises of all episodes.
    pub raises: Vec<RevisionRaise>,
    /// Whether every member has had [`FIRST_KEY`].
    pub has_first_key: bool,
    /// Whether the operator has used `--force-bootstrap`, after which revisions start over.
    pub was_emptied: bool,
    pub violation: Option<Violation>,
}

impl Ledger {
    pub(super) fn fail(&mut self, property: Property, detail: impl Into<String>) {
        let is_exempt = self.was_emptied
            && matches!(
                property,
                Property::UniqueRevisions | Property::ResumedWatches | Property::NoEmptyStore
            );
        if !is_exempt {
            self.violation.get_or_insert(Violation::new(property, detail));
        }
    }

    pub(super) fn acknowledge(&mut self, write: Write, revision: i64) {
        self.acknowledged.insert(write, revision);
        self.acknowledged_count += 1;
        self.see_write(write, revision);
    }

    fn see_write(&mut self, write: Write, revision: i64) {
        let known = *self.writes.entry(revision).or_insert(write);
        if known != write {
            let detail = format!("revision {revision} contains both {known:?} and {write:?}");
            self.fail(Property::UniqueRevisions, detail);
        }
        self.see_shared_key(write.shared_key(), revision);
    }

    fn see_shared_key(&mut self, key: String, revision: i64) {
        let known = self.shared_keys.entry(revision).or_insert_with(|| key.clone());
        if *known != key {
            let detail = format!("revision {revision} has written or created {known}, and {key}");
            self.fail(Property::UniqueRevisions, detail);
        }
    }

    /// Records a key from a read or an event.
    pub(super) fn see(&mut self, kv: &KeyValue) {
        let Some(write) = Write::of(kv) else { return };
        self.see_write(write, kv.mod_revision);
        match kv.key.starts_with(OWN_PREFIX.as_bytes()) {
            true => self.see_write(write, kv.create_revision),
            false => self.see_shared_key(write.shared_key(), kv.create_revision),
        }
    }

    /// Records a read of all shared keys.
    pub(super) fn see_state(&mut self, response: RangeResponse, is_linearizable: bool) {
        let revision = response.header.map_or(0, |header| header.revision);
        let is_empty = response.kvs.iter().all(|kv| kv.key != FIRST_KEY);
        if is_empty && is_linearizable && self.has_first_key {
            self.fail(Property::NoEmptyStore, format!("revision {revision} lacks {FIRST_KEY}"));
        }
        response.kvs.iter().for_each(|kv| self.see(kv));
        let known = self.states.entry(revision).or_insert_with(|| response.kvs.clone());
        if *known != response.kvs {
            let detail = format!("revision {revision} was {known:?}, and is {:?}", response.kvs);
            self.fail(Property::UniqueRevisions, detail);
        }
    }

    pub(super) fn record_raise(&mut self, raise: RevisionRaise) {
        if !self.raises.contains(&raise) {
            self.raises.push(raise.clone());
            self.reports.raises.push(raise);
        }
    }

    /// Checks a linearizable read of all own keys, which began after `expected` were acknowledged.
    /// Returns the writes that it lacks.
    pub(super) fn check_losses(
        &mut self,
        expected: &BTreeMap<Write, i64>,
        response: &RangeResponse,
        may_lose: bool,
    ) -> Vec<Write> {
        response.kvs.iter().for_each(|kv| self.see(kv));
        let present = BTreeSet::from_iter(response.kvs.iter().filter_map(Write::of));
        let lost = Vec::from_iter(expected.keys().copied().filter(|it| !present.contains(it)));
        for write in &lost {
            let revision = expected[write];
            let detail = || format!("{write:?} of revision {revision} is lost");
            if !may_lose {
                self.fail(Property::Durability, detail());
            } else if !self.reports.cover(*write, revision) {
                let raises = &self.reports.raises;
                self.fail(Property::ReportedLosses, format!("{}; raises: {raises:?}", detail()));
            }
        }
        lost
    }
}

impl Reports {
    /// Whether an operator can learn that `write`, acknowledged at `revision`, may be lost.
    fn cover(&self, write: Write, revision: i64) -> bool {
        let names_revision = |raise: &RevisionRaise| {
            let kept = match raise.committed_revision {
                0 => raise.former_revision,
                committed => committed.min(raise.former_revision),
            };
            (kept + 1..raise.revision).contains(&revision)
        };
        self.has_alarm
            || self.raises.iter().any(names_revision)
            || self.overwritten.values().any(|text| text.contains(&write.own_key()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violated(ledger: &Ledger) -> Option<Property> {
        ledger.violation.as_ref().map(|violation| violation.property)
    }

    #[test]
    fn a_create_revision_names_one_key() {
        let mut ledger = Ledger::default();
        ledger.acknowledge(Write(1), 7);
        let (key, value) = (Write(2).shared_key().into(), "2".into());
        let kv = KeyValue { key, value, create_revision: 8, mod_revision: 9, ..Default::default() };
        ledger.see(&kv);
        assert_eq!(violated(&ledger), None);
        ledger.see(&KeyValue { create_revision: 7, ..kv });
        assert_eq!(violated(&ledger), Some(Property::UniqueRevisions));
    }

    #[test]
    fn a_raise_reports_only_the_revisions_that_it_skips() {
        let silent = Some(Property::ReportedLosses);
        for (revision, expected) in [(10, silent), (11, None), (101, silent)] {
            let mut ledger = Ledger::default();
            let raise = RevisionRaise { former_revision: 10, revision: 100, ..Default::default() };
            ledger.record_raise(raise);
            ledger.check_losses(&[(Write(1), revision)].into(), &RangeResponse::default(), true);
            assert_eq!(violated(&ledger), expected, "{revision}");
        }
    }
}
