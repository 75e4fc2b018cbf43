//! Flattens the requests of the KV service, including nested transactions, into operations.

use bytes::Bytes;
use coracle_api::etcdserverpb::request_op::Request;
use coracle_api::etcdserverpb::response_op::Response;
use coracle_api::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RangeResponse, TxnRequest, TxnResponse,
};
use prost::Message;

use crate::keys::KeyRange;

pub fn decode<M: Message + Default>(bytes: &Bytes) -> Option<M> {
    M::decode(bytes.clone()).ok()
}

/// A KV operation that a call executed.
pub enum Operation {
    Read {
        request: RangeRequest,
        response: RangeResponse,
    },
    Put(PutRequest),
    /// A delete that removed at least one key.
    Delete(KeyRange),
}

/// The operations that a call of `method` has executed. Other services' calls have none.
pub fn executed_operations(method: &str, request: &Bytes, response: &Bytes) -> Vec<Operation> {
    let response = match method {
        "Range" => decode(response).map(Response::ResponseRange),
        "Put" => decode(response).map(Response::ResponsePut),
        "DeleteRange" => decode(response).map(Response::ResponseDeleteRange),
        "Txn" => decode(response).map(Response::ResponseTxn),
        _ => None,
    };
    let mut operations = Vec::new();
    if let Some((request, response)) = as_operation(method, request).zip(response) {
        flatten(request, response, &mut operations);
    }
    operations
}

fn as_operation(method: &str, request: &Bytes) -> Option<Request> {
    match method {
        "Range" => decode(request).map(Request::RequestRange),
        "Put" => decode(request).map(Request::RequestPut),
        "DeleteRange" => decode(request).map(Request::RequestDeleteRange),
        "Txn" => decode(request).map(Request::RequestTxn),
        _ => None,
    }
}

fn flatten(request: Request, response: Response, operations: &mut Vec<Operation>) {
    match (request, response) {
        (Request::RequestRange(request), Response::ResponseRange(response)) => {
            operations.push(Operation::Read { request, response });
        }
        (Request::RequestPut(put), _) => operations.push(Operation::Put(put)),
        (Request::RequestDeleteRange(request), Response::ResponseDeleteRange(response))
            if response.deleted > 0 =>
        {
            operations.push(Operation::Delete(KeyRange::new(&request.key, &request.range_end)));
        }
        (Request::RequestTxn(request), Response::ResponseTxn(response)) => {
            let TxnResponse { succeeded, responses, .. } = response;
            let branch = if succeeded { request.success } else { request.failure };
            for (request, response) in branch.into_iter().zip(responses) {
                if let Some((request, response)) = request.request.zip(response.response) {
                    flatten(request, response, operations);
                }
            }
        }
        _ => {}
    }
}

/// The operations that a call requests, across all branches of its transactions.
#[derive(Default)]
pub struct RequestedOps {
    pub comparisons: Vec<Compare>,
    pub reads: Vec<RangeRequest>,
    pub puts: Vec<PutRequest>,
    pub deletions: Vec<KeyRange>,
}

impl RequestedOps {
    pub fn from_request(method: &str, request: &Bytes) -> RequestedOps {
        let mut requested = RequestedOps::default();
        as_operation(method, request).into_iter().for_each(|request| requested.add(request));
        requested
    }

    fn add(&mut self, request: Request) {
        match request {
            Request::RequestRange(read) => self.reads.push(read),
            Request::RequestPut(put) => self.puts.push(put),
            Request::RequestDeleteRange(it) => {
                self.deletions.push(KeyRange::new(&it.key, &it.range_end));
            }
            Request::RequestTxn(TxnRequest { compare, success, failure }) => {
                self.comparisons.extend(compare);
                let operations = success.into_iter().chain(failure).filter_map(|it| it.request);
                operations.for_each(|operation| self.add(operation));
            }
        }
    }
}
