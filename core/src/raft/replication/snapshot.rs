//! Sends a raft snapshot, with timeouts that adapt to the receiving member.
//!
//! A slow disk may take minutes for a chunk, and longer for the last one, with which the member
//! installs the whole state. So a transfer never times out while the member reports that it is
//! working.
//!
//! Several chunks are in flight, within a [`ChunkWindow`]. Only the oldest is ever retransmitted,
//! because the others wait for it at the receiver.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Either, MaybeDone, maybe_done, select};
use openraft::errors::{NetworkError, ReplicationClosed, StreamingError, Unreachable};
use openraft::raft::SnapshotResponse;
use openraft::storage::Snapshot;
use openraft::{AsyncRuntime, OptionalSend};

use super::chunk_window::ChunkWindow;
use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::backend::Chunks;
use crate::humanize::humanize_bytes;
use crate::platform::{TransportError, run_on_worker};
use crate::raft::PeerError;
use crate::raft::network::Peer;
use crate::raft::storage::snapshot::RaftSnapshot;
use crate::raft::types::{CommittedLeaderId, Membership, TypeConfig, Vote};

/// The timeout for the response to a chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// Over a link with at least this throughput, in bytes per second, a chunk is sent only once.
const MIN_CHUNK_RATE: u64 = 32 * 1024;
/// How long a member may be silent or unreachable before the transfer fails.
const UNRESPONSIVE_TIMEOUT: Duration = Duration::from_secs(60);
/// The delay before a chunk is resent.
const RESEND_DELAY: Duration = Duration::from_secs(2);
/// The initial backoff after a failed transfer; doubled each time.
const INITIAL_BACKOFF: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(30);

pub(in crate::raft) type OutgoingSnapshot = Snapshot<CommittedLeaderId, Membership, RaftSnapshot>;

type StreamResult<R, T> = Result<T, StreamingError<TypeConfig<R>>>;

/// A chunk that the member has not acknowledged.
struct InFlightChunk {
    chunk: pb::SnapshotChunk,
    sent_at: Duration,
    /// The chunk's latest transmission, which resolves to the response and its arrival time.
    attempt: MaybeDone<BoxFuture<'static, SendAttempt>>,
}

struct SendAttempt {
    response: Result<Response, TransportError>,
    completed_at: Duration,
}

struct ChunkAck {
    vote: Vote,
    window_bytes: u64,
    write_time: Duration,
    latency: Duration,
}

/// Sends snapshots to one member.
pub(in crate::raft) struct SnapshotSender<R: AsyncRuntime> {
    peer: Peer<R>,
    /// The number of consecutive failed transfers.
    failed_transfers: u32,
}

impl<R: AsyncRuntime> SnapshotSender<R> {
    pub(in crate::raft) fn new(peer: Peer<R>) -> Self {
        SnapshotSender { peer, failed_transfers: 0 }
    }

