//! Passes committed entries to `apply`, in order, and their outcomes to the tasks that wait for
//! them.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use futures_channel::oneshot;
use futures_util::{Stream, StreamExt, TryStreamExt};
use openraft::entry::RaftEntry;
use openraft::storage::{EntryResponder, RaftStateMachine, Snapshot, SnapshotMeta};
use openraft::{AsyncRuntime, EntryPayload, OptionalSend, RaftSnapshotBuilder};

use super::applied::AppliedIndex;
use super::headroom::Headroom;
use super::log::{DurableEnd, EntryReader, entry_bytes};
use super::slow::{SlowApplyLogger, succeeded};
use super::snapshot::{self, RaftSnapshot};
use crate::api::coraclepb::Command;
use crate::api::reply::{Outcome, Reply};
use crate::apply::{self, ReplicatedState};
use crate::error::Fatal;
use crate::limits::BYTES_PER_KEY;
use crate::lineage::AppliedCommand;
use crate::metrics::NodeMetrics;
use crate::platform::{Clock, Worker, yield_now};
use crate::raft::types::{
    CommittedLeaderId, Entry, LogId, Membership, Payload, StoredMembership, TypeConfig,
};
use crate::sync::Mutex;
use crate::trace::{Change, Event, Trace, change_of_command};

/// Maximum number of entries that are applied under one backend lock and responded to together.
const APPLY_BATCH_ENTRIES: usize = 256;
/// Maximum size of a batch of entries, in bytes.
const APPLY_BATCH_BYTES: usize = 8 << 20;
/// How long a slow machine may need to delete one key, or to flush one record.
const TIME_PER_KEY: Duration = Duration::from_micros(20);

type EntryBatch<R> = VecDeque<EntryResponder<TypeConfig<R>>>;
type Meta = SnapshotMeta<CommittedLeaderId, Membership>;
type OutgoingSnapshot = Snapshot<CommittedLeaderId, Membership, RaftSnapshot>;

/// openraft's state machine on top of [`ReplicatedState`].
#[derive(Clone)]
pub struct StateMachine {
    state: Arc<ReplicatedState>,
    applied: Option<LogId>,
    membership: StoredMembership,
    log: DurableEnd,
    read_entries: EntryReader,
    /// Maximum applied but unflushed bytes. Beyond this, applying waits for a flush.
    max_pending_bytes: usize,
    /// The amount of work after which the apply task yields, in key deletions; see
    /// [`STEP_KEYS`](crate::limits::STEP_KEYS).
    step_keys: usize,
    /// The estimated work done on the node's thread since the last yield, in key deletions.
    work_since_yield: usize,
    /// The estimated work of the long-running entry being applied, in key deletions, or 0.
    long_entry_work: Arc<AtomicUsize>,
    shared: Arc<StateMachineContext>,
}

/// The thread on which entries are applied.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ApplyThread {
    Node,
    Worker,
}

/// The progress indicators that a leader uses to distinguish a slow apply from a hung one.
#[derive(Clone, Copy, Default)]
pub(in crate::raft) struct ApplyProgress {
    /// The applied index. Unlike openraft's applied index, it also advances within a batch of
    /// commits.
    pub applied: u64,
    /// The number of deleted keys, which grows while a long-running entry deletes them.
    pub deleted_keys: u64,
    /// How long the current long-running entry and the next flush may take without visible
    /// progress.
    pub grace_period: Duration,
}

/// What the node shares with its state machine.
pub struct StateMachineContext {
    pub applied: AppliedIndex,
    pub forwarded: ForwardedProposals,
    pub command_ids: CommandIds,
    pub headroom: Headroom,
    pub worker: Arc<dyn Worker>,
    pub on_fatal: Arc<dyn Fn(Fatal) + Send + Sync>,
    pub trace: Trace,
    pub slow: SlowApplyLogger,
    pub metrics: Arc<NodeMetrics>,
    pub clock: Clock,
}

