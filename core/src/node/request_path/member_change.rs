//! How the leader adds, promotes and removes members, keeping Raft's voters in sync with the member
//! table.
//!
//! The member table decides who votes, and Raft's membership is derived from it. One entry cannot
//! change both: openraft commits a membership with its *new* majority, but as in etcd, adding a
//! second member must succeed before that member runs. So a change of one voter takes two entries,
//! a member table command and a Raft membership entry, under two rules:
//!
//! 1. **Between the two entries, Raft has the odd-sized set of voters and the table the even-sized
//!    one.** Every majority of the even set contains a majority of the odd set. So a majority of
//!    the listed voters can elect a leader whenever the previous leader fails.
//! 2. **The leader accepts no write between the two entries.** So every write is stored by a
//!    majority of the listed voters.
//!
//! | voters | first | then |
//! |---|---|---|
//! | 1 → 2, 3 → 2, 3 → 4 | table | Raft |
//! | 2 → 1, 2 → 3, 4 → 3 | Raft | table |
//!
//! A new leader first derives Raft's membership again, which finishes or rolls back a partial
//! change. One task makes all changes, so a client that gives up does not interrupt one.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures_channel::oneshot;

use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::reply::Outcome;
use crate::cluster::{MemberIdentity, Members};
use crate::error::Error;
use crate::limits::MAX_QUEUED_MEMBER_CHANGES;
use crate::node::handles::{FormerCluster, Handles};
use crate::node::leader::state::LeaderState;
use crate::node::leader::tracker::LeaderTracker;
use crate::node::leader::transfer::LeaderTransfer;
use crate::node::peers::cluster_clock::ClusterClock;
use crate::node::peers::probe::Prober;
use crate::notify::Notify;
use crate::raft::{LeadershipEvidence, LogStore, ProposeError, RaftGroup, RaftStatus, WaitFor};
use crate::sync::Mutex;

/// A command's log index and outcome.
type ProposeOutcome = Result<(u64, Outcome), ProposeError>;

/// A command's effect on the membership, if it succeeds.
#[derive(Clone, Copy)]
pub(in crate::node) enum MemberChange {
    AddVoter(u64),
    AddLearner,
    Remove(u64),
}

impl MemberChange {
    pub(in crate::node) fn from_request(request: &CommandRequest) -> Option<MemberChange> {
        match request {
            CommandRequest::MemberAdd(add) => match add.member.as_ref()? {
                member if member.is_learner => Some(MemberChange::AddLearner),
                member => Some(MemberChange::AddVoter(member.id)),
            },
            CommandRequest::MemberPromote(request) => Some(MemberChange::AddVoter(request.id)),
            CommandRequest::MemberRemove(request) => Some(MemberChange::Remove(request.id)),
            _ => None,
        }
    }
}

struct QueuedChange {
    command: Bytes,
    change: MemberChange,
    done: oneshot::Sender<ProposeOutcome>,
}

/// A learner may be promoted when it has stored this percentage of the leader's log. CL-04.
const LEARNER_READY_PERCENT: u64 = 90;

/// Admits the leader's proposals to Raft, and serializes membership changes.
pub(in crate::node) struct MemberChanges {
    leader: Arc<LeaderTracker>,
    cluster_clock: Arc<ClusterClock>,
    prober: Arc<Prober>,
    members: Arc<Members>,
    identity: MemberIdentity,
    consensus: Arc<dyn RaftGroup>,
    log: LogStore,
    leader_state: Arc<LeaderState>,
    leader_transfer: Arc<LeaderTransfer>,
    former_cluster: Arc<FormerCluster>,
    /// The changes that wait for the membership task.
    queue: Mutex<VecDeque<QueuedChange>>,
    /// Notified when a change is queued, and when this member becomes the leader.
    wake: Notify,
    /// The term in which this leader accepts writes; 0 while Raft's voters may not match the member
    /// table.
    writable_term: AtomicU64,
}

