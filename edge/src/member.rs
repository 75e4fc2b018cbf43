//! The member of an object, as a function of its inputs and the time.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use coracle_core::cluster::MemberIdentity;
use coracle_core::error::Error;
use coracle_core::node::{Limits, NodeConfig, StopReason};
use coracle_core::platform::Disk;
use coracle_core::platform::step::{Executor, StepRuntime, Tag};
use coracle_core::sync::Mutex;
use coracle_core::wal::WalOptions;
use coracle_gateway::health::HealthCounters;
use futures_channel::{mpsc, oneshot};
use futures_util::FutureExt;
use futures_util::future::{AbortHandle, Abortable, Shared};
use openraft_rt::AsyncRuntime;
use prost::Message;

use crate::body::{Body, Flow};
use crate::calls::Calls;
pub use crate::compaction::Retention;
use crate::disk::{PageDisk, Rows};
use crate::http::{self, Head};
use crate::isolate::crowded;
use crate::memory::{Gauge, Memory, Plan};
use crate::notes::{self, Notes, Summary};
use crate::outbox::{CallId, Outbox, Output, Reply};
use crate::peers::{self, Peers, peer_url};
use crate::platform::{Edge, random};
use crate::restore::{self, Present};
use crate::sleep::{self, Sleep};
use crate::streams::SharedStream;
use crate::{cluster_token, compaction};

/// The node of a member at the edge.
pub(crate) type EdgeNode = coracle_step_node::StepNode;

/// The tag of the node's tasks. An object has only one node.
pub(crate) const TAG: Tag = 1;

/// Small files, because a start reads the files that are still needed.
const WAL: WalOptions = WalOptions { segment_bytes: 256 * 1024, preallocate_bytes: 64 * 1024 };
/// All values stay in one file, because each further file adds a written row to each flush.
const LARGE_VALUE_BYTES: usize = usize::MAX;
/// Log entries between two snapshots, and entries that remain for members that lag behind.
const SNAPSHOT_ENTRIES: u64 = 2_000;
const CATCHUP_ENTRIES: u64 = 500;
/// How long a token lives after its last use; etcd's default.
pub(crate) const TOKEN_TTL: Duration = Duration::from_secs(300);
/// The time between two writes of the state. Each write changes about twelve rows, which cost
/// money. The log contains the changes meanwhile.
const STATE_INTERVAL: Duration = Duration::from_secs(2);
/// For a store with one member: the longest interval that its election timeout permits.
const QUIET_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(450);
/// Long, because messages between objects are requests, which cost money.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);
/// openraft pauses this long between two writes. The host's clock has milliseconds, and stands
/// still in the store for tests, so a step does not wait for it.
const PAUSE: Duration = Duration::from_micros(1);
/// How often the members measure the round-trip time between them.
const PROBE_INTERVAL: Duration = Duration::from_secs(30);
/// How long a request waits for a member that has no memory to start.
const MEMORY_LIMIT: Duration = Duration::from_secs(1);

/// The settings from the host.
#[derive(Clone, Debug, Default, serde::Deserialize)]
pub struct Settings {
    /// The number of members, and the number of this one, from 1.
    pub members: u32,
    pub number: u32,
    /// The URL for clients.
    pub url: String,
    /// The secret that clients must send while authentication is disabled. If it is empty, only
    /// programs on this machine have access.
    pub secret: String,
    /// Whether the store has a name. A caller then needs the secret to create it.
    pub is_named: bool,
    /// Without it, the store is not compacted automatically.
    pub retention: Option<Retention>,
}

/// A member and its open requests.
pub struct Member {
    executor: Executor,
    outbox: Outbox,
    context: Arc<Context>,
    calls: BTreeMap<CallId, Call>,
    stopped: Arc<Mutex<Option<String>>>,
    notes: Notes,
    sleep: Sleep,
    is_asleep: bool,
    /// Whether a request has arrived since the last step.
    is_asked: bool,
}

