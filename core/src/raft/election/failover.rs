//! Fast failover: immediately replaces a leader whose process has exited (rule 18).

use std::sync::Arc;

use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchSender;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::{WatchReceiverOf, WatchSenderOf};

use crate::raft::context::Context;
use crate::raft::handles::Handles;
use crate::raft::status::StatusReader;
use crate::raft::types::TypeConfig;
use crate::sync::Mutex;

/// Tells the candidate and the voter that the leader's process has exited.
pub(in crate::raft) struct FastFailover<R: AsyncRuntime> {
    local_id: u64,
    context: Arc<Context<R>>,
    status: Arc<StatusReader<R>>,
    /// Signalled when the leader's process is found to have exited.
    leader_exited: Mutex<WatchSenderOf<TypeConfig<R>, ()>>,
}

impl<R: AsyncRuntime> FastFailover<R> {
    pub(in crate::raft) fn new(handles: &Handles<R>) -> Self {
        FastFailover {
            local_id: handles.context.host.identity.member_id,
            context: handles.context.clone(),
            status: handles.status.clone(),
            leader_exited: Mutex::new(TypeConfig::<R>::watch_channel(()).0),
        }
    }

    /// Called when all connections to `member` have closed, and reconnecting gets "connection
    /// refused".
    pub(in crate::raft) fn on_member_exited(&self, member: u64) {
        // No fast failover with leader leases: a proxy can refuse connections while the leader
        // still runs and relies on its lease.
        if self.context.options.uses_leader_leases() {
            return;
        }
        let term = self.status.term();
        if self.context.state().timer.on_member_exited(member, term) {
            crate::log!(info, "leader {member:x} has closed its connections and refuses new ones");
            self.leader_exited.lock().send_if_modified(|()| true);
        }
    }

    pub(super) fn retry_failover(&self) {
        self.context.state().timer.retry_failover();
        self.leader_exited.lock().send_if_modified(|()| true);
    }

    /// Staggers campaigns by member ID. All voters detect the exit of `leader` at the same time,
    /// and would otherwise split the vote.
    pub(super) async fn wait_for_failover_slot(&self, leader: u64) {
        let before =
            self.context.voters().into_iter().filter(|id| *id > self.local_id && *id != leader);
        R::sleep(self.context.timeouts.failover_stagger * before.count() as u32).await;
    }

    /// A channel that changes when the leader's process is found to have exited.
    pub(super) fn watch_leader_exit(&self) -> WatchReceiverOf<TypeConfig<R>, ()> {
        self.leader_exited.lock().subscribe()
    }
}