impl MemberChanges {
    pub(in crate::node) fn new(
        handles: &Handles,
        leader: &Arc<LeaderTracker>,
        cluster_clock: &Arc<ClusterClock>,
        prober: &Arc<Prober>,
    ) -> Arc<Self> {
        Arc::new(MemberChanges {
            leader: leader.clone(),
            cluster_clock: cluster_clock.clone(),
            prober: prober.clone(),
            members: handles.state.members.clone(),
            identity: handles.identity,
            consensus: handles.consensus.clone(),
            log: handles.log.clone(),
            leader_state: handles.leader_state.clone(),
            leader_transfer: handles.leader_transfer.clone(),
            former_cluster: handles.former_cluster.clone(),
            queue: Mutex::default(),
            wake: Notify::default(),
            writable_term: AtomicU64::new(0),
        })
    }

    /// Proposes a command on the leader. `change` is its effect on the membership, if any; a
    /// membership change is always awaited until it is applied.
    pub(in crate::node) async fn submit(
        &self,
        command: Bytes,
        change: Option<MemberChange>,
        awaited: WaitFor,
    ) -> ProposeOutcome {
        if !self.is_writable() {
            return Err(ProposeError::NotAccepted);
        }
        let command = self.cluster_clock.with_timestamp(command);
        let Some(change) = change else { return self.consensus.propose(command, awaited).await };
        let (done, outcome) = oneshot::channel();
        {
            let mut queue = self.queue.lock();
            if queue.len() >= MAX_QUEUED_MEMBER_CHANGES {
                return Err(ProposeError::NotAccepted);
            }
            queue.push_back(QueuedChange { command, change, done });
        }
        self.wake.notify();
        outcome.await.unwrap_or(Err(ProposeError::Unknown))
    }

    pub(in crate::node) fn is_writable(&self) -> bool {
        let term = self.writable_term.load(Ordering::Acquire);
        term != 0 && term == self.leader_state.term()
    }

    pub(in crate::node) fn reject_writes(&self) {
        self.writable_term.store(0, Ordering::Release);
    }

    /// Runs one reconciliation round as the leader of `term`: syncs Raft's membership with the
    /// member table, and executes one queued change.
    pub(in crate::node) async fn reconcile_once(&self, term: u64) {
        if !self.is_writable() {
            self.prober.ensure_clock_reading().await;
        }
        self.leader.while_leading(term, self.sync_with_table(term, false)).await;
        let Some(QueuedChange { command, change, done }) = self.queue.lock().pop_front() else {
            return;
        };
        if done.is_canceled() {
            return;
        }
        let mut outcome = Err(ProposeError::NotAccepted);
        let changing = async {
            if let Some(is_raft_first) = self.prepare_change(change).await {
                outcome = Err(ProposeError::Unknown);
                outcome = self.consensus.propose_in_term(term, command, WaitFor::Apply).await;
                // A removed member stays a learner for now, so that it learns of its removal.
                self.sync_with_table(term, true).await;
                if is_raft_first {
                    // Propagate the commit index to a majority, so that a new member can join
                    // through those members if this leader fails now. A failure here does not
                    // change the result.
                    let _ = self.consensus.read_index(LeadershipEvidence::default()).await;
                }
            }
        };
        self.leader.while_leading(term, changing).await;
        // The send fails if the caller was cancelled.
        let _ = done.send(outcome);
    }

    /// Runs the steps that must precede the member table command. Returns whether they changed
    /// Raft's voters, or `None` if the command must not be proposed now.
    async fn prepare_change(&self, change: MemberChange) -> Option<bool> {
        let status = self.consensus.status();
        if !self.is_writable() || !status.membership_committed {
            return None;
        }
        if self.must_record_initial_members(change, &status) {
            return None;
        }
        let mut voters = status.voters.clone();
        let changes_voters = match change {
            _ if self.former_cluster.has_members.load(Ordering::Acquire) => false,
            MemberChange::AddVoter(id) => voters.insert(id),
            MemberChange::Remove(id) => voters.remove(&id),
            MemberChange::AddLearner => false,
        };
        if !changes_voters || voters.is_empty() {
            return Some(false);
        }
        if !voters.contains(&self.identity.member_id) {
            // A leader does not remove itself: transfer leadership, and let the next leader do it.
            self.leader_transfer.transfer_to_any_voter().await;
            return None;
        }
        self.reject_writes();
        let is_raft_first = voters.len() % 2 == 1;
        if is_raft_first {
            self.append_membership(voters, &status.voters | &status.learners).await?;
            self.wait_for_log_applied().await;
        }
        Some(is_raft_first)
    }

