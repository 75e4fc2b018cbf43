//! The part of openraft that the node uses: proposals, read index, membership, leadership.
//!
//! This adapter also answers Raft messages from other members. It distinguishes proposals that were
//! rejected from those whose outcome is unknown, because only the former may be tried again.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{Either, select};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, LinearizableReadError, RaftError};
use openraft::impls::OneshotResponder;
use openraft::metrics::{RaftMetrics, RaftServerMetrics};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, ClientWriteResult, TransferLeaderRequest,
};
use openraft::storage::{Snapshot, SnapshotMeta};
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{AsyncRuntime, LinearizerOption, Precondition, Raft, ServerState};

use super::ballot::Ballot;
use super::election::ElectionTimer;
use super::followers::Followers;
use super::lease::LeaseKeepers;
use super::longest_log;
use super::network::NetworkFactory;
use super::options::{ConsensusOptions, check, config};
use super::storage::log::LogStore;
use super::storage::snapshot::RaftSnapshot;
use super::storage::state_machine::StateMachine;
use super::types::{
    Entry, LogId, Membership, Payload, ProposedCommand, StoredMembership, TypeConfig, Vote,
};
use crate::api::coraclepb as pb;
use crate::api::coraclepb::append_entries_response::Kind;
use crate::apply::Outcome;
use crate::backend::Restorer;
use crate::trace::{self, Event, Note};

/// Why a proposal has no outcome.
#[derive(Debug, PartialEq, Eq)]
pub enum ProposeError {
    /// It was rejected before it was appended, so it may be tried again.
    NotAccepted,
    /// It may have been appended and may become committed, so it must not be tried again.
    Unknown,
    /// Raft has stopped on this member, and did not accept the proposal.
    Stopped,
}

/// Raft's state, as this member knows it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RaftStatus {
    pub term: u64,
    pub leader: Option<u64>,
    pub is_leader: bool,
    pub running: bool,
    pub last_log_index: u64,
    pub committed: u64,
    pub voters: BTreeSet<u64>,
    pub learners: BTreeSet<u64>,
    /// Whether the last change of the membership is committed, so that the next one may be made.
    pub membership_settled: bool,
    /// Whether the current membership is joint, as after a leader that stopped in the middle of a
    /// change.
    pub membership_joint: bool,
    /// On the leader: the last log index that each member has stored.
    pub matched: BTreeMap<u64, u64>,
}

/// The Raft group of one member.
pub struct Consensus<R: AsyncRuntime> {
    pub(super) raft: Raft<TypeConfig<R>, StateMachine>,
    pub(super) own_id: u64,
    pub(super) options: ConsensusOptions,
    pub(super) timer: ElectionTimer,
    pub(super) ballot: Arc<Ballot>,
    pub(super) log: LogStore<R>,
    pub(super) metrics: WatchReceiverOf<TypeConfig<R>, RaftMetrics<TypeConfig<R>>>,
    lease_keepers: Arc<LeaseKeepers>,
    pub(super) network: NetworkFactory,
    /// See [`StateMachine::progress`].
    pub(super) apply_progress: Box<dyn Fn() -> u64 + Send + Sync>,
}

impl<R: AsyncRuntime> Consensus<R> {
    /// Starts Raft on this member's log and state.
    pub async fn start(
        network: NetworkFactory,
        log: LogStore<R>,
        state_machine: StateMachine,
    ) -> Result<Consensus<R>, String> {
        check(&network.options)?;
        let lease_keepers = network.lease_keepers.clone();
        let ballot = network.ballot.clone();
        let (own_id, options) = (network.own.member_id, network.options);
        let timer = ElectionTimer::start(network.meters.clone());
        if log.is_new() {
            network.note_whole();
        }
        let config = Arc::new(config(&options));
        let apply_progress = Box::new(state_machine.progress());
        let raft = Raft::new(own_id, config, network.clone(), log.clone(), state_machine)
            .await
            .map_err(|error| error.to_string())?;
        let metrics = raft.metrics();
        let known = metrics.clone();
        let voters =
            move || known.borrow_watched().membership_config.membership().voter_ids().collect();
        network.completeness.watch_voters(Box::new(voters), network.meters.now());
        Ok(Consensus {
            raft,
            own_id,
            options,
            timer,
            ballot,
            metrics,
            log,
            lease_keepers,
            network,
            apply_progress,
        })
    }

