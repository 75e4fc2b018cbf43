//! Records clients' reads and writes for the diagram, in the form that
//! [`crate::linearizability`] judges.

use std::collections::VecDeque;

use coracle_core::api::etcdserverpb::request_op::Request;
use coracle_core::api::etcdserverpb::response_op::Response;
use coracle_core::api::etcdserverpb::{
    RangeRequest, RangeResponse, RequestOp, ResponseOp, TxnRequest,
};
use coracle_core::api::mvccpb::KeyValue;
use crc32c::crc32c;
use serde_json::{Value, json};

use super::activity::{decode, has_written};
use super::chart::millis;
use super::labels::{self, key_range};
use crate::linearizability::{Interval, Item, Operation, View, judge};
use crate::looks::activity::{Origin, Reply};
use crate::protocol::{ClientCall, Method, Nanos};

/// The number of operations that are kept. Judging them takes the square of it in steps.
const KEPT: usize = 300;
/// Of a longer list, only this number of keys is checked.
const ITEMS_MAX: usize = 50;

#[derive(Default)]
pub(super) struct Operations {
    all: VecDeque<Recorded>,
    omitted: u64,
}

struct Recorded {
    caller: ClientCall,
    origin: Origin,
    label: String,
    /// Until the call has ended.
    request: Option<Request>,
    reply: Option<Reply>,
    operation: Operation,
}

impl Operations {
    pub(super) fn asked(&mut self, call: u64, origin: Origin, method: Method, data: &[u8]) {
        let request = match method {
            Method::Range => Request::RequestRange(decode(data)),
            Method::Put => Request::RequestPut(decode(data)),
            Method::DeleteRange => Request::RequestDeleteRange(decode(data)),
            Method::Txn => Request::RequestTxn(decode(data)),
            _ => return,
        };
        let mut views = Vec::new();
        written(&request, None, 0, &mut views);
        let interval = Interval { started: origin.at, ended: Nanos::MAX, revision: 0 };
        let operation = Operation { interval, writes: !views.is_empty(), views };
        let whole = RequestOp { request: Some(request) };
        let label = match &whole.request {
            Some(Request::RequestTxn(TxnRequest { success, .. })) if !success.is_empty() => {
                format!("txn: {}", labels::operation(&success[0]))
            }
            Some(Request::RequestRange(get)) if get.serializable => {
                labels::operation(&whole) + " (serializable)"
            }
            _ => labels::operation(&whole),
        };
        if self.all.len() == KEPT {
            self.all.pop_front();
            self.omitted += 1;
        }
        let (caller, request) = ((origin.client, call), whole.request);
        self.all.push_back(Recorded { caller, origin, label, request, reply: None, operation });
    }

    /// Records the end of a call. `data` is its response, unless the reply is an error.
    pub(super) fn ended(&mut self, caller: ClientCall, reply: &Reply, data: &[u8]) {
        let Some(it) = self.all.iter_mut().rfind(|it| it.caller == caller) else { return };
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
        let (writes, mut views) = (has_written(&response), Vec::new());
        written(&request, response.response.as_ref(), reply.revision, &mut views);
        if !writes {
            read(&request, &response, &mut views);
        }
        let interval =
            Interval { started: it.origin.at, ended: reply.at, revision: reply.revision };
        it.operation = Operation { interval, writes, views };
    }

    /// The operations and their verdict, for `window.coracle.diagram`.
    pub(super) fn to_json(&self) -> Value {
        let one = |it: &Recorded| {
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
        let operations: Vec<&Operation> = self.all.iter().map(|it| &it.operation).collect();
        json!({
            "operations": self.all.iter().map(one).collect::<Value>(),
            "omitted_operations": self.omitted,
            "verdict": judge(&operations, self.omitted == 0),
        })
    }
}

fn branch(txn: &TxnRequest, succeeded: bool) -> impl Iterator<Item = &Request> {
    let operations = if succeeded { &txn.success } else { &txn.failure };
    operations.iter().filter_map(|it| it.request.as_ref())
}

/// Adds what a request has written, or without a response all that it may have written.
fn written(
    request: &Request,
    response: Option<&Response>,
    mod_revision: i64,
    views: &mut Vec<View>,
) {
    match (request, response) {
        (Request::RequestRange(_), _) => {}
        (Request::RequestPut(put), _) => {
            let value = (!put.ignore_value).then(|| crc32c(&put.value));
            let has_lease = put.lease != 0 || put.ignore_lease;
            let item = Item { key: put.key.to_vec(), value, mod_revision, has_lease };
            views.push(View { range: key_range(&put.key, &[]), items: vec![item] });
        }
        (Request::RequestDeleteRange(del), _) => {
            views.push(View { range: key_range(&del.key, &del.range_end), items: Vec::new() });
        }
        (Request::RequestTxn(txn), Some(Response::ResponseTxn(done))) => {
            for (inner, answer) in branch(txn, done.succeeded).zip(&done.responses) {
                written(inner, answer.response.as_ref(), mod_revision, views);
            }
        }
        (Request::RequestTxn(txn), _) => {
            for inner in branch(txn, true).chain(branch(txn, false)) {
                written(inner, None, mod_revision, views);
            }
        }
    }
}

/// Adds what a request has read of the present keys.
fn read(request: &Request, response: &ResponseOp, views: &mut Vec<View>) {
    match (request, &response.response) {
        (Request::RequestRange(get), Some(Response::ResponseRange(found))) if get.revision <= 0 => {
            list(get, found, views)
        }
        (Request::RequestTxn(txn), Some(Response::ResponseTxn(done))) => {
            for (inner, answer) in branch(txn, done.succeeded).zip(&done.responses) {
                read(inner, answer, views);
            }
        }
        _ => {}
    }
}

fn list(get: &RangeRequest, found: &RangeResponse, views: &mut Vec<View>) {
    let item = |kv: &KeyValue| Item {
        key: kv.key.to_vec(),
        value: (!get.keys_only).then(|| crc32c(&kv.value)),
        mod_revision: kv.mod_revision,
        has_lease: kv.lease != 0 || get.keys_only,
    };
    let items: Vec<Item> = found.kvs.iter().take(ITEMS_MAX).map(item).collect();
    if items.len() as i64 == found.count && items.is_sorted_by_key(|it| &it.key) {
        views.push(View { range: key_range(&get.key, &get.range_end), items });
    } else {
        // The answer says nothing about the keys that it lacks.
        views.extend(
            items.into_iter().map(|it| View { range: key_range(&it.key, &[]), items: vec![it] }),
        );
    }
}
