//! Online repair: fixes corruption while the node keeps running.
//!
//! The data that is corrupt on disk is often still in memory, or no longer needed. The node can
//! then rewrite its files without help from peers. That also works in a single-member cluster, and
//! does not risk a quorum that needs this member.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{MemberFileUpdater, values};
use crate::error::{Corruption, Fatal};
use crate::node::config::NodeConfig;
use crate::node::failure::storage::StorageFailurePolicy;
use crate::node::leader::transfer::LeaderTransfer;
use crate::node::space::{Defragmenter, PinnedHistory};
use crate::platform::Runtime;
use crate::platform::journal::{self, Action};
use crate::raft::LogStore;

/// Maximum attempts to fetch corrupt values before the node stops to fetch a whole state.
const MAX_VALUE_FETCH_ATTEMPTS: u32 = 3;
/// How long to wait for the entries of a corrupt log to be applied, in election timeouts.
const LOG_APPLY_TIMEOUT_FACTOR: u32 = 10;

pub(in crate::node) struct OnlineRepair {
    pub failure_policy: Arc<StorageFailurePolicy>,
    pub member_file: MemberFileUpdater,
    /// Rewrites the database. Also provides the backend and its worker.
    pub defragmenter: Defragmenter,
    /// Transfers leadership before a repair. Also provides the Raft handle.
    pub leader_transfer: Arc<LeaderTransfer>,
    pub log: LogStore,
    pub config: Arc<NodeConfig>,
    pub runtime: Runtime,
}

impl OnlineRepair {
    /// Repairs the corruption that reads and scrubs report.
    pub(in crate::node) async fn run(&self) {
        loop {
            self.failure_policy.wake.notified().await;
            let Some(fatal) = self.failure_policy.pending_failure.lock().take() else { continue };
            assert!(
                self.failure_policy.self_healing,
                "without --self-healing, damage stops the member"
            );
            assert!(fatal.corruption().is_some(), "any other failure stops the member");
            let repaired = match fatal.corruption() {
                Some(Corruption::Values) => self.fetch_values(fatal).await,
                _ => self.rewrite(fatal).await,
            };
            if let Err(fatal) = repaired {
                self.leader_transfer.transfer_to_any_voter().await;
                return self.failure_policy.fail(fatal);
            }
            let found = self.failure_policy.pending_failure.lock();
            self.failure_policy.is_repairing.store(found.is_some(), Ordering::Relaxed);
        }
    }

    async fn fetch_values(&self, mut fatal: Fatal) -> Result<(), Fatal> {
        for attempt in 0..MAX_VALUE_FETCH_ATTEMPTS {
            let peers = self.member_file.current()?.peers(
                &self.config,
                &self.failure_policy.platform,
                self.runtime,
            );
            if peers.targets.is_empty() || fatal.corruption() != Some(Corruption::Values) {
                break;
            }
            self.runtime.sleep(self.config.election_timeout * attempt).await;
            match values::repair(&self.defragmenter.backend, &self.defragmenter.worker, &peers)
                .await
            {
                Ok(()) => return Ok(()),
                Err(remaining) => fatal = remaining,
            }
        }
        Err(fatal)
    }

    async fn rewrite(&self, fatal: Fatal) -> Result<(), Fatal> {
        if !journal::allow_repair(&*self.failure_policy.platform) {
            return Err(fatal);
        }
        // Transfers leadership first, because reading the corrupt part would stop the node at once.
        self.leader_transfer.transfer_to_any_voter().await;
        let (action, what) = match fatal.corruption() {
            Some(Corruption::Log) if self.replace_wal_segments().await => {
                (Action::RepairLog, "began a new log")
            }
            Some(Corruption::Database) if self.copy_database().await => {
                (Action::RepairDatabase, "wrote its database again")
            }
            _ => return Err(fatal),
        };
        let cause = fatal.without_advice();
        journal::record_repair(&*self.failure_policy.platform, action, what.to_owned(), cause);
        Ok(())
    }

    /// Rotates the WAL to a new segment, which starts with the vote, and removes the older segments
    /// once the database has their entries.
    async fn replace_wal_segments(&self) -> bool {
        let deadline = self.failure_policy.clock.now()
            + self.config.election_timeout * LOG_APPLY_TIMEOUT_FACTOR;
        let Some(corrupt) = self.log.rotate().await else { return false };
        while self.failure_policy.clock.now() < deadline {
            self.leader_transfer.consensus.purge_applied().await;
            self.runtime.sleep(self.config.heartbeat_interval).await;
            if self.log.segments().oldest() > Some(corrupt) {
                return true;
            }
        }
        false
    }

    /// Repairs the database by defragmenting it. Succeeds if the corrupt pages are unused or
    /// cached. The copy verifies everything that it reads.
    async fn copy_database(&self) -> bool {
        let (backend, corrupt) =
            (&self.defragmenter.backend, self.defragmenter.backend.file_number());
        self.defragmenter.run(backend.same_format_options(), PinnedHistory::Copy).await.is_ok()
            && backend.file_number() > corrupt
    }
}
