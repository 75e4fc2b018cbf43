//! Notices when entries are not committed although there is a leader. Heartbeats and reads may
//! still work then, for example if only large messages are lost.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::node::config::NodeConfig;
use crate::node::handles::Handles;
use crate::node::leader::state::Leadership;
use crate::platform::Runtime;
use crate::raft::{LogStore, RaftGroup};

/// After this many election timeouts without a commit, the health checks fail.
const TIMEOUTS: u32 = 3;

/// Provides the health checks with the state of commits.
pub(in crate::node) struct CommitMonitor {
    config: Arc<NodeConfig>,
    runtime: Runtime,
    consensus: Arc<dyn RaftGroup>,
    log: LogStore,
    leadership: Arc<Leadership>,
    is_stalled: AtomicBool,
    /// What the leader's last message said. A follower may never receive the waiting entries.
    is_leader_stalled: AtomicBool,
}

impl CommitMonitor {
    pub(in crate::node) fn new(handles: &Handles) -> Arc<Self> {
        Arc::new(CommitMonitor {
            config: handles.config.clone(),
            runtime: handles.runtime,
            consensus: handles.consensus.clone(),
            log: handles.log.clone(),
            leadership: handles.leadership.clone(),
            is_stalled: AtomicBool::new(false),
            is_leader_stalled: AtomicBool::new(false),
        })
    }

    /// Whether entries have waited for several election timeouts without any commit.
    pub(in crate::node) fn cannot_commit(&self) -> bool {
        self.is_stalled.load(Ordering::Relaxed)
            || (self.is_leader_stalled.load(Ordering::Relaxed) && !self.leadership.role().is_leader)
            || self.log.stalled_for() > self.config.election_timeout * TIMEOUTS
    }

    /// Counts its rounds instead of reading the clock, so that a pause of this process is no stall.
    pub(in crate::node) async fn run(self: Arc<Self>) {
        let (mut waiting_at, mut rounds) = (None, 0);
        loop {
            let is_stalled = rounds >= TIMEOUTS;
            self.is_stalled.store(is_stalled, Ordering::Relaxed);
            self.consensus.note_commit_stall(is_stalled);
            // The end of a stall shows at once.
            self.runtime
                .sleep(if is_stalled {
                    self.config.heartbeat_interval
                } else {
                    self.config.election_timeout
                })
                .await;
            let progress = self.consensus.progress();
            let now = Some(progress.committed).filter(|index| *index < progress.last_log_index);
            rounds = if now.is_some() && now == waiting_at { TIMEOUTS.min(rounds + 1) } else { 0 };
            waiting_at = now;
        }
    }

    pub(in crate::node) fn note_leaders_stall(&self, is_stalled: bool) {
        self.is_leader_stalled.store(is_stalled, Ordering::Relaxed);
    }
}
