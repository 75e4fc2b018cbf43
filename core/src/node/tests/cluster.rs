//! A test cluster on the step executor: one thread, in-memory disks, and a millisecond of latency
//! each way. A test sees every message and decides which ones are dropped.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures_channel::oneshot;
use futures_util::future::BoxFuture;

use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::coraclepb::{PeerRequest, PeerResponse};
use crate::api::etcdserverpb as pb;
use crate::auth::Caller;
use crate::node::{InitialClusterState, Node, NodeConfig, Repair, StartError};
use crate::platform::journal::Journal;
use crate::platform::step::{Executor, StepRuntime, StepWorker, Tag};
use crate::platform::{Disk, MemoryDisk, PeerTarget, Platform, Transport, TransportError, Worker};
use crate::raft::Consensus;
use crate::raft::types::AsyncRuntime;
use crate::sync::Mutex;
use crate::trace::Trace;

/// How long a message takes one way, unless a test slows the network down.
const LATENCY: Duration = Duration::from_millis(1);
/// How long a member must have been up to count as healthy.
pub(crate) const HEALTH_INTERVAL: Duration = Duration::from_millis(500);
/// Virtual time after which a test gives up waiting.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// The tag of tasks that belong to no node, and so survive any node's crash.
pub(crate) const CLIENT_TAG: Tag = 0;

pub(crate) type TestNode = Node;

/// A message between two members, as the test's filter sees it.
#[derive(Clone, Copy)]
pub(crate) struct SentMessage<'a> {
    pub from: Tag,
    pub to: Tag,
    pub request: &'a Request,
    /// Whether this is the response to `request`, rather than the request itself.
    pub is_response: bool,
}

