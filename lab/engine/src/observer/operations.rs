//! Records clients' reads and writes for the diagram, as input to [`crate::linearizability`].

use std::collections::VecDeque;

use coracle_core::api::etcdserverpb::request_op::Request;
use coracle_core::api::etcdserverpb::response_op::Response;
use coracle_core::api::etcdserverpb::{
    RangeRequest, RangeResponse, RequestOp, ResponseOp, TxnRequest,
};
use coracle_core::api::mvccpb::KeyValue;
use crc32c::crc32c;
use serde_json::{Value, json};

use super::activity::decode;
use super::diagram::millis;
use crate::describe::labels::{self, key_range};
use crate::linearizability::{Interval, KeyState, Operation, RangeSnapshot, check};
use crate::protocol::queries::activity::{Reply, RequestOrigin};
use crate::protocol::{ClientCall, Method, Nanos};

/// The number of operations that are kept. Checking them takes quadratic time.
const OPERATIONS_MAX: usize = 300;
/// The maximum number of keys that are checked in a range response.
const RANGE_KEYS_MAX: usize = 50;

#[derive(Default)]
pub(super) struct OperationHistory {
    operations: VecDeque<RecordedOperation>,
    omitted_count: u64,
}

struct RecordedOperation {
    caller: ClientCall,
    origin: RequestOrigin,
    label: String,
    /// The request, kept only until the call ends.
    request: Option<Request>,
    reply: Option<Reply>,
    operation: Operation,
}

impl OperationHistory {
    pub(super) fn on_request(
        &mut self,
        call: u64,
        origin: RequestOrigin,
        method: Method,
        data: &[u8],
    ) {
        let request = match method {
            Method::Range => Request::RequestRange(decode(data)),
            Method::Put => Request::RequestPut(decode(data)),
            Method::DeleteRange => Request::RequestDeleteRange(decode(data)),
            Method::Txn => Request::RequestTxn(decode(data)),
            _ => return,
        };
        let mut ranges = Vec::new();
        collect_writes(&request, None, 0, &mut ranges);
        let interval = Interval { started_at: origin.at, ended_at: Nanos::MAX, revision: 0 };
        let operation = Operation { interval, writes: !ranges.is_empty(), ranges };
        let whole = RequestOp { request: Some(request) };
        let label = match &whole.request {
            Some(Request::RequestTxn(TxnRequest { success, .. })) if !success.is_empty() => {
                format!("txn: {}", labels::format_operation(&success[0]))
            }
            Some(Request::RequestRange(get)) if get.serializable => {
                labels::format_operation(&whole) + " (serializable)"
            }
            _ => labels::format_operation(&whole),
        };
        if self.operations.len() == OPERATIONS_MAX {
            self.operations.pop_front();
            self.omitted_count += 1;
        }
        let (caller, request) = ((origin.client, call), whole.request);
        self.operations.push_back(RecordedOperation {
            caller,
            origin,
            label,
            request,
            reply: None,
            operation,
        });
    }

    /// Records the end of a call. `data` is its response, unless the reply is an error.
    pub(super) fn on_call_end(&mut self, caller: ClientCall, reply: &Reply, data: &[u8]) {
        let Some(it) = self.operations.iter_mut().rfind(|it| it.caller == caller) else { return };
        it.reply = Some(reply.clone());
        let Some(request) = it.request.take().filter(|_| !reply.is_error) else { return };
        let response = ResponseOp {
            response: Some(match request {
                Request::RequestRange(_) => Response::ResponseRange(decode(data)),
                Request::RequestPut(_) => Response::ResponsePut(decode(data)),
                Request::RequestDeleteRange(_) => Response::ResponseDeleteRange(decode(data)),
                Request::RequestTxn(_) => Response::ResponseTxn(decode(data)),
            }),
        };
        let (writes, mut ranges) = (response.has_written(), Vec::new());
        collect_writes(&request, response.response.as_ref(), reply.revision, &mut ranges);
        if !writes {
            collect_reads(&request, &response, &mut ranges);
        }
        let interval =
            Interval { started_at: it.origin.at, ended_at: reply.at, revision: reply.revision };
        it.operation = Operation { interval, writes, ranges };
    }