/// The IDs of the commands that this process has proposed. They are consecutive.
#[derive(Default)]
pub struct CommandIds {
    first: AtomicU64,
    count: AtomicU64,
}

impl CommandIds {
    pub fn set_first_id(&self, random: u64) {
        self.first.store(random, Ordering::Relaxed);
    }

    pub fn next(&self) -> u64 {
        self.first.load(Ordering::Relaxed).wrapping_add(self.count.fetch_add(1, Ordering::Relaxed))
    }

    fn contains(&self, id: u64) -> bool {
        id.wrapping_sub(self.first.load(Ordering::Relaxed)) < self.count.load(Ordering::Relaxed)
    }
}

/// The pending proposals that this member has forwarded to the leader. Each completes when this
/// member applies the entry, which gives clients read-your-writes consistency on it.
#[derive(Default)]
pub struct ForwardedProposals {
    count: AtomicUsize,
    waiting: Mutex<HashMap<u64, oneshot::Sender<Outcome>>>,
}

impl ForwardedProposals {
    /// Registers the forwarded proposal with this command ID. Must be called before the proposal is
    /// sent.
    pub fn register(&self, command_id: u64) -> oneshot::Receiver<Outcome> {
        let (sender, receiver) = oneshot::channel();
        let mut waiting = self.waiting.lock();
        waiting.insert(command_id, sender);
        self.count.store(waiting.len(), Ordering::Release);
        receiver
    }

    /// Removes a proposal whose caller was cancelled.
    pub fn unregister(&self, command_id: u64) {
        let mut waiting = self.waiting.lock();
        waiting.remove(&command_id);
        self.count.store(waiting.len(), Ordering::Release);
    }

    fn is_awaited(&self, command_id: u64) -> bool {
        self.waiting.lock().contains_key(&command_id)
    }

    /// Passes `outcome` to the proposal that waits for it; returns it if there is none.
    fn complete(&self, command_id: u64, outcome: Outcome) -> Outcome {
        if self.count.load(Ordering::Acquire) == 0 {
            return outcome;
        }
        let mut waiting = self.waiting.lock();
        let Some(sender) = waiting.remove(&command_id) else { return outcome };
        self.count.store(waiting.len(), Ordering::Release);
        // Fails if the caller was cancelled.
        let _ = sender.send(outcome);
        Ok(Reply::Empty)
    }
}

impl StateMachine {
    /// Creates the state machine on a backend, which may already contain state.
    pub fn open(
        state: Arc<ReplicatedState>,
        shared: Arc<StateMachineContext>,
        log: DurableEnd,
        read_entries: EntryReader,
        step_keys: usize,
    ) -> Result<StateMachine, Fatal> {
        let (applied, membership) = snapshot::load_applied(&state.backend)?;
        shared.applied.advance(applied.map_or(0, |id| id.index));
        let max_pending_bytes = state.backend.options().pending_bytes;
        Ok(StateMachine {
            state,
            applied,
            membership,
            log,
            read_entries,
            max_pending_bytes,
            step_keys,
            work_since_yield: 0,
            long_entry_work: Arc::default(),
            shared,
        })
    }

    /// Waits for a flush if too much is unflushed, because the worker is busy or the disk is slow.
    /// This is backpressure: new proposals wait in the log, and are rejected once there are too
    /// many.
    async fn flush_if_full(&self) -> Result<(), Fatal> {
        if self.state.backend.pending_bytes() < self.max_pending_bytes {
            return Ok(());
        }
        let backend = self.state.backend.clone();
        crate::platform::run_on_worker(&self.shared.worker, move || backend.flush()).await
    }

    fn lacks_headroom(&self, entry: &Entry) -> bool {
        self.shared.headroom.is_lacking(&self.state, entry.log_id.index, entry_bytes(entry) as u64)
    }

    async fn compact_before(&self, entry: &Entry) -> Result<(), Fatal> {
        if !self.lacks_headroom(entry) {
            return Ok(());
        }
        let (state, shared) = (self.state.clone(), self.shared.clone());
        let index = entry.log_id.index;
        let step = move || shared.headroom.reclaim_step(&state, index);
        crate::platform::run_in_steps(&self.shared.worker, step).await
    }

