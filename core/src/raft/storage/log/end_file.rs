//! The end file: a separate file that records how far the log was synced.
//!
//! Without this file, a truncated log would look like a shorter intact one, and corruption of its
//! last records like a torn write. The member would then silently lose a vote, or entries that it
//! has acknowledged.
//!
//! The file is written after each sync of the log, so it is never ahead of the log. The file itself
//! is synced only after a vote, so after a power loss it can miss the latest entries. Raft rule 8
//! and `node/replication/append_receiver.rs` guard against the loss of those entries.

use std::io;
use std::sync::Arc;

use super::LogOwner;
use super::record::LogBase;
use crate::error::{Corruption, Diagnosis, Fatal};
use crate::platform::{Disk, File};
use crate::record_file;
use crate::wal::Wal;

/// The name of the end file, which belongs in the log's directory.
pub const LOG_END_FILE: &str = "log-end";

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct LogEnd {
    #[prost(message, required, tag = "1")]
    owner: LogOwner,
    #[prost(message, required, tag = "2")]
    end: WalEnd,
}

/// A position up to which the WAL was synced. It is ordered by term first, because a release before
/// 0.3.0 may have started a new log in the directory since, without removing the file.
#[derive(Clone, Copy, PartialEq, PartialOrd, prost::Message)]
pub(super) struct WalEnd {
    #[prost(fixed64, tag = "1")]
    term: u64,
    #[prost(fixed64, tag = "2")]
    segment: u64,
    #[prost(fixed64, tag = "3")]
    offset: u64,
}

impl WalEnd {
    pub(super) fn from_wal(wal: &Wal, base: &LogBase) -> WalEnd {
        let (segment, offset) = wal.durable_end();
        WalEnd { term: base.vote.map_or(0, |vote| vote.leader_id.term), segment, offset }
    }
}

pub(super) struct EndFile {
    disk: Arc<dyn Disk>,
    owner: LogOwner,
    file: Option<Arc<dyn File>>,
}

impl EndFile {
    pub(super) fn new(disk: Arc<dyn Disk>, owner: LogOwner) -> EndFile {
        EndFile { disk, owner, file: None }
    }

    /// Fails if the log was once synced beyond `end`.
    pub(super) fn check(&self, end: WalEnd) -> Result<(), Fatal> {
        let recorded = record_file::read::<LogEnd>(&*self.disk, LOG_END_FILE);
        if recorded.is_none_or(|it| it.owner != self.owner || it.end <= end) {
            return Ok(());
        }
        let cause = format!(
            "the log in {} has lost records at its end, which the file {LOG_END_FILE} lists as \
             synced",
            self.disk.directory_of(LOG_END_FILE)
        );
        let advice = "Was the raft log corrupted, truncated, or lost? Put its newest copy back. \
                      If no other member has more of the log, start this one once with \
                      --force-new-cluster";
        Err(Fatal::Lost(Corruption::Log, Diagnosis::new(cause, advice)))
    }

    pub(super) fn remove(&self) -> Result<(), Fatal> {
        self.disk.remove(LOG_END_FILE).map_err(write_error)
    }

    /// Writes `end` to the file. With `syncs`, it also syncs the file, and recreates it if it was
    /// deleted.
    pub(super) fn record(&mut self, end: WalEnd, syncs: bool) -> Result<(), Fatal> {
        let mut write = || {
            let file = match &self.file {
                Some(file) if !syncs => file,
                _ => &*self.file.insert(self.disk.open(LOG_END_FILE, true)?),
            };
            record_file::write(&**file, &LogEnd { owner: self.owner, end })?;
            if syncs { file.sync() } else { Ok(()) }
        };
        record_file::ignore_disk_full(write()).map_err(write_error)
    }

    /// Makes [`EndFile::check`] fail for any log, until the next end is recorded.
    pub(super) fn invalidate_log(&self) -> Result<(), Fatal> {
        let beyond =
            LogEnd { owner: self.owner, end: WalEnd { term: u64::MAX, ..WalEnd::default() } };
        record_file::store(&*self.disk, LOG_END_FILE, &beyond).map_err(write_error)
    }
}

fn write_error(source: io::Error) -> Fatal {
    Fatal::Io { action: "write", file: LOG_END_FILE.to_owned(), source }
}
