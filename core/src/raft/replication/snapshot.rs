//! Sends a raft snapshot, with time limits that suit the receiving member.
//!
//! A slow disk may take minutes for a chunk, and longer for the last one, with which the member
//! installs the whole state. So a transfer has no time limit while the member says that it is
//! working. (A member of the first release does not say so, and gets [`ANSWER_TIME`].)

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{Either, select};
use openraft::errors::{NetworkError, ReplicationClosed, StreamingError, Unreachable};
use openraft::raft::SnapshotResponse;
use openraft::storage::Snapshot;
use openraft::{AsyncRuntime, OptionalSend};

use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::cluster::MemberIdentity;
use crate::humanize::humanize_bytes;
use crate::platform::TransportError;
use crate::raft::PeerError;
use crate::raft::network::{Network, Peer};
use crate::raft::storage::snapshot::RaftSnapshot;
use crate::raft::types::{CommittedLeaderId, Membership, TypeConfig, Vote};

/// The time limit for the answer to a chunk.
const ANSWER_TIME: Duration = Duration::from_secs(30);
/// Over a link of at least this many bytes a second, a chunk is sent only once.
const CHUNK_RATE: u64 = 32 * 1024;
/// How long a member may be silent or unreachable.
const SILENCE: Duration = Duration::from_secs(60);
/// Pause before a chunk is sent again.
const PAUSE: Duration = Duration::from_secs(2);
/// The first pause after a failed transfer; doubled each time.
const FIRST_RETRY: Duration = Duration::from_millis(500);
const LAST_RETRY: Duration = Duration::from_secs(30);

pub(in crate::raft) type OutgoingSnapshot = Snapshot<CommittedLeaderId, Membership, RaftSnapshot>;

impl<R: AsyncRuntime> Network<R> {
    /// Sends the snapshot until `cancel` ends, and pauses after a failure.
    pub(in crate::raft) async fn transfer_snapshot(
        &mut self,
        vote: Vote,
        snapshot: OutgoingSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
    ) -> Result<SnapshotResponse<TypeConfig<R>>, StreamingError<TypeConfig<R>>> {
        let meters = self.peer.context.host.meters.clone();
        let peer = meters.peer(self.peer.id);
        let start = self.peer.context.now();
        peer.snapshots_sending.add(1);
        let sending = Box::pin(self.peer.send_snapshot(vote, snapshot));
        let mut cancel = Box::pin(cancel);
        let result = match select(sending, &mut cancel).await {
            Either::Left((result, _)) => result,
            Either::Right((closed, _)) => Err(StreamingError::Closed(closed)),
        };
        peer.snapshots_sending.subtract(1);
        peer.snapshot_send.took(self.peer.context.since(start));
        match &result {
            Ok(_) => {
                peer.snapshots_sent.add(1);
                self.failed_transfers = 0;
            }
            Err(error) => {
                peer.snapshots_failed.add(1);
                self.peer.with_contact(|contact| contact.snapshot = None);
                if matches!(error, StreamingError::Network(_)) {
                    self.failed_transfers += 1;
                    let remote_peer_id = format!("{:x}", self.peer.id);
                    crate::log!(warn, remote_peer_id, %error, "failed to send database snapshot");
                    let pause = R::sleep(pause_after(self.failed_transfers));
                    select(Box::pin(pause), cancel).await;
                }
            }
        }
        result
    }
}

