//! An operation takes effect once, although its response was lost and the client sent it again.
//!
//! Two writes are the same operation if they have the same effect, which no other two writes have.
//! A counter that always adds one therefore cannot be checked.

use std::collections::BTreeSet;

use super::values::{Edit, edit, timeless_words};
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

impl<'a> Effect<'a> {
    fn created_words(self) -> Option<Vec<&'a [u8]>> {
        let Effect::Created(value) = self else { return None };
        Some(timeless_words(value).collect())
    }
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
    let (mut findings, mut judged) = (Vec::new(), 0);
    for change in &lost {
        let writes = related_writes(history, change);
        let index = writes.iter().position(|write| std::ptr::eq(write.change, *change));
        let Some([first, later @ ..]) = index.map(|index| &writes[index..]) else { continue };
        let others = writes.iter().filter(|write| !is_lost(write.call)).filter_map(|it| it.effect);
        let Some(effect) = first.effect.filter(|_| are_distinct(others.clone())) else { continue };
        judged += 1;
        // A retry may take the time again.
        let ignores_times = are_distinct(others.filter_map(Effect::created_words));
        let is_same = |other: Effect<'_>| {
            other == effect
                || (ignores_times
                    && effect.created_words().is_some_and(|it| Some(it) == other.created_words()))
        };
        let second = later
            .first()
            .filter(|it| it.effect.is_some_and(is_same) && !is_superseded(change, it.change));
        findings.extend(second.map(|second| finding(history, first, second)));
    }
    let lost_count = |count| format!("{} lost", pluralize(count, "response was", "responses were"));
    let otherwise = match lost.is_empty() {
        true => "no write lost its response",
        false => "a second application would look like any other write",
    };
    Check {
        kind: FindingKind::DuplicateWrite,
        subject: "duplicate writes",
        claim: "no write took effect twice",
        findings,
        coverage: Coverage::counted(judged, lost_count, otherwise),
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

fn are_distinct(mut effects: impl Iterator<Item: Ord>) -> bool {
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
