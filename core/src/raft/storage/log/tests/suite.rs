//! openraft's own tests of log stores, with a minimal state machine.

use std::io;
use std::sync::Arc;

use futures_util::{Stream, TryStreamExt};
use openraft::entry::RaftPayload;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::alias::{SnapshotMetaOf, SnapshotOf};
use openraft::{OptionalSend, RaftSnapshotBuilder, StorageError};

use super::super::{LogHost, LogOptions, LogStore, RaftLog};
use super::small_options;
use crate::api::reply::Reply;
use crate::platform::step::{Executor, StepRuntime};
use crate::platform::{Clock, MemoryDisk, Worker};
use crate::raft::types::{LogId, StoredMembership, TypeConfig};

type Config = TypeConfig<StepRuntime>;

/// Runs every job before `submit` returns.
struct InlineWorker;

impl Worker for InlineWorker {
    fn submit(&self, job: Box<dyn FnOnce() + Send>) {
        job();
    }
}

/// Runs every job in a new task, after `submit` has returned.
struct TaskWorker;

impl Worker for TaskWorker {
    fn submit(&self, job: Box<dyn FnOnce() + Send>) {
        Executor::current().spawn_sibling(async { job() });
    }
}

#[derive(Clone, Default)]
struct MockStateMachine {
    applied: Option<LogId>,
    membership: StoredMembership,
    snapshot: Option<SnapshotMetaOf<Config>>,
}

impl RaftSnapshotBuilder<Config> for MockStateMachine {
    type SnapshotData = ();

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Config, ()>> {
        let (last_log_id, last_membership) = (self.applied, self.membership.clone());
        Ok(SnapshotOf::<Config, ()> {
            meta: SnapshotMetaOf::<Config> { last_log_id, last_membership },
            snapshot: (),
        })
    }
}

impl RaftStateMachine<Config> for MockStateMachine {
    type SnapshotData = ();
    type SnapshotBuilder = MockStateMachine;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Config>>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            self.applied = Some(entry.log_id);
            if let Some(membership) = entry.payload.get_membership() {
                self.membership = StoredMembership::new(self.applied, membership);
            }
            if let Some(responder) = responder {
                responder.send(Ok(Reply::Empty));
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> MockStateMachine {
        let (last_log_id, last_membership) = (self.applied, self.membership.clone());
        self.snapshot = Some(SnapshotMetaOf::<Config> { last_log_id, last_membership });
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<Config>, _: ()) -> io::Result<()> {
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.snapshot = Some(meta.clone());
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Config, ()>>> {
        Ok(self.snapshot.clone().map(|meta| SnapshotOf::<Config, ()> { meta, snapshot: () }))
    }
}

struct Builder {
    worker: Arc<dyn Worker>,
    options: LogOptions,
}

impl StoreBuilder<Config, RaftLog<StepRuntime>, MockStateMachine> for Builder {
    async fn build(
        &self,
    ) -> Result<((), RaftLog<StepRuntime>, MockStateMachine), StorageError<Config>> {
        let host = LogHost {
            reader: None,
            disk: Arc::new(MemoryDisk::default()),
            worker: self.worker.clone(),
            clock: Clock::stopped(),
            on_fatal: Arc::new(|fatal| panic!("{fatal}")),
            trace: Default::default(),
        };
        let log = LogStore::open(host, self.options.clone()).expect("an empty disk");
        Ok(((), RaftLog::new(log), MockStateMachine::default()))
    }
}

fn run(worker: impl Worker, options: LogOptions) {
    use openraft::AsyncRuntime;
    let builder = Builder { worker: Arc::new(worker), options };
    let mut runtime = StepRuntime::new(1);
    runtime.block_on(Suite::test_all(builder)).unwrap();
}

#[test]
fn openraft_suite_on_the_callers_thread() {
    run(InlineWorker, LogOptions::default());
}

#[test]
fn openraft_suite_with_small_segments_and_no_cache() {
    run(InlineWorker, small_options());
}

#[test]
fn openraft_suite_with_deferred_jobs() {
    run(TaskWorker, small_options());
}
