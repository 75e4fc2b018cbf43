//! What the tasks of a standby share: the member's handles, and what it knows of its primary.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use coracle_api::standby::StandbyStatus;
use futures_util::future::{Either, select};

use super::client::{Failure, PrimaryClient};
use crate::api::coraclepb::standby_command::Step;
use crate::api::coraclepb::{StandbyRecord, StandbyStop};
use crate::apply::ReplicatedState;
use crate::cluster::MemberIdentity;
use crate::error::{Error, Fatal};
use crate::node::config::NodeConfig;
use crate::node::failure::stop::Spawner;
use crate::node::failure::storage::StorageFailurePolicy;
use crate::node::handles::Handles;
use crate::node::leader::state::LeaderState;
use crate::node::leader::tracker::LeaderTracker;
use crate::node::peers::client::PeerClient;
use crate::node::peers::cluster_clock::ClusterClock;
use crate::node::request_path::RequestPath;
use crate::node::request_path::primary_lessor::PrimaryLessor;
use crate::node::request_path::propose::Proposer;
use crate::node::request_path::read_index::ReadIndexBatcher;
use crate::notify::Notify;
use crate::platform::{CallError, Clock, Platform, Primary, Runtime, Worker};
use crate::raft::RaftGroup;
use crate::standby::assembler::Gap;
use crate::standby::continuity::KnownHistory;
use crate::standby::seed::SeedError;
use crate::standby::traffic::ForwardLog;
use crate::standby::{StandbyRole, StandbyState};
use crate::sync::Mutex;

/// How often the leader polls the primary, and a follower its leader.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A member whose permissions may be older than this serves only serializable reads.
const MAX_PERMISSION_AGE: Duration = Duration::from_secs(5);

pub(super) struct Context {
    pub client: PrimaryClient,
    pub state: Arc<ReplicatedState>,
    pub config: Arc<NodeConfig>,
    pub identity: MemberIdentity,
    pub platform: Arc<dyn Platform>,
    pub runtime: Runtime,
    pub clock: Clock,
    pub spawner: Spawner,
    pub consensus: Arc<dyn RaftGroup>,
    pub leader_state: Arc<LeaderState>,
    pub leader: Arc<LeaderTracker>,
    pub peers: Arc<PeerClient>,
    pub proposer: Arc<Proposer>,
    pub read_index: Arc<ReadIndexBatcher>,
    pub primary_lessor: Arc<PrimaryLessor>,
    pub cluster_clock: Arc<ClusterClock>,
    failure_policy: Arc<StorageFailurePolicy>,
    pub backend_worker: Arc<dyn Worker>,
    /// Reads and writes snapshot files, without delaying the backend's flushes.
    pub file_worker: Arc<dyn Worker>,
    pub progress: Mutex<Progress>,
    pub forwarded: Mutex<ForwardLog>,
    /// Held by the leader while it executes an operator's command.
    pub command_lock: futures_util::lock::Mutex<()>,
    /// Notified when a put may have named an unknown lease.
    pub has_new_leases: Notify,
}

/// What the leader has observed at the primary. A follower has a copy of its leader's.
#[derive(Default)]
pub(super) struct Progress {
    /// The endpoint of the leader's last session.
    pub endpoint: Option<usize>,
    /// The endpoint whose history this member, as the leader, has checked and follows now.
    pub verified: Option<usize>,
    pub version: String,
    pub upstream: Vec<u64>,
    pub primary_revision: i64,
    /// The oldest revision that was seen at the primary, and may not be applied here yet.
    pub awaited: Option<Sighting>,
    /// A time at which the primary had no revision that is still missing here.
    pub caught_up_at: Duration,
    /// When the permissions were last found to be the primary's.
    pub checked_at: Option<Duration>,
    pub problem: String,
    /// Rises while there is a problem, during which the primary may be replaced.
    pub interruptions: u64,
    /// Whether the primary has a fence that this standby is not raising now. Another cluster may
    /// have taken over, so its reads may be stale.
    pub has_foreign_fence: bool,
    /// Whether the missing revisions are too large for a watch.
    pub needs_snapshot: bool,
    /// How many snapshots in a row were downloaded, but not published.
    pub failed_seeds: u32,
    /// Whether the former primary answered a client's read when it was last probed.
    pub answers_reads: bool,
}

