//! Receiving a raft snapshot: one at a time, chunk by chunk, as fast as this member's disk allows.
//!
//! A leader that gets no answer to a chunk asks again. It then gets the answer, or learns that this
//! member is still writing: a slow disk takes minutes to install a large state. The transfer fails
//! only when the disk has done nothing at all for [`STANDSTILL`].
//!
//! Chunks within the advertised window may arrive early, and in any order. Their requests wait
//! until all earlier bytes are written.
//!
//! A leader does not announce that it gives a transfer up. The unfinished file takes space and
//! prevents defragmentation, so it is removed when there is a newer leader or no more chunks come.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use futures_channel::oneshot;

use crate::api::coraclepb as pb;
use crate::backend::{Backend, Restorer};
use crate::cluster::MemberIdentity;
use crate::humanize::{humanize_bytes, humanize_duration};
use crate::limits::SNAPSHOT_WINDOW_CHUNKS;
use crate::meters::{Meters, PeerMeters};
use crate::node::failure::stop::Spawner;
use crate::node::handles::Handles;
use crate::node::leader::state::Leadership;
use crate::platform::{Clock, Worker, on_worker};
use crate::raft::{PeerError, RaftGroup};
use crate::sync::Mutex;

/// How long the disk may do nothing while a chunk waits for it, and how long the next chunk may
/// take to arrive.
const STANDSTILL: Duration = Duration::from_secs(300);
/// How long an early chunk waits. After that, the leader sends it again when its turn has come.
const EARLY_WAIT: Duration = Duration::from_secs(25);
/// Early chunks that may wait. It leaves room for a leader with smaller chunks.
const MOST_EARLY: usize = 2 * SNAPSHOT_WINDOW_CHUNKS as usize;
const NOT_CONTINUED: PeerError =
    PeerError::SnapshotAborted("this chunk does not continue the transfer in progress");

/// The current transfer, or the last one.
#[derive(Default)]
struct IncomingSnapshot(Mutex<Option<Transfer>>);

/// While a chunk is being written, both `restorer` and `installed` are `None`.
struct Transfer {
    key: Key,
    begun: Duration,
    /// Offsets of the last chunk that was taken, and of the next one.
    offset: u64,
    next: u64,
    restorer: Option<Box<Restorer>>,
    /// The early chunks by offset. Dropping a sender wakes its request.
    early: BTreeMap<u64, Early>,
    /// The answer to the last chunk, once the state is installed.
    installed: Option<pb::Vote>,
    /// The disk's operations when they were last counted, and when the transfer last advanced.
    operations: u64,
    moved: Duration,
    /// `None` once the state is installed.
    in_flight: Option<InFlight>,
}

struct Early {
    bytes: u64,
    wake: oneshot::Sender<()>,
}

/// Counts a transfer in the metrics until it is dropped.
struct InFlight(Arc<PeerMeters>);

impl InFlight {
    fn new(peer: Arc<PeerMeters>) -> InFlight {
        peer.snapshots_receiving.add(1);
        InFlight(peer)
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.snapshots_receiving.subtract(1);
    }
}

/// Identifies a transfer: a leader numbers its own, and has another vote after a restart.
#[derive(Clone, Copy, PartialEq)]
struct Key {
    from: u64,
    vote: Option<pb::Vote>,
    id: u64,
}

/// What to do with a chunk.
enum Step {
    /// Write it, in the transfer that began at this time. For the first chunk there is no restorer
    /// yet.
    Take(Option<Box<Restorer>>, Duration),
    Answer(pb::Vote),
    /// Decide again when the chunks before it are written.
    Wait(oneshot::Receiver<()>),
}

/// The work on a chunk. If it is dropped before [`Work::end`], the transfer ends.
struct Work<'a> {
    incoming: &'a IncomingSnapshot,
    key: Key,
    /// Tells apart two transfers to which a leader of the first release gave the same key.
    begun: Duration,
}