    /// Takes the first entries out of `committed`, which is not empty, and reads their payloads
    /// from the log: openraft passes only their log IDs (`log/read.rs`).
    fn read_batch<R: AsyncRuntime>(
        &self,
        committed: &mut EntryBatch<R>,
    ) -> io::Result<EntryBatch<R>> {
        let first = committed[0].0.log_id;
        let range = first.index..first.index + committed.len() as u64;
        let entries = (self.read_entries)(range, APPLY_BATCH_BYTES)?;
        let mut pairs = entries.iter().zip(&*committed);
        if entries.is_empty() || pairs.any(|(read, (named, _))| read.log_id != named.log_id) {
            let text = format!("the log lacks the committed entries from {first} on");
            return Err(self.stop(Fatal::Invariant(text)));
        }
        let responders = committed.drain(..entries.len()).map(|(_, responder)| responder);
        Ok(entries.into_iter().zip(responders).collect())
    }

    /// Applies all entries of `group` without blocking this thread's heartbeats: a long-running
    /// entry runs on the backend's worker, and short ones in steps that yield.
    async fn apply_all<R: AsyncRuntime>(&mut self, group: &mut EntryBatch<R>) -> Result<(), Fatal> {
        while !group.is_empty() {
            if self.work_since_yield >= self.step_keys {
                self.work_since_yield = 0;
                yield_now().await;
            }
            self.flush_if_full().await?;
            self.compact_before(&group[0].0).await?;
            let is_next_long = self.apply_batch(group, ApplyThread::Node)?;
            if let Some(long) = group.pop_front_if(|_| is_next_long && !self.is_over_limit()) {
                let mut machine = self.clone();
                let apply = move || {
                    machine.apply_batch(&mut [long].into(), ApplyThread::Worker).map(|_| machine)
                };
                *self = crate::platform::run_on_worker(&self.shared.worker, apply).await?;
                self.work_since_yield = 0;
                self.long_entry_work.store(0, Ordering::Relaxed);
            }
        }
        Ok(())
    }

    fn is_over_limit(&self) -> bool {
        self.state.backend.pending_bytes() > self.max_pending_bytes
    }

    pub(in crate::raft) fn progress(&self) -> impl Fn() -> ApplyProgress + Send + Sync + use<> {
        let (state, long_work) = (Arc::downgrade(&self.state), self.long_entry_work.clone());
        let shared = Arc::downgrade(&self.shared);
        move || {
            let Some((state, shared)) = state.upgrade().zip(shared.upgrade()) else {
                return ApplyProgress::default();
            };
            let keys = long_work.load(Ordering::Relaxed) + state.backend.unflushed_records();
            let grace_period = TIME_PER_KEY * u32::try_from(keys).unwrap_or(u32::MAX);
            let (applied, deleted_keys) = (shared.applied.get(), state.store.deleted_keys());
            ApplyProgress { applied, deleted_keys, grace_period }
        }
    }

