//! For a host that unloads a member between two requests: what it stores to continue later.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::backend::Backend;
use crate::error::Error;
use crate::lease::Lessor;
use crate::meters::Meters;
use crate::mvcc::Store;
use crate::node::config::NodeConfig;
use crate::node::failure::storage::Healing;
use crate::node::handles::Handles;
use crate::node::leader::state::Leadership;
use crate::node::request_path::RequestPath;
use crate::node::request_path::primary_lessor::PrimaryLessor;
use crate::node::request_path::read_index::Reader;
use crate::node::task::leases::LeaseExpirer;
use crate::platform::{Clock, Platform, Worker, on_worker};
use crate::raft::{LogStore, RaftGroup};

/// Prepares the member for being unloaded, and resumes it.
pub struct Hibernation {
    reader: Arc<Reader>,
    primary: Arc<PrimaryLessor>,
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
    leadership: Arc<Leadership>,
    healing: Arc<Healing>,
    meters: Arc<Meters>,
}

impl Hibernation {
    pub(in crate::node) fn new(
        handles: &Handles,
        path: &RequestPath,
        lease_expirer: &Arc<LeaseExpirer>,
    ) -> Arc<Self> {
        Arc::new(Hibernation {
            reader: path.reader.clone(),
            primary: path.primary.clone(),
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
            leadership: handles.leadership.clone(),
            healing: handles.healing.clone(),
            meters: handles.meters.clone(),
        })
    }

    /// For the only member: applies its log, sets the stored `deadlines` of its leases, and revokes
    /// those that have passed.
    pub async fn resume_leases(&self, deadlines: BTreeMap<i64, Duration>) -> Result<(), Error> {
        self.reader.linearize().await?;
        // Without a clock, the deadlines would be discarded.
        self.primary.start_lease_clock(self.leadership.term());
        self.lessor.resume(self.clock.now(), deadlines);
        loop {
            let expired = self.lessor.expired(self.clock.now(), self.config.limits.revoke_batch);
            if expired.is_empty() {
                return Ok(());
            }
            self.meters.leases_expired.add(expired.len() as u64);
            self.lease_expirer.revoke_all(self.leadership.term(), expired).await;
        }
    }

    /// Whether the state is on the disk, and no compaction is running.
    pub fn is_settled(&self) -> bool {
        self.backend.pending_bytes() == 0 && !self.store.is_removing(self.store.compact_revision())
    }

    /// For the only member: shortens the log, and prepares the backend so that the next start reads
    /// little of both.
    pub async fn prepare_quick_start(&self) -> Result<(), Error> {
        if self.log.size().is_ok_and(|(segments, _)| segments > 1) {
            self.consensus.purge_applied().await;
        }
        let backend = self.backend.clone();
        self.healing.or_stop(on_worker(&self.worker, move || backend.record_free_pages()).await)
    }

    /// Passes a copy of the index to `write`, in the parts that `Platform::index_checkpoint`
    /// should return; nothing if it returns these already. The member must be
    /// [settled](Self::is_settled).
    pub fn index_checkpoint(&self, write: &mut dyn FnMut(Vec<u8>)) -> Result<(), Error> {
        let first = self.platform.index_checkpoint(0);
        self.healing.or_stop(self.store.write_checkpoint(first.as_deref(), write))
    }
}
