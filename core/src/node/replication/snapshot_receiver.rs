//! Receives Raft snapshots: one at a time, chunk by chunk, as fast as this member's disk allows.
//!
//! A leader that gets no response to a chunk retries. It then gets the response, or learns that
//! this member is still writing: a slow disk takes minutes to install a large state. The transfer
//! fails only when the disk has made no progress for [`STALL_TIMEOUT`].
//!
//! Chunks within the advertised window may arrive early, and in any order. Their requests wait
//! until all earlier bytes are written.
//!
//! A leader does not announce that it abandons a transfer. The partial file takes space and blocks
//! defragmentation, so it is removed when there is a newer leader or no more chunks arrive.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use futures_channel::oneshot;

use crate::api::coraclepb as pb;
use crate::backend::{Backend, Restorer};
use crate::cluster::MemberIdentity;
use crate::humanize::{humanize_bytes, humanize_duration};
use crate::limits::SNAPSHOT_WINDOW_CHUNKS;
use crate::metrics::{NodeMetrics, PeerMetrics};
use crate::node::failure::stop::Spawner;
use crate::node::handles::Handles;
use crate::node::leader::state::LeaderState;
use crate::platform::{Clock, Worker, run_on_worker};
use crate::raft::{PeerError, RaftGroup};
use crate::sync::Mutex;

/// How long the disk may make no progress on a chunk, and how long the next chunk may take to
/// arrive.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);
/// How long an out-of-order chunk waits for its predecessors. After that, the leader resends it in
/// order.
const OUT_OF_ORDER_TIMEOUT: Duration = Duration::from_secs(25);
/// Maximum number of buffered out-of-order chunks. Allows for a leader with a smaller chunk size.
const MAX_EARLY_CHUNKS: usize = 2 * SNAPSHOT_WINDOW_CHUNKS as usize;
const UNEXPECTED_CHUNK: PeerError =
    PeerError::SnapshotAborted("this chunk does not continue the transfer in progress");

/// The current transfer, or the last one.
#[derive(Default)]
struct IncomingSnapshot(Mutex<Option<SnapshotTransfer>>);

/// The state of one snapshot transfer. While a chunk is being written, both `restorer` and
/// `installed` are `None`.
struct SnapshotTransfer {
    key: TransferKey,
    started_at: Duration,
    /// The offsets of the last accepted chunk and of the next expected one.
    offset: u64,
    next_offset: u64,
    restorer: Option<Box<Restorer>>,
    /// Out-of-order chunks, by offset. Dropping a sender wakes the chunk's request.
    early_chunks: BTreeMap<u64, EarlyChunk>,
    /// The response to the last chunk, once the state is installed.
    installed: Option<pb::Vote>,
    /// The disk's operation count at the last check, and when the transfer last made progress.
    disk_operations: u64,
    progressed_at: Duration,
    /// Counts the transfer in the metrics. `None` once the state is installed.
    in_flight: Option<InFlightGuard>,
}

struct EarlyChunk {
    bytes: u64,
    wake: oneshot::Sender<()>,
}

/// Counts a transfer in the metrics until it is dropped.
struct InFlightGuard(Arc<PeerMetrics>);

impl InFlightGuard {
    fn new(peer: Arc<PeerMetrics>) -> InFlightGuard {
        peer.snapshots_receiving.add(1);
        InFlightGuard(peer)
    }
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        self.0.snapshots_receiving.subtract(1);
    }
}

/// Identifies a transfer. Each leader numbers its own transfers, and has a different vote after a
/// restart.
#[derive(Clone, Copy, PartialEq)]
struct TransferKey {
    from: u64,
    vote: Option<pb::Vote>,
    id: u64,
}

/// What to do with a chunk.
enum ChunkAction {
    /// Write the chunk, as part of the transfer that started at the given time. The first chunk has
    /// no restorer yet.
    Write(Option<Box<Restorer>>, Duration),
    Respond(pb::Vote),
    /// Wait until the earlier chunks are written, then re-evaluate this chunk.
    Wait(oneshot::Receiver<()>),
}

