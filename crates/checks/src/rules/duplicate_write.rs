//! An operation takes effect once, although its response was lost and the client sent it again.
//!
//! Two writes are the same operation if they have the same effect, which no other two writes have.
//! A counter that always adds one therefore cannot be checked.

use std::collections::BTreeSet;

use super::values::{Edit, edit};
use super::{Check, Coverage, Finding, FindingKind, Row, copy_name};
use crate::history::{Call, Change, History};
use crate::keys::{family, format_key};
use crate::pluralize;

/// How many other writes must show that equal effects are unusual.
const MIN_OTHER_WRITES: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Effect<'a> {
    /// A new key with this value.
    Created(&'a [u8]),
    Edited {
        key: &'a [u8],
        edit: Edit<'a>,
    },
}

struct Write<'a> {
    change: &'a Change,
    call: &'a Call,
    effect: Option<Effect<'a>>,
}

pub(super) fn check(history: &History) -> Check {
    let is_lost = |call: &Call| call.response.as_ref().is_some_and(|response| response.is_lost);
    let changes = history.store.changes_after(0).iter();
    let lost = Vec::from_iter(changes.filter(|it| history.writer_of(it).is_some_and(is_lost)));
    let findings = lost.iter().filter_map(|change| {
        let writes = related_writes(history, change);
        let index = writes.iter().position(|write| std::ptr::eq(write.change, *change))?;
        let (first, second) = (&writes[index], writes.get(index + 1)?);
        let others = writes.iter().filter(|write| !is_lost(write.call)).filter_map(|it| it.effect);
        let is_duplicate = first.effect.is_some()
            && first.effect == second.effect
            && are_distinct(others)
            && !is_superseded(first.change, second.change);
        is_duplicate.then(|| finding(history, first, second))
    });
    let lost_count = |count| format!("{} lost", pluralize(count, "response was", "responses were"));
    Check {
        kind: FindingKind::DuplicateWrite,
        subject: "duplicate writes",
        claim: "no write took effect twice",
        findings: findings.collect(),
        coverage: Coverage::counted(lost.len(), lost_count, "no write lost its response"),
        is_pending: false,
    }
}

/// What the run that made `change` wrote to the keys of its family, in order.
fn related_writes<'a>(history: &'a History, change: &Change) -> Vec<Write<'a>> {
    let (run, keys) = (history.writer_of(change).map(|call| call.run), family(&change.key));
    let writes = history.store.changes_after(0).iter().filter_map(|change| {
        let call = history.writer_of(change).filter(|call| Some(call.run) == run)?;
        (family(&change.key) == keys).then(|| Write {
            change,
            call,
            effect: effect(history, change),
        })
    });
    writes.collect()
}

fn effect<'a>(history: &'a History, change: &'a Change) -> Option<Effect<'a>> {
    let value = change.value.as_deref()?;
    let before = history.store.last_change_at(&change.key, change.revision - 1);
    match before.and_then(|before| before.value.as_deref()) {
        None => Some(Effect::Created(value)),
        Some(old) => Some(Effect::Edited { key: &change.key, edit: edit(old, value)? }),
    }
}

fn are_distinct<'a>(mut effects: impl Iterator<Item = Effect<'a>>) -> bool {
    let mut seen = BTreeSet::new();
    effects.all(|effect| seen.insert(effect)) && seen.len() >= MIN_OTHER_WRITES
}

/// A key under a lease that the client has abandoned expires.
fn is_superseded(first: &Change, second: &Change) -> bool {
    first.lease != 0 && first.lease != second.lease
}

fn finding(history: &History, first: &Write<'_>, second: &Write<'_>) -> Finding {
    let (run, key) = (first.call.run, format_key(&first.change.key));
    let outcome = match first.effect {
        Some(Effect::Created(_)) => "stored the same value under a second key",
        _ => "made the same change again",
    };
    Finding {
        key: Some(first.change.key.clone()),
        action: format!("applied its write of {key} twice"),
        label: "writes twice".to_owned(),
        explanation: vec![
            "the write was applied, but its response was lost".to_owned(),
            format!("{} retried, and {outcome}", copy_name(history, run)),
        ],
        evidence: vec![
            Row::for_call(history, first.call),
            Row::for_call(history, second.call).into_proof(outcome),
        ],
        fix: "a write that fails with a timeout may have been applied; choose the operation's key \
              once, and write it in a transaction that requires the key to be absent",
        ..Finding::error(FindingKind::DuplicateWrite, history, run, first.change.at)
    }
}
