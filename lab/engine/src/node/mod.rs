//! A laboratory node: the store's `Node` on the step executor, as a function of its inputs.
//!
//! [`NodeProcess::step`] passes inputs to the node at their virtual times, runs its tasks and
//! timers in between, and returns packets, trace events, and the time at which the node must run
//! again. It does not depend on the browser, so Web Workers and native tests use the same code.

mod clock;
mod disk;
mod embedding;
mod hang;
mod identity;
mod introspection;
pub(crate) mod log;
mod metrics;
mod passwords;
mod platform;
mod rpc;
mod tamper;
mod timer;
mod unsynced;
mod watchers;

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use coracle_core::api::coraclepb::{PeerRequest, PeerResponse};
use coracle_core::api::etcdserverpb::{HashKvRequest, MoveLeaderRequest};
use coracle_core::auth::Caller;
use coracle_core::error::Error;
use coracle_core::limits::COMPACTION_BATCH;
use coracle_core::logging::{self, Line};
use coracle_core::node::{
    InitialClusterState, InitialState, Limits, NodeConfig, Repair, StartError, StopReason,
};
use coracle_core::platform::Disk;
use coracle_core::platform::step::{Executor, StepRuntime, Tag};
use coracle_core::sync::Mutex;
use coracle_core::trace::{Event, Listener, Note, StartFailure};
use coracle_core::wal::WalOptions;
use futures_channel::oneshot;
use prost::Message;

use self::clock::Clock;
pub(crate) use self::clock::NORMAL_RATE;
use self::disk::LabDisk;
pub use self::embedding::StartNode;
use self::hang::HeldJobs;
pub use self::identity::INODE_PREFIX;
use self::platform::LabPlatform;
pub(crate) use self::platform::unix_seconds;
pub use self::platform::{member_url, node_at_url};
use self::rpc::OpenCalls;
use self::tamper::{save_copy, tamper};
use self::timer::ElectionTimer;
use self::unsynced::UnsyncedWrites;
use crate::protocol::queries::Watch;
use crate::protocol::{
    Body, ClientCall, DiskFaults, DiskTampering, ExitReason, Fault, Input, LastWrite, Nanos,
    NodeNumber, NodeSetup, NodeStatus, Packet, PutRejection, StepInput, StepOutput, Tuning,
    is_client,
};

/// The node that runs in a process.
pub(crate) type LabNode = coracle_step_node::StepNode;

/// The tag of the node's tasks, so that all of them can be dropped together.
const TASK_TAG: Tag = 1;
/// How many bytes of each WAL file are preallocated.
const PREALLOCATE_BYTES: u64 = 64 * 1024;
/// Page cache of the state backend, in bytes.
const CACHE_BYTES: usize = 4 * 1024 * 1024;
/// The limits with [`Tuning::low_limits`](crate::protocol::Tuning::low_limits), low enough that the
/// code that handles them runs often.
const LOW_LIMITS: Limits = Limits {
    watch_ring_revisions: 8,
    snapshot_chunk_bytes: 512,
    max_payload_entries: 3,
    splits_appends_by_term: true,
    ..Limits::DEFAULT
};
/// The even lower limits that apply in the simulator, where nodes also lose unsynced writes.
const LOWEST_LIMITS: Limits = Limits { large_value_bytes: 24, step_keys: 3, ..LOW_LIMITS };
/// The commit-apply gap with
/// [`Tuning::low_backlog_limits`](crate::protocol::Tuning::low_backlog_limits). It exceeds the
/// 1,024 entries that openraft prefetches, so that openraft's commit queue is exercised too.
pub const LOW_COMMIT_APPLY_GAP: u64 = 1_200;

/// A simulated process: a disk, and at most one node that uses it.
pub struct NodeProcess {
    disk: Arc<LabDisk>,
    shared: Arc<SharedState>,
    executor: Executor,
    clock: Clock,
    setup: Option<NodeSetup>,
    calls: OpenCalls,
    last_write: Option<LastWrite>,
    /// The revision for which `last_write` was read.
    last_write_revision: i64,
    start_node: StartNode,
}

/// The state that the node's tasks share with the process.
#[derive(Default)]
pub(crate) struct SharedState {
    state: Mutex<ProcessState>,
}

