//! Reverse channels: sends requests to a peer that cannot be dialled, over the connection that this
//! peer has opened.
//!
//! As in etcd, two members can then work together if only one of them can open a connection: after
//! a mistyped `member update`, or behind a firewall that blocks one direction.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use coracle_core::api::coraclepb::{PeerRequest, PeerResponse};
use coracle_core::sync::Mutex;
use futures_util::future::BoxFuture;
use tokio::sync::mpsc;

use super::MAX_IN_FLIGHT;
use super::calls::OutgoingRequest;

/// The future response to a request, or `None` if this member has stopped.
type ResponseFuture = Option<BoxFuture<'static, PeerResponse>>;
/// Handles a request, given the ID of the requesting member.
type RequestHandler = Box<dyn Fn(u64, PeerRequest) -> ResponseFuture + Send + Sync>;

/// The reverse channels of one member, shared by its dialling and its accepting side.
#[derive(Clone, Default)]
pub(crate) struct ReverseChannels(Arc<ReverseState>);

#[derive(Default)]
struct ReverseState {
    handler: OnceLock<RequestHandler>,
    /// For each member, the request queue of the newest connection accepted from it.
    inbound_queues: Mutex<BTreeMap<u64, mpsc::Sender<OutgoingRequest>>>,
}

impl ReverseChannels {
    /// Sets the handler for requests that arrive on connections that this member opens from now on.
    /// Only the first call has an effect.
    pub(crate) fn set_handler(
        &self,
        handler: impl Fn(u64, PeerRequest) -> ResponseFuture + Send + Sync + 'static,
    ) {
        self.0.handler.get_or_init(|| Box::new(handler));
    }

    pub(super) fn has_handler(&self) -> bool {
        self.0.handler.get().is_some()
    }

    pub(super) fn handle(&self, from: u64, request: PeerRequest) -> ResponseFuture {
        self.0.handler.get()?(from, request)
    }

    /// Registers a connection that member `id` has opened; returns the requests to send on it.
    pub(super) fn register(&self, id: u64) -> mpsc::Receiver<OutgoingRequest> {
        let (queue, requests) = mpsc::channel(MAX_IN_FLIGHT);
        let mut accepted = self.0.inbound_queues.lock();
        accepted.retain(|_, queue| !queue.is_closed());
        accepted.insert(id, queue);
        requests
    }

    /// Sends `request` on the connection that member `id` has opened. Returns the request if there
    /// is no such connection, or if its queue is full.
    pub(super) fn send(&self, id: u64, request: OutgoingRequest) -> Option<OutgoingRequest> {
        match self.0.inbound_queues.lock().get(&id) {
            Some(queue) => queue.try_send(request).err().map(|rejected| rejected.into_inner()),
            None => Some(request),
        }
    }
}
