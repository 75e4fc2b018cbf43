//! An etcd client that sends packets on the virtual network instead of using gRPC.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use coracle_core::api::etcdserverpb::*;
use coracle_core::error::Error;
use coracle_core::platform::SplitMix64;
use coracle_core::platform::step::StepRuntime;
use coracle_ctl::client::{
    BidiStream, Client, Effect, Reply, ReplyStream, RequestSender, RpcError,
};
use coracle_ctl::environment::Credentials;
use futures_channel::mpsc;
use futures_util::{FutureExt, Stream, StreamExt, TryFutureExt};
use openraft_rt::AsyncRuntime;
use prost::Message;

use crate::protocol::{Body, CONNECTION_REFUSED, ClientIdentity, Method, NodeNumber};

/// gRPC's status code `Unavailable`.
const UNAVAILABLE: u32 = 14;
const INTERNAL: u32 = 13;
/// The delay before a refused connection is retried.
const RECONNECT_DELAY: Duration = Duration::from_millis(100);

/// The client's end of the virtual network.
#[derive(Default)]
pub(super) struct Wire {
    pub(super) outgoing: VecDeque<(NodeNumber, Body)>,
    pub(super) calls: BTreeMap<u64, OpenCall>,
    pub(super) next_call: u64,
}

pub(super) struct OpenCall {
    pub(super) node: NodeNumber,
    /// The ID of the terminal command that made the call.
    pub(super) command: Option<u64>,
    replies: mpsc::UnboundedSender<Result<Vec<u8>, RpcError>>,
}

pub(super) type SharedWire = Rc<RefCell<Wire>>;

impl Wire {
    /// Handles a packet from `node`. Ignores the packet if its call is no longer open.
    pub(super) fn receive(&mut self, node: NodeNumber, body: Body) {
        match body {
            Body::RpcReply { call, data } => {
                if let Some(open) = self.calls.get(&call).filter(|open| open.node == node) {
                    // The send fails only if the caller has dropped the receiver, which is
                    // harmless.
                    let _ = open.replies.unbounded_send(Ok(data));
                }
            }
            Body::RpcEnd { call, error } => {
                if let Some(open) = self.calls.remove(&call)
                    && let Some((code, message)) = error
                {
                    let _ = open.replies.unbounded_send(Err(RpcError { code, message }));
                }
            }
            _ => {}
        }
    }

    /// Fails the open calls to a node whose process has exited.
    pub(super) fn disconnect(&mut self, node: NodeNumber) {
        let lost: Vec<u64> =
            self.calls.iter().filter(|(_, open)| open.node == node).map(|(id, _)| *id).collect();
        for call in lost {
            let error = Some((UNAVAILABLE, "error reading from server: EOF".to_owned()));
            self.receive(node, Body::RpcEnd { call, error });
        }
    }
}

/// An open call. Dropping it cancels the call.
struct Call {
    wire: SharedWire,
    node: NodeNumber,
    id: u64,
    replies: mpsc::UnboundedReceiver<Result<Vec<u8>, RpcError>>,
    is_finished: bool,
}

impl Call {
    /// Allocates an ID for a call to `node`. The first request opens the call.
    fn new(wire: &SharedWire, node: NodeNumber, command: Option<u64>) -> Call {
        let (sender, replies) = mpsc::unbounded();
        let mut inner = wire.borrow_mut();
        inner.next_call += 1;
        let id = inner.next_call;
        inner.calls.insert(id, OpenCall { node, command, replies: sender });
        drop(inner);
        Call { wire: wire.clone(), node, id, replies, is_finished: false }
    }

    fn open(&self, method: Method, request: Vec<u8>, identity: Option<&ClientIdentity>) {
        let body = opening_packet(self.id, method, request, identity);
        self.wire.borrow_mut().outgoing.push_back((self.node, body));
    }
}

/// The packet that opens a call.
fn opening_packet(
    call: u64,
    method: Method,
    data: Vec<u8>,
    identity: Option<&ClientIdentity>,
) -> Body {
    match identity.cloned() {
        Some(identity) => Body::RpcBy { call, method, data, who: identity },
        None => Body::Rpc { call, method, data },
    }
}

impl Stream for Call {
    type Item = Result<Vec<u8>, RpcError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = self.replies.poll_next_unpin(context);
        self.is_finished |= matches!(next, Poll::Ready(None | Some(Err(_))));
        next
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let mut wire = self.wire.borrow_mut();
        if wire.calls.remove(&self.id).is_some() && !self.is_finished {
            wire.outgoing.push_back((self.node, Body::RpcCancel { call: self.id }));
        }
    }
}

fn decode<T: Message + Default>(data: Vec<u8>) -> Result<T, RpcError> {
    let decoded = T::decode(Bytes::from(data));
    decoded.map_err(|error| RpcError { code: INTERNAL, message: error.to_string() })
}

