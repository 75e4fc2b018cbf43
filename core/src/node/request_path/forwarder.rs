//! Forwards a follower's writes to the leader, batching those that arrive together into one
//! message.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_channel::oneshot;
use futures_util::future::{Either, select};

use super::propose::ProposeAttempt;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::coraclepb::{Propose, Status};
use crate::error::Error;
use crate::node::config::NodeConfig;
use crate::node::failure::stop::StopSignal;
use crate::node::handles::Handles;
use crate::node::leader::state::LeaderState;
use crate::node::peers::client::PeerClient;
use crate::node::peers::leader_reachability::LeaderLink;
use crate::notify::Notify;
use crate::platform::{Runtime, TransportError};
use crate::raft::{RaftGroup, StateMachineContext};
use crate::sync::Mutex;

/// Maximum size of a batch of forwarded commands, in bytes. Larger batches would save little work.
const MAX_BATCH_BYTES: usize = 16 * 1024;

struct QueuedCommand {
    leader: u64,
    command: Bytes,
    /// Reports a failed attempt. Dropped without a value if the outcome will come from applying the
    /// command.
    failure_sender: oneshot::Sender<ProposeAttempt>,
}

/// Counts the messages in flight to the current leader. Messages to a former leader, which may be
/// dead, must not block writes.
#[derive(Default)]
struct InFlightMessages {
    leader: u64,
    slots: MessageSlot,
}

/// A reference-counted slot. Each message in flight holds a clone.
type MessageSlot = Arc<()>;

impl InFlightMessages {
    fn try_acquire(&mut self, leader: u64, limit: usize) -> Option<MessageSlot> {
        if leader != self.leader {
            *self = InFlightMessages { leader, slots: MessageSlot::default() };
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
    shared: Arc<StateMachineContext>,
    leader_state: Arc<LeaderState>,
    leader_link: Arc<LeaderLink>,
    stop: Arc<StopSignal>,
    /// The commands that have arrived since the node's thread last ran.
    queue: Mutex<Vec<QueuedCommand>>,
    enqueued: Notify,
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
            leader_state: handles.leader_state.clone(),
            leader_link: leader_link.clone(),
            stop: handles.stop.clone(),
            queue: Mutex::default(),
            enqueued: Notify::default(),
        })
    }

    /// Forwards the command to the leader and waits until it is applied on *this* member, so that
    /// the client can read its own write here. The result comes from the local apply.
    pub(in crate::node) async fn forward(
        &self,
        leader: u64,
        id: u64,
        command: Bytes,
    ) -> ProposeAttempt {
        if self.stop.reason().is_some() {
            return ProposeAttempt::Done(Err(Error::Stopped));
        }
        let applied_here = self.shared.forwarded.register(id);
        let _forgotten = UnregisterOnDrop { shared: &self.shared, id };
        let (failure_sender, failure) = oneshot::channel();
        self.queue.lock().push(QueuedCommand { leader, command, failure_sender });
        self.enqueued.notify();
        let outcome = match select(applied_here, failure).await {
            Either::Left((outcome, _)) => outcome,
            Either::Right((Ok(attempt), _)) => return attempt,
            Either::Right((Err(_), applied_here)) => applied_here.await,
        };
        ProposeAttempt::Done(outcome.unwrap_or(Err(Error::TimeoutDueToConnectionLost)))
    }

    /// Sends the queued commands until the node stops. Messages are pipelined. If too many are in
    /// flight, further commands are rejected, and their callers retry.
    pub(in crate::node) async fn forward_batches(self: Arc<Self>) {
        let mut in_flight = InFlightMessages::default();
        loop {
            self.enqueued.notified().await;
            let mut queued = std::mem::take(&mut *self.queue.lock()).into_iter().peekable();
            while let Some(first) = queued.next() {
                let (leader, mut bytes, mut batch) =
                    (first.leader, first.command.len(), vec![first]);
                while let Some(next) = queued.next_if(|next| {
                    next.leader == leader && bytes + next.command.len() <= MAX_BATCH_BYTES
                }) {
                    bytes += next.command.len();
                    batch.push(next);
                }
                let Some(slot) =
                    in_flight.try_acquire(leader, self.config.limits.max_forwarded_messages)
                else {
                    // The send fails if the caller was cancelled.
                    batch.into_iter().for_each(|queued| {
                        _ = queued.failure_sender.send(ProposeAttempt::Rejected)
                    });
                    continue;
                };
                // Avoids `Spawner::spawn`, whose cost grows with the number of running tasks.
                let this = self.clone();
                self.runtime.spawn(async move { this.forward_batch(leader, batch, slot).await });
            }
        }
    }

    async fn forward_batch(&self, leader: u64, batch: Vec<QueuedCommand>, slot: MessageSlot) {
        assert!(batch.iter().all(|queued| queued.leader == leader), "a batch has one receiver");
        let term = self.leader_state.term();
        let (commands, callers): (Vec<_>, Vec<_>) =
            batch.into_iter().map(|queued| (queued.command, queued.failure_sender)).unzip();
        let bytes = commands.iter().map(Bytes::len).sum();
        let message = Request::Propose(Propose { commands });
        let call = pin!(self.peers.call_peer(leader, message, self.config.request_timeout()));
        let silent = pin!(async {
            self.wait_for_next_term(term).await;
            // After a leadership transfer, the former leader's rejection may still be in flight.
            self.runtime.sleep(self.config.election_timeout).await;
            Err(TransportError::Timeout(self.config.election_timeout))
        });
        let response = select(call, silent).await.factor_first().0;
        drop(slot);
        self.leader_link.record_forwarded(bytes, response.is_ok());

        // A send fails if the caller already has its result, or was cancelled.
        let mut unknown = Vec::new();
        for (index, caller) in callers.into_iter().enumerate() {
            match command_error(&response, index) {
                None => {}
                Some(Error::NotLeader) => _ = caller.send(ProposeAttempt::Rejected),
                Some(Error::TimeoutDueToLeaderFail | Error::Stopped) => unknown.push(caller),
                Some(error) => _ = caller.send(ProposeAttempt::Done(Err(error))),
            }
        }
        // The leader may have appended these commands, so they are never sent again. If the next
        // leader has them, they are applied before its first entry, or come with a snapshot.
        for mut caller in unknown {
            select(caller.cancellation(), pin!(self.wait_for_next_term(term))).await;
            _ = caller.send(ProposeAttempt::Done(Err(Error::TimeoutDueToLeaderFail)));
        }
    }

    /// Waits until this member has applied an entry from a term after `term`.
    async fn wait_for_next_term(&self, term: u64) {
        // Wait for a role change first, which causes far fewer wake-ups than watching the applied
        // index.
        loop {
            let changed = self.leader_state.changed();
            if self.leader_state.term() > term {
                return self.consensus.wait_applied_after(term).await;
            }
            changed.await;
        }
    }
}

/// Extracts the error for the command at `index` from the leader's response. `None` if the command
/// is committed.
fn command_error(response: &Result<Response, TransportError>, index: usize) -> Option<Error> {
    let decode = |status: &Status| Error::from_wire(status.code, status.message.clone());
    match response {
        Ok(Response::Propose(response)) if index < response.results.len() => {
            response.results[index].error.as_ref().map(decode)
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

/// Unregisters a forwarded proposal when its caller is cancelled.
struct UnregisterOnDrop<'a> {
    shared: &'a StateMachineContext,
    id: u64,
}

impl Drop for UnregisterOnDrop<'_> {
    fn drop(&mut self) {
        self.shared.forwarded.unregister(self.id);
    }
}
