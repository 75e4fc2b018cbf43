//! Serves etcd's RPCs over packets on the virtual network instead of gRPC.
//!
//! The first request opens a call, further requests may follow, and [`Body::RpcEnd`] closes it.
//! This module decodes requests, passes them to the node, and encodes the responses.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;

use bytes::Bytes;
use coracle_core::api::etcdserverpb::{
    LeaseKeepAliveRequest, RangeRequest, SnapshotRequest, WatchRequest,
};
use coracle_core::auth::Caller;
use coracle_core::error::{Code, Error};
use coracle_core::node::KeepAliveStep;
use coracle_core::platform::step::{Executor, StepRuntime, Tag};
use coracle_core::rpcs;
use futures_channel::mpsc;
use futures_util::StreamExt;
use futures_util::future::{AbortHandle, Abortable, Either, select};
use openraft_rt::AsyncRuntime;
use prost::Message;

use super::watchers::Watchers;
use super::{LabNode, SharedState};
use crate::protocol::{Body, CONNECTION_REFUSED, ClientIdentity, Method, NodeNumber};

/// gRPC's status codes for errors of the transport.
const INVALID_ARGUMENT: u32 = 3;
const INTERNAL: u32 = 13;
pub(crate) const UNAVAILABLE: u32 = 14;

type RpcStatus = (u32, String);

/// The open calls.
#[derive(Default)]
pub(super) struct OpenCalls {
    /// The open calls, by client and call ID.
    open: BTreeMap<(NodeNumber, u64), Call>,
}

struct Call {
    requests: mpsc::UnboundedSender<Vec<u8>>,
    abort: AbortHandle,
}

/// Sends the responses of one open call.
#[derive(Clone)]
struct Responder {
    shared: Arc<SharedState>,
    client: NodeNumber,
    call: u64,
}

impl Responder {
    fn send(&self, message: &impl Message) {
        self.send_encoded(message.encode_to_vec());
    }

    fn send_encoded(&self, data: Vec<u8>) {
        self.shared.send(self.client, Body::RpcReply { call: self.call, data });
    }

    fn end(&self, result: Result<(), RpcStatus>) {
        self.shared.send(self.client, Body::RpcEnd { call: self.call, error: result.err() });
    }
}

impl OpenCalls {
    /// Handles a client's packet. If `node` is `None`, the call fails with "connection refused".
    pub(super) fn receive(
        &mut self,
        executor: &Executor,
        tag: Tag,
        shared: &Arc<SharedState>,
        node: Option<&Arc<LabNode>>,
        client: NodeNumber,
        body: Body,
    ) {
        let (body, caller) = match body {
            Body::RpcBy { call, method, data, who: identity } => {
                let caller = match identity {
                    ClientIdentity::User(token) => Caller::with_token(token),
                    ClientIdentity::Operator => Caller::Internal,
                };
                (Body::Rpc { call, method, data }, caller)
            }
            body => (body, Caller::anonymous()),
        };
        match body {
            Body::Rpc { call, method, data } => {
                let responder = Responder { shared: shared.clone(), client, call };
                let Some(node) = node.cloned() else {
                    return responder.end(Err((UNAVAILABLE, CONNECTION_REFUSED.to_owned())));
                };
                let (requests, stream) = mpsc::unbounded();
                // This cannot fail, because the channel is new.
                let _ = requests.unbounded_send(data);
                let (abort, registration) = AbortHandle::new_pair();
                self.open.retain(|_, call| !call.abort.is_aborted() && !call.requests.is_closed());
                self.open.insert((client, call), Call { requests, abort });
                let mut work = Box::pin(async move {
                    let result = serve(node, &caller, method, stream, &responder).await;

                    responder.end(result);
                });
                let shared = shared.clone();
                // Attribute the node's events to this call while its future is being polled.
                let work = poll_fn(move |context| {
                    shared.lock().caller = Some((client, call));
                    let poll = work.as_mut().poll(context);
                    shared.lock().caller = None;
                    poll
                });
                executor.spawn(tag, async move {
                    // A cancelled call gets no response.
                    let _ = Abortable::new(work, registration).await;
                });
            }
            Body::RpcRequest { call, data } => {
                if let Some(call) = self.open.get(&(client, call)) {
                    // The send fails only if the call has already finished, which is harmless.
                    let _ = call.requests.unbounded_send(data);
                }
            }
            Body::RpcHalfClose { call } => {
                if let Some(call) = self.open.get(&(client, call)) {
                    call.requests.close_channel();
                }
            }
            Body::RpcCancel { call } => {
                if let Some(call) = self.open.remove(&(client, call)) {
                    call.abort.abort();
                }
            }
            _ => {}
        }
    }

    /// Fails all open calls, because the node has stopped.
    pub(super) fn fail_all(&mut self, shared: &Arc<SharedState>) {
        for ((client, call), open) in std::mem::take(&mut self.open) {
            if !open.requests.is_closed() {
                let error = Some((UNAVAILABLE, "error reading from server: EOF".to_owned()));
                shared.send(client, Body::RpcEnd { call, error });
            }
        }
    }
}

