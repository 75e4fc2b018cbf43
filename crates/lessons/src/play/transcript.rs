//! The requests and responses of one command, decoded from its packets.

use bytes::Bytes;
use coracle_core::api::etcdserverpb::request_op::Request as Operation;
use coracle_core::api::etcdserverpb::response_op::Response as Outcome;
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::{
    LeaseGrantResponse, LeaseKeepAliveResponse, LeaseTimeToLiveResponse, PutRequest, RangeRequest,
    RangeResponse, RequestOp, ResponseHeader, TxnRequest, TxnResponse, WatchRequest, WatchResponse,
};
use coracle_core::api::mvccpb::event::EventType;
use coracle_lab::REFUSED;
use coracle_lab::looks::activity::KeyRange;
use coracle_lab::protocol::{Body, Method, Nanos, NodeNumber};

/// The maximum number of calls and of watchers. Earlier ones are dropped.
const CALLS_MAX: usize = 100;
/// The maximum number of a watcher's events. Later ones are only counted.
const EVENTS_MAX: usize = 200;
/// Longer values of events are cut.
const VALUE_BYTES_MAX: usize = 256;
/// gRPC's status codes for a request whose fate is unknown: `DeadlineExceeded`, `Unavailable`.
const UNDECIDED: [u32; 2] = [4, 14];
const NOT_FOUND: u32 = 5;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Transcript {
    pub(super) calls: Vec<Call>,
    pub(super) watchers: Vec<Watcher>,
    /// The lease that it has granted or renewed last.
    pub(super) lease: Option<LeaseUse>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Call {
    number: u64,
    pub(super) node: NodeNumber,
    pub(super) method: Method,
    pub(super) begun: Nanos,
    /// The time of the first response.
    pub(super) answered: Option<Nanos>,
    pub(super) error: Option<(u32, String)>,
    /// A `get`, `put` or `del` is stored as a transaction with one operation.
    pub(super) request: TxnRequest,
    pub(super) succeeded: bool,
    /// The results of the branch that was taken.
    pub(super) outcomes: Vec<Outcome>,
    /// The store's revision in the response.
    pub(super) revision: i64,
}

/// A watch. It remains the same one when its command connects again.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Watcher {
    /// Its call, and its ID there after the node has created it.
    place: (u64, Option<i64>),
    pub(super) node: NodeNumber,
    pub(super) range: KeyRange,
    /// The revision that it has asked for, or 0.
    pub(super) asked: i64,
    /// Its first revision, or 0 until the node has told it.
    pub(super) start: i64,
    /// Each as `put KEY VALUE` or `del KEY`.
    pub(super) events: Vec<String>,
    pub(super) count: usize,
    pub(super) is_compacted: bool,
    /// The revision of the latest progress notice.
    pub(super) progress: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LeaseUse {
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

pub(super) fn range(key: &[u8], end: &[u8]) -> KeyRange {
    KeyRange { key: key.to_vec(), end: end.to_vec() }
}

fn no_answer() -> (u32, String) {
    (UNDECIDED[0], "no answer".to_owned())
}

fn push<T>(list: &mut Vec<T>, element: T) {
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
                push(&mut self.calls, Call::new(*call, node, *method, at, data));
                self.requested(*call, data);
            }
            Body::RpcRequest { call, data } => self.requested(*call, data),
            Body::RpcReply { call, data } => self.replied(*call, at, data),
            Body::RpcEnd { call, error: Some(error) } => self.fail(*call, error.clone()),
            Body::RpcCancel { call } => self.fail(*call, no_answer()),
            _ => {}
        }
    }

    /// Notes the end of the command. If it has failed, so have its calls without a response: when a
    /// node crashes, its calls end without a packet.
    pub fn end(&mut self, code: i32) {
        for call in self.calls.iter_mut().filter(|call| code != 0 && call.answered.is_none()) {
            call.error.get_or_insert_with(no_answer);
        }
    }

    /// Whether a request other than a stream waits for its response.
    pub(super) fn is_pending(&self) -> bool {
        self.calls.iter().any(|call| !call.is_stream() && call.answered.is_none() && call.is_ok())
    }

    fn call(&mut self, number: u64) -> Option<&mut Call> {
        self.calls.iter_mut().rfind(|call| call.number == number)
    }

    fn fail(&mut self, number: u64, error: (u32, String)) {
        if let Some(call) = self.call(number).filter(|call| call.answered.is_none()) {
            call.error.get_or_insert(error);
        }
    }

    fn requested(&mut self, number: u64, data: &[u8]) {
        let Some(call) = self.call(number).filter(|call| call.method == Method::Watch) else {
            return;
        };
        let (node, request) = (call.node, decode::<WatchRequest>(data).request_union);
        let Some(RequestUnion::CreateRequest(create)) = request else { return };
        let (range, place) = (range(&create.key, &create.range_end), (number, None));
        let is_former = |it: &&mut Watcher| it.range == range && it.place.0 != number;
        match self.watchers.iter_mut().filter(|it| !it.is_compacted).find(is_former) {
            Some(former) => former.place = place,
            None => {
                let asked = create.start_revision;
                push(
                    &mut self.watchers,
                    Watcher { place, node, range, asked, ..Watcher::default() },
                );
            }
        }
    }

    fn replied(&mut self, number: u64, at: Nanos, data: &[u8]) {
        let Some(call) = self.call(number) else { return };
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
        // etcd answers questions about a lease that does not exist without an error.
        if ttl < 0 {
            return self.fail(number, (NOT_FOUND, "there is no such lease".to_owned()));
        }
        call.answer(at, data);
        let method = call.method;
        if id != 0 {
            self.lease = Some(LeaseUse { id, ttl, at, is_grant: method == Method::LeaseGrant });
        }
        if method == Method::Watch {
            self.notified(number, &decode(data));
        }
    }

    fn notified(&mut self, call: u64, response: &WatchResponse) {
        let revision = revision(response.header.as_ref());
        let mut of_call = self.watchers.iter_mut().filter(|watcher| watcher.place.0 == call);
        if response.created {
            if let Some(watcher) = of_call.find(|watcher| watcher.place.1.is_none()) {
                watcher.place.1 = Some(response.watch_id);
                watcher.is_compacted |= response.compact_revision > 0;
                if watcher.start == 0 {
                    watcher.start = if watcher.asked > 0 { watcher.asked } else { revision + 1 };
                }
            }
            return;
        }
        // The ID -1 addresses all watchers of the stream.
        let id = response.watch_id;
        for watcher in of_call.filter(|watcher| id == -1 || watcher.place.1 == Some(id)) {
            watcher.is_compacted |= response.compact_revision > 0;
            if response.events.is_empty() && !response.canceled {
                watcher.progress = Some(revision);
            }
            watcher.count += response.events.len();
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
    fn new(number: u64, node: NodeNumber, method: Method, begun: Nanos, data: &[u8]) -> Call {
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
        let (answered, error, succeeded, outcomes) = (None, None, true, Vec::new());
        Call {
            number,
            node,
            method,
            begun,
            answered,
            error,
            request,
            succeeded,
            outcomes,
            revision: 0,
        }
    }

    fn answer(&mut self, at: Nanos, data: &[u8]) {
        self.answered.get_or_insert(at);
        // Each of these responses begins with a header.
        let header = |data| revision(decode::<HeaderOnly>(data).header.as_ref());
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
        self.revision = header(data);
    }

    pub(super) fn is_stream(&self) -> bool {
        matches!(self.method, Method::Watch | Method::LeaseKeepAlive)
    }

    pub(super) fn is_ok(&self) -> bool {
        self.error.is_none()
    }

    /// Whether it reached no process.
    pub(super) fn is_refused(&self) -> bool {
        self.error.as_ref().is_some_and(|(_, text)| text == REFUSED)
    }

    /// Whether it ended without a decision of the cluster.
    pub(super) fn is_undecided(&self) -> bool {
        !self.is_refused() && self.error.as_ref().is_some_and(|(code, _)| UNDECIDED.contains(code))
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

    /// The operations that were carried out, or would have been, each with its result.
    pub(super) fn operations(&self) -> impl Iterator<Item = (&Operation, Option<&Outcome>)> {
        let branch = self.branch(self.succeeded).enumerate();
        branch.map(|(place, operation)| (operation, self.outcomes.get(place)))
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

#[derive(Clone, PartialEq, prost::Message)]
struct HeaderOnly {
    #[prost(message, optional, tag = "1")]
    header: Option<ResponseHeader>,
}
