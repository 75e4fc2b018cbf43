//! Compares the learner's writes and transactions with those that a goal wants.
//!
//! Comparisons are not compared with those of a stored solution. They are evaluated on states in
//! which another client has interfered, and must then keep the transaction from writing.

use std::cmp::Ordering;

use coracle_core::api::etcdserverpb::Compare;
use coracle_core::api::etcdserverpb::compare::{CompareResult, TargetUnion};
use coracle_core::api::etcdserverpb::request_op::Request as Operation;
use coracle_core::api::etcdserverpb::response_op::Response as Outcome;
use coracle_lab::protocol::Method;

use super::miss::{Check, Miss, counted, first, need, shown};
use super::transcript::{Call, range};
use crate::condition::{Guard, Txn, Write, matches, matches_one};

/// A version that no key of a lesson has.
const LATER_VERSION: i64 = 1_000;

pub(super) fn write(wanted: &Write, call: &Call) -> Check {
    first(call.puts(call.succeeded).map(|put| {
        need(matches_one(&wanted.key, &put.key), || {
            format!("This goal is about {}.", wanted.key.join(" or ").replace('*', "…"))
        })?;
        let is_excluded = wanted.not_value.iter().any(|pattern| matches(pattern, &put.value));
        need(matches_one(&wanted.value, &put.value) && !is_excluded, || {
            "This is not the value that the goal needs.".into()
        })?;
        need(!wanted.lease || put.lease != 0, || "The key is not attached to a lease.".into())
    }))
}

pub(super) fn delete(patterns: &[String], call: &Call) -> Check {
    first(call.operations().filter_map(|operation| {
        let (Operation::RequestDeleteRange(del), outcome) = operation else { return None };
        let range = range(&del.key, &del.range_end);
        let is_covered = |pattern: &String| {
            matches(pattern, &del.key) || range.contains(pattern.replace('*', "0").as_bytes())
        };
        let has_deleted =
            !matches!(outcome, Some(Outcome::ResponseDeleteRange(it)) if it.deleted == 0);
        Some(need(has_deleted && patterns.iter().any(is_covered), || {
            format!("This goal needs the deletion of {}.", patterns[0].replace('*', "…"))
        }))
    }))
}

pub(super) fn txn(wanted: &Txn, call: &Call) -> Check {
    if call.method != Method::Txn {
        let is_write = call.puts(true).next().is_some();
        need(!is_write, || "This goal needs a transaction, not a plain put.".into())?;
        return Err(Miss::Goal);
    }
    if let Some(key) = &wanted.compares {
        let is_compared = call.request.compare.iter().any(|it| it.key == key.as_bytes());
        need(is_compared, || format!("It has no condition on {key}."))?;
    }
    // The writes are usually in the branch for success, but opposite comparisons work as well.
    let mut branches = [true, false];
    branches.sort_by_key(|success| call.puts(*success).next().is_none());
    first(branches.map(|success| branch(wanted, call, success)))
}

fn branch(wanted: &Txn, call: &Call, success: bool) -> Check {
    for (key, values) in &wanted.writes {
        let put = call.puts(success).find(|put| put.key == key.as_bytes());
        let put = put.ok_or_else(|| Miss::Request(format!("It does not put {key}.")))?;
        need(matches_one(values, &put.value), || {
            format!("{} is not the value that {key} needs.", shown(&put.value))
        })?;
    }
    let puts = call.puts(success).count();
    need(puts >= wanted.puts, || {
        format!("It puts {}; the goal needs {}.", counted(puts, "key"), wanted.puts)
    })?;
    for (key, guard) in &wanted.guards {
        guards(call, success, key, *guard)?;
    }
    let is_taken = call.succeeded == success;
    need(!call.is_ok() || is_taken != wanted.refused, || match is_taken {
        true => "This goal needs a transaction whose condition no longer holds.".into(),
        false => "Its conditions do not match the store's current state.".into(),
    })
}

/// A state of a key that exists. `None` means that a field is as the transaction expects it.
#[derive(Clone, Copy)]
struct Sample {
    create: Option<i64>,
    modified: i64,
    version: i64,
    value: Option<&'static [u8]>,
}

fn guards(call: &Call, success: bool, key: &str, guard: Guard) -> Check {
    let is_on_key = |compare: &&Compare| compare.key == key.as_bytes();
    let compares = &call.request.compare;
    need(compares.iter().any(|it| is_on_key(&it)), || format!("It has no condition on {key}."))?;
    // Whether the branch can be taken, if the other keys are as the transaction expects them.
    let may_write = |state: Option<Sample>| match success {
        true => compares.iter().filter(is_on_key).all(|it| holds(it, state) != Some(false)),
        false => compares.iter().any(|it| !is_on_key(&it) || holds(it, state) != Some(true)),
    };
    // The revision at which another client would have written, just before the transaction.
    let next = call.revision + i64::from(call.puts(call.succeeded).next().is_none());
    let created = |at| Some(Sample { create: Some(at), modified: at, version: 1, value: None });
    let with = |value| Some(Sample { create: None, modified: next, version: LATER_VERSION, value });
    match guard {
        Guard::Absent => {
            let is_safe = !may_write(created(2)) && !may_write(created(next));
            need(is_safe && may_write(None), || {
                format!("It must write only if {key} does not exist.")
            })
        }
        Guard::Unchanged => {
            need(!may_write(with(Some(b"!"))) && !may_write(with(Some(b"~"))), || {
                format!("Its condition would not notice that another client has changed {key}.")
            })
        }
        Guard::Token(token) => need(may_write(created(token)) && !may_write(created(next)), || {
            format!("Its condition does not check that {key} is the key of your token.")
        }),
    }
}

/// Evaluates a comparison as etcd does, on a key that may be absent. `None` means unknown.
fn holds(compare: &Compare, state: Option<Sample>) -> Option<bool> {
    let order = match (compare.target_union.as_ref()?, state) {
        (TargetUnion::Value(_), None) => return Some(false),
        (TargetUnion::Value(value), Some(state)) => state.value?.cmp(value),
        (TargetUnion::CreateRevision(other), Some(state)) => state.create?.cmp(other),
        (TargetUnion::ModRevision(other), Some(state)) => state.modified.cmp(other),
        (TargetUnion::Version(other), Some(state)) => state.version.cmp(other),
        (TargetUnion::Lease(_), _) => return None,
        (
            TargetUnion::CreateRevision(other)
            | TargetUnion::ModRevision(other)
            | TargetUnion::Version(other),
            None,
        ) => 0.cmp(other),
    };
    Some(match compare.result() {
        CompareResult::Equal => order == Ordering::Equal,
        CompareResult::NotEqual => order != Ordering::Equal,
        CompareResult::Less => order == Ordering::Less,
        CompareResult::Greater => order == Ordering::Greater,
    })
}
