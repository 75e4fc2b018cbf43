//! A follower's writes: sends them to the leader, those that arrive together in one message.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_channel::oneshot;
use futures_util::future::{Either, select};

use super::propose::Attempt;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::coraclepb::{Propose, Status};
use crate::error::Error;
use crate::node::config::NodeConfig;
use crate::node::failure::stop::StopSignal;
use crate::node::handles::Handles;
use crate::node::leader::state::Leadership;
use crate::node::peers::client::PeerClient;
use crate::node::peers::leader_reachability::LeaderLink;
use crate::notify::Notify;
use crate::platform::{Runtime, TransportError};
use crate::raft::{RaftGroup, StateMachineShared};
use crate::sync::Mutex;

/// Commands share a message up to this size, in bytes. Larger messages would save little work.
const BATCH_BYTES: usize = 16 * 1024;

struct Queued {
    leader: u64,
    command: Bytes,
    /// Dropped without a value if only applying the command can end the attempt.
    failed: oneshot::Sender<Attempt>,
}

/// Counts the unanswered messages to the newest leader. Those to a former one, which may be dead,
/// must not hold up writes.
#[derive(Default)]
struct Unanswered {
    leader: u64,
    slots: Slot,
}

/// Each unanswered message holds a clone.
type Slot = Arc<()>;

impl Unanswered {
    fn take(&mut self, leader: u64, limit: usize) -> Option<Slot> {
        if leader != self.leader {
            *self = Unanswered { leader, slots: Slot::default() };
        }
        (Arc::strong_count(&self.slots) <= limit).then(|| self.slots.clone())
    }
}

/// Batches commands for the leader.
pub(in crate::node) struct Forwarder {
    peers: Arc<PeerClient>,
    config: Arc<NodeConfig>,
    runtime: Runtime,
    consensus: Arc<dyn RaftGroup>,
    shared: Arc<StateMachineShared>,
    leadership: Arc<Leadership>,
    leader_link: Arc<LeaderLink>,
    stop: Arc<StopSignal>,
    /// The commands that have arrived since the node's thread last ran.
    waiting: Mutex<Vec<Queued>>,
    arrived: Notify,
}

impl Forwarder {
    pub(in crate::node) fn new(
        handles: &Handles,
        peers: &Arc<PeerClient>,
        leader_link: &Arc<LeaderLink>,
    ) -> Arc<Self> {
        Arc::new(Forwarder {
            peers: peers.clone(),
            config: handles.config.clone(),
            runtime: handles.runtime,
            consensus: handles.consensus.clone(),
            shared: handles.shared.clone(),
            leadership: handles.leadership.clone(),
            leader_link: leader_link.clone(),
            stop: handles.stop.clone(),
            waiting: Mutex::default(),
            arrived: Notify::default(),
        })
    }

    /// Forwards the command to the leader and waits until it is applied on *this* member, so that
    /// the client can read its own write here. The outcome is this member's own.
    pub(in crate::node) async fn forward(&self, leader: u64, id: u64, command: Bytes) -> Attempt {
        if self.stop.reason().is_some() {
            return Attempt::Done(Err(Error::Stopped));
        }
        let applied_here = self.shared.forwarded.register(id);
        let _forgotten = ForgetOnDrop { shared: &self.shared, id };
        let (failed, failure) = oneshot::channel();
        self.waiting.lock().push(Queued { leader, command, failed });
        self.arrived.notify();
        let outcome = match select(applied_here, failure).await {
            Either::Left((outcome, _)) => outcome,
            Either::Right((Ok(attempt), _)) => return attempt,
            Either::Right((Err(_), applied_here)) => applied_here.await,
        };
        Attempt::Done(outcome.unwrap_or(Err(Error::TimeoutDueToConnectionLost)))
    }