    /// Forms a new cluster of `voters`. Every voter may call this, with the same set.
    pub async fn initialize(&self, voters: BTreeSet<u64>) -> Result<(), String> {
        match self.raft.initialize(voters).await {
            Ok(()) => Ok(()),
            // The log already has its first entry, from another member or from before a restart.
            Err(RaftError::APIError(openraft::errors::InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Proposes an encoded command on the leader; returns its log index and the result of applying
    /// it.
    pub async fn propose(&self, command: Bytes) -> Result<(u64, Outcome), ProposeError> {
        let (responder, receiver) = OneshotResponder::new_pair();
        self.raft
            .client_write_ff(ProposedCommand(command), Some(responder))
            .await
            .map_err(|_| ProposeError::Stopped)?;
        outcome(receiver.await)
    }

    /// The same, but only if this member leads in `term`.
    pub async fn propose_in_term(
        &self,
        term: u64,
        command: Bytes,
    ) -> Result<(u64, Outcome), ProposeError> {
        let (responder, receiver) = OneshotResponder::new_pair();
        let write = self.raft.write(ProposedCommand(command)).responder(responder);
        write.with_leader(term).await.map_err(|_| ProposeError::Stopped)?;
        outcome(receiver.await)
    }

    /// Confirms with a quorum that this member leads; returns the index that must be applied
    /// before a linearizable read (Raft dissertation, section 6.4).
    ///
    /// With `by_lease`, the quorum is not asked if its last answer is more recent than the length
    /// of a leader's lease, by this member's clock. This is linearizable only if the clocks of all
    /// members run at the same speed, and this process is not paused before the read.
    pub async fn read_index(&self, by_lease: bool) -> Result<u64, ProposeError> {
        if self.network.followers.has_resigned(self.term()) {
            return Err(ProposeError::NotAccepted);
        }
        let lease = LinearizerOption::new(Some(self.options.election_timeout), false);
        let lease = lease.with_wait_timeout(Duration::ZERO);
        if by_lease
            && self.voters_keep_leases()
            && let Ok((read_log_id, _)) = self.raft.get_read_log_id(lease).await
        {
            return Ok(read_log_id.index());
        }
        // The heartbeat that confirms the leader may have to wait for the previous one.
        let quorum = LinearizerOption::new(Some(Duration::ZERO), true);
        let quorum = quorum.with_wait_timeout(self.options.round_trip_limit() * 2);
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
        self.network.only_voter.may_read(applied)
    }

    /// Called after [`Consensus::read_index`], when that index is applied.
    pub fn note_confirmed(&self) {
        let metrics = self.metrics.borrow_watched();
        let membership = &metrics.membership_config;
        if membership.membership().voter_ids().eq([self.own_id]) {
            let index = membership.log_id().map_or(0, |log_id| log_id.index);
            self.network.only_voter.confirm(index);
        }
    }

    fn voters_keep_leases(&self) -> bool {
        let metrics = self.metrics.borrow_watched();
        let voters = metrics.membership_config.membership().voter_ids();
        self.lease_keepers.include(voters.filter(|voter| *voter != self.own_id))
    }

    /// This member's current term.
    pub(super) fn term(&self) -> u64 {
        self.metrics.borrow_watched().current_term
    }

    /// Whether an entry of the current term is applied here, and so all entries of earlier leaders.
    pub fn has_applied_this_term(&self) -> bool {
        let metrics = self.metrics.borrow_watched();
        let applied = metrics.last_applied.as_ref();
        applied.is_some_and(|last| last.leader_id.term == metrics.current_term)
    }

    /// Waits until Raft reports entry `index` as applied, or has stopped.
    pub async fn wait_applied(&self, index: u64) {
        let mut metrics = self.metrics.clone();
        loop {
            let applied = metrics.borrow_and_update().last_applied;
            if applied.is_some_and(|id| id.index >= index) || metrics.changed().await.is_err() {
                return;
            }
        }
    }

    pub fn status(&self) -> RaftStatus {
        let status = status(&self.metrics.borrow_watched());
        match self.network.followers.has_resigned(status.term) {
            true => RaftStatus { leader: None, is_leader: false, ..status },
            false => status,
        }
    }

    pub fn progress(&self) -> Progress {
        let metrics = self.metrics.borrow_watched();
        Progress {
            last_log_index: metrics.last_log_index.unwrap_or(0),
            committed: metrics.local_committed.map_or(0, |log_id| log_id.index),
        }
    }

    /// The members that vote, by the last membership in this member's log.
    pub fn voters(&self) -> BTreeSet<u64> {
        let metrics = self.metrics.borrow_watched();
        metrics.membership_config.membership().voter_ids().collect()
    }

    /// The highest log index known to be committed.
    pub fn committed(&self) -> u64 {
        self.metrics.borrow_watched().local_committed.map_or(0, |log_id| log_id.index)
    }

    /// On the leader: for how long a quorum's answers were overdue at its last heartbeat.
    pub fn quorum_silence(&self) -> Duration {
        Duration::from_millis(self.network.followers.quorum_silence.load(Ordering::Relaxed))
    }

    /// Watches role and membership.
    pub fn watch_role(&self) -> RoleWatch<R> {
        RoleWatch { metrics: self.raft.server_metrics(), followers: self.network.followers.clone() }
    }

    /// Starts an election at once.
    pub async fn elect(&self) {
        self.leave_resigned_term().await;
        // Fails only if Raft has stopped, which is reported elsewhere.
        let _ = self.raft.trigger().elect(false).await;
    }

    /// Appends the next membership on the way to these voters and learners. Returns when it is in
    /// effect, without waiting for its commit, which may need a member that has not started.
    ///
    /// A difference of one voter takes one entry (Raft's dissertation, section 4.1). A larger one,
    /// which older releases may leave behind, takes a joint membership first.
    pub async fn append_membership(
        &self,
        voters: BTreeSet<u64>,
        learners: BTreeSet<u64>,
    ) -> Result<(), String> {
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
            Err("raft has stopped".to_owned())
        });
        match select(in_effect, applied).await {
            Either::Left((result, _)) => result,
            Either::Right((result, _)) => result.map(drop).map_err(|error| error.to_string()),
        }
    }

    /// Asks `target` to take over. The status shows whether it did.
    pub async fn transfer_leadership(&self, target: u64) {
        let _ = self.raft.trigger().transfer_leader(target).await;
    }

    /// Stops Raft. The log and the state are not changed.
    pub async fn shutdown(&self) {
        // This would report a panic in Raft's main task, after which the process ends anyway.
        let _ = self.raft.shutdown().await;
    }

    /// Answers entries or a heartbeat from a leader.
    pub async fn append_entries(
        &self,
        message: pb::AppendEntries,
    ) -> Result<pb::AppendEntriesResponse, String> {
        let completes = longest_log::completes(&message);
        let entries: Result<Vec<Entry>, _> =
            message.entries.into_iter().map(Entry::try_from).collect();
        let vote: Vote = message.vote.ok_or("append entries without a vote")?.into();
        // The leader counts as heard now, however long storing the entries takes.
        if vote.leader_id.term >= self.term() {
            self.timer.follow(vote.leader_id.term);
        }
        // Otherwise the leader's repeated messages would pile up in memory.
        if self.log.stalled_for() > self.options.stall_limit() {
            return Err("this member's disk hangs".to_owned());
        }
        let request = AppendEntriesRequest {
            vote,
            prev_log_id: message.prev_log_id.map(LogId::from),
            entries: entries.map_err(|error| error.to_string())?,
            leader_commit: message.leader_commit.map(LogId::from),
        };
        let answer = self.raft.append_entries(request).await.map_err(|error| error.to_string())?;
        if !matches!(answer, AppendEntriesResponse::HigherVote(_)) {
            // The leader may have waited for this answer before it sends its next message.
            self.timer.reset();
        }
        let keeps_leases = self.options.keeps_leases;
        let mut response = pb::AppendEntriesResponse { keeps_leases, ..Default::default() };
        match answer {
            AppendEntriesResponse::Success => {
                response.set_kind(Kind::Success);
                if completes {
                    self.network.note_whole();
                }
            }
            AppendEntriesResponse::PartialSuccess(matching) => {
                response.set_kind(Kind::PartialSuccess);
                response.matching = matching.map(Into::into);
            }
            AppendEntriesResponse::Conflict => response.set_kind(Kind::Conflict),
            AppendEntriesResponse::HigherVote(vote) => {
                response.set_kind(Kind::HigherVote);
                response.vote = Some(vote.into());
            }
        }
        Ok(response)
    }

    /// Follows a leader's request to take over the leadership.
    pub async fn take_over(&self, message: pb::TransferLeader) -> Result<(), String> {
        // The leader sends the request to all members, so that they vote without waiting.
        if message.to == self.own_id {
            self.network.trace.emit(|| Event::Note(Note::AskedToLead));
        }
        let request = TransferLeaderRequest::new(
            message.from.ok_or("leadership transfer without a vote")?.into(),
            message.to,
            message.last_log_id.map(LogId::from),
        );
        let taken = self.raft.handle_transfer_leader(request).await;
        taken.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }

    /// This member's vote, which answers all chunks of a snapshot except the last.
    pub fn current_vote(&self) -> pb::Vote {
        self.metrics.borrow_watched().vote.into()
    }

    /// Switches to a received state, after its last chunk; returns this member's vote.
    pub async fn install_received(
        &self,
        last: pb::SnapshotChunk,
        received: Restorer,
    ) -> Result<pb::Vote, String> {
        let vote: Vote = last.vote.ok_or("a snapshot without a vote")?.into();
        let membership = last.membership.ok_or("a snapshot without a membership")?;
        let meta = SnapshotMeta {
            last_log_id: last.last_log_id.map(LogId::from),
            last_membership: StoredMembership::try_from(membership)
                .map_err(|error| error.to_string())?,
        };
        let snapshot = Snapshot { meta, snapshot: RaftSnapshot::Received(Box::new(received)) };
        let answer = self.raft.install_full_snapshot(vote, snapshot).await;
        answer.map(|answer| answer.vote.into()).map_err(|error| error.to_string())
    }
}

/// The current leader and role, as this member knows them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Role {
    pub term: u64,
    pub leader: Option<u64>,
    pub is_leader: bool,
    pub state: trace::Role,
}

/// The numbers that change with every entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    pub last_log_index: u64,
    pub committed: u64,
}

