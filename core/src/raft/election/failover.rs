//! Fast failover: immediately replaces a leader whose process has exited (rule 18).

use openraft::AsyncRuntime;
use openraft::async_runtime::watch::{WatchReceiver, WatchSender};

use crate::raft::Consensus;

impl<R: AsyncRuntime> Consensus<R> {
    /// Called when all connections to `member` have closed, and reconnecting gets "connection
    /// refused".
    pub fn on_member_exited(&self, member: u64) {
        // No fast failover with leader leases: a proxy can refuse connections while the leader
        // still runs and relies on its lease.
        if self.context.options.uses_leader_leases() {
            return;
        }
        let term = self.term();
        if self.context.state().timer.on_member_exited(member, term) {
            crate::log!(info, "leader {member:x} has closed its connections and refuses new ones");
            self.leader_exited.lock().send_if_modified(|()| true);
        }
    }

    pub(super) fn retry_failover(&self) {
        self.context.state().timer.retry_failover();
        self.leader_exited.lock().send_if_modified(|()| true);
    }

    /// Staggers campaigns by member ID. All voters detect the exit of `leader` at the same time,
    /// and would otherwise split the vote.
    pub(super) async fn wait_for_failover_slot(&self, leader: u64) {
        let before = self.voters().into_iter().filter(|id| *id > self.local_id && *id != leader);
        R::sleep(self.context.timeouts.failover_stagger * before.count() as u32).await;
    }

    /// When a candidate reports that the leader has exited, waits briefly until this member detects
    /// the exit too. Rejecting the candidate would force another campaign.
    pub(super) async fn wait_for_leader_exit(&self) {
        let mut exited = self.leader_exited.lock().subscribe();
        if self.voter_state().has_leader_contact && !self.is_active_leader() {
            // If the exit is not detected in time, rule 4 rejects the candidate.
            let _ = R::timeout(self.context.timeouts.exit_detection_wait, exited.changed()).await;
        }
    }
}