/// Guards the write of one chunk. Dropping it before [`ChunkGuard::finish`] aborts the transfer.
struct ChunkGuard<'a> {
    incoming: &'a IncomingSnapshot,
    key: TransferKey,
    /// When the transfer started. Distinguishes two transfers with the same key, as when a first
    /// chunk is delivered twice.
    started_at: Duration,
}

/// Writes a leader's snapshot to disk, and has Raft install it.
pub(in crate::node) struct SnapshotReceiver {
    backend: Arc<Backend>,
    worker: Arc<dyn Worker>,
    identity: MemberIdentity,
    clock: Clock,
    consensus: Arc<dyn RaftGroup>,
    leader_state: Arc<LeaderState>,
    metrics: Arc<NodeMetrics>,
    spawner: Spawner,
    window_bytes: u64,
    /// The moving average of the time that writing a chunk takes.
    write_micros: AtomicU64,
    incoming: IncomingSnapshot,
}

impl SnapshotReceiver {
    pub(in crate::node) fn new(handles: &Handles) -> Arc<Self> {
        Arc::new(SnapshotReceiver {
            backend: handles.state.backend.clone(),
            worker: handles.shared.worker.clone(),
            identity: handles.identity,
            clock: handles.clock.clone(),
            consensus: handles.consensus.clone(),
            leader_state: handles.leader_state.clone(),
            metrics: handles.metrics.clone(),
            spawner: handles.spawner.clone(),
            window_bytes: handles.config.snapshot_window_bytes(),
            write_micros: AtomicU64::new(0),
            incoming: IncomingSnapshot::default(),
        })
    }

    /// Receives one chunk. After the last chunk, the received state replaces this member's own.
    pub(in crate::node) async fn receive_snapshot(
        self: &Arc<Self>,
        from: u64,
        chunk: pb::SnapshotChunk,
    ) -> Result<pb::SnapshotResponse, PeerError> {
        // With pipelined chunks, one is almost always being written. The write must outlive its
        // request, or every broken connection would abort the transfer.
        let (sender, taken) = oneshot::channel();
        self.spawner.spawn_on(self, |receiver| async move {
            _ = sender.send(receiver.receive_chunk(from, chunk).await);
        });
        let vote =
            taken.await.map_err(|_| PeerError::SnapshotAborted("the member is stopping"))??;
        let write_micros = self.write_micros.load(Ordering::Relaxed);
        Ok(pb::SnapshotResponse { vote: Some(vote), window_bytes: self.window_bytes, write_micros })
    }

    async fn receive_chunk(
        &self,
        from: u64,
        chunk: pb::SnapshotChunk,
    ) -> Result<pb::Vote, PeerError> {
        let (first, done) = (chunk.offset == 0, chunk.done);
        let peer = self.metrics.peer(from);
        if first && !chunk.again {
            crate::log!(
                info,
                local_member_id = format!("{:x}", self.identity.member_id),
                remote_snapshot_sender_id = format!("{from:x}"),
                incoming_snapshot_index = snapshot_index(&chunk),
                "receiving database snapshot"
            );
        }
        let taken = self.process_chunk(from, chunk).await;
        match &taken {
            Ok(_) if !done => {}
            Ok(_) => peer.snapshots_received.add(1),
            Err(PeerError::ChunkInProgress) => {}
            Err(error) => {
                peer.snapshots_receive_failed.add(1);
                let remote_snapshot_sender_id = format!("{from:x}");
                crate::log!(
                    warn,
                    remote_snapshot_sender_id,
                    %error,
                    "failed to save incoming database snapshot"
                );
            }
        }
        taken
    }

    /// Aborts a transfer whose next chunk is no longer expected.
    pub(in crate::node) fn discard_abandoned_snapshot(&self) {
        let role = self.leader_state.role();
        let is_abandoned = |transfer: &mut SnapshotTransfer| {
            let is_earlier = transfer.key.vote.is_some_and(|vote| vote.term < role.term);
            let is_stale = is_earlier && role.leader.is_some();
            let is_silent = self.clock.since(transfer.progressed_at) >= STALL_TIMEOUT;
            transfer.restorer.is_some() && (is_stale || is_silent)
        };
        let Some(transfer) = self.incoming.lock().take_if(is_abandoned) else { return };
        self.metrics.peer(transfer.key.from).snapshots_receive_failed.add(1);
        self.worker.submit(Box::new(move || drop(transfer)));
    }