/// Waits for changes of role or membership. Entries and commits do not wake it.
pub struct RoleWatch<R: AsyncRuntime> {
    metrics: WatchReceiverOf<TypeConfig<R>, RaftServerMetrics<TypeConfig<R>>>,
    followers: Arc<Followers>,
}

impl<R: AsyncRuntime> RoleWatch<R> {
    /// The current role. A later [`RoleWatch::changed`] waits for a newer one.
    pub fn role(&mut self) -> Role {
        let metrics = self.metrics.borrow_and_update();
        let term = metrics.vote.leader_id.term;
        if self.followers.has_resigned(term) {
            return Role { term, leader: None, is_leader: false, state: trace::Role::Follower };
        }
        Role {
            term,
            leader: metrics.current_leader,
            is_leader: metrics.state == ServerState::Leader,
            state: match metrics.state {
                ServerState::Leader => trace::Role::Leader,
                ServerState::Candidate => trace::Role::Candidate,
                ServerState::Learner => trace::Role::Learner,
                ServerState::Follower | ServerState::Shutdown => trace::Role::Follower,
            },
        }
    }

    /// Waits for a change; returns false if Raft has stopped.
    pub async fn changed(&mut self) -> bool {
        self.metrics.changed().await.is_ok()
    }
}

/// The outcome of a proposal that Raft accepted. `E` means that Raft dropped the sender of the
/// answer.
fn outcome<R: AsyncRuntime, E>(
    answer: Result<ClientWriteResult<TypeConfig<R>>, E>,
) -> Result<(u64, Outcome), ProposeError> {
    match answer {
        Ok(Ok(response)) => Ok((response.log_id.index, response.data)),
        Ok(Err(ClientWriteError::ForwardToLeader(_))) => Err(ProposeError::NotAccepted),
        // Other members may have an entry that Raft was processing when it stopped.
        Ok(Err(_)) | Err(_) => Err(ProposeError::Unknown),
    }
}

fn status<R: AsyncRuntime>(metrics: &RaftMetrics<TypeConfig<R>>) -> RaftStatus {
    let membership: &Membership = metrics.membership_config.membership();
    let voters: BTreeSet<u64> = membership.voter_ids().collect();
    let learners =
        membership.nodes().map(|(id, _)| *id).filter(|id| !voters.contains(id)).collect();
    let matched = metrics
        .replication
        .iter()
        .flatten()
        .map(|(id, matched)| (*id, matched.as_ref().map_or(0, |log_id| log_id.index)));
    RaftStatus {
        term: metrics.current_term,
        leader: metrics.current_leader,
        is_leader: metrics.state == ServerState::Leader,
        running: metrics.running_state.is_ok(),
        last_log_index: metrics.last_log_index.unwrap_or(0),
        committed: metrics.local_committed.map_or(0, |log_id| log_id.index),
        membership_settled: metrics.membership_config.log_id()
            == metrics.committed_membership_config.log_id(),
        membership_joint: membership.get_joint_config().len() > 1,
        matched: matched.collect(),
        voters,
        learners,
    }
}