/// The data that all requests share.
pub(crate) struct Context {
    pub(crate) settings: Settings,
    /// Resolves when the node can serve requests.
    node: Shared<oneshot::Receiver<Arc<EdgeNode>>>,
    /// Until the node is needed: what starts it, and what is known without it.
    unstarted: Mutex<Option<(oneshot::Sender<()>, Option<Summary>)>>,
    /// The streams on sockets that the member may sleep with.
    streams: Mutex<BTreeMap<CallId, SharedStream>>,
    pub(crate) disk: Arc<PageDisk>,
    pub(crate) peers: Peers,
    pub(crate) health: HealthCounters,
    pub(crate) calls: Calls,
    /// The time at which the member started.
    pub(crate) began_millis: u64,
    /// For the only member: the end of its log before it served the first request.
    pub(crate) log_end_at_start: OnceLock<u64>,
    pub(crate) memory: Arc<Memory>,
    pub(crate) executor: Executor,
    restoration: Mutex<Option<Present>>,
    /// Set when a snapshot was restored, so that the member must be restarted. Its later outputs
    /// are based on the replaced data, and are dropped.
    replaced_after: OnceLock<Last>,
}

/// The last output of a member whose data was replaced.
pub(crate) enum Last {
    Answer(CallId),
    PeerAnswer(u64),
}

impl Last {
    fn is(&self, output: &Output) -> bool {
        match (self, output) {
            (Last::Answer(last), Output::Answer { call, .. }) => last == call,
            (Last::PeerAnswer(last), Output::PeerAnswer { message, .. }) => last == message,
            _ => false,
        }
    }
}

impl Context {
    /// Starts the node if necessary, and waits until it can serve requests.
    pub(crate) async fn node(&self) -> Result<Arc<EdgeNode>, Error> {
        self.start();
        while self.node.peek().is_none() {
            let is_late = StepRuntime::timeout(MEMORY_LIMIT, self.node.clone()).await.is_err();
            if is_late && self.memory.isolate.awaited() > 0 {
                return Err(crowded());
            }
        }
        self.node.clone().await.map_err(|_| Error::Stopped)
    }

    pub(crate) fn start(&self) {
        if let Some((start, _)) = self.unstarted.lock().take() {
            // Fails if the member is being dropped.
            let _ = start.send(());
        }
    }

    /// Whether this is one of several members, and runs without a leader.
    pub(crate) fn lacks_leader(&self) -> bool {
        self.settings.members > 1 && matches!(self.node.peek(), Some(Ok(it)) if !it.has_leader())
    }

    /// What is known about a node that has not started.
    pub(crate) fn summary(&self) -> Option<Summary> {
        self.unstarted.lock().as_ref()?.1.clone()
    }

    pub(crate) fn register_stream(&self, call: CallId) -> SharedStream {
        self.streams.lock().entry(call).or_default().clone()
    }

    /// Converts the member's time to Unix milliseconds, rounded up.
    pub(crate) fn unix_millis(&self, time: Duration) -> u64 {
        self.began_millis + time.as_micros().div_ceil(1000) as u64
    }

    /// The numbers of the other members.
    pub(crate) fn others(&self) -> impl Iterator<Item = u32> + use<> {
        let own = self.settings.number;
        (1..=self.settings.members).filter(move |number| *number != own)
    }

    /// The time since the member started.
    pub(crate) fn now(&self) -> Duration {
        self.executor.now()
    }

    pub(crate) fn restoration(&self) -> MutexGuard<'_, Option<Present>> {
        self.restoration.lock()
    }

    pub(crate) fn replace_after(&self, last: Last) {
        // Fails if it is set already, which has the same effect.
        let _ = self.replaced_after.set(last);
    }
}

struct Call {
    body: mpsc::UnboundedSender<Bytes>,
    flow: Arc<Flow>,
    abort: AbortHandle,
}

