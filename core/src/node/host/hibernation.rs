//! Hibernation, for a host that unloads a member between requests: saves and restores the state
//! needed to resume.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::backend::Backend;
use crate::error::Error;
use crate::lease::Lessor;
use crate::metrics::NodeMetrics;
use crate::mvcc::Store;
use crate::node::config::NodeConfig;
use crate::node::failure::storage::StorageFailurePolicy;
use crate::node::handles::Handles;
use crate::node::leader::state::LeaderState;
use crate::node::request_path::RequestPath;
use crate::node::request_path::primary_lessor::PrimaryLessor;
use crate::node::request_path::read_index::ReadIndexBatcher;
use crate::node::task::leases::LeaseExpirer;
use crate::platform::{Clock, Platform, Worker, run_on_worker};
use crate::raft::{LogStore, RaftGroup};

/// Prepares the member for being unloaded, and resumes it.
pub struct Hibernation {
    read_index: Arc<ReadIndexBatcher>,
    primary_lessor: Arc<PrimaryLessor>,
    lease_expirer: Arc<LeaseExpirer>,
    backend: Arc<Backend>,
    lessor: Arc<Lessor>,
    store: Arc<Store>,
    worker: Arc<dyn Worker>,
    config: Arc<NodeConfig>,
    platform: Arc<dyn Platform>,
    clock: Clock,
    consensus: Arc<dyn RaftGroup>,
    log: LogStore,
    leader_state: Arc<LeaderState>,
    failure_policy: Arc<StorageFailurePolicy>,
    metrics: Arc<NodeMetrics>,
}

impl Hibernation {
    pub(in crate::node) fn new(
        handles: &Handles,
        path: &RequestPath,
        lease_expirer: &Arc<LeaseExpirer>,
    ) -> Arc<Self> {
        Arc::new(Hibernation {
            read_index: path.read_index.clone(),
            primary_lessor: path.primary_lessor.clone(),
            lease_expirer: lease_expirer.clone(),
            backend: handles.state.backend.clone(),
            lessor: handles.state.lessor.clone(),
            store: handles.state.store.clone(),
            worker: handles.shared.worker.clone(),
            config: handles.config.clone(),
            platform: handles.platform.clone(),
            clock: handles.clock.clone(),
            consensus: handles.consensus.clone(),
            log: handles.log.clone(),
            leader_state: handles.leader_state.clone(),
            failure_policy: handles.failure_policy.clone(),
            metrics: handles.metrics.clone(),
        })
    }

    /// For a single-member cluster: applies the log, restores the stored lease `deadlines`, and
    /// revokes the leases that have expired.
    pub async fn resume_leases(&self, deadlines: BTreeMap<i64, Duration>) -> Result<(), Error> {
        self.read_index.linearize().await?;
        // The lease clock must be running, or the deadlines would be discarded.
        self.primary_lessor.start_lease_clock(self.leader_state.term());
        self.lessor.resume(self.clock.now(), deadlines);
        loop {
            let expired =
                self.lessor.take_expired(self.clock.now(), self.config.limits.revoke_batch);
            if expired.is_empty() {
                return Ok(());
            }
            self.metrics.leases_expired.add(expired.len() as u64);
            self.lease_expirer.revoke_all(self.leader_state.term(), expired).await;
        }
    }

    /// Whether the state is flushed to disk, and no compaction is running.
    pub fn is_settled(&self) -> bool {
        self.backend.pending_bytes() == 0
            && !self.store.is_removal_pending(self.store.compact_revision())
    }

    /// For a single-member cluster: purges the log and prepares the backend, so that the next
    /// startup reads little of either.
    pub async fn prepare_quick_start(&self) -> Result<(), Error> {
        if self.log.size().is_ok_and(|(segments, _)| segments > 1) {
            self.consensus.purge_applied().await;
        }
        let backend = self.backend.clone();
        self.failure_policy
            .or_stop(run_on_worker(&self.worker, move || backend.record_free_pages()).await)
    }

    /// Passes a checkpoint of the key index to `write`, in the parts that
    /// `Platform::index_checkpoint` should later return. Writes nothing if the stored checkpoint is
    /// current. The member must be [settled](Self::is_settled).
    pub fn index_checkpoint(&self, write: &mut dyn FnMut(Vec<u8>)) -> Result<(), Error> {
        let first = self.platform.index_checkpoint(0);
        self.failure_policy.or_stop(self.store.write_checkpoint(first.as_deref(), write))
    }
}
