//! Writes: encodes a command once, proposes it on the leader or forwards it there, and waits for
//! the outcome.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use prost::Message;

use super::forwarder::Forwarder;
use super::member_change::{MemberChange, MemberChanges};
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::coraclepb::standby_command::Step;
use crate::api::coraclepb::{Command, ComparisonMark};
use crate::api::identity::Identity;
use crate::api::reply::{Outcome, Reply};
use crate::audit::{Auditor, PendingAudit};
use crate::auth::Caller;
use crate::cluster::MemberIdentity;
use crate::error::{Code, Error};
use crate::lineage::Lineage;
use crate::node::config::NodeConfig;
use crate::node::divergence::{self, DivergenceDetector};
use crate::node::failure::stop::StopSignal;
use crate::node::handles::{FormerCluster, Handles};
use crate::node::leader::proposals::Propose;
use crate::node::leader::state::LeaderState;
use crate::node::leader::tracker::LeaderTracker;
use crate::node::peers::cluster_clock::ClusterClock;
use crate::platform::Runtime;
use crate::raft::{ProposeError, RaftGroup, StateMachineContext, WaitFor};
use crate::recovery::Recoveries;
use crate::standby::{StandbyState, changes_replicated_data, read_only_error};
use crate::trace::{Event, Note, Trace};

/// The result of one attempt to propose a command.
pub(in crate::node) enum ProposeAttempt {
    Done(Outcome),
    /// The command is definitely not in any log, so it is safe to retry.
    Rejected,
}

/// The entry point for every command that this member adds to the log.
pub(in crate::node) struct Proposer {
    leader: Arc<LeaderTracker>,
    cluster_clock: Arc<ClusterClock>,
    member_changes: Arc<MemberChanges>,
    forwarder: Arc<Forwarder>,
    lineage: Arc<Lineage>,
    config: Arc<NodeConfig>,
    identity: MemberIdentity,
    runtime: Runtime,
    consensus: Arc<dyn RaftGroup>,
    shared: Arc<StateMachineContext>,
    leader_state: Arc<LeaderState>,
    stop: Arc<StopSignal>,
    divergence: Arc<DivergenceDetector>,
    recoveries: Arc<Recoveries>,
    standby: Arc<StandbyState>,
    former_cluster: Arc<FormerCluster>,
    trace: Trace,
    /// Audits the cluster's internal commands.
    auditor: Option<Arc<dyn Auditor>>,
    pending_count: AtomicU64,
    failed_count: AtomicU64,
}

impl Proposer {
    pub(in crate::node) fn new(
        handles: &Handles,
        leader: &Arc<LeaderTracker>,
        cluster_clock: &Arc<ClusterClock>,
        member_changes: &Arc<MemberChanges>,
        forwarder: &Arc<Forwarder>,
    ) -> Arc<Self> {
        Arc::new(Proposer {
            leader: leader.clone(),
            cluster_clock: cluster_clock.clone(),
            member_changes: member_changes.clone(),
            forwarder: forwarder.clone(),
            lineage: handles.state.lineage.clone(),
            config: handles.config.clone(),
            identity: handles.identity,
            runtime: handles.runtime,
            consensus: handles.consensus.clone(),
            shared: handles.shared.clone(),
            leader_state: handles.leader_state.clone(),
            stop: handles.stop.clone(),
            divergence: handles.divergence.clone(),
            recoveries: handles.state.recoveries.clone(),
            standby: handles.state.standby.clone(),
            former_cluster: handles.former_cluster.clone(),
            trace: handles.trace.clone(),
            auditor: handles.platform.auditor(),
            pending_count: AtomicU64::new(0),
            failed_count: AtomicU64::new(0),
        })
    }

    /// Replicates and applies `request` for `who`; returns the result of applying it on this
    /// member.
    ///
    /// Fails with `RequestTooLarge`, `RequestTooManyRequests`, a timeout (the write may or may not
    /// be applied; the error blames a leader failure if the leader changed meanwhile), etcd's
    /// `context deadline exceeded` (no leader accepted the write), `Stopped`, or the error from
    /// applying the write.
    pub(in crate::node) fn propose(
        &self,
        who: &Identity,
        request: CommandRequest,
    ) -> impl Future<Output = Outcome> {
        self.propose_for(&Caller::Internal, who, request)
    }

