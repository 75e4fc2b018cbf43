//! Requests against the direction of a connection, for a peer that cannot be dialled.
//!
//! As in etcd, two members can then work together if only one of them can open a connection: after
//! a mistyped `member update`, or behind a firewall that blocks one direction.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard, OnceLock};

use coracle_core::api::coraclepb::{PeerRequest, PeerResponse};
use coracle_core::sync::Mutex;
use futures_util::future::BoxFuture;
use tokio::sync::mpsc;

use super::MAX_IN_FLIGHT;
use super::calls::Outgoing;

/// The answer to a request; `None` if this member has stopped.
type Answering = Option<BoxFuture<'static, PeerResponse>>;
/// Receives the ID of the requesting member, and its request.
type Handler = Box<dyn Fn(u64, PeerRequest) -> Answering + Send + Sync>;

/// Shared by the dialling and the accepting side of one member.
#[derive(Clone, Default)]
pub(crate) struct Reverse(Arc<Shared>);

#[derive(Default)]
struct Shared {
    handler: OnceLock<Handler>,
    /// For each member, the queue of the newest connection that it has opened.
    accepted: Mutex<BTreeMap<u64, mpsc::Sender<Outgoing>>>,
}

impl Reverse {
    /// Answers the requests on connections that this member opens from now on. Only the first call
    /// has an effect.
    pub(crate) fn answer_with(
        &self,
        handler: impl Fn(u64, PeerRequest) -> Answering + Send + Sync + 'static,
    ) {
        self.0.handler.get_or_init(|| Box::new(handler));
    }

    pub(super) fn answers(&self) -> bool {
        self.0.handler.get().is_some()
    }

    pub(super) fn answer(&self, from: u64, request: PeerRequest) -> Answering {
        self.0.handler.get()?(from, request)
    }

    /// Registers a connection that member `id` has opened; returns the requests to send on it.
    pub(super) fn register(&self, id: u64) -> mpsc::Receiver<Outgoing> {
        let (queue, requests) = mpsc::channel(MAX_IN_FLIGHT);
        let mut accepted = self.accepted();
        accepted.retain(|_, queue| !queue.is_closed());
        accepted.insert(id, queue);
        requests
    }

    /// Sends `request` on the connection that member `id` has opened. Returns the request if there
    /// is no such connection, or if its queue is full.
    pub(super) fn send(&self, id: u64, request: Outgoing) -> Option<Outgoing> {
        match self.accepted().get(&id) {
            Some(queue) => queue.try_send(request).err().map(|refused| refused.into_inner()),
            None => Some(request),
        }
    }

    fn accepted(&self) -> MutexGuard<'_, BTreeMap<u64, mpsc::Sender<Outgoing>>> {
        self.0.accepted.lock()
    }
}
