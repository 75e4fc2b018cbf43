//! Notices when entries are not committed although there is a leader. Heartbeats and reads may
//! still work then, for example if only large messages are lost.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::node::Node;

/// After this many election timeouts without a commit, the health checks fail.
const TIMEOUTS: u32 = 3;

#[derive(Default)]
pub(in crate::node) struct CommitStall {
    own: AtomicBool,
    /// What the leader's last message said. A follower may never receive the waiting entries.
    pub of_leader: AtomicBool,
}

impl Node {
    /// Whether entries have waited for several election timeouts without any commit.
    pub fn cannot_commit(&self) -> bool {
        let CommitStall { own, of_leader } = &self.commit_stall;
        own.load(Ordering::Relaxed)
            || (of_leader.load(Ordering::Relaxed) && !self.leadership.role().is_leader)
            || self.log.stalled_for() > self.config.election_timeout * TIMEOUTS
    }

    /// Counts its rounds instead of reading the clock, so that a pause of this process is no stall.
    pub(super) async fn watch_commits(&self) {
        let (mut waiting_at, mut rounds) = (None, 0);
        loop {
            let is_stalled = rounds >= TIMEOUTS;
            self.commit_stall.own.store(is_stalled, Ordering::Relaxed);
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
}
