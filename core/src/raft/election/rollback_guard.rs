//! Decides whether a member whose log may have been rolled back may vote, campaign or follow (rules
//! 8 and 25). [`compare_logs`](super::compare_logs) collects the evidence.

use std::sync::Arc;
use std::time::Duration;

use openraft::AsyncRuntime;

use super::copy::CopyStatus;
use crate::api::coraclepb as pb;
use crate::api::etcdserverpb::Member;
use crate::raft::PeerError;
use crate::raft::context::Context;
use crate::raft::types::LogId;

/// How many poll intervals a candidate's request waits for the other voters' responses.
const MAX_POLLS: u32 = 5;

/// It holds no handle to openraft, so that openraft's own connections can consult it.
pub(in crate::raft) struct RollbackGuard<R: AsyncRuntime> {
    context: Arc<Context<R>>,
}

impl<R: AsyncRuntime> RollbackGuard<R> {
    pub(in crate::raft) fn new(context: &Arc<Context<R>>) -> Self {
        RollbackGuard { context: context.clone() }
    }

    /// Ends the wait of rule 25. The caller must have stored a recovery mark.
    pub(in crate::raft) fn accept_copy(&self) {
        self.context.state().recovery.witnesses = None;
    }

    /// Whether this member already knows which voters' logs are longer than its own.
    pub(super) fn knows_other_logs(&self) -> bool {
        let others: Vec<u64> = self.other_voters().map(|voter| voter.id).collect();
        self.context.state().recovery.has_all_log_reports(
            &others,
            self.context.now(),
            &self.context.timeouts,
        )
    }

    pub(in crate::raft) fn copy_status(&self) -> CopyStatus {
        if !self.is_copy() {
            return CopyStatus::Intact;
        }
        let own = self.context.host.identity.member_id;
        let mut voters = self.context.voters();
        if voters.is_empty() {
            voters = self.context.host.members.voter_ids();
        }
        let (voters, last) = (Vec::from_iter(voters), self.context.log.last_log_id());
        let state = self.context.state();
        state.recovery.witnesses.as_ref().map_or(CopyStatus::Intact, |witnesses| {
            witnesses.status(own, last, &voters, self.context.now(), &self.context.timeouts)
        })
    }

    pub(super) fn is_copy(&self) -> bool {
        self.context.state().recovery.witnesses.is_some()
    }

    /// Whether rule 25 keeps this member from voting and campaigning.
    pub(super) fn lacks_witnesses(&self) -> bool {
        !matches!(self.copy_status(), CopyStatus::Intact | CopyStatus::Witnessed)
    }

    /// Fails if rule 25 keeps this member from following a leader. `quorum_silence` is the time
    /// since that leader's quorum last responded, if the message reports it.
    pub(in crate::raft) fn check_may_follow(
        &self,
        quorum_silence: Option<Duration>,
    ) -> Result<(), PeerError> {
        if !self.lacks_witnesses() {
            return Ok(());
        }
        let recovery = &mut self.context.state().recovery;
        let uptime = recovery.uptime(self.context.now());
        let Some(witnesses) = &mut recovery.witnesses else { return Ok(()) };
        if let Some(silence) = quorum_silence {
            witnesses.record_leader(silence, uptime, &self.context.timeouts);
        }
        if witnesses.has_independent_leader() { Ok(()) } else { Err(PeerError::IsCopy) }
    }

    /// Whether this member may support the candidate that sent `request` (rule 8). The candidate
    /// may be this member itself.
    pub(super) async fn may_elect(&self, request: &pb::VoteRequest) -> bool {
        if request.leadership_transfer {
            return true;
        }
        let candidate = request.vote.unwrap_or_default().node_id;
        let end = request.last_log_id.map(LogId::from);
        for _ in 0..MAX_POLLS {
            let mut others: Vec<u64> = self.other_voters().map(|voter| voter.id).collect();
            others.retain(|id| *id != candidate);
            let verdict = self.context.state().recovery.may_elect(
                end,
                &others,
                self.context.now(),
                &self.context.timeouts,
            );
            match verdict.filter(|_| !self.lacks_witnesses()) {
                Some(verdict) => return verdict,
                None => R::sleep(self.context.timeouts.poll_interval).await,
            }
        }
        false
    }

    /// The other voters. The member table may lag behind the log, so it is only authoritative until
    /// openraft has read the log.
    pub(super) fn other_voters(&self) -> impl Iterator<Item = Member> {
        let voters = self.context.voters();
        self.context.host.members.list().into_iter().filter(move |member| {
            let votes = voters.contains(&member.id) || (voters.is_empty() && !member.is_learner);
            votes && member.id != self.context.host.identity.member_id
        })
    }
}