impl Progress {
    pub(super) fn replace_problem(&mut self, problem: String) -> String {
        self.interruptions += u64::from(!problem.is_empty());
        std::mem::replace(&mut self.problem, problem)
    }
}

#[derive(Clone, Copy)]
pub(super) struct Sighting {
    pub revision: i64,
    pub at: Duration,
}

/// Why a task of the leader cannot go on.
#[derive(Debug)]
pub(super) enum Problem {
    /// The primary no longer continues the history, so the standby must stop.
    Diverged(StandbyStop),
    /// A call to the primary has failed. The task is retried.
    Call(Failure),
    /// A sentence for the operator. The task is retried.
    Retry(String),
    /// The task starts over, which needs no operator.
    Restart(&'static str),
}

impl Problem {
    /// Whether no connection could be made, for another reason than TLS.
    pub(super) fn is_unconnected(&self) -> bool {
        matches!(self, Problem::Call(Failure { cause: CallError::Unsent(_), .. }))
    }
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Problem {
        Problem::Call(failure)
    }
}

impl From<Gap> for Problem {
    fn from(Gap { after, next }: Gap) -> Problem {
        Problem::Retry(format!("the primary's watch went from revision {after} to {next}"))
    }
}

impl std::fmt::Display for Problem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Problem::Diverged(stop) => f.write_str(&stop.describe()),
            Problem::Call(failure) => failure.fmt(f),
            Problem::Retry(text) => f.write_str(text),
            Problem::Restart(text) => f.write_str(text),
        }
    }
}

impl Context {
    pub(super) fn new(primary: Arc<dyn Primary>, handles: &Handles, path: &RequestPath) -> Context {
        Context {
            client: PrimaryClient::new(primary, handles.runtime),
            state: handles.state.clone(),
            config: handles.config.clone(),
            identity: handles.identity,
            platform: handles.platform.clone(),
            runtime: handles.runtime,
            clock: handles.clock.clone(),
            spawner: handles.spawner.clone(),
            consensus: handles.consensus.clone(),
            leader_state: handles.leader_state.clone(),
            leader: path.leader.clone(),
            peers: path.peers.clone(),
            proposer: path.proposer.clone(),
            read_index: path.read_index.clone(),
            primary_lessor: path.primary_lessor.clone(),
            cluster_clock: path.cluster_clock.clone(),
            failure_policy: handles.failure_policy.clone(),
            backend_worker: handles.shared.worker.clone(),
            file_worker: handles.platform.worker("standby"),
            progress: Mutex::new(Progress { caught_up_at: handles.clock.now(), ..<_>::default() }),
            forwarded: Mutex::default(),
            command_lock: futures_util::lock::Mutex::new(()),
            has_new_leases: Notify::default(),
        }
    }

    pub(super) fn standby(&self) -> &StandbyState {
        &self.state.standby
    }

    pub(super) fn record(&self) -> StandbyRecord {
        self.standby().record()
    }

    pub(super) fn revision(&self) -> i64 {
        self.state.store.current_revision()
    }

    pub(super) fn known_history(&self) -> KnownHistory {
        let StandbyRecord { primary_cluster_id: cluster_id, position, promotion, .. } =
            self.record();
        let revision = promotion.map_or_else(|| self.revision(), |promotion| promotion.revision);
        KnownHistory { cluster_id, revision, position }
    }

    /// A random number other than 0.
    pub(super) fn random(&self) -> u64 {
        self.platform.random().max(1)
    }

    /// Applies `step`, if this member still leads in `term`.
    pub(super) async fn propose(&self, term: u64, step: Step) -> Result<(), Problem> {
        match self.proposer.propose_step(term, step).await {
            Ok(_) => Ok(()),
            Err(error) if error == crate::apply::outdated_step_error() => {
                Err(Problem::Restart("the standby has changed meanwhile"))
            }
            Err(error) => Err(Problem::Retry(format!("the standby cannot commit: {error}"))),
        }
    }

    pub(super) fn or_stop<T>(&self, result: Result<T, Fatal>) -> Result<T, Problem> {
        self.failure_policy.or_stop(result).map_err(|it: Error| Problem::Retry(it.to_string()))
    }

