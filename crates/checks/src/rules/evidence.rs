//! Describes requests as the rows that prove a finding.

use coracle_api::etcdserverpb::{LeaseGrantRequest, RangeRequest};
use coracle_api::v3lockpb::LockRequest;
use serde::Serialize;

use super::copy_name;
use crate::history::{Call, Cause, Change, History, Watch};
use crate::keys::{KeyRange, shown_key, shown_value};
use crate::operations::{Intent, decode};
use crate::record::{Ending, Micros};

/// The sender of the writes that provoke races, and of expiries.
const TEST: &str = "the test";
const STORE: &str = "the store";

#[derive(Clone, Debug, Serialize)]
pub struct Row {
    #[serde(rename = "time_s", serialize_with = "crate::report::as_seconds")]
    pub at: Micros,
    pub from: String,
    /// The member's number, from 1.
    pub member: Option<usize>,
    pub request: String,
    pub revision: Option<i64>,
    pub result: String,
    /// Whether this request is the mistake.
    pub is_proof: bool,
    /// Whether the test has made this write to provoke the race.
    pub is_injected: bool,
}

impl Row {
    pub(super) fn of_call(history: &History, call: &Call) -> Row {
        let result = match (&call.response, &call.end) {
            (Some(answer), _) if answer.is_lost => "applied, but the test lost the response",
            (Some(_), _) => "ok",
            (None, Some((_, Ending::Failed(error)))) => error,
            (None, Some((_, Ending::Cancelled))) => "cancelled or timed out",
            (None, Some((_, Ending::Severed))) => "its connection was closed",
            (None, _) => "no response",
        };
        Row {
            at: call.response.as_ref().map_or(call.began, |answer| answer.at),
            from: copy_name(history, call.run),
            member: Some(call.member + 1),
            request: describe(call),
            revision: call.response.as_ref().map(|answer| answer.revision).filter(|it| *it > 0),
            result: result.to_owned(),
            is_proof: false,
            is_injected: false,
        }
    }

    pub(super) fn of_change(history: &History, change: &Change) -> Row {
        let key = shown_key(&change.key);
        let is_injected = history.rewrites.contains(&change.revision);
        let (from, result) = match (is_injected, history.expired_put(change)) {
            (true, _) => (TEST, "rewritten with its own value, to provoke the race"),
            (false, Some(_)) => (STORE, "its lease expired"),
            (false, None) => ("a client", "ok"),
        };
        let author = history.author(change).map(|call| Row::of_call(history, call));
        author.unwrap_or_else(|| Row {
            at: change.at,
            from: from.to_owned(),
            member: None,
            request: match &change.value {
                Some(value) => format!("put {key} {}", shown_value(value)),
                None => format!("del {key}"),
            },
            revision: Some(change.revision),
            result: result.to_owned(),
            is_proof: false,
            is_injected,
        })
    }

    pub(super) fn of_watch(history: &History, watch: &Watch) -> Row {
        let from = match watch.request.start_revision {
            0 => String::new(),
            revision => format!(" --rev={revision}"),
        };
        Row {
            at: watch.created,
            request: format!("watch {}{from}", watch.range),
            revision: Some(watch.start),
            result: "started".to_owned(),
            ..Row::of_call(history, &history.calls[watch.call])
        }
    }

    /// The end of a watch that its client has not cancelled.
    pub(super) fn of_failure(history: &History, watch: &Watch) -> Option<Row> {
        let end = watch.failure()?;
        let result = match &end.cause {
            Cause::Compacted => "cancelled: the revision has been compacted".to_owned(),
            Cause::Failed(error) => format!("failed: {error}"),
            Cause::Severed | Cause::Client => "its connection was closed".to_owned(),
        };
        Some(Row { at: end.at, revision: None, result, ..Row::of_watch(history, watch) })
    }

    pub(super) fn saying(self, result: impl Into<String>) -> Row {
        Row { result: result.into(), ..self }
    }

    pub(super) fn proving(self, result: impl Into<String>) -> Row {
        Row { is_proof: true, ..self.saying(result) }
    }
}

/// A call in the style of `etcdctl`.
fn describe(call: &Call) -> String {
    let lock = || decode::<LockRequest>(&call.request).map(|request| shown_key(&request.name));
    let get = |it: &RangeRequest| format!("get {}", KeyRange::new(&it.key, &it.range_end));
    let Intent { comparisons, reads, puts, deletions } = Intent::of(&call.method, &call.request);
    let written = puts.first().map(|put| &put.key);
    let puts = puts.iter().map(|it| match it.lease != 0 && !comparisons.is_empty() {
        // The value of a lock's key only identifies its holder.
        true => format!("put {}", shown_key(&it.key)),
        false => format!("put {} {}", shown_key(&it.key), shown_value(&it.value)),
    });
    let deletions = deletions.iter().map(|range| format!("del {range}"));
    let first = puts.chain(deletions).chain(reads.iter().map(get)).next();
    let described = match call.method.as_str() {
        "Txn" => Some(match (comparisons.first(), first) {
            (Some(it), Some(first)) if written == Some(&it.key) => format!("txn if …: {first}"),
            (Some(it), Some(first)) => format!("txn if {}: {first}", shown_key(&it.key)),
            (None, Some(first)) => format!("txn: {first}"),
            (_, None) => "txn".to_owned(),
        }),
        "RangeStream" => decode(&call.request).as_ref().map(get),
        "Lock" => lock().map(|name| format!("lock {name}")),
        "Campaign" => lock().map(|name| format!("elect {name}")),
        "LeaseGrant" => {
            decode(&call.request).map(|it: LeaseGrantRequest| format!("lease grant {}", it.ttl))
        }
        "LeaseKeepAlive" => Some("lease keep-alive".to_owned()),
        "LeaseRevoke" => Some("lease revoke".to_owned()),
        "Watch" => Some("watch".to_owned()),
        _ => first,
    };
    described.unwrap_or_else(|| call.method.clone())
}
