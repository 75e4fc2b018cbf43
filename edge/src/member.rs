//! The member of an object, as a function of its inputs and the time.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use coracle_core::cluster::MemberIdentity;
use coracle_core::node::{Limits, Node, NodeConfig, StopReason};
use coracle_core::platform::step::{Executor, Tag};
use coracle_core::wal::WalOptions;
use coracle_gateway::health::HealthCounters;
use futures_channel::{mpsc, oneshot};
use futures_util::FutureExt;
use futures_util::future::{AbortHandle, Abortable, Shared};

use crate::calls::Calls;
use crate::disk::{PageDisk, Rows};
use crate::http::{self, Body, Head};
use crate::outbox::{CallId, Outbox, Output, Reply};
use crate::peers::{self, Peers, peer_url};
use crate::platform::{Edge, random};
use crate::restore::Present;

/// The node of a member at the edge.
pub(crate) type EdgeNode = Node<Edge>;

/// The tag of the node's tasks. An object has only one node.
pub(crate) const TAG: Tag = 1;

/// Small files, because a start reads the files that are still needed.
const WAL: WalOptions = WalOptions { segment_bytes: 1024 * 1024, preallocate_bytes: 64 * 1024 };
/// All values stay in one file, because each further file adds a written row to each flush.
pub(crate) const LARGE_VALUE_BYTES: usize = usize::MAX;
/// Log entries between two snapshots, and entries that remain for members that lag behind.
const SNAPSHOT_ENTRIES: u64 = 2_000;
const CATCHUP_ENTRIES: u64 = 500;
/// The page cache of the state's database in bytes. An object has only 128 MB.
const CACHE_BYTES: usize = 8 * 1024 * 1024;
/// The time between two writes of the state. Each write changes about twelve rows, which cost
/// money. The log contains the changes meanwhile.
const STATE_INTERVAL: Duration = Duration::from_secs(2);
/// For a store with one member: the longest interval that its election timeout permits.
const QUIET_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(450);
/// Long, because messages between objects are requests, which cost money.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the members measure the round-trip time between them.
const PROBE_INTERVAL: Duration = Duration::from_secs(30);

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
}

/// A member and its open requests.
pub struct Member {
    executor: Executor,
    outbox: Outbox,
    context: Arc<Context>,
    calls: BTreeMap<CallId, Call>,
    stopped: Arc<Mutex<Option<String>>>,
}

/// The data that all requests share.
pub(crate) struct Context {
    pub(crate) settings: Settings,
    /// Resolves when the node can serve requests.
    pub(crate) node: Shared<oneshot::Receiver<Arc<EdgeNode>>>,
    pub(crate) disk: Arc<PageDisk>,
    pub(crate) peers: Peers,
    pub(crate) health: HealthCounters,
    pub(crate) calls: Calls,
    /// The time at which the member started.
    pub(crate) began_millis: u64,
    /// The memory that the member uses, in bytes, as far as the host can measure it.
    pub(crate) memory: fn() -> u64,
    executor: Executor,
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
        self.restoration.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn replace_after(&self, last: Last) {
        // Fails if it is set already, which has the same effect.
        let _ = self.replaced_after.set(last);
    }
}

struct Call {
    body: mpsc::UnboundedSender<Bytes>,
    /// Bytes of the body that were not read yet.
    unread: Arc<AtomicUsize>,
    abort: AbortHandle,
}

impl Member {
    /// Starts the member whose files are in `rows`. `now_millis` is the wall-clock time.
    pub fn new(
        rows: Box<dyn Rows>,
        settings: Settings,
        now_millis: u64,
        memory: fn() -> u64,
    ) -> Member {
        let executor = Executor::new(random());
        let disk = Arc::new(PageDisk::open(rows));
        let outbox = Outbox::default();
        let (own, identity) = oneshot::channel();
        let peers = Peers::new(outbox.clone(), identity);
        let edge = Edge {
            executor: executor.clone(),
            disk: disk.clone(),
            peers: peers.clone(),
            began_millis: now_millis,
        };
        let (started, node) = oneshot::channel();
        let (stopped, config) = (Arc::new(Mutex::new(None)), config(&settings));
        let context = Arc::new(Context {
            settings,
            node: node.shared(),
            disk,
            peers,
            health: HealthCounters::default(),
            calls: Calls::default(),
            began_millis: now_millis,
            memory,
            executor: executor.clone(),
            restoration: Mutex::default(),
            replaced_after: OnceLock::new(),
        });
        let (why, checked) = (stopped.clone(), context.clone());
        executor.spawn(TAG, async move {
            let reason = run(config, edge, own, started).await;
            *why.lock().unwrap_or_else(PoisonError::into_inner) = Some(reason);
        });
        executor.spawn(TAG, async move {
            // The metrics then have values before the first request.
            if let Ok(node) = checked.node.clone().await {
                checked.health.fill(&node).await;
            }
        });
        Member { executor, outbox, context, calls: BTreeMap::new(), stopped }
    }

