//! Leadership transfer: on request, before shutdown, and before this member's removal.

use std::sync::Arc;
use std::time::Duration;

use super::state::LeaderState;
use crate::error::Error;
use crate::humanize::humanize_duration;
use crate::platform::Clock;
use crate::platform::Runtime;
use crate::raft::RaftGroup;

pub(in crate::node) struct LeaderTransfer {
    pub own_id: u64,
    pub consensus: Arc<dyn RaftGroup>,
    pub leader_state: Arc<LeaderState>,
    pub clock: Clock,
    pub election_timeout: Duration,
    pub runtime: Runtime,
}

impl LeaderTransfer {
    /// If this member leads, transfers the leadership to any other voter that can take it.
    pub(in crate::node) async fn transfer_to_any_voter(&self) {
        let status = self.consensus.status();
        let mut others = Vec::from_iter(status.voters);
        others.retain(|id| *id != self.own_id);
        if status.is_leader && !others.is_empty() {
            // `transfer_to_one_of` logs any failure.
            let _ = self.transfer_to_one_of(&others, self.election_timeout * 2).await;
        }
    }

    /// Transfers leadership to one of `successors`, and waits up to `limit` for it to take over.
    pub(in crate::node) async fn transfer_to_one_of(
        &self,
        successors: &[u64],
        limit: Duration,
    ) -> Result<(), Error> {
        let started = self.clock.now();
        let moved = async {
            self.consensus.transfer_leadership(successors.to_vec()).await;
            loop {
                let changed = self.leader_state.changed();
                match self.leader_state.role().leader {
                    Some(leader) if leader != self.own_id => return leader,
                    _ => changed.await,
                }
            }
        };
        let local_member_id = format!("{:x}", self.own_id);
        let leader = self.runtime.timeout(limit, moved).await.ok();
        let Some(leader) = leader.filter(|leader| successors.contains(leader)) else {
            let targets: Vec<String> = successors.iter().map(|id| format!("{id:x}")).collect();
            let error = format!("{} did not respond, catch up and win in time", targets.join(", "));
            crate::log!(warn, local_member_id, error, "leadership transfer failed");
            return Err(Error::TimeoutLeaderTransfer);
        };
        crate::log!(
            info,
            local_member_id,
            former_leader_member_id = local_member_id,
            new_leader_member_id = format!("{leader:x}"),
            took = humanize_duration(self.clock.since(started)),
            "leadership transfer finished"
        );
        Ok(())
    }
}
