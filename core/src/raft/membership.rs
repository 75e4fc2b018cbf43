//! Appends memberships to the log: the first one of a cluster, and each change.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

use futures_util::future::{Either, select};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::RaftError;
use openraft::{AsyncRuntime, Precondition};

use super::election::write_gate::WriteGate;
use super::error::ConsensusError;
use super::handles::{Handles, Openraft};
use super::types::{Membership, Payload};

/// Changes Raft's set of voters and learners.
pub(super) struct MembershipChanges<R: AsyncRuntime> {
    raft: Openraft<R>,
    write_gate: Arc<WriteGate>,
}

impl<R: AsyncRuntime> MembershipChanges<R> {
    pub(super) fn new(handles: &Handles<R>) -> Self {
        MembershipChanges { raft: handles.raft.clone(), write_gate: handles.write_gate.clone() }
    }

    /// Bootstraps a new cluster of `voters`. Every voter may call this, with the same set.
    pub(super) async fn initialize(&self, voters: BTreeSet<u64>) -> Result<(), ConsensusError> {
        match self.raft.initialize(Membership::new_with_defaults(vec![voters], [])).await {
            Ok(()) => Ok(()),
            // The log already has its first entry, from another member or from before a restart.
            Err(RaftError::APIError(openraft::errors::InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(ConsensusError::openraft(error)),
        }
    }

    /// Appends the next membership entry towards the given voters and learners. Returns when it is
    /// in effect, without waiting for its commit, which may need a member that has not started.
    ///
    /// A change of one voter takes one entry (the Raft dissertation, section 4.1). A larger change,
    /// which data written before 0.2.0 may need, goes through joint consensus.
    pub(super) async fn append_membership(
        &self,
        voters: BTreeSet<u64>,
        learners: BTreeSet<u64>,
    ) -> Result<(), ConsensusError> {
        let _permit = self.write_gate.enter().ok_or(ConsensusError::Transferring)?;
        let mut metrics = self.raft.server_metrics();
        let last = metrics.borrow_and_update().membership_config.clone();
        let configs = match last.membership().get_joint_config().as_slice() {
            [only] if only.symmetric_difference(&voters).count() <= 1 => vec![voters],
            joint if joint.contains(&voters) => vec![voters],
            joint => joint.last().cloned().into_iter().chain([voters]).collect(),
        };
        let new = Membership::new_with_defaults(configs, learners);
        let unchanged =
            Precondition::LastMembershipLogId { last_membership_log_id: *last.log_id() };
        let applied = pin!(self.raft.append_membership(new, Payload::Blank, [unchanged]));
        let in_effect = pin!(async {
            while metrics.changed().await.is_ok() {
                if metrics.borrow_and_update().membership_config.log_id() != last.log_id() {
                    return Ok(());
                }
            }
            Err(ConsensusError::Stopped)
        });
        match select(in_effect, applied).await {
            Either::Left((result, _)) => result,
            Either::Right((result, _)) => result.map(drop).map_err(ConsensusError::openraft),
        }
    }
}
