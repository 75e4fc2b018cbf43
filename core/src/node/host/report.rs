//! A member's status report, for Maintenance.Status, health checks and metrics.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::info::{NodeInfo, NodeProgress};
use crate::api::etcdserverpb as pb;
use crate::api::etcdserverpb::AlarmType;
use crate::apply::ReplicatedState;
use crate::cluster::{MemberIdentity, Version};
use crate::metrics::Histogram;
use crate::node::divergence::DivergenceStatus;
use crate::node::failure::removal::RemovalNotices;
use crate::node::gate::{ClientGate, StartupWait};
use crate::node::handles::Handles;
use crate::node::leader::state::LeaderState;
use crate::node::leader::tracker::LeaderTracker;
use crate::node::overwritten::OverwrittenEntries;
use crate::node::peers::contacts::{PeerContact, PeerContacts};
use crate::node::replication::commit_stall::CommitMonitor;
use crate::node::request_path::RequestPath;
use crate::node::request_path::propose::Proposer;
use crate::node::version::{LOCAL_VERSION, OLDEST_VERSION};
use crate::raft::storage::log::LogMetrics;
use crate::raft::{LogStore, RaftGroup, StateMachineContext};
use crate::recovery::RevisionRaise;

/// Reads the state and the counters of this member, without checking permissions.
pub struct Reporter {
    commit_monitor: Arc<CommitMonitor>,
    contacts: Arc<PeerContacts>,
    leader: Arc<LeaderTracker>,
    proposer: Arc<Proposer>,
    identity: MemberIdentity,
    state: Arc<ReplicatedState>,
    consensus: Arc<dyn RaftGroup>,
    log: LogStore,
    shared: Arc<StateMachineContext>,
    leader_state: Arc<LeaderState>,
    gate: Arc<ClientGate>,
    removal_notices: Arc<RemovalNotices>,
    overwritten: Arc<OverwrittenEntries>,
}

/// What a member knows of lost or endangered writes.
pub struct RecoveryStatus {
    /// The cluster's last recovery.
    pub last: Option<RevisionRaise>,
    /// The members that have removed this one, although it is in a working quorum.
    pub outsiders: Vec<u64>,
    /// The paths of the files with this member's entries that a leader has overwritten.
    pub overwritten: Vec<String>,
}

impl Reporter {
    pub(in crate::node) fn new(
        handles: &Handles,
        path: &RequestPath,
        commit_monitor: &Arc<CommitMonitor>,
    ) -> Arc<Self> {
        Arc::new(Reporter {
            commit_monitor: commit_monitor.clone(),
            contacts: path.contacts.clone(),
            leader: path.leader.clone(),
            proposer: path.proposer.clone(),
            identity: handles.identity,
            state: handles.state.clone(),
            consensus: handles.consensus.clone(),
            log: handles.log.clone(),
            shared: handles.shared.clone(),
            leader_state: handles.leader_state.clone(),
            gate: handles.gate.clone(),
            removal_notices: handles.removal_notices.clone(),
            overwritten: handles.overwritten.clone(),
        })
    }

    /// This node's view of itself and its cluster.
    pub fn info(&self) -> NodeInfo {
        let role = self.leader_state.role();
        let status = self.consensus.status();
        let log = self.log.metrics();
        let watches = self.state.hub.stats();
        let operations = self.state.store.operations();
        NodeInfo {
            member_id: self.identity.member_id,
            cluster_id: self.identity.cluster_id,
            leader: self.leader.live_leader().unwrap_or(0),
            term: role.term,
            committed: status.committed,
            applied: self.shared.applied.get(),
            is_leader: role.is_leader,
            is_learner: self.is_learner(),
            alarms: self.state.alarms.list(AlarmType::None),
            db_size: self.state.backend.size(),
            db_size_in_use: self.state.backend.size_in_use(),
            db_disk_bytes: self.state.backend.disk_bytes(),
            disk_free_bytes: self.state.backend.disk_free_bytes(),
            db_quota: self.state.quota.bytes(),
            revision: self.state.store.current_revision(),
            auth_revision: self.state.auth.revision(),
            compact_revision: self.state.store.compact_revision(),
            keys: self.state.store.key_count(),
            leases: self.state.lessor.count() as u64,
            watchers: watches.watchers as u64,
            watch_streams: watches.streams as u64,
            leader_changes_seen: self.leader_state.changes_seen(),
            proposals_pending: self.proposer.pending_count(),
            proposals_failed: self.proposer.failed_count(),
            puts: operations.puts,
            ranges: operations.ranges,
            deletes: operations.deletes,
            txns: self.state.store.txns(),
            slow_applies: self.shared.slow.count(),
            slow_watchers: watches.slow_watchers as u64,
            watch_events: watches.events,
            put_bytes: operations.put_bytes,
            compacted_keys: self.state.store.compacted_keys(),
            open_reads: self.state.backend.open_reads(),
            wal_fsync: cumulative_histogram(log.fsync_buckets, log.fsyncs, log.fsync_time),
            wal_write: cumulative_histogram(log.write_buckets, log.writes, log.write_time),
            wal_bytes_written: log.written_bytes,
        }
    }

