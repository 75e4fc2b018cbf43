//! Linearizable reads by read index (Raft dissertation 6.4), in batches: reads that arrive
//! together share one confirmation, and several confirmations may be under way. A cluster's only
//! voter needs none. KV-07.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_channel::oneshot;
use futures_util::future::{BoxFuture, Either, select};
use futures_util::stream::{FuturesUnordered, StreamExt};

use crate::api::coraclepb::ReadIndex;
use crate::api::coraclepb::peer_request::Request as PeerMessage;
use crate::api::coraclepb::peer_response::Response as PeerAnswer;
use crate::error::Error;
use crate::humanize::humanize_duration;
use crate::limits::MAX_PIPELINED;
use crate::meters::Meters;
use crate::node::config::NodeConfig;
use crate::node::divergence::Comparison;
use crate::node::failure::stop::{Spawner, StopSignal};
use crate::node::handles::Handles;
use crate::node::leader::state::Leadership;
use crate::node::leader::tracker::LeaderTracker;
use crate::node::peers::client::PeerClient;
use crate::notify::Notify;
use crate::platform::{Clock, Runtime};
use crate::raft::ask::ask_until_answered;
use crate::raft::{Evidence, ProposeError, RaftGroup, StateMachineShared, spacing};
use crate::sync::Mutex;
use crate::trace::{Event, Note, Trace};

/// A confirmation that takes longer counts as slow, and the leader is asked again, as etcd does.
const SLOW_READ_INDEX: Duration = Duration::from_millis(500);

/// A read that waits for a confirmation.
struct Waiter {
    /// Whether to wait until the confirmed index is applied here.
    applied: bool,
    done: oneshot::Sender<Confirmed>,
}

/// The index that was committed when the leader was confirmed.
type Confirmed = Result<u64, Error>;

/// The readers that wait for the next confirmation.
struct ReadIndexQueue {
    /// `None` once the node has stopped.
    waiting: Mutex<Option<Vec<Waiter>>>,
    /// Notified when a read joins an empty queue.
    arrived: Notify,
    /// When a slow confirmation was last logged.
    warned_at: Mutex<Duration>,
}

impl ReadIndexQueue {
    fn new() -> ReadIndexQueue {
        ReadIndexQueue {
            waiting: Mutex::new(Some(Vec::new())),
            arrived: Notify::default(),
            warned_at: Mutex::default(),
        }
    }

    /// Joins the next confirmation. The receiver is cancelled if the node stops.
    fn push(&self, applied: bool) -> oneshot::Receiver<Confirmed> {
        let (done, receiver) = oneshot::channel();
        let first = self.waiting.lock().as_mut().is_some_and(|waiting| {
            waiting.push(Waiter { applied, done });
            waiting.len() == 1
        });
        if first {
            self.arrived.notify();
        }
        receiver
    }

    fn take(&self) -> Vec<Waiter> {
        self.waiting.lock().as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Of the slow confirmations that are under way together, only one is logged.
    fn may_warn(&self, begun: Duration, now: Duration) -> bool {
        let mut warned_at = self.warned_at.lock();
        let is_first = begun >= *warned_at;
        if is_first {
            *warned_at = now;
        }
        is_first
    }
}

/// Cancels all waiting reads when the confirming task ends, because the node has stopped.
struct CloseOnDrop<'a>(&'a ReadIndexQueue);

impl Drop for CloseOnDrop<'_> {
    fn drop(&mut self) {
        *self.0.waiting.lock() = None;
    }
}

/// Makes reads linearizable.
pub(in crate::node) struct Reader {
    leader: Arc<LeaderTracker>,
    peers: Arc<PeerClient>,
    config: Arc<NodeConfig>,
    runtime: Runtime,
    spawner: Spawner,
    clock: Clock,
    consensus: Arc<dyn RaftGroup>,
    shared: Arc<StateMachineShared>,
    leadership: Arc<Leadership>,
    stop: Arc<StopSignal>,
    comparison: Arc<Comparison>,
    trace: Trace,
    meters: Arc<Meters>,
    queue: ReadIndexQueue,
}

impl Reader {
    pub(in crate::node) fn new(
        handles: &Handles,
        leader: &Arc<LeaderTracker>,
        peers: &Arc<PeerClient>,
    ) -> Arc<Self> {
        Arc::new(Reader {
            leader: leader.clone(),
            peers: peers.clone(),
            config: handles.config.clone(),
            runtime: handles.runtime,
            spawner: handles.spawner.clone(),
            clock: handles.clock.clone(),
            consensus: handles.consensus.clone(),
            shared: handles.shared.clone(),
            leadership: handles.leadership.clone(),
            stop: handles.stop.clone(),
            comparison: handles.comparison.clone(),
            trace: handles.trace.clone(),
            meters: handles.meters.clone(),
            queue: ReadIndexQueue::new(),
        })
    }

    /// Waits until everything that was committed before this call is applied here.
    pub(in crate::node) async fn linearize(&self) -> Result<(), Error> {
        let applied = self.shared.applied.get();
        let index = match self.consensus.may_read_alone(applied) && self.stop.reason().is_none() {
            true => applied,
            false => self.confirmed(true).await?,
        };
        // The confirmation may have shown a difference.
        self.comparison.admit().await?;
        self.trace.emit(|| Event::Note(Note::Confirmed { index }));
        Ok(())
    }

    /// Waits until a quorum has confirmed the leader. Returns the committed index, which need not
    /// be applied here.
    pub(in crate::node) async fn confirm_leader(&self) -> Confirmed {
        self.confirmed(false).await
    }