impl<R: AsyncRuntime> Peer<R> {
    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: OutgoingSnapshot,
    ) -> Result<SnapshotResponse<TypeConfig<R>>, StreamingError<TypeConfig<R>>> {
        let RaftSnapshot::View(view) = snapshot.snapshot else {
            return Err(network_error("a received snapshot cannot be sent on"));
        };
        let first = pb::SnapshotChunk {
            // Lets the receiver tell transfers apart.
            transfer: self.context.now().as_nanos() as u64,
            vote: Some(vote.into()),
            last_log_id: snapshot.meta.last_log_id.map(Into::into),
            membership: Some((&snapshot.meta.last_membership).into()),
            ..pb::SnapshotChunk::default()
        };
        // If its host is down, nothing refuses messages, and the time limit for a chunk is long.
        // A member that repairs itself answers with an error.
        if let Err(error) = self.call(Request::Members(pb::Members {}), self.answer_time()).await {
            return Err(StreamingError::Unreachable(Unreachable::new(&error)));
        }
        let mut offset = 0;
        let snapshot_index = snapshot.meta.last_log_id.map_or(0, |id| id.index);
        self.with_contact(|contact| contact.snapshot = Some(snapshot_index));
        let remote_peer_id = format!("{:x}", self.id);
        crate::log!(info, snapshot_index, remote_peer_id, "sending database snapshot");
        let receiver = MemberIdentity { member_id: self.id, ..self.context.host.own };
        let own = vec![receiver.record()];
        let mut chunks = view.chunks_for(own, self.context.options.snapshot_chunk_bytes);
        loop {
            let data = match chunks.next() {
                None => None,
                Some(Ok(data)) => Some(data),
                Some(Err(fatal)) => {
                    let error = network_error(&fatal.to_string());
                    (self.context.host.on_damage)(fatal);
                    return Err(error);
                }
            };
            let chunk = pb::SnapshotChunk {
                offset,
                done: data.is_none(),
                data: data.unwrap_or_else(Bytes::new),
                ..first.clone()
            };
            offset += chunk.data.len() as u64;
            let done = chunk.done;
            let answered: Vote = match self.send_chunk(chunk).await {
                Ok(answered) => answered.into(),
                Err(error @ (TransportError::Unreachable(_) | TransportError::NoGreeting(_))) => {
                    return Err(StreamingError::Unreachable(Unreachable::new(&error)));
                }
                Err(error) => return Err(network_error(&error.to_string())),
            };
            if done {
                let size = humanize_bytes(offset);
                crate::log!(
                    info,
                    snapshot_index,
                    remote_peer_id,
                    bytes = offset,
                    size,
                    "sent database snapshot"
                );
            }
            // A higher vote means that another leader has taken over, and makes openraft step down.
            if done || answered != vote {
                return Ok(SnapshotResponse::new(answered));
            }
        }
    }

    /// Sends `chunk` until the member has accepted it; returns the member's vote.
    async fn send_chunk(&self, mut chunk: pb::SnapshotChunk) -> Result<pb::Vote, TransportError> {
        let broken = |text: &str| TransportError::Broken(text.to_owned());
        let mut heard = self.context.now();
        loop {
            self.with_contact(|contact| contact.note_load(Duration::ZERO, chunk.data.len()));
            match self.exchange_chunk(&chunk).await {
                Ok(Response::Snapshot(answer)) => {
                    return answer.vote.ok_or_else(|| broken("a snapshot answer without a vote"));
                }
                Ok(Response::Error(status))
                    if PeerError::from_wire(&status) == PeerError::ChunkInProgress =>
                {
                    heard = self.context.now();
                }
                Ok(Response::Error(status)) => return Err(TransportError::Broken(status.message)),
                Ok(_) => return Err(broken("not the answer to a snapshot chunk")),
                Err(error @ (TransportError::Unreachable(_) | TransportError::NoGreeting(_)))
                    if chunk.offset == 0 =>
                {
                    return Err(error);
                }
                Err(error) if self.context.since(heard) > SILENCE => return Err(error),
                Err(_) => {}
            }
            chunk.again = true;
            R::sleep(PAUSE).await;
        }
    }

    /// Sends `chunk`, and copies of it while the answer is overdue: a majority may need the member,
    /// and the chunk may be lost. Errors for the copies are ignored, because a member of the first
    /// release rejects them while it works on the original.
    async fn exchange_chunk(&self, chunk: &pb::SnapshotChunk) -> Result<Response, TransportError> {
        let transfer = Duration::from_millis(chunk.data.len() as u64 * 1_000 / CHUNK_RATE);
        let due = self.answer_time().max(PAUSE) + transfer;
        let copies = pin!(async {
            loop {
                R::sleep(due).await;
                let copy = Request::Snapshot(pb::SnapshotChunk { again: true, ..chunk.clone() });
                if let Ok(answer) = self.call(copy, due).await {
                    return Ok(answer);
                }
            }
        });
        let original = pin!(self.exchange(Request::Snapshot(chunk.clone()), ANSWER_TIME));
        select(original, copies).await.factor_first().0
    }

    /// The time after which the answer to a small request counts as lost.
    fn answer_time(&self) -> Duration {
        let round_trip = self.with_contact(|contact| contact.round_trip);
        self.context.timeouts.answer.max(round_trip * 2)
    }
}

/// How long to wait after `failures` failed transfers in a row.
fn pause_after(failures: u32) -> Duration {
    (FIRST_RETRY * 2_u32.pow(failures.clamp(1, 16) - 1)).min(LAST_RETRY)
}

fn network_error<R: AsyncRuntime>(what: &str) -> StreamingError<TypeConfig<R>> {
    StreamingError::Network(NetworkError::from_string(what))
}
