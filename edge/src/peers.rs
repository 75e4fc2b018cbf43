//! Transport to the other members, which are other objects. The host routes messages by member
//! number.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_core::api::coraclepb::peer_request::Request;
use coracle_core::api::coraclepb::{PeerRequest, PeerResponse};
use coracle_core::cluster::MemberIdentity;
use coracle_core::platform::step::StepRuntime;
use coracle_core::platform::{PeerTarget, Transport, TransportError};
use coracle_core::sync::Mutex;
use coracle_gateway::metrics::PeerCounts;
use futures_channel::oneshot;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use openraft_rt::AsyncRuntime;
use prost::Message;

use crate::outbox::{Outbox, Output};

/// The peer URL of member `number`. It is only a name; nothing listens there.
pub(crate) fn peer_url(number: u32) -> String {
    format!("http://member-{number}:2380")
}

fn member_number(url: &str) -> Option<u32> {
    url.strip_prefix("http://member-")?.strip_suffix(":2380")?.parse().ok()
}

/// A message from one member to another.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PeerEnvelope {
    /// The IDs of the sender and of its cluster; 0 if the sender does not know them yet.
    #[prost(fixed64, tag = "1")]
    pub(crate) member_id: u64,
    #[prost(fixed64, tag = "2")]
    pub(crate) cluster_id: u64,
    #[prost(oneof = "Content", tags = "3, 4, 6, 7, 8, 10, 11")]
    pub(crate) content: Option<Content>,
}

/// The payload of a peer message: a request of the node, whose response is a [`PeerResponse`]; a
/// step of the restore with this ID ([`crate::restore`]), whose response is an error message or
/// empty; or a notice.
#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum Content {
    #[prost(message, tag = "3")]
    Request(PeerRequest),
    #[prost(message, tag = "4")]
    Piece(SnapshotChunk),
    /// Up to 0.7.0, this step had the tags 5 and 9.
    #[prost(message, tag = "11")]
    Prepare(Preparation),
    #[prost(fixed64, tag = "6")]
    Adopt(u64),
    #[prost(fixed64, tag = "7")]
    Forget(u64),
    /// A memory pressure notice: the sender has reached its memory allowance ([`crate::isolate`]).
    #[prost(message, tag = "8")]
    Crowded(()),
    /// An empty member's request for the cluster token ([`crate::cluster_token`]).
    #[prost(message, tag = "10")]
    ClusterToken(()),
}

/// What a member needs to convert the snapshot of a restore.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Preparation {
    #[prost(fixed64, tag = "1")]
    pub(crate) restoration: u64,
    /// The operator's `bump-revision`.
    #[prost(uint64, optional, tag = "2")]
    pub(crate) bump: Option<u64>,
    /// The revision of the state that is replaced.
    #[prost(int64, tag = "3")]
    pub(crate) highest_revision: i64,
}

/// A chunk of the snapshot that is being restored.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct SnapshotChunk {
    #[prost(fixed64, tag = "1")]
    pub(crate) restoration: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) offset: u64,
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) data: Bytes,
}

/// Sends messages to other members. Clones share their state.
#[derive(Clone)]
pub(crate) struct Peers(Arc<State>);

struct State {
    outbox: Outbox,
    identity: Shared<oneshot::Receiver<MemberIdentity>>,
    pending: Mutex<PendingResponses>,
    /// Traffic counters, by the peer's member ID.
    counts: Mutex<BTreeMap<u64, PeerCounts>>,
}

#[derive(Default)]
struct PendingResponses {
    last_message_id: u64,
    senders: BTreeMap<u64, oneshot::Sender<Vec<u8>>>,
}

impl Peers {
    /// Creates the transport. `identity` resolves to this member's identity once it is known.
    pub(crate) fn new(outbox: Outbox, identity: oneshot::Receiver<MemberIdentity>) -> Peers {
        let (pending, counts) = Default::default();
        Peers(Arc::new(State { outbox, identity: identity.shared(), pending, counts }))
    }

