//! Linearizable reads with ReadIndex (Raft dissertation 6.4). Reads that arrive together are
//! batched and share one leadership confirmation, and several confirmations may be in flight. A
//! cluster's only voter needs no confirmation. KV-07.

use std::sync::Arc;
use std::time::Duration;

use futures_channel::oneshot;
use futures_util::future::{BoxFuture, Either, select};

use super::read_batches::ReadBatches;
use crate::api::coraclepb::ReadIndex;
use crate::api::coraclepb::peer_request::Request as PeerMessage;
use crate::api::coraclepb::peer_response::Response as PeerReply;
use crate::error::Error;
use crate::humanize::humanize_duration;
use crate::metrics::NodeMetrics;
use crate::node::config::NodeConfig;
use crate::node::divergence::DivergenceDetector;
use crate::node::failure::stop::{Spawner, StopSignal};
use crate::node::gate::ClientGate;
use crate::node::handles::{FormerCluster, Handles};
use crate::node::leader::state::LeaderState;
use crate::node::leader::tracker::LeaderTracker;
use crate::node::peers::client::PeerClient;
use crate::platform::{Clock, Runtime};
use crate::raft::hedge::hedged_request;
use crate::raft::{LeadershipEvidence, ProposeError, RaftGroup, StateMachineContext};
use crate::sync::Mutex;
use crate::trace::{Event, Note, Trace};

/// A ReadIndex request that takes longer than this counts as slow and is retried, as in etcd.
const SLOW_READ_INDEX_THRESHOLD: Duration = Duration::from_millis(500);

/// A read that waits for its read index.
struct ReadWaiter {
    /// Whether to wait until the confirmed index is applied here.
    waits_for_apply: bool,
    done: oneshot::Sender<ReadIndexResult>,
}

/// The read index: the commit index at the time leadership was confirmed.
type ReadIndexResult = Result<u64, Error>;

/// Makes reads linearizable with batched ReadIndex requests.
pub(in crate::node) struct ReadIndexBatcher {
    leader: Arc<LeaderTracker>,
    peers: Arc<PeerClient>,
    config: Arc<NodeConfig>,
    runtime: Runtime,
    spawner: Spawner,
    clock: Clock,
    consensus: Arc<dyn RaftGroup>,
    shared: Arc<StateMachineContext>,
    leader_state: Arc<LeaderState>,
    stop: Arc<StopSignal>,
    divergence: Arc<DivergenceDetector>,
    gate: Arc<ClientGate>,
    former_cluster: Arc<FormerCluster>,
    trace: Trace,
    metrics: Arc<NodeMetrics>,
    queue: ReadBatches<ReadWaiter>,
    /// When a slow confirmation was last logged.
    warned_at: Mutex<Duration>,
}

impl ReadIndexBatcher {
    pub(in crate::node) fn new(
        handles: &Handles,
        leader: &Arc<LeaderTracker>,
        peers: &Arc<PeerClient>,
    ) -> Arc<Self> {
        Arc::new(ReadIndexBatcher {
            leader: leader.clone(),
            peers: peers.clone(),
            config: handles.config.clone(),
            runtime: handles.runtime,
            spawner: handles.spawner.clone(),
            clock: handles.clock.clone(),
            consensus: handles.consensus.clone(),
            shared: handles.shared.clone(),
            leader_state: handles.leader_state.clone(),
            stop: handles.stop.clone(),
            divergence: handles.divergence.clone(),
            gate: handles.gate.clone(),
            former_cluster: handles.former_cluster.clone(),
            trace: handles.trace.clone(),
            metrics: handles.metrics.clone(),
            queue: ReadBatches::new(),
            warned_at: Mutex::default(),
        })
    }

    /// Waits until everything that was committed before this call is applied here.
    pub(in crate::node) async fn linearize(&self) -> Result<(), Error> {
        let applied = self.shared.applied.get();
        let index = match self.consensus.may_read_alone(applied) && self.stop.reason().is_none() {
            true => applied,
            false => self.await_read_index(true).await?,
        };
        // The ReadIndex exchange may have revealed a divergence, or a recovery mark.
        self.divergence.admit().await?;
        if !self.former_cluster.is_being_removed() {
            self.gate.wait_for_raise().await?;
        }
        self.trace.emit(|| Event::Note(Note::Confirmed { index }));
        Ok(())
    }

    /// Waits until a quorum has confirmed the leader. Returns the committed index, which need not
    /// be applied here.
    pub(in crate::node) async fn confirm_leader(&self) -> ReadIndexResult {
        self.await_read_index(false).await
    }

