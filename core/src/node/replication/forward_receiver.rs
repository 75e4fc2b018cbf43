//! The leader's side of forwarding: proposes the writes that followers send.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;

use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::coraclepb::{Propose, ProposeResponse, ProposeResult};
use crate::apply;
use crate::error::Error;
use crate::node::config::NodeConfig;
use crate::node::failure::peer_status::to_wire_status;
use crate::node::handles::Handles;
use crate::node::leader::state::LeaderState;
use crate::node::leader::tracker::LeaderTracker;
use crate::node::request_path::RequestPath;
use crate::node::request_path::member_change::{MemberChange, MemberChanges};
use crate::node::request_path::primary_lessor::PrimaryLessor;
use crate::node::request_path::propose::{PendingGuard, Proposer, check_backlog};
use crate::platform::{Clock, Runtime};
use crate::raft::{ProposeError, WaitFor};
use crate::sync::Mutex;

/// With more unapplied entries than this, the leader responds to a forwarded command at commit
/// instead of after apply. Pending messages would otherwise saturate the connection, which also
/// carries lease renewals.
const EARLY_RESPONSE_BACKLOG: u64 = 256;

/// Handles the `Propose` messages of followers.
pub(in crate::node) struct ForwardReceiver {
    leader: Arc<LeaderTracker>,
    member_changes: Arc<MemberChanges>,
    primary_lessor: Arc<PrimaryLessor>,
    proposer: Arc<Proposer>,
    config: Arc<NodeConfig>,
    runtime: Runtime,
    clock: Clock,
    leader_state: Arc<LeaderState>,
    /// When another member last forwarded commands to this one.
    received_at: Mutex<Option<Duration>>,
    /// The number of `Propose` messages that this member has not responded to yet.
    in_flight: AtomicU64,
}

impl ForwardReceiver {
    pub(in crate::node) fn new(handles: &Handles, path: &RequestPath) -> Arc<Self> {
        Arc::new(ForwardReceiver {
            leader: path.leader.clone(),
            member_changes: path.member_changes.clone(),
            primary_lessor: path.primary_lessor.clone(),
            proposer: path.proposer.clone(),
            config: handles.config.clone(),
            runtime: handles.runtime,
            clock: handles.clock.clone(),
            leader_state: handles.leader_state.clone(),
            received_at: Mutex::default(),
            in_flight: AtomicU64::new(0),
        })
    }

    /// Proposes the commands that another member forwarded. They are never forwarded again.
    pub(in crate::node) async fn handle_propose(&self, message: Propose) -> ProposeResponse {
        *self.received_at.lock() = Some(self.clock.now());
        // Let lease grants wait for the throttle only while few messages are in flight, so that
        // most of a follower's message slots stay free for other writes.
        let handled = &self.in_flight;
        let may_wait =
            handled.load(Ordering::Relaxed) < self.config.limits.max_forwarded_messages as u64 / 3;
        let _handled = PendingGuard::new(handled);
        let proposals = message.commands.into_iter().map(|command| async move {
            match self.propose_forwarded(command, may_wait).await {
                Ok(index) => ProposeResult { index, error: None },
                Err(error) => ProposeResult { index: 0, error: Some(to_wire_status(&error)) },
            }
        });
        ProposeResponse { results: futures_util::future::join_all(proposals).await }
    }

    /// Proposes a command that another member forwarded; returns its log index.
    ///
    /// A leader accepts no proposals just after its election, and while it changes the voters. The
    /// command waits here, because a rejection would cost another round trip. If `may_wait` is set,
    /// a lease grant may also wait for the grant throttle.
    async fn propose_forwarded(&self, command: Bytes, may_wait: bool) -> Result<u64, Error> {
        let ForwardedCommand { change, is_lease_grant } = self.check_on_leader(&command)?;
        if is_lease_grant {
            Box::pin(self.primary_lessor.admit_grant(may_wait)).await?;
        }
        let backlog = self.proposer.backlog();
        check_backlog(backlog, self.config.limits.commit_apply_gap)?;
        let awaited =
            if backlog > EARLY_RESPONSE_BACKLOG { WaitFor::Commit } else { WaitFor::Apply };
        let started = self.clock.now();
        loop {
            match self.member_changes.submit(command.clone(), change, awaited).await {
                // Ignore the outcome: the member that forwarded the command gets the same one,
                // error or not, when it applies the entry.
                Ok((index, _)) => return Ok(index),
                Err(ProposeError::Unknown) => return Err(Error::TimeoutDueToLeaderFail),
                Err(ProposeError::Stopped) => return Err(Error::NotLeader),
                Err(ProposeError::NotAccepted) => {}
            }
            let gives_up = self.clock.since(started) >= self.config.election_timeout;
            if gives_up
                || !self.leader_state.role().is_leader
                || self.leader.wait_before_retry().await.is_err()
            {
                // The command was not appended to any log, so the follower may retry it on the next
                // leader.
                return Err(Error::NotLeader);
            }
        }
    }

    /// Runs the checks that only the leader can: that the command can be decoded, and that a
    /// learner has caught up enough to be promoted.
    fn check_on_leader(&self, command: &Bytes) -> Result<ForwardedCommand, Error> {
        if !self.leader_state.role().is_leader {
            return Err(Error::NotLeader);
        }
        let request = apply::decode(command.clone())?.request;
        if let Some(CommandRequest::MemberPromote(request)) = &request {
            self.member_changes.check_learner_ready(request.id)?;
        }
        Ok(ForwardedCommand {
            change: request.as_ref().and_then(MemberChange::from_request),
            is_lease_grant: matches!(request, Some(CommandRequest::LeaseGrant(_))),
        })
    }

    /// Before shutdown: keeps rejecting forwarded writes until no more arrive, for at most an
    /// election timeout. A follower retries a rejected write on the next leader, but must fail one
    /// that got no response.
    pub(in crate::node) async fn drain_forwarded_writes(&self) {
        let (limit, quiet) = (self.config.election_timeout, self.config.heartbeat_interval * 3);
        let received_at = || *self.received_at.lock();
        let (started, mut last) = (self.clock.now(), received_at());
        while last.is_some_and(|at| self.clock.since(at) < limit * 2)
            && self.clock.since(started) + quiet <= limit
        {
            self.runtime.sleep(quiet).await;
            last = received_at().filter(|at| Some(*at) != last);
        }
    }
}

/// The properties of a forwarded command that the leader needs in order to propose it.
struct ForwardedCommand {
    change: Option<MemberChange>,
    is_lease_grant: bool,
}
