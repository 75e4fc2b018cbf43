//! Transfers the leadership: on request, before a stop, and before this member's removal.

use std::time::Duration;

use futures_util::FutureExt;

use super::Node;
use crate::error::Error;
use crate::humanize::humanize_duration;
use crate::raft::types::AsyncRuntime;

impl<R: AsyncRuntime> Node<R> {
    /// If this member leads, transfers the leadership to any other voter that can take it.
    pub(super) async fn hand_over(&self) {
        let status = self.consensus.status();
        let mut others = Vec::from_iter(status.voters);
        others.retain(|id| *id != self.identity.member_id);
        if status.is_leader && !others.is_empty() {
            // A failure is logged there.
            let _ = self.transfer_leadership(&others, self.config.election_timeout * 2).await;
        }
    }

    /// Before a stop: waits until forwarded writes no longer arrive, for an election timeout at
    /// most. A follower sends a refused write to the next leader, but must fail an unanswered one.
    pub(super) async fn refuse_last_writes(&self) {
        let (limit, quiet) = (self.config.election_timeout, self.config.heartbeat_interval * 3);
        let received_at = || *self.forwards.received_at.lock();
        let (begun, mut last) = (self.meters.now(), received_at());
        while last.is_some_and(|at| self.meters.since(at) < limit * 2)
            && self.meters.since(begun) + quiet <= limit
        {
            R::sleep(quiet).await;
            last = received_at().filter(|at| Some(*at) != last);
        }
    }

    /// Transfers the leadership to one of `successors` and waits until it leads, at most for
    /// `limit`.
    pub(super) async fn transfer_leadership(
        &self,
        successors: &[u64],
        limit: Duration,
    ) -> Result<(), Error> {
        let begun = self.meters.now();
        let moved = async {
            self.consensus.transfer_leadership(successors.to_vec()).boxed().await;
            loop {
                let changed = self.leadership.changed();
                match self.leadership.role().leader {
                    Some(leader) if leader != self.identity.member_id => return leader,
                    _ => changed.await,
                }
            }
        };
        let local_member_id = format!("{:x}", self.identity.member_id);
        let leader = R::timeout(limit, moved).await.ok();
        let Some(leader) = leader.filter(|leader| successors.contains(leader)) else {
            let asked: Vec<String> = successors.iter().map(|id| format!("{id:x}")).collect();
            let error = format!("{} did not answer, catch up and win in time", asked.join(", "));
            crate::log!(warn, local_member_id, error, "leadership transfer failed");
            return Err(Error::TimeoutLeaderTransfer);
        };
        crate::log!(
            info,
            local_member_id,
            former_leader_member_id = local_member_id,
            new_leader_member_id = format!("{leader:x}"),
            took = humanize_duration(self.meters.since(begun)),
            "leadership transfer finished"
        );
        Ok(())
    }
}