    pub(super) fn seed_problem(&self, error: SeedError) -> Problem {
        match error {
            SeedError::Diverged(stop) => Problem::Diverged(stop),
            SeedError::Invalid(_) => Problem::Retry(error.to_string()),
            SeedError::Fatal(fatal) => {
                Problem::Retry(self.failure_policy.report(fatal).to_string())
            }
        }
    }

    /// Waits until `condition` holds, which only a change of the standby's state can bring about.
    pub(super) async fn wait_until(&self, condition: impl Fn() -> bool) {
        loop {
            let changed = self.standby().changed();
            if condition() {
                return;
            }
            changed.await;
        }
    }

    /// Runs `work`, unless `condition` comes to hold first; see [`Context::wait_until`].
    pub(super) async fn unless<T>(
        &self,
        condition: impl Fn() -> bool,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        match select(pin!(self.wait_until(condition)), pin!(work)).await {
            Either::Left(_) => None,
            Either::Right((output, _)) => Some(output),
        }
    }

    pub(super) fn is_promoted(&self) -> bool {
        !self.standby().stored_role().is_standby()
    }

    pub(super) fn is_connected(&self) -> bool {
        let checked_at = self.progress.lock().checked_at;
        matches!(self.standby().role(), StandbyRole::Following | StandbyRole::Switching)
            && checked_at.is_some_and(|at| self.clock.since(at) < MAX_PERMISSION_AGE)
    }

    /// Records that the primary had `revision` at the time `at`.
    pub(super) fn record_sighting(&self, revision: i64, at: Duration) {
        let (own, mut progress) = (self.revision(), self.progress.lock());
        if let Some(applied) = progress.awaited.take_if(|awaited| awaited.revision <= own) {
            progress.caught_up_at = applied.at;
        }
        progress.primary_revision = revision;
        match revision <= own {
            true => progress.caught_up_at = at,
            false => _ = progress.awaited.get_or_insert(Sighting { revision, at }),
        }
    }

    /// Records `problem` for the status, and logs it unless it is the last one.
    pub(super) fn report(&self, problem: String) {
        let former = self.progress.lock().replace_problem(problem.clone());
        if former != problem && !problem.is_empty() {
            crate::log!(warn, problem, "the standby cannot follow its primary");
        }
    }

    pub(super) fn status(&self) -> StandbyStatus {
        let mut status = self.standby().stored_status(self.identity.cluster_id, self.revision());
        self.describe(&mut status);
        status
    }

    pub(super) fn describe(&self, status: &mut StandbyStatus) {
        status.is_connected = self.is_connected();
        status.endpoints = self.client.endpoints.clone();
        let has_leader = self.leader.has_leader();
        let progress = self.progress.lock();
        status.endpoint =
            progress.endpoint.map(|it| status.endpoints[it].clone()).unwrap_or_default();
        status.primary_version = progress.version.clone();
        if !status.role().is_standby() {
            status.promotion.iter_mut().for_each(|it| it.answers_reads = progress.answers_reads);
            status.problem = progress.problem.clone();
            return;
        }
        status.upstream = progress.upstream.clone();
        status.primary_revision = status.primary_revision.max(progress.primary_revision);
        if status.is_connected {
            status.primary_revision = status.primary_revision.max(status.revision);
        }
        let missing_since = match progress.awaited {
            _ if !status.is_connected => Some(progress.caught_up_at),
            awaited => awaited.filter(|it| it.revision > status.revision).map(|it| it.at),
        };
        status.lag_millis = missing_since.map_or(0, |at| self.clock.since(at).as_millis() as u64);
        if progress.primary_revision == 0 {
            // The member has not heard of the primary since it started.
            let received = self.state.timeline.time_of(status.revision).ok().and_then(Result::ok);
            let age = received.map_or(0, |at| self.platform.unix_millis().saturating_sub(at));
            status.lag_millis = status.lag_millis.max(age);
        }
        if status.problem.is_empty() {
            status.problem = match has_leader {
                true => progress.problem.clone(),
                false => "the standby has no leader; start a majority of its members".to_owned(),
            };
        }
    }
}
