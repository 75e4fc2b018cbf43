//! The index that a linearizable read must wait for.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{AsyncRuntime, LinearizerOption};

use crate::raft::{Consensus, ProposeError};

impl<R: AsyncRuntime> Consensus<R> {
    /// Confirms with a quorum that this member leads; returns the index that must be applied
    /// before a linearizable read (Raft dissertation, section 6.4).
    ///
    /// With `by_lease`, the quorum is not asked if its last answer is more recent than the length
    /// of a leader's lease, by this member's clock. This is linearizable only if the clocks of all
    /// members run at the same speed, and this process is not paused before the read.
    pub async fn read_index(&self, by_lease: bool) -> Result<u64, ProposeError> {
        let term = self.term();
        if self.context.state().followers.has_resigned(term) {
            return Err(ProposeError::NotAccepted);
        }
        let lease = LinearizerOption::new(Some(self.context.timeouts.election), false);
        let lease = lease.with_wait_timeout(Duration::ZERO);
        if by_lease
            && self.voters_keep_leases()
            && let Ok((read_log_id, _)) = self.raft.get_read_log_id(lease).await
        {
            return Ok(read_log_id.index());
        }
        // The heartbeat that confirms the leader may have to wait for the previous one.
        let quorum = LinearizerOption::new(Some(Duration::ZERO), true);
        let quorum = quorum.with_wait_timeout(self.context.timeouts.longest_round_trip * 2);
        match self.raft.get_read_log_id(quorum).await {
            Ok((read_log_id, _)) => Ok(read_log_id.index()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(_)))
            | Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                Err(ProposeError::NotAccepted)
            }
            Err(RaftError::Fatal(_)) => Err(ProposeError::Stopped),
        }
    }

    /// Whether a linearizable read needs no confirmation, because this member is the only voter and
    /// the state with everything up to `applied` has all acknowledged writes.
    pub fn may_read_alone(&self, applied: u64) -> bool {
        self.context.log.only_voter().may_read(applied)
    }

    /// Called after [`Consensus::read_index`], when that index is applied.
    pub fn note_confirmed(&self) {
        let metrics = self.metrics.borrow_watched();
        let membership = &metrics.membership_config;
        if membership.membership().voter_ids().eq([self.own_id]) {
            let index = membership.log_id().map_or(0, |log_id| log_id.index);
            self.context.log.only_voter().confirm(index);
        }
    }

    fn voters_keep_leases(&self) -> bool {
        let metrics = self.metrics.borrow_watched();
        let voters = metrics.membership_config.membership().voter_ids();
        let keepers = &self.context.state().followers.lease_keepers;
        voters.filter(|voter| *voter != self.own_id).all(|voter| keepers.contains(&voter))
    }
}
