//! The peer listener: accepts connections from other members and serves their requests.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_core::api::coraclepb::{Hello, Members, PeerRequest, PeerResponse};
use coracle_core::api::coraclepb::{peer_request::Request, peer_response::Response};
use coracle_core::raft::PeerError;
use coracle_net::socket::{AcceptedSocket, AsyncListener, Stream};
use coracle_net::tls::Acceptor;
use futures_util::FutureExt;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::calls::{InFlightCalls, OutgoingRequest, send_response};
use super::frame::{self, FrameKind, FrameReader, MAX_FRAME_BYTES, MAX_HELLO_BYTES};
use super::http_endpoints;
use super::peer_auth::{Handshake, PeerAuth, is_between_members};
use super::status::ConnectionEnds;
use super::traffic::{PeerTraffic, TrafficCounters};
use super::unidentified::UnidentifiedSlot;
use super::{
    HANDSHAKE_TIMEOUT, HELLO_TIMEOUT, HandshakeThread, MAX_IN_FLIGHT, RecentCallers,
    ReverseChannels, TransportIdentity, UNKNOWN_PEER_IDLE_TIMEOUT, build_hello, check_hello,
    configure_socket, is_other_cluster,
};
use crate::system::socket::{Socket, log_handshake_failure, run_flushing};

/// Backoff after a failed `accept`, because file descriptors do not become available immediately.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Accepts peer connections on behalf of the member `identity`.
pub(crate) struct PeerListener<H, K, V, P> {
    pub(crate) identity: TransportIdentity,
    /// Handles a request, given the ID of the requesting member (0 if that member does not know its
    /// ID yet).
    pub(crate) handler: H,
    /// Returns whether the local member table has a member with the given ID.
    pub(crate) is_member: K,
    /// Returns the cluster's current protocol version.
    pub(crate) protocol: P,
    /// Returns the body of `/version`.
    pub(crate) version: V,
    /// The TLS acceptor, or `None` for plaintext connections.
    pub(crate) tls: Option<Arc<Acceptor>>,
    pub(crate) handshakes: HandshakeThread,
    pub(crate) traffic: TrafficCounters,
    pub(crate) reverse_channels: ReverseChannels,
    pub(crate) auth: PeerAuth,
    /// Records which members dial this process. Used only while `identity` is zero.
    pub(crate) callers: RecentCallers,
    pub(crate) stopping: CancellationToken,
}

struct Hellos {
    ours: Hello,
    theirs: Hello,
}