    /// Like [`Proposer::propose`], but reports the outcome to the auditor of the caller `by`.
    pub(in crate::node) fn propose_for(
        &self,
        by: &Caller,
        who: &Identity,
        request: CommandRequest,
    ) -> impl Future<Output = Outcome> {
        self.propose_with_limit(self.config.max_request_bytes, by, who, request)
    }

    /// Like [`Proposer::propose_for`], but with `max_bytes` as the size limit of the command.
    pub(in crate::node) async fn propose_with_limit(
        &self,
        max_bytes: usize,
        by: &Caller,
        who: &Identity,
        request: CommandRequest,
    ) -> Outcome {
        let id = self.shared.command_ids.next();
        let change = MemberChange::from_request(&request);
        let encoded = self.encode(id, who, request, max_bytes)?;
        check_backlog(self.backlog(), self.config.limits.commit_apply_gap)?;
        let rejected = AtomicBool::new(false);
        let leaders = self.leader_state.changes_seen();
        let raised = self.recoveries.raised_revision();
        let own_auditor = || self.auditor.as_ref().filter(|_| *who == Identity::Internal);
        let auditor = by.auditor().or_else(own_auditor);
        let audit = auditor.map(|auditor| PendingAudit::new(&**auditor, who, &encoded));
        let proposed = self.propose_until_accepted(id, encoded, change, &rejected);
        let outcome = self.await_outcome(proposed).await;
        let is_in_no_log = rejected.into_inner();
        let outcome = match outcome {
            Err(Error::Timeout) if is_in_no_log => {
                Err(Error::Other(Code::DeadlineExceeded, "context deadline exceeded".to_owned()))
            }
            Err(Error::Timeout) if self.leader_state.changes_seen() != leaders => {
                Err(Error::TimeoutDueToLeaderFail)
            }
            outcome => outcome,
        };
        if let Some(audit) = audit {
            audit.finish(&outcome, is_in_no_log);
        }
        // A write that was in the log when a recovery began is applied before the raise, at a
        // revision that the lost history may have used. Its client must not learn that revision.
        let spans_recovery =
            self.recoveries.is_pending() || self.recoveries.raised_revision() != raised;
        if spans_recovery && outcome.is_ok() && *who != Identity::Internal {
            return Err(Error::TimeoutDueToLeaderFail);
        }
        outcome
    }

    /// Replicates and applies an internal `request`, if this member leads in `term` when Raft
    /// receives it. It is neither retried nor forwarded, because it is based on state that only the
    /// leader of that term has.
    pub(in crate::node) async fn propose_as_leader(
        &self,
        term: u64,
        request: CommandRequest,
    ) -> Outcome {
        self.propose_encoded_as_leader(term, self.encode_internal(request)?, WaitFor::Apply).await
    }

    /// Like `propose_as_leader`, but returns as soon as the entry is committed.
    pub(in crate::node) async fn commit_as_leader(
        &self,
        term: u64,
        request: CommandRequest,
    ) -> Outcome {
        self.propose_encoded_as_leader(term, self.encode_internal(request)?, WaitFor::Commit).await
    }

    /// Like `propose_as_leader`, for a step of a standby, whose size only the primary limits.
    pub(in crate::node) async fn propose_step(&self, term: u64, step: Step) -> Outcome {
        let id = self.shared.command_ids.next();
        let encoded = self.encode(id, &Identity::Internal, step.into(), usize::MAX)?;
        self.propose_in_term(term, encoded, WaitFor::Apply).await
    }

    /// Encodes an internal command of the leader. These have a higher backlog limit, so that
    /// clients cannot starve them.
    fn encode_internal(&self, request: CommandRequest) -> Result<Bytes, Error> {
        let id = self.shared.command_ids.next();
        let encoded =
            self.encode(id, &Identity::Internal, request, self.config.max_request_bytes)?;
        check_backlog(self.backlog(), self.config.limits.apply_backlog).map(|()| encoded)
    }

    /// How many committed entries wait to be applied. A member that has just installed a snapshot
    /// may have applied more than it knows to be committed.
    pub(in crate::node) fn backlog(&self) -> u64 {
        self.consensus.committed().saturating_sub(self.shared.applied.get())
    }

    async fn propose_encoded_as_leader(
        &self,
        term: u64,
        encoded: Bytes,
        awaited: WaitFor,
    ) -> Outcome {
        let auditor = self.auditor.as_deref();
        let audit = auditor.map(|it| PendingAudit::new(it, &Identity::Internal, &encoded));
        let outcome = self.propose_in_term(term, encoded, awaited).await;
        if let Some(audit) = audit {
            audit.finish(&outcome, outcome == Err(Error::NotLeader));
        }
        outcome
    }

