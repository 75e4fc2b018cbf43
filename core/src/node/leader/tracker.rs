//! Whether there is a leader that works, and waits that end when the leader changes.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{Either, select};

use super::state::{LeaderLoss, Leadership};
use crate::error::Error;
use crate::node::config::NodeConfig;
use crate::node::failure::stop::StopSignal;
use crate::platform::{Clock, Runtime};
use crate::raft::RaftGroup;

/// Pause before a refused proposal is tried again, unless the leader changes earlier.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Combines Raft's role with the time since a quorum last answered the leader.
pub(in crate::node) struct LeaderTracker {
    config: Arc<NodeConfig>,
    runtime: Runtime,
    clock: Clock,
    consensus: Arc<dyn RaftGroup>,
    leadership: Arc<Leadership>,
    stop: Arc<StopSignal>,
}

impl LeaderTracker {
    pub(in crate::node) fn new(
        config: &Arc<NodeConfig>,
        runtime: Runtime,
        clock: &Clock,
        consensus: &Arc<dyn RaftGroup>,
        leadership: &Arc<Leadership>,
        stop: &Arc<StopSignal>,
    ) -> Arc<Self> {
        Arc::new(LeaderTracker {
            config: config.clone(),
            runtime,
            clock: clock.clone(),
            consensus: consensus.clone(),
            leadership: leadership.clone(),
            stop: stop.clone(),
        })
    }

    /// The leader, unless a quorum has not answered it for two election timeouts. Raft alone names
    /// the last leader until it learns of another one.
    pub(in crate::node) fn live_leader(&self) -> Option<u64> {
        let role = self.leadership.role();
        let silence = if role.is_leader {
            self.consensus.quorum_silence()
        } else {
            let heard = Duration::from_millis(self.leadership.heard_millis.load(Ordering::Relaxed));
            self.clock.since(heard)
        };
        role.leader.filter(|_| silence < self.config.election_timeout * 2)
    }

    pub(in crate::node) fn has_leader(&self) -> bool {
        self.live_leader().is_some()
    }

    /// Returns once the leader is lost; see [`LeaderLoss`].
    pub(in crate::node) async fn leader_lost(&self) {
        let mut loss = LeaderLoss::default();
        while !loss.look(self.has_leader()) {
            self.runtime.sleep(self.config.election_timeout / LeaderLoss::LOOKS_PER_TIMEOUT).await;
        }
    }

    /// Waits a moment, or until the leader changes, before the caller tries again. Fails if this
    /// member has stopped.
    pub(in crate::node) async fn pause_for_leader(&self) -> Result<(), Error> {
        // Whether it timed out does not matter: the caller tries again.
        let _ = self.runtime.timeout(RETRY_PAUSE, self.leadership.changed()).await;
        match self.stop.reason() {
            Some(_) => Err(Error::Stopped),
            None => Ok(()),
        }
    }

    /// Runs `work` until it ends, or until this member no longer leads in `term`.
    pub(in crate::node) async fn while_leading<T>(
        &self,
        term: u64,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let mut work = pin!(work);
        loop {
            let changed = self.leadership.changed();
            let role = self.leadership.role();
            if !role.is_leader || role.term != term {
                return None;
            }
            if let Either::Right((result, _)) = select(changed, work.as_mut()).await {
                return Some(result);
            }
        }
    }
}
