//! Checks the learner's writes and transactions against a goal.
//!
//! A transaction's comparisons are not matched against a stored solution. Instead, they are
//! evaluated on hypothetical states in which another client has interfered, and must prevent the
//! write in each.

use std::cmp::Ordering;

use coracle_core::api::etcdserverpb::Compare;
use coracle_core::api::etcdserverpb::compare::{CompareResult, TargetUnion};
use coracle_core::api::etcdserverpb::request_op::Request as Operation;
use coracle_core::api::etcdserverpb::response_op::Response as Outcome;
use coracle_lab::protocol::Method;

use super::mismatch::{CheckResult, Mismatch, abbreviate, first_match, pluralize, require};
use super::transcript::{Call, key_range};
use crate::condition::{Guard, Txn, Write, matches, matches_any};

/// A version higher than that of any key in a lesson.
const HIGH_VERSION: i64 = 1_000;

pub(super) fn check_write(expected: &Write, call: &Call) -> CheckResult {
    first_match(call.puts(call.succeeded).map(|put| {
        require(matches_any(&expected.key, &put.key), || {
            format!("This goal is about {}.", expected.key.join(" or ").replace('*', "…"))
        })?;
        let is_excluded = expected.not_value.iter().any(|pattern| matches(pattern, &put.value));
        require(matches_any(&expected.value, &put.value) && !is_excluded, || {
            "This is not the value that the goal needs.".into()
        })?;
        require(!expected.lease || put.lease != 0, || "The key is not attached to a lease.".into())
    }))
}

pub(super) fn check_delete(patterns: &[String], call: &Call) -> CheckResult {
    first_match(call.operations().filter_map(|operation| {
        let (Operation::RequestDeleteRange(del), outcome) = operation else { return None };
        let range = key_range(&del.key, &del.range_end);
        let is_covered = |pattern: &String| {
            matches(pattern, &del.key) || range.contains(pattern.replace('*', "0").as_bytes())
        };
        let has_deleted =
            !matches!(outcome, Some(Outcome::ResponseDeleteRange(it)) if it.deleted == 0);
        Some(require(has_deleted && patterns.iter().any(is_covered), || {
            format!("This goal needs the deletion of {}.", patterns[0].replace('*', "…"))
        }))
    }))
}

pub(super) fn check_txn(expected: &Txn, call: &Call) -> CheckResult {
    if call.method != Method::Txn {
        let is_write = call.puts(true).next().is_some();
        require(!is_write, || "This goal needs a transaction, not a plain put.".into())?;
        return Err(Mismatch::Goal);
    }
    if let Some(key) = &expected.compares {
        let is_compared = call.request.compare.iter().any(|it| it.key == key.as_bytes());
        require(is_compared, || format!("It has no condition on {key}."))?;
    }
    // Writes are usually in the success branch, but inverted comparisons are valid too.
    let mut branches = [true, false];
    branches.sort_by_key(|success| call.puts(*success).next().is_none());
    first_match(branches.map(|success| check_branch(expected, call, success)))
}

fn check_branch(expected: &Txn, call: &Call, success: bool) -> CheckResult {
    for (key, values) in &expected.writes {
        let put = call.puts(success).find(|put| put.key == key.as_bytes());
        let put = put.ok_or_else(|| Mismatch::Request(format!("It does not put {key}.")))?;
        require(matches_any(values, &put.value), || {
            format!("{} is not the value that {key} needs.", abbreviate(&put.value))
        })?;
    }
    let puts = call.puts(success).count();
    require(puts >= expected.puts, || {
        format!("It puts {}; the goal needs {}.", pluralize(puts, "key"), expected.puts)
    })?;
    for (key, guard) in &expected.guards {
        check_guard(call, success, key, *guard)?;
    }
    let is_taken = call.succeeded == success;
    require(!call.is_ok() || is_taken != expected.refused, || match is_taken {
        true => "This goal needs a transaction whose condition no longer holds.".into(),
        false => "Its conditions do not match the store's current state.".into(),
    })
}

/// A hypothetical state of an existing key. A field that is `None` has whatever value the
/// transaction expects.
#[derive(Clone, Copy)]
struct KeyState {
    create_revision: Option<i64>,
    mod_revision: i64,
    version: i64,
    value: Option<&'static [u8]>,
}

fn check_guard(call: &Call, success: bool, key: &str, guard: Guard) -> CheckResult {
    let is_on_key = |compare: &&Compare| compare.key == key.as_bytes();
    let compares = &call.request.compare;
    require(compares.iter().any(|it| is_on_key(&it)), || format!("It has no condition on {key}."))?;
    // Whether the branch can be taken with the key in `state`, assuming that the comparisons on
    // other keys allow it.
    let may_write = |state: Option<KeyState>| match success {
        true => compares.iter().filter(is_on_key).all(|it| eval_compare(it, state) != Some(false)),
        false => compares.iter().any(|it| !is_on_key(&it) || eval_compare(it, state) != Some(true)),
    };
    // The revision at which another client would have written, just before the transaction.
    let next = call.revision + i64::from(call.puts(call.succeeded).next().is_none());
    let created = |at| {
        Some(KeyState { create_revision: Some(at), mod_revision: at, version: 1, value: None })
    };
    let with = |value| {
        Some(KeyState { create_revision: None, mod_revision: next, version: HIGH_VERSION, value })
    };
    match guard {
        Guard::Absent => {
            let is_safe = !may_write(created(2)) && !may_write(created(next));
            require(is_safe && may_write(None), || {
                format!("It must write only if {key} does not exist.")
            })
        }
        Guard::Unchanged => {
            require(!may_write(with(Some(b"!"))) && !may_write(with(Some(b"~"))), || {
                format!("Its condition would not notice that another client has changed {key}.")
            })
        }
        Guard::Token(token) => {
            require(may_write(created(token)) && !may_write(created(next)), || {
                format!("Its condition does not check that {key} is the key of your token.")
            })
        }
    }
}

/// Evaluates a comparison as etcd does, on a key that may be absent. `None` means unknown.
fn eval_compare(compare: &Compare, state: Option<KeyState>) -> Option<bool> {
    let order = match (compare.target_union.as_ref()?, state) {
        (TargetUnion::Value(_), None) => return Some(false),
        (TargetUnion::Value(value), Some(state)) => state.value?.cmp(value),
        (TargetUnion::CreateRevision(other), Some(state)) => state.create_revision?.cmp(other),
        (TargetUnion::ModRevision(other), Some(state)) => state.mod_revision.cmp(other),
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
