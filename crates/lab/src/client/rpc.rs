//! etcd's client, with packets in place of gRPC.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use coracle_core::api::etcdserverpb::*;
use coracle_core::error::Error;
use coracle_core::platform::step::StepRuntime;
use coracle_ctl::client::{Client, Duplex, Effect, Replies, Reply, Requests, RpcError};
use coracle_ctl::environment::Credentials;
use futures_channel::mpsc;
use futures_util::{FutureExt, Stream, StreamExt};
use openraft_rt::AsyncRuntime;
use prost::Message;

use crate::protocol::{Body, Method, NodeNumber, Who};

/// gRPC's status code `Unavailable`.
const UNAVAILABLE: u32 = 14;
const INTERNAL: u32 = 13;
/// The error of a node without a process. The request was certainly not carried out.
pub const REFUSED: &str = "connection refused";
/// Pause before a refused connection is tried again.
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);

/// The client's end of the virtual network.
#[derive(Default)]
pub(super) struct Wire {
    pub(super) outgoing: VecDeque<(NodeNumber, Body)>,
    pub(super) calls: BTreeMap<u64, OpenCall>,
    pub(super) next_call: u64,
}

pub(super) struct OpenCall {
    pub(super) node: NodeNumber,
    /// The terminal's command that makes the call.
    pub(super) command: Option<u64>,
    replies: mpsc::UnboundedSender<Result<Vec<u8>, RpcError>>,
}

pub(super) type SharedWire = Rc<RefCell<Wire>>;