    async fn confirmed(&self, applied: bool) -> Confirmed {
        let confirmed = self.queue.push(applied);
        match self.runtime.timeout(self.config.request_timeout(), confirmed).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(Error::Stopped),
            Err(_) => Err(Error::Timeout),
        }
    }

    /// Confirms batch after batch, until the node stops.
    pub(in crate::node) async fn confirm_reads(self: Arc<Self>) {
        let _open = CloseOnDrop(&self.queue);
        let mut under_way = FuturesUnordered::new();
        let mut last_begun = Duration::ZERO;
        loop {
            let mut arrived = pin!(self.queue.arrived.notified());
            while let Either::Left((ended, _)) = select(under_way.next(), arrived.as_mut()).await {
                if ended.is_none() {
                    arrived.await;
                    break;
                }
            }
            while under_way.len() >= MAX_PIPELINED {
                under_way.next().await;
            }
            // Further reads join the batch during this pause, which ends with the last answer.
            let pause = spacing(under_way.len()).saturating_sub(self.clock.since(last_begun));
            if !pause.is_zero() {
                let _ = self.runtime.timeout(pause, under_way.by_ref().count()).await;
            }
            let batch = self.queue.take();
            if !batch.is_empty() {
                assert!(under_way.len() < MAX_PIPELINED, "confirmations in flight are bounded");
                last_begun = self.clock.now();
                under_way.push(self.confirm_batch(batch));
            }
        }
    }

    async fn confirm_batch(self: &Arc<Self>, batch: Vec<Waiter>) {
        let start = self.clock.now();
        let confirm =
            self.runtime.timeout(self.config.request_timeout(), self.confirm_read_index());
        let result = confirm.await.unwrap_or(Err(Error::Timeout));
        if self.clock.since(start) > SLOW_READ_INDEX {
            self.meters.read_indexes_slow.add(1);
            let retry_timeout = humanize_duration(SLOW_READ_INDEX);
            if self.queue.may_warn(start, self.clock.now()) {
                crate::log!(
                    warn,
                    retry_timeout,
                    "waiting for ReadIndex response took too long, retrying"
                );
                if result == Err(Error::Timeout) {
                    let timeout = humanize_duration(self.config.request_timeout());
                    crate::log!(
                        warn,
                        timeout,
                        "timed out waiting for read index response (local node might have slow \
                         network)"
                    );
                }
            }
        }
        if result.is_err() {
            self.meters.read_indexes_failed.add(1);
        }
        let Ok(index) = result else {
            tell(batch, &result);
            return;
        };
        if self.shared.applied.get() >= index {
            self.consensus.note_confirmed();
            tell(batch, &result);
            return;
        }
        let (readers, others) = batch.into_iter().partition(|waiter| waiter.applied);
        tell(others, &result);
        // The next confirmation need not wait until this index is applied.
        self.spawner.spawn_on(self, |this| async move {
            // Without a limit, these tasks would pile up on a member that applies nothing.
            let applied = this.shared.applied.wait(index);
            let applied = this.runtime.timeout(this.config.request_timeout(), applied).await;
            tell(readers, &applied.map(|()| index).map_err(|_| Error::Timeout));
        });
    }

    async fn confirm_read_index(&self) -> Confirmed {
        loop {
            self.comparison.admit().await?;
            let role = self.leadership.role();
            let index = match role.leader {
                _ if role.is_leader => self
                    .leader
                    .while_leading(role.term, self.read_index_here())
                    .await
                    .unwrap_or(Ok(None))?,
                Some(leader) => self.read_index_of(leader).await,
                None => None,
            };
            match index {
                Some(index) => return Ok(index),
                None => self.leader.pause_for_leader().await?,
            }
        }
    }

    /// The index from this member's own Raft; `None` if it does not lead (any more).
    async fn read_index_here(&self) -> Result<Option<u64>, Error> {
        let evidence = Evidence { lease: self.config.lease_reads, follower: None };
        match self.consensus.read_index(evidence).await {
            Ok(index) => {
                self.trace.emit(|| Event::ReadIndex { index });
                Ok(Some(index))
            }
            Err(ProposeError::NotAccepted | ProposeError::Unknown) => Ok(None),
            Err(ProposeError::Stopped) => Err(Error::Stopped),
        }
    }

    /// The index from `leader`, unless the leader changes meanwhile. With more than three
    /// voters it takes two round trips, because the leader asks its quorum.
    async fn read_index_of(&self, leader: u64) -> Option<u64> {
        let ask = || -> BoxFuture<'_, _> {
            let term = self.consensus.term_following(leader).unwrap_or(0);
            let question = PeerMessage::ReadIndex(ReadIndex { term });
            Box::pin(self.peers.call_peer(leader, question, self.config.request_timeout()))
        };
        let answer = Box::pin(ask_until_answered(
            self.runtime,
            SLOW_READ_INDEX,
            self.config.request_timeout(),
            ask,
        ));
        match select(answer, Box::pin(self.leadership.changed())).await {
            Either::Left((Ok(PeerAnswer::ReadIndex(answer)), _)) => Some(answer.index),
            _ => None,
        }
    }

    /// Answers a follower's question for a linearizable read.
    pub(in crate::node) async fn handle_read_index(
        &self,
        from: u64,
        asked: ReadIndex,
    ) -> Result<u64, Error> {
        let follower = Some((from, asked.term));
        match self.consensus.read_index(Evidence { lease: self.config.lease_reads, follower }).await
        {
            Ok(index) => Ok(index),
            Err(ProposeError::NotAccepted | ProposeError::Unknown) => Err(Error::NotLeader),
            Err(ProposeError::Stopped) => Err(Error::Stopped),
        }
    }
}

fn tell(waiters: Vec<Waiter>, confirmed: &Confirmed) {
    for waiter in waiters {
        // Fails if the caller has given up.
        let _ = waiter.done.send(confirmed.clone());
    }
}