    async fn process_chunk(
        &self,
        from: u64,
        chunk: pb::SnapshotChunk,
    ) -> Result<pb::Vote, PeerError> {
        let key = TransferKey { from, vote: chunk.vote, id: chunk.transfer };
        let (restorer, started_at) = loop {
            match self.chunk_action(key, &chunk)? {
                ChunkAction::Write(restorer, started) => break (restorer, started),
                ChunkAction::Respond(vote) => return Ok(vote),
                ChunkAction::Wait(ready) => {
                    let waited = self.spawner.runtime.timeout(OUT_OF_ORDER_TIMEOUT, ready).await;
                    _ = waited.map_err(|_| PeerError::ChunkInProgress)?;
                }
            }
        };
        let guard = ChunkGuard { incoming: &self.incoming, key, started_at };
        let sender = chunk.vote.unwrap_or_default();
        if chunk.done {
            let restorer = restorer.ok_or(PeerError::SnapshotAborted("a snapshot of nothing"))?;
            crate::log!(
                info,
                local_member_id = format!("{:x}", self.identity.member_id),
                remote_snapshot_sender_id = format!("{from:x}"),
                incoming_snapshot_index = snapshot_index(&chunk),
                incoming_snapshot_size_bytes = chunk.offset,
                incoming_snapshot_size = humanize_bytes(chunk.offset),
                download_took = humanize_duration(self.clock.since(started_at)),
                "received and saved database snapshot"
            );
            let vote = self.consensus.install_received(chunk, *restorer).await?;
            guard
                .finish(|transfer| (transfer.installed, transfer.in_flight) = (Some(vote), None))?;
            self.metrics.peer(from).snapshot_receive.observe_duration(self.clock.since(started_at));
            return Ok(vote);
        }
        let next = chunk.offset + chunk.data.len() as u64;
        let (backend, began) = (self.backend.clone(), self.clock.now());
        let written = run_on_worker(&self.worker, move || {
            let new = || backend.restorer().map(Box::new);
            let mut restorer = restorer.map_or_else(new, Ok)?;
            restorer.write_chunk(&chunk.data)?;
            Ok(restorer)
        });
        let restorer = written.await.map_err(PeerError::failed)?;
        let took = self.clock.since(began).as_micros() as u64;
        let mean = self.write_micros.load(Ordering::Relaxed);
        self.write_micros.store(mean - mean / 8 + took / 8, Ordering::Relaxed);
        guard.finish(|transfer| {
            (transfer.next_offset, transfer.restorer) = (next, Some(restorer));
            transfer.progressed_at = self.clock.now();
            transfer.early_chunks.retain(|offset, _| *offset > next);
        })?;
        Ok(sender)
    }

    /// Decides what to do with `chunk`. A first chunk starts a new transfer and aborts any other.
    fn chunk_action(
        &self,
        key: TransferKey,
        chunk: &pb::SnapshotChunk,
    ) -> Result<ChunkAction, PeerError> {
        let (now, disk_operations) = (self.clock.now(), self.backend.io_operations());
        let mut current = self.incoming.lock();
        let known = current.as_mut().filter(|transfer| transfer.key == key);
        let Some(transfer) = known.filter(|_| chunk.offset > 0 || chunk.again) else {
            if chunk.offset > 0 {
                return Err(UNEXPECTED_CHUNK);
            }
            let former = current.replace(SnapshotTransfer {
                key,
                started_at: now,
                offset: 0,
                next_offset: 0,
                restorer: None,
                early_chunks: BTreeMap::new(),
                installed: None,
                disk_operations,
                progressed_at: now,
                in_flight: Some(InFlightGuard::new(self.metrics.peer(key.from))),
            });
            // Drop the previous transfer on the worker, because deleting its file is slow.
            self.worker.submit(Box::new(move || drop(former)));
            return Ok(ChunkAction::Write(None, now));
        };
        if transfer.offset == chunk.offset {
            return transfer
                .duplicate_response(chunk, disk_operations, now)
                .map(ChunkAction::Respond);
        }
        if !chunk.done {
            // A retransmission of a chunk whose response was lost; later chunks have been written
            // since.
            if chunk.offset < transfer.offset {
                return Ok(ChunkAction::Respond(chunk.vote.unwrap_or_default()));
            }
            if chunk.offset > transfer.next_offset {
                return transfer.queue(chunk, self.window_bytes).map(ChunkAction::Wait);
            }
        }
        let is_next = transfer.next_offset == chunk.offset;
        let restorer = transfer.restorer.take_if(|_| is_next).ok_or(UNEXPECTED_CHUNK)?;
        (transfer.offset, transfer.disk_operations, transfer.progressed_at) =
            (chunk.offset, disk_operations, now);
        Ok(ChunkAction::Write(Some(restorer), transfer.started_at))
    }
}

