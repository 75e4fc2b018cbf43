//! What Raft's tasks, its handlers and its connections share.

use std::collections::BTreeSet;
use std::sync::{Arc, MutexGuard, OnceLock};
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::WatchSenderOf;

use super::election::ballot::Ballot;
use super::election::link_speed::LinkHistory;
use super::election::recovery::LogRecovery;
use super::election::timer::{ElectionTimer, PendingVote};
use super::error::ConsensusError;
use super::options::ConsensusOptions;
use super::replication::acknowledged::Acknowledged;
use super::replication::confirmations::Confirmations;
use super::replication::followers::Followers;
use super::storage::log::LogStore;
use super::storage::purge::Purging;
use super::timeouts::Timeouts;
use super::types::{LogId, Metrics, TypeConfig};
use crate::cluster::{MemberIdentity, Members};
use crate::error::Fatal;
use crate::meters::Meters;
use crate::platform::{Clock, Transport, Worker};
use crate::sync::Mutex;
use crate::trace::Trace;

/// What Raft needs from its node, besides storage.
pub struct ConsensusHost {
    pub own: MemberIdentity,
    pub members: Arc<Members>,
    pub transport: Arc<dyn Transport>,
    /// Called when a member answers that this one was removed from the cluster.
    pub on_removed: Arc<dyn Fn() + Send + Sync>,
    /// Called when the state cannot be read for a snapshot.
    pub on_damage: Arc<dyn Fn(Fatal) + Send + Sync>,
    /// Reads the state for snapshots, if the member
    /// [streams them](crate::node::NodeConfig::streams_catch_up).
    pub snapshot_reader: Option<Arc<dyn Worker>>,
    pub meters: Arc<Meters>,
    pub clock: Clock,
    pub trace: Trace,
}

/// The state of Coracle's rules. Its parts read no clock and send no message: their methods get the
/// time as an argument. None of it is durable.
pub(super) struct State {
    pub timer: ElectionTimer,
    pub ballot: Ballot,
    /// The votes that this member is syncing, or is about to (rule 7).
    pub pending_votes: BTreeSet<PendingVote>,
    pub recovery: LogRecovery,
    pub followers: Followers,
    pub acknowledged: Acknowledged,
    pub confirmations: Confirmations,
    pub links: LinkHistory,
    /// The end of the entries that this follower has last passed to openraft.
    pub received: Option<LogId>,
    /// The first entry that some member may lack, by the leader's last heartbeat. Until the first
    /// heartbeat after a start, that may be any entry.
    pub keep_from: Option<u64>,
    pub purging: Purging,
}

/// Everything except openraft itself, which owns the connections.
pub(super) struct Context<R: AsyncRuntime> {
    pub host: ConsensusHost,
    pub options: ConsensusOptions,
    pub timeouts: Timeouts,
    pub log: LogStore,
    /// Set when openraft has started.
    pub metrics: OnceLock<Metrics<R>>,
    /// Changes when a voter has told the end of its log.
    pub answered: Mutex<WatchSenderOf<TypeConfig<R>, ()>>,
    state: Mutex<State>,
}

impl<R: AsyncRuntime> Context<R> {
    pub(super) fn new(
        host: ConsensusHost,
        options: ConsensusOptions,
        log: LogStore,
    ) -> Result<Context<R>, ConsensusError> {
        let mut timeouts = Timeouts::new(options.heartbeat_interval, options.election_timeout)?;
        if let Some(spread) = options.election_spread {
            timeouts = timeouts.with_spread(spread);
        }
        if options.tolerates_slowness {
            timeouts = timeouts.with_slow_syncs();
        }
        let state = Mutex::new(State {
            timer: ElectionTimer::start(host.clock.now(), options.former_promise),
            ballot: Ballot::default(),
            pending_votes: BTreeSet::new(),
            recovery: LogRecovery::new(log.is_new() && !options.may_be_wiped),
            followers: Followers::default(),
            acknowledged: Acknowledged::default(),
            confirmations: Confirmations::new(host.own.member_id),
            links: LinkHistory::default(),
            received: None,
            keep_from: options.keeps_log_for_lagging.then_some(0),
            purging: Purging::default(),
        });
        let answered = Mutex::new(TypeConfig::<R>::watch_channel(()).0);
        Ok(Context { host, options, timeouts, log, metrics: OnceLock::new(), answered, state })
    }

    /// The caller takes no other lock while it holds this one.
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(super) fn now(&self) -> Duration {
        self.host.clock.now()
    }

    pub(super) fn since(&self, earlier: Duration) -> Duration {
        self.host.clock.since(earlier)
    }

    /// The members that vote, by the last membership in the log; none before openraft has read it.
    pub(super) fn voters(&self) -> BTreeSet<u64> {
        let Some(metrics) = self.metrics.get() else { return BTreeSet::new() };
        metrics.borrow_watched().membership_config.membership().voter_ids().collect()
    }
}