    /// Applies consecutive entries, then responds to all of them. On the node's thread, it stops
    /// after one step's work, when a flush or a compaction is needed, and before a long-running
    /// entry. Returns whether it stopped before a long-running entry.
    fn apply_batch<R: AsyncRuntime>(
        &mut self,
        group: &mut EntryBatch<R>,
        thread: ApplyThread,
    ) -> Result<bool, Fatal> {
        let mut is_next_long = false;
        let mut responses = Vec::with_capacity(group.len());
        {
            // If an error interrupts this block, the backend batch stays open, so none of it ever
            // becomes durable.
            let backend = self.state.backend.clone();
            let batch = backend.batch();
            let mut has_begun = false;
            while let Some((entry, responder)) = group.pop_front() {
                let decoded = match &entry.payload {
                    EntryPayload::Normal(command) => apply::decode(command.0.clone()),
                    _ => Ok(Command::default()),
                };
                // A leader also has a responder for the commands that other members have forwarded.
                let is_awaited = decoded.as_ref().is_ok_and(|Command { id, .. }| {
                    self.shared.command_ids.contains(*id)
                        && (responder.is_some() || self.shared.forwarded.is_awaited(*id))
                });
                let permitted = self.state.check_permissions(decoded, is_awaited);
                if let Ok(command @ Command { request: Some(_), .. }) = &permitted.command {
                    let pauses = has_begun
                        && (self.work_since_yield >= self.step_keys
                            || self.is_over_limit()
                            || self.lacks_headroom(&entry));
                    is_next_long = !pauses && !self.charge_work(command, thread);
                    if pauses || is_next_long {
                        group.push_front((entry, responder));
                        break;
                    }
                }
                has_begun = true;
                let log_id = entry.log_id();
                self.check_is_next(log_id)?;
                self.applied = Some(log_id);
                let change = self.shared.trace.is_enabled().then(|| describe(&entry.payload).0);
                let applied =
                    permitted.command.as_ref().ok().and_then(AppliedCommand::from_command);
                let outcome = match entry.payload {
                    EntryPayload::Blank => Ok(Reply::Empty),
                    EntryPayload::Membership(membership) => {
                        self.membership = StoredMembership::new(Some(log_id), membership);
                        Ok(Reply::Empty)
                    }
                    EntryPayload::Normal(command) => {
                        self.work_since_yield += command.0.len() / BYTES_PER_KEY;
                        let start = self.shared.clock.now();
                        let (id, operation, outcome) =
                            self.state.apply_checked(log_id.index, permitted)?;
                        let took = self.shared.clock.since(start);
                        self.record_metrics(operation, &outcome, took);
                        self.shared.slow.observe_apply(took, &command.0, &outcome);
                        self.shared.forwarded.complete(id, outcome)
                    }
                };
                self.state.lineage.advance(log_id.into(), applied)?;
                if let Some(change) = change {
                    self.trace_applied(log_id, change);
                }
                responses.push((responder, outcome));
            }
            self.store_applied();
            batch.end();
        }
        self.shared.applied.advance(self.applied.map_or(0, |id| id.index));
        for (responder, outcome) in responses {
            if let Some(responder) = responder {
                responder.send(outcome);
            }
        }
        Ok(is_next_long)
    }

    /// Adds the estimated cost of `command` to the current step. Returns false if the command is
    /// too expensive to run on `thread`.
    fn charge_work(&mut self, command: &Command, thread: ApplyThread) -> bool {
        let most = if thread == ApplyThread::Node { self.step_keys } else { usize::MAX };
        let work = match &command.request {
            // A hash checkpoint reads all leases.
            _ if command.comparison_mark.is_some() => self.state.lessor.count(),
            Some(request) => self.state.estimate_cost(request, most),
            None => 0,
        };
        match thread {
            ApplyThread::Node if work >= most => return false,
            ApplyThread::Node => self.work_since_yield += work.max(1),
            ApplyThread::Worker => self.long_entry_work.store(work, Ordering::Relaxed),
        }
        true
    }

    fn store_applied(&self) {
        let ReplicatedState { backend, timeline, lineage, .. } = &*self.state;
        let position = timeline.write();
        let lineage = Some(lineage.persist());
        let membership = &self.membership;
        snapshot::store_applied(backend, self.applied, membership, &self.log, position, lineage);
    }

    fn check_is_next(&self, log_id: LogId) -> Result<(), Fatal> {
        let expected = self.applied.map_or(0, |applied| applied.index + 1);
        if self.applied.is_some() && log_id.index != expected {
            return Err(Fatal::Invariant(format!(
                "entry {} came to apply where {expected} was next",
                log_id.index
            )));
        }
        Ok(())
    }

    fn record_metrics(&self, operation: &'static str, outcome: &Outcome, took: Duration) {
        let meters = &self.shared.metrics;
        meters.observe_apply(operation, succeeded(outcome), took);
        match outcome {
            Ok(Reply::LeaseGrant(lease)) => {
                meters.leases_granted.add(1);
                meters.lease_ttl.observe(lease.ttl as f64);
            }
            Ok(Reply::LeaseRevoke(_)) => meters.leases_revoked.add(1),
            _ => {}
        }
    }