    /// Sends the snapshot unless `cancel` completes first, and backs off after a failure.
    pub(in crate::raft) async fn transfer_snapshot(
        &mut self,
        vote: Vote,
        snapshot: OutgoingSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
    ) -> Result<SnapshotResponse<TypeConfig<R>>, StreamingError<TypeConfig<R>>> {
        let meters = self.peer.context.host.node_metrics.clone();
        let peer = meters.peer(self.peer.id);
        let start = self.peer.context.now();
        peer.snapshots_sending.add(1);
        let sending = Box::pin(self.send_snapshot(vote, snapshot));
        let mut cancel = Box::pin(cancel);
        let result = match select(sending, &mut cancel).await {
            Either::Left((result, _)) => result,
            Either::Right((closed, _)) => Err(StreamingError::Closed(closed)),
        };
        peer.snapshots_sending.subtract(1);
        peer.snapshot_send.observe_duration(self.peer.context.since(start));
        match &result {
            Ok(_) => {
                peer.snapshots_sent.add(1);
                self.failed_transfers = 0;
            }
            Err(error) => {
                peer.snapshots_failed.add(1);
                self.peer.with_contact(|contact| contact.snapshot_index = None);
                if matches!(error, StreamingError::Network(_)) {
                    self.failed_transfers += 1;
                    let remote_peer_id = format!("{:x}", self.peer.id);
                    crate::log!(warn, remote_peer_id, %error, "failed to send database snapshot");
                    let pause = R::sleep(backoff_after(self.failed_transfers));
                    select(Box::pin(pause), cancel).await;
                }
            }
        }
        result
    }

    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: OutgoingSnapshot,
    ) -> Result<SnapshotResponse<TypeConfig<R>>, StreamingError<TypeConfig<R>>> {
        let RaftSnapshot::View(view) = snapshot.snapshot else {
            return Err(network_error("a received snapshot cannot be sent on"));
        };
        let first = pb::SnapshotChunk {
            // The current time serves as a transfer ID, by which the receiver distinguishes
            // transfers.
            transfer: self.peer.context.now().as_nanos() as u64,
            vote: Some(vote.into()),
            last_log_id: snapshot.meta.last_log_id.map(Into::into),
            membership: Some((&snapshot.meta.last_membership).into()),
            ..pb::SnapshotChunk::default()
        };
        // Probe first, because chunks sent to a host that is down would fail only after the long
        // chunk timeout. A member that is repairing itself responds to the probe with an error.
        let probe_sent = self.peer.context.now();
        if let Err(error) =
            self.peer.call(Request::Members(pb::Members {}), self.response_timeout()).await
        {
            return Err(StreamingError::Unreachable(Unreachable::new(&error)));
        }
        let (chunk_bytes, congestion) =
            (self.peer.context.options.snapshot_chunk_bytes, self.peer.context.timeouts.congestion);
        let window = ChunkWindow::new(chunk_bytes, self.peer.context.since(probe_sent), congestion);
        let snapshot_index = snapshot.meta.last_log_id.map_or(0, |id| id.index);
        self.peer.with_contact(|contact| contact.snapshot_index = Some(snapshot_index));
        let remote_peer_id = format!("{:x}", self.peer.id);
        crate::log!(info, snapshot_index, remote_peer_id, "sending database snapshot");
        let chunks = view.chunks_of(chunk_bytes);
        // Drop the view now, so that the database is pinned only until the last chunk is read.
        drop(view);
        let mut last = pb::SnapshotChunk { done: true, ..first.clone() };
        // A higher vote means that another leader has taken over, and makes openraft step down.
        let sent = {
            let sending = pin!(self.send_data(&first, chunks, window, &mut last.offset));
            select(sending, pin!(self.fail_when_obsolete(snapshot_index))).await.factor_first().0
        };
        if let Some(higher) = sent? {
            return Ok(SnapshotResponse::new(higher));
        }
        let (bytes, size) = (last.offset, humanize_bytes(last.offset));
        let installed = self.retry_until_acked(self.transmit(last), 0).await?;
        crate::log!(info, snapshot_index, remote_peer_id, bytes, size, "sent database snapshot");
        Ok(SnapshotResponse::new(installed.vote))
    }

    /// Sends all `chunks` with the metadata of `first`, and counts their bytes in `offset`. Returns
    /// the member's vote if it no longer matches the leader's.
    async fn send_data(
        &self,
        first: &pb::SnapshotChunk,
        chunks: Chunks,
        mut window: ChunkWindow,
        offset: &mut u64,
    ) -> StreamResult<R, Option<Vote>> {
        let (mut in_flight, mut unread) = (VecDeque::new(), Some(chunks));
        loop {
            let unacknowledged = in_flight_bytes(&in_flight);
            if let Some(chunks) = unread.take_if(|_| window.has_capacity(unacknowledged)) {
                if let Some((data, rest)) =
                    drive_in_flight(&mut in_flight, self.read_chunk(chunks)).await?
                {
                    let chunk = pb::SnapshotChunk { offset: *offset, data, ..first.clone() };
                    *offset += chunk.data.len() as u64;
                    in_flight.push_back(self.transmit(chunk));
                    unread = Some(rest);
                }
                continue;
            }
            let Some(oldest) = in_flight.pop_front() else { return Ok(None) };
            let reply =
                drive_in_flight(&mut in_flight, self.retry_until_acked(oldest, unacknowledged))
                    .await?;
            if Some(reply.vote) != first.vote.map(Vote::from) {
                return Ok(Some(reply.vote));
            }
            window.acknowledge(reply.latency, reply.write_time, reply.window_bytes);
        }
    }

    /// Fails once the entries after the snapshot are purged: the member would need another
    /// snapshot, and the view keeps the database from reusing space.
    async fn fail_when_obsolete<T>(&self, snapshot_index: u64) -> StreamResult<R, T> {
        while self.peer.context.log.first_index() <= snapshot_index + 1 {
            R::sleep(self.peer.context.timeouts.heartbeat).await;
        }
        Err(network_error("the log no longer has the entries after the snapshot"))
    }

    /// Reads the next chunk, and returns it with the remaining chunks.
    async fn read_chunk(&self, mut chunks: Chunks) -> StreamResult<R, Option<(Bytes, Chunks)>> {
        let read = move || Ok(chunks.next().transpose()?.map(|data| (data, chunks)));
        let read = run_on_worker(&self.peer.context.host.snapshot_reader, read).await;
        read.map_err(|fatal| {
            let error = network_error(&fatal.to_string());
            (self.peer.context.host.on_corruption)(fatal);
            error
        })
    }

    /// Prepares a transmission of `chunk`. The chunk is sent when its attempt is first polled.
    fn transmit(&self, chunk: pb::SnapshotChunk) -> InFlightChunk {
        let (peer, request) = (self.peer.clone(), Request::Snapshot(chunk.clone()));
        let attempt = async move {
            let response = peer.call_raw(request, CHUNK_TIMEOUT).await;
            SendAttempt { response, completed_at: peer.context.now() }
        };
        InFlightChunk {
            chunk,
            sent_at: self.peer.context.now(),
            attempt: maybe_done(attempt.boxed()),
        }
    }

    /// Retransmits the oldest chunk until the member has accepted it.
    async fn retry_until_acked(
        &self,
        mut oldest: InFlightChunk,
        load: u64,
    ) -> StreamResult<R, ChunkAck> {
        let (sent, mut heard) = (oldest.sent_at, self.peer.context.now());
        // A chunk that failed together with an earlier one has already waited, so skip its first
        // delay.
        let mut pauses = !matches!(oldest.attempt, MaybeDone::Done(_));
        loop {
            self.peer.with_contact(|contact| contact.record_load(Duration::ZERO, load as usize));
            let SendAttempt { response, completed_at } = self.await_response(&mut oldest).await;
            match response {
                Ok(Response::Snapshot(pb::SnapshotResponse {
                    vote: Some(vote),
                    window_bytes,
                    write_micros,
                })) => {
                    let write_time = Duration::from_micros(write_micros);
                    let latency = completed_at.saturating_sub(sent);
                    return Ok(ChunkAck { vote: vote.into(), window_bytes, write_time, latency });
                }
                Ok(Response::Error(status))
                    if PeerError::from_wire(&status) == PeerError::ChunkInProgress =>
                {
                    heard = self.peer.context.now();
                }
                Ok(Response::Error(status)) => {
                    return Err(streaming_error(TransportError::Broken(status.message)));
                }
                Ok(_) => return Err(network_error("not the answer to a snapshot chunk")),
                Err(error @ (TransportError::Unreachable(_) | TransportError::NoGreeting(_)))
                    if oldest.chunk.offset == 0 =>
                {
                    return Err(streaming_error(error));
                }
                Err(error) if self.peer.context.since(heard) > UNRESPONSIVE_TIMEOUT => {
                    return Err(streaming_error(error));
                }
                Err(_) => {}
            }
            if std::mem::replace(&mut pauses, true) {
                R::sleep(RESEND_DELAY).await;
            }
            oldest = self.transmit(pb::SnapshotChunk { again: true, ..oldest.chunk });
        }
    }

    /// Waits for the response to a chunk, and resends the chunk while the response is overdue: the
    /// chunk may be lost, and the quorum may need this member. Errors for the duplicates are
    /// ignored, because the member may reject them while it processes the original.
    async fn await_response(&self, oldest: &mut InFlightChunk) -> SendAttempt {
        let InFlightChunk { chunk, attempt, .. } = oldest;
        let transfer = Duration::from_millis(chunk.data.len() as u64 * 1_000 / MIN_CHUNK_RATE);
        let due = self.response_timeout().max(RESEND_DELAY) + transfer;
        let copies = pin!(async {
            loop {
                R::sleep(due).await;
                let copy = Request::Snapshot(pb::SnapshotChunk { again: true, ..chunk.clone() });
                if let Ok(reply) = self.peer.call(copy, due).await {
                    return SendAttempt {
                        response: Ok(reply),
                        completed_at: self.peer.context.now(),
                    };
                }
            }
        });
        let original = pin!(async {
            (&mut *attempt).await;
            Pin::new(attempt).take_output().expect("the response is taken once")
        });
        select(original, copies).await.factor_first().0
    }

    /// The time after which the response to a small request counts as lost.
    fn response_timeout(&self) -> Duration {
        let round_trip = self.peer.with_contact(|contact| contact.round_trip);
        self.peer.context.timeouts.response.max(round_trip * 2)
    }
}