impl Member {
    /// Opens the member whose files are in `rows`. `now_millis` is the wall-clock time. Its node
    /// starts when a request needs it, or by [`Member::start`].
    pub fn new(rows: Box<dyn Rows>, settings: Settings, now_millis: u64, gauge: Gauge) -> Member {
        let executor = Executor::new(random());
        let disk = Arc::new(PageDisk::open(rows));
        if settings.members == 1 {
            disk.defer();
        }
        let outbox = Outbox::default();
        let (own, identity) = oneshot::channel();
        let peers = Peers::new(outbox.clone(), identity);
        let (stored, is_blank) =
            (Summary::read(disk.rows()), disk.list().is_ok_and(|it| it.is_empty()));
        let summary =
            if is_blank && settings.is_named { Some(Summary::BLANK) } else { stored.clone() };
        let ((start, wanted), (started, node)) = (oneshot::channel(), oneshot::channel());
        let context = Arc::new(Context {
            memory: Arc::new(Memory::new(gauge, settings.members)),
            settings,
            node: node.shared(),
            unstarted: Mutex::new(Some((start, summary))),
            streams: Mutex::default(),
            disk,
            peers,
            health: HealthCounters::default(),
            calls: Calls::default(),
            began_millis: now_millis,
            log_end_at_start: OnceLock::new(),
            executor: executor.clone(),
            restoration: Mutex::default(),
            replaced_after: OnceLock::new(),
        });
        let stopped = Arc::new(Mutex::new(None));
        let (why, running) = (stopped.clone(), context.clone());
        executor.spawn(TAG, async move {
            if wanted.await.is_ok() {
                let reason = run(running, own, started).await.unwrap_or_else(|reason| reason);
                *why.lock() = Some(reason);
            }
        });
        if context.settings.members > 1 && !is_blank {
            context.start();
        }
        let (calls, sleep, is_asleep, is_asked) = Default::default();
        let notes = Notes::new(stored);
        Member { executor, outbox, context, calls, stopped, notes, sleep, is_asleep, is_asked }
    }

    /// Starts the node without a request, because an alarm is due.
    pub fn start(&mut self) {
        self.context.start();
    }

    /// Handles a new request. Its body follows, and ends with [`Member::end_body`].
    pub fn ask(&mut self, call: CallId, head: Head) {
        let (body, pieces) = mpsc::unbounded();
        let (abort, registration) = AbortHandle::new_pair();
        let flow = Arc::<Flow>::default();
        self.calls.insert(call, Call { body, flow: flow.clone(), abort });
        // Monitors do not keep the member awake.
        self.is_asked |= head.method != "GET";
        let reply = Reply::new(call, self.outbox.clone(), self.context.memory.responses.clone());
        let work = http::serve(self.context.clone(), head, Body::new(pieces, flow), reply);
        self.executor.spawn(TAG, async move {
            // A cancelled call needs no answer, because the client has disconnected.
            let _ = Abortable::new(work, registration).await;
        });
    }

    /// Tells the length of the next request in a body, so that it waits only for that much memory.
    pub fn announce(&mut self, call: CallId, length: usize) {
        if let Some(call) = self.calls.get(&call) {
            call.flow.announced.store(length, Ordering::Relaxed);
        }
    }

    /// Receives a piece of a request's body.
    pub fn body(&mut self, call: CallId, piece: Bytes) {
        if let Some(call) = self.calls.get(&call) {
            self.is_asked = true;
            call.flow.unread.fetch_add(piece.len(), Ordering::Relaxed);
            // Fails if the call has ended without reading its body.
            let _ = call.body.unbounded_send(piece);
        }
    }

    /// How many bytes of a request's body the host should pass on before the next step; `None` if
    /// the call has ended.
    pub fn body_room(&self, call: CallId) -> Option<usize> {
        self.calls.get(&call).map(|call| call.flow.room())
    }

    pub fn end_body(&mut self, call: CallId) {
        if let Some(call) = self.calls.get(&call) {
            call.body.close_channel();
        }
    }

    /// Ends a request whose client has disconnected.
    pub fn cancel(&mut self, call: CallId) {
        if let Some(call) = self.calls.remove(&call) {
            call.abort.abort();
        }
        self.forget(call);
    }

    fn forget(&mut self, call: CallId) {
        self.calls.remove(&call);
        self.outbox.forget(call);
        self.context.streams.lock().remove(&call);
    }

    /// Sets how many bytes of an answer the host can accept now.
    pub fn set_room(&mut self, call: CallId, bytes: usize) {
        if self.calls.contains_key(&call) {
            self.outbox.set_room(call, bytes);
        }
    }

    /// Handles a message from another member. [`Output::PeerAnswer`] is the answer.
    pub fn hear_peer(&mut self, message: u64, data: Vec<u8>) {
        let (context, outbox) = (self.context.clone(), self.outbox.clone());
        self.executor.spawn(TAG, async move {
            let data = peers::hear(&context, message, data.into()).await;
            outbox.push(Output::PeerAnswer { message, data });
        });
    }

    /// Receives the answer to [`Output::ToPeer`], or `None` if the message could not be delivered.
    pub fn peer_answered(&mut self, message: u64, data: Option<Vec<u8>>) {
        self.context.peers.answered(message, data);
    }