/// Writes a leader's snapshot to disk, and has Raft install it.
pub(in crate::node) struct SnapshotReceiver {
    backend: Arc<Backend>,
    worker: Arc<dyn Worker>,
    identity: MemberIdentity,
    clock: Clock,
    consensus: Arc<dyn RaftGroup>,
    leadership: Arc<Leadership>,
    meters: Arc<Meters>,
    spawner: Spawner,
    window_bytes: u64,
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
            leadership: handles.leadership.clone(),
            meters: handles.meters.clone(),
            spawner: handles.spawner.clone(),
            window_bytes: handles.config.snapshot_window_bytes(),
            incoming: IncomingSnapshot::default(),
        })
    }

    /// Takes one chunk. After the last one the received state replaces this member's own.
    pub(in crate::node) async fn receive_snapshot(
        self: &Arc<Self>,
        from: u64,
        chunk: pb::SnapshotChunk,
    ) -> Result<pb::Vote, PeerError> {
        if self.window_bytes == 0 {
            return self.receive_chunk(from, chunk).await;
        }
        // With a window, some chunk is almost always being written. That must outlive its request,
        // or each broken connection would end the transfer.
        let (sender, taken) = oneshot::channel();
        self.spawner.spawn_on(self, |receiver| async move {
            _ = sender.send(receiver.receive_chunk(from, chunk).await);
        });
        taken.await.unwrap_or(Err(PeerError::SnapshotAborted("the member is stopping")))
    }

    async fn receive_chunk(
        &self,
        from: u64,
        chunk: pb::SnapshotChunk,
    ) -> Result<pb::Vote, PeerError> {
        let (first, done) = (chunk.offset == 0, chunk.done);
        let peer = self.meters.peer(from);
        if first && !chunk.again {
            crate::log!(
                info,
                local_member_id = format!("{:x}", self.identity.member_id),
                remote_snapshot_sender_id = format!("{from:x}"),
                incoming_snapshot_index = index_of(&chunk),
                "receiving database snapshot"
            );
        }
        let taken = self.take_chunk(from, chunk).await;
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

    /// Ends a transfer whose next chunk is no longer expected.
    pub(in crate::node) fn discard_abandoned_snapshot(&self) {
        let role = self.leadership.role();
        let is_abandoned = |transfer: &mut Transfer| {
            let is_earlier = transfer.key.vote.is_some_and(|vote| vote.term < role.term);
            let is_stale = is_earlier && role.leader.is_some();
            let is_silent = self.clock.since(transfer.moved) >= STANDSTILL;
            transfer.restorer.is_some() && (is_stale || is_silent)
        };
        let Some(transfer) = self.incoming.lock().take_if(is_abandoned) else { return };
        self.meters.peer(transfer.key.from).snapshots_receive_failed.add(1);
        self.worker.submit(Box::new(move || drop(transfer)));
    }

    async fn take_chunk(&self, from: u64, chunk: pb::SnapshotChunk) -> Result<pb::Vote, PeerError> {
        let key = Key { from, vote: chunk.vote, id: chunk.transfer };
        let (restorer, begun) = loop {
            match self.next_step(key, &chunk)? {
                Step::Take(restorer, begun) => break (restorer, begun),
                Step::Answer(vote) => return Ok(vote),
                Step::Wait(turn) => {
                    let waited = self.spawner.runtime.timeout(EARLY_WAIT, turn).await;
                    _ = waited.map_err(|_| PeerError::ChunkInProgress)?;
                }
            }
        };
        let work = Work { incoming: &self.incoming, key, begun };
        let sender = chunk.vote.unwrap_or_default();
        if chunk.done {
            let restorer = restorer.ok_or(PeerError::SnapshotAborted("a snapshot of nothing"))?;
            crate::log!(
                info,
                local_member_id = format!("{:x}", self.identity.member_id),
                remote_snapshot_sender_id = format!("{from:x}"),
                incoming_snapshot_index = index_of(&chunk),
                incoming_snapshot_size_bytes = chunk.offset,
                incoming_snapshot_size = humanize_bytes(chunk.offset),
                download_took = humanize_duration(self.clock.since(begun)),
                "received and saved database snapshot"
            );
            let vote = self.consensus.install_received(chunk, *restorer).await?;
            work.end(|transfer| (transfer.installed, transfer.in_flight) = (Some(vote), None))?;
            self.meters.peer(from).snapshot_receive.took(self.clock.since(begun));
            return Ok(vote);
        }
        let next = chunk.offset + chunk.data.len() as u64;
        let backend = self.backend.clone();
        let written = on_worker(&self.worker, move || {
            let new = || backend.restorer().map(Box::new);
            let mut restorer = restorer.map_or_else(new, Ok)?;
            restorer.write_chunk(&chunk.data)?;
            Ok(restorer)
        });
        let restorer = written.await.map_err(PeerError::failed)?;
        work.end(|transfer| {
            (transfer.next, transfer.restorer) = (next, Some(restorer));
            transfer.moved = self.clock.now();
            transfer.early.retain(|offset, _| *offset > next);
        })?;
        Ok(sender)
    }

    /// Decides what to do with `chunk`. A first chunk begins a transfer and ends any other.
    fn next_step(&self, key: Key, chunk: &pb::SnapshotChunk) -> Result<Step, PeerError> {
        let (now, operations) = (self.clock.now(), self.backend.operations());
        let mut place = self.incoming.lock();
        let known = place.as_mut().filter(|transfer| transfer.key == key);
        let Some(transfer) = known.filter(|_| chunk.offset > 0 || chunk.again) else {
            if chunk.offset > 0 {
                return Err(NOT_CONTINUED);
            }
            let former = place.replace(Transfer {
                key,
                begun: now,
                offset: 0,
                next: 0,
                restorer: None,
                early: BTreeMap::new(),
                installed: None,
                operations,
                moved: now,
                in_flight: Some(InFlight::new(self.meters.peer(key.from))),
            });
            // The worker drops the former transfer, since removing its file takes a while.
            self.worker.submit(Box::new(move || drop(former)));
            return Ok(Step::Take(None, now));
        };
        let has_window = self.window_bytes > 0;
        if (chunk.again || has_window) && transfer.offset == chunk.offset {
            return transfer.became(chunk, operations, now).map(Step::Answer);
        }
        if has_window && !chunk.done {
            // The response was lost, and later chunks have been written since.
            if chunk.offset < transfer.offset {
                return Ok(Step::Answer(chunk.vote.unwrap_or_default()));
            }
            if chunk.offset > transfer.next {
                return transfer.queue(chunk, self.window_bytes).map(Step::Wait);
            }
        }
        let is_next = transfer.next == chunk.offset;
        let restorer = transfer.restorer.take_if(|_| is_next).ok_or(NOT_CONTINUED)?;
        (transfer.offset, transfer.operations, transfer.moved) = (chunk.offset, operations, now);
        Ok(Step::Take(Some(restorer), transfer.begun))
    }
}