    async fn propose_in_term(&self, term: u64, encoded: Bytes, awaited: WaitFor) -> Outcome {
        let proposed = async {
            // Like a client's write, the command waits until a change of the voters is complete.
            while !self.member_changes.is_writable() {
                let role = self.leader_state.role();
                if !role.is_leader || role.term != term {
                    return Err(Error::NotLeader);
                }
                self.leader.wait_before_retry().await?;
            }
            match self
                .consensus
                .propose_in_term(term, self.cluster_clock.with_timestamp(encoded), awaited)
                .await
            {
                Ok((_, outcome)) => outcome,
                Err(ProposeError::NotAccepted) => Err(Error::NotLeader),
                Err(ProposeError::Unknown) => Err(Error::TimeoutDueToLeaderFail),
                Err(ProposeError::Stopped) => Err(Error::Stopped),
            }
        };
        self.await_outcome(proposed).await
    }

    /// Encodes the command for the log. Rejects commands that are too large, and all commands while
    /// this member's data may have diverged.
    fn encode(
        &self,
        id: u64,
        who: &Identity,
        request: CommandRequest,
        max_bytes: usize,
    ) -> Result<Bytes, Error> {
        // This also blocks lease expiry and compaction, which would destroy evidence of the
        // divergence.
        if self.divergence.has_stopped_serving() {
            return Err(divergence::divergence_error());
        }
        // `apply` checks this too, but not for a cluster that is yet to become a standby.
        if self.standby.role().is_standby() && changes_replicated_data(&request) {
            // The standby that has raised a fence recognises it by this error.
            return Err(self.standby.fenced_by().map_or_else(read_only_error, |_| Error::Corrupt));
        }
        let command = Command {
            id,
            request: Some(request),
            requester: who.to_requester(),
            ..Command::default()
        };
        if command.encoded_len() > max_bytes {
            return Err(Error::RequestTooLarge);
        }
        let offers_origin = self.lineage.origin().is_none();
        Ok(Command { offers_origin, ..command }.encode_to_vec().into())
    }

    /// Waits for a proposal's outcome, up to the request timeout.
    pub(in crate::node) async fn await_outcome(
        &self,
        proposed: impl Future<Output = Outcome> + Send,
    ) -> Outcome {
        let _pending = PendingGuard::new(&self.pending_count);
        let outcome = self.runtime.timeout(self.config.request_timeout(), proposed).await;
        outcome.unwrap_or_else(|_| {
            self.failed_count.fetch_add(1, Ordering::Relaxed);
            Err(Error::Timeout)
        })
    }

    /// Retries until a leader accepts the command. `change` is its effect on the membership.
    /// `rejected` is set while the command is definitely not in any log.
    pub(in crate::node) async fn propose_until_accepted(
        &self,
        id: u64,
        command: Bytes,
        change: Option<MemberChange>,
        rejected: &AtomicBool,
    ) -> Outcome {
        loop {
            let leader = self.leader.live_leader();
            if let Some(leader) = leader {
                self.trace.emit(|| Event::Note(Note::Proposed { command: id, leader }));
            }
            let attempt = match leader {
                Some(leader) if leader == self.identity.member_id => {
                    self.propose_locally(command.clone(), change).await
                }
                Some(leader) => self.forwarder.forward(leader, id, command.clone()).await,
                // Do not fall back to the leader that Raft reports, which may have lost its quorum.
                // A command that it accepted would wait for that quorum, and be dropped if another
                // leader is elected first.
                None => ProposeAttempt::Rejected,
            };
            match attempt {
                ProposeAttempt::Done(outcome) => return outcome,
                ProposeAttempt::Rejected => {
                    rejected.store(true, Ordering::Relaxed);
                    self.leader.wait_before_retry().await?;
                    rejected.store(false, Ordering::Relaxed);
                }
            }
        }
    }