fn in_flight_bytes(in_flight: &VecDeque<InFlightChunk>) -> u64 {
    in_flight.iter().map(|it| it.chunk.data.len() as u64).sum()
}

/// Awaits `future`, while the chunks in flight are sent and their responses are received.
async fn drive_in_flight<F: Future>(
    in_flight: &mut VecDeque<InFlightChunk>,
    future: F,
) -> F::Output {
    let mut future = pin!(future);
    poll_fn(|cx| {
        let output = future.as_mut().poll(cx);
        in_flight.iter_mut().for_each(|it| _ = it.attempt.poll_unpin(cx));
        output
    })
    .await
}

fn streaming_error<R: AsyncRuntime>(error: TransportError) -> StreamingError<TypeConfig<R>> {
    match error {
        TransportError::Unreachable(_) | TransportError::NoGreeting(_) => {
            StreamingError::Unreachable(Unreachable::new(&error))
        }
        _ => network_error(&error.to_string()),
    }
}

/// The backoff after `failures` consecutive failed transfers.
fn backoff_after(failures: u32) -> Duration {
    (INITIAL_BACKOFF * 2_u32.pow(failures.clamp(1, 16) - 1)).min(MAX_BACKOFF)
}

fn network_error<R: AsyncRuntime>(message: &str) -> StreamingError<TypeConfig<R>> {
    StreamingError::Network(NetworkError::from_string(message))
}
