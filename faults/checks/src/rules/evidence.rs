//! Formats requests as the rows of a finding's evidence table.

use coracle_api::etcdserverpb::{LeaseGrantRequest, RangeRequest};
use coracle_api::v3lockpb::LockRequest;
use serde::Serialize;

use super::copy_name;
use crate::history::{Call, Change, EndCause, History, LockTenure, Watch};
use crate::keys::{KeyRange, format_key, format_value};
use crate::operations::{RequestedOps, decode};
use crate::record::{CallOutcome, Micros};

/// The sender names shown in the evidence table for the supervisor's own writes and for lease
/// expiries.
const SENDER_TEST: &str = "the test";
const SENDER_STORE: &str = "the store";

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
    /// Whether this is the offending request.
    pub is_proof: bool,
    /// Whether the supervisor made this write to provoke the race.
    pub is_injected: bool,
}

impl Row {
    /// A row for something other than a request.
    pub(super) fn for_event(at: Micros, from: String, request: String) -> Row {
        let (member, revision, result, is_proof, is_injected) = Default::default();
        Row { at, from, member, request, revision, result, is_proof, is_injected }
    }

    pub(super) fn for_acquisition(history: &History, tenure: &LockTenure<'_>) -> Row {
        Row {
            at: tenure.from.at,
            from: copy_name(history, tenure.run),
            request: format!("lock {}", tenure.name()),
            revision: Some(tenure.from.revision),
            ..Row::for_change(history, tenure.key_put).with_result("acquired")
        }
    }

    pub(crate) fn for_call(history: &History, call: &Call) -> Row {
        let result = match (&call.response, &call.end) {
            (Some(response), _) if response.is_lost => "applied, but the test lost the response",
            (Some(response), _) if response.has_failed_comparison => "the comparison failed",
            (Some(_), _) => "ok",
            (None, Some((_, CallOutcome::Failed(error)))) => error,
            (None, Some((_, CallOutcome::Cancelled))) => "cancelled or timed out",
            (None, Some((_, CallOutcome::Severed))) => "its connection was closed",
            (None, _) => "no response",
        };
        Row {
            at: call.response.as_ref().map_or(call.began_at, |response| response.at),
            from: copy_name(history, call.run),
            member: Some(call.member + 1),
            request: format_as_etcdctl(call),
            revision: call.response.as_ref().map(|response| response.revision).filter(|it| *it > 0),
            result: result.to_owned(),
            is_proof: false,
            is_injected: false,
        }
    }

    pub(super) fn for_change(history: &History, change: &Change) -> Row {
        let key = format_key(&change.key);
        let is_injected = history.rewrites.contains(&change.revision);
        let (from, result) = match (is_injected, history.expired_put(change)) {
            (true, _) => (SENDER_TEST, "rewritten with its own value, to provoke the race"),
            (false, Some(_)) => (SENDER_STORE, "its lease expired"),
            (false, None) => ("a client", "ok"),
        };
        let writer = history.writer_of(change).map(|call| Row::for_call(history, call));
        writer.unwrap_or_else(|| Row {
            at: change.at,
            from: from.to_owned(),
            member: None,
            request: match &change.value {
                Some(value) => format!("put {key} {}", format_value(value)),
                None => format!("del {key}"),
            },
            revision: Some(change.revision),
            result: result.to_owned(),
            is_proof: false,
            is_injected,
        })
    }

    pub(super) fn for_watch(history: &History, watch: &Watch) -> Row {
        let from = match watch.request.start_revision {
            0 => String::new(),
            revision => format!(" --rev={revision}"),
        };
        Row {
            at: watch.created_at,
            request: format!("watch {}{from}", watch.range),
            revision: Some(watch.start_revision),
            result: "started".to_owned(),
            ..Row::for_call(history, &history.calls[watch.call])
        }
    }

    /// The row for a watch's failure; `None` if the watch is open or its client cancelled it.
    pub(super) fn for_failure(history: &History, watch: &Watch) -> Option<Row> {
        let end = watch.failure()?;
        let result = match &end.cause {
            EndCause::Compacted => "cancelled: the revision has been compacted".to_owned(),
            EndCause::Failed(error) => format!("failed: {error}"),
            EndCause::Severed | EndCause::Client => "its connection was closed".to_owned(),
        };
        Some(Row { at: end.at, revision: None, result, ..Row::for_watch(history, watch) })
    }

    pub(super) fn with_result(self, result: impl Into<String>) -> Row {
        Row { result: result.into(), ..self }
    }

    pub(super) fn into_proof(self, result: impl Into<String>) -> Row {
        Row { is_proof: true, ..self.with_result(result) }
    }
}

/// Formats a call as an `etcdctl` command.
fn format_as_etcdctl(call: &Call) -> String {
    let lock = || decode::<LockRequest>(&call.request).map(|request| format_key(&request.name));
    let get = |it: &RangeRequest| format!("get {}", KeyRange::new(&it.key, &it.range_end));
    let RequestedOps { comparisons, reads, puts, deletions } = call.requested();
    let written = puts.first().map(|put| &put.key);
    let puts = puts.iter().map(|it| match it.lease != 0 && !comparisons.is_empty() {
        // Omit the value of a lock key, which only identifies the holder.
        true => format!("put {}", format_key(&it.key)),
        false => format!("put {} {}", format_key(&it.key), format_value(&it.value)),
    });
    let deletions = deletions.iter().map(|range| format!("del {range}"));
    let first = puts.chain(deletions).chain(reads.iter().map(get)).next();
    let described = match call.method.as_str() {
        "Watch" => Some("watch".to_owned()),
        // The member has rejected the call before it read the request.
        _ if call.request.is_empty() => None,
        "Txn" => Some(match (comparisons.first(), first) {
            (Some(it), Some(first)) if written == Some(&it.key) => format!("txn if …: {first}"),
            (Some(it), Some(first)) => format!("txn if {}: {first}", format_key(&it.key)),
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
        _ => first,
    };
    described.unwrap_or_else(|| call.method.clone())
}