    /// Sends the queued commands until the node stops. No message waits for an earlier one. If too
    /// many are unanswered, further commands are refused, and their callers retry.
    pub(in crate::node) async fn forward_batches(self: Arc<Self>) {
        let mut unanswered = Unanswered::default();
        loop {
            self.arrived.notified().await;
            let mut queued = std::mem::take(&mut *self.waiting.lock()).into_iter().peekable();
            while let Some(first) = queued.next() {
                let (leader, mut bytes, mut batch) =
                    (first.leader, first.command.len(), vec![first]);
                while let Some(next) = queued.next_if(|next| {
                    next.leader == leader && bytes + next.command.len() <= BATCH_BYTES
                }) {
                    bytes += next.command.len();
                    batch.push(next);
                }
                let Some(slot) = unanswered.take(leader, self.config.limits.forwarded_messages)
                else {
                    // Sending fails if the caller has given up.
                    batch.into_iter().for_each(|queued| _ = queued.failed.send(Attempt::Refused));
                    continue;
                };
                // `Spawner::spawn` takes time for each task that is running, and these are many.
                let this = self.clone();
                self.runtime.spawn(async move { this.forward_batch(leader, batch, slot).await });
            }
        }
    }

    async fn forward_batch(&self, leader: u64, batch: Vec<Queued>, slot: Slot) {
        assert!(batch.iter().all(|queued| queued.leader == leader), "a batch has one receiver");
        let term = self.leadership.term();
        let (commands, callers): (Vec<_>, Vec<_>) =
            batch.into_iter().map(|queued| (queued.command, queued.failed)).unzip();
        let bytes = commands.iter().map(Bytes::len).sum();
        let message = Request::Propose(Propose { commands });
        let call = pin!(self.peers.call_peer(leader, message, self.config.request_timeout()));
        let silent = pin!(async {
            self.wait_for_successor(term).await;
            // After a transfer, the former leader's refusal may still be on its way.
            self.runtime.sleep(self.config.election_timeout).await;
            Err(TransportError::Timeout(self.config.election_timeout))
        });
        let answer = select(call, silent).await.factor_first().0;
        drop(slot);
        self.leader_link.note_forwarded(bytes, answer.is_ok());

        // Sending to a caller fails if it has its outcome, or has given up.
        let mut unknown = Vec::new();
        for (place, caller) in callers.into_iter().enumerate() {
            match leaders_error(&answer, place) {
                None => {}
                Some(Error::NotLeader) => _ = caller.send(Attempt::Refused),
                Some(Error::TimeoutDueToLeaderFail | Error::Stopped) => unknown.push(caller),
                Some(error) => _ = caller.send(Attempt::Done(Err(error))),
            }
        }
        // The leader may have appended these commands, so they are never sent again. If the next
        // leader has them, they are applied before its first entry, or come with a snapshot.
        for mut caller in unknown {
            select(caller.cancellation(), pin!(self.wait_for_successor(term))).await;
            _ = caller.send(Attempt::Done(Err(Error::TimeoutDueToLeaderFail)));
        }
    }

    /// Waits until an entry of a later leader than that of `term` is applied here.
    async fn wait_for_successor(&self, term: u64) {
        // Unlike the applied index, the role rarely changes.
        loop {
            let changed = self.leadership.changed();
            if self.leadership.term() > term {
                return self.consensus.wait_applied_after(term).await;
            }
            changed.await;
        }
    }
}

/// What the answer means for the command at `place`. `None` if it is committed.
fn leaders_error(answer: &Result<Response, TransportError>, place: usize) -> Option<Error> {
    let decode = |status: &Status| Error::from_wire(status.code, status.message.clone());
    match answer {
        Ok(Response::Propose(answer)) if place < answer.results.len() => {
            answer.results[place].error.as_ref().map(decode)
        }
        Ok(Response::Error(status)) => Some(decode(status)),
        Err(
            TransportError::Unreachable(_)
            | TransportError::NoGreeting(_)
            | TransportError::Refused(_),
        ) => Some(Error::NotLeader),
        _ => Some(Error::TimeoutDueToLeaderFail),
    }
}

/// Unregisters a forwarded proposal when its caller gives up waiting.
struct ForgetOnDrop<'a> {
    shared: &'a StateMachineShared,
    id: u64,
}

impl Drop for ForgetOnDrop<'_> {
    fn drop(&mut self) {
        self.shared.forwarded.forget(self.id);
    }
}
