//! Replaces a leader at once whose process has ended (rule 18).

use openraft::AsyncRuntime;
use openraft::async_runtime::watch::{WatchReceiver, WatchSender};

use crate::raft::Consensus;

impl<R: AsyncRuntime> Consensus<R> {
    /// Called when all connections with `member` have closed, and it refuses a new one.
    pub fn note_ended(&self, member: u64) {
        // A proxy can cause the same while the leader runs, and relies on this member's promise.
        if self.context.options.keeps_leases() {
            return;
        }
        let term = self.term();
        if self.context.state().timer.note_ended(member, term) {
            crate::log!(info, "leader {member:x} has closed its connections and refuses new ones");
            self.leader_ended.lock().send_if_modified(|()| true);
        }
    }

    pub(super) fn repeat_failover(&self) {
        self.context.state().timer.repeat_failover();
        self.leader_ended.lock().send_if_modified(|()| true);
    }

    /// All voters find the end of `leader` at once. They stand in the order of their IDs, so that
    /// they do not split the vote.
    pub(super) async fn wait_for_turn(&self, leader: u64) {
        let before = self.voters().into_iter().filter(|id| *id > self.own_id && *id != leader);
        R::sleep(self.context.timeouts.failover_stagger * before.count() as u32).await;
    }

    /// Waits a moment for this member's own evidence, when a candidate says that the leader has
    /// ended. A refusal would cost a further campaign.
    pub(super) async fn wait_for_leaders_end(&self) {
        let mut ended = self.leader_ended.lock().subscribe();
        if self.voter().hears_leader && !self.leads() {
            // Without the evidence, rule 4 refuses the candidate.
            let _ = R::timeout(self.context.timeouts.failover_notice, ended.changed()).await;
        }
    }
}
