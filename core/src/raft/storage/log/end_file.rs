//! The end file: a separate file that records how far the log was synced.
//!
//! Without this file, a truncated log would look like a shorter intact one, and corruption of its
//! last records like a torn write. The member would then silently lose a vote, or entries that it
//! has acknowledged.
//!
//! The file is written after each sync of the log, so it is never ahead of the log. The file itself
//! is synced only after a vote, so after a power loss it can miss the latest entries. Raft rule 8
//! and `node/replication/append_receiver.rs` guard against the loss of those entries.
//!
//! The file also records its own [`FileIdentity`], which no longer matches in a copy of the
//! directory. A copy that is written over the directory would keep the identities of existing
//! files, so the member replaces the file whenever it starts or stops.

use std::io;
use std::sync::Arc;

use super::LogOwner;
use super::record::LogBase;
use crate::error::{Corruption, Diagnosis, Fatal};
use crate::platform::{Disk, File, FileIdentity};
use crate::record_file::{self, remove_if_present};
use crate::wal::Wal;

/// The name of the end file, which belongs in the log's directory.
pub const LOG_END_FILE: &str = "log-end";
/// The name of a new end file, until it replaces the old one.
const NEW_FILE: &str = "log-end.new";

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct LogEnd {
    #[prost(message, required, tag = "1")]
    owner: LogOwner,
    #[prost(message, required, tag = "2")]
    end: WalEnd,
    /// Absent in a file of 0.7.0 or earlier.
    #[prost(message, optional, tag = "3")]
    identity: Option<FileIdentity>,
    /// Set while a member that has started on a copy may still lack entries.
    #[prost(bool, tag = "4")]
    is_copy: bool,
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
    identity: Option<FileIdentity>,
    pub(super) is_copy: bool,
}

/// Whether the log on `disk` is a copy of the one that a member has written.
pub(crate) fn is_copied_log(disk: &dyn Disk) -> bool {
    let Some(recorded) = record_file::read::<LogEnd>(disk, LOG_END_FILE) else { return false };
    let actual = disk.open(LOG_END_FILE, false).ok().and_then(|file| file.identity());
    recorded.is_copy || recorded.identity.zip(actual).is_some_and(|(a, b)| !a.is_same_file(b))
}

impl EndFile {
    pub(super) fn new(disk: Arc<dyn Disk>, owner: LogOwner) -> EndFile {
        EndFile { disk, owner, file: None, identity: None, is_copy: false }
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
                      If no other member has more of the log, acknowledged writes may be lost: \
                      restore a backup with `coracle restore`, or accept the loss and start this \
                      member once with --force-new-cluster, which raises the revision";
        Err(Fatal::Lost(Corruption::Log, Diagnosis::new(cause, advice)))
    }

    pub(super) fn remove(&self) -> Result<(), Fatal> {
        remove_if_present(&*self.disk, LOG_END_FILE).map_err(write_error)
    }

    /// Writes `end` to the file. With `syncs`, it also syncs the file, and recreates it if it was
    /// deleted.
    pub(super) fn record(&mut self, end: WalEnd, syncs: bool) -> Result<(), Fatal> {
        let mut write = || {
            let file = match &self.file {
                Some(file) if !syncs => file,
                _ => {
                    let file = self.file.insert(self.disk.open(LOG_END_FILE, true)?);
                    self.identity = file.identity();
                    &*file
                }
            };
            let (owner, identity, is_copy) = (self.owner, self.identity, self.is_copy);
            record_file::write(&**file, &LogEnd { owner, end, identity, is_copy })?;
            if syncs { file.sync() } else { Ok(()) }
        };
        record_file::ignore_disk_full(write()).map_err(write_error)
    }

    /// Durably records `end` in a file with a new identity.
    pub(super) fn renew(&mut self, end: WalEnd) -> Result<(), Fatal> {
        let (disk, owner, is_copy) = (&*self.disk, self.owner, self.is_copy);
        let replace = || {
            remove_if_present(disk, NEW_FILE)?;
            let identity = disk.open(NEW_FILE, true)?.identity();
            record_file::store(disk, NEW_FILE, &LogEnd { owner, end, identity, is_copy })?;
            disk.rename(NEW_FILE, LOG_END_FILE)
        };
        if disk.has_file_identities() {
            record_file::ignore_disk_full(replace()).map_err(write_error)?;
        }
        self.record(end, true)
    }

    /// Makes [`EndFile::check`] fail for any log, until the next end is recorded.
    pub(super) fn invalidate_log(&self) -> Result<(), Fatal> {
        let end = WalEnd { term: u64::MAX, ..WalEnd::default() };
        let beyond = LogEnd { owner: self.owner, end, identity: None, is_copy: false };
        record_file::store(&*self.disk, LOG_END_FILE, &beyond).map_err(write_error)
    }
}

fn write_error(source: io::Error) -> Fatal {
    Fatal::Io { action: "write", file: LOG_END_FILE.to_owned(), source }
}
