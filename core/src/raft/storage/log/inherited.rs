//! Creates a member's log from etcd's vote and last entries when taking over its data directory.

use std::sync::Arc;

use openraft::EntryPayload;
use prost::Message;

use super::LogOwner;
use super::metrics::LogCounters;
use super::record::LogBase;
use super::writer::{LogRequest, LogWriter};
use crate::api::coraclepb::Command;
use crate::cluster::Predecessor;
use crate::error::Fatal;
use crate::platform::{Clock, Disk};
use crate::raft::types::{CommittedLeaderId, Entry, LogId, ProposedCommand, Vote};
use crate::wal::{Wal, WalOptions};

const BATCH_ENTRIES: usize = 256;

/// The Raft state that a member needs in addition to an imported database.
pub struct InheritedLog {
    pub member_id: u64,
    pub base: Predecessor,
    /// The member voted for in the highest term; 0 for none.
    pub vote: u64,
    /// The last entry that is known to be committed.
    pub commit: u64,
    /// The entries not yet applied to the database, each with its term. An entry without a command
    /// is a no-op.
    pub entries: Vec<(u64, Option<Command>)>,
}

impl InheritedLog {
    /// Durably writes the log to `disk`, which must not contain a log yet.
    pub fn write(self, disk: Arc<dyn Disk>, options: WalOptions) -> Result<(), Fatal> {
        let Predecessor { cluster_id, term, index, index_term } = self.base;
        let id = |term, index| LogId { leader_id: CommittedLeaderId::new(term), index };
        let (vote, last) = (Some(Vote::new(term, self.vote)), Some(id(index_term, index)));
        let owner = LogOwner { cluster_id, member_id: self.member_id };
        let base = LogBase { vote, purged: last, last, committed: last, owner };
        let wal = Wal::open(disk, options, &base.encode(), &mut |_| Ok(()))?;
        let mut writer = LogWriter::new(wal, base, Default::default());
        let mut entries = (index + 1..).zip(self.entries).map(|(index, (term, command))| {
            let command = command.map(|command| ProposedCommand(command.encode_to_vec().into()));
            Entry {
                log_id: id(term, index),
                payload: command.map_or(EntryPayload::Blank, EntryPayload::Normal),
            }
        });
        loop {
            let batch: Vec<_> = entries.by_ref().take(BATCH_ENTRIES).collect();
            if batch.is_empty() {
                return Ok(());
            }
            let committed =
                batch.iter().map(|entry| entry.log_id).rfind(|id| id.index <= self.commit);
            writer.write(
                [LogRequest::Append(batch)].iter(),
                committed,
                &Clock::stopped(),
                &LogCounters::default(),
            )?;
        }
    }
}