    fn trace_applied(&self, log_id: LogId, change: Change) {
        self.shared.trace.emit(|| Event::Applied {
            index: log_id.index,
            term: log_id.leader_id.term,
            revision: self.state.store.current_revision(),
            change,
        });
    }

    /// Reports a failure that stops the member; returns the error that stops openraft.
    fn stop(&self, fatal: Fatal) -> io::Error {
        let error = io::Error::other(fatal.to_string());
        (self.shared.on_fatal)(fatal);
        error
    }
}

impl<R: AsyncRuntime> RaftStateMachine<TypeConfig<R>> for StateMachine {
    type SnapshotData = RaftSnapshot;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> Result<(), io::Error>
    where
        Strm:
            Stream<Item = Result<EntryResponder<TypeConfig<R>>, io::Error>> + Unpin + OptionalSend,
    {
        let mut entries = entries.fuse();
        let mut committed = EntryBatch::new();
        loop {
            while committed.len() < APPLY_BATCH_ENTRIES
                && let Some(next) = entries.try_next().await?
            {
                committed.push_back(next);
            }
            if committed.is_empty() {
                return Ok(());
            }
            let mut group = self.read_batch(&mut committed)?;
            self.apply_all(&mut group).await.map_err(|fatal| self.stop(fatal))?;
        }
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder { state: self.state.clone(), shared: self.shared.clone() }
    }

    async fn install_snapshot(
        &mut self,
        meta: &Meta,
        received: RaftSnapshot,
    ) -> Result<(), io::Error> {
        let RaftSnapshot::Received(restorer) = received else {
            return Err(io::Error::other("a view of this member's own state cannot be installed"));
        };
        let index_of = |id: Option<LogId>| id.map_or(0, |id| id.index);
        crate::log!(
            info,
            current_applied_index = index_of(self.applied),
            incoming_leader_snapshot_index = index_of(meta.last_log_id),
            "applying snapshot"
        );
        let state = self.state.clone();
        let replace = move || {
            restorer.finish()?;
            state.replace_with_restored()
        };
        let meters = self.shared.metrics.clone();
        let start = self.shared.clock.now();
        meters.snapshot_apply_in_progress.set(1);
        let replaced = crate::platform::run_on_worker(&self.shared.worker, replace).await;
        meters.snapshot_apply_in_progress.set(0);
        meters.snapshot_db_save.observe_duration(self.shared.clock.since(start));
        replaced.map_err(|fatal| self.stop(fatal))?;
        let (applied, membership) =
            snapshot::load_applied(&self.state.backend).map_err(|fatal| self.stop(fatal))?;
        if applied != meta.last_log_id {
            return Err(self.stop(Fatal::Invariant(format!(
                "the received snapshot holds the state of entry {}, not of {}",
                index_of(applied),
                index_of(meta.last_log_id)
            ))));
        }
        self.applied = applied;
        self.membership = membership;
        let index = index_of(applied);
        self.shared.applied.advance(index);
        crate::log!(
            info,
            current_applied_index = index,
            incoming_leader_snapshot_index = index,
            "applied snapshot"
        );
        self.shared.trace.emit(|| Event::SnapshotInstalled { index });
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<OutgoingSnapshot>, io::Error> {
        if self.applied.is_none() {
            return Ok(None);
        }
        build(&self.state, &self.shared).await.map(Some)
    }
}

/// Describes an entry for the trace. Also returns the ID of its command, or 0 without one.
pub(super) fn describe(payload: &Payload) -> (Change, u64) {
    match payload {
        EntryPayload::Blank => (Change::Blank, 0),
        EntryPayload::Normal(command) => change_of_command(command.0.clone()),
        EntryPayload::Membership(membership) => {
            let voters: Vec<u64> = membership.voter_ids().collect();
            let all = membership.nodes().map(|(id, _)| *id);
            let learners = all.filter(|id| !voters.contains(id)).collect();
            (Change::Membership { voters, learners }, 0)
        }
    }
}

/// Builds a Raft snapshot by flushing the applied state; no data is copied.
pub struct SnapshotBuilder {
    state: Arc<ReplicatedState>,
    shared: Arc<StateMachineContext>,
}

impl<R: AsyncRuntime> RaftSnapshotBuilder<TypeConfig<R>> for SnapshotBuilder {
    type SnapshotData = RaftSnapshot;

