//! The state that all of a member's requests share, including its node, which starts on demand.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard, OnceLock};
use std::time::Duration;

use coracle_core::cluster::MemberIdentity;
use coracle_core::error::Error;
use coracle_core::node::NodeWatch;
use coracle_core::platform::step::{Executor, StepRuntime};
use coracle_core::sync::Mutex;
use coracle_gateway::health::HealthCounters;
use futures_channel::oneshot;
use futures_util::FutureExt;
use futures_util::future::Shared;
use openraft_rt::AsyncRuntime;

use crate::call_metrics::CallMetrics;
use crate::disk::PageDisk;
use crate::isolate::isolate_full_error;
use crate::memory::{MemoryGauge, MemoryTracker};
use crate::node::EdgeNode;
use crate::outbox::{CallId, Outbox, Output};
use crate::peers::Peers;
use crate::platform::random;
use crate::settings::MemberSettings;
use crate::summary::StatusSummary;

/// How long a request waits for a member whose start is blocked by a lack of memory.
const MEMORY_WAIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The data that all requests share.
pub(crate) struct Context {
    pub(crate) settings: MemberSettings,
    /// Resolves when the node can serve requests.
    node: Shared<oneshot::Receiver<Arc<EdgeNode>>>,
    /// Set until the node is first needed: the sender that starts the node, and the stored status
    /// summary that serves probes meanwhile.
    pending_start: Mutex<Option<(oneshot::Sender<()>, Option<StatusSummary>)>>,
    /// The WebSocket streams that can survive hibernation.
    streams: Mutex<BTreeMap<CallId, SharedStream>>,
    pub(crate) disk: Arc<PageDisk>,
    pub(crate) peers: Peers,
    pub(crate) health: HealthCounters,
    pub(crate) calls: CallMetrics,
    /// When the member started, in Unix milliseconds.
    pub(crate) start_millis: u64,
    /// In a single-member store: the last log index before the first request was served.
    pub(crate) log_index_at_start: OnceLock<u64>,
    pub(crate) memory: Arc<MemoryTracker>,
    pub(crate) executor: Executor,
    active_restore: Mutex<Option<ActiveRestore>>,
    /// Set when a snapshot was restored, so that the member must be restarted. Its later outputs
    /// are based on the replaced data, and are dropped.
    final_output: OnceLock<FinalOutput>,
}

/// The channels between a [`Context`] and the task that starts its node.
pub(crate) struct StartupChannels {
    /// Resolves when the node is first needed.
    pub(crate) start_requested: oneshot::Receiver<()>,
    /// Takes the member's identity, which most messages to other members wait for.
    pub(crate) identity: oneshot::Sender<MemberIdentity>,
    /// Takes the node once it can serve requests.
    pub(crate) started: oneshot::Sender<Arc<EdgeNode>>,
}

/// The state of a WebSocket stream that the member needs in order to hibernate.
#[derive(Default)]
pub(crate) struct StreamState {
    /// Whether the stream is only waiting for the client or for a write.
    pub(crate) is_idle: bool,
    pub(crate) watch: Option<NodeWatch>,
}

pub(crate) type SharedStream = Arc<Mutex<StreamState>>;

/// The restore in progress.
pub(crate) struct ActiveRestore {
    pub(crate) restore_id: u64,
    /// Whether this member received the request, and so coordinates the restore.
    pub(crate) is_coordinator: bool,
    /// The time of the restore's last step.
    pub(crate) last_step_at: Duration,
}

/// Identifies the last output to send after a restore has replaced the member's data.
pub(crate) enum FinalOutput {
    Response(CallId),
    PeerResponse(u64),
}

impl FinalOutput {
    pub(crate) fn matches(&self, output: &Output) -> bool {
        match (self, output) {
            (FinalOutput::Response(last), Output::Response { call, .. }) => last == call,
            (FinalOutput::PeerResponse(last), Output::PeerResponse { message, .. }) => {
                last == message
            }
            _ => false,
        }
    }
}