    async fn propose_locally(
        &self,
        command: Bytes,
        change: Option<MemberChange>,
    ) -> ProposeAttempt {
        // Before the raise, a write would get a revision that the lost history may have used.
        if self.recoveries.is_pending() && !self.former_cluster.is_being_removed() {
            return ProposeAttempt::Rejected;
        }
        match self.member_changes.submit(command, change, WaitFor::Apply).await {
            Ok((_, outcome)) => ProposeAttempt::Done(outcome),
            Err(ProposeError::NotAccepted) => ProposeAttempt::Rejected,
            Err(ProposeError::Unknown) if self.stop.reason().is_none() => {
                ProposeAttempt::Done(Err(Error::TimeoutDueToLeaderFail))
            }
            Err(ProposeError::Unknown | ProposeError::Stopped) => {
                ProposeAttempt::Done(Err(Error::Stopped))
            }
        }
    }

    /// Like [`Proposer::propose_as_leader`], for a command that only carries a hash checkpoint.
    pub(in crate::node) async fn propose_hash_checkpoint(
        &self,
        term: u64,
        checkpoint: ComparisonMark,
    ) -> Outcome {
        let command = Command {
            id: self.shared.command_ids.next(),
            // This request is a no-op.
            request: Some(CommandRequest::LeaseCheckpoint(Default::default())),
            requester: Identity::Internal.to_requester(),
            comparison_mark: Some(checkpoint),
            ..Command::default()
        };
        self.propose_encoded_as_leader(term, command.encode_to_vec().into(), WaitFor::Apply).await
    }

    /// Proposes an internal `request`, or fails immediately if there is no leader.
    pub(in crate::node) async fn propose_if_leader_known(
        &self,
        request: CommandRequest,
    ) -> Outcome {
        match self.leader.has_leader() {
            true => self.propose(&Identity::Internal, request).await,
            false => Err(Error::NoLeader),
        }
    }

    /// The number of proposals that are waiting for their outcome.
    pub(in crate::node) fn pending_count(&self) -> u64 {
        self.pending_count.load(Ordering::Relaxed)
    }

    /// The number of proposals that have timed out since startup.
    pub(in crate::node) fn failed_count(&self) -> u64 {
        self.failed_count.load(Ordering::Relaxed)
    }
}

/// Counts a proposal or a message as pending until it completes or is cancelled.
pub(in crate::node) struct PendingGuard<'a>(&'a AtomicU64);

impl<'a> PendingGuard<'a> {
    pub(in crate::node) fn new(gauge: &'a AtomicU64) -> PendingGuard<'a> {
        gauge.fetch_add(1, Ordering::Relaxed);
        PendingGuard(gauge)
    }
}

impl Drop for PendingGuard<'_> {
    fn drop(&mut self) {
        let pending = self.0.fetch_sub(1, Ordering::Relaxed);
        assert!(pending > 0, "the gauge counts this guard");
    }
}

/// Rejects writes while too many committed entries wait to be applied. LIM-02.
pub(in crate::node) fn check_backlog(backlog: u64, limit: u64) -> Result<(), Error> {
    match backlog > limit {
        true => Err(Error::RequestTooManyRequests),
        false => Ok(()),
    }
}

impl Propose for Proposer {
    fn propose<'a>(&'a self, who: &'a Identity, request: CommandRequest) -> BoxFuture<'a, Outcome> {
        Box::pin(Proposer::propose(self, who, request))
    }

    fn propose_if_leader_known(&self, request: CommandRequest) -> BoxFuture<'_, Outcome> {
        Box::pin(Proposer::propose_if_leader_known(self, request))
    }

    fn propose_as_leader(&self, term: u64, request: CommandRequest) -> BoxFuture<'_, Outcome> {
        Box::pin(Proposer::propose_as_leader(self, term, request))
    }

    fn propose_hash_checkpoint(
        &self,
        term: u64,
        checkpoint: ComparisonMark,
    ) -> BoxFuture<'_, Outcome> {
        Box::pin(Proposer::propose_hash_checkpoint(self, term, checkpoint))
    }
}

/// The error for a command whose reply has the type of another command's, which is a bug.
pub(in crate::node) fn unexpected_reply(reply: Reply) -> Error {
    let reply = format!("{:?}", std::mem::discriminant(&reply));
    crate::log!(error, reply, "a command was answered with another command's reply");
    Error::Other(Code::Internal, "mismatched reply of apply".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lim_02_apply_backlog_is_limited_to_5000_entries() {
        let limit = crate::node::config::Limits::DEFAULT.commit_apply_gap;
        assert_eq!(check_backlog(5_000, limit), Ok(()));
        assert_eq!(check_backlog(5_001, limit), Err(Error::RequestTooManyRequests));
    }
}
