//! State shared by Raft's tasks, message handlers and connections.

use std::collections::BTreeSet;
use std::sync::{Arc, MutexGuard, OnceLock};
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::WatchSenderOf;

use super::election::ballot::Ballot;
use super::election::link_speed::TransferBackoff;
use super::election::recovery::LogRecovery;
use super::election::timer::{ElectionTimer, PendingVote};
use super::error::ConsensusError;
use super::network::Peer;
use super::options::ConsensusOptions;
use super::replication::acknowledged::AckTracker;
use super::replication::confirmations::ReadConfirmations;
use super::replication::followers::Followers;
use super::storage::log::LogStore;
use super::storage::purge::PurgePlan;
use super::timeouts::Timeouts;
use super::types::{LogId, Metrics, TypeConfig};
use crate::cluster::{MemberIdentity, Members};
use crate::error::Fatal;
use crate::metrics::NodeMetrics;
use crate::platform::{Clock, Transport, Worker};
use crate::sync::Mutex;
use crate::trace::Trace;

/// What Raft needs from its node, besides storage.
pub struct ConsensusHost {
    pub identity: MemberIdentity,
    pub members: Arc<Members>,
    pub transport: Arc<dyn Transport>,
    /// Called with the ID of a peer that responds that this member was removed from the cluster.
    pub on_removed: Arc<dyn Fn(u64) + Send + Sync>,
    /// Called when the state cannot be read for a raft snapshot.
    pub on_corruption: Arc<dyn Fn(Fatal) + Send + Sync>,
    /// The worker that reads the state for raft snapshots.
    pub snapshot_reader: Arc<dyn Worker>,
    pub node_metrics: Arc<NodeMetrics>,
    pub clock: Clock,
    pub trace: Trace,
}

/// The state of the rules that Coracle adds to Raft. Its components are sans-I/O: they read no
/// clock and send no messages, and their methods take the time as an argument. None of it is
/// durable.
pub(super) struct State {
    pub timer: ElectionTimer,
    pub ballot: Ballot,
    /// The votes that this member is syncing, or is about to (rule 7).
    pub pending_votes: BTreeSet<PendingVote>,
    pub recovery: LogRecovery,
    pub followers: Followers,
    pub ack_tracker: AckTracker,
    pub read_confirmations: ReadConfirmations,
    pub transfer_backoff: TransferBackoff,
    /// The log id of the last entry that this follower has passed to openraft.
    pub last_received: Option<LogId>,
    /// The first entry that some member may still need, according to the leader's last heartbeat.
    /// Until the first heartbeat after startup, that may be any entry.
    pub keep_from: Option<u64>,
    pub purge_plan: PurgePlan,
}

/// The shared Raft state. It excludes the openraft instance, which owns the connections.
pub(super) struct Context<R: AsyncRuntime> {
    pub host: ConsensusHost,
    pub options: ConsensusOptions,
    pub timeouts: Timeouts,
    pub log: LogStore,
    /// openraft's metrics; set once it has started.
    pub metrics: OnceLock<Metrics<R>>,
    /// Signalled when a voter has reported the end of its log.
    pub log_end_reported: Mutex<WatchSenderOf<TypeConfig<R>, ()>>,
    state: Mutex<State>,
}

impl<R: AsyncRuntime> Context<R> {
    pub(super) fn new(
        host: ConsensusHost,
        options: ConsensusOptions,
        log: LogStore,
    ) -> Result<Context<R>, ConsensusError> {
        let mut timeouts = Timeouts::new(options.heartbeat_interval, options.election_timeout)?;
        if let Some(spread) = options.election_jitter {
            timeouts = timeouts.with_spread(spread);
        }
        let state = Mutex::new(State {
            timer: ElectionTimer::start(host.clock.now(), options.previous_lease_promise),
            ballot: Ballot::default(),
            pending_votes: BTreeSet::new(),
            recovery: LogRecovery::new(log.is_new() && !options.may_be_wiped, options.is_copy),
            followers: Followers::default(),
            ack_tracker: AckTracker::default(),
            read_confirmations: ReadConfirmations::new(host.identity.member_id),
            transfer_backoff: TransferBackoff::default(),
            last_received: None,
            keep_from: options.keeps_log_for_lagging.then_some(0),
            purge_plan: PurgePlan::default(),
        });
        let log_end_reported = Mutex::new(TypeConfig::<R>::watch_channel(()).0);
        Ok(Context {
            host,
            options,
            timeouts,
            log,
            metrics: OnceLock::new(),
            log_end_reported,
            state,
        })
    }

    pub(super) fn peer(self: &Arc<Self>, id: u64) -> Peer<R> {
        assert_ne!(id, self.host.identity.member_id, "a member sends no messages to itself");
        Peer { context: self.clone(), id }
    }

    /// Locks the state. The caller must take no other lock while it holds this one.
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(super) fn now(&self) -> Duration {
        self.host.clock.now()
    }

    pub(super) fn since(&self, earlier: Duration) -> Duration {
        self.host.clock.since(earlier)
    }

    /// The voters of the last membership in the log; empty until openraft has read it.
    pub(super) fn voters(&self) -> BTreeSet<u64> {
        let Some(metrics) = self.metrics.get() else { return BTreeSet::new() };
        metrics.borrow_watched().membership_config.membership().voter_ids().collect()
    }
}
