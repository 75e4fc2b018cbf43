//! Keeps clients from a state that may be older than the one they have seen: a recovered state
//! before its revision is raised, a copy of the data directory, an empty one, a standby without its
//! seed, or a primary that its standby has replaced.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::config::NodeConfig;
use super::divergence::DivergenceDetector;
use crate::apply::ReplicatedState;
use crate::error::{Code, Error};
use crate::platform::Runtime;
use crate::recovery::Recoveries;
use crate::standby::{StandbyRole, StandbyState};
use crate::sync::Mutex;

/// How often a waiting request checks the gate.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

const FENCED: &str = "a standby has fenced this cluster, and is the primary now; connect to it";

/// Why a member that has started serves no keys yet. The lists have the names of silent members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StartupWait {
    /// The member has no data. If the list is empty, it only waits for a leader.
    Empty(Vec<String>),
    /// The member runs on a copy of its directory. If the list is empty, it only waits for a
    /// leader.
    Copy(Vec<String>),
    /// The state has a recovery mark.
    Recovery,
}

impl StartupWait {
    /// What an operator can do to end the wait.
    pub fn remedy(&self) -> &'static str {
        match self {
            StartupWait::Empty(members) if !members.is_empty() => {
                "start them; to bootstrap an empty cluster without them, restart this member with \
                 --force-bootstrap"
            }
            StartupWait::Copy(voters) if !voters.is_empty() => {
                "start them; if they are lost, restart this member with --accept-data-loss, which \
                 raises the revision"
            }
            _ => "start a majority of the members",
        }
    }
}

impl fmt::Display for StartupWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StartupWait::Empty(members) if members.is_empty() => {
                f.write_str("this member has no data yet, and waits for a leader")
            }
            StartupWait::Empty(members) => write!(
                f,
                "this member has no data, and waits for the initial members that may have the \
                 cluster's data: {}",
                members.join(", ")
            ),
            StartupWait::Copy(voters) if voters.is_empty() => {
                f.write_str("this member runs on a copy of its directory, and waits for a leader")
            }
            StartupWait::Copy(voters) => write!(
                f,
                "this member runs on a copy of its directory, and waits for the voters that may \
                 have newer writes: {}",
                voters.join(", ")
            ),
            StartupWait::Recovery => f.write_str(
                "this member's data was recovered, and it waits for a leader of the recovered \
                 cluster",
            ),
        }
    }
}

/// Decides whether this member serves keys.
pub(super) struct ClientGate {
    pub divergence: Arc<DivergenceDetector>,
    pub recoveries: Arc<Recoveries>,
    pub standby: Arc<StandbyState>,
    runtime: Runtime,
    /// How long a request waits for the gate, so that clients do not notice a first election.
    timeout: Duration,
    wait: Mutex<Option<StartupWait>>,
    /// Whether `wait` is set. Every request reads it.
    is_waiting: AtomicBool,
}

impl ClientGate {
    pub(super) fn new(
        config: &NodeConfig,
        runtime: Runtime,
        divergence: &Arc<DivergenceDetector>,
        state: &ReplicatedState,
    ) -> ClientGate {
        ClientGate {
            divergence: divergence.clone(),
            recoveries: state.recoveries.clone(),
            standby: state.standby.clone(),
            runtime,
            timeout: config.election_timeout * 3,
            wait: Mutex::default(),
            is_waiting: AtomicBool::new(false),
        }
    }

    pub(super) fn set_wait(&self, wait: Option<StartupWait>) {
        let mut current = self.wait.lock();
        self.is_waiting.store(wait.is_some(), Ordering::Release);
        *current = wait;
    }

    pub(super) fn startup_wait(&self) -> Option<StartupWait> {
        let wait = self.is_waiting.load(Ordering::Acquire).then(|| self.wait.lock().clone());
        wait.flatten().or_else(|| self.recoveries.is_pending().then_some(StartupWait::Recovery))
    }

    /// The error with which all reads and writes are rejected. Its code makes clients retry on
    /// another member.
    pub(super) fn rejection(&self) -> Option<Error> {
        self.rejection_for(false)
    }

    /// The rejection for a caller that [passes a fence](crate::auth::Credentials), or does not.
    pub(super) fn rejection_for(&self, passes_fence: bool) -> Option<Error> {
        let reason = || {
            let wait = self.startup_wait().map(|wait| wait.to_string());
            wait.or_else(|| self.standby_wait(passes_fence).map(str::to_owned))
                .or_else(|| self.is_fenced_for(passes_fence).then(|| FENCED.to_owned()))
        };
        let unavailable = |reason| Error::Other(Code::Unavailable, format!("etcdserver: {reason}"));
        self.divergence.rejection().or_else(|| reason().map(unavailable))
    }

    fn is_fenced_for(&self, passes_fence: bool) -> bool {
        !passes_fence && self.standby.fenced_by().is_some()
    }

    fn standby_wait(&self, passes_fence: bool) -> Option<&'static str> {
        match self.standby.role() {
            StandbyRole::Joining if !passes_fence && self.standby.fenced_by().is_none() => Some(
                "this member has --standby-of, but does not follow its primary yet; see `coracle \
                 ctl standby status`",
            ),
            StandbyRole::Seeding => Some(
                "this standby has no copy of its primary yet; see `coracle ctl standby status`",
            ),
            _ => None,
        }
    }

    /// Fails if this member rejects the caller, after a bounded wait.
    pub(super) async fn admit(&self, passes_fence: bool) -> Result<(), Error> {
        self.divergence.admit().await?;
        let is_closed =
            || self.startup_wait().is_some() || self.standby_wait(passes_fence).is_some();
        self.wait_while(is_closed).await?;
        match self.is_fenced_for(passes_fence) {
            true => self.rejection().map_or(Ok(()), Err),
            false => Ok(()),
        }
    }

    /// Fails unless the state's recovery marks are cleared, after a bounded wait. A member can
    /// adopt a mark after it has admitted a request.
    pub(super) async fn wait_for_raise(&self) -> Result<(), Error> {
        self.wait_while(|| self.recoveries.is_pending()).await
    }

    async fn wait_while(&self, is_closed: impl Fn() -> bool) -> Result<(), Error> {
        let mut waited = Duration::ZERO;
        while is_closed() {
            if waited >= self.timeout {
                return self.rejection().map_or(Ok(()), Err);
            }
            self.runtime.sleep(POLL_INTERVAL).await;
            waited += POLL_INTERVAL;
        }
        Ok(())
    }
}