/// A client of one or more nodes.
#[derive(Clone)]
pub(super) struct LabClient {
    wire: SharedWire,
    nodes: Vec<NodeNumber>,
    identity: Option<ClientIdentity>,
    /// The ID of the terminal command that makes the calls.
    command: Option<u64>,
    /// The number of failed streams. After each failure, the next stream uses another node.
    failed_streams: Rc<Cell<usize>>,
    lease_ids: Option<LeaseIds>,
    /// Whether the caller handles failures itself, so that a refused connection is not retried.
    is_pinned: bool,
}

/// The IDs for the leases of one command or simulated client. The client chooses them, so that
/// they depend neither on the node that grants them nor on its random numbers: later commands of a
/// saved run contain them.
pub(super) type LeaseIds = Rc<RefCell<SplitMix64>>;

/// Whether a node rejected the request because it is a learner. Another node may accept it.
fn is_learner_error(error: &RpcError) -> bool {
    error.is(Error::NotSupportedForLearner)
}

impl LabClient {
    /// Creates a client. `nodes` must not be empty.
    pub(super) fn new(wire: SharedWire, nodes: Vec<NodeNumber>) -> LabClient {
        LabClient {
            wire,
            nodes,
            identity: None,
            command: None,
            failed_streams: Rc::default(),
            lease_ids: None,
            is_pinned: false,
        }
    }

    pub(super) fn with_lease_ids(self, lease_ids: LeaseIds) -> LabClient {
        LabClient { lease_ids: Some(lease_ids), ..self }
    }

    /// Sets the ID in an encoded `LeaseGrantRequest`, unless it has one.
    fn choose_lease_id(&self, encoded: Vec<u8>) -> Result<Vec<u8>, RpcError> {
        let mut request: LeaseGrantRequest = decode(encoded)?;
        if let (0, Some(ids)) = (request.id, &self.lease_ids) {
            request.id = (ids.borrow_mut().next_u64() >> 1).cast_signed();
        }
        Ok(request.encode_to_vec())
    }

    /// Attributes the client's calls to a terminal command.
    pub(super) fn for_command(self, command: u64) -> LabClient {
        LabClient { command: Some(command), ..self }
    }

    /// Returns a client that sends an auth token. Given a user name and a password, it first logs
    /// in to obtain the token. Like etcd's client, it does not log in without a password, or while
    /// authentication is disabled.
    pub(super) async fn authenticate(
        mut self,
        identity: Option<Credentials>,
    ) -> Result<LabClient, RpcError> {
        self.identity = match identity {
            Some(Credentials::User(name, password)) if !name.is_empty() && !password.is_empty() => {
                let request = AuthenticateRequest { name, password }.encode_to_vec();
                match self.call(Effect::Writes, Method::Authenticate, request).await {
                    Ok(response) => {
                        Some(ClientIdentity::User(decode::<AuthenticateResponse>(response)?.token))
                    }
                    Err(error) if error.is(Error::AuthNotEnabled) => None,
                    Err(error) => return Err(error),
                }
            }
            Some(Credentials::Token(token)) => Some(ClientIdentity::User(token)),
            _ => None,
        };
        Ok(self)
    }

    /// Returns a client with the privileges of the laboratory's operator.
    pub(super) fn with_operator_identity(mut self) -> LabClient {
        self.identity = Some(ClientIdentity::Operator);
        self
    }

    /// Returns a copy of the client that tries the node at `index` first.
    pub(super) fn starting_at(&self, index: usize) -> LabClient {
        let mut nodes = self.nodes.clone();
        nodes.rotate_left(index % self.nodes.len());
        LabClient { nodes, failed_streams: Rc::default(), ..self.clone() }
    }

    /// Makes a unary call, and retries it on the next node if that is safe. While no node is
    /// reachable, it keeps retrying until the caller's deadline, like gRPC.
    async fn call(
        &self,
        effect: Effect,
        method: Method,
        mut request: Vec<u8>,
    ) -> Result<Vec<u8>, RpcError> {
        if method == Method::LeaseGrant {
            request = self.choose_lease_id(request)?;
        }
        loop {
            for (index, node) in self.nodes.iter().enumerate() {
                let error = match self.call_node(*node, method, request.clone()).await {
                    Ok(data) => return Ok(data),
                    Err(error) => error,
                };
                let refused = error.code == UNAVAILABLE && error.message == CONNECTION_REFUSED;
                let unavailable = error.code == UNAVAILABLE && index + 1 < self.nodes.len();
                let is_learner = is_learner_error(&error) && index + 1 < self.nodes.len();
                let should_retry =
                    refused || is_learner || (effect == Effect::Reads && unavailable);
                if !should_retry || self.is_pinned {
                    return Err(error);
                }
            }
            StepRuntime::sleep(RECONNECT_DELAY).await;
        }
    }

