//! Detects when entries are not committed although there is a leader. Heartbeats and reads may
//! still work then, for example if only large messages are lost.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::node::config::NodeConfig;
use crate::node::handles::Handles;
use crate::node::leader::state::LeaderState;
use crate::platform::Runtime;
use crate::raft::{LogStore, RaftGroup};

/// After this many election timeouts without a commit, the health checks fail.
const STALL_TIMEOUT_FACTOR: u32 = 3;

/// Detects commit stalls for the health checks.
pub(in crate::node) struct CommitMonitor {
    config: Arc<NodeConfig>,
    runtime: Runtime,
    consensus: Arc<dyn RaftGroup>,
    log: LogStore,
    leader_state: Arc<LeaderState>,
    is_stalled: AtomicBool,
    /// Whether the leader's last message reported a stall. A follower cannot detect one locally,
    /// because it may never receive the pending entries.
    is_leader_stalled: AtomicBool,
}

impl CommitMonitor {
    pub(in crate::node) fn new(handles: &Handles) -> Arc<Self> {
        Arc::new(CommitMonitor {
            config: handles.config.clone(),
            runtime: handles.runtime,
            consensus: handles.consensus.clone(),
            log: handles.log.clone(),
            leader_state: handles.leader_state.clone(),
            is_stalled: AtomicBool::new(false),
            is_leader_stalled: AtomicBool::new(false),
        })
    }

    /// Whether entries have waited for several election timeouts without any commit.
    pub(in crate::node) fn cannot_commit(&self) -> bool {
        self.is_stalled.load(Ordering::Relaxed)
            || (self.is_leader_stalled.load(Ordering::Relaxed)
                && !self.leader_state.role().is_leader)
            || self.log.stalled_for() > self.config.election_timeout * STALL_TIMEOUT_FACTOR
    }

    /// Polls commit progress. Counts rounds instead of reading the clock, so that a pause of this
    /// process is not mistaken for a stall.
    pub(in crate::node) async fn run(self: Arc<Self>) {
        let (mut waiting_at, mut rounds) = (None, 0);
        loop {
            let is_stalled = rounds >= STALL_TIMEOUT_FACTOR;
            self.is_stalled.store(is_stalled, Ordering::Relaxed);
            self.consensus.set_commit_stalled(is_stalled);
            // Polls faster during a stall, so that its end is detected quickly.
            self.runtime
                .sleep(if is_stalled {
                    self.config.heartbeat_interval
                } else {
                    self.config.election_timeout
                })
                .await;
            let progress = self.consensus.progress();
            let now = Some(progress.committed).filter(|index| *index < progress.last_log_index);
            rounds = if now.is_some() && now == waiting_at {
                STALL_TIMEOUT_FACTOR.min(rounds + 1)
            } else {
                0
            };
            waiting_at = now;
        }
    }

    pub(in crate::node) fn record_leader_stall(&self, is_stalled: bool) {
        self.is_leader_stalled.store(is_stalled, Ordering::Relaxed);
    }
}
