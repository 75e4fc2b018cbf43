//! What the parts of [`Consensus`](super::Consensus) share.

use std::sync::Arc;

use openraft::{AsyncRuntime, Raft};

use super::context::Context;
use super::election::rollback_guard::RollbackGuard;
use super::election::write_gate::WriteGate;
use super::status::StatusReader;
use super::storage::state_machine::StateMachine;
use super::types::{Metrics, TypeConfig};
use super::workarounds::Workarounds;

/// A handle to openraft's main task.
pub(super) type Openraft<R> = Raft<TypeConfig<R>, StateMachine>;

/// Each part clones the handles that it uses when it is created.
pub(super) struct Handles<R: AsyncRuntime> {
    pub raft: Openraft<R>,
    pub context: Arc<Context<R>>,
    pub metrics: Metrics<R>,
    pub status: Arc<StatusReader<R>>,
    pub workarounds: Arc<Workarounds<R>>,
    pub rollback_guard: Arc<RollbackGuard<R>>,
    pub write_gate: Arc<WriteGate>,
}

impl<R: AsyncRuntime> Handles<R> {
    pub(super) fn new(
        raft: Openraft<R>,
        context: Arc<Context<R>>,
        rollback_guard: Arc<RollbackGuard<R>>,
    ) -> Self {
        let metrics = context.metrics.get_or_init(|| raft.metrics()).clone();
        let status = Arc::new(StatusReader::new(&raft, &context, &metrics));
        let workarounds = Arc::new(Workarounds::new(&raft, &context, &status));
        Handles {
            raft,
            context,
            metrics,
            status,
            workarounds,
            rollback_guard,
            write_gate: Arc::default(),
        }
    }
}