/// The log index up to which the snapshot of `chunk` goes.
fn index_of(chunk: &pb::SnapshotChunk) -> u64 {
    chunk.last_log_id.as_ref().map_or(0, |id| id.index)
}

impl Transfer {
    /// Lets `chunk` wait for the earlier ones, if it is within the window.
    fn queue(
        &mut self,
        chunk: &pb::SnapshotChunk,
        window_bytes: u64,
    ) -> Result<oneshot::Receiver<()>, PeerError> {
        if chunk.offset - self.next > window_bytes {
            return Err(NOT_CONTINUED);
        }
        self.early.retain(|_, early| !early.wake.is_canceled());
        let waiting: u64 = self.early.values().map(|early| early.bytes).sum();
        let is_full = waiting > window_bytes || self.early.len() >= MOST_EARLY;
        if is_full || self.early.contains_key(&chunk.offset) {
            return Err(PeerError::ChunkInProgress);
        }
        let (wake, turn) = oneshot::channel();
        self.early.insert(chunk.offset, Early { bytes: chunk.data.len() as u64, wake });
        Ok(turn)
    }

    /// The answer to `chunk`, which was received before, or the reason why there is none yet.
    fn became(
        &mut self,
        chunk: &pb::SnapshotChunk,
        operations: u64,
        now: Duration,
    ) -> Result<pb::Vote, PeerError> {
        if self.restorer.is_some() || self.installed.is_some() {
            return Ok(self.installed.or(chunk.vote).unwrap_or_default());
        }
        if self.operations != operations {
            (self.operations, self.moved) = (operations, now);
        }
        match now.saturating_sub(self.moved) {
            still if still < STANDSTILL => Err(PeerError::ChunkInProgress),
            still => Err(PeerError::Failed(format!(
                "the disk has done nothing for {} seconds",
                still.as_secs()
            ))),
        }
    }
}

impl IncomingSnapshot {
    fn lock(&self) -> MutexGuard<'_, Option<Transfer>> {
        self.0.lock()
    }
}

impl Work<'_> {
    /// Records the chunk's outcome in the transfer. Fails if another transfer has taken its place.
    fn end(self, note: impl FnOnce(&mut Transfer)) -> Result<(), PeerError> {
        let mut place = self.incoming.lock();
        note(place.as_mut().filter(|transfer| self.is_for(transfer)).ok_or(NOT_CONTINUED)?);
        Ok(())
    }

    fn is_for(&self, transfer: &Transfer) -> bool {
        (transfer.key, transfer.begun) == (self.key, self.begun)
    }
}

impl Drop for Work<'_> {
    fn drop(&mut self) {
        let is_unfinished = |transfer: &mut Transfer| {
            self.is_for(transfer) && transfer.restorer.is_none() && transfer.installed.is_none()
        };
        drop(self.incoming.lock().take_if(is_unfinished));
    }
}
