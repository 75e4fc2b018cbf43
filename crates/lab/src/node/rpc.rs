//! etcd's RPCs, with packets in place of gRPC.
//!
//! The first request opens a call, others may follow, and [`Body::RpcEnd`] ends it. This module
//! decodes requests, passes them to the node, and encodes the answers.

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
use super::{LabNode, Shared};
use crate::client::REFUSED;
use crate::protocol::{Body, Method, NodeNumber, Who};

/// gRPC's status codes for errors of the transport.
const INVALID_ARGUMENT: u32 = 3;
const UNIMPLEMENTED_STREAM: u32 = 13;
pub(crate) const UNAVAILABLE: u32 = 14;

type Failure = (u32, String);

/// The open calls.
#[derive(Default)]
pub(super) struct Calls {
    /// By the client, and by the client's number for the call.
    open: BTreeMap<(NodeNumber, u64), Call>,
}

struct Call {
    requests: mpsc::UnboundedSender<Vec<u8>>,
    abort: AbortHandle,
}

/// The node's data about an open call.
#[derive(Clone)]
struct Replies {
    shared: Arc<Shared>,
    client: NodeNumber,
    call: u64,
}

impl Replies {
    fn send(&self, message: &impl Message) {
        self.send_encoded(message.encode_to_vec());
    }

    fn send_encoded(&self, data: Vec<u8>) {
        self.shared.send(self.client, Body::RpcReply { call: self.call, data });
    }

    fn end(&self, result: Result<(), Failure>) {
        self.shared.send(self.client, Body::RpcEnd { call: self.call, error: result.err() });
    }
}