    /// The members that have diverged from this one, and whether it therefore rejects clients.
    pub fn divergence_status(&self) -> DivergenceStatus {
        self.gate.divergence.status()
    }

    /// Why this member serves no keys yet; `None` once it does.
    pub fn startup_wait(&self) -> Option<StartupWait> {
        self.gate.startup_wait()
    }

    pub fn recovery_status(&self) -> RecoveryStatus {
        let mut outsiders = Vec::from_iter(self.removal_notices.outsiders());
        outsiders.retain(|id| self.state.members.get(*id).is_some());
        let (last, overwritten) = (self.state.recoveries.last(), self.overwritten.paths());
        RecoveryStatus { last, outsiders, overwritten }
    }

    /// The members that were removed from the cluster.
    pub fn removed_members(&self) -> Vec<u64> {
        self.state.members.removed_ids()
    }

    /// This node's Raft and store progress. Cheap enough to poll after every step.
    pub fn progress(&self) -> NodeProgress {
        let role = self.leader_state.role();
        let progress = self.consensus.progress();
        NodeProgress {
            role: role.state,
            term: role.term,
            leader: role.leader,
            last_log_index: progress.last_log_index,
            committed: progress.committed,
            applied: self.shared.applied.get(),
            revision: self.state.store.current_revision(),
        }
    }

    /// The voters in the log's last membership entry, committed or not, which is the one that Raft
    /// uses.
    pub fn raft_voters(&self) -> BTreeSet<u64> {
        self.consensus.voters()
    }

    /// Whether entries have waited for several election timeouts without any commit.
    pub fn cannot_commit(&self) -> bool {
        self.commit_monitor.cannot_commit()
    }

    /// The probe status of `peer`; `None` until its first probe has completed.
    pub fn contact(&self, peer: u64) -> Option<PeerContact> {
        self.contacts.contact(peer)
    }

    pub fn is_learner(&self) -> bool {
        self.state.members.get(self.identity.member_id).is_some_and(|member| member.is_learner)
    }

    /// The storage version of this member's state: the cluster version, once that is known.
    pub fn storage_version(&self) -> String {
        let known = self.cluster_version().filter(|version| *version > OLDEST_VERSION);
        known.unwrap_or(LOCAL_VERSION).to_semver()
    }

    /// The cluster version, which all members support; `None` until the first leader has recorded
    /// it.
    pub fn cluster_version(&self) -> Option<Version> {
        self.state.version.get()
    }

    /// The state of the cluster downgrade; `enabled` is set while one is in progress.
    pub fn downgrade_info(&self) -> pb::DowngradeInfo {
        self.state.version.downgrade()
    }

    /// The protocol that the cluster uses, according to the entries that this member has applied.
    pub fn protocol(&self) -> u32 {
        self.state.members.protocol.get()
    }

    /// The number of live keys.
    pub fn key_count(&self) -> usize {
        self.state.store.key_count() as usize
    }

    pub fn has_alarms(&self) -> bool {
        !self.state.alarms.list(AlarmType::None).is_empty()
    }
}

/// Converts a histogram from the log's metrics to a cumulative one. The bucket bounds start at 1 ms
/// and double.
fn cumulative_histogram(
    counts: [u64; LogMetrics::BUCKETS],
    count: u64,
    sum: Duration,
) -> Histogram {
    let mut seen = 0;
    let mut bound = 0.001;
    let mut buckets = Vec::with_capacity(counts.len());
    for count in counts {
        seen += count;
        buckets.push((bound, seen));
        bound *= 2.0;
    }
    Histogram { buckets, count, sum: sum.as_secs_f64() }
}
