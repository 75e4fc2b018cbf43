//! The member in a Durable Object, as a function of its inputs and the time.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use coracle_core::cluster::MemberIdentity;
use coracle_core::error::Error;
use coracle_core::node::{Limits, NodeConfig, StopReason};
use coracle_core::platform::step::{Executor, StepRuntime, Tag};
use coracle_core::sync::Mutex;
use coracle_core::wal::WalOptions;
use coracle_gateway::health::HealthCounters;
use futures_channel::{mpsc, oneshot};
use futures_util::FutureExt;
use futures_util::future::{AbortHandle, Abortable, Shared};
use openraft_rt::AsyncRuntime;
use prost::Message;

use crate::body::{Body, BodyFlow};
use crate::call_metrics::CallMetrics;
pub use crate::compaction::Retention;
use crate::disk::{PageDisk, RowStore};
use crate::hibernation::{self, HibernationPolicy};
use crate::http::{self, RequestHead};
use crate::isolate::isolate_full_error;
use crate::memory::{MemoryGauge, MemoryPlan, MemoryTracker};
use crate::metadata::{self, MetadataWriter, StatusSummary};
use crate::outbox::{CallId, Outbox, Output, Responder};
use crate::peers::{self, Peers, peer_url};
use crate::platform::{EdgePlatform, random};
use crate::restore::{self, ActiveRestore};
use crate::streams::SharedStream;
use crate::{cluster_token, compaction, quota};

/// The node of a member at the edge.
pub(crate) type EdgeNode = coracle_step_node::StepNode;

/// The executor tag of the node's tasks. An object has only one node.
pub(crate) const NODE_TAG: Tag = 1;

/// WAL options with small segments, because startup reads every segment that has not been purged.
const WAL_OPTIONS: WalOptions =
    WalOptions { segment_bytes: 256 * 1024, preallocate_bytes: 64 * 1024 };
/// Disables separate storage of large values, because each additional file adds a row write to each
/// flush.
const LARGE_VALUE_BYTES: usize = usize::MAX;
/// Log entries between two snapshots, and entries retained for members that lag behind.
const SNAPSHOT_ENTRIES: u64 = 2_000;
const CATCHUP_ENTRIES: u64 = 500;
/// The same in bytes. The log counts towards the platform's storage limit, but not the quota.
const SNAPSHOT_LOG_BYTES: u64 = 32 * 1024 * 1024;
/// How long a token lives after its last use; etcd's default.
pub(crate) const TOKEN_TTL: Duration = Duration::from_secs(300);
/// The interval between backend flushes. It is long, because each flush writes about twelve billed
/// rows. Until then, the changes are durable in the WAL.
const BACKEND_FLUSH_INTERVAL: Duration = Duration::from_secs(2);
/// The heartbeat interval of a single-member store: the longest that its election timeout permits.
const SINGLE_MEMBER_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(450);
/// The heartbeat interval of a three-member store. It is long, because messages between objects are
/// billed as requests.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);
/// openraft pauses this long between two writes. The host's clock has millisecond resolution, and
/// is frozen in the test store, so a step skips this pause instead of waiting.
const RAFT_WRITE_PAUSE: Duration = Duration::from_micros(1);
/// How often the members measure the round-trip time between them.
const PROBE_INTERVAL: Duration = Duration::from_secs(30);
/// How long a request waits for a member whose start is blocked by a lack of memory.
const MEMORY_WAIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The settings from the host.
#[derive(Clone, Debug, Default, serde::Deserialize)]
pub struct MemberSettings {
    /// The number of members, and this member's number, starting at 1.
    pub members: u32,
    pub number: u32,
    /// The URL for clients.
    pub url: String,
    /// The secret that clients must send while authentication is disabled. If it is empty, only
    /// Workers with a binding have access.
    pub secret: String,
    /// Whether the store has a name. A caller then needs the secret to create it.
    pub is_named: bool,
    /// The retention for automatic compaction; `None` disables it.
    pub retention: Option<Retention>,
    /// The storage quota in bytes; `None` leaves the choice to `quota.rs`.
    pub quota: Option<i64>,
}

/// A member and its open requests.
pub struct Member {
    executor: Executor,
    outbox: Outbox,
    context: Arc<Context>,
    calls: BTreeMap<CallId, OpenCall>,
    stop_reason: Arc<Mutex<Option<String>>>,
    metadata: MetadataWriter,
    hibernation: HibernationPolicy,
    is_hibernating: bool,
    /// Whether a request has arrived since the last step.
    has_new_request: bool,
}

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

