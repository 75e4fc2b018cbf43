//! The accepting side: answers requests from other members.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_core::api::coraclepb::{Hello, Members, PeerRequest, PeerResponse};
use coracle_core::api::coraclepb::{peer_request::Request, peer_response::Response};
use coracle_core::raft::PeerError;
use coracle_net::socket::{Accepted, AsyncListener, Stream};
use coracle_net::tls::Acceptor;
use futures_util::FutureExt;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::calls::{Calls, Outgoing, reply};
use super::frame::{self, FrameReader, Kind, MAX_FRAME, MAX_HELLO};
use super::nameless::Place;
use super::page;
use super::status::Ends;
use super::traffic::{PeerTraffic, Traffic};
use super::{
    HANDSHAKE_TIMEOUT, HELLO_TIMEOUT, Handshakes, Identity, MAX_IN_FLIGHT, RecentCallers, Reverse,
    STRANGER_IDLE, check_hello, hello, is_foreign, prepare, release_of,
};
use crate::system::socket::{Socket, flushing, report_rejected};

/// Pause after a failed `accept`, because file descriptors are not available again at once.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Accepts peers for the member `identity`.
pub(crate) struct PeerListener<H, K, V, P> {
    pub(crate) identity: Identity,
    /// Called with the ID of the requesting member (0 if it does not know it yet).
    pub(crate) handle: H,
    /// Whether the cluster has a member with this ID, as far as this member knows.
    pub(crate) knows: K,
    /// The protocol that the cluster uses.
    pub(crate) protocol: P,
    /// The text of the page `/version`.
    pub(crate) version: V,
    /// `None` for connections without TLS.
    pub(crate) tls: Option<Arc<Acceptor>>,
    pub(crate) handshakes: Handshakes,
    pub(crate) traffic: Traffic,
    pub(crate) reverse: Reverse,
    /// Used only while `identity` is zero.
    pub(crate) callers: RecentCallers,
    pub(crate) stopping: CancellationToken,
}