    /// Handles a new request. Its body follows, and ends with [`Member::end_body`].
    pub fn ask(&mut self, call: CallId, head: Head) {
        let (body, pieces) = mpsc::unbounded();
        let (abort, registration) = AbortHandle::new_pair();
        let unread = Arc::new(AtomicUsize::new(0));
        self.calls.insert(call, Call { body, unread: unread.clone(), abort });
        let reply = Reply { call, outbox: self.outbox.clone() };
        let work = http::serve(self.context.clone(), head, Body::new(pieces, unread), reply);
        self.executor.spawn(TAG, async move {
            // A cancelled call needs no answer, because the client has disconnected.
            let _ = Abortable::new(work, registration).await;
        });
    }

    /// Receives a piece of a request's body.
    pub fn body(&mut self, call: CallId, piece: Bytes) {
        if let Some(call) = self.calls.get(&call) {
            call.unread.fetch_add(piece.len(), Ordering::Relaxed);
            // Fails if the call has ended without reading its body.
            let _ = call.body.unbounded_send(piece);
        }
    }

    /// How many bytes of a request's body are waiting. While there are many, the host reads no more
    /// from the client.
    pub fn unread(&self, call: CallId) -> usize {
        self.calls.get(&call).map_or(0, |call| call.unread.load(Ordering::Relaxed))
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
        self.outbox.forget(call);
    }

    /// Sets how many pieces of an answer the host can accept now.
    pub fn set_room(&mut self, call: CallId, pieces: u32) {
        if self.calls.contains_key(&call) {
            self.outbox.set_room(call, pieces);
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

    /// Runs all tasks that are due at this wall-clock time, and writes the changed files. Returns
    /// when the member must run again without a new input.
    pub fn step(&mut self, now_millis: u64) -> Option<u64> {
        let now = Duration::from_millis(now_millis.saturating_sub(self.context.began_millis));
        let next = loop {
            self.executor.advance_to(now);
            self.executor.run_until_idle();
            match self.executor.next_timer() {
                Some(timer) if timer <= self.executor.now() => {}
                next => break next,
            }
        };
        self.context.disk.commit();
        // Rounded up, because the timer has not ended before.
        next.map(|next| self.context.began_millis + next.as_micros().div_ceil(1000) as u64)
    }

    /// Returns the outputs since the last call. The host may send them when the rows are durable.
    pub fn outputs(&mut self) -> Vec<Output> {
        let mut outputs = self.outbox.take();
        if let Some(last) = self.context.replaced_after.get() {
            let end = outputs.iter().position(|output| last.is(output)).map_or(0, |at| at + 1);
            outputs.truncate(end);
        }
        for output in &outputs {
            if let Output::Answer { call, .. } | Output::End { call } = output {
                self.calls.remove(call);
                self.outbox.forget(*call);
            }
        }
        outputs
    }

    /// Whether the platform may remove the member from memory until the next request. This requires
    /// that it is the only member, has no open requests, and has no leases, because a member that
    /// does not run cannot notice their end.
    pub fn may_rest(&self) -> bool {
        let node = self.context.node.peek().and_then(|node| node.as_ref().ok());
        let has_leases = node.is_none_or(|node| node.info().leases > 0);
        self.context.settings.members == 1 && self.calls.is_empty() && !has_leases
    }

    /// Whether a snapshot was restored. After its outputs are sent, the host must replace this
    /// member by a new one that reads the rows.
    pub fn is_replaced(&self) -> bool {
        self.context.replaced_after.get().is_some()
    }

    /// Why the member has stopped, if it has. The host must then start the object again.
    pub fn stopped(&self) -> Option<String> {
        self.stopped.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Drop for Member {
    /// Ends the tasks and the node. They refer to each other, so they would not be freed otherwise.
    fn drop(&mut self) {
        self.executor.crash(TAG);
    }
}

/// Starts the node, passes it to the tasks that wait for it, and returns why it has stopped.
async fn run(
    config: NodeConfig,
    edge: Edge,
    own: oneshot::Sender<MemberIdentity>,
    started: oneshot::Sender<Arc<EdgeNode>>,
) -> String {
    let node = match Node::start(config, edge).await {
        Ok(node) => node,
        Err(error) => return error.to_string(),
    };
    let identity = MemberIdentity { member_id: node.member_id(), cluster_id: node.cluster_id() };
    // Fails if the object has just been replaced.
    let (_, _) = (own.send(identity), started.send(node.clone()));
    match node.stopped().await {
        StopReason::Fatal(reason) => reason,
        StopReason::Removed => "the member was removed from its cluster".to_owned(),
        StopReason::Shutdown => "the member was shut down".to_owned(),
    }
}

pub(crate) fn config(settings: &Settings) -> NodeConfig {
    let members = (1..=settings.members).map(|number| (name(number), peer_url(number)));
    let alone = NodeConfig {
        initial_cluster: members.collect(),
        advertise_client_urls: vec![settings.url.clone()],
        snapshot_count: SNAPSHOT_ENTRIES,
        snapshot_catchup_entries: CATCHUP_ENTRIES,
        backend_batch_interval: STATE_INTERVAL,
        wal: WAL,
        backend_cache_bytes: CACHE_BYTES,
        limits: Limits { large_value_bytes: LARGE_VALUE_BYTES, ..Limits::DEFAULT },
        ..NodeConfig::single(&name(settings.number), &peer_url(settings.number))
    };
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
