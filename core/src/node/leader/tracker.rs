//! Tracks whether there is a live leader, and lets tasks wait for a leader change.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{Either, select};

use super::state::{LeaderLossDetector, LeaderState};
use crate::error::Error;
use crate::node::config::NodeConfig;
use crate::node::failure::stop::StopSignal;
use crate::platform::{Clock, Runtime};
use crate::raft::RaftGroup;

/// Delay before a rejected proposal is retried, unless the leader changes first.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Combines Raft's role with the time since a quorum last responded to the leader.
pub(in crate::node) struct LeaderTracker {
    config: Arc<NodeConfig>,
    runtime: Runtime,
    clock: Clock,
    consensus: Arc<dyn RaftGroup>,
    leader_state: Arc<LeaderState>,
    stop: Arc<StopSignal>,
}

impl LeaderTracker {
    pub(in crate::node) fn new(
        config: &Arc<NodeConfig>,
        runtime: Runtime,
        clock: &Clock,
        consensus: &Arc<dyn RaftGroup>,
        leader_state: &Arc<LeaderState>,
        stop: &Arc<StopSignal>,
    ) -> Arc<Self> {
        Arc::new(LeaderTracker {
            config: config.clone(),
            runtime,
            clock: clock.clone(),
            consensus: consensus.clone(),
            leader_state: leader_state.clone(),
            stop: stop.clone(),
        })
    }

    /// The leader, unless it has not heard from a quorum for two election timeouts. Raft itself
    /// keeps reporting the last leader until it learns of another one.
    pub(in crate::node) fn live_leader(&self) -> Option<u64> {
        let role = self.leader_state.role();
        let silence = if role.is_leader {
            self.consensus.quorum_silence()
        } else {
            let heard =
                Duration::from_millis(self.leader_state.quorum_ack_millis.load(Ordering::Relaxed));
            self.clock.since(heard)
        };
        role.leader.filter(|_| silence < self.config.election_timeout * 2)
    }

    /// Like [`LeaderTracker::live_leader`], but never the leader from before a restart.
    pub(in crate::node) fn heard_leader(&self) -> Option<u64> {
        self.live_leader().filter(|_| self.leader_state.has_heard_leader())
    }

    pub(in crate::node) fn has_leader(&self) -> bool {
        self.live_leader().is_some()
    }

    /// Returns once the leader is lost; see [`LeaderLossDetector`].
    pub(in crate::node) async fn leader_lost(&self) {
        let mut loss = LeaderLossDetector::default();
        while !loss.check(self.has_leader()) {
            self.runtime
                .sleep(self.config.election_timeout / LeaderLossDetector::CHECKS_PER_TIMEOUT)
                .await;
        }
    }

    /// Backs off before a retry: waits briefly, or until the leader changes. Fails if this member
    /// has stopped.
    pub(in crate::node) async fn wait_before_retry(&self) -> Result<(), Error> {
        // A timeout is fine: the caller retries either way.
        let _ = self.runtime.timeout(RETRY_DELAY, self.leader_state.changed()).await;
        match self.stop.reason() {
            Some(_) => Err(Error::Stopped),
            None => Ok(()),
        }
    }

    /// Runs `work` until it completes, or until this member no longer leads in `term`.
    pub(in crate::node) async fn while_leading<T>(
        &self,
        term: u64,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let mut work = pin!(work);
        loop {
            let changed = self.leader_state.changed();
            let role = self.leader_state.role();
            if !role.is_leader || role.term != term {
                return None;
            }
            if let Either::Right((result, _)) = select(changed, work.as_mut()).await {
                return Some(result);
            }
        }
    }
}
