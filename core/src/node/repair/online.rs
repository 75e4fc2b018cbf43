//! Repairs by a node that keeps running.
//!
//! It often still has in memory, or no longer needs, what its files have lost. It then writes new
//! files by itself. That also works for a cluster's only member, and without risking a quorum that
//! needs this member.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{MemberFileKeeper, values};
use crate::error::{Damage, Fatal};
use crate::journal::{self, Action};
use crate::node::config::NodeConfig;
use crate::node::failure::storage::Healing;
use crate::node::leader::transfer::HandOver;
use crate::node::space::{Defragmenter, HeldHistory};
use crate::platform::Runtime;
use crate::raft::LogStore;

/// How often it asks for damaged values, before it stops to fetch a whole state.
const VALUE_ATTEMPTS: u32 = 3;
/// For how many election timeouts it waits until the entries of a damaged log are applied.
const LOG_TIMEOUTS: u32 = 10;

pub(in crate::node) struct Healer {
    pub healing: Arc<Healing>,
    pub member_file: MemberFileKeeper,
    /// Also has the backend and its worker.
    pub defragmenter: Defragmenter,
    /// Also has Raft.
    pub hand_over: Arc<HandOver>,
    pub log: LogStore,
    pub config: Arc<NodeConfig>,
    pub runtime: Runtime,
}

impl Healer {
    /// Acts on the damage that reads and scrubs report.
    pub(in crate::node) async fn run(&self) {
        loop {
            self.healing.wake.notified().await;
            let Some(fatal) = self.healing.found.lock().take() else { continue };
            assert!(self.healing.is_on, "without --self-healing, damage stops the member");
            assert!(fatal.damage().is_some(), "any other failure stops the member");
            let repaired = match fatal.damage() {
                Some(Damage::Values) => self.fetch_values(fatal).await,
                _ => self.rewrite(fatal).await,
            };
            if let Err(fatal) = repaired {
                self.hand_over.to_any_voter().await;
                return self.healing.fail(fatal);
            }
            let found = self.healing.found.lock();
            self.healing.is_repairing.store(found.is_some(), Ordering::Relaxed);
        }
    }

    async fn fetch_values(&self, mut fatal: Fatal) -> Result<(), Fatal> {
        for attempt in 0..VALUE_ATTEMPTS {
            let peers = self.member_file.current()?.peers(
                &self.config,
                &self.healing.platform,
                self.runtime,
            );
            if peers.targets.is_empty() || fatal.damage() != Some(Damage::Values) {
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
        if !journal::allow_repair(&*self.healing.platform) {
            return Err(fatal);
        }
        // Reading the damaged part would stop the node at once.
        self.hand_over.to_any_voter().await;
        let (action, what) = match fatal.damage() {
            Some(Damage::Log) if self.leave_segments().await => {
                (Action::RepairLog, "began a new log")
            }
            Some(Damage::Database) if self.copy_database().await => {
                (Action::RepairDatabase, "wrote its database again")
            }
            _ => return Err(fatal),
        };
        let cause = fatal.without_advice();
        journal::record_repair(&*self.healing.platform, action, what.to_owned(), cause);
        Ok(())
    }

    /// Continues in a new segment, which begins with the vote, and removes the others once the
    /// database has their entries.
    async fn leave_segments(&self) -> bool {
        let deadline = self.healing.clock.now() + self.config.election_timeout * LOG_TIMEOUTS;
        let Some(damaged) = self.log.rotate().await else { return false };
        while self.healing.clock.now() < deadline {
            self.hand_over.consensus.purge_applied().await;
            self.runtime.sleep(self.config.heartbeat_interval).await;
            if self.log.segments().oldest() > Some(damaged) {
                return true;
            }
        }
        false
    }

    /// Succeeds if the damaged pages are unused or cached. The copy checks all that it reads.
    async fn copy_database(&self) -> bool {
        let (backend, damaged) = (&self.defragmenter.backend, self.defragmenter.backend.number());
        self.defragmenter.run(backend.same_format(), HeldHistory::Copy).await.is_ok()
            && backend.number() > damaged
    }
}