    /// Whether `change` adds a new member while the log still lacks one of the initial voters. The
    /// new member knows only the log, so its member table would lack that voter.
    fn must_record_initial_members(&self, change: MemberChange, status: &RaftStatus) -> bool {
        let is_further = match change {
            MemberChange::AddVoter(id) => !status.voters.contains(&id),
            MemberChange::AddLearner => true,
            MemberChange::Remove(_) => false,
        };
        let unrecorded = self.members.unrecorded_seeds();
        is_further && unrecorded.iter().any(|first| status.voters.contains(&first.id))
    }

    /// Syncs Raft's membership with the member table, and accepts writes once both have the same
    /// voters.
    async fn sync_with_table(&self, term: u64, keeps_removed: bool) {
        if !self.is_writable() {
            self.wait_for_log_applied().await;
            if !self.consensus.has_applied_this_term() {
                return;
            }
        }
        if self.members.is_removed(self.identity.member_id) {
            return self.reject_writes();
        }
        let status = self.consensus.status();
        let (voters, mut members) = self.desired_membership(&status);
        let in_raft = &status.voters | &status.learners;
        if keeps_removed {
            members.extend(&in_raft);
        }
        let has_voters = |status: &RaftStatus| !status.membership_joint && status.voters == voters;
        if !has_voters(&status) {
            self.reject_writes();
        }
        // Sync the log before going from one voter to two. After a restart, this member must know
        // from its log that the second member exists, because it cannot commit anything without
        // that member.
        if status.voters.len() == 1 && voters.len() > 1 && self.log.flush().await.is_err() {
            return;
        }
        if status.membership_committed && (!has_voters(&status) || in_raft != members) {
            self.append_membership(voters.clone(), members).await;
        }
        if has_voters(&self.consensus.status()) && !self.is_writable() {
            self.writable_term.store(term, Ordering::Release);
            self.leader_state.wake();
        }
    }

    /// The voters, and all members, that Raft should have according to the member table.
    fn desired_membership(&self, status: &RaftStatus) -> (BTreeSet<u64>, BTreeSet<u64>) {
        let in_raft = &status.voters | &status.learners;
        let mut listed = self.members.list();
        // Include initial members that the log has not recorded yet, which a member that joined
        // later knows from its seeded member table.
        listed.extend(in_raft.iter().filter_map(|id| self.members.get(*id)));
        let voters = listed.iter().filter(|member| !member.is_learner);
        let voters: BTreeSet<u64> = voters.map(|member| member.id).collect();
        // Keep Raft's membership while the table still lists the members dropped by
        // `--force-new-cluster`.
        if self.former_cluster.has_members.load(Ordering::Acquire) || voters.is_empty() {
            return (status.voters.clone(), in_raft);
        }
        let members = listed.iter().map(|member| member.id).chain(voters.clone()).collect();
        (voters, members)
    }

    async fn append_membership(&self, voters: BTreeSet<u64>, members: BTreeSet<u64>) -> Option<()> {
        let learners = &members - &voters;
        let appended = self.consensus.append_membership(voters, learners).await;
        appended
            .map_err(|error| crate::log!(info, %error, "could not change raft's membership"))
            .ok()
    }

    async fn wait_for_log_applied(&self) {
        self.consensus.wait_applied(self.consensus.progress().last_log_index).await;
    }

    /// Whether learner `id` has stored enough of this leader's log.
    pub(in crate::node) fn check_learner_ready(&self, id: u64) -> Result<(), Error> {
        let status = self.consensus.status();
        let matched = status.matched.get(&id).copied().unwrap_or(0);
        if matched * 100 < status.last_log_index * LEARNER_READY_PERCENT {
            return Err(Error::LearnerNotReady);
        }
        Ok(())
    }

    /// Rejects all queued changes, so that their callers retry.
    pub(in crate::node) fn reject_all(&self) {
        for queued in self.queue.lock().drain(..) {
            // The send fails if the caller was cancelled.
            let _ = queued.done.send(Err(ProposeError::NotAccepted));
        }
    }

    /// Wakes the membership task for a reconciliation round, because this member has become the
    /// leader.
    pub(in crate::node) fn request_round(&self) {
        self.wake.notify();
    }

    /// Waits until a change is queued, or a round is requested.
    pub(in crate::node) fn round_requested(&self) -> impl Future<Output = ()> {
        self.wake.notified()
    }
}