fn decode<T: Message + Default>(data: Vec<u8>) -> Result<T, RpcStatus> {
    T::decode(Bytes::from(data)).map_err(|error| (INVALID_ARGUMENT, error.to_string()))
}

fn to_status(error: Error) -> RpcStatus {
    (error.code() as u32, error.to_string())
}

/// Serves a call until it ends.
async fn serve(
    node: Arc<LabNode>,
    caller: &Caller,
    method: Method,
    mut requests: mpsc::UnboundedReceiver<Vec<u8>>,
    responder: &Responder,
) -> Result<(), RpcStatus> {
    check_learner(&node, method)?;
    match method {
        Method::Watch => return watch(node, caller, requests, responder).await,
        Method::LeaseKeepAlive => return keep_alive(node, caller, requests, responder).await,
        _ => {}
    }
    let first = requests.next().await;
    let data = first.ok_or((INTERNAL, "a call without a request".to_owned()))?;
    match method {
        Method::Range => {
            let request: RangeRequest = decode(data)?;
            if !request.serializable && node.reporter().is_learner() {
                return Err(to_status(Error::NotSupportedForLearner));
            }
            responder.send(&node.range(caller, request).await.map_err(to_status)?);
        }
        Method::Snapshot => snapshot(node, caller, data, responder).await?,
        Method::Health if !node.has_leader() => return Err(to_status(Error::NoLeader)),
        Method::Health => responder.send(&()),
        Method::Metrics => {
            let sync_time = responder.shared.lock().sync_time;
            responder.send(&super::metrics::render(&node, sync_time));
        }
        _ => {
            let response = coracle_step_node::call(&node, caller, method.name(), data.into()).await;
            responder.send_encoded(response.map_err(to_status)?);
        }
    }
    Ok(())
}

/// Rejects the calls that a learner does not serve (W-07).
fn check_learner(node: &LabNode, method: Method) -> Result<(), RpcStatus> {
    // `Metrics` simulates an HTTP endpoint, so it is not in the table of RPCs.
    let is_served = || {
        method == Method::Metrics
            || rpcs::find(method.name()).is_some_and(|rpc| rpc.properties.learners)
    };
    match node.reporter().is_learner() && !is_served() {
        true => Err(to_status(Error::NotSupportedForLearner)),
        false => Ok(()),
    }
}

async fn watch(
    node: Arc<LabNode>,
    caller: &Caller,
    mut requests: mpsc::UnboundedReceiver<Vec<u8>>,
    responder: &Responder,
) -> Result<(), RpcStatus> {
    let mut watch = node.watch(caller.clone()).await;
    let mut lost = Box::pin(node.leader_lost());
    let mut open = true;
    let pause = responder.shared.lock().watch_read_delay;
    let mut watchers = Watchers::new(responder.shared.clone(), responder.client, responder.call);
    loop {
        let event = {
            let request = async {
                match open {
                    true => requests.next().await,
                    false => std::future::pending().await,
                }
            };
            let either = select(Box::pin(request), Box::pin(watch.next()));
            match select(either, lost.as_mut()).await {
                Either::Left((Either::Left((request, _)), _)) => Either::Left(request),
                Either::Left((Either::Right((response, _)), _)) => Either::Right(response),
                Either::Right(((), _)) => return Err(to_status(Error::NoLeader)),
            }
        };
        match event {
            Either::Left(Some(data)) => {
                let request = decode::<WatchRequest>(data)?;
                watchers.on_request(&request);
                watch.request(request);
            }
            Either::Left(None) => open = false,
            Either::Right(Some(response)) => {
                watchers.on_response(&response);
                responder.send(&response);
                if !pause.is_zero() {
                    StepRuntime::sleep(pause).await;
                }
            }
            Either::Right(None) => return Err(to_status(Error::Stopped)),
        }
    }
}

async fn keep_alive(
    node: Arc<LabNode>,
    caller: &Caller,
    mut requests: mpsc::UnboundedReceiver<Vec<u8>>,
    responder: &Responder,
) -> Result<(), RpcStatus> {
    let mut renewals = node.keep_alive(caller);
    loop {
        let request = async {
            let request = LeaseKeepAliveRequest::decode(Bytes::from(requests.next().await?));
            Some(request.map_err(|error| Error::Other(Code::InvalidArgument, error.to_string())))
        };
        match renewals.next(request).await.map_err(to_status)? {
            KeepAliveStep::RequestRead => {}
            KeepAliveStep::Respond(response) => responder.send(&response),
            KeepAliveStep::End => return Ok(()),
        }
    }
}

async fn snapshot(
    node: Arc<LabNode>,
    caller: &Caller,
    data: Vec<u8>,
    responder: &Responder,
) -> Result<(), RpcStatus> {
    let _: SnapshotRequest = decode(data)?;
    let mut snapshot = node.snapshot(caller).await.map_err(to_status)?;
    while let Some(blob) = snapshot.next().await {
        responder.send(&blob.map_err(to_status)?);
    }
    Ok(())
}