/// Identifies the last output to send after a restore has replaced the member's data.
pub(crate) enum FinalOutput {
    Response(CallId),
    PeerResponse(u64),
}

impl FinalOutput {
    fn matches(&self, output: &Output) -> bool {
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

    /// Whether this member is running in a multi-member store that has no leader.
    pub(crate) fn lacks_leader(&self) -> bool {
        self.settings.members > 1 && matches!(self.node.peek(), Some(Ok(it)) if !it.has_leader())
    }

    /// The stored summary, available only while the node has not started.
    pub(crate) fn summary(&self) -> Option<StatusSummary> {
        self.pending_start.lock().as_ref()?.1.clone()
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

    pub(crate) fn restart_after(&self, last: FinalOutput) {
        // Fails if a final output is already set, which has the same effect.
        let _ = self.final_output.set(last);
    }
}

struct OpenCall {
    body: mpsc::UnboundedSender<Bytes>,
    flow: Arc<BodyFlow>,
    abort: AbortHandle,
}

impl Member {
    /// Opens the member whose files are in `rows`. `now_millis` is the wall-clock time. Its node
    /// starts when a request needs it, or by [`Member::start`].
    pub fn new(
        rows: Box<dyn RowStore>,
        settings: MemberSettings,
        now_millis: u64,
        gauge: MemoryGauge,
    ) -> Member {
        let executor = Executor::new(random());
        let disk = Arc::new(PageDisk::open(rows));
        if settings.members == 1 {
            disk.defer();
        }
        let outbox = Outbox::default();
        let (own, identity) = oneshot::channel();
        let peers = Peers::new(outbox.clone(), identity);
        let (stored, is_blank) = (StatusSummary::read(disk.rows()), disk.is_blank());
        let summary =
            if is_blank && settings.is_named { Some(StatusSummary::BLANK) } else { stored.clone() };
        let ((start, start_requested), (started, node)) = (oneshot::channel(), oneshot::channel());
        let context = Arc::new(Context {
            memory: Arc::new(MemoryTracker::new(gauge, settings.members)),
            settings,
            node: node.shared(),
            pending_start: Mutex::new(Some((start, summary))),
            streams: Mutex::default(),
            disk,
            peers,
            health: HealthCounters::default(),
            calls: CallMetrics::default(),
            start_millis: now_millis,
            log_index_at_start: OnceLock::new(),
            executor: executor.clone(),
            active_restore: Mutex::default(),
            final_output: OnceLock::new(),
        });
        let stop_reason = Arc::new(Mutex::new(None));
        let (why, running) = (stop_reason.clone(), context.clone());
        executor.spawn(NODE_TAG, async move {
            if start_requested.await.is_ok() {
                let reason = run(running, own, started).await.unwrap_or_else(|reason| reason);
                *why.lock() = Some(reason);
            }
        });
        if context.settings.members > 1 && !is_blank {
            context.start();
        }
        let (calls, hibernation, is_hibernating, has_new_request) = Default::default();
        let metadata = MetadataWriter::new(stored);
        Member {
            executor,
            outbox,
            context,
            calls,
            stop_reason,
            metadata,
            hibernation,
            is_hibernating,
            has_new_request,
        }
    }

    /// Starts the node without a request, because an alarm is due.
    pub fn start(&mut self) {
        self.context.start();
    }

    /// Handles a new request. Its body follows, and ends with [`Member::end_body`].
    pub fn start_request(&mut self, call: CallId, head: RequestHead) {
        let (body, chunks) = mpsc::unbounded();
        let (abort, registration) = AbortHandle::new_pair();
        let flow = Arc::<BodyFlow>::default();
        self.calls.insert(call, OpenCall { body, flow: flow.clone(), abort });
        // Monitoring (GET) requests do not keep the member awake.
        self.has_new_request |= head.method != "GET";
        let reply =
            Responder::new(call, self.outbox.clone(), self.context.memory.responses.clone());
        let work = http::serve(self.context.clone(), head, Body::new(chunks, flow), reply);
        self.executor.spawn(NODE_TAG, async move {
            // A cancelled call needs no response, because the client has disconnected.
            let _ = Abortable::new(work, registration).await;
        });
    }

    /// Declares the length of the next request in a body, so that the call reserves only that much
    /// memory.
    pub fn announce_length(&mut self, call: CallId, length: usize) {
        if let Some(call) = self.calls.get(&call) {
            call.flow.announced_length.store(length, Ordering::Relaxed);
        }
    }

    /// Receives a chunk of a request's body.
    pub fn push_body(&mut self, call: CallId, chunk: Bytes) {
        if let Some(call) = self.calls.get(&call) {
            self.has_new_request = true;
            call.flow.unread_bytes.fetch_add(chunk.len(), Ordering::Relaxed);
            // Fails if the call has ended without reading its body.
            let _ = call.body.unbounded_send(chunk);
        }
    }

    /// How many bytes of a request's body the host should pass on before the next step; `None` if
    /// the call has ended.
    pub fn body_window(&self, call: CallId) -> Option<usize> {
        self.calls.get(&call).map(|call| call.flow.available_window())
    }

    pub fn end_body(&mut self, call: CallId) {
        if let Some(call) = self.calls.get(&call) {
            call.body.close_channel();
        }
    }

    /// Cancels a request whose client has disconnected.
    pub fn cancel(&mut self, call: CallId) {
        if let Some(call) = self.calls.remove(&call) {
            call.abort.abort();
        }
        self.remove_call(call);
    }

    fn remove_call(&mut self, call: CallId) {
        self.calls.remove(&call);
        self.outbox.remove_window(call);
        self.context.streams.lock().remove(&call);
    }

    /// Sets how many bytes of a response the host can accept now.
    pub fn set_response_window(&mut self, call: CallId, bytes: usize) {
        if self.calls.contains_key(&call) {
            self.outbox.set_window(call, bytes);
        }
    }

    /// Handles a message from another member. The response is sent as [`Output::PeerResponse`].
    pub fn on_peer_message(&mut self, message: u64, data: Vec<u8>) {
        let (context, outbox) = (self.context.clone(), self.outbox.clone());
        self.executor.spawn(NODE_TAG, async move {
            let data = peers::handle_message(&context, message, data.into()).await;
            outbox.push(Output::PeerResponse { message, data });
        });
    }

    /// Receives the response to [`Output::ToPeer`], or `None` if the message could not be
    /// delivered.
    pub fn on_peer_response(&mut self, message: u64, data: Option<Vec<u8>>) {
        self.context.peers.on_response(message, data);
    }

    /// Runs all tasks that are due at this wall-clock time, and writes the changed files and
    /// metadata. Returns when the member must run again without a new input; `None` if it
    /// hibernates.
    pub fn step(&mut self, now_millis: u64) -> Option<u64> {
        let now = Duration::from_millis(now_millis.saturating_sub(self.context.start_millis));
        if std::mem::take(&mut self.has_new_request) {
            self.hibernation.record_request(now);
        }
        self.executor.advance_to(now);
        if self.node().is_some() {
            peers::notify_memory_pressure(&self.context);
        }
        let next = loop {
            self.executor.run_until_idle();
            match self.executor.next_timer() {
                Some(timer) if timer <= self.executor.now() + RAFT_WRITE_PAUSE => {
                    self.executor.advance_to(timer)
                }
                next => break next,
            }
        };
        self.is_hibernating = match self.node() {
            Some(node) if !self.is_replaced() => {
                restore::remove_abandoned(&self.context);
                self.context.memory.isolate.set_key_count(node.reporter().key_count());
                self.hibernation.record_last_log_index(&self.context, &node);
                let is_hibernating =
                    self.may_hibernate() && self.hibernation.should_hibernate(&self.context, &node);
                self.metadata.store(&self.context, &node, is_hibernating);
                is_hibernating
            }
            _ => self.context.pending_start.lock().is_some(),
        };
        self.context.disk.commit();
        if self.outbox.has_blocked_responses() {
            return Some(now_millis);
        }
        let next = self.context.unix_millis(next.filter(|_| !self.is_hibernating)?);
        Some(self.next_hibernation_check(now_millis).map_or(next, |chance| chance.min(next)))
    }

    /// The next time at which a step may find that the member can hibernate. The platform bills the
    /// time until then.
    fn next_hibernation_check(&self, now_millis: u64) -> Option<u64> {
        let idle_at = self.hibernation.earliest_hibernation();
        if self.context.settings.members > 1 {
            None
        } else if idle_at > self.context.now() {
            Some(self.context.unix_millis(idle_at))
        } else {
            // A call is open until the host has taken its response.
            self.outbox.has_outputs().then_some(now_millis)
        }
    }

    fn node(&self) -> Option<Arc<EdgeNode>> {
        self.context.node.peek()?.clone().ok()
    }

    /// Returns the outputs since the last call. The host may send them when the rows are durable.
    pub fn outputs(&mut self) -> Vec<Output> {
        let mut outputs = self.outbox.take();
        if let Some(last) = self.context.final_output.get() {
            let end = outputs.iter().position(|output| last.matches(output)).map_or(0, |at| at + 1);
            outputs.truncate(end);
        }
        for output in &outputs {
            if let Output::Response { call, .. } | Output::End { call } | Output::Abort { call } =
                output
            {
                self.remove_call(*call);
            }
        }
        outputs
    }

    /// Whether the member may hibernate: it is the only member, and its only open requests are idle
    /// WebSocket streams. Otherwise the host must keep the object in memory.
    pub fn may_hibernate(&self) -> bool {
        let streams = self.context.streams.lock();
        let is_idle = |call| streams.get(call).is_some_and(|stream| stream.lock().is_idle);
        let is_alone =
            self.context.settings.members == 1 || self.context.pending_start.lock().is_some();
        is_alone && self.calls.iter().all(|(id, call)| is_idle(id) && call.flow.is_empty())
    }

    /// The state of a stream to keep during hibernation, for [`RequestHead::saved`].
    pub fn saved_stream(&self, call: CallId) -> Option<Vec<u8>> {
        let stream = self.context.streams.lock().get(&call)?.clone();
        let saved = stream.lock().watch.as_ref().map(|watch| watch.save().encode_to_vec());
        Some(saved.unwrap_or_default())
    }

    /// When a hibernating member must wake up, in Unix milliseconds.
    pub fn alarm_at(&self) -> Option<u64> {
        let streams = self.context.streams.lock();
        let due_at =
            |stream: &SharedStream| stream.lock().watch.as_ref()?.save().progress_deadline();
        let expiry = self.node()?.lessor().next_expiry();
        streams
            .values()
            .filter_map(due_at)
            .chain(expiry.map(|at| self.context.unix_millis(at)))
            .chain(restore::upload_expiry(&self.context))
            .min()
    }

    /// The member's memory claim: the bytes that other stores in the isolate must not use.
    pub fn memory_claim(&self) -> usize {
        self.context.memory.claim(0)
    }

    /// The member's claim, or the larger claim that it is waiting for before it starts.
    pub fn required_memory(&self) -> usize {
        self.memory_claim().max(self.context.memory.isolate.awaited_claim())
    }

    /// Sets the member's allowance: the bytes that other stores in the isolate have not claimed, or
    /// `None` if there are no others.
    pub fn set_allowance(&mut self, bytes: Option<usize>) {
        self.context.memory.isolate.set_allowance(bytes);
    }

    /// Whether the node has started.
    pub fn has_started(&self) -> bool {
        self.context.pending_start.lock().is_none()
    }

    /// The store's revision, once the node runs.
    pub fn revision(&self) -> Option<i64> {
        Some(self.node()?.progress().revision)
    }

    /// Whether a snapshot was restored. After its outputs are sent, the host must replace this
    /// member by a new one that reads the rows.
    pub fn is_replaced(&self) -> bool {
        self.context.final_output.get().is_some()
    }

    /// Why the member has stopped, if it has. The host must then start the object again.
    pub fn stop_reason(&self) -> Option<String> {
        self.stop_reason.lock().clone()
    }
}

impl Drop for Member {
    /// Cancels the tasks and the node. They form reference cycles, so they would not be freed
    /// otherwise.
    fn drop(&mut self) {
        self.executor.crash(NODE_TAG);
        self.context.streams.lock().clear();
    }
}

/// Starts the node, passes it to the tasks that wait for it, and returns why it has stopped.
async fn run(
    context: Arc<Context>,
    own: oneshot::Sender<MemberIdentity>,
    started: oneshot::Sender<Arc<EdgeNode>>,
) -> Result<String, String> {
    context
        .memory
        .isolate
        .wait_for_allowance(context.memory.claim_for(metadata::estimate_memory(&context)))
        .await;
    let edge = EdgePlatform {
        executor: context.executor.clone(),
        disk: context.disk.clone(),
        peers: context.peers.clone(),
        start_millis: context.start_millis,
    };
    let initial_cluster_token = cluster_token::agree_on_token(&context).await;
    let quota = quota::at_start(&context);
    let config = NodeConfig {
        initial_cluster_token,
        quota_backend_bytes: quota.unwrap_or_default(),
        ..node_config(&context.settings)
    };
    let node =
        coracle_step_node::start(config, Arc::new(edge)).await.map_err(|it| it.to_string())?;
    if quota.is_none() {
        quota::choose_by_size(&context, &node);
    }
    // Clients will see the raised revision, and a second raise would choose another one.
    if node.reporter().startup_wait().is_some() {
        context.disk.stop_deferring();
    }
    let identity = MemberIdentity { member_id: node.member_id(), cluster_id: node.cluster_id() };
    // Sending fails if the object has just been replaced.
    let _ = own.send(identity);
    if context.settings.members == 1 {
        let deadlines = metadata::lease_deadlines(&context);
        let earliest = deadlines.values().min().copied();
        node.hibernation().resume_leases(deadlines).await.map_err(|it| it.to_string())?;
        // Leases that have already expired are now revoked. Clients can see the resulting
        // revisions, so these writes must not be deferred.
        if earliest.is_some_and(|deadline| deadline <= context.now()) {
            context.disk.stop_deferring();
        }
        context.log_index_at_start.get_or_init(|| hibernation::last_log_index(&node));
    } else {
        node.lessor().start_tracking_renewals(metadata::lease_renewals(context.disk.rows()));
    }
    metadata::restore_tokens(&context, &node);
    let _ = started.send(node.clone());
    if let Some(retention) = context.settings.retention {
        context.executor.spawn(NODE_TAG, compaction::run(context.clone(), node.clone(), retention));
    }
    let (checked, served) = (context.clone(), node.clone());
    context.executor.spawn(NODE_TAG, async move {
        // Resolve the shared future, so that `peek` returns the node, and initialise the metrics
        // before the first request.
        let _ = checked.node().await;
        checked.health.initialize(&served).await;
    });
    Ok(match node.stopped().await {
        StopReason::Fatal(reason) | StopReason::Corrupt(reason) => reason,
        StopReason::Removed => "the member was removed from its cluster".to_owned(),
        StopReason::Shutdown => "the member was shut down".to_owned(),
    })
}

pub(crate) fn node_config(settings: &MemberSettings) -> NodeConfig {
    let members = (1..=settings.members).map(|number| (member_name(number), peer_url(number)));
    let mut alone = NodeConfig {
        initial_cluster: members.collect(),
        advertise_client_urls: vec![settings.url.clone()],
        snapshot_count: SNAPSHOT_ENTRIES,
        snapshot_catchup_entries: CATCHUP_ENTRIES,
        keeps_log_for_lagging: false,
        backend_batch_interval: BACKEND_FLUSH_INTERVAL,
        wal: WAL_OPTIONS,
        auth_token_ttl: TOKEN_TTL,
        // Do not pause between compaction batches: a step does not yield to other work anyway.
        compaction_sleep_interval: Some(Duration::ZERO),
        // Trust the disk: the platform checks its own storage.
        limits: Limits {
            large_value_bytes: LARGE_VALUE_BYTES,
            snapshot_log_bytes: SNAPSHOT_LOG_BYTES,
            disk_detects_corruption: true,
            // No limit here: `memory.rs` accounts for the memory of requests.
            buffered_read_bytes: None,
            ..Limits::DEFAULT
        },
        ..NodeConfig::single(&member_name(settings.number), &peer_url(settings.number))
    };
    MemoryPlan::for_members(settings.members).apply_limits(&mut alone);
    match settings.members {
        // A single member sends no heartbeats, but the minimum TTL of leases depends on the
        // election timeout.
        1 => NodeConfig { heartbeat_interval: SINGLE_MEMBER_HEARTBEAT_INTERVAL, ..alone },
        _ => NodeConfig {
            heartbeat_interval: HEARTBEAT_INTERVAL,
            election_timeout: ELECTION_TIMEOUT,
            probe_interval: PROBE_INTERVAL,
            ..alone
        },
    }
}

fn member_name(number: u32) -> String {
    format!("member-{number}")
}
