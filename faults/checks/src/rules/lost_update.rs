//! A write does not rest on a stale read, and so replace a change that its writer has not seen.
//!
//! Replacing is harmless if the last writer is meant to win. So the rule applies only to a key
//! whose values evidently derive from each other.

use std::collections::BTreeSet;

use super::values::{Edit, builds_on, edit};
use super::{Check, Coverage, Finding, FindingKind, Recipe, Row, copy_name};
use crate::history::{Call, Change, History, Observation};
use crate::keys::{KeyRange, format_key};
use crate::pluralize;

/// How many of a key's latest changes are examined.
const MAX_CHANGES: usize = 2_000;

/// A write whose run had read the key since its own previous write.
struct Update<'a> {
    write: &'a Change,
    call: &'a Call,
    read: Observation,
    /// The change that the read returned, if the key existed.
    basis: Option<&'a Change>,
    /// The change before `write`, and the one before that.
    replaced: &'a Change,
    earlier: Option<&'a Change>,
}

fn value(change: Option<&Change>) -> &[u8] {
    change.and_then(|change| change.value.as_deref()).unwrap_or_default()
}

impl Update<'_> {
    fn is_stale(&self) -> bool {
        self.replaced.revision > self.read.revision
            && value(self.basis) != value(Some(self.replaced))
    }
}

/// `explained` are the revisions of writes that another rule reports.
pub(super) fn check(history: &History, explained: &BTreeSet<i64>) -> Check {
    let (mut findings, mut shared_keys) = (Vec::new(), 0);
    for key in history.store.keys().filter(|key| !history.locks.covers(&KeyRange::single(key))) {
        let updates = updates(history, key);
        if !is_read_modify_write(&updates) {
            continue;
        }
        shared_keys += 1;
        let mut lost =
            updates.iter().filter(|it| it.is_stale() && !explained.contains(&it.write.revision));
        findings.extend(lost.next().map(|update| finding(history, update)));
    }
    let shared =
        |count| format!("the copies modified {}", pluralize(count, "shared key", "shared keys"));
    Check {
        kind: FindingKind::LostUpdate,
        subject: "racing updates",
        claim: "no write rested on a stale read",
        coverage: Coverage::counted(shared_keys, shared, "no two copies read and modified a key"),
        findings,
        is_pending: false,
    }
}

/// The updates of `key` that replaced another run's value.
fn updates<'a>(history: &'a History, key: &[u8]) -> Vec<Update<'a>> {
    let changes = history.store.key_changes(key, 0);
    let changes = Vec::from_iter(changes.filter(|it| !history.rewrites.contains(&it.revision)));
    let changes = &changes[changes.len().saturating_sub(MAX_CHANGES)..];
    let run_of = |change: &Change| history.writer_of(change).map(|call| call.run);
    let update = |index: usize| {
        let (write, replaced) = (changes[index], changes[index - 1]);
        let call = history.writer_of(write).filter(|_| write.value.is_some())?;
        run_of(replaced).filter(|run| *run != call.run)?;
        let read = history.runs[call.run].observations.basis(key, call.began_at)?;
        let own = changes[..index].iter().rfind(|change| run_of(change) == Some(call.run));
        let is_latest = own.is_none_or(|own| own.revision <= read.revision);
        let basis = history.store.last_change_at(key, read.revision);
        let earlier = index.checked_sub(2).map(|index| changes[index]);
        is_latest.then_some(Update { write, call, read, basis, replaced, earlier })
    };
    (1..changes.len()).filter_map(update).collect()
}

/// Whether nearly all updates derive their value from the one that they have read.
fn is_read_modify_write(updates: &[Update<'_>]) -> bool {
    let is_usual = |count: usize, all: usize| count >= 2 && count * 5 >= all * 4;
    let edits =
        Vec::from_iter(updates.iter().map(|it| edit(value(it.basis), value(Some(it.write)))));
    let insertions = edits.iter().filter(|it| matches!(it, Some(Edit::Inserted(_)))).count();
    let same_sums = edits.iter().filter(|it| it.is_some() && Some(*it) == edits.last()).count();
    let informed = updates.iter().filter(|update| !update.is_stale());
    let built = informed
        .filter_map(|it| builds_on(value(it.earlier), value(it.basis), value(Some(it.write))));
    let built = Vec::from_iter(built);
    is_usual(insertions.max(same_sums), edits.len())
        || is_usual(built.iter().filter(|it| **it).count(), built.len())
}

fn finding(history: &History, update: &Update<'_>) -> Finding {
    let Update { write, call, read, replaced, .. } = *update;
    let (copy, key) = (copy_name(history, call.run), format_key(&write.key));
    let other = history.writer_of(replaced).map_or(call.run, |call| call.run);
    let other = copy_name(history, other);
    Finding {
        key: Some(write.key.clone()),
        action: format!("lost {other}'s update of {key}"),
        label: "loses an update".to_owned(),
        explanation: vec![
            format!(
                "{copy} read the key at revision {}, and {other} then changed it",
                read.revision
            ),
            format!("{copy} wrote a value that it had derived from the old one"),
        ],
        evidence: vec![
            Row::for_call(history, &history.calls[read.call]),
            Row::for_change(history, replaced),
            Row::for_call(history, call).into_proof(format!("overwrote {other}'s value")),
        ],
        fix: "write in a transaction that compares the key's mod revision with the one that was \
              read, and start again if the comparison fails",
        recipe: Recipe::Locks,
        earlier_fault: Some("add-latency"),
        ..Finding::error(FindingKind::LostUpdate, history, call.run, write.at)
    }
}