impl Context {
    /// Creates the context of a member whose node has not started. `summary` serves probes until it
    /// does.
    pub(crate) fn new(
        settings: MemberSettings,
        disk: Arc<PageDisk>,
        outbox: Outbox,
        summary: Option<StatusSummary>,
        now_millis: u64,
        gauge: MemoryGauge,
    ) -> (Context, StartupChannels) {
        let (identity, known_identity) = oneshot::channel();
        let (start, start_requested) = oneshot::channel();
        let (started, node) = oneshot::channel();
        let context = Context {
            memory: Arc::new(MemoryTracker::new(gauge, settings.members)),
            settings,
            node: node.shared(),
            pending_start: Mutex::new(Some((start, summary))),
            streams: Mutex::default(),
            disk,
            peers: Peers::new(outbox, known_identity),
            health: HealthCounters::default(),
            calls: CallMetrics::default(),
            start_millis: now_millis,
            log_index_at_start: OnceLock::new(),
            executor: Executor::new(random()),
            active_restore: Mutex::default(),
            final_output: OnceLock::new(),
        };
        (context, StartupChannels { start_requested, identity, started })
    }

    /// Starts the node if necessary, and waits until it can serve requests.
    pub(crate) async fn node(&self) -> Result<Arc<EdgeNode>, Error> {
        self.start();
        while self.node.peek().is_none() {
            let is_late =
                StepRuntime::timeout(MEMORY_WAIT_TIMEOUT, self.node.clone()).await.is_err();
            if is_late && self.memory.isolate.awaited_claim() > 0 {
                return Err(isolate_full_error());
            }
        }
        self.node.clone().await.map_err(|_| Error::Stopped)
    }

    pub(crate) fn start(&self) {
        if let Some((start, _)) = self.pending_start.lock().take() {
            // Fails if the member is being dropped.
            let _ = start.send(());
        }
    }

    /// Whether the node has been told to start.
    pub(crate) fn has_started(&self) -> bool {
        self.pending_start.lock().is_none()
    }

    /// The node, if it can serve requests now.
    pub(crate) fn running_node(&self) -> Option<Arc<EdgeNode>> {
        self.node.peek()?.clone().ok()
    }

    /// Whether this member is running in a multi-member store that has no leader.
    pub(crate) fn lacks_leader(&self) -> bool {
        self.settings.members > 1 && matches!(self.node.peek(), Some(Ok(it)) if !it.has_leader())
    }

    /// The stored summary, available only while the node has not started.
    pub(crate) fn summary(&self) -> Option<StatusSummary> {
        self.pending_start.lock().as_ref()?.1.clone()
    }

    pub(crate) fn streams(&self) -> MutexGuard<'_, BTreeMap<CallId, SharedStream>> {
        self.streams.lock()
    }

    pub(crate) fn register_stream(&self, call: CallId) -> SharedStream {
        self.streams.lock().entry(call).or_default().clone()
    }

    /// Converts the member's time to Unix milliseconds, rounded up.
    pub(crate) fn unix_millis(&self, time: Duration) -> u64 {
        self.start_millis + time.as_micros().div_ceil(1000) as u64
    }

    /// The numbers of the other members.
    pub(crate) fn peer_numbers(&self) -> impl Iterator<Item = u32> + use<> {
        let own = self.settings.number;
        (1..=self.settings.members).filter(move |number| *number != own)
    }

    /// The time since the member started.
    pub(crate) fn now(&self) -> Duration {
        self.executor.now()
    }

    pub(crate) fn active_restore(&self) -> MutexGuard<'_, Option<ActiveRestore>> {
        self.active_restore.lock()
    }

    pub(crate) fn final_output(&self) -> Option<&FinalOutput> {
        self.final_output.get()
    }

    pub(crate) fn restart_after(&self, last: FinalOutput) {
        // Fails if a final output is already set, which has the same effect.
        let _ = self.final_output.set(last);
    }
}