    /// Receives the response to `message`, or `None` if the host could not deliver it.
    pub(crate) fn on_response(&self, message: u64, data: Option<Vec<u8>>) {
        let sender = self.0.pending.lock().senders.remove(&message);
        if let (Some(sender), Some(data)) = (sender, data) {
            // Fails if the node has stopped waiting.
            let _ = sender.send(data);
        }
    }

    /// The traffic counters for member `id`.
    pub(crate) fn counts(&self, id: u64) -> PeerCounts {
        self.0.counts.lock().get(&id).copied().unwrap_or_default()
    }

    pub(crate) fn update_counts(&self, id: u64, change: impl FnOnce(&mut PeerCounts)) {
        change(self.0.counts.lock().entry(id).or_default());
    }

    /// Sends `content` to the member with the number `to`, and returns the encoded response.
    pub(crate) async fn send(
        &self,
        to: u32,
        content: Content,
        limit: Duration,
    ) -> Result<Vec<u8>, TransportError> {
        let ended = || TransportError::Broken("the member's object ended".to_owned());
        let response = async {
            // A member that does not know its cluster ID yet may only request the cluster token or
            // the member list.
            let identity = match &content {
                Content::ClusterToken(()) => None,
                Content::Request(request) if is_allowed_from_any_cluster(request) => {
                    self.0.identity.peek().and_then(|identity| identity.as_ref().ok()).copied()
                }
                _ => Some(self.0.identity.clone().await.map_err(|_| ended())?),
            };
            let (member_id, cluster_id) =
                identity.map_or((0, 0), |identity| (identity.member_id, identity.cluster_id));
            let envelope = PeerEnvelope { member_id, cluster_id, content: Some(content) };
            self.deliver(to, envelope.encode_to_vec()).await.map_err(|_| ended())
        };
        StepRuntime::timeout(limit, response).await.unwrap_or(Err(TransportError::Timeout(limit)))
    }

    /// Sends a step of a restore without waiting for the response.
    pub(crate) fn notify(&self, to: u32, content: Content) {
        let envelope = PeerEnvelope { content: Some(content), ..PeerEnvelope::default() };
        drop(self.deliver(to, envelope.encode_to_vec()));
    }

    fn deliver(&self, to: u32, data: Vec<u8>) -> oneshot::Receiver<Vec<u8>> {
        let (sender, response) = oneshot::channel();
        let mut pending = self.0.pending.lock();
        // Remove the calls that timed out, whose receivers were dropped.
        pending.senders.retain(|_, sender| !sender.is_canceled());
        pending.last_message_id += 1;
        let message = pending.last_message_id;
        pending.senders.insert(message, sender);
        self.0.outbox.push(Output::ToPeer { message, to, data });
        response
    }

    async fn request(
        &self,
        target: PeerTarget,
        request: PeerRequest,
        limit: Duration,
    ) -> Result<PeerResponse, TransportError> {
        let Some(to) = target.urls.iter().find_map(|url| member_number(url)) else {
            let text = format!("no member at {}", target.urls.join(", "));
            return Err(TransportError::Unreachable(text));
        };
        let bytes = request.encoded_len() as u64;
        let response = self.send(to, Content::Request(request), limit).await;
        self.update_counts(target.id, |counts| {
            counts.sent += bytes;
            counts.received += response.as_ref().map_or(0, |data| data.len() as u64);
            counts.disconnects += u64::from(counts.active && response.is_err());
            counts.active = response.is_ok();
        });
        let response = PeerResponse::decode(Bytes::from(response?));
        response.map_err(|error| {
            self.update_counts(target.id, |counts| counts.receive_failures += 1);
            TransportError::Broken(error.to_string())
        })
    }
}

impl Transport for Peers {
    fn call(
        &self,
        target: PeerTarget,
        request: PeerRequest,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<PeerResponse, TransportError>> {
        let peers = self.clone();
        Box::pin(async move { peers.request(target, request, timeout).await })
    }
}

/// Whether this request is accepted even if the sender's cluster ID is different or unknown.
pub(crate) fn is_allowed_from_any_cluster(request: &PeerRequest) -> bool {
    matches!(request.request, Some(Request::Members(_)))
}
