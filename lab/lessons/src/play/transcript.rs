//! The requests and responses of one command, decoded from its packets.

use bytes::Bytes;
use coracle_core::api::etcdserverpb::request_op::Request as Operation;
use coracle_core::api::etcdserverpb::response_op::Response as Outcome;
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::{
    LeaseGrantResponse, LeaseKeepAliveResponse, LeaseTimeToLiveResponse, PutRequest, RangeRequest,
    RangeResponse, RequestOp, ResponseHeader, TxnRequest, TxnResponse, WatchRequest, WatchResponse,
};
use coracle_core::api::messages::HeaderOnly;
use coracle_core::api::mvccpb::event::EventType;
use coracle_lab::protocol::CONNECTION_REFUSED;
use coracle_lab::protocol::queries::activity::KeyRange;
use coracle_lab::protocol::{Body, Method, Nanos, NodeNumber};

/// The maximum number of calls, and of watchers, in a transcript. The oldest are evicted first.
const CALLS_MAX: usize = 100;
/// The maximum number of events stored per watcher. Later events are only counted.
const EVENTS_MAX: usize = 200;
/// Event values are truncated to this length.
const VALUE_BYTES_MAX: usize = 256;
/// The gRPC status codes that leave a request's outcome unknown: `DeadlineExceeded` and
/// `Unavailable`.
const UNKNOWN_OUTCOME_CODES: [u32; 2] = [4, 14];
const NOT_FOUND: u32 = 5;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Transcript {
    pub(super) calls: Vec<Call>,
    pub(super) watchers: Vec<Watcher>,
    /// The lease that the command last granted or renewed.
    pub(super) lease: Option<LeaseResponse>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Call {
    number: u64,
    pub(super) node: NodeNumber,
    pub(super) method: Method,
    pub(super) started_at: Nanos,
    /// The time of the first response.
    pub(super) responded_at: Option<Nanos>,
    pub(super) error: Option<(u32, String)>,
    /// A `get`, `put` or `del` is stored as a transaction with one operation.
    pub(super) request: TxnRequest,
    pub(super) succeeded: bool,
    /// The results of the branch that was taken.
    pub(super) outcomes: Vec<Outcome>,
    /// The store's revision in the response.
    pub(super) revision: i64,
}

/// A watch opened by the command. The same `Watcher` is reused when the command reconnects.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Watcher {
    /// The number of the watch's call, and its watch ID on that stream once the node has created
    /// it.
    ids: (u64, Option<i64>),
    pub(super) node: NodeNumber,
    pub(super) range: KeyRange,
    /// The requested start revision, or 0 if none was given.
    pub(super) requested_revision: i64,
    /// The effective start revision, or 0 until the node has confirmed the watch.
    pub(super) start_revision: i64,
    /// The events received, each as `put KEY VALUE` or `del KEY`.
    pub(super) events: Vec<String>,
    pub(super) event_count: usize,
    pub(super) is_compacted: bool,
    /// The revision of the latest progress notification.
    pub(super) progress: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LeaseResponse {
    pub(super) id: i64,
    pub(super) ttl: i64,
    pub(super) at: Nanos,
    pub(super) is_grant: bool,
}

fn decode<T: prost::Message + Default>(data: &[u8]) -> T {
    T::decode(Bytes::copy_from_slice(data)).unwrap_or_default()
}

fn revision(header: Option<&ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

pub(super) fn key_range(key: &[u8], end: &[u8]) -> KeyRange {
    KeyRange { key: key.to_vec(), end: end.to_vec() }
}

fn no_response_error() -> (u32, String) {
    (UNKNOWN_OUTCOME_CODES[0], "no answer".to_owned())
}

fn push_bounded<T>(list: &mut Vec<T>, element: T) {
    if list.len() == CALLS_MAX {
        list.remove(0);
    }
    list.push(element);
}

impl Transcript {
    /// Adds a packet that the command has sent to `node`, or received from it.
    pub fn push(&mut self, node: NodeNumber, at: Nanos, body: &Body) {
        match body {
            Body::Rpc { call, method, data } | Body::RpcBy { call, method, data, .. } => {
                push_bounded(&mut self.calls, Call::new(*call, node, *method, at, data));
                self.on_request(*call, data);
            }
            Body::RpcRequest { call, data } => self.on_request(*call, data),
            Body::RpcReply { call, data } => self.on_response(*call, at, data),
            Body::RpcEnd { call, error: Some(error) } => self.fail_call(*call, error.clone()),
            Body::RpcCancel { call } => self.fail_call(*call, no_response_error()),
            _ => {}
        }
    }

    /// Records the command's exit. If it failed, its pending calls are marked as failed too,
    /// because a crashed node sends no error packet for them.
    pub fn record_exit(&mut self, code: i32) {
        for call in self.calls.iter_mut().filter(|call| code != 0 && call.responded_at.is_none()) {
            call.error.get_or_insert_with(no_response_error);
        }
    }

    /// Whether a unary request is still waiting for its response.
    pub(super) fn is_pending(&self) -> bool {
        self.calls
            .iter()
            .any(|call| !call.is_stream() && call.responded_at.is_none() && call.is_ok())
    }

    fn call_mut(&mut self, number: u64) -> Option<&mut Call> {
        self.calls.iter_mut().rfind(|call| call.number == number)
    }

    fn fail_call(&mut self, number: u64, error: (u32, String)) {
        if let Some(call) = self.call_mut(number).filter(|call| call.responded_at.is_none()) {
            call.error.get_or_insert(error);
        }
    }

    fn on_request(&mut self, number: u64, data: &[u8]) {
        let Some(call) = self.call_mut(number).filter(|call| call.method == Method::Watch) else {
            return;
        };
        let (node, request) = (call.node, decode::<WatchRequest>(data).request_union);
        let Some(RequestUnion::CreateRequest(create)) = request else { return };
        let (range, ids) = (key_range(&create.key, &create.range_end), (number, None));
        let is_former = |it: &&mut Watcher| it.range == range && it.ids.0 != number;
        match self.watchers.iter_mut().filter(|it| !it.is_compacted).find(is_former) {
            Some(former) => former.ids = ids,
            None => {
                let requested_revision = create.start_revision;
                push_bounded(
                    &mut self.watchers,
                    Watcher { ids, node, range, requested_revision, ..Watcher::default() },
                );
            }
        }
    }

    fn on_response(&mut self, number: u64, at: Nanos, data: &[u8]) {
        let Some(call) = self.call_mut(number) else { return };
        let (id, ttl) = match call.method {
            Method::LeaseGrant => {
                let LeaseGrantResponse { id, ttl, .. } = decode(data);
                (id, ttl)
            }
            Method::LeaseKeepAlive => {
                let LeaseKeepAliveResponse { id, ttl, .. } = decode(data);
                (id, if ttl > 0 { ttl } else { -1 })
            }
            Method::LeaseTimeToLive => (0, decode::<LeaseTimeToLiveResponse>(data).ttl),
            _ => (0, 0),
        };
        // etcd reports a missing lease with a normal response rather than an error.
        if ttl < 0 {
            return self.fail_call(number, (NOT_FOUND, "there is no such lease".to_owned()));
        }
        call.record_response(at, data);
        let method = call.method;
        if id != 0 {
            self.lease =
                Some(LeaseResponse { id, ttl, at, is_grant: method == Method::LeaseGrant });
        }
        if method == Method::Watch {
            self.on_watch_response(number, &decode(data));
        }
    }

    fn on_watch_response(&mut self, call: u64, response: &WatchResponse) {
        let revision = revision(response.header.as_ref());
        let mut of_call = self.watchers.iter_mut().filter(|watcher| watcher.ids.0 == call);
        if response.created {
            if let Some(watcher) = of_call.find(|watcher| watcher.ids.1.is_none()) {
                watcher.ids.1 = Some(response.watch_id);
                watcher.is_compacted |= response.compact_revision > 0;
                if watcher.start_revision == 0 {
                    watcher.start_revision = if watcher.requested_revision > 0 {
                        watcher.requested_revision
                    } else {
                        revision + 1
                    };
                }
            }
            return;
        }
        // Watch ID -1 addresses all watchers on the stream.
        let id = response.watch_id;
        for watcher in of_call.filter(|watcher| id == -1 || watcher.ids.1 == Some(id)) {
            watcher.is_compacted |= response.compact_revision > 0;
            if response.events.is_empty() && !response.canceled {
                watcher.progress = Some(revision);
            }
            watcher.event_count += response.events.len();
            for event in response.events.iter().take(EVENTS_MAX - watcher.events.len()) {
                let Some(kv) = &event.kv else { continue };
                let value = &kv.value[..kv.value.len().min(VALUE_BYTES_MAX)];
                let [key, value] = [&kv.key, value].map(String::from_utf8_lossy);
                watcher.events.push(match event.r#type() {
                    EventType::Put => format!("put {key} {value}"),
                    EventType::Delete => format!("del {key}"),
                });
            }
        }
    }
}

impl Call {
    fn new(number: u64, node: NodeNumber, method: Method, started_at: Nanos, data: &[u8]) -> Call {
        let one = |operation| TxnRequest {
            success: vec![RequestOp { request: Some(operation) }],
            ..TxnRequest::default()
        };
        let request = match method {
            Method::Range => one(Operation::RequestRange(decode(data))),
            Method::Put => one(Operation::RequestPut(decode(data))),
            Method::DeleteRange => one(Operation::RequestDeleteRange(decode(data))),
            Method::Txn => decode(data),
            _ => TxnRequest::default(),
        };
        let (responded_at, error, succeeded, outcomes) = (None, None, true, Vec::new());
        Call {
            number,
            node,
            method,
            started_at,
            responded_at,
            error,
            request,
            succeeded,
            outcomes,
            revision: 0,
        }
    }

    fn record_response(&mut self, at: Nanos, data: &[u8]) {
        self.responded_at.get_or_insert(at);
        self.outcomes = match self.method {
            Method::Range => vec![Outcome::ResponseRange(decode(data))],
            Method::Put => vec![Outcome::ResponsePut(decode(data))],
            Method::DeleteRange => vec![Outcome::ResponseDeleteRange(decode(data))],
            Method::Txn => {
                let response: TxnResponse = decode(data);
                self.succeeded = response.succeeded;
                response.responses.into_iter().filter_map(|it| it.response).collect()
            }
            _ => return,
        };
        self.revision = revision(decode::<HeaderOnly>(data).header.as_ref());
    }

    pub(super) fn is_stream(&self) -> bool {
        matches!(self.method, Method::Watch | Method::LeaseKeepAlive)
    }

    pub(super) fn is_ok(&self) -> bool {
        self.error.is_none()
    }

    /// Whether the connection was refused, so that the request never reached a node.
    pub(super) fn is_connection_refused(&self) -> bool {
        self.error.as_ref().is_some_and(|(_, text)| text == CONNECTION_REFUSED)
    }

    /// Whether the call failed with an unknown outcome, such as a timeout.
    pub(super) fn is_outcome_unknown(&self) -> bool {
        !self.is_connection_refused()
            && self.error.as_ref().is_some_and(|(code, _)| UNKNOWN_OUTCOME_CODES.contains(code))
    }

    /// The operations of a branch.
    pub(super) fn branch(&self, success: bool) -> impl Iterator<Item = &Operation> {
        let branch = if success { &self.request.success } else { &self.request.failure };
        branch.iter().filter_map(|operation| operation.request.as_ref())
    }

    pub(super) fn puts(&self, success: bool) -> impl Iterator<Item = &PutRequest> {
        self.branch(success).filter_map(|operation| match operation {
            Operation::RequestPut(put) => Some(put),
            _ => None,
        })
    }

    /// The operations that were executed, or would have been, each with its result.
    pub(super) fn operations(&self) -> impl Iterator<Item = (&Operation, Option<&Outcome>)> {
        let branch = self.branch(self.succeeded).enumerate();
        branch.map(|(ids, operation)| (operation, self.outcomes.get(ids)))
    }

    pub(super) fn gets(&self) -> impl Iterator<Item = (&RangeRequest, Option<&RangeResponse>)> {
        self.operations().filter_map(|operation| match operation {
            (Operation::RequestRange(get), Some(Outcome::ResponseRange(found))) => {
                Some((get, Some(found)))
            }
            (Operation::RequestRange(get), _) => Some((get, None)),
            _ => None,
        })
    }
}