    /// The metrics of the first node, as text.
    pub(super) async fn metrics(&self) -> Result<String, RpcError> {
        decode(self.call_node(self.nodes[0], Method::Metrics, Vec::new()).await?)
    }

    async fn call_node(
        &self,
        node: NodeNumber,
        method: Method,
        request: Vec<u8>,
    ) -> Result<Vec<u8>, RpcError> {
        let mut call = Call::new(&self.wire, node, self.command);
        call.open(method, request, self.identity.as_ref());
        match call.next().await {
            Some(Ok(data)) => {
                // After the reply of a unary call, only the status follows.
                call.is_finished = true;
                Ok(data)
            }
            Some(Err(error)) => Err(error),
            None => {
                Err(RpcError { code: INTERNAL, message: "the call ended without a reply".into() })
            }
        }
    }

    fn open_bidi_stream<Q: Message + 'static, A: Message + Default + 'static>(
        &self,
        method: Method,
    ) -> BidiStream<Q, A> {
        let node = self.nodes[self.failed_streams.get() % self.nodes.len()];
        let call = Call::new(&self.wire, node, self.command);
        let requests = LabRequestSender {
            wire: self.wire.clone(),
            node: call.node,
            id: call.id,
            method,
            identity: self.identity.clone(),
            opened: RefCell::new(false),
        };
        let (failed, has_others) = (self.failed_streams.clone(), self.nodes.len() > 1);
        let replies = decode_replies(call).map(move |reply| {
            reply.map_err(|error| {
                failed.set(failed.get() + 1);
                match has_others && is_learner_error(&error) {
                    // Callers reopen a stream after `Unavailable`.
                    true => RpcError { code: UNAVAILABLE, ..error },
                    false => error,
                }
            })
        });
        BidiStream { requests: Box::new(requests), replies: replies.boxed_local() }
    }
}

fn decode_replies<A: Message + Default + 'static>(call: Call) -> ReplyStream<A> {
    call.map(|reply| reply.and_then(decode)).boxed_local()
}

/// The request half of a stream. The first request opens the call.
struct LabRequestSender {
    wire: SharedWire,
    node: NodeNumber,
    id: u64,
    method: Method,
    identity: Option<ClientIdentity>,
    opened: RefCell<bool>,
}

impl<Q: Message> RequestSender<Q> for LabRequestSender {
    fn send(&self, request: Q) -> Result<(), RpcError> {
        let mut wire = self.wire.borrow_mut();
        if !wire.calls.contains_key(&self.id) {
            let message = "the stream has ended".to_owned();
            return Err(RpcError { code: UNAVAILABLE, message });
        }
        let (call, data) = (self.id, request.encode_to_vec());
        let body = match self.opened.replace(true) {
            false => opening_packet(call, self.method, data, self.identity.as_ref()),
            true => Body::RpcRequest { call, data },
        };
        wire.outgoing.push_back((self.node, body));
        Ok(())
    }
}

impl Drop for LabRequestSender {
    fn drop(&mut self) {
        let mut wire = self.wire.borrow_mut();
        if wire.calls.contains_key(&self.id) {
            wire.outgoing.push_back((self.node, Body::RpcHalfClose { call: self.id }));
        }
    }
}

macro_rules! unary {
    ($($method:ident $rpc:ident $effect:ident $request:ident $reply:ident;)*) => {$(
        fn $method(&self, message: $request) -> Reply<'_, $reply> {
            let call = self.call(Effect::$effect, Method::$rpc, message.encode_to_vec());
            call.boxed_local().map(|data| decode(data?)).boxed_local()
        }
    )*};
}

impl Client for LabClient {
    coracle_ctl::unary_calls!(unary);

    fn watch(&self) -> BidiStream<WatchRequest, WatchResponse> {
        self.open_bidi_stream(Method::Watch)
    }

    fn lease_keep_alive(&self) -> BidiStream<LeaseKeepAliveRequest, LeaseKeepAliveResponse> {
        self.open_bidi_stream(Method::LeaseKeepAlive)
    }

    fn ping(&self) -> Reply<'_, ()> {
        self.call_node(self.nodes[0], Method::Health, Vec::new()).map_ok(drop).boxed_local()
    }

    fn disable_failover(&mut self) {
        self.nodes.truncate(1);
        self.is_pinned = true;
    }

    fn snapshot(&self, request: SnapshotRequest) -> ReplyStream<SnapshotResponse> {
        let call = Call::new(&self.wire, self.nodes[0], self.command);
        call.open(Method::Snapshot, request.encode_to_vec(), self.identity.as_ref());
        decode_replies(call)
    }
}