/// The last log index in the snapshot that `chunk` belongs to.
fn snapshot_index(chunk: &pb::SnapshotChunk) -> u64 {
    chunk.last_log_id.as_ref().map_or(0, |id| id.index)
}

impl SnapshotTransfer {
    /// Queues an out-of-order `chunk` until the earlier ones are written, if it is within the
    /// window.
    fn queue(
        &mut self,
        chunk: &pb::SnapshotChunk,
        window_bytes: u64,
    ) -> Result<oneshot::Receiver<()>, PeerError> {
        if chunk.offset - self.next_offset > window_bytes {
            return Err(UNEXPECTED_CHUNK);
        }
        self.early_chunks.retain(|_, early| !early.wake.is_canceled());
        let waiting: u64 = self.early_chunks.values().map(|early| early.bytes).sum();
        let is_full = waiting > window_bytes || self.early_chunks.len() >= MAX_EARLY_CHUNKS;
        if is_full || self.early_chunks.contains_key(&chunk.offset) {
            return Err(PeerError::ChunkInProgress);
        }
        let (wake, ready) = oneshot::channel();
        self.early_chunks.insert(chunk.offset, EarlyChunk { bytes: chunk.data.len() as u64, wake });
        Ok(ready)
    }

    /// The response to a retransmitted `chunk`, or the reason why there is none yet.
    fn duplicate_response(
        &mut self,
        chunk: &pb::SnapshotChunk,
        operations: u64,
        now: Duration,
    ) -> Result<pb::Vote, PeerError> {
        if self.restorer.is_some() || self.installed.is_some() {
            return Ok(self.installed.or(chunk.vote).unwrap_or_default());
        }
        if self.disk_operations != operations {
            (self.disk_operations, self.progressed_at) = (operations, now);
        }
        match now.saturating_sub(self.progressed_at) {
            still if still < STALL_TIMEOUT => Err(PeerError::ChunkInProgress),
            still => Err(PeerError::Failed(format!(
                "the disk has done nothing for {} seconds",
                still.as_secs()
            ))),
        }
    }
}

impl IncomingSnapshot {
    fn lock(&self) -> MutexGuard<'_, Option<SnapshotTransfer>> {
        self.0.lock()
    }
}

impl ChunkGuard<'_> {
    /// Records the chunk's outcome in the transfer. Fails if another transfer has replaced it.
    fn finish(self, update: impl FnOnce(&mut SnapshotTransfer)) -> Result<(), PeerError> {
        let mut current = self.incoming.lock();
        update(
            current
                .as_mut()
                .filter(|transfer| self.belongs_to(transfer))
                .ok_or(UNEXPECTED_CHUNK)?,
        );
        Ok(())
    }

    fn belongs_to(&self, transfer: &SnapshotTransfer) -> bool {
        (transfer.key, transfer.started_at) == (self.key, self.started_at)
    }
}

impl Drop for ChunkGuard<'_> {
    fn drop(&mut self) {
        let is_unfinished = |transfer: &mut SnapshotTransfer| {
            self.belongs_to(transfer) && transfer.restorer.is_none() && transfer.installed.is_none()
        };
        drop(self.incoming.lock().take_if(is_unfinished));
    }
}