#[derive(Default)]
pub(crate) struct ProcessState {
    /// The virtual time, not the time of the node's clock.
    pub(crate) now: Nanos,
    pub(crate) packets: Vec<Packet>,
    pub(crate) events: Vec<(Nanos, Event)>,
    pub(crate) callers: Vec<(u32, ClientCall)>,
    log: Vec<String>,
    /// When each peer last responded to a call, or was last logged as unresponsive.
    pub(crate) last_response_at: BTreeMap<NodeNumber, Nanos>,
    /// The client call that the node is currently handling.
    pub(crate) caller: Option<ClientCall>,
    pub(crate) disk: DiskFaults,
    held_jobs: HeldJobs,
    /// How long the client of a new watch stream takes to read each response.
    pub(crate) watch_read_delay: Duration,
    /// The fault to inject into one of the next disk operations.
    pub(crate) planned_fault: Option<Fault>,
    /// Whether a power loss has happened, after which nothing reaches the disk or the network.
    pub(crate) power_is_off: bool,
    /// Whether the disk reports its free space. Only log retention for lagging members needs that.
    pub(crate) reports_free_space: bool,
    pub(crate) unsynced: UnsyncedWrites,
    /// When the latest WAL sync completes, on the node's clock.
    pub(crate) sync_completes_at: Duration,
    /// The total latency of all syncs. The node cannot measure it, because a disk job's latency
    /// elapses before the job starts.
    pub(crate) sync_time: Duration,
    /// Calls to peers that are waiting for a response.
    pub(crate) pending_calls: BTreeMap<u64, (NodeNumber, oneshot::Sender<PeerResponse>)>,
    pub(crate) next_call: u64,
    pub(crate) node: Option<Arc<LabNode>>,
    /// The online repair that runs instead of the node while its files are being repaired.
    repair: Option<Arc<Repair>>,
    /// All watchers, by client, call and watcher id.
    pub(crate) watches: BTreeMap<(NodeNumber, u64, i64), Watch>,
    exit_reason: Option<ExitReason>,
    store_hash: Option<u32>,
    pub(crate) timer: ElectionTimer,
    /// See [`Input::HoldBack`].
    pub(crate) is_held_back: bool,
    /// While entries are waiting to commit: the time since which none has committed, and the index
    /// of the last entry.
    uncommitted: Option<(Nanos, u64)>,
}

impl ProcessState {
    /// The node's member ID, or 0 while it is unknown.
    pub(crate) fn member_id(&self) -> u64 {
        let repaired = || self.repair.as_ref().map_or(0, |repair| repair.identity().member_id);
        self.node.as_ref().map_or_else(repaired, |node| node.member_id())
    }

    fn take_node(&mut self) -> (Option<Arc<LabNode>>, Option<Arc<Repair>>) {
        (self.node.take(), self.repair.take())
    }

    fn log(&mut self, lines: impl IntoIterator<Item = Line>) {
        self.log.extend(lines.into_iter().map(|line| log::format(self.now, line)));
    }
}

impl SharedState {
    pub(crate) fn lock(&self) -> MutexGuard<'_, ProcessState> {
        self.state.lock()
    }

    pub(crate) fn send(&self, to: NodeNumber, body: Body) {
        let mut state = self.lock();
        if state.power_is_off {
            return;
        }
        let at = state.now;
        state.packets.push(Packet { at, to, body });
    }
}

impl Listener for SharedState {
    fn event(&self, event: Event) {
        let mut state = self.lock();
        let now = state.now;
        state.timer.on_event(&event, now);
        state.uncommitted = match (&event, state.uncommitted) {
            (Event::Note(Note::Entry { index, .. }), before) => {
                Some((before.map_or(now, |(since, _)| since), *index))
            }
            (Event::Committed { index }, Some((_, last))) => (*index < last).then_some((now, last)),
            (Event::Role { .. }, _) => None,
            (_, before) => before,
        };
        if let Some(caller) = state.caller {
            let place = state.events.len() as u32;
            state.callers.push((place, caller));
        }
        state.events.push((now, event));
    }
}

impl Drop for NodeProcess {
    /// Drops the tasks and the node explicitly, because they form a reference cycle and would
    /// otherwise leak.
    fn drop(&mut self) {
        self.executor.crash(TASK_TAG);
        let node = self.shared.lock().take_node();
        self.executor.enter(TASK_TAG, || drop(node));
        self.executor.enter(TASK_TAG, || drop(self.shared.take_held_jobs()));
    }
}