    /// Runs all tasks that are due at this wall-clock time, and writes the changed files and notes.
    /// Returns when the member must run again without a new input; `None` if it sleeps.
    pub fn step(&mut self, now_millis: u64) -> Option<u64> {
        let now = Duration::from_millis(now_millis.saturating_sub(self.context.began_millis));
        if std::mem::take(&mut self.is_asked) {
            self.sleep.note_request(now);
        }
        self.executor.advance_to(now);
        if self.node().is_some() {
            peers::notify_if_crowded(&self.context);
        }
        let next = loop {
            self.executor.run_until_idle();
            match self.executor.next_timer() {
                Some(timer) if timer <= self.executor.now() + PAUSE => {
                    self.executor.advance_to(timer)
                }
                next => break next,
            }
        };
        self.is_asleep = match self.node() {
            Some(node) if !self.is_replaced() => {
                restore::remove_abandoned(&self.context);
                self.context.memory.isolate.set_keys(node.reporter().key_count());
                self.sleep.note_log(&self.context, &node);
                let is_asleep = self.may_sleep() && self.sleep.is_due(&self.context, &node);
                self.notes.store(&self.context, &node, is_asleep);
                is_asleep
            }
            _ => self.context.unstarted.lock().is_some(),
        };
        self.context.disk.commit();
        if self.outbox.is_crowded() {
            return Some(now_millis);
        }
        let next = self.context.unix_millis(next.filter(|_| !self.is_asleep)?);
        Some(self.next_chance_to_sleep(now_millis).map_or(next, |chance| chance.min(next)))
    }

    /// When a step may find that the member can sleep. The platform bills the time until then.
    fn next_chance_to_sleep(&self, now_millis: u64) -> Option<u64> {
        let idle_at = self.sleep.idle_at();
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
        if let Some(last) = self.context.replaced_after.get() {
            let end = outputs.iter().position(|output| last.is(output)).map_or(0, |at| at + 1);
            outputs.truncate(end);
        }
        for output in &outputs {
            if let Output::Answer { call, .. } | Output::End { call } | Output::Abort { call } =
                output
            {
                self.forget(*call);
            }
        }
        outputs
    }

    /// Whether it is the only member, and its only open requests are idle streams on sockets.
    /// Otherwise the host must keep the object in memory.
    pub fn may_sleep(&self) -> bool {
        let streams = self.context.streams.lock();
        let is_idle = |call| streams.get(call).is_some_and(|stream| stream.lock().is_idle);
        let is_alone =
            self.context.settings.members == 1 || self.context.unstarted.lock().is_some();
        is_alone && self.calls.iter().all(|(id, call)| is_idle(id) && call.flow.is_empty())
    }

    /// The state of a stream while the member sleeps, for [`Head::saved`].
    pub fn saved_stream(&self, call: CallId) -> Option<Vec<u8>> {
        let stream = self.context.streams.lock().get(&call)?.clone();
        let saved = stream.lock().watch.as_ref().map(|watch| watch.save().encode_to_vec());
        Some(saved.unwrap_or_default())
    }

    /// When a member that sleeps must run again, in Unix milliseconds.
    pub fn alarm_at(&self) -> Option<u64> {
        let streams = self.context.streams.lock();
        let due_at = |stream: &SharedStream| stream.lock().watch.as_ref()?.save().due_at();
        let expiry = self.node()?.lessor().next_expiry();
        streams
            .values()
            .filter_map(due_at)
            .chain(expiry.map(|at| self.context.unix_millis(at)))
            .chain(restore::upload_expiry(&self.context))
            .min()
    }

    /// The bytes that other stores in the isolate must leave to this member.
    pub fn claim(&self) -> usize {
        self.context.memory.claim(0)
    }

    /// The same, or the bytes for which it waits before it starts.
    pub fn need(&self) -> usize {
        self.claim().max(self.context.memory.isolate.awaited())
    }

    /// Sets the bytes that other stores leave to this member; `None` if there are no others.
    pub fn set_allowance(&mut self, bytes: Option<usize>) {
        self.context.memory.isolate.set_allowance(bytes);
    }

    /// Whether the node has started.
    pub fn has_started(&self) -> bool {
        self.context.unstarted.lock().is_none()
    }

    /// The store's revision, once the node runs.
    pub fn revision(&self) -> Option<i64> {
        Some(self.node()?.progress().revision)
    }

    /// Whether a snapshot was restored. After its outputs are sent, the host must replace this
    /// member by a new one that reads the rows.
    pub fn is_replaced(&self) -> bool {
        self.context.replaced_after.get().is_some()
    }

