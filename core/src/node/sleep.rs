//! For a host that ends a member between two requests, and has little memory: what it stores to
//! continue later, and what it measures before it admits a request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::Node;
use crate::error::Error;
use crate::platform::on_worker;

impl Node {
    /// For the only member: applies its log, sets the stored `deadlines` of its leases, and revokes
    /// those that have passed.
    pub async fn resume_leases(
        self: &Arc<Self>,
        deadlines: BTreeMap<i64, Duration>,
    ) -> Result<(), Error> {
        self.linearize().await?;
        // Without a clock, the deadlines would be discarded.
        self.start_lease_clock(self.leadership.term());
        self.state.lessor.resume(self.clock.now(), deadlines);
        loop {
            let expired =
                self.state.lessor.expired(self.clock.now(), self.config.limits.revoke_batch);
            if expired.is_empty() {
                return Ok(());
            }
            self.meters.leases_expired.add(expired.len() as u64);
            self.revoke_all(self.leadership.term(), expired).await;
        }
    }

    /// Whether the state is on the disk, and no compaction is running.
    pub fn is_settled(&self) -> bool {
        self.state.backend.pending_bytes() == 0
            && !self.state.store.is_removing(self.state.store.compact_revision())
    }

    /// For the only member: shortens the log, and prepares the backend so that the next start reads
    /// little of both.
    pub async fn prepare_quick_start(&self) -> Result<(), Error> {
        if self.log.size().is_ok_and(|(segments, _)| segments > 1) {
            self.consensus.purge_applied().await;
        }
        let backend = self.state.backend.clone();
        self.or_stop(on_worker(&self.shared.worker, move || backend.record_free_pages()).await)
    }

    /// Passes a copy of the index to `write`, in the parts that `Platform::index_checkpoint`
    /// should return; nothing if it returns these already. The member must be
    /// [settled](Node::is_settled).
    pub fn index_checkpoint(&self, write: &mut dyn FnMut(Vec<u8>)) -> Result<(), Error> {
        let first = self.platform.index_checkpoint(0);
        self.or_stop(self.state.store.write_checkpoint(first.as_deref(), write))
    }
}