/// A hook that sees each message when it is sent, with the response if it is one. Returns the extra
/// delay, or `None` to drop the message.
type RoutingHook =
    Arc<dyn Fn(SentMessage<'_>, Option<&Response>) -> Option<Duration> + Send + Sync>;

/// The state shared by all test platforms: the running nodes and the injected faults.
#[derive(Default)]
struct TestEnvironment {
    nodes: Mutex<BTreeMap<Tag, Weak<TestNode>>>,
    repairs: Mutex<BTreeMap<Tag, Weak<Repair>>>,
    journals: Mutex<BTreeMap<Tag, Arc<Journal>>>,
    routing: Mutex<Option<RoutingHook>>,
    /// The extra one-way delay of every message, on top of [`LATENCY`].
    delay: Mutex<Duration>,
    /// The duration of each job, by node and worker name.
    job_durations: Mutex<BTreeMap<(Tag, String), Duration>>,
    /// The releases that nodes report instead of their real one.
    releases: Mutex<BTreeMap<Tag, Option<&'static str>>>,
    /// How many `Members` responses each node has sent.
    members_responses: Mutex<BTreeMap<Tag, usize>>,
    /// How far each node's wall clock is ahead, in milliseconds.
    clock_offsets: Mutex<BTreeMap<Tag, u64>>,
}

struct TestPlatform {
    trace: Trace,
    tag: Tag,
    disk: Arc<MemoryDisk>,
    executor: Executor,
    env: Arc<TestEnvironment>,
}

struct TestTransport {
    from: Tag,
    executor: Executor,
    env: Arc<TestEnvironment>,
}

/// A test cluster. Its nodes are identified by tags, numbered from 1.
pub(crate) struct Cluster {
    pub executor: Executor,
    pub nodes: BTreeMap<Tag, Arc<TestNode>>,
    env: Arc<TestEnvironment>,
    pub disks: BTreeMap<Tag, Arc<MemoryDisk>>,
    size: Tag,
    /// Changes the configuration of nodes that start from now on.
    pub config_hook: fn(&mut NodeConfig),
    /// Receives the events of nodes that start from now on.
    pub trace: Trace,
    /// Members that were added to the running cluster.
    added_members: BTreeSet<Tag>,
}

pub(crate) fn url(tag: Tag) -> String {
    format!("http://127.0.0.1:{}", 10_000 + tag)
}

impl Platform for TestPlatform {
    fn disk(&self) -> Arc<dyn Disk> {
        self.disk.clone()
    }

    fn transport(&self) -> Arc<dyn Transport> {
        let (executor, env) = (self.executor.clone(), self.env.clone());
        Arc::new(TestTransport { from: self.tag, executor, env })
    }

    fn monotonic(&self) -> Duration {
        self.executor.now()
    }

    fn unix_millis(&self) -> u64 {
        self.executor.now().as_millis() as u64
            + self.env.clock_offsets.lock().get(&self.tag).unwrap_or(&0)
    }

    fn random(&self) -> u64 {
        self.executor.enter(self.tag, || self.executor.random())
    }

    fn journal(&self) -> Arc<Journal> {
        self.env.journals.lock().entry(self.tag).or_default().clone()
    }

    fn trace(&self) -> Trace {
        self.trace.clone()
    }

    fn worker(&self, name: &str) -> Arc<dyn Worker> {
        let (env, key) = (self.env.clone(), (self.tag, name.to_owned()));
        let latency = move || env.job_durations.lock().get(&key).copied().unwrap_or_default();
        Arc::new(StepWorker::new(&self.executor, self.tag, Arc::new(latency)))
    }
}

impl Transport for TestTransport {
    fn call(
        &self,
        target: PeerTarget,
        request: PeerRequest,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<PeerResponse, TransportError>> {
        let (from, executor, env) = (self.from, self.executor.clone(), self.env.clone());
        let to = (1..10).find(|tag| target.urls.contains(&url(*tag)));
        Box::pin(async move {
            let to = to.ok_or_else(|| TransportError::Unreachable("no such node".to_owned()))?;
            // A request that was sent is delivered even if its caller is cancelled.
            let (sender, reply) = oneshot::channel();
            let delivery = deliver(executor.clone(), env, from, to, request);
            executor.spawn(from, async move {
                let _ = sender.send(StepRuntime::timeout(timeout, delivery).await.ok());
            });
            reply.await.ok().flatten().unwrap_or(Err(TransportError::Timeout(timeout)))
        })
    }
}

/// Delivers one call. Never returns if the request or the response is dropped.
async fn deliver(
    executor: Executor,
    env: Arc<TestEnvironment>,
    from: Tag,
    to: Tag,
    request: PeerRequest,
) -> Result<PeerResponse, TransportError> {
    let content = request.request.clone();
    let route = |reply: Option<&Response>| {
        let routing = env.routing.lock().clone();
        let Some((routing, request)) = routing.zip(content.as_ref()) else {
            return Some(Duration::ZERO);
        };
        let (from, to) = if reply.is_some() { (to, from) } else { (from, to) };
        routing(SentMessage { from, to, request, is_response: reply.is_some() }, reply)
    };
    let Some(more) = route(None) else { return std::future::pending().await };
    let delay = *env.delay.lock();
    StepRuntime::sleep(LATENCY + delay + more).await;
    let node = env.nodes.lock().get(&to).and_then(Weak::upgrade);
    let repair = |tag| env.repairs.lock().get(&tag).and_then(Weak::upgrade);
    let sender_id = env.nodes.lock().get(&from).and_then(Weak::upgrade).map(|it| it.member_id());
    let sender_id = sender_id.or(repair(from).map(|it| it.identity().member_id)).unwrap_or(0);
    if let Some(repair) = repair(to) {
        return Ok(repair.handle_peer(sender_id, request));
    }
    let node = node.ok_or_else(|| TransportError::Unreachable("no process".to_owned()))?;
    let (sender, reply) = oneshot::channel();
    executor.spawn(to, async move {
        // The send fails if the caller was cancelled.
        let _ = sender.send(node.handle_peer(sender_id, request).await);
    });
    let mut reply = reply.await.map_err(|_| TransportError::Broken("it crashed".to_owned()))?;
    if let Some(Response::Members(members)) = &mut reply.response {
        *env.members_responses.lock().entry(to).or_default() += 1;
        if let Some(Some(release)) = env.releases.lock().get(&to) {
            members.server_version = (*release).to_owned();
        }
    }
    let Some(more) = route(reply.response.as_ref()) else { return std::future::pending().await };
    StepRuntime::sleep(LATENCY + delay + more).await;
    Ok(reply)
}

impl Cluster {
    /// A new cluster of `size` members with a leader. Its timers are a tenth of etcd's.
    pub(crate) fn new(size: Tag) -> Cluster {
        Cluster::with_config(size, |_| ())
    }

    /// Like `new`, but `adjust` changes every member's configuration.
    pub(crate) fn with_config(size: Tag, adjust: fn(&mut NodeConfig)) -> Cluster {
        Cluster::seeded(1, size, adjust)
    }

    /// Like `with_config`, but with the given random seed.
    pub(crate) fn seeded(seed: u64, size: Tag, config_hook: fn(&mut NodeConfig)) -> Cluster {
        let mut cluster =
            Cluster { executor: Executor::new(seed), config_hook, ..Cluster::unstarted(size) };
        cluster.start_all();
        cluster
    }

    /// A new cluster whose members the test starts itself.
    pub(crate) fn unstarted(size: Tag) -> Cluster {
        Cluster {
            executor: Executor::new(1),
            nodes: BTreeMap::new(),
            env: Arc::default(),
            disks: BTreeMap::new(),
            size,
            config_hook: |_| (),
            trace: Trace::default(),
            added_members: BTreeSet::new(),
        }
    }

    /// Starts the initial members, and waits for their leader.
    pub(crate) fn start_all(&mut self) {
        for tag in 1..=self.size {
            self.start(tag);
        }
        self.run_until("every member knows one leader", |nodes| {
            let leaders: Vec<_> =
                nodes.values().map(|node| node.handles.leader_state.role().leader).collect();
            leaders[0].is_some() && leaders.iter().all(|leader| *leader == leaders[0])
        });
    }

    /// Starts member `tag` on its disk, which is empty the first time.
    pub(crate) fn start(&mut self, tag: Tag) {
        self.try_start(tag).expect("a node starts");
    }

    /// Like `start`, but returns the error if startup fails.
    pub(crate) fn try_start(&mut self, tag: Tag) -> Result<(), StartError> {
        self.start_with(tag, self.config_hook)
    }

    /// Like `try_start`, but `adjust` replaces the cluster's configuration hook for this start.
    pub(crate) fn start_with(
        &mut self,
        tag: Tag,
        adjust: impl FnOnce(&mut NodeConfig),
    ) -> Result<(), StartError> {
        let (config, platform) = self.config_and_platform(tag, adjust);
        let node = self.run_on(tag, Node::start::<StepRuntime>(config, platform))?;
        node.corruption_checker()
            .check_before_serving()
            .block_on(self)
            .inspect_err(|_| self.executor.crash(tag))?;
        self.env.nodes.lock().insert(tag, Arc::downgrade(&node));
        self.nodes.insert(tag, node);
        Ok(())
    }

    /// Starts the repair of member `tag`, whose startup must fail. `None` if no repair is possible.
    pub(crate) fn begin_repair(&mut self, tag: Tag) -> Option<oneshot::Receiver<bool>> {
        let error = self.try_start(tag).expect_err("the start finds damage");
        let (config, platform) = self.config_and_platform(tag, self.config_hook);
        let repair = Arc::new(Repair::for_error::<StepRuntime>(&error, config, platform)?);
        self.env.repairs.lock().insert(tag, Arc::downgrade(&repair));
        Some(self.spawn_on(tag, async move { repair.run().await }))
    }

    fn config_and_platform(
        &mut self,
        tag: Tag,
        adjust: impl FnOnce(&mut NodeConfig),
    ) -> (NodeConfig, Arc<dyn Platform>) {
        let mut config = NodeConfig {
            initial_cluster: (1..=self.size.max(tag))
                .map(|tag| (format!("n{tag}"), url(tag)))
                .collect(),
            advertise_client_urls: vec![url(10_000 + tag)],
            heartbeat_interval: Duration::from_millis(10),
            election_timeout: Duration::from_millis(100),
            health_interval: HEALTH_INTERVAL,
            wal: crate::wal::WalOptions { segment_bytes: 1 << 20, preallocate_bytes: 1 << 16 },
            backend_cache_bytes: 1 << 20,
            client_cert_auth: true,
            // As with `--snapshot-catchup-entries`, so that a short outage needs a snapshot.
            keeps_log_for_lagging: false,
            ..NodeConfig::single(&format!("n{tag}"), &url(tag))
        };
        if self.added_members.contains(&tag) {
            config.initial_cluster_state = InitialClusterState::Existing;
        }
        adjust(&mut config);
        let platform = TestPlatform {
            trace: self.trace.clone(),
            tag,
            disk: self.disks.entry(tag).or_default().clone(),
            executor: self.executor.clone(),
            env: self.env.clone(),
        };
        (config, Arc::new(platform))
    }

    /// Stops member `tag` cleanly.
    pub(crate) fn stop(&mut self, tag: Tag) {
        self.nodes[&tag].shutdown().block_on(self);
        self.kill(tag);
    }

    /// Kills member `tag`. Its disk keeps everything that was written.
    pub(crate) fn kill(&mut self, tag: Tag) {
        self.env.nodes.lock().remove(&tag);
        self.executor.crash(tag);
        self.nodes.remove(&tag);
    }

    /// Removes member `id`, whose node `tag` is down, and adds that node as a new member with an
    /// empty disk.
    pub(crate) fn replace_and_join(&mut self, tag: Tag, id: u64, leader: Tag) {
        self.replace_member(tag, id, leader);
        self.start(tag);
    }

    /// Like `replace_and_join`, but does not start the new member.
    pub(crate) fn replace_member(&mut self, tag: Tag, id: u64, leader: Tag) {
        let node = self.nodes[&leader].clone();
        let changed = self.run_on(leader, async move {
            node.member_remove(&Caller::Internal, pb::MemberRemoveRequest { id }).await?;
            let add = pb::MemberAddRequest { peer_ur_ls: vec![url(tag)], is_learner: false };
            node.member_add(&Caller::Internal, add).await
        });
        changed.expect("the others are healthy");
        self.added_members.insert(tag);
        self.disks.remove(&tag);
    }

    /// Adds node `tag` as a learner.
    pub(crate) fn add_learner(&mut self, tag: Tag, leader: Tag) {
        let node = self.nodes[&leader].clone();
        let add = pb::MemberAddRequest { peer_ur_ls: vec![url(tag)], is_learner: true };
        let added =
            self.run_on(leader, async move { node.member_add(&Caller::Internal, add).await });
        added.expect("the others are healthy");
        self.join(tag);
    }

    /// Starts node `tag` as a member that was added to the running cluster.
    pub(crate) fn join(&mut self, tag: Tag) {
        self.added_members.insert(tag);
        self.start(tag);
    }

    /// The Raft group of member `tag`.
    pub(crate) fn raft(&self, tag: Tag) -> &Consensus<StepRuntime> {
        let group: &dyn std::any::Any = &*self.nodes[&tag].handles.consensus;
        group.downcast_ref().expect("the step executor")
    }

    /// The files of member `tag`.
    pub(crate) fn disk(&self, tag: Tag) -> &MemoryDisk {
        &self.disks[&tag]
    }

    /// Makes each later job of `worker` on member `tag` take `duration`.
    pub(crate) fn slow_down(&self, tag: Tag, worker: &str, duration: Duration) {
        self.env.job_durations.lock().insert((tag, worker.to_owned()), duration);
    }

    /// From now on, drops the messages for which `should_drop` is true.
    pub(crate) fn drop_messages(
        &self,
        should_drop: impl Fn(SentMessage<'_>) -> bool + Send + Sync + 'static,
    ) {
        self.set_routing_hook(move |sent, _| (!should_drop(sent)).then_some(Duration::ZERO));
    }

    /// Replaces the [`RoutingHook`].
    pub(crate) fn set_routing_hook<F>(&self, routing: F)
    where
        F: Fn(SentMessage<'_>, Option<&Response>) -> Option<Duration> + Send + Sync + 'static,
    {
        *self.env.routing.lock() = Some(Arc::new(routing));
    }

    /// From now on, drops all messages between the nodes of `left` and those of `right`.
    pub(crate) fn partition(&self, left: &[Tag], right: &[Tag]) {
        let (left, right) = (left.to_vec(), right.to_vec());
        let crosses = move |from, to| left.contains(&from) && right.contains(&to);
        self.drop_messages(move |sent| crosses(sent.from, sent.to) || crosses(sent.to, sent.from));
    }

    /// Makes node `tag` report `release`; `None` restores its real one.
    pub(crate) fn fake_release(&self, tag: Tag, release: Option<&'static str>) {
        self.env.releases.lock().insert(tag, release);
    }

    /// Sets the wall clock of node `tag` this far ahead of the virtual time.
    pub(crate) fn set_clock(&self, tag: Tag, ahead_millis: u64) {
        self.env.clock_offsets.lock().insert(tag, ahead_millis);
    }

    /// How many `Members` responses node `tag` has sent.
    pub(crate) fn members_responses(&self, tag: Tag) -> usize {
        self.env.members_responses.lock().get(&tag).copied().unwrap_or_default()
    }

    /// From now on, adds `delay` to every message.
    pub(crate) fn set_delay(&self, delay: Duration) {
        *self.env.delay.lock() = delay;
    }

    /// Heals the network: no more messages are dropped.
    pub(crate) fn heal(&self) {
        *self.env.routing.lock() = None;
    }

    /// Starts `work` as a task of node `tag`; the receiver gets its result.
    pub(crate) fn spawn_on<T: Send + 'static>(
        &self,
        tag: Tag,
        work: impl Future<Output = T> + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, receiver) = oneshot::channel();
        self.executor.spawn(tag, async move {
            // Fails if the test dropped the receiver.
            let _ = sender.send(work.await);
        });
        receiver
    }

    /// Runs `work` as a task of node `tag`, and advances virtual time until it completes.
    pub(crate) fn run_on<T: Send + 'static>(
        &self,
        tag: Tag,
        work: impl Future<Output = T> + Send + 'static,
    ) -> T {
        let result = self.spawn_on(tag, work);
        self.wait(result)
    }

    /// Advances virtual time until a spawned task completes.
    pub(crate) fn wait<T>(&self, mut result: oneshot::Receiver<T>) -> T {
        self.eventually("a task ends", || result.try_recv().expect("its node did not crash"))
    }

    /// Advances virtual time until `find` returns a value.
    pub(crate) fn eventually<T>(&self, what: &str, mut find: impl FnMut() -> Option<T>) -> T {
        let mut found = None;
        self.run_until(what, |_| {
            found = find();
            found.is_some()
        });
        found.expect("the wait has ended")
    }

    /// Advances virtual time until `condition` holds.
    pub(crate) fn run_until(
        &self,
        what: &str,
        mut condition: impl FnMut(&BTreeMap<Tag, Arc<TestNode>>) -> bool,
    ) {
        let deadline = self.executor.now() + WAIT_TIMEOUT;
        self.executor.run_until_idle();
        while !condition(&self.nodes) {
            let next = self.executor.next_timer().filter(|next| *next <= deadline);
            let next = next.unwrap_or_else(|| panic!("waited in vain: {what}"));
            self.executor.advance_to(next);
            self.executor.run_until_idle();
        }
    }

    /// Advances virtual time by `duration`.
    pub(crate) fn run(&self, duration: Duration) {
        let end = self.executor.now() + duration;
        self.executor.run_until_idle();
        while let Some(next) = self.executor.next_timer().filter(|next| *next <= end) {
            self.executor.advance_to(next);
            self.executor.run_until_idle();
        }
        self.executor.advance_to(end);
        self.executor.run_until_idle();
    }

    /// Of the members that consider themselves leader, the one with the highest term.
    pub(crate) fn leader(&self) -> Tag {
        let leading =
            self.nodes.iter().filter(|(_, node)| node.handles.leader_state.role().is_leader);
        let newest = leading.max_by_key(|(_, node)| node.handles.leader_state.role().term);
        *newest.expect("a member leads").0
    }

    /// Advances virtual time until exactly one member considers itself leader, and returns it.
    pub(crate) fn wait_for_leader(&self) -> Tag {
        self.run_until("one leader", |nodes| {
            nodes.values().filter(|node| node.handles.leader_state.role().is_leader).count() == 1
        });
        self.leader()
    }

    /// All members except `tag`.
    pub(crate) fn others(&self, tag: Tag) -> Vec<Tag> {
        self.nodes.keys().copied().filter(|other| *other != tag).collect()
    }

    /// Whether node `tag` completes a write and a linearizable read within a second.
    pub(crate) fn is_available(&self, tag: Tag) -> bool {
        let node = self.nodes[&tag].clone();
        let calls = async move {
            let put = pb::PutRequest { key: "served".into(), ..Default::default() };
            node.put(&Caller::Internal, put).await.is_ok()
                && node.request_path.read_index.linearize().await.is_ok()
        };
        let limit = Duration::from_secs(1) + *self.env.delay.lock() * 16;
        self.run_on(tag, async move { StepRuntime::timeout(limit, calls).await.unwrap_or(false) })
    }

    /// Puts a key through node `tag`.
    pub(crate) fn put(&self, tag: Tag, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        let node = self.nodes[&tag].clone();
        let request = pb::PutRequest { key: key.into(), value: value.into(), ..Default::default() };
        let put = self.run_on(tag, async move { node.put(&Caller::Internal, request).await });
        put.expect("a put on a healthy cluster");
    }
}

/// Replaces `.await` in synchronous test code.
pub(crate) trait RunOnCluster: Future + Sized {
    /// Advances the virtual time of `cluster` until this future completes.
    fn block_on(self, cluster: &Cluster) -> Self::Output {
        let (mut future, woken) = (pin!(self), Arc::new(WakeFlag(true.into())));
        let waker = Waker::from(woken.clone());
        let mut poll = || future.as_mut().poll(&mut Context::from_waker(&waker));
        cluster.eventually("a call ends", || {
            while woken.0.swap(false, Ordering::Relaxed) {
                if let Poll::Ready(output) = cluster.executor.enter(CLIENT_TAG, &mut poll) {
                    return Some(output);
                }
                cluster.executor.run_until_idle();
            }
            None
        })
    }
}

impl<F: Future> RunOnCluster for F {}

struct WakeFlag(AtomicBool);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}