    /// The operations and their verdict, for `window.coracle.diagram`.
    pub(super) fn to_json(&self) -> Value {
        let one = |it: &RecordedOperation| {
            json!({
                "client": it.origin.client,
                "node": it.origin.node,
                "label": it.label,
                "writes": it.operation.writes,
                "begun_ms": millis(it.origin.at),
                "ended_ms": it.reply.as_ref().map(|reply| millis(reply.at)),
                "result": it.reply.as_ref().map(|reply| &reply.label),
                "revision": it.operation.interval.revision.to_string(),
            })
        };
        let operations: Vec<&Operation> = self.operations.iter().map(|it| &it.operation).collect();
        json!({
            "operations": self.operations.iter().map(one).collect::<Value>(),
            "omitted_operations": self.omitted_count,
            "verdict": check(&operations, self.omitted_count == 0),
        })
    }
}

fn branch_requests(txn: &TxnRequest, succeeded: bool) -> impl Iterator<Item = &Request> {
    let operations = if succeeded { &txn.success } else { &txn.failure };
    operations.iter().filter_map(|it| it.request.as_ref())
}

/// Adds the ranges that a request wrote or, if there is no response, all that it may have written.
fn collect_writes(
    request: &Request,
    response: Option<&Response>,
    mod_revision: i64,
    ranges: &mut Vec<RangeSnapshot>,
) {
    match (request, response) {
        (Request::RequestRange(_), _) => {}
        (Request::RequestPut(put), _) => {
            let value = (!put.ignore_value).then(|| crc32c(&put.value));
            let has_lease = put.lease != 0 || put.ignore_lease;
            let item = KeyState { key: put.key.to_vec(), value, mod_revision, has_lease };
            ranges.push(RangeSnapshot { range: key_range(&put.key, &[]), items: vec![item] });
        }
        (Request::RequestDeleteRange(del), _) => {
            ranges.push(RangeSnapshot {
                range: key_range(&del.key, &del.range_end),
                items: Vec::new(),
            });
        }
        (Request::RequestTxn(txn), Some(Response::ResponseTxn(done))) => {
            for (inner, answer) in branch_requests(txn, done.succeeded).zip(&done.responses) {
                collect_writes(inner, answer.response.as_ref(), mod_revision, ranges);
            }
        }
        (Request::RequestTxn(txn), _) => {
            for inner in branch_requests(txn, true).chain(branch_requests(txn, false)) {
                collect_writes(inner, None, mod_revision, ranges);
            }
        }
    }
}

/// Adds the ranges that a request read at the current revision.
fn collect_reads(request: &Request, response: &ResponseOp, ranges: &mut Vec<RangeSnapshot>) {
    match (request, &response.response) {
        (Request::RequestRange(get), Some(Response::ResponseRange(found))) if get.revision <= 0 => {
            collect_range(get, found, ranges)
        }
        (Request::RequestTxn(txn), Some(Response::ResponseTxn(done))) => {
            for (inner, answer) in branch_requests(txn, done.succeeded).zip(&done.responses) {
                collect_reads(inner, answer, ranges);
            }
        }
        _ => {}
    }
}

fn collect_range(get: &RangeRequest, found: &RangeResponse, ranges: &mut Vec<RangeSnapshot>) {
    let item = |kv: &KeyValue| KeyState {
        key: kv.key.to_vec(),
        value: (!get.keys_only).then(|| crc32c(&kv.value)),
        mod_revision: kv.mod_revision,
        has_lease: kv.lease != 0 || get.keys_only,
    };
    let items: Vec<KeyState> = found.kvs.iter().take(RANGE_KEYS_MAX).map(item).collect();
    if items.len() as i64 == found.count && items.is_sorted_by_key(|it| &it.key) {
        ranges.push(RangeSnapshot { range: key_range(&get.key, &get.range_end), items });
    } else {
        // The response may be incomplete, so a missing key does not prove that the key is absent.
        ranges.extend(
            items
                .into_iter()
                .map(|it| RangeSnapshot { range: key_range(&it.key, &[]), items: vec![it] }),
        );
    }
}