    /// Why the member has stopped, if it has. The host must then start the object again.
    pub fn stopped(&self) -> Option<String> {
        self.stopped.lock().clone()
    }
}

impl Drop for Member {
    /// Ends the tasks and the node. They refer to each other, so they would not be freed otherwise.
    fn drop(&mut self) {
        self.executor.crash(TAG);
        self.context.streams.lock().clear();
    }
}

/// Starts the node, passes it to the tasks that wait for it, and returns why it has stopped.
async fn run(
    context: Arc<Context>,
    own: oneshot::Sender<MemberIdentity>,
    started: oneshot::Sender<Arc<EdgeNode>>,
) -> Result<String, String> {
    context.memory.isolate.wait_for(context.memory.claim_for(notes::memory(&context))).await;
    let edge = Edge {
        executor: context.executor.clone(),
        disk: context.disk.clone(),
        peers: context.peers.clone(),
        began_millis: context.began_millis,
    };
    let initial_cluster_token = cluster_token::agree(&context).await;
    let config = NodeConfig { initial_cluster_token, ..config(&context.settings) };
    let node =
        coracle_step_node::start(config, Arc::new(edge)).await.map_err(|it| it.to_string())?;
    let identity = MemberIdentity { member_id: node.member_id(), cluster_id: node.cluster_id() };
    // Sending fails if the object has just been replaced.
    let _ = own.send(identity);
    if context.settings.members == 1 {
        let deadlines = notes::deadlines(&context);
        let earliest = deadlines.values().min().copied();
        node.hibernation().resume_leases(deadlines).await.map_err(|it| it.to_string())?;
        // Clients see the revisions of the revocations, so these must not be undone.
        if earliest.is_some_and(|deadline| deadline <= context.now()) {
            context.disk.stop_deferring();
        }
        context.log_end_at_start.get_or_init(|| sleep::log_end(&node));
    } else {
        node.lessor().record_renewals(notes::renewals(context.disk.rows()));
    }
    notes::restore_tokens(&context, &node);
    let _ = started.send(node.clone());
    if let Some(retention) = context.settings.retention {
        context.executor.spawn(TAG, compaction::run(context.clone(), node.clone(), retention));
    }
    let (checked, served) = (context.clone(), node.clone());
    context.executor.spawn(TAG, async move {
        // Lets `peek` find the node, and gives the metrics values before the first request.
        let _ = checked.node().await;
        checked.health.fill(&served).await;
    });
    Ok(match node.stopped().await {
        StopReason::Fatal(reason) | StopReason::Damaged(reason) => reason,
        StopReason::Removed => "the member was removed from its cluster".to_owned(),
        StopReason::Shutdown => "the member was shut down".to_owned(),
    })
}

pub(crate) fn config(settings: &Settings) -> NodeConfig {
    let members = (1..=settings.members).map(|number| (name(number), peer_url(number)));
    let mut alone = NodeConfig {
        initial_cluster: members.collect(),
        advertise_client_urls: vec![settings.url.clone()],
        snapshot_count: SNAPSHOT_ENTRIES,
        snapshot_catchup_entries: CATCHUP_ENTRIES,
        backend_batch_interval: STATE_INTERVAL,
        wal: WAL,
        auth_token_ttl: TOKEN_TTL,
        // A step does not yield to other work anyway.
        compaction_sleep_interval: Some(Duration::ZERO),
        // The platform checks its own storage.
        limits: Limits {
            large_value_bytes: LARGE_VALUE_BYTES,
            trusts_disk: true,
            // `memory.rs` measures requests.
            buffered_read_bytes: None,
            ..Limits::DEFAULT
        },
        ..NodeConfig::single(&name(settings.number), &peer_url(settings.number))
    };
    Plan::of(settings.members).limit(&mut alone);
    match settings.members {
        // A single member sends no heartbeats, but the minimum TTL of leases depends on the
        // election timeout.
        1 => NodeConfig { heartbeat_interval: QUIET_HEARTBEAT_INTERVAL, ..alone },
        _ => NodeConfig {
            heartbeat_interval: HEARTBEAT_INTERVAL,
            election_timeout: ELECTION_TIMEOUT,
            probe_interval: PROBE_INTERVAL,
            ..alone
        },
    }
}

fn name(number: u32) -> String {
    format!("member-{number}")
}