impl Calls {
    /// Receives a client's packet. Without a `node`, it rejects the call like a closed port.
    pub(super) fn receive(
        &mut self,
        executor: &Executor,
        tag: Tag,
        shared: &Arc<Shared>,
        node: Option<&Arc<LabNode>>,
        client: NodeNumber,
        body: Body,
    ) {
        let (body, by) = match body {
            Body::RpcBy { call, method, data, who } => {
                let by = match who {
                    Who::User(token) => Caller::with_token(token),
                    Who::Operator => Caller::Internal,
                };
                (Body::Rpc { call, method, data }, by)
            }
            body => (body, Caller::anonymous()),
        };
        match body {
            Body::Rpc { call, method, data } => {
                let replies = Replies { shared: shared.clone(), client, call };
                let Some(node) = node.cloned() else {
                    return replies.end(Err((UNAVAILABLE, REFUSED.to_owned())));
                };
                let (requests, stream) = mpsc::unbounded();
                // This cannot fail, because the channel is new.
                let _ = requests.unbounded_send(data);
                let (abort, registration) = AbortHandle::new_pair();
                self.open.retain(|_, call| !call.abort.is_aborted() && !call.requests.is_closed());
                self.open.insert((client, call), Call { requests, abort });
                let mut work = Box::pin(async move {
                    let result = serve(node, &by, method, stream, &replies).await;

                    replies.end(result);
                });
                let shared = shared.clone();
                // Marks the node's events during this work as belonging to the call.
                let work = poll_fn(move |context| {
                    shared.lock().caller = Some((client, call));
                    let poll = work.as_mut().poll(context);
                    shared.lock().caller = None;
                    poll
                });
                executor.spawn(tag, async move {
                    // A cancelled call gets no answer.
                    let _ = Abortable::new(work, registration).await;
                });
            }
            Body::RpcRequest { call, data } => {
                if let Some(call) = self.open.get(&(client, call)) {
                    // Fails if the call has already ended.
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

    /// Tells clients with open calls that the node has stopped.
    pub(super) fn refuse_all(&mut self, shared: &Arc<Shared>) {
        for ((client, call), open) in std::mem::take(&mut self.open) {
            if !open.requests.is_closed() {
                let error = Some((UNAVAILABLE, "error reading from server: EOF".to_owned()));
                shared.send(client, Body::RpcEnd { call, error });
            }
        }
    }
}

fn decode<T: Message + Default>(data: Vec<u8>) -> Result<T, Failure> {
    T::decode(Bytes::from(data)).map_err(|error| (INVALID_ARGUMENT, error.to_string()))
}

fn failure(error: Error) -> Failure {
    (error.code() as u32, error.to_string())
}

/// Carries a call out until its end.
async fn serve(
    node: Arc<LabNode>,
    by: &Caller,
    method: Method,
    mut requests: mpsc::UnboundedReceiver<Vec<u8>>,
    replies: &Replies,
) -> Result<(), Failure> {
    check_learner(&node, method)?;
    match method {
        Method::Watch => return watch(node, by, requests, replies).await,
        Method::LeaseKeepAlive => return keep_alive(node, by, requests, replies).await,
        _ => {}
    }
    let first = requests.next().await;
    let data = first.ok_or((UNIMPLEMENTED_STREAM, "a call without a request".to_owned()))?;
    match method {
        Method::Range => {
            let request: RangeRequest = decode(data)?;
            if !request.serializable && node.reporter().is_learner() {
                return Err(failure(Error::NotSupportedForLearner));
            }
            replies.send(&node.range(by, request).await.map_err(failure)?);
        }
        Method::Snapshot => snapshot(node, by, data, replies).await?,
        Method::Metrics => {
            let sync_time = replies.shared.lock().sync_time;
            replies.send(&super::metrics::text(&node, sync_time));
        }
        _ => {
            let response = coracle_step_node::call(&node, by, method.name(), data.into()).await;
            replies.send_encoded(response.map_err(failure)?);
        }
    }
    Ok(())
}

/// Rejects the calls that a learner does not serve (W-07).
fn check_learner(node: &LabNode, method: Method) -> Result<(), Failure> {
    // `Metrics` stands in for an HTTP page, so the table of RPCs lacks it.
    let is_served = || {
        method == Method::Metrics
            || rpcs::find(method.name()).is_some_and(|rpc| rpc.properties.learners)
    };
    match node.reporter().is_learner() && !is_served() {
        true => Err(failure(Error::NotSupportedForLearner)),
        false => Ok(()),
    }
}

async fn watch(
    node: Arc<LabNode>,
    by: &Caller,
    mut requests: mpsc::UnboundedReceiver<Vec<u8>>,
    replies: &Replies,
) -> Result<(), Failure> {
    let mut watch = node.watch(by.clone()).await;
    let mut lost = Box::pin(node.leader_lost());
    let mut open = true;
    let pause = replies.shared.lock().watch_pause;
    let mut watchers = Watchers::new(replies.shared.clone(), replies.client, replies.call);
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
                Either::Right(((), _)) => return Err(failure(Error::NoLeader)),
            }
        };
        match event {
            Either::Left(Some(data)) => {
                let request = decode::<WatchRequest>(data)?;
                watchers.asked(&request);
                watch.request(request);
            }
            Either::Left(None) => open = false,
            Either::Right(Some(response)) => {
                watchers.answered(&response);
                replies.send(&response);
                if !pause.is_zero() {
                    StepRuntime::sleep(pause).await;
                }
            }
            Either::Right(None) => return Err(failure(Error::Stopped)),
        }
    }
}

async fn keep_alive(
    node: Arc<LabNode>,
    by: &Caller,
    mut requests: mpsc::UnboundedReceiver<Vec<u8>>,
    replies: &Replies,
) -> Result<(), Failure> {
    let mut renewals = node.keep_alive(by);
    loop {
        let request = async {
            let request = LeaseKeepAliveRequest::decode(Bytes::from(requests.next().await?));
            Some(request.map_err(|error| Error::Other(Code::InvalidArgument, error.to_string())))
        };
        match renewals.next(request).await.map_err(failure)? {
            KeepAliveStep::Read => {}
            KeepAliveStep::Answer(response) => replies.send(&response),
            KeepAliveStep::End => return Ok(()),
        }
    }
}

async fn snapshot(
    node: Arc<LabNode>,
    by: &Caller,
    data: Vec<u8>,
    replies: &Replies,
) -> Result<(), Failure> {
    let _: SnapshotRequest = decode(data)?;
    let mut snapshot = node.snapshot(by).await.map_err(failure)?;
    while let Some(blob) = snapshot.next().await {
        replies.send(&blob.map_err(failure)?);
    }
    Ok(())
}