impl Wire {
    /// Receives a packet of `node`. Ignores it if its call is no longer open.
    pub(super) fn receive(&mut self, node: NodeNumber, body: Body) {
        match body {
            Body::RpcReply { call, data } => {
                if let Some(open) = self.calls.get(&call).filter(|open| open.node == node) {
                    // Fails if the caller has stopped waiting.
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

    /// Ends the calls to a node whose process has ended.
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
    ended: bool,
}

impl Call {
    /// Reserves a number for a call to `node`. The first request opens the call.
    fn new(wire: &SharedWire, node: NodeNumber, command: Option<u64>) -> Call {
        let (sender, replies) = mpsc::unbounded();
        let mut inner = wire.borrow_mut();
        inner.next_call += 1;
        let id = inner.next_call;
        inner.calls.insert(id, OpenCall { node, command, replies: sender });
        drop(inner);
        Call { wire: wire.clone(), node, id, replies, ended: false }
    }

    fn open(&self, method: Method, request: Vec<u8>, who: Option<&Who>) {
        let body = opening(self.id, method, request, who);
        self.wire.borrow_mut().outgoing.push_back((self.node, body));
    }
}

/// The packet that opens a call.
fn opening(call: u64, method: Method, data: Vec<u8>, who: Option<&Who>) -> Body {
    match who.cloned() {
        Some(who) => Body::RpcBy { call, method, data, who },
        None => Body::Rpc { call, method, data },
    }
}

impl Stream for Call {
    type Item = Result<Vec<u8>, RpcError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = self.replies.poll_next_unpin(context);
        self.ended |= matches!(next, Poll::Ready(None | Some(Err(_))));
        next
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let mut wire = self.wire.borrow_mut();
        if wire.calls.remove(&self.id).is_some() && !self.ended {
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
    who: Option<Who>,
    /// The command in the terminal that makes the calls.
    command: Option<u64>,
    /// The number of failed streams. Each failure makes the next stream begin at another node.
    failed_streams: Rc<Cell<usize>>,
}

/// Whether a node rejected the request because it is a learner. Another node may accept it.
fn is_of_learner(error: &RpcError) -> bool {
    error.is(Error::NotSupportedForLearner)
}

impl LabClient {
    /// `nodes` has at least one element.
    pub(super) fn new(wire: SharedWire, nodes: Vec<NodeNumber>) -> LabClient {
        LabClient { wire, nodes, who: None, command: None, failed_streams: Rc::default() }
    }

    /// The same client, for one command in the terminal.
    pub(super) fn of_command(self, command: u64) -> LabClient {
        LabClient { command: Some(command), ..self }
    }

    /// The same client, with a token. With a name and a password, it requests a token. Like etcd's
    /// client, it does not log in without a password, or while authentication is disabled.
    pub(super) async fn known_by(
        mut self,
        who: Option<Credentials>,
    ) -> Result<LabClient, RpcError> {
        self.who = match who {
            Some(Credentials::User(name, password)) if !name.is_empty() && !password.is_empty() => {
                let request = AuthenticateRequest { name, password }.encode_to_vec();
                match self.call(Effect::Writes, Method::Authenticate, request).await {
                    Ok(answer) => Some(Who::User(decode::<AuthenticateResponse>(answer)?.token)),
                    Err(error) if error.is(Error::AuthNotEnabled) => None,
                    Err(error) => return Err(error),
                }
            }
            Some(Credentials::Token(token)) => Some(Who::User(token)),
            _ => None,
        };
        Ok(self)
    }

    pub(super) fn is_operator(&self) -> bool {
        self.who == Some(Who::Operator)
    }

    /// The same client with the rights of the laboratory itself.
    pub(super) fn with_operators_rights(mut self) -> LabClient {
        self.who = Some(Who::Operator);
        self
    }

    /// The same client, which begins with another node.
    pub(super) fn beginning_with(&self, index: usize) -> LabClient {
        let mut nodes = self.nodes.clone();
        nodes.rotate_left(index % self.nodes.len());
        LabClient { nodes, failed_streams: Rc::default(), ..self.clone() }
    }

    /// Makes a unary call, and repeats it at the next node if that is safe. While it reaches no
    /// node, it continues until the caller's time limit, like gRPC.
    async fn call(
        &self,
        effect: Effect,
        method: Method,
        request: Vec<u8>,
    ) -> Result<Vec<u8>, RpcError> {
        loop {
            for (index, node) in self.nodes.iter().enumerate() {
                let error = match self.attempt(*node, method, request.clone()).await {
                    Ok(data) => return Ok(data),
                    Err(error) => error,
                };
                let refused = error.code == UNAVAILABLE && error.message == REFUSED;
                let unavailable = error.code == UNAVAILABLE && index + 1 < self.nodes.len();
                let learns = is_of_learner(&error) && index + 1 < self.nodes.len();
                let again = refused || learns || (effect == Effect::Reads && unavailable);
                if !again {
                    return Err(error);
                }
            }
            StepRuntime::sleep(RECONNECT_PAUSE).await;
        }
    }

    /// The metrics of the first node, as text.
    pub(super) async fn metrics(&self) -> Result<String, RpcError> {
        decode(self.attempt(self.nodes[0], Method::Metrics, Vec::new()).await?)
    }

    async fn attempt(
        &self,
        node: NodeNumber,
        method: Method,
        request: Vec<u8>,
    ) -> Result<Vec<u8>, RpcError> {
        let mut call = Call::new(&self.wire, node, self.command);
        call.open(method, request, self.who.as_ref());
        match call.next().await {
            Some(Ok(data)) => {
                // After the reply of a unary call, only the status follows.
                call.ended = true;
                Ok(data)
            }
            Some(Err(error)) => Err(error),
            None => {
                Err(RpcError { code: INTERNAL, message: "the call ended without a reply".into() })
            }
        }
    }

    fn duplex<Q: Message + 'static, A: Message + Default + 'static>(
        &self,
        method: Method,
    ) -> Duplex<Q, A> {
        let node = self.nodes[self.failed_streams.get() % self.nodes.len()];
        let call = Call::new(&self.wire, node, self.command);
        let requests = Sender {
            wire: self.wire.clone(),
            node: call.node,
            id: call.id,
            method,
            who: self.who.clone(),
            opened: RefCell::new(false),
        };
        let (failed, has_others) = (self.failed_streams.clone(), self.nodes.len() > 1);
        let replies = replies(call).map(move |reply| {
            reply.map_err(|error| {
                failed.set(failed.get() + 1);
                match has_others && is_of_learner(&error) {
                    // Callers open a stream again after `Unavailable`.
                    true => RpcError { code: UNAVAILABLE, ..error },
                    false => error,
                }
            })
        });
        Duplex { requests: Box::new(requests), replies: replies.boxed_local() }
    }
}

fn replies<A: Message + Default + 'static>(call: Call) -> Replies<A> {
    call.map(|reply| reply.and_then(decode)).boxed_local()
}

/// The requests of a stream; the first one opens the call.
struct Sender {
    wire: SharedWire,
    node: NodeNumber,
    id: u64,
    method: Method,
    who: Option<Who>,
    opened: RefCell<bool>,
}

impl<Q: Message> Requests<Q> for Sender {
    fn send(&self, request: Q) -> Result<(), RpcError> {
        let mut wire = self.wire.borrow_mut();
        if !wire.calls.contains_key(&self.id) {
            let message = "the stream has ended".to_owned();
            return Err(RpcError { code: UNAVAILABLE, message });
        }
        let (call, data) = (self.id, request.encode_to_vec());
        let body = match self.opened.replace(true) {
            false => opening(call, self.method, data, self.who.as_ref()),
            true => Body::RpcRequest { call, data },
        };
        wire.outgoing.push_back((self.node, body));
        Ok(())
    }
}

impl Drop for Sender {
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

    fn watch(&self) -> Duplex<WatchRequest, WatchResponse> {
        self.duplex(Method::Watch)
    }

    fn lease_keep_alive(&self) -> Duplex<LeaseKeepAliveRequest, LeaseKeepAliveResponse> {
        self.duplex(Method::LeaseKeepAlive)
    }

    fn snapshot(&self, request: SnapshotRequest) -> Replies<SnapshotResponse> {
        let call = Call::new(&self.wire, self.nodes[0], self.command);
        call.open(Method::Snapshot, request.encode_to_vec(), self.who.as_ref());
        replies(call)
    }
}