impl<H, K, V, P, F> PeerListener<H, K, V, P>
where
    P: Fn() -> u32 + Send + Sync + 'static,
    K: Fn(u64) -> bool + Send + Sync + 'static,
    V: Fn() -> String + Send + Sync + 'static,
    H: Fn(u64, PeerRequest) -> F + Send + Sync + 'static,
    F: Future<Output = PeerResponse> + Send + 'static,
{
    /// Serves `listener` until `stopping` is cancelled. No input from a peer can terminate the
    /// loop.
    pub(crate) async fn serve(self, listener: AsyncListener) {
        let shared = Arc::new(self);
        let next = async || {
            let stream = listener.accept().await?;
            Ok::<_, io::Error>((UnidentifiedSlot::acquire().await, stream))
        };
        loop {
            let accepted = tokio::select! {
                accepted = next() => accepted,
                () = shared.stopping.cancelled() => return,
            };
            match accepted {
                Ok((slot, stream)) => {
                    let evicted = slot.eviction_token.clone();
                    let connection = shared.clone().serve_connection(stream, slot);
                    tokio::spawn(
                        async move { evicted.run_until_cancelled(connection).await }.boxed(),
                    );
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a peer connection; trying again");
                    sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }

    /// Serves one connection. `slot` counts it against the limit on unidentified connections until
    /// the peer has identified itself as a member.
    async fn serve_connection(self: Arc<Self>, accepted: AcceptedSocket, slot: UnidentifiedSlot) {
        let Ok(stream) = accepted.into_async() else { return };
        let remote = stream.remote_address();
        if configure_socket(&stream).is_err() {
            return;
        }
        let stream = match &self.tls {
            None => Stream::Plain(stream),
            Some(acceptor) => {
                let acceptor = acceptor.clone();
                let handshake = async move { acceptor.accept(stream).await };
                match self.handshakes.run(HANDSHAKE_TIMEOUT, handshake).await {
                    Ok((stream, _)) => stream,
                    Err(error) => {
                        let text = "rejected connection on peer endpoint";
                        return log_handshake_failure(text, remote, &error);
                    }
                }
            }
        };
        let socket = Socket::new(stream);
        let serving = run_flushing(&socket, self.serve_socket(&socket, slot));
        let ended = tokio::select! {
            ended = serving => ended.flatten(),
            () = self.stopping.cancelled() => return,
        };
        match ended {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!(?remote, %error, "rejected a peer connection");
            }
            // A peer that is incompatible or has no credential redials several times per second.
            Err(error)
                if [io::ErrorKind::Unsupported, io::ErrorKind::PermissionDenied]
                    .contains(&error.kind())
                    && self.traffic.peer(0).status.should_log_rejection() =>
            {
                tracing::warn!(?remote, %error, "rejected a peer connection");
            }
            // The peer has stopped, changed its address or been partitioned. Raft detects that, so
            // nothing is logged.
            _ => {}
        }
    }

    async fn serve_socket(&self, socket: &Socket, slot: UnidentifiedSlot) -> io::Result<()> {
        let mut reader = FrameReader::default();
        let mut io = socket.io(Bytes::new());
        let hello = match timeout(HELLO_TIMEOUT, reader.next(&mut io, MAX_HELLO_BYTES)).await? {
            Err(_) if http_endpoints::is_http(reader.buffered()) => {
                return timeout(HELLO_TIMEOUT, self.serve_http(socket, reader.buffered())).await?;
            }
            hello => hello?,
        };
        let Hellos { ours, theirs } = self.exchange_hellos(socket, hello).await?;
        if theirs.cluster_id == 0 || (ours.requires_key && !is_between_members(&theirs)) {
            return self.serve_unknown_peer(socket, reader).await;
        }
        if ours.requires_key {
            let handshake = Handshake { socket, reader: &mut reader, ours: &ours, theirs: &theirs };
            timeout(HANDSHAKE_TIMEOUT, self.auth.admit(handshake)).await??;
        }
        drop(slot);
        self.serve_member(socket, reader, &theirs).await
    }

    /// Serves an HTTP request whose first bytes, `seen`, have already been read.
    async fn serve_http(&self, socket: &Socket, seen: &[u8]) -> io::Result<()> {
        let request = PeerRequest::new(Request::Members(Members {}));
        let Some(Response::Members(cluster)) = (self.handler)(0, request).await.response else {
            return Err(io::Error::other("the node did not list its members"));
        };
        http_endpoints::serve(socket.io(Bytes::copy_from_slice(seen)), (self.version)(), cluster)
            .await
    }

    /// Serves a process that does not know its cluster yet, one request at a time.
    async fn serve_unknown_peer(&self, socket: &Socket, mut reader: FrameReader) -> io::Result<()> {
        let traffic = self.traffic.peer(0);
        let mut io = socket.io(Bytes::new());
        loop {
            let request =
                timeout(UNKNOWN_PEER_IDLE_TIMEOUT, reader.next(&mut io, MAX_HELLO_BYTES)).await??;
            traffic.record_received(request.payload.len());
            let message = frame::decode::<PeerRequest>(request.payload)?;
            if !matches!(message.request, Some(Request::Members(_))) {
                return Err(frame::invalid_data_error(
                    "a request from outside the cluster".to_owned(),
                ));
            }
            let response = (self.handler)(0, message).await;
            socket.wait_for_capacity().await?;
            send_response(socket, &traffic, request.id, &response)?;
        }
    }

    async fn serve_member(
        &self,
        socket: &Socket,
        mut reader: FrameReader,
        theirs: &Hello,
    ) -> io::Result<()> {
        let ends =
            ConnectionEnds { local: self.identity.member_id, peer: theirs.from, is_inbound: true };
        let mut known = None;
        let traffic = self.traffic.peer(if (self.is_member)(ends.peer) { ends.peer } else { 0 });
        let ended = tokio::select! {
            ended = self.exchange_frames(socket, &mut reader, theirs, ends, &mut known) => ended,
            () = traffic.disconnect_signal.notified() => Ok(()),
        };
        if let (Err(error), Some(peer)) = (&ended, known) {
            peer.record_disconnect(error);
            peer.status.record_lost(ends, error);
        }
        ended
    }

    /// Serves requests until the connection breaks, and also sends this member's requests if the
    /// peer cannot be dialled. `known` is set once the peer is in the member table.
    async fn exchange_frames(
        &self,
        socket: &Socket,
        reader: &mut FrameReader,
        theirs: &Hello,
        ends: ConnectionEnds,
        known: &mut Option<Arc<PeerTraffic>>,
    ) -> io::Result<()> {
        let from = ends.peer;
        let mut traffic = self.traffic.peer(0);
        let mut io = socket.io(Bytes::new());
        let (mut calls, mut pending_responses) =
            (InFlightCalls::default(), FuturesUnordered::new());
        let (mut diverted, mut open) = (None, None);
        loop {
            tokio::select! {
                request = reader.next(&mut io, MAX_FRAME_BYTES),
                    if pending_responses.len() < MAX_IN_FLIGHT =>
                {
                    let request = request?;
                    if known.is_none() && (self.is_member)(from) {
                        traffic = self.traffic.peer(from);
                        traffic.status.record_established(ends, &theirs.release);
                        open.get_or_insert_with(|| traffic.open_connections.open());
                        *known = Some(traffic.clone());
                        diverted =
                            theirs.answers_requests.then(|| self.reverse_channels.register(from));
                    }
                    traffic.record_received(request.payload.len());
                    if request.kind == FrameKind::Response {
                        let response = reject_removal_claim(frame::decode(request.payload)?)?;
                        calls.complete(request.id, response);
                        continue;
                    }
                    let message = frame::decode::<PeerRequest>(request.payload)?;
                    let response = (self.handler)(from, message);
                    pending_responses.push(async move { (request.id, response.await) });
                }
                Some((id, response)) = pending_responses.next(),
                    if !pending_responses.is_empty() =>
                {
                    // Waiting for send buffer space cannot deadlock, because the dialling side
                    // always reads.
                    socket.wait_for_capacity().await?;
                    send_response(socket, &traffic, id, &response)?;
                }
                Some(request) = recv_if_open(&mut diverted) => {
                    socket.wait_for_capacity().await?;
                    calls.send(socket, &traffic, request);
                }
            }
        }
    }

    /// Replies to the peer's Hello with our own, and checks that the two are compatible. Fails with
    /// `Unsupported` if the releases or protocols are not.
    async fn exchange_hellos(&self, socket: &Socket, frame: frame::Frame) -> io::Result<Hellos> {
        if frame.kind != FrameKind::Hello {
            return Err(frame::invalid_data_error("no Hello".to_owned()));
        }
        let theirs = frame::decode::<Hello>(frame.payload)?;
        if self.identity.cluster_id == 0 && theirs.cluster_id != 0 {
            // This process has no identity yet. Close without a Hello, so that the dialling member
            // correctly concludes that its former peer at this address has exited.
            self.callers.record(theirs);
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let ours = build_hello(Some(self.identity), theirs.from, (self.protocol)());
        let ours = self.auth.respond(ours, &theirs);
        // Send our Hello even if the peer is rejected, so that the peer can see the mismatch.
        socket.push(&frame::encode(0, FrameKind::Hello, &ours).unwrap_or_default());
        let is_wanted = theirs.to == 0 || theirs.to == ours.from;
        let rejection = match check_hello(&theirs, &ours) {
            Ok(()) if is_wanted => return Ok(Hellos { ours, theirs }),
            Ok(()) => format!("looked for member {:x}, this is {:x}", theirs.to, ours.from),
            Err(mismatch) => mismatch.to_string(),
        };
        socket.drained().await?;
        let text = match is_other_cluster(&theirs, &ours) {
            true => "request cluster ID mismatch",
            false if !is_wanted => "ignored streaming request; ID mismatch",
            false => return Err(io::Error::new(io::ErrorKind::Unsupported, rejection)),
        };
        tracing::warn!(
            local_member_id = format!("{:x}", ours.from),
            local_member_cluster_id = format!("{:x}", ours.cluster_id),
            remote_peer_id_from = format!("{:x}", theirs.from),
            remote_peer_cluster_id = format!("{:x}", theirs.cluster_id),
            error = rejection,
            "{text}"
        );
        if is_other_cluster(&theirs, &ours) {
            self.callers.record(theirs);
        }
        Err(io::ErrorKind::ConnectionRefused.into())
    }
}

/// Fails if `response` says that this member was removed. The ID of a dialling peer is unverified:
/// the peer may be a copy of the real member, started with `--force-new-cluster` at another
/// address.
fn reject_removal_claim(response: PeerResponse) -> io::Result<PeerResponse> {
    match &response.response {
        Some(Response::Error(status)) if PeerError::from_wire(status) == PeerError::Removed => {
            let text = "a caller says that this member was removed, which only a member at a \
                        listed peer URL may say";
            Err(frame::invalid_data_error(text.to_owned()))
        }
        _ => Ok(response),
    }
}

async fn recv_if_open(
    queue: &mut Option<mpsc::Receiver<OutgoingRequest>>,
) -> Option<OutgoingRequest> {
    queue.as_mut()?.recv().await
}