    async fn build_snapshot(&mut self) -> Result<OutgoingSnapshot, io::Error> {
        let index = self.shared.applied.get();
        crate::log!(info, local_member_applied_index = index, "triggering snapshot");
        let built = build(&self.state, &self.shared).await?;
        let index = built.meta.last_log_id.map_or(0, |id| id.index);
        crate::log!(info, snapshot_index = index, "saved snapshot");
        Ok(built)
    }
}

async fn build(
    state: &Arc<ReplicatedState>,
    shared: &Arc<StateMachineContext>,
) -> Result<OutgoingSnapshot, io::Error> {
    let backend = state.backend.clone();
    let built = crate::platform::run_on_worker(&shared.worker, move || {
        let view = backend.view()?;
        let (last_log_id, last_membership) = snapshot::load_applied_from_view(&view)?;
        Ok((Meta { last_log_id, last_membership }, view))
    })
    .await;
    match built {
        Ok((meta, view)) => {
            let index = meta.last_log_id.map_or(0, |id| id.index);
            shared.trace.emit(|| Event::SnapshotBuilt { index });
            Ok(Snapshot { meta, snapshot: RaftSnapshot::View(Box::new(view)) })
        }
        Err(fatal) => {
            let error = io::Error::other(fatal.to_string());
            (shared.on_fatal)(fatal);
            Err(error)
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use bytes::Bytes;
    use futures_util::FutureExt;
    use prost::Message;

    use super::*;
    use crate::api::coraclepb::command::Request;
    use crate::api::etcdserverpb::PutRequest;
    use crate::backend::{Backend, BackendOptions};
    use crate::cluster::Members;
    use crate::platform::MemoryDisk;
    use crate::platform::step::StepRuntime;
    use crate::quota::Quota;
    use crate::raft::types::ProposedCommand;
    use crate::watch::WatchOptions;

    /// A worker that runs its jobs at once.
    struct InlineWorker;

    impl Worker for InlineWorker {
        fn submit(&self, job: Box<dyn FnOnce() + Send>) {
            job();
        }
    }

    fn open(disk: &MemoryDisk) -> StateMachine {
        let disk = Arc::new(disk.clone());
        let backend = Arc::new(Backend::open(disk, BackendOptions::default()).unwrap());
        let members = Arc::new(Members::open(backend.clone()).unwrap());
        let shared = StateMachineContext {
            command_ids: Default::default(),
            headroom: Headroom::new(Box::new(|| unreachable!("no test compacts"))),
            applied: AppliedIndex::default(),
            forwarded: ForwardedProposals::default(),
            worker: Arc::new(InlineWorker),
            on_fatal: Arc::new(|_| ()),
            trace: Trace::default(),
            slow: SlowApplyLogger::new(Duration::MAX),
            metrics: Arc::default(),
            clock: Clock::stopped(),
        };
        let state = ReplicatedState::open(backend, members, Quota::new(0), WatchOptions::default())
            .unwrap();
        // In this mock log, each entry puts the key `a`, and a read returns at most 7 entries.
        let read_entries: EntryReader =
            Arc::new(|range, _| Ok(range.take(7).map(|index| entry(index, put("a")).0).collect()));
        let (state, shared) = (Arc::new(state), Arc::new(shared));
        StateMachine::open(state, shared, DurableEnd::default(), read_entries, 3).unwrap()
    }

    /// Applies entries as openraft passes them, without their payloads.
    fn apply(machine: &mut StateMachine, term: u64, indexes: Range<u64>) -> io::Result<()> {
        let named = |index| {
            let log_id = LogId { leader_id: CommittedLeaderId::new(term), index };
            Ok((Entry { log_id, payload: EntryPayload::Blank }, None))
        };
        let entries = futures_util::stream::iter(indexes.map(named));
        let applied = RaftStateMachine::<TypeConfig<StepRuntime>>::apply(machine, entries);
        let mut applied = std::pin::pin!(applied);
        // The worker runs jobs inline, so the task only ever yields.
        std::iter::repeat_with(|| applied.as_mut().now_or_never()).flatten().next().unwrap()
    }

    fn entry(index: u64, request: Option<Request>) -> EntryResponder<TypeConfig<StepRuntime>> {
        let command = Command { id: index, request, ..Command::default() }.encode_to_vec();
        let payload = EntryPayload::Normal(ProposedCommand(command.into()));
        let log_id = LogId { leader_id: CommittedLeaderId::new(1), index };
        (Entry { log_id, payload }, None)
    }

    fn put(key: &'static str) -> Option<Request> {
        let key = Bytes::from_static(key.as_bytes());
        Some(Request::Put(PutRequest { key, ..Default::default() }))
    }

    #[test]
    fn apply_reads_commands_in_batches_and_checks_their_log_ids() {
        let mut machine = open(&MemoryDisk::default());
        apply(&mut machine, 1, 1..601).unwrap();
        assert_eq!(machine.state.store.current_revision(), 601);
        let error = apply(&mut machine, 2, 601..602).unwrap_err().to_string();
        assert!(error.contains("the log lacks the committed entries"), "{error}");
        assert_eq!(machine.state.store.current_revision(), 601);
    }

    #[test]
    fn apply_work_accumulates_across_batches_until_yield() {
        let mut machine = open(&MemoryDisk::default());
        let yields = (1..=9).map(|index| {
            let mut group = [entry(index, put("a"))].into();
            let mut applied = std::pin::pin!(machine.apply_all(&mut group));
            std::iter::repeat_with(|| applied.as_mut().now_or_never()).position(|it| it.is_some())
        });
        assert_eq!(Vec::from_iter(yields.flatten()), [0, 0, 0, 1, 0, 0, 1, 0, 0]);
    }

    #[test]
    fn apply_pauses_while_unflushed_bytes_exceed_limit() {
        let mut machine = open(&MemoryDisk::default());
        let mut highest = [0, 0];
        for (round, highest) in highest.iter_mut().enumerate() {
            for index in 1..=100 {
                let index = 100 * round as u64 + index;
                apply(&mut machine, 1, index..index + 1).unwrap();
                *highest = machine.state.backend.pending_bytes().max(*highest);
            }
            machine.max_pending_bytes = 1_000;
        }
        let [unbounded, bounded] = highest;
        assert!(bounded < 2_000 && unbounded > 10_000, "{highest:?}");
    }

    #[test]
    fn an_interrupted_batch_is_applied_again_from_its_beginning() {
        let disk = MemoryDisk::default();
        let mut machine = open(&disk);
        machine.apply_batch(&mut [entry(1, put("a"))].into(), ApplyThread::Worker).unwrap();
        machine.state.backend.flush().unwrap();
        // The second entry has an unknown kind.
        let broken = machine
            .apply_batch(&mut [entry(2, put("b")), entry(3, None)].into(), ApplyThread::Worker);
        assert!(broken.is_err());
        assert!(machine.state.backend.flush().is_err(), "half of it must not become durable");
        drop(machine);
        let mut machine = open(&disk);
        assert_eq!(machine.applied.map(|log_id| log_id.index), Some(1));
        assert_eq!(machine.state.store.current_revision(), 2);
        machine.apply_batch(&mut [entry(2, put("b"))].into(), ApplyThread::Worker).unwrap();
        assert_eq!(machine.state.store.current_revision(), 3, "it took place once");
    }
}