impl NodeProcess {
    /// A process without a node. Its first input must be [`Input::Start`].
    pub fn new(disk: Arc<dyn Disk>) -> NodeProcess {
        let shared = Arc::new(SharedState::default());
        NodeProcess {
            disk: Arc::new(LabDisk::new(disk, shared.clone())),
            shared,
            executor: Executor::new(0),
            clock: Clock::default(),
            setup: None,
            calls: OpenCalls::default(),
            last_write: None,
            last_write_revision: 0,
            start_node: Arc::new(coracle_step_node::start),
        }
    }

    /// Runs the node up to and including the virtual time `input.until`.
    pub fn step(&mut self, input: StepInput) -> StepOutput {
        {
            let mut state = self.shared.lock();
            state.now = state.now.max(input.from);
        }
        let mut inputs = input.inputs.into_iter().peekable();
        loop {
            let next = [inputs.peek().map(|(at, _)| *at), self.next_timer()];
            let Some(at) = next.into_iter().flatten().min().filter(|at| *at <= input.until) else {
                break;
            };
            self.run_at(at);
            // The node receives all inputs with the same timestamp together, as a server reads all
            // data that has arrived. Simultaneous writes are therefore batched into one WAL sync
            // and one message to each follower.
            let mut any = false;
            while let Some((_, input)) = inputs.next_if(|(time, _)| *time <= at) {
                self.handle_input(at, input);
                any = true;
            }
            if any {
                self.run_at(at);
            }
        }
        self.set_time(input.until);
        self.output()
    }

    fn set_time(&mut self, at: Nanos) {
        let mut state = self.shared.lock();
        state.now = state.now.max(at);
        let now = state.now;
        drop(state);
        self.executor.advance_to(self.clock.to_local(now));
    }

    fn run_at(&mut self, at: Nanos) {
        self.set_time(at);
        let lines = logging::capture(|| self.executor.run_until_idle());
        self.shared.lock().log(lines);
        self.exit_if_stopped();
    }

    fn next_timer(&self) -> Option<Nanos> {
        let local = self.executor.next_timer()?;
        // A timer that expired while the process was paused fires now.
        Some(self.clock.to_virtual(local).max(self.shared.lock().now))
    }

    fn handle_input(&mut self, at: Nanos, input: Input) {
        match input {
            Input::Start(setup) => self.start(at, *setup),
            Input::Packet { from, body } => self.receive(from, body),
            Input::Disk(faults) => self.shared.set_disk_faults(faults),
            Input::Fault(Fault::KeepCopy) => {
                // If the disk has no space for the copy, carry on without one.
                let _ = save_copy(&*self.disk.inner);
            }
            // Ignore errors: fault injection fails only if the file is already unusable.
            Input::Fault(Fault::FlipBitLive(bit)) => {
                _ = tamper(&self.disk.inner, DiskTampering::FlipBit(bit))
            }
            Input::Fault(Fault::CutFileLive(at)) => {
                _ = tamper(&self.disk.inner, DiskTampering::CutFile(at))
            }
            Input::Fault(fault) => self.shared.lock().planned_fault = Some(fault),
            Input::Clock { permille } => self.clock.set_rate(at, permille),
            Input::Disconnect { node: peer, member } => {
                self.shared.lock().pending_calls.retain(|_, (to, _)| *to != peer);
                self.spawn_node_task(move |node| async move { node.peer_exited(member) });
            }
            Input::SlowWatchers { millis } => {
                self.shared.lock().watch_read_delay = Duration::from_millis(millis.into());
            }
            Input::HoldBack(is_held_back) => self.shared.lock().is_held_back = is_held_back,
            Input::Elect => self.spawn_node_task(|node| async move { node.campaign().await }),
            Input::Transfer { to } => self.spawn_node_task(move |node| async move {
                if let Some(target_id) = find_member_id(&node, to).await {
                    // Ignore the result, because the nodes' roles show whether the transfer
                    // succeeded.
                    let _ =
                        node.move_leader(&Caller::Internal, MoveLeaderRequest { target_id }).await;
                }
            }),
            Input::Hash => {
                let shared = self.shared.clone();
                self.spawn_node_task(move |node| async move {
                    let response =
                        node.hash_kv(&Caller::Internal, HashKvRequest { revision: 0 }).await;
                    shared.lock().store_hash = response.ok().map(|response| response.hash);
                });
            }
        }
    }