    async fn await_read_index(&self, applied: bool) -> ReadIndexResult {
        let (done, confirmed) = oneshot::channel();
        self.queue.push(ReadWaiter { waits_for_apply: applied, done });
        match self.runtime.timeout(self.config.request_timeout(), confirmed).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(Error::Stopped),
            Err(_) => Err(Error::Timeout),
        }
    }

    /// Confirms batches of reads until the node stops.
    pub(in crate::node) async fn confirm_reads(self: Arc<Self>) {
        self.queue.run(self.runtime, &self.clock, |batch| self.confirm_batch(batch)).await;
    }

    /// Whether to log a slow confirmation. Only one of several concurrent confirmations is logged.
    fn may_warn(&self, started: Duration, now: Duration) -> bool {
        let mut warned_at = self.warned_at.lock();
        let is_first = started >= *warned_at;
        if is_first {
            *warned_at = now;
        }
        is_first
    }

    async fn confirm_batch(self: &Arc<Self>, batch: Vec<ReadWaiter>) {
        let start = self.clock.now();
        let confirm =
            self.runtime.timeout(self.config.request_timeout(), self.confirm_read_index());
        let result = confirm.await.unwrap_or(Err(Error::Timeout));
        if self.clock.since(start) > SLOW_READ_INDEX_THRESHOLD {
            self.metrics.read_indexes_slow.add(1);
            let retry_timeout = humanize_duration(SLOW_READ_INDEX_THRESHOLD);
            if self.may_warn(start, self.clock.now()) {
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
            self.metrics.read_indexes_failed.add(1);
        }
        let Ok(index) = result else {
            notify_waiters(batch, &result);
            return;
        };
        if self.shared.applied.get() >= index {
            self.consensus.record_read_confirmed();
            notify_waiters(batch, &result);
            return;
        }
        let (readers, others) = batch.into_iter().partition(|waiter| waiter.waits_for_apply);
        notify_waiters(others, &result);
        // The next confirmation need not wait until this index is applied.
        self.spawner.spawn_on(self, |this| async move {
            // Without a timeout, these tasks would pile up on a member whose apply is stalled.
            let applied = this.shared.applied.wait(index);
            let applied = this.runtime.timeout(this.config.request_timeout(), applied).await;
            notify_waiters(readers, &applied.map(|()| index).map_err(|_| Error::Timeout));
        });
    }

    async fn confirm_read_index(&self) -> ReadIndexResult {
        loop {
            self.divergence.admit().await?;
            let role = self.leader_state.role();
            let index = match role.leader {
                _ if role.is_leader => self
                    .leader
                    .while_leading(role.term, self.local_read_index())
                    .await
                    .unwrap_or(Ok(None))?,
                Some(leader) => self.read_index_from(leader).await,
                None => None,
            };
            match index {
                Some(index) => return Ok(index),
                None => self.leader.wait_before_retry().await?,
            }
        }
    }

    /// Gets the read index from the local Raft instance; `None` if this member is not the leader.
    async fn local_read_index(&self) -> Result<Option<u64>, Error> {
        let evidence = LeadershipEvidence { lease: self.config.lease_reads, follower: None };
        match self.consensus.read_index(evidence).await {
            Ok(index) => {
                self.trace.emit(|| Event::ReadIndex { index });
                Ok(Some(index))
            }
            Err(ProposeError::NotAccepted | ProposeError::Unknown) => Ok(None),
            Err(ProposeError::Stopped) => Err(Error::Stopped),
        }
    }

    /// Gets the read index from `leader`; `None` if the leader changes meanwhile. With more than
    /// three voters this takes two round trips, because the leader must contact its quorum.
    async fn read_index_from(&self, leader: u64) -> Option<u64> {
        let send = || -> BoxFuture<'_, _> {
            let term = self.consensus.term_following(leader).unwrap_or(0);
            let message = PeerMessage::ReadIndex(ReadIndex { term });
            Box::pin(self.peers.call_peer(leader, message, self.config.request_timeout()))
        };
        let response = Box::pin(hedged_request(
            self.runtime,
            SLOW_READ_INDEX_THRESHOLD,
            self.config.request_timeout(),
            send,
        ));
        match select(response, Box::pin(self.leader_state.changed())).await {
            Either::Left((Ok(PeerReply::ReadIndex(response)), _)) => Some(response.index),
            _ => None,
        }
    }

    /// Handles a follower's ReadIndex request.
    pub(in crate::node) async fn handle_read_index(
        &self,
        from: u64,
        request: ReadIndex,
    ) -> Result<u64, Error> {
        let follower = Some((from, request.term));
        match self
            .consensus
            .read_index(LeadershipEvidence { lease: self.config.lease_reads, follower })
            .await
        {
            Ok(index) => Ok(index),
            Err(ProposeError::NotAccepted | ProposeError::Unknown) => Err(Error::NotLeader),
            Err(ProposeError::Stopped) => Err(Error::Stopped),
        }
    }
}

fn notify_waiters(waiters: Vec<ReadWaiter>, confirmed: &ReadIndexResult) {
    for waiter in waiters {
        // The send fails if the caller was cancelled.
        let _ = waiter.done.send(confirmed.clone());
    }
}