impl<H, K, V, P, F> PeerListener<H, K, V, P>
where
    P: Fn() -> u32 + Send + Sync + 'static,
    K: Fn(u64) -> bool + Send + Sync + 'static,
    V: Fn() -> String + Send + Sync + 'static,
    H: Fn(u64, PeerRequest) -> F + Send + Sync + 'static,
    F: Future<Output = PeerResponse> + Send + 'static,
{
    /// Serves `listener` until `stopping`. Nothing that a peer sends can end it.
    pub(crate) async fn serve(self, listener: AsyncListener) {
        let listener_of_all = Arc::new(self);
        let next = async || {
            let stream = listener.accept().await?;
            Ok::<_, io::Error>((Place::take().await, stream))
        };
        loop {
            let accepted = tokio::select! {
                accepted = next() => accepted,
                () = listener_of_all.stopping.cancelled() => return,
            };
            match accepted {
                Ok((place, stream)) => {
                    let evicted = place.evicted.clone();
                    let connection = listener_of_all.clone().connection(stream, place);
                    tokio::spawn(
                        async move { evicted.run_until_cancelled(connection).await }.boxed(),
                    );
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a peer connection; trying again");
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    /// Serves a connection. It keeps its `place` among the unidentified ones until the peer has
    /// identified itself as a member.
    async fn connection(self: Arc<Self>, accepted: Accepted, place: Place) {
        let Ok(stream) = accepted.into_async() else { return };
        let remote = stream.remote_address();
        if prepare(&stream).is_err() {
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
                        return report_rejected(text, remote, &error);
                    }
                }
            }
        };
        let socket = Socket::new(stream);
        let answering = flushing(&socket, self.answer(&socket, place));
        let ended = tokio::select! {
            ended = answering => ended.and_then(|ended| ended),
            () = self.stopping.cancelled() => return,
        };
        match ended {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!(?remote, %error, "rejected a peer connection");
            }
            // The peer closed the connection: it stopped, moved, or was cut off. Raft notices by
            // itself.
            _ => {}
        }
    }

    async fn answer(&self, socket: &Socket, place: Place) -> io::Result<()> {
        let mut reader = FrameReader::default();
        let mut io = socket.io(Bytes::new());
        let hello = match timeout(HELLO_TIMEOUT, reader.next(&mut io, MAX_HELLO)).await? {
            Err(_) if page::is_http(reader.rest()) => {
                return timeout(HELLO_TIMEOUT, self.answer_http(socket, reader.rest())).await?;
            }
            hello => hello?,
        };
        let theirs = self.welcome(socket, hello).await?;
        if theirs.cluster_id == 0 {
            return self.answer_stranger(socket, reader).await;
        }
        drop(place);
        self.answer_peer(socket, reader, &theirs).await
    }

    /// Answers the HTTP request that begins with `seen`.
    async fn answer_http(&self, socket: &Socket, seen: &[u8]) -> io::Result<()> {
        let request = PeerRequest::of(Request::Members(Members {}));
        let Some(Response::Members(cluster)) = (self.handle)(0, request).await.response else {
            return Err(io::Error::other("the node did not list its members"));
        };
        page::serve(socket.io(Bytes::copy_from_slice(seen)), (self.version)(), cluster).await
    }

    /// Answers a process that does not know its cluster yet, one request at a time.
    async fn answer_stranger(&self, socket: &Socket, mut reader: FrameReader) -> io::Result<()> {
        let traffic = self.traffic.peer(0);
        let mut io = socket.io(Bytes::new());
        loop {
            let request = timeout(STRANGER_IDLE, reader.next(&mut io, MAX_HELLO)).await??;
            traffic.received(request.payload.len());
            let message = frame::decode::<PeerRequest>(request.payload)?;
            if !matches!(message.request, Some(Request::Members(_))) {
                return Err(frame::invalid("a request from outside the cluster".to_owned()));
            }
            let answer = (self.handle)(0, message).await;
            socket.room().await?;
            reply(socket, &traffic, request.id, &answer)?;
        }
    }

    async fn answer_peer(
        &self,
        socket: &Socket,
        mut reader: FrameReader,
        theirs: &Hello,
    ) -> io::Result<()> {
        let ends = Ends { local: self.identity.member_id, peer: theirs.from, accepted: true };
        let mut known = None;
        let traffic = self.traffic.peer(if (self.knows)(ends.peer) { ends.peer } else { 0 });
        let ended = tokio::select! {
            ended = self.converse(socket, &mut reader, theirs, ends, &mut known) => ended,
            () = traffic.hangs_up.notified() => Ok(()),
        };
        if let (Err(error), Some(peer)) = (&ended, known) {
            peer.ended(error);
            peer.status.lost(ends, error);
        }
        ended
    }

    /// Answers requests until the connection breaks, and sends those for which the peer could not
    /// be dialled. `known` is set once the peer is in the member table.
    async fn converse(
        &self,
        socket: &Socket,
        reader: &mut FrameReader,
        theirs: &Hello,
        ends: Ends,
        known: &mut Option<Arc<PeerTraffic>>,
    ) -> io::Result<()> {
        let from = ends.peer;
        let mut traffic = self.traffic.peer(0);
        let mut io = socket.io(Bytes::new());
        let (mut calls, mut answers) = (Calls::default(), FuturesUnordered::new());
        let (mut diverted, mut open) = (None, None);
        loop {
            tokio::select! {
                request = reader.next(&mut io, MAX_FRAME), if answers.len() < MAX_IN_FLIGHT => {
                    let request = request?;
                    if known.is_none() && (self.knows)(from) {
                        traffic = self.traffic.peer(from);
                        traffic.status.established(ends, release_of(theirs));
                        open.get_or_insert_with(|| traffic.presence.open());
                        *known = Some(traffic.clone());
                        diverted = theirs.answers_requests.then(|| self.reverse.register(from));
                    }
                    traffic.received(request.payload.len());
                    if request.kind == Kind::Response {
                        calls.answer(request.id, believable(frame::decode(request.payload)?)?);
                        continue;
                    }
                    let message = frame::decode::<PeerRequest>(request.payload)?;
                    let answer = (self.handle)(from, message);
                    answers.push(async move { (request.id, answer.await) });
                }
                Some((id, answer)) = answers.next(), if !answers.is_empty() => {
                    // These waits end, because the dialling side always reads.
                    socket.room().await?;
                    reply(socket, &traffic, id, &answer)?;
                }
                Some(request) = next_of(&mut diverted) => {
                    socket.room().await?;
                    calls.send(socket, &traffic, request);
                }
            }
        }
    }

    /// Answers a Hello with our own, and checks the peer's.
    async fn welcome(&self, socket: &Socket, frame: frame::Frame) -> io::Result<Hello> {
        if frame.kind != Kind::Hello {
            return Err(frame::invalid("no Hello".to_owned()));
        }
        let theirs = frame::decode::<Hello>(frame.payload)?;
        if self.identity.cluster_id == 0 && theirs.cluster_id != 0 {
            // Without a greeting, the caller takes its former peer for ended, which is true.
            self.callers.note(theirs);
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let ours = hello(Some(self.identity), theirs.from, (self.protocol)());
        // Sent even if the peer is refused, because it tells the peer why.
        socket.push(&frame::encode(0, Kind::Hello, &ours).unwrap_or_default());
        let is_wanted = theirs.to == 0 || theirs.to == ours.from;
        let refusal = match check_hello(&theirs, &ours) {
            Ok(()) if is_wanted => return Ok(theirs),
            Ok(()) => format!("looked for member {:x}, this is {:x}", theirs.to, ours.from),
            Err(mismatch) => mismatch.to_string(),
        };
        socket.drained().await?;
        let text = match is_foreign(&theirs, &ours) {
            true => "request cluster ID mismatch",
            false if !is_wanted => "ignored streaming request; ID mismatch",
            false => return Err(frame::invalid(refusal)),
        };
        tracing::warn!(
            local_member_id = format!("{:x}", ours.from),
            local_member_cluster_id = format!("{:x}", ours.cluster_id),
            remote_peer_id_from = format!("{:x}", theirs.from),
            remote_peer_cluster_id = format!("{:x}", theirs.cluster_id),
            error = refusal,
            "{text}"
        );
        Err(io::ErrorKind::ConnectionRefused.into())
    }
}

/// Fails if `response` says that this member was removed. The caller has only claimed its ID: it
/// may be a copy of that member, started with `--force-new-cluster` at another address.
fn believable(response: PeerResponse) -> io::Result<PeerResponse> {
    match &response.response {
        Some(Response::Error(status)) if PeerError::from_wire(status) == PeerError::Removed => {
            let text = "a caller says that this member was removed, which only a member at a \
                        listed peer URL may say";
            Err(frame::invalid(text.to_owned()))
        }
        _ => Ok(response),
    }
}

async fn next_of(queue: &mut Option<mpsc::Receiver<Outgoing>>) -> Option<Outgoing> {
    queue.as_mut()?.recv().await
}