    /// Spawns a task for the node, if it is running.
    pub fn spawn_node_task<F>(&self, task: impl FnOnce(Arc<LabNode>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let node = self.shared.lock().node.clone();
        if let Some(node) = node {
            self.executor.spawn(TASK_TAG, task(node));
        }
    }

    fn start(&mut self, at: Nanos, setup: NodeSetup) {
        self.executor = Executor::new(setup.seed);
        self.clock = Clock::starting_at(at);
        self.last_write_revision = 0;
        {
            let mut state = self.shared.lock();
            state.disk = setup.disk;
            state.reports_free_space = setup.tuning.keeps_log_for_lagging;
            state.next_call = u64::from(setup.incarnation) << 32;
            if setup.tuning.loses_unsynced {
                state.unsynced.enable(setup.seed);
            }
        }
        if let Some(kind) = setup.tamper
            && let Err(error) = tamper(&self.disk.inner, kind)
        {
            let reason = format!("the disk could not be changed: {error}");
            self.shared.lock().exit_reason = Some(ExitReason::Failed(reason));
            return;
        }
        let platform =
            LabPlatform::new(&setup, self.executor.clone(), self.disk.clone(), self.shared.clone());
        let config = config(&setup);
        if let Err(reason) = self.write_initial_state(&setup, &config) {
            self.shared.lock().exit_reason = Some(ExitReason::Failed(reason));
            return;
        }
        self.setup = Some(setup);
        let (shared, start) = (self.shared.clone(), self.start_node.clone());
        self.executor.spawn(TASK_TAG, async move {
            let reason = match start_or_repair(start, config, Arc::new(platform), &shared).await {
                Ok(node) => {
                    shared.lock().node = Some(node.clone());
                    match node.stopped().await {
                        StopReason::Removed => ExitReason::Removed,
                        StopReason::Corrupt(_) => ExitReason::Damaged,
                        StopReason::Fatal(reason) => ExitReason::Failed(reason),
                        StopReason::Shutdown => ExitReason::Failed("it was shut down".to_owned()),
                    }
                }
                Err(error) => {
                    if let Some(why) = start_failure(&error) {
                        shared.event(Event::Note(Note::StartFailed { why }));
                    }
                    ExitReason::Failed(error.to_string())
                }
            };
            shared.lock().exit_reason = Some(reason);
        });
    }

    /// Gives an initial member its initial state, unless it has data or a command has wiped it.
    fn write_initial_state(&self, setup: &NodeSetup, config: &NodeConfig) -> Result<(), String> {
        let (disk, tuning) = (&self.disk.inner, &setup.tuning);
        let is_empty = disk.list().is_ok_and(|names| names.is_empty());
        if !is_empty || setup.existing || setup.is_wiped || tuning.bootstraps {
            return Ok(());
        }
        let (term, index) = (tuning.initial_term.into(), tuning.initial_index.into());
        let state = InitialState { term, index, client_urls };
        state.write(config, disk.clone()).map_err(|error| error.to_string())
    }

    /// Drops all tasks of a node that has stopped on its own, as if its process had exited.
    fn exit_if_stopped(&mut self) {
        let power_is_off = self.shared.lock().power_is_off;
        if power_is_off {
            let reason = ExitReason::Failed("the power went out".to_owned());
            self.shared.lock().exit_reason = Some(reason);
        }
        let reason = match &self.shared.lock().exit_reason {
            Some(ExitReason::Removed) => "it was removed from the cluster".to_owned(),
            Some(ExitReason::Failed(reason)) => reason.clone(),
            Some(ExitReason::Damaged) => "one of its files is damaged".to_owned(),
            None => return,
        };
        if self.setup.take().is_some() {
            if !power_is_off {
                let mut state = self.shared.lock();
                let last = state
                    .exit_reason
                    .as_ref()
                    .and_then(|it| log::exit_line(it, state.node.is_some()));
                state.log(last);
            }
            self.calls.fail_all(&self.shared);
            // Dropped after the lock is released, because its destructor may need the lock.
            let node = self.shared.lock().take_node();
            drop(node);
            self.executor.crash(TASK_TAG);
            self.executor.enter(TASK_TAG, || drop(self.shared.take_held_jobs()));
            self.executor = Executor::new(0);
            if power_is_off {
                // If this fails, the next start fails too, and reports the error.
                let _ = self.shared.lock().unsynced.lose_all_writes(&*self.disk.inner);
            }
            self.shared.event(Event::Stopped { reason });
        }
    }

    fn receive(&mut self, from: NodeNumber, body: Body) {
        let node = self.shared.lock().node.clone();
        match body {
            Body::PeerRequest { call, member, to, data } => {
                // Messages to an earlier member with this node number are ignored.
                if let Some(node) = node.filter(|node| [0, node.member_id()].contains(&to)) {
                    return self.handle_peer_request(node, from, call, member, data);
                }
                let repair = self.shared.lock().repair.clone();
                if let Some(repair) = repair.filter(|repair| repair.identity().member_id == to)
                    && let Ok(request) = PeerRequest::decode(Bytes::from(data))
                {
                    let data = repair.handle_peer(member, request).encode_to_vec();
                    self.shared.send(from, Body::PeerAnswer { call, data });
                }
            }
            Body::PeerAnswer { call, data } => {
                let waiting = {
                    let mut state = self.shared.lock();
                    let now = state.now;
                    state.last_response_at.insert(from, now);
                    state.pending_calls.remove(&call)
                };
                if let (Some((_, waiting)), Ok(response)) =
                    (waiting, PeerResponse::decode(Bytes::from(data)))
                {
                    // The send fails only if the caller has dropped the receiver, which is
                    // harmless.
                    let _ = waiting.send(response);
                }
            }
            body if is_client(from) => {
                self.calls.receive(
                    &self.executor,
                    TASK_TAG,
                    &self.shared,
                    node.as_ref(),
                    from,
                    body,
                );
            }
            // The remaining packet types are only for calls between clients and nodes, so ignore
            // them from a peer.
            _ => {}
        }
    }

    fn handle_peer_request(
        &self,
        node: Arc<LabNode>,
        from: NodeNumber,
        call: u64,
        member: u64,
        data: Vec<u8>,
    ) {
        let Ok(request) = PeerRequest::decode(Bytes::from(data)) else { return };
        // A server's handshake rejects members of another cluster, such as a restored one.
        if request.summary.as_ref().is_some_and(|sender| sender.cluster_id != node.cluster_id()) {
            return;
        }
        let restarts_timer = platform::restarts_timer(&request);
        let shared = self.shared.clone();
        self.executor.spawn(TASK_TAG, async move {
            let response = coracle_step_node::handle_peer(&node, member, request).await;
            if restarts_timer && platform::is_accepted(&response) {
                let mut state = shared.lock();
                let now = state.now;
                state.timer.restart(now);
            }
            shared.send(from, Body::PeerAnswer { call, data: response.encode_to_vec() });
        });
    }

    fn output(&mut self) -> StepOutput {
        self.read_last_write();
        let status = self.status();
        let next = self.next_timer();
        let mut state = self.shared.lock();
        StepOutput {
            packets: std::mem::take(&mut state.packets),
            events: std::mem::take(&mut state.events),
            callers: std::mem::take(&mut state.callers),
            log: std::mem::take(&mut state.log),
            next,
            status,
        }
    }

    fn status(&self) -> NodeStatus {
        let mut state = self.shared.lock();
        let stopped = state.exit_reason.clone();
        let store_hash = state.store_hash.take();
        let Some(node) = &state.node else {
            return NodeStatus { stopped, ..NodeStatus::default() };
        };
        let progress = node.progress();
        NodeStatus {
            member: node.member_id(),
            role: progress.role,
            term: progress.term,
            leader: progress.leader,
            voters: node.reporter().raft_voters().into_iter().collect(),
            last_index: progress.last_log_index,
            commit: progress.committed,
            applied: progress.applied,
            revision: progress.revision,
            election: state.timer.start_and_deadline(&self.clock, state.now),
            stall: state.timer.stall(),
            last_write: self.last_write.clone().map(Box::new),
            disk_busy_until: self.clock.to_virtual(state.sync_completes_at),
            uncommitted_since: state.uncommitted.map(|(since, _)| since),
            refusal: node.quota_guard().put_rejection().map(|error| match error {
                Error::Corrupt => PutRejection::Corrupt,
                _ => PutRejection::NoSpace,
            }),
            stopped,
            store_hash,
        }
    }
}

/// Like [`NodeProcess::step`], for hosts that exchange postcard-encoded bytes.
///
/// # Errors
/// Fails if `input` is not an encoded [`StepInput`].
pub fn step_bytes(process: &mut NodeProcess, input: &[u8]) -> Result<Vec<u8>, String> {
    crate::protocol::encode(&process.step(crate::protocol::decode(input)?))
}

async fn start_or_repair(
    start: StartNode,
    config: NodeConfig,
    platform: Arc<LabPlatform>,
    shared: &SharedState,
) -> Result<Arc<LabNode>, StartError> {
    loop {
        let started = start(config.clone(), platform.clone()).await;
        let after = |error| {
            Repair::for_error::<StepRuntime>(error, config.clone(), platform.clone()).map(Arc::new)
        };
        let Some(repair) = started.as_ref().err().and_then(after) else { return started };
        shared.lock().repair = Some(repair.clone());
        let is_repaired = repair.run().await;
        shared.lock().repair = None;
        if !is_repaired {
            return started;
        }
    }
}

fn start_failure(error: &StartError) -> Option<StartFailure> {
    match error {
        StartError::AlreadyBootstrapped { .. } => Some(StartFailure::AlreadyBootstrapped),
        StartError::JoinUnconfirmed(_) => Some(StartFailure::JoinUnconfirmed),
        _ => None,
    }
}

fn config(setup: &NodeSetup) -> NodeConfig {
    let name = node_name(setup.number);
    let initial = setup.initial.iter().map(|number| (node_name(*number), member_url(*number)));
    let tuning = &setup.tuning;
    let catchup_entries = tuning.catchup_entries.unwrap_or(setup.snapshot_count / 5);
    let if_native = |delay| if tuning.keeps_log_for_lagging { delay } else { Duration::ZERO };
    NodeConfig {
        initial_cluster: initial.collect(),
        initial_cluster_state: match setup.existing {
            true => InitialClusterState::Existing,
            false => InitialClusterState::New,
        },
        advertise_client_urls: client_urls(&name),
        heartbeat_interval: Duration::from_millis(setup.heartbeat_ms.into()),
        election_timeout: Duration::from_millis(setup.election_ms.into()),
        election_jitter: tuning.election_spread_ms.map(|it| Duration::from_millis(it.into())),
        keeps_log_for_lagging: tuning.keeps_log_for_lagging,
        max_pacing_interval: if_native(coracle_core::limits::MAX_PACING_INTERVAL),
        lazy_replication_delay: if_native(coracle_core::limits::LAZY_REPLICATION_DELAY),
        snapshot_count: setup.snapshot_count.into(),
        snapshot_catchup_entries: catchup_entries.into(),
        quota_backend_bytes: tuning.quota_bytes,
        pre_vote: tuning.pre_vote,
        lease_reads: tuning.lease_reads,
        self_healing: setup.self_healing,
        // Only the simulator corrupts the files of a running node.
        scrub_interval: Duration::from_secs(if tuning.loses_unsynced { 3 } else { 0 }),
        // In lessons, the checks for lost writes are disabled, to show which of Raft's rules break
        // if a disk loses synced writes.
        assumes_durability: !tuning.loses_unsynced,
        compare_interval: Duration::from_secs(tuning.compare_seconds.unwrap_or(0).into()),
        backend_batch_interval: Duration::from_millis(tuning.batch_interval_ms.into()),
        limits: limits(tuning),
        // A batch limit of 1 makes compactions slow enough for injected crashes to interrupt them.
        compaction_batch_limit: if tuning.low_limits { 1 } else { COMPACTION_BATCH },
        bootstrap_timeout: Duration::from_secs(setup.is_wiped.into()),
        force_new_cluster: setup.force_new_cluster,
        force_bootstrap: setup.force_bootstrap,
        accept_data_loss: setup.accept_data_loss,
        max_learners: 9,
        wal: WalOptions {
            segment_bytes: tuning.segment_bytes.into(),
            preallocate_bytes: PREALLOCATE_BYTES,
        },
        backend_cache_bytes: CACHE_BYTES,
        ..NodeConfig::single(&name, &member_url(setup.number))
    }
}

fn client_urls(name: &str) -> Vec<String> {
    vec![format!("http://{name}:2379")]
}

fn limits(tuning: &Tuning) -> Limits {
    let limits = match (tuning.low_limits, tuning.loses_unsynced) {
        (true, true) => LOWEST_LIMITS,
        (true, false) => LOW_LIMITS,
        (false, _) => Limits::DEFAULT,
    };
    match tuning.low_backlog_limits {
        true => Limits {
            commit_apply_gap: LOW_COMMIT_APPLY_GAP,
            apply_backlog: LOW_COMMIT_APPLY_GAP + 100,
            revoke_batch: 2,
            ..limits
        },
        false => limits,
    }
}

/// The member's name.
pub fn node_name(number: NodeNumber) -> String {
    format!("node{number}")
}

async fn find_member_id(node: &Arc<LabNode>, number: NodeNumber) -> Option<u64> {
    let request = coracle_core::api::etcdserverpb::MemberListRequest { linearizable: false };
    let members = node.member_list(&Caller::Internal, request).await.ok()?.members;
    members.iter().find(|member| member.name == node_name(number)).map(|member| member.id)
}
